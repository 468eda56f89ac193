//! Ways to collect and to sort that are cheap to compile, for code whose speed does not matter.
//!
//! The standard library compiles a whole sort, 5 to 10 KB of code, for each closure that is passed to a `sort` method,
//! and for each iterator that is collected into a `BTreeMap`. Hundreds of these copies slow down the release build.
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// Replaces `collect` for B-trees. It inserts the items one by one, where `collect` would sort them first.
pub trait Collect: Iterator + Sized {
    /// Among equal keys, the last value wins.
    fn collect_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: Iterator<Item = (K, V)>,
    {
        let mut map = BTreeMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }

    fn collect_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut set = BTreeSet::new();
        for item in self {
            set.insert(item);
        }
        set
    }
}

impl<I: Iterator> Collect for I {}

/// Replaces the `sort` methods of slices with one stable sort that all types share. It allocates an index per item.
pub trait ColdSort<T> {
    fn cold_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    fn cold_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.cold_sort_by(|left, right| key(left).cmp(&key(right)));
    }

    fn cold_sort(&mut self)
    where
        T: Ord,
    {
        self.cold_sort_by(T::cmp);
    }
}

impl<T> ColdSort<T> for [T] {
    fn cold_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let sources = sorted_indexes(self.len(), &mut |left, right| compare(&self[left], &self[right]));
        permute(sources, &mut |left, right| self.swap(left, right));
    }
}

/// Returns the indexes below `count` in the order of `compare`. Equal ones stay in ascending order.
#[inline(never)]
pub fn sorted_indexes(count: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indexes: Vec<usize> = (0..count).collect();
    indexes.sort_by(|left, right| compare(*left, *right));
    indexes
}

/// Moves the item at `sources[index]` to `index`, for every index, by following each cycle of the permutation.
#[inline(never)]
fn permute(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut index = start;
        loop {
            let source = std::mem::replace(&mut sources[index], index);
            if source == start {
                break;
            }
            swap(index, source);
            index = source;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collecting_orders_the_keys_and_keeps_the_last_value_of_each() {
        let pairs = [(2, 'a'), (1, 'b'), (2, 'c')];
        assert_eq!(Vec::from_iter(pairs.into_iter().collect_map()), [(1, 'b'), (2, 'c')]);
        assert_eq!(Vec::from_iter(pairs.iter().map(|pair| pair.0).collect_set()), [1, 2]);
    }

    #[test]
    fn every_short_list_is_sorted_as_by_the_stable_sort_of_the_standard_library() {
        for length in 0..=5 {
            for digits in 0..5_u32.pow(length) {
                let list: Vec<(u32, u32)> = (0..length).map(|at| (digits / 5_u32.pow(at) % 5, length - at)).collect();
                let (mut sorted, mut expected) = (list.clone(), list);
                sorted.cold_sort_by_key(|item| item.0);
                expected.sort_by_key(|item| item.0);
                assert_eq!(sorted, expected);
                sorted.cold_sort();
                expected.sort();
                assert_eq!(sorted, expected);
            }
        }
    }
}
