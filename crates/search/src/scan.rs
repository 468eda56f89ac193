//! Applies one query to the batches that its caller reads, be that a broker with its log or a client with a Fetch
//! response. It does no I/O, and bounds the memory that a batch and the result can take.
use record::{
    BatchClass, BatchView, Batches, Compression, CompressionError, Decompressor, ReadCommittedFilter, Record, Records,
};
use schemas::{Part, SchemaId};

use crate::decoder::Decoder;
use crate::filter::Matcher;
use crate::{FoundRecord, ScanRecords, Scanned, SchemaLookup, SharedBy, Skipped, Transaction};

/// A batch that decompresses to more is skipped.
pub(crate) const BATCH_BYTES_MAX: usize = 32 << 20;
/// A scan ends with the match that brings its result to this size.
const RESULT_BYTES_MAX: usize = 256 << 10;
/// A larger match is too large for a broker's response, unless its payloads are cut to at most this size.
const MATCH_BYTES_MAX: usize = 1 << 20;
/// A broker leaves a larger compressed batch to a client that wants whole records. It would likely be fetched anyway, and
/// a node with a console would have to hold it twice, both compressed and decompressed.
const COMPRESSED_BYTES_MAX: usize = 4 << 20;
/// A match with more headers is skipped, unless it is cut like that, which leaves out most of them.
const HEADERS_MAX: usize = 20_000;
/// Reading the clock takes about as long as testing a field, so it is read only after records of this size in all.
const UNTIMED_BYTES_MAX: usize = 16 << 10;
/// A scan ends once it has skipped this many ranges.
const SKIPPED_MAX: usize = 100;

pub struct Scan {
    query: ScanRecords,
    matcher: Matcher,
    /// A test turns this off, to show that passing over records changes no result.
    pub(crate) has_shortcuts: bool,
    decoder: Decoder,
    /// The id for which the scan has stopped.
    wanted: Option<(Part, SchemaId)>,
    last_batch_bytes: u64,
    result: Scanned,
    result_bytes: usize,
    has_large_matches: bool,
    untimed_bytes: usize,
    last_stable_offset: i64,
    aborted: ReadCommittedFilter,
}

impl Scan {
    /// Compiles the filter. The error says what is wrong with it.
    pub fn new(query: ScanRecords) -> Result<Scan, String> {
        let result = Scanned { next_offset: query.start_offset, can_decode: true, ..Scanned::default() };
        let matcher = Matcher::new(&query.filter)?;
        Ok(Scan {
            decoder: Decoder::new(&query.filter),
            has_shortcuts: true,
            wanted: None,
            last_batch_bytes: 0,
            query,
            matcher,
            result,
            result_bytes: 0,
            has_large_matches: true,
            untimed_bytes: 0,
            last_stable_offset: i64::MAX,
            aborted: ReadCommittedFilter::default(),
        })
    }

    /// Makes the scan stop before a large match. A small batch may hold a huge record, and only the memory of Fetch
    /// responses has a budget.
    pub fn without_large_matches(self) -> Scan {
        Scan { has_large_matches: false, ..self }
    }

    pub fn next_offset(&self) -> i64 {
        self.result.next_offset
    }

    pub fn scanned_bytes(&self) -> u64 {
        self.result.scanned_bytes
    }

    pub fn is_over(&self) -> bool {
        self.result.next_offset >= self.query.end_offset
            || self.result.records.len() >= self.query.matches_max
            || self.result.skipped.len() >= SKIPPED_MAX
            || self.result_bytes >= RESULT_BYTES_MAX
            || self.result.needs_fetch
            || self.wanted.is_some()
            || self.decoder.is_full()
    }

    /// The schema id at which the scan has stopped. It is over, unless the caller goes on with [`Scan::learn`].
    pub fn wanted_schema(&self) -> Option<(Part, SchemaId)> {
        self.wanted
    }

    /// Takes the result of the lookup of the wanted schema. The batch at the next offset must then be searched again.
    pub fn learn(&mut self, lookup: SchemaLookup, shared_by: Option<SharedBy>) {
        if let Some(wanted) = self.wanted.take() {
            self.decoder.learn(wanted, lookup, shared_by);
            self.result.scanned_bytes -= self.last_batch_bytes;
        }
    }

    pub fn into_result(self) -> Scanned {
        self.result
    }

    /// Takes what a `read_committed` Fetch response says about the batches that follow.
    pub fn set_transactions(&mut self, last_stable_offset: i64, aborted: ReadCommittedFilter) {
        self.last_stable_offset = last_stable_offset;
        self.aborted = aborted;
    }

    /// Goes on at `offset`, because there are no more records before it.
    pub fn advance_to(&mut self, offset: i64) {
        self.result.next_offset = self.result.next_offset.max(offset.min(self.query.end_offset));
    }

    /// Goes on at `offset`, and reports that the records before it were not searched.
    pub fn skip_to(&mut self, offset: i64, reason: String) {
        let start_offset = self.result.next_offset;
        self.advance_to(offset);
        let end_offset = self.result.next_offset;
        match self.result.skipped.last_mut() {
            Some(last) if last.end_offset == start_offset && last.reason == reason => last.end_offset = end_offset,
            _ if start_offset == end_offset => {}
            _ => self.result.skipped.push(Skipped { start_offset, end_offset, reason }),
        }
    }

    /// Searches batches whose checksums the caller has verified, and ignores an incomplete one at the end. Returns false
    /// if it has stopped before that, because the scan is over or `is_late`. It always makes some progress first.
    pub fn search(&mut self, bytes: &[u8], decompressor: &mut Decompressor, is_late: &dyn Fn() -> bool) -> bool {
        for batch in Batches::new(bytes).map_while(Result::ok) {
            let (next, before) = (batch.next_offset().0, self.result.next_offset);
            if next <= before {
                continue;
            }
            self.advance_to(batch.base_offset().0);
            if self.is_over() {
                return false;
            }
            self.last_batch_bytes = batch.size_bytes() as u64;
            self.result.scanned_bytes += self.last_batch_bytes;
            let searched = self.search_batch(&batch, decompressor, is_late);
            self.decoder.shrink();
            match searched {
                Ok(true) => self.advance_to(next),
                Ok(false) => return false,
                Err(reason) => self.skip_to(next, reason),
            }
            // Only compressed batches can take much longer than reading them did.
            if self.is_over() || batch.compression() != Ok(Compression::None) && is_late() {
                return false;
            }
        }
        true
    }

    /// Returns whether it has come to the end of the batch, or why the rest of the batch must be skipped.
    fn search_batch(
        &mut self,
        batch: &BatchView<'_>,
        decompressor: &mut Decompressor,
        is_late: &dyn Fn() -> bool,
    ) -> Result<bool, String> {
        let transaction = self.transaction_of(batch);
        let filter = &self.query.filter;
        let is_wanted = match transaction {
            None => !batch.is_control(),
            Some(Transaction::Committed) => true,
            Some(Transaction::Aborted | Transaction::Pending) => self.query.uncommitted,
            Some(Transaction::AbortMarker | Transaction::CommitMarker) => {
                self.query.uncommitted && !filter.tests_content()
            }
        };
        let (since_ms, until_ms) = (filter.since_ms.unwrap_or(i64::MIN), filter.until_ms);
        if !is_wanted || batch.max_timestamp().0 < since_ms {
            return Ok(true);
        }
        let is_whole = self.query.payload_bytes_max.is_none_or(|max| max > MATCH_BYTES_MAX);
        let leaves_large = is_whole && !self.has_large_matches;
        if leaves_large && batch.size_bytes() > COMPRESSED_BYTES_MAX && batch.compression() != Ok(Compression::None) {
            self.result.needs_fetch = true;
            return Ok(false);
        }
        let body = decompressor.body(batch, BATCH_BYTES_MAX).map_err(|error| match error {
            CompressionError::TooLarge { .. } => {
                format!("the batch decompresses to more than {} MiB", BATCH_BYTES_MAX >> 20)
            }
            error => format!("the batch is damaged: {error}"),
        })?;
        self.matcher.begin_batch();
        let is_plain = self.has_shortcuts && self.decoder.is_plain(body);
        if is_plain && !self.matcher.has_clues(body, 0..body.len()) {
            return Ok(true);
        }
        let damaged = |error| format!("the batch is damaged: {error}");
        let mut position = 0;
        for record in Records::new(batch, body).map_err(damaged)? {
            let record = record.map_err(damaged)?;
            let (offset, timestamp, part) =
                (record.offset.0, record.timestamp.0, position..position + record.size_bytes);
            position = part.end;
            if offset >= self.query.end_offset {
                break;
            }
            let is_in_time = timestamp >= since_ms && until_ms.is_none_or(|until_ms| timestamp < until_ms);
            if offset < self.result.next_offset || !is_in_time || is_plain && !self.matcher.has_clues(body, part) {
                continue;
            }
            self.result.next_offset = offset;
            match self.test(&record, is_plain) {
                Ok(false) if self.wanted.is_some() => return Ok(false),
                Ok(false) => {}
                Ok(true) if is_whole && record.headers.len() > HEADERS_MAX => {
                    self.skip_to(offset + 1, format!("the record has more than {HEADERS_MAX} headers"));
                }
                Ok(true) if leaves_large && record.size_bytes > MATCH_BYTES_MAX => {
                    self.result.needs_fetch = true;
                    return Ok(false);
                }
                Ok(true) => {
                    let found = FoundRecord::new(batch, &record, transaction, self.query.payload_bytes_max);
                    self.result_bytes += found.response_bytes();
                    self.result.records.push(found);
                }
                Err(reason) => self.skip_to(offset + 1, reason),
            }
            self.result.next_offset = offset + 1;
            self.untimed_bytes += record.size_bytes;
            let is_due = self.matcher.has_pattern() || self.untimed_bytes >= UNTIMED_BYTES_MAX;
            self.untimed_bytes %= UNTIMED_BYTES_MAX;
            if self.is_over() || is_due && is_late() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether the record matches, or why it must be skipped. It sets `wanted` if it cannot tell yet.
    fn test(&mut self, record: &Record<'_>, is_plain: bool) -> Result<bool, String> {
        let too_costly = |_| "the conditions would take too long on such a record".to_owned();
        let payloads = if is_plain { [None, None] } else { self.decoder.payloads(record) };
        if !self.matcher.may_match(record, payloads[0].is_some()) {
            return Ok(false);
        }
        if is_plain {
            return self.matcher.matches(record, [None; 2]).map_err(too_costly);
        }
        let decoded = match self.decoder.decode(record, &payloads) {
            Ok(decoded) => decoded,
            Err(wanted) => {
                self.wanted = Some(wanted);
                return Ok(false);
            }
        };
        let json_bytes: usize = decoded.json.iter().flatten().map(|json| json.len()).sum();
        self.untimed_bytes += if decoded.has_failed { UNTIMED_BYTES_MAX } else { json_bytes };
        match (self.matcher.matches(record, decoded.json).map_err(too_costly)?, decoded.unavailable, decoded.undecoded)
        {
            (true, ..) => return Ok(true),
            (false, Some(reason), _) => return Err(format!("the schema registry is not available: {reason}")),
            (false, None, Some(reason)) => self.result.undecoded.add(1, &reason),
            (false, None, None) => {}
        }
        Ok(false)
    }

    fn transaction_of(&mut self, batch: &BatchView<'_>) -> Option<Transaction> {
        match self.aborted.classify(batch) {
            BatchClass::AbortMarker => Some(Transaction::AbortMarker),
            BatchClass::AbortedData => Some(Transaction::Aborted),
            BatchClass::CommitMarker => Some(Transaction::CommitMarker),
            BatchClass::Data if !batch.is_transactional() => None,
            BatchClass::Data if batch.last_offset().0 >= self.last_stable_offset => Some(Transaction::Pending),
            BatchClass::Data => Some(Transaction::Committed),
            BatchClass::OtherControl => None,
        }
    }
}
