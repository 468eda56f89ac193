//! Compaction's last act: the journal records that a new segment replaces some old ones, and when the record is durable
//! the list of segments is changed under the lock. Readers that hold an old segment go on with its open file, or look
//! again.
use std::collections::VecDeque;
use std::sync::Arc;

use record::Offset;
use tokio::sync::oneshot;

use super::state::Replacement;
use super::{AppendGate, Log, LogOperation, LogState};
use crate::context::Ticket;
use crate::flusher::FlusherJob;
use crate::segment::Segment;
use crate::settings::Mutant;

impl Log {
    /// `segment` must be complete and synced, its name too. `None` if `sources` may not be replaced any more: `segment`
    /// is to be thrown away. Else the ticket tells when it has taken their place; an error of the ticket means that the
    /// log is gone.
    pub(crate) fn begin_replace(
        &self,
        sources: &[Arc<Segment>],
        segment: Arc<Segment>,
        compacted_end: Offset,
    ) -> Option<Ticket<()>> {
        let mut state = self.state();
        let range = may_replace(&state, sources)?;
        // A start refuses a record that says anything else (`recovery::map`).
        let summary = segment.summary();
        assert!(
            summary.base_offset == range.start && summary.end_offset <= range.end,
            "a compacted segment lies where its sources were"
        );
        let (sender, ticket) = oneshot::channel();
        state.compaction.begin_replacing();
        state.request(LogOperation::Replace(Replacement { range, segment, compacted_end, sender }));
        self.enqueue(&mut state);
        drop(state);
        if self.shared.settings.has(Mutant::RemoveReplacedEarly) {
            self.remove_replaced(sources.iter().cloned().collect());
        }
        self.shared.wake_committer();
        Some(ticket)
    }

    /// The record of a replacement is durable: changes the list of segments.
    pub(crate) fn replace_segments(&self, state: &mut LogState, replacement: Replacement) {
        state.compaction.end_replacing();
        if state.gate() == AppendGate::Deleted {
            return; // All files of a deleted log go.
        }
        let Replacement { range, segment, compacted_end, sender } = replacement;
        let removed = state.replace(&range, segment, compacted_end);
        self.remove_replaced(removed);
        super::resolve(sender, ());
        self.shared.wake_cleaner();
    }

    fn remove_replaced(&self, removed: VecDeque<Arc<Segment>>) {
        let log = self.me.upgrade().expect("the log is alive");
        self.shared.give(FlusherJob::RemoveSegments { log, removed });
    }
}

/// The range of the segments' base offsets. `None` unless they follow each other in the log, and are so old that no
/// checkpoint needs them.
fn may_replace(state: &LogState, sources: &[Arc<Segment>]) -> Option<std::ops::Range<Offset>> {
    let first = sources.first()?.base_offset();
    let index = state.files().segments.partition_point(|segment| segment.base_offset() < first);
    let are_there = sources
        .iter()
        .enumerate()
        .all(|(at, source)| state.files().segments.get(index + at).is_some_and(|segment| Arc::ptr_eq(segment, source)));
    let end = state.files().segments.get(index + sources.len())?.base_offset();
    let is_quiet = state.gate() == AppendGate::Open && !state.is_truncating() && !state.compaction.is_replacing();
    let below = state.compaction.checkpointed.replaceable_below();
    let is_old =
        [below, state.ends().synced.place.segment, state.ends().written.place.segment, state.files().sealed_below];
    // A log that is no longer compacted may have been truncated since the run read its keys.
    (are_there && is_quiet && state.config().compacts && is_old.into_iter().all(|bound| end <= bound))
        .then_some(first..end)
}
