//! Keeps the budget where state cannot be refused: on followers, for markers, and in recovery. Producers that seem to
//! be idle go first. Only then do the partitions with the most producers lose those that wrote longest ago.
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use super::{FEW, IDLE_MIN, Level};
use crate::log::Log;
use crate::log_dir_shared_state::LogDirContext;
use crate::producer_state::{OldWrites, PRODUCER_BYTES, PRODUCERS_MAX, ProducerState};

impl LogDirContext {
    /// Forgets producers if the budget is exceeded. The caller must hold no log's lock.
    #[inline]
    pub fn keep_producer_budget(&self) {
        let memory = &self.producer_memory;
        if memory.used_bytes() > memory.shed_above_bytes.load(Ordering::Relaxed) {
            self.shed_producers();
        }
    }

    #[cold]
    fn shed_producers(&self) {
        let memory = &self.producer_memory;
        let Some(registry) = memory.registry.get().and_then(Weak::upgrade) else { return };
        let is_running = memory.shed_above_bytes.swap(usize::MAX, Ordering::Relaxed) == usize::MAX;
        if is_running {
            return;
        }

        let logs = registry.after(None, usize::MAX);
        let expiry_ms = self.env.clock.expiry_ms();
        for log in &logs {
            let mut state = log.state();
            let old = OldWrites::new(state.producer_charge.history_end, expiry_ms, IDLE_MIN);
            state.producers.keep_newest(FEW, &|entry| entry.batches().is_empty() || old.include_last_of(entry));
        }
        if memory.has_reached(Level::Shed) {
            self.shed_followers(logs);
        }

        memory.shed_above_bytes.store(next_shedding_bytes(memory.used_bytes(), memory.bytes_max()), Ordering::Relaxed);
    }

    fn shed_followers(&self, mut logs: Vec<Arc<Log>>) {
        logs.retain(|log| !log.state().producer_charge.is_leader);
        let counts = logs.iter().map(|log| log.state().producers.len()).collect();
        let kept = kept_per_log(counts, self.producer_memory.used_bytes(), self.producer_memory.bytes_max());
        for log in &logs {
            log.state().producers.keep_newest(kept, &|_| true);
        }
    }
}

/// Counts the producer states that one step of recovery builds, before they belong to logs.
pub(crate) struct RecoveryBudget {
    bytes_max: usize,
    used_bytes: usize,
    shed_above_bytes: usize,
}

impl RecoveryBudget {
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max, used_bytes: 0, shed_above_bytes: bytes_max }
    }

    /// Notes that one of `states` has grown, and sheds producers from them if the budget is exceeded.
    pub fn grow<'a>(&mut self, added_bytes: usize, states: impl Iterator<Item = &'a mut ProducerState>) {
        self.used_bytes += added_bytes;
        if self.used_bytes <= self.shed_above_bytes {
            return;
        }

        let mut states: Vec<&mut ProducerState> = states.collect();
        let used_bytes = states.iter().map(|state| state.size_bytes()).sum();
        let kept = kept_per_log(states.iter().map(|state| state.len()).collect(), used_bytes, self.bytes_max);
        let forgotten: usize = states.iter_mut().map(|state| state.keep_newest(kept, &|_| true)).sum();
        if forgotten > 0 {
            tracing::warn!(
                forgotten,
                kept_per_partition = kept,
                "the stored producers exceed ottla.client.state.bytes, so those that wrote longest ago are forgotten"
            );
        }

        self.used_bytes = states.iter().map(|state| state.size_bytes()).sum();
        self.shed_above_bytes = next_shedding_bytes(self.used_bytes, self.bytes_max);
    }
}

/// Shedding visits every log, so the state must grow by a sixteenth of the budget before the next one.
fn next_shedding_bytes(used_bytes: usize, bytes_max: usize) -> usize {
    bytes_max.max(used_bytes + bytes_max / 16)
}

/// Returns how many producers each of the logs with these `counts` may keep, so that the use falls to [`Level::Shed`].
/// Together they keep a quarter of the budget, whatever else takes the rest.
fn kept_per_log(mut counts: Vec<usize>, used_bytes: usize, bytes_max: usize) -> usize {
    let other_bytes = used_bytes.saturating_sub(counts.iter().sum::<usize>() * PRODUCER_BYTES);
    let mut left = Level::Shed.of(bytes_max).saturating_sub(other_bytes).max(bytes_max / 4) / PRODUCER_BYTES;

    counts.sort_unstable();
    for (index, count) in counts.iter().enumerate() {
        let share = left / (counts.len() - index);
        if *count > share {
            return share.max(1);
        }
        left -= count;
    }
    PRODUCERS_MAX
}
