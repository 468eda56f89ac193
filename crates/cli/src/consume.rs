//! `ottla consume` prints the records of topics, with or without a consumer group. Without one it commits no offsets.
use std::io::{self, Write};
use std::pin::Pin;
use std::time::Duration;

use clap::{Args, ValueEnum};
use client::admin::topics;
use client::consumer::fetcher::Flow;
use client::consumer::{Consumer, RecordSink};
use client::offset_lookup::{OffsetRange, OffsetSpec};
use client::search::Leaders;
use env::Env;
use record::{Record, TopicPartition};

use crate::command_error::Failure;
use crate::record_decoding::{DecodeArgs, DecodedParts, HeldRecord, RecordDecoder};
use crate::record_format::Format;
use crate::registry_args::{Connections, RegistryArgs};
use crate::standard_streams::Console;
use crate::transaction::warn_of_held_back;

#[derive(Args, Debug)]
pub struct Consume {
    /// Topics to read
    #[arg(required = true, add = crate::completions::topics())]
    topics: Vec<String>,

    /// Where to start, or START:STOP: start, end, 42, +10, -10, @-1h, @2026-11-26, -10:end; with --group it applies to
    /// partitions without a committed offset [default: start]
    #[arg(short, long, value_parser = crate::offset_syntax::parse_range, allow_hyphen_values = true)]
    offset: Option<OffsetRange>,

    /// Read only these partitions, separated by commas
    #[arg(short, long, value_delimiter = ',', conflicts_with = "group")]
    partition: Vec<i32>,

    /// Read as a member of this group, and commit what was read
    #[arg(short, long, add = crate::completions::groups())]
    group: Option<String>,

    /// Stop after this many records
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    num: Option<u64>,

    /// Stop at the current end offset of each partition
    #[arg(short, long)]
    exit: bool,

    /// How to print a record: %t topic, %p partition, %o offset, %k key, %v value, %h headers, %T time, %K %V sizes; or json
    #[arg(short, long, default_value = "%v\\n", value_parser = Format::parse)]
    format: Format,

    /// Read from replicas in this rack, if the brokers have a replica.selector.class [default: client.rack of --command-config]
    #[arg(long)]
    rack: Option<String>,

    /// With read_committed, aborted records are left out, and a partition ends where an open transaction begins
    #[arg(long, visible_alias = "isolation-level", value_name = "LEVEL", value_enum, default_value_t)]
    isolation: Isolation,

    #[command(flatten)]
    decode: DecodeArgs,

    #[command(flatten)]
    connect: RegistryArgs,
}

/// The values of Kafka's `isolation.level`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, ValueEnum)]
#[value(rename_all = "snake_case")]
enum Isolation {
    #[value(alias = "read-committed")]
    ReadCommitted,
    #[default]
    #[value(alias = "read-uncommitted")]
    ReadUncommitted,
}

/// Formatted records are written to stdout in chunks of about this size.
const OUT_BYTES: usize = 64 * 1024;
/// A leader that hangs must not hold up the other partitions for the sake of a warning.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

pub async fn run(consume: Consume, env: Env, console: &mut Console) -> Result<(), Failure> {
    let Connections { session, rack, registry } = consume.connect.open(&env, console)?;
    let format = consume.format;
    let decoder = consume.decode.decoder(registry, format.prints(), format == Format::Json, &env, console)?;
    let partitions = topics::select_partitions(&session, &consume.topics, &consume.partition).await?;
    let mut range = consume.offset.unwrap_or(OffsetRange { start: OffsetSpec::Start, end: None });
    range.end = range.end.or(consume.exit.then_some(OffsetSpec::End));
    if consume.isolation == Isolation::ReadCommitted {
        for topic in &consume.topics {
            let leaders = Leaders::of(&session, topic, &consume.partition, LOOKUP_TIMEOUT).await?;
            // The consumer itself reports what fails here.
            let offsets = leaders.without_retries().offsets_held_back().await.unwrap_or(0);
            warn_of_held_back(offsets, topic, "--isolation read_uncommitted", console);
        }
    }
    let interrupted = console.interrupted();
    let printer = RecordPrinter { console, format, decoder, held: None, left: consume.num, out: Vec::new() };
    let consumer = Consumer::new(session, range, printer, interrupted)
        .in_rack(consume.rack.or(rack))
        .read_committed(consume.isolation == Isolation::ReadCommitted);
    Ok(match consume.group {
        Some(group) => consumer.consume_in_group(group, consume.topics).await,
        None => consumer.consume_partitions(partitions).await,
    }?)
}

struct RecordPrinter<'a> {
    console: &'a mut Console,
    format: Format,
    decoder: RecordDecoder,
    /// The record at which the printer has stopped to fetch a schema.
    held: Option<(TopicPartition, HeldRecord)>,
    /// How many more records to print, if `--num` sets a limit.
    left: Option<u64>,
    /// Formatted records that are not yet written to stdout.
    out: Vec<u8>,
}

impl RecordPrinter<'_> {
    /// Empties the buffer even after an error, since a part of it may have been written.
    fn write_out(&mut self) -> io::Result<()> {
        let written = self.console.output().write_all(&self.out);
        self.out.clear();
        written
    }

    fn print(&mut self, partition: &TopicPartition, record: &Record<'_>, decoded: &DecodedParts) -> io::Result<Flow> {
        let (topic, partition) = (&*partition.topic, partition.partition);
        self.decoder.warn(decoded, topic, partition, record.offset.0, self.console);
        self.format.put(topic, partition, record, decoded, self.console.output_is_terminal, &mut self.out);
        if self.out.len() >= OUT_BYTES {
            self.write_out()?;
        }
        self.left = self.left.map(|left| left - 1);
        Ok(if self.left == Some(0) { Flow::Stop } else { Flow::Continue })
    }
}

impl RecordSink for RecordPrinter<'_> {
    fn write(&mut self, partition: &TopicPartition, record: &Record<'_>) -> io::Result<Flow> {
        match self.decoder.decode_cached(&partition.topic, record) {
            Ok(decoded) => self.print(partition, record, &decoded),
            Err(held) => {
                self.held = Some((partition.clone(), held));
                Ok(Flow::Stop)
            }
        }
    }

    fn resume(&mut self) -> Pin<Box<dyn Future<Output = io::Result<Flow>> + Send + '_>> {
        Box::pin(async move {
            let Some((partition, held)) = self.held.take() else { return Ok(Flow::Stop) };
            let record = held.record();
            let decoded = self.decoder.decode(&partition.topic, &record).await;
            self.print(&partition, &record, &decoded)
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        self.write_out()?;
        self.console.flush_output()
    }

    fn warn(&mut self, message: &str) {
        self.console.say(&format!("ottla: {message}"));
    }
}
