//! The changes of a link that the active controller decides. Each is repeatable, or names the version that it expects.
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{GroupState, LinkSettings, SourceCluster, StopReason, Truncation, Unverified};

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub enum LinkChange {
    Create {
        settings: LinkSettings,
        source: SourceCluster,
        /// Whether the operator will restart the producers here whose ids the source may use too.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        accepts_shared_producer_ids: bool,
    },
    /// Mirrors that the new patterns leave out are deleted, which needs `deletes_mirrors`.
    Alter {
        settings: LinkSettings,
        deletes_mirrors: bool,
    },
    Pause,
    Resume,
    Delete {
        deletes_mirrors: bool,
    },
    /// Opens topics and groups. With `is_whole` they must be all that the link has, and it ends.
    Promote {
        topics: Vec<TopicVersion>,
        groups: Vec<String>,
        is_whole: bool,
    },
    FailOver {
        keeps_latest: bool,
    },
    StartDrill,
    StopDrill,
    /// Without settings, those of the promoted link of this name apply.
    Demote {
        settings: Option<LinkSettings>,
        rebootstraps: bool,
    },
    UndoDemotion,
    /// Makes the demoted topics mirrors of the cluster that was promoted.
    Reverse {
        source: SourceCluster,
        topics: Vec<TopicRepair>,
        groups: Vec<String>,
    },
    Repair(Vec<TopicRepair>),
    /// `verify --deep` has found no difference in these topics.
    NoteVerified(Vec<VerifiedTopic>),
    /// `verify` has found that the records of these mirrors differ from the source's.
    NoteDifferent(Vec<TopicVersion>),
    /// Only the link's coordinator sends this. The response has one warning for each update, which is empty if that
    /// was applied.
    Update {
        version: i64,
        updates: Vec<LinkUpdate>,
    },
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct TopicVersion {
    pub name: String,
    pub version: i64,
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct VerifiedTopic {
    pub topic: TopicVersion,
    /// What the topic had when the verification began.
    pub unverified: Option<Unverified>,
}

/// Truncates some partitions of a topic, which is then mirrored again.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct TopicRepair {
    pub topic: TopicVersion,
    pub truncations: BTreeMap<i32, Truncation>,
    /// Whether the truncations leave no record in any partition.
    #[serde(default)]
    pub copies_again: bool,
    /// See [`super::RepairedEnd::equal_end`].
    #[serde(default)]
    pub equal_ends: BTreeMap<i32, i64>,
    pub source_id: Option<String>,
    /// The highest leader epoch at the source, as far as the sender knows it.
    pub source_epoch: i32,
    /// The new value of [`super::LinkedTopic::since_ms`].
    pub since_ms: i64,
    pub is_limited: bool,
    /// Whether a partition is to start later than its source. See [`super::LinkedTopic::has_skipped_start`].
    pub skips_start: bool,
    /// It is set for a reversal.
    pub promotion: Option<SourcePromotion>,
}

/// Where the other cluster's own records of a topic begin.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct SourcePromotion {
    pub epoch: i32,
    /// See [`super::SourceTopic::is_unverified`].
    #[serde(default)]
    pub is_unverified: bool,
    /// Whether the failover has lost records of any topic.
    #[serde(default)]
    pub has_lost_records: bool,
    /// The promotion offsets of the partitions that are truncated.
    pub offsets: BTreeMap<i32, i64>,
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub enum LinkUpdate {
    CreateTopic {
        name: String,
        shape: TopicShape,
        source_id: Option<String>,
        replication_factor: i16,
        is_limited: bool,
        /// Whether the source has just created it, so that it belongs to the next recovery point.
        is_new: bool,
        /// The leader epoch of the topic's last promotion at the source, if it has had one.
        #[serde(default)]
        promotion_epoch: Option<i32>,
        /// The promotion offsets, if that was a failover.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        failover_offsets: BTreeMap<i32, i64>,
    },
    ReshapeTopic {
        topic: TopicVersion,
        shape: TopicShape,
    },
    NoteTopicsListed,
    /// The source's registry has skipped the schema ids up to this one.
    RaiseSchemaIdFloor(i32),
    /// The source has created a link of its own. Its producer ids lie below `ceiling`, and are shared below `end`.
    RaiseSharedProducerIdsEnd {
        end: i64,
        ceiling: i64,
    },
    NoteCaughtUp(TopicVersion),
    /// A partition waits before offsets from which the source may have removed tombstones.
    NoteUnverified(TopicVersion),
    /// The source's leader epoch of the last batch in some partitions of a mirror.
    NoteSourceEpochs {
        topic: TopicVersion,
        epochs: BTreeMap<i32, i32>,
    },
    Stop {
        topic: TopicVersion,
        reason: StopReason,
        since_ms: i64,
    },
    /// The step of a failover or a drill for one topic. Without truncations the topic opens at once.
    FailOverTopic {
        topic: TopicVersion,
        truncations: BTreeMap<i32, Truncation>,
        /// The time of the recovery point, if that has the topic.
        #[serde(default)]
        point_ms: Option<i64>,
    },
    /// All in-sync replicas have applied the truncations, which have left these log end offsets.
    EndTruncation {
        topic: TopicVersion,
        ends: BTreeMap<i32, i64>,
        /// The source's configs, for a topic that is copied again from now on.
        #[serde(default)]
        configs: BTreeMap<String, String>,
    },
    /// Some partitions of a topic with a [given-up truncation](super::Promotion::given_up_truncation) have committed
    /// these promotion offsets.
    NotePromotionOffsets {
        topic: TopicVersion,
        offsets: BTreeMap<i32, i64>,
        /// Whether all of its partitions have been noted with this.
        is_complete: bool,
    },
    /// `None` makes the group a local one.
    SetGroup {
        id: String,
        state: Option<GroupState>,
    },
    CreateAcl(Acl),
    DeleteAcl(Acl),
    /// Ends a failover, or the start or the stop of a drill.
    EndPhase,
}

/// What a mirror takes from its source topic.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct TopicShape {
    pub partitions: i32,
    pub configs: BTreeMap<String, String>,
    pub source_epoch: i32,
}

/// An ACL, with the codes of Kafka's protocol.
#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub struct Acl {
    pub resource_type: i8,
    pub resource_name: String,
    pub pattern_type: i8,
    pub principal: String,
    pub host: String,
    pub operation: i8,
    pub permission_type: i8,
}

impl LinkChange {
    /// The command that makes the change, for the audit log.
    pub fn verb(&self) -> &'static str {
        match self {
            LinkChange::Create { .. } => "create",
            LinkChange::Alter { deletes_mirrors: false, .. } => "alter",
            LinkChange::Alter { deletes_mirrors: true, .. } => "alter, deleting mirrors,",
            LinkChange::Pause => "pause",
            LinkChange::Resume => "resume",
            LinkChange::Delete { deletes_mirrors: false } => "delete",
            LinkChange::Delete { deletes_mirrors: true } => "delete, with its mirrors,",
            LinkChange::Promote { .. } => "promote",
            LinkChange::FailOver { .. } => "fail over",
            LinkChange::StartDrill => "start drill of",
            LinkChange::StopDrill => "stop drill of",
            LinkChange::Demote { .. } => "demote",
            LinkChange::UndoDemotion => "undo demotion of",
            LinkChange::Reverse { .. } => "reverse",
            LinkChange::Repair(_) => "repair",
            LinkChange::NoteVerified(_) | LinkChange::NoteDifferent(_) => "verify",
            LinkChange::Update { .. } => "update",
        }
    }
}
