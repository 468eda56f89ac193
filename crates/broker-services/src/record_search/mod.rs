//! Runs the scans of searches on one worker, which exists only while there are searches. The scans take turns in short
//! steps, and while the broker appends records, the worker pauses after each step.
//!
//! The worker has no low priority instead, because it takes the locks of logs: if other threads kept it from running
//! while it held one, the producers of that log would wait.
//!
//! A worker whose read does not return is replaced, and the scans of that log directory fail until the read returns. So
//! each directory can keep at most one thread.
mod log_scan;

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use env::{Env, Instant, Next, Worker, WorkerHandle};
use record::{Decompressor, TopicId};
use replication::Replicas;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};

pub use log_scan::{LogScan, SCAN_TIME_MAX, ScanError};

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
    /// The log directory that the worker reads from, and since when.
    reading: Option<(TopicId, Instant)>,
    /// The log directories for which a replaced worker still waits.
    stuck: Vec<TopicId>,
}

/// A scan that has stopped, and the time that the worker has spent on it.
type Outcome = (Result<Box<LogScan>, ScanError>, Duration);

struct Job {
    scan: Box<LogScan>,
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
    /// Dropping the future ends the scan. A scan that waits for a schema between two runs keeps its `slot`, which bounds the
    /// memory of compiled filters.
    pub async fn run<'a>(
        &'a self,
        env: &Env,
        replicas: Arc<Replicas>,
        scan: Box<LogScan>,
        slot: &mut Option<SemaphorePermit<'a>>,
    ) -> Outcome {
        if slot.is_none() {
            *slot = self.slots.acquire().await.ok();
        }
        let (directory, timeout) = (scan.directory, replicas.read_timeout().duration());
        let (outcome, mut ended) = oneshot::channel();
        let mut job = Some(Job { scan, replicas, spent: Duration::ZERO, outcome });
        loop {
            let check_at = {
                let (mut state, now) = (self.state.lock(), env.clock.now());
                if let Some((stuck, _)) = state.reading.take_if(|(_, since)| now >= *since + timeout) {
                    state.stuck.push(stuck);
                    state.worker = None;
                }
                // The other scans wake at the same time, and the first of them starts the next worker.
                if state.stuck.contains(&directory) {
                    return (Err(ScanError::stuck()), Duration::ZERO);
                }
                state.jobs.extend(job.take());
                state.worker.get_or_insert_with(|| self.start_worker(env)).wake();
                state.reading.map_or(now, |(_, since)| since) + timeout
            };
            tokio::select! { biased;
                ended = &mut ended => return ended.unwrap_or_else(|_| (Err(ScanError::failed()), Duration::ZERO)),
                () = env.clock.sleep_until(check_at) => {}
            }
        }
    }

    fn start_worker(&self, env: &Env) -> WorkerHandle {
        let (queue, decompressor) = (self.state.clone(), Decompressor::new());
        let (pacing, worked_at) = (Pacing::default(), env.clock.now());
        let worker = SearchWorker { env: env.clone(), queue, decompressor, pacing, worked_at, chunk: None };
        env.spawn.worker("search", Box::new(worker))
    }
}

struct SearchWorker {
    env: Env,
    queue: Arc<Mutex<QueueState>>,
    decompressor: Decompressor,
    pacing: Pacing,
    worked_at: Instant,
    chunk: Option<Chunk>,
}

/// What the worker has read for a scan, and searches in its next step.
struct Chunk {
    job: Job,
    batches: Result<Vec<Bytes>, ScanError>,
    began: Instant,
}

impl Worker for SearchWorker {
    fn step(&mut self) -> Next {
        match self.chunk.take() {
            Some(chunk) => self.search(chunk),
            None => self.read(),
        }
    }
}

impl SearchWorker {
    fn read(&mut self) -> Next {
        let began = self.env.clock.now();
        if began < self.pacing.paused_until {
            return Next::At(self.pacing.paused_until);
        }
        let mut job = {
            let mut queue = self.queue.lock();
            match queue.jobs.pop_front() {
                Some(job) if job.outcome.is_closed() => return Next::Again,
                Some(job) if queue.stuck.contains(&job.scan.directory) => {
                    drop(job.outcome.send((Err(ScanError::stuck()), job.spent)));
                    return Next::Again;
                }
                Some(job) => job,
                None if began.since(self.worked_at) < IDLE_TIME_MAX => return Next::At(self.worked_at + IDLE_TIME_MAX),
                None => {
                    queue.worker = None;
                    return Next::Stop;
                }
            }
        };
        let directory = job.scan.directory;
        let before_read = || self.queue.lock().reading = Some((directory, self.env.clock.now()));
        // A panic of a worker would end the process, which no request may do.
        let read = catch_unwind(AssertUnwindSafe(|| job.scan.read(&self.env, before_read)));
        self.chunk = Some(Chunk { job, batches: read.unwrap_or_else(|_| Err(ScanError::failed())), began });
        Next::Again
    }

    fn search(&mut self, Chunk { mut job, batches, began }: Chunk) -> Next {
        {
            let mut queue = self.queue.lock();
            // Only the worker that was replaced can have a scan of a stuck directory.
            if let Some(place) = queue.stuck.iter().position(|stuck| *stuck == job.scan.directory) {
                queue.stuck.swap_remove(place);
                drop(job.outcome.send((Err(ScanError::stuck()), job.spent)));
                return Next::Stop;
            }
            queue.reading = None;
        }
        let search = || batches.map(|batches| job.scan.search(&self.env, &batches, &mut self.decompressor));
        let searched = catch_unwind(AssertUnwindSafe(search));
        if self.decompressor.held_bytes() > KEPT_BUFFER_BYTES_MAX {
            self.decompressor = Decompressor::new();
        }
        self.worked_at = self.env.clock.now();
        job.spent += self.worked_at - began;
        let appends = job.replicas.directories().online().map(|directory| directory.counters().appended_batches).sum();
        self.pacing.stepped(began, self.worked_at, appends);
        match searched {
            Ok(Ok(false)) => self.queue.lock().jobs.push_back(job),
            Ok(stopped) => drop(job.outcome.send((stopped.map(|_| job.scan), job.spent))),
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
