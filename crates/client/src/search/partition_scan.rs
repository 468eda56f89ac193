//! Runs one scan of a partition. If its leader runs Kafka or an older release, or the next match is very large, the
//! client fetches the records and applies the same scan to them.
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::Instant;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::fetch_response::PartitionData;
use protocol::{ErrorCode, Records};
use record::{BatchError, Batches, Decompressor, Offset, ProducerId, TopicPartition};
use search::{Scan, ScanRecords, Scanned};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::background::in_background;
use crate::offset_lookup::{self, EARLIEST, EARLIEST_LOCAL};
use crate::registry::Schemas;
use crate::{Error, ErrorKind, Session, inspect};

const FETCH_BYTES_MAX: usize = 1 << 20;
/// A scan for few records without a condition fetches only this much for each.
const FETCH_BYTES_PER_RECORD: usize = 4 << 10;
const SCAN_TIME_MAX: Duration = Duration::from_secs(1);

/// Whether and when a scan fetches the records.
pub(super) struct ScanMode {
    /// It is set if the leader cannot search.
    pub is_fetching: bool,
    /// A scan takes one of these before it fetches, and keeps it in `permit`.
    pub permits: Option<Arc<Semaphore>>,
    pub permit: Option<OwnedSemaphorePermit>,
    /// They decode the records that are fetched.
    pub schemas: Arc<Schemas>,
}

/// `abandoned` completes when nobody wants the result any more.
pub(super) async fn scan(
    session: &Session,
    leader: i32,
    query: ScanRecords,
    mode: &mut ScanMode,
    abandoned: impl Future<Output = ()>,
) -> Result<Scanned, Error> {
    let place = format!("{}/{}", query.topic, query.partition);
    if leader < 0 {
        return Err(Error::from_code(&place, ErrorCode::LeaderNotAvailable.code(), None));
    }
    if !mode.is_fetching {
        match inspect::ask(session, leader, &query).await {
            Err(error) if error.code == Some(ErrorCode::UnsupportedVersion) => mode.is_fetching = true,
            // If the filter is really wrong, the scan below says the same.
            Err(error) if error.kind == ErrorKind::InvalidArgument && !query.filter.suits_older_brokers() => {
                mode.is_fetching = true;
            }
            Err(error) => return Err(Error { message: format!("{place}: {}", error.message), ..error }),
            Ok(scanned) if scanned.needs_fetch && scanned.next_offset == query.start_offset => {}
            scanned => return scanned,
        }
    }
    if let Some(permits) = mode.permits.clone() {
        tokio::select! { biased;
            () = abandoned => return Ok(Scanned::default()),
            permit = permits.acquire_owned() => mode.permit = permit.ok(),
        }
    }
    // Only a read_committed Fetch names the aborted transactions, and only another one reads beyond them.
    let mut fetched = fetch(session, leader, &query, true).await?;
    if query.uncommitted && fetched.error_code == 0 && query.start_offset >= fetched.last_stable_offset {
        fetched =
            PartitionData { last_stable_offset: query.start_offset, ..fetch(session, leader, &query, false).await? };
    }
    if fetched.error_code == ErrorCode::OffsetOutOfRange.code() {
        // Retention has deleted the next records.
        let partition = TopicPartition::new(query.topic.as_str(), query.partition);
        let log_start = offset_lookup::at(session, std::slice::from_ref(&partition), EARLIEST).await?[&partition];
        let next_offset = log_start.min(query.end_offset).max(query.start_offset);
        return Ok(Scanned { next_offset, ..Scanned::default() });
    }
    Error::check(&place, fetched.error_code, None)?;
    if !matches!(&fetched.records, Some(Records::InMemory(bytes)) if !bytes.is_empty())
        && query.start_offset < fetched.high_watermark
        && Box::pin(is_remote(session, &query)).await?
    {
        // The records have not arrived from the object store in time. The search asks again.
        return Ok(Scanned { next_offset: query.start_offset, ..Scanned::default() });
    }
    Box::pin(search_fetched(session, query, fetched, &mode.schemas)).await
}

async fn is_remote(session: &Session, query: &ScanRecords) -> Result<bool, Error> {
    let partition = TopicPartition::new(query.topic.as_str(), query.partition);
    match offset_lookup::at(session, std::slice::from_ref(&partition), EARLIEST_LOCAL).await {
        Ok(local_starts) => Ok(query.start_offset < local_starts[&partition]),
        Err(error) if error.code == Some(ErrorCode::UnsupportedVersion) => Ok(false),
        Err(error) => Err(error),
    }
}

async fn search_fetched(
    session: &Session,
    query: ScanRecords,
    mut fetched: PartitionData,
    schemas: &Schemas,
) -> Result<Scanned, Error> {
    let (env, topic) = (&session.env, query.topic.clone());
    let bytes = if let Some(Records::InMemory(bytes)) = fetched.records.take() { bytes } else { Bytes::new() };
    let (first_bytes, clock) = (bytes.clone(), env.clock.clone());
    let begun = move || search(begin(query, &fetched, first_bytes.is_empty())?, &first_bytes, &|| clock.now());
    let mut scan = in_background(env, begun).await?;
    while let Some((part, id)) = scan.wanted_schema() {
        let (lookup, shared_by) = schemas.for_scan(&topic, part, id).await;
        scan.learn(lookup, shared_by);
        let (bytes, clock) = (bytes.clone(), env.clock.clone());
        scan = in_background(env, move || search(scan, &bytes, &|| clock.now())).await?;
    }
    Ok(scan.into_result())
}

async fn fetch(
    session: &Session,
    leader: i32,
    query: &ScanRecords,
    is_committed: bool,
) -> Result<PartitionData, Error> {
    let records_max = if query.filter.tests_content() { usize::MAX } else { query.matches_max };
    let max_bytes = records_max.saturating_mul(FETCH_BYTES_PER_RECORD).min(FETCH_BYTES_MAX) as i32;
    let (partition, fetch_offset) = (query.partition, query.start_offset);
    let partition = FetchPartition { partition, fetch_offset, partition_max_bytes: max_bytes, ..Default::default() };
    let topics = vec![FetchTopic { topic: query.topic.clone(), partitions: vec![partition], ..Default::default() }];
    let request = FetchRequest { max_bytes, isolation_level: is_committed.into(), topics, ..Default::default() };
    let response = session.call_broker(leader, &request, 4..=12).await?;
    Error::check("fetch", response.error_code, None)?;
    // A throttled response has no partitions, and the broker delays the next one.
    let throttled = || PartitionData { high_watermark: -1, last_stable_offset: -1, ..Default::default() };
    Ok(response.responses.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_else(throttled))
}

fn begin(query: ScanRecords, fetched: &PartitionData, is_empty: bool) -> Result<Box<Scan>, Error> {
    let visible_end = if query.uncommitted { fetched.high_watermark } else { fetched.last_stable_offset };
    let mut scan = Scan::new(query).map_err(Error::invalid_argument)?;
    let aborted = fetched.aborted_transactions.iter().flatten();
    let aborted = aborted.map(|it| (ProducerId(it.producer_id), Offset(it.first_offset)));
    scan.set_transactions(fetched.last_stable_offset, aborted.collect());
    if is_empty {
        // Compaction has removed all records up to there.
        scan.advance_to(visible_end);
    }
    Ok(Box::new(scan))
}

fn search(mut scan: Box<Scan>, bytes: &[u8], now: &dyn Fn() -> Instant) -> Result<Box<Scan>, Error> {
    let deadline = now() + SCAN_TIME_MAX;
    let mut decompressor = Decompressor::new();
    for batch in Batches::new(bytes) {
        match batch {
            _ if scan.is_over() => break,
            Ok(batch) if !batch.crc_is_valid() => {
                scan.skip_to(batch.next_offset().0, "the batch has a wrong checksum".to_owned());
            }
            Ok(batch) if !scan.search(batch.bytes(), &mut decompressor, &|| now() >= deadline) => break,
            Ok(_) => {}
            Err(BatchError::Truncated { .. }) => break,
            Err(error) => return Err(Error::new(format!("offset {} cannot be read: {error}", scan.next_offset()))),
        }
    }
    Ok(scan)
}
