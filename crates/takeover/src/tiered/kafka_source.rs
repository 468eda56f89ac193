//! A partition's leader as the source of one upload. A `read_committed` Fetch returns the batches byte for byte, with their
//! leader epochs and the aborted transactions, from whichever tier has them.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use client::{CallError, Client, Connection, Purpose};
use env::collections::ColdSort;
use env::sync::Mutex;
use protocol::describe_producers_request::{DescribeProducersRequest, TopicRequest};
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::{ErrorCode, Uuid};
use record::{Batches, Offset, ProducerId};
use storage::producer_state::AbortedTransaction;
use tier::format::{LogFacts, PartitionKey};
use tier::{Source, SourceFuture, TierError};

/// The first version that names a topic by its id.
const FETCH_VERSION: i16 = 13;
const FETCH_WAIT_MS: i32 = 500;
/// A leader returns nothing while its plugin is slow, or while its quota for remote reads is used up.
const EMPTY_BACKOFF: Duration = Duration::from_millis(50);

pub(super) struct KafkaSource {
    client: Client,
    leader: Connection,
    key: PartitionKey,
    log_start: Offset,
    producer_ids: Option<BTreeSet<ProducerId>>,
    aborted: Mutex<AbortedTransactions>,
}

/// The aborted transactions by their first offset, each with its producer, and with its marker once that was read.
#[derive(Default)]
struct AbortedTransactions(BTreeMap<Offset, (ProducerId, Option<Offset>)>);

impl KafkaSource {
    pub async fn open(
        client: &Client,
        leader: i32,
        topic: &str,
        key: PartitionKey,
        log_start: Offset,
    ) -> Result<Self, TierError> {
        let leader = client.broker(leader, Purpose::Fetch).await.map_err(failed)?;
        let topics =
            vec![TopicRequest { name: topic.to_owned(), partition_indexes: vec![key.index], ..Default::default() }];
        let response = leader.call(&DescribeProducersRequest { topics, ..Default::default() }).await.map_err(failed)?;
        let described = response.topics.iter().flat_map(|topic| &topic.partitions).find(|it| it.error_code == 0);
        let producer_ids =
            described.map(|it| it.active_producers.iter().map(|it| ProducerId(it.producer_id)).collect());
        Ok(Self { client: client.clone(), leader, key, log_start, producer_ids, aborted: Mutex::default() })
    }

    async fn read_batches(&self, offsets: Range<Offset>, bytes_max: usize) -> Result<Bytes, TierError> {
        let clock = &self.client.env().clock;
        let deadline = clock.now() + self.client.options().request_timeout;
        loop {
            let mut bytes = self.fetch(offsets.start, i32::try_from(bytes_max).unwrap_or(i32::MAX)).await?;
            if !bytes.is_empty() {
                // The response may end in a part of a batch.
                let whole = Batches::new(&bytes).map_while(Result::ok);
                let size_bytes = whole.take_while(|it| it.next_offset() <= offsets.end).map(|it| it.size_bytes()).sum();
                bytes.truncate(size_bytes);
                return Ok(bytes);
            }
            if clock.now() >= deadline {
                return Err(TierError::Source(format!("The leader returns no records at offset {}.", offsets.start)));
            }
            clock.sleep_until(clock.now() + EMPTY_BACKOFF).await;
        }
    }

    async fn fetch(&self, from: Offset, max_bytes: i32) -> Result<Bytes, TierError> {
        let (partition, fetch_offset) = (self.key.index, from.0);
        let wanted = FetchPartition { partition, fetch_offset, partition_max_bytes: max_bytes, ..Default::default() };
        let topic = FetchTopic { topic_id: Uuid(self.key.topic.0), partitions: vec![wanted], ..Default::default() };
        let request = FetchRequest {
            max_wait_ms: FETCH_WAIT_MS,
            min_bytes: 1,
            max_bytes,
            isolation_level: 1,
            topics: vec![topic],
            ..Default::default()
        };
        let pending = self.leader.send(&request, FETCH_VERSION, self.client.options().request_timeout).await;
        let response = pending.map_err(failed)?.response().await.map_err(failed)?;
        let view = response.view().map_err(failed)?;
        let data = view.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let code = data.as_ref().map_or(view.error_code, |data| data.error_code);
        let Some(data) = data.filter(|_| code == 0) else {
            let error = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
            return Err(TierError::Source(format!("The leader responds with {error} at offset {from}.")));
        };
        let Some(records) = data.records.filter(|records| !records.is_empty()) else { return Ok(Bytes::new()) };
        let listed = data.aborted_transactions.into_iter().flatten();
        self.aborted
            .lock()
            .note(listed.map(|it| (ProducerId(it.producer_id), Offset(it.first_offset))).collect(), records);
        Ok(response.body().slice_ref(records))
    }
}

impl Source for KafkaSource {
    /// Only a read shows where the leader's log ends.
    fn facts(&self) -> Result<LogFacts, TierError> {
        let start = self.log_start;
        Ok(LogFacts { start, local_start: start, end: Offset(i64::MAX), ..LogFacts::default() })
    }

    fn read(&self, offsets: Range<Offset>, bytes_max: usize) -> SourceFuture<'_, Bytes> {
        Box::pin(self.read_batches(offsets, bytes_max))
    }

    fn aborted(&self, offsets: Range<Offset>) -> Result<Vec<AbortedTransaction>, TierError> {
        Ok(self.aborted.lock().within(offsets))
    }

    fn producer_ids(&self) -> Option<BTreeSet<ProducerId>> {
        self.producer_ids.clone()
    }
}

impl AbortedTransactions {
    /// A response lists every transaction that overlaps its batches, so it is also the one that has the marker.
    fn note(&mut self, listed: Vec<(ProducerId, Offset)>, records: &[u8]) {
        let markers = Batches::new(records).map_while(Result::ok).filter(|batch| batch.is_control());
        let markers: BTreeSet<_> = markers.map(|batch| (batch.producer_id(), batch.base_offset())).collect();
        for (producer, first) in listed {
            let marker = markers.range((producer, first)..(producer, Offset(i64::MAX))).next().map(|(_, at)| *at);
            let (_, known) = self.0.entry(first).or_insert((producer, None));
            *known = known.or(marker);
        }
    }

    /// A marker that has not been read lies at the end of `offsets` or later.
    fn within(&self, offsets: Range<Offset>) -> Vec<AbortedTransaction> {
        let transaction =
            |(first, (producer_id, marker)): (&Offset, &(ProducerId, Option<Offset>))| AbortedTransaction {
                producer_id: *producer_id,
                first_offset: *first,
                last_offset: marker.unwrap_or(offsets.end),
                // Fetch does not tell this offset, and no reader of the bucket needs more than a lower bound.
                last_stable_offset: Offset::ZERO,
            };
        let begun = self.0.range(..offsets.end).map(transaction);
        let mut found: Vec<_> = begun.filter(|it| it.last_offset >= offsets.start).collect();
        found.cold_sort_by_key(|it| it.last_offset);
        found
    }
}

fn failed(error: CallError) -> TierError {
    TierError::Source(format!("The leader cannot be read: {error}."))
}
