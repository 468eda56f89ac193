//! Reads what the bucket has of a deleted or stray topic. A read outlasts the request that has begun it, so that the
//! repetition of a request for a large topic finds the result.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use controller::StoredRecords;
use env::sync::Mutex;
use env::{BoxFuture, Instant};
use metadata::kept_topics::KeptTopic;
use private_api::bucket_status::TOPICS_MAX;
use record::{LeaderEpoch, Offset, TopicId};
use tier::format::{Claim, Head, PartitionKey, Purpose};
use tier::{LostEnd, Salvage, Tier, TierError};
use tokio::sync::SetOnce;

use crate::access::BucketAccess;
use crate::restore::new_heads;
use crate::restore::survey::{PARTITIONS_IN_FLIGHT_MAX, describe_damage, plan_salvages};

/// A head with a higher index is none of a real topic.
const PARTITIONS_MAX: i32 = 1_000_000;
const READS_MAX: usize = 2 * TOPICS_MAX;

#[derive(Default)]
pub(super) struct Contents {
    /// The topic's name in the head with the highest epoch.
    pub name: Option<String>,
    pub size_bytes: u64,
    /// Whether it has other objects than heads.
    pub has_records: bool,
    /// Whether records had left its logs by somebody's action.
    pub has_undoable_change: bool,
    /// The ends and sizes are 0 unless the objects were compared.
    pub records: StoredRecords,
    /// The partitions whose heads have the final claim.
    pub complete: BTreeSet<i32>,
    /// A text for each partition of which the bucket lacks something.
    pub damage: Vec<String>,
    /// The partitions that need a new head.
    pub salvages: Vec<Salvage>,
}

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Depth {
    Heads,
    /// Each head is compared with its objects, as a restore needs it. The purpose applies if no head has one.
    Objects {
        is_tiered: Option<bool>,
        stops_at_gap: bool,
    },
}

type Outcome = Result<Arc<Contents>, String>;
/// It has the outcome and its time once the read has ended.
type Read = Arc<SetOnce<(Outcome, Instant)>>;

/// The epoch tells the deletions of one topic apart.
type ReadKey = (TopicId, Option<LeaderEpoch>, Depth);

/// The last read of each topic.
#[derive(Default)]
pub(crate) struct ContentReads(Mutex<BTreeMap<ReadKey, Read>>);

impl ContentReads {
    /// Joins the read that is under way or has ended within `age_max`, or else begins one.
    pub(super) async fn read(
        &self,
        access: &BucketAccess,
        id: TopicId,
        kept: Option<&KeptTopic>,
        depth: Depth,
        age_max: impl Fn(&Outcome) -> Duration,
    ) -> Outcome {
        let key = (id, kept.map(|kept| kept.epoch), depth);
        let is_current = |read: &Read| read.get().is_none_or(|(it, at)| access.now() < *at + age_max(it));
        let known = self.0.lock().get(&key).cloned();

        let begin = || self.begin(access, id, kept, depth, Box::pin(async { Ok(()) }));
        let read = known.filter(is_current).unwrap_or_else(begin);
        tokio::select! { biased;
            (outcome, _) = read.wait() => outcome.clone(),
            () = access.controller.ended() => Err("The controller is stopping.".to_owned()),
        }
    }

    /// Begins to write the heads that `found` has planned. The next read of this depth waits for that.
    pub(super) fn repair(
        &self,
        access: &BucketAccess,
        (id, name): (TopicId, String),
        kept: Option<&KeptTopic>,
        depth: Depth,
        found: Arc<Contents>,
    ) -> Result<(), String> {
        // The claim fences the upload of a tail. One above the final claim would say that the topic has been restored.
        let tier = access.tier.clone();
        let leader_epoch = kept.map_or(LeaderEpoch(found.records.epoch.0.saturating_add(1)), KeptTopic::final_epoch);
        let lowest = Claim { generation: tier.permit.generation()?, leader_epoch };

        let write = async move {
            let written = new_heads::write(&tier, &found.salvages, &|_| name.clone(), lowest).await;
            written.map_err(|error| format!("The topic is not restored, because {error}."))
        };
        self.begin(access, id, kept, depth, Box::pin(write));
        Ok(())
    }

    fn begin(
        &self,
        access: &BucketAccess,
        id: TopicId,
        kept: Option<&KeptTopic>,
        depth: Depth,
        preparation: BoxFuture<Result<(), String>>,
    ) -> Read {
        let key = (id, kept.map(|kept| kept.epoch), depth);
        let read = Read::default();
        let (tier, kept, result) = (access.tier.clone(), kept.cloned(), read.clone());
        let task = async move {
            let outcome = async {
                preparation.await?;
                let contents = Contents::read(&tier, id, kept.as_ref(), depth).await;
                contents.map(Arc::new).map_err(|error| format!("The bucket cannot be read. {error}"))
            };
            let ended = (outcome.await, tier.env.clock.now());
            assert!(result.set(ended).is_ok(), "only its task ends a read");
        };
        access.spawn("deleted topic", Box::pin(task));

        let mut reads = self.0.lock();
        if reads.len() >= READS_MAX {
            reads.clear();
        }
        reads.insert(key, read.clone());
        read
    }
}

impl Contents {
    pub async fn read(tier: &Tier, topic: TopicId, kept: Option<&KeptTopic>, depth: Depth) -> Result<Self, TierError> {
        let stored = tier.stored_topic(topic).await?;
        let has_records = stored.objects > stored.heads;
        let mut contents = Self { size_bytes: stored.size_bytes, has_records, ..Self::default() };

        let indexes = Vec::from_iter(stored.partitions.range(0..PARTITIONS_MAX).copied());
        let count = indexes.last().map_or(0, |last| last + 1).max(kept.map_or(0, |it| it.partitions));
        contents.records.ends = vec![Offset::ZERO; count as usize];
        tier.visit_heads(topic, &indexes, &mut |index, head| contents.add_head(index, head, kept)).await?;

        let Depth::Objects { is_tiered, stops_at_gap } = depth else { return Ok(contents) };
        let is_tiered = contents.records.is_tiered.or(is_tiered);
        let purpose = if is_tiered == Some(false) { Purpose::Backup } else { Purpose::Tiered };
        let lost_end = if stops_at_gap { LostEnd::TruncatedAtHole } else { LostEnd::Truncated };
        for indexes in indexes.chunks(PARTITIONS_IN_FLIGHT_MAX) {
            let keys =
                Vec::from_iter(indexes.iter().map(|&index| (PartitionKey { topic, index }, Some(purpose), lost_end)));
            plan_salvages(tier, &keys).await?.into_iter().for_each(|salvage| contents.add_salvage(salvage, purpose));
        }
        contents.records.is_tiered = is_tiered.filter(|_| contents.has_offsets());
        Ok(contents)
    }

    pub fn has_offsets(&self) -> bool {
        self.records.ends.iter().any(|end| *end > Offset::ZERO)
    }

    fn add_head(&mut self, index: i32, head: &Head, kept: Option<&KeptTopic>) {
        let records = &mut self.records;
        let epoch = head.last_batch.map_or(LeaderEpoch::NONE, |batch| batch.epoch).max(head.claim.leader_epoch);
        if self.name.is_none() || epoch > records.epoch {
            self.name = Some(head.topic_name.clone());
            records.epoch = epoch;
        }
        // The source of a copy passes the final epoch if a recovery skips epochs.
        if kept.is_some_and(|kept| epoch == kept.final_epoch() || epoch > kept.final_epoch() && kept.source.is_none()) {
            self.complete.insert(index);
        }

        if kept.zip(head.last_batch).is_some_and(|(kept, last)| kept.is_abort_of_unknown_outcome(last.epoch)) {
            self.damage.push(format!(
                "Partition {index} of the topic: A transaction that was open at the deletion is aborted, since its outcome \
                 has not come in time. If it has committed, read its records with read_uncommitted and produce them again."
            ));
        }

        // The listing may be from before the upload that this head names.
        self.has_records |= !head.entries.is_empty();
        self.has_undoable_change |= crate::restore::survey::can_be_undone(&head.discards);
        if head.tiered_end > Offset::ZERO {
            records.is_tiered.get_or_insert(head.purpose == Purpose::Tiered);
        }
    }

    fn add_salvage(&mut self, salvage: Salvage, purpose: Purpose) {
        let records = &mut self.records;
        records.epoch = records.epoch.max(salvage.found.claim.leader_epoch);
        self.damage.extend(describe_damage(&salvage, "the topic", Some(purpose)));
        if salvage.purpose != purpose {
            return;
        }

        records.ends[salvage.found.key.index as usize] = salvage.offsets.end;
        records.oldest_ms = salvage.objects().take(1).map(|it| it.age_from_ms).chain(records.oldest_ms).min();
        records.partition_bytes_max = records.partition_bytes_max.max(salvage.objects().map(|it| it.size_bytes).sum());
        self.salvages.extend(salvage.changes_head().then_some(salvage));
    }
}
