//! Puts the real broker that the tests share under the same teardown as simulated nodes. It outlives every test, so the
//! teardown is checked after each command.
use std::future::poll_fn;
use std::sync::{Arc, LazyLock};

use env::{BoxFuture, Env, Next, Spawn, Worker, WorkerHandle};
use node::Node;
use node_config::Config;
use sim_cluster::{RESOURCES, Teardown};

static TEARDOWN: LazyLock<Teardown> = LazyLock::new(Teardown::begin);

/// Starts the broker, and returns its address.
pub fn start(env: Env, config: Config) -> BoxFuture<String> {
    let env = Env { spawn: Arc::new(Watched(env.spawn)), ..env };
    watched(Box::pin(async move {
        // The tests create users with this password.
        sim_cluster::add_secret("sesame");
        let node = Node::start(env.clone(), &config, RESOURCES).await.expect("the broker starts");
        let address = node.addresses()[0].1.to_string();
        env.spawn.task("node", Box::pin(async move { sim_cluster::note_exit(config.node_id, &node.failed().await) }));
        address
    }))
}

pub fn check() {
    TEARDOWN.check().unwrap_or_else(|findings| panic!("the teardown of the shared broker fails:\n{findings}"));
}

fn watched<T: 'static>(mut future: BoxFuture<T>) -> BoxFuture<T> {
    Box::pin(poll_fn(move |context| TEARDOWN.watch(|| future.as_mut().poll(context))))
}

struct Watched<T>(T);

impl Spawn for Watched<Arc<dyn Spawn>> {
    fn task(&self, name: &'static str, future: BoxFuture<()>) {
        self.0.task(name, watched(future));
    }

    fn connection(&self, future: BoxFuture<()>) {
        self.0.connection(watched(future));
    }

    fn worker(&self, name: &'static str, worker: Box<dyn Worker>) -> WorkerHandle {
        self.0.worker(name, Box::new(Watched(worker)))
    }
}

impl Worker for Watched<Box<dyn Worker>> {
    fn step(&mut self) -> Next {
        TEARDOWN.watch(|| self.0.step())
    }
}
