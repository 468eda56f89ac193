//! What brokers, other controllers and tools ask a controller: a table with one line for each API, as in Kafka's
//! `ControllerApis`. Changes of metadata come here whichever node a client has asked, as brokers pass such requests on
//! unchanged. `controller` decides about them, and `quorum` elects the active controller.
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use controller::Handle;
use env::{BoxFuture, Env};
use metadata::Image;
use protocol::{ApiKey, EncodeError, ErrorCode, Message, RequestFrame, View};
use quorum::kraft::Quorum;
use record::BrokerId;
use security::Principal;

use crate::audit::{Audit, PendingChange, changes_at_controller};
use crate::authorizer::Authorizer;
use crate::connection::Close;
use crate::loggers::Loggers;
use crate::quotas::Quotas;

mod access;
mod acls;
mod api_versions;
mod brokers;
mod clients;
mod cluster;
mod configs;
mod connection;
mod descriptions;
mod envelope;
mod partitions;
mod raft;
mod topics;

pub use connection::ControllerConnection;
pub(crate) use envelope::FORWARDABLE;

/// A node that can be the active controller.
pub struct ControllerNode {
    pub env: Env,
    pub node_id: BrokerId,
    pub controller: Handle,
    pub quorum: Quorum,
    /// `None` means that everybody may do everything.
    pub authorizer: Option<Arc<Authorizer>>,
    pub audit: Option<Arc<dyn Audit>>,
    /// The quotas for changes of topics, which count where the change is decided.
    pub quotas: Arc<Quotas>,
    pub loggers: Arc<Loggers>,
}

/// Who sends a request.
#[derive(Clone, Debug)]
pub struct Asker {
    /// The client's own name, also if a broker has passed its request on.
    pub principal: Arc<Principal>,
    /// Whether the client has logged in with a delegation token.
    pub is_by_token: bool,
    /// The client's own address, also if a broker has passed its request on.
    pub address: IpAddr,
    /// The name of our listener that the request came through; empty within this process.
    pub listener: Arc<str>,
    /// Whether a broker has looked at the request already.
    pub was_forwarded: bool,
}

impl Asker {
    /// This process, with a request of its own.
    pub fn here() -> Self {
        Self {
            principal: Arc::new(Principal::anonymous()),
            is_by_token: false,
            address: IpAddr::from([127, 0, 0, 1]),
            listener: "".into(),
            was_forwarded: false,
        }
    }

    pub fn is_here(&self) -> bool {
        self.listener.is_empty()
    }

    /// A client gets no token if it came with a token, or has not said who it is (`KafkaApis.allowTokenRequests`).
    pub fn may_have_tokens(&self) -> bool {
        !self.is_by_token && !self.principal.is_anonymous()
    }
}

/// One request, with its header parsed.
pub struct ControllerCall {
    pub node: Arc<ControllerNode>,
    pub asker: Asker,
    pub api_key: ApiKey,
    pub version: i16,
    correlation_id: i32,
    frame: Bytes,
    /// Where in the frame the body begins.
    body_at: usize,
}

/// An answer that is ready to be sent.
pub struct Answered {
    /// The whole frame, with its length.
    pub frame: Vec<u8>,
    /// The client's throttle time.
    pub silence: Duration,
    /// Every error code in the answer, as Kafka's metrics count them.
    pub errors: Vec<i16>,
}

impl Answered {
    /// Whether the node is not the active controller, so that another one must be asked.
    pub fn is_of_no_controller(&self) -> bool {
        self.errors.contains(&ErrorCode::NotController.code())
    }
}

pub type ControllerAnswer = Result<Answered, Close>;

struct Served {
    key: ApiKey,
    versions: RangeInclusive<i16>,
    begin: fn(ControllerCall) -> BoxFuture<ControllerAnswer>,
}

/// A line of the table: an API, its versions, and its handler.
macro_rules! served {
    ($($key:ident $least:literal..=$most:literal => $handler:path,)*) => {
        &[$(Served {
            key: ApiKey::$key,
            versions: $least..=$most,
            begin: |call| Box::pin($handler(call)),
        },)*]
    };
}

static SERVED: &[Served] = served![
    Fetch 12..=18 => raft::fetch,
    ApiVersions 0..=5 => api_versions::handle,
    CreateTopics 2..=7 => topics::create,
    DeleteTopics 1..=6 => topics::delete,
    DescribeAcls 1..=3 => acls::describe,
    CreateAcls 1..=3 => acls::create,
    DeleteAcls 1..=3 => acls::delete,
    DescribeConfigs 1..=4 => descriptions::configs,
    AlterConfigs 0..=2 => configs::alter,
    CreatePartitions 0..=3 => topics::create_partitions,
    CreateDelegationToken 1..=3 => clients::create_delegation_token,
    RenewDelegationToken 1..=2 => clients::renew_delegation_token,
    ExpireDelegationToken 1..=2 => clients::expire_delegation_token,
    DescribeDelegationToken 1..=3 => descriptions::delegation_tokens,
    ElectLeaders 0..=2 => partitions::elect_leaders,
    IncrementalAlterConfigs 0..=1 => configs::incremental_alter,
    AlterPartitionReassignments 0..=1 => partitions::reassign,
    ListPartitionReassignments 0..=0 => partitions::list_reassignments,
    AlterClientQuotas 0..=1 => clients::alter_quotas,
    DescribeUserScramCredentials 0..=0 => descriptions::scram_credentials,
    AlterUserScramCredentials 0..=0 => clients::alter_scram_credentials,
    Vote 0..=2 => raft::vote,
    BeginQuorumEpoch 0..=1 => raft::begin_quorum_epoch,
    EndQuorumEpoch 0..=1 => raft::end_quorum_epoch,
    DescribeQuorum 0..=2 => raft::describe_quorum,
    AlterPartition 2..=3 => partitions::alter,
    UpdateFeatures 0..=2 => cluster::update_features,
    Envelope 0..=0 => envelope::handle,
    FetchSnapshot 0..=1 => raft::fetch_snapshot,
    DescribeCluster 0..=2 => cluster::describe,
    BrokerRegistration 0..=4 => brokers::register,
    BrokerHeartbeat 0..=2 => brokers::heartbeat,
    UnregisterBroker 0..=0 => brokers::unregister,
    AllocateProducerIds 0..=0 => brokers::allocate_producer_ids,
    ControllerRegistration 0..=0 => cluster::register_controller,
    AssignReplicasToDirs 0..=0 => brokers::assign_replicas_to_dirs,
    AddRaftVoter 0..=1 => raft::add_voter,
    RemoveRaftVoter 0..=0 => raft::remove_voter,
    UpdateRaftVoter 0..=0 => raft::update_voter,
    UnregisterController 0..=0 => cluster::unregister_controller,
];

fn served(key: ApiKey) -> Option<&'static Served> {
    SERVED.iter().find(|served| served.key == key)
}

impl ControllerNode {
    pub fn image(&self) -> Arc<Image> {
        self.controller.image()
    }

    /// Begins the request in a frame, which comes without its length. If it cannot be read or is not served, the
    /// connection closes with this reason.
    pub fn begin(self: &Arc<Self>, frame: Bytes, asker: Asker) -> BoxFuture<ControllerAnswer> {
        let closed =
            |reason: String| -> BoxFuture<ControllerAnswer> { Box::pin(std::future::ready(Err(Close(reason)))) };
        let parsed = match RequestFrame::parse(&frame) {
            Ok(parsed) => parsed,
            Err(error) => return closed(error.to_string()),
        };
        let RequestFrame { api_key, api_version: version, correlation_id, body, .. } = parsed;
        let Some(served) = served(api_key) else { return closed(format!("a controller does not serve {api_key:?}")) };
        let answered_at = parsed.answered_at(&served.versions);
        let body_at = frame.len() - body.len();
        let change = self.audit.as_ref().filter(|_| !asker.is_here()).and_then(|audit| {
            let subjects = changes_at_controller(api_key, version, body)?;
            Some(PendingChange::new(audit, &asker.principal, asker.address, api_key, subjects))
        });
        let call = ControllerCall { node: self.clone(), asker, api_key, version, correlation_id, frame, body_at };
        match answered_at {
            Some(at) if at == version => match change {
                Some(change) => Box::pin(audited((served.begin)(call), change)),
                None => (served.begin)(call),
            },
            Some(_) => Box::pin(std::future::ready(api_versions::unsupported_version(&call))),
            None => closed(format!("a controller does not serve {api_key:?} version {version}")),
        }
    }
}

/// Writes a change that somebody has asked for into the audit log, with its outcome.
async fn audited(answered: BoxFuture<ControllerAnswer>, change: PendingChange) -> ControllerAnswer {
    let answered = answered.await?;
    change.answered(&answered.errors);
    // The broker will ask the next controller, which has an audit log as well.
    if answered.is_of_no_controller() {
        change.withdraw();
    }
    Ok(answered)
}

impl ControllerCall {
    /// Parses the body. If it cannot be read, the connection ends.
    pub fn request<'a, V: View<'a>>(&'a self) -> Result<V, Close> {
        V::decode(self.version, &self.frame[self.body_at..])
            .map_err(|error| Close(format!("{:?} version {} cannot be read: {error}", self.api_key, self.version)))
    }

    /// Like `request`, as an owned message.
    pub fn message<M: Message>(&self) -> Result<M, Close> {
        Ok(self.request::<M::View<'_>>()?.to_message())
    }

    pub fn client_id(&self) -> &str {
        RequestFrame::parse(&self.frame).ok().and_then(|frame| frame.client_id).unwrap_or("")
    }

    pub fn reply<M: Message>(&self, response: &M) -> ControllerAnswer {
        self.reply_at(response, self.version)
    }

    /// Tells the client its throttle time.
    pub fn reply_after<M: Message>(&self, response: &M, silence: Duration) -> ControllerAnswer {
        if silence.is_zero() {
            return self.reply(response);
        }
        let mut told = response.clone();
        told.set_throttle_time_ms(i32::try_from(silence.as_millis()).unwrap_or(i32::MAX));
        Ok(Answered { silence, ..self.reply(&told)? })
    }

    fn reply_at<M: Message>(&self, response: &M, version: i16) -> ControllerAnswer {
        let frame = protocol::encode_response(response, self.api_key, version, self.correlation_id);
        let unwritten = |error: EncodeError| {
            tracing::error!(api = ?self.api_key, version, %error, "a response cannot be written");
            Close(format!("the response to {:?} version {version} cannot be written: {error}", self.api_key))
        };
        let mut errors = Vec::new();
        response.each_error_code(version, &mut |code| errors.push(code));
        Ok(Answered { frame: frame.map_err(unwritten)?, silence: Duration::ZERO, errors })
    }
}
