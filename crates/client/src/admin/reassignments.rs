//! Changes the replication factor of topics, with AlterPartitionReassignments. Replicas that remain do not move.
use std::collections::{BTreeMap, BTreeSet};

use env::collections::Collect;
use private_api::admin_messages::{Assignment, Preview, Request};
use private_api::moves::{Blocked, Cause};
use protocol::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use protocol::private_fields::IS_PLANNED;
use protocol::{ErrorCode, TaggedField};
use record::TopicPartition;
use serde::Serialize;

use super::balancing::{self, Refusal, Verdict, check_controller_response};
use super::configs::{self, Resource, ResourceKind};
use super::{PartialResult, cluster, partition_moves, partitions};
use crate::request_routing::by_topic;
use crate::{Broker, Error, ErrorKind, Hint, Partition, Session, Topics};

/// A partition with its current and its new replicas.
#[derive(Serialize)]
pub struct Reassignment {
    pub topic: String,
    pub partition: i32,
    pub old: Vec<i32>,
    pub new: Vec<i32>,
}

/// Plans the reassignments that give each partition of the named topics `wanted` replicas.
pub async fn plan(session: &Session, names: &[String], wanted: usize) -> PartialResult<Reassignment> {
    // New replicas go to the brokers with the fewest replicas, so the metadata of all topics is needed.
    let cluster = session.client.metadata(Topics::All).await?;
    let brokers = cluster.brokers.len();
    if wanted > brokers {
        return Err(Error::new(format!("{wanted} replicas need as many brokers, and the cluster has {brokers}")));
    }
    let mut spread = ReplicaPlacer::of(&cluster.brokers, cluster.topics.iter().flat_map(|topic| &topic.partitions));
    // A client that gets no status cannot start a reassignment either, so its plan may ignore drains and moves.
    let optional = session.for_optional_request();
    let ongoing = partitions::ongoing(&optional).await;
    if ongoing.is_ok()
        && let Ok(Some(status)) = balancing::status_if_supported(&optional).await
    {
        spread.draining = status.brokers.iter().filter(|it| it.is_draining || it.is_removing).map(|it| it.id).collect();
        let is_unfit = |it: &&Blocked| matches!(it.cause, Cause::ConfigMismatch | Cause::Unreachable);
        let in_maintenance = status.brokers.iter().filter(|it| it.is_in_maintenance).map(|it| it.id);
        spread.avoided =
            status.blocked.iter().filter(is_unfit).filter_map(|it| it.broker).chain(in_maintenance).collect();
    }
    let ongoing = ongoing.unwrap_or_default();
    let targets = cluster.brokers.keys().filter(|id| !spread.draining.contains(id)).count();
    let (mut plan, mut errors) = (Vec::new(), Vec::new());
    let mut seen = BTreeSet::new();
    for name in names.iter().filter(|name| seen.insert(*name)) {
        let Some(topic) = cluster.topic(name).filter(|topic| !topic.error.is_error()) else {
            errors.push(Error::from_code(name, ErrorCode::UnknownTopicOrPartition.code(), None));
            continue;
        };
        for partition in &topic.partitions {
            // The metadata of a moving partition has its old and its new replicas.
            let moving = ongoing.get(&TopicPartition::new(name.as_str(), partition.index));
            let old = moving.map_or(&partition.replicas, |it| &it.new).clone();
            if old.len() == wanted {
                continue;
            }
            if wanted > old.len().max(targets) {
                let message = format!("{wanted} replicas need as many brokers, and only {targets} are not draining");
                return Err(Error::new(message).hint(Hint::ListBrokers));
            }
            let new = spread.replicas(&Partition { replicas: old.clone(), ..partition.clone() }, wanted);
            plan.push(Reassignment { topic: name.clone(), partition: partition.index, old, new });
        }
    }
    Ok((plan, errors))
}

/// Returns what the reassignments would copy and risk, by the checks of `ottla partition move`. Without `force`, a risk
/// to records or disks is a reason to refuse them. The new replication factor itself is no such risk.
pub async fn preview(session: &Session, plan: &[Reassignment], force: bool) -> Result<Verdict, Error> {
    if plan.is_empty() {
        return Ok(Ok(Preview::default()));
    }
    let assignment =
        |it: &Reassignment| Assignment { topic: it.topic.clone(), partition: it.partition, replicas: it.new.clone() };
    let assignments: Vec<Assignment> = plan.iter().map(assignment).collect();
    let status = balancing::status_if_supported(session).await?;
    if status.is_some_and(|status| status.previews_factor_changes && !status.is_mixed_cluster) {
        let request = Request::PreviewFactorChange { assignments: assignments.clone(), force };
        match balancing::verdict(session, &request).await? {
            // The brokers can tell their sizes and space themselves, while the controller waits for their reports.
            None | Some(Err(Refusal { is_retriable: true, .. })) => {}
            Some(verdict) => return Ok(verdict),
        }
    }
    let min_isrs = min_isrs(session, plan.iter().filter(|it| it.new.len() < it.old.len())).await?;
    let (cluster, brokers) = (session.client.metadata(Topics::All).await?, cluster::brokers(session).await?);
    partition_moves::check_assignments(&cluster, &brokers, &assignments)?;
    partition_moves::preview_by_kafka_apis(session, &cluster, &brokers, &assignments, &min_isrs, force).await
}

/// Returns `min.insync.replicas` of the topics of these reassignments, as far as the client may describe it.
async fn min_isrs(
    session: &Session,
    plan: impl Iterator<Item = &Reassignment>,
) -> Result<BTreeMap<String, usize>, Error> {
    let (topics, mut min_isrs): (BTreeSet<&String>, _) = (plan.map(|it| &it.topic).collect_set(), BTreeMap::new());
    for topic in topics {
        let resource = Resource { kind: ResourceKind::Topic, name: topic.clone() };
        match configs::describe(session, &resource, Some(vec!["min.insync.replicas".to_owned()])).await {
            Ok(entries) => {
                min_isrs.extend(entries.first().and_then(|it| Some((topic.clone(), it.value.as_ref()?.parse().ok()?))));
            }
            Err(Error { kind: ErrorKind::NotAuthorized, .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(min_isrs)
}

/// Starts reassignments that [`preview`] has accepted. Returns the errors of those that the controller rejects.
pub async fn start(session: &Session, plan: &[Reassignment]) -> Result<Vec<Error>, Error> {
    let target = |it: &Reassignment| (TopicPartition::new(it.topic.as_str(), it.partition), Some(it.new.clone()));
    let targets: Vec<_> = plan.iter().map(target).collect();
    let unpinned = TaggedField { tag: IS_PLANNED, value: Default::default() };
    Ok(alter(session, &targets, vec![unpinned]).await?.into_values().collect())
}

/// Sends AlterPartitionReassignments, in which a partition without new replicas has its reassignment cancelled. Returns
/// the errors of the partitions that the controller rejects.
pub(super) async fn alter(
    session: &Session,
    targets: &[(TopicPartition, Option<Vec<i32>>)],
    unknown_tagged_fields: Vec<TaggedField>,
) -> Result<BTreeMap<TopicPartition, Error>, Error> {
    let replicas: BTreeMap<&TopicPartition, &Option<Vec<i32>>> =
        targets.iter().map(|(id, new)| (id, new)).collect_map();
    let partition = |id: &TopicPartition| ReassignablePartition {
        partition_index: id.partition,
        replicas: replicas[id].clone(),
        ..Default::default()
    };
    let topic = |name, partitions| ReassignableTopic { name, partitions, ..Default::default() };
    let (topics, timeout_ms) = (by_topic(replicas.keys().copied(), partition, topic), session.timeout_ms());
    let request =
        AlterPartitionReassignmentsRequest { topics, timeout_ms, unknown_tagged_fields, ..Default::default() };
    let send = || async {
        let response = session.client.controller().await?.call_within(&request, 0..=1, session.timeout).await?;
        check_controller_response(response.error_code, response.error_message.as_deref())?;
        Ok(response.responses)
    };
    let mut errors = BTreeMap::new();
    for topic in session.across_restarts(send).await? {
        for partition in topic.partitions {
            let id = TopicPartition::new(topic.name.as_str(), partition.partition_index);
            if let Err(error) = Error::check(&id.to_string(), partition.error_code, partition.error_message.as_deref())
            {
                errors.insert(id, error);
            }
        }
    }
    Ok(errors)
}

/// Counts the replicas on each broker, in order to place new replicas evenly.
struct ReplicaPlacer<'a> {
    brokers: &'a BTreeMap<i32, Broker>,
    counts: BTreeMap<i32, usize>,
    /// The brokers that get no new replicas.
    draining: Vec<i32>,
    /// The brokers that get new replicas only if there is no other.
    avoided: Vec<i32>,
}

impl<'a> ReplicaPlacer<'a> {
    fn of<'p>(brokers: &'a BTreeMap<i32, Broker>, partitions: impl Iterator<Item = &'p Partition>) -> Self {
        let mut counts: BTreeMap<i32, usize> = brokers.keys().map(|id| (*id, 0)).collect_map();
        for replica in partitions.flat_map(|partition| &partition.replicas) {
            *counts.entry(*replica).or_default() += 1;
        }
        Self { brokers, counts, draining: Vec::new(), avoided: Vec::new() }
    }

    /// Returns the new replica list of a partition. Existing replicas keep their order, since the first is the
    /// preferred leader. New replicas prefer unused racks, and then the brokers with the fewest replicas.
    fn replicas(&mut self, partition: &Partition, wanted: usize) -> Vec<i32> {
        let (mut replicas, brokers) = (partition.replicas.clone(), self.brokers);
        let rack = |id: &i32| brokers.get(id).and_then(|broker| broker.rack.as_ref());
        while replicas.len() > wanted {
            // Remove the replicas outside the ISR first, then those on draining brokers, then those that share a rack, and
            // the leader last.
            let is_out_of_sync = |id: &i32| !partition.isr.contains(id) && *id != partition.leader;
            let late = replicas.iter().rposition(is_out_of_sync);
            let late =
                late.or_else(|| replicas.iter().rposition(|id| self.draining.contains(id) && *id != partition.leader));
            let shares_rack =
                |id: &i32| rack(id).is_some() && replicas.iter().any(|it| it != id && rack(it) == rack(id));
            let late = late.or_else(|| replicas.iter().rposition(|id| shares_rack(id) && *id != partition.leader));
            let place = late.or_else(|| replicas.iter().rposition(|id| *id != partition.leader)).unwrap_or(0);
            let gone = replicas.remove(place);
            self.counts.entry(gone).and_modify(|count| *count -= 1);
        }
        while replicas.len() < wanted {
            let racks: Vec<_> = replicas.iter().filter_map(rack).collect();
            let free = self.brokers.keys().filter(|id| !replicas.contains(id) && !self.draining.contains(id));
            let shares_rack = |id: &i32| rack(id).is_some_and(|rack| racks.contains(&rack));
            let next = free.min_by_key(|id| (self.avoided.contains(id), shares_rack(id), self.counts[*id], **id));
            let next = *next.expect("there are as many brokers as replicas");
            *self.counts.get_mut(&next).expect("all brokers are counted") += 1;
            replicas.push(next);
        }
        replicas
    }
}

#[cfg(test)]
mod tests {
    use crate::Address;

    use super::*;

    fn partition(leader: i32, replicas: &[i32], isr: &[i32]) -> Partition {
        Partition {
            index: 0,
            error: ErrorCode::None,
            leader,
            leader_epoch: 0,
            replicas: replicas.to_vec(),
            isr: isr.to_vec(),
            offline: Vec::new(),
        }
    }

    fn brokers(racks: &[Option<&str>]) -> BTreeMap<i32, Broker> {
        let broker =
            |rack: &Option<&str>| Broker { address: Address::new("localhost", 9092), rack: rack.map(str::to_owned) };
        (1..).zip(racks.iter().map(broker)).collect()
    }

    #[test]
    fn new_replicas_go_where_the_fewest_are() {
        let (brokers, before) = (brokers(&[None; 4]), [partition(1, &[1], &[1]), partition(2, &[2], &[2])]);
        let mut spread = ReplicaPlacer::of(&brokers, before.iter());
        assert_eq!(spread.replicas(&before[0], 2), [1, 3]);
        assert_eq!(spread.replicas(&before[1], 3), [2, 4, 1]);
    }

    #[test]
    fn new_replicas_go_to_other_racks_first() {
        let (brokers, before) = (brokers(&[Some("a"), Some("a"), Some("b")]), partition(1, &[1], &[1]));
        let mut spread = ReplicaPlacer::of(&brokers, [&partition(3, &[3], &[3]), &before].into_iter());
        assert_eq!(spread.replicas(&before, 2), [1, 3]);
        assert_eq!(spread.replicas(&before, 3), [1, 3, 2]);
        assert_eq!(spread.replicas(&partition(1, &[1, 2, 3], &[1, 2, 3]), 2), [1, 3], "a lower factor keeps the racks");
    }

    #[test]
    fn replicas_outside_the_isr_are_removed_first_and_the_leader_last() {
        let (brokers, before) = (brokers(&[None; 3]), partition(3, &[1, 2, 3], &[1, 3]));
        let replicas = |wanted| ReplicaPlacer::of(&brokers, [&before].into_iter()).replicas(&before, wanted);
        assert_eq!((replicas(2), replicas(1)), (vec![1, 3], vec![3]));
    }
}
