//! Notices vote files and snapshots that another program has removed or emptied, while this node still has their content
//! in memory. The scrubber does the same for the log. The same task keeps the spare file for a snapshot allocated.
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::Clock;

use super::driver::Driver;
use super::queued_io_action::EventPayload;

const INTERVAL: Duration = Duration::from_secs(15);

pub(super) async fn run(clock: Arc<dyn Clock>, driver: Weak<Driver>) {
    loop {
        let Some(driver) = driver.upgrade().filter(|driver| driver.is_running()) else { return };
        let io_thread = driver.store.io_thread.clone();
        // The result is missing only if the node stops.
        let _ = io_thread.call(move || check(&driver)).await;
        clock.sleep_until(clock.now() + INTERVAL).await;
    }
}

/// Writes lost vote files again, and takes lost snapshots for damaged ones (blocking).
fn check(driver: &Driver) {
    let restored = driver.store.restore_votes();
    driver.store.lacks_votes.store(restored.is_err(), Ordering::Relaxed);
    if let Err(error) = restored {
        driver.warn(&format!("a removed vote file cannot be written again: {error}"));
    }

    let snapshots = driver.state.lock().machine.log().snapshots.clone();
    for id in snapshots.into_iter().filter(|id| driver.store.snapshots.is_lost(*id)) {
        driver.warn(&format!("the metadata snapshot at offset {} is missing or empty", id.offset));
        driver.event(EventPayload::default(), |machine, _| machine.snapshot_damaged(id));
    }

    // Health reports a full disk, and the next check tries again.
    if let Err(error) = driver.store.snapshots.reserve_spare()
        && !env::disk::is_exhausted(&error)
    {
        driver.warn(&format!("the spare file for a metadata snapshot cannot be allocated: {error}"));
    }
}
