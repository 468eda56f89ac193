//! Handles failures of log directories and of the metadata log, like Kafka's `LogDirFailureHandler` and `LogManager`. A
//! failed directory is reported to the controller, which moves its leaderships. If the metadata log or the last
//! directory fails, the node must exit. Also runs replica moves between directories, and reports assignments.
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker::channels::controller_channel::ControllerChannel;
use controller::ControllerHandle;
use env::Env;
use protocol::Uuid;
use record::BrokerId;
use replication::{Partition, Replicas};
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
    fn set(&self, reason: String) {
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
    /// The local controller, which provides the latest metadata and stops when the metadata log has failed.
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
        env.spawn.task("moves", Box::pin(async move { watch.run_replica_moves().await }));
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

    /// Moves replicas between this broker's log directories, one at a time.
    async fn run_replica_moves(&self) {
        loop {
            let partition = self.replicas.moves().next().await;
            // The controller must first know the current directory, because a late report of it would undo the move.
            while !self.is_where_the_metadata_says(&partition) {
                self.env.clock.sleep_until(self.env.clock.now() + RETRY_BACKOFF / 10).await;
            }
            let Some(directory) = partition.copy(self.replicas.moves(), &*self.env.clock).await else { continue };
            let assignment = ((partition.topic_id(), partition.name().partition), directory);
            // The controller may have applied the assignment even if no response came, so retry until there is one.
            while !assign(&self.to_controller, self.broker(), vec![assignment]).await.is_empty() {
                self.env.clock.sleep_until(self.env.clock.now() + RETRY_BACKOFF).await;
            }
            // Cleans up if the topic was deleted. Otherwise the copy has already replaced the replica.
            partition.abandon_move();
        }
    }

    /// This broker's id and its broker epoch.
    fn broker(&self) -> (i32, i64) {
        (self.node_id.0, self.lifecycle.epoch())
    }

    /// Whether the metadata assigns this replica to its current directory, or no longer contains the partition.
    fn is_where_the_metadata_says(&self, partition: &Partition) -> bool {
        let image = self.controller.image();
        let topic = image.topics.by_id(partition.topic_id());
        let known = topic.and_then(|topic| topic.partitions.find(partition.name().partition));
        let here = Uuid(partition.directory().id().0);
        known.is_none_or(|known| known.directory_of(self.node_id) == Some(here))
    }
}
