//! The supported features and their levels, as `kafka-features.sh` shows them (KIP-584).
use metadata::Image;
pub use metadata::supported_features::*;
use protocol::api_versions_response::{FinalizedFeatureKey, SupportedFeatureKey};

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
