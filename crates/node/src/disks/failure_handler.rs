//! Handles failures of log directories and of the metadata log, like Kafka's `LogDirFailureHandler` and `LogManager`. A
//! failed directory is reported to the controller, which moves its leaderships. If the metadata log or the last
//! directory fails, the node must exit. Also reports the replicas' directories to the controller.
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker_services::channels::controller_channel::ControllerChannel;
use controller::ControllerHandle;
use env::Env;
use protocol::Uuid;
use record::BrokerId;
use replication::Replicas;
use storage::LogDir;
use tokio::sync::Semaphore;

use crate::cluster::broker_lifecycle::BrokerLifecycle;
use crate::cluster::controller_requests::{ASSIGNMENTS_MAX, assign};

/// Holds the reason why the node must exit, once there is one. Only the first reason is kept.
#[derive(Clone)]
pub(crate) struct FatalFailure {
    reason: Arc<OnceLock<String>>,
    /// This semaphore is closed when the reason is set, which wakes all waiters.
    pending: Arc<Semaphore>,
}

impl Default for FatalFailure {
    fn default() -> Self {
        Self { reason: Arc::default(), pending: Arc::new(Semaphore::new(0)) }
    }
}

impl FatalFailure {
    pub fn set(&self, reason: String) {
        if self.reason.set(reason).is_ok() {
            self.pending.close();
        }
    }

    pub async fn wait(&self) -> String {
        let closed = self.pending.acquire().await;
        assert!(closed.is_err(), "this semaphore never gets permits");
        self.reason.get().cloned().expect("it is set before the semaphore is closed")
    }
}

#[derive(Clone)]
pub(crate) struct FailureHandler {
    pub env: Env,
    /// The local controller, which stops when the metadata log has failed.
    pub controller: ControllerHandle,
    pub to_controller: Arc<ControllerChannel>,
    pub lifecycle: Arc<BrokerLifecycle>,
    pub node_id: BrokerId,
    pub replicas: Arc<Replicas>,
    /// The value of `log.dir.failure.timeout.ms`.
    pub report_max: Duration,
    pub failure: FatalFailure,
}

/// The backoff after the controller has not accepted an AssignReplicasToDirs request.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

impl FailureHandler {
    /// Starts the background tasks, which run for as long as the node does.
    pub fn spawn_tasks(&self) {
        let env = &self.env;
        for directory in self.replicas.directories().opened() {
            let (watch, directory) = (self.clone(), directory.clone());
            env.spawn.task("log directory", Box::pin(async move { watch.follow(directory).await }));
        }
        let watch = self.clone();
        env.spawn.task("assignments", Box::pin(async move { watch.report_assignments().await }));
        let watch = self.clone();
        env.spawn.task(
            "metadata",
            Box::pin(async move {
                watch.controller.ended().await;
                watch.failure.set("the metadata log has failed".to_owned());
            }),
        );
    }

    async fn follow(&self, directory: LogDir) {
        loop {
            let mut failed = std::pin::pin!(directory.failure().notified());
            failed.as_mut().enable();
            if directory.is_offline() {
                break;
            }
            failed.await;
        }
        let path = directory.path();
        if self.replicas.directories().online().next().is_none() {
            return self.failure.set("every log directory has failed".to_owned());
        }
        let deadline = self.env.clock.now() + self.report_max;
        let reported = tokio::select! {
            biased;
            () = self.lifecycle.directory_failed(Uuid(directory.id().0)) => true,
            () = self.env.clock.sleep_until(deadline) => false,
        };
        match reported {
            true => {
                tracing::warn!(directory = %path.display(), "the log directory is offline; the other directories keep serving")
            }
            false => {
                self.failure.set(format!("the failure of {} could not be reported to the controller", path.display()))
            }
        }
    }

    async fn report_assignments(&self) {
        let waiting = self.replicas.placement().assignments();
        loop {
            let assignments = waiting.next(ASSIGNMENTS_MAX).await;
            let left = assign(&self.to_controller, self.broker(), assignments).await;
            if !left.is_empty() {
                waiting.requeue(left);
                self.env.clock.sleep_until(self.env.clock.now() + RETRY_BACKOFF).await;
            }
        }
    }

    /// This broker's id and its broker epoch.
    fn broker(&self) -> (i32, i64) {
        (self.node_id.0, self.lifecycle.epoch())
    }
}
