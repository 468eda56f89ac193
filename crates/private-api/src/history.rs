//! The history that a broker keeps in memory. Its times are ages by the broker's monotonic clock, so the histories of
//! brokers can be merged even if their wall clocks differ.
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Query;
use crate::traffic::Throughput;

/// How far a history reaches back: 5 minutes in steps of 2 seconds, an hour in steps of 30 seconds, or a day in steps of
/// 10 minutes.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
pub enum Range {
    #[default]
    #[serde(rename = "5m")]
    Minutes,
    #[serde(rename = "1h")]
    Hour,
    #[serde(rename = "1d")]
    Day,
}

impl Range {
    pub const ALL: [Range; 3] = [Range::Minutes, Range::Hour, Range::Day];

    pub const fn step_ms(self) -> u64 {
        match self {
            Range::Minutes => 2_000,
            Range::Hour => 30_000,
            Range::Day => 600_000,
        }
    }

    pub const fn steps(self) -> usize {
        match self {
            Range::Minutes => 150,
            Range::Hour => 120,
            Range::Day => 144,
        }
    }

    pub const fn span_ms(self) -> u64 {
        self.step_ms() * self.steps() as u64
    }
}

/// Asks for the history of a topic on a broker, or of the whole broker.
#[derive(Deserialize, Serialize)]
pub struct DescribeHistory {
    pub topic: Option<String>,
    pub range: Range,
}

impl Query for DescribeHistory {
    const NAME: &'static str = "DescribeHistory";
    /// It is `None` if the broker has no replica and no history of the topic.
    type Result = Option<BrokerHistory>;
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct BrokerHistory {
    /// The steps that the broker has measured and kept, oldest first.
    pub steps: Vec<HistoryStep>,
    /// Whether the bound on memory has dropped steps of this range.
    pub truncated: bool,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct HistoryStep {
    /// How long ago the step began.
    pub age_ms: u64,
    #[serde(skip_serializing_if = "Throughput::is_zero")]
    pub rates: Throughput,
    /// Latencies travel as histograms, since quantiles cannot be merged. A topic has none.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub produce: LatencyBuckets,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub fetch: LatencyBuckets,
}

/// The index and the count of each bucket of a `env::counters::Histogram` that is not empty.
pub type LatencyBuckets = Box<[(u8, u32)]>;

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct LagHistory {
    pub step_ms: u64,
    /// The last sample of each step that has one, oldest first.
    pub samples: Vec<LagSample>,
    /// Whether the bound on memory has dropped samples of this range.
    pub truncated: bool,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub struct LagSample {
    /// How long ago the sample's step began.
    pub age_ms: u64,
    pub records: f64,
    pub seconds: Option<f64>,
}
