//! What a log remembers of its compaction, and of the checkpoints that must cover a segment before it may be replaced.
use record::Offset;

use super::LogPosition;

#[derive(Debug)]
pub(crate) struct CompactionState {
    compacted_end: Offset,
    is_replacing: bool,
    rewrites: u64,
    is_being_copied: bool,
    pub checkpointed: CheckpointCoverage,
}

impl CompactionState {
    pub(super) fn at(compacted_end: Offset) -> Self {
        Self {
            compacted_end,
            is_replacing: false,
            rewrites: 0,
            is_being_copied: false,
            checkpointed: CheckpointCoverage::default(),
        }
    }

    /// Everything below has been compacted; the next compaction looks for newer records from here on.
    pub fn compacted_end(&self) -> Offset {
        self.compacted_end
    }

    /// A `replace` record is on its way: segments neither come nor go until it is durable.
    pub fn is_replacing(&self) -> bool {
        self.is_replacing
    }

    pub fn begin_replacing(&mut self) {
        assert!(!self.is_replacing, "segments are replaced one group after the other");
        self.is_replacing = true;
    }

    pub fn end_replacing(&mut self) {
        assert!(self.is_replacing, "only a replacement that was begun ends");
        self.is_replacing = false;
        self.rewrites += 1;
    }

    /// The log was cut at `end`: the segments from `base` on are not what they were.
    pub(super) fn truncate(&mut self, end: Offset, base: Offset) {
        self.rewrites += 1;
        self.compacted_end = self.compacted_end.min(end);
        self.checkpointed.truncate(base);
    }

    /// The log is empty and begins at `start`.
    pub(super) fn restart(&mut self, start: Offset) {
        self.rewrites += 1;
        self.compacted_end = start;
        self.checkpointed = CheckpointCoverage::default();
        self.checkpointed.truncate(start);
    }

    pub(super) fn compacted_to(&mut self, end: Offset) {
        self.compacted_end = self.compacted_end.max(end);
    }

    /// How often a truncation, a reset or a compaction has changed what the log holds.
    pub fn rewrites(&self) -> u64 {
        self.rewrites
    }

    /// Another directory is being given a copy: no compaction begins.
    pub fn is_being_copied(&self) -> bool {
        self.is_being_copied
    }

    pub fn set_being_copied(&mut self, is_being_copied: bool) {
        self.is_being_copied = is_being_copied;
    }
}

/// What the two checkpoints have of the log: the segment in which S lay when each took its entry, and whether they have
/// the log's producers. A replay writes nothing into segments that lie before S in both checkpoints, so these may be
/// replaced.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CheckpointCoverage {
    captured: Offset,
    durable: [Offset; 2],
    /// How many checkpoints still lack this log's producers, which neither the journal nor the segments would bring
    /// back.
    lack_producers: u8,
    /// The checkpoint that is being written has this log's producers.
    captured_producers: bool,
}

impl CheckpointCoverage {
    /// The checkpoint that is being written takes its entry of the log now.
    pub fn capture(&mut self, synced: &LogPosition) {
        self.captured = synced.place.segment;
        self.captured_producers = true;
    }

    /// The checkpoint that has captured the log is durable, in the place of the older one.
    pub fn complete(&mut self) {
        self.durable = [self.durable[1], self.captured];
        if std::mem::take(&mut self.captured_producers) {
            self.lack_producers = self.lack_producers.saturating_sub(1);
        }
    }

    /// The log has learned of producers what its records do not tell.
    pub fn producers_learned(&mut self) {
        self.lack_producers = self.durable.len() as u8;
        self.captured_producers = false;
    }

    pub fn lacks_producers(&self) -> bool {
        self.lack_producers > 0
    }

    /// The log was cut: segments from `base` on are not what they were.
    pub(super) fn truncate(&mut self, base: Offset) {
        self.captured = self.captured.min(base);
        self.durable = self.durable.map(|durable| durable.min(base));
    }

    pub fn replaceable_below(&self) -> Offset {
        self.durable[0].min(self.durable[1])
    }
}
