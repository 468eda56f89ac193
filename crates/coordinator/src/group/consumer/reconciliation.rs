//! Reconciles a member with its target assignment: it first revokes partitions, then gets those that others have
//! released. This is Kafka's `CurrentAssignmentBuilder`.

use std::collections::BTreeSet;

use planted_bugs::planted;
use protocol::Uuid;

use super::ConsumerGroup;
use super::member::{AssignedPartitions, CurrentAssignment, Partition, Partitions};
use crate::group::modern::MemberState;

impl ConsumerGroup {
    /// Computes a member's next current assignment, or `None` if nothing changes. `owned` is what the heartbeat
    /// reports, and is the only proof of a revocation. `wanted` is the target assignment restricted to the `subscribed`
    /// topics.
    pub fn next_assignment(
        &self,
        member_id: &str,
        wanted: &Partitions,
        subscribed: &BTreeSet<Uuid>,
        owned: Option<&Partitions>,
        subscription_changed: bool,
    ) -> Option<CurrentAssignment> {
        let current = &self.members.get(member_id)?.current;
        let gave_up = |given_up: &AssignedPartitions| {
            planted!(SilenceProvesRevocation if owned.is_none() => return true);
            owned.is_some_and(|owned| !given_up.keys().any(|partition| owned.contains(partition)))
        };
        let stays = match current.state {
            MemberState::Stable => current.epoch == self.assignment_epoch,
            MemberState::Unrevoked => !gave_up(&current.revoking),
            MemberState::Unreleased | MemberState::Unknown => false,
        };
        let next = if stays {
            current.without_topics(subscribed, gave_up).filter(|_| subscription_changed)?
        } else {
            let is_wanted = |(partition, _): &(Partition, i32)| wanted.contains(partition);
            let (assigned, revoking): (AssignedPartitions, AssignedPartitions) = current.pairs().partition(is_wanted);
            match revoking.is_empty() || gave_up(&revoking) {
                true => self.advance(member_id, current, assigned, wanted),
                false => {
                    let (epoch, previous_epoch) = (current.epoch, current.epoch);
                    planted!(EpochPrecedesRevocation => let epoch = self.assignment_epoch);
                    CurrentAssignment { epoch, previous_epoch, state: MemberState::Unrevoked, assigned, revoking }
                }
            }
        };
        (next != *current).then_some(next)
    }

    /// Moves a member with nothing to revoke to the assignment epoch, and gives it the free partitions of its target.
    fn advance(
        &self,
        member_id: &str,
        current: &CurrentAssignment,
        mut assigned: AssignedPartitions,
        wanted: &Partitions,
    ) -> CurrentAssignment {
        let mut state = MemberState::Stable;
        for partition in wanted {
            if assigned.contains_key(partition) {
                continue;
            }
            let is_taken = self.is_taken(partition, member_id);
            planted!(TargetFreesPartitions => let is_taken = false);
            if is_taken {
                state = MemberState::Unreleased;
            } else {
                assigned.insert(*partition, self.assignment_epoch);
            }
        }
        let (epoch, previous_epoch) = (self.assignment_epoch, current.epoch);
        CurrentAssignment { epoch, previous_epoch, state, assigned, revoking: AssignedPartitions::new() }
    }
}

impl CurrentAssignment {
    fn pairs(&self) -> impl Iterator<Item = (Partition, i32)> {
        self.assigned.iter().map(|(partition, epoch)| (*partition, *epoch))
    }

    /// Revokes the partitions of topics that the member has unsubscribed from, without waiting for a new target
    /// assignment. Returns `None` if there are none.
    fn without_topics(
        &self,
        subscribed: &BTreeSet<Uuid>,
        gave_up: impl Fn(&AssignedPartitions) -> bool,
    ) -> Option<CurrentAssignment> {
        let is_subscribed = |((topic_id, _), _): &(Partition, i32)| subscribed.contains(topic_id);
        let (assigned, unwanted): (AssignedPartitions, AssignedPartitions) = self.pairs().partition(is_subscribed);
        if unwanted.is_empty() {
            return None;
        }
        let next = CurrentAssignment { previous_epoch: self.epoch, assigned, ..self.clone() };
        let revoking = self.revoking.iter().map(|(partition, epoch)| (*partition, *epoch)).chain(unwanted).collect();
        if gave_up(&revoking) {
            Some(next)
        } else {
            Some(CurrentAssignment { state: MemberState::Unrevoked, revoking, ..next })
        }
    }
}
