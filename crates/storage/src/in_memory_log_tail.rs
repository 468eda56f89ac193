//! A log's in-memory tail: the newest batches, from where its segment files end to the log end offset. Batches are
//! copied in once, into shared slabs, and are freed when they have been written to their segment.
use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use record::Offset;

use crate::journal::record::SegmentPosition;
use crate::memory_budget::MemoryBudget;

const SLAB_BYTES_MAX: usize = 16 << 10;
/// How many batches a lookup tries from the end before it searches.
const NEWEST_BATCHES: usize = 6;

#[derive(Default)]
pub(crate) struct Tail {
    batches: VecDeque<TailBatch>,
    slab: BytesMut,
    /// For each slab (a buffer of batches): the bytes charged to the memory budget, and the end offset of its last
    /// batch.
    slabs: VecDeque<(usize, Offset)>,
    size_bytes: usize,
}

#[derive(Clone)]
pub(crate) struct TailBatch {
    pub base: Offset,
    pub next: Offset,
    pub place: SegmentPosition,
    pub bytes: Bytes,
    /// Whether the batch bypassed the journal and is already in its segment file, even if earlier batches are not.
    pub in_file: bool,
}

impl Tail {
    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    pub fn batches(&self) -> impl ExactSizeIterator<Item = &TailBatch> + DoubleEndedIterator {
        self.batches.iter()
    }

    /// Appends a copy of a batch, which is given as two slices to be concatenated.
    pub fn push(
        &mut self,
        base: Offset,
        next: Offset,
        place: SegmentPosition,
        parts: [&[u8]; 2],
        budget: &MemoryBudget,
    ) {
        let size = parts[0].len() + parts[1].len();
        if self.slab.capacity() - self.slab.len() < size {
            // Slabs grow with the tail, so that many logs with one small batch each take little memory.
            let slab_bytes = self.size_bytes.min(SLAB_BYTES_MAX);
            // A large batch gets a slab of its own.
            let capacity = if size > slab_bytes / 2 { size } else { slab_bytes };
            budget.charge(capacity);
            self.slab = BytesMut::with_capacity(capacity);
            self.slabs.push_back((capacity, next));
        }
        for part in parts {
            self.slab.extend_from_slice(part);
        }
        let bytes = self.slab.split().freeze();
        self.slabs.back_mut().expect("a slab was just written").1 = next;
        self.size_bytes += size;
        self.batches.push_back(TailBatch { base, next, place, bytes, in_file: false });
    }

    /// The index of the first batch that ends above `offset`.
    #[inline]
    fn index_of(&self, offset: Offset) -> usize {
        // Commits, followers and most consumers ask for the newest batches. A binary search would miss the CPU's cache
        // at each of its steps.
        let is_below = |batch: &TailBatch| batch.next <= offset;
        match self.batches.iter().rev().take(NEWEST_BATCHES).position(is_below) {
            Some(newer) => self.batches.len() - newer,
            None => self.batches.partition_point(is_below),
        }
    }

    /// The batches from the one that contains `from` on.
    #[inline]
    pub fn from(&self, from: Offset) -> impl Iterator<Item = &TailBatch> {
        self.batches.range(self.index_of(from)..)
    }

    /// Frees the batches below `offset`, which have been written to their segment.
    pub fn forget_below(&mut self, offset: Offset, budget: &MemoryBudget) {
        while self.batches.front().is_some_and(|batch| batch.next <= offset) {
            let batch = self.batches.pop_front().expect("checked above");
            self.size_bytes -= batch.bytes.len();
        }
        self.release_slabs(offset, budget);
        self.free_if_empty();
    }

    /// Drops all batches that end above `offset`.
    pub fn truncate(&mut self, offset: Offset, budget: &MemoryBudget) {
        while self.batches.back().is_some_and(|batch| batch.next > offset) {
            let batch = self.batches.pop_back().expect("checked above");
            self.size_bytes -= batch.bytes.len();
        }
        let mut released = 0;
        let end = self.batches.back().map(|batch| batch.next);
        // Frees the slabs after the one that holds the last remaining batch.
        while self.slabs.len() > 1 || end.is_none() {
            let Some(&(capacity, _)) = self.slabs.back() else { break };
            let starts = self.slabs.len().checked_sub(2).map(|index| self.slabs[index].1);
            if end.is_some_and(|end| starts.is_none_or(|starts| end > starts)) {
                break;
            }
            self.slabs.pop_back();
            released += capacity;
        }
        if let (Some(last), Some(end)) = (self.slabs.back_mut(), end) {
            last.1 = end;
        }
        self.slab = BytesMut::new();
        budget.release(released);
        self.free_if_empty();
    }

    /// Frees the queues and the partly used slab of an empty tail, so that an idle log holds no memory.
    fn free_if_empty(&mut self) {
        if self.batches.is_empty() {
            assert!(self.size_bytes == 0 && self.slabs.is_empty(), "an empty tail has released its memory budget");
            *self = Self::default();
        }
    }

    pub fn mark_in_file(&mut self, from: Offset, to: Offset) {
        let range = self.index_of(from)..self.batches.partition_point(|batch| batch.next <= to);
        self.batches.range_mut(range).for_each(|batch| batch.in_file = true);
    }

    fn release_slabs(&mut self, offset: Offset, budget: &MemoryBudget) {
        let mut released = 0;
        while self.slabs.front().is_some_and(|(_, last)| *last <= offset) {
            released += self.slabs.pop_front().expect("checked above").0;
        }
        budget.release(released);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_offset_is_found_in_tails_of_any_length() {
        let (mut tail, budget) = (Tail::default(), MemoryBudget::new(1 << 20));
        let place = SegmentPosition { segment: Offset::ZERO, position: 0 };
        for count in 0..3 * NEWEST_BATCHES as i64 {
            for offset in 0..2 * count + 2 {
                let base = tail.from(Offset(offset)).next().map(|batch| batch.base.0);
                assert_eq!(base, (offset < 2 * count).then_some(offset / 2 * 2), "{offset} in {count} batches");
            }
            tail.push(Offset(2 * count), Offset(2 * count + 2), place, [&[0; 61], &[]], &budget);
        }
    }

    #[test]
    fn memory_grows_with_the_batches_and_is_freed_with_the_last() {
        let (mut tail, budget) = (Tail::default(), MemoryBudget::new(1 << 20));
        let place = SegmentPosition { segment: Offset::ZERO, position: 0 };
        for offset in 0..1000 {
            tail.push(Offset(offset), Offset(offset + 1), place, [&[0; 61], &[0; 39]], &budget);
            assert!(budget.used() <= 2 * tail.size_bytes(), "{} for {}", budget.used(), tail.size_bytes());
        }
        assert!(tail.slabs.len() < 20, "small batches share slabs");
        tail.forget_below(Offset(1000), &budget);
        assert_eq!((budget.used(), tail.batches.capacity(), tail.slabs.capacity(), tail.slab.capacity()), (0, 0, 0, 0));
    }
}
