//! Runs one scan of a partition. If its leader runs Kafka or an older release, or the next match is very large, the
//! client fetches the records and applies the same scan to them.
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use inspection::search::{Scan, ScanRecords, Scanned};
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::fetch_response::PartitionData;
use protocol::{ErrorCode, Records};
use record::{BatchError, Batches, Decompressor, TopicPartition};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::background::in_background;
use crate::offset_lookup::{self, EARLIEST};
use crate::{Error, Session, inspect};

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
    let clock = session.env.clock.clone();
    in_background(&session.env, move || {
        let deadline = clock.now() + SCAN_TIME_MAX;
        search(query, fetched, &|| clock.now() >= deadline)
    })
    .await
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

fn search(query: ScanRecords, fetched: PartitionData, is_late: &dyn Fn() -> bool) -> Result<Scanned, Error> {
    let visible_end = if query.uncommitted { fetched.high_watermark } else { fetched.last_stable_offset };
    let mut scan = Scan::new(query).map_err(Error::invalid_argument)?;
    let aborted = fetched.aborted_transactions.iter().flatten();
    scan.set_transactions(fetched.last_stable_offset, aborted.map(|it| (it.producer_id, it.first_offset)).collect());
    let bytes = if let Some(Records::InMemory(bytes)) = fetched.records { bytes } else { Bytes::new() };
    if bytes.is_empty() {
        // Compaction has removed all records up to there.
        scan.advance_to(visible_end);
    }
    let mut decompressor = Decompressor::new();
    for batch in Batches::new(&bytes) {
        match batch {
            _ if scan.is_over() => break,
            Ok(batch) if !batch.crc_is_valid() => {
                scan.skip_to(batch.next_offset().0, "the batch has a wrong checksum".to_owned());
            }
            Ok(batch) if !scan.search(batch.bytes(), &mut decompressor, is_late) => break,
            Ok(_) => {}
            Err(BatchError::Truncated { .. }) => break,
            Err(error) => return Err(Error::new(format!("offset {} cannot be read: {error}", scan.next_offset()))),
        }
    }
    Ok(scan.into_result())
}
