//! A map of quota usage per user, client id or IP address, with a bound on its number of entries.
use std::hash::Hash;

use rustc_hash::FxHashMap;

/// The maximum number of keys that are tracked individually. All further keys share a single quota.
pub const COUNTED_MAX: usize = 65_536;

/// A map with fewer entries keeps its idle ones.
const SWEPT_MIN: usize = 256;

/// Returns the entry of `key`, or the shared entry `others` if the map is full even after removing idle entries.
pub fn entry<K: Eq + Hash, T>(
    counted: &mut FxHashMap<K, T>,
    mut key: K,
    others: K,
    mut is_forgotten: impl FnMut(&mut T) -> bool,
    make: impl FnOnce() -> T,
) -> &mut T {
    // Idle entries are removed before the map grows, so that its size follows the clients that are active.
    if counted.len() >= counted.capacity().clamp(SWEPT_MIN, COUNTED_MAX) && !counted.contains_key(&key) {
        counted.retain(|_, used| !is_forgotten(used));
        if counted.len() >= COUNTED_MAX {
            key = others;
        }
        // The next sweep comes only after as many new keys, which pay for it.
        counted.reserve(counted.len().min(COUNTED_MAX.saturating_sub(counted.len())));
    }
    counted.entry(key).or_insert_with(make)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_entries_do_not_make_the_map_grow() {
        let mut counted: FxHashMap<usize, usize> = FxHashMap::default();
        for now in 1..COUNTED_MAX {
            entry(&mut counted, now, 0, |used_at| *used_at + 100 < now, || now);
        }
        assert!((100..1000).contains(&counted.len()), "{} entries", counted.len());
    }

    #[test]
    fn keys_beyond_the_bound_share_one_entry() {
        let mut counted: FxHashMap<usize, u32> = FxHashMap::default();
        for number in 1..=COUNTED_MAX + 10 {
            *entry(&mut counted, number, 0, |_| false, || 0) += 1;
        }
        assert_eq!((counted.len(), counted[&0]), (COUNTED_MAX + 1, 10));
        *entry(&mut counted, COUNTED_MAX + 11, 0, |_| true, || 0) += 1;
        assert_eq!(counted.len(), 1);
    }
}
