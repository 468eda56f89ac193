//! Decides whether an excerpt of another copy may become a part of this log. Both must have the same leader epochs and
//! transactions there, and their mix must bring back no key that compaction has deleted.
use std::collections::BTreeSet;
use std::ops::Range;

use env::collections::Collect;
use record::{BatchView, Batches, Offset};

use super::excerpt::{Excerpt, NO_MARKER, UncommittedTransaction};
use super::filler::{empty_batch, is_empty_batch, is_given_up};
use crate::leader_epochs::LeaderEpochs;
use crate::log::{Log, LogState};
use crate::segment::check_next;

/// An excerpt that fits the log which has checked it.
#[derive(Debug)]
pub struct CheckedExcerpt {
    pub(super) excerpt: Excerpt,
    needs_same_size: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Mismatch {
    /// A batch is invalid, or overlaps one that the log has.
    Batches,
    Epochs,
    /// The other copy has no batch below `end`, and compaction does not explain that.
    Gap {
        end: Offset,
    },
    Transactions,
}

impl CheckedExcerpt {
    pub fn end(&self) -> Offset {
        self.excerpt.offsets.end
    }

    /// The first offset that the other copy may have given up, or the excerpt's end.
    pub fn records_end(&self) -> Offset {
        self.excerpt.views().find(is_given_up).map_or(self.end(), |batch| batch.base_offset())
    }

    /// Whether the copies may be compacted too differently. The refill then succeeds only if the new segment gets
    /// exactly the size of the old one, which shows that both had kept the same records.
    pub fn needs_same_size(&self) -> bool {
        self.needs_same_size
    }
}

impl Log {
    /// Returns the part of `excerpt` with which the `wanted` offsets begin.
    pub fn check_excerpt(&self, excerpt: Excerpt, wanted: &Range<Offset>) -> Result<CheckedExcerpt, Mismatch> {
        if !excerpt.offsets.contains(&wanted.start) {
            return Err(Mismatch::Batches);
        }
        let mut excerpt = self.clip(excerpt, wanted)?;
        // An excerpt with a record at each offset has lost nothing to compaction.
        let inside = excerpt.views().filter(|batch| batch.base_offset() >= wanted.start);
        let records: i64 = inside.map(|batch| i64::from(batch.record_count())).sum();
        if records == excerpt.offsets.end - wanted.start {
            excerpt.removal_horizon = Offset::ZERO;
        }
        let markers = excerpt.views().filter(BatchView::is_control).map(|batch| batch.base_offset()).collect_set();

        let state = self.state();
        if !has_same_transactions(&state, &excerpt, &markers) {
            return Err(Mismatch::Transactions);
        }
        let needs_same_size = !is_compacted_alike(&state, &excerpt);
        Ok(CheckedExcerpt { excerpt, needs_same_size })
    }

    /// Verifies the batches within `wanted`, and drops the others.
    fn clip(&self, excerpt: Excerpt, wanted: &Range<Offset>) -> Result<Excerpt, Mismatch> {
        let (log_start, config) = self.start_and_config();
        let epochs = self.epochs();
        let gaps_end = self.compacted_end().max(excerpt.compacted_end).max(excerpt.removal_horizon);
        let may_be_gap = |offset: Offset| config.compacts || offset < gaps_end;

        let mut batches = Vec::new();
        let mut next = wanted.start;
        let mut end = wanted.end.min(excerpt.offsets.end);
        let mut expected_min = Offset::ZERO;
        for batch in Batches::new(&excerpt.batches) {
            let batch = batch.map_err(|_| Mismatch::Batches)?;
            check_next(&batch, expected_min).map_err(|_| Mismatch::Batches)?;
            expected_min = batch.next_offset();
            if batch.next_offset() <= next {
                continue;
            }
            if batch.base_offset() >= end || batch.base_offset() > next && !may_be_gap(next) {
                end = end.min(batch.base_offset());
                break;
            }

            let inside = batch.base_offset().max(next)..batch.next_offset().min(end);
            if !has_epoch_of(&epochs, &batch, &inside) {
                return Err(Mismatch::Epochs);
            }
            let is_cut = inside != (batch.base_offset()..batch.next_offset());
            if is_cut && is_empty_batch(&batch) {
                // The replica that has given these offsets up has other segment boundaries.
                batches.extend(empty_batch(&inside, batch.partition_leader_epoch()));
            } else if !is_cut || inside == (log_start..batch.next_offset()) {
                batches.extend_from_slice(batch.bytes());
            } else {
                return Err(Mismatch::Batches);
            }
            next = inside.end;
        }

        let offsets = wanted.start..if may_be_gap(next) { end } else { next };
        if offsets.is_empty() {
            return Err(Mismatch::Gap { end });
        }
        Ok(Excerpt { offsets, batches: batches.into(), ..excerpt })
    }
}

/// Whether the log's history has the batch's leader epoch at these offsets of it.
pub(super) fn has_epoch_of(epochs: &LeaderEpochs, batch: &BatchView<'_>, offsets: &Range<Offset>) -> bool {
    let epoch = batch.partition_leader_epoch();
    epoch.is_none() || [offsets.start, offsets.end - 1].iter().all(|offset| epochs.epoch_for(*offset) == Some(epoch))
}

/// A log whose journal was damaged has never seen the batches, and would serve aborted ones as committed.
fn has_same_transactions(state: &LogState, excerpt: &Excerpt, markers: &BTreeSet<Offset>) -> bool {
    let offsets = &excerpt.offsets;
    let ours = state.uncommitted_within(offsets);
    // A consumer that is told of an aborted transaction skips its producer's records until it sees the marker.
    if ours.iter().any(|it| offsets.contains(&it.marker) && !markers.contains(&it.marker)) {
        return false;
    }

    let clipped = |it: &UncommittedTransaction| {
        let marker = if it.marker < offsets.end { it.marker } else { NO_MARKER };
        UncommittedTransaction { first_offset: it.first_offset.max(offsets.start), marker, ..*it }
    };
    // A copy forgets an aborted transaction once compaction has removed its records.
    let are_among = |these: &[UncommittedTransaction], those: &[UncommittedTransaction], forgotten_end: Offset| {
        let those = those.iter().map(clipped).collect_set();
        let matters = |it: &&UncommittedTransaction| {
            it.first_offset < offsets.end && it.marker >= offsets.start.max(forgotten_end)
        };
        these.iter().filter(matters).all(|it| those.contains(&clipped(it)))
    };
    are_among(&ours, &excerpt.uncommitted, excerpt.compacted_end)
        && are_among(&excerpt.uncommitted, &ours, state.compaction.compacted_end())
}

fn is_compacted_alike(state: &LogState, excerpt: &Excerpt) -> bool {
    let from = excerpt.offsets.start;
    let compacted_end = state.compaction.compacted_end();

    // The excerpt must have no value whose tombstone this log's cleaner has already applied.
    let applied_end = compacted_end.max(state.compaction.horizon.end);
    if from < applied_end && excerpt.compacted_end < applied_end {
        return false;
    }

    // This log must have no value whose tombstone the excerpt has lost, and no batch whose marker it has lost.
    let removed_end = excerpt.removal_horizon.min(excerpt.offsets.end);
    let has_markers = || state.producers.producers().any(|(_, entry)| entry.coordinator_epoch >= 0);
    removed_end <= from || removed_end <= compacted_end && (excerpt.compacted_end <= compacted_end || !has_markers())
}
