//! Parses and formats `host:port` addresses, as in bootstrap lists and in metadata.
use std::fmt;
use std::str::FromStr;

/// A host and a port. The host may be a name, an IPv4 address or an IPv6 address.
#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Address {
    pub host: String,
    pub port: u16,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct BadAddress {
    pub text: String,
}

impl Address {
    pub fn new(host: impl Into<String>, port: u16) -> Address {
        Address { host: host.into(), port }
    }

    /// Parses a comma-separated list of at least one address. Ignores spaces and empty elements.
    pub fn parse_list(text: &str) -> Result<Vec<Address>, BadAddress> {
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        let addresses = parts.map(str::parse).collect::<Result<Vec<Address>, _>>()?;
        if addresses.is_empty() { Err(BadAddress { text: text.to_owned() }) } else { Ok(addresses) }
    }
}

impl FromStr for Address {
    type Err = BadAddress;

    fn from_str(text: &str) -> Result<Address, BadAddress> {
        let bad = || BadAddress { text: text.to_owned() };
        // Accept a listener URL such as `PLAINTEXT://host:9092`, which users often paste.
        let bare = text.split_once("://").map_or(text, |(_, bare)| bare);
        let (host, port) = bare.rsplit_once(':').ok_or_else(bad)?;
        let name = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let port = port.parse().ok().filter(|port| *port != 0).ok_or_else(bad)?;
        if name.is_empty() || (name.contains(':') && name == host) {
            return Err(bad()); // An IPv6 address needs brackets.
        }
        Ok(Address::new(name, port))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Address { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

impl fmt::Display for BadAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` is not of the form host:port, such as localhost:9092", self.text)
    }
}

impl std::error::Error for BadAddress {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_and_written() {
        for (text, host, port) in [
            ("localhost:9092", "localhost", 9092),
            ("[::1]:1", "::1", 1),
            ("PLAINTEXT://h:2", "h", 2),
            ("1.2.3.4:65535", "1.2.3.4", 65535),
        ] {
            assert_eq!(text.parse(), Ok(Address::new(host, port)), "{text}");
        }
        for text in ["", "localhost", ":9092", "h:0", "h:65536", "::1:9092", "h:x"] {
            assert!(text.parse::<Address>().is_err(), "{text}");
        }
        assert_eq!(
            Address::parse_list("a:1, [::1]:2,").unwrap().iter().map(Address::to_string).collect::<Vec<_>>(),
            ["a:1", "[::1]:2"]
        );
        assert!(Address::parse_list(" , ").is_err());
    }
}
