//! Inspects the metadata and the replicas of a simulated cluster's nodes, for the invariant checks.
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use controller::ControllerHandle;
use env::sim::Host;
use metadata::Image;
use node::Node;
use record::{BrokerId, Offset, TopicId};
use replication::{Partition, Replicas};
use storage::Log;

use crate::cluster::MIN_IN_SYNC;
use crate::invariant_checks::partition_snapshots::{
    BatchKind, BatchSummary, PartitionMetadata, PartitionSnapshot, Replica, TopicIdPartition,
};

/// The nodes of one cluster. Clones share their state.
#[derive(Clone, Default)]
pub struct Nodes {
    state: Arc<Mutex<NodesState>>,
}

#[derive(Default)]
struct NodesState {
    /// The metadata handle of each node's last process. Its image stays readable after the process has ended.
    followers: BTreeMap<BrokerId, ControllerHandle>,
    /// The replicas of each broker's last process.
    replicas: BTreeMap<BrokerId, (Host, Weak<Replicas>)>,
    /// The newest metadata image seen so far. A restarted node may have an older one.
    newest: Option<Arc<Image>>,
    /// Each replica's log at the last inspection.
    logs: BTreeMap<(BrokerId, TopicIdPartition), Vec<BatchSummary>>,
}

impl Nodes {
    fn state(&self) -> MutexGuard<'_, NodesState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The newest image of the metadata that any node has.
    fn image(&self) -> Option<Arc<Image>> {
        let mut state = self.state();
        let images = state.followers.values().map(ControllerHandle::image).chain(state.newest.clone());
        state.newest = images.max_by_key(|image| image.position.offset);
        state.newest.clone()
    }

    /// The running voter that has load reports, which only the active controller keeps.
    pub fn active_controller(&self, voters: &[BrokerId]) -> Option<BrokerId> {
        let state = self.state();
        let is_up = |voter: &BrokerId| state.replicas.get(voter).is_some_and(|(machine, _)| machine.is_up());
        voters.iter().copied().filter(is_up).find(|voter| {
            let loads = state.followers[voter].loads();
            state.followers.keys().any(|broker| loads.of(*broker).is_some())
        })
    }

    /// Forgets the replicas of a node's last process. The result must be called once the next process has started.
    pub fn observer(&self, id: BrokerId, machine: Host) -> impl FnOnce(&Node) + Send + use<> {
        self.state().replicas.remove(&id);
        self.state().logs.retain(|(broker, _), _| *broker != id);

        let nodes = self.clone();
        move |node| {
            nodes.state().followers.insert(id, node.broker().controller.clone());
            nodes.state().replicas.insert(id, (machine, Arc::downgrade(&node.broker().replicas)));
        }
    }

    /// The leader epoch in which this broker leads or follows the partition, if that is known.
    pub fn leader_epoch(&self, broker: BrokerId, (topic, partition): TopicIdPartition) -> Option<i32> {
        let replicas = self.state().replicas.get(&broker)?.1.upgrade()?;
        let name = self.image()?.topics.by_id(TopicId(topic.0))?.name.clone();
        Some(replicas.partition(&name, partition as i32)?.leader_epoch().value())
    }

    /// The state of the partition in the newest metadata. `None` if the partition does not exist.
    pub fn partition_metadata(&self, (topic, partition): TopicIdPartition) -> Option<PartitionMetadata> {
        let image = self.image()?;
        let partition = image.topics.by_id(TopicId(topic.0))?.partitions.find(partition as i32)?;
        Some(PartitionMetadata {
            leader: partition.leader,
            leader_epoch: partition.leader_epoch.value(),
            partition_epoch: partition.partition_epoch,
            replicas: partition.replicas.to_vec(),
            in_sync: partition.isr.to_vec(),
            eligible: partition.elr.to_vec(),
            last_known_eligible: partition.last_known_elr.to_vec(),
            min_in_sync: MIN_IN_SYNC.min(partition.replicas.len()),
        })
    }

    /// The epoch of the broker's registration in the newest metadata.
    pub fn broker_epoch(&self, broker: BrokerId) -> Option<i64> {
        Some(self.image()?.brokers.find(broker)?.epoch)
    }

    /// Whether some broker limits the rate of catch-up now.
    pub fn is_catch_up_paced(&self) -> bool {
        let state = self.state();
        let running = state.replicas.values().filter(|(machine, _)| machine.is_up());
        running.filter_map(|(_, replicas)| replicas.upgrade()).any(|it| it.limits().catch_up_status().rate.is_some())
    }

    /// How many offsets the replicas outside the ISR lack in all.
    pub fn lag_outside_isr(&self) -> i64 {
        let (image, mut lag) = (self.image().unwrap_or_default(), 0);
        let state = self.state();
        for topic in image.topics.iter() {
            for (index, partition) in topic.partitions.iter() {
                let log_end = |broker: &BrokerId| {
                    Some(state.replicas.get(broker)?.1.upgrade()?.partition(&topic.name, index)?.log().ends().log_end.0)
                };
                let leader_end = partition.leader.as_ref().and_then(log_end).unwrap_or(0);
                let behind = partition.replicas.iter().filter(|broker| !partition.isr.contains(broker));
                lag += behind.map(|broker| (leader_end - log_end(broker).unwrap_or(0)).max(0)).sum::<i64>();
            }
        }
        lag
    }

    pub fn has_leaderless_partition(&self) -> bool {
        self.image().is_some_and(|image| image.topics.leaderless().next().is_some())
    }

    /// The names and partition counts of the topics that do not set `min.insync.replicas`.
    pub fn topics_with_default_min_isr(&self) -> Vec<(String, usize)> {
        let image = self.image().unwrap_or_default();
        let has_default =
            |name: &str| image.configs.value(&metadata::Resource::topic(name), "min.insync.replicas").is_none();
        let topics = image.topics.iter().filter(|topic| has_default(&topic.name));
        topics.map(|topic| (topic.name.to_string(), topic.partitions.len())).collect()
    }

    /// Names the partitions whose ISR is not full, each with its leader, ISR and ELR.
    pub fn describe_shrunk_isrs(&self) -> String {
        let (image, mut lines) = (self.image().unwrap_or_default(), Vec::new());
        for topic in image.topics.iter() {
            for (index, it) in topic.partitions.iter().filter(|(_, it)| it.isr.len() < it.replicas.len()) {
                lines.push(format!(
                    "{}-{index} has leader {:?}, ISR {:?} and ELR {:?}",
                    topic.name, it.leader, it.isr, it.elr
                ));
            }
        }
        lines.join("; ")
    }

    /// The name of a topic in the newest metadata.
    pub fn topic_name(&self, (topic, _): TopicIdPartition) -> Option<String> {
        Some(self.image()?.topics.by_id(TopicId(topic.0))?.name.to_string())
    }

    /// The partition that the schema registry owns, if there is one.
    pub fn registry_place(&self) -> Option<TopicIdPartition> {
        Some((protocol::Uuid(self.image()?.registry_topic()?.id.0), 0))
    }

    pub fn images(&self) -> Vec<(BrokerId, Arc<Image>)> {
        self.state().followers.iter().map(|(broker, follower)| (*broker, follower.image())).collect()
    }

    /// Calls `show` with the present state of the partition on all running brokers.
    pub fn inspect(&self, place: TopicIdPartition, is_relaxed: bool, show: &mut dyn FnMut(&PartitionSnapshot<'_>)) {
        let (Some(image), Some(partition_metadata)) = (self.image(), self.partition_metadata(place)) else { return };
        let Some(topic) = image.topics.by_id(TopicId(place.0.0)) else { return };
        let NodesState { followers, replicas, logs, .. } = &mut *self.state();

        let mut running: Vec<(BrokerId, i64, Arc<Partition>, Vec<BrokerId>)> = Vec::new();
        for (&broker, (_, replicas)) in replicas.iter().filter(|(_, (machine, _))| machine.is_up()) {
            let Some(replicas) = replicas.upgrade() else { continue };
            let partition = replicas.partition(&topic.name, place.1 as i32).filter(|partition| !partition.is_offline());
            let Some(partition) = partition else { continue };
            let Some(epoch) = followers[&broker].image().brokers.find(broker).map(|it| it.epoch) else { continue };

            update_summaries(logs.entry((broker, place)).or_default(), &partition.log());
            let awaited = partition.awaited_replicas();
            running.push((broker, epoch, partition, awaited));
        }
        let replicas = running.iter().map(|(broker, broker_epoch, partition, awaited)| {
            let (log, leader) = (partition.log(), partition.ends(None).ok());
            Replica {
                broker: *broker,
                broker_epoch: *broker_epoch,
                leads: leader.map(|ends| (ends.epoch.value(), &awaited[..])),
                log_start: log.ends().log_start.0,
                log: &logs[&(*broker, place)],
                durable_end: log.ends().durable_end.0,
                high_watermark: leader.map_or(log.high_watermark_learned(), |ends| ends.high_watermark).0,
                last_stable: leader.map_or(0, |ends| ends.last_stable_offset.0),
            }
        });
        show(&PartitionSnapshot {
            place,
            is_relaxed,
            partition_metadata: &partition_metadata,
            replicas: &replicas.collect::<Vec<_>>(),
        });
    }
}

/// Brings `stamps` up to date with one entry for each record of `log`. Offset and leader epoch identify a record, so the
/// leader epoch cache is enough. Reading the log would warm the page cache and so change what the simulation tests.
fn update_summaries(stamps: &mut Vec<BatchSummary>, log: &Log) {
    let ends = log.ends();
    let epoch_at = |offset| log.epoch_at(Offset(offset)).map_or(-1, |epoch| epoch.value());
    let is_gone = |stamp: &mut BatchSummary| {
        stamp.offsets.end > ends.log_end.0 || stamp.leader_epoch != epoch_at(stamp.offsets.start)
    };
    while stamps.pop_if(is_gone).is_some() {}
    for offset in stamps.last().map_or(ends.log_start.0, |stamp| stamp.offsets.end)..ends.log_end.0 {
        let (offsets, leader_epoch) = (offset..offset + 1, epoch_at(offset));
        stamps.push(BatchSummary { offsets, leader_epoch, crc: 0, key: None, content: BatchKind::Plain });
    }
}
