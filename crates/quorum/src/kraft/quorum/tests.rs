//! A quorum on a simulated machine, whose other nodes answer as a test says, and the warnings that people get.
use std::fmt::Debug;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use client::Address;
use env::sim::{Machine, World, simulate};
use env::{BoxFuture, Env};
use protocol::{ErrorCode, Uuid};
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch, Timestamp};
use tracing::field::{Field, Visit};
use tracing::{Event as LogEvent, Level, Metadata, Subscriber, span};

use super::{Answered, Events, Members, Network, Quorum, Settings};
use crate::kraft::message::{
    AnswerBody, Fetch, FetchOutcome, FetchSnapshot, Identity, Leader, QuorumAnswer, QuorumRequest, RequestBody,
};
use crate::kraft::records;
use crate::kraft::replica::{Endpoints, ReplicaKey};
use crate::kraft::state_machine::{Founder, Timing, Unanswered};
use crate::kraft::store::Beginning;
use crate::kraft::wire::inbound::Through;
use crate::kraft::wire::outbound;

const LISTENER: &str = "CONTROLLER";
const DIRECTORY: &str = "/metadata";
const OTHER: ReplicaKey = ReplicaKey { id: BrokerId(2), directory_id: Uuid([2; 16]) };

/// Warnings and errors, in the words in which people read them.
#[derive(Clone, Default)]
struct Heard(Arc<Mutex<Vec<String>>>);

struct Words(String);

impl Visit for Words {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() == "message" {
            self.0 = format!("{value:?}");
        }
    }
}

impl Subscriber for Heard {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::WARN
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn event(&self, event: &LogEvent<'_>) {
        let mut words = Words(String::new());
        event.record(&mut words);
        self.0.lock().unwrap().push(words.0);
    }

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

/// What people hear while the scenario runs.
fn heard<F: Future<Output = ()> + Send + 'static>(scenario: impl FnOnce(World) -> F) -> Vec<String> {
    let heard = Heard::default();
    tracing::subscriber::with_default(heard.clone(), || simulate(env::sim::Settings::seed(1), scenario));
    let mut heard = heard.0.lock().unwrap();
    std::mem::take(&mut *heard)
}

/// Answers in the place of all other nodes.
struct Others {
    env: Env,
    says: fn(&QuorumRequest) -> Result<Answered, Unanswered>,
    /// All requests so far, except for those that ask who is there.
    asked: Arc<Mutex<Vec<RequestBody>>>,
}

impl Network for Others {
    fn ask(&self, _: Address, request: QuorumRequest, _: Duration) -> BoxFuture<Result<Answered, Unanswered>> {
        let (clock, says) = (self.env.clock.clone(), self.says);
        if request.ask != RequestBody::Identify {
            self.asked.lock().unwrap().push(request.ask.clone());
        }
        Box::pin(async move {
            clock.sleep_until(clock.now() + Duration::from_millis(1)).await;
            match request.ask {
                RequestBody::Identify => Ok(answered(QuorumAnswer::Identity(Identity::default()))),
                _ => says(&request),
            }
        })
    }
}

fn answered(answer: QuorumAnswer) -> Answered {
    Answered { answer, bytes: Bytes::new() }
}

async fn open(
    machine: &Machine,
    members: Members,
    says: fn(&QuorumRequest) -> Result<Answered, Unanswered>,
) -> (Quorum, Events, Arc<Mutex<Vec<RequestBody>>>) {
    let env = machine.env();
    let asked = Arc::default();
    let others = Others { env: env.clone(), says, asked: Arc::clone(&asked) };
    let settings = Settings {
        node_id: BrokerId(1),
        endpoints: vec![(LISTENER.to_owned(), Address::new("n1", 9093))],
        listener: LISTENER.to_owned(),
        is_controller: true,
        joins: false,
        members,
        cluster_id: Some("ours".to_owned()),
        timing: Timing::default(),
    };
    let (quorum, events) =
        Quorum::open_with(&env, Path::new(DIRECTORY), settings, Arc::new(others)).await.expect("it opens");
    (quorum, events, asked)
}

fn known() -> Members {
    Members::Known(vec![Address::new("n2", 9093)])
}

fn alone() -> Members {
    Members::Founders(vec![Founder { id: BrokerId(1), address: Address::new("n1", 9093) }])
}

fn nobody(_: &QuorumRequest) -> Result<Answered, Unanswered> {
    Err(Unanswered::Failed)
}

#[test]
fn a_peer_that_cannot_serve_this_node_is_told_once() {
    let heard = heard(|world| async move {
        let refuses = |_: &QuorumRequest| Ok(answered(QuorumAnswer::Refused(ErrorCode::UnknownServerError)));
        let (_quorum, _events, asked) = open(&world.machine("n1"), known(), refuses).await;
        world.sleep(Duration::from_secs(30)).await;
        assert!(asked.lock().unwrap().len() > 10, "it goes on asking");
    });
    let [line] = &heard[..] else { panic!("{heard:?}") };
    assert!(line.starts_with("the active controller at n2:9093 refuses this node's fetches"), "{line}");
}

/// A leader whose log begins with a batch that has lost a bit.
fn leads_with_damage(request: &QuorumRequest) -> Result<Answered, Unanswered> {
    let mut batch = records::data_batch(Offset(0), LeaderEpoch(5), Timestamp(9), &[Bytes::from_static(b"x")]).to_vec();
    *batch.last_mut().expect("it has a record") ^= 1;
    let endpoints = Endpoints::new([(LISTENER.to_owned(), Address::new("n2", 9093))]);
    let reply = match request.ask {
        RequestBody::Fetch(Fetch { offset, .. }) => AnswerBody::Fetched {
            log_start: Offset(0),
            high_watermark: None,
            found: FetchOutcome::Records { from: offset },
        },
        _ => AnswerBody::Nothing,
    };
    let leader = Some(Leader { id: OTHER.id, endpoints });
    let answer = QuorumAnswer::Told { error: ErrorCode::None, epoch: LeaderEpoch(5), leader, reply };
    Ok(Answered { answer, bytes: batch.into() })
}

#[test]
fn a_damaged_batch_is_told_once_and_asked_for_with_pauses() {
    let heard = heard(|world| async move {
        let (quorum, _events, asked) = open(&world.machine("n1"), known(), leads_with_damage).await;
        world.sleep(Duration::from_secs(30)).await;
        let tries = asked.lock().unwrap().len();
        assert!((10..500).contains(&tries), "{tries} tries in half a minute");
        assert_eq!(quorum.role().log_end, Offset::ZERO, "nothing of it is taken");
    });
    let [told] = &heard[..] else { panic!("{heard:?}") };
    assert!(told.starts_with("the leader of the metadata log has sent a damaged batch"), "{told}");
}

/// Asks a leader as a follower would.
fn request(quorum: &Quorum, ask: RequestBody) -> QuorumRequest {
    let cluster_id = quorum.cluster_id().map(Arc::from);
    QuorumRequest { from: OTHER, cluster_id, epoch: quorum.role().epoch, ask }
}

async fn fetch_snapshot(quorum: &Quorum, id: OffsetAndEpoch, position: i64, bytes_max: i32) -> (QuorumAnswer, Bytes) {
    let fetch = FetchSnapshot { id, position };
    let wire = outbound::fetch_snapshot(&request(quorum, RequestBody::FetchSnapshot(fetch)), &fetch, bytes_max);
    outbound::snapshot_fetched(quorum.fetch_snapshot(&wire, Through { listener: LISTENER, version: 1 }).await, LISTENER)
}

/// Fetches with an empty log, for which a snapshot is the shorter way.
async fn fetch(quorum: &Quorum) -> QuorumAnswer {
    let fetch = Fetch { offset: Offset(0), last_epoch: LeaderEpoch(0), high_watermark: Offset(0), wait_ms_max: 0 };
    let wire = outbound::fetch(&request(quorum, RequestBody::Fetch(fetch)), &fetch, 1 << 20, 18);
    outbound::fetched(quorum.fetch(&wire, Through { listener: LISTENER, version: 18 }).await, LISTENER).0
}

fn error_of(answer: &QuorumAnswer) -> ErrorCode {
    match answer {
        QuorumAnswer::Refused(error) | QuorumAnswer::Told { error, .. } => *error,
        other => panic!("{other:?}"),
    }
}

fn path_of(id: OffsetAndEpoch) -> String {
    format!("{DIRECTORY}/{:020}-{:010}.checkpoint", id.offset.0, id.epoch.0)
}

/// Enough for several batches.
fn pieces() -> Box<dyn Iterator<Item = Bytes> + Send> {
    Box::new((0..20).map(|number| Bytes::from(vec![number; 100 << 10])))
}

/// A node alone that leads, with a snapshot of all that it has committed.
async fn with_snapshot(world: &World, machine: &Machine) -> (Quorum, Events, OffsetAndEpoch) {
    let (quorum, events, _) = open(machine, alone(), nobody).await;
    world.sleep(Duration::from_secs(1)).await;
    let role = quorum.role();
    let id = OffsetAndEpoch { epoch: role.epoch, offset: role.committed };
    quorum.take_snapshot(id, pieces());
    world.sleep(Duration::from_secs(1)).await;
    (quorum, events, id)
}

#[test]
fn a_snapshot_comes_in_whole_batches_whatever_is_asked_for() {
    let heard = heard(|world| async move {
        let machine = world.machine("n1");
        let (quorum, _events, id) = with_snapshot(&world, &machine).await;
        let file = machine.disk().visible(path_of(id)).expect("it was taken");
        for bytes_max in [0, 1, 300_000, 1 << 20, i32::MAX] {
            let mut parts = BytesMut::new();
            while parts.len() < file.len() {
                let (answer, part) = fetch_snapshot(&quorum, id, parts.len() as i64, bytes_max).await;
                let QuorumAnswer::Told { reply: AnswerBody::Snapshot { size_bytes, .. }, .. } = answer else {
                    panic!("{answer:?}")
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
    assert_eq!(heard, [""; 0]);
}

/// A Kafka node with a damaged snapshot would end its process, and again at each start.
#[test]
fn nobody_gets_a_damaged_snapshot_and_the_log_serves_instead() {
    let heard = heard(|world| async move {
        let machine = world.machine("n1");
        let (quorum, _events, id) = with_snapshot(&world, &machine).await;
        assert!(
            matches!(fetch(&quorum).await, QuorumAnswer::Told { reply: AnswerBody::Fetched { found: FetchOutcome::Snapshot(offered), .. }, .. } if offered == id)
        );
        machine.disk().evict(path_of(id));
        machine.disk().rot(path_of(id), 1_000_000, 0x10);
        let mut position = 0;
        let error = loop {
            let (answer, part) = fetch_snapshot(&quorum, id, position, 1 << 20).await;
            if error_of(&answer) != ErrorCode::None {
                break error_of(&answer);
            }
            position += part.len() as i64;
            assert!(position <= 1_000_000, "the damage is served");
        };
        assert_eq!(error, ErrorCode::SnapshotNotFound);
        for _ in 0..10 {
            let (answer, _) = fetch_snapshot(&quorum, id, 0, 1 << 20).await;
            assert_eq!(error_of(&answer), ErrorCode::SnapshotNotFound);
            let QuorumAnswer::Told { reply: AnswerBody::Fetched { found, .. }, .. } = fetch(&quorum).await else {
                panic!()
            };
            assert!(matches!(found, FetchOutcome::Records { .. }), "the whole log is there");
        }
    });
    let [told] = &heard[..] else { panic!("{heard:?}") };
    assert!(told.starts_with("no follower gets the metadata's snapshot at offset 3: "), "{told}");
}

/// The file has lost its last batch, and all that is left of it is sound.
#[test]
fn nobody_gets_a_snapshot_without_its_end() {
    let heard = heard(|world| async move {
        let machine = world.machine("n1");
        let (quorum, _events, id) = with_snapshot(&world, &machine).await;
        let len = machine.disk().visible(path_of(id)).expect("it was taken").len() as u64;
        let footer = records::snapshot_footer(Offset(0), id.epoch, Timestamp(0)).len() as u64;
        machine.disk().lie_about_len(path_of(id), len - footer);
        let mut position = 0;
        while position < (len - footer) as i64 {
            let (answer, part) = fetch_snapshot(&quorum, id, position, 1 << 20).await;
            if error_of(&answer) == ErrorCode::SnapshotNotFound {
                return;
            }
            position += part.len() as i64;
        }
        panic!("a follower would take it for whole");
    });
    assert_eq!(heard, ["no follower gets the metadata's snapshot at offset 3: the snapshot ends early"]);
}

/// The log begins behind the damaged snapshot, so there is nothing else to serve.
#[test]
fn a_damaged_snapshot_that_is_needed_is_refused_until_there_is_another() {
    let heard = heard(|world| async move {
        let machine = world.machine("n1");
        let end = OffsetAndEpoch { epoch: LeaderEpoch(3), offset: Offset(70) };
        let beginning = Beginning { node_id: BrokerId(1), cluster_id: "ours".to_owned(), end };
        beginning.write(&machine.env(), Path::new(DIRECTORY), pieces()).expect("there is nothing yet");
        let (quorum, _events, _) = open(&machine, alone(), nobody).await;
        world.sleep(Duration::from_secs(1)).await;
        machine.disk().evict(path_of(end));
        machine.disk().rot(path_of(end), 100, 0x10);
        for _ in 0..10 {
            let (answer, _) = fetch_snapshot(&quorum, end, 0, 1 << 20).await;
            // The error is one of the whole request: after one of the partition a Kafka node would ask again at once.
            assert_eq!(answer, QuorumAnswer::Refused(ErrorCode::UnknownServerError));
            assert_eq!(fetch(&quorum).await, QuorumAnswer::Refused(ErrorCode::UnknownServerError));
        }
        let role = quorum.role();
        let newer = OffsetAndEpoch { epoch: role.epoch, offset: role.committed };
        quorum.take_snapshot(newer, pieces());
        world.sleep(Duration::from_secs(1)).await;
        let QuorumAnswer::Told { reply: AnswerBody::Fetched { found, .. }, .. } = fetch(&quorum).await else {
            panic!()
        };
        assert_eq!(found, FetchOutcome::Snapshot(newer));
        assert_eq!(error_of(&fetch_snapshot(&quorum, newer, 0, 1 << 20).await.0), ErrorCode::None);
    });
    assert_eq!(heard.len(), 1, "{heard:?}");
}
