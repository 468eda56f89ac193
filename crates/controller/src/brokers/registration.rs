//! Handles BrokerRegistration. A restarted broker first loses its previous leaderships and ISR memberships.

use std::collections::{BTreeMap, BTreeSet};

use env::collections::Collect;
use metadata::ottla_version;
use metadata::{Broker, Endpoint, LastRun, MetadataVersion, OlderCopies, directory_id};
use planted_bugs::planted;
use protocol::broker_registration_request::BrokerRegistrationRequest;
use protocol::broker_registration_response::BrokerRegistrationResponse;
use protocol::{ErrorCode, Uuid};
use record::BrokerId;

use crate::api_error::ApiError;
use crate::controller_result::{Decision, ImageDraft, SoftStateUpdate};
use crate::controller_state::ControllerState;
use crate::new_brokers::note_first_registration;
use crate::partitions::{ShutdownKind, leave};
use crate::{durability_changes, links};

/// What is known about the previous process with the same broker id.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum OldProcess {
    /// The old process may still run, so its id cannot be registered again until its session expires.
    MaybeAlive,
    /// The old process has ended: the boot id in its log directories shows that it ran on this kernel, and its address
    /// refuses connections or belongs to the new process.
    Dead,
}

pub fn register_refused(_: &BrokerRegistrationRequest, code: ErrorCode) -> BrokerRegistrationResponse {
    BrokerRegistrationResponse { error_code: code.code(), ..Default::default() }
}

pub fn register(
    state: &ControllerState,
    request: &BrokerRegistrationRequest,
    old: OldProcess,
) -> Decision<BrokerRegistrationResponse> {
    let id = BrokerId(request.broker_id);
    if let Err(error) = check(state, request, old) {
        // Log the reason, because the response has no field for it.
        tracing::warn!(broker = %id, code = error.code.name(), reason = error.message, "a broker cannot register");
        return Decision::nothing(register_refused(request, error.code));
    }
    let known = state.image.brokers.find(id);
    let same = known.filter(|known| known.incarnation == request.incarnation_id);
    let mut draft = ImageDraft::of(&state.image);
    let mut has_lost_records = same.is_some_and(|same| same.has_lost_records);
    let mut older_copies = same.map(|same| same.older_copies.clone()).unwrap_or_default();
    let is_new_process = same.is_none();
    planted!(KeepLeadershipOverRestart => let is_new_process = false);
    if is_new_process {
        let last_run = LastRun::of(request);
        let shutdown = known.map_or(ShutdownKind::Unclean, |known| judge_last_run(known, &last_run));
        older_copies = known.map(|known| find_older_copies(state, known, &last_run)).unwrap_or_default();
        let reports_logs = request.features.iter().any(|feature| feature.name == ottla_version::FEATURE);
        has_lost_records = shutdown == ShutdownKind::Unclean && !state.is_elr_enabled() && reports_logs;
        // A leaderless partition keeps its ELR when the feature is disabled, and a broker that has lost records must
        // leave that too. Only Ottla's brokers say how their last run ended without the feature.
        let is_judged = state.is_elr_enabled() || reports_logs;
        leave(state, &mut draft, id, if is_judged { shutdown } else { ShutdownKind::Clean }, |_| true);
    }
    let broker = Broker {
        id,
        // The broker epoch is the first offset of this operation, so it is below the registration record's offset if
        // partition changes precede that record.
        epoch: same.map_or(state.next_offset.value(), |same| same.epoch),
        incarnation: request.incarnation_id,
        endpoints: request
            .listeners
            .iter()
            .map(|listener| Endpoint {
                listener: listener.name.clone(),
                host: listener.host.clone(),
                port: listener.port,
                security_protocol: listener.security_protocol,
            })
            .collect(),
        features: request
            .features
            .iter()
            .map(|feature| (feature.name.clone(), feature.min_supported_version..=feature.max_supported_version))
            .collect(),
        rack: request.rack.clone(),
        directories: request.log_dirs.clone(),
        cordoned: None,
        fenced: same.is_none_or(|same| same.fenced),
        in_controlled_shutdown: same.is_some_and(|same| same.in_controlled_shutdown),
        journal_positions: same.map(|same| same.journal_positions.clone()).unwrap_or_default(),
        has_lost_records,
        older_copies,
    };
    if known.is_none() {
        note_first_registration(state, &mut draft, &broker);
    }
    // Write the registration last: if only some batches of partition changes are written, the broker retries.
    draft.push(broker.to_record(state.image.metadata_version()));
    durability_changes::note_registration(state, &mut draft, id);
    let response = BrokerRegistrationResponse { broker_epoch: broker.epoch, ..Default::default() };
    let note = same.is_none().then_some(SoftStateUpdate::SessionEnded { broker: id });
    Decision { draft, response, note }
}

/// Classifies a broker's last shutdown, by whether it still has all records from its `known` registration.
fn judge_last_run(known: &Broker, last_run: &LastRun) -> ShutdownKind {
    planted!(TrustRestoredDisk => return ShutdownKind::Clean);
    if let Some(directory) = last_run.positions.rolled_back_from(&known.journal_positions).0.first() {
        tracing::warn!(
            broker = %known.id, %directory,
            "the broker has come back with an older copy of this log directory; its replicas must catch up before they lead"
        );
        return ShutdownKind::Unclean;
    }
    match (last_run.broker_epoch == known.epoch, last_run.has_crashed) {
        (false, _) => ShutdownKind::Unclean,
        (true, true) => ShutdownKind::Crashed,
        (true, false) => ShutdownKind::Clean,
    }
}

/// A restart does not end the wait of a partition for an unclean election, so the earlier findings stay while one waits.
fn find_older_copies(state: &ControllerState, known: &Broker, last_run: &LastRun) -> OlderCopies {
    let topics = &state.image.topics;
    let waits_in = |directory: &Uuid| {
        topics.leaderless().filter_map(|id| topics.partition(id)).any(|partition| {
            partition.isr.is_empty() && partition.elr.is_empty() && partition.directory_of(known.id) == Some(*directory)
        })
    };

    let OlderCopies(mut found) = last_run.positions.rolled_back_from(&known.journal_positions);
    for directory in &known.older_copies.0 {
        if !found.contains(directory) && waits_in(directory) {
            found.push(*directory);
        }
    }
    OlderCopies(found)
}

/// Validates a registration, with the checks in Kafka's order.
fn check(state: &ControllerState, request: &BrokerRegistrationRequest, old: OldProcess) -> Result<(), ApiError> {
    let id = BrokerId(request.broker_id);
    let cluster_id = &state.quorum.cluster_id;
    if request.cluster_id != *cluster_id {
        let text = format!("Expected cluster ID {cluster_id}, but got cluster ID {}", request.cluster_id);
        return Err(ApiError::new(ErrorCode::InconsistentClusterId, text));
    }
    let other = state.image.brokers.find(id).filter(|known| known.incarnation != request.incarnation_id);
    let is_live = other.is_some_and(|other| state.sessions.is_live(id, other.epoch, state.now));
    // A new controller does not know yet which brokers are alive. A process with all the old log directories also holds
    // their locks, so the old process has ended. If the directories are copies, the old process's next heartbeat
    // arrives within moments.
    let has_its_directories = || {
        other.is_some_and(|other| {
            !other.directories.is_empty() && other.directories.iter().all(|one| request.log_dirs.contains(one))
        })
    };
    let is_replaced = !state.sessions.has_heartbeat(id) && has_its_directories();
    if is_live && old == OldProcess::MaybeAlive && !is_replaced {
        let text = "Another broker is registered with that broker id, and its session is not over.";
        return Err(ApiError::new(ErrorCode::DuplicateBrokerRegistration, text));
    }
    if request.is_migrating_zk_broker {
        let text = "Controller does not support registering ZK brokers.";
        return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, text));
    }
    if state.image.metadata_version().has_directories() {
        check_directories(state, request)?;
    }
    if let Some(listener) = request.listeners.iter().find(|listener| !(0..=3).contains(&listener.security_protocol)) {
        let text = format!("Unknown security protocol {} in listener {}", listener.security_protocol, listener.name);
        return Err(ApiError::new(ErrorCode::InvalidRegistration, text));
    }
    check_features(state, request)?;
    links::check_registration(&state.image, request.features.iter().map(|it| (&*it.name, it.max_supported_version)))
}

fn check_directories(state: &ControllerState, request: &BrokerRegistrationRequest) -> Result<(), ApiError> {
    let invalid = |text: String| Err(ApiError::new(ErrorCode::InvalidRegistration, text));
    let directories: BTreeSet<_> = request.log_dirs.iter().copied().collect_set();
    if directories.is_empty() {
        return invalid("No directories specified in request".into());
    }
    if directories.iter().any(|directory| directory_id::is_reserved(*directory)) {
        return invalid("Reserved directory ID in request".into());
    }
    if directories.len() != request.log_dirs.len() {
        return invalid("Duplicate directory ID in request".into());
    }
    let others = state.image.brokers.iter().filter(|broker| broker.id.value() != request.broker_id);
    for other in others {
        if let Some(directory) = other.directories.iter().find(|directory| directories.contains(directory)) {
            return invalid(format!("Broker {} is already registered with directory {directory}", other.id));
        }
    }
    Ok(())
}

/// Checks that the broker supports every feature at the level that the cluster has finalized. A feature that the broker
/// does not name counts as unsupported (KAFKA-17305).
fn check_features(state: &ControllerState, request: &BrokerRegistrationRequest) -> Result<(), ApiError> {
    let mut finalized: BTreeMap<&str, i16> = state.image.features.iter().collect_map();
    finalized.insert("kraft.version", state.quorum.kraft_version);
    let unsupported = |name: &str, level: i16, least: i16, most: i16| {
        let text = format!(
            "Unable to register because the broker does not support finalized version {level} of {name}. The broker wants \
             a version between {least} and {most}, inclusive."
        );
        Err(ApiError::new(ErrorCode::UnsupportedVersion, text))
    };
    for feature in &request.features {
        let level = finalized.remove(&*feature.name).unwrap_or(0);
        let (least, most) = (feature.min_supported_version, feature.max_supported_version);
        if !(least..=most).contains(&level) {
            return unsupported(&feature.name, level, least, most);
        }
    }
    if !request.features.iter().any(|feature| feature.name == MetadataVersion::FEATURE) {
        let text = format!("Request features do not contain '{}'", MetadataVersion::FEATURE);
        return Err(ApiError::new(ErrorCode::InvalidRegistration, text));
    }
    match finalized.into_iter().find(|(_, level)| *level != 0) {
        Some((name, level)) => unsupported(name, level, 0, 0),
        None => Ok(()),
    }
}
