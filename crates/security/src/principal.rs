//! The identity of the peer of a connection (Kafka's `KafkaPrincipal`).
use std::fmt;
use std::str::FromStr;

#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Principal {
    /// The principal type, which is always `User` for a connection. ACLs may contain other types.
    pub kind: String,
    pub name: String,
}

impl Principal {
    pub const USER: &str = "User";
    const ANONYMOUS: &str = "ANONYMOUS";

    pub fn user(name: impl Into<String>) -> Self {
        Self { kind: Self::USER.to_owned(), name: name.into() }
    }

    /// The principal of an unauthenticated connection.
    pub fn anonymous() -> Self {
        Self::user(Self::ANONYMOUS)
    }

    pub fn is_anonymous(&self) -> bool {
        self.kind == Self::USER && self.name == Self::ANONYMOUS
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

/// Parses a principal of the form `Type:name`. The name may contain further colons.
impl FromStr for Principal {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once(':') {
            Some((kind, name)) if !kind.is_empty() => Ok(Self { kind: kind.to_owned(), name: name.to_owned() }),
            _ => Err(format!("{text} is not a principal: it must have the form User:name")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_is_a_type_and_a_name() {
        let parsed: Principal = "User:CN=a:b,O=c".parse().unwrap();
        assert_eq!(parsed, Principal::user("CN=a:b,O=c"));
        assert_eq!(parsed.to_string(), "User:CN=a:b,O=c");
        for wrong in ["alice", ":alice", ""] {
            assert!(wrong.parse::<Principal>().is_err(), "{wrong}");
        }
    }
}
