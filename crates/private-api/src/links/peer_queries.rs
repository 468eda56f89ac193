//! The queries of a link among the brokers of one cluster, which need ClusterAction, and [`TakeRecoveryPoint`], which the
//! other cluster sends.
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Link, NamePatterns, Promotion, StopReason};
use crate::Query;

/// Reads the offsets of groups and the ends of partitions while no transaction commits. It needs DescribeConfigs on the
/// cluster, and returns the topics and groups that the caller may describe.
#[derive(Clone, Default, Deserialize, Serialize)]
pub struct TakeRecoveryPoint {
    /// The name of the caller's link.
    pub name: String,
    pub topics: NamePatterns,
    pub groups: NamePatterns,
    /// Without this, transactions go on committing during the reading.
    pub is_atomic: bool,
}

impl Query for TakeRecoveryPoint {
    const NAME: &'static str = "TakeRecoveryPoint";
    type Result = SourceReading;
}

/// What a source has at one time.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
pub struct SourceReading {
    pub cluster_id: String,
    pub producer_id_ceiling: i64,
    pub shared_producer_ids_end: i64,
    pub schema_id_floor: i32,
    /// The source's own link of the caller's name.
    pub link: Option<Link>,
    pub topics: BTreeMap<String, SourceTopic>,
    pub groups: BTreeMap<String, SourceGroup>,
}

#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
pub struct SourceTopic {
    pub id: Option<String>,
    pub replication_factor: i16,
    pub role: SourceRole,
    /// When the source's own link has promoted the topic.
    pub promoted_ms: Option<i64>,
    pub promotion: Option<Promotion>,
    /// Whether its mirror still needed a verification then.
    #[serde(skip_serializing_if = "is_default")]
    pub is_unverified: bool,
    /// The id of the topic that it has mirrored before that.
    pub mirrored_id: Option<String>,
    /// After a failover, that topic's leader epoch of the last mirrored batch in each partition, if it is compacted.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub mirrored_epochs: BTreeMap<i32, i32>,
    /// A partition whose leader has not told its offsets is `None`.
    pub partitions: Vec<Option<SourcePartition>>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum SourceRole {
    #[default]
    Writable,
    Demoted,
    Mirror,
}

/// The names are short, since a reading has many of these.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
pub struct SourcePartition {
    #[serde(rename = "s", skip_serializing_if = "is_default")]
    pub log_start: i64,
    #[serde(rename = "l")]
    pub last_stable_offset: i64,
    #[serde(rename = "h")]
    pub high_watermark: i64,
    #[serde(rename = "e", skip_serializing_if = "is_default")]
    pub leader_epoch: i32,
    /// Compaction may have used the records below this offset.
    #[serde(rename = "c", skip_serializing_if = "Option::is_none")]
    pub compacted_end: Option<i64>,
    #[serde(rename = "p", skip_serializing_if = "Option::is_none")]
    pub promotion_offset: Option<i64>,
    /// Whether the partition is demoted, and has neither an open transaction nor a record above its high watermark.
    #[serde(rename = "f", skip_serializing_if = "std::ops::Not::not")]
    pub is_final: bool,
}

#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
pub struct SourceGroup {
    pub offsets: GroupOffsets,
    /// Whether it has members that can still commit offsets.
    pub is_active: bool,
    /// Whether an open transaction has offsets for it.
    pub is_unstable: bool,
}

/// The committed offset and its metadata, by topic and partition.
pub type GroupOffsets = BTreeMap<String, BTreeMap<i32, (i64, String)>>;

/// One step of an atomic recovery point, which all brokers take before any takes the next.
#[derive(Clone, Deserialize, Serialize)]
pub struct StepRecoveryPoint {
    pub id: u64,
    pub step: PointStep,
}

impl Query for StepRecoveryPoint {
    const NAME: &'static str = "StepRecoveryPoint";
    type Result = BrokerReading;
}

#[derive(Clone, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum PointStep {
    /// Delays new commits, and waits for the markers of those that were decided.
    HoldCommits(TakeRecoveryPoint),
    ReadOffsets,
    ReadEnds,
    /// Only the response to this step has a reading.
    ReleaseCommits,
}

#[derive(Default, Deserialize, Serialize)]
pub struct BrokerReading {
    /// The partitions of `__transaction_state` in which no commit was decided throughout.
    pub held_coordinators: Vec<i32>,
    /// The groups of each partition of `__consumer_offsets`, with its index and its leader epoch.
    pub groups: Vec<(i32, i32, BTreeMap<String, SourceGroup>)>,
    /// By topic id, each led partition with its leader epoch, and its offsets if its high watermark is current.
    pub partitions: BTreeMap<String, Vec<(i32, i32, Option<SourcePartition>)>>,
}

/// Asks a broker about the partitions of a link that it leads.
#[derive(Deserialize, Serialize)]
pub struct ReadMirrors {
    pub name: String,
}

impl Query for ReadMirrors {
    const NAME: &'static str = "ReadMirrors";
    type Result = BrokerMirrors;
}

#[derive(Default, Deserialize, Serialize)]
pub struct BrokerMirrors {
    /// By topic name, the version that the broker has applied, and the partitions.
    pub topics: BTreeMap<String, (i64, BTreeMap<i32, MirrorEnds>)>,
}

/// The names are short, since a response has many of these.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct MirrorEnds {
    #[serde(rename = "e")]
    pub leader_epoch: i32,
    #[serde(rename = "h")]
    pub high_watermark: i64,
    #[serde(rename = "n")]
    pub log_end: i64,
    /// The first offset of the oldest transaction that is open, or whose marker is not committed.
    #[serde(rename = "u", skip_serializing_if = "Option::is_none")]
    pub first_unstable_offset: Option<i64>,
    /// The first offset of the oldest transaction that is open.
    #[serde(rename = "o", skip_serializing_if = "Option::is_none")]
    pub first_undecided_offset: Option<i64>,
    #[serde(rename = "p", skip_serializing_if = "Option::is_none")]
    pub promotion_offset: Option<i64>,
    /// Up to here this leader has skipped records that the source had deleted.
    #[serde(rename = "k", skip_serializing_if = "Option::is_none")]
    pub skipped_end: Option<i64>,
    /// The source's leader epoch of the last batch, once this leader has fetched that.
    #[serde(rename = "b", skip_serializing_if = "Option::is_none")]
    pub source_epoch: Option<i32>,
    #[serde(rename = "s")]
    pub fetch_state: FetchState,
    /// Whether the log starts later than its source's, and retention is not yet known to be the reason.
    #[serde(rename = "x", skip_serializing_if = "std::ops::Not::not")]
    pub has_unexplained_start: bool,
    /// Whether the leader goes on only once the metadata says that the topic is [unverified](super::Unverified).
    #[serde(rename = "v", skip_serializing_if = "std::ops::Not::not")]
    pub awaits_unverified_mark: bool,
    /// It is 0 unless the topic is being truncated.
    #[serde(rename = "l", skip_serializing_if = "is_default")]
    pub log_start: i64,
    /// Whether the leader has damaged records.
    #[serde(rename = "d", skip_serializing_if = "std::ops::Not::not")]
    pub is_damaged: bool,
    /// Whether a producer has been refused within the last minute.
    #[serde(rename = "w", skip_serializing_if = "std::ops::Not::not")]
    pub has_waiting_producer: bool,
}

#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FetchState {
    /// The log has not been compared with the source's under this leader, or its truncation has not ended.
    #[default]
    Unchecked,
    /// The log continues the source's, or all in-sync replicas have applied its truncation.
    Ok,
    /// Like `Ok`, and the source has no batch from the log's end up to this high watermark.
    EndsInGap(i64),
    /// The text completes "The partition waits, because".
    Waiting(String),
    Stopped(StopReason),
}

/// Asks the coordinator for the last recovery point, unless the caller has this revision of it.
#[derive(Deserialize, Serialize)]
pub struct ReadRecoveryPoint {
    pub name: String,
    pub broker: i32,
    pub revision: u64,
}

impl Query for ReadRecoveryPoint {
    const NAME: &'static str = "ReadRecoveryPoint";
    type Result = PointLimits;
}

#[derive(Clone, Default, Deserialize, Serialize)]
pub struct PointLimits {
    pub revision: u64,
    pub taken_ms: Option<i64>,
    /// The point is at most this old, by the coordinator's monotonic clock. It is `None` for that of an earlier coordinator.
    #[serde(default, skip_serializing_if = "is_default")]
    pub age_ms: Option<u64>,
    /// By topic name, for the partitions that have a replica on the caller. It is `None` if the caller has the revision.
    pub topics: Option<BTreeMap<String, TopicLimits>>,
    /// Whether the source has a topic of schemas which the link selects, and cannot mirror yet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lacks_schemas: bool,
}

#[derive(Clone, Deserialize, Serialize)]
pub struct TopicLimits {
    pub copy_id: i64,
    /// Each partition's index, its log start offset and its last stable offset.
    pub partitions: Vec<(i32, i64, i64)>,
}

/// Has a leader skip offsets that its source has no batch for, if its [`FetchState`] still says so.
#[derive(Deserialize, Serialize)]
pub struct SkipMirrorGap {
    pub name: String,
    pub topic: String,
    pub partition: i32,
    pub end: i64,
}

impl Query for SkipMirrorGap {
    const NAME: &'static str = "SkipMirrorGap";
    type Result = ();
}

/// Reads the stable offsets of groups at their coordinator. A group that does not exist is `None`.
#[derive(Deserialize, Serialize)]
pub struct ReadLinkOffsets {
    pub groups: Vec<String>,
}

impl Query for ReadLinkOffsets {
    const NAME: &'static str = "ReadLinkOffsets";
    type Result = Vec<Option<GroupOffsets>>;
}

/// Adds offsets of held groups to the open transaction of a link, at their coordinator. The offset -1 stands for none.
#[derive(Deserialize, Serialize)]
pub struct CommitLinkOffsets {
    pub name: String,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub groups: Vec<(String, GroupOffsets)>,
}

impl Query for CommitLinkOffsets {
    const NAME: &'static str = "CommitLinkOffsets";
    type Result = ();
}

/// Asks a broker's group coordinators for the ids of the producers whose open transactions have offsets of held groups.
#[derive(Deserialize, Serialize)]
pub struct ListHeldOffsetProducers {}

impl Query for ListHeldOffsetProducers {
    const NAME: &'static str = "ListHeldOffsetProducers";
    type Result = Vec<i64>;
}

/// Has a broker's share coordinators forget what their groups have acknowledged beyond the ends of truncated partitions.
#[derive(Deserialize, Serialize)]
pub struct LowerShareStates {
    /// The log end offsets by topic and partition.
    pub ends: BTreeMap<String, BTreeMap<i32, i64>>,
}

impl Query for LowerShareStates {
    const NAME: &'static str = "LowerShareStates";
    /// The partitions of `__share_group_state` for which it is done.
    type Result = Vec<i32>;
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
