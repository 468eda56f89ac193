//! The machines, timeouts and storage settings that a seed of the cluster simulation draws.
use std::sync::Arc;

use env::sim::{SeededRng, World};
use node::Tuning;
use record::BrokerId;
use sim_cluster::Cluster;
use storage::Settings;

use super::MIN_IN_SYNC;
use super::scenario::ClusterPlan;
use crate::clients::admin::REPLICAS_MAX;
use crate::clients::transactions::INTERNAL_PARTITIONS;
use crate::clients::{registry, streams_groups};
use crate::shape::Controllers;
use crate::single_broker::broker::RESOURCES;

const FIRST_SEPARATE_CONTROLLER: i32 = 1001;
const KEYS: &[&str] = &[
    "group.share.heartbeat.interval.ms=500",
    "group.share.min.heartbeat.interval.ms=1",
    "group.share.min.record.lock.duration.ms=1000",
    "group.share.min.session.timeout.ms=1",
    "group.share.session.timeout.ms=3000",
    "group.streams.heartbeat.interval.ms=500",
    "group.streams.initial.rebalance.delay.ms=300",
    "group.streams.min.heartbeat.interval.ms=1",
    "group.streams.min.session.timeout.ms=1",
    "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    "share.coordinator.snapshot.update.records.per.snapshot=20",
    "share.coordinator.state.topic.prune.interval.ms=1000",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
];

pub fn rack_of(broker: BrokerId) -> String {
    format!("rack-{broker}")
}

impl ClusterPlan {
    /// Makes the machines and their configuration, and starts no node.
    pub(super) fn cluster(&self, world: &World) -> Cluster {
        let mut cluster = self.machines(world);
        let mut chance = SeededRng::new(self.seed ^ 0x5eed_0004);

        let mut storage = crate::single_broker::settings(&mut chance);
        if self.is_large() {
            // The timers of idle brokers would take most of the time of a large simulation.
            let Settings { retention_check, producer_expiration_check, compaction, .. } = Settings::default();
            storage = Settings { retention_check, producer_expiration_check, compaction, ..storage };
        }
        // Some runs have the samplers of traffic and lag, so that those meet the faults too.
        let without_history = !self.extra_clients.transactions;
        cluster.tuning =
            Arc::new(move || Tuning { storage: Some(storage.clone()), without_history, ..Tuning::default() });
        cluster.resources = RESOURCES;

        cluster.add_keys(KEYS);
        cluster.keys.extend(internal_topic_keys(cluster.broker_ids().len().min(REPLICAS_MAX)));
        cluster.keys.extend(self.timeouts(&mut chance));
        if self.has_racks() {
            cluster.keys.push(format!("replica.selector.class={}", node_config::RACK_AWARE_SELECTOR));
        }
        if self.extra_clients.registry {
            cluster.keys.push(format!("{}={}", registry::LISTENER.0, registry::LISTENER.1));
        }

        for &id in cluster.machines.keys() {
            let mut keys = self.shape.own_keys(self.seed, id);
            keys.extend(cluster.is_broker(id).then(|| format!("log.dirs={}", self.shape.log_dirs().join(","))));
            keys.extend(self.has_racks().then(|| format!("broker.rack={}", rack_of(BrokerId(id)))));
            cluster.node_keys.insert(id, keys);
        }
        cluster
    }

    fn machines(&self, world: &World) -> Cluster {
        let are_controllers_apart =
            matches!(self.shape.controllers, Some(Controllers::Separate | Controllers::Colocated));
        let draws_quorum = self.brokers >= 3 && self.seed.is_multiple_of(2) && !self.failovers;
        let voters = if self.is_large() || are_controllers_apart || draws_quorum { 3 } else { 1 };

        let mut cluster = Cluster::new(world, self.brokers as i32 + i32::from(self.failovers), voters);
        cluster.first_separate_controller = are_controllers_apart.then_some(FIRST_SEPARATE_CONTROLLER);
        for (voter, broker) in cluster.voter_ids().zip(1..) {
            match self.shape.controllers {
                Some(Controllers::Separate) => cluster.add_machine(voter),
                Some(Controllers::Colocated) => cluster.add_beside(voter, broker),
                Some(Controllers::Combined) | None => {}
            }
        }
        cluster
    }

    fn timeouts(&self, chance: &mut SeededRng) -> Vec<String> {
        let choices = if self.failovers { 1 } else { 3 };
        let session_ms = *chance.pick(&[600, 2_000, 9_000][..choices]);
        let lag_ms = *chance.pick(&[500, 2_000, 30_000][..choices.max(2)]);
        let fetch_wait_ms = *chance.pick(&[20, 500]);

        let mut keys = vec![
            format!("broker.session.timeout.ms={session_ms}"),
            format!("broker.heartbeat.interval.ms={}", session_ms / 4),
            format!("group.share.record.lock.duration.ms={}", chance.pick(&[1_000, 3_000])),
            format!("group.streams.session.timeout.ms={}", streams_groups::SESSION.as_millis()),
        ];
        // The check of idle partitions needs the default lag time, so that the stall timeout comes first.
        keys.extend((!self.extra_clients.idle_partitions).then(|| format!("replica.lag.time.max.ms={lag_ms}")));
        keys.extend((!self.is_large()).then(|| format!("replica.fetch.wait.max.ms={fetch_wait_ms}")));
        keys
    }
}

fn internal_topic_keys(replicas: usize) -> Vec<String> {
    let mut keys = Vec::new();
    for topic in ["offsets.topic", "share.coordinator.state.topic", "transaction.state.log"] {
        keys.push(format!("{topic}.num.partitions={INTERNAL_PARTITIONS}"));
        keys.push(format!("{topic}.replication.factor={replicas}"));
        keys.extend((topic != "offsets.topic").then(|| format!("{topic}.min.isr={}", MIN_IN_SYNC.min(replicas))));
    }
    keys
}
