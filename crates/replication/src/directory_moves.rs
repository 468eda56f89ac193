//! The moves between a broker's log directories, which run one at a time and share a throttle. `future_replica` copies
//! the logs.
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::sync::Mutex;
use env::{Clock, Instant};
use metadata::Image;
use record::BrokerId;
use tokio::sync::Notify;

use crate::Partition;
use crate::throttle::{QuotaWindows, Throttle};

const RATE_KEY: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// A move that waits for the throttle notices within this time that it was cancelled.
const WAIT_MAX: Duration = Duration::from_millis(250);
/// A throttled move that has fallen further behind its partition during this time is warned about.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);

/// The queue of partitions that wait to be copied to another log directory, in request order.
pub struct Moves {
    waiting: Mutex<VecDeque<Weak<Partition>>>,
    wake: Notify,
    throttle: Throttle,
    /// Why the move in progress cannot end.
    problem: Mutex<Option<String>>,
}

impl Default for Moves {
    fn default() -> Self {
        let throttle = Throttle::new(QuotaWindows::default());
        Self { waiting: Mutex::default(), wake: Notify::new(), throttle, problem: Mutex::default() }
    }
}

impl Moves {
    /// Applies the throttle that the metadata has for this broker, also to the move in progress.
    pub(crate) fn configure(&self, image: &Image, node: BrokerId, now: Instant) {
        let rate = image.configs.dynamic_broker_value(node, RATE_KEY).and_then(|rate| rate.trim().parse().ok());
        self.throttle.set_rate(rate, now);
    }

    /// Says that the throttle is below the write rate of the partition that is being moved, if it is.
    pub(crate) fn notice(&self) -> Option<String> {
        self.problem.lock().clone()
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
    problem: &'a Mutex<Option<String>>,
    /// The rate, the number of records that were left to copy, and the time, as of the last check of the progress.
    checked: Option<(Option<u64>, i64, Instant)>,
}

impl<'a> MovePace<'a> {
    pub fn new(moves: &'a Moves) -> Self {
        Self { throttle: &moves.throttle, problem: &moves.problem, checked: None }
    }

    /// Returns whether the move, which is `lag` records behind, may copy now. If not, it has waited a while. The last
    /// records never wait, since producers are paused meanwhile.
    pub async fn admits(&mut self, partition: &Partition, lag: i64, clock: &dyn Clock) -> bool {
        let now = clock.now();
        self.check_progress(partition, lag, now);
        let ready_at = self.throttle.ready_at(now);
        if ready_at <= now || partition.is_paused() {
            return true;
        }
        clock.sleep_until(ready_at.min(now + WAIT_MAX)).await;
        false
    }

    fn check_progress(&mut self, partition: &Partition, lag: i64, now: Instant) {
        let rate = self.throttle.rate();
        let before = self.checked.filter(|(rate_then, ..)| *rate_then == rate);
        if before.is_some_and(|(.., at)| now.since(at) < PROGRESS_INTERVAL) {
            return;
        }
        self.checked = Some((rate, lag, now));
        let problem = rate.filter(|_| before.is_some_and(|(_, lag_then, _)| lag > lag_then)).map(|rate| {
            format!(
                "the move of {} to another log directory cannot end, and later moves wait for it: the partition is \
                 written faster than it is copied, and {RATE_KEY} is {rate}; raise or remove the throttle",
                partition.name()
            )
        });
        let known = std::mem::replace(&mut *self.problem.lock(), problem.clone());
        if let (None, Some(problem)) = (known, problem) {
            tracing::warn!("{problem}");
        }
    }
}

impl Drop for MovePace<'_> {
    fn drop(&mut self) {
        *self.problem.lock() = None;
    }
}
