//! The allocator of the process. One call of it has no safe form, so this file allows unsafe code.
#![allow(unsafe_code)]

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// `mi_option_purge_delay`, which the crate does not name.
const PURGE_DELAY: i32 = 15;
/// The allocator keeps freed memory for this time. By default it keeps it for a second, and under load a broker frees about as much in a
/// second as it holds.
const KEPT_MS: i64 = 10;

/// Gives free memory back to the system at once, or nearly so. That costs a little time, and is for small machines.
pub fn release_memory_eagerly() {
    // SAFETY: The call sets a number that the allocator reads atomically.
    unsafe { libmimalloc_sys::mi_option_set(PURGE_DELAY, KEPT_MS) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Another version of the allocator may have other numbers.
    #[test]
    fn the_option_is_the_delay() {
        // SAFETY: The call reads a number.
        assert_eq!(unsafe { libmimalloc_sys::mi_option_get(PURGE_DELAY) }, 1000, "its default");
    }
}
