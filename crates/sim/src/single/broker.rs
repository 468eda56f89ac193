//! The product under test: one node on one machine.
use std::sync::LazyLock;

use env::sim::Machine;
use node::config::Config;
use node::{Node, Resources, Tuning};
use storage::Settings;

use crate::cluster::{NodeIdentity, PORT, Process};
use crate::planted_bugs::Bug;

/// The first log directory, which also has the metadata log.
pub const DATA: &str = "/data";
/// The second log directory, in worlds with two.
pub const MORE: &str = "/more";
/// The memory and open files that the node is told it may use.
pub const RESOURCES: Resources = Resources { memory_bytes: 256 << 20, open_files_max: 1 << 12 };

/// Read only once, since reading takes longer than many a start.
static CONFIG: LazyLock<Config> = LazyLock::new(|| {
    let mut config = Config::for_tests(DATA, PORT);
    config.offsets.topic_partitions = 2;
    for listener in &mut config.listeners {
        listener.host = None;
    }
    config
});

#[derive(Clone)]
pub struct BrokerSetup {
    pub settings: Settings,
    pub log_dirs: &'static [&'static str],
    pub bug: Option<Bug>,
    /// Reads fail or files are damaged, so a start may be refused.
    pub may_be_refused: bool,
}

impl BrokerSetup {
    pub fn start(&self, machine: &Machine, seat: &NodeIdentity) -> Process {
        let process = Process::default();
        let (env, machine, setup, ours) = (machine.env(), machine.clone(), self.clone(), process.clone());
        let id = seat.id;
        env.clone().spawn.task(
            "node",
            Box::pin(async move {
                let mut config = CONFIG.clone();
                config.node_id = id.0;
                config.log_dirs = setup.log_dirs.iter().map(Into::into).collect();
                for advertised in &mut config.advertised {
                    advertised.host = Some(machine.ip().to_string());
                }
                let node = match Node::start_tuned(env, &config, RESOURCES, setup.tuning()).await {
                    Ok(node) => node,
                    // Power failed while it was starting: the machine goes down as soon as this step ends.
                    Err(_) if machine.disk().is_off() => return,
                    Err(error) if setup.may_be_refused => {
                        tracing::debug!(%error, "the broker refuses to start, which is allowed here");
                        ours.set_started(false);
                        return;
                    }
                    Err(error) => panic!("the broker does not start: {error}"),
                };
                ours.set_started(true);
                ours.is_to_stop().await;
                node.stop().await;
                ours.has_stopped();
            }),
        );
        process
    }

    fn tuning(&self) -> Tuning {
        let mutant = self.bug.and_then(|bug| bug.mutant());
        Tuning {
            storage: Some(Settings { mutant, ..self.settings.clone() }),
            watermark_over_received: self.bug == Some(Bug::HighWatermarkOverReceived),
        }
    }
}
