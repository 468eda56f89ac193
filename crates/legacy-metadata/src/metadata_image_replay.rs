//! Replays the records of a pre-KRaft (format 1) metadata log into a metadata image. Some of these records changed
//! partition leaders implicitly, so the rules for that are here too.

use metadata::{Broker, Delta, Image, Partition, Replicas, Resource};
use record::LeaderEpoch;

use crate::metadata_records::{DecodeError, Record};
use crate::record_decoder::decode;

/// Builds a metadata image from the Raft log entries of a pre-KRaft metadata log.
#[derive(Debug, Default)]
pub struct Format1 {
    image: Image,
    next_broker_epoch: i64,
}

impl Format1 {
    pub fn load(&mut self, entry: &[u8]) -> Result<(), DecodeError> {
        for record in decode(entry) {
            self.apply(record?);
        }
        Ok(())
    }

    /// Returns the image, and a broker epoch that is higher than any in the log.
    pub fn finish(mut self) -> (Image, i64) {
        // An empty ISR means that the only replica's directory is offline. Kafka keeps such a replica in the ELR.
        self.change_partitions(|partition| {
            (partition.isr.is_empty() && partition.replicas.len() == 1)
                .then(|| Partition { elr: partition.replicas.clone(), ..partition.clone() })
        });
        (self.image, self.next_broker_epoch)
    }

    fn apply(&mut self, record: Record) {
        let image = &mut self.image;
        match record {
            Record::Broker(broker) => {
                self.next_broker_epoch = self.next_broker_epoch.max(broker.epoch.saturating_add(1));
                image.brokers.insert(broker);
            }
            Record::BrokerDirectories { broker, epoch, directories } => {
                let Some(found) = image.brokers.find_mut(broker, epoch) else { return };
                found.directories = directories;
                let broker = found.clone();
                self.change_partitions(|partition| with_directories(partition, &broker));
            }
            Record::BrokerFenced { broker, epoch, fenced } => {
                if let Some(broker) = image.brokers.find_mut(broker, epoch) {
                    broker.fenced = fenced;
                }
            }
            Record::BrokerRemoved(broker) => drop(image.brokers.remove(broker)),
            Record::ClientQuota { entity, key, limit } => image.quotas.set(entity, key, limit),
            Record::Config { resource, name, value } => image.configs.set(&resource, name, value),
            Record::Feature { name, level } => std::sync::Arc::make_mut(&mut image.features).set(name, level),
            Record::LeadershipRenewed(broker) => self.change_partitions(|partition| {
                (partition.leader == Some(broker)).then(|| with_next_epochs(partition.clone()))
            }),
            Record::NextBrokerEpoch(epoch) => self.next_broker_epoch = self.next_broker_epoch.max(epoch),
            Record::NextProducerId(id) => image.next_producer_id = image.next_producer_id.max(id),
            Record::Partition { topic, index, partition } => drop(image.topics.set_partition(topic, index, partition)),
            Record::ScramCredential { key, credential } => image.scram.set(key, credential),
            Record::Topic { id, name } => image.topics.insert(id, name),
            Record::TopicRemoved(id) => {
                image.removed.push(id);
                if let Some(topic) = image.topics.remove(id) {
                    image.configs.remove(&Resource::Topic(topic.name.clone()));
                }
            }
        }
    }

    /// Replaces every partition for which `change` returns a new one.
    fn change_partitions(&mut self, change: impl Fn(&Partition) -> Option<Partition>) {
        let all = Delta::of_all(&self.image).partitions;
        for (topic, index) in all {
            let found = self.image.topics.by_id(topic).and_then(|topic| topic.partitions.find(index));
            if let Some(changed) = found.and_then(|partition| change(partition)) {
                self.image.topics.set_partition(topic, index, changed);
            }
        }
    }
}

fn with_next_epochs(partition: Partition) -> Partition {
    Partition {
        leader_epoch: LeaderEpoch(partition.leader_epoch.value().saturating_add(1)),
        partition_epoch: partition.partition_epoch.saturating_add(1),
        ..partition
    }
}

/// The partition's new state after its broker has reported its online directories, or `None` if nothing changes.
fn with_directories(partition: &Partition, broker: &Broker) -> Option<Partition> {
    let is_online = broker.has_online_directory(partition.directory_of(broker.id)?);
    let is_last = partition.isr.is_empty() || partition.isr[..] == [broker.id];
    let (leader, isr) = match (partition.leader, is_online) {
        (Some(leader), false) if leader == broker.id && is_last => (None, Replicas::new()),
        (None, true) if is_last && partition.replicas.len() == 1 => (Some(broker.id), Replicas::from(&[broker.id])),
        _ => return None,
    };
    Some(with_next_epochs(Partition { leader, isr, ..partition.clone() }))
}
