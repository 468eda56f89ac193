//! Runs clients that each have one request in flight, on one thread per client.
use std::time::Instant;

use counters::Latencies;

use crate::Span;
use crate::connection::Error;

/// One client, connected and ready.
pub trait Client: Send {
    /// Sends one request and waits for the response. Returns the work done: transactions, records or bytes.
    fn round_trip(&mut self) -> Result<u64, Error>;
}

pub struct RoundTrips {
    pub latencies: Latencies,
    /// The work done after the warm-up.
    pub work: u64,
    /// All work done, including that of the warm-up.
    pub total_work: u64,
}

impl RoundTrips {
    fn new() -> Self {
        Self { latencies: Latencies::default(), work: 0, total_work: 0 }
    }
}

/// Runs all clients for the duration, and reports their work and their round-trip latencies.
pub fn report(span: &Span, clients: Vec<impl Client>) -> Result<serde_json::Value, Error> {
    let RoundTrips { latencies, work, .. } = run(span, clients)?;
    Ok(serde_json::json!({
        "turns": latencies.count(),
        "done_per_second": work as f64 / span.measured().as_secs_f64(),
        "p50_ms": latencies.quantile_ms(0.5),
        "p99_ms": latencies.quantile_ms(0.99),
    }))
}

pub fn run(span: &Span, clients: Vec<impl Client>) -> Result<RoundTrips, Error> {
    let warm = Instant::now() + span.warm_up();
    let end = warm + span.measured();
    let work = |mut client| {
        let mut turns = RoundTrips::new();
        for _ in 0..span.requests_max() {
            let began = Instant::now();
            if began >= end {
                break;
            }
            let work = Client::round_trip(&mut client)?;
            turns.total_work += work;
            if began >= warm {
                turns.latencies.add(began.elapsed());
                turns.work += work;
            }
        }
        Ok::<_, Error>(turns)
    };
    let mut sum = RoundTrips::new();
    std::thread::scope(|scope| {
        let threads: Vec<_> = clients.into_iter().map(|client| scope.spawn(move || work(client))).collect();
        for thread in threads {
            let turns = thread.join().map_err(|_| "a client's thread panicked")??;
            sum.latencies.merge(&turns.latencies);
            sum.work += turns.work;
            sum.total_work += turns.total_work;
        }
        Ok::<_, Error>(())
    })?;
    Ok(sum)
}
