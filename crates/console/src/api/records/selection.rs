//! The arguments that select records, the search that they stand for, and its `ottla` command.
use std::time::Duration;

use client::offset_lookup::OffsetSpec;
use client::search::{Cursor, Leaders, Search, SearchRequest};
use search::{Filter, KeyType};
use serde::{Deserialize, Serialize};

use crate::api::transactions::unstable_partitions;
use crate::{ApiError, Caller, Command, Int64};

/// A cursor has an offset for each partition, and must fit into a URL.
const PARTITIONS_MAX: usize = 1000;
/// After this time a partition whose leader does not respond is left out.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(1500);

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Selection {
    pub topic: String,
    /// By default all partitions are read, up to 1,000.
    pub partition: Option<i32>,
    /// Reads each partition backward.
    #[serde(default)]
    pub newest_first: bool,
    /// The offset at which reading begins in each partition, forward or backward.
    pub offset: Option<Int64>,
    /// The earliest timestamp.
    pub since_ms: Option<Int64>,
    /// Only earlier timestamps match. A partition is read up to its first record that is not earlier.
    pub until_ms: Option<Int64>,
    /// Reads each partition to its end, and so finds records before `until_ms` that have arrived late.
    #[serde(default)]
    pub late: bool,
    /// Text that the key, the value or a header contains.
    pub text: Option<String>,
    /// A regular expression that is found in the key, the value or a header.
    pub regex: Option<String>,
    /// Ignores the case of `text` and `regex`.
    #[serde(default)]
    pub ignore_case: bool,
    /// The whole key.
    pub key: Option<String>,
    /// Reads the keys, and `key`, as big-endian numbers or as UUIDs.
    pub key_type: Option<KeyType>,
    /// `NAME` or `NAME=VALUE`.
    pub header: Option<String>,
    /// Conditions on the fields of a JSON or decoded value, such as `delay > 60 && origin = SFO || origin = JFK`.
    pub field: Option<String>,
    /// Includes the records of aborted and open transactions, and markers.
    #[serde(default)]
    pub uncommitted: bool,
    /// Goes on where a response to the same arguments has stopped.
    pub cursor: Option<String>,
    /// The most records: 50 of a page by default, and at most 1,000 or 4 MiB. A tail skips those beyond this many in half a second.
    pub limit: Option<u32>,
}

/// The `ottla` commands that print or export the selected records.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "RecordCommands"))]
pub struct Commands {
    view: String,
    csv: String,
    jsonl: String,
}

/// Returns the leaders of the selected partitions, and a problem if those are too many.
pub async fn leaders(
    caller: &Caller,
    topic: &str,
    partition: Option<i32>,
) -> Result<(Leaders, Option<ApiError>), ApiError> {
    let mut leaders = Leaders::of(&caller.session, topic, partition.as_slice(), LOOKUP_TIMEOUT).await?;
    let count = leaders.truncate(PARTITIONS_MAX);
    let problem = (count > PARTITIONS_MAX).then(|| {
        let problem = ApiError::invalid(format!("{topic} has {count} partitions, and only {PARTITIONS_MAX} are read"));
        problem.remedy("choose a partition, or use `ottla topic search`")
    });
    Ok((leaders, problem))
}

impl Selection {
    pub async fn open(
        &self,
        caller: &Caller,
        payload_bytes_max: Option<usize>,
    ) -> Result<(Search, Option<ApiError>), ApiError> {
        let request = self.request(payload_bytes_max)?;
        let (leaders, problem) = leaders(caller, &self.topic, self.partition).await?;
        Ok((caller.memory.open_search(&caller.session, leaders, request).await?, problem))
    }

    /// How many offsets of the selected partitions are hidden, because they are not below the last stable offset.
    pub async fn offsets_held_back(&self, caller: &Caller) -> i64 {
        if self.uncommitted {
            return 0;
        }
        let mut unstable = unstable_partitions(&caller.session.with_timeout_max(LOOKUP_TIMEOUT)).await;
        unstable.retain(|it| it.topic == self.topic && self.partition.is_none_or(|wanted| wanted == it.partition));
        unstable.iter().map(|it| it.high_watermark - it.last_stable_offset).sum()
    }

    /// The brokers check the conditions, since compiling a pattern may take too long for the threads of requests.
    pub fn request(&self, payload_bytes_max: Option<usize>) -> Result<SearchRequest, ApiError> {
        if self.limit == Some(0) || self.offset.is_some_and(|offset| offset.0 < 0) {
            return Err(ApiError::invalid("limit must be at least 1, and offset at least 0"));
        }
        let unreadable = |()| ApiError::invalid("the cursor is not one that a response has returned");
        let cursor: Option<Cursor> = self.cursor.as_deref().map(str::parse).transpose().map_err(unreadable)?;
        let filter = Filter {
            text: self.text.clone(),
            pattern: self.regex.clone(),
            ignore_case: self.ignore_case,
            key: self.key.clone(),
            key_type: self.key_type.filter(|_| self.key.is_some()),
            headers: self.header.iter().cloned().collect(),
            fields: self.field.iter().cloned().collect(),
            since_ms: self.since_ms.map(|ms| ms.0),
            until_ms: self.until_ms.map(|ms| ms.0),
        };
        let ((start, end), newest_first, uncommitted) = (self.range(), self.newest_first, self.uncommitted);
        Ok(SearchRequest { start, end, cursor, newest_first, filter, uncommitted, payload_bytes_max })
    }

    /// The most records, if there is a limit.
    pub fn limit_or(&self, default: usize) -> usize {
        self.limit.map_or(default, |limit| limit as usize)
    }

    pub fn commands(&self, limit: Option<usize>, is_tail: bool) -> Commands {
        let range = match self.range() {
            (OffsetSpec::Start, OffsetSpec::End) => None,
            (start, end) => Some(format!("{}:{}", point(start), point(end))),
        };
        let flags = [
            ("--partition", self.partition.map(|partition| partition.to_string())),
            ("--offset", range),
            ("--since", self.since_ms.map(|ms| time(ms.0))),
            ("--until", self.until_ms.map(|ms| time(ms.0))),
            ("--regex", self.regex.clone()),
            ("--key", self.key.clone()),
            ("--key-type", self.key_type.map(|key_type| format!("{key_type:?}").to_lowercase())),
            ("--header", self.header.clone()),
            ("--field", self.field.clone()),
        ];
        let add = |command: Command, (flag, value): (&str, Option<String>)| {
            value.iter().fold(command, |command, value| command.flag(flag, value))
        };
        let command = flags.into_iter().fold(Command::new("topic search"), add);
        let command = command.switch("--ignore-case", self.ignore_case).switch("--uncommitted", self.uncommitted);
        let command = command.switch("--newest", self.newest_first);
        let view = add(command.clone(), ("--num", limit.map(|limit| limit.to_string())));
        let finish = |command: Command| command.arguments([&self.topic].into_iter().chain(&self.text)).into_string();
        Commands {
            view: finish(view.switch("--offset end --follow", is_tail)),
            csv: finish(command.clone().flag("--format", "csv")),
            jsonl: finish(command.flag("--format", "json")),
        }
    }

    fn range(&self) -> (OffsetSpec, OffsetSpec) {
        let end = self.until_ms.filter(|_| !self.late).map_or(OffsetSpec::End, |ms| OffsetSpec::Time(ms.0));
        match self.offset {
            Some(last) if self.newest_first => (OffsetSpec::Start, OffsetSpec::Offset(last.0.saturating_add(1))),
            Some(first) => (OffsetSpec::Offset(first.0), end),
            None => (OffsetSpec::Start, end),
        }
    }
}

fn point(point: OffsetSpec) -> String {
    match point {
        OffsetSpec::Offset(offset) => offset.to_string(),
        OffsetSpec::Time(ms) => format!("@{}", time(ms)),
        OffsetSpec::End => "end".to_owned(),
        _ => "start".to_owned(),
    }
}

/// Commands take a number of up to ten digits for seconds.
fn time(ms: i64) -> String {
    format!("{:011}", ms.max(0))
}
