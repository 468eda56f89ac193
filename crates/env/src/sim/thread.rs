//! Simulated threads: tasks and workers that run one atomic step at a time. Any other event may happen between two
//! steps. The disk I/O of a worker's step delays its next step.
use std::fmt;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use super::event_queue::{Event, Key, SimCore, lock};
use super::host::{FROZEN, HostProcess};
use crate::BoxFuture;
use crate::spawn::{Next, Worker, WorkerHandle};

pub struct Thread {
    boot: Arc<HostProcess>,
    pub number: u64,
    name: &'static str,
    body: Mutex<Option<Body>>,
    schedule: Mutex<Schedule>,
}

enum Body {
    Task(BoxFuture<()>),
    Worker(Box<dyn Worker>, Box<dyn FnOnce() + Send>),
}

#[derive(Default)]
struct Schedule {
    running: bool,
    /// Whether the thread has been woken since its current step began.
    is_woken: bool,
    due: Option<Key>,
    /// The disk is busy with the work of the last step until this time.
    busy_until: u64,
}

pub struct Spawn {
    pub boot: Arc<HostProcess>,
}

impl crate::Spawn for Spawn {
    fn task(&self, name: &'static str, future: BoxFuture<()>) {
        // A dead process starts nothing; the future is dropped.
        if let Some(thread) = Thread::new(&self.boot, name) {
            thread.start(Body::Task(future));
        }
    }

    fn worker(&self, name: &'static str, worker: Box<dyn Worker>) -> WorkerHandle {
        match Thread::new(&self.boot, name) {
            Some(thread) => {
                let (handle, stopped) = WorkerHandle::new(thread.clone().into());
                thread.start(Body::Worker(worker, Box::new(stopped)));
                handle
            }
            None => WorkerHandle::new(Waker::noop().clone()).0,
        }
    }
}

impl Thread {
    fn new(boot: &Arc<HostProcess>, name: &'static str) -> Option<Arc<Self>> {
        if !boot.is_up() {
            return None;
        }
        let number = boot.core().next_number();
        let thread = Self { boot: boot.clone(), number, name, body: Mutex::default(), schedule: Mutex::default() };
        Some(Arc::new(thread))
    }

    fn start(self: &Arc<Self>, body: Body) {
        *lock(&self.body) = Some(body);
        lock(&self.boot.threads).insert(self.number, self.clone());
        self.wake_up();
    }

    fn core(&self) -> &Arc<SimCore> {
        self.boot.core()
    }

    fn wake_up(self: &Arc<Self>) {
        if !self.boot.is_up() {
            return;
        }
        let mut schedule = lock(&self.schedule);
        if schedule.running {
            schedule.is_woken = true;
            return;
        }
        let soonest = (self.core().now() + self.core().settings.wake_ns.end).max(schedule.busy_until);
        match schedule.due {
            Some(due) if due.at <= soonest => return,
            Some(due) => self.core().cancel(due),
            None => {}
        }
        let at = self.core().soon_for(self.name).max(schedule.busy_until);
        schedule.due = Some(self.core().schedule(at, Event::Run(self.clone())));
    }

    pub fn run(self: &Arc<Self>) {
        if !self.boot.is_up() || self.boot.holds(self) {
            return; // A paused thread stays scheduled, so further wake-ups have no effect.
        }
        let Some(mut body) = lock(&self.body).take() else { return };
        *lock(&self.schedule) = Schedule { running: true, ..Schedule::default() };
        let next = match &mut body {
            Body::Task(future) => {
                let waker = Waker::from(self.clone());
                match future.as_mut().poll(&mut Context::from_waker(&waker)) {
                    Poll::Ready(()) => Next::Stop,
                    Poll::Pending => Next::Idle,
                }
            }
            Body::Worker(worker, _) => worker.step(),
        };
        let busy_ns = self.boot.step_ended();
        if !self.boot.is_up() {
            return; // The process crashed during this step, so its task or worker is dropped.
        }
        if next == Next::Stop {
            lock(&self.boot.threads).remove(&self.number);
            match body {
                Body::Task(future) => drop(future),
                Body::Worker(worker, stopped) => {
                    drop(worker);
                    stopped();
                }
            }
            return;
        }
        let busy_ns = if matches!(body, Body::Worker(..)) { busy_ns } else { 0 };
        *lock(&self.body) = Some(body);
        match busy_ns {
            // The thread stays marked as running while the disk is frozen, so a wake-up cannot start another step.
            FROZEN => self.boot.wait_for_thaw(self),
            _ => self.end_step(next, busy_ns),
        }
    }

    fn end_step(self: &Arc<Self>, next: Next, busy_ns: u64) {
        let core = self.core();
        let mut schedule = lock(&self.schedule);
        schedule.running = false;
        schedule.busy_until = core.now() + busy_ns;
        let at = match next {
            _ if schedule.is_woken => Some(core.soon_for(self.name)),
            Next::Again => Some(core.soon_for(self.name)),
            Next::At(at) => self.boot.world_time(at),
            Next::Idle | Next::Stop => None,
        };
        if let Some(at) = at {
            let at = at.max(schedule.busy_until + core.settings.wake_ns.start);
            schedule.due = Some(core.schedule(at, Event::Run(self.clone())));
        }
    }

    /// Unblocks a worker that was waiting for a frozen disk.
    pub fn thaw(self: &Arc<Self>) {
        self.end_step(Next::Again, 0);
    }

    /// Reschedules a thread that became runnable while its host was paused.
    pub fn resume(self: &Arc<Self>) {
        lock(&self.schedule).due = None;
        self.wake_up();
    }

    /// Drops the task or worker, and cancels its next step.
    pub fn end(&self) {
        let body = lock(&self.body).take();
        if let Some(due) = lock(&self.schedule).due.take() {
            self.core().cancel(due);
        }
        drop(body);
    }
}

impl Wake for Thread {
    fn wake(self: Arc<Self>) {
        self.wake_up();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.wake_up();
    }
}

impl fmt::Display for Thread {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}#{}", self.boot.host.name, self.name, self.number)
    }
}
