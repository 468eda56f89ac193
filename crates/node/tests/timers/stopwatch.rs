//! Holds an event to the simulated time at which it is due.
use std::time::Duration;

use env::Instant;
use env::sim::World;

use crate::network_configs::{assert_seconds, seconds};

/// How far an event may be from its time. It covers polling, round trips and syncs.
const TOLERANCE_SECONDS: f64 = 0.4;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub struct Stopwatch {
    world: World,
    began: Instant,
    due_seconds: f64,
}

impl Stopwatch {
    pub fn due_in(world: &World, due_seconds: f64) -> Stopwatch {
        Stopwatch { world: world.clone(), began: world.now(), due_seconds }
    }

    /// Sleeps until the next poll, and fails if the event is overdue.
    pub async fn tick(&self) {
        let elapsed = self.world.now().since(self.began);
        assert!(elapsed < seconds(self.due_seconds + TOLERANCE_SECONDS), "nothing has happened in {elapsed:?}");
        self.world.sleep(POLL_INTERVAL).await;
    }

    #[track_caller]
    pub fn assert_due(&self) {
        let expected = self.due_seconds - TOLERANCE_SECONDS..self.due_seconds + TOLERANCE_SECONDS;
        assert_seconds(self.world.now().since(self.began), expected);
    }
}
