//! The route of the history of throughput and latency, as columns for a chart.
use client::admin::history::{self, Step};
use private_api::history::Range;
use serde::{Deserialize, Serialize};

use crate::{ApiError, Caller, Routes};

pub fn routes(api: &mut Routes) {
    api.read("/history", "Show the throughput and latency of the cluster, a broker or a topic over time", describe);
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct HistoryArguments {
    #[serde(default)]
    range: Range,
    /// Only the traffic on this broker.
    broker: Option<i32>,
    /// Only the traffic of this topic, which needs Describe on it. All traffic needs Describe on the cluster.
    topic: Option<String>,
}

/// Each column has a value for each of `times_ms`, or null where nothing is known. Rates are per second, and count what
/// clients write and read. A topic has no latencies, so those columns are empty.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct TrafficHistory {
    step_ms: u64,
    /// When each step began, in milliseconds since the Unix epoch.
    times_ms: Vec<i64>,
    bytes_in: Vec<Option<f64>>,
    bytes_out: Vec<Option<f64>>,
    records_in: Vec<Option<f64>>,
    records_out: Vec<Option<f64>>,
    produce_p50_ms: Vec<Option<f64>>,
    produce_p99_ms: Vec<Option<f64>>,
    /// The time to serve a consumer's Fetch that returns records, without the wait for new ones.
    fetch_p50_ms: Vec<Option<f64>>,
    fetch_p99_ms: Vec<Option<f64>>,
    /// Which brokers lack which part: after a restart, or because of the limit on memory.
    notes: Vec<String>,
    problems: Vec<ApiError>,
}

async fn describe(caller: Caller, arguments: HistoryArguments) -> Result<TrafficHistory, ApiError> {
    let HistoryArguments { range, broker, topic } = arguments;
    let has_latencies = topic.is_none();
    let history = history::describe(&caller.session, broker, topic, range).await?;
    let column = |value: fn(&Step) -> Option<f64>| history.steps.iter().map(value).collect::<Vec<_>>();
    let latency = |value| if has_latencies { column(value) } else { Vec::new() };
    Ok(TrafficHistory {
        step_ms: history.step_ms,
        times_ms: history.steps.iter().map(|step| step.time_ms).collect(),
        bytes_in: column(|step| Some(step.rates?.bytes_in)),
        bytes_out: column(|step| Some(step.rates?.bytes_out)),
        records_in: column(|step| Some(step.rates?.records_in)),
        records_out: column(|step| Some(step.rates?.records_out)),
        produce_p50_ms: latency(|step| step.produce_ms[0]),
        produce_p99_ms: latency(|step| step.produce_ms[1]),
        fetch_p50_ms: latency(|step| step.fetch_ms[0]),
        fetch_p99_ms: latency(|step| step.fetch_ms[1]),
        notes: history.notes,
        problems: history.failures.into_iter().map(ApiError::from).collect(),
    })
}
