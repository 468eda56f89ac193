//! Decides from which size an append bypasses the journal. Bypassing saves writing its bytes twice, but costs a sync of
//! its segment. So the threshold is the number of bytes that this disk now writes in the time of such a sync. Both
//! times are measured in the group commits. This state machine knows no clock and no log.
use std::time::Duration;

use crate::settings::Settings;

/// A group commit of at most this size measures the time of a sync.
const SMALL_COMMIT_BYTES: usize = 16 << 10;
/// A group commit of at least this size measures the time of a byte.
const LARGE_COMMIT_BYTES: usize = 32 << 10;
/// A measurement loses half its weight with this many later bytes. A throttled volume is fast until its allowance is
/// spent, and then stalls, so only the mean over several of its periods tells its speed.
const JOURNALED_HALF_LIFE_BYTES: f64 = (8 << 20) as f64;
const BYPASSED_HALF_LIFE_BYTES: f64 = (32 << 20) as f64;
/// It also does so in this time, so that a light load soon outweighs an earlier heavy one.
const HALF_LIFE: Duration = Duration::from_secs(30);
/// The cost of the segments' syncs counts in full once it has been measured over this many bytes.
const CERTAIN_BYTES: f64 = (16 << 20) as f64;
/// While appends use the journal, that cost fades this many times more slowly, until bypassing is tried again.
const RETRY_RATIO: f64 = 16.0;
/// A longer stall counts as this long, in seconds, so that it is soon forgotten.
const STALL_SECONDS_MAX: f64 = 0.25;
const BYTES_PER_SECOND_MIN: f64 = 5e6;
/// The least that the sync of a growing file counts for, in seconds. It covers the CPU time and the file system's own
/// writes, which a group commit's time does not show while other cores and the disk are idle.
const SYNC_SECONDS_MIN: f64 = 400e-6;
/// Only this share of a segment's measured time counts against bypassing. Appends that wait for slower group commits
/// grow, which makes up for the rest.
const SEGMENT_TIME_SHARE: f64 = 0.5;
/// The bytes of a lone log must take this many times as long as its segment adds. They cannot grow beyond a producer's
/// requests in flight, so they may bypass the journal only if that is about as fast as a busy journal.
const LONE_SEGMENT_TIME_FACTOR: f64 = 4.0;
/// While appends bypass the journal, one byte in this many is journaled, to measure the disk again.
const PROBE_RATIO: usize = 32;
const PROBE_INTERVAL_BYTES_MIN: usize = 8 << 20;

#[derive(Debug, Default)]
pub(crate) struct BypassThreshold {
    /// The time of a small group commit. It follows shorter ones at once, and longer ones slowly.
    sync: Option<Duration>,
    /// The large group commits that have used only the journal.
    journaled: RecentCommits,
    /// The large group commits that have also written to segments.
    bypassed: RecentCommits,
    /// The bytes in small appends that have been committed since the last measurement, and that measurement's size.
    unmeasured_bytes: usize,
    measured_bytes: usize,
}

/// Sums over group commits, in which the older ones count for less.
#[derive(Debug, Default)]
struct RecentCommits {
    /// Their time, without the part that every group commit of their kind takes.
    seconds: f64,
    bytes: f64,
    segments: f64,
}

impl RecentCommits {
    fn age(&mut self, half_lives: f64) {
        // This is close to 2^-x up to two half-lives, and unlike `exp2` it gives the same bits on every machine.
        let weight = 1.0 / (1.0 + 0.7 * half_lives + 0.3 * half_lives * half_lives);
        self.seconds *= weight;
        self.bytes *= weight;
        self.segments *= weight;
    }

    fn add(&mut self, time: Duration, bytes: usize, segments: usize) {
        self.seconds += time.as_secs_f64().min(STALL_SECONDS_MAX + bytes as f64 / BYTES_PER_SECOND_MIN);
        self.bytes += bytes as f64;
        self.segments += segments as f64;
    }
}

/// The sizes from which the next group commit bypasses the journal.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct BypassLimits {
    /// For one log. The syncs of several logs run in parallel.
    pub log_bytes: usize,
    /// A further limit for a log that is the only one with a large append.
    pub lone_log_bytes: usize,
    /// For all logs together, since the first sync of a segment adds its whole time to the group commit.
    pub total_bytes: usize,
}

impl BypassLimits {
    /// The least size of a direct write, if this many logs have large appends. The write of a single log must reach the
    /// total by itself, or it would be planned only to be dropped.
    pub fn write_bytes_min(self, logs: usize) -> usize {
        if logs == 1 { self.log_bytes.max(self.lone_log_bytes).max(self.total_bytes) } else { self.log_bytes }
    }
}

/// What a group commit has written that bypassed the journal for some logs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BypassingCommit {
    pub segments: usize,
    /// Its bytes in the segments and in the journal.
    pub bytes: usize,
    /// Those of them whose path depended on the threshold.
    pub small_bytes: usize,
}

impl BypassThreshold {
    pub fn time_passed(&mut self, time: Duration) {
        self.journaled.age(time.div_duration_f64(HALF_LIFE));
        self.bypassed.age(time.div_duration_f64(HALF_LIFE));
    }

    /// Notes a group commit that has written only to the journal.
    pub fn journaled(&mut self, bytes: usize, time: Duration) {
        if bytes <= SMALL_COMMIT_BYTES {
            self.sync = Some(self.sync.map_or(time, |sync| time.min(sync + sync / 64)));
            return;
        }
        // On a saturated disk the few small commits may all have met a stall, while some larger one has not.
        self.sync = self.sync.map(|sync| sync.min(time));
        if bytes >= LARGE_COMMIT_BYTES {
            self.journaled.age(bytes as f64 / JOURNALED_HALF_LIFE_BYTES);
            self.journaled.add(time.saturating_sub(self.sync.unwrap_or_default()), bytes, 0);
            self.bypassed.age(bytes as f64 / (RETRY_RATIO * BYPASSED_HALF_LIFE_BYTES));
            (self.unmeasured_bytes, self.measured_bytes) = (0, bytes);
        }
    }

    /// Notes a group commit that has also written to segments.
    pub fn bypassed(&mut self, commit: BypassingCommit, time: Duration) {
        self.unmeasured_bytes += commit.small_bytes;
        if commit.bytes >= LARGE_COMMIT_BYTES {
            self.bypassed.age(commit.bytes as f64 / BYPASSED_HALF_LIFE_BYTES);
            self.bypassed.add(time.saturating_sub(self.segment_sync()), commit.bytes, commit.segments);
        }
    }

    /// Returns `None` if the next group commit is to use only the journal.
    pub fn limits(&self, settings: &Settings) -> Option<BypassLimits> {
        if self.unmeasured_bytes >= PROBE_INTERVAL_BYTES_MIN.max(PROBE_RATIO * self.measured_bytes) {
            return None;
        }
        let byte_seconds = self.byte_seconds();
        let written_in = |seconds: f64| {
            // The quotient is infinite while nothing is measured, and the cast saturates.
            ((seconds / byte_seconds) as usize).clamp(settings.direct_bytes_min(), settings.direct_bytes)
        };
        let sync_seconds = self.segment_sync().as_secs_f64();
        let expected_seconds = SYNC_SECONDS_MIN + sync_seconds / settings.syncers.max(1) as f64;
        let segment_seconds = self.segment_seconds(byte_seconds);
        Some(BypassLimits {
            log_bytes: written_in(expected_seconds.max(SEGMENT_TIME_SHARE * segment_seconds)),
            lone_log_bytes: written_in(LONE_SEGMENT_TIME_FACTOR * segment_seconds),
            total_bytes: written_in(SYNC_SECONDS_MIN + sync_seconds).max(LARGE_COMMIT_BYTES.min(settings.direct_bytes)),
        })
    }

    /// A growing file waits for its data, and then for its inode.
    fn segment_sync(&self) -> Duration {
        2 * self.sync.unwrap_or_default()
    }

    /// The time of one byte.
    fn byte_seconds(&self) -> f64 {
        let mut seconds = self.journaled.seconds / self.journaled.bytes.max(1.0);
        // Probes are rare. Bytes that bypass the journal in less time show sooner that the disk is fast again.
        if self.bypassed.bytes >= CERTAIN_BYTES && self.unmeasured_bytes > 0 {
            seconds = seconds.min(self.bypassed.seconds / self.bypassed.bytes);
        }
        seconds.min(1.0 / BYTES_PER_SECOND_MIN)
    }

    /// The time that each segment has added to a group commit beyond that of its bytes. It is long on a volume that
    /// limits the number of writes.
    fn segment_seconds(&self, byte_seconds: f64) -> f64 {
        let RecentCommits { seconds, bytes, segments } = self.bypassed;
        (seconds - bytes * byte_seconds) / segments.max(1.0) * (bytes / CERTAIN_BYTES).min(1.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: f64 = (1 << 20) as f64;

    /// A disk that waits for a sync, and then for whichever of its two limits takes longer.
    #[derive(Clone, Copy)]
    struct Volume {
        sync_us: u64,
        mib_per_second: f64,
        writes_per_second: f64,
        /// If it is not zero, the volume is fast, but stalls after so many seconds' worth of work to make up for it.
        period_seconds: f64,
        /// How long the syncs of growing files wait for the file system's own journal.
        growth_us: u64,
    }

    const LOCAL_SSD: Volume =
        Volume { sync_us: 100, mib_per_second: 2000.0, writes_per_second: 2e5, period_seconds: 0.0, growth_us: 0 };
    const SATURATED: Volume = Volume { sync_us: 300, mib_per_second: 40.0, writes_per_second: 9e3, ..LOCAL_SSD };

    /// Commits appends of `kib` to each of `logs` logs until 1 GiB is written. Returns the share that was journaled.
    fn journaled_share(threshold: &mut BypassThreshold, volume: Volume, logs: usize, kib: usize) -> f64 {
        let sync = Duration::from_micros(volume.sync_us);
        threshold.journaled(100, sync);
        let bytes = logs * (kib << 10);
        let commits = (1 << 30) / bytes;
        let (mut journaled, mut owed) = (0, 0.0);
        for _ in 0..commits {
            let limits = threshold.limits(&Settings::default());
            let bypasses =
                limits.is_some_and(|limits| kib << 10 >= limits.write_bytes_min(logs) && bytes >= limits.total_bytes);
            let writes = if bypasses { 2 * logs } else { 1 + (bytes >> 18) };
            owed += (bytes as f64 / MIB / volume.mib_per_second).max(writes as f64 / volume.writes_per_second);
            let waited =
                Duration::from_secs_f64(if owed >= volume.period_seconds { std::mem::take(&mut owed) } else { 0.0 });
            if bypasses {
                let time = 2 * sync + Duration::from_micros(volume.growth_us) + waited;
                threshold.bypassed(BypassingCommit { segments: logs, bytes, small_bytes: bytes }, time);
            } else {
                threshold.journaled(bytes, sync + waited);
                journaled += 1;
            }
        }
        f64::from(journaled) / commits as f64
    }

    fn on_new_disk(volume: Volume, logs: usize, kib: usize) -> f64 {
        journaled_share(&mut BypassThreshold::default(), volume, logs, kib)
    }

    #[test]
    fn small_appends_bypass_the_journal_only_where_bytes_are_dearer_than_syncs() {
        assert_eq!(on_new_disk(LOCAL_SSD, 30, 32), 1.0);
        assert_eq!(on_new_disk(Volume { sync_us: 10_000, mib_per_second: 150.0, ..LOCAL_SSD }, 30, 32), 1.0);
        for (logs, kib) in [(30, 32), (1, 100)] {
            let share = on_new_disk(SATURATED, logs, kib);
            assert!(share < 0.05, "{share} with {logs} logs");
        }
    }

    #[test]
    fn a_lone_producer_keeps_the_journal_if_growing_files_are_slow_to_sync() {
        let volume = Volume { growth_us: 1000, ..SATURATED };
        let share = on_new_disk(volume, 1, 48);
        assert!(share > 0.9, "{share}");

        for (logs, kib) in [(30, 32), (1, 200)] {
            let share = on_new_disk(volume, logs, kib);
            assert!(share < 0.05, "{share} with {logs} logs");
        }
    }

    #[test]
    fn a_throttle_that_stalls_now_and_then_counts_as_scarce_bandwidth() {
        for (logs, kib) in [(30, 32), (1, 100)] {
            let share = on_new_disk(Volume { period_seconds: 0.1, ..SATURATED }, logs, kib);
            assert!(share < 0.15, "{share} with {logs} logs");
        }
    }

    #[test]
    fn a_limit_on_writes_keeps_small_appends_in_the_journal_until_it_is_lifted() {
        let mut threshold = BypassThreshold::default();
        let share = journaled_share(&mut threshold, Volume { writes_per_second: 500.0, ..SATURATED }, 30, 32);
        assert!(share > 0.9, "{share}");
        let share = journaled_share(&mut threshold, SATURATED, 30, 32);
        assert!(share < 0.3, "{share}");
    }

    #[test]
    fn a_disk_that_is_fast_again_gets_its_threshold_back() {
        let mut threshold = BypassThreshold::default();
        assert!(journaled_share(&mut threshold, SATURATED, 30, 32) < 0.05);
        let share = journaled_share(&mut threshold, LOCAL_SSD, 30, 32);
        assert!(share > 0.85, "{share}");
    }
}
