//! A limit on the bytes per second that replicas copy, which several tasks share and which changes at runtime. It
//! stands for Kafka's `ReplicationQuotaManager`, but spreads the bytes evenly, where Kafka lets ten seconds' worth pass
//! at once.
mod byte_rate;
mod rate_limiter;

use std::time::Duration;

use env::Instant;
use env::sync::Mutex;

pub(crate) use self::byte_rate::ByteRate;
pub use self::rate_limiter::RateLimiter;

pub struct Throttle {
    windows: QuotaWindows,
    state: Mutex<(RateLimiter, ByteRate)>,
}

/// The samples over which a quota is measured: `*.quota.window.num` and `*.quota.window.size.seconds`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct QuotaWindows {
    pub count: u32,
    pub length: Duration,
}

/// One read takes at most this fraction of a second's quota, unless a single batch is larger.
const READS_PER_SECOND: u64 = 10;

impl Throttle {
    /// Creates a throttle without a limit. It saves up the unused quota of half a window.
    pub fn new(windows: QuotaWindows) -> Self {
        let state = Mutex::new((RateLimiter::new(windows.length / 2), ByteRate::new(windows)));
        Self { windows, state }
    }

    /// The limit in bytes per second.
    pub fn rate(&self) -> Option<u64> {
        self.state.lock().0.rate()
    }

    /// Sets or removes the limit.
    pub fn set_rate(&self, bytes_per_second: Option<u64>, now: Instant) {
        self.state.lock().0.set_rate(bytes_per_second, now);
    }

    /// The time from which more may be copied. It is `now` unless the quota is exceeded.
    pub fn ready_at(&self, now: Instant) -> Instant {
        self.state.lock().0.ready_at(now)
    }

    /// How many bytes one read should ask for at most, so that the rate is even.
    pub fn read_bytes_max(&self) -> usize {
        self.rate().map_or(usize::MAX, |rate| (rate / READS_PER_SECOND).max(1) as usize)
    }

    /// Charges bytes that have waited for the throttle.
    pub fn record(&self, bytes: u64, now: Instant) {
        let (limiter, measured) = &mut *self.state.lock();
        limiter.record(bytes, now);
        measured.record(bytes, now);
    }

    /// Charges bytes that count towards the quota but never wait, such as those of a replica in the ISR.
    pub fn record_exempt(&self, bytes: u64, now: Instant) {
        let (limiter, measured) = &mut *self.state.lock();
        limiter.record_exempt(bytes, self.windows.span(), now);
        measured.record(bytes, now);
    }

    /// The mean of the charged bytes per second over the windows: Kafka's metric `byte-rate`.
    pub fn byte_rate(&self, now: Instant) -> u64 {
        self.state.lock().1.per_second(now)
    }
}

impl QuotaWindows {
    pub fn span(self) -> Duration {
        self.length.saturating_mul(self.count)
    }
}

impl Default for QuotaWindows {
    fn default() -> Self {
        Self { count: 11, length: Duration::from_secs(1) }
    }
}
