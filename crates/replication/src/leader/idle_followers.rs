//! Followers whose fetch session leaves this partition out because it has no news. Each Fetch of that session stands for
//! one at the log end offset, so the follower shares the session's timestamp, and no Fetch has to visit the partition.
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use env::Instant;
use planted_bugs::planted;
use record::{BrokerId, Offset};

use super::{Follower, Leader};

/// The time of a fetch session's last Fetch. Before the session advances it, the session must leave every partition
/// that has had news or was forgotten. Otherwise the follower would count as caught up there although it is not.
#[derive(Debug, Default)]
pub struct LastFetch(AtomicU64);

impl LastFetch {
    pub fn advance(&self, to: Instant) {
        self.0.fetch_max(to.0, Ordering::Relaxed);
    }

    fn at(&self) -> Instant {
        Instant(self.0.load(Ordering::Relaxed))
    }
}

impl Follower {
    pub(super) fn last_fetched_at(&self) -> Instant {
        self.session_fetched_at().map_or(self.fetched_at, |at| at.max(self.fetched_at))
    }

    pub(super) fn last_caught_up_at(&self) -> Option<Instant> {
        self.caught_up_at.max(self.session_fetched_at())
    }

    /// Keeps the time of the session's last Fetch, and stops counting later ones.
    pub(super) fn leave_session(&mut self) {
        if let Some(at) = self.session.take().map(|session| session.at()) {
            (self.fetched_at, self.caught_up_at) = (self.fetched_at.max(at), self.caught_up_at.max(Some(at)));
        }
    }

    fn session_fetched_at(&self) -> Option<Instant> {
        planted!(TrustSilentSession if self.session.is_some() => return Some(Instant::NEVER));
        self.session.as_ref().map(|session| session.at())
    }

    fn shares(&self, session: &Arc<LastFetch>) -> bool {
        self.session.as_ref().is_some_and(|own| Arc::ptr_eq(own, session))
    }
}

impl Leader {
    /// Lets the session's later Fetches count for the follower, and returns whether they do. That requires that this
    /// leader has noted the session's last Fetch, and that noting the same Fetch again would change nothing but times.
    pub(crate) fn join_session(&mut self, id: BrokerId, from: Offset, session: &Arc<LastFetch>) -> bool {
        let Some(follower) = self.followers.iter_mut().find(|follower| follower.id == id) else { return false };
        let is_noted =
            follower.safe_end == Some(from) && (follower.shares(session) || follower.fetched_at == session.at());
        // A Fetch above the high watermark starts the stall checks of the other followers.
        let is_complete = from >= follower.log_end_then && from == self.high_watermark;
        let joins = is_noted && is_complete && self.isr.contains(&id) && !follower.is_stalled();
        if joins {
            follower.session = Some(session.clone());
        }
        joins
    }

    pub(crate) fn leave_session(&mut self, session: &Arc<LastFetch>) {
        self.followers.iter_mut().filter(|follower| follower.shares(session)).for_each(Follower::leave_session);
    }

    pub(crate) fn is_idle_in_session(&self, id: BrokerId) -> bool {
        self.followers.iter().any(|follower| follower.id == id && follower.session.is_some())
    }

    /// Whether this leader must be told the time, because that alone may change the ISR or the high watermark.
    pub(crate) fn needs_lag_checks(&self) -> bool {
        let may_lag = |follower: &Follower| match self.isr.contains(&follower.id) {
            true => follower.is_stalled() || !self.has_all(follower),
            // The high watermark waits for such a follower, now or after the next append, until its time is over.
            false => self.was_caught_up_lately(follower),
        };
        self.pending.is_some() || self.followers.iter().any(may_lag)
    }
}
