//! Keeps chosen worker threads of simulated nodes from running, as a call that does not return would.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use env::{BoxFuture, Env, Next, Spawn, Worker, WorkerHandle};

use super::seconds;

/// A node, the name of a worker, and how many of that name the node's process has started before it.
type WorkerId = (i32, &'static str, usize);

#[derive(Clone, Default)]
pub struct HeldWorkers(Arc<Mutex<BTreeSet<WorkerId>>>);

impl HeldWorkers {
    pub fn around(&self, env: Env, node: i32) -> Env {
        let spawn = HoldingSpawn { held: self.clone(), env: env.clone(), node, started: Mutex::default() };
        Env { spawn: Arc::new(spawn), ..env }
    }

    pub fn hold(&self, node: i32, name: &'static str, index: usize) {
        self.0.lock().unwrap().insert((node, name, index));
    }

    pub fn release(&self) {
        self.0.lock().unwrap().clear();
    }
}

struct HoldingSpawn {
    held: HeldWorkers,
    env: Env,
    node: i32,
    started: Mutex<BTreeMap<&'static str, usize>>,
}

impl Spawn for HoldingSpawn {
    fn task(&self, name: &'static str, future: BoxFuture<()>) {
        self.env.spawn.task(name, future);
    }

    fn connection(&self, future: BoxFuture<()>) {
        self.env.spawn.connection(future);
    }

    fn worker(&self, name: &'static str, worker: Box<dyn Worker>) -> WorkerHandle {
        let index = *self.started.lock().unwrap().entry(name).and_modify(|index| *index += 1).or_default();
        let (held, env, id) = (self.held.clone(), self.env.clone(), (self.node, name, index));
        self.env.spawn.worker(name, Box::new(HoldableWorker { held, env, id, worker }))
    }
}

struct HoldableWorker {
    held: HeldWorkers,
    env: Env,
    id: WorkerId,
    worker: Box<dyn Worker>,
}

impl Worker for HoldableWorker {
    fn step(&mut self) -> Next {
        let is_held = self.held.0.lock().unwrap().contains(&self.id);
        if is_held { Next::At(self.env.clock.now() + seconds(0.1)) } else { self.worker.step() }
    }
}
