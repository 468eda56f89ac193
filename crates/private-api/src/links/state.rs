//! The state of links, which the metadata stores as JSON. A new field needs a default.
use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

pub const LINKS_MAX: usize = 8;
pub const PARTITIONS_MAX: usize = 50_000;
pub const GROUPS_MAX: usize = 20_000;
pub const GROUP_ID_BYTES_MAX: usize = 1_000;
const NAME_BYTES_MAX: usize = 64;
const LOST_EPOCHS_MAX: usize = 16;

/// A promotion's leader epoch lies this far above those of both clusters, since the source's may have risen unseen.
/// Clients ignore metadata with a lower epoch than they know, or reset their position.
pub const PROMOTION_EPOCH_GAP: i32 = 1 << 16;
/// A reversal's leader epoch lies this far below the promoted cluster's. So both clusters can tell a client that has read
/// the new mirror from one that may have read a lost tail.
pub const REVERSAL_EPOCH_GAP: i32 = PROMOTION_EPOCH_GAP / 2;

/// Kafka counts its producer ids from 0, and does not reach this one.
const COUNTED_PRODUCER_IDS_END: i64 = 1 << 40;
/// A cluster whose next producer id lies in this range has given out only ids at a random distance from the clock, and has
/// never had a link. A link continues above it.
pub const RANDOM_PRODUCER_IDS: Range<i64> = 1 << 48..1 << 50;

/// A link's transactional id is this and its name. So is the group that stores its recovery point.
pub const RESERVED_PREFIX: &str = "ottla.link.";

/// The topic configs whose effective values a mirror takes from its source. All others are local.
pub const COPIED_CONFIGS: [&str; 14] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
];

/// A name is part of a file name, so it has no dot and no slash.
pub fn check_link_name(name: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    match (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
        true => Ok(()),
        false => Err(format!("The name of a link must have 1 to {NAME_BYTES_MAX} letters, digits, `-` or `_`.")),
    }
}

/// What the operator has chosen for a link.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
pub struct LinkSettings {
    pub topics: NamePatterns,
    pub groups: NamePatterns,
    pub copies_acls: bool,
    /// Whether the operator has accepted that this cluster's registry lacks the source's schemas, or has copied them.
    pub has_own_schemas: bool,
    /// The most that each broker fetches from the source.
    pub bytes_per_second_max: Option<u64>,
    /// Without one, a mirror has as many replicas as its source, if there are enough brokers.
    pub replication_factor: Option<i16>,
    /// The local configs of new mirrors.
    pub topic_configs: BTreeMap<String, String>,
}

/// Regular expressions, each of which must match a whole name.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
pub struct NamePatterns {
    pub included: Vec<String>,
    pub excluded: Vec<String>,
}

#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
pub struct SourceCluster {
    pub id: String,
    /// Whether it runs a release of Ottla that takes atomic recovery points.
    pub is_atomic: bool,
    /// Its producer ids lie below this one for now. It is 0 if the source does not tell.
    pub producer_id_ceiling: i64,
    /// Two of its producers may have the same id below this one, because of its own links.
    pub shared_producer_ids_end: i64,
    /// Its registry has skipped or may use the schema ids up to this one, which no topic of schemas shows.
    pub schema_id_floor: i32,
    /// Whether it is Kafka before 3.1, which may remove a tombstone or an abort marker right after its records (KIP-534).
    pub lacks_delete_horizons: bool,
}

#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
pub struct Link {
    pub settings: LinkSettings,
    /// A cluster that was demoted and has never mirrored has none.
    pub source: Option<SourceCluster>,
    pub phase: Phase,
    /// The metadata offset of the operator's last change. The coordinator's updates name it.
    pub version: i64,
    pub is_paused: bool,
    /// Whether the topics that matched the patterns when those were set have their mirrors. Later topics belong to the
    /// recovery point from their creation on.
    pub has_listed_topics: bool,
    /// Whether a promotion has ended the copying of ACLs. On an atomic link only that of the whole link does.
    pub has_promoted: bool,
    /// The local producer ids below this one are older than the link, so the source may use them too.
    pub local_producer_ids_end: i64,
    /// Identifies the offsets that the last drill has saved.
    pub drill_id: i64,
    /// Whether the last demotion has taken the schema registry's topic from it.
    pub has_released_registry: bool,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    #[default]
    Mirroring,
    FailingOver,
    /// The failover keeps all records, and so may tear transactions.
    FailingOverToLatest,
    StartingDrill,
    Drill,
    StoppingDrill,
    Promoted,
    /// This cluster was the source. Its topics refuse records, and its groups are held.
    Demoted,
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct LinkedTopic {
    /// It is empty for a promoted topic whose link was deleted, once another link has that name.
    pub link: String,
    pub state: TopicState,
    /// The metadata offset of the last change of `state`. A further change names it.
    pub version: i64,
    /// The version at which the topic was created, repaired or reversed. Earlier recovery points say nothing about it.
    pub copy_id: i64,
    /// The topic had all that its source had at this time, or was empty. After a promotion it is the time of that.
    pub since_ms: i64,
    /// Kafka before 2.8 has no topic ids.
    pub source_id: Option<String>,
    /// The highest leader epoch at the source, which is updated only after large steps.
    pub source_epoch: i32,
    /// Whether the last stable offset of the mirror stays at the recovery point.
    pub is_limited: bool,
    /// Whether a partition may start later than its source, whose first messages have the formats v0 and v1, or were
    /// deleted here just before a switchover.
    #[serde(default)]
    pub has_skipped_start: bool,
    /// A mirror that had not caught up before the last raise of `delete.retention.ms` is judged by the earlier value too.
    #[serde(default)]
    pub earlier_delete_retention: Option<EarlierValue>,
    /// Whether `verify --deep` has found no difference since the copy.
    #[serde(default)]
    pub is_verified: bool,
    /// It stays through all changes of sides, until a verification or a new copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unverified: Option<Unverified>,
    /// The drills whose records a replica may still have, because it was not in the ISR at their end. The oldest is first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub past_drills: Vec<PastDrill>,
    /// The oldest is first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_epochs: Vec<LostEpochs>,
    /// Whether the last repair was a reversal that has set records aside. The groups that the other cluster lacks may have
    /// made those from this topic's, and so go back to its start.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rewinds_uncopied_groups: bool,
    /// The last promotion, unless the topic has become a mirror since.
    pub promotion: Option<Promotion>,
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum TopicState {
    /// The first copy has not caught up, so the topic is outside the recovery point.
    Copying,
    Mirror,
    Stopped(StopReason),
    /// Each leader applies its [`Truncation`] before it leads, and nothing is appended.
    Truncating(TruncationPurpose),
    Drill,
    Promoted,
    Demoted,
}

/// Says that a mirror may differ from its source. Only a verification that begins after a later recovery point counts.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Unverified {
    pub cause: VerificationCause,
    pub noted_ms: i64,
}

/// Why a mirror is promoted only after `verify --deep`. A later one is graver.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum VerificationCause {
    /// The source may have removed tombstones or abort markers before the mirror had them.
    Tombstones,
    /// The source was a mirror of this topic, and has failed over while it needed a verification.
    UnverifiedSource,
    /// This cluster has given up offsets of the topic, whose records the source may have.
    GivenUpOffsets,
    Difference,
}

/// All records of these leader epochs were a drill's, in the partitions that the topic had then.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct PastDrill {
    pub epochs: Range<i32>,
    pub partitions: i32,
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct StopReason {
    /// A sentence about the cause.
    pub text: String,
    /// Whether a repair must copy all partitions again, because no comparison of batches shows what is wrong.
    pub needs_new_copy: bool,
    /// Whether the source may have gone back to an earlier state, with its offsets, configs and ACLs.
    #[serde(default)]
    pub has_source_gone_back: bool,
}

impl StopReason {
    pub fn new(text: String, needs_new_copy: bool) -> Self {
        Self { text, needs_new_copy, has_source_gone_back: false }
    }
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum TruncationPurpose {
    Failover,
    DrillStart,
    DrillStop,
    /// A repair or a reversal, after which the topic is mirrored.
    Repair,
}

/// What the leader of one partition removes from its log.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Truncation {
    /// The records from this offset on, or all if compaction may have used those.
    To(i64),
    /// The first commit marker from this offset on, and all that follows it.
    AtCommitFrom(i64),
    /// All records. The log continues at this offset, which lies beyond its end.
    RestartAt(i64),
}

/// A truncation that has ended. The partition has no record of a leader epoch below `epoch` from offset `end` on.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct PastTruncation {
    pub epoch: i32,
    pub end: i64,
    /// Whether no compaction and no upload had used the removed records, as in a failover or a drill.
    pub is_above_point: bool,
}

/// A duration that a config had until some time.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct EarlierValue {
    pub value_ms: i64,
    pub until_ms: i64,
}

/// Where a reversal has truncated a partition. A client that has read beyond that in a lower epoch must go back.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct Divergence {
    /// The leader epoch of the reversal.
    pub epoch: i32,
    /// The other cluster's promotion offset.
    pub offset: i64,
    /// The other cluster's promotion epoch. It is the lower one if a restore or a quorum recovery has raised the epochs here.
    #[serde(default)]
    pub promotion_epoch: Option<i32>,
}

/// What a repair or a reversal means for the readers of a partition that it has truncated.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct RepairedEnd {
    /// The same records return up to this offset, however many were removed. It is `i64::MAX` if all do.
    pub equal_end: i64,
    /// The leader epoch of the truncation.
    pub epoch: i32,
    /// The last leader epoch before that with which the partition may have lost records, as by an unclean election.
    #[serde(default)]
    pub earlier_lossy_epoch: i32,
    /// Until then, the consumers of earlier epochs are sent back. A reversal has its [`Divergence`] for that.
    pub until_ms: i64,
}

/// Leader epochs in which clients may have read records that are gone. They go back to where the next epoch begins here.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct LostEpochs {
    pub epochs: Range<i32>,
    /// The clients of another cluster may have the same epochs, and would repeat records, so the rule ends at this time.
    pub until_ms: i64,
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Promotion {
    /// In every partition of the topic, the local records begin with this leader epoch or a later one.
    pub epoch: i32,
    /// See [`Link::local_producer_ids_end`].
    pub local_producer_ids_end: i64,
    /// Whether the source may have had further records, so that the mirrored sequence numbers do not count.
    pub is_failover: bool,
    /// Whether the mirror had stopped, so that it may differ from its source at any offset.
    #[serde(default)]
    pub had_stopped: bool,
    /// The truncation that `failover --latest` has not waited for, until the promotion offsets are stored in its place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub given_up_truncation: Option<TruncationPurpose>,
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct LinkedGroup {
    pub link: String,
    pub state: GroupState,
    pub since_ms: i64,
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum GroupState {
    /// Only the link commits offsets, and they do not expire.
    Held,
    /// Like `Held`, but the source has lost the group, so its offsets expire.
    Expiring,
    Drill,
    Promoted,
}

impl SourceCluster {
    /// Below the result, the source may use the same producer ids as a cluster that has given out those below `next_id`.
    pub fn common_producer_ids_end(&self, next_id: i64) -> i64 {
        let is_near = self.producer_id_ceiling.abs_diff(next_id) < COUNTED_PRODUCER_IDS_END.unsigned_abs();
        match () {
            () if is_near => next_id,
            () if RANDOM_PRODUCER_IDS.contains(&next_id) => 0,
            () if self.is_atomic => next_id.min(RANDOM_PRODUCER_IDS.start),
            () => COUNTED_PRODUCER_IDS_END.min(next_id),
        }
    }
}

impl Link {
    pub fn is_atomic(&self) -> bool {
        self.source.as_ref().is_some_and(|source| source.is_atomic)
    }

    pub fn is_fetching(&self) -> bool {
        self.phase == Phase::Mirroring && !self.is_paused
    }
}

impl LinkedTopic {
    /// Whether the first copy may have missed tombstones, if the topic is compacted.
    pub fn has_unsafe_copy(&self, link: &Link) -> bool {
        !self.is_verified && link.source.as_ref().is_some_and(|source| source.lacks_delete_horizons)
    }

    /// Whether the mirror still needed a verification when it was failed over.
    pub fn has_failed_over_unverified(&self) -> bool {
        self.unverified.is_some() && self.promotion.is_some_and(|promotion| promotion.is_failover)
    }

    /// Sends the clients of these leader epochs back, for so long.
    pub fn lose_epochs(&mut self, epochs: Range<i32>, now_ms: i64, for_ms: i64) {
        self.lost_epochs.retain(|lost| lost.until_ms > now_ms);
        if self.lost_epochs.len() == LOST_EPOCHS_MAX {
            self.lost_epochs.remove(0);
        }
        self.lost_epochs.push(LostEpochs { epochs, until_ms: now_ms + for_ms });
    }

    /// The first leader epoch whose records a client of `epoch` must read again, if it may have read others at their offsets.
    pub fn epoch_after_loss(&self, epoch: i32, now_ms: i64) -> Option<i32> {
        let lost = self.lost_epochs.iter().filter(|lost| lost.until_ms > now_ms && lost.epochs.contains(&epoch));
        lost.map(|lost| lost.epochs.end).min()
    }
}

impl VerificationCause {
    /// Completes a sentence whose subject is one or more mirrors.
    pub fn predicate(self) -> &'static str {
        match self {
            Self::Tombstones => "may have missed tombstones",
            Self::UnverifiedSource => "may differ from a source that has failed over before a verification",
            Self::GivenUpOffsets => "may lack records of the source at offsets that were given up here",
            Self::Difference => "differed from the source at the last verification",
        }
    }
}

impl Divergence {
    /// Whether a client of this leader epoch may have read the lost tail.
    pub fn concerns(&self, epoch: i32) -> bool {
        let is_of_other_side = self
            .promotion_epoch
            .is_some_and(|first| (first..first.saturating_add(REVERSAL_EPOCH_GAP)).contains(&epoch));
        (0..self.epoch).contains(&epoch) && !is_of_other_side
    }
}

impl Phase {
    pub fn name(self) -> &'static str {
        match self {
            Phase::Mirroring => "mirroring",
            Phase::FailingOver | Phase::FailingOverToLatest => "failing-over",
            Phase::StartingDrill => "starting-drill",
            Phase::Drill => "drill",
            Phase::StoppingDrill => "stopping-drill",
            Phase::Promoted => "promoted",
            Phase::Demoted => "demoted",
        }
    }
}

impl TopicState {
    pub fn name(&self) -> &'static str {
        match self {
            TopicState::Copying => "copying",
            TopicState::Mirror => "mirror",
            TopicState::Stopped(_) => "stopped",
            TopicState::Truncating(_) => "truncating",
            TopicState::Drill => "drill",
            TopicState::Promoted => "promoted",
            TopicState::Demoted => "demoted",
        }
    }

    /// Whether clients may write to the topic.
    pub fn is_open(&self) -> bool {
        matches!(self, TopicState::Drill | TopicState::Promoted)
    }

    pub fn has_records_of_drill(&self) -> bool {
        matches!(self, TopicState::Drill | TopicState::Truncating(TruncationPurpose::DrillStop))
    }

    /// Whether the link appends the source's batches.
    pub fn is_fetched(&self) -> bool {
        matches!(self, TopicState::Copying | TopicState::Mirror)
    }
}

impl GroupState {
    pub fn is_held(self) -> bool {
        matches!(self, GroupState::Held | GroupState::Expiring)
    }
}
