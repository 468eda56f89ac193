//! `ottla bench consume` reads topics as fast as it can, discards the records, and measures how long each fetch takes.
use std::collections::BTreeMap;
use std::io;

use clap::Args;
use client::admin::topics;
use client::consumer::fetcher::{Fetcher, Flow};
use client::consumer::{RecordSink, positions};
use client::offset_lookup::{OffsetRange, OffsetSpec};
use env::Env;
use record::{Record, TopicPartition};

use super::report::Report;
use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;
use crate::table_output::Output;

#[derive(Args, Debug)]
pub struct Consume {
    /// Topics to read
    #[arg(required = true, add = crate::completions::topics())]
    topics: Vec<String>,

    /// Where to start, or START:STOP: start, end, 42, +10, -10, @-1h, @2026-11-26, -10:end [default: from the start to
    /// the current end; with --num, until COUNT records are read]
    #[arg(long, value_name = "OFFSET", value_parser = crate::offset_syntax::parse_range, allow_hyphen_values = true)]
    offset: Option<OffsetRange>,

    /// Stop after this many records
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    num: Option<u64>,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl Consume {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let partitions = topics::select_partitions(&session, &self.topics, &[]).await?;
        let mut range = self.offset.unwrap_or(OffsetRange { start: OffsetSpec::Start, end: None });
        if self.num.is_none() {
            range.end = range.end.or(Some(OffsetSpec::End));
        }

        let positions = positions(&session, range, &partitions, &BTreeMap::new(), false).await?;
        let there = positions.values().map(|position| position.end.map(|end| (end - position.next).max(0) as u64));
        let there = there.sum::<Option<u64>>();
        let goal = there.into_iter().chain(self.num).min();
        let mut fetcher = Fetcher::new(positions);
        let mut interrupted = console.interrupted();
        let mut was_interrupted = false;
        let mut report = Report::new(goal, env.clock.now());
        let mut left = self.num;
        while !fetcher.is_at_end() {
            let retry = fetcher.dispatch(&session, env.clock.now());
            let wake = retry.into_iter().fold(report.next_progress_at(), env::Instant::min);
            let done = tokio::select! {
                biased;
                () = &mut interrupted => {
                    was_interrupted = true;
                    break;
                }
                done = fetcher.completion() => Some(done),
                () = env.clock.sleep_until(wake) => None,
            };
            if let Some(done) = done {
                let (before, took) = (report.records, done.took);
                let mut counter = RecordCounter { report: &mut report, left: &mut left, console };
                let go = fetcher.complete(&session, done, &mut counter).await?;
                // An empty Fetch response only waited for new records, so its latency is not measured.
                if report.records > before {
                    report.times.add(took);
                }

                if go == Flow::Stop {
                    break;
                }
            }
            report.progress(env.clock.now(), console);
        }
        report.print(env.clock.now(), self.output, console)?;
        if was_interrupted { Err(Failure::interrupted()) } else { Ok(()) }
    }
}
struct RecordCounter<'a> {
    report: &'a mut Report,
    left: &'a mut Option<u64>,
    console: &'a mut Console,
}

impl RecordSink for RecordCounter<'_> {
    fn write(&mut self, _: &TopicPartition, record: &Record<'_>) -> io::Result<Flow> {
        self.report.records += 1;
        self.report.bytes += (record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len)) as u64;
        *self.left = self.left.map(|left| left - 1);
        Ok(if *self.left == Some(0) { Flow::Stop } else { Flow::Continue })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn warn(&mut self, message: &str) {
        self.console.end_progress();
        self.console.say(&format!("ottla: {message}"));
    }
}
