//! Which replicas a failing disk affects. The controller and the leaders of partitions apply the same rules.

use protocol::Uuid;
use protocol::disk_health::FailingDisk;
use record::BrokerId;

use crate::directory_id;

/// Whether the disk's failure excludes the replica of `broker` in `directory` from leadership and the ISR.
pub fn demotes(disk: &FailingDisk, broker: BrokerId, directory: Uuid) -> bool {
    disk.is_demoted && disk.broker == broker.0 && may_hold(disk.directory, directory)
}

/// Whether the log directory `disk` may hold a replica that the metadata assigns to `directory`. A replica without an
/// assigned directory may be in any of them.
pub fn may_hold(disk: Uuid, directory: Uuid) -> bool {
    !disk.is_zero() && (disk == directory || directory_id::is_reserved(directory))
}

/// The minimum ISR size to keep when a replica on a failing disk is removed: `min.insync.replicas`, at least 2.
pub fn isr_floor(min_isr: usize) -> usize {
    min_isr.max(2)
}
