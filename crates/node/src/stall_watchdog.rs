//! Bounds the waits of the committers and the coordinators. Once a second it wakes those that have work and have made
//! no progress, so that a lost wake-up costs seconds and not a restart. It wakes nothing on an idle node. The disk
//! monitor reports a committer that stays stalled, and the coordinators report their own stalls. The checks of
//! clients' state share its timer.
use std::sync::Arc;
use std::time::Duration;

use broker_services::Broker;
use controller::ControllerHandle;
use env::Env;
use storage::{CommitterWait, DiskActivity, LogDir};

use crate::settings::producer_budget::ProducerBudget;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the task, which ends when the controller stops. `metadata_directory` holds the metadata log.
pub(crate) fn start(
    env: &Env,
    controller: &ControllerHandle,
    metadata_directory: &LogDir,
    broker: Option<&Arc<Broker>>,
    producer_budget: Option<ProducerBudget>,
) {
    let directories =
        broker.iter().flat_map(|broker| broker.replicas.directories().online()).chain([metadata_directory]);
    let mut committers: Vec<WatchedCommitter> = directories.map(WatchedCommitter::new).collect();
    let (clock, controller, broker) = (env.clock.clone(), controller.clone(), broker.map(Arc::downgrade));
    let watch = async move {
        loop {
            tokio::select! { biased;
                () = controller.ended() => return,
                () = clock.sleep_until(clock.now() + CHECK_INTERVAL) => {}
            }
            committers.iter_mut().for_each(WatchedCommitter::check);
            if let Some(broker) = broker.as_ref().and_then(std::sync::Weak::upgrade) {
                broker.check_coordinators();
                if let Some(budget) = &producer_budget {
                    budget.apply(&broker);
                }
                broker.check_client_state();
                broker.check_late_transactions();
            }
        }
    };
    env.spawn.task("stall watchdog", Box::pin(watch));
}

struct WatchedCommitter {
    directory: LogDir,
    last: DiskActivity,
    is_logged: bool,
}

impl WatchedCommitter {
    fn new(directory: &LogDir) -> Self {
        Self { directory: directory.clone(), last: directory.activity(), is_logged: false }
    }

    fn check(&mut self) {
        let activity = self.directory.activity();
        if std::mem::replace(&mut self.last, activity) != activity || !activity.has_work {
            self.is_logged = false;
            return;
        }
        let has_missed_wake_up = self.directory.committer_wait() == Some(CommitterWait::WakeUp);
        if has_missed_wake_up && !std::mem::replace(&mut self.is_logged, true) {
            tracing::warn!(
                directory = %self.directory.path().display(),
                "appends have waited for a second while the committer thread did not run; it is woken again"
            );
        }
        self.directory.wake_threads();
    }
}
