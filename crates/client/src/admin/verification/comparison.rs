//! Compares the batches of a partition's replicas as they arrive. Only offsets that two replicas both report are compared,
//! so retention, tiering, damage and uncommitted records make no difference.
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use private_api::verification::Span;

#[derive(Default)]
pub(super) struct Comparison {
    /// Each replica compacts at its own time, so one may then lack a batch that another has.
    pub may_be_compacted: bool,
    /// By pair of broker ids, the lower first: the offsets from the first difference to the last.
    pub differences: BTreeMap<(i32, i32), Range<i64>>,
    /// By broker id: the spans that another replica has yet to report, in order.
    waiting: BTreeMap<i32, VecDeque<Span>>,
    /// By pair of broker ids: the last batch that the first has and the second lacks.
    last_unmatched: BTreeMap<(i32, i32), Span>,
    /// By the first offset of a waiting batch and by broker id: whether that replica lists the batch as aborted.
    outcomes: BTreeMap<(i64, i32), bool>,
}

impl Comparison {
    pub fn add(&mut self, broker: i32, spans: Vec<Span>) {
        let mut unequal = Vec::new();
        for (other, waiting) in self.waiting.iter().filter(|(other, _)| **other != broker) {
            for span in &spans {
                let first = waiting.partition_point(|theirs| theirs.end() <= span.start());
                let overlapping = waiting.range(first..).take_while(|theirs| theirs.start() < span.end());
                unequal
                    .extend(overlapping.filter(|theirs| !theirs.matches(span)).map(|theirs| (*other, *span, *theirs)));
            }
        }

        for (other, span, theirs) in unequal {
            match (span.is_batch(), theirs.is_batch()) {
                (false, false) => {}
                (true, false) if self.may_be_compacted => self.note_unmatched(broker, other, span),
                (false, true) if self.may_be_compacted => self.note_unmatched(other, broker, theirs),
                _ => self.note_difference(broker, other, span.start()..span.end()),
            }
        }
        self.waiting.entry(broker).or_default().extend(spans);
    }

    /// Equal batches still show `read_committed` consumers different records if only one replica lists them as aborted.
    pub fn add_transaction_outcomes(&mut self, broker: i32, outcomes: &[(i64, bool)]) {
        for &(offset, is_aborted) in outcomes {
            let reported = self.outcomes.range((offset, i32::MIN)..=(offset, i32::MAX));
            let unequal: Vec<i32> = reported.filter(|(_, it)| **it != is_aborted).map(|((_, id), _)| *id).collect();
            for other in unequal {
                self.note_difference(broker, other, offset..offset + 1);
            }
            self.outcomes.insert((offset, broker), is_aborted);
        }
    }

    pub fn note_difference(&mut self, one: i32, other: i32, offsets: Range<i64>) {
        let known = self.differences.entry((one.min(other), one.max(other))).or_insert(offsets.clone());
        *known = known.start.min(offsets.start)..known.end.max(offsets.end);
    }

    /// Drops what all replicas have reported.
    pub fn forget_below(&mut self, offset: i64) {
        for waiting in self.waiting.values_mut() {
            waiting.drain(..waiting.partition_point(|span| span.end() <= offset));
        }
        self.outcomes = self.outcomes.split_off(&(offset, i32::MIN));
    }

    pub fn waiting_count(&self, broker: i32) -> usize {
        self.waiting.get(&broker).map_or(0, VecDeque::len)
    }

    /// Compaction explains that `other` lacks a batch, but not that it has the same one at another offset instead. A batch's
    /// checksum does not cover its base offset, so between two gaps nothing else shows that this is damaged.
    fn note_unmatched(&mut self, owner: i32, other: i32, batch: Span) {
        self.last_unmatched.insert((owner, other), batch);
        if let Some(twin) = self.last_unmatched.get(&(other, owner)).copied().filter(|twin| twin.2 == batch.2) {
            self.note_difference(owner, other, batch.start().min(twin.start())..batch.end().max(twin.end()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BATCHES: [Span; 3] =
        [Span(0, 5, Some((1, 70)), false), Span(5, 8, Some((1, 71)), false), Span(8, 9, Some((2, 72)), false)];

    fn difference(may_be_compacted: bool, spans: &[Span]) -> Option<Range<i64>> {
        let mut comparison = Comparison { may_be_compacted, ..Comparison::default() };
        comparison.add(2, BATCHES.to_vec());
        for span in spans {
            comparison.add(1, vec![*span]);
            comparison.forget_below(span.end());
        }
        comparison.differences.remove(&(1, 2))
    }

    #[test]
    fn offsets_that_only_one_replica_reports_are_no_difference() {
        assert_eq!(difference(false, &[BATCHES[1], Span(9, 12, Some((2, 73)), false)]), None);
    }

    #[test]
    fn a_missing_batch_is_a_difference_unless_compaction_explains_it() {
        let spans = [Span(0, 8, None, false), BATCHES[2]];
        assert_eq!(difference(false, &spans), Some(0..8));
        assert_eq!(difference(true, &spans), None);
    }

    #[test]
    fn the_same_batch_at_another_offset_within_a_gap_is_a_difference() {
        let log = |at: i64, crc| {
            vec![Span(0, at, None, false), Span(at, at + 1, Some((1, crc)), false), Span(at + 1, 9, None, false)]
        };
        for (crc, expected) in [(70, Some(4..6)), (71, None)] {
            let mut comparison = Comparison { may_be_compacted: true, ..Comparison::default() };
            comparison.add(1, log(4, 70));
            comparison.add(2, log(5, crc));
            assert_eq!(comparison.differences.remove(&(1, 2)), expected);
        }
    }

    #[test]
    fn a_batch_that_only_one_replica_lists_as_aborted_is_a_difference() {
        let mut comparison = Comparison::default();
        comparison.add_transaction_outcomes(1, &[(0, false), (5, true), (8, true)]);
        comparison.add_transaction_outcomes(2, &[(0, false)]);
        comparison.forget_below(5);
        comparison.add_transaction_outcomes(2, &[(5, false), (9, false)]);
        assert_eq!(comparison.differences, BTreeMap::from([((1, 2), 5..6)]));
    }

    #[test]
    fn a_rewritten_batch_may_have_another_checksum_but_no_other_bounds() {
        assert_eq!(difference(true, &[Span(5, 8, Some((1, 99)), true)]), None);
        assert_eq!(difference(true, &[Span(6, 9, Some((1, 99)), true)]), Some(6..9));
    }

    #[test]
    fn another_checksum_epoch_or_offset_is_always_a_difference() {
        for span in
            [Span(5, 8, Some((1, 99)), false), Span(5, 8, Some((2, 71)), false), Span(6, 8, Some((1, 71)), false)]
        {
            assert_eq!(difference(true, &[BATCHES[0], span, BATCHES[2]]), Some(span.start()..8));
        }
    }
}
