//! `ottla topic search` prints the records of a topic that meet conditions. The brokers search, and send only those.
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use client::offset_lookup::{OffsetRange, OffsetSpec};
use client::record_text;
use client::registry::{Decoded, Schemas};
use client::search::{self as client_search, Found, Leaders, Progress, SearchRequest};
use env::{Env, Instant};
use search::{Filter, FoundRecord, KeyType, Payload};

use crate::command_error::Failure;
use crate::offset_syntax::{parse_range, parse_time};
use crate::record_decoding::{DecodeArgs, DecodedParts, NOT_DECODED, RecordDecoder};
use crate::record_format::{Format, put_json};
use crate::registry_args::{Connections, RegistryArgs};
use crate::standard_streams::Console;
use crate::table_output::{counted, size};
use crate::transaction::warn_of_held_back;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// With `--follow`, the search looks for an open transaction this often, until it has warned of one.
const HELD_BACK_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Args, Debug)]
pub struct Search {
    /// Topic to search
    #[arg(add = crate::completions::topics())]
    topic: String,

    /// Text that the key, the value or a header contains
    text: Option<String>,

    /// A regular expression that is found in the key, the value or a header
    #[arg(short = 'E', long, value_name = "PATTERN")]
    regex: Option<String>,

    /// Ignore the case of the text and of --regex
    #[arg(short, long)]
    ignore_case: bool,

    /// The whole key
    #[arg(short, long)]
    key: Option<String>,

    /// Compare and print keys as Java's serializers write this type: int, long, double or uuid
    #[arg(long, value_name = "TYPE")]
    key_type: Option<KeyType>,

    /// A header that the record has; may be repeated
    #[arg(short = 'H', long, value_name = "NAME[=VALUE]")]
    header: Vec<String>,

    /// A condition on a field of a JSON, Avro or Protobuf value, with = != < <= > >= ~ (contains) && ||, such as 'items[*].price >= 10'; may be repeated
    #[arg(short = 'F', long, value_name = "CONDITION")]
    field: Vec<String>,

    /// Only records with this timestamp or a later one: -1h, 2026-11-26, 2026-11-26T10:00:00Z
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true)]
    since: Option<OffsetSpec>,

    /// Only records with an earlier timestamp, even if they arrived later; --offset :@TIME is faster, and misses those
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true)]
    until: Option<OffsetSpec>,

    /// Where to start, or START:STOP: start, end, 42, +10, -10, @-1h, @2026-11-26, -10:end [default: start:end]
    #[arg(short, long, value_parser = parse_range, allow_hyphen_values = true)]
    offset: Option<OffsetRange>,

    /// Search only these partitions, separated by commas
    #[arg(short, long, value_delimiter = ',')]
    partition: Vec<i32>,

    /// Search each partition from its end backward
    #[arg(long)]
    newest: bool,

    /// Go on with new records until Ctrl-C
    #[arg(long, conflicts_with = "newest")]
    follow: bool,

    /// Also search aborted and open transactions; the formats json and csv mark their records, and have the markers too
    #[arg(long)]
    uncommitted: bool,

    /// Stop after this many records
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    num: Option<u64>,

    /// How to print a record: %t topic, %p partition, %o offset, %k key, %v value, %h headers, %T time, %K %V sizes; or json, or csv
    #[arg(short, long, default_value = "%v\\n", value_parser = parse_format)]
    format: SearchFormat,

    #[command(flatten)]
    decode: DecodeArgs,

    #[command(flatten)]
    connect: RegistryArgs,
}

#[derive(Clone, Debug)]
enum SearchFormat {
    Csv,
    OfConsume(Format),
}

fn parse_format(text: &str) -> Result<SearchFormat, String> {
    if text == "csv" { Ok(SearchFormat::Csv) } else { Format::parse(text).map(SearchFormat::OfConsume) }
}

/// What the command has done so far.
#[derive(Default)]
struct Tally {
    printed: u64,
    has_skipped: bool,
    notes_shown: usize,
    progress: Progress,
    shown_at: Instant,
}

impl Search {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let request = self.request(env.clock.wall_ms())?;
        let (interrupted, mut tally) = (console.interrupted(), Tally::default());
        let ended = tokio::select! {
            biased;
            () = interrupted => if self.follow { Ok(()) } else { Err(Failure::interrupted()) },
            ended = Box::pin(self.search(&env, request, &mut tally, console)) => ended,
        };
        console.end_progress();
        console.flush()?;
        if console.errors_are_terminal && !self.follow && tally.progress.offsets > 0 {
            console.say(&tally.describe());
        }
        ended?;
        match tally.has_skipped {
            true => Err(Failure::unfinished("some records could not be searched, so matches may be missing")),
            false => Ok(()),
        }
    }

    fn request(&self, now_ms: i64) -> Result<SearchRequest, Failure> {
        let time_ms = |time| match time {
            Some(OffsetSpec::Ago(ms)) => Some(now_ms.saturating_sub(ms)),
            Some(OffsetSpec::Time(ms)) => Some(ms),
            _ => None,
        };
        let filter = Filter {
            text: self.text.clone(),
            pattern: self.regex.clone(),
            ignore_case: self.ignore_case,
            key: self.key.clone(),
            key_type: self.key_type.filter(|_| self.key.is_some()),
            headers: self.header.clone(),
            fields: self.field.clone(),
            since_ms: time_ms(self.since),
            until_ms: time_ms(self.until),
        };
        filter.check().map_err(Failure::usage)?;
        let OffsetRange { start, end } = self.offset.unwrap_or(OffsetRange { start: OffsetSpec::Start, end: None });
        if self.follow && end.is_some() {
            return Err(Failure::usage("--follow does not stop, but --offset says where to stop"));
        }
        let (end, newest_first, uncommitted) = (end.unwrap_or(OffsetSpec::End), self.newest, self.uncommitted);
        Ok(SearchRequest { start, end, cursor: None, newest_first, filter, uncommitted, payload_bytes_max: None })
    }

    async fn search(
        &self,
        env: &Env,
        mut request: SearchRequest,
        tally: &mut Tally,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let Connections { session, registry, .. } = self.connect.open(env, console)?;
        let (mut prints, is_json) = match &self.format {
            SearchFormat::Csv => ([true; 2], false),
            SearchFormat::OfConsume(format) => (format.prints(), *format == Format::Json),
        };
        let schemas = registry.as_ref().ok().map(|registry| Arc::new(Schemas::new(registry.clone(), env.clone())));
        prints[0] &= self.key_type.is_none();
        let mut decoder = self.decode.decoder(registry, prints, is_json, env, console)?;
        if matches!(self.format, SearchFormat::Csv) {
            console.write(record_text::CSV_HEADER.as_bytes())?;
        }
        let mut held_back_due = if self.uncommitted { Instant::NEVER } else { env.clock.now() };
        loop {
            let mut leaders = Leaders::of(&session, &self.topic, &self.partition, session.timeout()).await?;
            if env.clock.now() >= held_back_due {
                let offsets = leaders.offsets_held_back().await?;
                warn_of_held_back(offsets, &self.topic, "--uncommitted", console);
                held_back_due = if offsets > 0 { Instant::NEVER } else { env.clock.now() + HELD_BACK_INTERVAL };
            }
            let mut search = client_search::Search::open(&session, leaders, request.clone()).await?;
            if let Some(schemas) = &schemas {
                search = search.with_schemas(schemas.clone());
            }
            while self.left(tally) > 0
                && let Some(found) = search.next(self.left(tally)).await?
            {
                tally.progress = search.progress();
                self.report(&mut search, tally, console);
                self.print(&found, &mut decoder, tally, console).await?;
                if !self.follow && env.clock.now().since(tally.shown_at) >= PROGRESS_INTERVAL {
                    console.progress(&tally.describe());
                    tally.shown_at = env.clock.now();
                }
            }
            console.end_progress();
            let notes = search.notes();
            // With `--follow`, each round would have a count of its own.
            if notes.len() > tally.notes_shown {
                tally.notes_shown = notes.len();
                notes.into_iter().for_each(|note| console.warn_once(note));
            }
            console.end(search.take_failures())?;
            if !self.follow || self.left(tally) == 0 {
                return Ok(());
            }
            console.flush()?;
            request.cursor = Some(search.cursor());
            env.clock.sleep_until(env.clock.now() + client_search::FOLLOW_INTERVAL).await;
        }
    }

    /// How many more records may be printed.
    fn left(&self, tally: &Tally) -> usize {
        (self.num.unwrap_or(u64::MAX) - tally.printed).min(u32::MAX.into()) as usize
    }

    fn report(&self, search: &mut client_search::Search, tally: &mut Tally, console: &mut Console) {
        for warning in search.take_warnings() {
            console.end_progress();
            console.say(&format!("warning: {warning}"));
            tally.has_skipped = true;
        }
        for broker in search.fetched_from() {
            console.end_progress();
            console.warn_once(format!(
                "broker {broker} runs Kafka or an older release of Ottla, so its records are fetched and searched here"
            ));
        }
    }

    async fn print(
        &self,
        found: &Found,
        decoder: &mut RecordDecoder,
        tally: &mut Tally,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let (mut out, is_terminal) = (Vec::new(), console.output_is_terminal);
        let (topic, partition) = (&self.topic, found.partition);
        for record in &found.records {
            if self.left(tally) == 0 {
                break;
            }
            let decoded = match (!record.is_marker()).then(|| record.with_record(|it| decoder.decode_cached(topic, it)))
            {
                None => NOT_DECODED,
                Some(Ok(decoded)) => decoded,
                Some(Err(held)) => decoder.decode(topic, &held.record()).await,
            };
            decoder.warn(&decoded, topic, partition, record.offset, console);
            let typed_key = self.key_type.and_then(|key_type| key_type.text(&record.key.as_ref()?.bytes));
            match &self.format {
                SearchFormat::Csv => out.extend(
                    record_text::csv_row(topic, partition, &with_json(&with_key(record, typed_key), decoded)).bytes(),
                ),
                SearchFormat::OfConsume(Format::Json) => {
                    let mut object = record.to_json(topic, partition);
                    if let Some(text) = typed_key {
                        object["key_text"] = text.into();
                    }
                    put_json(&object, &decoded, is_terminal, &mut out);
                }
                SearchFormat::OfConsume(_) if record.is_marker() => continue,
                SearchFormat::OfConsume(format) => {
                    let record = with_key(record, typed_key);
                    record.with_record(|record| format.put(topic, partition, record, &decoded, is_terminal, &mut out));
                }
            }
            tally.printed += 1;
        }
        if is_terminal && !out.is_empty() {
            console.end_progress();
        }
        console.write(&out)?;
        console.flush()
    }
}

/// Returns a record that has `text`, if there is one, in place of its key.
fn with_key(record: &FoundRecord, text: Option<String>) -> Cow<'_, FoundRecord> {
    let Some(text) = text else { return Cow::Borrowed(record) };
    let key = Some(Payload { size_bytes: text.len(), bytes: text.into_bytes() });
    Cow::Owned(FoundRecord { key, ..record.clone() })
}

/// Returns a record that has the JSON in place of the bytes which were decoded.
fn with_json(record: &FoundRecord, decoded: DecodedParts) -> FoundRecord {
    let mut record = record.clone();
    for (payload, decoded) in [&mut record.key, &mut record.value].into_iter().zip(decoded) {
        if let (Some(payload), Decoded::Json { json, .. }) = (payload, decoded) {
            payload.bytes = json.into_bytes();
        }
    }
    record
}

impl Tally {
    fn describe(&self) -> String {
        let Progress { offsets, offsets_left, scanned_bytes, is_throttled } = self.progress;
        let percent = (100.0 * (1.0 - offsets_left as f64 / offsets.max(1) as f64)) as u8;
        let (found, offsets, read) = (counted(self.printed, "record"), counted(offsets, "offset"), size(scanned_bytes));
        let waiting = if is_throttled { ", slowed by a quota" } else { "" };
        format!("{found} found in {percent}% of {offsets}, {read} read{waiting}")
    }
}
