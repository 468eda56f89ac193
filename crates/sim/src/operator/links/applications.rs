//! Runs applications as tasks, each in the cluster that the operator has pointed it to.
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::sim::{SeededRng, World};

use super::Site;
use super::history::History;
use super::site_client::SiteClient;
use crate::operator::EventLog;
use crate::operator::hosts::Hosts;
use crate::operator::tiering::workloads::Attempt;

/// The applications pause this many times as long while no transition is near, which keeps a seed fast.
const SLOWDOWN: u32 = 8;

/// A set of applications. Clones share their state.
#[derive(Clone)]
pub struct Applications {
    world: World,
    hosts: [Hosts; 2],
    history: History,
    event_log: EventLog,
    state: Arc<Mutex<State>>,
    /// Until this instant the applications of all sets work at full speed.
    busy_until_ns: Arc<AtomicU64>,
}

pub trait Application: Send + 'static {
    fn pause_ms(&self) -> Range<u64>;

    /// Does a bounded piece of work in one cluster. The next step may be in the other one.
    fn step<'a>(&'a mut self, context: &'a mut Context) -> Attempt<'a>;

    /// Whether it may be paused now.
    fn is_finished(&self) -> bool {
        true
    }
}

pub struct Context {
    pub client: SiteClient,
    pub history: History,
    pub event_log: EventLog,
}

#[derive(Default)]
struct State {
    tasks: Vec<Task>,
    is_paused: bool,
    is_stopped: bool,
}

struct Task {
    name: &'static str,
    /// The cluster that its bootstrap servers name.
    destination: Site,
    /// The cluster of its last step, which may still last.
    site: Site,
    is_idle: bool,
    has_worked: bool,
    last_error: String,
}

impl Applications {
    pub fn new(world: &World, hosts: [Hosts; 2], history: &History, event_log: &EventLog) -> Self {
        let (world, history, event_log) = (world.clone(), history.clone(), event_log.clone());
        Self { world, hosts, history, event_log, state: Arc::default(), busy_until_ns: Arc::default() }
    }

    /// Makes an empty set for the same clusters.
    pub fn another(&self, history: &History) -> Self {
        Self { history: history.clone(), state: Arc::default(), ..self.clone() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn start(&self, name: &'static str, site: Site, application: impl Application, chance: &mut SeededRng) {
        let task = Task { name, destination: site, site, is_idle: false, has_worked: false, last_error: String::new() };
        self.state().tasks.push(task);
        let client = SiteClient::new(&self.world, site, &self.hosts[site as usize], chance.fork());
        let context = Context { client, history: self.history.clone(), event_log: self.event_log.clone() };
        let run = self.clone().run(self.count() - 1, Box::new(application), context);
        self.world.env().spawn.task(name, Box::pin(run));
    }

    async fn run(self, index: usize, mut application: Box<dyn Application>, mut context: Context) {
        while !self.state().is_stopped {
            if let Some(site) = self.begin_step(index, application.is_finished()) {
                if site != context.client.site {
                    let chance = context.client.chance.fork();
                    context.client = SiteClient::new(&self.world, site, &self.hosts[site as usize], chance);
                }
                let result = application.step(&mut context).await;

                let task = &mut self.state().tasks[index];
                task.has_worked |= result.is_ok() && site == task.destination;
                if let Err(why) = result {
                    tracing::debug!(application = task.name, ?site, why, "a step has failed");
                    task.last_error = why;
                }
            }

            for _ in 0..SLOWDOWN {
                context.client.pause(application.pause_ms()).await;
                if self.world.now().0 < self.busy_until_ns.load(Ordering::Relaxed) || self.state().is_paused {
                    break;
                }
            }
        }
    }

    /// Returns the cluster of a task's next step, unless the task is paused.
    fn begin_step(&self, index: usize, is_finished: bool) -> Option<Site> {
        let State { tasks, is_paused, .. } = &mut *self.state();
        let task = &mut tasks[index];
        task.is_idle = *is_paused && is_finished && task.site == task.destination;
        task.site = task.destination;
        (!task.is_idle).then_some(task.site)
    }

    /// Lets all applications work at full speed for this long.
    pub fn hurry(&self, span: Duration) {
        self.busy_until_ns.store((self.world.now() + span).0, Ordering::Relaxed);
    }

    pub fn count(&self) -> usize {
        self.state().tasks.len()
    }

    pub fn point(&self, index: usize, site: Site) {
        self.state().tasks[index].destination = site;
    }

    pub fn point_all(&self, site: Site) {
        self.state().tasks.iter_mut().for_each(|task| task.destination = site);
    }

    pub fn pause(&self) {
        self.state().is_paused = true;
    }

    /// Lets the applications go on, and forgets that they have worked.
    pub fn resume(&self) {
        let mut state = self.state();
        state.is_paused = false;
        state.tasks.iter_mut().for_each(|task| (task.is_idle, task.has_worked) = (false, false));
    }

    /// Ends each application after its present step.
    pub fn stop(&self) {
        self.state().is_stopped = true;
    }

    pub fn check_idle(&self) -> Result<(), String> {
        self.check_all(|task| task.is_idle)
    }

    pub fn check_moved(&self) -> Result<(), String> {
        self.check_all(|task| task.site == task.destination)
    }

    pub fn check_worked(&self) -> Result<(), String> {
        self.check_all(|task| task.has_worked)
    }

    fn check_all(&self, holds: impl Fn(&Task) -> bool) -> Result<(), String> {
        match self.state().tasks.iter().find(|task| !holds(task)) {
            Some(task) => {
                Err(format!("the {} in {:?}, whose last error is: {}", task.name, task.site, task.last_error))
            }
            None => Ok(()),
        }
    }
}
