//! Measures the lag of groups in each of their partitions, wherever those are led. Each leader gets one query for the
//! bounds of its logs, and one for the timestamps that are not cached.
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator::group::GroupSummary;
use env::collections::ColdSort;
use metadata::{Image, Topic};
use private_api::groups::{GroupLag, PartitionLag, ReadLogBounds, TopicLag};
use record::{BrokerId, TopicId};
use rustc_hash::FxHashMap;

use super::leader_queries::{self, Leaders};
use super::record_times::WaitingRecord;
use super::state::RecordTimes;
use crate::broker::Broker;
use crate::future_combinators::{BoxedFuture, join_all};

/// A group with its offsets, sorted by topic and partition.
pub struct MeasuredGroup {
    /// Its committed offsets have been moved to `offsets`.
    pub summary: GroupSummary,
    pub offsets: Vec<MeasuredOffset>,
}

pub struct MeasuredOffset {
    pub topic: Arc<Topic>,
    pub partition: i32,
    /// The committed offset, or the start offset of a share group. It is `None` if the share coordinator has not told it.
    pub committed: Option<i64>,
    /// How many records after its start offset a share group has finished.
    finished: i64,
    /// The log start offset and the high watermark.
    pub(super) bounds: Option<(i64, i64)>,
    pub lag_ms: Option<u64>,
    /// Whether a scan needs `lag_ms` to tell how far the group is behind.
    pub is_time_required: bool,
}

/// Lets the other tasks of the thread run during a pass over many groups or offsets.
#[derive(Default)]
pub(super) struct Turn {
    entries: usize,
}

impl Turn {
    const ENTRIES_MAX: usize = 512;

    pub async fn spend(&mut self, entries: usize) {
        self.entries += entries;
        if self.entries >= Turn::ENTRIES_MAX {
            self.entries = 0;
            env::yield_now().await;
        }
    }
}

/// Measures groups. Also returns the records that they wait at, which are the timestamps worth keeping in `times`.
pub(super) async fn measure(
    broker: &Broker,
    summaries: Vec<GroupSummary>,
    times: &RecordTimes,
) -> (Vec<MeasuredGroup>, Vec<WaitingRecord>) {
    let mut groups = measure_records(broker, summaries, &mut Leaders::for_query()).await;
    let waiting = find_times(broker, &mut groups, times).await;
    (groups, waiting)
}

/// Measures the lag of groups in records, and leaves their lag in time unknown.
pub(super) async fn measure_records(
    broker: &Broker,
    summaries: Vec<GroupSummary>,
    leaders: &mut Leaders,
) -> Vec<MeasuredGroup> {
    let image = broker.image();
    let (mut groups, mut turn) = (Vec::with_capacity(summaries.len()), Turn::default());
    for summary in summaries {
        turn.spend(1 + count_offsets(&summary)).await;
        groups.push(MeasuredGroup::of(summary, &image));
    }

    let shares = groups.iter_mut().filter(|group| !group.summary.share_partitions.is_empty());
    let reads = shares.map(|group| -> BoxedFuture<'_, ()> { Box::pin(group.read_share_offsets(broker)) });
    leaders.within_timeout(broker, Box::pin(async { drop(join_all(reads.collect()).await) })).await;

    find_bounds(broker, &mut groups, leaders).await;
    groups
}

pub(super) fn count_offsets(summary: &GroupSummary) -> usize {
    summary.committed.len() + summary.share_partitions.values().map(|indexes| indexes.len()).sum::<usize>()
}

async fn find_bounds(broker: &Broker, groups: &mut [MeasuredGroup], leaders: &mut Leaders) {
    let mut by_leader: BTreeMap<BrokerId, BTreeMap<&str, (TopicId, BTreeSet<i32>)>> = BTreeMap::new();
    let mut turn = Turn::default();
    for group in groups.iter() {
        turn.spend(group.offsets.len()).await;
        for offset @ MeasuredOffset { topic, partition, .. } in &group.offsets {
            if let Some(leader) = offset.leader() {
                let topics = by_leader.entry(leader).or_default();
                topics.entry(&topic.name).or_insert_with(|| (topic.id, BTreeSet::new())).1.insert(*partition);
            }
        }
    }
    let reads = by_leader.iter().map(|(&leader, topics)| -> BoxedFuture<'_, _> {
        let topics = topics.iter().map(|(name, (_, indexes))| ((*name).to_owned(), indexes.iter().copied().collect()));
        Box::pin(leader_queries::log_bounds(broker, leaders, leader, ReadLogBounds { topics: topics.collect() }))
    });
    let results = join_all(reads.collect()).await;
    let mut known = FxHashMap::default();
    for ((leader, topics), bounds) in by_leader.iter().zip(results) {
        if bounds.is_empty() {
            leaders.silent.insert(*leader);
        }
        let partitions =
            topics.values().flat_map(|(topic_id, indexes)| indexes.iter().map(|&index| (*topic_id, index)));
        known.extend(partitions.zip(bounds));
    }
    for group in groups {
        turn.spend(group.offsets.len()).await;
        for offset in group.offsets.iter_mut().filter(|offset| offset.committed.is_some()) {
            offset.bounds = known.get(&(offset.topic.id, offset.partition)).copied().flatten();
        }
    }
}

/// Leaders read a limited number of timestamps. So each group's partition with the most lag comes first, then each
/// group's second one, and so on.
async fn find_times(broker: &Broker, groups: &mut [MeasuredGroup], times: &RecordTimes) -> Vec<WaitingRecord> {
    let (mut ranked, mut turn) = (Vec::new(), Turn::default());
    for group in groups {
        turn.spend(group.offsets.len()).await;
        let mut offsets: Vec<&mut MeasuredOffset> = group.offsets.iter_mut().collect();
        offsets.cold_sort_by_key(|offset| Reverse(offset.lag()));
        for (rank, offset) in offsets.into_iter().enumerate() {
            match offset.waiting_record() {
                Some(record) => ranked.push((rank, record, &mut offset.lag_ms)),
                None => offset.lag_ms = offset.bounds.map(|_| 0),
            }
        }
    }
    ranked.cold_sort_by_key(|(rank, ..)| *rank);
    let records: Vec<WaitingRecord> = ranked.iter().map(|(_, record, _)| *record).collect();
    for ((_, _, lag_ms), age_ms) in ranked.into_iter().zip(times.ages_ms(broker, &records).await) {
        *lag_ms = age_ms;
    }
    records
}

impl MeasuredOffset {
    fn new(topic: &Arc<Topic>, partition: i32, committed: Option<i64>) -> MeasuredOffset {
        let topic = topic.clone();
        MeasuredOffset { topic, partition, committed, finished: 0, bounds: None, lag_ms: None, is_time_required: false }
    }

    pub(super) fn leader(&self) -> Option<BrokerId> {
        self.topic.partitions.find(self.partition)?.leader
    }

    /// The lag is clamped to zero, because a client may commit any offset, also one beyond the end of the log.
    pub fn lag(&self) -> Option<u64> {
        let (_, end) = self.bounds?;
        Some(end.saturating_sub(self.committed?.max(0)).saturating_sub(self.finished).max(0) as u64)
    }

    pub(super) fn waiting_record(&self) -> Option<WaitingRecord> {
        let (start, high_watermark) = self.bounds.filter(|_| self.lag() != Some(0))?;
        let (topic, partition, offset) = (self.topic.id, self.partition, self.committed?.max(start));
        (offset < high_watermark).then_some(WaitingRecord { topic, partition, offset, high_watermark })
    }
}

impl MeasuredGroup {
    /// The partitions of a share group are listed before their offsets are read, so that none is missing if that fails.
    fn of(mut summary: GroupSummary, image: &Image) -> MeasuredGroup {
        let committed = std::mem::take(&mut summary.committed).into_iter().filter_map(|committed| {
            let topic = image.topics.by_name(&committed.topic)?;
            Some(MeasuredOffset::new(topic, committed.partition, Some(committed.offset)))
        });
        let mut offsets: Vec<MeasuredOffset> = committed.collect();

        if !summary.share_partitions.is_empty() {
            for (topic_id, indexes) in &summary.share_partitions {
                let Some(topic) = image.topics.by_id(TopicId(topic_id.0)) else { continue };
                offsets.extend(indexes.iter().map(|&index| MeasuredOffset::new(topic, index, None)));
            }
            offsets.cold_sort_by(|left, right| left.topic.name.cmp(&right.topic.name));
        }
        MeasuredGroup { summary, offsets }
    }

    async fn read_share_offsets(&mut self, broker: &Broker) {
        let key_of = |offset: &MeasuredOffset| (protocol::Uuid(offset.topic.id.0), offset.partition);
        let partitions = self.offsets.iter().map(key_of).collect();
        let persister = &broker.share_persister;
        let states = persister.each(&self.summary.group_id, partitions, |share| persister.read_summary(share)).await;

        self.offsets.retain_mut(|offset| {
            let Some(Ok(state)) = states.get(&key_of(offset)) else { return true };
            offset.committed = state.start_offset.map(|start_offset| start_offset.0);
            offset.finished = state.delivery_complete_count.max(0).into();
            // Without a start offset the group has not begun to read the partition.
            offset.committed.is_some()
        });
    }

    pub(super) fn totals(&self, coordinator: BrokerId) -> GroupLag {
        let topics = self.offsets.chunk_by(|left, right| left.topic.id == right.topic.id).map(|offsets| {
            let name: &str = &offsets[0].topic.name;
            let lag = TopicLag::of(name, &mut offsets.iter().map(|offset| (offset.lag(), offset.lag_ms)));
            TopicLag { is_unassigned: self.summary.unsubscribed_topics.contains(name), ..lag }
        });
        let group = GroupLag {
            group: self.summary.group_id.to_string(),
            kind: Some(self.summary.kind),
            state: format!("{:?}", self.summary.state),
            coordinator: coordinator.0,
            members: Some(self.summary.members as u32),
            ..Default::default()
        };
        group.with_topics(topics.collect())
    }

    pub(super) fn partitions(&self) -> Vec<PartitionLag> {
        let row = |offset: &MeasuredOffset| {
            Some(PartitionLag {
                topic: offset.topic.name.to_string(),
                partition: offset.partition,
                committed: offset.committed?,
                bounds: offset.bounds,
                lag: offset.lag(),
                lag_ms: offset.lag_ms,
            })
        };
        self.offsets.iter().filter_map(row).collect()
    }
}
