//! The hardware and the configuration file of each simulated node.
use std::sync::Arc;

use env::sim::Host;
use node_config::{Config, Profile, Sources};

use super::{Hosts, Layout};
use crate::cluster::PORT;
use crate::shape::override_keys;
use crate::single_broker::broker::DATA;

/// The machine of a broker. By default it has no limits, and the rack and log directories of the cluster's shape.
#[derive(Clone, Debug, Default)]
pub struct Hardware {
    pub rack: Option<String>,
    /// The log directories, which are apart from the metadata log if there are any.
    pub volumes: Vec<Volume>,
    pub disk_bytes_per_second: u64,
    pub network_bytes_per_second: u64,
}

/// A log directory that is a file system of its own.
#[derive(Clone, Copy, Debug)]
pub struct Volume {
    pub path: &'static str,
    pub total_bytes: u64,
    /// The space that other programs take.
    pub foreign_bytes: u64,
}

const CONTROLLER_PORT: u16 = 9093;

/// The configuration of all nodes. No seed lasts a day, so only a wrong clock can make anything expire.
const KEYS: [&str; 17] = [
    "controller.listener.names=CONTROLLER",
    "default.replication.factor=3",
    "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    "log.cleaner.delete.retention.ms=86400000",
    "log.retention.hours=24",
    "min.insync.replicas=2",
    "offsets.retention.check.interval.ms=2000",
    "offsets.retention.minutes=1440",
    "offsets.topic.num.partitions=1",
    "offsets.topic.replication.factor=3",
    "ottla.http.listener=",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=2000",
    "transaction.remove.expired.transaction.cleanup.interval.ms=2000",
    "transaction.state.log.min.isr=2",
    "transaction.state.log.num.partitions=1",
    "transaction.state.log.replication.factor=3",
    "transactional.id.expiration.ms=86400000",
];

impl Hardware {
    /// Gives a machine these limits and volumes, also after its disk has been replaced.
    pub(super) fn install(&self, machine: &Host) {
        machine.limit_disk(self.disk_bytes_per_second);
        machine.limit_network(self.network_bytes_per_second);
        for volume in &self.volumes {
            machine.disk().mount(volume.path, volume.total_bytes, volume.foreign_bytes);
        }
    }

    fn keys(&self, log_dirs: &[&str]) -> Vec<String> {
        let paths: Vec<&str> = self.volumes.iter().map(|volume| volume.path).collect();
        let mut keys = match paths.is_empty() {
            true => vec![format!("log.dirs={}", log_dirs.join(","))],
            false => vec![format!("log.dirs={}", paths.join(",")), format!("metadata.log.dir={DATA}")],
        };
        keys.extend(self.rack.iter().map(|rack| format!("broker.rack={rack}")));
        keys
    }
}

impl Hosts {
    pub(super) fn config(&self, node: i32) -> Arc<Config> {
        if let Some(config) = self.with(node, |host| host.config.clone()) {
            return config;
        }
        let at = |node: i32, port: u16| self.listener(node, port);
        let broker = self.brokers().contains(&node).then(|| ("broker", format!("PLAINTEXT://{}", at(node, PORT))));
        let is_voter = self.voters().contains(&node);
        let controller = is_voter.then(|| ("controller", format!("CONTROLLER://{}", at(node, CONTROLLER_PORT))));
        let (roles, listeners): (Vec<&str>, Vec<String>) = broker.into_iter().chain(controller).unzip();
        let mut keys: Vec<String> = KEYS.map(str::to_owned).into();
        keys.extend([
            format!("node.id={node}"),
            format!("process.roles={}", roles.join(",")),
            format!("listeners={}", listeners.join(",")),
            format!("metadata.log.max.record.bytes.between.snapshots={}", self.state().snapshot_after_bytes),
        ]);
        let is_broker = roles.contains(&"broker");
        let log_dirs = if is_broker { self.shape.log_dirs() } else { &[DATA] };
        keys.extend(self.with(node, |host| host.hardware.keys(log_dirs)));
        // Two racks, so that some brokers share one.
        keys.extend((is_broker && self.shape.has_racks).then(|| format!("broker.rack=rack-{}", node % 2)));
        keys.extend(self.state().keys.iter().cloned());
        override_keys(&mut keys, self.with(node, |host| host.own_keys.clone()));
        let listed = if self.state().lists_all { self.voters() } else { vec![1] };
        let list = |entry: &dyn Fn(i32) -> String| listed.iter().map(|id| entry(*id)).collect::<Vec<_>>().join(",");
        if self.layout == Layout::Grown {
            let servers = list(&|id| at(id, CONTROLLER_PORT).to_string());
            keys.push(format!("controller.quorum.bootstrap.servers={servers}"));
            keys.push("controller.quorum.auto.join.enable=true".to_owned());
        } else {
            keys.push(format!("controller.quorum.voters={}", list(&|id| format!("{id}@{}", at(id, CONTROLLER_PORT)))));
        }
        let sources = Sources {
            profile: Profile::Server,
            file: None,
            variables: &[],
            overrides: &keys,
            strict: false,
            ephemeral: false,
        };
        let config = Arc::new(Config::load(&sources).unwrap_or_else(|errors| panic!("{errors}")));
        self.with(node, |host| host.config.insert(config).clone())
    }
}
