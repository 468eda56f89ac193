//! Configures and starts the broker of the single-broker simulation.
use std::sync::LazyLock;

use env::sim::Host;
use node::{Node, Resources, Tuning};
use node_config::Config;
use storage::Settings;

use crate::cluster::{NodeIdentity, PORT, Process};
use crate::planted_bugs::Bug;

/// The first log directory, which also has the metadata log.
pub const DATA: &str = "/data";
/// The second log directory, in runs that have two.
pub const MORE: &str = "/more";
/// The memory and file descriptor limits that the node is given.
pub const RESOURCES: Resources = Resources { memory_bytes: 256 << 20, open_files_max: 1 << 12 };

/// The parsed configuration, cached because parsing takes longer than many simulated startups.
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
    /// Whether startup is allowed to fail, because reads fail or files are corrupt.
    pub may_be_refused: bool,
}

impl BrokerSetup {
    pub fn start(&self, machine: &Host, seat: &NodeIdentity) -> Process {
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
                    // The power failed during startup. The simulator takes the host down as soon as this task yields.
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
            without_history: true,
            watermark_over_received: self.bug == Some(Bug::HighWatermarkOverReceived),
        }
    }
}
