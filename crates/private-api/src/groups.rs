//! The lag of groups in records and in time, as their coordinators measure it. A result has only the groups and topics
//! on which the caller has Describe.
use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Query;
use crate::history::Range;

/// Asks a broker for the groups that it coordinates. The measurement may be two seconds old.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct ListGroupLag {
    /// Only the groups with offsets in this topic, and only their lag in it, even if they no longer read it.
    pub topic: Option<String>,
}

impl Query for ListGroupLag {
    const NAME: &'static str = "ListGroupLag";
    type Result = CoordinatedGroups;
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct CoordinatedGroups {
    pub groups: Vec<GroupLag>,
    /// Whether groups may be missing, because partitions of `__consumer_offsets` are still being loaded.
    pub is_loading: bool,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct GroupLag {
    pub group: String,
    /// It is `None` only for a broker whose ListGroups response has no type.
    pub kind: Option<GroupKind>,
    pub state: String,
    pub coordinator: i32,
    pub members: Option<u32>,
    /// The sum of the lag in the partitions whose end offset is known, without those of unassigned topics.
    pub lag: Option<u64>,
    /// The age of the oldest record that the group has not committed, by the record's timestamp.
    pub lag_ms: Option<u64>,
    pub trend: Option<LagTrend>,
    pub topics: Vec<TopicLag>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct TopicLag {
    pub topic: String,
    /// The number of partitions in which the group has an offset.
    pub partitions: u32,
    /// How many of them are missing from `lag`, because their leader has not responded.
    pub partitions_unknown: u32,
    pub lag: Option<u64>,
    pub lag_ms: Option<u64>,
    /// Whether the group runs, but no member subscribes to this topic. Older releases do not tell.
    #[serde(default)]
    pub is_unassigned: bool,
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum GroupKind {
    Classic,
    Consumer,
    Share,
    Streams,
}

/// How the lag in time has changed in the last minute.
#[derive(Clone, Copy, Debug, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum LagTrend {
    Falling,
    Rising,
    Steady,
}

impl GroupKind {
    pub const ALL: [GroupKind; 4] = [GroupKind::Classic, GroupKind::Consumer, GroupKind::Share, GroupKind::Streams];

    pub fn name(self) -> &'static str {
        match self {
            GroupKind::Classic => "classic",
            GroupKind::Consumer => "consumer",
            GroupKind::Share => "share",
            GroupKind::Streams => "streams",
        }
    }
}

impl TopicLag {
    /// Sums up the lag in records and in time of a topic's partitions.
    pub fn of(topic: &str, lags: &mut dyn Iterator<Item = (Option<u64>, Option<u64>)>) -> TopicLag {
        let (mut partitions, mut partitions_unknown) = (0, 0);
        let (lag, lag_ms) = total_lag(&mut lags.inspect(|(lag, _)| {
            partitions += 1;
            partitions_unknown += u32::from(lag.is_none());
        }));
        TopicLag { topic: topic.to_owned(), partitions, partitions_unknown, lag, lag_ms, is_unassigned: false }
    }
}

impl GroupLag {
    /// Sets the topics, and the group's lag from them.
    pub fn with_topics(self, topics: Vec<TopicLag>) -> GroupLag {
        let mut group = GroupLag { topics, ..self };
        group.retain_topics(&mut |_| true);
        group
    }

    /// Keeps only some topics, and recomputes the group's lag from them. Returns whether all were kept.
    pub fn retain_topics(&mut self, keep: &mut dyn FnMut(&str) -> bool) -> bool {
        let count = self.topics.len();
        self.topics.retain(|topic| keep(&topic.topic));
        let total = total_lag(&mut self.read_topics().map(|topic| (topic.lag, topic.lag_ms)));
        (self.lag, self.lag_ms) = total;
        self.topics.len() == count
    }

    /// The topics without those in which only old offsets are left.
    pub fn read_topics(&self) -> impl Iterator<Item = &TopicLag> {
        self.topics.iter().filter(|topic| !topic.is_unassigned)
    }

    /// The lag in records in the topics in which only old offsets are left. It is `None` without such topics.
    pub fn lag_unassigned(&self) -> Option<u64> {
        total_lag(&mut self.topics.iter().filter(|topic| topic.is_unassigned).map(|topic| (topic.lag, None))).0
    }

    /// Whether the group has no members, and is further behind than a chart of this range is long.
    pub fn is_abandoned_for(&self, range: Range) -> bool {
        self.members == Some(0) && self.lag_ms.is_some_and(|lag_ms| lag_ms > range.step_ms() * range.steps() as u64)
    }
}

/// Adds up the lag in records, and takes the highest lag in time. The time is unknown, not zero, if records are waiting
/// and none of their timestamps is known.
fn total_lag(parts: &mut dyn Iterator<Item = (Option<u64>, Option<u64>)>) -> (Option<u64>, Option<u64>) {
    let (mut sum, mut lag_ms_max, mut lacks_time) = (None::<u64>, None, false);
    for (lag, lag_ms) in parts {
        sum = lag.map(|lag| lag.saturating_add(sum.unwrap_or(0))).or(sum);
        lag_ms_max = lag_ms_max.max(lag_ms);
        lacks_time |= lag.is_some() && lag_ms.is_none();
    }
    (sum, lag_ms_max.filter(|&lag_ms| lag_ms > 0 || !lacks_time))
}

/// Asks the coordinator of a group to measure its lag in each partition now.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct DescribeGroupLag {
    pub group: String,
}

impl Query for DescribeGroupLag {
    const NAME: &'static str = "DescribeGroupLag";
    type Result = GroupLagDetail;
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct GroupLagDetail {
    pub group: GroupLag,
    /// When the broker became the group's coordinator, and began to record its history.
    pub coordinator_since_ms: Option<i64>,
    /// Sorted by topic and partition.
    pub partitions: Vec<PartitionLag>,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct PartitionLag {
    pub topic: String,
    pub partition: i32,
    /// The committed offset, or the start offset of a share group.
    pub committed: i64,
    /// The log start offset and the high watermark.
    pub bounds: Option<(i64, i64)>,
    pub lag: Option<u64>,
    pub lag_ms: Option<u64>,
}

/// Asks a broker for the history of the lag of the groups that it coordinates. It covers all topics of a group, so a
/// group is left out unless the caller may describe them all.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct ReadLagHistory {
    /// The groups that get a series of their own. Without any, the result has only the total of all groups.
    pub groups: Vec<String>,
    pub range: Range,
}

impl Query for ReadLagHistory {
    const NAME: &'static str = "ReadLagHistory";
    type Result = LagHistories;
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct LagHistories {
    pub total: LagSeries,
    /// The total without the groups that are [abandoned](GroupLag::is_abandoned_for). Older releases do not tell it.
    pub active: Option<LagSeries>,
    pub groups: BTreeMap<String, LagSeries>,
    /// Whether the memory bound of the history has dropped samples.
    pub truncated: bool,
}

/// One value for each step of a range, of which the last is now. A series without any sample may be empty.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct LagSeries {
    pub records: Vec<Option<f64>>,
    pub seconds: Vec<Option<f64>>,
}

impl LagSeries {
    /// Adds the lag of other groups: records are summed, and the highest time counts.
    pub fn merge(&mut self, other: &LagSeries) {
        merge_values(&mut self.records, &other.records, |left, right| left + right);
        merge_values(&mut self.seconds, &other.seconds, f64::max);
    }
}

fn merge_values(values: &mut Vec<Option<f64>>, others: &[Option<f64>], combine: fn(f64, f64) -> f64) {
    values.resize(values.len().max(others.len()), None);
    for (value, &other) in values.iter_mut().zip(others) {
        *value = value.zip(other).map(|(value, other)| combine(value, other)).or(*value).or(other);
    }
}

/// A coordinator asks a leader for the log start offsets and high watermarks of partitions. It needs ClusterAction.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct ReadLogBounds {
    pub topics: Vec<(String, Vec<i32>)>,
}

impl Query for ReadLogBounds {
    const NAME: &'static str = "ReadLogBounds";
    /// One entry for each partition, in the order of the query. It is `None` where the broker is not the leader.
    type Result = Vec<Option<(i64, i64)>>;
}

/// A coordinator asks a leader when the first records at or after some offsets were written. It needs ClusterAction.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct ReadRecordTimes {
    /// The topic, partition and offset of each record, the most important one first.
    pub records: Vec<(String, i32, i64)>,
    /// Whether the leader should stop early if the reads are slow, because the coordinator has a deadline.
    pub is_urgent: bool,
}

impl Query for ReadRecordTimes {
    const NAME: &'static str = "ReadRecordTimes";
    /// The entries follow the order of the query, and end where the leader has reached its limit of reads.
    type Result = Vec<Option<RecordTime>>;
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RecordTime {
    /// Up to this high watermark the log has only transaction markers, for which no consumer waits.
    NoRecordBefore(i64),
    TimestampMs(i64),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_records_of_unknown_age_are_not_reported_as_no_lag_in_time() {
        let total = |parts: &[(Option<u64>, Option<u64>)]| total_lag(&mut parts.iter().copied());
        assert_eq!(total(&[]), (None, None));
        assert_eq!(total(&[(Some(0), Some(0)), (None, None)]), (Some(0), Some(0)));
        assert_eq!(total(&[(Some(0), Some(0)), (Some(5), None)]), (Some(5), None));
        assert_eq!(total(&[(Some(2), Some(900)), (Some(5), None), (Some(1), Some(30))]), (Some(8), Some(900)));
    }
}
