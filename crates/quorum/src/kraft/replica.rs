//! The identity and the endpoints of a KRaft replica. A replica is a node id plus a directory id, so a node with a new
//! disk is a different replica (KIP-853).
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use connections::Address;
use env::collections::Collect;
use protocol::Uuid;
use record::BrokerId;

/// Kafka's `ReplicaKey`. With kraft.version 0 the directory id is unknown, and is zero.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ReplicaKey {
    pub id: BrokerId,
    pub directory_id: Uuid,
}

impl ReplicaKey {
    pub fn new(id: BrokerId, directory_id: Uuid) -> Self {
        Self { id, directory_id }
    }

    /// Whether this key identifies `replica`. A key without a directory id matches any replica with its node id.
    pub fn matches(&self, replica: ReplicaKey) -> bool {
        self.id == replica.id && (self.directory_id.is_zero() || self.directory_id == replica.directory_id)
    }
}

impl fmt::Display for ReplicaKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.directory_id.is_zero() { self.id.fmt(f) } else { write!(f, "{}/{}", self.id, self.directory_id) }
    }
}

/// Formats a replica key as Kafka does in its error messages.
pub struct KafkaDisplay(pub ReplicaKey);

impl fmt::Display for KafkaDisplay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReplicaKey(id={}, directoryId={})", self.0.id, self.0.directory_id)
    }
}

/// A node's addresses by listener name. Clones are cheap.
#[derive(Clone, Default, Eq, PartialEq)]
pub struct Endpoints {
    by_listener: Option<Arc<BTreeMap<String, Address>>>,
}

impl Endpoints {
    pub fn new(endpoints: impl IntoIterator<Item = (String, Address)>) -> Self {
        let by_listener: BTreeMap<String, Address> = endpoints.into_iter().collect_map();
        Self { by_listener: (!by_listener.is_empty()).then(|| Arc::new(by_listener)) }
    }

    pub fn of(&self, listener: &str) -> Option<&Address> {
        self.by_listener.as_ref()?.get(listener)
    }

    /// The same endpoints, with this address for `listener`.
    pub fn with(&self, listener: &str, address: Address) -> Self {
        let known = self.iter().map(|(name, address)| (name.clone(), address.clone()));
        Self::new(known.chain([(listener.to_owned(), address)]))
    }

    pub fn iter(&self) -> impl Iterator<Item = (&String, &Address)> {
        self.by_listener.iter().flat_map(|endpoints| endpoints.iter())
    }

    pub fn len(&self) -> usize {
        self.by_listener.as_ref().map_or(0, |endpoints| endpoints.len())
    }

    pub fn is_empty(&self) -> bool {
        self.by_listener.is_none()
    }
}

impl fmt::Debug for Endpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter().map(|(name, address)| (name, address.to_string()))).finish()
    }
}
