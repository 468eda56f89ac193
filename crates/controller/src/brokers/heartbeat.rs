//! BrokerHeartbeat: a broker says which state it wants, and hears which one it has
//! (`BrokerHeartbeatManager.calculateNextBrokerState`).

use metadata::disks::FailingDisk;
use metadata::{Broker, JournalPositions, PartitionId, replica_log};
use protocol::broker_heartbeat_request::BrokerHeartbeatRequest;
use protocol::broker_heartbeat_response::BrokerHeartbeatResponse;
use protocol::broker_registration_change_record::BrokerRegistrationChangeRecord;
use protocol::{ErrorCode, Uuid};
use record::BrokerId;

use super::fence::fence;
use crate::controller_state::Machine;
use crate::decision::{Decision, Draft, Note};
use crate::partitions::{Leaving, demote, elect_leaderless, leave, take_reports};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum State {
    Fenced,
    Unfenced,
    /// The broker gives up its leaderships, and waits until all other brokers know.
    ControlledShutdown,
    /// The broker may stop its process.
    MayGo,
}

pub fn heartbeat_refused(_: &BrokerHeartbeatRequest, code: ErrorCode) -> BrokerHeartbeatResponse {
    BrokerHeartbeatResponse { error_code: code.code(), ..Default::default() }
}

pub fn heartbeat(machine: &Machine, request: &BrokerHeartbeatRequest) -> Decision<BrokerHeartbeatResponse> {
    let id = BrokerId(request.broker_id);
    if let Err(error) = machine.check_broker_epoch(id, request.broker_epoch) {
        return Decision::nothing(heartbeat_refused(request, error.code));
    }
    let broker = machine.image.brokers.find(id).expect("its epoch has just been compared");
    let registered_at = machine.registered_at.get(&id).map_or(broker.epoch, |offset| offset.value());
    let is_caught_up = request.current_metadata_offset >= registered_at;
    let has_none_left = {
        let mut known = broker.directories.iter().peekable();
        known.peek().is_some() && known.all(|directory| request.offline_log_dirs.contains(directory))
    };
    let next = match next_state(machine, broker, request, is_caught_up) {
        State::Unfenced | State::ControlledShutdown if has_none_left => State::Fenced,
        next => next,
    };

    let mut draft = Draft::of(&machine.image);
    let change = || BrokerRegistrationChangeRecord {
        broker_id: request.broker_id,
        broker_epoch: request.broker_epoch,
        ..Default::default()
    };
    // Failed directories go first, so that the broker is not elected for partitions in them.
    if machine.image.metadata_version().has_directories() {
        take_offline(machine, &mut draft, broker, &request.offline_log_dirs);
    }
    if machine.image.metadata_version().has_cordoned_directories()
        && let Some(cordoned) = &request.cordoned_log_dirs
        && !broker.cordoned.as_ref().is_some_and(|known| are_same(known, cordoned))
    {
        draft.push(BrokerRegistrationChangeRecord { cordoned_log_dirs: Some(cordoned.clone()), ..change() });
    }
    match next {
        State::Fenced if broker.fenced => {}
        State::Fenced | State::MayGo => fence(machine, &mut draft, id),
        State::Unfenced if broker.fenced => {
            draft.push(BrokerRegistrationChangeRecord { fenced: -1, ..change() });
            elect_leaderless(machine, &mut draft);
        }
        State::ControlledShutdown if leaves_at(machine, id).is_some() => {}
        State::ControlledShutdown => {
            if !broker.in_controlled_shutdown {
                draft.push(BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..change() });
            }
            leave(machine, &mut draft, id, Leaving::Whole, |_| true);
        }
        State::Unfenced => demote(machine, &mut draft, id),
    }
    take_reports(machine, &mut draft, id, request.broker_epoch, replica_log::reports(request));
    if let Some(positions) = new_journal_positions(machine, broker, request) {
        let mut record = change();
        positions.add_to(&mut record.unknown_tagged_fields);
        draft.push(record);
    }
    let answer = BrokerHeartbeatResponse {
        is_caught_up,
        is_fenced: matches!(next, State::Fenced | State::MayGo),
        should_shut_down: next == State::MayGo,
        unknown_tagged_fields: FailingDisk::to_field(&machine.sessions.disks.failing()).into_iter().collect(),
        ..Default::default()
    };
    let (offset, is_leaving) = (request.current_metadata_offset, next == State::ControlledShutdown);
    let note = match next {
        // The broker's next process must not wait for this session to time out.
        State::MayGo => Note::SessionEnded { broker: id },
        _ => Note::Heartbeat { broker: id, offset, is_leaving },
    };
    Decision { draft, answer, note: Some(note) }
}

/// The positions of the broker's journals, if the metadata is to keep them. A single broker has nothing to be compared
/// with, and Kafka's brokers and older releases would do needless work for each of these records.
fn new_journal_positions(
    machine: &Machine,
    broker: &Broker,
    request: &BrokerHeartbeatRequest,
) -> Option<JournalPositions> {
    let positions = JournalPositions::of_fields(&request.unknown_tagged_fields)?;
    let brokers = &machine.image.brokers;
    let is_new =
        positions != broker.journal_positions && positions.rolled_back_from(&broker.journal_positions).is_none();
    (is_new && brokers.len() > 1 && brokers.unfenced().all(|broker| broker.reports_logs())).then_some(positions)
}

fn next_state(machine: &Machine, broker: &Broker, request: &BrokerHeartbeatRequest, is_caught_up: bool) -> State {
    let leads = || {
        let mut held = machine.image.topics.of_broker(broker.id);
        held.any(|(id, _)| machine.image.topics.partition(id).is_some_and(|known| known.leader == Some(broker.id)))
    };
    match (broker.fenced, leaves_at(machine, broker.id)) {
        (true, _) => match (request.want_shut_down, request.want_fence) {
            (true, _) => State::MayGo,
            (false, false) if is_caught_up => State::Unfenced,
            _ => State::Fenced,
        },
        (false, Some(leaves_at)) => match !leads() && leaves_at <= lowest_offset(machine) {
            true => State::MayGo,
            // Some clients may still send requests to this broker, and would get no answer.
            false => State::ControlledShutdown,
        },
        (false, None) => match (request.want_fence, request.want_shut_down) {
            (true, true) => State::MayGo,
            (true, false) => State::Fenced,
            (false, true) if leads() => State::ControlledShutdown,
            (false, true) => State::MayGo,
            (false, false) => State::Unfenced,
        },
    }
}

/// The offset that all others must have read before a broker that shuts down may stop. `None` if it does not shut down.
fn leaves_at(machine: &Machine, broker: BrokerId) -> Option<i64> {
    machine.heartbeats.get(&broker).and_then(|heartbeat| heartbeat.leaves_at)
}

/// The offset up to which every unfenced broker that does not shut down has read the log.
fn lowest_offset(machine: &Machine) -> i64 {
    let serving = machine.image.brokers.unfenced().map(|broker| broker.id);
    let staying = serving.filter(|id| leaves_at(machine, *id).is_none());
    staying.map(|id| machine.heartbeats.get(&id).map_or(-1, |heartbeat| heartbeat.offset)).min().unwrap_or(i64::MAX)
}

/// Takes failed log directories from a broker's registration, and gives away its partitions there (`handleDirectoriesOffline`).
fn take_offline(machine: &Machine, draft: &mut Draft, broker: &Broker, offline: &[Uuid]) {
    let online: Vec<Uuid> = broker.directories.iter().copied().filter(|known| !offline.contains(known)).collect();
    if online.len() == broker.directories.len() || online.is_empty() {
        return; // A broker without any directory is fenced instead: no record can say that it has none.
    }
    let has_failed = |id: PartitionId| {
        let partition = machine.image.topics.partition(id);
        partition.and_then(|known| known.directory_of(broker.id)).is_some_and(|directory| offline.contains(&directory))
    };
    leave(machine, draft, broker.id, Leaving::Whole, has_failed);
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
