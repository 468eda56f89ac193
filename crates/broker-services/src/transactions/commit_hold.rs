//! Delays the decision of commits for a moment, while the link of another cluster reads a recovery point. The decision
//! is delayed and not the markers, since a producer is told of its commit before those, and may act on that.
use std::pin::pin;
use std::time::Duration;

use env::sync::Mutex;
use env::{Clock, Instant};
use tokio::sync::Notify;

/// A hold ends by itself after this time.
pub const HOLD_MAX: Duration = Duration::from_millis(100);
/// Holds begin at least this many times as far apart as they last.
const SPACING: u32 = 10;

#[derive(Default)]
pub struct CommitHold {
    state: Mutex<State>,
    released: Notify,
}

#[derive(Default)]
struct State {
    /// The id of the last hold and its start, until it is released.
    hold: Option<(u64, Instant)>,
    next_hold_at: Option<Instant>,
    /// How many commits have passed, and are not decided yet.
    passing: usize,
}

/// A commit may be decided while this exists.
pub(super) struct Pass<'a>(&'a CommitHold);

impl CommitHold {
    /// Returns false if the last hold was too recent.
    pub fn begin(&self, id: u64, now: Instant) -> bool {
        let mut state = self.state.lock();
        if state.next_hold_at.is_some_and(|at| now < at) {
            return false;
        }
        state.hold = Some((id, now));
        state.next_hold_at = Some(now + HOLD_MAX * SPACING);
        true
    }

    /// Whether this hold stands, and every commit that has passed before it is decided.
    pub fn is_holding(&self, id: u64, now: Instant) -> bool {
        let state = self.state.lock();
        state.passing == 0 && state.hold.is_some_and(|(held, began)| held == id && now < began + HOLD_MAX)
    }

    pub fn release(&self, id: u64, now: Instant) {
        let mut state = self.state.lock();
        let Some((_, began)) = state.hold.take_if(|(held, _)| *held == id) else { return };
        state.next_hold_at = Some(began + now.since(began).min(HOLD_MAX) * SPACING);
        drop(state);
        self.released.notify_waiters();
    }

    pub(super) async fn pass(&self, clock: &dyn Clock) -> Pass<'_> {
        loop {
            let mut released = pin!(self.released.notified());
            let ends_at = {
                let mut state = self.state.lock();
                // A hold that has expired is removed, so that it cannot count as having lasted.
                state.hold.take_if(|(_, began)| clock.now() >= *began + HOLD_MAX);
                let Some((_, began)) = state.hold else {
                    state.passing += 1;
                    return Pass(self);
                };
                released.as_mut().enable();
                began + HOLD_MAX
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
