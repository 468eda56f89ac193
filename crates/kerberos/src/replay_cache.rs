//! A replay cache in memory, for hosts on which the library cannot write its own in `/var/tmp`. Java keeps its cache in
//! memory, so Kafka runs with a full or read-only root file system, and the node that replaces it has to as well.
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::OnceLock;

use crate::KerberosError;

/// The library needs 16 bytes for each authentication of the last five minutes, in hash tables that it fills sparsely.
#[cfg(target_os = "linux")]
const MEMORY_BYTES_MAX: u64 = 32 << 20;
/// The errors of a file that cannot be used. A lack of descriptors is not among them, since any client can cause it.
const UNUSABLE_FILE: [i32; 9] = [
    libc::EACCES,
    libc::EDQUOT,
    libc::EIO,
    libc::ELOOP,
    libc::ENOENT,
    libc::ENOSPC,
    libc::ENOTDIR,
    libc::EPERM,
    libc::EROFS,
];

/// Once this is set, the library's file is never used again, because each cache lacks the other's entries.
static IN_MEMORY: OnceLock<OwnedFd> = OnceLock::new();

/// Calls `accept` with the name of the replay cache that it is to use, or with `None` for the library's default.
pub(crate) fn with_replay_cache<T>(
    accept: impl Fn(Option<&str>) -> Result<T, KerberosError>,
) -> Result<T, KerberosError> {
    // MIT Kerberos has this type of cache from release 1.18 on.
    let with_memory = |file: &OwnedFd| accept(Some(&format!("file2:/proc/self/fd/{}", file.as_raw_fd())));
    if let Some(file) = IN_MEMORY.get() {
        return with_memory(file);
    }
    let error = match accept(None) {
        Err(error) if UNUSABLE_FILE.contains(&error.code) => error,
        outcome => return outcome,
    };
    // A trial shows whether the error was that of the cache, and not that of the keytab.
    let Some((file, accepted)) = memory_file().ok().and_then(|file| with_memory(&file).ok().map(|it| (file, it)))
    else {
        return Err(error);
    };
    if IN_MEMORY.set(file).is_err() {
        // Another thread was faster, and its cache has to learn of this request.
        return with_replay_cache(accept);
    }
    tracing::info!("the Kerberos replay cache is in memory from now on, as its file cannot be used: {}", error.detail);
    Ok(accepted)
}

#[cfg(target_os = "linux")]
fn memory_file() -> io::Result<OwnedFd> {
    use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, ftruncate, memfd_create};

    let file = memfd_create("kerberos-replay-cache", MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING)?;
    ftruncate(&file, MEMORY_BYTES_MAX)?;
    fcntl_add_seals(&file, SealFlags::GROW)?;
    Ok(file)
}

#[cfg(not(target_os = "linux"))]
fn memory_file() -> io::Result<OwnedFd> {
    Err(io::ErrorKind::Unsupported.into())
}
