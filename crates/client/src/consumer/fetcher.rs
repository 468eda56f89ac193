//! Fetches records from partition leaders or the replicas that they prefer, with one Fetch request in flight per broker,
//! and tracks the position in each partition.
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::Instant;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic};
use protocol::{ApiKey, ErrorCode};
use record::{
    BatchClass, BatchError, Batches, CompressionError, Decompressor, Offset, ProducerId, ReadCommittedFilter, Records,
    TopicPartition,
};
use tokio::sync::mpsc;

use super::RecordSink;
use super::fetch_session::{FINAL_EPOCH, FetchSession};
use crate::request_routing::{RETRY_BACKOFF, by_topic};
use crate::{CallError, Error, Hint, Purpose, Response, Session, offset_lookup, partition_name};

/// Fetch identifies topics by name up to version 12, and by id after that.
const FETCH_VERSIONS: std::ops::RangeInclusive<i16> = 4..=12;
const MAX_WAIT_MS: i32 = 500;
const MAX_BYTES: i32 = 50 << 20;
const PARTITION_MAX_BYTES: i32 = 4 << 20;
/// The limit on the decompressed size of a record batch.
const BATCH_BYTES_MAX: usize = 1 << 30;
/// After this time the leader chooses the replica again, since Kafka's followers keep a consumer when they fall behind.
const PREFERRED_REPLICA_LEASE: Duration = Duration::from_secs(60);

pub struct Fetcher {
    /// `client.rack`, or empty.
    pub(super) rack: String,
    pub(super) is_read_committed: bool,
    limits: Option<FetchLimits>,
    /// Whether a position beyond the log's end is reset to its start, as by `auto.offset.reset=earliest`.
    resets_to_start: bool,
    /// The followers that leaders have named (KIP-392), each with the end of its lease.
    preferred: BTreeMap<TopicPartition, (i32, Instant)>,
    positions: BTreeMap<TopicPartition, Position>,
    /// The fetch session with each broker, or `None` if every request names all partitions.
    sessions: Option<BTreeMap<i32, FetchSession>>,
    /// The brokers to which a Fetch request is in flight.
    busy: BTreeSet<i32>,
    /// A counter that each new assignment increments. Fetch responses for an earlier assignment are ignored.
    generation: u64,
    /// The end of the retry backoff. No Fetch request is sent before it.
    retry_at: Option<Instant>,
    /// Whether the user has been warned of an unreachable leader. The warning is not repeated until a Fetch succeeds.
    has_warned: bool,
    decompressor: Decompressor,
    finished: mpsc::UnboundedSender<CompletedFetch>, // The channel holds at most one completion per broker and assignment.
    completions: mpsc::UnboundedReceiver<CompletedFetch>,
}

/// The limits of a fetcher that shares its process with many others.
#[derive(Clone, Copy, Debug)]
pub struct FetchLimits {
    /// A broker exceeds this only with the first batch of a response.
    pub response_bytes_max: i32,
    pub decompressed_batch_bytes_max: usize,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Position {
    /// The next offset to be read.
    pub next: i64,
    /// The offset at which reading stops, or `None` to read without end.
    pub end: Option<i64>,
}

impl Position {
    fn is_open(&self) -> bool {
        self.end.is_none_or(|end| self.next < end)
    }
}

/// A Fetch request that has completed, with its response or error.
pub struct CompletedFetch {
    broker: i32,
    generation: u64,
    /// The time between sending the request and receiving the response.
    pub took: Duration,
    outcome: Result<Response<FetchRequest>, CallError>,
}

/// Whether consuming continues after a record.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Flow {
    Continue,
    /// The caller wants no more records.
    Stop,
}

impl Fetcher {
    pub fn new(positions: BTreeMap<TopicPartition, Position>) -> Fetcher {
        let (finished, completions) = mpsc::unbounded_channel();
        Fetcher {
            rack: String::new(),
            is_read_committed: false,
            limits: None,
            resets_to_start: false,
            preferred: BTreeMap::new(),
            positions,
            sessions: None,
            busy: BTreeSet::new(),
            generation: 0,
            retry_at: None,
            has_warned: false,
            decompressor: Decompressor::new(),
            finished,
            completions,
        }
    }

    /// Creates a fetcher without partitions, which keeps no buffer between responses.
    pub fn within(limits: FetchLimits, is_read_committed: bool, resets_to_start: bool) -> Fetcher {
        Fetcher { limits: Some(limits), is_read_committed, resets_to_start, ..Fetcher::new(BTreeMap::new()) }
    }

    /// Creates a fetcher for a consumer that runs for long, with a fetch session on each broker. `rack` is `client.rack`.
    pub fn with_sessions(
        positions: BTreeMap<TopicPartition, Position>,
        is_read_committed: bool,
        rack: Option<String>,
    ) -> Fetcher {
        let rack = rack.unwrap_or_default();
        Fetcher { rack, is_read_committed, sessions: Some(BTreeMap::new()), ..Fetcher::new(positions) }
    }

    /// Frees the fetch sessions on the brokers. An error is ignored, since a broker also evicts unused sessions.
    pub async fn close(self, session: &Session) {
        for (broker, fetch_session) in self.sessions.into_iter().flatten() {
            let Some(session_id) = fetch_session.id() else { continue };
            let request = FetchRequest { session_id, session_epoch: FINAL_EPOCH, ..Default::default() };
            let _ = session.call_broker(broker, &request, FETCH_VERSIONS).await;
        }
    }

    /// Replaces the assigned partitions and their positions.
    pub fn assign(&mut self, positions: BTreeMap<TopicPartition, Position>) {
        self.positions = positions;
        self.generation += 1;
        self.busy.clear();
        self.preferred.clear();
        self.sessions.iter_mut().flat_map(BTreeMap::values_mut).for_each(FetchSession::restart);
    }

    pub fn positions(&self) -> &BTreeMap<TopicPartition, Position> {
        &self.positions
    }

    /// Whether every partition has been read up to its `end`.
    pub fn is_at_end(&self) -> bool {
        !self.positions.values().any(Position::is_open)
    }

    /// Sends a Fetch request to every broker that has none in flight. During a retry backoff, returns when it ends.
    pub fn dispatch(&mut self, session: &Session, now: Instant) -> Option<Instant> {
        if let Some(at) = self.retry_at.filter(|at| *at > now) {
            return Some(at);
        }
        self.retry_at = None;
        let open = self.positions.iter().filter(|(_, position)| position.is_open()).map(|(partition, _)| partition);
        let (on_followers, on_leaders): (Vec<_>, Vec<_>) = open.partition(|one| self.preferred.contains_key(one));
        let mut by_broker = session.client.cluster().by_leader(on_leaders);
        for one in on_followers {
            by_broker.entry(self.preferred[one].0).or_default().push(one);
        }
        for (broker, mut partitions) in by_broker {
            if !self.busy.insert(broker) {
                continue;
            }

            let mut request = FetchRequest::default();
            if let Some(sessions) = &mut self.sessions {
                let next = sessions.entry(broker).or_default().next_request(partitions, |one| self.positions[one].next);
                let topic = |topic, partitions| ForgottenTopic { topic, partitions, ..Default::default() };
                request.forgotten_topics_data = by_topic(&next.forgotten, |one| one.partition, topic);
                (request.session_id, request.session_epoch) = (next.id, next.epoch);
                partitions = next.changed;
            }

            let partition = |one: &TopicPartition| FetchPartition {
                partition: one.partition,
                fetch_offset: self.positions[one].next,
                partition_max_bytes: PARTITION_MAX_BYTES,
                ..Default::default()
            };
            let topic = |topic, partitions| FetchTopic { topic, partitions, ..Default::default() };
            request.topics = by_topic(partitions, partition, topic);
            self.send(session, broker, request);
        }
        None
    }

    fn send(&self, session: &Session, broker: i32, mut request: FetchRequest) {
        if self.limits.is_some() {
            let topics = &mut request.topics;

            // The first partition may fill a small response, so each must get its turn to be the first.
            let first_of = |count: usize| session.env.rng.next_u64() as usize % count.max(1);
            for topic in topics.iter_mut() {
                let first = first_of(topic.partitions.len());
                topic.partitions.rotate_left(first);
            }
            let first = first_of(topics.len());
            topics.rotate_left(first);
        }
        let request = FetchRequest {
            max_wait_ms: MAX_WAIT_MS,
            min_bytes: 1,
            max_bytes: self.limits.map_or(MAX_BYTES, |limits| limits.response_bytes_max),
            isolation_level: self.is_read_committed.into(),
            rack_id: self.rack.clone(),
            ..request
        };
        let (client, timeout) = (session.client.clone(), session.timeout);
        let (finished, generation) = (self.finished.clone(), self.generation);
        let (clock, began) = (session.env.clock.clone(), session.env.clock.now());
        let task = async move {
            let work = async {
                let connection = client.broker(broker, Purpose::Fetch).await?;
                let version = connection.version_of(ApiKey::Fetch, FETCH_VERSIONS)?;
                connection.send(&request, version, timeout).await?.response().await
            };
            let outcome = work.await;
            let took = clock.now().since(began);
            let _ = finished.send(CompletedFetch { broker, generation, took, outcome }); // The consumer may have been dropped.
        };
        session.env.spawn.task("fetch", Box::pin(task));
    }

    /// Waits for the next Fetch request to complete. Never returns if none is in flight.
    pub async fn completion(&mut self) -> CompletedFetch {
        self.completions.recv().await.expect("this struct holds a sender, so the channel stays open")
    }

    /// Passes the records of a Fetch response to `sink`, and handles its errors.
    pub async fn complete(
        &mut self,
        session: &Session,
        done: CompletedFetch,
        sink: &mut impl RecordSink,
    ) -> Result<Flow, Error> {
        if done.generation != self.generation {
            return Ok(Flow::Continue);
        }
        self.busy.remove(&done.broker);
        let now = session.env.clock.now();
        self.preferred.retain(|_, (broker, until)| *broker != done.broker || done.outcome.is_ok() && now < *until);
        if let Some(fetch_session) = self.sessions.as_mut().and_then(|sessions| sessions.get_mut(&done.broker)) {
            match &done.outcome {
                Ok(response) => {
                    let view = response.view()?;
                    if fetch_session.handle_response(view.error_code, view.session_id).is_err() {
                        return Ok(Flow::Continue);
                    }
                }
                Err(_) => fetch_session.restart(),
            }
        }

        let errors = match done.outcome {
            Ok(response) => {
                self.has_warned = false;
                // Reading the response again skips the records that the sink has had.
                loop {
                    let outcome = self.read(&response, now, sink);
                    if self.limits.is_some() {
                        self.decompressor = Decompressor::new();
                    }
                    if let ReadOutcome::All(errors) = outcome? {
                        break errors;
                    }
                    if sink.resume().await? == Flow::Stop {
                        return Ok(Flow::Stop);
                    }
                }
            }
            Err(error) if error.is_retriable() => {
                if !self.has_warned {
                    sink.warn(&format!("{error}; trying again"));
                    self.has_warned = true;
                }
                self.retry_later(session).await;
                return Ok(Flow::Continue);
            }
            Err(error) => return Err(error.into()),
        };
        for (partition, code) in errors {
            self.handle_partition_error(session, partition, code).await?;
        }
        Ok(Flow::Continue)
    }

    fn read(
        &mut self,
        response: &Response<FetchRequest>,
        now: Instant,
        sink: &mut impl RecordSink,
    ) -> Result<ReadOutcome, Error> {
        let view = response.view()?;
        Error::check("fetch", view.error_code, None)?;
        let mut errors = Vec::new();
        let bytes_max = self.limits.map_or(BATCH_BYTES_MAX, |limits| limits.decompressed_batch_bytes_max);
        for topic in view.responses {
            for answer in topic.partitions {
                let partition = TopicPartition::new(topic.topic, answer.partition_index);
                let Some(position) = self.positions.get_mut(&partition) else { continue };
                match ErrorCode::from_code(answer.error_code).unwrap_or(ErrorCode::UnknownServerError) {
                    ErrorCode::None => {}
                    code => {
                        self.preferred.remove(&partition);
                        errors.push((partition, code));
                        continue;
                    }
                }
                if answer.preferred_read_replica >= 0 {
                    self.preferred
                        .insert(partition.clone(), (answer.preferred_read_replica, now + PREFERRED_REPLICA_LEASE));
                }
                let bytes = answer.records.unwrap_or_default();
                let aborted = answer.aborted_transactions.into_iter().flatten().filter(|_| self.is_read_committed);
                let aborted = aborted.map(|it| (ProducerId(it.producer_id), Offset(it.first_offset))).collect();
                let decompressor = &mut self.decompressor;
                if read_partition(&partition, position, bytes, aborted, decompressor, bytes_max, sink)? == Flow::Stop {
                    return Ok(ReadOutcome::Stopped);
                }
            }
        }
        Ok(ReadOutcome::All(errors))
    }

    async fn handle_partition_error(
        &mut self,
        session: &Session,
        partition: TopicPartition,
        code: ErrorCode,
    ) -> Result<(), Error> {
        let place = partition_name(&partition);
        match code {
            ErrorCode::OffsetOutOfRange => {
                // Retention has deleted the next records, or the log was truncated. Reset the position to the log's
                // start or end, unless it is only a follower that lacks the offset.
                let only = [partition.clone()];
                let position = self.positions.get_mut(&partition).expect("only assigned partitions report errors");

                // This case needs no end offset, which a new leader withholds while its followers' disks are full.
                let start = offset_lookup::at(session, &only, offset_lookup::EARLIEST).await?[&partition];
                if position.next < start {
                    position.next = start;
                    return Ok(());
                }

                let bounds = offset_lookup::bounds(session, &only).await?[&partition];
                let is_reset = self.resets_to_start && position.next > bounds.end;
                position.next = if is_reset { bounds.start } else { position.next.max(bounds.start).min(bounds.end) };
                Ok(())
            }
            // A retry cannot fix a corrupt log, and the client does not know where the corruption ends.
            ErrorCode::CorruptMessage => {
                let next = self.positions.get(&partition).map_or(0, |position| position.next);
                let what = format!("{place}: the log on the broker's disk is damaged at offset {next}");
                Err(Error::new(what).hint(Hint::SkipToOffset(next + 1)))
            }
            code if code.is_retriable() => {
                self.retry_later(session).await;
                Ok(())
            }
            code => Err(Error::from_code(&place, code.code(), None)),
        }
    }

    /// Starts the retry backoff and refreshes the leaders. A metadata error is ignored, since the next fetch reports it.
    async fn retry_later(&mut self, session: &Session) {
        self.retry_at = Some(session.env.clock.now() + RETRY_BACKOFF);
        let _ = session.topics_of(self.positions.keys()).await;
    }
}

enum ReadOutcome {
    All(Vec<(TopicPartition, ErrorCode)>),
    Stopped,
}

fn read_partition(
    partition: &TopicPartition,
    position: &mut Position,
    bytes: &[u8],
    mut aborted: ReadCommittedFilter,
    decompressor: &mut Decompressor,
    batch_bytes_max: usize,
    sink: &mut impl RecordSink,
) -> Result<Flow, Error> {
    let corrupt = |offset: i64, why: String| {
        Error::new(format!("{}/{} is damaged at offset {offset}: {why}", partition.topic, partition.partition))
    };
    for batch in Batches::new(bytes) {
        let batch = match batch {
            Ok(batch) => batch,
            // The response's size limit truncated this batch, and the next Fetch returns it whole.
            Err(BatchError::Truncated { .. }) => break,
            Err(error) => return Err(corrupt(position.next, error.to_string())),
        };
        let next = batch.next_offset().0;
        let class = aborted.classify(&batch);
        if next <= position.next {
            continue;
        }
        if !batch.crc_is_valid() {
            return Err(corrupt(batch.base_offset().0, "the checksum is wrong".to_owned()));
        }
        sink.begin_batch(&batch, class);
        if class == BatchClass::Data {
            let body = decompressor.body(&batch, batch_bytes_max).map_err(|error| match error {
                CompressionError::TooLarge { .. } => Error::new(format!(
                    "{}: the batch at offset {} has more than {batch_bytes_max} bytes when decompressed, and the next \
                     one is at offset {next}",
                    partition_name(partition),
                    batch.base_offset().0
                )),
                error => corrupt(batch.base_offset().0, error.to_string()),
            })?;
            let records =
                Records::new(&batch, body).map_err(|error| corrupt(batch.base_offset().0, error.to_string()))?;
            for record in records {
                let record = record.map_err(|error| corrupt(batch.base_offset().0, error.to_string()))?;
                if record.offset.0 < position.next {
                    continue; // A batch may begin before the fetch offset.
                }
                if position.end.is_some_and(|end| record.offset.0 >= end) {
                    position.next = record.offset.0;
                    return Ok(Flow::Continue);
                }
                let go = sink.write(partition, &record)?;
                position.next = record.offset.0 + 1;
                if go == Flow::Stop {
                    return Ok(Flow::Stop);
                }
            }
        }
        position.next = next;
    }
    Ok(Flow::Continue)
}
