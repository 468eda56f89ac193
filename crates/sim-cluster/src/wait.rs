//! A wait for a condition, with a timeout in simulated time. The caller has the loop, so its condition may be async.
use std::panic::Location;
use std::time::Duration;

use env::Instant;
use env::sim::World;

pub struct Wait {
    world: World,
    began: Instant,
    interval: Duration,
    timeout: Duration,
    caller: &'static Location<'static>,
}

impl Wait {
    #[track_caller]
    pub fn begin(world: &World, interval: Duration, timeout: Duration) -> Self {
        Self { world: world.clone(), began: world.now(), interval, timeout, caller: Location::caller() }
    }

    pub fn elapsed(&self) -> Duration {
        self.world.now().since(self.began)
    }

    /// Sleeps until the next attempt. After the timeout it panics instead, and names the `condition`.
    pub async fn pause(&self, condition: impl FnOnce() -> String) {
        assert!(self.elapsed() < self.timeout, "{}: timed out waiting until {}", self.caller, condition());
        self.world.sleep(self.interval).await;
    }
}
