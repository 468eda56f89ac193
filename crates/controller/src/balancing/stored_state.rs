//! The entries of the operation state that belong to healing and balancing: moves, the balance job and new brokers.
//! Controllers of Kafka and of older releases leave them stale, so each is checked against the image before it counts.

use balancer::admin_messages::BalanceEnd;
use balancer::plan::Reason;
use metadata::ottla_configs::config_record;
use metadata::{Broker, Drain, Image, MaintenanceLease, OperationState, Partition, PartitionId, Replicas, Resource};
use protocol::config_record::ConfigRecord;
use record::BrokerId;

use super::lost_racks;
use super::settings::{BALANCE_AFTER, HEAL_AFTER};
use crate::controller_result::ImageDraft;
use crate::controller_state::ControllerState;
use crate::release_gate;

const MOVE: &str = "move.";
const CANCELLED: &str = "cancelled.";
const JOB: &str = "balance";
const JOB_END: &str = "balance.end";
const NEW: &str = OperationState::NEW_BROKER_PREFIX;

const REASONS: [(Reason, &str); 7] = [
    (Reason::Heal, "heal"),
    (Reason::Drain, "drain"),
    (Reason::RelieveDisk, "relieve-disk"),
    (Reason::RepairRacks, "repair-racks"),
    (Reason::BalanceLeaders, "balance-leaders"),
    (Reason::Balance, "balance"),
    (Reason::Requested, "requested"),
];
const JOB_ENDS: [(BalanceEnd, &str); 4] = [
    (BalanceEnd::Balanced, "balanced"),
    (BalanceEnd::BytesExhausted, "bytes-exhausted"),
    (BalanceEnd::Incomplete, "incomplete"),
    (BalanceEnd::Cancelled, "cancelled"),
];

/// A reassignment that the controller looks after. Its entry is written in the batch that starts it, and is deleted
/// once it has ended and the new preferred leader is elected.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct OwnedMove {
    pub reason: Reason,
    pub old_replicas: Replicas,
    pub new_replicas: Replicas,
    /// The bytes to copy, as they were estimated at the start.
    pub bytes: u64,
}

impl OwnedMove {
    /// All entries. One that cannot be parsed is `None`.
    pub fn all(image: &Image) -> impl Iterator<Item = (PartitionId, Option<Self>)> {
        image.operations.with_prefix(MOVE).filter_map(|(key, value)| Some((parse_id(key)?, Self::parse(value))))
    }

    pub fn has_entry(image: &Image, id: PartitionId) -> bool {
        image.operations.get(&key_of(MOVE, id)).is_some()
    }

    /// The entry of a partition, if it describes the reassignment that is under way.
    pub fn under_way(image: &Image, id: PartitionId) -> Option<Self> {
        let partition = image.topics.partition(id).filter(|partition| partition.is_reassigning())?;
        Self::parse(image.operations.get(&key_of(MOVE, id))?).filter(|owned| owned.describes(partition))
    }

    pub fn describes(&self, partition: &Partition) -> bool {
        let staying = partition.replicas.iter().filter(|broker| !partition.removing.contains(broker));
        let are_same = |one: &Replicas, other: Replicas| one.len() == other.len() && without(one, &other).is_empty();
        staying.eq(&self.new_replicas)
            && are_same(&partition.adding, self.adding())
            && are_same(&partition.removing, self.removing())
    }

    pub fn adding(&self) -> Replicas {
        without(&self.new_replicas, &self.old_replicas)
    }

    pub fn removing(&self) -> Replicas {
        without(&self.old_replicas, &self.new_replicas)
    }

    pub fn record(id: PartitionId, owned: Option<&Self>) -> ConfigRecord {
        let value = owned.map(|owned| {
            let list = |brokers: &Replicas| brokers.iter().map(BrokerId::to_string).collect::<Vec<_>>().join(":");
            let (old, new) = (list(&owned.old_replicas), list(&owned.new_replicas));
            format!("{},{old},{new},{}", reason_name(owned.reason), owned.bytes)
        });
        OperationState::record(&key_of(MOVE, id), value.as_deref())
    }

    fn parse(value: &str) -> Option<Self> {
        let list = |text: &str| text.split(':').map(|id| id.parse().ok().map(BrokerId)).collect::<Option<Replicas>>();
        let mut fields = value.split(',');
        let name = fields.next()?;
        Some(Self {
            reason: REASONS.iter().find(|(_, known)| *known == name)?.0,
            old_replicas: list(fields.next()?)?,
            new_replicas: list(fields.next()?)?,
            bytes: fields.next()?.parse().ok()?,
        })
    }
}

pub fn reason_name(reason: Reason) -> &'static str {
    REASONS.iter().find(|(known, _)| *known == reason).map_or("", |(_, name)| name)
}

/// Whether moves for this reason belong to the balance job, while there is one.
pub fn is_balancing(reason: Reason) -> bool {
    !matches!(reason, Reason::Heal | Reason::Drain | Reason::Requested)
}

pub fn without(brokers: &Replicas, others: &Replicas) -> Replicas {
    brokers.iter().copied().filter(|broker| !others.contains(broker)).collect()
}

pub fn key_of(prefix: &str, (topic, index): PartitionId) -> String {
    format!("{prefix}{topic}.{index}")
}

pub fn parse_id(key: &str) -> Option<PartitionId> {
    let (topic, index) = key.split_once('.')?;
    Some((topic.parse().ok()?, index.parse().ok()?))
}

/// The partitions whose move an operator has cancelled recently.
pub fn cancelled_partitions(image: &Image) -> impl Iterator<Item = PartitionId> {
    image.operations.with_prefix(CANCELLED).filter_map(|(key, _)| parse_id(key))
}

pub fn is_cancelled(image: &Image, id: PartitionId) -> bool {
    image.operations.get(&key_of(CANCELLED, id)).is_some()
}

pub fn cancelled_record(id: PartitionId, is_cancelled: bool) -> ConfigRecord {
    OperationState::record(&key_of(CANCELLED, id), is_cancelled.then_some("true"))
}

/// Gives up the controller's claim to a partition, before an operator's reassignment or cancellation is applied.
pub fn yield_to_operator(draft: &mut ImageDraft, id: PartitionId, is_cancellation: bool) {
    if !is_cancellation {
        lost_racks::forget(draft, id);
    }
    if !OwnedMove::has_entry(draft.image(), id) {
        return;
    }
    let was_automatic = OwnedMove::under_way(draft.image(), id).is_some_and(|owned| owned.reason != Reason::Requested);
    draft.push(OwnedMove::record(id, None));
    if is_cancellation && was_automatic {
        draft.push(cancelled_record(id, true));
    }
}

/// The job of `ottla cluster balance`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct BalanceJob {
    pub bytes_max: u64,
    /// What is left of `bytes_max` for moves that have not started yet.
    pub bytes_left: u64,
}

impl BalanceJob {
    pub fn of(image: &Image) -> Option<Self> {
        let mut numbers = image.operations.get(JOB)?.split(',').map(|number| number.parse().ok());
        Some(Self { bytes_max: numbers.next()??, bytes_left: numbers.next()?? })
    }

    /// How the last job has ended.
    pub fn last_end(image: &Image) -> Option<BalanceEnd> {
        let name = image.operations.get(JOB_END)?;
        JOB_ENDS.iter().find(|(_, known)| *known == name).map(|(end, _)| *end)
    }

    pub fn end(draft: &mut ImageDraft, end: BalanceEnd) {
        let name = JOB_ENDS.iter().find(|(known, _)| *known == end).map(|(_, name)| *name);
        draft.push(Self::record(None));
        draft.push(OperationState::record(JOB_END, name));
    }

    pub fn record(job: Option<Self>) -> ConfigRecord {
        OperationState::record(JOB, job.map(|job| format!("{},{}", job.bytes_max, job.bytes_left)).as_deref())
    }
}

/// The brokers that were added to the cluster and have not got their share yet.
pub fn new_brokers(image: &Image) -> impl Iterator<Item = BrokerId> {
    image.operations.with_prefix(NEW).filter_map(|(id, _)| id.parse().ok().map(BrokerId))
}

pub fn new_broker_record(broker: BrokerId, is_new: bool) -> ConfigRecord {
    OperationState::record(&format!("{NEW}{broker}"), is_new.then_some("true"))
}

/// Marks a broker whose id is not registered as new, and deletes what is left of an earlier broker with that id.
pub fn note_first_registration(state: &ControllerState, draft: &mut ImageDraft, broker: &Broker) {
    forget_broker(draft, broker.id);
    let mut registered = state.image.clone();
    registered.brokers.insert(broker.clone());
    let runs_this_release = !registered.nodes_without_balancing([]).contains(&broker.id);
    if state.image.topics.partitions_count() > 0 && runs_this_release && release_gate::check(state, &[]).is_ok() {
        draft.push(new_broker_record(broker.id, true));
        // The broker is compared as if it had no vote yet, so that no number of added brokers outvotes the cluster.
        let mut without_vote = ImageDraft::of(&registered);
        without_vote.push(OperationState::differing_record(broker.id, true));
        if without_vote.image().config_mismatches().iter().any(|it| it.broker == broker.id && it.is_outvoted) {
            draft.push(OperationState::differing_record(broker.id, true));
        }
    }
}

/// Deletes the entries of a broker that is unregistered.
pub fn forget_broker(draft: &mut ImageDraft, broker: BrokerId) {
    if draft.image().operations.drain_of(broker).is_some() {
        draft.push(Drain::record(broker, None));
    }
    if draft.image().operations.is_new_broker(broker) {
        draft.push(new_broker_record(broker, false));
    }
}

/// The records that `ottla quorum recover` applies. The recovered metadata may lack the last reassignments, and brokers
/// return one by one, so all plans end, and nothing moves by itself until an operator changes the two configs. Moves
/// under way keep their entries, without which they would neither wait for min ISR nor be cancelled if they cannot end.
pub fn records_after_recovery(image: &Image) -> Vec<ConfigRecord> {
    let off = |name| config_record(&Resource::BrokerDefault, None, name, Some("-1"));
    let mut records =
        vec![off(HEAL_AFTER), off(BALANCE_AFTER), BalanceJob::record(None), MaintenanceLease::record(None)];
    records.push(OperationState::record(JOB_END, None));
    records.extend(image.operations.draining().map(|(broker, _)| Drain::record(broker, None)));
    records.extend(new_brokers(image).map(|broker| new_broker_record(broker, false)));
    records
}
