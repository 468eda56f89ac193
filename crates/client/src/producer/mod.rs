//! A producer for one topic. It batches records and pipelines Produce requests, each with one batch per partition. After a
//! failed batch, its partition waits for the outstanding responses and then resends all unacknowledged batches. They keep
//! their sequence numbers, so they stay in order and the broker recognizes duplicates.
mod partitioner;
mod record_outcomes;
mod transaction;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use env::Instant;
use env::collections::Collect;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::produce_response::{PartitionProduceResponse, ProduceResponse};
use protocol::{ApiKey, ErrorCode, Uuid};
use record::{BatchBuilder, Compression, ProducerEpoch, ProducerId, Sequence, Timestamp};
use tokio::sync::{mpsc, oneshot};

use crate::admin::topics::no_such_partition;
use crate::request_routing::{METADATA_PROPAGATION_MAX, RETRY_BACKOFF};
use crate::{CallError, Error, ErrorKind, Hint, Purpose, Session, Topics};
use partitioner::Partitioner;
pub use record_outcomes::{AddressedRecord, WrittenRecord};
use transaction::Transaction;
pub use transaction::TransactionVersion;

/// The producer has no capacity for more records while it buffers this many bytes (Kafka's `buffer.memory`).
const BUFFERED_BYTES_MAX: usize = 32 << 20;

const REQUEST_BYTES: usize = 8 << 20;
/// The most requests in flight per leader, as by Kafka's default `max.in.flight.requests.per.connection`. It also
/// limits the batches in flight per partition, since a broker detects duplicates only among a producer's last five
/// batches.
const IN_FLIGHT_MAX: usize = 5;
/// An upper bound for the size of a record without its key, value and headers.
const RECORD_OVERHEAD_BYTES: usize = 24;
/// An upper bound for the encoded key length and value length of a record header.
const HEADER_OVERHEAD_BYTES: usize = 10;
/// Produce identifies topics by name up to version 12, and by id after that.
const PRODUCE_VERSIONS: std::ops::RangeInclusive<i16> = 3..=12;

#[derive(Clone, Copy, Debug)]
pub struct ProducerConfig {
    pub acks: i16,
    /// A batch is full at this size, measured before compression.
    pub batch_bytes: usize,
    pub compression: Compression,
    /// Whether a broker may create the topic if it is missing.
    pub creates_topic: bool,
    /// Whether batches are collected as by Java's `RecordAccumulator`: a batch grows until it can be sent, and a request
    /// takes the batches of all partitions of its leader. Otherwise each batch is closed when its own linger time ends.
    pub drains_by_leader: bool,
    /// Whether the producer is idempotent. This has an effect only with `acks=-1`.
    pub is_idempotent: bool,
    pub linger: Duration,
    /// The partition of every record. By default the partitioner chooses.
    pub partition: Option<i32>,
}

impl Default for ProducerConfig {
    /// The batch size stays well below the default `max.message.bytes` of 1 MiB.
    fn default() -> ProducerConfig {
        let (batch_bytes, linger) = (512 * 1024, Duration::from_millis(5));
        ProducerConfig {
            acks: -1,
            batch_bytes,
            compression: Compression::None,
            creates_topic: true,
            drains_by_leader: false,
            is_idempotent: true,
            linger,
            partition: None,
        }
    }
}

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ProducerRecord {
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    pub key: Option<Vec<u8>>,
    /// The caller's number for the record, which must increase. Errors name records by this number.
    pub number: u64,
    /// The record's timestamp. By default it is the current time.
    pub timestamp_ms: Option<i64>,
    pub value: Option<Vec<u8>>,
}

/// A batch that the broker has acknowledged.
pub struct AcknowledgedBatch {
    pub partition: i32,
    /// The batch's base offset, or -1 with acks=0, which gets no response.
    pub base_offset: i64,
    pub records: i32,
    first_number: u64,
    /// The broker's timestamp if the topic has `LogAppendTime`, or else -1.
    append_time_ms: i64,
}

/// A batch that is not retried any more. The broker may have it all the same.
struct FailedBatch {
    partition: i32,
    first_number: u64,
    error: Error,
}

pub struct Producer {
    session: Session,
    topic: String,
    topic_id: Option<Uuid>,
    config: ProducerConfig,
    identity: Option<(ProducerId, ProducerEpoch)>,
    transaction: Option<Transaction>,
    partitioner: Partitioner,
    partitions: Vec<PartitionQueue>,
    /// The Produce requests in flight, by leader id.
    pipelines: BTreeMap<i32, Pipeline>,
    acknowledged: u64,
    retried_batches: u64,
    buffered_bytes: usize,
    /// The end of the retry backoff. No request is sent before it.
    retry_at: Option<Instant>,
    finished: mpsc::UnboundedSender<CompletedRequest>, // The channel holds at most `IN_FLIGHT_MAX` completions per leader.
    completions: mpsc::UnboundedReceiver<CompletedRequest>,
}

#[derive(Default)]
struct PartitionQueue {
    building: Option<OpenBatch>,
    /// The number of batches in flight. After a leader change, sequence numbers keep later batches from overtaking
    /// them.
    in_flight: usize,
    next_sequence: i32,
    limit: InFlightLimit,
    ready: VecDeque<SealedBatch>,
}

/// How many batches of a partition may be in flight.
#[derive(Clone, Copy, Default, Eq, PartialEq)]
enum InFlightLimit {
    /// Only one batch, until it is acknowledged, because a broker that does not know the producer accepts any sequence
    /// number.
    #[default]
    Single,
    /// No further batch is sent, because one has failed and others are still in flight.
    Halted,
    Pipelined,
    /// No batch is sent ever again, because one has failed for good.
    Failed,
}

/// The Produce requests in flight to one leader.
#[derive(Default)]
struct Pipeline {
    /// The number of requests that await a response.
    in_flight: usize,
    /// This channel closes when the latest request has been written or has failed. The next request waits for that.
    written: Option<oneshot::Receiver<()>>,
}

struct OpenBatch {
    batch: BatchBuilder,
    first_number: u64,
    since: Instant,
}

/// A finished record batch. A retry sends exactly the same bytes.
struct SealedBatch {
    bytes: Bytes,
    deadline: Instant,
    first_number: u64,
    records: i32,
}

/// A Produce request that has completed, with its batches and its response or error.
pub struct CompletedRequest {
    leader: i32,
    batches: Vec<(i32, SealedBatch)>,
    /// The response or error. The response is `None` with acks=0.
    outcome: Result<Option<ProduceResponse>, CallError>,
}

impl Producer {
    /// Fetches the topic's metadata, which may create the topic, and gets a producer id if the producer is idempotent.
    pub async fn open(session: Session, topic: String, config: ProducerConfig) -> Result<Producer, Error> {
        let partitions = partition_count(&session, &topic, config.creates_topic).await?;
        if let Some(partition) = config.partition.filter(|index| !(0..partitions).contains(index)) {
            return Err(no_such_partition(&topic, partition, partitions as usize));
        }
        let identity =
            if config.is_idempotent && config.acks == -1 { Some(init_producer_id(&session).await?) } else { None };
        let (finished, completions) = mpsc::unbounded_channel();
        Ok(Producer {
            topic_id: session.client.cluster().topic(&topic).map(|found| found.id),
            session,
            topic,
            config,
            identity,
            transaction: None,
            partitioner: Partitioner::new(partitions, config.partition),
            partitions: (0..partitions).map(|_| PartitionQueue::default()).collect(),
            pipelines: BTreeMap::new(),
            acknowledged: 0,
            retried_batches: 0,
            buffered_bytes: 0,
            retry_at: None,
            finished,
            completions,
        })
    }

    /// Writes one record and waits for its acknowledgement.
    pub async fn write_one(mut self, record: &ProducerRecord) -> Result<AcknowledgedBatch, Error> {
        let clock = self.session.env.clock.clone();
        self.append(record, clock.now());
        loop {
            if let Some(retry_at) = self.dispatch(clock.now(), true) {
                clock.sleep_until(retry_at).await;
                continue;
            }
            let done = self.completion().await;
            if let Some(batch) = self.complete(done).await?.pop() {
                return Ok(batch);
            }
        }
    }

    pub fn topic(&self) -> &str {
        &self.topic
    }

    pub fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// How often a batch has failed and was queued again.
    pub fn retried_batches(&self) -> u64 {
        self.retried_batches
    }

    pub fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    /// Whether the caller may append more records now.
    pub fn has_capacity(&self) -> bool {
        self.buffered_bytes < BUFFERED_BYTES_MAX
    }

    /// Whether every record that was appended is acknowledged.
    pub fn is_empty(&self) -> bool {
        self.partitions.iter().all(PartitionQueue::is_empty)
    }

    /// Buffers a record for the partition that the partitioner chooses, and returns that partition.
    pub fn append(&mut self, record: &ProducerRecord, now: Instant) -> i32 {
        let partition = self.partitioner.choose(record.key.as_deref(), &*self.session.env.rng);
        if self.append_to(partition, record, now) {
            self.partitioner.sealed(partition, &*self.session.env.rng);
        }
        partition
    }

    /// Like `append`, for a record that the caller has held back. A new batch counts its linger time from `since`, but the
    /// time for its retries only from `now`.
    pub fn append_late(&mut self, record: &ProducerRecord, since: Instant, now: Instant) -> i32 {
        let partition = self.append(record, now);
        if let Some(open) = &mut self.partitions[partition as usize].building {
            open.since = open.since.min(since);
        }
        partition
    }

    /// Appends a record to the partition's open batch, or to a new batch if it does not fit. Returns whether the batch
    /// is now too full for another record of this size.
    pub fn append_to(&mut self, partition: i32, input: &ProducerRecord, now: Instant) -> bool {
        let timestamp = Timestamp(input.timestamp_ms.unwrap_or_else(|| self.session.env.clock.wall_ms()));
        let headers: Vec<(&[u8], Option<&[u8]>)> =
            input.headers.iter().map(|(name, value)| (name.as_slice(), value.as_deref())).collect();
        let compression = self.config.compression;
        let bytes = RECORD_OVERHEAD_BYTES
            + input.key.as_ref().map_or(0, Vec::len)
            + input.value.as_ref().map_or(0, Vec::len)
            + headers
                .iter()
                .map(|(name, value)| HEADER_OVERHEAD_BYTES + name.len() + value.map_or(0, <[u8]>::len))
                .sum::<usize>();
        let lacks_space = |building: &OpenBatch| building.batch.size_bytes() + bytes > self.config.batch_bytes;
        if self.partitions[partition as usize].building.as_ref().is_some_and(lacks_space) {
            self.seal(partition, now);
        }
        let place = &mut self.partitions[partition as usize];
        let new = || OpenBatch { batch: BatchBuilder::new(compression), first_number: input.number, since: now };
        let building = place.building.get_or_insert_with(new);
        let before = building.batch.size_bytes();
        building.batch.append_with_headers(timestamp, input.key.as_deref(), input.value.as_deref(), &headers);
        let after = building.batch.size_bytes();
        self.buffered_bytes += after - before;
        let is_full = after + bytes > self.config.batch_bytes;
        if is_full {
            self.seal(partition, now);
        }
        is_full
    }

    /// Closes the partition's open batch, if it has one. Returns its size before compression.
    fn seal(&mut self, partition: i32, now: Instant) -> usize {
        let place = &mut self.partitions[partition as usize];
        let Some(OpenBatch { mut batch, first_number, .. }) = place.building.take() else { return 0 };
        let records = batch.record_count();
        if let Some((producer_id, producer_epoch)) = self.identity {
            let sequence = Sequence(place.next_sequence);
            batch = batch.with_producer(producer_id, producer_epoch, sequence, self.transaction.is_some());
            place.next_sequence = sequence.advance(records).0;
        }
        let bytes: Bytes = batch.build().into();
        self.buffered_bytes = self.buffered_bytes + bytes.len() + record::HEADER_BYTES - batch.size_bytes();
        let deadline = now + self.session.timeout;
        place.ready.push_back(SealedBatch { bytes, deadline, first_number, records });
        batch.size_bytes()
    }

    /// Closes a batch that is not full. Such batches also move the sticky partitioner on, once they add up to a full one.
    fn seal_early(&mut self, partition: i32, now: Instant) {
        let size_bytes = self.seal(partition, now);
        self.partitioner.sealed_early(partition, size_bytes, self.config.batch_bytes, &*self.session.env.rng);
    }

    /// Sends the batches that are ready. Returns when the next linger time or the retry backoff ends.
    pub fn dispatch(&mut self, now: Instant, flush: bool) -> Option<Instant> {
        let mut wake = self.retry_at.filter(|at| *at > now);
        if wake.is_some() {
            return wake;
        }
        self.retry_at = None;
        if self.config.drains_by_leader {
            return self.drain_leaders(now, flush);
        }

        for index in 0..self.partitions.len() {
            let Some(building) = &self.partitions[index].building else { continue };
            let due = building.since + self.config.linger;
            if flush || due <= now {
                self.seal_early(index as i32, now);
            } else {
                wake = Some(wake.map_or(due, |wake: Instant| wake.min(due)));
            }
        }
        let cluster = self.session.client.cluster();
        let leaders: Vec<i32> = match cluster.topic(&self.topic) {
            Some(topic) => topic.partitions.iter().map(|partition| partition.leader).collect(),
            None => Vec::new(),
        };
        let leader_of = |index: usize| leaders.get(index).copied().unwrap_or(-1);
        for leader in (0..self.partitions.len()).map(leader_of).collect_set() {
            while self.pipelines.entry(leader).or_default().in_flight < IN_FLIGHT_MAX {
                let batches = self.next_batches(|index| leader_of(index) == leader);
                if batches.is_empty() {
                    break;
                }
                self.send(leader, batches);
            }
        }
        wake
    }

    /// Sends a request to each leader that has a full or lingered batch and room in its pipeline. Returns when the next
    /// linger time ends. A batch that cannot be sent needs no timer, since it waits for a response.
    fn drain_leaders(&mut self, now: Instant, flush: bool) -> Option<Instant> {
        let cluster = self.session.client.cluster();
        let known = cluster.topic(&self.topic).map_or(&[][..], |topic| &topic.partitions);
        let leader_of = |index: usize| known.get(index).map_or(-1, |partition| partition.leader);
        let has_sequence = self.identity.is_some();

        loop {
            let has_room = |leader: i32| self.pipelines.get(&leader).is_none_or(|it| it.in_flight < IN_FLIGHT_MAX);
            let sendable = self.partitions.iter().enumerate().filter_map(|(index, queue)| {
                let due = queue.due_at(self.config.linger)?;
                (queue.may_send(has_sequence) && has_room(leader_of(index))).then(|| (due, leader_of(index)))
            });
            let (due, leader) = sendable.min()?;
            if due > now && !flush {
                return Some(due);
            }

            for index in (0..self.partitions.len()).filter(|index| leader_of(*index) == leader) {
                let queue = &self.partitions[index];
                if queue.building.is_some() && queue.ready.is_empty() && queue.may_send(has_sequence) {
                    self.seal_early(index as i32, now);
                }
            }
            let batches = self.next_batches(|index| leader_of(index) == leader);
            assert!(!batches.is_empty(), "the leader was chosen for a batch that may be sent");
            self.send(leader, batches);
        }
    }

    /// Takes the batches for one Produce request, at most one from each partition for which `has_this_leader` is true.
    fn next_batches(&mut self, has_this_leader: impl Fn(usize) -> bool) -> Vec<(i32, SealedBatch)> {
        let mut batches = Vec::new();
        let mut size = 0;
        for index in (0..self.partitions.len()).filter(|index| has_this_leader(*index)) {
            let Some(batch) = self.partitions[index].next(self.identity.is_some()) else { continue };
            size += batch.bytes.len();
            batches.push((index as i32, batch));
            if size >= REQUEST_BYTES {
                break;
            }
        }
        batches
    }

    fn send(&mut self, leader: i32, batches: Vec<(i32, SealedBatch)>) {
        let data = |(index, batch): &(i32, SealedBatch)| PartitionProduceData {
            index: *index,
            records: Some(batch.bytes.clone().into()),
            ..Default::default()
        };
        let topic = TopicProduceData {
            name: self.topic.clone(),
            partition_data: batches.iter().map(data).collect(),
            ..Default::default()
        };
        let timeout_ms = self.session.timeout_ms();
        let request = ProduceRequest {
            transactional_id: self.transaction.as_ref().map(|transaction| transaction.id.clone()),
            acks: self.config.acks,
            timeout_ms,
            topic_data: vec![topic],
            ..Default::default()
        };
        let versions = self.transaction.as_ref().map_or(PRODUCE_VERSIONS, Transaction::produce_versions);
        let client = self.session.client.clone();
        let (finished, timeout) = (self.finished.clone(), self.session.timeout);
        let pipeline = self.pipelines.entry(leader).or_default();
        pipeline.in_flight += 1;
        let (written, is_written) = oneshot::channel::<()>();
        let before = pipeline.written.replace(is_written);
        let task = async move {
            let work = async {
                if let Some(before) = before {
                    // Wait until the previous request to this leader is written, which closes the channel.
                    let _ = before.await;
                }
                let connection = client.broker(leader, Purpose::General).await?;
                let version = connection.version_of(ApiKey::Produce, versions)?;
                if request.acks == 0 {
                    return connection.send_one_way(&request, version, timeout).await.map(|()| None);
                }
                let pending = connection.send(&request, version, timeout).await?;
                drop(written);
                pending.response().await?.into_owned().map(Some)
            };
            let outcome = work.await;
            let _ = finished.send(CompletedRequest { leader, batches, outcome }); // The producer may have been dropped.
        };
        self.session.env.spawn.task("produce", Box::pin(task));
    }

    /// Waits for the next Produce request to complete. Never returns if none is in flight.
    pub async fn completion(&mut self) -> CompletedRequest {
        self.completions.recv().await.expect("this struct holds a sender, so the channel stays open")
    }

    /// Handles a completed Produce request: queues failed batches for a retry, and returns the acknowledged ones.
    pub async fn complete(&mut self, done: CompletedRequest) -> Result<Vec<AcknowledgedBatch>, Error> {
        let (acknowledged, failed) = self.complete_each(done).await;
        failed.into_iter().next().map_or(Ok(acknowledged), |batch| Err(self.fatal_error(batch)))
    }

    async fn complete_each(&mut self, done: CompletedRequest) -> (Vec<AcknowledgedBatch>, Vec<FailedBatch>) {
        let CompletedRequest { leader, batches, outcome } = done;
        self.pipelines.get_mut(&leader).expect("a request in flight has a pipeline").in_flight -= 1;
        let (mut acknowledged, mut failed) = (Vec::new(), Vec::new());
        let mut begin_again = false;
        let mut answers = match &outcome {
            Ok(Some(response)) => {
                response.responses.iter().flat_map(|topic| &topic.partition_responses).collect::<Vec<_>>()
            }
            Ok(None) | Err(_) => Vec::new(),
        };
        for (index, batch) in batches {
            let answer = answers.iter().position(|answer| answer.index == index).map(|at| answers.swap_remove(at));
            let (mut base_offset, mut append_time_ms) = (-1, -1);
            let SealedBatch { first_number, records, .. } = batch;
            let error = match (&outcome, answer) {
                (Ok(None), _) => Ok(None), // With acks=0 there is no response, so the batch counts as acknowledged.
                (Ok(Some(_)), None) => Ok(Some(Error::new("the broker's response lacks a partition"))),
                (Ok(Some(_)), Some(answer)) => {
                    (base_offset, append_time_ms) = (answer.base_offset, answer.log_append_time_ms);
                    self.classify(index, &batch, answer)
                }
                (Err(error), _) if error.is_retriable() => Ok(Some(Error::from(error.clone()))),
                (Err(error), _) => Err(Error::from(error.clone())),
            };
            let is_late = self.session.env.clock.now() + RETRY_BACKOFF > batch.deadline;
            let error = match error {
                Ok(Some(failure)) if is_late => Err(Error { kind: ErrorKind::Unreachable, ..failure }),
                error => error,
            };
            let again = match error {
                Ok(None) => {
                    self.acknowledged += records as u64;
                    let partition = index;
                    acknowledged.push(AcknowledgedBatch {
                        partition,
                        base_offset,
                        records,
                        first_number,
                        append_time_ms,
                    });
                    self.buffered_bytes = self.buffered_bytes.saturating_sub(batch.bytes.len());
                    None
                }
                Ok(Some(_)) => {
                    self.retried_batches += 1;
                    Some(batch)
                }
                Err(error) => {
                    failed.push(FailedBatch { partition: index, first_number, error });
                    self.partitions[index as usize].limit = InFlightLimit::Failed;
                    None
                }
            };
            begin_again |= self.partitions[index as usize].complete_batch(again);
        }
        if begin_again {
            self.retry_at = Some(self.session.env.clock.now() + RETRY_BACKOFF);
            // Refresh the partitions' leaders. A metadata error is ignored, since the next attempt reports it.
            let names = [self.topic.clone()];
            let _ = self.session.topics(&names).await;
        }
        (acknowledged, failed)
    }

    /// Classifies a partition's response: `Ok(None)` is success, `Ok(Some(_))` a retriable error, and `Err` a fatal
    /// one.
    fn classify(
        &self,
        index: i32,
        batch: &SealedBatch,
        answer: &PartitionProduceResponse,
    ) -> Result<Option<Error>, Error> {
        let code = ErrorCode::from_code(answer.error_code).unwrap_or(ErrorCode::UnknownServerError);
        let place = format!("{}/{index}", self.topic);
        let failure = || Error::from_code(&place, answer.error_code, answer.error_message.as_deref());
        match code {
            // A duplicate sequence number means that the broker has the batch from an earlier attempt whose response
            // was lost.
            ErrorCode::None | ErrorCode::DuplicateSequenceNumber => Ok(None),
            code if code.is_retriable() => Ok(Some(failure())),
            // An earlier batch in flight failed, so this batch is retried after it. If this batch was the only one in
            // flight, the error is fatal: the broker has lost records.
            ErrorCode::OutOfOrderSequenceNumber if self.partitions[index as usize].limit != InFlightLimit::Single => {
                Ok(Some(failure()))
            }
            _ => {
                let mut failure = failure();
                if let Some(record) = answer.record_errors.first() {
                    let number = batch.first_number + u64::try_from(record.batch_index).unwrap_or(0);
                    let why = record.batch_index_error_message.as_deref().unwrap_or("refused");
                    failure.message = format!("{}; record {number}: {why}", failure.message);
                }
                Err(failure)
            }
        }
    }

    fn fatal_error(&self, batch: FailedBatch) -> Error {
        let (count, number, mut failure) = (self.acknowledged, batch.first_number, batch.error);
        let plural = if count == 1 { "" } else { "s" };
        failure.message += &format!("; {count} record{plural} written, record {number} and perhaps others not");
        failure
    }
}

impl PartitionQueue {
    fn is_empty(&self) -> bool {
        self.building.is_none() && self.ready.is_empty() && self.in_flight == 0
    }

    /// Returns from when the first batch should be sent, or `None` if there is none.
    fn due_at(&self, linger: Duration) -> Option<Instant> {
        if self.ready.is_empty() { self.building.as_ref().map(|open| open.since + linger) } else { Some(Instant(0)) }
    }

    /// Whether another batch may be sent now. Without idempotence only one is in flight, since a retry could reorder
    /// them.
    fn may_send(&self, has_sequence: bool) -> bool {
        let in_flight_max = match self.limit {
            InFlightLimit::Halted | InFlightLimit::Failed => 0,
            InFlightLimit::Pipelined if has_sequence => IN_FLIGHT_MAX,
            InFlightLimit::Single | InFlightLimit::Pipelined => 1,
        };
        self.in_flight < in_flight_max
    }

    /// Takes the next batch if it may be sent now.
    fn next(&mut self, has_sequence: bool) -> Option<SealedBatch> {
        if !self.may_send(has_sequence) {
            return None;
        }
        let batch = self.ready.pop_front()?;
        self.in_flight += 1;
        Some(batch)
    }

    /// Records that a batch in flight was acknowledged, or must be sent `again`. Returns true when the last batch in
    /// flight after a failure has completed, so that the retries can begin.
    fn complete_batch(&mut self, again: Option<SealedBatch>) -> bool {
        self.in_flight -= 1;
        match again {
            _ if self.limit == InFlightLimit::Failed => {}
            Some(batch) => {
                let at = self.ready.partition_point(|other| other.first_number < batch.first_number);
                self.ready.insert(at, batch);
                self.limit = InFlightLimit::Halted;
            }
            None if self.limit == InFlightLimit::Single => self.limit = InFlightLimit::Pipelined,
            None => {}
        }
        let begins_again = self.limit == InFlightLimit::Halted && self.in_flight == 0;
        if begins_again {
            self.limit = InFlightLimit::Single;
        }
        begins_again
    }
}

/// Returns the topic's partition count. With `create`, a broker that allows auto-creation creates a missing topic.
async fn partition_count(session: &Session, topic: &str, create: bool) -> Result<i32, Error> {
    let names = [topic.to_owned()];
    let deadline = session.env.clock.now() + METADATA_PROPAGATION_MAX.min(session.timeout);
    loop {
        let cluster = session.client.metadata(Topics::Named { names: &names, create }).await?;
        let Some(found) = cluster.topic(topic) else {
            return Err(Error::not_found(format!("there is no topic {topic}")));
        };
        let error = match found.error {
            ErrorCode::None if !found.partitions.is_empty() => return Ok(found.partitions.len() as i32),
            error => error,
        };
        let may_come =
            matches!(error, ErrorCode::None | ErrorCode::UnknownTopicOrPartition | ErrorCode::LeaderNotAvailable);
        if !may_come || !session.backoff(deadline).await {
            let failure = Error::from_code(topic, error.code(), None);
            return Err(match error {
                ErrorCode::UnknownTopicOrPartition if create => {
                    match Box::pin(crate::admin::topics::limit_against(session, topic)).await {
                        Some(limit) => failure.hint(format!("it cannot be created either: {limit}")),
                        None => failure.hint(Hint::CreateTopic(topic.to_owned())),
                    }
                }
                _ => failure,
            });
        }
    }
}

/// Gets a producer id and epoch with InitProducerId, which lets the broker detect duplicate batches.
async fn init_producer_id(session: &Session) -> Result<(ProducerId, ProducerEpoch), Error> {
    let request =
        InitProducerIdRequest { transactional_id: None, transaction_timeout_ms: i32::MAX, ..Default::default() };
    let deadline = session.deadline();
    loop {
        let response = session.call_any(&request, 0..=4).await?;
        let code = ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError);
        match code {
            ErrorCode::None => return Ok((ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch))),
            code if code.is_retriable() && session.backoff(deadline).await => {}
            code => {
                let failure = Error::from_code("a producer id", code.code(), None);
                return Err(failure.hint(Hint::DisableIdempotence));
            }
        }
    }
}
