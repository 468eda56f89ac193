//! The constants of catch-up. `bench/limits.py --rows 3` measures their effect.
use std::time::Duration;

const MIB: u64 = 1 << 20;

// Which replicas catch up.

/// A replica outside the ISR that lacks more than this is far behind. After a short restart most lack less.
pub const FAR_BYTES: u64 = 8 * MIB;
/// A replica that lacks at most this, or at most one more read, is handed to the in-sync fetcher.
pub const NEAR_BYTES: u64 = MIB;
/// While a replica may be handed over, the in-sync fetcher's requests wait at most this long for records.
pub const HANDOVER_WAIT_MAX: Duration = Duration::from_millis(100);

// The size of reads, which is also the most that catch-up adds to one group commit.

/// One read has the bytes of this time at the current limit, or at the highest rate reached if that is lower. So even a
/// saturated disk takes about this long for a commit, and a producer waits for two at most.
pub const READ_TIME: Duration = Duration::from_millis(4);
/// A smaller read would often be written to the journal first, and so twice.
pub const READ_BYTES_MIN: u64 = 288 << 10;
pub const READ_BYTES_MAX: u64 = 8 * MIB;
/// Unused rate is saved up for this long.
pub const BURST: Duration = Duration::from_millis(10);

// The signal: the delay that producers see.

/// A higher quantile of one tick is mostly noise, and would drive the rate to the floor on a busy machine.
pub const QUANTILE: f64 = 0.95;
pub const TICK: Duration = Duration::from_millis(250);
/// The delay is judged once there are this many samples, or once they have been gathered for `SAMPLING_MAX`.
pub const SAMPLES_MIN: u64 = 50;
pub const SAMPLING_MAX: Duration = Duration::from_secs(1);
/// After this long without a sample, the broker has no producers, and there is no limit.
pub const PRODUCERS_GONE_AFTER: Duration = Duration::from_secs(2);
/// The baseline is measured anew during the first `PAUSE` of each `PAUSE_PERIOD` of the cluster's time. All brokers
/// pause at once, since they may share a disk or a link.
pub const PAUSE: Duration = Duration::from_secs(1);
pub const PAUSE_PERIOD: Duration = Duration::from_secs(20);
/// The rate and the baseline are forgotten after this long without catch-up.
pub const IDLE_AFTER: Duration = Duration::from_secs(5);

// The rate, in bytes per second.

/// The rate grows while the delay is at most this factor of the baseline, plus this time.
pub const GROW_BELOW: (f64, Duration) = (1.25, Duration::from_millis(3));
/// The rate shrinks while the delay is above this factor of the baseline, plus this time.
pub const SHRINK_ABOVE: (f64, Duration) = (1.5, Duration::from_millis(6));
pub const START_RATE: f64 = (8 * MIB) as f64;
/// At first a probe doubles the rate in each tick, whatever the delay, to learn what the disks and the network can do.
/// It ends after this time at the latest.
pub const PROBE_MAX: Duration = Duration::from_secs(5);
/// The probe doubles a rate of which this share is used.
pub const PROBE_USED: f64 = 2.0 / 3.0;
/// Otherwise it ends, unless the tick has copied this many times as fast as any earlier one.
pub const PROBE_RISE: f64 = 1.25;
/// After the probe the rate doubles until the delay first rises, and grows by this factor from then on.
pub const GROWTH: f64 = 1.05;
pub const SHRINKAGE: f64 = 0.5;
/// The rate is never below this factor of the write rate of the partitions that catch up, plus this rate.
pub const FLOOR: (f64, f64) = (1.25, MIB as f64);
/// Except while the baseline is measured, the rate is also never below this share of the highest rate that catch-up has
/// reached, which the disks and the network are known to sustain.
/// Syncs keep that rate below the disk's speed, of which this is to be a quarter.
pub const FLOOR_SHARE: f64 = 0.4;
/// The share for a partition that lacks a replica, which is to be half of the disk's speed.
pub const URGENT_FLOOR_SHARE: f64 = 0.8;
/// The write rate is a mean over about this time.
pub const WRITE_RATE_TIME: Duration = Duration::from_secs(5);
