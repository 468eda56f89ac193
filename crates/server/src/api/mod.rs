//! The table of the served APIs; their handlers are in the files beside this one. Finds the API of a frame and begins
//! it. A frame that cannot be read or is not served ends the connection, as in Kafka (`RequestContext`,
//! `SocketServer`).
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

use env::BoxFuture;
use protocol::{ApiKey, EncodeError, Message, RequestFrame, View};
use security::Principal;
use security::sasl::Proven;

use crate::answer_memory::Share;
use crate::audit::{PendingChange, changes_at_broker};
use crate::broker::Broker;
use crate::connection::{Close, Handled, InPlace, RequestResult, Service, Times};
use crate::controller_api::Asker;
use crate::frame::Frame;
use crate::quotas::{Client, Flow, Meter, Metered};
use crate::reply::{Pieces, Reply};
use crate::telemetry::Teller;

mod access;
pub(crate) mod acls;
mod api_versions;
pub(crate) mod broker_loggers;
mod client_quotas;
mod config_resources;
pub(crate) mod configs;
mod consumer_groups;
pub(crate) mod delegation_tokens;
mod delete_records;
mod describe_cluster;
mod describe_producers;
mod describe_topic_partitions;
pub(crate) mod errors;
mod fetch;
mod find_coordinator;
mod forwarded;
mod group_admin;
mod group_members;
mod leaders;
mod list_offsets;
mod log_dirs;
mod metadata;
mod offset_for_leader_epoch;
mod offsets;
mod produce;
mod producers;
pub(crate) mod scram;
mod share_acknowledge;
mod share_fetch;
mod share_group_offsets;
mod share_groups;
mod share_members;
mod share_states;
mod streams_groups;
mod telemetry;
mod transactions;
mod txn_offset_commit;
mod without_security;
mod write_txn_markers;

pub struct Served {
    pub key: ApiKey,
    pub versions: RangeInclusive<i16>,
    /// Whether ApiVersions names the API.
    pub is_advertised: bool,
    begin: fn(Call) -> BoxFuture<RequestResult>,
}

/// A line of the table: an API, its versions, and its handler.
macro_rules! served {
    ($($key:ident $least:literal..=$most:literal => $handler:path,)*) => {
        &[$(Served {
            key: ApiKey::$key,
            versions: $least..=$most,
            is_advertised: !matches!(ApiKey::$key, ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry),
            begin: |call| Box::pin($handler(call)),
        },)*]
    };
}

pub static SERVED: &[Served] = served![
    Produce 3..=13 => produce::handle,
    Fetch 4..=18 => fetch::handle,
    ListOffsets 1..=11 => list_offsets::handle,
    Metadata 0..=13 => metadata::handle,
    OffsetCommit 2..=10 => offsets::commit,
    OffsetFetch 1..=10 => offsets::fetch,
    FindCoordinator 0..=6 => find_coordinator::handle,
    JoinGroup 0..=9 => group_members::join,
    Heartbeat 0..=4 => group_members::heartbeat,
    LeaveGroup 0..=5 => group_members::leave,
    SyncGroup 0..=5 => group_members::sync,
    DescribeGroups 0..=6 => group_admin::describe,
    ListGroups 0..=5 => group_admin::list,
    SaslHandshake 0..=1 => without_security::sasl_handshake,
    ApiVersions 0..=5 => api_versions::handle,
    CreateTopics 2..=7 => forwarded::handle,
    DeleteTopics 1..=6 => forwarded::handle,
    DeleteRecords 0..=2 => delete_records::handle,
    InitProducerId 0..=5 => producers::init_producer_id,
    OffsetForLeaderEpoch 2..=4 => offset_for_leader_epoch::handle,
    AddPartitionsToTxn 0..=5 => producers::add_partitions,
    AddOffsetsToTxn 0..=4 => producers::add_offsets,
    EndTxn 0..=5 => producers::end,
    WriteTxnMarkers 1..=2 => write_txn_markers::handle,
    TxnOffsetCommit 0..=6 => txn_offset_commit::handle,
    DescribeAcls 1..=3 => acls::describe,
    CreateAcls 1..=3 => acls::create,
    DeleteAcls 1..=3 => acls::delete,
    DescribeConfigs 1..=4 => configs::describe,
    AlterConfigs 0..=2 => configs::alter,
    AlterReplicaLogDirs 1..=2 => log_dirs::alter_replicas,
    DescribeLogDirs 1..=5 => log_dirs::describe,
    SaslAuthenticate 0..=2 => without_security::sasl_authenticate,
    CreatePartitions 0..=3 => forwarded::handle,
    CreateDelegationToken 1..=3 => delegation_tokens::create,
    RenewDelegationToken 1..=2 => delegation_tokens::renew,
    ExpireDelegationToken 1..=2 => delegation_tokens::expire,
    DescribeDelegationToken 1..=3 => delegation_tokens::describe,
    DeleteGroups 0..=3 => group_admin::delete,
    ElectLeaders 0..=2 => forwarded::handle,
    IncrementalAlterConfigs 0..=1 => configs::incremental_alter,
    AlterPartitionReassignments 0..=1 => forwarded::handle,
    ListPartitionReassignments 0..=0 => forwarded::handle,
    OffsetDelete 0..=0 => offsets::delete,
    DescribeClientQuotas 0..=1 => client_quotas::describe,
    AlterClientQuotas 0..=1 => forwarded::handle,
    DescribeUserScramCredentials 0..=0 => scram::describe,
    AlterUserScramCredentials 0..=0 => forwarded::handle,
    DescribeQuorum 0..=2 => forwarded::handle,
    UpdateFeatures 0..=2 => forwarded::handle,
    DescribeCluster 0..=2 => describe_cluster::handle,
    DescribeProducers 0..=0 => describe_producers::handle,
    UnregisterBroker 0..=0 => forwarded::handle,
    DescribeTransactions 0..=0 => transactions::describe,
    ListTransactions 0..=2 => transactions::list,
    ConsumerGroupHeartbeat 0..=1 => consumer_groups::heartbeat,
    ConsumerGroupDescribe 0..=1 => consumer_groups::describe,
    StreamsGroupHeartbeat 0..=1 => streams_groups::heartbeat,
    StreamsGroupDescribe 0..=1 => streams_groups::describe,
    GetTelemetrySubscriptions 0..=0 => telemetry::subscriptions,
    PushTelemetry 0..=0 => telemetry::push,
    ListConfigResources 0..=1 => config_resources::handle,
    DescribeTopicPartitions 0..=0 => describe_topic_partitions::handle,
    AddRaftVoter 0..=1 => forwarded::handle,
    RemoveRaftVoter 0..=0 => forwarded::handle,
    ShareFetch 1..=2 => share_fetch::handle,
    ShareAcknowledge 1..=2 => share_acknowledge::handle,
    ShareGroupHeartbeat 1..=1 => share_members::heartbeat,
    ShareGroupDescribe 1..=1 => share_members::describe,
    InitializeShareGroupState 0..=0 => share_states::initialize,
    ReadShareGroupState 0..=0 => share_states::read,
    WriteShareGroupState 0..=1 => share_states::write,
    DeleteShareGroupState 0..=0 => share_states::delete,
    ReadShareGroupStateSummary 0..=1 => share_states::read_summary,
    DescribeShareGroupOffsets 0..=1 => share_group_offsets::describe,
    AlterShareGroupOffsets 0..=0 => share_group_offsets::alter,
    DeleteShareGroupOffsets 0..=0 => share_group_offsets::delete,
    UnregisterController 0..=0 => forwarded::handle,
    StreamsGroupTopologyDescriptionUpdate 0..=0 => streams_groups::update_description,
];

/// The index of each API in [`SERVED`], by its key. APIs that are not served have the one behind the last.
static PLACES: LazyLock<[u8; 256]> = LazyLock::new(|| {
    let mut places = [SERVED.len() as u8; 256];
    for (place, served) in SERVED.iter().enumerate() {
        places[served.key.code() as usize] = place as u8;
    }
    places
});

/// The fetches of followers have request times of their own, at this index. The index before it is for APIs that are
/// not served.
pub const FETCH_FOLLOWER: usize = SERVED.len() + 1;

fn place_of(key: i16) -> usize {
    let place = usize::try_from(key).ok().and_then(|key| PLACES.get(key));
    place.map_or(SERVED.len(), |place| (*place).into())
}

fn served(key: ApiKey) -> Option<&'static Served> {
    SERVED.get(place_of(key.code()))
}

/// One request of a client, with its header parsed.
pub struct Call {
    pub broker: Arc<Broker>,
    pub peer: Arc<Peer>,
    pub api_key: ApiKey,
    pub version: i16,
    pub correlation_id: i32,
    frame: Frame,
    /// Where in the frame the body begins.
    body_at: usize,
    /// What quotas need; `None` without quotas.
    measured: Option<Measured>,
    in_place: InPlace,
    /// Set if the request belongs into the audit log.
    change: Option<Box<PendingChange>>,
}

/// What quotas need to know of a request, also after its frame is dropped.
struct Measured {
    user: Arc<Principal>,
    client_id: String,
    request_bytes: usize,
    /// The time that the request takes, if a quota limits it.
    meter: Option<Arc<Meter>>,
}

impl Measured {
    fn of(broker: &Broker, user: &Arc<Principal>, client_id: Option<&str>, request_bytes: usize) -> Option<Self> {
        let image = broker.image();
        if image.quotas.is_empty() {
            return None;
        }
        let client_id = client_id.unwrap_or("").to_owned();
        let mut measured = Self { user: user.clone(), client_id, request_bytes, meter: None };
        if broker.quotas.limits_requests(&image.quotas, measured.client()) {
            measured.meter = Some(Meter::new(broker.env.clock.clone()));
        }
        Some(measured)
    }

    fn client(&self) -> Client<'_> {
        Client { user: &self.user.name, client_id: &self.client_id }
    }
}

/// The other end of a connection, and the listener that it came through.
pub struct Peer {
    pub principal: Arc<Principal>,
    /// Whether the client has logged in with a delegation token.
    pub is_by_token: bool,
    pub address: SocketAddr,
    pub listener: Arc<str>,
    /// The name and version of the client's software, once ApiVersions has told them.
    software: OnceLock<Box<(String, String)>>,
    teller: Teller,
    /// Whether this peer fetches as a follower.
    is_follower: AtomicBool,
}

impl Peer {
    pub fn new(principal: Arc<Principal>, address: SocketAddr, listener: Arc<str>) -> Self {
        Self {
            principal,
            is_by_token: false,
            address,
            listener,
            software: OnceLock::new(),
            teller: Teller::default(),
            is_follower: AtomicBool::new(false),
        }
    }

    /// Who asks, for a request that is passed on.
    pub fn asker(&self) -> Asker {
        Asker {
            principal: self.principal.clone(),
            is_by_token: self.is_by_token,
            address: self.address.ip(),
            listener: self.listener.clone(),
            was_forwarded: false,
        }
    }

    /// The client's software, or Kafka's words if it is unknown.
    fn software(&self) -> (&str, &str) {
        self.software.get().map_or(("unknown", "unknown"), |software| (&software.0, &software.1))
    }
}

impl Call {
    /// Parses the body. If it cannot be read, the connection ends.
    pub fn request<'a, V: View<'a>>(&'a self) -> Result<V, Close> {
        V::decode(self.version, &self.frame.bytes[self.body_at..])
            .map_err(|error| Close(format!("{:?} version {} cannot be read: {error}", self.api_key, self.version)))
    }

    /// The whole request, without its length.
    fn frame(&self) -> &bytes::Bytes {
        &self.frame.bytes
    }

    pub fn client_id(&self) -> &str {
        RequestFrame::parse(&self.frame.bytes).ok().and_then(|frame| frame.client_id).unwrap_or("")
    }

    /// Lets the next request like this one begin, as only the answer still waits. Gives back the request's memory.
    pub async fn say_in_place(&mut self) {
        self.frame = Frame::default();
        self.body_at = 0;
        self.in_place.say().await;
    }

    /// A field of the request that shares the frame's memory: nothing is copied.
    pub fn share(&self, field: &[u8]) -> bytes::Bytes {
        self.frame.bytes.slice_ref(field)
    }

    pub fn reply<M: Message>(&self, response: &M) -> RequestResult {
        self.reply_after(response, self.request_silence())
    }

    /// Tells the client its throttle time, and does not read from it for so long.
    pub fn reply_after<M: Message>(&self, response: &M, silence: Duration) -> RequestResult {
        if silence.is_zero() {
            return self.reply_at(response, self.version);
        }
        let mut told = response.clone();
        told.set_throttle_time_ms(i32::try_from(silence.as_millis()).unwrap_or(i32::MAX));
        match self.reply_at(&told, self.version)? {
            Handled::Reply(reply) => Ok(Handled::Throttled { reply: Some(reply), silence }),
            handled => Ok(handled),
        }
    }

    /// Counts the request's time, and returns the throttle time.
    fn request_silence(&self) -> Duration {
        let Some(measured) = &self.measured else { return Duration::ZERO };
        let Some(meter) = &measured.meter else { return Duration::ZERO };
        let broker = &self.broker;
        let now = broker.env.clock.now();
        broker.quotas.record_request(&broker.image().quotas, measured.client(), meter.spent(), now)
    }

    /// Counts the bytes of a Produce, and returns the throttle time.
    fn produce_silence(&self) -> Duration {
        let Some(measured) = &self.measured else { return Duration::ZERO };
        let broker = &self.broker;
        let (now, bytes) = (broker.env.clock.now(), measured.request_bytes as f64);
        broker.quotas.record(&broker.image().quotas, Flow::Produce, measured.client(), bytes, now)
    }

    /// Counts the bytes of a Fetch, and returns the throttle time. A throttled Fetch gets no records, so its bytes do
    /// not count.
    fn fetch_silence(&self, bytes: impl FnOnce() -> u64) -> Duration {
        let Some(measured) = &self.measured else { return Duration::ZERO };
        let (broker, bytes) = (&self.broker, bytes() as f64);
        let (image, now) = (broker.image(), broker.env.clock.now());
        let of_bytes = broker.quotas.record(&image.quotas, Flow::Fetch, measured.client(), bytes, now);
        let silence = of_bytes.max(self.request_silence());
        if !silence.is_zero() {
            broker.quotas.unrecord(&image.quotas, Flow::Fetch, measured.client(), bytes, now);
        }
        silence
    }

    /// How many bytes a Fetch of this client may ask for at once.
    fn fetch_bytes_max(&self) -> usize {
        let burst = self.measured.as_ref().and_then(|measured| {
            let broker = &self.broker;
            broker.quotas.burst_bytes(&broker.image().quotas, Flow::Fetch, measured.client())
        });
        burst.unwrap_or(usize::MAX)
    }

    /// Replies with records that are not in the response itself: `records` has the pieces of each.
    pub fn reply_with_records<M: Message>(
        &self,
        response: &M,
        records: impl Iterator<Item = Pieces>,
        share: Share,
    ) -> RequestResult {
        self.count_errors(response, self.version);
        let frame = protocol::encode_response_in_segments(response, self.api_key, self.version, self.correlation_id);
        let frame = frame.map_err(|error| self.unwritten(error))?;
        Ok(Handled::Reply(Reply::with_records(frame, records, share)))
    }

    pub fn reply_at<M: Message>(&self, response: &M, version: i16) -> RequestResult {
        self.count_errors(response, version);
        let frame = protocol::encode_response(response, self.api_key, version, self.correlation_id);
        let frame = frame.map_err(|error| self.unwritten(error))?;
        Ok(Handled::Reply(Reply::from_bytes(frame)))
    }

    fn count_errors<M: Message>(&self, response: &M, version: i16) {
        self.broker.error_counts.count(place_of(self.api_key.code()), version, response);
        if let Some(change) = &self.change {
            let mut codes = Vec::new();
            response.each_error_code(version, &mut |code| codes.push(code));
            change.answered(&codes);
        }
    }

    /// A value does not fit into its field. That is a bug, as all that is stored is bounded so that it fits.
    fn unwritten(&self, error: EncodeError) -> Close {
        tracing::error!(api = ?self.api_key, version = self.version, %error, "a response cannot be written");
        Close(format!("the response to {:?} version {} cannot be written: {error}", self.api_key, self.version))
    }
}

/// Handles the frames of one connection.
pub struct Api {
    pub broker: Arc<Broker>,
    pub peer: Arc<Peer>,
}

impl Drop for Api {
    fn drop(&mut self) {
        self.broker.telemetry.forget(&self.peer.teller);
        share_groups::connection_ended(&self.broker, &self.peer);
    }
}

impl Service for Api {
    fn may_run_ahead(&self, frame: &[u8]) -> bool {
        frame.starts_with(&ApiKey::Produce.code().to_be_bytes())
    }

    fn kind(&self, frame: &[u8]) -> usize {
        frame.first_chunk().map_or(SERVED.len(), |key| place_of(i16::from_be_bytes(*key)))
    }

    fn log_in(&mut self, proven: &Proven) {
        let peer = Arc::get_mut(&mut self.peer).expect("no request is under way before the login");
        peer.principal = Arc::new(proven.principal.clone());
        peer.is_by_token = proven.is_by_token;
    }

    fn is_held(&self, is_held: bool) {
        let queued = &self.broker.request_times.queued;
        if is_held { queued.enter() } else { queued.leave() }
    }

    fn served(&self, kind: usize, times: &Times) {
        let is_followers = self.peer.is_follower.load(Ordering::Relaxed) && kind == place_of(ApiKey::Fetch.code());
        self.broker.request_times.record(if is_followers { FETCH_FOLLOWER } else { kind }, times);
    }

    fn begin(&self, frame: Frame, in_place: InPlace) -> BoxFuture<RequestResult> {
        let parsed = match RequestFrame::parse(&frame.bytes) {
            Ok(parsed) => parsed,
            Err(error) => return closed(error.to_string()),
        };
        let RequestFrame { api_key, api_version: version, correlation_id, body, .. } = parsed;
        let Some(served) = served(api_key) else {
            return closed(format!("{api_key:?} is not served"));
        };
        let answered_at = parsed.answered_at(&served.versions);
        let body_at = frame.bytes.len() - body.len();
        let (broker, peer) = (self.broker.clone(), self.peer.clone());
        let measured = Measured::of(&broker, &peer.principal, parsed.client_id, frame.bytes.len());
        let meter = measured.as_ref().and_then(|measured| measured.meter.clone());
        let change = broker.audit.as_ref().and_then(|audit| {
            let subjects = changes_at_broker(&broker, &parsed)?;
            Some(Box::new(PendingChange::new(audit, &peer.principal, peer.address.ip(), api_key, subjects)))
        });
        let call = Call { broker, peer, api_key, version, correlation_id, frame, body_at, measured, in_place, change };
        match answered_at {
            Some(at) if at == version => match meter {
                Some(meter) => Box::pin(Metered { future: (served.begin)(call), meter }),
                None => (served.begin)(call),
            },
            Some(_) => Box::pin(std::future::ready(api_versions::unsupported_version(&call))),
            None => closed(format!("{api_key:?} version {version} is not served")),
        }
    }
}

fn closed(reason: String) -> BoxFuture<RequestResult> {
    Box::pin(std::future::ready(Err(Close(reason))))
}
