//! Matching of the host in an ACL: an IP address in Java's format, a CIDR range (KAFKA-20088), or the wildcard.
use std::net::IpAddr;

use crate::acl_types::ANY_NAME;

/// A CIDR range, such as `10.1.0.0/16` or `2001:db8::/32`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct AddressRange {
    network: IpAddr,
    prefix_bits: u32,
}

impl AddressRange {
    /// Parses a CIDR range. The error messages are those of the library that Kafka uses for this.
    pub fn parse(text: &str) -> Result<AddressRange, String> {
        let nonsense = || format!("Could not parse [{text}]");
        let (address, prefix) = text.split_once('/').ok_or_else(nonsense)?;
        let network: IpAddr = address.parse().map_err(|_| nonsense())?;
        let is_number = !prefix.is_empty() && prefix.bytes().all(|byte| byte.is_ascii_digit());
        let prefix_bits = prefix.parse().ok().filter(|_| is_number).ok_or_else(nonsense)?;
        match network {
            IpAddr::V4(_) if prefix_bits > 32 => Err(format!("Value [{prefix_bits}] not in range [0,32]")),
            IpAddr::V6(_) if prefix_bits > 128 => {
                Err(format!("{} - prefix length must be between 0 and 128", nonsense()))
            }
            _ => Ok(AddressRange { network, prefix_bits }),
        }
    }

    pub fn has(&self, address: IpAddr) -> bool {
        match (self.network, address) {
            (IpAddr::V4(network), IpAddr::V4(address)) => {
                (network.to_bits() ^ address.to_bits()).checked_shr(32 - self.prefix_bits).unwrap_or(0) == 0
            }
            (IpAddr::V6(network), IpAddr::V6(address)) => {
                (network.to_bits() ^ address.to_bits()).checked_shr(128 - self.prefix_bits).unwrap_or(0) == 0
            }
            _ => false,
        }
    }
}

/// Whether an ACL's host is a CIDR range, which needs a newer metadata version.
pub fn is_range(host: &str) -> bool {
    host.contains('/')
}

/// Validates an ACL host that is a CIDR range. Other hosts need no validation: any string is allowed, although a host
/// name never matches a client's address.
pub fn check_range(host: &str) -> Result<(), String> {
    AddressRange::parse(host).map(drop)
}

/// A client's IP address, with a cached string form for matching against ACLs.
#[derive(Debug)]
pub struct Host {
    address: IpAddr,
    text: std::cell::OnceCell<String>,
}

impl Host {
    pub fn new(address: IpAddr) -> Self {
        Self { address: address.to_canonical(), text: std::cell::OnceCell::new() }
    }

    pub fn address(&self) -> IpAddr {
        self.address
    }

    /// The address as Java's `InetAddress.getHostAddress` writes it: with all groups of an IPv6 address.
    pub fn text(&self) -> &str {
        self.text.get_or_init(|| match self.address {
            IpAddr::V4(address) => address.to_string(),
            IpAddr::V6(address) => address.segments().map(|segment| format!("{segment:x}")).join(":"),
        })
    }

    /// Whether this address matches the host `pattern` of an ACL.
    pub fn matches(&self, pattern: &str) -> bool {
        pattern == ANY_NAME
            || match is_range(pattern) {
                true => AddressRange::parse(pattern).is_ok_and(|range| range.has(self.address)),
                false => pattern == self.text(),
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_matches_its_address_in_java_s_form_or_a_range() {
        for (address, pattern, is_meant) in [
            ("10.1.2.3", "*", true),
            ("10.1.2.3", "10.1.2.3", true),
            ("10.1.2.3", "10.1.2.0/24", true),
            ("10.1.2.0", "10.1.2.0/24", true),
            ("10.1.2.255", "10.1.2.77/24", true),
            ("10.1.3.0", "10.1.2.0/24", false),
            ("10.1.3.0", "0.0.0.0/0", true),
            ("10.1.3.0", "10.1.3.0/32", true),
            ("10.1.3.0", "10.1.3.0/33", false),
            ("10.1.3.0", "localhost", false),
            ("::ffff:10.1.2.3", "10.1.2.3", true),
            ("::1", "::1", false),
            ("::1", "0:0:0:0:0:0:0:1", true),
            ("2001:db8::5", "2001:db8::/32", true),
            ("2001:db9::5", "2001:db8::/32", false),
            ("2001:db9::5", "::/0", true),
            ("10.1.2.3", "::/0", false),
        ] {
            assert_eq!(Host::new(address.parse().unwrap()).matches(pattern), is_meant, "{address} {pattern}");
        }
    }

    #[test]
    fn an_invalid_range_is_an_error() {
        assert!(check_range("10.0.0.0/8").is_ok());
        for wrong in ["10.0.0.0/33", "10.0.0/8", "10.0.0.0/", "10.0.0.0/+8", "2001:db8::/129", "/8", "a/8"] {
            assert!(check_range(wrong).is_err(), "{wrong}");
        }
    }
}
