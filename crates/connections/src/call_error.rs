//! The reasons why a request gets no response. Error codes inside a response are left to the caller.
use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use protocol::{ApiKey, DecodeError, EncodeError};

use crate::address::Address;

/// The reason why a request got no response. It can be cloned because a closed connection fails all its requests.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum CallError {
    /// The connection closed before the response arrived. The broker may or may not have processed the request.
    Closed { peer: String, reason: String },
    /// The client could not connect to any address of this host.
    Connect { address: Address, reason: String, kind: ConnectFailure },
    /// The response cannot be decoded.
    Decode { api_key: ApiKey, version: i16, error: DecodeError },
    /// The request has a field that this API version cannot encode.
    Encode { api_key: ApiKey, version: i16, error: EncodeError },
    /// The metadata has no broker with this id.
    NoSuchBroker { id: i32 },
    /// The request timed out. The connection is then closed, as Kafka's clients do.
    Timeout { api_key: ApiKey, peer: String, after: Duration },
    /// Client and broker have no API version in common. `theirs` is `None` if the broker does not support the API at
    /// all.
    Unsupported { api_key: ApiKey, ours: RangeInclusive<i16>, theirs: Option<RangeInclusive<i16>> },
}

/// The step at which connecting failed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ConnectFailure {
    Authentication,
    /// The peer responds, but does not serve this kind of client. Only the network of the console reports that.
    Declined,
    /// The TLS handshake failed, or the peer uses another security protocol.
    Handshake,
    Lookup,
    Network,
    /// Every address of the host refused the connection.
    Refused,
    Timeout,
}

impl CallError {
    /// Whether the same request may succeed on another connection, or later.
    pub fn is_retriable(&self) -> bool {
        match self {
            CallError::Closed { .. }
            | CallError::Connect { .. }
            | CallError::NoSuchBroker { .. }
            | CallError::Timeout { .. } => true,
            CallError::Decode { .. } | CallError::Encode { .. } | CallError::Unsupported { .. } => false,
        }
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CallError::Closed { peer, reason } => write!(f, "the connection to {peer} ended: {reason}"),
            CallError::Connect { address, reason, .. } => write!(f, "cannot connect to {address}: {reason}"),
            CallError::Decode { api_key, version, error } => {
                write!(f, "the response to {api_key} v{version} cannot be decoded: {error}")
            }
            CallError::Encode { api_key, version, error } => {
                write!(f, "{api_key} cannot be encoded in version {version}: {error}")
            }
            CallError::NoSuchBroker { id } => write!(f, "the cluster has no broker {id}"),
            CallError::Timeout { api_key, peer, after } => {
                write!(f, "{peer} did not respond to {api_key} within {} ms", after.as_millis())
            }
            CallError::Unsupported { api_key, ours, theirs: Some(theirs) } => {
                let (from, to) = (ours.start(), ours.end());
                write!(f, "the broker serves {api_key} {}-{}, and {from}-{to} is needed", theirs.start(), theirs.end())
            }
            CallError::Unsupported { api_key, theirs: None, .. } => write!(f, "the broker does not serve {api_key}"),
        }
    }
}

impl std::error::Error for CallError {}
