//! What a range of a log has done to its producers and transactions, for a copy that cannot read that range.
//!
//! A log does not remember where its stable committed transactions end. A delta treats them as ended, which is
//! right also if the marker comes later, since their records are visible either way.
use std::ops::Range;

use record::Offset;

use super::{AbortedTransaction, FIRST_PRODUCER, ProducerState};

/// A delta ends early if it would have more aborted transactions than this.
const ABORTED_MAX: usize = 1000;
/// Beside those with an open transaction, a delta has this many producers at most. The others are evicted.
const IDLE_PRODUCERS_MAX: usize = 1000;

impl ProducerState {
    /// Describes `offsets`, or their beginning up to the result's [`Self::end`].
    pub(crate) fn delta(&self, offsets: Range<Offset>) -> ProducerState {
        let ends_within = |aborted: &&AbortedTransaction| offsets.contains(&aborted.last_offset);
        let aborted: Vec<_> = self.aborted().iter().filter(ends_within).take(ABORTED_MAX).copied().collect();
        let end = aborted.get(ABORTED_MAX - 1).map_or(offsets.end, |last| last.last_offset.next());

        let mut delta = self.rewound_to(end);
        delta.transactions.unreplicated.clear();
        delta.set_aborted(aborted);

        // An entry without batches has its epoch from a marker, which may be in the range.
        delta.producers.retain(|_, entry| {
            entry.txn_first_offset.is_some() || entry.batches().is_empty() || entry.last_offset() >= offsets.start
        });
        delta.keep_newest(IDLE_PRODUCERS_MAX, &|_| true);
        delta
    }

    /// Applies the delta of a range that begins at this state's end.
    pub(super) fn apply_delta(&mut self, mut delta: ProducerState) {
        self.forget_open_transactions();
        self.merge_eviction_bound(&delta);
        for (id, entry) in delta.producers.split_off(&FIRST_PRODUCER) {
            self.evict_for(id);
            self.producers.insert(id, entry);
        }
        if let Some(unseen) = delta.transactions.unseen {
            self.add_unseen(unseen);
        }
        self.transactions.open = delta.transactions.open;
        self.transactions.aborted.extend(delta.transactions.aborted);
    }
}
