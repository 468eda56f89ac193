//! Bounds what catch-up adds to the write buffers and the group commits of a log directory, which it shares with
//! producers: one read at a time, however many leaders the broker catches up with.
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::sync::Mutex;
use record::{Offset, TopicId};

use super::Fetcher;
use crate::Partition;

/// The appends of catch-up that may not be durable yet, by the id of their log directory.
#[derive(Default)]
pub(super) struct CatchUpWrites(Mutex<BTreeMap<TopicId, Vec<Write>>>);

struct Write {
    partition: Weak<Partition>,
    end: Offset,
    size_bytes: usize,
}

/// Catch-up waits at most this long for the write buffers to drain, since producers may keep them half full for ever.
const DRAIN_WAIT_MAX: Duration = Duration::from_millis(100);

impl CatchUpWrites {
    /// Waits until `bytes` can be appended without having more than `bytes_max` of catch-up in one group commit.
    /// Returns false if the log directory is too slow for that.
    pub async fn admits(&self, fetcher: &Fetcher, partition: &Partition, bytes: usize, bytes_max: usize) -> bool {
        let clock = &*fetcher.common.env.clock;
        let (directory, deadline) = (partition.directory(), clock.now() + DRAIN_WAIT_MAX);
        loop {
            let mut drained = pin!(directory.capacity_changed().notified());
            drained.as_mut().enable();
            if directory.memory_in_use() <= directory.memory_bytes_max() / 2 {
                break;
            }
            tokio::select! { biased;
                () = clock.sleep_until(deadline) => break,
                () = drained => {}
            }
        }
        loop {
            let (pending, pending_bytes) = self.pending(directory.id());
            if pending.is_empty() || pending_bytes + bytes <= bytes_max {
                return true;
            }
            if !fetcher.await_syncs(&pending).await {
                return false;
            }
        }
    }

    pub fn appended(&self, partition: &Arc<Partition>, end: Offset, size_bytes: usize) {
        let write = Write { partition: Arc::downgrade(partition), end, size_bytes };
        self.0.lock().entry(partition.directory().id()).or_default().push(write);
    }

    /// Forgets the appends that are durable, and returns the others with their total size.
    fn pending(&self, directory: TopicId) -> (Vec<(Arc<Partition>, Offset)>, usize) {
        let (mut pending, mut size_bytes) = (Vec::new(), 0);
        self.0.lock().entry(directory).or_default().retain(|write| {
            let Some(partition) = write.partition.upgrade().filter(|it| it.awaits_sync(write.end)) else {
                return false;
            };
            pending.push((partition, write.end));
            size_bytes += write.size_bytes;
            true
        });
        (pending, size_bytes)
    }
}
