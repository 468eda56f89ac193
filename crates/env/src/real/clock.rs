//! The real clock: CLOCK_MONOTONIC and the host's wall clock. Timers have a resolution of one millisecond.
use std::sync::LazyLock;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::os;
use crate::{BoxFuture, Instant};

#[derive(Clone, Copy, Debug, Default)]
pub struct Clock;

impl crate::Clock for Clock {
    /// The time since the host booted. No process start time is subtracted, since this is on every request's path.
    fn now(&self) -> Instant {
        Instant(os::monotonic_nanos())
    }

    fn wall_ms(&self) -> i64 {
        match SystemTime::now().duration_since(UNIX_EPOCH) {
            Ok(after) => after.as_millis() as i64,
            Err(before) => -(before.duration().as_millis() as i64),
        }
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<()> {
        Box::pin(async move {
            let left = at.since(Clock.now());
            match tokio::time::Instant::now().checked_add(left).filter(|_| at != Instant::NEVER) {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        })
    }

    /// The kernel's boot id. Containers share it with their host, as they share its wall clock.
    fn machine_id(&self) -> Option<u128> {
        static BOOT_ID: LazyLock<Option<u128>> = LazyLock::new(|| {
            let text = os::read_kernel_file("/proc/sys/kernel/random/boot_id").ok()?;
            u128::from_str_radix(&text.trim().replace('-', ""), 16).ok()
        });
        *BOOT_ID
    }
}
