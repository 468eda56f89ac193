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

use super::leader_queries::{self, within_timeout};
use super::record_times::WaitingRecord;
use super::state::RecordTimes;
use crate::broker::Broker;
use crate::future_combinators::{BoxedFuture, join_all, yield_now};

/// A group with its offsets, sorted by topic and partition.
pub(super) struct MeasuredGroup {
    summary: GroupSummary,
    pub offsets: Vec<MeasuredOffset>,
}

pub(super) struct MeasuredOffset {
    topic: Arc<Topic>,
    partition: i32,
    pub committed: i64,
    /// How many records after its start offset a share group has finished.
    finished: i64,
    /// The log start offset and the high watermark.
    pub bounds: Option<(i64, i64)>,
    lag_ms: Option<u64>,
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
            yield_now().await;
        }
    }
}

/// Measures groups. Also returns the records that they wait at, which are the timestamps worth keeping in `times`.
pub(super) async fn measure(
    broker: &Broker,
    summaries: Vec<GroupSummary>,
    times: &RecordTimes,
) -> (Vec<MeasuredGroup>, Vec<WaitingRecord>) {
    let image = broker.image();
    let (mut groups, mut turn) = (Vec::with_capacity(summaries.len()), Turn::default());
    for mut summary in summaries {
        turn.spend(1 + summary.committed.len()).await;
        let offsets = std::mem::take(&mut summary.committed).into_iter().filter_map(|committed| {
            let topic = image.topics.by_name(&committed.topic)?;
            Some(MeasuredOffset::new(topic, committed.partition, committed.offset, 0))
        });
        groups.push(MeasuredGroup { offsets: offsets.collect(), summary });
    }
    let shares = groups.iter_mut().filter(|group| !group.summary.share_partitions.is_empty());
    let reads = shares.map(|group| -> BoxedFuture<'_, ()> { Box::pin(group.read_share_offsets(broker, &image)) });
    within_timeout(broker, Box::pin(async { drop(join_all(reads.collect()).await) })).await;
    find_bounds(broker, &mut groups).await;
    let waiting = find_times(broker, &mut groups, times).await;
    (groups, waiting)
}

async fn find_bounds(broker: &Broker, groups: &mut [MeasuredGroup]) {
    let mut by_leader: BTreeMap<BrokerId, BTreeMap<&str, (TopicId, BTreeSet<i32>)>> = BTreeMap::new();
    let mut turn = Turn::default();
    for group in groups.iter() {
        turn.spend(group.offsets.len()).await;
        for MeasuredOffset { topic, partition, .. } in &group.offsets {
            if let Some(leader) = topic.partitions.find(*partition).and_then(|partition| partition.leader) {
                let topics = by_leader.entry(leader).or_default();
                topics.entry(&topic.name).or_insert_with(|| (topic.id, BTreeSet::new())).1.insert(*partition);
            }
        }
    }
    let reads = by_leader.iter().map(|(&leader, topics)| -> BoxedFuture<'_, _> {
        let topics = topics.iter().map(|(name, (_, indexes))| ((*name).to_owned(), indexes.iter().copied().collect()));
        Box::pin(leader_queries::log_bounds(broker, leader, ReadLogBounds { topics: topics.collect() }))
    });
    let results = join_all(reads.collect()).await;
    let mut known = FxHashMap::default();
    for (topics, bounds) in by_leader.values().zip(results) {
        let partitions =
            topics.values().flat_map(|(topic_id, indexes)| indexes.iter().map(|&index| (*topic_id, index)));
        known.extend(partitions.zip(bounds));
    }
    for group in groups {
        turn.spend(group.offsets.len()).await;
        for offset in &mut group.offsets {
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
    fn new(topic: &Arc<Topic>, partition: i32, committed: i64, finished: i64) -> MeasuredOffset {
        MeasuredOffset { topic: topic.clone(), partition, committed, finished, bounds: None, lag_ms: None }
    }

    /// The lag is clamped to zero, because a client may commit any offset, also one beyond the end of the log.
    fn lag(&self) -> Option<u64> {
        let (_, end) = self.bounds?;
        Some(end.saturating_sub(self.committed.max(0)).saturating_sub(self.finished).max(0) as u64)
    }

    fn waiting_record(&self) -> Option<WaitingRecord> {
        let (start, high_watermark) = self.bounds.filter(|_| self.lag() != Some(0))?;
        let (topic, partition, offset) = (self.topic.id, self.partition, self.committed.max(start));
        (offset < high_watermark).then_some(WaitingRecord { topic, partition, offset, high_watermark })
    }
}

impl MeasuredGroup {
    async fn read_share_offsets(&mut self, broker: &Broker, image: &Image) {
        let topic_of = |topic_id: &protocol::Uuid| image.topics.by_id(TopicId(topic_id.0));
        let topics = self.summary.share_partitions.iter().filter(|(topic_id, _)| topic_of(topic_id).is_some());
        let partitions =
            topics.flat_map(|(topic_id, indexes)| indexes.iter().map(|&index| (*topic_id, index))).collect();
        let (persister, group_id) = (&broker.share_persister, &self.summary.group_id);
        let states = persister.each(group_id, partitions, |share| persister.read_summary(share)).await;
        self.offsets.extend(states.into_iter().filter_map(|((topic_id, index), state)| {
            let state = state.ok()?;
            let finished = state.delivery_complete_count.max(0).into();
            Some(MeasuredOffset::new(topic_of(&topic_id)?, index, state.start_offset?.0, finished))
        }));
        self.offsets.cold_sort_by(|left, right| left.topic.name.cmp(&right.topic.name));
    }

    pub fn totals(&self, coordinator: BrokerId) -> GroupLag {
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

    pub fn partitions(&self) -> Vec<PartitionLag> {
        let row = |offset: &MeasuredOffset| PartitionLag {
            topic: offset.topic.name.to_string(),
            partition: offset.partition,
            committed: offset.committed,
            bounds: offset.bounds,
            lag: offset.lag(),
            lag_ms: offset.lag_ms,
        };
        self.offsets.iter().map(row).collect()
    }
}
