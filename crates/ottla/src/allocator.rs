//! Sets mimalloc as the global allocator, and decides when freed memory returns to the system. Its options have no safe
//! API, so this file allows unsafe code.
#![allow(unsafe_code)]
use std::time::Duration;

use env::Env;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// `mi_option_purge_delay`, which the crate does not name.
const PURGE_DELAY: i32 = 15;
const PURGE_DELAY_MS_MIN: u64 = 10;
const PURGE_DELAY_MS_MAX: u64 = 10_000;
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A node is idle if its tasks have run for less than this time between two checks.
const IDLE_BUSY_MAX: Duration = Duration::from_millis(60);

/// Lets mimalloc keep freed memory for a second for each GiB that the process may use. A busy broker needs that memory
/// again at once, and would pay a page fault for each 4 KiB. A small machine pays that, and stays within its memory.
pub fn set_purge_delay(memory_bytes: u64) {
    let delay_ms = ((memory_bytes >> 30) * 1000).clamp(PURGE_DELAY_MS_MIN, PURGE_DELAY_MS_MAX);
    // SAFETY: The call sets a number that the allocator reads atomically.
    unsafe { libmimalloc_sys::mi_option_set(PURGE_DELAY, delay_ms as _) }
}

/// Returns freed memory to the system whenever the node is idle. mimalloc itself purges only while it frees more, so it
/// would keep the memory of the last burst for good.
pub async fn purge_when_idle(env: Env) {
    let mut busy_before = Duration::ZERO;
    loop {
        env.clock.sleep_until(env.clock.now() + IDLE_CHECK_INTERVAL).await;
        let Some(busy) = env.spawn.busy() else { return };
        if busy.time.saturating_sub(std::mem::replace(&mut busy_before, busy.time)) < IDLE_BUSY_MAX {
            // SAFETY: The call takes no pointer, may run on any thread, and releases only memory that is free.
            unsafe { libmimalloc_sys::mi_collect(true) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Another version of mimalloc may number its options differently.
    #[test]
    fn the_option_is_the_delay() {
        // SAFETY: The call reads a number.
        assert_eq!(unsafe { libmimalloc_sys::mi_option_get(PURGE_DELAY) }, 1000, "its default");
    }
}
