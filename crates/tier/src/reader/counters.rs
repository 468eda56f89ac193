//! Counts remote reads for the metrics, for the node and for each topic. No read of local records comes here.
use std::collections::BTreeMap;

use env::counters::{Counter, Histogram};
use env::sync::Mutex;
use record::TopicId;

/// Totals since the node started.
#[derive(Default)]
pub struct ReaderCounters {
    pub downloaded_bytes: Counter,
    /// How long the download of each chunk took, for Kafka's `RemoteLogReaderFetchRateAndTimeMs`.
    pub download_times: Histogram,
    /// The counts of all topics, with those that have gone, and the counts of each.
    counts: Mutex<(ReadCounts, BTreeMap<TopicId, ReadCounts>)>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct ReadCounts {
    /// The reads that have returned records, for Kafka's `RemoteFetchRequestsPerSec`.
    pub fetch_requests: u64,
    /// The size of those records, for `RemoteFetchBytesPerSec`.
    pub fetch_bytes: u64,
    /// The lookups and downloads that have failed, for `RemoteFetchErrorsPerSec`.
    pub fetch_errors: u64,
    /// How often a follower has asked for the state at which it can begin, for `BuildRemoteLogAuxStateRequestsPerSec`.
    pub start_requests: u64,
    /// How often it has not got or could not install that state, for `BuildRemoteLogAuxStateErrorsPerSec`.
    pub start_errors: u64,
}

impl ReaderCounters {
    pub fn count(&self, topic: TopicId, add: &dyn Fn(&mut ReadCounts)) {
        let (total, topics) = &mut *self.counts.lock();
        add(total);
        add(topics.entry(topic).or_default());
    }

    pub fn total(&self) -> ReadCounts {
        self.counts.lock().0
    }

    pub fn of_topic(&self, topic: TopicId) -> ReadCounts {
        self.counts.lock().1.get(&topic).copied().unwrap_or_default()
    }

    /// Forgets the topics that have been deleted, which bounds the memory.
    pub fn retain_topics(&self, exists: &dyn Fn(TopicId) -> bool) {
        self.counts.lock().1.retain(|topic, _| exists(*topic));
    }
}
