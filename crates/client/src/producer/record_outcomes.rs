//! Writes a list of records and tells the outcome of each, for a producer that serves one request after another.
use std::collections::BTreeMap;

use super::{FailedBatch, InFlightLimit, PartitionQueue, Producer, ProducerRecord};
use crate::admin::topics::no_such_partition;
use crate::{Error, ErrorKind};

pub struct AddressedRecord {
    /// By default the partitioner chooses.
    pub partition: Option<i32>,
    pub record: ProducerRecord,
}

#[derive(Clone, Copy, Debug)]
pub struct WrittenRecord {
    pub partition: i32,
    /// It is -1 if the broker has recognized a duplicate, but no longer knows its offset.
    pub offset: i64,
    /// The broker's timestamp, if the topic has `LogAppendTime`.
    pub append_time_ms: Option<i64>,
}

impl Producer {
    pub fn partition_count(&self) -> i32 {
        self.partitions.len() as i32
    }

    /// Whether a batch has failed for good. The sequence numbers then have a gap, so the producer must be replaced.
    pub fn has_failed(&self) -> bool {
        self.partitions.iter().any(|queue| queue.limit == InFlightLimit::Failed)
    }

    /// Refreshes the metadata. Returns false if the topic was deleted or has got more partitions.
    pub async fn is_current(&self) -> bool {
        let Ok(cluster) = self.session.topics(std::slice::from_ref(&self.topic)).await else { return false };
        let topic = cluster.topic(&self.topic);
        topic.is_some_and(|topic| Some(topic.id) == self.topic_id && topic.partitions.len() == self.partitions.len())
    }

    /// The producer must be empty, and must be dropped if this future is. A batch that fails takes the later records of
    /// its partition with it, so that none overtakes it.
    pub async fn write_all(&mut self, records: &[&AddressedRecord]) -> Vec<Result<WrittenRecord, Error>> {
        let (clock, count) = (self.session.env.clock.clone(), self.partition_count());
        // The indexes of each partition's records.
        let mut placed: BTreeMap<i32, Vec<usize>> = BTreeMap::new();
        for (index, AddressedRecord { partition, record }) in records.iter().copied().enumerate() {
            if let Some(partition) = partition.filter(|partition| (0..count).contains(partition)) {
                self.append_to(partition, record, clock.now());
            }
            placed.entry(partition.unwrap_or_else(|| self.append(record, clock.now()))).or_default().push(index);
        }
        // Small requests never fill a batch, and would otherwise all go to one partition.
        let rng = &*self.session.env.rng;
        let sticky = self.partitioner.choose(None, rng);
        self.partitioner.sealed(sticky, rng);

        let (mut written, mut failed) = (vec![None; records.len()], Vec::new());
        let is_done = |it: &PartitionQueue| it.is_empty() || it.limit == InFlightLimit::Failed && it.in_flight == 0;
        while !self.partitions.iter().all(is_done) {
            if let Some(retry_at) = self.dispatch(clock.now(), true) {
                clock.sleep_until(retry_at).await;
                continue;
            }
            let done = self.completion().await;
            let (acknowledged, more_failed) = self.complete_each(done).await;
            failed.extend(more_failed);
            for batch in acknowledged {
                let indexes = &placed[&batch.partition];
                let first = indexes.partition_point(|index| records[*index].record.number < batch.first_number);
                for (delta, index) in (0..i64::from(batch.records)).zip(&indexes[first..]) {
                    let offset = if batch.base_offset < 0 { -1 } else { batch.base_offset + delta };
                    let append_time_ms = Some(batch.append_time_ms).filter(|time_ms| *time_ms >= 0);
                    written[*index] = Some(WrittenRecord { partition: batch.partition, offset, append_time_ms });
                }
            }
        }
        let mut partitions = vec![0; records.len()];
        for (partition, indexes) in placed {
            indexes.into_iter().for_each(|index| partitions[index] = partition);
        }
        let error = |index: usize| self.error_of(partitions[index], records[index].record.number, &failed);
        written.into_iter().enumerate().map(|(index, written)| written.ok_or_else(|| error(index))).collect()
    }

    fn error_of(&self, partition: i32, number: u64, failed: &[FailedBatch]) -> Error {
        if !(0..self.partition_count()).contains(&partition) {
            return no_such_partition(&self.topic, partition, self.partitions.len());
        }
        let causes = failed.iter().filter(|batch| batch.partition == partition && batch.first_number <= number);
        match causes.min_by_key(|batch| batch.first_number) {
            Some(batch) => batch.error.clone(),
            None => {
                let message = format!("{}/{partition}: the broker has not acknowledged the record", self.topic);
                Error { kind: ErrorKind::Unreachable, ..Error::new(message) }
            }
        }
    }
}
