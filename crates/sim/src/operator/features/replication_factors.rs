//! Changes replication factors for a fault or a remedy, and restores them at the end of the incident.
use metadata::Topic;

use super::Run;
use super::record_census::RecordCensus;
use crate::operator::move_monitor::{partitions, settled};
use crate::operator::write_history::PartitionName;
use crate::operator::{Failure, HEALTHY_MAX, Operator};

/// A topic with fewer replicas would take no writes.
const MIN_ISR: usize = 2;

impl Run {
    /// Leaves a topic of one partition with only these replicas, of which the first leads.
    pub(super) async fn keep_replicas(&mut self, place: PartitionName, brokers: &[i32]) -> Result<(), Failure> {
        let census = RecordCensus::take(&self.scenario);
        self.begin_resizing(place.0);
        self.scenario.assign(&[(place, brokers.to_vec())]).await?;

        // The removed replica is a stray until the others have confirmed its records.
        self.scenario.operator.pause(3_000..4_000).await;
        self.obey_health(&census).await
    }

    pub(super) async fn add_replica(&mut self, place: PartitionName) -> Result<(), Failure> {
        let factor = self.begin_resizing(place.0) + 1;
        self.confirm(&format!("ottla topic replicate {} --replicas {factor}", place.0)).await
    }

    pub(super) async fn lower_replication_factors(&mut self) -> Result<(), Failure> {
        let image = self.scenario.operator.hosts.image();
        let topics: Vec<_> = image.topics.iter().filter(|topic| replication_factor(topic) > MIN_ISR).collect();
        for topic in topics {
            self.begin_resizing(&topic.name);
            self.confirm(&format!("ottla topic replicate {} --replicas {MIN_ISR} --force", topic.name)).await?;
        }
        Ok(())
    }

    pub(super) async fn restore_replication_factors(&mut self) -> Result<(), Failure> {
        for (name, factor) in std::mem::take(&mut self.circumstances.replication_factors) {
            self.command(&format!("ottla topic replicate {name} --replicas {factor} --force --yes")).await?;

            let is_restored = |operator: &Operator| {
                let image = operator.hosts.image();
                let topic = image.topics.by_name(&name).expect("the topic is not deleted");
                topic.partitions.iter().all(|(_, it)| it.replicas.len() == factor && !it.is_reassigning())
            };
            self.scenario.operator.until("a reassignment does not end", HEALTHY_MAX, is_restored).await?;
        }
        self.scenario.operator.hosts.monitor.end_resizing();
        Ok(())
    }

    /// Returns the topic's present replication factor.
    fn begin_resizing(&mut self, name: &str) -> usize {
        let hosts = &self.scenario.operator.hosts;
        let image = hosts.image();
        for (place, ..) in partitions(&image).filter(|(place, ..)| place.0 == name) {
            hosts.monitor.allow_resizing(place);
        }

        let factor = replication_factor(image.topics.by_name(name).expect("the topic is not deleted"));
        self.circumstances.replication_factors.entry(name.to_owned()).or_insert(factor);
        factor
    }
}

fn replication_factor(topic: &Topic) -> usize {
    topic.partitions.iter().map(|(_, partition)| settled(partition).len()).max().unwrap_or(0)
}
