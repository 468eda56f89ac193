//! Prints a benchmark's progress line while it runs, and one row of results at its end.
use std::time::Duration;

use env::Instant;
use env::counters::Latencies;
use serde_json::{Value, json};

use crate::command_error::Failure;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table};

/// The interval at which the progress line is updated.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

const BAR_WIDTH: usize = 20;

pub struct Report {
    began: Instant,
    /// The total number of records in the benchmark, if it is known.
    goal: Option<u64>,
    pub records: u64,
    pub bytes: u64,
    /// The latency of each produced record, or of each Fetch request that returned records.
    pub times: Latencies,
    next_progress_at: Instant,
    records_then: u64,
    bytes_then: u64,
}

impl Report {
    pub fn new(goal: Option<u64>, now: Instant) -> Report {
        let (records, bytes, next_progress_at) = (0, 0, now + PROGRESS_INTERVAL);
        let times = Latencies::default();
        Report { began: now, goal, records, bytes, times, next_progress_at, records_then: 0, bytes_then: 0 }
    }

    /// Returns when the progress line is updated next.
    pub fn next_progress_at(&self) -> Instant {
        self.next_progress_at
    }

    /// Updates the progress line if the interval has passed. It is shown only on a terminal.
    pub fn progress(&mut self, now: Instant, console: &mut Console) {
        if now < self.next_progress_at {
            return;
        }
        let seconds = (now.since(self.next_progress_at) + PROGRESS_INTERVAL).as_secs_f64();
        let share = match self.goal {
            Some(goal) if goal > 0 => bar(self.records as f64 / goal as f64),
            _ => String::new(),
        };
        let records = (self.records - self.records_then) as f64 / seconds;
        let mib = mib(self.bytes - self.bytes_then) / seconds;
        let p99 = self.times.quantile_ms(0.99);
        console.progress(&format!("{share}{records:.0} records/s  {mib:.1} MiB/s  p99 {p99:.1} ms"));
        (self.records_then, self.bytes_then) = (self.records, self.bytes);
        self.next_progress_at = now + PROGRESS_INTERVAL;
    }

    pub fn print(&self, now: Instant, output: Output, console: &mut Console) -> Result<(), Failure> {
        console.end_progress();
        let seconds = now.since(self.began).as_secs_f64();
        let per_second = |amount: f64| json!(if seconds > 0.0 { rounded(amount / seconds) } else { 0.0 });
        let ms = |time: f64| if self.times.count() > 0 { json!(rounded(time)) } else { Value::Null };
        let mut table = Table::new(&[
            "RECORDS",
            "BYTES",
            "SECONDS",
            "RECORDS_PER_S",
            "MIB_PER_S",
            "MEAN_MS",
            "P50_MS",
            "P95_MS",
            "P99_MS",
            "P99_9_MS",
            "MAX_MS",
        ]);
        table.row(vec![
            json!(self.records),
            json!(self.bytes),
            json!(rounded(seconds)),
            per_second(self.records as f64),
            per_second(mib(self.bytes)),
            ms(self.times.mean_ms()),
            ms(self.times.quantile_ms(0.5)),
            ms(self.times.quantile_ms(0.95)),
            ms(self.times.quantile_ms(0.99)),
            ms(self.times.quantile_ms(0.999)),
            ms(self.times.max_ms()),
        ]);
        table.print(output, console)
    }
}

/// Draws a progress bar for a fraction between 0 and 1.
fn bar(share: f64) -> String {
    let done = "#".repeat((share * BAR_WIDTH as f64) as usize);
    format!("[{done:<BAR_WIDTH$}] {:>5.1} %  ", share * 100.0)
}

pub fn mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

/// Rounds to three decimal places.
pub fn rounded(number: f64) -> f64 {
    (number * 1000.0).round() / 1000.0
}
