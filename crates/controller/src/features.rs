//! Handles UpdateFeatures, with the rules and messages of Kafka's `FeatureControlManager`.

use std::ops::RangeInclusive;

use metadata::{MetadataVersion, Resource};
use protocol::ErrorCode;
use protocol::config_record::ConfigRecord;
use protocol::feature_level_record::FeatureLevelRecord;
use protocol::no_op_record::NoOpRecord;
use protocol::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use protocol::update_features_response::{UpdatableFeatureResult, UpdateFeaturesResponse};

use crate::api_error::ApiError;
use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::{ControllerState, ELIGIBLE_LEADER_REPLICAS, MIN_ISR};
use crate::takeover;

/// The feature of the Raft layer. Clients see it like the others, but its level is stored in Raft control records.
const KRAFT_VERSION: &str = "kraft.version";

/// Kafka's `FeatureUpdate.UpgradeType`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum UpgradeType {
    Upgrade,
    SafeDowngrade,
    UnsafeDowngrade,
}

pub fn update_refused(code: ErrorCode) -> UpdateFeaturesResponse {
    UpdateFeaturesResponse { error_code: code.code(), ..Default::default() }
}

/// Updates all features of a request, or none. Up to version 1, the response has a result for each feature.
pub fn update(
    state: &ControllerState,
    request: &UpdateFeaturesRequest,
    version: i16,
) -> Decision<UpdateFeaturesResponse> {
    let mut draft = ImageDraft::of(&state.image);
    for update in &request.feature_updates {
        match check(state, request, update, version) {
            // The response waits for this record, and so for the commit of the control records before it.
            Ok(false) if update.feature == KRAFT_VERSION => draft.push(NoOpRecord::default()),
            Ok(true) if update.feature == KRAFT_VERSION => draft.raises_kraft_version = true,
            Ok(false) => {}
            Ok(true) => {
                let level = update.max_version_level;
                if update.feature == ELIGIBLE_LEADER_REPLICAS && level > 0 {
                    settle_min_isr(state, &mut draft);
                }
                let name = update.feature.clone();
                draft.push(FeatureLevelRecord { name, feature_level: level, ..Default::default() });
            }
            Err(error) => {
                let text = error.message.unwrap_or_default();
                return Decision::nothing(UpdateFeaturesResponse {
                    error_code: error.code.code(),
                    error_message: Some(format!(
                        "The update failed for all features since the following feature had an error: {text}"
                    )),
                    ..Default::default()
                });
            }
        }
    }
    let result = |update: &FeatureUpdateKey| UpdatableFeatureResult {
        feature: update.feature.clone(),
        error_message: Some("NONE".to_owned()), // Kafka returns the name of the error code as the message.
        ..Default::default()
    };
    let results = match version {
        0 | 1 => request.feature_updates.iter().map(result).collect(),
        _ => Vec::new(),
    };
    let draft = if request.validate_only { ImageDraft::default() } else { draft };
    let response = UpdateFeaturesResponse { error_message: None, results, ..Default::default() };
    Decision { draft, response, note: None }
}

/// Makes `min.insync.replicas` a cluster-wide config, as the ELR requires (`maybeGenerateElrSafetyRecords`).
fn settle_min_isr(state: &ControllerState, draft: &mut ImageDraft) {
    let record = |resource: &Resource, value: Option<String>| ConfigRecord {
        resource_type: resource.type_code(),
        resource_name: resource.name(),
        name: MIN_ISR.to_owned(),
        value,
        ..Default::default()
    };
    let configs = &state.image.configs;
    if configs.value(&Resource::BrokerDefault, MIN_ISR).is_none() {
        draft.push(record(&Resource::BrokerDefault, Some(state.options.min_isr())));
    }
    for (resource, overrides) in configs.iter().take_while(|(resource, _)| matches!(resource, Resource::Broker(_))) {
        if overrides.value(MIN_ISR).is_some() {
            draft.push(record(resource, None));
        }
    }
}

/// Validates a feature update, and returns whether it needs a record. It needs none if the level is unchanged.
fn check(
    state: &ControllerState,
    request: &UpdateFeaturesRequest,
    update: &FeatureUpdateKey,
    version: i16,
) -> Result<bool, ApiError> {
    let (name, level) = (&*update.feature, update.max_version_level);
    let invalid = |reason: String| {
        let text = format!("Invalid update version {level} for feature {name}. {reason}");
        Err(ApiError::new(ErrorCode::InvalidUpdateVersion, text))
    };
    let change = match (version, update.upgrade_type) {
        (0, _) if update.allow_downgrade => UpgradeType::SafeDowngrade,
        (0, _) | (_, 1) => UpgradeType::Upgrade,
        (_, 2) => UpgradeType::SafeDowngrade,
        (_, 3) => UpgradeType::UnsafeDowngrade,
        _ => return invalid("The controller does not support the given upgrade type.".into()),
    };
    if level < 0 {
        return invalid("A feature version cannot be less than 0.".into());
    }
    if let Some(reason) = unsupported(state, name, level) {
        return invalid(reason);
    }
    let present = match name {
        KRAFT_VERSION => state.quorum.kraft_version,
        name => state.image.features.level(name).unwrap_or(0),
    };
    if level < present && change == UpgradeType::Upgrade {
        return invalid(
            "Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe \
             downgrade."
                .into(),
        );
    }
    if level > present && change != UpgradeType::Upgrade {
        return invalid("Can't downgrade to a newer version.".into());
    }
    if level > present && takeover::holds_level(state, name, level) {
        return invalid(takeover::LEVELS_ARE_HELD.into());
    }
    if level == present {
        return Ok(false);
    }
    match name {
        MetadataVersion::FEATURE if level < present => check_downgrade(present, level, change).map(|()| true),
        KRAFT_VERSION if level < present => invalid("Can't downgrade the version of this feature.".into()),
        KRAFT_VERSION if let Some(voter) = state.quorum.blocking_upgrade.first() => {
            let text = format!(
                "Invalid upgrade of {name} to {level} because not all of the voters support it: voter {voter} has not \
                 reported to the active controller. It must run Ottla or Kafka 4.1 or later, and have caught up."
            );
            Err(ApiError::new(ErrorCode::InvalidUpdateVersion, text))
        }
        ELIGIBLE_LEADER_REPLICAS if level > 0 => {
            // The metadata records for the ELR (KIP-966) exist from `metadata.version` 4.0-IV1 on, which is level 23.
            let named = request.feature_updates.iter().find(|update| update.feature == MetadataVersion::FEATURE);
            let version = named.map_or(state.image.metadata_version().level(), |update| update.max_version_level);
            match version {
                23.. => Ok(true),
                _ => invalid(format!(
                    "{name} could not be set to {level} because it depends on metadata.version level 23"
                )),
            }
        }
        _ => Ok(true),
    }
}

fn check_downgrade(present: i16, level: i16, change: UpgradeType) -> Result<(), ApiError> {
    let versions = MetadataVersion::of_level(present).zip(MetadataVersion::of_level(level));
    if versions.is_some_and(|(present, wanted)| !present.differs_from(wanted)) {
        return Ok(());
    }
    let refused = match change {
        UpgradeType::UnsafeDowngrade => "Unsafe metadata downgrade is not supported in this version.",
        _ => "Refusing to perform the requested downgrade because it might delete metadata information.",
    };
    let text = format!("Unsupported metadata.version downgrade from {present} to {level}. {refused}");
    Err(ApiError::new(ErrorCode::InvalidUpdateVersion, text))
}

/// Returns the reason if this node, a broker or another controller does not support the feature level.
fn unsupported(state: &ControllerState, name: &str, level: i16) -> Option<String> {
    let node = state.options.node_id;
    let known = state.options.features.iter().find(|(known, _)| *known == name).map(|(_, levels)| levels);
    let levels = match (known, name) {
        (Some(levels), _) => levels.clone(),
        (None, KRAFT_VERSION) => 0..=1,
        (None, _) if level == 0 => return Some(format!("Feature {name} not found.")),
        (None, _) => return Some(format!("Local controller {node} does not support this feature.")),
    };
    let refuses = |who: String, levels: &RangeInclusive<i16>| match levels {
        levels if levels.contains(&level) => None,
        levels if *levels.end() == 0 => Some(format!("{who} does not support this feature.")),
        levels => Some(format!("{who} only supports versions {}-{}", levels.start(), levels.end())),
    };
    let of_broker = |broker: &metadata::Broker| {
        refuses(format!("Broker {}", broker.id), broker.features.get(name).unwrap_or(&(0..=0)))
    };
    refuses(format!("Local controller {node}"), &levels)
        .or_else(|| state.image.brokers.iter().find_map(|broker| of_broker(broker)))
        .or_else(|| {
            let controllers = &state.image.controllers;
            let others = controllers.iter().filter(|(id, it)| *id != node && !takeover::is_left_behind(state, it));
            let mut refused = others.filter_map(|(id, controller)| {
                let feature = controller.features.iter().find(|feature| feature.name == name);
                let levels = feature.map_or(0..=0, |known| known.min_supported_version..=known.max_supported_version);
                refuses(format!("Controller {id}"), &levels)
            });
            refused.next()
        })
        .or_else(|| {
            let is_known = |id| id == node || state.image.controllers.find(id).is_some();
            let registers = state.image.metadata_version().has_controller_registration();
            let missing = state.quorum.voters.iter().find(|id| registers && !is_known(**id))?;
            Some(format!("controller {missing} has not registered, and may not support this feature"))
        })
}
