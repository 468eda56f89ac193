//! The records that a controller writes on activation (`ActivationRecordsGenerator`). They bootstrap the feature levels
//! of an empty log, and abort a metadata transaction that an earlier controller left open.

use metadata::{Features, MetadataVersion, OperationState, Resource};
use planted_bugs::planted;
use protocol::MetadataRecord;
use protocol::abort_transaction_record::AbortTransactionRecord;
use protocol::begin_transaction_record::BeginTransactionRecord;
use protocol::config_record::ConfigRecord;
use protocol::end_transaction_record::EndTransactionRecord;
use protocol::feature_level_record::FeatureLevelRecord;

use crate::controller_result::ImageDraft;
use crate::controller_state::{ControllerState, ELIGIBLE_LEADER_REPLICAS, MIN_ISR};
use crate::{pinned_partitions, scram_decoy_secret};

pub fn activation_records(state: &ControllerState, has_open_transaction: bool) -> ImageDraft {
    let mut draft = ImageDraft::of(&state.image);
    if has_open_transaction {
        let reason = Some("Controller failover".to_owned());
        draft.push(AbortTransactionRecord { reason, ..Default::default() });
    }
    if state.image.features.level(MetadataVersion::FEATURE).is_some() {
        // A Kafka controller or an older release may have written SCRAM credentials without the secret from which fake
        // salts for unknown users are derived.
        scram_decoy_secret::add_if_missing(state, &mut draft);
        pinned_partitions::unpin_deleted_topics(state, &mut draft);
        planted!(KeepLeaseInMemory if state.image.operations.maintenance().is_some() => {
            draft.push(metadata::MaintenanceLease::record(None));
        });
        return draft;
    }
    let mut first = state.options.bootstrap_records.clone();
    if first.is_empty() {
        let level = |(name, feature_level): (&str, i16)| FeatureLevelRecord {
            name: name.to_owned(),
            feature_level,
            ..Default::default()
        };
        let version = MetadataVersion::of_new_cluster(&state.options.broker_configs);
        first = Features::of_new_cluster(version).into_iter().map(|feature| level(feature).into()).collect();
    }
    let is_whole = has_transactions(&first);
    if is_whole {
        draft.push(BeginTransactionRecord { name: Some("Bootstrap records".to_owned()), ..Default::default() });
    }
    first.into_iter().for_each(|record| draft.push(record));
    // The ELR depends on `min.insync.replicas`, so all nodes must use the same value.
    if draft.image().features.level(ELIGIBLE_LEADER_REPLICAS).is_some() {
        draft.push(ConfigRecord {
            resource_type: Resource::BROKER_TYPE,
            resource_name: String::new(),
            name: MIN_ISR.to_owned(),
            value: Some(state.options.min_isr()),
            ..Default::default()
        });
    }
    // Only a new cluster gets here: a migrated log and a recovered quorum begin with their feature levels.
    draft.push(OperationState::created_record());
    scram_decoy_secret::add_if_missing(state, &mut draft);
    if is_whole {
        draft.push(EndTransactionRecord::default());
    }
    draft
}

/// Whether these records set a `metadata.version` that supports metadata transactions.
fn has_transactions(first: &[MetadataRecord]) -> bool {
    let level = first.iter().find_map(|record| match record {
        MetadataRecord::FeatureLevel(record) if record.name == MetadataVersion::FEATURE => Some(record.feature_level),
        _ => None,
    });
    level.and_then(MetadataVersion::of_level).is_some_and(MetadataVersion::has_transactions)
}
