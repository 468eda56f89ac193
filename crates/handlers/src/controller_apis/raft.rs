//! Authorizes the KRaft requests (votes, log and snapshot fetches, voter changes) and passes them to the quorum.
use broker_services::required_acl_permissions::{self, On};
use protocol::ErrorCode;
use protocol::add_raft_voter_response::AddRaftVoterResponse;
use protocol::begin_quorum_epoch_response::BeginQuorumEpochResponse;
use protocol::describe_quorum_response::DescribeQuorumResponse;
use protocol::end_quorum_epoch_response::EndQuorumEpochResponse;
use protocol::fetch_response::FetchResponse;
use protocol::fetch_snapshot_response::FetchSnapshotResponse;
use protocol::remove_raft_voter_request::RemoveRaftVoterRequest;
use protocol::remove_raft_voter_response::RemoveRaftVoterResponse;
use protocol::update_raft_voter_response::UpdateRaftVoterResponse;
use protocol::vote_response::VoteResponse;
use quorum::kraft::RequestContext;
use record::BrokerId;

use super::request_context::{ControllerCall, ControllerResult};

/// Returns the request's listener and version, which determine the leader endpoint in the response.
fn through(call: &ControllerCall) -> RequestContext<'_> {
    RequestContext { listener: &call.requester.listener, version: call.version }
}

/// Returns from the handler with a top-level authorization error if the client lacks the cluster permission.
macro_rules! check {
    ($call:ident, $response:ident $(, $message:ident)?) => {
        if let Err(error) = $call.check(On::Cluster) {
            $(let $message = Some(required_acl_permissions::message(error).to_owned());)?
            return $call.reply(&$response { error_code: error.code(), $($message,)? ..Default::default() });
        }
    };
}

pub async fn vote(call: ControllerCall) -> ControllerResult {
    check!(call, VoteResponse);
    call.reply(&call.node.quorum.vote(&call.message()?, through(&call)).await)
}

pub async fn begin_quorum_epoch(call: ControllerCall) -> ControllerResult {
    check!(call, BeginQuorumEpochResponse);
    call.reply(&call.node.quorum.begin_quorum_epoch(&call.message()?, through(&call)).await)
}

pub async fn end_quorum_epoch(call: ControllerCall) -> ControllerResult {
    check!(call, EndQuorumEpochResponse);
    call.reply(&call.node.quorum.end_quorum_epoch(&call.message()?, through(&call)).await)
}

pub async fn fetch(call: ControllerCall) -> ControllerResult {
    check!(call, FetchResponse);
    call.reply(&call.node.quorum.fetch(&call.message()?, through(&call)).await)
}

pub async fn fetch_snapshot(call: ControllerCall) -> ControllerResult {
    check!(call, FetchSnapshotResponse);
    call.reply(&call.node.quorum.fetch_snapshot(&call.message()?, through(&call)).await)
}

pub async fn describe_quorum(call: ControllerCall) -> ControllerResult {
    check!(call, DescribeQuorumResponse);
    call.reply(&call.node.quorum.describe_quorum(&call.message()?, through(&call)))
}

pub async fn add_voter(call: ControllerCall) -> ControllerResult {
    check!(call, AddRaftVoterResponse, error_message);
    call.reply(&call.node.quorum.add_raft_voter(&call.message()?).await)
}

pub async fn remove_voter(call: ControllerCall) -> ControllerResult {
    check!(call, RemoveRaftVoterResponse, error_message);
    let request: RemoveRaftVoterRequest = call.message()?;
    // The maintenance lease was granted on the present voters, and fewer may have no majority without its holder.
    let holder = call.node.image().operations.maintenance().map(|lease| lease.broker);
    let is_voter = |id: &BrokerId| call.node.quorum.voters().iter().any(|voter| voter.key.id == *id);
    if let Some(holder) = holder.filter(|id| id.value() != request.voter_id && is_voter(id)) {
        let error_message = Some(format!(
            "Voter {holder} is in maintenance, and the quorum may need voter {} meanwhile. Wait until that has ended, \
             or end it with `ottla broker maintenance {holder} --end`.",
            request.voter_id
        ));
        let error_code = ErrorCode::InvalidRequest.code();
        return call.reply(&RemoveRaftVoterResponse { error_code, error_message, ..Default::default() });
    }
    call.reply(&call.node.quorum.remove_raft_voter(&request).await)
}

pub async fn update_voter(call: ControllerCall) -> ControllerResult {
    check!(call, UpdateRaftVoterResponse);
    call.reply(&call.node.quorum.update_raft_voter(&call.message()?, through(&call)).await)
}
