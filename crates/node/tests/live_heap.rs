//! The allocator of this test program, which counts the live heap bytes of each thread. A simulation runs on one thread,
//! so other tests do not disturb its count. An allocator cannot be written without unsafe code.
#![allow(unsafe_code)]
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

/// The sizes in which a simulated disk allocates a page and a table of pages. The content of files is no heap of a node.
const DISK_SIZES: [usize; 2] = [4096 + 16, 512 + 16];

thread_local! {
    static LIVE_BYTES: Cell<isize> = const { Cell::new(0) };
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

struct CountingAllocator;

/// The bytes that this thread has allocated and not freed.
pub fn live_bytes() -> isize {
    LIVE_BYTES.get()
}

fn count(size: usize, sign: isize) {
    if !DISK_SIZES.contains(&size) {
        LIVE_BYTES.set(LIVE_BYTES.get() + sign * size as isize);
    }
}

// SAFETY: Each method passes its arguments on to the system's allocator, and counting allocates nothing.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size(), 1);
        // SAFETY: The caller keeps the contract of this method.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size(), 1);
        // SAFETY: The caller keeps the contract of this method.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(layout.size(), -1);
        // SAFETY: The caller keeps the contract of this method.
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(layout.size(), -1);
        count(size, 1);
        // SAFETY: The caller keeps the contract of this method.
        unsafe { System.realloc(pointer, layout, size) }
    }
}
