//! The history of the lag, as the columns of a chart.
use client::admin::group_lag;
use private_api::groups::{LagSeries, ReadLagHistory};
use private_api::history::Range;
use serde::{Deserialize, Serialize};

use crate::{ApiError, Caller};

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct LagHistoryArguments {
    /// Without a group, the history is that of all groups that the caller may describe.
    group: Option<String>,
    /// Five minutes by default.
    range: Option<Range>,
}

/// Columns of equal length, in which null is a gap. A group counts only if the caller may describe all its topics.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct LagChart {
    step_ms: u64,
    times_ms: Vec<i64>,
    /// The sum of the groups' lag in records.
    lag: Vec<Option<f64>>,
    /// The highest lag in seconds.
    lag_seconds: Vec<Option<f64>>,
    /// The same without the groups that have no members, and are further behind than the range is long.
    active_lag_seconds: Vec<Option<f64>>,
    /// What a reader of the chart should know.
    notes: Vec<&'static str>,
    problems: Vec<ApiError>,
}

const TRUNCATED: &str = "A broker has dropped older samples to stay within the memory for history.";

pub(super) async fn history(caller: Caller, arguments: LagHistoryArguments) -> Result<LagChart, ApiError> {
    let query = ReadLagHistory {
        groups: arguments.group.into_iter().collect(),
        range: arguments.range.unwrap_or(Range::Minutes),
    };
    let (histories, failures) = group_lag::history(&caller.session, &query).await?;
    let (step_ms, steps, now_ms) = (query.range.step_ms(), query.range.steps(), caller.env.clock.wall_ms());
    let mut series = LagSeries { records: vec![None; steps], seconds: vec![None; steps] };
    let mut active = series.clone();
    series.merge(&histories.total);
    active.merge(&histories.active.unwrap_or_default());
    Ok(LagChart {
        step_ms,
        times_ms: (0..steps as i64).rev().map(|steps_ago| now_ms - steps_ago * step_ms as i64).collect(),
        lag: series.records,
        lag_seconds: series.seconds,
        active_lag_seconds: active.seconds,
        notes: histories.truncated.then_some(TRUNCATED).into_iter().collect(),
        problems: failures.into_iter().map(ApiError::from).collect(),
    })
}
