//! The entries of the operation state for the moves that the controller looks after, and for those that an operator has
//! cancelled. Controllers of Kafka and of older releases leave them stale, so each is checked against the image before it
//! counts.

use balancer::plan::Reason;
use metadata::{Image, OperationState, Partition, PartitionId, Replicas};
use protocol::config_record::ConfigRecord;
use record::BrokerId;

use crate::controller_result::ImageDraft;
use crate::lost_racks;
use crate::partition_keys::{key_of, parse_id};

const MOVE: &str = "move.";
const CANCELLED: &str = "cancelled.";

const REASONS: [(Reason, &str); 7] = [
    (Reason::Heal, "heal"),
    (Reason::Drain, "drain"),
    (Reason::RelieveDisk, "relieve-disk"),
    (Reason::RepairRacks, "repair-racks"),
    (Reason::BalanceLeaders, "balance-leaders"),
    (Reason::Balance, "balance"),
    (Reason::Requested, "requested"),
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

pub fn without(brokers: &Replicas, others: &Replicas) -> Replicas {
    brokers.iter().copied().filter(|broker| !others.contains(broker)).collect()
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
