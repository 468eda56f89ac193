//! Sets mimalloc as the global allocator, and decides when freed memory returns to the system. Its options have no safe
//! API, so this file allows unsafe code.
#![allow(unsafe_code)]
use std::alloc::{GlobalAlloc, Layout};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use env::Env;
use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator { is_small_host: AtomicBool::new(false) };

const PURGE_DELAY_MS_MIN: u64 = 10;
const PURGE_DELAY_MS_MAX: u64 = 10_000;
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A node is idle if its tasks have run for less than this time between two checks.
const IDLE_BUSY_MAX: Duration = Duration::from_millis(60);
const SMALL_HOST_BYTES: u64 = 1 << 30;
/// The batches of producers with default settings are smaller, and so cause no page faults.
const LARGE_BLOCK_BYTES: usize = 2 << 20;
/// A large block is copied in parts of this size.
const PART_BYTES: usize = 1 << 20;
/// This is a multiple of the page size on every supported system.
const PAGE_BYTES_MAX: usize = 64 << 10;

/// On a small host, the pages of a large block go back to the system as soon as it is freed or moved. mimalloc looks at
/// its purge delay only once in thousands of allocations. A few large records would therefore leave many times their
/// size resident, which no budget counts.
struct Allocator {
    is_small_host: AtomicBool,
}

impl Allocator {
    fn releases(&self, layout: Layout) -> bool {
        layout.size() >= LARGE_BLOCK_BYTES && self.is_small_host.load(Ordering::Relaxed)
    }
}

// SAFETY: Every block comes from mimalloc and goes back to it. Only bytes that are no longer needed are released.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The caller's guarantees are passed on.
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The caller's guarantees are passed on.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: The caller gives the block up, and no other thread can get it before it is freed.
        unsafe {
            if self.releases(layout) {
                release(block, layout.size());
            }
            MiMalloc.dealloc(block, layout);
        }
    }

    /// Releases each part of a large block once it is copied, so that a buffer that grows is never resident twice.
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        if !self.releases(layout) {
            // SAFETY: The caller's guarantees are passed on.
            return unsafe { MiMalloc.realloc(block, layout, new_size) };
        }
        // SAFETY: The caller guarantees that the new size makes a valid layout with this alignment.
        let moved = unsafe { self.alloc(Layout::from_size_align_unchecked(new_size, layout.align())) };
        if moved.is_null() {
            return moved;
        }
        let kept_bytes = layout.size().min(new_size);
        for start in (0..kept_bytes).step_by(PART_BYTES) {
            let part_bytes = PART_BYTES.min(kept_bytes - start);
            // SAFETY: The part lies within both blocks, which do not overlap, and is not read again.
            unsafe {
                moved.add(start).copy_from_nonoverlapping(block.add(start), part_bytes);
                release(block.add(start), part_bytes);
            }
        }
        // SAFETY: The caller gives the old block up, since the move has succeeded.
        unsafe { self.dealloc(block, layout) };
        moved
    }
}

/// Returns the pages that lie wholly within these bytes to the system. If that fails, they only stay resident.
///
/// # Safety
/// The caller must own the bytes, and no longer need their content.
unsafe fn release(start: *mut u8, size_bytes: usize) {
    let skipped_bytes = start.addr().wrapping_neg() % PAGE_BYTES_MAX;
    let released_bytes = size_bytes.saturating_sub(skipped_bytes) / PAGE_BYTES_MAX * PAGE_BYTES_MAX;
    // SAFETY: The range is empty or lies within the caller's bytes, and it stays mapped.
    unsafe { libc::madvise(start.wrapping_add(skipped_bytes).cast(), released_bytes, libc::MADV_DONTNEED) };
}

/// Lets mimalloc keep freed memory for a second for each GiB that the process may use. A busy broker needs that memory
/// again at once, and would pay a page fault for each 4 KiB. A small machine pays that, and stays within its memory.
pub fn configure(memory_bytes: u64) {
    ALLOCATOR.is_small_host.store(memory_bytes < SMALL_HOST_BYTES, Ordering::Relaxed);
    // zstd takes its windows from glibc, which by default learns to keep freed blocks of up to 32 MiB for each thread.
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if memory_bytes < SMALL_HOST_BYTES {
        // SAFETY: The call sets a number under glibc's own lock.
        unsafe { libc::mallopt(libc::M_MMAP_THRESHOLD, LARGE_BLOCK_BYTES as libc::c_int) };
    }
    let delay_ms = ((memory_bytes >> 30) * 1000).clamp(PURGE_DELAY_MS_MIN, PURGE_DELAY_MS_MAX);
    // SAFETY: The call sets a number that the allocator reads atomically.
    unsafe { libmimalloc_sys::mi_option_set(libmimalloc_sys::mi_option_purge_delay, delay_ms as _) }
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

    #[test]
    fn a_large_block_keeps_its_content_when_it_moves() {
        let allocator = Allocator { is_small_host: AtomicBool::new(true) };
        let content: Vec<u8> = (0..=250).cycle().take(3 * LARGE_BLOCK_BYTES + 7).collect();
        let layout = |size| Layout::array::<u8>(size).unwrap();
        for new_size in [1, PART_BYTES, content.len() - 1, 2 * content.len()] {
            let kept = &content[..content.len().min(new_size)];
            // SAFETY: Each block is used within its size, and freed with its layout.
            unsafe {
                let block = allocator.alloc(layout(content.len()));
                block.copy_from_nonoverlapping(content.as_ptr(), content.len());
                let moved = allocator.realloc(block, layout(content.len()), new_size);
                assert!(std::slice::from_raw_parts(moved, kept.len()) == kept, "{new_size}");
                allocator.dealloc(moved, layout(new_size));
            }
        }
    }

    /// Linux reads released pages as zeros.
    #[cfg(target_os = "linux")]
    #[test]
    fn only_whole_pages_within_the_range_are_released() {
        let mut bytes = vec![1u8; 5 * PAGE_BYTES_MAX];
        let page = bytes.as_ptr().align_offset(PAGE_BYTES_MAX) + PAGE_BYTES_MAX;
        // SAFETY: The range lies within the vector.
        unsafe { release(bytes.as_mut_ptr().add(page - PAGE_BYTES_MAX + 1), 3 * PAGE_BYTES_MAX - 2) };
        let zeros = (bytes.iter().position(|byte| *byte == 0), bytes.iter().rposition(|byte| *byte == 0));
        assert_eq!(zeros, (Some(page), Some(page + PAGE_BYTES_MAX - 1)));
    }
}
