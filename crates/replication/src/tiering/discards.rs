//! Describes the records that the led partitions have discarded, and purges them. Both read the heads.
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use env::join::{BoxedFuture, join_all};
use private_api::discards::{
    BrokerDiscards, Cause, DescribeDiscards, Discarded, PARTITIONS_MAX, PartitionDiscards, PurgeDiscards, Retention,
    Selection,
};
use record::{Offset, TopicPartition};
use tier::format::{Discard, DiscardCause, Entry, Head, LogFacts, Purpose};
use tier::{Agreement, Comparison, Ownership, RestorePlan, Source, TierError};
use tokio::sync::oneshot;

use super::job::{Job, SharedUploader};
use super::plan::Work;
use super::policy::{Goal, Policy};
use super::remote::Remote;
use super::tiered_replica::TieredReplica;
use super::{ResolveError, Tiering};

const FOLLOWERS_WAIT_MAX: Duration = Duration::from_secs(2);

impl Tiering {
    pub async fn describe_discards(
        &self,
        query: &DescribeDiscards,
        is_visible: &(dyn Fn(&str) -> bool + Sync),
    ) -> BrokerDiscards {
        let mut names: Vec<TopicPartition> = match &query.topic {
            Some(topic) => self.replicas.partitions(topic).iter().map(|partition| partition.name().clone()).collect(),
            None => {
                let schedule = self.schedule.lock();
                schedule.replicas.iter().filter(|(_, it)| it.may_be_undone()).map(|(name, _)| name.clone()).collect()
            }
        };
        let after = query.after.as_ref().map(|(topic, index)| TopicPartition::new(topic.as_str(), *index));
        names.retain(|name| Some(name) > after.as_ref() && is_visible(&name.topic));

        let next = names.get(PARTITIONS_MAX - 1).map(|last| (last.topic.to_string(), last.partition));
        let jobs = names.iter().take(PARTITIONS_MAX).filter_map(|name| self.job_of_leader(name));
        let describe = |(job, _)| -> BoxedFuture<'_, _> { Box::pin(describe_partition(job, query.selection)) };
        let mut partitions = join_all(jobs.map(describe).collect()).await;

        let running = query.topic.as_ref().and_then(|topic| self.running_restore(topic));
        if query.selection.is_some() && running.is_none() {
            self.note_conflicts(&mut partitions);
        }
        BrokerDiscards { partitions, next, running }
    }

    /// A leader in conflict does no work on the bucket, so a restore that began now would wait for the operator.
    fn note_conflicts(&self, partitions: &mut [PartitionDiscards]) {
        let is_refused = matches!(self.tier.permit.ownership(), Ownership::NotOwner(_));
        let schedule = self.schedule.lock();
        for found in partitions.iter_mut().filter(|found| found.obstacle.is_none()) {
            let replica = schedule.replicas.get(&TopicPartition::new(found.topic.as_str(), found.partition));
            let reason = replica.and_then(|it| it.conflict_with_remedy(is_refused));
            found.obstacle =
                reason.map(|it| format!("Nothing returns while the log is in conflict with the bucket. {it}"));
        }
    }

    fn running_restore(&self, topic: &str) -> Option<(Selection, Option<String>)> {
        let image = self.replicas.image();
        let restore = image.operations.record_restore(image.topics.by_name(topic)?.id)?;
        let name = restore.copy.and_then(|copy| image.operations.deleted_topic(copy)).map(|reserved| reserved.name);
        Some((Selection { since_ms: restore.since_ms, is_discarded_only: restore.is_discarded_only }, name))
    }

    /// The schedule may not know a partition whose configs no longer ask for the bucket.
    fn job_of_leader(&self, name: &TopicPartition) -> Option<(Job, SharedUploader)> {
        let partition = self.replicas.partition(&name.topic, name.partition)?;
        let epoch = Some(partition.led_epoch()?);
        let image = self.replicas.image();
        let config = image.topic_config(&name.topic, self.node_id, &self.replicas.defaults_of_logs());
        let restore = image.operations.record_restore(partition.topic_id());
        let new = TieredReplica::new(partition, Policy { restore, ..Policy::of(&name.topic, &config) }, epoch);

        let schedule = self.schedule.lock();
        let known = schedule.replicas.get(name).filter(|it| it.epoch == epoch && it.policy.restore == restore);
        let replica = known.unwrap_or(&new);
        Some((self.job(replica, Work::default()), replica.uploader.clone()))
    }

    /// Returns how many objects are left that nothing explains. The work goes on if the future is dropped.
    pub async fn purge(self: &Arc<Self>, query: &PurgeDiscards) -> Result<u32, ResolveError> {
        let name = TopicPartition::new(query.topic.as_str(), query.partition);
        let (mut job, uploader) = self.job_of_leader(&name).ok_or(ResolveError::NotLeader)?;
        if job.policy.restore.is_some() {
            let topic = &name.topic;
            return Err(ResolveError::Refused(format!(
                "{topic} is being restored. `ottla topic restore {topic} --cancel` gives that up."
            )));
        }

        // A replica that has missed a trim could bring the records back.
        let assignment = self.replicas.leadership(&job.source.partition).ok_or(ResolveError::NotLeader)?.assignment;
        if let Some(broker) = assignment.replicas.iter().find(|broker| !assignment.isr.contains(broker)) {
            return Err(ResolveError::Refused(format!(
                "Broker {broker} may still have the records of {name}. Let it join the ISR, or move that replica."
            )));
        }

        let ((sender, result), tiering, with_unexplained) = (oneshot::channel(), self.clone(), query.with_unexplained);
        let task = async move {
            let result = Box::pin(job.purge(&uploader, with_unexplained)).await;
            if result.is_ok() {
                tracing::warn!(partition = %name, "an operator has purged the discarded records");
                tiering.forget_conflict(&name);
            }
            drop(sender.send(result));
        };
        self.tier.env.spawn.task("purge discards", Box::pin(task));
        Ok(result.await.map_err(|_| ResolveError::NotLeader)??)
    }
}

impl TieredReplica {
    /// The head may not have followed a new start yet.
    fn may_be_undone(&self) -> bool {
        let start = self.partition.log().ends().tiered_start;
        let has_discards = |it: Remote| it.has_undoable_change || it.oldest.is_some() && it.start < start;
        self.epoch.is_some() && self.remote.map_or(start > Offset::ZERO, has_discards)
    }
}

impl Job {
    async fn purge(&mut self, shared: &SharedUploader, with_unexplained: bool) -> Result<u32, TierError> {
        let mut kept = shared.lock().await;
        let found = Comparison::of(&self.tier, self.source.partition.tier_key()).await?;
        if found.has_lost_head() && found.stored.head().is_none() {
            let topic = &self.source.partition.name().topic;
            return Err(TierError::Source(format!(
                "The head is lost. Run `ottla tier resolve {topic} --rebuild-head` first."
            )));
        }
        let Some(head) = found.stored.head().cloned() else { return Ok(0) };
        drop(found);
        let uploader = self.uploader(&mut kept)?;

        let is_tiered = head.purpose == Purpose::Tiered && !head.entries.is_empty();
        if is_tiered && !self.policy.wants_tiered_log() {
            let reason = "Tiering has not ended on all replicas yet, and `ottla tier status` says why.";
            return Err(TierError::Source(reason.to_owned()));
        }

        self.work.is_last_chance = true;
        if self.policy.goal == Goal::Tier && self.source.log()?.is_tiered() {
            // An upload first corrects the footers that the purge may copy.
            Box::pin(self.upload(uploader, self.stable_end()?)).await?;
        }
        if self.policy.goal == Goal::Backup {
            uploader.replace_backup();
            Box::pin(self.upload(uploader, Offset::ZERO)).await?;
            if !head.entries.is_empty() && uploader.writer.head().is_none_or(|new| new.entries == head.entries) {
                return Err(TierError::Source("The backup cannot be replaced while a transaction is open.".to_owned()));
            }
        }
        Ok(Box::pin(uploader.purge(&self.source, with_unexplained)).await?.try_into().unwrap_or(u32::MAX))
    }

    /// The head with the discard that its next write will add.
    pub(super) fn expected_head(&self, mut head: Head, log: &LogFacts) -> Head {
        let now_ms = self.store_time_ms();
        head.retention.note(self.policy.total, now_ms, self.tier.delete_delay_ms());

        let written = head.discards.len();
        if self.policy.goal == Goal::Nothing || head.purpose != log.purpose {
            head.discard_all(DiscardCause::SwitchOff, now_ms);
        } else if log.start > head.log_start {
            let cause = head.cause_of_start(log.start, self.known_starts, now_ms);
            head.follow_start(log.start, cause, self.known_starts, now_ms);
        }

        let earliest_ms = self.unwritten_since_ms();
        head.discards[written..].iter_mut().for_each(|expected| expected.first_ms = earliest_ms);
        head
    }

    fn store_time_ms(&self) -> i64 {
        self.tier.permit.store_time_ms().unwrap_or_else(|| self.tier.env.clock.wall_ms())
    }

    /// A slow write has the time at which it began, and its leader may be behind with the store's time.
    fn unwritten_since_ms(&self) -> i64 {
        self.writing_since_ms.unwrap_or_else(|| self.store_time_ms())
            - self.tier.settings().lease.as_millis() as i64 / 2
    }

    async fn describe(&self, selection: Option<Selection>, found: &mut PartitionDiscards) -> Result<(), TierError> {
        found.unlisted_since_ms = Some(self.unwritten_since_ms());
        let (tier, key) = (&self.tier, self.source.partition.tier_key());
        let (head, lost) = match selection {
            Some(_) => tier.head_and_lost_entries(key).await?,
            None => (Head::clone(&*tier.heads.load(key).await?.unwrap_or_default()), Vec::new()),
        };
        found.lost_offsets = offsets_of(&mut lost.iter().chain(&tier.lost_at_restore(key)));

        let log = self.source.facts()?;
        let head = self.expected_head(head, &log);
        found.unexplained_objects = head.unexplained_objects;
        let Some(Selection { since_ms, is_discarded_only }) = selection else {
            found.discarded_offsets = offsets_of(&mut head.discarded_entries().filter(|entry| !entry.is_hole()));
            found.discards = Box::pin(self.summarize(&head, &log)).await?;
            return Ok(());
        };

        let plan = match is_discarded_only {
            true => RestorePlan::of_discards_alone(tier, key, &head, since_ms).await?,
            false => RestorePlan::before_log(tier, key, &head, since_ms, log.start),
        };
        let stored = plan.records();
        let end = if is_discarded_only { stored.offsets().end } else { log.start };
        found.discards = Box::pin(self.summarize(plan.head(), &log)).await?;
        found.restored = plan.start.0..end.0;
        found.gaps = stored.gaps(end).into_iter().map(|gap| gap.start.0..gap.end.0).collect();
        found.restored_bytes = stored.facts()?.size_bytes;
        found.oldest_ms = plan.oldest_ms().await?;
        found.other_history_ms = plan.other_history_ms;

        if is_discarded_only {
            // No log says which tombstones compaction had removed.
            let no_log = LogFacts { start: end, removal_horizon: end, ..LogFacts::default() };
            found.may_revive_keys = plan.may_revive_keys(&no_log);
            found.may_join_histories = Box::pin(plan.may_join_histories(&no_log)).await?;
        } else if !found.discards.is_empty() {
            found.may_revive_keys = plan.may_revive_keys(&log);
            found.needs_new_name = found.gaps.first().is_some_and(|gap| gap.end < log.removal_horizon.0);
            let is_unknown = Box::pin(plan.check_history(&self.source)).await? == Agreement::Unknown;
            found.may_join_histories = is_unknown || Box::pin(plan.may_join_histories(&log)).await?;
        }

        if !found.gaps.is_empty() && !is_discarded_only && self.policy.restore.is_none() {
            Box::pin(self.require_start_on_followers(log.start)).await?;
        }

        // The store may lack the first objects too.
        if let Some(first) = plan.discards().first().filter(|first| first.offsets.start < plan.start) {
            found.gaps.insert(0, first.offsets.start.0..plan.start.0);
        }
        Ok(())
    }

    /// A follower with a lower start would serve records at offsets that the other replicas skip. Once the restore has begun, it
    /// no longer takes its leader's start. The command waits for the replicas outside the ISR.
    async fn require_start_on_followers(&self, start: Offset) -> Result<(), TierError> {
        let (partition, clock) = (&self.source.partition, &*self.tier.env.clock);
        partition.until_deleted(start, clock, clock.now() + FOLLOWERS_WAIT_MAX).await;

        let Some(broker) = partition.in_sync_follower_below(start) else { return Ok(()) };
        Err(TierError::Source(format!(
            "Broker {broker} may still have the records below offset {start}. Repeat the command once it fetches from the \
             leader again."
        )))
    }

    async fn summarize(&self, head: &Head, log: &LogFacts) -> Result<Vec<Discarded>, TierError> {
        let (key, discards) = (self.source.partition.tier_key(), &head.discards);
        let overwritten = self.tier.count_overwritten(key, discards, &self.source).await?;
        // A lower delay is shown before it applies.
        let delay_ms = i64::try_from(self.tier.settings().delete_delay.as_millis()).unwrap_or(i64::MAX);

        // A new leader may have yet to take the start that retention has given the head.
        let start = if head.purpose == Purpose::Tiered { log.start.max(head.log_start) } else { log.start };

        let (mut causes, mut counted) = (Vec::<Discarded>::new(), Vec::<&Discard>::new());
        for (index, discard) in discards.iter().enumerate() {
            let is_compacted = discard.purpose == Purpose::Backup;
            let cause = match discard.cause {
                DiscardCause::Compaction => Cause::Compacted,
                DiscardCause::Conflict => Cause::Conflict,
                DiscardCause::Expiry => Cause::Expired,
                DiscardCause::LoweredRetention => Cause::RetentionLowered,
                DiscardCause::SwitchOff if is_compacted => Cause::BackupEnded,
                DiscardCause::SwitchOff => Cause::TieringEnded,
                DiscardCause::Trim => Cause::Trimmed,
            };

            // The log may still have the records, or have got them back.
            let (first, end) = (discard.offsets.start, discard.offsets.end);
            let is_other_history = cause == Cause::Conflict || end > log.end || index < overwritten;
            let is_superseded =
                !is_other_history && !cause.is_routine() && self.tier.is_discarded_again(key, head, index).await?;
            let mut offsets = match is_other_history {
                true => end - first,
                false if is_superseded => 0,
                false => (end.min(start) - first).max(0),
            };

            let is_undone = offsets == 0 && self.policy.goal != Goal::Nothing && self.policy.restore.is_none();
            let routine = if is_compacted { Cause::Compacted } else { Cause::Expired };
            let cause = if is_undone || is_superseded { routine } else { cause };

            // Two discards may have the same offsets.
            if !is_other_history && !is_superseded {
                let alike = counted.iter().filter(|it| it.cause == discard.cause && it.offsets.start <= first);
                let counted_end = alike.map(|it| it.offsets.end).fold(first, Offset::max);
                offsets = (offsets - (counted_end - first)).max(0);
                counted.push(discard);
            }

            let retention = discard.retention.map(|it| Retention {
                deletes: it.deletes,
                ms: it.retention_ms,
                bytes: it.retention_bytes,
            });
            let discarded = Discarded {
                cause,
                is_compacted,
                offsets,
                size_bytes: discard.size_bytes(),
                discarded_ms: discard.first_ms,
                until_ms: discard.last_ms.saturating_add(delay_ms),
                retention,
            };
            match causes.iter_mut().find(|known| known.cause == cause) {
                Some(known) => known.add(&discarded),
                None => causes.push(discarded),
            }
        }
        Ok(causes)
    }
}

/// The offsets of these entries, with adjacent ranges joined.
fn offsets_of(entries: &mut dyn Iterator<Item = &Entry>) -> Vec<Range<i64>> {
    let mut ranges: Vec<Range<i64>> = Vec::new();
    for entry in entries {
        match ranges.last_mut().filter(|last| last.end == entry.start().0) {
            Some(last) => last.end = entry.end.0,
            None => ranges.push(entry.start().0..entry.end.0),
        }
    }
    ranges
}

async fn describe_partition(job: Job, selection: Option<Selection>) -> PartitionDiscards {
    let name = job.source.partition.name();
    let mut found =
        PartitionDiscards { topic: name.topic.to_string(), partition: name.partition, ..Default::default() };
    found.obstacle = job.describe(selection, &mut found).await.err().map(|error| error.to_string());
    found
}
