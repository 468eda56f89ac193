//! Checks whether a certificate matches a host, by Java's rules (`sun.security.util.HostnameChecker`). These are looser
//! than webpki's: a wildcard may be part of the first label and be followed by a single label, and the common name is
//! used if the certificate has no DNS name.
use std::net::IpAddr;

use rustls::pki_types::ServerName;
use x509_parser::asn1_rs::Tag;
use x509_parser::extensions::GeneralName;

use crate::certificate::Certificate;
use crate::distinguished_name;

/// The ASN.1 tag of a DNS name in subjectAltName.
const DNS_NAME: Tag = Tag(2);

pub fn matches_host(certificate: &Certificate<'_>, host: &ServerName<'_>) -> bool {
    match host {
        ServerName::DnsName(host) => patterns(certificate).iter().any(|pattern| matches(pattern, host.as_ref())),
        ServerName::IpAddress(address) => addresses(certificate).contains(&IpAddr::from(*address)),
        _ => false,
    }
}

/// Returns all host names and IP addresses for which the certificate is valid.
pub fn all(certificate: &Certificate<'_>) -> Vec<String> {
    patterns(certificate).into_iter().chain(addresses(certificate).iter().map(IpAddr::to_string)).collect()
}

fn patterns(certificate: &Certificate<'_>) -> Vec<String> {
    let dns_name = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::Invalid(DNS_NAME, bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        _ => None,
    };
    let names: Vec<String> = certificate.alternative_names.iter().filter_map(dns_name).collect();
    if names.is_empty() { distinguished_name::common_name(certificate.subject).into_iter().collect() } else { names }
}

fn addresses(certificate: &Certificate<'_>) -> Vec<IpAddr> {
    let address = |name: &GeneralName<'_>| {
        let GeneralName::IPAddress(bytes) = name else { return None };
        <[u8; 4]>::try_from(*bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok()
    };
    certificate.alternative_names.iter().filter_map(address).collect()
}

fn matches(pattern: &str, host: &str) -> bool {
    let (pattern, host) = (pattern.to_ascii_lowercase(), host.to_ascii_lowercase());
    match (pattern.split_once('.'), host.split_once('.')) {
        (Some((first, domain)), Some((label, of_host))) => {
            !domain.is_empty() && domain == of_host && matches_label(first, label)
        }
        _ => pattern == host,
    }
}

/// Matches one DNS label against a pattern in which each `*` stands for any number of characters.
fn matches_label(pattern: &str, label: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else { return pattern == label };
    let (middle, suffix) = rest.rsplit_once('*').unwrap_or(("", rest));
    let Some(between) = label.strip_prefix(prefix).and_then(|label| label.strip_suffix(suffix)) else { return false };
    middle.split('*').try_fold(between, |rest, part| Some(rest.split_once(part)?.1)).is_some()
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn a_wildcard_stands_within_the_first_label_only() {
        for (pattern, host, expected) in [
            ("*.kafka-headless", "Kafka-0.kafka-headless", true),
            ("kafka-*.example.org", "kafka-12.example.org", true),
            ("k*-*-eu.example.org", "kafka-1-eu.example.org", true),
            ("kafka-*.example.org", "zookeeper-1.example.org", false),
            ("a*a.example.org", "a.example.org", false),
            ("k*x*a.example.org", "kafka.example.org", false),
            ("*.example.org", "a.b.example.org", false),
            ("*.example.org", "example.org", false),
            ("kafka.*.org", "kafka.example.org", false),
            ("*", "kafka", false),
            ("*.", "kafka.", false),
            ("kafka*", "kafka-1", false),
        ] {
            assert_eq!(matches(pattern, host), expected, "{pattern} for {host}");
        }
    }
}
