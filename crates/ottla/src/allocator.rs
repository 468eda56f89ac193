//! Sets mimalloc as the global allocator. Its options have no safe API, so this file allows unsafe code.
#![allow(unsafe_code)]

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// `mi_option_purge_delay`, which the crate does not name.
const PURGE_DELAY: i32 = 15;
/// How long mimalloc keeps freed memory. Its default is a second, in which a busy broker frees about as much as it
/// holds.
const KEPT_MS: i64 = 10;

/// Makes mimalloc return freed memory to the system almost at once. That costs a little CPU, and is for small machines.
pub fn release_memory_eagerly() {
    // SAFETY: The call sets a number that the allocator reads atomically.
    unsafe { libmimalloc_sys::mi_option_set(PURGE_DELAY, KEPT_MS) }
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
