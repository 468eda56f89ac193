//! Tests the lifecycle of fetch sessions, with the cases that Kafka's `FetchSessionTest` also covers.
use replication::fetch_watch::Interest;
use replication::partition::Visibility;
use security::Principal;

use super::*;

struct Counter(std::sync::atomic::AtomicU64);

impl Rng for Counter {
    fn fill(&self, bytes: &mut [u8]) {
        let next = self.0.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        bytes.copy_from_slice(&next.to_le_bytes());
    }
}

fn rng() -> Counter {
    Counter(1.into())
}

fn key(partition: i32) -> PartitionKey {
    PartitionKey { topic: TopicKey::Name("t".into()), partition }
}

fn wanted(partitions: &[i32]) -> Vec<RequestedPartition> {
    let request = PartitionRequest {
        fetch_offset: 0,
        bytes_max: 100,
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
        log_start_offset: -1,
        has_no_consumers: false,
    };
    partitions.iter().map(|partition| RequestedPartition { key: key(*partition), request }).collect()
}

fn request(session_id: i32, session_epoch: i32, partitions: &[i32]) -> SessionRequest {
    SessionRequest {
        session_id,
        session_epoch,
        uses_topic_ids: false,
        is_follower: false,
        partitions: wanted(partitions),
        forgotten: vec![],
    }
}

const OFFSETS: PartitionOffsets = PartitionOffsets { high_watermark: 5, last_stable_offset: 5, log_start_offset: 0 };
const QUIET: PartitionResult = PartitionResult {
    has_records: false,
    offsets: OFFSETS,
    error: false,
    must_respond: false,
    idleness: Idleness::NotIdle,
};
const IDLE: PartitionResult = PartitionResult { idleness: Idleness::UntilNews, ..QUIET };
const RECORDS: PartitionResult = PartitionResult { has_records: true, ..QUIET };
const ERROR: PartitionResult = PartitionResult { error: true, offsets: PartitionOffsets::UNKNOWN, ..QUIET };
const NOW: Instant = Instant(0);

/// A Fetch that has begun, with the partitions that it has to read.
struct Begun {
    context: FetchContext,
    peer: Arc<Peer>,
    partitions: Vec<ReadyPartition>,
}

impl Begun {
    fn indexes(&self) -> Vec<i32> {
        self.partitions.iter().map(|ready| ready.key.partition).collect()
    }
}

fn connect() -> Arc<Peer> {
    Arc::new(Peer::new(Arc::new(Principal::anonymous()), ([127, 0, 0, 1], 1).into(), "PLAINTEXT".into()))
}

fn viewpoint(visibility: Visibility) -> Viewpoint {
    let interest = Interest::Commits;
    Viewpoint { visibility, interest, broker_epochs: None, authorization: None, rack: None, offline_directories: 0 }
}

fn begin(sessions: &FetchSessions, request: SessionRequest, now: Instant) -> Result<Begun, ErrorCode> {
    begin_on(&connect(), sessions, request, now)
}

fn begin_on(
    peer: &Arc<Peer>,
    sessions: &FetchSessions,
    request: SessionRequest,
    now: Instant,
) -> Result<Begun, ErrorCode> {
    let context = sessions.begin(request, peer, now)?;
    let partitions = context.ready(viewpoint(Visibility::Uncommitted), now, |_, _| Err(ErrorCode::None));
    Ok(Begun { context, peer: peer.clone(), partitions })
}

/// Finishes a fetch. Returns the session's result, and for each partition whether the response includes it.
fn finish(
    sessions: &FetchSessions,
    begun: &Begun,
    answers: &[PartitionResult],
    now: Instant,
) -> (SessionResult, Vec<bool>) {
    assert_eq!(begun.partitions.len(), answers.len(), "every partition has a result");
    let mut told = vec![false; answers.len()];
    let answered = begun.partitions.iter().zip(answers).zip(&mut told);
    let answered = answered.map(|((ready, answer), in_response)| FetchedPartition {
        slot: ready.slot,
        answer: *answer,
        in_response,
    });
    (sessions.finish(&begun.context, answered, &begun.peer, now, &rng()), told)
}

fn open(sessions: &FetchSessions, partitions: &[i32]) -> i32 {
    let context = begin(sessions, request(0, 0, partitions), NOW).expect("a full fetch");
    finish(sessions, &context, &vec![QUIET; partitions.len()], NOW).0.session_id
}

fn resume(sessions: &FetchSessions, id: i32, epoch: i32, answers: &[PartitionResult]) -> Vec<bool> {
    let context = begin(sessions, request(id, epoch, &[]), NOW).expect("the session goes on");
    let (answer, told) = finish(sessions, &context, answers, NOW);
    assert_eq!((answer.error, answer.session_id), (ErrorCode::None, id));
    told
}

#[test]
fn an_incremental_response_has_only_changed_partitions() {
    let sessions = FetchSessions::new(10, 100);
    let id = open(&sessions, &[0, 1]);
    assert_eq!(resume(&sessions, id, 1, &[QUIET, QUIET]), [false, false]);
    let committed = PartitionResult { offsets: PartitionOffsets { high_watermark: 6, ..OFFSETS }, ..QUIET };
    assert_eq!(resume(&sessions, id, 2, &[QUIET, committed]), [false, true]);
    let deleted = PartitionResult { offsets: PartitionOffsets { log_start_offset: 1, ..OFFSETS }, ..QUIET };
    assert_eq!(resume(&sessions, id, 3, &[deleted, QUIET]), [true, true]);
    assert_eq!(resume(&sessions, id, 4, &[PartitionResult { must_respond: true, ..deleted }, QUIET]), [true, false]);
}

#[test]
fn after_an_error_the_next_response_includes_the_partition() {
    let sessions = FetchSessions::new(10, 100);
    let id = open(&sessions, &[0]);
    assert_eq!(resume(&sessions, id, 1, &[ERROR]), [true]);
    assert_eq!(resume(&sessions, id, 2, &[QUIET]), [true]);
    assert_eq!(resume(&sessions, id, 3, &[QUIET]), [false]);
}

#[test]
fn a_partition_that_returned_records_moves_to_the_end() {
    let sessions = FetchSessions::new(10, 100);
    let id = open(&sessions, &[0, 1, 2]);
    resume(&sessions, id, 1, &[RECORDS, QUIET, QUIET]);
    let context = begin(&sessions, request(id, 2, &[]), NOW).expect("the session goes on");
    let order: Vec<i32> = context.partitions.iter().map(|asked| asked.key.partition).collect();
    assert_eq!(order, [1, 2, 0]);
}

#[test]
fn partitions_are_added_changed_and_forgotten() {
    let sessions = FetchSessions::new(10, 100);
    let id = open(&sessions, &[0, 1]);
    let mut change = request(id, 1, &[1, 2]);
    change.partitions[0].request.fetch_offset = 9;
    change.forgotten = vec![key(0)];
    let context = begin(&sessions, change, NOW).expect("the session goes on");
    let wanted: Vec<(i32, i64)> =
        context.partitions.iter().map(|asked| (asked.key.partition, asked.request.fetch_offset)).collect();
    assert_eq!(wanted, [(1, 9), (2, 0)]);
}

#[test]
fn a_session_that_forgets_everything_ends() {
    let sessions = FetchSessions::new(10, 100);
    let id = open(&sessions, &[0]);
    let context =
        begin(&sessions, SessionRequest { forgotten: vec![key(0)], ..request(id, 1, &[]) }, NOW).expect("it ends");
    assert_eq!(finish(&sessions, &context, &[], NOW).0.session_id, 0);
    assert!(sessions.is_empty());
}

#[test]
fn a_wrong_epoch_an_unknown_id_and_a_change_of_naming_are_refused() {
    let sessions = FetchSessions::new(10, 100);
    let id = open(&sessions, &[0]);
    let refused = |request| begin(&sessions, request, NOW).err().expect("refused");
    assert_eq!(refused(request(id, 2, &[])), ErrorCode::InvalidFetchSessionEpoch);
    assert_eq!(refused(request(id + 1, 1, &[])), ErrorCode::FetchSessionIdNotFound);
    assert_eq!(
        refused(SessionRequest { uses_topic_ids: true, ..request(id, 1, &[]) }),
        ErrorCode::FetchSessionTopicIdError
    );
    // The session epoch is validated before the use of topic ids.
    assert_eq!(
        refused(SessionRequest { uses_topic_ids: true, ..request(id, 2, &[]) }),
        ErrorCode::InvalidFetchSessionEpoch
    );
}

#[test]
fn a_session_may_begin_with_nothing() {
    let sessions = FetchSessions::new(10, 100);
    let id = open(&sessions, &[]);
    assert_ne!(id, 0);
    let context = begin(&sessions, request(id, 1, &[0]), NOW).expect("the session goes on");
    assert_eq!(finish(&sessions, &context, &[QUIET], NOW).0.session_id, id);
}

#[test]
fn two_requests_at_once_cannot_both_be_answered() {
    let sessions = FetchSessions::new(10, 100);
    let id = open(&sessions, &[0]);
    let first = begin(&sessions, request(id, 1, &[]), NOW).expect("the session goes on");
    let second = begin(&sessions, request(id, 2, &[]), NOW).expect("the session goes on");
    assert_eq!(finish(&sessions, &first, &[QUIET], NOW).0.error, ErrorCode::InvalidFetchSessionEpoch);
    assert_eq!(finish(&sessions, &second, &[QUIET], NOW).0.error, ErrorCode::None);
}

#[test]
fn a_full_fetch_closes_the_session_it_names_and_the_final_epoch_opens_none() {
    let sessions = FetchSessions::new(10, 100);
    let id = open(&sessions, &[0]);
    let context = begin(&sessions, request(id, -1, &[0]), NOW).expect("closes");
    assert_eq!(finish(&sessions, &context, &[QUIET], NOW).0.session_id, 0);
    assert!(sessions.is_empty());
}

#[test]
fn the_epoch_wraps_to_one() {
    assert_eq!(next_epoch(i32::MAX), 1);
}

#[test]
fn a_full_cache_opens_no_session_until_one_is_stale_or_old_and_smaller() {
    let sessions = FetchSessions::new(1, 100);
    let first = open(&sessions, &[0]);
    assert_ne!(first, 0);
    assert_eq!(open(&sessions, &[0, 1]), 0);
    let old = NOW + EVICTION_AGE + Duration::from_secs(1);
    begin(&sessions, request(first, 1, &[]), old).expect("still in use");
    let later = |partitions: &[i32]| {
        let context = begin(&sessions, request(0, 0, partitions), old).expect("a full fetch");
        finish(&sessions, &context, &vec![QUIET; partitions.len()], old).0.session_id
    };
    assert_eq!(later(&[0]), 0, "no larger than the old one");
    assert_ne!(later(&[0, 1]), 0, "larger than the old one");
    assert_eq!(sessions.len(), 1);
}

#[test]
fn a_session_is_evicted_only_if_it_was_old_when_last_used() {
    let sessions = FetchSessions::new(1, 100);
    let first = open(&sessions, &[0]);
    let (used, later) = (NOW + Duration::from_secs(119), NOW + Duration::from_secs(200));
    begin(&sessions, request(first, 1, &[]), used).expect("still in use");
    let open_at = |now| {
        let context = begin(&sessions, request(0, 0, &[0, 1]), now).expect("a full fetch");
        finish(&sessions, &context, &[QUIET; 2], now).0.session_id
    };
    assert_eq!(open_at(later), 0);
    begin(&sessions, request(first, 2, &[]), later).expect("still in use");
    assert_ne!(open_at(later), 0);
}

#[test]
fn a_follower_takes_the_place_of_a_consumer() {
    let sessions = FetchSessions::new(1, 100);
    open(&sessions, &[0, 1, 2]);
    let context =
        begin(&sessions, SessionRequest { is_follower: true, ..request(0, 0, &[0]) }, NOW).expect("a full fetch");
    assert_ne!(finish(&sessions, &context, &[QUIET], NOW).0.session_id, 0);
}

#[test]
fn only_a_session_remembers_what_a_topic_was_called() {
    for (epoch, expected) in [(EPOCH_INITIAL, Some("called")), (EPOCH_FINAL, None)] {
        let (sessions, peer) = (FetchSessions::new(10, 100), connect());
        let context = sessions.begin(request(0, epoch, &[0]), &peer, NOW).expect("a full fetch");
        let partitions = context.ready(viewpoint(Visibility::Uncommitted), NOW, |_, topic| {
            *topic = Some("called".into());
            Err(ErrorCode::None)
        });
        let id = finish(&sessions, &Begun { context, peer: peer.clone(), partitions }, &[ERROR], NOW).0.session_id;
        let context =
            sessions.begin(request(id, if id == 0 { epoch } else { 1 }, &[0]), &peer, NOW).expect("it goes on");
        let ready: Vec<ReadyPartition> = context.ready(viewpoint(Visibility::Uncommitted), NOW, |_, topic| {
            assert_eq!(topic.as_deref(), expected);
            Err(ErrorCode::None)
        });
        assert_eq!(ready.len(), 1);
    }
}

#[test]
fn an_idle_partition_is_read_again_when_it_is_named_or_the_viewpoint_changes() {
    let sessions = FetchSessions::new(10, 100);
    let id = open(&sessions, &[0, 1, 2]);
    resume(&sessions, id, 1, &[IDLE, QUIET, IDLE]);
    let begun = begin(&sessions, request(id, 2, &[0]), NOW).expect("the session goes on");
    assert_eq!(begun.indexes(), [0, 1]);
    finish(&sessions, &begun, &[IDLE, IDLE], NOW);
    resume(&sessions, id, 3, &[]);
    let context = sessions.begin(request(id, 4, &[]), &connect(), NOW).expect("the session goes on");
    let ready: Vec<ReadyPartition> = context.ready(viewpoint(Visibility::Committed), NOW, |_, _| Err(ErrorCode::None));
    assert_eq!(ready.len(), 3);
}

#[test]
fn a_partition_on_a_follower_is_read_again_after_a_second() {
    let sessions = FetchSessions::new(10, 100);
    let id = open(&sessions, &[0]);
    resume(&sessions, id, 1, &[PartitionResult { idleness: Idleness::UntilNewsOrRecheck, ..QUIET }]);
    resume(&sessions, id, 2, &[]);
    assert_eq!(begin(&sessions, request(id, 3, &[]), NOW + Duration::from_secs(1)).expect("it goes on").indexes(), [0]);
}

#[test]
fn a_throttled_cancelled_or_superseded_fetch_leaves_its_partitions_ready() {
    let sessions = FetchSessions::new(10, 100);
    let id = open(&sessions, &[0]);
    let next = |epoch| begin(&sessions, request(id, epoch, &[]), NOW).expect("the session goes on");
    let throttled = next(1);
    sessions.finish_throttled(&throttled.context, &throttled.peer);
    drop(next(2));
    let (superseded, _) = (next(3), next(4));
    assert!(!superseded.context.take_news(|_, _| {}));
    finish(&sessions, &superseded, &[IDLE], NOW);
    assert_eq!(next(5).indexes(), [0]);
}

#[test]
fn a_fetch_without_a_session_reads_only_what_differs_from_the_last_on_its_connection() {
    let (sessions, peer) = (FetchSessions::new(10, 100), connect());
    let fetch = |request| {
        let (begun, mut listed) = (begin_on(&peer, &sessions, request, NOW).expect("a full fetch"), Vec::new());
        finish(&sessions, &begun, &vec![IDLE; begun.partitions.len()], NOW);
        begun.context.each_partition(|_, key, offsets| {
            assert_eq!(offsets, OFFSETS);
            listed.push(key.partition);
        });
        (begun.indexes(), listed)
    };
    assert_eq!(fetch(request(0, -1, &[0, 1, 2])), (vec![0, 1, 2], vec![0, 1, 2]));
    assert_eq!(fetch(request(0, -1, &[1, 2, 0])), (vec![], vec![1, 2, 0]));
    let mut changed = request(0, -1, &[3, 2, 0, 2, 3]);
    changed.partitions[3].request.fetch_offset = 9;
    assert_eq!(fetch(changed), (vec![3, 2], vec![3, 2, 0]), "the last entry wins, at the position of the first");
    assert_eq!(fetch(request(0, -1, &[1, 0])), (vec![1], vec![1, 0]), "a partition that was left out is forgotten");
    assert!(sessions.is_empty());
}

#[test]
fn the_partitions_of_all_sessions_and_of_all_connections_are_bounded() {
    let sessions = FetchSessions::new(10, 3);
    let id = open(&sessions, &[0, 1]);
    assert_eq!(open(&sessions, &[0, 1]), 0);
    assert_eq!(begin(&sessions, request(id, 1, &[2, 3]), NOW).err(), Some(ErrorCode::FetchSessionIdNotFound));
    assert_ne!(open(&sessions, &[0, 1, 2]), 0);

    let reads = |peer: &Arc<Peer>| {
        let begun = begin_on(peer, &sessions, request(0, -1, &[0, 1]), NOW).expect("a full fetch");
        finish(&sessions, &begun, &vec![IDLE; begun.partitions.len()], NOW).1.len()
    };
    let (first, second) = (connect(), connect());
    assert_eq!([reads(&first), reads(&first), reads(&second), reads(&second)], [2, 0, 2, 2]);
    drop(first);
    assert_eq!([reads(&second), reads(&second)], [2, 0]);
}

#[test]
fn a_growing_session_of_a_follower_takes_the_space_of_consumers() {
    let sessions = FetchSessions::new(10, 3);
    let of_consumer = open(&sessions, &[0, 1]);
    let begun =
        begin(&sessions, SessionRequest { is_follower: true, ..request(0, 0, &[0]) }, NOW).expect("a full fetch");
    let of_follower = finish(&sessions, &begun, &[QUIET], NOW).0.session_id;
    let grown = begin(&sessions, request(of_follower, 1, &[1, 2]), NOW).expect("the session goes on");
    assert_eq!(grown.indexes(), [0, 1, 2]);
    assert_eq!(begin(&sessions, request(of_consumer, 1, &[]), NOW).err(), Some(ErrorCode::FetchSessionIdNotFound));
}

#[test]
fn a_new_session_of_a_follower_ends_those_that_followers_have_left_with_their_connections() {
    let sessions = FetchSessions::new(10, 100);
    let open_on = |peer: &Arc<Peer>| {
        let begun = begin_on(peer, &sessions, SessionRequest { is_follower: true, ..request(0, 0, &[0]) }, NOW);
        finish(&sessions, &begun.expect("a full fetch"), &[QUIET], NOW);
        sessions.len()
    };
    let lasting = connect();
    open(&sessions, &[0]);
    assert_eq!(open_on(&lasting), 2);
    assert_eq!(open_on(&connect()), 3);
    assert_eq!(open_on(&connect()), 3);
}
