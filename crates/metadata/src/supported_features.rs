//! The features and levels that this release supports (KIP-584).

use std::ops::RangeInclusive;

pub struct Feature {
    pub name: &'static str,
    pub versions: RangeInclusive<i16>,
}

pub const GROUP_VERSION: &str = "group.version";
/// Level 1 of this feature enables share groups, and level 2 adds dead letter queues.
pub const SHARE_VERSION: &str = "share.version";
pub const STREAMS_VERSION: &str = "streams.version";
pub const TRANSACTION_VERSION: &str = "transaction.version";
pub const KRAFT_VERSION: &str = "kraft.version";

/// The supported features, with the same levels as in Kafka 4.4.
pub const FEATURES: &[Feature] = &[
    Feature { name: "eligible.leader.replicas.version", versions: 0..=1 },
    Feature { name: GROUP_VERSION, versions: 0..=1 },
    Feature { name: KRAFT_VERSION, versions: 0..=1 },
    Feature { name: "metadata.version", versions: 7..=33 }, // These levels are 3.3-IV3 to 4.4-IV2.
    Feature { name: SHARE_VERSION, versions: 0..=2 },
    Feature { name: STREAMS_VERSION, versions: 0..=1 },
    Feature { name: TRANSACTION_VERSION, versions: 0..=2 },
];
