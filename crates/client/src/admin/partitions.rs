//! Lists partitions, and the reassignments that are under way with their progress.
use std::collections::BTreeMap;

use env::collections::{ColdSort, Collect};
use private_api::admin_messages::{MoveProgress, Status};
use private_api::moves::{Move, Reason};
use protocol::ApiKey;
use protocol::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use record::TopicPartition;
use serde::Serialize;

use super::balancing::{self, check_controller_response};
use super::log_dir_usage::LogDirUsage;
use super::topics;
use crate::{Error, Partition, Session, Topic, Topics};

#[derive(Serialize)]
pub struct PartitionListing {
    pub topic: String,
    pub partition: i32,
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    /// The size of its largest replica.
    pub bytes: Option<u64>,
    /// The replicas that it will have when its reassignment has ended.
    pub moving_to: Option<Vec<i32>>,
}

/// A reassignment that is under way.
pub(super) struct Ongoing {
    pub old: Vec<i32>,
    pub new: Vec<i32>,
    pub adding: Vec<i32>,
}

/// Lists the partitions of the named topics, or of all if none is named.
pub async fn list(session: &Session, names: &[String]) -> Result<Vec<PartitionListing>, Error> {
    topics::check_exist(session, names).await?;
    let cluster = if names.is_empty() { session.client.metadata(Topics::All).await? } else { session.client.cluster() };
    let usage = LogDirUsage::fetch(session, cluster.brokers.keys().copied()).await;
    // The list is most useful in an outage, so it does without the reassignments if no controller responds.
    let ongoing = ongoing(&session.for_optional_request()).await.unwrap_or_default();
    let listing = |(topic, partition): (&Topic, &Partition)| {
        let id = TopicPartition::new(topic.name.as_str(), partition.index);
        PartitionListing {
            topic: topic.name.clone(),
            partition: partition.index,
            leader: Some(partition.leader).filter(|leader| *leader >= 0),
            replicas: partition.replicas.clone(),
            isr: partition.isr.clone(),
            bytes: usage.size(&id, &partition.replicas),
            moving_to: ongoing.get(&id).map(|ongoing| ongoing.new.clone()),
        }
    };
    let mut listed: Vec<PartitionListing> = cluster.partitions().map(listing).collect();
    listed.cold_sort_by(|left, right| left.topic.cmp(&right.topic));
    Ok(listed)
}

/// Returns all reassignments that are under way, by topic and partition, and the status of an Ottla controller.
pub async fn moving(session: &Session) -> Result<(Vec<MoveProgress>, Option<Status>), Error> {
    let ongoing = ongoing(session).await?;
    let status = balancing::status_if_supported(session).await?;
    Ok((progress_of(session, &ongoing, status.as_ref()).await, status))
}

/// Adds sizes to reassignments: those in the controller's status, or without one those that the brokers report.
pub(super) async fn progress_of(
    session: &Session,
    ongoing: &BTreeMap<TopicPartition, Ongoing>,
    status: Option<&Status>,
) -> Vec<MoveProgress> {
    let listed = status.iter().flat_map(|status| &status.moving);
    let listed: BTreeMap<(&str, i32), &MoveProgress> =
        listed.map(|it| ((it.planned.topic.as_str(), it.planned.partition), it)).collect_map();
    let holders = ongoing.values().filter(|_| status.is_none()).flat_map(|it| it.old.iter().chain(&it.adding));
    let usage = LogDirUsage::fetch(session, holders.copied().collect_set()).await;
    let progress = |(id, ongoing): (&TopicPartition, &Ongoing)| {
        if let Some(known) = listed.get(&(&*id.topic, id.partition)) {
            return (*known).clone();
        }
        let size = usage.size(id, &ongoing.old).unwrap_or(0);
        let planned = requested_move(id, &ongoing.old, &ongoing.new, size);
        let copied = ongoing.adding.iter().map(|broker| usage.size(id, &[*broker]).unwrap_or(0).min(size));
        MoveProgress { planned, copied_bytes: copied.sum() }
    };
    ongoing.iter().map(progress).collect()
}

/// Describes a move that an operator or a tool has chosen, of a partition with `size_bytes`.
pub(super) fn requested_move(id: &TopicPartition, old: &[i32], new: &[i32], size_bytes: u64) -> Move {
    Move {
        topic: id.topic.to_string(),
        partition: id.partition,
        old_replicas: old.to_vec(),
        new_replicas: new.to_vec(),
        bytes: size_bytes.saturating_mul(new.iter().filter(|broker| !old.contains(broker)).count() as u64),
        reason: Reason::Requested,
    }
}

/// Fetches the reassignments with ListPartitionReassignments. A broker before Kafka 2.4 has none to list.
pub(super) async fn ongoing(session: &Session) -> Result<BTreeMap<TopicPartition, Ongoing>, Error> {
    let request = ListPartitionReassignmentsRequest { timeout_ms: session.timeout_ms(), ..Default::default() };
    let list = || async {
        let connection = session.client.controller().await?;
        if connection.version_of(ApiKey::ListPartitionReassignments, 0..=0).is_err() {
            return Ok(Vec::new());
        }
        let response = connection.call_within(&request, 0..=0, session.timeout).await?;
        check_controller_response(response.error_code, response.error_message.as_deref())?;
        Ok(response.topics)
    };
    let mut ongoing = BTreeMap::new();
    for topic in session.across_restarts(list).await? {
        for partition in topic.partitions {
            let without =
                |others: &[i32]| partition.replicas.iter().copied().filter(|id| !others.contains(id)).collect();
            let (old, new) = (without(&partition.adding_replicas), without(&partition.removing_replicas));
            let id = TopicPartition::new(topic.name.as_str(), partition.partition_index);
            ongoing.insert(id, Ongoing { old, new, adding: partition.adding_replicas });
        }
    }
    Ok(ongoing)
}
