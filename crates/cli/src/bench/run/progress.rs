//! Shows the phase of a run and its recent rate and latency on stderr. A terminal gets one line that is updated, and a
//! log gets a new line now and then.
use std::time::Duration;

use env::Instant;

use super::shared_state::SharedState;
use crate::standard_streams::Console;

const TERMINAL_INTERVAL: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(5);

pub struct Progress {
    interval: Duration,
    shown_at: Instant,
    produced_then: u64,
}

impl Progress {
    pub fn new(now: Instant, console: &Console) -> Progress {
        let interval = if console.errors_are_terminal { TERMINAL_INTERVAL } else { LOG_INTERVAL };
        Progress { interval, shown_at: now, produced_then: 0 }
    }

    pub fn next_at(&self) -> Instant {
        self.shown_at + self.interval
    }

    pub fn show_if_due(&mut self, shared: &SharedState, now: Instant, console: &mut Console) {
        if now < self.next_at() {
            return;
        }

        let mut measurement = shared.measurement.lock();
        let start = measurement.window.start;
        let produced = measurement.produced.total;
        let acknowledgement = std::mem::take(&mut measurement.recent_acknowledgement);
        let end_to_end = std::mem::take(&mut measurement.recent_end_to_end);
        drop(measurement);

        let part = |from: Instant, to: Instant| format!("{}/{} s", now.since(from).as_secs(), to.since(from).as_secs());
        let mut line = match now {
            _ if now < start => format!("warm-up {}", part(shared.began, start)),
            _ if now < shared.end => part(start, shared.end),
            _ => "waiting for the last records".to_owned(),
        };
        let rate = (produced - self.produced_then) as f64 / now.since(self.shown_at).as_secs_f64();
        line += &format!("  {rate:.0} records/s");
        for (name, latencies) in [("ack", acknowledgement), ("end-to-end", end_to_end)] {
            if latencies.count() > 0 {
                line += &format!("  {name} p99 {:.1} ms", latencies.quantile_ms(0.99));
            }
        }

        match console.errors_are_terminal {
            true => console.progress(&line),
            false => console.say(&format!("  {line}")),
        }
        (self.shown_at, self.produced_then) = (now, produced);
    }
}
