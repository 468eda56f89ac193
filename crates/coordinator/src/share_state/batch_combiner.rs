//! Merges stored state batches with new ones, like Kafka's `PersisterStateBatchCombiner`.
use std::collections::BinaryHeap;

use record::Offset;

/// A range of adjacent records with the same delivery state and count.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct StateBatch {
    pub first_offset: Offset,
    /// The last offset of the range, inclusive.
    pub last_offset: Offset,
    /// Kafka's `RecordState`: 0 available, 2 acknowledged, 3 archiving, 4 archived.
    pub delivery_state: i8,
    pub delivery_count: i16,
}

/// Merges batches into a sorted list without overlaps. Where they overlap, the higher delivery count wins, then the
/// higher state. Records below `start` are dropped.
pub(super) fn merge(known: &[StateBatch], news: &[StateBatch], start: Offset) -> Vec<StateBatch> {
    let mut left: Vec<StateBatch> = known.iter().chain(news).filter_map(|batch| trim(batch, start)).collect();
    left.sort_by_key(|batch| batch.first_offset);
    let mut left = left.into_iter().peekable();
    let mut merged: Vec<StateBatch> = Vec::new();
    // A max-heap of the batches that cover `at`, with the winner on top. Batches that have ended are removed lazily.
    let mut open: BinaryHeap<(i16, i8, Offset)> = BinaryHeap::new();
    let mut at = Offset::ZERO;
    loop {
        while open.peek().is_some_and(|(.., last)| *last < at) {
            open.pop();
        }
        if open.is_empty() {
            let Some(next) = left.peek() else { return merged };
            at = next.first_offset;
        }
        while let Some(next) = left.next_if(|next| next.first_offset <= at) {
            open.push((next.delivery_count, next.delivery_state, next.last_offset));
        }
        let Some(&(delivery_count, delivery_state, last)) = open.peek() else { continue };
        let last_offset = left.peek().map_or(last, |next| last.min(Offset(next.first_offset.0 - 1)));
        append(&mut merged, StateBatch { first_offset: at, last_offset, delivery_state, delivery_count });
        at = last_offset.next();
    }
}

/// Returns the part of a batch that is not below the start offset.
fn trim(batch: &StateBatch, start: Offset) -> Option<StateBatch> {
    let first_offset = if start.is_none() { batch.first_offset } else { batch.first_offset.max(start) };
    let last_offset = batch.last_offset.min(Offset(i64::MAX - 1)); // Avoids overflow in `next()`.
    (first_offset <= last_offset).then_some(StateBatch { first_offset, last_offset, ..*batch })
}

fn append(merged: &mut Vec<StateBatch>, batch: StateBatch) {
    match merged.last_mut() {
        Some(last)
            if last.last_offset.next() == batch.first_offset
                && (last.delivery_state, last.delivery_count) == (batch.delivery_state, batch.delivery_count) =>
        {
            last.last_offset = batch.last_offset;
        }
        _ => merged.push(batch),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch((first, last, state, count): (i64, i64, i8, i16)) -> StateBatch {
        let (first_offset, last_offset) = (Offset(first), Offset(last));
        StateBatch { first_offset, last_offset, delivery_state: state, delivery_count: count }
    }

    fn merged(known: &[(i64, i64, i8, i16)], news: &[(i64, i64, i8, i16)], start: i64) -> Vec<(i64, i64, i8, i16)> {
        let batches = |from: &[(i64, i64, i8, i16)]| from.iter().copied().map(batch).collect::<Vec<_>>();
        let merged = merge(&batches(known), &batches(news), Offset(start)).into_iter();
        let parts =
            |batch: StateBatch| (batch.first_offset.0, batch.last_offset.0, batch.delivery_state, batch.delivery_count);
        merged.map(parts).collect()
    }

    #[test]
    fn the_more_often_delivered_and_then_the_further_state_counts() {
        assert_eq!(merged(&[(0, 9, 0, 1)], &[(3, 5, 2, 1)], 0), [(0, 2, 0, 1), (3, 5, 2, 1), (6, 9, 0, 1)]);
        assert_eq!(merged(&[(0, 9, 2, 1)], &[(3, 5, 0, 2)], 0), [(0, 2, 2, 1), (3, 5, 0, 2), (6, 9, 2, 1)]);
        assert_eq!(merged(&[(0, 9, 4, 3)], &[(3, 5, 0, 2)], 0), [(0, 9, 4, 3)], "what came late changes nothing");
    }

    #[test]
    fn neighbours_in_the_same_state_are_one_and_holes_stay() {
        assert_eq!(merged(&[(0, 4, 2, 1)], &[(5, 9, 2, 1), (11, 12, 2, 1)], 0), [(0, 9, 2, 1), (11, 12, 2, 1)]);
    }

    #[test]
    fn what_is_below_the_start_is_forgotten() {
        assert_eq!(merged(&[(0, 4, 2, 1), (5, 9, 0, 1)], &[], 7), [(7, 9, 0, 1)]);
        assert_eq!(merged(&[(0, 4, 2, 1)], &[], -1), [(0, 4, 2, 1)], "no start is known yet");
    }

    #[test]
    fn no_range_ends_the_merging_too_early_or_never() {
        assert_eq!(merged(&[(5, 2, 2, 1)], &[(0, 1, 0, 1)], 0), [(0, 1, 0, 1)], "a range of nothing");
        let endless = merged(&[(0, i64::MAX, 0, 1)], &[(3, i64::MAX, 2, 1), (i64::MAX, i64::MAX, 4, 1)], 0);
        assert_eq!(endless, [(0, 2, 0, 1), (3, i64::MAX - 1, 2, 1)]);
    }

    /// Compares the merged batches with a naive evaluation of the rule for each offset.
    #[test]
    fn each_offset_has_the_state_that_counts_most() {
        let mut seed = 1u64;
        let mut random = |below: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (seed >> 33) % below
        };
        for _ in 0..2000 {
            let mut some = || -> Vec<StateBatch> {
                let one = |first: i64, length: i64, state: i8, count: i16| batch((first, first + length, state, count));
                (0..random(6))
                    .map(|_| one(random(20) as i64, random(8) as i64, random(5) as i8, random(3) as i16))
                    .collect()
            };
            let (known, news) = (some(), some());
            let start = random(12) as i64 - 1;
            let merged = merge(&known, &news, Offset(start));
            assert!(merged.is_sorted_by(|one, next| one.last_offset < next.first_offset), "{merged:?}");
            for offset in (0..40).map(Offset) {
                let covers = |batch: &&StateBatch| batch.first_offset <= offset && offset <= batch.last_offset;
                let state = |batch: &StateBatch| (batch.delivery_count, batch.delivery_state);
                let expected = known.iter().chain(&news).filter(covers).map(state).max();
                let expected = expected.filter(|_| offset.0 >= start);
                assert_eq!(
                    merged.iter().find(covers).map(state),
                    expected,
                    "{offset}: {known:?} {news:?} from {start}"
                );
            }
        }
    }
}
