//! What the producers and consumers of one run share with the command that has started them.
use std::ops::Range;

use env::sync::Mutex;
use env::{Env, Instant};
use tokio::sync::Semaphore;

use super::load::Load;
use super::measurement::Measurement;

pub struct SharedState {
    pub env: Env,
    pub load: Load,
    /// The time at which the warm-up has begun.
    pub began: Instant,
    /// No record is due at or after this time.
    pub end: Instant,
    pub measurement: Mutex<Measurement>,
    /// This semaphore has no permits, and is closed to stop the clients.
    stop: Semaphore,
}

impl SharedState {
    pub fn new(env: Env, load: Load, began: Instant, window: Range<Instant>) -> SharedState {
        let end = window.end;
        let measurement = Mutex::new(Measurement::new(&load, window));
        SharedState { env, load, began, end, measurement, stop: Semaphore::new(0) }
    }

    pub fn stop(&self) {
        self.stop.close();
    }

    pub async fn stopped(&self) {
        let closed = self.stop.acquire().await;
        assert!(closed.is_err(), "nobody adds permits to this semaphore");
    }
}
