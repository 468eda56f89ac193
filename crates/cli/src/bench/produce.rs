//! `ottla bench produce` writes random records, at full speed or at a given rate, and measures each record's latency
//! until it is acknowledged.
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use clap::Args;
use client::producer::{AcknowledgedBatch, Producer, ProducerConfig, ProducerRecord};
use env::{Env, Instant};
use record::Compression;

use super::report::Report;
use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::produce::{Acks, Codec};
use crate::standard_streams::Console;
use crate::table_output::Output;

#[derive(Args, Debug)]
pub struct Produce {
    /// Topic to write to; the broker creates it if auto.create.topics.enable is on
    #[arg(add = crate::completions::topics())]
    topic: String,

    /// How many records to write
    #[arg(short, long, value_name = "COUNT", default_value_t = 1_000_000)]
    num: u64,

    /// Size of each record's value
    #[arg(short, long, value_name = "BYTES", default_value_t = 1024, value_parser = crate::connection_args::size_in(0..=100 << 20))]
    size: u32,

    /// Give the records this many different keys in turn [default: no keys]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    keys: Option<u64>,

    /// Records per second [default: as many as possible]
    #[arg(short, long, value_name = "RECORDS", value_parser = clap::value_parser!(u64).range(1..))]
    rate: Option<u64>,

    /// Send a batch when it has reached this size
    #[arg(long, value_name = "BYTES", default_value_t = 64 << 10, value_parser = crate::connection_args::size_in(1..=100 << 20))]
    batch_bytes: u32,

    /// Send a batch that is not full after this time, like linger.ms
    #[arg(long, value_name = "TIME", default_value = "5ms", value_parser = crate::connection_args::duration)]
    linger: Duration,

    /// Compression codec; random values hardly compress
    #[arg(short = 'z', long, value_enum, default_value_t)]
    compression: Codec,

    /// Required acknowledgements: all in-sync replicas, the leader (1) or none (0)
    #[arg(long, value_enum, default_value_t)]
    acks: Acks,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

/// The benchmark generates this many bytes of random records at its start, and writes them in turn. A new value for
/// each record would take a third of its CPU time, so it makes one only for a codec, which would find the repetition.
const RANDOM_BYTES: usize = 256 << 10;
/// A smaller record counts with this size, which bounds the number of records in memory and in a burst.
const RECORD_BYTES_MIN: usize = 64;
/// The benchmark generates at most this many bytes of records before it handles responses again.
const BURST_BYTES: usize = 256 << 10;
/// A key is a number of 64 bits in hexadecimal digits.
const KEY_BYTES: usize = 16;

impl Produce {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let (acks, compression) = (self.acks.code(), self.compression.compression());
        let (batch_bytes, linger) = (self.batch_bytes as usize, self.linger);
        let config = ProducerConfig { acks, compression, batch_bytes, linger, ..ProducerConfig::default() };
        let producer = Producer::open(session, self.topic, config).await?;
        let size = self.size as usize;
        let records =
            (0..RANDOM_BYTES.div_ceil(size.max(RECORD_BYTES_MIN))).map(|_| random_record(size, &env)).collect();
        let run = ProduceBenchmark {
            began: env.clock.now(),
            report: Report::new(Some(self.num), env.clock.now()),
            waiting: BTreeMap::new(),
            appended: 0,
            goal: self.num,
            records,
            size,
            keys: self.keys,
            is_compressed: compression != Compression::None,
            rate: self.rate,
            producer,
            env,
        };
        run.measure(self.output, console).await
    }
}

fn random_record(size: usize, env: &Env) -> ProducerRecord {
    let mut value = vec![0; size];
    env.rng.fill(&mut value);
    ProducerRecord { value: Some(value), ..ProducerRecord::default() }
}

struct ProduceBenchmark {
    env: Env,
    began: Instant,
    report: Report,
    producer: Producer,
    /// The creation time of each unacknowledged record, by partition. The producer's buffer limits their number.
    waiting: BTreeMap<i32, VecDeque<Instant>>,
    appended: u64,
    goal: u64,
    records: Vec<ProducerRecord>,
    size: usize,
    keys: Option<u64>,
    is_compressed: bool,
    rate: Option<u64>,
}

impl ProduceBenchmark {
    async fn measure(mut self, output: Output, console: &mut Console) -> Result<(), Failure> {
        let mut interrupted = console.interrupted();
        let mut was_interrupted = false;
        while self.appended < self.goal || !self.producer.is_empty() {
            let now = self.env.clock.now();
            let due = self.due(now);
            let has_capacity = self.producer.has_capacity();
            let wake = self.producer.dispatch(now, self.appended == self.goal);
            let next = if self.appended < self.goal && has_capacity { self.due_at(self.appended + 1) } else { None };
            let wake = wake.into_iter().chain(next).fold(self.report.next_progress_at(), Instant::min);
            tokio::select! {
                biased;
                () = &mut interrupted, if !was_interrupted => {
                    // After Ctrl-C, the records generated so far are still sent. A second Ctrl-C ends the process at
                    // once.
                    (was_interrupted, self.goal) = (true, self.appended);
                }
                done = self.producer.completion() => {
                    let acknowledged = self.producer.complete(done).await?;
                    self.note(&acknowledged);
                }
                () = std::future::ready(()), if self.appended < due && has_capacity => self.make(due, now),
                () = self.env.clock.sleep_until(wake) => {}
            }
            self.report.progress(self.env.clock.now(), console);
        }
        self.report.print(self.env.clock.now(), output, console)?;
        if was_interrupted { Err(Failure::interrupted()) } else { Ok(()) }
    }

    /// Returns how many records should have been generated by `now` at the target rate.
    fn due(&self, now: Instant) -> u64 {
        let Some(rate) = self.rate else { return self.goal };
        let due = now.since(self.began).as_nanos() * u128::from(rate) / 1_000_000_000;
        u64::try_from(due).unwrap_or(u64::MAX).min(self.goal)
    }

    /// Returns when record number `count` should be generated, or `None` if there is no target rate.
    fn due_at(&self, count: u64) -> Option<Instant> {
        let rate = self.rate?;
        // Round up, so that `due` includes this record at the returned time.
        let nanos = (u128::from(count) * 1_000_000_000).div_ceil(u128::from(rate));
        Some(self.began + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)))
    }

    fn make(&mut self, due: u64, now: Instant) {
        let timestamp_ms = Some(self.env.clock.wall_ms());
        let mut made_bytes = 0;
        while self.appended < due && made_bytes < BURST_BYTES {
            let index = (self.appended % self.records.len() as u64) as usize;
            self.appended += 1;
            // Measure a late record's latency from the time when it was due, to avoid coordinated omission.
            let since = self.due_at(self.appended).map_or(now, |at| at.min(now));
            let record = &mut self.records[index];
            (record.number, record.timestamp_ms) = (self.appended, timestamp_ms);
            record.key = self.keys.map(|keys| format!("{:0KEY_BYTES$x}", self.appended % keys).into_bytes());
            if let Some(value) = record.value.as_mut().filter(|_| self.is_compressed) {
                self.env.rng.fill(value);
            }
            self.waiting.entry(self.producer.append(record, now)).or_default().push_back(since);
            made_bytes += self.size.max(RECORD_BYTES_MIN);
        }
    }

    fn note(&mut self, acknowledged: &[AcknowledgedBatch]) {
        let now = self.env.clock.now();
        for AcknowledgedBatch { partition, records, .. } in acknowledged {
            for since in self.waiting.entry(*partition).or_default().drain(..*records as usize) {
                self.report.times.add(now.since(since));
            }
            self.report.records += *records as u64;
            self.report.bytes += *records as u64 * (self.size + self.keys.map_or(0, |_| KEY_BYTES)) as u64;
        }
    }
}
