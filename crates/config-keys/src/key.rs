//! The definition of a config key: Kafka's name, type, default, validator and update mode, and its effect in Ottla.
use std::fmt;

#[derive(Clone, Debug, PartialEq)]
pub struct ConfigKey {
    pub name: &'static str,
    pub kind: ConfigType,
    /// The default value as it would be written in a config file. `None` is Kafka's null.
    pub default: Option<&'static str>,
    pub rule: Rule,
    pub update_mode: UpdateMode,
    /// Whether Ottla applies a change of this key only at startup, although Kafka applies it dynamically.
    pub at_start: bool,
    /// Whether the key is only a dynamic config, which Kafka ignores in a file and describes only if it is set.
    pub runtime_only: bool,
    /// Whether this is an internal config, which Kafka describes only if it is set.
    pub internal: bool,
    pub effect: Effect,
    /// The broker keys that supply the default of this topic or group config, in order of precedence.
    pub synonyms: Vec<&'static str>,
    pub documentation: &'static str,
}

/// Kafka's config types (`ConfigDef.Type`), with their codes in DescribeConfigs responses.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ConfigType {
    Boolean = 1,
    String = 2,
    Int = 3,
    Short = 4,
    Long = 5,
    Double = 6,
    List = 7,
    Class = 8,
    Password = 9,
}

/// A restriction on a config value in addition to its type (Kafka's `ConfigDef.Validator`).
#[derive(Clone, Debug, PartialEq)]
pub enum Rule {
    /// Any value is allowed, except a list with empty elements.
    Any,
    /// Any value is allowed, including a list with empty elements.
    AlsoEmpty,
    /// The value must lie in this inclusive range. The upper bound is `i64::MAX` if there is none.
    Between(i64, i64),
    /// The value must lie between 0 and this bound, inclusive.
    FractionUpTo(f64),
    /// The value must be -1 (the default compression level) or lie in this inclusive range.
    LevelOrDefault(i64, i64),
    NotEmpty,
    /// Every list element must be one of these names. The list may be empty.
    AnyOf(Vec<&'static str>),
    /// Every list element must be one of these names, and the list must not be empty.
    SomeOf(Vec<&'static str>),
    OneOf(Vec<&'static str>),
    OneOfInAnyCase(Vec<&'static str>),
    /// The value must be `*` or a list of `partition:broker` pairs.
    ThrottledReplicas,
}

/// Whether Kafka allows a broker config to be updated dynamically, and if so, per broker or cluster-wide.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum UpdateMode {
    ClusterWide,
    PerBroker,
    ReadOnly,
}

/// How Ottla treats a config key that is set.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Effect {
    /// The key has the same effect as in Kafka.
    Served,
    /// The key is accepted but has no effect, and a warning gives this reason.
    WithoutEffect(&'static str),
    /// Ottla cannot honour any value but the default, so the broker refuses to start and gives this reason.
    Refused(&'static str),
}

/// The unit of a numeric config, which determines the suffixes (such as `MiB` or `h`) that its value may have.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Unit {
    Bytes,
    Count,
    Hours,
    Milliseconds,
    Minutes,
    Seconds,
}

impl ConfigKey {
    /// Whether the value is a secret that must never be displayed.
    pub fn is_sensitive(&self) -> bool {
        self.kind == ConfigType::Password
    }

    /// Infers the unit from the key's name: `*.buffer.size` is in bytes, while `group.max.size` is a count.
    pub fn unit(&self) -> Unit {
        let ends = |suffixes: &[&str]| suffixes.iter().any(|suffix| self.name.ends_with(suffix));
        match self.kind {
            ConfigType::Boolean | ConfigType::Class | ConfigType::List | ConfigType::Password | ConfigType::String => {
                Unit::Count
            }
            _ if ends(&[".ms", ".millis"]) => Unit::Milliseconds,
            _ if self.name.contains(".bytes") || ends(&["buffer.size", "receive.size"]) => Unit::Bytes,
            _ if ends(&[".seconds", ".secs"]) => Unit::Seconds,
            _ if ends(&[".minutes"]) => Unit::Minutes,
            _ if ends(&[".hours"]) => Unit::Hours,
            _ => Unit::Count,
        }
    }
}

impl ConfigType {
    pub fn code(self) -> i8 {
        self as i8
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            ConfigType::Boolean => "boolean",
            ConfigType::String => "string",
            ConfigType::Int => "int",
            ConfigType::Short => "short",
            ConfigType::Long => "long",
            ConfigType::Double => "double",
            ConfigType::List => "list",
            ConfigType::Class => "class",
            ConfigType::Password => "password",
        }
    }
}

/// Formats a config type as the documentation names it.
impl fmt::Display for ConfigType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Formats a validation rule as text that follows the words "must be".
impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Rule::Any | Rule::AlsoEmpty => f.write_str("anything"),
            Rule::Between(least, i64::MAX) => write!(f, "at least {least}"),
            Rule::Between(least, most) => write!(f, "from {least} to {most}"),
            Rule::FractionUpTo(most) => write!(f, "from 0 to {most}"),
            Rule::LevelOrDefault(least, most) => write!(f, "-1, or from {least} to {most}"),
            Rule::NotEmpty => f.write_str("not empty"),
            Rule::ThrottledReplicas => f.write_str("partition:broker pairs"),
            Rule::OneOf(names) | Rule::OneOfInAnyCase(names) => write!(f, "one of {}", names.join(", ")),
            Rule::AnyOf(names) | Rule::SomeOf(names) => write!(f, "any of {}", names.join(", ")),
        }
    }
}
