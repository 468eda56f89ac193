//! The table of APIs that a controller serves, and the dispatch of request frames to their handlers. Requests come from
//! brokers, other controllers and tools, or are forwarded by a broker for a client.
use std::sync::Arc;

use broker_services::channels::local_controller::{ControllerResult, LocalController};
use broker_services::request_sender::Requester;
use bytes::Bytes;
use data_plane::admission::Admission;
use data_plane::pending_audit_event::PendingChange;
use env::BoxFuture;
use network::connection::Close;
use protocol::{ApiKey, RequestFrame};

use super::request_context::{ControllerCall, ControllerNode, ServedApi};
use super::{
    acls, api_versions, broker_lifecycle, cluster, configs, describe_requests, envelope, partitions,
    quotas_and_credentials, raft, sasl, topics,
};
use crate::audit::controller_changes::changes_at_controller;

/// Builds the table of served APIs. Each row has an API key, its version range and its handler.
macro_rules! served {
    ($($key:ident $least:literal..=$most:literal => $handler:expr,)*) => {
        &[$(ServedApi {
            key: ApiKey::$key,
            versions: $least..=$most,
            begin: |call| Box::pin($handler(call)),
        },)*]
    };
}

static SERVED: &[ServedApi] = served![
    Fetch 12..=18 => raft::fetch,
    SaslHandshake 0..=1 => sasl::sasl_handshake,
    ApiVersions 0..=5 => |call| api_versions::handle(call, SERVED),
    CreateTopics 2..=7 => topics::create,
    DeleteTopics 1..=6 => topics::delete,
    DescribeAcls 1..=3 => acls::describe,
    CreateAcls 1..=3 => acls::create,
    DeleteAcls 1..=3 => acls::delete,
    DescribeConfigs 1..=4 => describe_requests::configs,
    AlterConfigs 0..=2 => configs::alter,
    SaslAuthenticate 0..=2 => sasl::sasl_authenticate,
    CreatePartitions 0..=3 => topics::create_partitions,
    CreateDelegationToken 1..=3 => quotas_and_credentials::create_delegation_token,
    RenewDelegationToken 1..=2 => quotas_and_credentials::renew_delegation_token,
    ExpireDelegationToken 1..=2 => quotas_and_credentials::expire_delegation_token,
    DescribeDelegationToken 1..=3 => describe_requests::delegation_tokens,
    ElectLeaders 0..=2 => partitions::elect_leaders,
    IncrementalAlterConfigs 0..=1 => configs::incremental_alter,
    AlterPartitionReassignments 0..=1 => partitions::reassign,
    ListPartitionReassignments 0..=0 => partitions::list_reassignments,
    AlterClientQuotas 0..=1 => quotas_and_credentials::alter_quotas,
    DescribeUserScramCredentials 0..=0 => describe_requests::scram_credentials,
    AlterUserScramCredentials 0..=0 => quotas_and_credentials::alter_scram_credentials,
    Vote 0..=2 => raft::vote,
    BeginQuorumEpoch 0..=1 => raft::begin_quorum_epoch,
    EndQuorumEpoch 0..=1 => raft::end_quorum_epoch,
    DescribeQuorum 0..=2 => raft::describe_quorum,
    AlterPartition 2..=3 => partitions::alter,
    UpdateFeatures 0..=2 => cluster::update_features,
    Envelope 0..=0 => envelope::handle,
    FetchSnapshot 0..=1 => raft::fetch_snapshot,
    DescribeCluster 0..=2 => cluster::describe,
    BrokerRegistration 0..=4 => broker_lifecycle::register,
    BrokerHeartbeat 0..=2 => broker_lifecycle::heartbeat,
    UnregisterBroker 0..=0 => broker_lifecycle::unregister,
    AllocateProducerIds 0..=0 => broker_lifecycle::allocate_producer_ids,
    ControllerRegistration 0..=0 => cluster::register_controller,
    AssignReplicasToDirs 0..=0 => broker_lifecycle::assign_replicas_to_dirs,
    AddRaftVoter 0..=1 => raft::add_voter,
    RemoveRaftVoter 0..=0 => raft::remove_voter,
    UpdateRaftVoter 0..=0 => raft::update_voter,
    UnregisterController 0..=0 => cluster::unregister_controller,
];

impl LocalController for ControllerNode {
    fn begin(self: Arc<Self>, frame: Bytes, requester: Requester) -> BoxFuture<ControllerResult> {
        self.dispatch(frame, requester, None)
    }
}

impl ControllerNode {
    pub(super) fn dispatch(
        self: Arc<Self>,
        frame: Bytes,
        requester: Requester,
        admission: Option<Arc<Admission>>,
    ) -> BoxFuture<ControllerResult> {
        let closed =
            |reason: String| -> BoxFuture<ControllerResult> { Box::pin(std::future::ready(Err(Close(reason)))) };
        let parsed = match RequestFrame::parse(&frame) {
            Ok(parsed) => parsed,
            Err(error) => return closed(error.to_string()),
        };
        let RequestFrame { api_key, api_version: version, correlation_id, body, .. } = parsed;
        let Some(served) = SERVED.iter().find(|served| served.key == api_key) else {
            return closed(format!("a controller does not serve {api_key:?}"));
        };
        let answered_at = parsed.response_version(&served.versions);
        let body_at = frame.len() - body.len();
        let change = self.audit.as_ref().filter(|_| !requester.is_local()).and_then(|audit| {
            let subjects = changes_at_controller(&parsed)?;
            Some(PendingChange::new(audit, &requester.principal, requester.address, api_key, subjects))
        });
        let call =
            ControllerCall { node: self, requester, api_key, version, correlation_id, frame, body_at, admission };
        match answered_at {
            Some(at) if at == version => match change {
                Some(change) => Box::pin(audited((served.begin)(call), change)),
                None => (served.begin)(call),
            },
            Some(_) => Box::pin(std::future::ready(api_versions::unsupported_version(&call, served))),
            None => closed(format!("a controller does not serve {api_key:?} version {version}")),
        }
    }
}

/// Waits for the response to an audited request, and records the change with its outcome in the audit log.
async fn audited(answered: BoxFuture<ControllerResult>, change: PendingChange) -> ControllerResult {
    let answered = answered.await?;
    change.answered(&answered.errors);
    // The broker will retry on the active controller, which audits the change itself.
    if answered.is_not_controller() {
        change.withdraw();
    }
    Ok(answered)
}
