//! Consumers that pass every fetched batch to the record checker. One follows all topics continuously, and another
//! reads a partition from start to end.
use std::collections::BTreeMap;
use std::time::Duration;

use env::Env;
use env::sim::SeededRng;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::fetch_response::FetchResponseView;
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use protocol::{ErrorCode, Uuid, View as _};
use record::Batches;

use crate::clients::connection::{BrokerConnection, ConnectionError};
use crate::clients::connection_pool::ConnectionPool;
use crate::clients::leader_cache::LeaderCache;
use crate::clients::shared_client_state::{ClientContext, Phase};
use crate::invariant_checks::record_invariants::{BatchKey, Deletion, FetchedBatch, FetchedLog, RecordChecker};

pub const FETCH_VERSION: i16 = 16;
pub const LIST_OFFSETS_VERSION: i16 = 8;
pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;

/// One partition's part of a Fetch response.
pub struct Fetched {
    pub error: ErrorCode,
    pub high_watermark: i64,
    pub log_start: i64,
    pub records: bytes::Bytes,
}

/// Fetches from some partitions of one topic, in one request.
pub async fn fetch(
    wire: &mut BrokerConnection,
    topic: Uuid,
    from: &[(usize, i64)],
    bytes_max: i32,
    wait: Duration,
) -> Result<BTreeMap<usize, Fetched>, ConnectionError> {
    fetch_in_rack(wire, "", topic, from, bytes_max, wait).await
}

async fn fetch_in_rack(
    wire: &mut BrokerConnection,
    rack: &str,
    topic: Uuid,
    from: &[(usize, i64)],
    bytes_max: i32,
    wait: Duration,
) -> Result<BTreeMap<usize, Fetched>, ConnectionError> {
    let partition = |(partition, offset): &(usize, i64)| FetchPartition {
        partition: *partition as i32,
        fetch_offset: *offset,
        partition_max_bytes: bytes_max,
        ..Default::default()
    };
    let topic = FetchTopic { topic_id: topic, partitions: from.iter().map(partition).collect(), ..Default::default() };
    let request = FetchRequest {
        max_wait_ms: wait.as_millis() as i32,
        min_bytes: 1,
        max_bytes: bytes_max.saturating_mul(4),
        topics: vec![topic],
        rack_id: rack.to_owned(),
        ..Default::default()
    };
    wire.send(&request, FETCH_VERSION).await?;
    let body = wire.receive_body::<FetchRequest>(FETCH_VERSION).await?;
    let response = FetchResponseView::decode(FETCH_VERSION, &body).expect("a response to a Fetch");
    assert_eq!(response.error_code, 0, "a Fetch without a session");
    let partitions = response.responses.iter().flat_map(|topic| topic.partitions.iter());
    let fetched = partitions.map(|partition| {
        let records = partition.records.map_or_else(bytes::Bytes::new, |records| body.slice_ref(records));
        let fetched = Fetched {
            error: ErrorCode::from_code(partition.error_code).expect("a known error code"),
            high_watermark: partition.high_watermark,
            log_start: partition.log_start_offset,
            records,
        };
        (partition.partition_index as usize, fetched)
    });
    Ok(fetched.collect())
}

pub async fn list_offset(
    wire: &mut BrokerConnection,
    name: &str,
    partition: usize,
    timestamp: i64,
) -> Result<(ErrorCode, i64), ConnectionError> {
    let asked = ListOffsetsPartition { partition_index: partition as i32, timestamp, ..Default::default() };
    let topic = ListOffsetsTopic { name: name.to_owned(), partitions: vec![asked], ..Default::default() };
    let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    let response = wire.call(&request, LIST_OFFSETS_VERSION).await?;
    let answer = &response.topics[0].partitions[0];
    Ok((ErrorCode::from_code(answer.error_code).expect("a known error code"), answer.offset))
}

/// Passes fetched batches to the checker, ignoring a partial last batch. Returns the next fetch offset.
pub fn show(
    checker: &mut RecordChecker,
    (topic, partition): (Uuid, usize),
    offset: i64,
    fetched: &Fetched,
    heard: crate::invariant_checks::record_invariants::Receipt,
    mut each: impl FnMut(i64, BatchKey, Vec<(i64, u64)>),
) -> i64 {
    let mut next = offset;
    for batch in Batches::new(&fetched.records) {
        let Ok(batch) = batch else { break };
        let last = batch.last_offset().value();
        assert!(last >= next, "{}: asked for {next}, got a batch that ends at {last}", checker.place(topic, partition));
        let seen = FetchedBatch { batch, high_watermark: fetched.high_watermark };
        let records = checker.read(topic, partition, &seen, heard);
        each(batch.base_offset().value(), BatchKey::of(&batch), records);
        next = last + 1;
    }
    next
}

/// A consumer of all partitions that one broker leads. It occasionally seeks back to older records.
pub struct Consumer {
    pub env: Env,
    pub shared: ClientContext,
    pub chance: SeededRng,
    pub leaders: LeaderCache,
    pub broker: usize,
    /// The broker's rack. With one, the consumer also reads the partitions that the broker follows.
    pub rack: Option<String>,
}

impl Consumer {
    pub async fn run(mut self) {
        while self.shared.phase() != Phase::Over {
            let _ = self.connected().await;
            self.leaders.mark_stale();
            let pause = Duration::from_micros(self.chance.in_range(500..20_000));
            self.env.clock.sleep_until(self.env.clock.now() + pause).await;
        }
    }

    async fn connected(&mut self) -> Result<(), ConnectionError> {
        let mut wire = BrokerConnection::connect(&self.env, self.shared.addresses[self.broker]).await?;
        let generation = self.shared.checker().generation();
        let mut offsets: BTreeMap<(Uuid, usize), i64> = BTreeMap::new();
        while self.shared.phase() != Phase::Over {
            self.shared.quiet().await;
            if self.leaders.needs_refresh(self.shared.now()) {
                self.leaders.ask(&mut wire, &self.shared).await?;
            }
            let Some((topic, from)) = self.choose(&offsets) else {
                self.env.clock.sleep_until(self.env.clock.now() + Duration::from_millis(5)).await;
                continue;
            };
            let bytes_max = *self.chance.pick(&[1 << 10, 16 << 10, 64 << 10, 256 << 10]);
            let wait = Duration::from_millis(self.chance.in_range(0..20));
            let rack = self.rack.as_deref().unwrap_or_default();
            let fetched = fetch_in_rack(&mut wire, rack, topic, &from, bytes_max, wait).await?;
            for (partition, asked) in from {
                let fetched = fetched.get(&partition).expect("a response for each partition");
                let next = self.take((topic, partition), asked, fetched, generation);
                offsets.insert((topic, partition), next);
            }
            // A follower refuses at once for as long as it is out of the ISR.
            if self.rack.is_some() && fetched.values().any(|fetched| fetched.error != ErrorCode::None) {
                self.env.clock.sleep_until(self.env.clock.now() + Duration::from_millis(20)).await;
            }
        }
        Ok(())
    }

    /// Chooses a topic and a fetch offset for each of its partitions, occasionally a random one.
    fn choose(&mut self, offsets: &BTreeMap<(Uuid, usize), i64>) -> Option<(Uuid, Vec<(usize, i64)>)> {
        let checker = self.shared.checker();
        let topics: Vec<Uuid> =
            checker.topics.iter().filter(|(_, topic)| topic.deletion == Deletion::No).map(|(id, _)| *id).collect();
        if topics.is_empty() {
            return None;
        }
        let topic = *self.chance.pick(&topics);
        let partitions = checker.topics[&topic].partitions.len();
        let mut from = |partition: usize| {
            let read_to = offsets.get(&(topic, partition));
            // A deposed leader lacks the new leader's records, so with several brokers the consumer never seeks beyond
            // the offset that it has read up to.
            let known = match self.shared.addresses.len() {
                1 => checker.known_end(topic, partition),
                _ => *read_to.unwrap_or(&checker.known_start(topic, partition)),
            };
            let offset = match read_to {
                _ if self.chance.happens(0.03) => self.chance.in_range(0..known as u64 + 1) as i64,
                Some(offset) => *offset,
                None => known,
            };
            (partition, offset)
        };
        let is_read =
            |partition: &usize| self.rack.is_some() || self.leaders.of((topic, *partition)) == Some(self.broker);
        let from: Vec<(usize, i64)> = (0..partitions).filter(is_read).map(&mut from).collect();
        (!from.is_empty()).then_some((topic, from))
    }

    fn take(&mut self, place: (Uuid, usize), asked: i64, fetched: &Fetched, generation: usize) -> i64 {
        let (topic, partition) = place;
        let heard = self.shared.receipt(generation);
        let mut checker = self.shared.checker();
        if checker.topic(topic).deletion != Deletion::No {
            return 0;
        }
        match fetched.error {
            ErrorCode::None => show(&mut checker, place, asked, fetched, heard, |_, _, _| {}),
            ErrorCode::OffsetOutOfRange => {
                self.shared.met("response: offset out of range");
                let relaxed = checker.topic(topic).was_relaxed;
                let may_be_gone = checker.may_begin_above(topic, partition, asked);
                assert!(relaxed || may_be_gone, "{}: {asked} is out of range", checker.place(topic, partition));
                // Continue at a random offset among those that the record checker has seen.
                let known = checker.known_start(topic, partition)..checker.known_end(topic, partition) + 1;
                if known.is_empty() { 0 } else { self.chance.in_range(known.start as u64..known.end as u64) as i64 }
            }
            error if error.is_retriable() => {
                if error == ErrorCode::KafkaStorageError {
                    self.shared.met("response: kafka storage error to a fetch");
                }
                self.leaders.mark_stale();
                asked
            }
            error => panic!("{}: Fetch got {error}", checker.place(topic, partition)),
        }
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Extent {
    Whole,
    /// Only this many bytes at the end of the partition are read. A compacted partition is always read in full.
    Tail(usize),
}

/// Fetches a partition's log and verifies it with the record checker.
pub async fn verify(
    wire: &mut BrokerConnection,
    checker: &impl CheckerAccess,
    place: (Uuid, usize),
    extent: Extent,
) -> Result<(), ConnectionError> {
    let (topic, partition) = place;
    let (name, heard) = checker.with(|checker| (checker.topic(topic).name.clone(), checker.generation()));
    let heard = crate::invariant_checks::record_invariants::Receipt { generation: heard, at: checker.now() };
    let log_start = settled(wire, checker, &name, partition, EARLIEST).await?;
    let log_end = settled(wire, checker, &name, partition, LATEST).await?;
    let now = checker.now();
    let tail_start = |checker: &mut RecordChecker| match extent {
        Extent::Tail(bytes) if checker.topic(topic).delete_retention.is_none() => {
            checker.tail_start(topic, partition, bytes)
        }
        _ => log_start,
    };
    // If the last batches that the checker has seen were lost, the log ends before them, and is read in full.
    let tail_start = Some(checker.with(tail_start)).filter(|start| *start <= log_end);
    let from = tail_start.unwrap_or(log_start).max(log_start);
    let mut found = FetchedLog { log_start, from, log_end, batches: Vec::new(), records: Vec::new(), now };
    let mut next = from;
    while next < log_end {
        let mut fetched = fetch(wire, topic, &[(partition, next)], 1 << 20, Duration::from_millis(100)).await?;
        let fetched = fetched.remove(&partition).expect("a response for the partition");
        match fetched.error {
            ErrorCode::None => {}
            // Retention has deleted records meanwhile, so restart from the new log start offset.
            ErrorCode::OffsetOutOfRange if checker.with(|checker| checker.topic(topic).retention.is_some()) => {
                found.log_start = settled(wire, checker, &name, partition, EARLIEST).await?;
                found.from = found.log_start;
                found.batches.clear();
                found.records.clear();
                next = found.log_start;
                continue;
            }
            error if is_elsewhere(checker, error) => return Err(ConnectionError::WrongBroker),
            error => panic!("{}: Fetch at {next} got {error}", checker.with(|checker| checker.place(topic, partition))),
        }
        let (batches, records) = (&mut found.batches, &mut found.records);
        let each = |base, key, of_batch| {
            batches.push((base, key));
            records.extend::<Vec<(i64, u64)>>(of_batch);
        };
        let after = checker.with(|checker| show(checker, place, next, &fetched, heard, each));
        assert!(
            after > next,
            "{}: nothing at {next}, below the end {log_end}",
            checker.with(|checker| checker.place(topic, partition))
        );
        next = after;
    }
    found.now = checker.now();
    checker.with(|checker| checker.verify(topic, partition, &found));
    Ok(())
}

/// Like [`verify`], but finds the leader of the partition first.
pub async fn verify_on_leader(
    reach: &mut ConnectionPool,
    checker: &impl CheckerAccess,
    place: (Uuid, usize),
    extent: Extent,
) {
    loop {
        let leader = reach.leader(place).await;
        let Ok(wire) = reach.to(leader).await else { continue };
        match verify(wire, checker, place, extent).await {
            Ok(()) => return,
            Err(_) => reach.lost(leader),
        }
        checker.pause(Duration::from_millis(10)).await;
    }
}

/// Whether the error may mean that another broker now leads the partition.
fn is_elsewhere(checker: &impl CheckerAccess, error: ErrorCode) -> bool {
    error.is_retriable() && checker.with(|checker| checker.broker_history.are_several())
}

/// Sends ListOffsets until the broker has become the partition's leader.
async fn settled(
    wire: &mut BrokerConnection,
    checker: &impl CheckerAccess,
    name: &str,
    partition: usize,
    timestamp: i64,
) -> Result<i64, ConnectionError> {
    for _ in 0..1000 {
        match list_offset(wire, name, partition, timestamp).await? {
            (ErrorCode::None, offset) => return Ok(offset),
            (error, _) if is_elsewhere(checker, error) => return Err(ConnectionError::WrongBroker),
            (error, _) if error.is_retriable() => checker.pause(Duration::from_millis(5)).await,
            (error, _) => panic!("{name}-{partition}: ListOffsets got {error}"),
        }
    }
    panic!("{name}-{partition}: the partition has no leader");
}

/// Access to a record checker: the one that all clients share, or a copy that verifies a simulated power loss.
pub trait CheckerAccess {
    fn with<T>(&self, act: impl FnOnce(&mut RecordChecker) -> T) -> T;
    fn now(&self) -> env::Instant;
    fn pause(&self, span: Duration) -> impl Future<Output = ()> + Send;
}
