//! The scrubber thread of a log directory. It finds damage that no client reads, while other replicas still have the records:
//! missing and short files within seconds, and wrong bytes within `ottla.scrub.interval.ms`. It repairs nothing.
mod file_sweep;
mod pass;
mod position;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use env::sync::Mutex;
use env::{Instant, Next, Worker, WorkerHandle};

use self::file_sweep::FileSweep;
use self::pass::ScrubPass;
use self::position::ScrubPosition;
use crate::LogDir;
use crate::flusher::FlusherJob;
use crate::log_dir_shared_state::LogDirContext;
use crate::log_registry::LogRegistry;

/// What other threads know of the scrubber.
#[derive(Default)]
pub(crate) struct ScrubberHandle {
    worker: OnceLock<WorkerHandle>,
    status: Mutex<ScrubStatus>,
}

#[derive(Clone, Copy, Default)]
struct ScrubStatus {
    interval: Option<Duration>,
    /// When the scrubber last saw that its pass was younger than the interval. A thread that hangs does not renew it.
    on_schedule_at: Instant,
}

struct Scrubber {
    shared: Arc<LogDirContext>,
    registry: Arc<LogRegistry>,
    sweep: FileSweep,
    /// `None` until the position has been read from its file.
    pass: Option<ScrubPass>,
    paused_until: Instant,
    /// The sum of the directory's commits and blocking reads at the last step.
    seen_activity: u64,
    busy_until: Instant,
    saved: Option<ScrubPosition>,
    save_at: Instant,
    has_save_failed: bool,
}

const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The time between two sweeps over the files, unless a tenth of the interval is shorter.
const SWEEP_BACKOFF: Duration = Duration::from_secs(15);
/// A restart repeats the work of at most this time.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// A scrubber that is late, as after a long stop, has this long to catch up before health says so.
const CATCH_UP_TIME: Duration = Duration::from_secs(3600);
const FAILURE_BACKOFF: Duration = Duration::from_secs(10);

/// While clients use the disk, a pause is this many times as long as the read before it. Otherwise it is as long.
const BUSY_PAUSE_FACTOR: u32 = 9;
/// The disk counts as in use for this long after a commit or a blocking read.
const BUSY_TIME: Duration = Duration::from_secs(1);
/// A read counts as no faster than this, since a cloud's volume serves a burst at once and then throttles everybody.
const READ_BYTES_PER_SECOND_MAX: f64 = (250 << 20) as f64;
const PAUSE_MAX: Duration = Duration::from_secs(60);

impl LogDir {
    /// Starts the scrubber, or changes the time within which it verifies each record. With `None` it only looks for
    /// missing and short files.
    pub fn configure_scrubber(&self, interval: Option<Duration>) {
        let shared = self.shared();
        let now = shared.env.clock.now();
        let interval = interval.map(|interval| interval.max(INTERVAL_MIN));
        let mut status = shared.scrubber.status.lock();
        if status.interval == interval && shared.scrubber.worker.get().is_some() {
            return;
        }
        *status = ScrubStatus { interval, on_schedule_at: now };
        drop(status);

        let start = || {
            let first_at = now + sweep_backoff(interval);
            let scrubber = Scrubber {
                shared: shared.clone(),
                registry: self.registry().clone(),
                sweep: FileSweep::new(first_at),
                pass: None,
                paused_until: first_at,
                seen_activity: 0,
                busy_until: now,
                saved: None,
                save_at: now + SAVE_INTERVAL,
                has_save_failed: false,
            };
            shared.env.spawn.worker("scrubber", Box::new(scrubber))
        };
        shared.scrubber.worker.get_or_init(start).wake();
    }

    /// Whether the scrubber's pass has taken much longer than the interval.
    pub fn is_scrubber_behind(&self) -> bool {
        let shared = self.shared();
        let status = *shared.scrubber.status.lock();
        status.interval.is_some() && shared.env.clock.now() - status.on_schedule_at > CATCH_UP_TIME
    }

    pub fn scrubber_notice(&self) -> Option<String> {
        self.is_scrubber_behind().then(|| {
            format!(
                "the scrubber has not verified all of {} within ottla.scrub.interval.ms, so damage is found late; check \
                 whether the disk is slow or overloaded, or raise the interval",
                self.path().display()
            )
        })
    }
}

impl ScrubberHandle {
    pub fn wake(&self) {
        if let Some(worker) = self.worker.get() {
            worker.wake();
        }
    }
}

impl Worker for Scrubber {
    fn step(&mut self) -> Next {
        if !self.shared.takes_appends() {
            return Next::Stop;
        }

        let now = self.shared.env.clock.now();
        let interval = self.shared.scrubber.status.lock().interval;
        if now >= self.sweep.due_at {
            let mut work = self.shared.work.lock();
            if !work.jobs.iter().any(|job| matches!(job, FlusherJob::CheckOwnFiles)) {
                work.jobs.push_back(FlusherJob::CheckOwnFiles);
            }
            drop(work);
            self.shared.wake_flusher();

            self.sweep.step(&self.registry, now, sweep_backoff(interval));
        }
        let Some(interval) = interval else { return Next::At(self.sweep.due_at) };

        self.watch_clients(now);
        let due_at = if now < self.paused_until { self.paused_until } else { self.scrub(interval) };
        if now >= self.save_at {
            self.save_at = now + SAVE_INTERVAL;
            self.save_position();
        }
        Next::At(due_at.min(self.sweep.due_at))
    }
}

impl Scrubber {
    fn watch_clients(&mut self, now: Instant) {
        let activity = self.shared.counters.commits.value() + self.shared.readers.progress();
        if activity != self.seen_activity || self.shared.readers.busy_since().is_some() {
            self.seen_activity = activity;
            self.busy_until = now + BUSY_TIME;
        }
    }

    /// Takes a step of the pass if one is due. Returns when to call again.
    fn scrub(&mut self, interval: Duration) -> Instant {
        let shared = &*self.shared;
        let wall_ms = shared.env.clock.wall_ms();
        let pass = self.pass.get_or_insert_with(|| {
            self.saved = ScrubPosition::read(&*shared.env.disk, &shared.path);
            ScrubPass::at(self.saved.unwrap_or(ScrubPosition::start(wall_ms)))
        });

        let began = shared.env.clock.now();
        let age = pass.age(wall_ms);
        if age <= interval {
            shared.scrubber.status.lock().on_schedule_at = began;
        }
        let wait = pass.due_age(interval, self.sweep.total_bytes).saturating_sub(age);
        if !wait.is_zero() {
            // The wall clock counts whole milliseconds, so it might not show a shorter wait.
            return began + wait.max(Duration::from_millis(1));
        }

        let read_bytes = pass.step(shared, &self.registry);
        let ended = shared.env.clock.now();
        let is_busy = began < self.busy_until;
        self.paused_until = ended + read_bytes.map_or(FAILURE_BACKOFF, |bytes| pause(ended - began, bytes, is_busy));
        self.paused_until
    }

    fn save_position(&mut self) {
        let Some(position) = self.pass.as_ref().map(|pass| pass.position) else { return };
        // A directory that has closed during this step may belong to another process.
        if self.saved == Some(position) || !self.shared.takes_appends() {
            return;
        }

        let written = position.write(&*self.shared.env.disk, &self.shared.path);
        let had_failed = std::mem::replace(&mut self.has_save_failed, written.is_err());
        match written {
            Ok(()) => self.saved = Some(position),
            Err(_) if had_failed => {}
            Err(error) => tracing::warn!(
                directory = %self.shared.path.display(), %error,
                "the scrubber cannot store its position, so it would repeat its work after a restart"
            ),
        }
    }
}

fn sweep_backoff(interval: Option<Duration>) -> Duration {
    interval.map_or(SWEEP_BACKOFF, |interval| SWEEP_BACKOFF.min(interval / 10))
}

/// How long the disk is left to others after a read.
fn pause(took: Duration, read_bytes: u64, is_busy: bool) -> Duration {
    let on_disk = took.max(Duration::from_secs_f64(read_bytes as f64 / READ_BYTES_PER_SECOND_MAX));
    PAUSE_MAX.min(if is_busy { on_disk * BUSY_PAUSE_FACTOR } else { on_disk })
}
