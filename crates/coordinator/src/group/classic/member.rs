//! A member of a classic group, with its pending JoinGroup and SyncGroup requests.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

/// An assignment protocol that a member supports, with the member's opaque metadata for it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Protocol {
    pub name: String,
    pub metadata: Bytes,
}

#[derive(Debug)]
pub(crate) struct Member<T> {
    pub id: Arc<str>,
    /// The `group.instance.id` of a static member, which survives restarts (KIP-345).
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// The member's protocols, the preferred one first.
    pub protocols: Vec<Protocol>,
    pub assignment: Bytes,
    pub awaiting_join: Option<T>,
    pub awaiting_sync: Option<T>,
    /// Whether the member has not been in a generation yet. Its session can then expire during its JoinGroup.
    pub is_new: bool,
}

impl<T> Member<T> {
    pub fn session_timeout(&self) -> Duration {
        millis(self.session_timeout_ms)
    }

    /// Whether the member is exempt from session expiry, since it cannot heartbeat while it waits for a response.
    pub fn has_satisfied_heartbeat(&self) -> bool {
        !self.is_new && (self.awaiting_join.is_some() || self.awaiting_sync.is_some())
    }

    pub fn supports(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|own| own.name == protocol)
    }

    /// The member's metadata for `protocol`; empty if the member does not support it.
    pub fn metadata(&self, protocol: &str) -> Bytes {
        let own = self.protocols.iter().find(|own| own.name == protocol);
        own.map_or_else(Bytes::new, |own| own.metadata.clone())
    }
}

/// Converts a timeout. Kafka accepts negative timeouts, which expire at once.
pub(crate) fn millis(milliseconds: i32) -> Duration {
    Duration::from_millis(u64::try_from(milliseconds).unwrap_or(0))
}
