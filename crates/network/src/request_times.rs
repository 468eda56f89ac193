//! Histograms of request latency per API and phase, like Kafka's `RequestMetrics`. They are allocated on first use.
use std::sync::OnceLock;
use std::time::Duration;

use env::counters::{Distribution, Gauge, Histogram};

use crate::connection::RequestTimestamps;

pub struct RequestTimes {
    /// The number of requests that have been received but may not start yet.
    pub queued: Gauge,
    by_api: Box<[OnceLock<Box<ApiTimes>>]>,
}

/// The latency histograms of one API. A phase that took no time is not recorded; `read` adds it as a zero.
#[derive(Default)]
struct ApiTimes {
    total: Histogram,
    parts: [Histogram; PARTS.len()],
}

/// The phases of a request, in the order in which they occur.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RequestPhase {
    /// The request waits behind earlier requests of its connection, or because its client is throttled.
    RequestQueue,
    /// The time from the start of the handler until it completes or first has to wait.
    Local,
    /// The time from the handler's first wait until the response is ready.
    Remote,
    /// The time to write the response to the socket.
    ResponseSend,
}

pub const PARTS: [RequestPhase; 4] =
    [RequestPhase::RequestQueue, RequestPhase::Local, RequestPhase::Remote, RequestPhase::ResponseSend];

/// A snapshot of the latency histograms of one API.
#[derive(Clone, Debug)]
pub struct ApiDistributions {
    pub total: Distribution,
    /// The latency distribution of each phase, in the order of [`PARTS`].
    pub parts: [Distribution; PARTS.len()],
}

/// Shorter durations are not recorded, because the histogram would count them as zero anyway.
const RECORDED_MIN: Duration = Duration::from_nanos(250);

impl RequestTimes {
    pub fn new(apis: usize) -> Self {
        Self { queued: Gauge::new(), by_api: (0..apis).map(|_| OnceLock::new()).collect() }
    }

    #[inline]
    pub fn record(&self, api: usize, times: &RequestTimestamps) {
        let Some(of_api) = self.by_api.get(api) else { return };
        let of_api = of_api.get_or_init(Box::default);
        of_api.total.record(times.sent - times.received);
        for (part, histogram) in PARTS.into_iter().zip(&of_api.parts) {
            let took = part.took(times);
            if took >= RECORDED_MIN {
                histogram.record(took);
            }
        }
    }

    /// Like [`Self::read`], without the phases.
    pub fn total(&self, api: usize) -> Option<Distribution> {
        Some(self.by_api.get(api)?.get()?.total.read())
    }

    /// Returns a snapshot of an API's histograms, or `None` if it has had no request yet.
    pub fn read(&self, api: usize) -> Option<ApiDistributions> {
        let of_api = self.by_api.get(api)?.get()?;
        // The total is read last, so that no phase has more samples than the total.
        let mut parts = of_api.parts.each_ref().map(Histogram::read);
        let total = of_api.total.read();
        for part in &mut parts {
            part.add_instant(total.count().saturating_sub(part.count()));
        }
        Some(ApiDistributions { total, parts })
    }
}

impl ApiDistributions {
    pub fn add(&mut self, other: &ApiDistributions) {
        self.total.add(&other.total);
        self.parts.iter_mut().zip(&other.parts).for_each(|(part, other)| part.add(other));
    }
}

impl RequestPhase {
    #[inline]
    fn took(self, times: &RequestTimestamps) -> Duration {
        match self {
            RequestPhase::RequestQueue => times.begun - times.received,
            RequestPhase::Local => times.waits - times.begun,
            RequestPhase::Remote => times.answered - times.waits,
            RequestPhase::ResponseSend => times.sent - times.answered,
        }
    }
}

#[cfg(test)]
mod tests {
    use env::Instant;

    use super::*;

    #[test]
    fn parts_are_as_many_as_the_whole_and_add_up_to_it() {
        let times = RequestTimes::new(2);
        assert!(times.read(1).is_none());
        let at = |millis: u64| Instant(millis * 1_000_000);
        times.record(
            1,
            &RequestTimestamps { received: at(10), begun: at(10), waits: at(12), answered: at(15), sent: at(16) },
        );
        times.record(
            1,
            &RequestTimestamps { received: at(20), begun: at(21), waits: at(22), answered: at(22), sent: at(23) },
        );
        let read = times.read(1).unwrap();
        assert_eq!(read.total.count(), 2);
        assert!(read.parts.iter().all(|part| part.count() == 2));
        let sums: Vec<u128> = read.parts.iter().map(|part| part.sum().as_millis()).collect();
        assert_eq!(sums, [1, 3, 3, 2]);
        assert_eq!(read.total.sum().as_millis(), 9);
        assert!(times.read(0).is_none() && times.read(7).is_none());
        times.record(7, &RequestTimestamps::default()); // An API index that is out of range is ignored.
    }
}
