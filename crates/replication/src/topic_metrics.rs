//! Per-topic byte, message and request counters, like Kafka's `BrokerTopicMetrics`. A topic's counters are removed with
//! the topic, but the totals never decrease.
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use env::counters::Counter;
use env::sync::Mutex;

/// The counters of one topic, shared by its partitions.
#[derive(Debug, Default)]
pub struct Traffic {
    pub messages_in: Counter,
    pub bytes_in: Counter,
    /// Bytes sent to consumers.
    pub bytes_out: Counter,
    /// Bytes fetched from leaders.
    pub replication_bytes_in: Counter,
    /// Bytes sent to followers.
    pub replication_bytes_out: Counter,
    /// The part of the replication bytes that is for replicas which a reassignment adds.
    pub reassignment_bytes_in: Counter,
    pub reassignment_bytes_out: Counter,
    /// Counted by partition: a Produce to two partitions of a topic counts twice, as in Kafka.
    pub produce_requests: Counter,
    pub fetch_requests: Counter,
    /// Counts only unexpected failures, not routine errors such as a leader change.
    pub failed_produce_requests: Counter,
    pub failed_fetch_requests: Counter,
}

/// The values of [`Traffic`] at one moment.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct TrafficSums {
    pub messages_in: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub replication_bytes_in: u64,
    pub replication_bytes_out: u64,
    pub reassignment_bytes_in: u64,
    pub reassignment_bytes_out: u64,
    pub produce_requests: u64,
    pub fetch_requests: u64,
    pub failed_produce_requests: u64,
    pub failed_fetch_requests: u64,
}

impl Traffic {
    pub fn sums(&self) -> TrafficSums {
        TrafficSums {
            messages_in: self.messages_in.value(),
            bytes_in: self.bytes_in.value(),
            bytes_out: self.bytes_out.value(),
            replication_bytes_in: self.replication_bytes_in.value(),
            replication_bytes_out: self.replication_bytes_out.value(),
            reassignment_bytes_in: self.reassignment_bytes_in.value(),
            reassignment_bytes_out: self.reassignment_bytes_out.value(),
            produce_requests: self.produce_requests.value(),
            fetch_requests: self.fetch_requests.value(),
            failed_produce_requests: self.failed_produce_requests.value(),
            failed_fetch_requests: self.failed_fetch_requests.value(),
        }
    }
}

impl TrafficSums {
    fn add(&mut self, other: TrafficSums) {
        self.messages_in += other.messages_in;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.replication_bytes_in += other.replication_bytes_in;
        self.replication_bytes_out += other.replication_bytes_out;
        self.reassignment_bytes_in += other.reassignment_bytes_in;
        self.reassignment_bytes_out += other.reassignment_bytes_out;
        self.produce_requests += other.produce_requests;
        self.fetch_requests += other.fetch_requests;
        self.failed_produce_requests += other.failed_produce_requests;
        self.failed_fetch_requests += other.failed_fetch_requests;
    }
}

/// The traffic counters of all topics on this broker.
#[derive(Debug, Default)]
pub struct TrafficByTopic(Mutex<ByTopic>);

#[derive(Debug, Default)]
struct ByTopic {
    topics: BTreeMap<Arc<str>, Arc<Traffic>>,
    /// The final counts of removed topics, which stay in the totals.
    gone: TrafficSums,
}

impl TrafficByTopic {
    pub(crate) fn of(&self, topic: &Arc<str>) -> Arc<Traffic> {
        self.0.lock().topics.entry(topic.clone()).or_default().clone()
    }

    pub(crate) fn forget(&self, topic: &str) {
        let mut state = self.0.lock();
        if let Some(traffic) = state.topics.remove(topic) {
            state.gone.add(traffic.sums());
        }
    }

    /// Returns the number of topics, and the totals including removed topics.
    pub fn totals(&self) -> (usize, TrafficSums) {
        let state = self.0.lock();
        let mut all = state.gone;
        state.topics.values().for_each(|traffic| all.add(traffic.sums()));
        (state.topics.len(), all)
    }

    /// Returns the counters of up to `max` topics whose names follow `after`, sorted by name.
    pub fn page(&self, after: &str, max: usize) -> Vec<(Arc<str>, TrafficSums)> {
        let state = self.0.lock();
        let topics = state.topics.range::<str, _>((Excluded(after), Unbounded));
        topics.take(max).map(|(name, traffic)| (name.clone(), traffic.sums())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_topics_together_never_go_back() {
        let traffic = TrafficByTopic::default();
        let (one, two): (Arc<str>, Arc<str>) = ("one".into(), "two".into());
        traffic.of(&one).bytes_in.add(5);
        traffic.of(&two).bytes_in.add(7);
        assert_eq!(traffic.totals().1.bytes_in, 12);
        assert_eq!((&*traffic.page("", 1)[0].0, &*traffic.page("one", 1)[0].0), ("one", "two"));
        traffic.forget("one");
        let (topics, all) = traffic.totals();
        assert_eq!((topics, all.bytes_in), (1, 12));
        traffic.of(&one).bytes_in.add(1);
        let (topics, all) = (traffic.page("", 9), traffic.totals().1);
        assert_eq!(
            topics.iter().map(|(name, sums)| (&**name, sums.bytes_in)).collect::<Vec<_>>(),
            [("one", 1), ("two", 7)]
        );
        assert_eq!(all.bytes_in, 13);
    }
}
