//! Watches how full the log directories are: which of them must give up uploaded segments early and wait for no table,
//! and how long each has room for its current growth.
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use env::Instant;
use env::disk::{Space, is_ample};
use metadata::Image;
use metadata::configs::Layers;
use record::TopicId;
use storage::{LogDir, LogDirs, Shortage};

use crate::Replicas;

/// The growth is measured over one to two such periods.
const GROWTH_PERIOD: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(super) struct DiskUsage(BTreeMap<TopicId, Usage>);

struct Usage {
    path: PathBuf,
    /// The older and the newer reading of the used bytes.
    readings: [(Instant, u64); 2],
    time_left: Option<Duration>,
}

impl DiskUsage {
    pub fn measure(&mut self, directories: &LogDirs, now: Instant) {
        self.0.retain(|id, _| directories.online().any(|directory| directory.id() == *id));
        for directory in directories.online() {
            directory.refresh_space();
            let Some(space) = directory.space_after_appends() else { continue };
            let reading = (now, space.used_bytes);
            let new = || Usage { path: directory.path().into(), readings: [reading; 2], time_left: None };
            let usage = self.0.entry(directory.id()).or_insert_with(new);
            if now >= usage.readings[1].0 + GROWTH_PERIOD {
                usage.readings = [usage.readings[1], reading];
            }
            let (since, used_bytes) = usage.readings[0];
            usage.time_left = time_left(space, used_bytes, now.since(since));
        }
    }

    /// The directory that will be full first, and when.
    pub fn first_full(&self) -> Option<(PathBuf, Duration)> {
        let growing = self.0.values().filter_map(|usage| Some((usage.path.clone(), usage.time_left?)));
        growing.min_by_key(|(_, time_left)| *time_left)
    }
}

impl Replicas {
    /// Lets retention and compaction wait for tables only on disks that have room. A broker without a store
    /// needs this too, since its logs wait for tables as well.
    pub fn check_table_holds(&self) {
        let image = self.image();
        let mut tables = image.configs.tables().peekable();
        if tables.peek().is_none() {
            return;
        }
        let percent_max = self.disk_percent_max(&image);
        self.directories().online().for_each(|directory| directory.refresh_space());
        for partition in tables.flat_map(|(topic, _)| self.partitions(topic)) {
            let location = partition.location();
            let directory = &location.directory;
            let is_full = directory.shortage().is_some_and(|shortage| shortage != Shortage::Descriptors);
            location.log.lift_retention_hold(is_full || is_too_full(directory, percent_max));
        }
    }

    pub(crate) fn is_above_disk_limit(&self, directory: &LogDir) -> bool {
        is_too_full(directory, self.disk_percent_max(&self.image()))
    }

    pub(super) fn disk_percent_max(&self, image: &Image) -> u8 {
        let layers = Layers::of_broker(&image.configs, self.node_and_epoch().0, self.broker_configs());
        layers.broker_values("ottla.balance.disk.percent.max").find_map(|(it, _)| it.trim().parse().ok()).unwrap_or(100)
    }
}

/// Whether the directory's file system is fuller than `ottla.balance.disk.percent.max`, and its free space is not
/// ample for its logs.
pub(super) fn is_too_full(directory: &LogDir, percent_max: u8) -> bool {
    let above_limit = directory.space_after_appends().filter(|space| exceeds(*space, percent_max));
    above_limit.is_some_and(|space| !is_ample(space.free_bytes, directory.recent_logs_bytes()))
}

fn exceeds(space: Space, percent_max: u8) -> bool {
    let (used, free) = (u128::from(space.used_bytes), u128::from(space.free_bytes));
    space.total_bytes > 0 && used * 100 > (used + free) * u128::from(percent_max)
}

fn time_left(space: Space, used_bytes_before: u64, passed: Duration) -> Option<Duration> {
    let grown = space.used_bytes.saturating_sub(used_bytes_before);
    let seconds = passed.as_secs_f64() * space.free_bytes as f64 / grown as f64;
    Duration::try_from_secs_f64(seconds).ok().filter(|_| space.total_bytes > 0 && !passed.is_zero())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn space(used_bytes: u64, free_bytes: u64) -> Space {
        Space { free_bytes, total_bytes: used_bytes + free_bytes, used_bytes, file_system_id: 0 }
    }

    #[test]
    fn a_limit_of_100_and_a_file_system_without_a_size_are_never_exceeded() {
        for (used, free, limit, expected) in
            [(85, 15, 85, false), (86, 14, 85, true), (100, 0, 100, false), (0, 0, 10, false)]
        {
            assert_eq!(exceeds(space(used, free), limit), expected, "{used} used, {free} free, limit {limit}");
        }
    }

    #[test]
    fn only_a_growing_disk_has_a_time_left() {
        let minute = Duration::from_secs(60);
        assert_eq!(time_left(space(70, 30), 60, minute), Some(3 * minute));
        assert_eq!(time_left(space(70, 30), 70, minute), None);
        assert_eq!(time_left(space(70, 30), 80, minute), None);
    }
}
