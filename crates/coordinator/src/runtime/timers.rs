//! Timers by key. Setting a key again moves its deadline. Operations take logarithmic time. The caller polls for due
//! timers; nothing here reads a clock.

use std::collections::{BTreeMap, BTreeSet};

use env::Instant;

#[derive(Clone, Debug)]
pub struct Timers<K> {
    // The same entries as in `set`, sorted by deadline.
    due: BTreeSet<(Instant, K)>,
    set: BTreeMap<K, Instant>,
}

impl<K: Clone + Ord> Timers<K> {
    pub fn set(&mut self, key: K, at: Instant) {
        if let Some(before) = self.set.insert(key.clone(), at) {
            self.due.remove(&(before, key.clone()));
        }
        self.due.insert((at, key));
    }

    /// Sets a deadline unless the key has one already.
    pub fn set_if_absent(&mut self, key: K, at: Instant) {
        if !self.set.contains_key(&key) {
            self.set(key, at);
        }
    }

    pub fn cancel(&mut self, key: &K) {
        if let Some((key, at)) = self.set.remove_entry(key) {
            self.due.remove(&(at, key));
        }
    }

    pub fn is_set(&self, key: &K) -> bool {
        self.set.contains_key(key)
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.due.first().map(|(at, _)| *at)
    }

    /// Removes and returns the key with the earliest deadline, if that is due. A tie goes to the smallest key.
    pub fn pop_due(&mut self, now: Instant) -> Option<K> {
        if self.next_deadline()? > now {
            return None;
        }
        let (_, key) = self.due.pop_first()?;
        self.set.remove(&key);
        Some(key)
    }

    pub fn len(&self) -> usize {
        self.set.len()
    }

    pub fn is_empty(&self) -> bool {
        self.set.is_empty()
    }
}

impl<K> Default for Timers<K> {
    fn default() -> Self {
        Timers { due: BTreeSet::new(), set: BTreeMap::new() }
    }
}
