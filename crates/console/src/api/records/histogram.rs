//! Counts the offsets of a topic over time.
use serde::{Deserialize, Serialize};

use super::selection::leaders;
use crate::{ApiError, Caller, Int64};

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct TimeRange {
    topic: String,
    partition: Option<i32>,
    /// By default the histogram begins with the first record.
    since_ms: Option<Int64>,
    /// By default it ends with the newest record.
    until_ms: Option<Int64>,
}

/// The counts come from the time indexes, so they include markers, and aborted and compacted records.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RecordHistogram {
    /// When the first bucket begins.
    start_ms: Int64,
    bucket_ms: Int64,
    counts: Vec<Int64>,
    /// Why partitions are missing.
    problems: Vec<ApiError>,
}

pub async fn histogram(caller: Caller, range: TimeRange) -> Result<RecordHistogram, ApiError> {
    let (leaders, problem) = leaders(&caller, &range.topic, range.partition).await?;
    let (since_ms, until_ms) = (range.since_ms.map(|ms| ms.0), range.until_ms.map(|ms| ms.0));
    let histogram = Box::pin(client::search::histogram(leaders, since_ms, until_ms)).await?;
    Ok(RecordHistogram {
        start_ms: Int64(histogram.start_ms),
        bucket_ms: Int64(histogram.bucket_ms),
        counts: histogram.counts.into_iter().map(Int64).collect(),
        problems: histogram.failures.into_iter().map(Into::into).chain(problem).collect(),
    })
}
