//! Runs the scans of searches on one worker, which exists only while there are searches. The scans take turns in short
//! steps, and while the broker appends records, the worker pauses after each step.
//!
//! The worker has no low priority instead, because it takes the locks of logs: if other threads kept it from running
//! while it held one, the producers of that log would wait.
mod log_scan;

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use env::{Env, Instant, Next, Worker, WorkerHandle};
use inspection::search::Scanned;
use protocol::ErrorCode;
use record::Decompressor;
use replication::Replicas;
use tokio::sync::{Semaphore, oneshot};

pub use log_scan::{LogScan, ScanError};

/// The most scans that take turns. Others wait until one of these ends.
const SCANS_MAX: usize = 8;
/// While records are appended, the worker pauses this many times as long as its step took.
const PAUSE_FACTOR: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The worker runs without pauses once no record was appended for this long.
const QUIET_AFTER: Duration = Duration::from_millis(20);
const IDLE_TIME_MAX: Duration = Duration::from_secs(5);
/// The buffer of a larger batch is freed at once, since the console may decompress that batch next.
const KEPT_BUFFER_BYTES_MAX: usize = 4 << 20;

pub struct SearchQueue {
    slots: Semaphore,
    state: Arc<Mutex<QueueState>>,
}

#[derive(Default)]
struct QueueState {
    jobs: VecDeque<Job>,
    worker: Option<WorkerHandle>,
}

/// The result of a scan, and the time that the worker has spent on it.
type Outcome = (Result<Scanned, ScanError>, Duration);

struct Job {
    scan: LogScan,
    replicas: Arc<Replicas>,
    spent: Duration,
    outcome: oneshot::Sender<Outcome>,
}

impl Default for SearchQueue {
    fn default() -> SearchQueue {
        SearchQueue { slots: Semaphore::new(SCANS_MAX), state: Arc::default() }
    }
}

impl SearchQueue {
    /// Dropping the future ends the scan.
    pub async fn run(&self, env: &Env, replicas: Arc<Replicas>, scan: LogScan) -> Outcome {
        let _slot = self.slots.acquire().await;
        let (outcome, ended) = oneshot::channel();
        {
            let mut state = self.state.lock();
            state.jobs.push_back(Job { scan, replicas, spent: Duration::ZERO, outcome });
            let start = || {
                let (queue, decompressor) = (self.state.clone(), Decompressor::new());
                let (pacing, worked_at) = (Pacing::default(), env.clock.now());
                env.spawn.worker(
                    "search",
                    Box::new(SearchWorker { env: env.clone(), queue, decompressor, pacing, worked_at }),
                )
            };
            state.worker.get_or_insert_with(start).wake();
        }
        let failed = || ScanError { code: ErrorCode::UnknownServerError, message: "the search has failed".to_owned() };
        ended.await.unwrap_or_else(|_| (Err(failed()), Duration::ZERO))
    }
}

struct SearchWorker {
    env: Env,
    queue: Arc<Mutex<QueueState>>,
    decompressor: Decompressor,
    pacing: Pacing,
    worked_at: Instant,
}

impl Worker for SearchWorker {
    fn step(&mut self) -> Next {
        let began = self.env.clock.now();
        if began < self.pacing.paused_until {
            return Next::At(self.pacing.paused_until);
        }
        let mut job = {
            let mut queue = self.queue.lock();
            match queue.jobs.pop_front() {
                Some(job) if job.outcome.is_closed() => return Next::Again,
                Some(job) => job,
                None if began.since(self.worked_at) < IDLE_TIME_MAX => return Next::At(self.worked_at + IDLE_TIME_MAX),
                None => {
                    queue.worker = None;
                    return Next::Stop;
                }
            }
        };
        // A panic of a worker would end the process, which no request may do.
        let stepped = catch_unwind(AssertUnwindSafe(|| job.scan.step(&self.env, &mut self.decompressor)));
        if self.decompressor.held_bytes() > KEPT_BUFFER_BYTES_MAX {
            self.decompressor = Decompressor::new();
        }
        self.worked_at = self.env.clock.now();
        job.spent += self.worked_at - began;
        let appends = job.replicas.directories().online().map(|directory| directory.counters().appended_batches).sum();
        self.pacing.stepped(began, self.worked_at, appends);
        match stepped {
            Ok(None) => self.queue.lock().jobs.push_back(job),
            Ok(Some(result)) => drop(job.outcome.send((result, job.spent))),
            Err(_) => self.decompressor = Decompressor::new(),
        }
        Next::Again
    }
}

/// Decides on the worker's pauses.
#[derive(Default)]
struct Pacing {
    appends: u64,
    quiet_at: Instant,
    paused_until: Instant,
}

impl Pacing {
    /// `appends` counts the batches of producers and of replication since the broker has started.
    fn stepped(&mut self, began: Instant, now: Instant, appends: u64) {
        if appends != self.appends {
            (self.appends, self.quiet_at) = (appends, now + QUIET_AFTER);
        }
        if now < self.quiet_at {
            self.paused_until = now + ((now - began) * PAUSE_FACTOR).min(PAUSE_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worker_pauses_only_while_records_are_appended() {
        let (mut pacing, ms) = (Pacing::default(), |count: u64| Instant(count * 1_000_000));
        let mut pause = |began, ended, appends| {
            pacing.stepped(ms(began), ms(ended), appends);
            pacing.paused_until.since(ms(ended)).as_millis()
        };
        assert_eq!([pause(0, 1, 0), pause(1, 3, 5), pause(9, 10, 5), pause(13, 30, 5)], [0, 6, 3, 0]);
        assert_eq!(pause(30, 900, 6), 1000);
    }
}
