//! The moves between a broker's log directories, which run one at a time and share a throttle. `future_replica` copies
//! the logs.
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::{Clock, Instant};
use metadata::Image;
use parking_lot::Mutex;
use record::BrokerId;
use tokio::sync::Notify;

use crate::Partition;
use crate::throttle::{QuotaWindows, Throttle};

const RATE_KEY: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// A move that waits for the throttle notices within this time that it was cancelled.
const WAIT_MAX: Duration = Duration::from_millis(250);
/// A throttled move that has not gained on its partition for this long is warned about.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);

/// The queue of partitions that wait to be copied to another log directory, in request order.
pub struct Moves {
    waiting: Mutex<VecDeque<Weak<Partition>>>,
    wake: Notify,
    throttle: Throttle,
}

impl Default for Moves {
    fn default() -> Self {
        Self { waiting: Mutex::default(), wake: Notify::new(), throttle: Throttle::new(QuotaWindows::default()) }
    }
}

impl Moves {
    /// Applies the throttle that the metadata has for this broker, also to the move in progress.
    pub(crate) fn configure(&self, image: &Image, node: BrokerId, now: Instant) {
        let rate = image.configs.dynamic_broker_value(node, RATE_KEY).and_then(|rate| rate.trim().parse().ok());
        self.throttle.set_rate(rate, now);
    }

    pub(crate) fn push(&self, partition: &Arc<Partition>) {
        let mut waiting = self.waiting.lock();
        // A partition is queued only once, however often its destination changes.
        if !waiting.iter().any(|other| other.as_ptr() == Arc::as_ptr(partition)) {
            waiting.push_back(Arc::downgrade(partition));
        }
        drop(waiting);
        self.wake.notify_one();
    }

    pub async fn next(&self) -> Arc<Partition> {
        loop {
            if let Some(partition) = self.waiting.lock().pop_front() {
                match partition.upgrade() {
                    Some(partition) => return partition,
                    None => continue,
                }
            }
            self.wake.notified().await;
        }
    }
}

/// The throttle as one move sees it.
pub(crate) struct MovePace<'a> {
    pub throttle: &'a Throttle,
    /// The smallest number of records that were left to copy, and when the move got there.
    best: Option<(i64, Instant)>,
    has_warned: bool,
}

impl<'a> MovePace<'a> {
    pub fn new(moves: &'a Moves) -> Self {
        Self { throttle: &moves.throttle, best: None, has_warned: false }
    }

    /// Returns whether the move, which is `lag` records behind, may copy now. If not, it has waited a while. The last
    /// records never wait, since producers are paused meanwhile.
    pub async fn admits(&mut self, partition: &Partition, lag: i64, clock: &dyn Clock) -> bool {
        let now = clock.now();
        let ready_at = self.throttle.ready_at(now);
        if ready_at <= now || partition.is_paused() {
            return true;
        }
        match self.best.filter(|(least, _)| *least <= lag) {
            None => self.best = Some((lag, now)),
            Some((least, since)) if lag > least && now.since(since) >= PROGRESS_INTERVAL && !self.has_warned => {
                self.has_warned = true;
                tracing::warn!(
                    partition = %partition.name(), lag, bytes_per_second = self.throttle.rate(),
                    "the move to another log directory cannot end, and later moves wait for it: the partition is written \
                     faster than {RATE_KEY} lets it be copied. Raise or delete that config"
                );
            }
            Some(_) => {}
        }
        clock.sleep_until(ready_at.min(now + WAIT_MAX)).await;
        false
    }
}
