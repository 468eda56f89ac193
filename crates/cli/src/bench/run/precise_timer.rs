//! Wakes the producers at their due times. The timers of `env.clock` are up to 2 ms late, which would count as the
//! cluster's latency, and they would send the records of a millisecond at once. A worker's timeout is exact to about 0.1 ms.
use std::collections::BTreeMap;
use std::sync::Arc;

use env::sync::Mutex;
use env::{Clock, Env, Instant, Next, Worker, WorkerHandle};
use tokio::sync::Notify;

/// The worker ends when this is dropped.
pub struct PreciseTimer {
    state: Arc<Mutex<TimerState>>,
    worker: WorkerHandle,
}

struct TimerState {
    /// The alarms by their time and their id. Each id occurs once at most.
    alarms: BTreeMap<(Instant, u16), Arc<Notify>>,
    /// The time until which the worker sleeps.
    wakes_at: Instant,
    is_stopped: bool,
}

/// One task's use of the timer.
pub struct Alarm {
    timer: Arc<PreciseTimer>,
    id: u16,
    at: Instant,
    rung: Arc<Notify>,
}

struct TimerWorker {
    state: Arc<Mutex<TimerState>>,
    clock: Arc<dyn Clock>,
}

impl PreciseTimer {
    pub fn start(env: &Env) -> Arc<PreciseTimer> {
        let state = TimerState { alarms: BTreeMap::new(), wakes_at: Instant::NEVER, is_stopped: false };
        let state = Arc::new(Mutex::new(state));
        let worker =
            env.spawn.worker("timer", Box::new(TimerWorker { state: state.clone(), clock: env.clock.clone() }));
        Arc::new(PreciseTimer { state, worker })
    }

    /// No two alarms may have the same id.
    pub fn alarm(self: &Arc<Self>, id: u16) -> Alarm {
        Alarm { timer: self.clone(), id, at: Instant::NEVER, rung: Arc::default() }
    }
}

impl Drop for PreciseTimer {
    fn drop(&mut self) {
        self.state.lock().is_stopped = true;
        self.worker.wake();
    }
}

impl Alarm {
    /// Waits until `at`, or returns earlier because of a previous wait. If `at` is not after `now`, it only lets the other
    /// tasks run.
    pub async fn wait(&mut self, at: Instant, now: Instant) {
        if at <= now {
            return env::yield_now().await;
        }
        if at != self.at {
            self.set(at);
        }
        self.rung.notified().await;
    }

    fn set(&mut self, at: Instant) {
        let mut state = self.timer.state.lock();
        state.alarms.remove(&(self.at, self.id));
        state.alarms.insert((at, self.id), self.rung.clone());
        self.at = at;

        if at < state.wakes_at {
            state.wakes_at = at;
            drop(state);
            self.timer.worker.wake();
        }
    }
}

impl Worker for TimerWorker {
    fn step(&mut self) -> Next {
        let now = self.clock.now();
        let mut state = self.state.lock();
        if state.is_stopped {
            return Next::Stop;
        }

        while let Some(first) = state.alarms.first_entry().filter(|first| first.key().0 <= now) {
            first.remove().notify_one();
        }

        let next = state.alarms.first_key_value().map(|((at, _), _)| *at);
        state.wakes_at = next.unwrap_or(Instant::NEVER);
        next.map_or(Next::Idle, Next::At)
    }
}
