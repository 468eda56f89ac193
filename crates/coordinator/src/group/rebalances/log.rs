//! The bounded, in-memory list of each group's recent rebalances.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::runtime::Now;
use env::Instant;
use metadata::{GROUP_METADATA_TOPIC, Image};
use private_api::rebalances::{Rebalance, RebalanceCause, RebalanceOutcome, Rebalances};

/// The memory for rebalances on a node that leads all partitions of `__consumer_offsets`. Each gets an equal part.
const NODE_BYTES_MAX: usize = 4 << 20;
const REBALANCES_PER_GROUP_MAX: usize = 100;
const CAUSES_PER_REBALANCE_MAX: usize = 16;
const PENDING_CAUSES_MAX: usize = 4;

#[derive(Debug)]
pub(crate) struct RebalanceLog {
    groups: BTreeMap<Arc<str>, GroupLog>,
    /// The sum of the groups' `size_bytes`. Between operations, `size_bytes <= size_bytes_max`.
    size_bytes: usize,
    size_bytes_max: usize,
    /// When the shard was loaded.
    pub since_ms: i64,
    /// The time of the current operation.
    pub now: Now,
}

#[derive(Debug, Default)]
struct GroupLog {
    /// The oldest rebalance comes first. Only the last one may be under way.
    rebalances: VecDeque<Rebalance>,
    /// When the rebalance that is under way began.
    started_at: Option<Instant>,
    /// Changes of topics that the group has not reacted to yet. They become causes of its next rebalance.
    pending: Vec<RebalanceCause>,
    size_bytes: usize,
}

impl RebalanceLog {
    pub fn new(image: &Image) -> RebalanceLog {
        let shards = image.topics.by_name(GROUP_METADATA_TOPIC).map_or(1, |topic| topic.partitions.len().max(1));
        RebalanceLog {
            groups: BTreeMap::new(),
            size_bytes: 0,
            size_bytes_max: NODE_BYTES_MAX / shards,
            since_ms: 0,
            now: Now { at: Instant(0), wall_ms: 0, expiry_ms: 0 },
        }
    }

    /// Adds causes to the group's current rebalance, or starts one. A rebalance that would otherwise have no cause gets
    /// `fallback`.
    pub fn record(&mut self, group_id: &str, causes: Vec<RebalanceCause>, fallback: Option<RebalanceCause>) {
        let Now { at, wall_ms, .. } = self.now;
        self.change(group_id, &mut |log| {
            if log.started_at.is_none() {
                if log.rebalances.len() == REBALANCES_PER_GROUP_MAX {
                    log.rebalances.pop_front();
                }
                let started = Rebalance { started_ms: wall_ms, partitions_moved: Some(0), ..Default::default() };
                log.rebalances.push_back(started);
                log.started_at = Some(at);
            }
            let rebalance = log.rebalances.back_mut().expect("a rebalance is under way");
            for cause in std::mem::take(&mut log.pending).iter().chain(&causes) {
                add_cause(rebalance, cause);
            }
            if rebalance.causes.is_empty() {
                rebalance.causes.extend(fallback.clone());
            }
        });
    }

    /// Remembers a cause for the group's next rebalance.
    pub fn record_pending(&mut self, group_id: &str, cause: &RebalanceCause) {
        self.change(group_id, &mut |log| {
            if log.pending.len() < PENDING_CAUSES_MAX && !log.pending.contains(cause) {
                log.pending.push(cause.clone());
            }
        });
    }

    pub fn is_under_way(&self, group_id: &str) -> bool {
        self.groups.get(group_id).is_some_and(|log| log.started_at.is_some())
    }

    /// Counts partitions that the current rebalance has moved. `None` means that their number is unknown.
    pub fn add_moved(&mut self, group_id: &str, count: Option<usize>) {
        let log = self.groups.get_mut(group_id).filter(|log| log.started_at.is_some());
        if let Some(rebalance) = log.and_then(|log| log.rebalances.back_mut()) {
            let sum = rebalance.partitions_moved.zip(count);
            rebalance.partitions_moved = sum.map(|(before, count)| before.saturating_add(count as u32));
        }
    }

    /// Ends the group's current rebalance, if there is one.
    pub fn complete(&mut self, group_id: &str, epoch: i32, members: usize) {
        let Some(log) = self.groups.get_mut(group_id) else { return };
        if let Some((started_at, rebalance)) = log.started_at.take().zip(log.rebalances.back_mut()) {
            rebalance.duration_ms = self.now.at.since(started_at).as_millis() as u64;
            rebalance.outcome = Some(RebalanceOutcome { epoch, members: members as u32 });
        }
    }

    pub fn last_cause(&self, group_id: &str) -> Option<&RebalanceCause> {
        self.groups.get(group_id)?.rebalances.back()?.causes.last()
    }

    pub fn remove(&mut self, group_id: &str) {
        self.size_bytes -= self.groups.remove(group_id).map_or(0, |log| log.size_bytes);
    }

    pub fn list(&self, group_id: &str, now: Instant) -> Rebalances {
        let log = self.groups.get(group_id);
        let mut rebalances: Vec<Rebalance> = log.iter().flat_map(|log| log.rebalances.iter().rev()).cloned().collect();
        if let Some((started_at, current)) = log.and_then(|log| log.started_at).zip(rebalances.first_mut()) {
            current.duration_ms = now.since(started_at).as_millis() as u64;
        }
        Rebalances { since_ms: self.since_ms, rebalances }
    }

    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    fn change(&mut self, group_id: &str, change: &mut dyn FnMut(&mut GroupLog)) {
        let log = self.groups.entry(group_id.into()).or_default();
        change(log);
        self.size_bytes -= log.size_bytes;
        self.size_bytes += log.measure(group_id);
        while self.size_bytes > self.size_bytes_max {
            self.evict();
        }
    }

    /// Drops the oldest rebalance of the group that has the most, so that one unstable group does not displace the rest.
    fn evict(&mut self) {
        let rank = |log: &GroupLog| (log.rebalances.len(), Reverse(log.rebalances.front().map(|it| it.started_ms)));
        let (group_id, log) = self.groups.iter_mut().max_by_key(|(_, log)| rank(log)).expect("a group has the bytes");
        if log.rebalances.len() <= 1 {
            let group_id = group_id.clone();
            return self.remove(&group_id);
        }
        log.rebalances.pop_front();
        log.rebalances.shrink_to_fit();
        self.size_bytes -= log.size_bytes;
        self.size_bytes += log.measure(group_id);
    }
}

fn add_cause(rebalance: &mut Rebalance, cause: &RebalanceCause) {
    if rebalance.causes.len() == CAUSES_PER_REBALANCE_MAX {
        rebalance.causes_omitted = rebalance.causes_omitted.saturating_add(1);
    } else if !rebalance.causes.contains(cause) {
        rebalance.causes.reserve_exact(1);
        rebalance.causes.push(cause.clone());
    }
}

impl GroupLog {
    /// Updates `size_bytes`, and returns it.
    fn measure(&mut self, group_id: &str) -> usize {
        let causes = self.rebalances.iter().flat_map(|rebalance| &rebalance.causes).chain(&self.pending);
        let texts = |cause: &RebalanceCause| {
            let member =
                cause.member.iter().flat_map(|it| [&it.id, &it.client_id, &it.host].into_iter().chain(&it.instance_id));
            member.chain(&cause.topic).chain(&cause.reason).map(String::len).sum::<usize>()
        };
        self.size_bytes = size_of::<(Arc<str>, GroupLog)>()
            + group_id.len()
            + self.rebalances.capacity() * size_of::<Rebalance>()
            + causes.map(|cause| size_of::<RebalanceCause>() + texts(cause)).sum::<usize>();
        self.size_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::rebalances::other_cause;

    fn rebalance(log: &mut RebalanceLog, group_id: &str, epoch: i32) {
        log.now.wall_ms += 1;
        log.record(group_id, vec![other_cause(&"x".repeat(10_000))], None);
        log.complete(group_id, epoch, 1);
    }

    fn epochs(log: &RebalanceLog, group_id: &str) -> Vec<i32> {
        log.list(group_id, Instant(0)).rebalances.iter().filter_map(|it| Some(it.outcome?.epoch)).collect()
    }

    #[test]
    fn a_group_keeps_its_newest_rebalances_and_the_first_causes_of_each() {
        let mut log = RebalanceLog::new(&Image::default());
        (1..=150).for_each(|epoch| rebalance(&mut log, "g", epoch));
        assert_eq!(epochs(&log, "g"), (51..=150).rev().collect::<Vec<_>>());
        log.record("g", (0..20).map(|number| other_cause(&number.to_string())).collect(), None);
        let current = &log.list("g", Instant(0)).rebalances[0];
        assert_eq!((current.causes.len(), current.causes_omitted), (16, 4));
        log.remove("g");
        assert_eq!(log.size_bytes(), 0);
    }

    #[test]
    fn an_unstable_group_does_not_displace_the_others_and_many_groups_stay_within_the_bound() {
        let mut log = RebalanceLog { size_bytes_max: 10_000, ..RebalanceLog::new(&Image::default()) };
        rebalance(&mut log, "calm", 1);
        (1..=1000).for_each(|epoch| rebalance(&mut log, "unstable", epoch));
        assert_eq!(epochs(&log, "calm"), [1]);
        assert_eq!(epochs(&log, "unstable")[0], 1000);
        for number in 0..1000 {
            rebalance(&mut log, &format!("group {number}"), 1);
            assert!(log.size_bytes() <= 10_000);
        }
        assert_eq!((epochs(&log, "calm"), epochs(&log, "group 999")), (vec![], vec![1]));
    }
}
