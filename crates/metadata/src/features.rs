//! The cluster's finalized feature levels (KIP-584).

use std::collections::BTreeMap;

use crate::MetadataVersion;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Features(BTreeMap<String, i16>);

impl Features {
    /// The levels that a new cluster finalizes if the administrator has chosen none.
    pub const OF_NEW_CLUSTER: [(&str, i16); 6] = [
        (MetadataVersion::FEATURE, MetadataVersion::NEWEST.level()),
        ("eligible.leader.replicas.version", 1),
        ("group.version", 1),
        ("share.version", 2),
        ("streams.version", 1),
        ("transaction.version", 2),
    ];

    pub fn level(&self, name: &str) -> Option<i16> {
        self.0.get(name).copied()
    }

    /// All finalized features with their levels, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i16)> {
        self.0.iter().map(|(name, level)| (name.as_str(), *level))
    }

    /// Level 0 switches a feature off: it is not listed any more.
    pub fn set(&mut self, name: String, level: i16) {
        match level {
            0 => drop(self.0.remove(&name)),
            level => drop(self.0.insert(name, level)),
        }
    }
}
