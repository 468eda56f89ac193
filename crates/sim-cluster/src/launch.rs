//! Starts a node on a simulated machine. Every simulated node starts here, and so none escapes the teardown.
use std::sync::Arc;

use env::sim::Host;
use env::{BoxFuture, Env};
use node::{ControllerOnlyNode, Node, Resources, StartError, Tuning};
use node_config::Config;

use crate::running_node::{Role, RunningNode};
use crate::{secrets, teardown};

/// The limits of a node's process, unless its scenario sets others.
pub const RESOURCES: Resources = Resources { memory_bytes: 1 << 30, open_files_max: 1 << 12 };

/// All that the processes of one node are started with.
#[derive(Clone)]
pub struct Launch {
    pub machine: Host,
    pub config: Arc<Config>,
    pub resources: Resources,
    pub tuning: Arc<dyn Fn() -> Tuning + Send + Sync>,
    pub wrap_env: Arc<dyn Fn(Env, i32) -> Env + Send + Sync>,
}

impl Launch {
    /// Prepares a node whose whole configuration comes from the caller.
    pub fn new(machine: &Host, config: &Config) -> Self {
        Self {
            machine: machine.clone(),
            config: Arc::new(config.clone()),
            resources: RESOURCES,
            tuning: Arc::new(Tuning::default),
            wrap_env: Arc::new(|env, _| env),
        }
    }

    /// The environment of the node, or of a command on its machine. A machine that is down boots first.
    pub fn env(&self) -> Env {
        let env = if self.machine.is_up() { self.machine.env() } else { self.machine.boot() };
        (self.wrap_env)(env, self.config.node_id)
    }

    /// Kills what runs on the machine, and returns the environment of a new process.
    pub fn new_process(&self) -> Env {
        self.machine.kill();
        self.env()
    }

    /// Starts the node in the caller's task.
    pub fn start(&self) -> BoxFuture<Result<RunningNode, StartError>> {
        teardown::with_current(|state| state.add_secrets(secrets::of_config(&self.config)));

        let env = self.env();
        let Self { config, resources, tuning, .. } = self.clone();
        Box::pin(async move {
            let role = if config.cluster.is_broker {
                Role::Broker(Box::new(Node::start_tuned(env, &config, resources, tuning()).await?))
            } else {
                Role::Controller(Box::new(ControllerOnlyNode::start(env, &config, resources).await?))
            };
            Ok(RunningNode::new(config.node_id, role))
        })
    }

    /// Starts the node in a task of its machine, which goes on with `then`. A kill or a power loss ends that task.
    pub fn spawn<F>(&self, then: impl FnOnce(Result<RunningNode, StartError>) -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let starting = self.start();
        self.machine.env().spawn.task("node", Box::pin(async move { then(starting.await).await }));
    }
}
