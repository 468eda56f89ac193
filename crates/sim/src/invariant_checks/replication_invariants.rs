//! Checks the replication invariants of each partition: one leader per epoch, and all committed records on every
//! replica that can be elected. Each inspection compares only the new part of each log.
use std::collections::BTreeMap;

use record::BrokerId;

use super::{Invariant, Violation};

use crate::invariant_checks::partition_snapshots::{BatchSummary, PartitionSnapshot, Replica, TopicIdPartition};

#[derive(Default)]
pub struct PartitionChecker {
    known: BTreeMap<TopicIdPartition, PartitionHistory>,
}

#[derive(Default)]
struct PartitionHistory {
    leaders: BTreeMap<i32, BrokerId>,
    /// The high watermark of each leader epoch.
    high_watermarks: BTreeMap<i32, i64>,
    /// All batches that were ever below the high watermark of a leader.
    committed: Vec<BatchSummary>,
    replicas: BTreeMap<BrokerId, ReplicaHistory>,
}

/// The state of a replica at the last inspection.
#[derive(Clone, Copy, Default)]
struct ReplicaHistory {
    broker_epoch: i64,
    log_end: i64,
    /// Below this offset, the replica's log is known to match the partition's committed batches.
    agrees_to: i64,
    /// Whether the broker has restarted without some committed records.
    has_lost: bool,
}

impl PartitionChecker {
    pub fn see(&mut self, snapshot: &PartitionSnapshot<'_>) -> Result<(), Violation> {
        let known = self.known.entry(snapshot.place).or_default();
        for replica in snapshot.replicas {
            known.note(replica);
        }

        for replica in snapshot.replicas {
            if let Some((epoch, _)) = replica.leads {
                known.leads(replica, epoch, snapshot)?;
            }
        }
        for replica in snapshot.replicas {
            known.matches(replica)?;
        }
        known.may_be_elected(snapshot)?;
        known.is_on_a_disk(snapshot)
    }
}

impl PartitionHistory {
    fn committed_end(&self) -> i64 {
        self.committed.last().map_or(0, |stamp| stamp.offsets.end)
    }

    fn note(&mut self, replica: &Replica<'_>) {
        let (committed_end, log_end) = (self.committed_end(), replica.log_end());
        let seen = self.replicas.entry(replica.broker).or_default();
        if replica.broker_epoch > seen.broker_epoch {
            seen.has_lost = log_end < seen.log_end.min(committed_end);
            seen.agrees_to = 0;
        }
        // A log that was truncated and has grown again must be compared from its start.
        let last = |log: &[BatchSummary]| {
            let at = log.partition_point(|stamp| stamp.offsets.end < seen.agrees_to);
            log.get(at).cloned()
        };
        if last(replica.log) != last(&self.committed) {
            seen.agrees_to = 0;
        }
        (seen.broker_epoch, seen.log_end) = (replica.broker_epoch, log_end);
    }

    /// Compares the replica's log with the committed batches up to `end`, skipping the part that was compared before.
    fn agree(&mut self, replica: &Replica<'_>, end: i64) -> Result<(), String> {
        let seen = self.replicas.entry(replica.broker).or_default();
        let from = seen.agrees_to.max(replica.log_start);
        let start = self.committed.partition_point(|stamp| stamp.offsets.end <= from);
        let there = replica.log.partition_point(|stamp| stamp.offsets.end <= from);
        let mut there = replica.log[there..].iter();
        for stamp in self.committed[start..].iter().take_while(|stamp| stamp.offsets.end <= end) {
            match there.next() {
                Some(found) if found == stamp => seen.agrees_to = stamp.offsets.end,
                Some(found) => return Err(format!("broker {} has {found:?} for {stamp:?}", replica.broker)),
                None => return Err(format!("broker {} ends before {stamp:?}", replica.broker)),
            }
        }
        seen.has_lost &= seen.agrees_to < self.committed.last().map_or(0, |stamp| stamp.offsets.end);
        Ok(())
    }

    fn leads(&mut self, replica: &Replica<'_>, epoch: i32, snapshot: &PartitionSnapshot<'_>) -> Result<(), Violation> {
        let Replica { broker, high_watermark, last_stable, .. } = *replica;
        let leader = *self.leaders.entry(epoch).or_insert(broker);
        Invariant::OneLeader.check(leader == broker, || format!("{leader} and {broker} lead in epoch {epoch}"))?;

        let before = self.high_watermarks.insert(epoch, high_watermark).unwrap_or(0);
        Invariant::Watermark.check(high_watermark >= before, || {
            format!("the high watermark falls from {before} to {high_watermark} in epoch {epoch}")
        })?;
        Invariant::Watermark.check(last_stable <= high_watermark, || {
            format!("the last stable offset {last_stable} is above the high watermark {high_watermark}")
        })?;
        self.counts(replica, snapshot)?;

        let partition_metadata = snapshot.partition_metadata;
        if (partition_metadata.leader, partition_metadata.leader_epoch) == (Some(broker), epoch) {
            let end = self.committed_end();
            let mut holds = self.agree(replica, end);
            if holds.is_err() && snapshot.is_relaxed {
                self.forget_behind(replica.broker);
                holds = Ok(());
            }
            Invariant::LeaderCompleteness.check(holds.is_ok(), || holds.unwrap_err())?;
        }
        self.commit(replica)
    }

    /// Forgets committed batches that the new leader lacks, which `durability=relaxed` allows. `RecordChecker` checks
    /// that no more is lost than allowed.
    fn forget_behind(&mut self, leader: BrokerId) {
        let end = self.replicas[&leader].agrees_to;
        self.committed.retain(|stamp| stamp.offsets.end <= end);
        for seen in self.replicas.values_mut() {
            (seen.agrees_to, seen.has_lost) = (seen.agrees_to.min(end), false);
        }
    }

    /// Checks that the leader's high watermark waits for every ISR and ELR member, and that they have synced up to it.
    fn counts(&self, replica: &Replica<'_>, snapshot: &PartitionSnapshot<'_>) -> Result<(), Violation> {
        let (partition_metadata, high_watermark) = (snapshot.partition_metadata, replica.high_watermark);
        let Some((epoch, counted)) = replica.leads else { return Ok(()) };
        // Only current ISR members are checked: a leader with stale metadata may still wait for a broker that has come
        // back with an empty disk.
        for other in snapshot.replicas.iter().filter(|other| partition_metadata.in_sync.contains(&other.broker)) {
            let has_it = snapshot.is_relaxed || other.durable_end >= high_watermark;
            Invariant::Watermark.check(has_it || !counted.contains(&other.broker), || {
                format!(
                    "it is {high_watermark}, and broker {} has only {} on its disk",
                    other.broker, other.durable_end
                )
            })?;
        }
        let is_enough = partition_metadata.in_sync.len() >= partition_metadata.min_in_sync;
        if is_enough && partition_metadata.leader_epoch == epoch {
            let mut candidates = partition_metadata.in_sync.iter().chain(&partition_metadata.eligible);
            let uncounted = candidates.find(|broker| !counted.contains(broker));
            Invariant::QuorumSuperset.check(uncounted.is_none(), || {
                format!("{uncounted:?} may be elected, and the leader {} waits only for {counted:?}", replica.broker)
            })?;
        }
        Ok(())
    }

    /// Notes the batches below this leader's high watermark as committed.
    fn commit(&mut self, replica: &Replica<'_>) -> Result<(), Violation> {
        let end = self.committed_end();
        let first = replica.log.partition_point(|stamp| stamp.offsets.end <= end);
        let new = replica.log[first..].iter().take_while(|stamp| stamp.offsets.end <= replica.high_watermark);
        for stamp in new {
            let end = self.committed_end();
            let is_next = self.committed.is_empty() || stamp.offsets.start == end;
            Invariant::LogMatching.check(is_next, || format!("{stamp:?} is committed after offset {end}"))?;
            self.committed.push(stamp.clone());
        }
        Ok(())
    }

    /// Checks that a replica's log matches the committed batches below its own high watermark.
    fn matches(&mut self, replica: &Replica<'_>) -> Result<(), Violation> {
        let matches = self.agree(replica, replica.high_watermark.min(replica.log_end()));
        Invariant::LogMatching.check(matches.is_ok(), || matches.unwrap_err())
    }

    fn may_be_elected(&mut self, snapshot: &PartitionSnapshot<'_>) -> Result<(), Violation> {
        let partition_metadata = snapshot.partition_metadata;
        let is_candidate = |broker: BrokerId| {
            partition_metadata.in_sync.contains(&broker) || partition_metadata.eligible.contains(&broker)
        };
        for replica in snapshot.replicas.iter().filter(|replica| is_candidate(replica.broker)) {
            let end = self.committed_end();
            let holds = self.agree(replica, end);
            let has_lost = self.replicas[&replica.broker].has_lost;
            Invariant::UncleanExclusion.check(!has_lost, || {
                format!(
                    "broker {} came back with a log up to {} of {end}, and may be elected",
                    replica.broker,
                    replica.log_end()
                )
            })?;
            Invariant::CandidateCompleteness.check(holds.is_ok(), || holds.unwrap_err())?;
        }
        let nobody = partition_metadata.in_sync.is_empty() && partition_metadata.eligible.is_empty();
        Invariant::RecoveryQuorum.check(!nobody || !partition_metadata.last_known_eligible.is_empty(), || {
            "the ISR, the ELR and the last known ELR are all empty".to_owned()
        })
    }

    /// Checks that some disk has all committed records, unless the topic has `durability=relaxed` or a replica is down.
    fn is_on_a_disk(&self, snapshot: &PartitionSnapshot<'_>) -> Result<(), Violation> {
        if snapshot.is_relaxed || snapshot.replicas.len() < snapshot.partition_metadata.replicas.len() {
            return Ok(());
        }
        let durable = |replica: &Replica<'_>| replica.durable_end.min(self.replicas[&replica.broker].agrees_to);
        let (end, durable) = (self.committed_end(), snapshot.replicas.iter().map(durable).max().unwrap_or(0));
        Invariant::NothingLost
            .check(durable >= end, || format!("all below {end} was committed, and no disk has more than {durable}"))
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_fixtures::{SnapshotBuilder, leader, replica, seen};
    use super::*;

    fn sound() -> SnapshotBuilder {
        SnapshotBuilder::new([
            leader(1, 1, "1abcd").high_watermark(3),
            replica(2, "1abc").high_watermark(2),
            replica(3, "1abc"),
        ])
    }

    #[test]
    fn a_cluster_in_which_all_is_well_breaks_nothing() {
        let grown = SnapshotBuilder::new([
            leader(1, 1, "1abcde").high_watermark(5),
            replica(2, "1abcde").high_watermark(4),
            replica(3, "1abcde").high_watermark(3),
        ]);
        assert_eq!(seen([sound(), grown]), None);
    }

    #[test]
    fn two_leaders_of_one_epoch_are_noticed_also_one_after_the_other() {
        let other = SnapshotBuilder::new([replica(1, "1abcd"), leader(2, 1, "1abcd")]);
        assert_eq!(seen([sound(), other]), Some(Invariant::OneLeader));
        let next = SnapshotBuilder::new([replica(1, "1abcd"), leader(2, 2, "1abcd")]).epoch(2);
        assert_eq!(seen([sound(), next]), None);
    }

    #[test]
    fn a_new_leader_without_a_committed_record_is_noticed() {
        let without = SnapshotBuilder::new([leader(2, 2, "1ab")]).epoch(2).in_sync([]).eligible([2]);
        assert_eq!(seen([sound(), without]), Some(Invariant::LeaderCompleteness));
        let with_another = SnapshotBuilder::new([leader(2, 2, "1ab2x")]).epoch(2);
        assert_eq!(seen([sound(), with_another]), Some(Invariant::LeaderCompleteness));
        let with_more = SnapshotBuilder::new([leader(2, 2, "1abc2x")]).epoch(2);
        assert_eq!(seen([sound(), with_more]), None, "what was not committed may be replaced");
        let relaxed = |sketch: SnapshotBuilder| sketch.relaxed();
        let without = SnapshotBuilder::new([leader(2, 2, "1ab2x"), replica(3, "1ab2x")]).epoch(2);
        assert_eq!(seen([relaxed(sound()), relaxed(without)]), None, "a power loss has taken it");
    }

    #[test]
    fn a_candidate_without_a_committed_record_is_noticed() {
        let behind = || [leader(1, 1, "1abcd").high_watermark(3).counts([1, 2]), replica(2, "1abc"), replica(3, "1ab")];
        assert_eq!(seen([SnapshotBuilder::new(behind()).in_sync([1, 2])]), None, "a replica outside the ISR may lag");
        let eligible = SnapshotBuilder::new(behind()).in_sync([1]).eligible([3]).min_in_sync(2);
        assert_eq!(seen([eligible]), Some(Invariant::CandidateCompleteness));
    }

    #[test]
    fn replicas_that_differ_below_the_high_watermark_are_noticed() {
        let changed = |log| {
            SnapshotBuilder::new([leader(1, 1, "1abcd").high_watermark(3).counts([1]), replica(2, log)]).in_sync([1])
        };
        assert_eq!(seen([changed("1axc")]), None, "it has learned of no high watermark yet");
        let learned = SnapshotBuilder::new([
            leader(1, 1, "1abcd").high_watermark(3).counts([1]),
            replica(2, "1axc").high_watermark(2),
        ]);
        assert_eq!(seen([learned.in_sync([1])]), Some(Invariant::LogMatching));
    }

    #[test]
    fn a_leader_that_does_not_count_a_candidate_is_noticed() {
        let uncounted =
            || SnapshotBuilder::new([leader(1, 1, "1abc").counts([1, 2]), replica(2, "1abc"), replica(3, "1abc")]);
        assert_eq!(seen([uncounted().in_sync([1, 2, 3])]), Some(Invariant::QuorumSuperset));
        assert_eq!(seen([uncounted().in_sync([1, 2])]), None);
    }

    #[test]
    fn who_comes_back_with_less_may_not_be_elected_before_it_has_all() {
        let back = |log: &'static str, in_sync: &[i32]| {
            let leader = leader(1, 1, "1abcd").high_watermark(3).counts([1, 3]);
            SnapshotBuilder::new([leader, replica(2, log).broker_epoch(2), replica(3, "1abc")])
                .in_sync(in_sync.iter().copied())
        };
        assert_eq!(seen([sound(), back("1a", &[1, 2, 3])]), Some(Invariant::QuorumSuperset));
        let counted = SnapshotBuilder::new([leader(1, 1, "1abcd").high_watermark(3), replica(2, "1a").broker_epoch(2)]);
        assert_eq!(seen([sound(), counted.relaxed()]), Some(Invariant::UncleanExclusion));
        assert_eq!(seen([sound(), back("1a", &[1, 3]), back("1abc", &[1, 3])]), None);
    }

    #[test]
    fn what_is_on_no_disk_any_more_is_noticed() {
        let sketch = |durable| {
            let leader = leader(1, 1, "1abcd").high_watermark(3).counts([]).durable(durable);
            SnapshotBuilder::new([leader, replica(2, "1ab"), replica(3, "1")]).in_sync([1]).min_in_sync(2)
        };
        assert_eq!(seen([sketch(3)]), None);
        assert_eq!(seen([sketch(2)]), Some(Invariant::NothingLost));
        assert_eq!(seen([sketch(2).relaxed()]), None);
    }

    #[test]
    fn nobody_left_to_be_elected_and_nobody_known_who_could_is_noticed() {
        let nobody = || SnapshotBuilder::new([replica(1, "1abc")]).in_sync([]);
        assert_eq!(seen([nobody()]), Some(Invariant::RecoveryQuorum));
        assert_eq!(seen([nobody().last_known([2])]), None);
    }

    #[test]
    fn a_high_watermark_that_falls_or_runs_ahead_of_the_disks_is_noticed() {
        let fallen =
            SnapshotBuilder::new([leader(1, 1, "1abcd").high_watermark(2), replica(2, "1abc"), replica(3, "1abc")]);
        assert_eq!(seen([sound(), fallen]), Some(Invariant::Watermark));
        let in_memory = SnapshotBuilder::new([leader(1, 1, "1abc").high_watermark(3), replica(2, "1abc").durable(2)]);
        assert_eq!(seen([in_memory]), Some(Invariant::Watermark));
        let ahead = SnapshotBuilder::new([leader(1, 1, "1abc").high_watermark(2).last_stable(3)]);
        assert_eq!(seen([ahead]), Some(Invariant::Watermark));
    }
}
