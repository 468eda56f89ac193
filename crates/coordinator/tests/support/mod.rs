//! A test fixture: a group coordinator shard on an in-memory `__consumer_offsets` partition, with a manual clock.

pub mod consumer;
pub mod formatting;
pub mod offsets_reference_model;
pub mod rng;
pub mod share;
pub mod share_coordinator;
pub mod streams;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use coordinator::group::ShareGroupResponse;
use coordinator::runtime::{AppendError, Now, PartitionWriter};
use coordinator::{Caller, GroupConfig, GroupRecord, GroupRequest, GroupResponse, GroupShard, Responses};
use env::{Instant, Rng};
use metadata::Image;
pub use offsets_reference_model::LogEntry;
use record::Offset;

/// Wall time at the start of a test, in milliseconds.
pub const START_MS: i64 = 1_000_000;

#[derive(Default)]
pub struct MemoryLog {
    pub records: Vec<LogEntry>,
    pub refuse_next: Option<AppendError>,
    /// The records appended since the test last drained this list.
    pub appended: Vec<GroupRecord>,
    pub batches: usize,
}

impl MemoryLog {
    pub fn end(&self) -> Offset {
        Offset(self.records.len() as i64)
    }
}

impl PartitionWriter<GroupRecord> for MemoryLog {
    fn append(&mut self, records: &[GroupRecord], _atomic: bool) -> Result<Offset, AppendError> {
        assert!(!records.is_empty(), "a batch of nothing");
        assert!(fit_in_one_batch(records), "one step writes for one producer, or for none: {records:?}");
        if let Some(error) = self.refuse_next.take() {
            return Err(error);
        }
        self.records.extend(records.iter().map(LogEntry::of));
        self.appended.extend_from_slice(records);
        self.batches += 1;
        Ok(self.end())
    }
}

fn fit_in_one_batch(records: &[GroupRecord]) -> bool {
    let producer = |record: &GroupRecord| match record {
        GroupRecord::TransactionalOffsetCommit { producer, .. } => Some(*producer),
        _ => None,
    };
    let has_end = records.iter().any(|record| matches!(record, GroupRecord::TransactionEnd { .. }));
    records.iter().all(|record| producer(record) == producer(&records[0])) && (!has_end || records.len() == 1)
}

/// A fake random generator that makes member ids predictable: the n-th UUID ends in n.
#[derive(Default)]
pub struct CountingRng(AtomicU64);

impl Rng for CountingRng {
    fn fill(&self, bytes: &mut [u8]) {
        let n = self.0.fetch_add(1, Ordering::Relaxed) + 1;
        bytes.fill(0);
        let tail = bytes.len() - 8;
        bytes[tail..].copy_from_slice(&n.to_be_bytes());
    }
}

pub struct TestShard {
    pub config: GroupConfig,
    pub log: MemoryLog,
    pub shard: GroupShard<String>,
    pub now: Now,
    /// Whether the high watermark is frozen until `release` is called.
    pub held: bool,
    pub high_watermark: Offset,
    pub image: Arc<Image>,
    rng: Arc<CountingRng>,
}

impl TestShard {
    pub fn new(config: GroupConfig) -> TestShard {
        let rng = Arc::new(CountingRng::default());
        let shard = GroupShard::new(Arc::new(config.clone()), rng.clone(), Arc::default());
        let now = Now { at: Instant(1_000_000_000), wall_ms: START_MS, expiry_ms: START_MS };
        let (log, high_watermark) = (MemoryLog::default(), Offset(0));
        let mut world = TestShard { config, log, shard, now, held: false, high_watermark, image: Arc::default(), rng };
        assert!(world.load().is_empty());
        world
    }

    /// Simulates a broker restart: a new shard loads the log.
    pub fn restart(&mut self) -> Responses<String> {
        self.shard = GroupShard::new(Arc::new(self.config.clone()), self.rng.clone(), self.image.clone());
        self.load()
    }

    pub fn load(&mut self) -> Responses<String> {
        for (offset, written) in self.log.records.iter().enumerate() {
            let offset = Offset(offset as i64);
            let replayed = match written {
                LogEntry::Plain { key, value } => self.shard.replay(offset, Some(key), value.as_deref()),
                LogEntry::InTransaction { producer_id, key, value } => {
                    self.shard.replay_in_transaction(offset, *producer_id, Some(key), value.as_deref())
                }
                LogEntry::End { producer_id, committed } => {
                    self.shard.replay_end(*producer_id, *committed);
                    Ok(())
                }
            };
            replayed.expect("our own records can be read");
        }
        self.high_watermark = self.log.end();
        let end = self.log.end();
        self.shard.loaded(&mut self.log, end, end, self.now)
    }

    pub fn request(&mut self, caller: &Caller, request: GroupRequest, handle: &str) -> Responses<String> {
        let mut answers = self.shard.request(&mut self.log, caller, request, handle.to_owned(), self.now);
        answers.extend(self.commit());
        answers
    }

    /// Replaces the topics in the cluster metadata.
    pub fn set_topics(&mut self, topics: &[(&str, i32)]) {
        self.set_image(consumer::image(topics));
    }

    pub fn set_image(&mut self, image: Arc<Image>) {
        let before = std::mem::replace(&mut self.image, image);
        let delta = metadata::Delta::between(&before, &self.image);
        self.shard.topics_changed(&coordinator::group::topic_changes(&before, &self.image, &delta));
        self.shard.cluster_changed(&self.image);
    }

    /// Resolves the pending subscription regexes, as the server does.
    pub fn match_patterns(&mut self) -> Responses<String> {
        let mut answers = Vec::new();
        for group in self.shard.take_unresolved_patterns() {
            let names = |pattern: &str| {
                let topics = group.image.topics.iter().filter(|topic| metadata::matches_whole(pattern, &topic.name));
                topics.map(|topic| topic.name.to_string()).collect()
            };
            let matched = group.patterns.iter().map(|pattern| (pattern.clone(), names(pattern))).collect();
            answers.extend(self.shard.patterns_resolved(&mut self.log, &group.group_id, &matched, self.now));
        }
        answers
    }

    pub fn release(&mut self) -> Responses<String> {
        self.held = false;
        self.commit()
    }

    /// Advances the high watermark to the log end offset, unless it is frozen.
    pub fn commit(&mut self) -> Responses<String> {
        if self.held {
            return Vec::new();
        }
        self.high_watermark = self.log.end();
        self.shard.committed(self.high_watermark)
    }

    /// Advances the clock, firing each timer at its deadline.
    pub fn advance(&mut self, span: Duration) -> Responses<String> {
        let until = self.now.at + span;
        let mut answers = Vec::new();
        while let Some(deadline) = self.shard.next_deadline().filter(|deadline| *deadline <= until) {
            self.pass(deadline.max(self.now.at));
            answers.extend(self.shard.tick(&mut self.log, self.now));
            answers.extend(self.commit());
        }
        self.pass(until);
        answers
    }

    fn pass(&mut self, at: Instant) {
        self.now.wall_ms += at.since(self.now.at).as_millis() as i64;
        self.now.expiry_ms = self.now.wall_ms;
        self.now.at = at;
    }
}

pub fn caller(version: i16) -> Caller {
    Caller { version, client_id: "c".to_owned(), host: "/127.0.0.1".to_owned(), ..Caller::default() }
}

/// The top-level error code of a response, or else that of its first group or the highest of its partitions.
pub fn error_code(answer: &GroupResponse) -> i16 {
    match answer {
        GroupResponse::ConsumerGroupDescribe(groups) => groups.first().map_or(0, |group| group.error_code),
        GroupResponse::ConsumerGroupHeartbeat(heartbeat) => heartbeat.error_code,
        GroupResponse::DeleteGroups(groups) => groups.first().map_or(0, |group| group.error_code),
        GroupResponse::DescribeGroups(groups) => groups.first().map_or(0, |group| group.error_code),
        GroupResponse::EndTransaction(error) => error.code(),
        GroupResponse::Heartbeat(heartbeat) => heartbeat.error_code,
        GroupResponse::JoinGroup(join) => join.error_code,
        GroupResponse::LeaveGroup(leave) => leave.error_code,
        GroupResponse::ListGroups(list) => list.error_code,
        GroupResponse::OffsetCommit(commit) => commit
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|partition| partition.error_code)
            .max()
            .unwrap_or(0),
        GroupResponse::OffsetDelete(delete) => delete.error_code,
        GroupResponse::OffsetFetch(fetch) => fetch.error_code,
        GroupResponse::ShareGroup(ShareGroupResponse::Refused(error)) => error.code(),
        GroupResponse::ShareGroup(_) => 0,
        GroupResponse::ShareGroupDescribe(groups) => groups.first().map_or(0, |group| group.error_code),
        GroupResponse::ShareGroupHeartbeat(heartbeat) => heartbeat.error_code,
        GroupResponse::StreamsGroupDescribe(groups) => groups.first().map_or(0, |group| group.error_code),
        GroupResponse::StreamsGroupHeartbeat(heartbeat) => heartbeat.response.error_code,
        GroupResponse::SyncGroup(sync) => sync.error_code,
        GroupResponse::TxnOffsetCommit(commit) => {
            let partitions = commit.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.map(|partition| partition.error_code).max().unwrap_or(0)
        }
    }
}
