//! Returns records as a page, alone, or as the stream of a search or a tail.
use std::sync::Arc;
use std::time::Duration;

use client::offset_lookup::OffsetSpec;
use client::search::{FOLLOW_INTERVAL, Found, Search, SearchRequest};
use env::Instant;
use schemas::Part;
use search::{FoundRecord, KeyType};
use serde::{Deserialize, Serialize};
use tokio::sync::OwnedSemaphorePermit;

use super::decoding::{self, Decoder, PARTS};
use super::record_view::RecordView;
use super::selection::{Commands, Selection, leaders};
use crate::{ApiError, Caller, Int64, JsonLines, LineSender};

const PAGE_RECORDS_DEFAULT: usize = 50;
const PAGE_RECORDS_MAX: usize = 1000;
const PAGE_TIMEOUT: Duration = Duration::from_secs(2);
/// One record has no next page that could go on with it, and may be large.
const RECORD_TIMEOUT: Duration = Duration::from_secs(30);
const LISTED_BYTES_MAX: usize = 2 << 10;
const ONE_BYTES_MAX: usize = 1 << 20;
/// The records of a page or a line share this much decoded JSON, but each key and value may have `LISTED_BYTES_MAX`.
const LISTED_JSON_BYTES: usize = 512 << 10;
/// The time for reading those records of a page or a line again that were cut, and so cannot be decoded.
const REREAD_TIMEOUT: Duration = Duration::from_secs(2);
/// One record that is read again, its JSON, and the JSON of a line.
const DECODING_BYTES: usize = 2 * ONE_BYTES_MAX + 2 * decoding::JSON_BYTES_MAX;
/// A search without new matches reports its progress this often.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// A tail looks for open transactions this often.
const HELD_BACK_INTERVAL: Duration = Duration::from_secs(5);
/// One scan for a stream returns at most this many records, so that the partitions take turns.
const SCAN_RECORDS_MAX: usize = 200;

/// A page, or one line of a stream. The last line of a search has `is_last`; without it the stream was cut off.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "RecordList"))]
pub struct RecordList {
    records: Vec<RecordView>,
    /// The place after these records.
    cursor: String,
    /// Whether offsets are left after the cursor.
    has_more: bool,
    is_last: bool,
    /// How many offsets this request has to search, and how many of them are left.
    offsets: Int64,
    offsets_left: Int64,
    scanned_bytes: Int64,
    /// How many offsets a tail has passed over, because it had reached its limit.
    skipped_offsets: Int64,
    /// How many offsets wait behind an open transaction. Unless that is 0, the last of `warnings` says so too. A search
    /// has it in its first line, and a tail every five seconds.
    offsets_held_back: Option<Int64>,
    /// Whether a quota slows the search down.
    is_throttled: bool,
    /// The brokers that cannot search, because they run Kafka or an older release. Their records are fetched.
    fetched_from: Vec<i32>,
    /// Which records were not searched, and why.
    warnings: Vec<String>,
    /// Why partitions are missing.
    problems: Vec<ApiError>,
    /// A stream has them in its first line.
    commands: Option<Commands>,
}

impl RecordList {
    fn of(search: &mut Search, records: Vec<RecordView>) -> RecordList {
        let progress = search.progress();
        RecordList {
            records,
            cursor: search.cursor().to_string(),
            has_more: search.has_more(),
            offsets: progress.offsets.into(),
            offsets_left: progress.offsets_left.into(),
            scanned_bytes: progress.scanned_bytes.into(),
            is_throttled: progress.is_throttled,
            fetched_from: search.fetched_from().iter().copied().collect(),
            warnings: search.take_warnings(),
            problems: search.take_failures().into_iter().map(Into::into).collect(),
            ..RecordList::default()
        }
    }

    fn note_held_back(&mut self, offsets: i64) {
        self.offsets_held_back = Some(offsets.into());
        let subject = if offsets == 1 { "offset waits" } else { "offsets wait" };
        let warning =
            format!("{offsets} newer {subject} behind an open transaction; uncommitted=true shows the records");
        self.warnings.extend((offsets > 0).then_some(warning));
    }
}

pub async fn page(caller: Caller, selection: Selection) -> Result<RecordList, ApiError> {
    let limit = selection.limit_or(PAGE_RECORDS_DEFAULT);
    if limit > PAGE_RECORDS_MAX {
        let error = ApiError::invalid(format!("limit is {limit}, but a page has at most {PAGE_RECORDS_MAX} records"));
        return Err(error.remedy("ask for the next pages with cursor"));
    }
    let (opened, held_back) =
        tokio::join!(selection.open(&caller, Some(LISTED_BYTES_MAX)), selection.offsets_held_back(&caller));
    let (mut search, problem) = opened?;
    let records = search.page(limit, PAGE_TIMEOUT).await?;
    let decoder = Decoder::new(&caller, &selection.topic, selection.key_type);
    let records = Box::pin(listed(&caller, &decoder, records)).await;
    let mut page = RecordList::of(&mut search, records);
    page.problems.extend(problem);
    page.warnings.extend(search.notes());
    page.note_held_back(held_back);
    Ok(RecordList { is_last: true, commands: Some(selection.commands(Some(limit), false)), ..page })
}

/// Decodes the records of a list. Few topics have large records with a schema, so only those are read a second time.
async fn listed(caller: &Caller, decoder: &Decoder, records: Vec<(i32, FoundRecord)>) -> Vec<RecordView> {
    let json_bytes_max = (LISTED_JSON_BYTES / records.len().max(1)).max(LISTED_BYTES_MAX);
    let (deadline, mut views) = (caller.env.clock.now() + REREAD_TIMEOUT, Vec::new());
    for (partition, record) in records {
        let (mut parts, mut whole) = ([None, None], None);
        for (part, decoded) in PARTS.into_iter().zip(&mut parts) {
            *decoded = decoder.decode(&record, part).await;
            let can_be_whole = decoding::payload(&record, part)
                .is_some_and(|payload| decoding::is_cut(payload) && payload.size_bytes <= ONE_BYTES_MAX);
            if decoded.is_some() && can_be_whole && whole.is_none() {
                let (topic, offset) = (decoder.topic.clone(), Int64(record.offset));
                let place = Place { topic, partition, offset, uncommitted: true, key_type: None };
                whole = tokio::select! { biased;
                    () = caller.env.clock.sleep_until(deadline) => None,
                    found = Box::pin(first_record(caller, place, Some(ONE_BYTES_MAX))) => found.ok().and_then(|it| it.0),
                };
            }
            if let Some(whole) = whole.as_ref().filter(|whole| can_be_whole && whole.offset == record.offset) {
                *decoded = decoder.decode(whole, part).await;
            }
            decoded.iter_mut().for_each(|decoded| decoded.truncate(json_bytes_max));
        }
        views.push(RecordView::new(partition, record, parts));
    }
    views
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Place {
    pub topic: String,
    pub partition: i32,
    pub offset: Int64,
    /// Includes the records of aborted and open transactions, and markers.
    #[serde(default)]
    pub uncommitted: bool,
    /// Reads the key as a big-endian number or as a UUID.
    pub key_type: Option<KeyType>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OneRecord {
    /// It is null if there is none at or after the offset.
    record: Option<RecordView>,
}

pub async fn one(caller: Caller, place: Place) -> Result<OneRecord, ApiError> {
    let (partition, decoder) = (place.partition, Decoder::new(&caller, &place.topic, place.key_type));
    let (record, _) = first_record(&caller, place, Some(ONE_BYTES_MAX)).await?;
    let Some(record) = record else { return Ok(OneRecord { record: None }) };
    let parts = [decoder.decode(&record, Part::Key).await, decoder.decode(&record, Part::Value).await];
    Ok(OneRecord { record: Some(RecordView::new(partition, record, parts)) })
}

/// A large record comes with the permit for its memory.
pub async fn first_record(
    caller: &Caller,
    Place { topic, partition, offset, uncommitted, .. }: Place,
    payload_bytes_max: Option<usize>,
) -> Result<(Option<FoundRecord>, Option<OwnedSemaphorePermit>), ApiError> {
    let (partition, offset) = (Some(partition), Some(offset));
    let selection = Selection { topic, partition, offset, uncommitted, ..Selection::default() };
    let (mut search, _) = selection.open(caller, payload_bytes_max).await?;
    let record = search.page(1, RECORD_TIMEOUT).await?.pop();
    // After a warning, the record that was found may not be the first.
    match (search.take_failures().pop(), search.take_warnings().into_iter().next()) {
        (Some(failure), _) => Err(failure.into()),
        (None, Some(warning)) => Err(ApiError::conflict(warning)),
        (None, None) => Ok((record.map(|(_, record)| record), search.take_fetch_permit())),
    }
}

/// A search that is turned into lines, until it has ended or has found `left` records.
struct Run {
    search: Search,
    decoder: Arc<Decoder>,
    left: usize,
    is_over: bool,
}

impl Run {
    /// Returns as soon as there are matches, and otherwise after the interval.
    async fn next_line(&mut self, caller: &Caller) -> Result<RecordList, ApiError> {
        let (due, mut records) = (caller.env.clock.now() + PROGRESS_INTERVAL, Vec::new());
        loop {
            let share = self.left.div_ceil(self.search.partition_count().max(1)).clamp(1, SCAN_RECORDS_MAX);
            let Some(Found { partition, records: mut found }) = self.search.next(share).await? else {
                self.is_over = true;
                break;
            };
            if let Some(unused) = found.get(self.left) {
                self.search.give_back(partition, unused);
                found.truncate(self.left);
            }
            self.left -= found.len();
            self.is_over = self.left == 0;
            records.extend(found.into_iter().map(|record| (partition, record)));
            if !records.is_empty() || caller.env.clock.now() >= due {
                break;
            }
        }
        let _work = match records.iter().any(|(_, record)| self.decoder.may_expand(record)) {
            true => Some(caller.memory.take(DECODING_BYTES).await.inspect_err(|_| {
                // The cursor that comes with the error must not be past records that were never sent.
                self.search.give_back(records[0].0, &records[0].1);
            })?),
            false => None,
        };
        let records = Box::pin(listed(caller, &self.decoder, records)).await;
        let mut line = RecordList::of(&mut self.search, records);
        if self.is_over {
            line.warnings.extend(self.search.notes());
        }
        Ok(line)
    }
}

pub async fn search(caller: Caller, selection: Selection) -> Result<JsonLines<RecordList>, ApiError> {
    let (opened, held_back) =
        tokio::join!(selection.open(&caller, Some(LISTED_BYTES_MAX)), selection.offsets_held_back(&caller));
    let (search, problem) = opened?;
    let decoder = Arc::new(Decoder::new(&caller, &selection.topic, selection.key_type));
    let mut run = Run { search, decoder, left: selection.limit_or(usize::MAX), is_over: false };
    // The first scan is awaited here, so that a missing ACL or a wrong condition gets its own status.
    let mut line = run.next_line(&caller).await?;
    line.problems.extend(problem);
    line.note_held_back(held_back);
    line.commands = Some(selection.commands(None, false));
    Ok(JsonLines::new(async move |lines| {
        while !run.is_over {
            lines.send(line).await;
            line = run.next_line(&caller).await.unwrap_or_else(|error| {
                run.is_over = true;
                RecordList { problems: vec![error], ..RecordList::of(&mut run.search, Vec::new()) }
            });
        }
        lines.send(RecordList { is_last: true, ..line }).await;
    }))
}

/// A tail searches what is new in rounds. Each round looks up the leaders again, and so follows failovers.
struct Tail {
    caller: Caller,
    selection: Selection,
    request: SearchRequest,
    decoder: Arc<Decoder>,
    held_back_due: Instant,
}

pub async fn tail(caller: Caller, selection: Selection) -> Result<JsonLines<RecordList>, ApiError> {
    if selection.newest_first || selection.offset.is_some() || selection.until_ms.is_some() {
        let error = ApiError::invalid("a tail begins at the end and does not stop");
        return Err(error.remedy("leave out newest_first, offset and until_ms"));
    }
    let request = SearchRequest { start: OffsetSpec::End, ..selection.request(Some(LISTED_BYTES_MAX))? };
    let decoder = Arc::new(Decoder::new(&caller, &selection.topic, selection.key_type));
    let mut tail = Tail { held_back_due: caller.env.clock.now(), caller, selection, request, decoder };
    let (run, line) = tail.begin_round().await?;
    let line = RecordList { commands: Some(tail.selection.commands(None, true)), ..line };
    Ok(JsonLines::new(async move |lines| {
        let Err(error) = Box::pin(tail.follow(run, line, &lines)).await;
        let cursor = tail.request.cursor.unwrap_or_default().to_string();
        lines.send(RecordList { cursor, is_last: true, problems: vec![error], ..RecordList::default() }).await;
    }))
}

impl Tail {
    async fn begin_round(&mut self) -> Result<(Run, RecordList), ApiError> {
        let (leaders, problem) = leaders(&self.caller, &self.selection.topic, self.selection.partition).await?;
        let search =
            self.caller.memory.open_search(&self.caller.session, leaders.without_retries(), self.request.clone());
        let is_due = self.caller.env.clock.now() >= self.held_back_due;
        let held_back =
            async { if is_due { Some(self.selection.offsets_held_back(&self.caller).await) } else { None } };
        let (search, held_back) = tokio::join!(search, held_back);
        let (decoder, left) = (self.decoder.clone(), self.selection.limit_or(usize::MAX));
        let mut run = Run { search: search?, decoder, left, is_over: false };
        let mut line = run.next_line(&self.caller).await?;
        if let Some(offsets) = held_back {
            line.note_held_back(offsets);
            self.held_back_due = self.caller.env.clock.now() + HELD_BACK_INTERVAL;
        }
        line.problems.extend(problem);
        Ok((run, line))
    }

    /// Ends only with an error that another round cannot fix. Each round sends at least one line.
    async fn follow(
        &mut self,
        mut run: Run,
        mut line: RecordList,
        lines: &LineSender<RecordList>,
    ) -> Result<std::convert::Infallible, ApiError> {
        let clock = self.caller.env.clock.clone();
        loop {
            if run.left == 0 {
                line.skipped_offsets = run.search.skip_rest().into();
                line.cursor = run.search.cursor().to_string();
            }
            self.request.cursor = Some(run.search.cursor());
            lines.send(line).await;
            if !run.is_over {
                line = run.next_line(&self.caller).await?;
                continue;
            }
            (run, line) = loop {
                clock.sleep_until(clock.now() + FOLLOW_INTERVAL).await;
                match self.begin_round().await {
                    Err(error) if error.status == 503 => {
                        let cursor = run.search.cursor().to_string();
                        lines.send(RecordList { cursor, problems: vec![error], ..RecordList::default() }).await;
                    }
                    round => break round?,
                }
            };
        }
    }
}
