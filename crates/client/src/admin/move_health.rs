//! The part of a health check that is about reassignments: what moves, and why something does not.
use private_api::admin_messages::Remaining;
use private_api::moves::{Blocked, Cause, Reason};
use record::TopicPartition;
use serde::Serialize;

use super::partition_moves::by_id;
use super::{balancing, brokers, partitions};
use crate::{Error, Partition, Session};

#[derive(Serialize)]
pub struct MoveHealth {
    /// How many reassignments are under way.
    pub moving: usize,
    /// For each reason, what is under way or still to be started.
    pub remaining: Vec<Remaining>,
    pub blocked: Vec<Blocked>,
    /// The brokers that are new, draining, being removed or in maintenance.
    pub brokers: Vec<BrokerOperations>,
    /// The registered brokers whose nodes are only controllers now.
    #[serde(skip)]
    pub former_brokers: Vec<i32>,
}

#[derive(Serialize)]
pub struct BrokerOperations {
    pub id: i32,
    pub operations: Vec<&'static str>,
}

impl MoveHealth {
    /// Returns the entries about moves that make no progress. Only those make a cluster unhealthy.
    pub fn stalled(&self) -> impl Iterator<Item = &Blocked> {
        self.blocked.iter().filter(|blocked| blocked.cause == Cause::Stalled)
    }
}

/// Describes the moves. Takes those partitions out of `out_of_sync` whose ISR lacks only replicas that a reassignment is
/// adding on `running` brokers.
pub(super) async fn check(
    session: &Session,
    running: &[i32],
    out_of_sync: &mut Vec<(TopicPartition, &Partition)>,
) -> Result<MoveHealth, Error> {
    let ongoing = partitions::ongoing(session).await?;
    out_of_sync.retain(|(id, partition)| {
        let is_arriving =
            |broker| running.contains(broker) && ongoing.get(id).is_some_and(|it| it.adding.contains(broker));
        partition.replicas.iter().any(|broker| !partition.isr.contains(broker) && !is_arriving(broker))
    });
    let status = balancing::status_if_supported(session).await?;
    if !out_of_sync.is_empty() {
        // A reassignment may have ended between the caller's metadata and the list of reassignments.
        let cluster = session.topics_of(out_of_sync.iter().map(|(id, _)| id)).await?;
        let now = by_id(&cluster);
        out_of_sync.retain(|(id, before)| {
            let now = now.get(&(&*id.topic, id.partition));
            now.is_none_or(|now| now.replicas == before.replicas || now.isr.len() < now.replicas.len())
        });
    }
    let mut health = MoveHealth {
        moving: ongoing.len(),
        remaining: Vec::new(),
        blocked: Vec::new(),
        brokers: Vec::new(),
        former_brokers: Vec::new(),
    };
    if let Some(status) = status {
        let brokers =
            status.brokers.iter().map(|it| BrokerOperations { id: it.id, operations: brokers::operations(it) });
        health.brokers = brokers.filter(|broker| !broker.operations.is_empty()).collect();
        health.former_brokers = status.brokers.iter().filter(|it| it.is_controller_only).map(|it| it.id).collect();
        (health.remaining, health.blocked) = (status.remaining, status.blocked);
    } else if !ongoing.is_empty() {
        let moving = partitions::progress_of(session, &ongoing, None).await;
        let bytes = moving.iter().map(|it| it.planned.bytes.saturating_sub(it.copied_bytes)).sum();
        health.remaining.push(Remaining { reason: Reason::Requested, moves: moving.len() as u64, bytes });
    }
    Ok(health)
}
