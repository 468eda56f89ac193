//! Looks after the controller's own moves: ends those that are done, and cancels or redirects those that cannot end.
//! Reassignments of operators and tools are never touched.

use balancer::plan::Reason;
use env::disk::is_ample;
use metadata::load_report::DirectoryLoad;
use metadata::{Partition, PartitionId, Replicas};
use record::BrokerId;

use super::model_builder::{self, percent_used};
use super::move_history::copied_bytes;
use super::round::{Round, may_lead};
use super::settings::MINUTE;
use super::stored_state::{BalanceJob, is_balancing};
use super::throttles::Throttle;
use crate::absences::Location;
use crate::controller_result::ImageDraft;
use crate::controller_state::ControllerState;
use crate::lost_racks;
use crate::owned_moves::OwnedMove;
use crate::partitions::automatic_moves;

/// Why the controller cancels one of its moves.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum CancelReason {
    OldReplicaReturned,
    Stalled,
    TargetDrains,
    TargetExcluded,
    TargetFull,
    TargetOffline,
}

impl CancelReason {
    pub fn text(self) -> &'static str {
        match self {
            Self::OldReplicaReturned => "the replica that it replaces is back in the ISR",
            Self::Stalled => "it makes no progress",
            Self::TargetDrains => "its target is being drained",
            Self::TargetExcluded => "its target differs from the other brokers, or they do not reach it",
            Self::TargetFull => "its target's disk is nearly full",
            Self::TargetOffline => "its target is offline",
        }
    }
}

/// Cancels a move, unless that would drop a replica that protects acknowledged records. Returns whether it did.
pub fn cancel(state: &ControllerState, draft: &mut ImageDraft, id: PartitionId, owned: &OwnedMove) -> bool {
    let Some(partition) = draft.image().topics.partition(id) else { return false };
    let is_needed = |broker: &BrokerId| partition.isr.contains(broker) || partition.elr.contains(broker);
    let may_cancel = partition.leader.is_some() && !partition.adding.iter().any(is_needed);
    if may_cancel {
        revert(state, draft, id, owned);
    }
    may_cancel
}

fn revert(state: &ControllerState, draft: &mut ImageDraft, id: PartitionId, owned: &OwnedMove) {
    draft.push(OwnedMove::record(id, None));
    automatic_moves::set_replicas(state, draft, id, &owned.old_replicas);
    if let Some(job) = BalanceJob::of(draft.image()).filter(|_| is_balancing(owned.reason)) {
        let bytes_left = job.bytes_left.saturating_add(owned.bytes).min(job.bytes_max);
        draft.push(BalanceJob::record(Some(BalanceJob { bytes_left, ..job })));
    }
}

impl Round<'_> {
    pub fn supervise_moves(&mut self) {
        let image = &self.state.image;
        for (id, owned) in OwnedMove::all(image) {
            if self.is_full() {
                return;
            }
            match (image.topics.partition(id), owned) {
                (Some(partition), Some(owned)) if partition.is_reassigning() && owned.describes(partition) => {
                    if owned.reason != Reason::Requested && partition.leader.is_some() {
                        self.supervise(id, partition, &owned);
                    }
                }
                (Some(partition), Some(owned)) if partition.replicas == owned.new_replicas => self.finish(id, &owned),
                // The topic was deleted, or a controller that does not know the entry has changed the partition.
                _ => self.draft.push(OwnedMove::record(id, None)),
            }
        }
    }

    fn finish(&mut self, id: PartitionId, owned: &OwnedMove) {
        let preferred = owned.new_replicas.first().filter(|broker| owned.old_replicas.first() != Some(broker));
        let preferred = preferred.and_then(|broker| self.state.image.brokers.find(*broker));
        // An operator may choose a leader that is excluded from automatic moves.
        let is_allowed = preferred.is_some_and(|broker| match owned.reason {
            Reason::Requested => model_builder::may_lead(self.state, broker),
            _ => may_lead(self.state, self.balancing, broker),
        });
        if is_allowed {
            automatic_moves::elect_preferred(self.state, &mut self.draft, id);
        }
        self.draft.push(OwnedMove::record(id, None));
    }

    fn supervise(&mut self, id: PartitionId, partition: &Partition, owned: &OwnedMove) {
        let (state, is_in_sync) = (self.state, |broker: &BrokerId| partition.isr.contains(broker));
        if partition.adding.iter().all(is_in_sync) {
            return self.complete(id, partition, owned);
        }
        let Some(reason) = self.cancel_reason(id, partition, owned) else { return };
        // A leader with a damaged log would stall every target, so another leader is tried first.
        if reason == CancelReason::Stalled
            && !self.balancing.history.has_changed_leader(id)
            && automatic_moves::elect_another(state, &mut self.draft, id, |broker| {
                may_lead(state, self.balancing, broker)
            })
        {
            return self.events.changed_leader.push(id);
        }
        // A target that is gone for good must not keep the partition from being healed, even if it is in the ELR.
        if partition.adding.iter().all(|broker| self.is_lost(id, partition, *broker)) {
            revert(state, &mut self.draft, id, owned);
        } else if !cancel(state, &mut self.draft, id, owned) {
            return;
        }
        self.events.cancelled.push((id, owned.clone(), reason));
    }

    /// Handles a move whose new replica is in sync, but that waits until min ISR remains without the old one.
    fn complete(&mut self, id: PartitionId, partition: &Partition, owned: &OwnedMove) {
        let is_lost = |broker: &BrokerId| self.is_lost(id, partition, *broker);
        let lost = owned.new_replicas.iter().copied().find(is_lost);
        match (&partition.removing[..], lost) {
            // The old replica may be in the ELR, so it goes early only if the others cannot restore min ISR.
            (removing, Some(_)) if removing.iter().all(is_lost) => {
                automatic_moves::set_replicas(self.state, &mut self.draft, id, &owned.new_replicas);
            }
            // The replica that the move waits for will not return, so the new one replaces that one instead.
            ([leaving], Some(lost)) => {
                let replace = |broker: &BrokerId| if *broker == lost { *leaving } else { *broker };
                let new_replicas: Replicas = owned.new_replicas.iter().map(replace).collect();
                self.draft.push(OwnedMove::record(id, None));
                lost_racks::note_healing(&mut self.draft, id, &owned.old_replicas, &new_replicas);
                automatic_moves::set_replicas(self.state, &mut self.draft, id, &new_replicas);
            }
            _ => automatic_moves::complete_if_possible(self.state, &mut self.draft, id),
        }
    }

    /// Whether healing has given a replica up. A draining broker that is down does not count before that: it may only
    /// be restarting, and may have one of the last copies of acknowledged records.
    pub fn is_lost(&self, id: PartitionId, partition: &Partition, broker: BrokerId) -> bool {
        let min_isr = self.state.topic_rules(id.0).map_or(1, |rules| rules.min_isr);
        self.balancing.intent.heals(&self.state.image, partition, broker, min_isr).is_some()
    }

    fn cancel_reason(&self, id: PartitionId, partition: &Partition, owned: &OwnedMove) -> Option<CancelReason> {
        let (state, image) = (self.state, &self.state.image);
        let is_back =
            |broker: &BrokerId| partition.isr.contains(broker) && image.operations.drain_of(*broker).is_none();
        if owned.reason == Reason::Heal && partition.removing.iter().all(is_back) {
            return Some(CancelReason::OldReplicaReturned);
        }
        let bytes = owned.bytes.max(copied_bytes(self.loads, id, partition));
        if let Some(reason) = partition.adding.iter().find_map(|target| self.target_failure(partition, *target, bytes))
        {
            return Some(reason);
        }
        let stalled_for = state.now - self.balancing.history.stalled_since(id, partition)?;
        let name = &image.topics.by_id(id.0)?.name;
        // Another target would not help against an operator's throttle. The status reports it instead.
        let is_throttled = || Throttle::of(state, (name, id.1), partition.leader, &partition.adding).is_some();
        (stalled_for >= self.settings.stall_timeout() && !is_throttled()).then_some(CancelReason::Stalled)
    }

    fn target_failure(&self, partition: &Partition, target: BrokerId, move_bytes: u64) -> Option<CancelReason> {
        let (state, operations) = (self.state, &self.state.image.operations);
        if operations.drain_of(target).is_some() {
            return Some(CancelReason::TargetDrains);
        }
        if self.balancing.exclusions.is_lasting(target) {
            return Some(CancelReason::TargetExcluded);
        }
        if let Some(location) = Location::of_offline_replica(&state.image, partition, target) {
            // A target that only restarts keeps what it has copied.
            let is_in_maintenance = operations.maintenance().is_some_and(|lease| lease.broker == target);
            let wait = if is_in_maintenance { 10 * MINUTE } else { self.settings.at_most_heal_wait(MINUTE) };
            let offline_for = state.now - state.absences.since(location, state.now);
            return (offline_for >= wait).then_some(CancelReason::TargetOffline);
        }
        let directories = &self.loads.of(target)?.directories;
        let own = directories.iter().find(|directory| Some(directory.id) == partition.directory_of(target));
        // A move that began because the space was ample for it goes on until about half of that space is gone.
        let is_full = |directory: &DirectoryLoad| {
            percent_used(directory) > self.settings.cancel_percent() && !is_ample(directory.free_bytes, move_bytes / 2)
        };
        own.map(is_full).or_else(|| directories.iter().map(is_full).min())?.then_some(CancelReason::TargetFull)
    }
}
