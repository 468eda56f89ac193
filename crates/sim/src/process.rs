//! A node that starts in the background while faults go on, and runs until it is stopped or its machine goes down.
use std::sync::{Arc, OnceLock};

use node::Node;
use sim_cluster::Launch;
use tokio::sync::Notify;

/// A handle for waiting until a node has started, and for stopping it.
#[derive(Clone, Default)]
pub struct Process {
    stop: Arc<Notify>,
    stopped: Arc<Notify>,
    /// Whether the start has succeeded, once that is known.
    starts: Arc<OnceLock<bool>>,
    is_known: Arc<Notify>,
}

impl Process {
    /// Starts the node, and shows it to `observe` if it is a broker. A start may fail only if it `may_be_refused`.
    pub fn spawn(launch: &Launch, may_be_refused: bool, observe: impl FnOnce(&Node) + Send + 'static) -> Self {
        let handle = Self::default();
        let process = handle.clone();
        let machine = launch.machine.clone();
        launch.spawn(move |started| async move {
            let node = match started {
                Ok(node) => node,
                // The power failed during startup. The simulator takes the host down as soon as this task yields.
                Err(_) if machine.disk().is_off() => return,
                Err(error) if may_be_refused => {
                    tracing::debug!(%error, "the broker refuses to start, which is allowed here");
                    return process.set_started(false);
                }
                Err(error) => panic!("{} does not start: {error}", machine.name()),
            };
            if let Some(broker) = node.as_broker() {
                observe(broker);
            }
            process.set_started(true);

            process.stop.notified().await;
            node.stop().await;
            process.stopped.notify_one();
        });
        handle
    }

    fn set_started(&self, starts: bool) {
        self.starts.set(starts).expect("a process starts once");
        self.is_known.notify_one();
    }

    pub fn has_started(&self) -> bool {
        self.starts.get() == Some(&true)
    }

    /// Waits for the end of startup, and returns whether it has succeeded.
    pub async fn starts(&self) -> bool {
        while self.starts.get().is_none() {
            self.is_known.notified().await;
        }
        self.has_started()
    }

    pub async fn stop(&self) {
        self.stop.notify_one();
        self.stopped.notified().await;
    }
}
