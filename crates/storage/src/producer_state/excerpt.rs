//! What a range of a log has done to its producers and transactions, for a copy that cannot read that range.
//!
//! A log does not remember where its stable committed transactions end. An excerpt treats them as ended, which is
//! right also if the marker comes later, since their records are visible either way.
use std::ops::Range;

use record::Offset;

use super::{AbortedTransaction, FIRST_PRODUCER, ProducerState};

/// An excerpt ends early if it would have more aborted transactions than this.
const ABORTED_MAX: usize = 1000;
/// Beside those with an open transaction, an excerpt has this many producers at most. The others are evicted.
const IDLE_PRODUCERS_MAX: usize = 1000;

impl ProducerState {
    /// Describes `offsets`, or their beginning up to the result's [`Self::end`].
    pub(crate) fn excerpt(&self, offsets: Range<Offset>) -> ProducerState {
        let ends_within = |aborted: &&AbortedTransaction| offsets.contains(&aborted.last_offset);
        let aborted: Vec<_> = self.aborted().iter().filter(ends_within).take(ABORTED_MAX).copied().collect();
        let end = aborted.get(ABORTED_MAX - 1).map_or(offsets.end, |last| last.last_offset.next());

        let mut excerpt = ProducerState::new(end);
        excerpt.keep_below(end, self);
        excerpt.reopen_transactions(end, self);
        excerpt.set_aborted(aborted);

        // An entry without batches has its epoch from a marker, which may be in the range.
        excerpt.producers.retain(|_, entry| {
            entry.txn_first_offset.is_some() || entry.batches().is_empty() || entry.last_offset() >= offsets.start
        });
        excerpt.keep_newest(IDLE_PRODUCERS_MAX, &|_| true);
        excerpt
    }

    /// Applies the excerpt of a range that begins at this state's end.
    pub(super) fn apply_excerpt(&mut self, mut excerpt: ProducerState) {
        self.forget_open_transactions();
        self.merge_eviction_bound(&excerpt);
        for (id, entry) in excerpt.producers.split_off(&FIRST_PRODUCER) {
            self.evict_for(id);
            self.producers.insert(id, entry);
        }
        self.transactions.open = excerpt.transactions.open;
        self.transactions.aborted.extend(excerpt.transactions.aborted);
    }
}
