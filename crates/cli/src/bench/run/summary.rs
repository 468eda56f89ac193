//! The result of a run, as two tables or as JSON, and the warnings that say when its figures need care.
use env::counters::Latencies;
use serde::Serialize;
use serde_json::json;

use super::load::Load;
use super::measurement::Measurement;
use super::payload::Payload;
use crate::bench::report::{mib, rounded};
use crate::command_error::Failure;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, counted};

/// Above this utilization of its threads, the benchmark may be what limits the rate.
const GENERATOR_BUSY_MAX: f64 = 0.9;
/// With fewer latencies than this, the p99 is merely the greatest one.
const SAMPLES_MIN: u64 = 100;

#[derive(Serialize)]
pub struct Summary {
    load: &'static str,
    topic: String,
    producers: u16,
    consumers: u16,
    partitions: i32,
    replication_factor: i16,
    transaction_version: Option<u8>,
    seconds: f64,
    offered_records_per_s: Option<u64>,
    /// This is `None` without a given rate, and for a run that has ended early. So is `backlog_records`.
    kept_rate: Option<bool>,
    backlog_records: Option<u64>,
    records_produced: u64,
    records_per_s: f64,
    mib_per_s: f64,
    records_consumed: u64,
    transactions: u64,
    retries: u64,
    errors: usize,
    generator_busy: Option<f64>,
    acknowledgement_ms: Option<Percentiles>,
    end_to_end_ms: Option<Percentiles>,
    transaction_ms: Option<Percentiles>,
    /// The number of transactions in the measurement, or else of records.
    #[serde(skip)]
    samples: u64,
}

/// What a summary says beyond the load and its measurement.
pub struct Circumstances {
    pub topic: String,
    pub replication_factor: i16,
    pub transaction_version: Option<u8>,
    /// Whether every producer has run to the end of the load.
    pub is_complete: bool,
    pub errors: usize,
    /// The share of the window in which this process's task threads were busy.
    pub generator_busy: Option<f64>,
}

#[derive(Serialize)]
struct Percentiles {
    p50: f64,
    p99: f64,
    p99_9: f64,
    max: f64,
}

impl Summary {
    pub fn new(load: &Load, measurement: &Measurement, run: Circumstances) -> Summary {
        let seconds = measurement.duration().as_secs_f64();
        assert!(seconds > 0.0, "only a run that has got beyond its warm-up has a summary");

        let records = measurement.produced.in_window;
        let judged_rate = load.rate.filter(|_| run.is_complete);
        Summary {
            load: load.name,
            topic: run.topic,
            producers: load.producers,
            consumers: load.consumers,
            partitions: load.partitions,
            replication_factor: run.replication_factor,
            transaction_version: run.transaction_version,
            seconds: rounded(seconds),
            offered_records_per_s: load.rate,
            kept_rate: judged_rate.map(|rate| measurement.has_kept(rate, load)),
            backlog_records: judged_rate.map(|_| measurement.backlog()),
            records_produced: records,
            records_per_s: rounded(records as f64 / seconds),
            mib_per_s: rounded(mib(records * Payload::record_bytes(load) as u64) / seconds),
            records_consumed: measurement.consumed.iter().map(|tally| tally.in_window).sum(),
            transactions: measurement.transactions,
            retries: measurement.retries,
            errors: run.errors,
            generator_busy: run.generator_busy.map(rounded),
            acknowledgement_ms: Percentiles::of(&measurement.acknowledgement),
            end_to_end_ms: Percentiles::of(&measurement.end_to_end),
            transaction_ms: Percentiles::of(&measurement.transaction),
            samples: if load.transaction_records.is_some() { measurement.transactions } else { records },
        }
    }

    pub fn print(&self, output: Output, console: &mut Console) -> Result<(), Failure> {
        match output {
            Output::Json => console.print(&json!([self]).to_string())?,
            Output::Table => self.print_tables(console)?,
        }
        console.flush()?;

        if let (Some(false), Some(rate), Some(backlog)) =
            (self.kept_rate, self.offered_records_per_s, self.backlog_records)
        {
            console.say(&format!(
                "warning: the cluster did not keep the rate of {rate} records/s, and was {} behind at the end; the \
                 latencies are too low if some of those were never sent",
                counted(backlog, "record")
            ));
        }
        if self.samples < SAMPLES_MIN {
            console.say(&format!(
                "warning: the measurement has only {}, which is too few for a p99; raise --duration or --rate",
                counted(self.samples, if self.transaction_version.is_some() { "transaction" } else { "record" })
            ));
        }
        if let Some(busy) = self.generator_busy.filter(|busy| *busy > GENERATOR_BUSY_MAX) {
            console.say(&format!(
                "warning: the benchmark itself was busy for {:.0} % of the time, so the cluster may be faster than this; \
                 give it more cores, or run it on several machines",
                busy * 100.0
            ));
        }
        Ok(())
    }

    fn print_tables(&self, console: &mut Console) -> Result<(), Failure> {
        let columns = &[
            "LOAD",
            "SECONDS",
            "OFFERED_PER_S=offered_records_per_s",
            "RECORDS_PER_S",
            "MIB_PER_S",
            "PRODUCED=records_produced",
            "CONSUMED=records_consumed",
            "TRANSACTIONS",
            "RETRIES",
            "ERRORS",
        ];
        Table::of(columns, [self]).print(Output::Table, console)?;
        console.print("")?;

        let mut table = Table::new(&["LATENCY", "P50_MS", "P99_MS", "P99_9_MS", "MAX_MS"]);
        for (name, percentiles) in [
            ("acknowledgement", &self.acknowledgement_ms),
            ("end-to-end", &self.end_to_end_ms),
            ("transaction", &self.transaction_ms),
        ] {
            if let Some(Percentiles { p50, p99, p99_9, max }) = percentiles {
                table.row(vec![json!(name), json!(p50), json!(p99), json!(p99_9), json!(max)]);
            }
        }
        table.print(Output::Table, console)
    }
}

impl Percentiles {
    fn of(latencies: &Latencies) -> Option<Percentiles> {
        let [p50, p99, p99_9] = [0.5, 0.99, 0.999].map(|share| rounded(latencies.quantile_ms(share)));
        (latencies.count() > 0).then(|| Percentiles { p50, p99, p99_9, max: rounded(latencies.max_ms()) })
    }
}
