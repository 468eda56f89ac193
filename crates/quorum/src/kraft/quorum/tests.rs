//! Tests of `Quorum` on a simulated host with scripted peers: corrupt batches and snapshots, and the warnings logged.
use std::fmt::Debug;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use connections::Address;
use env::sim::{Host, World, simulate};
use env::{BoxFuture, Env};
use protocol::{ErrorCode, Uuid};
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch, Timestamp};
use tracing::field::{Field, Visit};
use tracing::{Event as LogEvent, Level, Metadata, Subscriber, span};

use super::{Events, Members, Network, Quorum, ReceivedResponse, Settings};
use crate::kraft::message::{
    Fetch, FetchOutcome, FetchSnapshot, Identity, Leader, QuorumRequest, QuorumResponse, RequestBody, ResponseBody,
};
use crate::kraft::records;
use crate::kraft::replica::{Endpoints, ReplicaKey};
use crate::kraft::state_machine::{InitialVoter, RequestFailure, Timing};
use crate::kraft::store::InitialSnapshot;
use crate::kraft::wire::inbound::RequestContext;
use crate::kraft::wire::outbound;

const LISTENER: &str = "CONTROLLER";
const DIRECTORY: &str = "/metadata";
const OTHER: ReplicaKey = ReplicaKey { id: BrokerId(2), directory_id: Uuid([2; 16]) };

/// A tracing subscriber that collects the messages of warnings and errors.
#[derive(Clone, Default)]
struct LogCapture(Arc<Mutex<Vec<String>>>);

struct MessageVisitor(String);

impl Visit for MessageVisitor {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() == "message" {
            self.0 = format!("{value:?}");
        }
    }
}

impl Subscriber for LogCapture {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::WARN
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn event(&self, event: &LogEvent<'_>) {
        let mut words = MessageVisitor(String::new());
        event.record(&mut words);
        self.0.lock().unwrap().push(words.0);
    }

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

/// Runs a scenario in the simulator, and returns the warnings and errors that it has logged.
fn logged<F: Future<Output = ()> + Send + 'static>(scenario: impl FnOnce(World) -> F) -> Vec<String> {
    let logged = LogCapture::default();
    tracing::subscriber::with_default(logged.clone(), || simulate(env::sim::Settings::seed(1), scenario));
    let mut logged = logged.0.lock().unwrap();
    std::mem::take(&mut *logged)
}

/// A `Network` that returns scripted responses on behalf of all other nodes.
struct FakePeers {
    env: Env,
    respond: fn(&QuorumRequest) -> Result<ReceivedResponse, RequestFailure>,
    /// All requests sent so far, except for `Identify` requests.
    requests: Arc<Mutex<Vec<RequestBody>>>,
}

impl Network for FakePeers {
    fn send(
        &self,
        _: Address,
        request: QuorumRequest,
        _: Duration,
    ) -> BoxFuture<Result<ReceivedResponse, RequestFailure>> {
        let (clock, respond) = (self.env.clock.clone(), self.respond);
        if request.body != RequestBody::Identify {
            self.requests.lock().unwrap().push(request.body.clone());
        }
        Box::pin(async move {
            clock.sleep_until(clock.now() + Duration::from_millis(1)).await;
            match request.body {
                RequestBody::Identify => Ok(received(QuorumResponse::Identity(Identity::default()))),
                _ => respond(&request),
            }
        })
    }
}

fn received(response: QuorumResponse) -> ReceivedResponse {
    ReceivedResponse { response, bytes: Bytes::new() }
}

async fn open(
    host: &Host,
    members: Members,
    respond: fn(&QuorumRequest) -> Result<ReceivedResponse, RequestFailure>,
) -> (Quorum, Events, Arc<Mutex<Vec<RequestBody>>>) {
    let env = host.env();
    let requests = Arc::default();
    let others = FakePeers { env: env.clone(), respond, requests: Arc::clone(&requests) };
    let settings = Settings {
        node_id: BrokerId(1),
        endpoints: vec![(LISTENER.to_owned(), Address::new("n1", 9093))],
        listener: LISTENER.to_owned(),
        is_controller: true,
        joins: false,
        replaces_voter: false,
        static_voters: Vec::new(),
        members,
        cluster_id: Some("ours".to_owned()),
        timing: Timing::default(),
    };
    let (quorum, events) =
        Quorum::open_with(&env, Path::new(DIRECTORY), settings, Arc::new(others)).await.expect("it opens");
    (quorum, events, requests)
}

fn known() -> Members {
    Members::BootstrapServers(vec![Address::new("n2", 9093)])
}

fn standalone() -> Members {
    Members::InitialVoters(vec![InitialVoter { id: BrokerId(1), address: Address::new("n1", 9093) }])
}

fn nobody(_: &QuorumRequest) -> Result<ReceivedResponse, RequestFailure> {
    Err(RequestFailure::Failed)
}

#[test]
fn a_peer_that_cannot_serve_this_node_is_logged_once() {
    let logged = logged(|world| async move {
        let refuses = |_: &QuorumRequest| Ok(received(QuorumResponse::Error(ErrorCode::UnknownServerError)));
        let (_quorum, _events, requests) = open(&world.host("n1"), known(), refuses).await;
        world.sleep(Duration::from_secs(30)).await;
        assert!(requests.lock().unwrap().len() > 10, "the fetch is retried");
    });
    let [line] = &logged[..] else { panic!("{logged:?}") };
    assert!(line.starts_with("the active controller at n2:9093 refuses this node's fetches"), "{line}");
}

#[test]
fn refused_fetches_are_logged_again_once_they_have_lasted() {
    let logged = logged(|world| async move {
        let refuses = |_: &QuorumRequest| Ok(received(QuorumResponse::Error(ErrorCode::UnknownServerError)));
        let (_quorum, _events, _requests) = open(&world.host("n1"), known(), refuses).await;
        world.sleep(Duration::from_secs(200)).await;
    });
    let lasting = logged.iter().filter(|line| line.ends_with("Fetches have been refused for at least 60 s"));
    assert_eq!(lasting.count(), 1, "{logged:?}");
}

/// Responds like a leader whose first batch has a flipped bit.
fn leads_with_damage(request: &QuorumRequest) -> Result<ReceivedResponse, RequestFailure> {
    let mut batch = records::data_batch(Offset(0), LeaderEpoch(5), Timestamp(9), &[Bytes::from_static(b"x")]).to_vec();
    *batch.last_mut().expect("it has a record") ^= 1;
    let endpoints = Endpoints::new([(LISTENER.to_owned(), Address::new("n2", 9093))]);
    let body = match request.body {
        RequestBody::Fetch(Fetch { offset, .. }) => ResponseBody::Fetched {
            log_start: Offset(0),
            high_watermark: None,
            found: FetchOutcome::Records { from: offset },
        },
        _ => ResponseBody::Nothing,
    };
    let leader = Some(Leader { id: OTHER.id, endpoints });
    let response = QuorumResponse::Partition { error: ErrorCode::None, epoch: LeaderEpoch(5), leader, body };
    Ok(ReceivedResponse { response, bytes: batch.into() })
}

#[test]
fn a_damaged_batch_is_logged_once_and_fetched_again_with_backoff() {
    let logged = logged(|world| async move {
        let (quorum, _events, requests) = open(&world.host("n1"), known(), leads_with_damage).await;
        world.sleep(Duration::from_secs(30)).await;
        let tries = requests.lock().unwrap().len();
        assert!((10..500).contains(&tries), "{tries} tries in half a minute");
        assert_eq!(quorum.role().log_end, Offset::ZERO, "nothing is appended");
    });
    let [line] = &logged[..] else { panic!("{logged:?}") };
    assert!(line.starts_with("the leader of the metadata log has sent a damaged batch"), "{line}");
}

/// Builds a request to the leader `quorum`, as a follower in the same epoch would send it.
fn request(quorum: &Quorum, body: RequestBody) -> QuorumRequest {
    let cluster_id = quorum.cluster_id().map(Arc::from);
    QuorumRequest { from: OTHER, cluster_id, epoch: quorum.role().epoch, body }
}

async fn fetch_snapshot(quorum: &Quorum, id: OffsetAndEpoch, position: i64, bytes_max: i32) -> (QuorumResponse, Bytes) {
    let fetch = FetchSnapshot { id, position };
    let wire = outbound::fetch_snapshot(&request(quorum, RequestBody::FetchSnapshot(fetch)), &fetch, bytes_max);
    outbound::fetch_snapshot_response(
        quorum.fetch_snapshot(&wire, RequestContext { listener: LISTENER, version: 1 }).await,
        LISTENER,
    )
}

/// Sends a Fetch from offset 0, to which a leader with a snapshot responds with the snapshot's id.
async fn fetch(quorum: &Quorum) -> QuorumResponse {
    let fetch = Fetch {
        offset: Offset(0),
        last_epoch: LeaderEpoch(0),
        last_crc: None,
        high_watermark: Offset(0),
        wait_ms_max: 0,
    };
    let wire = outbound::fetch(&request(quorum, RequestBody::Fetch(fetch)), &fetch, 1 << 20, 18);
    outbound::fetch_response(quorum.fetch(&wire, RequestContext { listener: LISTENER, version: 18 }).await, LISTENER).0
}

fn error_of(response: &QuorumResponse) -> ErrorCode {
    match response {
        QuorumResponse::Error(error) | QuorumResponse::Partition { error, .. } => *error,
        other => panic!("{other:?}"),
    }
}

fn path_of(id: OffsetAndEpoch) -> String {
    format!("{DIRECTORY}/{:020}-{:010}.checkpoint", id.offset.0, id.epoch.0)
}

/// Snapshot records that are large enough to fill several batches.
fn snapshot_records() -> Box<dyn Iterator<Item = Bytes> + Send> {
    Box::new((0..20).map(|number| Bytes::from(vec![number; 100 << 10])))
}

/// Starts a single-node quorum, waits until it leads, and takes a snapshot at its high watermark.
async fn with_snapshot(world: &World, host: &Host) -> (Quorum, Events, OffsetAndEpoch) {
    let (quorum, events, _) = open(host, standalone(), nobody).await;
    world.sleep(Duration::from_secs(1)).await;
    let role = quorum.role();
    let id = OffsetAndEpoch { epoch: role.epoch, offset: role.committed };
    quorum.take_snapshot(id, snapshot_records());
    world.sleep(Duration::from_secs(1)).await;
    (quorum, events, id)
}

#[test]
fn a_snapshot_comes_in_whole_batches_whatever_is_asked_for() {
    let logged = logged(|world| async move {
        let host = world.host("n1");
        let (quorum, _events, id) = with_snapshot(&world, &host).await;
        let file = host.disk().visible(path_of(id)).expect("it was taken");
        for bytes_max in [0, 1, 300_000, 1 << 20, i32::MAX] {
            let mut parts = BytesMut::new();
            while parts.len() < file.len() {
                let (response, part) = fetch_snapshot(&quorum, id, parts.len() as i64, bytes_max).await;
                let QuorumResponse::Partition { body: ResponseBody::Snapshot { size_bytes, .. }, .. } = response else {
                    panic!("{response:?}")
                };
                assert!(size_bytes == file.len() as i64 && !part.is_empty());
                parts.extend_from_slice(&part);
            }
            assert!(parts == file, "with {bytes_max} bytes at most");
        }
        let (_, rest) = fetch_snapshot(&quorum, id, 1_000_000, 1 << 20).await;
        assert!(!rest.is_empty() && file[1_000_000..].starts_with(&rest), "from the middle of a batch on");
        let (behind, _) = fetch_snapshot(&quorum, id, file.len() as i64, 1 << 20).await;
        assert_eq!(error_of(&behind), ErrorCode::PositionOutOfRange);
    });
    assert_eq!(logged, [""; 0]);
}

/// A Kafka follower that received a corrupt snapshot would crash, and again at every restart.
#[test]
fn nobody_gets_a_damaged_snapshot_and_the_log_serves_instead() {
    let logged = logged(|world| async move {
        let host = world.host("n1");
        let (quorum, _events, id) = with_snapshot(&world, &host).await;
        assert!(
            matches!(fetch(&quorum).await, QuorumResponse::Partition { body: ResponseBody::Fetched { found: FetchOutcome::Snapshot(offered), .. }, .. } if offered == id)
        );
        host.disk().evict(path_of(id));
        host.disk().rot(path_of(id), 1_000_000, 0x10);
        let mut position = 0;
        let error = loop {
            let (response, part) = fetch_snapshot(&quorum, id, position, 1 << 20).await;
            if error_of(&response) != ErrorCode::None {
                break error_of(&response);
            }
            position += part.len() as i64;
            assert!(position <= 1_000_000, "the damage is served");
        };
        assert_eq!(error, ErrorCode::SnapshotNotFound);
        for _ in 0..10 {
            let (response, _) = fetch_snapshot(&quorum, id, 0, 1 << 20).await;
            assert_eq!(error_of(&response), ErrorCode::SnapshotNotFound);
            let QuorumResponse::Partition { body: ResponseBody::Fetched { found, .. }, .. } = fetch(&quorum).await
            else {
                panic!()
            };
            assert!(matches!(found, FetchOutcome::Records { .. }), "the whole log is there");
        }
    });
    let [line] = &logged[..] else { panic!("{logged:?}") };
    assert!(line.starts_with("cannot serve the metadata snapshot at offset 3: "), "{line}");
}

/// The snapshot file has lost its footer batch, but all remaining batches are valid.
#[test]
fn nobody_gets_a_snapshot_without_its_end() {
    let logged = logged(|world| async move {
        let host = world.host("n1");
        let (quorum, _events, id) = with_snapshot(&world, &host).await;
        let len = host.disk().visible(path_of(id)).expect("it was taken").len() as u64;
        let footer = records::snapshot_footer(Offset(0), id.epoch, Timestamp(0)).len() as u64;
        host.disk().misreport_len(path_of(id), len - footer);
        let mut position = 0;
        while position < (len - footer) as i64 {
            let (response, part) = fetch_snapshot(&quorum, id, position, 1 << 20).await;
            if error_of(&response) == ErrorCode::SnapshotNotFound {
                return;
            }
            position += part.len() as i64;
        }
        panic!("a follower would take it for whole");
    });
    assert_eq!(logged, ["cannot serve the metadata snapshot at offset 3: the snapshot ends early"]);
}

/// The log starts at the end of the corrupt snapshot, so the leader has nothing else to serve.
#[test]
fn a_damaged_snapshot_that_is_needed_is_refused_until_there_is_another() {
    let logged = logged(|world| async move {
        let host = world.host("n1");
        let end = OffsetAndEpoch { epoch: LeaderEpoch(3), offset: Offset(70) };
        let initial = InitialSnapshot { node_id: BrokerId(1), cluster_id: "ours".to_owned(), end, is_static: false };
        initial.write(&host.env(), Path::new(DIRECTORY), snapshot_records()).expect("there is nothing yet");
        let (quorum, _events, _) = open(&host, standalone(), nobody).await;
        world.sleep(Duration::from_secs(1)).await;
        host.disk().evict(path_of(end));
        host.disk().rot(path_of(end), 100, 0x10);
        for _ in 0..10 {
            let (response, _) = fetch_snapshot(&quorum, end, 0, 1 << 20).await;
            // The error must be a top-level one: after a partition-level error, Kafka retries without a backoff.
            assert_eq!(response, QuorumResponse::Error(ErrorCode::UnknownServerError));
            assert_eq!(fetch(&quorum).await, QuorumResponse::Error(ErrorCode::UnknownServerError));
        }
        let role = quorum.role();
        let newer = OffsetAndEpoch { epoch: role.epoch, offset: role.committed };
        quorum.take_snapshot(newer, snapshot_records());
        world.sleep(Duration::from_secs(1)).await;
        let QuorumResponse::Partition { body: ResponseBody::Fetched { found, .. }, .. } = fetch(&quorum).await else {
            panic!()
        };
        assert_eq!(found, FetchOutcome::Snapshot(newer));
        assert_eq!(error_of(&fetch_snapshot(&quorum, newer, 0, 1 << 20).await.0), ErrorCode::None);
    });
    assert_eq!(logged.len(), 1, "{logged:?}");
}
