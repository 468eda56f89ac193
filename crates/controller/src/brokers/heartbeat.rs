//! Handles BrokerHeartbeat, which moves a broker between the fenced, unfenced and shutdown states
//! (`BrokerHeartbeatManager.calculateNextBrokerState`).

use metadata::damage_report::DamageReport;
use metadata::replica_log_comparison;
use metadata::{Broker, JournalPositions, PartitionId};
use protocol::broker_heartbeat_request::BrokerHeartbeatRequest;
use protocol::broker_heartbeat_response::BrokerHeartbeatResponse;
use protocol::broker_registration_change_record::BrokerRegistrationChangeRecord;
use protocol::disk_health::FailingDisk;
use protocol::{ErrorCode, Uuid};
use record::BrokerId;

use super::fencing::fence;
use crate::controller_result::{Decision, ImageDraft, SoftStateUpdate};
use crate::controller_state::ControllerState;
use crate::partitions::{ShutdownKind, demote, elect_leaderless, leave, take_damage_report, take_reports};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum ControlState {
    Fenced,
    Unfenced,
    /// The broker's leaderships are moved away, and it waits until all other brokers have seen that.
    ControlledShutdown,
    /// The broker may stop its process.
    ShutdownNow,
}

pub fn heartbeat_refused(_: &BrokerHeartbeatRequest, code: ErrorCode) -> BrokerHeartbeatResponse {
    BrokerHeartbeatResponse { error_code: code.code(), ..Default::default() }
}

pub fn heartbeat(state: &ControllerState, request: &BrokerHeartbeatRequest) -> Decision<BrokerHeartbeatResponse> {
    let id = BrokerId(request.broker_id);
    if let Err(error) = state.check_broker_epoch(id, request.broker_epoch) {
        return Decision::nothing(heartbeat_refused(request, error.code));
    }
    let broker = state.image.brokers.find(id).expect("its epoch has just been compared");
    let registered_at = state.registered_at.get(&id).map_or(broker.epoch, |offset| offset.value());
    let is_caught_up = request.current_metadata_offset >= registered_at;
    let has_none_left = {
        let mut known = broker.directories.iter().peekable();
        known.peek().is_some() && known.all(|directory| request.offline_log_dirs.contains(directory))
    };
    let next = match next_state(state, broker, request, is_caught_up) {
        ControlState::Unfenced | ControlState::ControlledShutdown if has_none_left => ControlState::Fenced,
        next => next,
    };

    let mut draft = ImageDraft::of(&state.image);
    let change = || BrokerRegistrationChangeRecord {
        broker_id: request.broker_id,
        broker_epoch: request.broker_epoch,
        ..Default::default()
    };
    take_damage_report(state, &mut draft, id, DamageReport::from_fields(&request.unknown_tagged_fields));
    // Handle failed log directories first, so that the broker is not elected for partitions in them.
    if state.image.metadata_version().has_directories() {
        take_offline(state, &mut draft, broker, &request.offline_log_dirs);
    }
    if state.image.metadata_version().has_cordoned_directories()
        && let Some(cordoned) = &request.cordoned_log_dirs
        && !broker.cordoned.as_ref().is_some_and(|known| are_same(known, cordoned))
    {
        draft.push(BrokerRegistrationChangeRecord { cordoned_log_dirs: Some(cordoned.clone()), ..change() });
    }
    match next {
        ControlState::Fenced if broker.fenced => {}
        ControlState::Fenced | ControlState::ShutdownNow => fence(state, &mut draft, id),
        ControlState::Unfenced if broker.fenced => {
            draft.push(BrokerRegistrationChangeRecord { fenced: -1, ..change() });
            elect_leaderless(state, &mut draft, broker);
        }
        ControlState::ControlledShutdown if shutdown_offset(state, id).is_some() => {}
        ControlState::ControlledShutdown => {
            if !broker.in_controlled_shutdown {
                draft.push(BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..change() });
            }
            leave(state, &mut draft, id, ShutdownKind::Clean, |_| true);
        }
        ControlState::Unfenced => demote(state, &mut draft, id),
    }
    take_reports(state, &mut draft, id, request.broker_epoch, replica_log_comparison::reports(request));
    if let Some(positions) = new_journal_positions(state, broker, request) {
        let mut record = change();
        positions.add_to(&mut record.unknown_tagged_fields);
        draft.push(record);
    }
    let mut response = BrokerHeartbeatResponse {
        is_caught_up,
        is_fenced: matches!(next, ControlState::Fenced | ControlState::ShutdownNow),
        should_shut_down: next == ControlState::ShutdownNow,
        unknown_tagged_fields: FailingDisk::to_field(&state.sessions.disks.failing()).into_iter().collect(),
        ..Default::default()
    };
    state.damage.borrow().lacked_by_isrs(draft.image()).add_to(&mut response.unknown_tagged_fields);
    let (offset, is_shutting_down) = (request.current_metadata_offset, next == ControlState::ControlledShutdown);
    let note = match next {
        // End the session now, so that the restarted broker can register without waiting for the timeout.
        ControlState::ShutdownNow => SoftStateUpdate::SessionEnded { broker: id },
        _ => SoftStateUpdate::Heartbeat { broker: id, offset, is_shutting_down },
    };
    Decision { draft, response, note: Some(note) }
}

/// Returns the positions of the broker's journals (write-ahead logs) if they should be stored in the metadata, to
/// detect later that a disk was restored from an older copy. They are not stored for the only log directory of a
/// cluster, or while it has brokers of Kafka or of older releases, which have no use for these records.
fn new_journal_positions(
    state: &ControllerState,
    broker: &Broker,
    request: &BrokerHeartbeatRequest,
) -> Option<JournalPositions> {
    let positions = JournalPositions::of_fields(&request.unknown_tagged_fields)?;
    let brokers = &state.image.brokers;
    let is_new =
        positions != broker.journal_positions && positions.rolled_back_from(&broker.journal_positions).0.is_empty();
    let has_several = brokers.len() > 1 || broker.directories.len() > 1;
    (is_new && has_several && brokers.unfenced().all(|broker| broker.reports_logs())).then_some(positions)
}

fn next_state(
    state: &ControllerState,
    broker: &Broker,
    request: &BrokerHeartbeatRequest,
    is_caught_up: bool,
) -> ControlState {
    let leads = || state.image.topics.leader_count(broker.id) > 0;
    match (broker.fenced, shutdown_offset(state, broker.id)) {
        (true, _) => match (request.want_shut_down, request.want_fence) {
            (true, _) => ControlState::ShutdownNow,
            (false, false) if is_caught_up => ControlState::Unfenced,
            _ => ControlState::Fenced,
        },
        (false, Some(shutdown_offset)) => match !leads() && shutdown_offset <= lowest_offset(state) {
            true => ControlState::ShutdownNow,
            // Some clients may still send requests to this broker, and would get no response.
            false => ControlState::ControlledShutdown,
        },
        (false, None) => match (request.want_fence, request.want_shut_down) {
            (true, true) => ControlState::ShutdownNow,
            (true, false) => ControlState::Fenced,
            (false, true) if leads() => ControlState::ControlledShutdown,
            (false, true) => ControlState::ShutdownNow,
            (false, false) => ControlState::Unfenced,
        },
    }
}

/// The metadata offset that all other brokers must reach before this one may stop, if it is in controlled shutdown.
fn shutdown_offset(state: &ControllerState, broker: BrokerId) -> Option<i64> {
    state.heartbeats.get(&broker).and_then(|heartbeat| heartbeat.shutdown_offset)
}

/// The lowest metadata offset among the unfenced brokers that are not shutting down.
fn lowest_offset(state: &ControllerState) -> i64 {
    let serving = state.image.brokers.unfenced().map(|broker| broker.id);
    let staying = serving.filter(|id| shutdown_offset(state, *id).is_none());
    staying.map(|id| state.heartbeats.get(&id).map_or(-1, |heartbeat| heartbeat.offset)).min().unwrap_or(i64::MAX)
}

/// Removes failed log directories from a broker's registration, and takes their replicas out of leadership and ISR
/// (`handleDirectoriesOffline`).
fn take_offline(state: &ControllerState, draft: &mut ImageDraft, broker: &Broker, offline: &[Uuid]) {
    let online: Vec<Uuid> = broker.directories.iter().copied().filter(|known| !offline.contains(known)).collect();
    if online.len() == broker.directories.len() || online.is_empty() {
        return; // No record can express an empty directory list, so a broker without any is fenced instead.
    }
    let has_failed = |id: PartitionId| {
        let partition = state.image.topics.partition(id);
        partition.and_then(|known| known.directory_of(broker.id)).is_some_and(|directory| offline.contains(&directory))
    };
    leave(state, draft, broker.id, ShutdownKind::Clean, has_failed);
    draft.push(BrokerRegistrationChangeRecord {
        broker_id: broker.id.value(),
        broker_epoch: broker.epoch,
        log_dirs: online,
        ..Default::default()
    });
}

fn are_same(one: &[Uuid], other: &[Uuid]) -> bool {
    one.iter().all(|directory| other.contains(directory)) && other.iter().all(|directory| one.contains(directory))
}
