//! Configures and starts the broker of the single-broker simulation.
use std::sync::{Arc, LazyLock};

use env::sim::Host;
use node::{Resources, Tuning};
use node_config::Config;
use sim_cluster::{BROKER_PORT, DATA, Launch};
use storage::Settings;

use crate::cluster::id_of;
use crate::planted_bugs::Bug;
use crate::process::Process;

/// The second log directory, in runs that have two.
pub const MORE: &str = "/more";
/// The memory and file descriptor limits that the node is given.
pub const RESOURCES: Resources = Resources { memory_bytes: 256 << 20, open_files_max: 1 << 12 };

/// The parsed configuration, cached because parsing takes longer than many simulated startups.
static CONFIG: LazyLock<Config> = LazyLock::new(|| {
    let mut config = Config::for_tests(DATA, BROKER_PORT);
    config.offsets.topic_partitions = 2;
    for listener in &mut config.listeners {
        listener.host = None;
    }
    config
});

/// The broker with its machine, whether it is running or not.
pub struct Broker {
    pub machine: Host,
    /// The broker's current process, or its last one.
    pub process: Process,
}

#[derive(Clone)]
pub struct BrokerSetup {
    pub settings: Settings,
    pub log_dirs: &'static [&'static str],
    pub bug: Option<Bug>,
    /// Whether startup is allowed to fail, because reads fail or files are corrupt.
    pub may_be_refused: bool,
}

impl BrokerSetup {
    pub fn start(&self, machine: &Host) -> Process {
        let mut config = CONFIG.clone();
        config.node_id = id_of(0).0;
        config.log_dirs = self.log_dirs.iter().map(Into::into).collect();
        for advertised in &mut config.advertised {
            advertised.host = Some(machine.ip().to_string());
        }

        let setup = self.clone();
        let tuning = Arc::new(move || setup.tuning());
        let launch = Launch { resources: RESOURCES, tuning, ..Launch::new(machine, &config) };
        Process::spawn(&launch, self.may_be_refused, |_| {})
    }

    fn tuning(&self) -> Tuning {
        let mutant = self.bug.and_then(|bug| bug.mutant());
        Tuning {
            storage: Some(Settings { mutant, ..self.settings.clone() }),
            without_history: true,
            watermark_over_received: self.bug == Some(Bug::HighWatermarkOverReceived),
            ..Tuning::default()
        }
    }
}
