//! Lets a copy of a log go on behind a faulty range: the source describes the range as a [`placeholder`], and the copy
//! appends that like a fetched batch.
use std::ops::Range;

use bytes::Bytes;
use record::{LeaderEpoch, Offset, Timestamp};

use super::append::NewBatch;
use super::damaged_offset_ranges::mark;
use super::{Log, LogOperation, LogState};
use crate::placeholder;

impl Log {
    /// The placeholder with which a copy that ends at `from` continues, if this log's next records are faulty. It ends
    /// with their leader epoch, and with their segment, so that the real records fit into the copy's segment.
    pub fn placeholder_at(&self, from: Offset) -> Option<Bytes> {
        let state = self.state();
        let faulty = state.faulty.iter().find(|range| range.end > from)?;
        let start = faulty.start.max(from);
        let segments = &state.files().segments;

        // Only a gap that compaction has left may lie between the two offsets.
        let mut before = segments.iter().map(|segment| segment.summary()).filter(|it| it.base_offset < start);
        if from < start && before.any(|summary| summary.size_bytes > 0 && summary.end_offset > from) {
            return None;
        }

        let end_max = faulty.end.min(state.ends().durable_end).min(Offset(start.0.saturating_add(i32::MAX.into())));
        let borders =
            segments.iter().map(|segment| segment.base_offset()).chain(state.epochs.iter().map(|it| it.start));
        let end = borders.filter(|border| *border > start).fold(end_max, Offset::min);
        if end <= start {
            return None;
        }

        let producers = state.producers.delta(start..end);
        let epoch = state.epochs.epoch_for(start).unwrap_or(LeaderEpoch::NONE);
        drop(state);

        // The copy would lack these records, and its completion would close the file that has them.
        if self.may_restore(&(start..end)) {
            return None;
        }
        Some(placeholder::build(start..producers.end(), epoch, &producers).into())
    }

    pub fn is_faulty_at(&self, offset: Offset) -> bool {
        self.state().faulty_at(offset).is_some()
    }

    /// Whether acknowledged records may have been lost after the log end offset. The log then takes no appends.
    pub fn has_unknown_end(&self) -> bool {
        self.state().has_unknown_end()
    }

    /// Turns a lasting read failure into a faulty range, so that a later start knows that this log is damaged.
    pub fn mark_read_failure(&self) {
        let Some((offset, _)) = self.lasting_read_failure() else { return };
        let mut state = self.state();
        self.request_faulty(&mut state, offset..offset.next());
        self.enqueue(&mut state);
        drop(state);
        self.shared.wake_committer();
    }

    /// Appends a placeholder in a segment of its own. Recovery marks its offsets too, since the journal may get the
    /// mark one commit later than the batch.
    #[cold]
    pub(super) fn put_placeholder(&self, state: &mut LogState, new: &NewBatch<'_>, now: Timestamp) {
        if state.files().active().summary().size_bytes > 0 {
            self.roll(state, new.base, now);
        }
        state.append(new, &self.shared.budget);
        self.shared.reserve.appended(new.size_bytes());
        self.request_faulty(state, new.base..new.last.next());
    }

    fn request_faulty(&self, state: &mut LogState, range: Range<Offset>) {
        mark(&mut state.faulty, range.clone());
        self.shared.damaged.insert(self.log_id());
        state.request(LogOperation::Faulty { range });
    }
}
