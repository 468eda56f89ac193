//! Handles the query with which followers of tiered partitions learn where to begin. It needs ClusterAction.
use data_plane::request_context::Call;
use private_api::follower_starts::{FollowerStart, ReadFollowerStarts};

use super::groups::check_is_broker;
use super::refusal::Refusal;

pub(super) async fn read(call: &Call, query: ReadFollowerStarts) -> Result<Vec<Option<FollowerStart>>, Refusal> {
    check_is_broker(call)?;
    Ok(call.broker.replicas.follower_starts(&query, call.broker.tiering.as_ref()).await)
}
