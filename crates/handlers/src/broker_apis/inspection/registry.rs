//! Passes the requests of clients and of other brokers to the schema registry.
use broker_services::required_acl_permissions::On;
use data_plane::request_context::Call;
use private_api::registry::{CallRegistry, DescribeRegistryTopic, RegistryResponse, RegistryTopic, WriteRegistry};
use protocol::{ApiKey, ErrorCode};

use super::refusal::Refusal;

/// The registry checks the ACLs.
pub(super) async fn call(call: &Call, query: CallRegistry) -> Result<RegistryResponse, Refusal> {
    Ok(call.broker.registry.call(&call.peer.principal, call.peer.address.ip(), query).await)
}

pub(super) async fn write(call: &Call, query: WriteRegistry) -> Result<Result<RegistryResponse, String>, Refusal> {
    // This is the permission of a follower's Fetch, which every broker has.
    call.check_as(ApiKey::Fetch, On::Cluster).map_err(|_| ErrorCode::ClusterAuthorizationFailed)?;
    Ok(call.broker.registry.write_forwarded(query).await)
}

pub(super) async fn describe_topic(call: &Call, _: DescribeRegistryTopic) -> Result<RegistryTopic, Refusal> {
    call.check_as(ApiKey::DescribeLogDirs, On::Cluster)?;
    call.broker.registry.describe().await.map_err(|reason| Refusal::new(ErrorCode::LeaderNotAvailable, reason))
}
