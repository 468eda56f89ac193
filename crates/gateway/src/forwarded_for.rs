//! Finds the address of a client behind proxies, from the header `X-Forwarded-For`.
use std::net::{IpAddr, SocketAddr};

use axum::http::HeaderMap;
use metadata::AddressRange;

/// Each proxy appends the address of its own client, so an entry is believed only if a trusted proxy has written it.
pub fn client_address(headers: &HeaderMap, connection: IpAddr, trusted: &[AddressRange]) -> IpAddr {
    let lines = headers.get_all("x-forwarded-for").iter().rev();
    let mut entries = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
    let mut address = connection;
    while trusted.iter().any(|range| range.has(address.to_canonical()))
        && let Some(earlier) = entries.next().and_then(parse)
    {
        address = earlier.to_canonical();
    }
    address
}

/// Some load balancers add the client's port.
fn parse(entry: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(entry).ok()?.trim();
    text.parse::<IpAddr>().ok().or_else(|| text.parse::<SocketAddr>().ok().map(|address| address.ip()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_that_trusted_proxies_have_written_count() {
        let trusted = [AddressRange::parse("10.0.0.0/8").unwrap()];
        let cases: [(&str, &[&str], &str); 7] = [
            ("192.0.2.1", &["192.0.2.2"], "192.0.2.1"),
            ("10.0.0.1", &[], "10.0.0.1"),
            ("10.0.0.1", &["127.0.0.1, 192.0.2.2, 10.0.0.2"], "192.0.2.2"),
            ("10.0.0.1", &["192.0.2.3", "192.0.2.2:4711"], "192.0.2.2"),
            ("::ffff:10.0.0.1", &["[2001:db8::1]:4711"], "2001:db8::1"),
            ("10.0.0.1", &["192.0.2.2, unknown"], "10.0.0.1"),
            ("10.0.0.1", &["10.0.0.3,10.0.0.2"], "10.0.0.3"),
        ];
        for (connection, lines, client) in cases {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append("x-forwarded-for", line.parse().unwrap());
            }
            assert_eq!(
                client_address(&headers, connection.parse().unwrap(), &trusted).to_string(),
                client,
                "{lines:?}"
            );
        }
    }
}
