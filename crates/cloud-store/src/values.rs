//! The values of a store's options while they are gathered, each with the place that it comes from.
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

#[derive(Default)]
pub struct Values {
    pub owner: Owner,
    /// The keys are canonical names.
    pub by_name: BTreeMap<String, Value>,
    /// The environment variables that are set, and that the store does not use.
    pub unused: BTreeSet<String>,
}

/// What the values are for. It is displayed as the subject of an error's sentence.
#[derive(Clone, Copy, Default, Eq, PartialEq)]
pub enum Owner {
    KafkaClient,
    #[default]
    ObjectStore,
}

pub struct Value {
    pub text: String,
    pub origin: Origin,
}

/// Each variant has the name as the operator has written it.
#[derive(Clone)]
pub enum Origin {
    Option(String),
    Variable(String),
    Profile(String),
}

impl Values {
    /// The caller adds options first, then variables, and then a profile. Each overrides those after it.
    pub fn add(&mut self, name: &str, text: &str, origin: Origin) -> Result<(), String> {
        let text = text.trim().to_owned();
        let Some(earlier) = self.by_name.get(name) else {
            self.by_name.insert(name.to_owned(), Value { text, origin });
            return Ok(());
        };

        match (&earlier.origin, origin) {
            _ if earlier.text == text => {}
            (_, Origin::Profile(_)) => {}
            (Origin::Option(_), Origin::Variable(variable)) => self.unused.extend([variable]),
            (first, second) => {
                return Err(format!("{}'s {first} and its {second} differ in {name}. Remove one.", self.owner));
            }
        }
        Ok(())
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        self.by_name.get(name).map(|value| value.text.as_str())
    }

    pub fn has(&self, name: &str) -> bool {
        self.by_name.contains_key(name)
    }

    pub fn flag(&self, name: &str) -> Result<Option<bool>, String> {
        let parse = |text| parse_flag(text).ok_or_else(|| self.refusal(name, "must be true or false"));
        self.text(name).map(parse).transpose()
    }

    /// Drops a value that another one overrides.
    pub fn discard(&mut self, name: &str) {
        if let Some(Value { origin: Origin::Variable(variable), .. }) = self.by_name.remove(name) {
            self.unused.insert(variable);
        }
    }

    /// A sentence about a value that is set. It never has the value, which may be a secret in the wrong place.
    pub fn refusal(&self, name: &str, rule: &str) -> String {
        format!("{}'s {} {rule}.", self.owner, self.by_name[name].origin)
    }
}

impl Owner {
    /// The key that allows requests to a metadata address.
    pub fn instance_credentials_key(self) -> &'static str {
        match self {
            Self::KafkaClient => env::aws::INSTANCE_CREDENTIALS_KEY,
            Self::ObjectStore => "ottla.tier.instance.credentials",
        }
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::KafkaClient => "The Kafka client",
            Self::ObjectStore => "The object store",
        })
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Option(name) => write!(f, "option {name}"),
            Self::Variable(name) => write!(f, "environment variable {name}"),
            Self::Profile(name) => write!(f, "setting {name} in the AWS profile"),
        }
    }
}

/// These are the words that the library takes.
pub fn parse_flag(text: &str) -> Option<bool> {
    match text.to_lowercase().as_str() {
        "1" | "on" | "true" | "y" | "yes" => Some(true),
        "0" | "false" | "n" | "no" | "off" => Some(false),
        _ => None,
    }
}
