//! The facts of one configuration key. Its name, type, default and rule, and whether it may change at runtime, are Kafka's; its effect
//! is Ottla's.
use std::fmt;

#[derive(Clone, Debug, PartialEq)]
pub struct ConfigKey {
    pub name: &'static str,
    pub kind: ConfigType,
    /// The default, as a person would write it. `None` is Kafka's null.
    pub default: Option<&'static str>,
    pub rule: Rule,
    pub update_mode: UpdateMode,
    /// Kafka applies a change of the key at runtime, and Ottla only at the start.
    pub at_start: bool,
    /// Kafka knows the key only as a dynamic config. It ignores the key in a file, and describes it only where it is set.
    pub runtime_only: bool,
    /// Kafka shows the key only where it is set.
    pub internal: bool,
    pub effect: Effect,
    /// Keys of brokers whose values a topic or a group has if it sets none. An earlier key beats the later ones.
    pub synonyms: Vec<&'static str>,
    pub documentation: &'static str,
}

/// Kafka's types (`ConfigDef.Type`), with the numbers that DescribeConfigs gives them.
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

/// Which values are right, beyond the type (`ConfigDef.Validator`).
#[derive(Clone, Debug, PartialEq)]
pub enum Rule {
    /// A list has no empty elements.
    Any,
    /// A list may have empty elements, too.
    AlsoEmpty,
    /// Both ends included; without an end it is `i64::MAX`.
    Between(i64, i64),
    /// From 0 on, both ends included.
    FractionUpTo(f64),
    /// -1, or both ends included.
    LevelOrDefault(i64, i64),
    NotEmpty,
    /// Each element is one of these; there may be none.
    AnyOf(Vec<&'static str>),
    /// Each element is one of these, and there is one.
    SomeOf(Vec<&'static str>),
    OneOf(Vec<&'static str>),
    OneOfInAnyCase(Vec<&'static str>),
    /// `*`, or partition:broker pairs.
    ThrottledReplicas,
}

/// Whether Kafka lets a running broker change it, and for whom.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum UpdateMode {
    ClusterWide,
    PerBroker,
    ReadOnly,
}

/// What setting the key does here.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Effect {
    /// What Kafka does.
    Served,
    /// Nothing, for this reason. Accepted, since nobody is harmed; named in a warning.
    WithoutEffect(&'static str),
    /// Any value but the default would promise what is not kept: the broker does not start, for this reason.
    Refused(&'static str),
}

/// What a number counts, and so which suffixes may follow it.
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
    /// Whether the value is a secret, which nobody may be shown.
    pub fn is_sensitive(&self) -> bool {
        self.kind == ConfigType::Password
    }

    /// Reads the unit from the name, since Kafka's names are regular. `group.max.size` counts members, `.buffer.size` bytes.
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

/// The name of a type in the documentation.
impl fmt::Display for ConfigType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Ends the sentence "must be ...".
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
