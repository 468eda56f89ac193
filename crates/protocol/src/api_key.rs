//! The API keys of Kafka 4.4, with their versions, header versions and listener types. The enum is generated from
//! `schema/`. Which APIs a node supports is decided elsewhere.

use std::ops::RangeInclusive;

include!(concat!(env!("OUT_DIR"), "/api_keys.rs"));

/// The properties of an API according to Kafka's message schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiSpec {
    pub name: &'static str,
    pub versions: RangeInclusive<i16>,
    /// The first flexible version (KIP-482): `i16::MAX` if none is, `i16::MIN` if all are, even unknown ones.
    pub flexible_from: i16,
    /// Whether the latest version is unreleased, so that Kafka supports it only with `unstable.api.versions.enable`.
    pub latest_version_unstable: bool,
    pub listeners: Listeners,
}

/// The listener types on which Kafka exposes an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listeners {
    pub broker: bool,
    pub controller: bool,
}

impl ApiKey {
    pub fn code(self) -> i16 {
        self as i16
    }

    pub fn name(self) -> &'static str {
        self.spec().name
    }

    /// All versions of the API that this crate can encode and decode.
    pub fn versions(self) -> RangeInclusive<i16> {
        self.spec().versions.clone()
    }

    /// The versions of the API, excluding an unstable latest version.
    pub fn stable_versions(self) -> RangeInclusive<i16> {
        let spec = self.spec();
        *spec.versions.start()..=*spec.versions.end() - i16::from(spec.latest_version_unstable)
    }

    pub fn is_flexible(self, version: i16) -> bool {
        version >= self.spec().flexible_from
    }

    /// Returns the request header version. Unknown versions have one too, since ApiVersions accepts any.
    pub fn request_header_version(self, version: i16) -> i16 {
        if self.is_flexible(version) { 2 } else { 1 }
    }

    /// Returns the response header version. ApiVersions always uses version 0, because its client does not yet know
    /// what the broker supports (KIP-511).
    pub fn response_header_version(self, version: i16) -> i16 {
        i16::from(self.is_flexible(version) && self != Self::ApiVersions)
    }
}

impl std::fmt::Display for ApiKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}
