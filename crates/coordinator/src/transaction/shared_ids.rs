//! Keeps a transactional producer that comes over a cluster link from being taken for a local one. Its transactional id may
//! have the same producer id and epoch in both clusters, and it would then commit the rest of a transaction whose first
//! records a failover has aborted.
use record::ProducerId;

use super::{Transaction, TransactionState};

/// The default shares no id.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct SharedProducerIds {
    /// Another cluster may have given out the ids below this one too.
    pub end: i64,
    /// When the newest link that has been promoted began to mirror.
    pub promoted_link_since_ms: Option<i64>,
}

impl SharedProducerIds {
    pub(super) fn contains(self, id: ProducerId) -> bool {
        id.0 < self.end
    }

    /// A local producer that still runs has used its transactional id since the link began. Any other counts as expired.
    pub(super) fn has_expired(self, entry: &Transaction) -> bool {
        let is_idle = entry.state != TransactionState::Ongoing && !entry.state.is_prepared();
        let is_unused = self.promoted_link_since_ms.is_some_and(|since_ms| entry.updated_ms < since_ms);
        self.contains(entry.producer.id) && is_idle && is_unused
    }
}
