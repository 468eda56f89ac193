//! The record batches read for a share fetch. A member receives whole batches, and the offsets it has acquired in them.
use std::ops::Range;

use bytes::Bytes;
use coordinator::share_partition::{AcquiredRecords, LogBatch};
use network::response_sender::{Chunk, Chunks};
use protocol::ErrorCode;
use record::{BatchClass, BatchView, Batches, ReadCommittedFilter};
use replication::Partition;
use replication::partition::{Fetched, ReadError};
use replication::read_timeout::ReadTimeout;
use storage::producer_state::AbortedTransaction;
use storage::{FileSlice, Slice};

use crate::error_codes;

/// A cached file range up to this size is read on the request's thread. A larger one would block other requests.
const READ_HERE_BYTES_MAX: usize = 64 * 1024;

#[derive(Default)]
pub struct ReadRecords {
    chunks: Vec<Bytes>,
    /// For each batch, the index of its chunk and its byte range within that chunk.
    places: Vec<(usize, Range<usize>)>,
    pub batches: Vec<LogBatch>,
    pub size_bytes: usize,
}

impl ReadRecords {
    /// Loads the fetched slices into memory, because the batch headers determine which records can be acquired.
    pub async fn of(
        partition: &Partition,
        fetched: Fetched,
        timeout: Option<&ReadTimeout>,
    ) -> Result<ReadRecords, ErrorCode> {
        let mut read = ReadRecords::default();
        for slice in fetched.slices {
            let chunk = match slice {
                Slice::Memory(bytes) => bytes,
                Slice::File(slice) => from_file(partition, slice, timeout).await?,
            };
            let is_whole = read.add(chunk);
            if !is_whole {
                break; // The slice ends in a corrupt or partial batch, so using the next slice would leave a gap.
            }
        }
        read.mark_aborted(&fetched.aborted.unwrap_or_default());
        Ok(read)
    }

    fn add(&mut self, chunk: Bytes) -> bool {
        let (mut batches, mut start) = (Batches::new(&chunk), 0);
        while let Some(Ok(batch)) = batches.next() {
            self.places.push((self.chunks.len(), start..batches.position()));
            self.batches.push(LogBatch { offsets: batch.base_offset()..batch.next_offset(), is_aborted: false });
            start = batches.position();
        }
        self.size_bytes += start;
        let is_whole = start == chunk.len();
        self.chunks.push(chunk);
        is_whole
    }

    /// Marks the batches of aborted transactions, which a `read_committed` share group skips.
    fn mark_aborted(&mut self, aborted: &[AbortedTransaction]) {
        if aborted.is_empty() {
            return;
        }
        let mut filter: ReadCommittedFilter = aborted.iter().map(|it| (it.producer_id, it.first_offset)).collect();
        for (batch, (chunk, place)) in self.batches.iter_mut().zip(&self.places) {
            let Ok(view) = BatchView::parse(&self.chunks[*chunk][place.clone()]) else { return };
            batch.is_aborted = filter.classify(&view) == BatchClass::AbortedData;
        }
    }

    pub fn chunks(&self) -> &[Bytes] {
        &self.chunks
    }

    /// Returns the bytes of all batches from the first acquired record to the last one.
    pub fn response_chunks(&self, acquired: &[AcquiredRecords]) -> Chunks {
        let (Some(first), Some(last)) = (acquired.first(), acquired.last()) else { return Chunks::new() };
        let mut pieces: Vec<(usize, Range<usize>)> = Vec::new();
        for (batch, (chunk, place)) in self.batches.iter().zip(&self.places) {
            if batch.offsets.end <= first.offsets.start || batch.offsets.start >= last.offsets.end {
                continue;
            }
            match pieces.last_mut() {
                Some((same, so_far)) if same == chunk => so_far.end = place.end,
                _ => pieces.push((*chunk, place.clone())),
            }
        }
        pieces.into_iter().map(|(chunk, place)| Chunk::Memory(self.chunks[chunk].slice(place))).collect()
    }
}

async fn from_file(partition: &Partition, slice: FileSlice, timeout: Option<&ReadTimeout>) -> Result<Bytes, ErrorCode> {
    if slice.size_bytes <= READ_HERE_BYTES_MAX
        && let Ok(Some(bytes)) = slice.read_cached()
    {
        return Ok(bytes);
    }
    let read = partition.read_cold(slice);
    let read = match timeout {
        Some(timeout) => timeout.run(&partition.directory(), read).await.ok_or(ErrorCode::KafkaStorageError)?,
        None => read.await,
    };
    if matches!(read, Err(storage::ReadError::Faulty { .. })) && partition.log().is_tiered() {
        return Ok(Bytes::new()); // The next read knows of the damage, and tries the bucket.
    }
    read.map_err(|error| {
        if error_codes::is_new_read_failure(&error) {
            tracing::error!(partition = %partition.name(), %error, "records of a share group cannot be read");
        }
        error_codes::of_read(&ReadError::Log(error))
    })
}
