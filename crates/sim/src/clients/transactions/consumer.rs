//! A `read_committed` consumer, which reads up to the last stable offset and skips aborted transactions as Kafka's
//! does.
use std::collections::BTreeSet;
use std::time::Duration;

use env::sim::SeededRng;
use protocol::Records;
use protocol::fetch_response::PartitionData;
use record::control_records::{ControlKind, EndTxnMarker};
use record::{BatchView, Batches, Decompressor};

use super::checker::RecordId;
use super::{PARTITIONS, TransactionContext};
use crate::clients::retrying_client::{GivenUp, Isolation, RetryingClient};
use crate::clients::shared_client_state::Phase;
use crate::invariant_checks::partition_snapshots::BatchSummary;

pub struct CommittedConsumer {
    pub context: TransactionContext,
    pub calls: RetryingClient,
    pub chance: SeededRng,
}

impl CommittedConsumer {
    /// Consumes all partitions, and occasionally seeks back to an earlier offset.
    pub async fn run(mut self) {
        while self.context.shared.phase() != Phase::Over {
            let partition = self.chance.index(PARTITIONS);
            let end = self.context.checker().end(partition);
            let from = if self.chance.happens(0.1) { self.chance.in_range(0..end as u64 + 1) as i64 } else { end };
            let bytes_max = *self.chance.pick(&[200, 2_000, 64 << 10]);
            if self.context.read(&mut self.calls, partition, from, bytes_max).await.is_err() {
                return;
            }
            let span = Duration::from_millis(self.chance.in_range(5..80));
            self.calls.pause(span).await;
        }
    }
}

/// A partition's next fetch offset, last stable offset and high watermark after a Fetch.
pub struct ReadPosition {
    pub next: i64,
    pub last_stable: i64,
    pub high_watermark: i64,
}

impl TransactionContext {
    /// Sends one `read_committed` Fetch, and passes its records to the checker.
    pub async fn read(
        &self,
        calls: &mut RetryingClient,
        partition: usize,
        from: i64,
        bytes_max: i32,
    ) -> Result<ReadPosition, GivenUp> {
        let found = calls.fetch(partition, from, bytes_max, Isolation::ReadCommitted).await?;
        let (last_stable, high_watermark) = (found.last_stable_offset, found.high_watermark);
        assert!(
            last_stable <= high_watermark,
            "partition {partition}: the last stable offset is {last_stable}, the high watermark {high_watermark}"
        );
        let (next, records) = committed(&found, from);
        self.checker().read(partition, from..next, &records);
        Ok(ReadPosition { next, last_stable, high_watermark })
    }

    /// Fetches all batches of a partition, including transaction markers.
    pub async fn log(&self, calls: &mut RetryingClient, partition: usize) -> Result<Vec<BatchSummary>, GivenUp> {
        let mut log: Vec<BatchSummary> = Vec::new();
        loop {
            let next = log.last().map_or(0, |stamp| stamp.offsets.end);
            let found = calls.fetch(partition, next, 1 << 20, Isolation::ReadUncommitted).await?;
            let Some(Records::InMemory(bytes)) = &found.records else { return Ok(log) };
            log.extend(Batches::new(bytes).map_while(Result::ok).map(|batch| BatchSummary::of(&batch)));
            if log.last().map_or(0, |stamp| stamp.offsets.end) == next {
                return Ok(log);
            }
        }
    }
}

/// Returns the next fetch offset, and the records from `from` on that are not aborted.
fn committed(found: &PartitionData, from: i64) -> (i64, Vec<(i64, RecordId)>) {
    let Some(Records::InMemory(bytes)) = &found.records else { return (from, Vec::new()) };
    let mut aborted = found.aborted_transactions.clone().unwrap_or_default();
    aborted.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
    let (mut next, mut records) = (from, Vec::new());
    let mut skipped = BTreeSet::new();
    for batch in Batches::new(bytes).map_while(Result::ok) {
        let producer_id = batch.producer_id().value();
        while aborted.last().is_some_and(|transaction| transaction.first_offset <= batch.last_offset().value()) {
            skipped.extend(aborted.pop().map(|transaction| transaction.producer_id));
        }
        next = batch.next_offset().value();
        if batch.is_control() {
            if !commits(&batch) {
                skipped.remove(&producer_id);
            }
        } else if !skipped.contains(&producer_id) {
            records.extend(marks(&batch).into_iter().filter(|(offset, _)| *offset >= from));
        }
    }
    (next, records)
}

fn commits(batch: &BatchView<'_>) -> bool {
    let mut decompressor = Decompressor::default();
    let body = decompressor.body(batch, 1 << 20).expect("a marker is not compressed");
    let record = record::Records::new(batch, body).expect("a marker").next().expect("a marker has a record");
    let marker = EndTxnMarker::parse(&record.expect("a marker")).expect("a marker");
    marker.kind() == ControlKind::Commit
}

fn marks(batch: &BatchView<'_>) -> Vec<(i64, RecordId)> {
    let mut decompressor = Decompressor::default();
    let body = decompressor.body(batch, 1 << 20).expect("a batch of ours");
    let records = record::Records::new(batch, body).expect("a batch of ours");
    let records = records.map(|record| record.expect("a record of ours"));
    records
        .map(|record| (record.offset.value(), RecordId::from_bytes(record.value.expect("a value of ours"))))
        .collect()
}
