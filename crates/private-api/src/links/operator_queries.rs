//! The queries of `ottla link`. None of them changes the state of a link: a command sends the change that it has planned
//! with them to the controller. Only [`DescribeLinks`] does with Describe on the cluster, and the others need Alter.
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{BatchMark, Link, LinkChange, LinkSettings, LinkedTopic, SourceCluster, VerificationCause};
use crate::Query;
use crate::health_codes::Severity;

/// Returns all links, or the one of this name. The topics are those that the caller may describe.
#[derive(Default, Deserialize, Serialize)]
pub struct DescribeLinks {
    pub name: Option<String>,
}

impl Query for DescribeLinks {
    const NAME: &'static str = "DescribeLinks";
    type Result = Vec<LinkStatus>;
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct LinkStatus {
    pub name: String,
    pub link: Link,
    pub coordinator: Option<i32>,
    /// Whether the coordinator has responded. Other brokers know only the metadata.
    pub is_measured: bool,
    pub recovery_point_age_ms: Option<u64>,
    pub lag_records: Option<u64>,
    /// How long the lag lasts at its present rate, if it falls.
    pub time_left_ms: Option<u64>,
    pub topics: Vec<TopicStatus>,
    pub held_groups: usize,
    pub open_groups: usize,
    /// Each is a sentence with the remedy.
    pub problems: Vec<String>,
    /// The problems because of which a switchover would leave something behind at the source.
    #[serde(default)]
    pub switchover_obstacles: Vec<String>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct TopicStatus {
    pub name: String,
    pub linked: LinkedTopic,
    pub partitions: usize,
    pub lag_records: Option<u64>,
    /// Whether the last recovery point has the topic.
    pub is_in_point: bool,
    /// Why the mirror is promoted only after `verify --deep`, if it is.
    #[serde(default)]
    pub needs_verification: Option<VerificationCause>,
    /// Whether the mirror has passed all offsets that call for a verification, so that one counts.
    #[serde(default)]
    pub is_verifiable: bool,
    /// The last stable offsets of the recovery point, which that verification must reach.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub verification_ends: BTreeMap<i32, i64>,
    /// Where the local records of each partition of a promoted topic begin, as far as their leaders have said.
    pub promotion_offsets: BTreeMap<i32, i64>,
}

/// Tests whether this broker reaches the source. With settings it also tests all that a link with those needs.
#[derive(Deserialize, Serialize)]
pub struct CheckLink {
    pub name: String,
    pub settings: Option<LinkSettings>,
}

impl Query for CheckLink {
    const NAME: &'static str = "CheckLink";
    type Result = LinkCheck;
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct LinkCheck {
    pub source: Option<SourceCluster>,
    pub findings: Vec<(Severity, String)>,
    pub topics: usize,
    pub partitions: usize,
    pub groups: usize,
    /// The size of one replica of all topics, if the source tells.
    pub size_bytes: Option<u64>,
}

/// Has the coordinator commit a new recovery point, and judge by it whether a promotion would lose nothing. Without
/// topics and groups it is about the whole link.
#[derive(Clone, Deserialize, Serialize)]
pub struct PlanPromotion {
    pub name: String,
    pub topics: Vec<String>,
    pub groups: Vec<String>,
    /// Whether mirrors skip the last offsets of their sources, if those have no batch.
    pub accepts_gap: bool,
    /// Whether such offsets are only reported, as a warning.
    #[serde(default)]
    pub previews_gap: bool,
}

impl Query for PlanPromotion {
    const NAME: &'static str = "PlanPromotion";
    type Result = PromotionPlan;
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct PromotionPlan {
    /// It may be made only if there is no obstacle.
    pub change: LinkChange,
    pub obstacles: Vec<String>,
    pub warnings: Vec<String>,
}

/// Asks a broker of the former source what the promoted cluster has.
#[derive(Deserialize, Serialize)]
pub struct DescribePromotedSide {
    pub name: String,
}

impl Query for DescribePromotedSide {
    const NAME: &'static str = "DescribePromotedSide";
    type Result = PromotedSide;
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct PromotedSide {
    pub source: SourceCluster,
    pub settings: LinkSettings,
    pub topics: Vec<PromotedTopic>,
    pub groups: Vec<String>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct PromotedTopic {
    pub name: String,
    pub id: Option<String>,
    /// The highest of its partitions.
    pub leader_epoch: i32,
    pub promotion_epoch: i32,
    pub is_failover: bool,
    /// Whether this cluster's topic of that name may differ from the other's below the promotion offsets too.
    pub needs_new_copy: bool,
    /// See [`super::SourceTopic::is_unverified`].
    #[serde(default)]
    pub is_unverified: bool,
    /// Whether retention deletes records of this cluster's topic.
    pub has_retention: bool,
    pub promoted_ms: i64,
    pub is_limited: bool,
    /// The log start offset and the promotion offset of each partition. The second is a guess unless it is the larger.
    pub partitions: Vec<(i64, i64)>,
    /// See [`super::SourceTopic::mirrored_epochs`].
    #[serde(default)]
    pub mirrored_epochs: BTreeMap<i32, i32>,
}

/// Has the coordinator compare the partition counts, configs, group offsets and ACLs of both clusters.
#[derive(Deserialize, Serialize)]
pub struct CompareLink {
    pub name: String,
}

impl Query for CompareLink {
    const NAME: &'static str = "CompareLink";
    type Result = LinkComparison;
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct LinkComparison {
    pub differences: Vec<String>,
    pub not_compared: Vec<String>,
    pub groups: usize,
}

/// Has the leader of a mirror read batches of its own log or of the source. It also needs Read on the topic.
#[derive(Clone, Deserialize, Serialize)]
pub struct ReadMirrorBatches {
    pub topic: String,
    pub partition: i32,
    pub side: Side,
    /// An offset outside of the log reads no batch.
    pub from: i64,
    pub extent: Extent,
}

impl Query for ReadMirrorBatches {
    const NAME: &'static str = "ReadMirrorBatches";
    type Result = MirrorBatches;
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Side {
    Mirror,
    Source,
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Extent {
    OneBatch,
    Batches,
    /// The committed records, as [`KeyDigest`]s.
    Keys,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct MirrorBatches {
    pub topic_id: Option<String>,
    pub log_start: i64,
    pub last_stable_offset: i64,
    pub high_watermark: i64,
    /// Whether the broker would give a new mirror of this topic [`LinkedTopic::is_limited`].
    pub is_limited: bool,
    pub is_compacted: bool,
    pub batches: Vec<BatchMark>,
    pub keys: Vec<KeyDigest>,
    /// Whether a message of the format v0 or v1 follows the batches.
    pub has_old_format: bool,
}

/// A record's offset, a hash of its key, and a checksum of its value unless it is a tombstone.
pub type KeyDigest = (i64, u64, Option<u32>);
