//! BrokerRegistration: a broker has started. The partitions that its earlier process led or had in sync are first given
//! to other brokers.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{Broker, Endpoint, LastRun, MetadataVersion, directory_id, replica_log};
use protocol::ErrorCode;
use protocol::broker_registration_request::BrokerRegistrationRequest;
use protocol::broker_registration_response::BrokerRegistrationResponse;
use record::BrokerId;

use crate::answer::ApiError;
use crate::decision::{Decision, Draft, Note};
use crate::machine::Machine;
use crate::mutant::{Mutant, has};
use crate::partitions::{Leaving, leave};

/// What is known of the process that had the broker's id before.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum OldProcess {
    /// The old process may live. As long as its session lasts, no other process gets its id.
    MayLive,
    /// The old process is gone. The boot id in its directories says that it ran on this kernel, and its address refuses
    /// connections, or the new process answers there.
    SurelyGone,
}

pub fn register_refused(_: &BrokerRegistrationRequest, code: ErrorCode) -> BrokerRegistrationResponse {
    BrokerRegistrationResponse { error_code: code.code(), ..Default::default() }
}

pub fn register(
    machine: &Machine,
    request: &BrokerRegistrationRequest,
    old: OldProcess,
) -> Decision<BrokerRegistrationResponse> {
    let id = BrokerId(request.broker_id);
    if let Err(error) = check(machine, request, old) {
        // The answer has no field for the reason.
        tracing::warn!(broker = %id, code = error.code.name(), reason = error.message, "a broker cannot register");
        return Decision::nothing(register_refused(request, error.code));
    }
    let known = machine.image.brokers.find(id);
    let same = known.filter(|known| known.incarnation == request.incarnation_id);
    let mut draft = Draft::of(&machine.image);
    let mut has_lost_records = same.is_some_and(|same| same.has_lost_records);
    if same.is_none() && !has(Mutant::KeepLeadershipOverRestart) {
        let leaving = known.map_or(Leaving::Lossy, |known| judge_last_run(known, &LastRun::of(request)));
        let reports_logs = request.features.iter().any(|feature| feature.name == replica_log::FEATURE);
        has_lost_records = leaving == Leaving::Lossy && !machine.keeps_eligible() && reports_logs;
        leave(machine, &mut draft, id, if machine.keeps_eligible() { leaving } else { Leaving::Whole }, |_| true);
    }
    let broker = Broker {
        id,
        // The epoch is below the offset of this record if `leave` has written records before it.
        epoch: same.map_or(machine.next_offset.value(), |same| same.epoch),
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
    };
    // The registration comes last: if its partitions need several batches and not all are written, the broker registers again.
    draft.push(broker.to_record(machine.image.metadata_version()));
    let answer = BrokerRegistrationResponse { broker_epoch: broker.epoch, ..Default::default() };
    let note = same.is_none().then_some(Note::SessionEnded { broker: id });
    Decision { draft, answer, note }
}

/// Whether a broker still has all that it had under its `known` registration.
fn judge_last_run(known: &Broker, last_run: &LastRun) -> Leaving {
    if has(Mutant::TrustRestoredDisk) {
        return Leaving::Whole;
    }
    if let Some(directory) = last_run.positions.rolled_back_from(&known.journal_positions) {
        tracing::warn!(
            broker = %known.id, %directory,
            "the broker has come back with an older copy of this log directory; its replicas must catch up before they lead"
        );
        return Leaving::Lossy;
    }
    match (last_run.broker_epoch == known.epoch, last_run.has_crashed) {
        (false, _) => Leaving::Lossy,
        (true, true) => Leaving::Crashed,
        (true, false) => Leaving::Whole,
    }
}

/// Checks a registration in Kafka's order.
fn check(machine: &Machine, request: &BrokerRegistrationRequest, old: OldProcess) -> Result<(), ApiError> {
    let id = BrokerId(request.broker_id);
    let cluster_id = &machine.quorum.cluster_id;
    if request.cluster_id != *cluster_id {
        let text = format!("Expected cluster ID {cluster_id}, but got cluster ID {}", request.cluster_id);
        return Err(ApiError::new(ErrorCode::InconsistentClusterId, text));
    }
    let other = machine.image.brokers.find(id).filter(|known| known.incarnation != request.incarnation_id);
    let is_live = other.is_some_and(|other| machine.sessions.is_live(id, other.epoch, machine.now));
    // A new controller does not know which brokers live. A process that has all directories of the old one has their
    // locks, too, so the old process is gone. If the directories are copies, the old process lives, and its next
    // heartbeat comes within moments.
    let has_its_directories = || {
        other.is_some_and(|other| {
            !other.directories.is_empty() && other.directories.iter().all(|one| request.log_dirs.contains(one))
        })
    };
    let is_replaced = !machine.sessions.is_heard(id) && has_its_directories();
    if is_live && old == OldProcess::MayLive && !is_replaced {
        let text = "Another broker is registered with that broker id, and its session is not over.";
        return Err(ApiError::new(ErrorCode::DuplicateBrokerRegistration, text));
    }
    if request.is_migrating_zk_broker {
        let text = "Controller does not support registering ZK brokers.";
        return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, text));
    }
    if machine.image.metadata_version().has_directories() {
        check_directories(machine, request)?;
    }
    if let Some(listener) = request.listeners.iter().find(|listener| !(0..=3).contains(&listener.security_protocol)) {
        let text = format!("Unknown security protocol {} in listener {}", listener.security_protocol, listener.name);
        return Err(ApiError::new(ErrorCode::InvalidRegistration, text));
    }
    check_features(machine, request)
}

fn check_directories(machine: &Machine, request: &BrokerRegistrationRequest) -> Result<(), ApiError> {
    let invalid = |text: String| Err(ApiError::new(ErrorCode::InvalidRegistration, text));
    let directories: BTreeSet<_> = request.log_dirs.iter().copied().collect();
    if directories.is_empty() {
        return invalid("No directories specified in request".into());
    }
    if directories.iter().any(|directory| directory_id::is_reserved(*directory)) {
        return invalid("Reserved directory ID in request".into());
    }
    if directories.len() != request.log_dirs.len() {
        return invalid("Duplicate directory ID in request".into());
    }
    let others = machine.image.brokers.iter().filter(|broker| broker.id.value() != request.broker_id);
    for other in others {
        if let Some(directory) = other.directories.iter().find(|directory| directories.contains(directory)) {
            return invalid(format!("Broker {} is already registered with directory {directory}", other.id));
        }
    }
    Ok(())
}

/// Checks that the broker supports every feature at the level that the cluster has finalized. A feature that the broker
/// does not name counts as unsupported (KAFKA-17305).
fn check_features(machine: &Machine, request: &BrokerRegistrationRequest) -> Result<(), ApiError> {
    let mut finalized: BTreeMap<&str, i16> = machine.image.features.iter().collect();
    finalized.insert("kraft.version", machine.quorum.kraft_version);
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
