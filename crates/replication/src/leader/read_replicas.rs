//! The leader's part in reading from followers (KIP-392): which follower may serve a consumer, and which high watermark
//! each follower has been sent. It knows nothing of racks.
use env::Instant;
use record::{BrokerId, Offset};

use super::Leader;

impl Leader {
    /// Chooses the most caught-up follower among the `eligible` ones that are in the ISR, hold the offset `from`, and
    /// have fetched since `fetched_since` (`ReplicaManager.findPreferredReadReplica`).
    pub(crate) fn read_replica(
        &self,
        from: Offset,
        fetched_since: impl Fn(Instant) -> bool,
        eligible: impl Fn(BrokerId) -> bool,
    ) -> Option<BrokerId> {
        let candidates = self.followers.iter().filter(|follower| {
            self.isr.contains(&follower.id)
                && follower.safe_end.is_some_and(|end| (follower.log_start..=end).contains(&from))
                // A follower serves consumers only after its first Fetch response in this leader epoch.
                && follower.high_watermark_sent.is_some()
                && fetched_since(follower.last_fetched_at())
                && eligible(follower.id)
        });
        candidates.max_by_key(|follower| (follower.safe_end, follower.last_caught_up_at())).map(|follower| follower.id)
    }

    /// The high watermark in the last Fetch response to this follower, or `None` before the first in this leader epoch.
    pub(crate) fn high_watermark_sent(&self, id: BrokerId) -> Option<Offset> {
        self.followers.iter().find(|follower| follower.id == id)?.high_watermark_sent
    }

    pub(crate) fn note_high_watermark_sent(&mut self, id: BrokerId, high_watermark: Offset) {
        if let Some(follower) = self.followers.iter_mut().find(|follower| follower.id == id) {
            follower.high_watermark_sent = Some(high_watermark);
        }
    }
}
