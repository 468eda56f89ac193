//! Uploads what the bucket lacks of a deleted topic's log. The last leader goes first, and another in-sync replica takes
//! over if the head makes no progress. The final claim then tells the others, and a restore, that the head is complete.
use std::sync::Arc;
use std::time::Duration;

use env::{Backoff, Instant};
use metadata::kept_topics::TAIL_LEASES;
use record::{Offset, Timestamp};
use tier::format::{Fit, Head, Purpose};
use tier::{HeadWriter, Source, TierError, Uploader};

use super::Tiering;
use super::log_source::LogSource;
use super::policy::Policy;
use crate::replica_manager::deleted_logs::DeletedLog;

/// How many deleted logs of a broker use the store at the same time.
pub(super) const UPLOADS_MAX: usize = 32;
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(10));
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// How long an open transaction waits for its outcome. With the defaults that is longer than `transaction.max.timeout.ms`.
const OUTCOME_LEASES: u32 = 16;

struct TailUpload<'a> {
    tiering: &'a Tiering,
    deleted: &'a DeletedLog,
    source: LogSource,
    policy: Policy,
    /// Until then an open transaction waits for the marker of its coordinator.
    aborts_at: Instant,
    /// The tiered end and whether all outcomes are known, and since when this replica has seen both.
    progress: Option<((Offset, bool), Instant)>,
    error: Option<TierError>,
}

/// Why an upload ends before it is complete.
enum Interruption {
    GivenUp(&'static str),
    PurgedOrRestored,
    /// The broker stops, and its next start goes on.
    Stopped,
}

impl Tiering {
    pub(super) fn start_tail_uploads(self: &Arc<Self>) {
        for deleted in self.replicas.take_new_deleted_logs() {
            self.tier.env.spawn.task("deleted log", Box::pin(self.clone().upload_tail(deleted)));
        }
    }

    async fn upload_tail(self: Arc<Self>, deleted: Arc<DeletedLog>) {
        let name = deleted.partition.name();
        let policy = Policy::of(&name.topic, &deleted.kept.config());

        // A restore waits for the tail, and must not miss the end of a short delete delay for that.
        let settings = self.tier.settings();
        let outcome_wait = (settings.lease * OUTCOME_LEASES).min(settings.delete_delay / 4);
        let mut upload = TailUpload {
            tiering: &self,
            deleted: &deleted,
            source: LogSource::new(self.replicas.clone(), deleted.partition.clone(), &policy, None),
            aborts_at: self.replicas.now() + outcome_wait,
            policy,
            progress: None,
            error: None,
        };
        let interruption = tokio::select! { biased;
            interruption = self.until_interrupted(&deleted) => Some(interruption),
            () = upload.run() => None,
        };

        match interruption {
            Some(Interruption::Stopped) => return,
            Some(Interruption::GivenUp(why)) => tracing::warn!(
                partition = %name, error = upload.error.map(|error| error.to_string()),
                "the log of a deleted topic goes before its last records are in the bucket, because {why}"
            ),
            Some(Interruption::PurgedOrRestored) | None => {}
        }
        self.replicas.release_deleted_log(&deleted);
    }

    async fn until_interrupted(&self, deleted: &DeletedLog) -> Interruption {
        let (clock, directory) = (&self.tier.env.clock, deleted.partition.directory());
        let deadline = clock.now() + self.tier.settings().lease * TAIL_LEASES;
        loop {
            if self.schedule.lock().is_stopped || directory.is_closed() {
                return Interruption::Stopped;
            }
            if self.replicas.image().operations.kept_topic(deleted.kept.id).as_ref() != Some(&deleted.kept) {
                return Interruption::PurgedOrRestored;
            }
            if directory.is_short_of_space() {
                return Interruption::GivenUp("the disk needs the space");
            }
            if clock.now() >= deadline {
                return Interruption::GivenUp("the time for their upload is over");
            }
            clock.sleep_until(clock.now() + WATCH_INTERVAL).await;
        }
    }
}

impl TailUpload<'_> {
    async fn run(&mut self) {
        let clock = &self.tiering.tier.env.clock;

        // The tail's claim fences every leader of this generation. Metadata that goes back before the deletion must
        // therefore lose the bucket, so that `ottla tier claim` begins a new one.
        let confirmed = || self.tiering.replicas.image().operations.bucket_ownership().confirmed;
        while confirmed().is_none_or(|token| token.offset < self.deleted.metadata_end.0) {
            clock.sleep_until(clock.now() + WATCH_INTERVAL).await;
        }

        let mut pause = BACKOFF.first();
        loop {
            let turn = self.tiering.tail_turns.acquire().await;
            match Box::pin(self.attempt()).await {
                Ok(true) => return,
                outcome => self.error = outcome.err(),
            }
            drop(turn);

            // The next uploader's turn comes after a lease.
            clock.sleep_until(clock.now() + pause.min(self.tiering.tier.settings().lease / 4)).await;
            pause = BACKOFF.after(pause);
        }
    }

    /// Returns whether the bucket has all acknowledged records.
    async fn attempt(&mut self) -> Result<bool, TierError> {
        let Tiering { tier, replicas, .. } = self.tiering;
        let DeletedLog { partition, kept, .. } = self.deleted;
        let (key, log) = (partition.tier_key(), partition.log());
        let image = replicas.image();
        tier.permit.generation().map_err(TierError::NoPermit)?;

        let loaded = tier.heads.load(key).await;
        let is_damaged = loaded.as_ref().is_err_and(TierError::is_damaged_head);
        let head = if is_damaged { Arc::default() } else { loaded?.unwrap_or_default() };
        let is_final = head.claim.leader_epoch >= kept.final_epoch();
        // A replica that has lost its end in a crash may have made the final claim.
        if is_final && self.end_of(&head) >= log.high_watermark_learned() {
            return Ok(true);
        }

        if !self.take_turn(&head, is_final)? {
            return Ok(false);
        }
        let undecided = log.first_undecided_offset();

        let epoch = if is_final { kept.final_epoch() } else { kept.tail_epoch() };
        let mut uploader = Uploader::new(tier.clone(), key, &log.name().topic, epoch);
        uploader.skips_faults = image.operations.kept_partition((key.topic, key.index)).uploaders.len() == 1;
        uploader.writer.retention = Some(self.policy.total);
        uploader.writer.known_starts.inherited = log.ends().tiered_start;

        let mut head = Box::pin(self.repair_head(&mut uploader, head, is_damaged)).await?;
        if Box::pin(self.had_conflict(&head)).await? {
            let Some(ended) = Box::pin(self.end_conflict(&mut uploader, undecided)).await? else { return Ok(false) };
            head = ended;
        }

        // The whole log is uploaded, since an election of this replica would have committed all of it.
        self.upload(&mut uploader, head, undecided.unwrap_or(log.ends().log_end)).await?;
        if undecided.is_some() {
            return Ok(false);
        }
        HeadWriter::new(tier.clone(), key, &log.name().topic, kept.final_epoch()).claim().await?;
        Ok(true)
    }

    /// Returns whether the uploaders before this one have had their time. It then ends the open transactions, once it can
    /// end all.
    fn take_turn(&mut self, head: &Head, is_final: bool) -> Result<bool, TierError> {
        let Tiering { tier, replicas, node_id, .. } = self.tiering;
        let (rank, running_before) = self.deleted.place_of(&replicas.image(), *node_id).ok_or(TierError::Changed)?;
        let knows_all = self.deleted.knows_all_outcomes();
        let can_end_all = knows_all || replicas.now() >= self.aborts_at;

        let state = (head.tiered_end, can_end_all);
        self.progress.take_if(|(seen, _)| *seen != state);
        let (_, since) = *self.progress.get_or_insert((state, replicas.now()));
        let has_turn = is_final || replicas.now() >= since + tier.settings().lease * running_before as u32;

        if has_turn && can_end_all {
            if !knows_all {
                let partition = self.deleted.partition.name();
                tracing::warn!(%partition, "a deleted topic aborts the transactions whose outcomes have not come");
            }
            self.deleted.end_transactions(rank, !knows_all, Timestamp(tier.env.clock.wall_ms()))?;
        }
        Ok(has_turn)
    }

    /// Does what `ottla tier resolve` would, since no command reaches this log.
    async fn repair_head(
        &self,
        uploader: &mut Uploader,
        mut head: Arc<Head>,
        is_damaged: bool,
    ) -> Result<Arc<Head>, TierError> {
        let partition = &self.deleted.partition;
        let ends = partition.log().ends();

        // A claim of a head that has gone back would disown the objects beyond it.
        if is_damaged || self.end_of(&head).max(ends.tiered_start) < ends.log_start {
            head = Box::pin(uploader.rebuild_head(&self.source)).await?.map_or(head, |rebuilt| rebuilt.head);
        } else if let Some(rebuilt) = Box::pin(uploader.recover_discards(&self.source)).await? {
            head = rebuilt.head;
        }
        Ok(head)
    }

    /// Keeps the log. A backup is replaced in one step, since a restore without the tail may begin at any time. Returns `None`
    /// if that must wait for the `undecided` transaction.
    async fn end_conflict(
        &self,
        uploader: &mut Uploader,
        undecided: Option<Offset>,
    ) -> Result<Option<Arc<Head>>, TierError> {
        let partition = &self.deleted.partition;
        let mut replaced = None;
        if self.source.purpose == Purpose::Backup {
            uploader.replaces_conflicting_backup = true;
            let uploaded =
                Box::pin(uploader.upload(&self.source, undecided.unwrap_or(partition.log().ends().log_end))).await;
            uploader.replaces_conflicting_backup = false;

            match uploaded {
                Ok(head) if !Box::pin(self.had_conflict(&head)).await? => replaced = Some(head),
                Ok(_) if undecided.is_some() => return Ok(None),
                Ok(_) | Err(TierError::Conflict(_)) => {}
                Err(error) => return Err(error),
            }
        }

        tracing::warn!(partition = %partition.name(), "the deletion ends a conflict, and the bucket's side becomes a discard");
        match replaced {
            Some(head) => Ok(Some(head)),
            None => Box::pin(uploader.keep_log(&self.source)).await.map(Some),
        }
    }

    async fn upload(&self, uploader: &mut Uploader, mut head: Arc<Head>, end: Offset) -> Result<(), TierError> {
        // The log is about to go, so it waits for the schemas only once.
        drop(Box::pin(self.tiering.schemas.pass(&self.deleted.partition)).await);

        let start = self.deleted.partition.log().ends().tiered_start;
        while self.end_of(&head) < end || head.tiered_end == end && head.log_start < start {
            let next = Box::pin(uploader.upload(&self.source, end)).await?;
            if next == head {
                return Err(TierError::Source(format!("The upload stops at offset {}.", head.tiered_end.0)));
            }
            head = next;
        }
        Ok(())
    }

    /// Whether the log contradicts what was uploaded before the deletion. A restore then needs both sides in the bucket.
    async fn had_conflict(&self, head: &Head) -> Result<bool, TierError> {
        if head.entries.last().is_none_or(|last| last.id.claim.leader_epoch >= self.deleted.kept.tail_epoch()) {
            return Ok(false);
        }
        let (key, log) = (self.deleted.partition.tier_key(), self.source.facts()?);
        match self.tiering.tier.fit(key, head, &self.source, &log).await {
            Err(error) if error.is_lost_object() => Ok(false),
            fit => Ok(matches!(fit?, Fit::Conflict(_))),
        }
    }

    fn end_of(&self, head: &Head) -> Offset {
        if head.purpose == self.source.purpose { head.tiered_end } else { Offset::ZERO }
    }
}
