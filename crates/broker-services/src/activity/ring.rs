//! The values of one series in one range. Only steps that have a value take memory.
use std::collections::VecDeque;

use private_api::history::Range;

#[derive(Default)]
pub(super) struct Ring<T> {
    /// Each value with the number of its step, which is the timeline's time divided by the step. They are ascending.
    values: VecDeque<(u64, T)>,
    /// The bound on memory has dropped the values before this step.
    pub complete_from: u64,
}

/// The oldest step of a range that ends at `now_ms`. It is one early, since the newest step is not sampled yet.
pub(super) fn first_step(range: Range, now_ms: u64) -> u64 {
    now_ms / range.step_ms() - range.steps() as u64
}

impl<T: Default> Ring<T> {
    /// Returns the value of the step at `at_ms`, which must not be before that of an earlier call.
    pub fn value_at(&mut self, range: Range, at_ms: u64, len_max: usize) -> &mut T {
        let step = at_ms / range.step_ms();
        if self.values.back().is_none_or(|(last, _)| *last < step) {
            self.expire(range, at_ms);
            self.truncate(len_max - 1);
            let (len, len_max) = (self.values.len(), len_max.min(range.steps() + 1));
            if len == self.values.capacity() {
                self.values.reserve_exact((len / 2).clamp(1, len_max - len));
            }
            self.values.push_back((step, T::default()));
        }
        &mut self.values.back_mut().expect("the step has a value now").1
    }

    /// The steps of the range that have a value.
    pub fn steps(&self, range: Range, now_ms: u64) -> impl Iterator<Item = &(u64, T)> {
        self.values.iter().skip_while(move |(step, _)| *step < first_step(range, now_ms))
    }

    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.values.iter().map(|(_, value)| value)
    }

    pub fn find(&self, step: u64) -> Option<&T> {
        let index = self.values.binary_search_by_key(&step, |(step, _)| *step).ok()?;
        Some(&self.values[index].1)
    }

    /// Drops the expired values, and the oldest ones beyond `len_max`, and frees their memory.
    pub fn shrink(&mut self, range: Range, now_ms: u64, len_max: usize) {
        self.expire(range, now_ms);
        self.truncate(len_max);
        self.values.shrink_to_fit();
    }

    pub fn capacity(&self) -> usize {
        self.values.capacity()
    }

    fn expire(&mut self, range: Range, now_ms: u64) {
        while self.values.pop_front_if(|(step, _)| *step < first_step(range, now_ms)).is_some() {}
    }

    fn truncate(&mut self, len_max: usize) {
        while self.values.len() > len_max
            && let Some((step, _)) = self.values.pop_front()
        {
            self.complete_from = step + 1;
        }
    }
}
