//! Starts planned moves while their brokers have free slots, after checking each against the newest metadata.

use std::collections::BTreeMap;

use balancer::plan::{Move, Reason};
use metadata::{Image, Partition, PartitionId, Replicas};
use planted_bugs::planted;
use record::BrokerId;

use super::model_builder::is_target;
use super::round::{Round, may_lead};
use super::stored_state::{BalanceJob, is_balancing};
use crate::lost_racks;
use crate::owned_moves::{OwnedMove, is_cancelled, without};
use crate::partitions::automatic_moves;

/// A broker takes part in this many moves at most as their target, and in as many as the leader that they copy from.
const SLOTS_PER_BROKER: u64 = 4;
/// A move takes one share of a slot for each MiB, so that up to this many tiny partitions are bundled in one slot.
const SHARES_PER_SLOT: u64 = 16;
const SHARE_BYTES: u64 = 1 << 20;
/// The most moves of the controller that are under way in the whole cluster.
const MOVES_MAX: usize = 500;
/// The most leaderships that one round moves without copying anything.
const LEADER_MOVES_MAX: usize = 20;

/// The shares of slots that are in use.
#[derive(Default)]
struct Slots {
    incoming: BTreeMap<BrokerId, u64>,
    outgoing: BTreeMap<BrokerId, u64>,
    moves: usize,
    leader_moves: usize,
}

impl Slots {
    /// Counts only the controller's own moves, so that a stuck reassignment of somebody else cannot stop healing.
    fn in_use(image: &Image) -> Self {
        let mut slots = Self::default();
        for (id, owned) in OwnedMove::all(image) {
            let (Some(owned), Some(partition)) = (owned, image.topics.partition(id)) else { continue };
            let copying = without(&partition.adding, &partition.isr);
            if let Some(leader) = partition.leader.filter(|_| owned.reason != Reason::Requested && !copying.is_empty())
            {
                slots.take(leader, &copying, owned.bytes);
            }
        }
        slots
    }

    fn has_room(shares: &BTreeMap<BrokerId, u64>, broker: BrokerId) -> bool {
        shares.get(&broker).is_none_or(|shares| *shares < SLOTS_PER_BROKER * SHARES_PER_SLOT)
    }

    fn take(&mut self, source: BrokerId, targets: &[BrokerId], bytes: u64) {
        let shares = bytes.div_ceil(SHARE_BYTES).clamp(1, SHARES_PER_SLOT);
        *self.outgoing.entry(source).or_default() += shares;
        targets.iter().for_each(|target| *self.incoming.entry(*target).or_default() += shares);
        self.moves += 1;
    }
}

impl Round<'_> {
    pub fn start_moves(&mut self) {
        let (state, balancing) = (self.state, self.balancing);
        if !balancing.has_usable_agenda() || balancing.agenda.queue.is_empty() {
            return;
        }
        let mut slots = Slots::in_use(self.draft.image());
        let job_before = BalanceJob::of(self.draft.image());
        let mut job = job_before;
        for (place, planned) in balancing.agenda.queue.iter().enumerate() {
            if slots.moves >= MOVES_MAX || self.is_full() {
                break;
            }
            let owned = owned_move(planned);
            let adding = owned.adding();
            let is_leader_move = adding.is_empty() && owned.removing().is_empty();
            if !adding.iter().all(|target| Slots::has_room(&slots.incoming, *target))
                || is_leader_move && slots.leader_moves == LEADER_MOVES_MAX
            {
                continue;
            }
            let job = job.as_mut().filter(|_| is_balancing(owned.reason));
            let is_affordable = job.as_ref().is_none_or(|job| owned.bytes <= job.bytes_left);
            self.events.is_over_budget |= !is_affordable;
            let Some((id, leader)) = self.check(planned, &owned).filter(|_| is_affordable) else {
                self.events.dequeued.push(place);
                continue;
            };
            if is_leader_move {
                slots.leader_moves += 1;
                automatic_moves::set_replicas(state, &mut self.draft, id, &owned.new_replicas);
                automatic_moves::elect_preferred(state, &mut self.draft, id);
            } else if Slots::has_room(&slots.outgoing, leader) {
                slots.take(leader, &adding, owned.bytes);
                self.start(id, &owned);
            } else {
                continue;
            }
            job.into_iter().for_each(|job| job.bytes_left -= owned.bytes);
            self.events.dequeued.push(place);
            self.events.started.push((id, owned));
        }
        if job != job_before {
            self.draft.push(BalanceJob::record(job));
        }
    }

    fn start(&mut self, id: PartitionId, owned: &OwnedMove) {
        self.write_ownership(id, owned);
        if owned.reason == Reason::Heal {
            lost_racks::note_healing(&mut self.draft, id, &owned.old_replicas, &owned.new_replicas);
        }
        planted!(RemoveBeforeAdd => {
            return automatic_moves::set_replicas(self.state, &mut self.draft, id, &owned.new_replicas);
        });
        automatic_moves::begin(self.state, &mut self.draft, id, &owned.new_replicas);
    }

    fn write_ownership(&mut self, id: PartitionId, owned: &OwnedMove) {
        planted!(OwnershipInLaterBatch => return);
        self.draft.push(OwnedMove::record(id, Some(owned)));
    }

    /// Returns the partition's id and leader if the move is still right.
    fn check(&self, planned: &Move, owned: &OwnedMove) -> Option<(PartitionId, BrokerId)> {
        let image = self.draft.image();
        let id = (image.topics.by_name(&planned.topic)?.id, planned.partition);
        let partition = image.topics.partition(id)?;
        let is_untouched = partition.replicas == owned.old_replicas
            && !partition.is_reassigning()
            && !OwnedMove::has_entry(&self.state.image, id)
            && !is_cancelled(image, id);
        // Removing a replica also removes it from the ELR, so a partition without a leader is never reassigned.
        let leader = partition.leader;
        planted!(ReassignWithoutLeader if leader.is_none() => let leader = partition.preferred_leader());
        let leader = leader.filter(|_| is_untouched)?;
        (self.has_fit_targets(owned) && self.is_still_needed(id, partition, owned)).then_some((id, leader))
    }

    fn has_fit_targets(&self, owned: &OwnedMove) -> bool {
        let (state, adding) = (self.state, owned.adding());
        let broker = |id: &BrokerId| state.image.brokers.find(*id);
        if adding.iter().any(|id| self.draft.image().replica_room(*id) == Some(0)) {
            return false;
        }
        if adding.iter().any(|id| self.balancing.exclusions.contains(*id)) {
            return false;
        }
        match adding.is_empty() {
            true => owned
                .new_replicas
                .first()
                .and_then(broker)
                .is_some_and(|leader| may_lead(state, self.balancing, leader)),
            false => adding.iter().all(|id| broker(id).is_some_and(|target| is_target(state, self.loads, target))),
        }
    }

    fn is_still_needed(&self, id: PartitionId, partition: &Partition, owned: &OwnedMove) -> bool {
        match owned.reason {
            Reason::Heal => owned.removing().iter().all(|broker| self.is_lost(id, partition, *broker)),
            Reason::Drain => true,
            _ => !self.state.image.operations.pinned(id.0).contains(id.1),
        }
    }
}

pub fn owned_move(planned: &Move) -> OwnedMove {
    let replicas = |ids: &[i32]| -> Replicas { ids.iter().copied().map(BrokerId).collect() };
    OwnedMove {
        reason: planned.reason,
        old_replicas: replicas(&planned.old_replicas),
        new_replicas: replicas(&planned.new_replicas),
        bytes: planned.bytes,
    }
}
