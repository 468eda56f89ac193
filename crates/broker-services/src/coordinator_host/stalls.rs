//! Finds the shards of a coordinator that have work and make no progress, and describes them for the log and for health.
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::Instant;

use super::shard::Wait;
use super::state_machine::Coordinator;

/// A shorter wait is no stall: an election or the removal of a follower from the ISR may take this long.
pub const STALL_MIN: Duration = Duration::from_secs(30);

/// The waiting shards, by partition index.
#[derive(Default)]
pub(super) struct Stalls(BTreeMap<i32, Waiting>);

struct Waiting {
    wait: Wait,
    since: Instant,
    is_stalled: bool,
}

impl Stalls {
    /// Takes what each shard waits for now. Returns the shards that have made no progress since the last call.
    pub fn update<C: Coordinator>(&mut self, waits: BTreeMap<i32, Wait>, now: Instant) -> BTreeSet<i32> {
        let was_stalled = !self.stalled().is_empty();
        self.0.retain(|index, waiting| waits.get(index).is_some_and(|wait| !wait.is_beyond(waiting.wait)));
        let unchanged = self.0.keys().copied().collect();
        let mut newly_stalled = Vec::new();
        for (index, wait) in waits {
            let waiting = self.0.entry(index).or_insert(Waiting { wait, since: now, is_stalled: false });
            if !waiting.is_stalled && now.since(waiting.since) >= STALL_MIN {
                waiting.is_stalled = true;
                newly_stalled.push((index, waiting.wait));
            }
        }
        if let Some(notice) = notice::<C>(&newly_stalled) {
            tracing::warn!("{notice}");
        } else if was_stalled && self.stalled().is_empty() {
            tracing::info!("no coordinator of {} on this broker is stalled any more", C::SERVES);
        }
        unchanged
    }

    pub fn stalled(&self) -> Vec<(i32, Wait)> {
        self.0.iter().filter(|(_, waiting)| waiting.is_stalled).map(|(index, waiting)| (*index, waiting.wait)).collect()
    }
}

impl Wait {
    /// Whether the shard has made progress since it waited for `earlier`. A failed load that starts again has not.
    fn is_beyond(self, earlier: Wait) -> bool {
        match (self, earlier) {
            (Wait::Load { at }, Wait::Load { at: before }) => at > before,
            _ => self != earlier,
        }
    }
}

pub(super) fn notice<C: Coordinator>(stalled: &[(i32, Wait)]) -> Option<String> {
    let ((index, wait), others) = stalled.split_first()?;
    let cause = match wait {
        Wait::Commit { high_watermark } => format!(
            "its records from offset {high_watermark} on are not committed; `ottla topic describe {}` shows the ISR",
            C::TOPIC
        ),
        Wait::Load { at } => format!(
            "its load cannot read on from offset {at}; check the disk and the broker's log. If records are damaged, it \
             loads once they are repaired or given up"
        ),
    };
    let others = if others.is_empty() { String::new() } else { format!(" (as are {} more)", others.len()) };
    let (serves, topic, seconds) = (C::SERVES, C::TOPIC, STALL_MIN.as_secs());
    Some(format!("the coordinator of {serves} in {topic}-{index} is stalled for over {seconds} s{others}: {cause}"))
}
