//! One replica's part in the restore of discarded records. Each replica reads the head itself. No step is recorded: all
//! can be repeated, and the metadata holds the topic's log starts until every replica has reported that it is done.
use metadata::record_restores::RecordRestore;
use planted_bugs::planted;
use record::{Offset, TopicId};
use tier::format::{Fit, Head, PartitionKey, Purpose};
use tier::{HeadWriter, JoinedLog, RestorePlan, Source, TierError, Uploader};

use super::job::Job;
use super::log_source::stable_end;
use super::policy::Goal;

/// The offset at or below which a replica that is done has its start. A copy leaves the start alone.
const ANY_START: Offset = Offset(i64::MAX);

impl Job {
    /// Returns the restored start if this replica is done. Otherwise the next job goes on.
    pub(super) async fn restore(
        &mut self,
        kept: &mut Option<Box<Uploader>>,
        restore: RecordRestore,
    ) -> Result<Option<Offset>, TierError> {
        let is_leader = self.source.epoch.is_some();
        let is_tiered = self.source.log()?.is_tiered();
        planted!(FollowerKeepsHighStart if !is_leader => return Ok(Some(ANY_START)));
        match (restore.copy, self.policy.goal) {
            (Some(_), _) if !is_leader => Ok(Some(ANY_START)),
            (Some(copy), _) => Ok(Box::pin(self.copy_to(copy, restore)).await?.then_some(ANY_START)),
            (None, Goal::Nothing) => Err(TierError::Source("The topic is neither tiered nor backed up.".to_owned())),
            (None, _) if is_tiered != self.policy.wants_tiered_log() => Ok(None),
            (None, _) if is_leader && self.has_open_transaction_at_start()? => {
                Err(TierError::Source("The restore waits for a transaction that is open at the log start.".to_owned()))
            }
            (None, goal) => {
                if is_leader && goal != Goal::TierWithoutCopies {
                    // The bucket must reach every replica's local start, and a compacted log's removal horizon.
                    Box::pin(self.upload(self.uploader(kept)?, self.stable_end()?)).await?;
                } else if is_leader && let Some(end) = tier::split_batch_end(&self.source).await? {
                    Box::pin(self.upload(self.uploader(kept)?, end.min(self.stable_end()?))).await?;
                }
                match is_tiered {
                    true => Box::pin(self.restore_tiered(kept, restore.since_ms)).await,
                    false => Box::pin(self.restore_compacted(kept, restore.since_ms)).await,
                }
            }
        }
    }

    /// The restored objects will reach the log start. A later leader would take a transaction that is open below their end
    /// for one that has committed and lost its marker.
    fn has_open_transaction_at_start(&self) -> Result<bool, TierError> {
        let log = self.source.log()?;
        let start = log.ends().tiered_start;
        Ok(start > Offset::ZERO && log.first_unstable_offset().is_some_and(|first| first <= start))
    }

    pub(super) fn stable_end(&self) -> Result<Offset, TierError> {
        Ok(stable_end(&self.source.leader_ends()?, self.source.log()?, false))
    }

    async fn restore_tiered(
        &mut self,
        kept: &mut Option<Box<Uploader>>,
        since_ms: i64,
    ) -> Result<Option<Offset>, TierError> {
        if self.source.epoch.is_some() {
            let head = Box::pin(self.uploader(kept)?.restore(&self.source, since_ms)).await?;
            self.note_written(&head).await?;
        }

        let (key, log) = (self.source.partition.tier_key(), self.source.facts()?);
        let head = self.tier.heads.load(key).await?.unwrap_or_default();
        let start = RestorePlan::before_log(&self.tier, key, &head, since_ms, log.start).start;
        if start < log.start {
            let leads_up = head.covers(start) && head.tiered_end >= log.local_start;
            if !leads_up || self.tier.fit(key, &head, &self.source, &log).await? != Fit::Fits {
                return Ok(None);
            }
        }

        self.source.partition.lower_tiered_start(&self.tier.env, start).await?;
        Ok(Some(start))
    }

    async fn restore_compacted(
        &mut self,
        kept: &mut Option<Box<Uploader>>,
        since_ms: i64,
    ) -> Result<Option<Offset>, TierError> {
        let (partition, log) = (self.source.partition.clone(), self.source.facts()?);
        let head = self.tier.head_without_lost_discards(partition.tier_key()).await?;
        let plan = RestorePlan::before_log(&self.tier, partition.tier_key(), &head, since_ms, log.start);
        let stored = plan.records();
        if plan.start < log.start {
            // The leader may start below this replica, and its records there must not be taken for a gap.
            let leads_up = head.purpose == Purpose::Backup && head.tiered_end >= log.start;
            let is_behind =
                self.source.epoch.is_none() && self.source.log()?.high_watermark_learned() < stored.offsets().end;
            if !leads_up || is_behind {
                return Ok(None);
            }
            plan.check_history(&self.source).await?;
        }

        // Each run of offsets that the bucket has without a gap is added by itself, the newest first.
        let mut end = stored.offsets().end;
        for gap in stored.gaps(end).into_iter().rev() {
            if gap.end < log.start {
                partition.extend_log(&self.tier.env, gap.end, &plan.records_within(gap.end..end)).await?;
            }
            end = gap.start;
        }
        partition.extend_log(&self.tier.env, plan.start, &plan.records_within(plan.start..end)).await?;

        // A gap lacks tombstones and markers, so a replica that ends below it must copy the log again.
        let gaps = stored.gaps(head.log_start.max(log.start));
        if let Some(last) = gaps.iter().rfind(|gap| gap.end <= log.end)
            && !self.source.log()?.inherit_removal_horizon(last.end)
        {
            return Ok(None);
        }

        // The discards will expire, so the backup must have the restored records too.
        let lacks_them = |job: &Job| job.outcome.remote.is_some_and(|remote| remote.start > plan.start);
        if self.source.epoch.is_some() && lacks_them(self) {
            let uploader = self.uploader(kept)?;
            uploader.replace_backup();
            Box::pin(self.upload(uploader, Offset::ZERO)).await?;
            return Ok((!lacks_them(self)).then_some(plan.start));
        }
        Ok(Some(plan.start))
    }

    /// Copies some records to the reserved id, and returns whether that has all now.
    async fn copy_to(&mut self, copy: TopicId, restore: RecordRestore) -> Result<bool, TierError> {
        let (image, key) = (self.source.replicas.image(), self.source.partition.tier_key());
        let reserved = image.operations.kept_topic(copy).zip(image.operations.deleted_topic(copy));
        let Some((kept, reserved)) = reserved.filter(|(kept, _)| key.index < kept.partitions) else { return Ok(true) };

        let head = self.tier.head_without_lost_discards(key).await?;
        let purpose = if kept.config().remote.is_some() { Purpose::Tiered } else { Purpose::Backup };
        let joined = self.joined_log(&head, restore, purpose).await?;
        let end = joined.local_offsets.end;

        let (target, epoch) = (PartitionKey { topic: copy, ..key }, self.source.epoch.ok_or(TierError::Changed)?);
        if epoch >= kept.tail_epoch() {
            let reason = "The cluster was recovered during the copy. Cancel the restore, and begin it again.";
            return Err(TierError::Source(reason.to_owned()));
        }

        let mut uploader = Box::new(Uploader::new(self.tier.clone(), target, &reserved.name, epoch));
        uploader.skips_faults = true;
        let copied = match Box::pin(uploader.upload(&joined, end)).await {
            Err(TierError::Fenced(claim)) if claim.leader_epoch >= kept.final_epoch() => return Ok(true),
            // It is the copy that does not fit, and not this partition's own head.
            Err(TierError::Conflict(how)) => return Err(TierError::Source(format!("The copy cannot go on. {how}"))),
            Ok(copied) if copied.tiered_end < end => return Ok(false),
            copied => copied?,
        };
        if !restore.is_discarded_only && self.lacks_earlier_transactions(target, &copied, end).await? {
            return Err(TierError::Source(format!(
                "The copy waits for a transaction to end, or for the followers, at offset {end}."
            )));
        }

        Box::pin(HeadWriter::new(self.tier.clone(), target, &reserved.name, kept.final_epoch()).claim()).await?;
        Ok(true)
    }

    /// Whether a copy that ends at `end` lacks records of a transaction that had begun when the restore did. That has ended
    /// once the last stable offset has passed its first record, but a later one may hold that offset below its last record.
    async fn lacks_earlier_transactions(
        &self,
        copy: PartitionKey,
        head: &Head,
        end: Offset,
    ) -> Result<bool, TierError> {
        if end < self.end_at_change {
            return Ok(true);
        }
        if end >= self.source.log()?.ends().log_end {
            return Ok(false);
        }

        let open = self.tier.open_at_tiered_end(copy, head).await?;
        let mut earlier = open.values().filter(|it| it.first_offset < self.end_at_change);
        Ok(earlier.any(|it| it.records_end.is_none_or(|records_end| records_end > end)))
    }

    async fn joined_log(
        &self,
        head: &Head,
        restore: RecordRestore,
        purpose: Purpose,
    ) -> Result<JoinedLog<'_>, TierError> {
        let (key, log) = (self.source.partition.tier_key(), self.source.facts()?);
        if restore.is_discarded_only {
            // The objects of a topic that is no longer tiered stay in its head, unless its configs allow their deletion.
            let head = &self.expected_head(head.clone(), &log);
            let stored = RestorePlan::of_discards_alone(&self.tier, key, head, restore.since_ms).await?.records();
            let end = stored.offsets().end;
            return Ok(JoinedLog::new(purpose, stored, &self.source, end..end));
        }

        let plan = RestorePlan::before_log(&self.tier, key, head, restore.since_ms, log.start);
        plan.check_history(&self.source).await?;
        let stored = plan.records();
        let local_start = stored.offsets().end.max(log.local_start);
        let local_offsets = local_start..self.stable_end()?.max(local_start);
        Ok(JoinedLog::new(purpose, stored, &self.source, local_offsets))
    }
}
