//! Chooses the HTTP proxy for a request: by the Java system properties in `KAFKA_OPTS`, as Kafka
//! does, or else by curl's environment variables, as librdkafka does.
use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use connections::Address;
use env::tls::Secret;
use percent_encoding::percent_decode_str;

/// The HTTP and HTTPS proxy settings of a process. By default no proxy is used.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Proxies {
    http: Option<Rule>,
    https: Option<Rule>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct Rule {
    /// The proxy, or the error in its setting. An invalid setting affects only the requests that would use the proxy.
    proxy: Result<Proxy, String>,
    /// The hosts that bypass the proxy: names with an optional leading or trailing `*`, IP addresses, and CIDR ranges.
    exceptions: Vec<String>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Proxy {
    pub address: Address,
    /// The value of the header `Proxy-Authorization`.
    pub authorization: Option<Secret>,
}

const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.0/8", "::1"];
/// curl's default proxy port, used if the environment variable has no port.
const CURL_PORT: u16 = 1080;

impl Proxies {
    /// Reads the proxy settings from the environment variables of the process.
    pub fn of(variables: &[(String, String)]) -> Self {
        let variable = |wanted: &str| {
            let found = variables.iter().find(|(name, _)| name == wanted);
            found.map(|(_, value)| value.trim()).filter(|value| !value.is_empty())
        };
        let options = variable("KAFKA_OPTS").unwrap_or_default();
        // HTTP_PROXY is not read: it is often meant for other programs, and its proxy would see secrets in clear text.
        let https = Rule::of_java(options, "https", 443).or_else(|| Rule::of_curl(&variable));
        Self { http: Rule::of_java(options, "http", 80), https }
    }

    /// Returns the proxy for a host, or `None` if the host is to be reached directly.
    pub(crate) fn find(&self, is_https: bool, host: &str) -> Option<Result<&Proxy, &String>> {
        let rule = if is_https { self.https.as_ref() } else { self.http.as_ref() }?;
        let host = host.to_lowercase();
        (!rule.exceptions.iter().any(|pattern| is_match(pattern, &host))).then_some(rule.proxy.as_ref())
    }
}

impl Rule {
    fn of_java(options: &str, scheme: &str, default_port: u16) -> Option<Self> {
        let property = |name: &str| {
            let prefix = format!("-D{name}=");
            let last = options.split_whitespace().rev().find_map(|word| unquoted(word).strip_prefix(&prefix));
            last.map(unquoted)
        };
        let host = property(&format!("{scheme}.proxyHost")).filter(|host| !host.is_empty())?;
        let proxy = match property(&format!("{scheme}.proxyPort")).map_or(Ok(default_port), str::parse) {
            Ok(port) => Ok(Proxy { address: Address::new(host.trim_matches(['[', ']']), port), authorization: None }),
            Err(_) => Err(format!("-D{scheme}.proxyPort in KAFKA_OPTS must be the number of a port")),
        };
        // Java uses `http.nonProxyHosts` for HTTPS too, and proxies loopback only if the list is set to empty.
        let exceptions = match property("http.nonProxyHosts") {
            Some("") => Vec::new(),
            listed => listed.unwrap_or_default().split('|').chain(LOOPBACK).map(str::to_lowercase).collect(),
        };
        Some(Self { proxy, exceptions })
    }

    fn of_curl<'v>(variable: &impl Fn(&str) -> Option<&'v str>) -> Option<Self> {
        let in_any_case = |name: &str| variable(name).or_else(|| variable(&name.to_uppercase()));
        let wrong = || "HTTPS_PROXY must have the form http://[USER:PASSWORD@]HOST:PORT".to_owned();
        let proxy = Proxy::parse(in_any_case("https_proxy")?).ok_or_else(wrong);
        let listed = in_any_case("no_proxy").unwrap_or_default().split([',', ' ']).filter(|entry| !entry.is_empty());
        // A domain in `no_proxy` also matches its subdomains.
        let names = listed.map(|entry| entry.trim_start_matches("*.").trim_start_matches('.').to_lowercase());
        let exceptions = names.flat_map(|name| [format!("*.{name}"), name]).chain(LOOPBACK.map(str::to_owned));
        Some(Self { proxy, exceptions: exceptions.collect() })
    }
}

impl Proxy {
    fn parse(url: &str) -> Option<Self> {
        let authority = url.strip_prefix("http://").unwrap_or(url).trim_end_matches('/');
        if authority.contains('/') {
            return None;
        }
        let (user, address) = authority.rsplit_once('@').map_or((None, authority), |(user, rest)| (Some(user), rest));
        let address = address.parse::<Address>().or_else(|_| format!("{address}:{CURL_PORT}").parse()).ok()?;
        let authorization = user.map(|user| {
            let decoded: Vec<u8> = percent_decode_str(user).collect();
            Secret::new(format!("Basic {}", BASE64.encode(decoded)))
        });
        Some(Self { address, authorization })
    }
}

fn unquoted(text: &str) -> &str {
    text.trim_matches(['"', '\''])
}

fn is_match(pattern: &str, host: &str) -> bool {
    match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(end), _) => host.ends_with(end),
        (None, Some(start)) => host.starts_with(start),
        (None, None) => pattern.trim_matches(['[', ']']) == host || is_in_range(pattern, host) == Some(true),
    }
}

/// Whether `host` lies in the CIDR range. Returns `None` unless both parse and are of the same address family.
fn is_in_range(range: &str, host: &str) -> Option<bool> {
    let (network, prefix_bits) = range.split_once('/')?;
    let (difference, bits) = match (network.parse::<IpAddr>().ok()?, host.parse::<IpAddr>().ok()?) {
        (IpAddr::V4(network), IpAddr::V4(host)) => (u128::from(network.to_bits() ^ host.to_bits()), 32_u32),
        (IpAddr::V6(network), IpAddr::V6(host)) => (network.to_bits() ^ host.to_bits(), 128),
        _ => return None,
    };
    Some(difference.checked_shr(bits.checked_sub(prefix_bits.parse().ok()?)?).unwrap_or(0) == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(variables: &[(&str, &str)], is_https: bool, host: &str) -> String {
        let variables: Vec<_> = variables.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        match Proxies::of(&variables).find(is_https, host) {
            None => "direct".to_owned(),
            Some(proxy) => proxy.map_or_else(String::clone, |proxy| proxy.address.to_string()),
        }
    }

    #[test]
    fn variables_choose_the_proxy_as_in_curl() {
        let variables = [
            ("HTTPS_PROXY", "http://upper:1"),
            ("https_proxy", "http://lower:2/"),
            ("HTTP_PROXY", "plain"),
            ("NO_PROXY", "corp.example, .svc,10.0.0.0/8,fd00::/8"),
        ];
        assert_eq!(route(&variables, false, "issuer.example"), "direct");
        assert_eq!(route(&[("HTTPS_PROXY", "plain")], true, "issuer.example"), "plain:1080");
        for host in ["issuer.example", "notcorp.example", "11.0.0.1", "127.example"] {
            assert_eq!(route(&variables, true, host), "lower:2", "{host}");
        }
        for host in
            ["corp.example", "ID.Corp.example", "id.svc", "10.1.2.3", "fd00::1", "localhost", "127.3.2.1", "::1"]
        {
            assert_eq!(route(&variables, true, host), "direct", "{host}");
        }
        assert_eq!(route(&[("HTTPS_PROXY", "proxy:1"), ("no_proxy", "*")], true, "issuer"), "direct");
        assert_eq!(route(&[("HTTP_PROXY", "proxy:1")], true, "issuer"), "direct");
        let wrong = route(&[("HTTPS_PROXY", "socks5://me:s3cret@proxy:1")], true, "issuer");
        assert!(wrong.starts_with("HTTPS_PROXY must have the form") && !wrong.contains("s3cret"), "{wrong}");
    }

    #[test]
    fn a_password_in_the_variable_is_decoded() {
        let authorization = Proxy::parse("http://me:p%40ss@proxy:80").and_then(|proxy| proxy.authorization);
        assert_eq!(authorization.unwrap().reveal(), "Basic bWU6cEBzcw==");
    }

    #[test]
    fn properties_of_java_come_before_variables() {
        let options = "-Xmx1g -Dhttps.proxyHost=java -Dhttps.proxyPort=3128 -Dhttp.nonProxyHosts=\"*.corp|10.*\"";
        let variables = [("KAFKA_OPTS", options), ("HTTPS_PROXY", "curl:1"), ("HTTP_PROXY", "curl:2")];
        assert_eq!(route(&variables, true, "issuer"), "java:3128");
        assert_eq!(route(&variables, false, "issuer"), "direct");
        for host in ["id.corp", "10.1.2.3", "localhost"] {
            assert_eq!(route(&variables, true, host), "direct", "{host}");
        }
        let everything = [("KAFKA_OPTS", "-Dhttp.proxyHost=java -Dhttp.nonProxyHosts=")];
        assert_eq!(route(&everything, false, "localhost"), "java:80");
    }
}
