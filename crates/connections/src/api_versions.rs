//! Negotiates API versions with the ApiVersions request that opens each connection (KIP-35, KIP-511).
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use env::collections::Collect;
use protocol::api_versions_response::{ApiVersionsResponse, ApiVersionsResponseView};
use protocol::{ApiKey, DecodeError, ErrorCode, View};

use crate::call_error::CallError;

/// The versions of each API that one broker supports.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Versions {
    by_key: BTreeMap<i16, RangeInclusive<i16>>,
}

/// The outcome of an ApiVersions request.
pub(crate) enum Negotiation {
    Versions(Versions),
    /// The broker does not support this version of ApiVersions, so the client must retry with the given lower version.
    RetryWith(i16),
    Refused(ErrorCode),
}

impl Versions {
    pub fn of(&self, api_key: ApiKey) -> Option<RangeInclusive<i16>> {
        self.by_key.get(&api_key.code()).cloned()
    }

    /// Iterates over all APIs that the broker supports, by API key, including those that this client does not know.
    pub fn iter(&self) -> impl Iterator<Item = (i16, RangeInclusive<i16>)> {
        self.by_key.iter().map(|(key, versions)| (*key, versions.clone()))
    }

    /// Returns the highest version of an API that both the client and the broker support.
    pub fn choose(&self, api_key: ApiKey, ours: RangeInclusive<i16>) -> Result<i16, CallError> {
        let theirs = self.of(api_key);
        let highest = theirs.as_ref().map(|theirs| *theirs.end().min(ours.end()));
        match (&theirs, highest) {
            (Some(theirs), Some(highest)) if highest >= *theirs.start().max(ours.start()) => Ok(highest),
            _ => Err(CallError::Unsupported { api_key, ours, theirs }),
        }
    }
}

/// Decodes the response to an ApiVersions request that was sent in `version`.
pub(crate) fn decode_negotiation(version: i16, body: &[u8]) -> Result<Negotiation, DecodeError> {
    let error = body.first_chunk().map(|code| i16::from_be_bytes(*code));
    if error == Some(ErrorCode::UnsupportedVersion.code()) {
        // An UNSUPPORTED_VERSION response is always encoded in version 0, and lists at most the versions of ApiVersions
        // itself.
        let response = ApiVersionsResponseView::decode(0, body)?;
        let own = response.api_keys.iter().find(|api| api.api_key == ApiKey::ApiVersions.code());
        return Ok(match own.map_or(0, |api| api.max_version) {
            lower if lower < version => Negotiation::RetryWith(lower.max(0)),
            _ => Negotiation::Refused(ErrorCode::UnsupportedVersion),
        });
    }
    let response: ApiVersionsResponse = ApiVersionsResponseView::decode(version, body)?.to_owned();
    match ErrorCode::from_code(response.error_code) {
        Some(ErrorCode::None) => {
            let served = response.api_keys.iter().map(|api| (api.api_key, api.min_version..=api.max_version));
            Ok(Negotiation::Versions(Versions { by_key: served.collect_map() }))
        }
        error => Ok(Negotiation::Refused(error.unwrap_or(ErrorCode::UnknownServerError))),
    }
}
