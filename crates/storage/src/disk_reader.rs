//! The disk reader thread, for reads that may block: data that is not in the page cache, and timestamp lookups. Jobs
//! run in order, and the callers bound their number. After the thread has stopped, new jobs fail.
//!
//! Reads are throttled while the journal is busy, since a consumer of old records would otherwise saturate the disk and
//! delay producers.
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::sync::Mutex;
use env::{Env, Instant, Next, Worker};
use tokio::sync::oneshot;

use crate::coverage_counters::RareState;
use crate::log_dir_shared_state::{LogDirContext, Ticket};

thread_local! {
    /// The progress counter of the disk reader whose job this thread is running.
    static PROGRESS: RefCell<Option<Arc<AtomicU64>>> = const { RefCell::new(None) };
    /// How long other threads have had the core during that job. This time does not count as the disk's.
    static YIELDED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Notes that a blocking read has returned, which tells a long job from one that hangs. Other threads count nothing.
pub(crate) fn note_progress() {
    PROGRESS.with_borrow(|progress| {
        if let Some(progress) = progress {
            progress.fetch_add(1, Ordering::Relaxed);
        }
    });
}

/// Lets threads that wait for this core run. The kernel would let a long read use up its time slice first.
pub(crate) fn yield_core(env: &Env) {
    let began = env.clock.now();
    env.spawn.yield_core();
    YIELDED.set(YIELDED.get() + (env.clock.now() - began));
}

#[derive(Default)]
pub(crate) struct ReadJobs {
    queue: Mutex<ReadQueue>,
    progress: Arc<AtomicU64>,
}

#[derive(Default)]
struct ReadQueue {
    jobs: VecDeque<Job>,
    has_stopped: bool,
    /// When the running job began.
    busy_since: Option<Instant>,
}

impl ReadJobs {
    pub fn busy_since(&self) -> Option<Instant> {
        self.queue.lock().busy_since
    }

    /// How many jobs, and reads within them, have returned.
    pub fn progress(&self) -> u64 {
        self.progress.load(Ordering::Relaxed)
    }
}

type Job = Box<dyn FnOnce() + Send>;

impl LogDirContext {
    /// Runs `read` on the disk reader thread.
    pub fn read_later<T: Send + 'static>(&self, read: impl FnOnce() -> T + Send + 'static) -> Ticket<T> {
        let (sender, ticket) = oneshot::channel();
        let job = move || {
            // The caller may have stopped waiting.
            let _ = sender.send(read());
        };
        {
            let mut queue = self.readers.queue.lock();
            if queue.has_stopped {
                self.settings.reached(RareState::ReadOfOffline);
                return ticket; // Dropping `job` closes its result channel, which tells the caller that the read failed.
            }
            queue.jobs.push_back(Box::new(job));
        }
        self.wake_reader();
        ticket
    }
}

pub(crate) struct Reader {
    shared: Arc<LogDirContext>,
    throttle: ReadThrottle,
    paused_until: Instant,
}

impl Reader {
    pub fn new(shared: Arc<LogDirContext>) -> Self {
        let now = shared.env.clock.now();
        Self { shared, throttle: ReadThrottle { seen_at: now, committing: Duration::ZERO }, paused_until: now }
    }
}

impl Worker for Reader {
    fn step(&mut self) -> Next {
        let began = self.shared.env.clock.now();
        let job = {
            let mut queue = self.shared.readers.queue.lock();
            let is_paused = began < self.paused_until && !self.shared.has_stopped();
            queue.busy_since = (!is_paused && !queue.jobs.is_empty()).then_some(began);
            if is_paused {
                return Next::At(self.paused_until);
            }
            queue.has_stopped = queue.jobs.is_empty() && self.shared.has_stopped();
            match queue.jobs.pop_front() {
                Some(job) => job,
                None if queue.has_stopped => return Next::Stop,
                None => return Next::Idle,
            }
        };
        let disk = &*self.shared.env.disk;
        let read_before = disk.bytes_read();
        PROGRESS.set(Some(self.shared.readers.progress.clone()));
        YIELDED.set(Duration::ZERO);
        job();
        note_progress();
        PROGRESS.set(None);
        let ended = self.shared.env.clock.now();
        let committing = self.shared.counters.commit_times.sum();
        let took = (ended - began).saturating_sub(YIELDED.get());
        let on_disk = time_on_disk(took, disk.bytes_read().saturating_sub(read_before));
        self.paused_until = ended + self.throttle.pause(ended, committing, on_disk);
        Next::Again
    }
}

/// Throttles reads by the fraction of time since the last read that journal commits kept the disk busy.
struct ReadThrottle {
    seen_at: Instant,
    /// The total time spent in journal commits up to `seen_at`.
    committing: Duration,
}

/// Under continuous journal commits, the reader pauses this many times as long as its last read took.
const PAUSE_FACTOR: f64 = 4.0;
/// The assumed disk throughput. A faster read has started kernel read-ahead that it did not wait for.
const READ_BYTES_PER_SECOND: f64 = (500 << 20) as f64;
/// A read that takes longer is assumed to have hit the disk, even if the OS reports no bytes read.
const CACHED_MAX: Duration = Duration::from_millis(5);
/// The longest pause between reads.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Estimates how long a read used the disk. On file systems such as overlayfs, cached reads reach this thread too.
fn time_on_disk(took: Duration, bytes_read: u64) -> Duration {
    match bytes_read {
        0 if took < CACHED_MAX => Duration::ZERO,
        bytes => took.max(Duration::from_secs_f64(bytes as f64 / READ_BYTES_PER_SECOND)),
    }
}

impl ReadThrottle {
    /// Returns how long to pause after a read that used the disk for `took`.
    fn pause(&mut self, now: Instant, committing: Duration, took: Duration) -> Duration {
        let passed = (now - self.seen_at).max(took).max(Duration::from_nanos(1));
        let share = committing.saturating_sub(self.committing).div_duration_f64(passed).min(1.0);
        *self = Self { seen_at: now, committing };
        took.mul_f64(PAUSE_FACTOR * share).min(PAUSE_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn reads_are_throttled_as_far_as_commits_use_the_disk() {
        let start = Instant::default();
        let mut throttle = ReadThrottle { seen_at: start, committing: Duration::ZERO };
        assert_eq!(throttle.pause(start + 10 * MS, Duration::ZERO, 10 * MS), Duration::ZERO, "nobody writes");
        assert_eq!(throttle.pause(start + 20 * MS, 10 * MS, 10 * MS), 40 * MS, "commits are continuous");
        assert_eq!(throttle.pause(start + 70 * MS, 35 * MS, 10 * MS), 20 * MS, "half of the time since the last read");
        assert_eq!(
            throttle.pause(start + 80 * MS, 95 * MS, 10 * MS),
            40 * MS,
            "a commit that began before the last read"
        );
        assert_eq!(throttle.pause(start + 1080 * MS, 1095 * MS, 1000 * MS), PAUSE_MAX);
    }

    #[test]
    fn what_the_page_cache_has_costs_the_disk_nothing() {
        assert_eq!(time_on_disk(MS, 0), Duration::ZERO);
        assert_eq!(time_on_disk(MS, 1 << 20), 2 * MS, "and more was read ahead");
        assert_eq!(time_on_disk(10 * MS, 1 << 20), 10 * MS);
        assert_eq!(time_on_disk(10 * MS, 0), 10 * MS, "a file system that does not count");
    }
}
