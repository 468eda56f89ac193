//! Runs a node as a service manager would: starts it, stops or kills it, and restarts it when it exits. If the node's
//! log advises `ottla quorum rejoin`, that command is run first.
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use controller::ControllerHandle;
use env::sim::{Disk, World};
use node::cluster_restore::{RestoreOptions, RestorePlan};
use node::{STOP_MAX, StartError, quorum_recovery};
use sim_cluster::{Launch, RunningNode};
use tokio::sync::{Notify, oneshot};

use super::EventLog;
use super::incident_fault_selection::StopMethod;
use super::move_monitor::MoveMonitor;

const RESTART_BACKOFF: Duration = Duration::from_secs(3);
/// The service manager kills a process this long after SIGTERM.
const KILL_AFTER: Duration = Duration::from_secs(45);

/// The service that runs one node across its restarts. Clones share their state.
#[derive(Clone, Default)]
pub struct Service {
    state: Arc<Mutex<ServiceState>>,
    stop_requested: Arc<Notify>,
}

#[derive(Default)]
pub struct ServiceState {
    /// Whether a process runs, or is about to be started again.
    pub is_active: bool,
    /// The running broker's view of the metadata. It is `None` during startup and on a controller-only node.
    pub metadata: Option<ControllerHandle>,
    pub has_started: bool,
    /// The cluster id of each process that has started successfully.
    pub cluster_ids: Vec<String>,
    /// The error with which the last process exited, until another one has started.
    pub last_error: Option<String>,
    /// What was synced when the power failed, until the next start or the next disk.
    pub synced_at_power_loss: Option<Disk>,
    /// Whether `ottla quorum rejoin` was run, as a log had advised.
    pub has_rejoined: bool,
    /// How many lines the event log had when the last process began.
    lines_before: usize,
    stop: Option<StopMethod>,
}

/// How a node is started, and the monitor that watches it.
#[derive(Clone)]
pub struct LaunchConfig {
    pub node: Launch,
    pub monitor: MoveMonitor,
    /// Writes all controllers into the configuration files, and returns how the node is started then.
    pub list_controllers: Arc<dyn Fn() -> Launch + Send + Sync>,
}

impl LaunchConfig {
    /// Runs `ottla quorum rejoin`, and follows the advice of its refusal. The node must be stopped.
    pub async fn rejoin(&mut self) -> Result<(), StartError> {
        let outcome = quorum_recovery::rejoin(&self.node.new_process(), &self.node.config).await;
        if !outcome.as_ref().is_err_and(|error| error.0.contains("list them in controller.quorum.bootstrap.servers")) {
            return outcome.map(drop);
        }

        self.node = (self.list_controllers)();
        quorum_recovery::rejoin(&self.node.new_process(), &self.node.config).await.map(drop)
    }

    /// Runs `ottla quorum recover`. The node must be stopped.
    pub async fn recover(&self) -> Result<(), StartError> {
        quorum_recovery::recover(&self.node.new_process(), &self.node.config, None, false).await.map(drop)
    }

    /// Runs `ottla cluster restore`. The node must be stopped.
    pub async fn restore(&self, options: RestoreOptions) -> Result<RestorePlan, StartError> {
        let env = self.node.new_process();
        let plan = Box::pin(RestorePlan::make(&env, &self.node.config, &options)).await?;
        Box::pin(plan.run(&env, &self.node.config)).await.map(|()| plan)
    }
}

impl Service {
    pub fn state(&self) -> MutexGuard<'_, ServiceState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn start(&self, world: &World, event_log: &EventLog, launch: LaunchConfig) {
        let mut state = self.state();
        assert!(!state.is_active, "the node runs already");
        (state.is_active, state.stop, state.synced_at_power_loss) = (true, None, None);
        world.env().spawn.task("service", Box::pin(self.clone().supervise(world.clone(), event_log.clone(), launch)));
    }

    pub fn stop(&self, how: StopMethod) {
        self.state().stop = Some(how);
        self.stop_requested.notify_one();
    }

    /// Whether the process waits without having started, and a log has advised to stop it for `ottla quorum rejoin`.
    pub fn awaits_rejoin(&self, event_log: &EventLog) -> bool {
        let state = self.state();
        state.is_active
            && !state.has_started
            && event_log.mentions("stop this node and run `ottla quorum rejoin", state.lines_before)
    }

    async fn until_stop_requested(&self) -> StopMethod {
        loop {
            let stop = self.state().stop;
            match stop {
                Some(stop) => return stop,
                None => self.stop_requested.notified().await,
            }
        }
    }

    async fn supervise(self, world: World, event_log: EventLog, mut launch: LaunchConfig) {
        let machine = launch.node.machine.clone();
        let node_id = launch.node.config.node_id;
        loop {
            let lines_before = event_log.len();
            self.state().lines_before = lines_before;
            let sigterm = Arc::new(Notify::new());
            machine.kill();
            let mut ended = self.clone().spawn(launch.clone(), sigterm.clone());

            let stop = tokio::select! { biased;
                stop = self.until_stop_requested() => Some(stop),
                error = &mut ended => {
                    let error = error.ok().and_then(Result::err).expect("only an error ends a node without a signal");
                    event_log.note(&world, "a node exits by itself", &format!("node {node_id}: {error}"));
                    sim_cluster::note_exit(node_id, &error);
                    self.state().last_error = Some(error);
                    None
                }
            };
            launch.monitor.note_stop(node_id);
            let had_started = std::mem::take(&mut self.state().has_started);
            if stop == Some(StopMethod::Sigterm) && had_started {
                sigterm.notify_one();
                tokio::select! { biased;
                    _ = ended => {}
                    () = world.sleep(KILL_AFTER) => event_log.note(&world, "killed after SIGTERM", ""),
                }
            }
            self.state().metadata = None;
            if stop == Some(StopMethod::PowerLoss) {
                self.state().synced_at_power_loss = Some(machine.disk().durable_image());
                machine.power_loss();
            } else {
                // The host stays up without the process, and refuses connections.
                launch.node.new_process();
            }
            if stop.is_none() && event_log.mentions("`ottla quorum rejoin", lines_before) {
                let outcome = launch.rejoin().await.map_or_else(|error| error.0, |()| "done".to_owned());
                let details = format!("node {node_id}: {outcome}");
                event_log.note(&world, "command: quorum rejoin, as a log has advised", &details);
                self.state().has_rejoined = true;
            }
            tokio::select! { biased;
                _ = self.until_stop_requested() => break,
                () = world.sleep(RESTART_BACKOFF) => {}
            }
        }
        self.state().is_active = false;
    }

    /// Starts a process, and returns the receiver of its exit status.
    fn spawn(self, launch: LaunchConfig, sigterm: Arc<Notify>) -> oneshot::Receiver<Result<(), String>> {
        let (report, ended) = oneshot::channel();
        launch.node.clone().spawn(|started| async move {
            let status = match started {
                Ok(node) => self.serve(node, &launch, &sigterm).await,
                Err(error) => Err(error.0),
            };
            drop(report.send(status));
        });
        ended
    }

    async fn serve(&self, node: RunningNode, launch: &LaunchConfig, sigterm: &Notify) -> Result<(), String> {
        let machine = &launch.node.machine;
        if let Some(broker) = node.as_broker() {
            launch.monitor.watch(broker, machine.clone());
        }
        self.has_started(node.cluster_id(), node.as_broker().map(|node| node.broker().controller.clone()));

        tokio::select! { biased;
            () = sigterm.notified() => {}
            reason = node.failed() => return Err(reason),
        }

        if let Some(broker) = node.as_broker() {
            broker.leave().await;
        }
        let clock = machine.env().clock;
        tokio::select! { biased;
            () = node.stop() => Ok(()),
            () = clock.sleep_until(clock.now() + STOP_MAX) => Err("stopping took too long".to_owned()),
        }
    }

    fn has_started(&self, cluster_id: &str, metadata: Option<ControllerHandle>) {
        let mut state = self.state();
        state.cluster_ids.push(cluster_id.to_owned());
        (state.has_started, state.metadata, state.last_error) = (true, metadata, None);
    }
}
