//! One query's scan of a log, in steps that each read or search one chunk. What it reads from the disk it drops from
//! the page cache again, so that old records do not displace those that consumers read.
use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{Env, Instant};
use protocol::ErrorCode;
use record::{Decompressor, Offset, TopicId};
use replication::Partition;
use schemas::{Part, SchemaId};
use search::{Scan, ScanRecords, Scanned, SchemaLookup, SharedBy};
use storage::producer_state::AbortedTransaction;
use storage::{FileSlice, Log, ReadError, Slice};

use crate::error_codes;

/// A scan ends with the step that exceeds this time.
pub const SCAN_TIME_MAX: Duration = Duration::from_millis(200);
/// Chunks grow and shrink so that searching one takes about this long. A chunk has at least one batch.
const STEP_TIME: Duration = Duration::from_micros(400);
const YIELD_INTERVAL: Duration = Duration::from_micros(40);
const CHUNK_BYTES_MIN: usize = 16 << 10;
const CHUNK_BYTES_MAX: usize = 512 << 10;
/// The page cache drops only whole folios, which may be this large.
const FOLIO_BYTES_MAX: u64 = 2 << 20;

#[derive(Debug)]
pub struct ScanError {
    pub code: ErrorCode,
    pub message: String,
}

impl ScanError {
    pub fn stuck() -> ScanError {
        let message = "a read from the partition's log directory does not return".to_owned();
        ScanError { code: ErrorCode::KafkaStorageError, message }
    }

    pub(super) fn failed() -> ScanError {
        ScanError { code: ErrorCode::UnknownServerError, message: "the search has failed".to_owned() }
    }
}

pub struct LogScan {
    /// The id of the log directory.
    pub(super) directory: TopicId,
    partition: Arc<Partition>,
    log: Arc<Log>,
    /// The scan ends at records that have yet to come from the bucket. The next query waits for them.
    awaits_download: bool,
    last_stable_offset: Offset,
    /// The offset up to which the client may read.
    visible_end: Offset,
    bytes_max: u64,
    /// The first step takes the query and compiles it, which may take long too.
    query: Option<ScanRecords>,
    running: Option<(Scan, Instant)>,
    chunk_bytes: usize,
    /// How much more the scan has read from the disk than it has dropped from the page cache.
    cold_bytes: u64,
    /// The file position from which on each chunk was dropped.
    cold_start: Option<u64>,
}

impl LogScan {
    /// Fails unless this broker leads the partition. The scan ends with the step that exceeds `bytes_max`.
    pub fn new(partition: &Arc<Partition>, mut query: ScanRecords, bytes_max: u64) -> Result<LogScan, ErrorCode> {
        let ends = partition.ends(None).map_err(|error| error_codes::of_read(&error))?;
        let visible_end = if query.uncommitted { ends.high_watermark } else { ends.last_stable_offset };
        query.end_offset = query.end_offset.min(visible_end.0);
        Ok(LogScan {
            directory: partition.directory().id(),
            partition: partition.clone(),
            log: partition.log(),
            awaits_download: false,
            last_stable_offset: ends.last_stable_offset,
            visible_end,
            bytes_max,
            query: Some(query),
            running: None,
            chunk_bytes: CHUNK_BYTES_MIN,
            cold_bytes: 0,
            cold_start: None,
        })
    }

    /// The schema id at which the scan has stopped, and the offset of its record.
    pub fn wanted_schema(&self) -> Option<(Part, SchemaId, i64)> {
        let (scan, _) = self.running.as_ref()?;
        scan.wanted_schema().map(|(part, id)| (part, id, scan.next_offset()))
    }

    /// Prepares the scan to run again, with new time.
    pub fn learn(&mut self, lookup: SchemaLookup, shared_by: Option<SharedBy>, now: Instant) {
        if let Some((scan, deadline)) = &mut self.running {
            scan.learn(lookup, shared_by);
            *deadline = now + SCAN_TIME_MAX;
        }
    }

    pub fn into_result(self) -> Scanned {
        self.running.expect("the worker returns only scans that have run").0.into_result()
    }

    /// Returns the batches of the next chunk. It calls `before_read` before anything that may wait for the disk.
    pub(super) fn read(&mut self, env: &Env, before_read: impl FnOnce()) -> Result<Vec<Bytes>, ScanError> {
        let (mut scan, deadline) = match self.query.take().map(Scan::new) {
            Some(Ok(scan)) => (scan.without_large_matches(), env.clock.now() + SCAN_TIME_MAX),
            Some(Err(message)) => return Err(ScanError { code: ErrorCode::InvalidRequest, message }),
            None => self.running.take().expect("a scan that has ended gets no more steps"),
        };
        let mut batches = Vec::new();
        if !scan.is_over() {
            before_read();
            match self.read_chunk(env, &mut scan).or_else(|error| self.read_remote(error, &mut scan)) {
                Ok(read) => batches = read,
                // The index or the damage that was in the way is known now, so the next read will succeed.
                Err(ReadError::Cold) => {}
                Err(ReadError::OutOfRange { log_start, .. }) if log_start.0 > scan.next_offset() => {
                    scan.advance_to(log_start.0);
                }
                Err(ReadError::Faulty { range, .. }) if scan.next_offset() < self.log.ends().log_start.0 => {
                    scan.skip_to(range.end.0, "their object in the bucket is missing or damaged".to_owned());
                }
                Err(ReadError::Faulty { range, .. }) => {
                    scan.skip_to(range.end.0, "the log on the broker's disk is damaged there".to_owned());
                }
                // Only a replica that no longer leads is truncated.
                Err(error @ ReadError::OutOfRange { .. }) => {
                    return Err(ScanError { code: ErrorCode::NotLeaderOrFollower, message: error.to_string() });
                }
                Err(error) => {
                    return Err(ScanError { code: error_codes::of_log_read(&error), message: error.to_string() });
                }
            }
        }
        self.running = Some((scan, deadline));
        Ok(batches)
    }

    /// Searches what [`LogScan::read`] has returned. Returns whether the scan has ended, or wants a schema.
    pub(super) fn search(&mut self, env: &Env, batches: &[Bytes], decompressor: &mut Decompressor) -> bool {
        let (mut scan, deadline) = self.running.take().expect("a chunk was read");
        if !batches.is_empty() {
            self.search_chunk(env, &mut scan, deadline, batches, decompressor);
        }
        let has_stopped = scan.is_over()
            || self.awaits_download
            || scan.scanned_bytes() >= self.bytes_max
            || env.clock.now() >= deadline;
        self.running = Some((scan, deadline));
        has_stopped
    }

    fn read_chunk(&mut self, env: &Env, scan: &mut Scan) -> Result<Vec<Bytes>, ReadError> {
        let (from, read_before) = (Offset(scan.next_offset()), env.disk.bytes_read());
        let rewrites = self.log.rewrites();
        let read = self.log.read_blocking(from, self.chunk_bytes, self.visible_end, true)?;
        if read.slices.is_empty() {
            // Compaction has left no batch up to the next segment, or up to the end.
            scan.advance_to(if read.end > from { read.end.0 } else { self.visible_end.0 });
            return Ok(Vec::new());
        }
        let Some(aborted) = self.log.aborted_unless_rewritten(from..read.end, rewrites)? else { return Ok(Vec::new()) };
        self.set_transactions(scan, &aborted);
        let mut batches = Vec::with_capacity(read.slices.len());
        for slice in read.slices {
            batches.push(match slice {
                Slice::Memory(bytes) => bytes,
                Slice::File(slice) => self.read_file(env, &slice, read_before)?,
            });
        }
        Ok(batches)
    }

    fn read_remote(&mut self, error: ReadError, scan: &mut Scan) -> Result<Vec<Bytes>, ReadError> {
        let from = Offset(scan.next_offset());
        let Some(read) = self.partition.read_remote(error, from, self.chunk_bytes, self.visible_end, true)? else {
            self.awaits_download = true;
            return Ok(Vec::new());
        };
        if read.batches.is_empty() {
            scan.advance_to(self.visible_end.0);
        }
        self.set_transactions(scan, &read.aborted);
        Ok(read.batches)
    }

    fn set_transactions(&self, scan: &mut Scan, aborted: &[AbortedTransaction]) {
        let aborted = aborted.iter().map(|aborted| (aborted.producer_id, aborted.first_offset));
        scan.set_transactions(self.last_stable_offset.0, aborted.collect());
    }

    fn search_chunk(
        &mut self,
        env: &Env,
        scan: &mut Scan,
        deadline: Instant,
        batches: &[Bytes],
        decompressor: &mut Decompressor,
    ) {
        let began = env.clock.now();
        // One batch may take milliseconds, which a producer's request must not wait for. No lock is held here.
        let yielded_at = Cell::new(began);
        let is_late = || {
            if env.clock.now().since(yielded_at.get()) >= YIELD_INTERVAL {
                env.spawn.yield_core();
                yielded_at.set(env.clock.now());
            }
            env.clock.now() >= deadline
        };
        let _ = batches.iter().all(|bytes| scan.search(bytes, decompressor, &is_late));
        let growth = STEP_TIME.div_duration_f64(env.clock.now() - began).min(2.0);
        self.chunk_bytes = ((self.chunk_bytes as f64 * growth) as usize).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX);
    }

    fn read_file(&mut self, env: &Env, slice: &FileSlice, read_before: u64) -> Result<Bytes, ReadError> {
        // This makes the segment forget that evicted bytes were verified, before read-ahead brings them back.
        let _ = slice.may_be_sent();
        let bytes = slice.read_checked()?;
        // Read-ahead makes later chunks look cached, so as much is dropped as was read.
        self.cold_bytes += env.disk.bytes_read().saturating_sub(read_before);
        let (position, size_bytes) = (slice.position, slice.size_bytes as u64);
        if self.cold_bytes < size_bytes / 2 {
            self.cold_start = None;
            return Ok(bytes);
        }
        // A folio that began in the last chunk could not be dropped with it.
        let cold_start = *self.cold_start.get_or_insert(position);
        let start = cold_start.clamp(position - position % FOLIO_BYTES_MAX, position);
        let _ = slice.file.evict_cached(start..position + size_bytes);
        self.cold_bytes = self.cold_bytes.saturating_sub(size_bytes);
        Ok(bytes)
    }
}
