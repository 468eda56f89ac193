//! Decides whether the journal's next file is a recycled or a new one. A new file is filled with zeros first, so a
//! journal that grows as fast as it is written doubles its own writes. Two checkpoints free the earlier files instead.
//! They are worth it only while they are cheap, and the journal still grows slowly, so that they become rare.
use super::Flusher;
use crate::journal::JournalFiles;

/// The journal grows without trying checkpoints once it has taken this many times its own size.
const WRITTEN_TO_SIZE_MAX: u64 = 8;
/// A smaller journal file is made in less time than two checkpoints take.
const FILE_BYTES_MIN: u64 = 8 << 20;
/// A checkpoint may have this fraction of the size of a journal file.
const CHECKPOINT_SIZE_DIVISOR: u64 = 32;
/// A checkpoint may sync this many segments. Where direct writes sync segments anyway, it may sync more: this fraction
/// of the syncs that there are for each journal file.
const SEGMENTS_MAX: u64 = 16;
const USUAL_SYNCS_DIVISOR: u64 = 8;
/// After checkpoints that came too late, the journal takes this many files before they are tried again.
const BACKOFF_FILES: u64 = 8;

#[derive(Default)]
pub(super) struct EarlyRecycling {
    /// Whether a new journal file has been put off, and no spare file has appeared since.
    pub is_awaited: bool,
    /// No file is put off before `JournalFiles::written_bytes` reaches this value.
    resumes_at_bytes: u64,
}

impl EarlyRecycling {
    pub fn note_new_file(&mut self, written_bytes: u64, file_bytes: u64) {
        if std::mem::take(&mut self.is_awaited) {
            self.resumes_at_bytes = written_bytes + BACKOFF_FILES * file_bytes;
        }
    }
}

impl Flusher {
    /// Whether the journal lacks a spare file that checkpoints are to free. If they have not done so when a quarter of
    /// the current file is full, a new file is still ready in time.
    pub(super) fn prefers_recycling(&self) -> bool {
        let file_bytes = self.shared.settings.journal_file_bytes;
        if file_bytes < FILE_BYTES_MIN || self.journal_file.is_some() || self.closing.is_some() {
            return false;
        }

        let written_bytes = {
            let journal = self.shared.journal.lock();
            if !can_wait_for_recycling(&journal) || journal.written_bytes < self.early_recycling.resumes_at_bytes {
                return false;
            }
            journal.written_bytes
        };
        if self.shared.reserve.wants_file() || self.shared.is_full() || self.checkpoint_retry_at.is_some() {
            return false;
        }

        let logs_with_tails = self.shared.work.lock().aging.len();
        let segments = self.dirty.len().max(logs_with_tails) as u64;
        let usual_syncs = self.shared.counters.segment_syncs.value() / (written_bytes / file_bytes).max(1);
        let has_few_syncs = segments <= SEGMENTS_MAX + usual_syncs / USUAL_SYNCS_DIVISOR;
        has_few_syncs && self.shared.demand.checkpoint_bytes() <= file_bytes / CHECKPOINT_SIZE_DIVISOR
    }
}

fn can_wait_for_recycling(journal: &JournalFiles) -> bool {
    let would_gain_spare = journal.free.is_empty() && journal.used.len() > 1;
    let is_intact = journal.gaps.is_empty() && journal.short.is_empty();
    if !would_gain_spare || !is_intact || journal.wanted_bytes.is_some() {
        return false;
    }

    let (current, written_bytes) = journal.current();
    written_bytes <= current.size_bytes / 4 && journal.written_bytes / WRITTEN_TO_SIZE_MAX < journal.total_bytes
}
