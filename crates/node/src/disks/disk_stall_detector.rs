//! Derives the state of a disk and its recent commit times from periodic readings of a log directory's counters.
use std::time::Duration;

use protocol::disk_health::DiskState;
use storage::DiskActivity;

/// The number of measurement windows over which commit times are evaluated.
const WINDOWS: usize = 3;
/// The time to write a commit's bytes at this rate is not counted against the disk. So a broker that writes much more
/// than its peers, for example while catching up, is not reported as slow.
const BYTES_PER_SECOND_MIN: f64 = (20 << 20) as f64;

/// Measures how long the commits, or the reads, of one log directory have made no progress.
#[derive(Debug, Default)]
pub struct StallGauge {
    last: Option<DiskActivity>,
    stuck_for: Duration,
    /// How long the disk was stuck before its last commit.
    last_stall: Duration,
    full_for: Duration,
    /// How much longer the disk is reported as stalling, so that a stall of all disks shows until each has recovered.
    stalling_for: Duration,
}

impl StallGauge {
    /// Takes a reading. `interval` is the planned time since the last one, so a process pause is no disk stall.
    pub fn read(&mut self, activity: DiskActivity, is_full: bool, interval: Duration, timeout: Duration) -> DiskState {
        if self.last.is_some_and(|last| last.commits != activity.commits) {
            self.last_stall = self.stuck_for;
        }
        let has_stalled = self.last.replace(activity) == Some(activity) && activity.has_work;
        self.stuck_for = if has_stalled { self.stuck_for + interval } else { Duration::ZERO };
        self.full_for = if is_full { self.full_for + interval } else { Duration::ZERO };
        self.stalling_for = match is_full || self.stuck_for >= timeout / 4 {
            true => timeout,
            false => self.stalling_for.saturating_sub(interval),
        };
        match () {
            // Report a full disk only after a delay, so that other brokers can notice that theirs are full too.
            () if self.full_for > timeout / 2 => DiskState::Full,
            () if self.stuck_for >= timeout => DiskState::Stuck,
            () if !self.stalling_for.is_zero() => DiskState::Stalling,
            () => DiskState::Good,
        }
    }

    pub fn stuck_for(&self) -> Duration {
        self.stuck_for
    }

    pub fn last_stall(&self) -> Duration {
        self.last_stall
    }
}

/// The total count, duration and size of a log directory's commits since startup.
#[derive(Clone, Copy, Debug, Default)]
pub struct Commits {
    pub count: u64,
    pub time: Duration,
    pub bytes: u64,
}

/// The mean commit time of one window, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct MeanCommitTime {
    total_ms: u32,
    /// The part of the mean commit time that the size of the commits does not explain.
    unexplained_ms: u32,
}

impl Commits {
    /// The mean commit time since the reading `earlier`, or `None` if nothing was committed.
    pub fn mean_since(&self, earlier: &Commits) -> Option<MeanCommitTime> {
        let count = self.count.checked_sub(earlier.count).filter(|count| *count > 0)?;
        let time = self.time.saturating_sub(earlier.time);
        let explained = Duration::from_secs_f64(self.bytes.saturating_sub(earlier.bytes) as f64 / BYTES_PER_SECOND_MIN);
        let mean_ms = |time: Duration| (time.as_millis() / u128::from(count)) as u32;
        Some(MeanCommitTime { total_ms: mean_ms(time), unexplained_ms: mean_ms(time.saturating_sub(explained)) })
    }
}

/// The mean commit times of the last windows.
#[derive(Debug, Default)]
pub struct CommitWindows {
    last: [Option<MeanCommitTime>; WINDOWS],
    /// Like `last`, but without single windows that had no commits, so that a slow disk with rare commits stays slow.
    /// Longer gaps count, or a disk would still seem slow when the peers that were slow with it no longer do.
    without_gaps: [Option<MeanCommitTime>; WINDOWS],
}

impl CommitWindows {
    pub fn push(&mut self, mean: Option<MeanCommitTime>) {
        let shift = |windows: &mut [Option<MeanCommitTime>; WINDOWS]| {
            windows.rotate_left(1);
            windows[WINDOWS - 1] = mean;
        };
        if mean.is_some() || self.last[WINDOWS - 1].is_none() {
            shift(&mut self.without_gaps);
        }
        shift(&mut self.last);
    }

    /// The lowest size-adjusted mean commit time of the last windows with commits, or `None` if there are too few.
    pub fn low_ms(&self) -> Option<u32> {
        self.without_gaps.iter().map(|mean| mean.map(|mean| mean.unexplained_ms)).min().flatten()
    }

    pub fn high_ms(&self) -> Option<u32> {
        self.last.iter().flatten().map(|mean| mean.total_ms).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes one reading for each letter, 250 ms apart, and returns the first letters of the states. `.` is an idle disk,
    /// `c` a completed commit with more work behind it, `w` work that waits, and `f` a full disk.
    fn states(readings: &str) -> String {
        let (mut gauge, mut groups) = (StallGauge::default(), 0);
        let read = |reading: char| {
            groups += u64::from(reading == 'c');
            let activity = DiskActivity { commits: groups, has_work: matches!(reading, 'c' | 'w') };
            match gauge.read(activity, reading == 'f', Duration::from_millis(250), Duration::from_secs(2)) {
                DiskState::Good => '.',
                DiskState::Stalling => 's',
                DiskState::Stuck => 'S',
                DiskState::Full => 'F',
                state => panic!("a gauge does not say {state:?}"),
            }
        };
        readings.chars().map(read).collect()
    }

    #[test]
    fn a_disk_that_is_idle_or_always_busy_is_good() {
        assert_eq!(states("............cccccccccccccwcwcw"), "..............................");
    }

    #[test]
    fn a_disk_is_stuck_only_while_it_is_and_stalling_for_a_while_afterwards() {
        assert_eq!(states(".wwwwwwwwwwc........"), "...ssssssSSsssssss..");
        assert_eq!(states(".ffffff........."), ".ssssFFsssssss..");
    }

    #[test]
    fn large_commits_and_one_bad_window_do_not_make_a_disk_slow() {
        let mean = |ms: u64, mib: u64| {
            Commits { count: 10, time: Duration::from_millis(10 * ms), bytes: (10 * mib) << 20 }
                .mean_since(&Commits::default())
        };
        let mut windows = CommitWindows::default();
        let mut push = |mean| {
            windows.push(mean);
            (windows.low_ms(), windows.high_ms())
        };
        assert_eq!(push(mean(900, 0)), (None, Some(900)));
        assert_eq!(push(mean(300, 0)), (None, Some(900)));
        assert_eq!(push(mean(400, 0)), (Some(300), Some(900)));
        assert_eq!(push(mean(350, 8)), (Some(0), Some(400)));
    }

    #[test]
    fn a_disk_with_rare_commits_stays_slow_until_it_has_been_idle_for_two_windows() {
        let slow = Commits { count: 1, time: Duration::from_millis(900), bytes: 0 }.mean_since(&Commits::default());
        let mut windows = CommitWindows::default();
        let push = |window: char| {
            windows.push(slow.filter(|_| window == 'c'));
            if windows.low_ms() == Some(900) { 'S' } else { '.' }
        };
        assert_eq!("c.c.c.cc.c...c.cc".chars().map(push).collect::<String>(), "....SSSSSSS.....S");
    }
}
