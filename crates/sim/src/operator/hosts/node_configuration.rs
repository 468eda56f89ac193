//! The machines, the hardware and the settings of the nodes that an operator runs.
use std::sync::Arc;
use std::time::Duration;

use env::sim::{Host, SeededRng, World};
use node::Tuning;
use sim_cluster::{Cluster, DATA, fault_errors};
use storage::CompactionSettings;

use super::Layout;
use crate::shape::Shape;
use crate::single_broker::broker::RESOURCES;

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

const FIRST_SEPARATE_CONTROLLER: i32 = 101;
const KEYS: &[&str] = &[
    "default.replication.factor=3",
    "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    "min.insync.replicas=2",
    "offsets.topic.num.partitions=1",
    "offsets.topic.replication.factor=3",
    "transaction.state.log.min.isr=2",
    "transaction.state.log.num.partitions=1",
    "transaction.state.log.replication.factor=3",
];
/// No seed with these timers lasts a day, so only a wrong clock can make anything expire.
const TIMERS: [&str; 7] = [
    "log.cleaner.delete.retention.ms=86400000",
    "log.retention.hours=24",
    "offsets.retention.check.interval.ms=2000",
    "offsets.retention.minutes=1440",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=2000",
    "transaction.remove.expired.transaction.cleanup.interval.ms=2000",
    "transactional.id.expiration.ms=86400000",
];

impl Hardware {
    /// Gives a machine these limits and volumes, also after its disk has been replaced.
    pub(super) fn install(&self, machine: &Host) {
        machine.limit_disk(self.disk_bytes_per_second);
        machine.limit_network(self.network_bytes_per_second);
        for volume in &self.volumes {
            fault_errors::FULL_DISK.expect();
            machine.disk().mount(volume.path, volume.total_bytes, volume.foreign_bytes);
        }
    }

    pub(super) fn keys(&self, broker: i32, shape: Shape) -> Vec<String> {
        let paths: Vec<&str> = self.volumes.iter().map(|volume| volume.path).collect();
        let mut keys = match paths.is_empty() {
            true => vec![format!("log.dirs={}", shape.log_dirs().join(","))],
            false => vec![format!("log.dirs={}", paths.join(",")), format!("metadata.log.dir={DATA}")],
        };
        keys.extend(self.rack.iter().map(|rack| format!("broker.rack={rack}")));
        // A shape has two racks, so that some brokers share one.
        keys.extend(shape.has_racks.then(|| format!("broker.rack=rack-{}", broker % 2)));
        keys
    }
}

/// Makes the machines of a layout. Only `base_keys` and `tuning` have timers and limits that differ from the defaults.
pub(super) fn cluster(world: &World, host_prefix: &'static str, layout: Layout, chance: &mut SeededRng) -> Cluster {
    let mut cluster = Cluster::named(world, host_prefix, 1, 3);
    cluster.first_separate_controller = layout.has_separate_controllers().then_some(FIRST_SEPARATE_CONTROLLER);
    cluster.has_distinct_ports = layout == Layout::Crowded;
    for node in (2..=3).chain(cluster.voter_ids()) {
        match (layout, node) {
            (Layout::Crowded, 2 | 101 | 102) => cluster.add_beside(node, 1),
            (Layout::Colocated, FIRST_SEPARATE_CONTROLLER..) => {
                cluster.add_beside(node, node - FIRST_SEPARATE_CONTROLLER + 1)
            }
            _ => cluster.add_machine(node),
        }
    }

    cluster.add_keys(KEYS);
    if layout == Layout::Grown {
        cluster.bootstrap_controllers = vec![1];
        cluster.add_keys(&["controller.quorum.auto.join.enable=true"]);
    }

    let snapshot_after_bytes = *chance.pick(&[4 << 10, 20 << 20]);
    cluster.base_keys = TIMERS.map(str::to_owned).into();
    cluster.base_keys.push(format!("metadata.log.max.record.bytes.between.snapshots={snapshot_after_bytes}"));
    cluster.resources = RESOURCES;
    cluster.tuning = Arc::new(tuning);
    cluster
}

fn tuning() -> Tuning {
    let storage = storage::Settings {
        journal_file_bytes: 128 << 10,
        journal_bytes_max: 4 << 20,
        checkpoint_bytes: 256 << 10,
        commit_bytes_max: 64 << 10,
        memory_bytes_max: 8 << 20,
        syncers: 0,
        free_bytes_min: 1 << 20,
        retention_check: Duration::from_secs(2),
        compaction: CompactionSettings {
            backoff: Duration::from_secs(3),
            key_bytes_max: 16 << 10,
            ..CompactionSettings::default()
        },
        ..storage::Settings::default()
    };
    Tuning { storage: Some(storage), without_history: true, ..Tuning::default() }
}
