//! The features of Kafka's that are served, by the levels that `kafka-features.sh` shows (KIP-584). Others are not
//! named: a client that does not find `transaction.version` falls back, or is refused.
use std::ops::RangeInclusive;

use metadata::Image;
use protocol::api_versions_response::{FinalizedFeatureKey, SupportedFeatureKey};

pub struct Feature {
    pub name: &'static str,
    pub versions: RangeInclusive<i16>,
}

pub const GROUP_VERSION: &str = "group.version";
/// 1: share groups. 2: they have dead letters.
pub const SHARE_VERSION: &str = "share.version";
pub const STREAMS_VERSION: &str = "streams.version";
pub const TRANSACTION_VERSION: &str = "transaction.version";
const KRAFT_VERSION: &str = "kraft.version";

/// The features of Kafka 4.4 that are served, at its levels.
pub const FEATURES: &[Feature] = &[
    Feature { name: "eligible.leader.replicas.version", versions: 0..=1 },
    Feature { name: GROUP_VERSION, versions: 0..=1 },
    Feature { name: KRAFT_VERSION, versions: 0..=1 },
    Feature { name: "metadata.version", versions: 7..=33 }, // From 3.3-IV3 to 4.4-IV2.
    Feature { name: SHARE_VERSION, versions: 0..=2 },
    Feature { name: STREAMS_VERSION, versions: 0..=1 },
    Feature { name: TRANSACTION_VERSION, versions: 0..=2 },
];

/// The supported features that an ApiVersions of this version can hold.
pub fn supported(version: i16) -> Vec<SupportedFeatureKey> {
    // Versions 0 to 3 cannot say a minimum of 0 (KAFKA-17011).
    let is_sayable = |feature: &&Feature| version >= 4 || *feature.versions.start() > 0;
    let supported = FEATURES.iter().filter(is_sayable).map(|feature| SupportedFeatureKey {
        name: feature.name.to_owned(),
        min_version: *feature.versions.start(),
        max_version: *feature.versions.end(),
        ..Default::default()
    });
    supported.collect()
}

/// The features that the cluster has finalized. The level of `kraft.version` comes from the quorum, not from the
/// metadata.
pub fn finalized(image: &Image, kraft_version: i16) -> Vec<FinalizedFeatureKey> {
    let kraft = (kraft_version > 0).then_some((KRAFT_VERSION, kraft_version));
    let finalized = image.features.iter().chain(kraft).map(|(name, level)| FinalizedFeatureKey {
        name: name.to_owned(),
        max_version_level: level,
        min_version_level: level,
        ..Default::default()
    });
    finalized.collect()
}
