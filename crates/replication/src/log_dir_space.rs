//! The space of this broker's log directories: for its load reports, and to choose the directory of a replica that a
//! reassignment adds. It uses the flushers' last readings and the appends since then, and never waits for a disk.
use std::sync::Arc;

use env::disk::Space;
use metadata::load_report::{DIRECTORIES_MAX, DirectoryLoad};
use protocol::Uuid;
use storage::LogDir;

use crate::log_dir_placement::Placement;
use crate::partition::Partition;

/// With more incoming replicas than this, counting logs spreads them about as well, and takes no time.
pub(crate) const INCOMING_MAX: usize = 256;
/// A follower does not know the size of a partition before it has fetched from it. Until then it assumes this part of
/// the free space, so that replicas that arrive together spread over directories of similar space.
const UNKNOWN_SIZE_DIVISOR: u64 = 10;
/// The free space of a file system without a limit, such as a tmpfs that reports 0 of 0 bytes.
const UNLIMITED_BYTES: u64 = 1 << 50;

impl Placement {
    /// Describes the online directories, and has their space read again for the next report.
    pub(crate) fn directory_loads(&self) -> Vec<DirectoryLoad> {
        let mut file_systems = Vec::new();
        let load = |directory: &LogDir| {
            directory.refresh_space();
            let space = directory.space_after_appends()?;
            file_systems.push(space.file_system_id);
            let first = file_systems.iter().position(|id| *id == space.file_system_id)?;
            Some(DirectoryLoad {
                id: Uuid(directory.id().0),
                used_bytes: space.used_bytes,
                free_bytes: free_bytes(space),
                file_system: first as u16,
                takes_replicas: self.takes_replicas(directory),
            })
        };
        self.directories().online().filter_map(load).take(DIRECTORIES_MAX).collect()
    }

    /// The usable directory that has the most free bytes once the `incoming` replicas are copied. Of directories that
    /// share a file system, it is the one with the fewest logs.
    pub(crate) fn with_most_free_bytes(&self, incoming: &[Arc<Partition>]) -> Option<LogDir> {
        let needs = |partition: &Arc<Partition>| Some((partition.directory().space()?, bytes_to_copy(partition)));
        let needs: Vec<(Space, Option<u64>)> = incoming.iter().filter_map(needs).collect();
        let free_later = |space: Space, assumes_sizes: bool| {
            let here = needs.iter().filter(|(of, _)| of.file_system_id == space.file_system_id);
            here.fold(free_bytes(space), |free, (_, bytes)| {
                free.saturating_sub(bytes.unwrap_or(if assumes_sizes { free / UNKNOWN_SIZE_DIVISOR } else { 0 }))
            })
        };
        let usable = self.directories().online().filter(|directory| self.takes_replicas(directory));
        let usable: Vec<(&LogDir, Space)> = usable.filter_map(|it| Some((it, it.space_after_appends()?))).collect();
        let (_, emptiest) = usable.iter().max_by_key(|(_, space)| free_later(*space, false))?;
        // The planner has checked the room only there, so a guess may choose another only if that is at most half full.
        let has_room = |space: &Space| space == emptiest || space.used_bytes <= free_later(*space, false);
        let best =
            usable.iter().map(|(_, space)| *space).filter(has_room).max_by_key(|space| free_later(*space, true))?;
        let sharing = usable.iter().filter(|(_, space)| space.file_system_id == best.file_system_id);
        sharing.map(|(directory, _)| *directory).min_by_key(|directory| directory.logs_count()).cloned()
    }
}

fn free_bytes(space: Space) -> u64 {
    if space.total_bytes == 0 { UNLIMITED_BYTES } else { space.free_bytes }
}

/// Estimates what a follower has yet to copy, from the size of the records that it has.
fn bytes_to_copy(partition: &Partition) -> Option<u64> {
    let log = partition.log();
    let (ends, size_bytes) = (log.ends(), log.size_bytes());
    let records = u64::try_from(ends.log_end.0 - ends.log_start.0).ok().filter(|_| size_bytes > 0)?;
    Some(size_bytes.checked_div(records)?.saturating_mul(partition.lag()? as u64))
}
