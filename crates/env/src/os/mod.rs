//! The system calls that differ between operating systems. `linux` has the fast ones, and `portable` what macOS uses
//! instead. The feature `portable` selects the latter on Linux too.
mod libc_calls;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod syncfs;

pub use libc_calls::{is_signal_ignored, monotonic_nanos, physical_memory_bytes};
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use linux::*;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub use portable::*;
