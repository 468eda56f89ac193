//! The supported features and their levels, as `kafka-features.sh` shows them (KIP-584).
use std::ops::RangeInclusive;

use metadata::Image;
use protocol::api_versions_response::{FinalizedFeatureKey, SupportedFeatureKey};

pub struct Feature {
    pub name: &'static str,
    pub versions: RangeInclusive<i16>,
}

pub const GROUP_VERSION: &str = "group.version";
/// Level 1 of this feature enables share groups, and level 2 adds dead letter queues.
pub const SHARE_VERSION: &str = "share.version";
pub const STREAMS_VERSION: &str = "streams.version";
pub const TRANSACTION_VERSION: &str = "transaction.version";
const KRAFT_VERSION: &str = "kraft.version";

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

/// Returns the supported features that an ApiVersions response of this version can express.
pub fn supported(version: i16) -> Vec<SupportedFeatureKey> {
    // ApiVersions versions 0 to 3 cannot express a minimum level of 0 (KAFKA-17011).
    let is_sayable = |feature: &&Feature| version >= 4 || *feature.versions.start() > 0;
    let supported = FEATURES.iter().filter(is_sayable).map(|feature| SupportedFeatureKey {
        name: feature.name.to_owned(),
        min_version: *feature.versions.start(),
        max_version: *feature.versions.end(),
        ..Default::default()
    });
    supported.collect()
}

/// Returns the cluster's finalized features. `kraft.version` comes from the quorum, not from the metadata image.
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
