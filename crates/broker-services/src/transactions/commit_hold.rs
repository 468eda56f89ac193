//! Delays the decision of commits for a moment, while the link of another cluster reads a recovery point. The decision
//! is delayed and not the markers, since a producer is told of its commit before those, and may act on that.
use std::pin::pin;
use std::time::Duration;

use env::sync::Mutex;
use env::{Clock, Instant};
use tokio::sync::Notify;

/// A hold ends by itself after this time, unless those before it have needed more.
const HOLD_MIN: Duration = Duration::from_millis(100);
/// Each hold that expires doubles the limit up to this time, so that a cluster with slow disks gets recovery points too.
pub const HOLD_MAX: Duration = Duration::from_millis(800);
/// Holds begin at least this many times as far apart as they last.
pub const HOLD_SPACING: u32 = 10;

#[derive(Default)]
pub struct CommitHold {
    state: Mutex<State>,
    released: Notify,
}

#[derive(Default)]
struct State {
    /// The last hold, until it is released.
    hold: Option<Hold>,
    next_hold_at: Option<Instant>,
    next_limit: Duration,
    /// How many commits have passed, and are not decided yet.
    passing: usize,
}

#[derive(Clone, Copy)]
struct Hold {
    id: u64,
    began_at: Instant,
    ends_at: Instant,
}

/// A commit may be decided while this exists.
pub(super) struct Pass<'a>(&'a CommitHold);

impl CommitHold {
    /// Returns when the hold ends by itself, or `None` if the last one was too recent. An urgent one needs no spacing.
    pub fn begin(&self, id: u64, is_urgent: bool, now: Instant) -> Option<Instant> {
        let mut state = self.state.lock();
        let is_held = state.hold.is_some_and(|hold| now < hold.ends_at);
        if is_held || !is_urgent && state.next_hold_at.is_some_and(|at| now < at) {
            return None;
        }

        let limit = state.next_limit.clamp(HOLD_MIN, HOLD_MAX);
        state.hold = Some(Hold { id, began_at: now, ends_at: now + limit });
        state.next_hold_at = Some(now + limit * HOLD_SPACING);
        state.next_limit = limit * 2;
        Some(now + limit)
    }

    /// Whether this hold stands, and every commit that has passed before it is decided.
    pub fn is_holding(&self, id: u64, now: Instant) -> bool {
        let state = self.state.lock();
        state.passing == 0 && state.hold.is_some_and(|hold| hold.id == id && now < hold.ends_at)
    }

    /// `is_complete` says that all brokers have held their commits. Only then does its duration show what a hold needs.
    pub fn release(&self, id: u64, is_complete: bool, now: Instant) {
        let mut state = self.state.lock();
        let Some(hold) = state.hold.take_if(|hold| hold.id == id) else { return };

        let lasted = now.min(hold.ends_at).since(hold.began_at);
        state.next_hold_at = Some(hold.began_at + lasted * HOLD_SPACING);
        let limit = hold.ends_at.since(hold.began_at);
        state.next_limit = if is_complete { lasted * 2 } else { limit.max(lasted * 2) };
        drop(state);
        self.released.notify_waiters();
    }

    pub(super) async fn pass(&self, clock: &dyn Clock) -> Pass<'_> {
        loop {
            let mut released = pin!(self.released.notified());
            let ends_at = {
                let mut state = self.state.lock();
                // A hold that has expired is removed, so that it cannot count as having lasted.
                state.hold.take_if(|hold| clock.now() >= hold.ends_at);
                let Some(hold) = state.hold else {
                    state.passing += 1;
                    return Pass(self);
                };
                released.as_mut().enable();
                hold.ends_at
            };
            tokio::select! { biased;
                () = released => {}
                () = clock.sleep_until(ends_at) => {}
            }
        }
    }
}

impl Drop for Pass<'_> {
    fn drop(&mut self) {
        self.0.state.lock().passing -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant(0) + Duration::from_millis(ms)
    }

    #[test]
    fn commits_are_held_for_at_most_a_tenth_of_the_time() {
        let hold = CommitHold::default();
        assert_eq!(hold.begin(1, false, at(0)), Some(at(100)));
        assert!(hold.is_holding(1, at(20)) && !hold.is_holding(2, at(20)));

        hold.release(1, true, at(20));
        assert!(!hold.is_holding(1, at(21)));
        assert_eq!(hold.begin(2, false, at(199)), None);
        assert_eq!(hold.begin(2, false, at(200)), Some(at(300)));
    }

    #[test]
    fn the_limit_grows_while_holds_expire_and_falls_after_a_quick_one() {
        let hold = CommitHold::default();
        let limits: Vec<_> =
            (0..5).map(|n| hold.begin(n, false, at(n * 10_000)).unwrap().since(at(n * 10_000))).collect();
        assert_eq!(limits, [100, 200, 400, 800, 800].map(Duration::from_millis));
        assert!(!hold.is_holding(4, at(40_800)));

        // Another broker has refused this one.
        hold.begin(5, false, at(50_000));
        hold.release(5, false, at(50_002));
        assert_eq!(hold.begin(6, false, at(60_000)), Some(at(60_800)));

        hold.release(6, true, at(60_010));
        assert_eq!(hold.begin(7, false, at(70_000)), Some(at(70_100)));
    }
}
