//! Reads what a group's coordinator needs to know of the partitions that this broker leads: the bounds of their logs,
//! and the timestamps of records.
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::Instant;
use private_api::groups::{ReadLogBounds, ReadRecordTimes, RecordTime};
use record::{BatchView, Batches, HEADER_BYTES, Offset, TimestampType};
use replication::Partition;
use replication::partition::{Fetch, ReadRole, Visibility};
use storage::Slice;

use crate::broker::Broker;
use crate::future_combinators::before;

/// The most timestamps that one query reads.
pub(super) const READS_MAX: usize = 1000;
/// After `READS_MIN` reads, an urgent query ends once it has taken this long, since batches may be on a slow disk.
const READ_TIME_MAX: Duration = Duration::from_millis(50);
const READS_MIN: usize = 32;
/// How many records are read before other tasks get their turn.
const READS_PER_TURN: usize = 16;
/// One query waits for the bucket until this long after its start.
const REMOTE_TIME_MAX: Duration = Duration::from_secs(1);
/// How many consecutive transaction markers are skipped in search of a record.
pub(super) const MARKERS_MAX: usize = 8;
/// The field of a batch that counts the bytes after it.
const LENGTH_FIELD: std::ops::Range<usize> = 8..12;

pub fn log_bounds(broker: &Broker, query: &ReadLogBounds) -> Vec<Option<(i64, i64)>> {
    let bounds = |topic: &str, index: i32| {
        let ends = broker.replicas.partition(topic, index)?.ends(None).ok()?;
        Some((ends.log_start.0, ends.high_watermark.0))
    };
    query.topics.iter().flat_map(|(topic, indexes)| indexes.iter().map(move |&index| bounds(topic, index))).collect()
}

pub async fn record_times(broker: &Broker, query: &ReadRecordTimes) -> Vec<Option<RecordTime>> {
    let deadline = broker.env.clock.now() + READ_TIME_MAX;
    let remote_deadline = broker.env.clock.now() + REMOTE_TIME_MAX;
    let mut times = Vec::new();
    for (topic, index, offset) in query.records.iter().take(READS_MAX) {
        if query.is_urgent && times.len() >= READS_MIN && broker.env.clock.now() >= deadline {
            break;
        }
        times.push(match broker.replicas.partition(topic, *index) {
            Some(partition) => {
                let read = record_time(broker, &partition, Offset(*offset), remote_deadline);
                broker.replicas.read_timeout().run(&partition.directory(), read).await.flatten()
            }
            None => None,
        });
        if times.len() % READS_PER_TURN == 0 {
            env::yield_now().await;
        }
    }
    times
}

/// Finds the first record at or after `offset`. Many clients commit the offset of the marker that follows their last
/// record, and that marker would otherwise count as a record that waits for ever.
async fn record_time(
    broker: &Broker,
    partition: &Arc<Partition>,
    offset: Offset,
    remote_deadline: Instant,
) -> Option<RecordTime> {
    let ends = partition.ends(None).ok()?;
    // If retention has deleted the committed offset, the group continues at the log start offset.
    let (mut from, mut markers) = (offset.max(ends.log_start), 0);
    while from < ends.high_watermark {
        if from < partition.log().ends().log_start {
            let time = Box::pin(partition.tier()?.timestamp_near(partition.tier_key(), from));
            return before(&*broker.env.clock, remote_deadline, time).await?.map(RecordTime::TimestampMs);
        }
        let bytes = read_header(broker, partition, from).await?;
        let batch = Batches::new(&bytes).next()?.ok()?;
        if !batch.is_control() || markers == MARKERS_MAX {
            return timestamp_ms(&batch, from).map(RecordTime::TimestampMs);
        }
        (from, markers) = (Offset(batch.base_offset().0 + i64::from(batch.last_offset_delta()) + 1), markers + 1);
    }
    Some(RecordTime::NoRecordBefore(ends.high_watermark.0))
}

/// Returns at least the header of the batch that contains `from`. The whole batch is read and verified only if its header
/// is not in the page cache, since a damaged header could do no more than falsify a lag.
async fn read_header(broker: &Broker, partition: &Arc<Partition>, from: Offset) -> Option<Bytes> {
    let fetch = Fetch {
        from,
        bytes_max: 1,
        minimum_one: true,
        visibility: Visibility::Uncommitted,
        leader_epoch: None,
        last_fetched_epoch: None,
    };
    let read = partition.read_as(ReadRole::Leader, &fetch, Some(broker.replicas.read_timeout()));
    match read.await.ok()?.slices.into_iter().next()? {
        Slice::Memory(bytes) => Some(bytes),
        Slice::File(slice) => {
            let mut header = vec![0; HEADER_BYTES];
            if !matches!(slice.file.read_cached_at(&mut header, slice.position), Ok(Some(HEADER_BYTES))) {
                return partition.read_cold(slice).await.ok();
            }
            // With this length the header parses as a batch without a body.
            header[LENGTH_FIELD].copy_from_slice(&((HEADER_BYTES - LENGTH_FIELD.end) as i32).to_be_bytes());
            Some(header.into())
        }
    }
}

/// Estimates the timestamp of the record at this offset, by interpolating between those in its batch header.
pub(super) fn timestamp_ms(batch: &BatchView<'_>, offset: Offset) -> Option<i64> {
    let last = batch.max_timestamp().0;
    let first = match batch.timestamp_type() {
        // Compaction may have replaced the first timestamp by the delete horizon (KIP-534).
        TimestampType::CreateTime if batch.delete_horizon().is_none() => batch.base_timestamp().0,
        TimestampType::CreateTime | TimestampType::LogAppendTime => last,
    };
    let records = i128::from(batch.last_offset_delta()).max(1);
    let before = i128::from((offset.0 - batch.base_offset().0).max(0)).min(records);
    let written = i128::from(first) + (i128::from(last) - i128::from(first)) * before / records;
    i64::try_from(written).ok().filter(|written_ms| *written_ms >= 0)
}
