//! Asks all brokers how far their partitions are uploaded to the bucket, and resolves conflicts with it.
use std::time::Duration;

use env::collections::sorted_indexes;
use private_api::tier::{DescribeTier, Keep, NodeTier, PartitionTier, ResolveTierConflict};
use schemars::JsonSchema;
use serde::Serialize;

use super::tier_ownership::{self, BucketStatus};
use super::traffic::some_results;
use super::{PartialResult, topic_status};
use crate::{Error, Session, inspect};

/// The state of the brokers is wanted also while there is no active controller.
const CONTROLLER_WAIT_MAX: Duration = Duration::from_secs(3);

#[derive(Default)]
pub struct TierReport {
    /// It is empty if the caller may not describe the cluster.
    pub brokers: Vec<NodeTier>,
    /// Ordered by topic, partition and broker.
    pub replicas: Vec<ReplicaTier>,
    /// Why brokers or some of their replicas are missing.
    pub errors: Vec<Error>,
}

#[derive(Clone, Debug, JsonSchema, Serialize)]
pub struct ReplicaTier {
    pub broker: i32,
    #[serde(flatten)]
    pub status: PartitionTier,
}

/// Returns the totals of each broker, without listing its partitions.
pub async fn brokers(session: &Session) -> PartialResult<NodeTier> {
    let query = DescribeTier { only_problems: true, limit: Some(1), ..DescribeTier::default() };
    let (results, errors) = some_results(inspect::ask_all(session, &query).await?)?;
    Ok((results.into_iter().filter_map(|(_, result)| result.node).collect(), errors))
}

/// Asks the active controller, unless the lack of `brokers` shows that the caller may not describe the cluster.
pub async fn bucket(session: &Session, brokers: &[NodeTier], errors: &mut Vec<Error>) -> Option<BucketStatus> {
    if brokers.is_empty() {
        return None;
    }
    let session = session.with_timeout_max(CONTROLLER_WAIT_MAX).with_retry_time_max(CONTROLLER_WAIT_MAX);
    Box::pin(tier_ownership::status(&session)).await.map_err(|error| errors.push(error)).ok()
}

/// Reads all pages of `query` from every broker.
pub async fn describe(session: &Session, mut query: DescribeTier) -> Result<TierReport, Error> {
    if let Some(topic) = &query.topic {
        topic_status::one(session, topic).await?;
    }
    let (results, mut errors) = some_results(inspect::ask_all(session, &query).await?)?;
    let (mut brokers, mut found) = (Vec::new(), Vec::new());
    for (broker, mut page) in results {
        brokers.extend(page.node.take());
        query.after = None;
        loop {
            found.extend(page.partitions.into_iter().map(|status| ReplicaTier { broker, status }));
            if page.next <= query.after {
                break;
            }
            query.after = page.next;
            page = match inspect::ask(session, broker, &query).await {
                Ok(page) => page,
                Err(error) => break errors.push(error),
            };
        }
    }
    let key = |index: usize| (&found[index].status.topic, found[index].status.partition, found[index].broker);
    let order = sorted_indexes(found.len(), &mut |a, b| key(a).cmp(&key(b)));
    let replicas = order.into_iter().map(|index| found[index].clone()).collect();
    Ok(TierReport { brokers, replicas, errors })
}

/// Returns what the leaders that respond know of a topic's partitions. Kafka's brokers know nothing.
pub(super) async fn of_leaders(session: &Session, topic: &str) -> Vec<PartitionTier> {
    let query = DescribeTier { topic: Some(topic.to_owned()), ..DescribeTier::default() };
    let report = Box::pin(describe(session, query)).await.unwrap_or_default();
    report.replicas.into_iter().map(|replica| replica.status).filter(|status| status.is_leader).collect()
}

/// Ends the conflict of a leader's log with the bucket. Returns a sentence that says what was set aside.
pub async fn resolve(session: &Session, leader: &ReplicaTier, keep: Keep) -> Result<String, Error> {
    let query = ResolveTierConflict { topic: leader.status.topic.clone(), partition: leader.status.partition, keep };
    inspect::ask(session, leader.broker, &query).await
}
