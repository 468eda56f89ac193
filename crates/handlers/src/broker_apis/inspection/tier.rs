//! Handles the queries about tiered storage. The state of a partition needs Describe on its topic, and that of the broker
//! needs Describe on the cluster. Resolving a conflict needs Alter on the cluster.
use std::sync::Arc;

use broker_services::required_acl_permissions::On;
use data_plane::request_context::Call;
use data_plane::resource_descriptions::Subjects;
use private_api::confirmation::ClaimHead;
use private_api::discards::{BrokerDiscards, DescribeDiscards, PurgeDiscards};
use private_api::tier::{BrokerTier, DescribeTier, Keep, NodeTier, ResolveTierConflict, VerifiedPartition, VerifyTier};
use protocol::{ApiKey, ErrorCode};
use replication::tiering::{ResolveError, Tiering};

use super::audit::audited;
use super::groups::check_is_broker;
use super::refusal::Refusal;

pub(super) async fn claim_head(call: &Call, query: ClaimHead) -> Result<Result<bool, String>, Refusal> {
    check_is_broker(call)?;
    let tiering = call.broker.tiering.as_ref().ok_or_else(|| Refusal::invalid("this broker has no ottla.tier.url"))?;
    Ok(tiering.claim_head(&query).await)
}

pub(super) async fn describe(call: &Call, query: DescribeTier) -> Result<BrokerTier, Refusal> {
    let (broker, sees_cluster) = (&call.broker, call.may_as(ApiKey::DescribeLogDirs, On::Cluster));
    if let Some(topic) = &query.topic {
        call.check_as(ApiKey::ListOffsets, On::Topic(topic))?;
        broker.image().topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    }
    let Some(tiering) = &broker.tiering else {
        let problems = broker.replicas.missing_store_notice().into_iter().collect();
        let node = NodeTier { broker: broker.node_id.0, problems, ..NodeTier::default() };
        return Ok(BrokerTier { node: sees_cluster.then_some(node), ..BrokerTier::default() });
    };
    let listed = tiering.describe(&query, &|topic| call.may_as(ApiKey::ListOffsets, On::Topic(topic)));
    Ok(BrokerTier { node: sees_cluster.then(|| tiering.describe_node()), ..listed })
}

pub(super) async fn verify(call: &Call, query: VerifyTier) -> Result<VerifiedPartition, Refusal> {
    call.check_as(ApiKey::ListOffsets, On::Topic(&query.topic))?;
    let checked = call.check_as(ApiKey::DescribeLogDirs, On::Cluster);
    checked.map_err(|code| Refusal::new(code, "this needs Describe on the cluster"))?;

    let partition =
        call.broker.replicas.partition(&query.topic, query.partition).ok_or(ErrorCode::NotLeaderOrFollower)?;
    let tiering = call.broker.tiering.as_ref().ok_or_else(|| Refusal::invalid("this broker has no ottla.tier.url"))?;
    tiering.verify(&partition).await.map_err(|error| Refusal::new(ErrorCode::KafkaStorageError, error.to_string()))
}

pub(super) async fn resolve(call: &Call, query: ResolveTierConflict) -> Result<String, Refusal> {
    let checked = call.check_as(ApiKey::AlterReplicaLogDirs, On::Cluster);
    checked.map_err(|code| Refusal::new(code, "this needs Alter on the cluster"))?;

    let kept = match query.keep {
        Keep::Log => "log",
        Keep::Bucket => "bucket",
        Keep::Objects => "objects",
    };
    let subject = format!("tier conflict of partition {}-{} keeps the {kept}", query.topic, query.partition);
    audited(call, ApiKey::DeleteRecords, Subjects::one(subject), resolve_conflict(call, &query)).await
}

async fn resolve_conflict(call: &Call, query: &ResolveTierConflict) -> Result<String, Refusal> {
    let assigned =
        call.broker.image().topics.by_name(&query.topic).map(|it| it.partitions.find(query.partition).is_some());
    if assigned != Some(true) {
        return Err(ErrorCode::UnknownTopicOrPartition.into());
    }
    tiering_of(call)?.resolve(&query.topic, query.partition, query.keep).await.map_err(refusal)
}

pub(super) async fn describe_discards(call: &Call, query: DescribeDiscards) -> Result<BrokerDiscards, Refusal> {
    if let Some(topic) = &query.topic {
        call.check_as(ApiKey::ListOffsets, On::Topic(topic))?;
    }
    let is_visible = |topic: &str| call.may_as(ApiKey::ListOffsets, On::Topic(topic));
    Ok(Box::pin(tiering_of(call)?.describe_discards(&query, &is_visible)).await)
}

pub(super) async fn purge(call: &Call, query: PurgeDiscards) -> Result<u32, Refusal> {
    let checked = call.check_as(ApiKey::AlterReplicaLogDirs, On::Cluster);
    let checked = checked.and_then(|()| call.check_as(ApiKey::DeleteRecords, On::Topic(&query.topic)));
    checked.map_err(|code| Refusal::new(code, "this needs Alter on the cluster and Delete on the topic"))?;

    let subject = format!("purge discarded records of partition {:.249}-{}", query.topic, query.partition);
    let purged = async { Box::pin(tiering_of(call)?.purge(&query)).await.map_err(refusal) };
    audited(call, ApiKey::DeleteRecords, Subjects::one(subject), purged).await
}

fn tiering_of(call: &Call) -> Result<&Arc<Tiering>, Refusal> {
    call.broker.tiering.as_ref().ok_or_else(|| Refusal::invalid("this broker has no ottla.tier.url"))
}

fn refusal(error: ResolveError) -> Refusal {
    match error {
        ResolveError::Failed(reason) => Refusal::new(ErrorCode::KafkaStorageError, reason),
        ResolveError::NotLeader => ErrorCode::NotLeaderOrFollower.into(),
        ResolveError::Refused(reason) => Refusal::invalid(reason),
    }
}
