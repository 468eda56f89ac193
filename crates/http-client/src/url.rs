//! Parses HTTP URLs, and resolves the targets of redirects.
use std::fmt;

use connections::Address;
use hyper::Uri;

#[derive(Debug)]
pub struct Url {
    pub is_https: bool,
    pub address: Address,
    /// The host and port as written in the URL, for the `Host` header.
    pub authority: String,
    /// The URL's path, including the query string.
    pub path: String,
}

impl Url {
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let uri: Uri = text.parse().map_err(|_| "it is not a URL")?;
        let is_https = match uri.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => return Err("it must begin with https:// or http://"),
        };
        let authority = uri.authority().ok_or("it names no host")?;
        let port = uri.port_u16().unwrap_or(if is_https { 443 } else { 80 });
        Ok(Self {
            is_https,
            address: Address::new(authority.host().trim_matches(['[', ']']).to_lowercase(), port),
            authority: authority.as_str().rsplit('@').next().unwrap_or_default().to_owned(),
            path: uri.query().map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path())),
        })
    }

    /// Resolves the value of a `Location` header, which may be relative to this URL.
    pub fn join(&self, location: &str) -> Result<Self, &'static str> {
        let (scheme, authority) = (self.scheme(), &self.authority);
        let path = self.path.split('?').next().unwrap_or_default();
        let directory = path.rsplit_once('/').map_or("", |(directory, _)| directory);
        let has_scheme = location.split(['/', '?']).next().is_some_and(|first| first.ends_with(':'));
        Self::parse(&match location.as_bytes() {
            _ if has_scheme => location.to_owned(),
            [b'/', b'/', ..] => format!("{scheme}:{location}"),
            [b'/', ..] => format!("{scheme}://{authority}{location}"),
            [b'?', ..] => format!("{scheme}://{authority}{path}{location}"),
            _ => format!("{scheme}://{authority}{directory}/{location}"),
        })
    }

    /// Whether a redirect to `target` stays on the same server, or upgrades the same host from HTTP to HTTPS.
    pub fn may_redirect_to(&self, target: &Url) -> bool {
        match (self.is_https, target.is_https) {
            (true, false) => false,
            (false, true) => self.address.host == target.address.host,
            (false, false) | (true, true) => self.address == target.address,
        }
    }

    fn scheme(&self) -> &'static str {
        if self.is_https { "https" } else { "http" }
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", self.scheme(), self.authority, self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_stays_on_its_server_and_keeps_tls() {
        for (from, location, to, is_followed) in [
            ("https://id/a/keys?x=/y", "/b", "https://id/b", true),
            ("https://id/a/keys?x=/y", "new?next=http://other", "https://id/a/new?next=http://other", true),
            ("https://id/a/keys?x=/y", "?v=2", "https://id/a/keys?v=2", true),
            ("https://id", "https://ID:443/keys", "https://ID:443/keys", true),
            ("http://id/keys", "https://id/keys", "https://id/keys", true),
            ("https://id/keys", "http://id:443/keys", "http://id:443/keys", false),
            ("https://id/keys", "https://id:444/keys", "https://id:444/keys", false),
            ("https://id/keys", "//other/keys", "https://other/keys", false),
            ("http://id/keys", "https://id@other/keys", "https://other/keys", false),
        ] {
            let from = Url::parse(from).unwrap();
            let target = from.join(location).unwrap();
            assert_eq!((target.to_string().as_str(), from.may_redirect_to(&target)), (to, is_followed));
        }
    }
}
