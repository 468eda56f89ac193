//! Tests of the transaction coordinator: epochs, fencing, timeouts, markers and failover.
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coordinator::runtime::{AppendError, Now, PartitionWriter};
use coordinator::transaction::{
    Partitions, Producer, TransactionConfig, TransactionRecord, TransactionRequest, TransactionResponse,
    TransactionShard, TransactionState, TxnMarkers,
};
use env::Instant;
use protocol::ErrorCode;
use record::{Offset, ProducerEpoch, ProducerId};

#[derive(Default)]
struct MemoryLog {
    records: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    batch_count: usize,
    refuse_next: Option<AppendError>,
}

impl PartitionWriter<TransactionRecord> for MemoryLog {
    fn append(&mut self, records: &[TransactionRecord], _atomic: bool) -> Result<Offset, AppendError> {
        if let Some(error) = self.refuse_next.take() {
            return Err(error);
        }
        self.batch_count += 1;
        self.records.extend(records.iter().map(|record| (record.key(), record.value())));
        Ok(Offset(self.records.len() as i64))
    }
}

/// A transaction coordinator shard on an in-memory `__transaction_state` partition, with a manual clock.
struct TestShard {
    log: MemoryLog,
    shard: TransactionShard<u32>,
    now: Now,
    version: i16,
    next_producer_id: i64,
    /// Whether the high watermark follows the log end offset automatically.
    is_committing: bool,
    request_count: u32,
}

const ID: &str = "transfers";

impl TestShard {
    fn new(version: i16) -> TestShard {
        let now = Now { at: Instant(1_000_000_000), wall_ms: 1_000_000, expiry_ms: 1_000_000 };
        let shard = TransactionShard::new(Arc::new(TransactionConfig::default()), version);
        let log = MemoryLog::default();
        let mut world =
            TestShard { log, shard, now, version, next_producer_id: 100, is_committing: true, request_count: 0 };
        world.shard.loaded(Offset(0), Offset(0), now);
        world
    }

    /// Simulates a coordinator failover: a new shard loads the log.
    fn fail_over(&mut self) {
        self.shard = TransactionShard::new(Arc::new(TransactionConfig::default()), self.version);
        for (offset, (key, value)) in self.log.records.iter().enumerate() {
            self.shard.replay(Offset(offset as i64), Some(key), value.as_deref()).unwrap();
        }
        let end = Offset(self.log.records.len() as i64);
        self.shard.loaded(end, end, self.now);
    }

    fn send(&mut self, request: TransactionRequest) -> TransactionResponse {
        loop {
            self.request_count += 1;
            let handle = self.request_count;
            let mut answers = self.shard.request(&mut self.log, request.clone(), handle, self.now);
            if self.is_committing {
                answers.extend(self.commit());
            }
            let (_, answer) = answers.into_iter().find(|(to, _)| *to == handle).expect("a response");
            if answer != TransactionResponse::NeedsProducerId {
                return answer;
            }
            self.next_producer_id += 1;
            self.shard.give_producer_id(ProducerId(self.next_producer_id));
        }
    }

    fn commit(&mut self) -> Vec<(u32, TransactionResponse)> {
        self.shard.committed(Offset(self.log.records.len() as i64))
    }

    fn init(&mut self, known: Option<(i64, i16)>) -> Result<(i64, i16), ErrorCode> {
        let known = known.map(producer);
        let request = TransactionRequest::InitProducerId { transactional_id: ID.to_owned(), timeout_ms: 60_000, known };
        self.send(request).into_producer().map(pair)
    }

    fn add(&mut self, who: (i64, i16), partitions: &[(&str, i32)]) -> Result<(), ErrorCode> {
        let (transactional_id, version) = (ID.to_owned(), self.version);
        let (producer, partitions) = (producer(who), set(partitions));
        self.send(TransactionRequest::AddPartitions { transactional_id, producer, partitions, version }).into_added()
    }

    /// Sends an AddPartitions request that must get no response yet, and returns its handle.
    fn add_held(&mut self, who: (i64, i16), partitions: &[(&str, i32)]) -> u32 {
        let (transactional_id, version) = (ID.to_owned(), self.version);
        let (producer, partitions) = (producer(who), set(partitions));
        let request = TransactionRequest::AddPartitions { transactional_id, producer, partitions, version };

        self.request_count += 1;
        let record_count = self.log.records.len();
        assert_eq!(self.shard.request(&mut self.log, request, self.request_count, self.now), []);
        assert_eq!(self.commit(), []);
        assert_eq!(self.log.records.len(), record_count, "a held request writes nothing");
        self.request_count
    }

    /// Commits a transaction on one partition, and returns the next producer and the markers that are to be written.
    fn prepare(&mut self, who: (i64, i16)) -> ((i64, i16), TxnMarkers) {
        self.add(who, P0).unwrap();
        let next = self.end(who, true).unwrap();
        (next, self.shard.take_markers().remove(0))
    }

    fn end(&mut self, who: (i64, i16), commits: bool) -> Result<(i64, i16), ErrorCode> {
        let (transactional_id, version) = (ID.to_owned(), self.version);
        let request =
            TransactionRequest::EndTransaction { transactional_id, producer: producer(who), commits, version };
        self.send(request).into_producer().map(pair)
    }

    /// Completes all prepared transactions as if their markers had been written.
    fn complete(&mut self) -> Vec<TxnMarkers> {
        let markers = self.shard.take_markers();
        for markers in &markers {
            assert!(self.shard.complete(&mut self.log, markers, self.now).0);
        }
        self.commit();
        markers
    }

    fn advance(&mut self, seconds: u64) {
        self.now.at = self.now.at + Duration::from_secs(seconds);
        self.now.wall_ms += seconds as i64 * 1000;
        self.now.expiry_ms = self.now.wall_ms;
        self.shard.tick(&mut self.log, self.now);
        if self.shard.take_lacks_producer_id() {
            self.next_producer_id += 1;
            self.shard.give_producer_id(ProducerId(self.next_producer_id));
        }
        self.commit();
    }

    fn state(&self) -> TransactionState {
        self.shard.find(ID).unwrap().state
    }

    /// Repeats InitProducerId until the producer has this epoch.
    fn at_epoch(&mut self, epoch: i16) -> (i64, i16) {
        let mut who = self.init(None).unwrap();
        while who.1 < epoch {
            who = self.init(Some(who)).unwrap();
        }
        who
    }
}

fn producer((id, epoch): (i64, i16)) -> Producer {
    Producer { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

fn pair(producer: Producer) -> (i64, i16) {
    (producer.id.0, producer.epoch.0)
}

fn set(partitions: &[(&str, i32)]) -> Partitions {
    let mut set = Partitions::new();
    for (topic, index) in partitions {
        set.entry((*topic).to_owned()).or_default().insert(*index);
    }
    set
}

const P0: &[(&str, i32)] = &[("a", 0)];

#[test]
fn each_transaction_has_an_epoch_of_its_own() {
    let mut world = TestShard::new(2);
    let first = world.init(None).unwrap();
    assert_eq!(first, (101, 0));
    world.add(first, P0).unwrap();
    world.add(first, &[("a", 0), ("b", 3)]).unwrap();
    assert_eq!(world.end(first, true), Ok((101, 1)));
    // Until all markers are written, the producer's epoch is not checked.
    assert_eq!(world.add(first, P0), Err(ErrorCode::ConcurrentTransactions));
    let markers = world.complete();
    assert_eq!(markers.len(), 1);
    assert_eq!((pair(markers[0].producer), markers[0].commits, markers[0].version), ((101, 1), true, 2));
    assert_eq!(markers[0].partitions, set(&[("a", 0), ("b", 3)]));
    assert_eq!(world.state(), TransactionState::CompleteCommit);
    // A retry after a lost response gets the same result, and the opposite result is rejected.
    assert_eq!(world.end(first, true), Ok((101, 1)));
    assert_eq!(world.end(first, false), Err(ErrorCode::InvalidTxnState));
    world.add((101, 1), P0).unwrap();
    assert_eq!(world.end((101, 1), false), Ok((101, 2)));
}

#[test]
fn before_version_2_the_epoch_stays() {
    let mut world = TestShard::new(0);
    let who = world.init(None).unwrap();
    assert_eq!(world.end(who, false), Err(ErrorCode::InvalidTxnState), "nothing was begun");
    world.add(who, P0).unwrap();
    assert_eq!(world.end(who, true), Ok(who));
    assert_eq!(world.end(who, true), Err(ErrorCode::ConcurrentTransactions));
    assert_eq!(pair(world.complete()[0].producer), who);
    assert_eq!(world.end(who, true), Ok(who));
    assert_eq!(world.end(who, false), Err(ErrorCode::InvalidTxnState));
}

#[test]
fn an_abort_of_nothing_raises_the_epoch_and_a_commit_of_nothing_is_refused() {
    let mut world = TestShard::new(2);
    let who = world.init(None).unwrap();
    assert_eq!(world.end(who, true), Err(ErrorCode::InvalidTxnState));
    assert_eq!(world.end(who, false), Ok((101, 1)));
    assert_eq!(world.complete()[0].partitions, Partitions::new());
    assert_eq!(world.end((101, 1), false), Ok((101, 2)));
    world.complete();
    assert_eq!(world.end((101, 0), false), Err(ErrorCode::ProducerFenced));
}

#[test]
fn another_producer_takes_over_and_the_first_is_fenced() {
    for version in [0, 2] {
        let mut world = TestShard::new(version);
        let first = world.init(None).unwrap();
        world.add(first, P0).unwrap();
        assert_eq!(world.init(None), Err(ErrorCode::ConcurrentTransactions));
        let markers = world.complete();
        assert_eq!((pair(markers[0].producer), markers[0].commits), ((101, 1), false));
        let second = world.init(None).unwrap();
        assert_eq!(second, (101, 2));
        assert_eq!(world.add(first, P0), Err(ErrorCode::ProducerFenced));
        assert_eq!(world.end(first, true), Err(ErrorCode::ProducerFenced));
        assert_eq!(world.init(Some(first)), Err(ErrorCode::ProducerFenced));
    }
}

#[test]
fn init_producer_id_during_an_own_transaction_gives_the_next_epoch() {
    let mut world = TestShard::new(2);
    let first = world.init(None).unwrap();
    world.add(first, &[("letters", 0)]).unwrap();
    assert_eq!(world.init(Some(first)), Err(ErrorCode::ConcurrentTransactions), "the transaction is aborted first");
    world.complete();
    assert_eq!(world.init(Some(first)), Ok((first.0, first.1 + 1)));
}

/// The successor uses transaction version 0, so the fenced producer's EndTxn looks like a retry after an epoch bump.
#[test]
fn who_was_replaced_does_not_get_the_epoch_of_its_successor() {
    let mut world = TestShard::new(2);
    let first = world.init(None).unwrap();
    let second = world.init(None).unwrap();
    world.version = 0;
    world.add(second, P0).unwrap();
    assert_eq!(world.end(second, true), Ok(second));
    world.complete();
    world.version = 2;
    assert_eq!(world.end(first, true), Err(ErrorCode::ProducerFenced));
    assert_eq!(world.end(first, false), Err(ErrorCode::InvalidTxnState), "as in Kafka: it learns no epoch by it");
}

#[test]
fn what_takes_too_long_is_aborted() {
    let mut world = TestShard::new(2);
    let who = world.init(None).unwrap();
    world.add(who, P0).unwrap();
    world.advance(59);
    assert_eq!(world.state(), TransactionState::Ongoing);
    world.advance(12);
    assert_eq!(world.state(), TransactionState::PrepareAbort);
    world.complete();
    assert_eq!(world.end(who, true), Err(ErrorCode::InvalidTxnState));
    assert_eq!(world.end(who, false), Ok((101, 1)), "its producer goes on");
    world.add((101, 1), P0).unwrap();

    let mut world = TestShard::new(0);
    let who = world.init(None).unwrap();
    world.add(who, P0).unwrap();
    world.advance(71);
    world.complete();
    assert_eq!(world.end(who, true), Err(ErrorCode::ProducerFenced));
}

#[test]
fn a_transaction_that_was_stamped_by_a_clock_that_was_ahead_still_times_out() {
    let mut world = TestShard::new(2);
    world.now.wall_ms += 86_400_000;
    let who = world.init(None).unwrap();
    world.add(who, P0).unwrap();
    world.now.wall_ms -= 86_400_000;
    world.advance(10);
    world.advance(59);
    assert_eq!(world.state(), TransactionState::Ongoing);
    world.advance(12);
    assert_eq!(world.state(), TransactionState::PrepareAbort);
}

#[test]
fn the_last_epoch_gives_way_to_another_producer_id_also_across_a_move() {
    let mut world = TestShard::new(2);
    let who = world.at_epoch(i16::MAX - 1);
    world.add(who, P0).unwrap();
    let next = world.end(who, true).unwrap();
    assert_eq!((next.0 != who.0, next.1), (true, 0));
    world.add_held(next, P0);
    assert_eq!(world.init(Some(next)), Err(ErrorCode::ConcurrentTransactions));
    world.fail_over();
    let markers = world.complete();
    assert_eq!(pair(markers[0].producer), (who.0, i16::MAX));
    assert_eq!(world.end(who, true), Ok(next), "a retry gets the same response");
    world.add(next, P0).unwrap();
    assert_eq!(world.end(who, true), Err(ErrorCode::InvalidProducerIdMapping));

    // An abort on timeout also exhausts the last epoch.
    let mut world = TestShard::new(2);
    let who = world.at_epoch(i16::MAX - 1);
    world.add(who, P0).unwrap();
    world.advance(71);
    world.advance(11);
    assert_eq!(pair(world.complete()[0].producer), (who.0, i16::MAX));
    let next = world.init(None).unwrap();
    assert_eq!((next.0 != who.0, next.1), (true, 1));

    let mut world = TestShard::new(0);
    let who = world.at_epoch(i16::MAX - 1);
    world.add(who, P0).unwrap();
    world.advance(71);
    assert_eq!(pair(world.complete()[0].producer), (who.0, i16::MAX));
    let next = world.init(None).unwrap();
    assert_eq!((next.0 != who.0, next.1), (true, 0));
}

#[test]
fn no_response_is_sent_before_the_commit() {
    let mut world = TestShard::new(2);
    let who = world.init(None).unwrap();
    world.add(who, P0).unwrap();
    world.is_committing = false;
    let request = TransactionRequest::EndTransaction {
        transactional_id: ID.to_owned(),
        producer: producer(who),
        commits: true,
        version: 2,
    };
    assert_eq!(world.shard.request(&mut world.log, request, 0, world.now), []);
    assert_eq!(world.shard.take_markers(), []);
    let answers = world.commit();
    assert_eq!(answers, [(0, TransactionResponse::Producer(Ok(producer((101, 1)))))]);
    assert_eq!(world.shard.take_markers().len(), 1);
    assert_eq!(world.shard.take_markers(), [], "once");
}

#[test]
fn a_new_coordinator_sends_the_markers_again() {
    let mut world = TestShard::new(2);
    let who = world.init(None).unwrap();
    world.add(who, P0).unwrap();
    world.end(who, true).unwrap();
    assert_eq!(world.shard.take_markers().len(), 1);
    world.fail_over();
    let markers = world.shard.take_markers();
    assert_eq!((markers.len(), pair(markers[0].producer), markers[0].commits), (1, (101, 1), true));
    // The append of CompleteCommit fails, so the completion must be retried.
    world.log.refuse_next = Some(AppendError::NotEnoughReplicas);
    assert!(!world.shard.complete(&mut world.log, &markers[0], world.now).0);
    assert_eq!(world.state(), TransactionState::PrepareCommit);
    assert!(world.shard.complete(&mut world.log, &markers[0], world.now).0);
    assert!(world.shard.complete(&mut world.log, &markers[0], world.now).0, "of what is over there is nothing to do");
    world.commit();
    assert_eq!(world.end(who, true), Ok((101, 1)));
}

#[test]
fn a_producer_that_did_not_hear_its_epoch_gets_it_again() {
    let mut world = TestShard::new(2);
    let first = world.init(None).unwrap();
    assert_eq!(world.init(Some(first)), Ok((101, 1)));
    assert_eq!(world.init(Some(first)), Ok((101, 1)));
    world.fail_over();
    assert_eq!(world.init(Some(first)), Err(ErrorCode::ProducerFenced), "the log does not say what it had before");
}

#[test]
fn partitions_are_verified_without_being_added() {
    let mut world = TestShard::new(0);
    let who = world.init(None).unwrap();
    let verify = |world: &mut TestShard, who, partitions| {
        let (transactional_id, producer, partitions) = (ID.to_owned(), producer(who), set(partitions));
        world.send(TransactionRequest::VerifyPartitions { transactional_id, producer, partitions }).into_verified()
    };
    assert_eq!(verify(&mut world, who, P0), Ok(set(P0)));
    world.add(who, P0).unwrap();
    assert_eq!(verify(&mut world, who, &[("a", 0), ("a", 1)]), Ok(set(&[("a", 1)])));
    assert_eq!(verify(&mut world, (101, 5), P0), Err(ErrorCode::ProducerFenced));
    assert_eq!(verify(&mut world, (7, 0), P0), Err(ErrorCode::InvalidProducerIdMapping));
}

#[test]
fn an_id_that_nobody_uses_is_forgotten() {
    let mut world = TestShard::new(2);
    let who = world.init(None).unwrap();
    world.advance(7 * 24 * 3600 - 10);
    assert!(world.shard.find(ID).is_some());
    world.advance(3601);
    assert!(world.shard.find(ID).is_none());
    assert_eq!(world.add(who, P0), Err(ErrorCode::InvalidProducerIdMapping));
    world.fail_over();
    assert!(world.shard.find(ID).is_none());
}

#[test]
fn requests_that_say_nothing_are_refused() {
    let mut world = TestShard::new(2);
    let init = |transactional_id: &str, timeout_ms| TransactionRequest::InitProducerId {
        transactional_id: transactional_id.to_owned(),
        timeout_ms,
        known: None,
    };
    for (request, error) in [
        (init("", 1000), ErrorCode::InvalidRequest),
        (init(ID, 0), ErrorCode::InvalidTransactionTimeout),
        (init(ID, 900_001), ErrorCode::InvalidTransactionTimeout),
    ] {
        assert_eq!(world.send(request).into_producer(), Err(error));
    }
    let ids: BTreeSet<_> = world.shard.all().map(|(id, _)| id.clone()).collect();
    assert!(ids.is_empty());
}

fn added(handles: &[u32], result: Result<(), ErrorCode>) -> Vec<(u32, TransactionResponse)> {
    handles.iter().map(|handle| (*handle, TransactionResponse::Added(result))).collect()
}

#[test]
fn held_additions_share_one_batch_with_the_completion_and_wait_for_its_commit() {
    for (version, epoch) in [(0, 0), (2, 0), (2, i16::MAX - 1)] {
        let mut world = TestShard::new(version);
        let who = world.at_epoch(epoch);
        let (next, markers) = world.prepare(who);
        let handles = [world.add_held(next, &[("b", 1)]), world.add_held(next, &[("b", 2), ("c", 0)])];
        assert_eq!(world.state(), TransactionState::PrepareCommit);

        let batch_count = world.log.batch_count;
        assert_eq!(world.shard.complete(&mut world.log, &markers, world.now), (true, Vec::new()));
        assert_eq!(world.log.batch_count, batch_count + 1);
        assert_eq!(world.commit(), added(&handles, Ok(())));

        // The records are those of a single request that arrives after the completion.
        let mut unheld = TestShard::new(version);
        let who = unheld.at_epoch(epoch);
        let (next, markers) = unheld.prepare(who);
        unheld.shard.complete(&mut unheld.log, &markers, unheld.now);
        unheld.add(next, &[("b", 1), ("b", 2), ("c", 0)]).unwrap();
        assert!(world.log.records == unheld.log.records, "the logs differ with version {version} at epoch {epoch}");

        world.fail_over();
        assert_eq!(world.shard.take_markers(), []);
        world.end(next, true).unwrap();
        assert_eq!(world.complete()[0].partitions, set(&[("b", 1), ("b", 2), ("c", 0)]));
    }
}

#[test]
fn a_slow_transaction_holds_additions_only_once() {
    let mut world = TestShard::new(2);
    let who = world.init(None).unwrap();
    let (next, markers) = world.prepare(who);
    let deadline = world.now.at + Duration::from_millis(30);
    let first = world.add_held(next, P0);
    world.now.at = world.now.at + Duration::from_millis(20);
    let second = world.add_held(next, P0);

    assert_eq!(world.shard.next_deadline(), Some(deadline));
    world.now.at = deadline;
    let refused = added(&[first, second], Err(ErrorCode::ConcurrentTransactions));
    assert_eq!(world.shard.tick(&mut world.log, world.now), refused);
    assert_eq!(world.add(next, P0), Err(ErrorCode::ConcurrentTransactions));

    // The refused requests have begun no transaction, and the next transaction holds requests again.
    world.shard.complete(&mut world.log, &markers, world.now);
    assert_eq!(world.state(), TransactionState::CompleteCommit);
    let (next, markers) = world.prepare(next);
    world.add_held(next, P0);
    world.shard.complete(&mut world.log, &markers, world.now);
    world.commit();
    assert!(world.shard.next_deadline() > Some(world.now.at + Duration::from_secs(1)), "the timer is cancelled");
}

#[test]
fn held_additions_fail_with_the_append_of_the_completion_and_begin_no_transaction() {
    let mut world = TestShard::new(2);
    let who = world.init(None).unwrap();
    let (next, markers) = world.prepare(who);
    let handle = world.add_held(next, P0);

    world.log.refuse_next = Some(AppendError::NotEnoughReplicas);
    let failed = added(&[handle], Err(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(world.shard.complete(&mut world.log, &markers, world.now), (false, failed));
    assert_eq!(world.add(next, P0), Err(ErrorCode::ConcurrentTransactions));

    assert_eq!(world.shard.complete(&mut world.log, &markers, world.now), (true, Vec::new()));
    assert_eq!(world.state(), TransactionState::CompleteCommit);
}

#[test]
fn held_additions_fail_if_the_coordinator_resigns_before_their_commit() {
    for is_appended in [false, true] {
        let mut world = TestShard::new(2);
        let who = world.init(None).unwrap();
        let (next, markers) = world.prepare(who);
        let handle = world.add_held(next, &[("b", 1)]);
        let committed_count = world.log.records.len();
        if is_appended {
            world.shard.complete(&mut world.log, &markers, world.now);
        }

        // The next coordinator has only the committed records, so it writes the markers again.
        let deposed = std::mem::replace(&mut world.shard, TransactionShard::new(Arc::default(), 2));
        assert_eq!(deposed.resign(), added(&[handle], Err(ErrorCode::NotCoordinator)));
        world.log.records.truncate(committed_count);
        world.fail_over();
        assert_eq!(world.complete(), [markers]);
        assert_eq!(world.state(), TransactionState::CompleteCommit);
    }
}

#[test]
fn a_fenced_producer_and_too_many_additions_are_not_held() {
    let mut world = TestShard::new(2);
    let first = world.init(None).unwrap();
    world.add(first, P0).unwrap();
    assert_eq!(world.init(None), Err(ErrorCode::ConcurrentTransactions));
    assert_eq!(world.add(first, P0), Err(ErrorCode::ConcurrentTransactions));
    world.complete();

    let second = world.init(None).unwrap();
    let (next, _) = world.prepare(second);
    for index in 0..128 {
        world.add_held(next, &[("b", index)]);
    }
    assert_eq!(world.add(next, P0), Err(ErrorCode::ConcurrentTransactions));
}

#[test]
fn the_partitions_of_held_additions_count_as_memory_and_have_a_limit() {
    let mut world = TestShard::new(2);
    let who = world.init(None).unwrap();
    let (next, _) = world.prepare(who);
    let (transactional_id, partitions) = (ID.to_owned(), set(P0));
    let small =
        TransactionRequest::AddPartitions { transactional_id, producer: producer(next), partitions, version: 2 };
    assert_eq!(world.shard.growth(&small).size_bytes, 0);

    let size_bytes = world.shard.size_bytes();
    let many = |topic| (0..3000).map(|index| (topic, index)).collect::<Vec<_>>();
    world.add_held(next, &many("b"));
    assert!(world.shard.size_bytes() > size_bytes + 30_000);
    assert!(world.shard.growth(&small).size_bytes > 0);
    assert_eq!(world.add(next, &many("c")), Err(ErrorCode::ConcurrentTransactions));
}
