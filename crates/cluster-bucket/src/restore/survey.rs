//! Compares every head in the bucket with its objects, to find what each topic will have after the restore. The records
//! may be newer than the metadata backup, so it also gives a topic the configs under which its heads were written.
use std::collections::BTreeMap;
use std::ops::Range;

use env::join::{BoxedFuture, join_all};
use metadata::PartitionId;
use metadata::configs::TopicConfig;
use metadata::inherited_configs::Inheritance;
use planted_bugs::planted;
use record::{LeaderEpoch, Offset, TopicId};
use replication::tiering::total_retention;
use storage::retention::RetentionRules;
use tier::format::{Claim, Discard, DiscardCause, Entry, PartitionKey, Purpose, union_of_rules};
use tier::{Comparison, Expiry, LostEnd, Salvage, StoredTopic, Tier, TierError};

use super::later_topics::highest;

/// How many partitions are read at the same time.
pub(crate) const PARTITIONS_IN_FLIGHT_MAX: usize = 64;
const UNLIMITED: RetentionRules = RetentionRules { deletes: true, retention_ms: -1, retention_bytes: -1 };

#[derive(Clone, Debug)]
pub struct RestoredTopic {
    pub name: String,
    pub partitions: usize,
    /// `None` if the topic is neither tiered nor backed up, and so comes back empty.
    pub purpose: Option<Purpose>,
    pub size_bytes: u64,
    pub last: Option<LastRecord>,
    /// Whether the bucket also has records that somebody's action has discarded, and that can return to the topic.
    pub has_undoable_change: bool,
    /// The partitions of which the bucket has or had records.
    pub stored: Vec<RestoredPartition>,
}

#[derive(Clone, Debug)]
pub struct RestoredPartition {
    pub index: i32,
    pub offsets: Range<Offset>,
    /// The offsets whose records the bucket has lost, within the log or after its end.
    pub gaps: Vec<Range<Offset>>,
    /// The log start after the first retention check.
    pub retained_start: Offset,
    /// The restore loses no record below this offset.
    pub whole_end: Offset,
    /// The greatest timestamp of those records, unless that is later than their upload.
    pub newest_ms: Option<i64>,
}

/// The last offset of the partition that has a topic's greatest timestamp, and that timestamp.
#[derive(Clone, Copy, Debug)]
pub struct LastRecord {
    pub partition: i32,
    pub offset: Offset,
    pub timestamp_ms: i64,
}

pub(super) struct SurveyOptions {
    /// Whether a topic gets an unlimited retention if any of its records would expire at once.
    pub keeps_expired: bool,
    pub stopped_at_gap: Vec<String>,
    pub now_ms: i64,
}

#[derive(Default)]
pub(super) struct Survey {
    pub topics: Vec<RestoredTopic>,
    pub damage: Vec<String>,
    pub ends: BTreeMap<PartitionId, Offset>,
    /// The partitions that need a new head.
    pub salvages: Vec<Salvage>,
    /// The highest generation and leader epoch of any head or object.
    pub claim: Claim,
}

/// A topic of the metadata, while its partitions are read.
struct Topic {
    id: TopicId,
    config: TopicConfig,
    restored: RestoredTopic,
}

impl Survey {
    pub async fn of(
        tier: &Tier,
        metadata: &mut Inheritance,
        stored: &BTreeMap<TopicId, StoredTopic>,
        options: &SurveyOptions,
    ) -> Result<Survey, TierError> {
        let (image, mut survey) = (metadata.image.clone(), Survey::default());
        let defaults = image.effective_defaults();
        let mut remaining = image.topics.iter().peekable();
        while remaining.peek().is_some() {
            // Small topics are read together, and only their entries are in memory.
            let (mut topics, mut keys) = (Vec::new(), Vec::new());
            while let Some(topic) = remaining.next_if(|_| keys.len() < PARTITIONS_IN_FLIGHT_MAX) {
                let (name, config) = (topic.name.to_string(), image.effective_config(&topic.name, &defaults));
                let (purpose, partitions) = (replication::bucket_purpose(&name, &config), topic.partitions.len());
                let indexes =
                    topic.partitions.iter().map(|(index, _)| index).filter(|_| stored.contains_key(&topic.id));
                let end_rule =
                    if options.stopped_at_gap.contains(&name) { LostEnd::TruncatedAtHole } else { LostEnd::Truncated };
                keys.extend(indexes.map(|index| (PartitionKey { topic: topic.id, index }, purpose, end_rule)));

                let restored = RestoredTopic {
                    name,
                    partitions,
                    purpose,
                    size_bytes: 0,
                    last: None,
                    has_undoable_change: false,
                    stored: Vec::new(),
                };
                topics.push(Topic { id: topic.id, config, restored });
            }

            let mut salvages = plan_salvages(tier, &keys).await?;
            for topic in topics {
                let count = salvages.iter().take_while(|it| it.found.key.topic == topic.id).count();
                survey.add_topic(topic, salvages.drain(..count).collect(), metadata, options);
            }
        }
        Ok(survey)
    }

    fn add_topic(
        &mut self,
        mut topic: Topic,
        salvages: Vec<Salvage>,
        metadata: &mut Inheritance,
        options: &SurveyOptions,
    ) {
        let configured = topic.restored.purpose;
        let heads = || salvages.iter().filter_map(|it| it.found.stored.head()).filter(|head| !head.entries.is_empty());
        let newest = heads().max_by_key(|head| (head.claim.generation, head.uploaded_ms));
        topic.restored.purpose = newest.map(|head| head.purpose).or(configured);

        let of_heads = heads().filter_map(|head| head.retention.current);
        let mut rules =
            of_heads.fold(total_retention(&topic.config), |rules, of_head| union_of_rules(&rules, &of_head));
        if let Some(head) = newest.filter(|head| Some(head.purpose) != configured) {
            rules = union_of_rules(&rules, &head.retention.current.unwrap_or(UNLIMITED));
            match head.purpose {
                Purpose::Backup => metadata.keep_backed_up(topic.id, &topic.config, rules.deletes),
                Purpose::Tiered => metadata.keep_tiered(topic.id, &topic.config),
            }
        }

        let expires = |it: &Salvage| retained_start(it, &rules, options.now_ms) > it.offsets.start;
        if options.keeps_expired && topic.restored.purpose.is_some() && salvages.iter().any(expires) {
            rules = UNLIMITED;
        }
        topic.set_rules(&rules, metadata);

        if salvages.iter().any(|it| !it.holes().is_empty() || it.may_have_wrong_keys()) {
            metadata.apply(metadata::links::given_up_record(topic.id));
        }
        for salvage in salvages {
            let retained_start = retained_start(&salvage, &rules, options.now_ms);
            self.add(&mut topic.restored, salvage, retained_start);
        }
        self.topics.push(topic.restored);
    }

    fn add(&mut self, topic: &mut RestoredTopic, salvage: Salvage, retained_start: Offset) {
        let (key, end) = (salvage.found.key, salvage.offsets.end);
        let last_batch = salvage.found.stored.head().and_then(|head| head.last_batch);
        let last_epoch = last_batch.map_or(LeaderEpoch::NONE, |batch| batch.epoch);
        self.claim = highest(self.claim, salvage.found.claim);
        self.claim.leader_epoch = self.claim.leader_epoch.max(last_epoch);

        topic.has_undoable_change |= salvage.found.stored.head().is_some_and(|head| can_be_undone(&head.discards));
        self.damage.extend(describe_damage(&salvage, &topic.name, topic.purpose));
        if topic.purpose != Some(salvage.purpose) {
            return;
        }

        self.ends.insert((key.topic, key.index), end);
        topic.size_bytes = salvage.objects().fold(topic.size_bytes, |sum, entry| sum.saturating_add(entry.size_bytes));
        let newest = salvage.objects().map(|entry| entry.max_timestamp.0).max();
        if let Some(timestamp_ms) = newest.filter(|ms| topic.last.is_none_or(|last| last.timestamp_ms < *ms)) {
            topic.last = Some(LastRecord { partition: key.index, offset: end - 1, timestamp_ms });
        }

        if end > Offset::ZERO || salvage.changes_head() {
            let gaps = salvage.holes().into_iter().chain(salvage.lost_end()).collect();
            let uploaded_ms = salvage.found.stored.head().map_or(i64::MAX, |head| head.uploaded_ms);
            let whole_end = salvage.whole_end();
            let newest = salvage.objects().take_while(|it| it.end <= whole_end).map(|it| it.max_timestamp.0).max();
            topic.stored.push(RestoredPartition {
                index: key.index,
                offsets: salvage.offsets.clone(),
                gaps,
                retained_start,
                whole_end,
                newest_ms: newest.map(|ms| ms.min(uploaded_ms)).filter(|ms| *ms > 0),
            });
        }
        self.salvages.extend(salvage.changes_head().then_some(salvage));
    }
}

impl Topic {
    fn set_rules(&self, rules: &RetentionRules, metadata: &mut Inheritance) {
        let (old, new) = (total_retention(&self.config), if rules.deletes { rules } else { &UNLIMITED });
        if old.deletes && old.retention_ms != new.retention_ms {
            metadata.set_of_topic(self.id, "retention.ms", &new.retention_ms.to_string());
        }
        if old.deletes && old.retention_bytes != new.retention_bytes {
            metadata.set_of_topic(self.id, "retention.bytes", &new.retention_bytes.to_string());
        }
    }
}

pub(crate) async fn plan_salvages(
    tier: &Tier,
    keys: &[(PartitionKey, Option<Purpose>, LostEnd)],
) -> Result<Vec<Salvage>, TierError> {
    let mut salvages = Vec::new();
    for keys in keys.chunks(PARTITIONS_IN_FLIGHT_MAX) {
        let plans = keys.iter().map(|&(key, purpose, end_rule)| {
            Box::pin(plan_salvage(tier, key, purpose, end_rule)) as BoxedFuture<Result<_, TierError>>
        });
        for salvage in join_all(plans.collect()).await {
            salvages.push(salvage?);
        }
    }
    Ok(salvages)
}

/// The `configured` purpose applies unless the head has offsets for another.
pub(super) async fn plan_salvage(
    tier: &Tier,
    key: PartitionKey,
    configured: Option<Purpose>,
    end_rule: LostEnd,
) -> Result<Salvage, TierError> {
    let mut found = Comparison::of(tier, key).await?;
    planted!(SurveyTrustsHeads => found.unnamed.clear());
    let purpose = found.purpose().or(configured).unwrap_or_default();
    let mut salvage = Salvage::plan(tier, found, purpose, end_rule).await?;
    salvage.find_cut_transactions(tier).await?;
    Ok(salvage)
}

/// Says what a partition will lack in a topic with this `purpose`, unless it is whole.
pub(crate) fn describe_damage(salvage: &Salvage, topic: &str, purpose: Option<Purpose>) -> Option<String> {
    let end = salvage.offsets.end;
    let sentences = match purpose == Some(salvage.purpose) {
        true => salvage.describe(),
        false if salvage.offsets.is_empty() => String::new(),
        false => format!("Its objects up to offset {end} stay unused, since they do not fit the topic's configs."),
    };
    (!sentences.is_empty()).then(|| format!("Partition {} of {topic}: {sentences}", salvage.found.key.index))
}

fn retained_start(salvage: &Salvage, rules: &RetentionRules, now_ms: i64) -> Offset {
    let objects: Vec<Entry> = salvage.objects().collect();
    Expiry::end_of_expired(&objects, rules, now_ms).unwrap_or(salvage.offsets.start)
}

/// Whether `ottla topic restore` can return records to the log. A conflict, such as the truncation by a link, has given
/// their offsets to other records, and the log continues nothing that was discarded before it.
pub(crate) fn can_be_undone(discards: &[Discard]) -> bool {
    let mut after_conflict = discards.iter().rev().take_while(|discard| discard.cause != DiscardCause::Conflict);
    after_conflict.any(|discard| !discard.cause.is_routine())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_discarded_after_the_last_conflict_can_return() {
        use DiscardCause::{Conflict, Expiry, Trim};

        let discard = |cause| Discard {
            cause,
            purpose: Purpose::Tiered,
            offsets: Offset(0)..Offset(1),
            first_ms: 0,
            last_ms: 0,
            retention: None,
            entries: Vec::new(),
        };
        for (causes, expected) in
            [([Trim, Expiry], true), ([Conflict, Trim], true), ([Conflict, Expiry], false), ([Trim, Conflict], false)]
        {
            assert_eq!(can_be_undone(&causes.map(discard)), expected, "{causes:?}");
        }
    }
}
