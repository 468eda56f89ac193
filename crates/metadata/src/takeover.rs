//! What the metadata says about a takeover from Kafka. While one is open, every node can still be given back to Kafka, so
//! no feature level rises and the controller stores no operation state.

use std::ops::RangeInclusive;

use protocol::config_record::ConfigRecord;

use crate::{Image, OperationState};

/// A node that is taking over registers this feature. Like `ottla.version`, it is never finalized.
pub const FEATURE: &str = "ottla.takeover";
pub const LEVELS: RangeInclusive<i16> = 0..=1;
/// The name of the config that `ottla takeover finish` writes before it raises any level.
pub const MARKER_NAME: &str = "ottla.state.takeover";
const MARKER_KEY: &str = "takeover";

impl Image {
    /// Whether a registered node is taking over from Kafka, and the operator has not finished the takeover.
    pub fn is_takeover_open(&self) -> bool {
        let mut of_controllers = self.controllers.iter().flat_map(|(_, controller)| &controller.features);
        !self.operations.is_takeover_finished()
            && (self.brokers.iter().any(|broker| broker.features.contains_key(FEATURE))
                || of_controllers.any(|feature| feature.name == FEATURE))
    }
}

impl OperationState {
    pub fn is_takeover_finished(&self) -> bool {
        self.get(MARKER_KEY).is_some()
    }

    pub fn takeover_finished_record() -> ConfigRecord {
        Self::record(MARKER_KEY, Some("finished"))
    }
}
