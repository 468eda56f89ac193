//! Decides from which size an append bypasses the journal. Bypassing saves writing its bytes twice, but costs a sync of
//! its segment. So the threshold is the number of bytes that this disk now writes in the time of such a sync. Both
//! times are measured in group commits that use only the journal. This state machine knows no clock and no log.
use std::time::Duration;

use crate::settings::Settings;

/// A group commit of at most this size measures the time of a sync.
const SMALL_COMMIT_BYTES: usize = 16 << 10;
/// A group commit of at least this size measures the time of a byte.
const LARGE_COMMIT_BYTES: usize = 32 << 10;
/// The weight that the earlier measurements of a byte keep after a new one.
const DECAY: f64 = 0.875;
/// The same after a probe. Probes are rare, so each one counts for more.
const PROBE_DECAY: f64 = 0.5;
/// A slower group commit counts as this fast, so that one stall is soon forgotten.
const BYTES_PER_SECOND_MIN: f64 = 5e6;
/// The CPU time that the sync of a growing file takes, in seconds.
const SYNC_CPU_SECONDS: f64 = 250e-6;
/// While appends bypass the journal, one byte in this many is journaled, to measure the disk again.
const PROBE_RATIO: usize = 32;
const PROBE_INTERVAL_BYTES_MIN: usize = 8 << 20;

#[derive(Debug, Default)]
pub(crate) struct BypassThreshold {
    /// The time of a small group commit. It follows shorter ones at once, and longer ones slowly.
    sync: Option<Duration>,
    /// The decaying sums of the large group commits: their time beyond `sync`, and their size.
    seconds: f64,
    bytes: f64,
    /// The bytes in small appends that have been committed since the last measurement, and that measurement's size.
    unmeasured_bytes: usize,
    measured_bytes: usize,
}

/// The sizes from which the next group commit bypasses the journal.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct BypassLimits {
    /// For one log. The syncs of several logs run in parallel.
    pub log_bytes: usize,
    /// For all logs together, since the first sync of a segment adds its whole time to the group commit.
    pub total_bytes: usize,
}

impl BypassThreshold {
    /// Notes a group commit that has written only to the journal.
    pub fn journaled(&mut self, bytes: usize, time: Duration) {
        if bytes <= SMALL_COMMIT_BYTES {
            self.sync = Some(self.sync.map_or(time, |sync| time.min(sync + sync / 64)));
        } else if bytes >= LARGE_COMMIT_BYTES {
            let seconds = time.saturating_sub(self.sync.unwrap_or_default()).as_secs_f64();
            let decay = if self.is_probe_due() { PROBE_DECAY } else { DECAY };
            self.seconds = self.seconds * decay + seconds.min(bytes as f64 / BYTES_PER_SECOND_MIN);
            self.bytes = self.bytes * decay + bytes as f64;
            (self.unmeasured_bytes, self.measured_bytes) = (0, bytes);
        }
    }

    /// Notes a group commit that has also written to segments. `bytes` are those whose path depended on the threshold.
    pub fn bypassed(&mut self, bytes: usize) {
        self.unmeasured_bytes += bytes;
    }

    fn is_probe_due(&self) -> bool {
        self.unmeasured_bytes >= PROBE_INTERVAL_BYTES_MIN.max(PROBE_RATIO * self.measured_bytes)
    }

    /// Returns `None` if the next group commit is to use only the journal.
    pub fn limits(&self, settings: &Settings) -> Option<BypassLimits> {
        if self.is_probe_due() {
            return None;
        }
        // A growing file waits for its data, and then for its inode.
        let sync_seconds = 2.0 * self.sync.unwrap_or_default().as_secs_f64();
        let written_in = |seconds: f64| {
            let bytes = if self.seconds > 0.0 { (seconds * self.bytes / self.seconds) as usize } else { usize::MAX };
            bytes.clamp(settings.direct_bytes_min(), settings.direct_bytes)
        };
        Some(BypassLimits {
            log_bytes: written_in(SYNC_CPU_SECONDS + sync_seconds / settings.syncers.max(1) as f64),
            total_bytes: written_in(SYNC_CPU_SECONDS + sync_seconds).max(LARGE_COMMIT_BYTES.min(settings.direct_bytes)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Measures commits of 1 MiB on a disk, and returns the two limits in KiB.
    fn measure(threshold: &mut BypassThreshold, sync_us: u64, mib_per_second: u64, commits: usize) -> (usize, usize) {
        threshold.journaled(100, Duration::from_micros(sync_us));
        for _ in 0..commits {
            threshold.journaled(1 << 20, Duration::from_micros(sync_us + 1_000_000 / mib_per_second));
        }
        let limits = threshold.limits(&Settings::default()).expect("the disk has just been measured");
        (limits.log_bytes >> 10, limits.total_bytes >> 10)
    }

    #[test]
    fn the_threshold_falls_with_the_bandwidth_and_rises_with_the_time_of_a_sync() {
        let on_disk = |sync_us, mib_per_second| measure(&mut BypassThreshold::default(), sync_us, mib_per_second, 5);
        assert_eq!(on_disk(100, 2000), (256, 256), "a local SSD");
        assert_eq!(on_disk(1000, 125), (64, 256), "a cloud volume");
        assert_eq!(on_disk(300, 20), (12, 32), "a share of a saturated volume");
        assert_eq!(on_disk(10_000, 150), (256, 256), "a spinning disk");
    }

    #[test]
    fn a_disk_that_is_fast_again_gets_its_threshold_back() {
        let mut threshold = BypassThreshold::default();
        assert_eq!(measure(&mut threshold, 300, 20, 5), (12, 32));
        threshold.bypassed(31 << 20);
        assert!(threshold.limits(&Settings::default()).is_some());
        threshold.bypassed(1 << 20);
        assert_eq!(threshold.limits(&Settings::default()), None);
        assert_eq!(measure(&mut threshold, 300, 2000, 40), (256, 256));
    }
}
