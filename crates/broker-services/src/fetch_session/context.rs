//! One Fetch request's access to the partitions of its session. A later request of the same session supersedes it.
use std::sync::Arc;

use env::sync::Mutex;
use env::{Clock, Instant};
use protocol::ErrorCode;
use replication::Partition;

use super::messages::{FetchedPartition, PartitionKey, PartitionOffsets, ReadyPartition, Viewpoint};
use super::partitions::SessionPartitions;

pub struct FetchContext {
    pub(super) kind: FetchKind,
    pub(super) partitions: Arc<Mutex<SessionPartitions>>,
    /// The number of this request among those of the session.
    pub(super) turn: u64,
}

#[derive(Clone, Copy)]
pub(super) enum FetchKind {
    Sessionless,
    Full { uses_topic_ids: bool, is_follower: bool },
    Incremental { session_id: i32, epoch: i32 },
}

impl FetchContext {
    /// Whether the response leaves out the partitions that have not changed.
    pub fn is_incremental(&self) -> bool {
        matches!(self.kind, FetchKind::Incremental { .. })
    }

    /// The number of partitions that the client fetches, whether they are read or not.
    pub fn partitions_count(&self) -> usize {
        self.partitions.lock().len()
    }

    /// Returns the partitions that are named or are not idle, in the order of their places. `find` authorizes a
    /// partition and returns its replica; it gets and may set the name that the topic had when it was first found.
    /// For the idle partitions of a follower, this call counts as a Fetch at the time `now`.
    pub fn ready<T: From<ReadyPartition>>(
        &self,
        viewpoint: Viewpoint,
        now: Instant,
        mut find: impl FnMut(&PartitionKey, &mut Option<Arc<str>>) -> Result<Arc<Partition>, ErrorCode>,
    ) -> Vec<T> {
        let mut partitions = self.partitions.lock();
        if partitions.turn != self.turn {
            return Vec::new();
        }
        partitions.ready(viewpoint, now, |key, topic| {
            if !self.is_incremental() {
                *topic = None; // Only a session remembers the name of a deleted topic.
            }
            find(key, topic)
        })
    }

    /// Waits for news that may end the request, or until the deadline.
    pub async fn until_news(&self, clock: &dyn Clock, deadline: Instant) {
        let news = self.partitions.lock().news.clone();
        news.until_urgent(clock, deadline).await;
    }

    /// Calls `each` with the place of every partition that has had news, and with the partition too if this request
    /// does not have it yet. Returns false if this request was superseded.
    pub fn take_news(&self, each: impl FnMut(u64, Option<ReadyPartition>)) -> bool {
        let mut partitions = self.partitions.lock();
        let is_current = partitions.turn == self.turn;
        if is_current {
            partitions.take_news(each);
        } else {
            partitions.news.wake(); // This request may have got the wake-up that was meant for its successor.
        }
        is_current
    }

    /// For a response that is not incremental, calls `each` with every partition in the order of the request: its
    /// slot, its key, and its offsets when it was last read.
    pub fn each_partition(&self, each: impl FnMut(u32, &PartitionKey, PartitionOffsets)) {
        self.partitions.lock().each_listed(each);
    }

    pub(super) fn settle<'a>(&self, answers: impl Iterator<Item = FetchedPartition<'a>>, now: Instant) {
        let mut partitions = self.partitions.lock();
        if partitions.turn == self.turn {
            partitions.settle(answers, self.is_incremental(), now);
        }
    }
}
