//! Compares a table's positions with the logs. A cluster whose disks have all gone back uses offsets and leader epochs
//! again, so only the last batch that was read can tell its log from the table's. After the bucket has changed hands, that
//! batch must be there. When a writer merely starts, it must only not have been replaced.
use iceberg_format::Position;
use metadata::{Image, PartitionId};
use private_api::tables::PartitionEnds;
use record::{BatchView, LeaderEpoch};

use super::Tables;
use super::host::Host;
use super::reading::EMPTY_READS_MAX;
use super::schedule::{Assignment, checked};

/// The memory of the one chunk that is read.
pub(super) const CHUNK_MIB: u32 = 2;
/// More offsets than this are not searched for records.
const MARKERS_MAX: i64 = 10_000;
const NO_LEADER: &str = "it has no leader that responds";

impl Tables {
    /// Returns whether reading may continue at a position of another generation, or why the log cannot tell yet.
    pub(super) async fn confirm(
        &self,
        host: &dyn Host,
        writer: &Assignment,
        partition: i32,
        position: Position,
    ) -> Result<bool, String> {
        let (id, next) = ((writer.topic_id, partition), position.next_offset.0);
        let image = self.state.lock().image.clone();
        if next == 0 || is_before_restore(&image, id, position) {
            return Ok(!position.is_unconfirmed);
        }
        let Some(crc) = position.batch_crc else { return Ok(false) };
        let query = writer.query_with(vec![(partition, next, None)]);
        let ends = host.ends(query).await.pop().flatten().ok_or_else(|| not_compared(partition, NO_LEADER))?;
        if next <= ends.log_start || next > ends.log_end {
            return Ok(false);
        }
        let _memory = self.memory_mib.acquire_many(CHUNK_MIB).await;
        Ok(batch_before(host, id, next).await?.is_some_and(|(_, found)| found == crc))
    }

    /// Returns for each position whether the log has other records in the place of the table's, which their leader epoch
    /// does not show, or why the log cannot tell yet.
    pub(super) async fn find_replaced(
        &self,
        host: &dyn Host,
        writer: &Assignment,
        positions: &[(i32, Position)],
    ) -> Vec<Result<bool, String>> {
        let mut found = Vec::new();
        if !positions.is_empty() {
            let _memory = self.memory_mib.acquire_many(CHUNK_MIB).await;
            let asked = positions.iter().map(|(partition, position)| checked(*partition, Some(position))).collect();
            let all = host.ends(writer.query_with(asked)).await;
            for (&(partition, position), ends) in positions.iter().zip(all) {
                found.push(is_replaced(host, (writer.topic_id, partition), position, ends).await);
            }
        }
        found
    }

    /// Whether the log has lost the records from `kept` to the table's `position`, and has only markers in their place. The
    /// error says why the log cannot tell yet.
    pub(super) async fn is_loss_unfilled(
        &self,
        host: &dyn Host,
        (topic, partition): PartitionId,
        position: Position,
        kept: Position,
        ends: PartitionEnds,
    ) -> Result<bool, String> {
        // Without an epoch that has ended, the log's end would pass for the start of the loss however it grows.
        let has_epoch_ended = ends.epoch_end.is_some() && position.leader_epoch.0 < ends.leader_epoch;
        let mut from = kept.next_offset.0;
        if !has_epoch_ended || ends.log_end - from > MARKERS_MAX || ends.log_end > position.next_offset.0 {
            return Ok(false);
        }

        let _memory = self.memory_mib.acquire_many(CHUNK_MIB).await;
        while from < ends.last_stable_offset {
            let chunk = host.read(topic, (partition, from, None)).await.map_err(|why| not_compared(partition, &why))?;
            if chunk.batches().any(|batch| !batch.is_control()) {
                return Ok(false);
            }
            let end = chunk.batches().last().map(|last| last.next_offset().0).filter(|end| *end > from);
            from = end.ok_or_else(|| not_compared(partition, "its leader returns no records"))?;
        }
        Ok(true)
    }
}

/// A restore skips leader epochs, so those show where its log parts from the table. A partition that was created after the
/// restore has skipped none. A position without an epoch may be of any time, and is safe only within what was restored.
pub(super) fn is_before_restore(image: &Image, id: PartitionId, position: Position) -> bool {
    let (current, restores) = (image.topics.partition(id).map(|it| it.leader_epoch), image.restores());
    if position.leader_epoch.is_none() {
        return restores.iter().map(|it| it.of(id)).min().is_some_and(|end| position.next_offset <= end);
    }
    restores.iter().any(|it| position.leader_epoch < it.epoch && current.is_none_or(|epoch| it.epoch <= epoch))
}

/// A batch that compaction has rewritten has none, since each replica compacts on its own.
pub(super) fn original_crc(batch: &BatchView<'_>) -> Option<u32> {
    let has_all_records = batch.record_count() > batch.last_offset_delta();
    (has_all_records && batch.delete_horizon().is_none()).then(|| batch.crc())
}

async fn is_replaced(
    host: &dyn Host,
    id: PartitionId,
    position: Position,
    ends: Option<PartitionEnds>,
) -> Result<bool, String> {
    let ((topic, partition), next, epoch) = (id, position.next_offset.0, position.leader_epoch);
    let ends = ends.filter(|ends| ends.leader_epoch >= epoch.0).ok_or_else(|| not_compared(partition, NO_LEADER))?;
    if next > ends.epoch_end.map_or(ends.log_end, |(_, end)| end) {
        // A leader loses no record within its own epoch.
        return Ok(ends.leader_epoch == epoch.0);
    }
    if next <= ends.log_start {
        return Ok(false);
    }
    let mut found = batch_before(host, id, next).await;
    if found.is_err() && host.read(topic, (partition, next, None)).await.is_ok() {
        // A batch that fails again is damaged, and must not hold back the intact ones after it.
        found = Ok(batch_before(host, id, next).await.unwrap_or_default());
    }
    Ok(found?.is_some_and(|(its_epoch, crc)| its_epoch == epoch && Some(crc) != position.batch_crc))
}

/// The leader epoch and the CRC of the batch with the offset before `next`, unless compaction has changed or removed it.
pub(super) async fn batch_before(
    host: &dyn Host,
    (topic, partition): PartitionId,
    next: i64,
) -> Result<Option<(LeaderEpoch, u32)>, String> {
    for _ in 0..EMPTY_READS_MAX {
        let chunk = host.read(topic, (partition, next - 1, None)).await.map_err(|why| not_compared(partition, &why))?;
        let found = chunk.batches().find(|batch| batch.next_offset().0 >= next);
        if let Some(batch) = found {
            let crc = original_crc(&batch).filter(|_| batch.base_offset().0 < next);
            return Ok(crc.map(|crc| (batch.partition_leader_epoch(), crc)));
        }
    }
    Err(not_compared(partition, "its leader returns no records"))
}

pub(super) fn not_compared(partition: i32, reason: &str) -> String {
    format!("Partition {partition} cannot be compared with the table: {reason}.")
}
