//! One attempt to repair one segment: it verifies the file, looks for the faulty offsets elsewhere, and writes the segment
//! again if all of them can be had. Disk calls run on short-lived threads, so that they hold up no consumer's read.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use env::spawn::run_blocking;
use env::{Env, Instant};
use record::{BrokerId, LeaderEpoch, Offset};
use storage::{
    CheckedChunk, DamagedSegment, InPlaceWrite, KeyScan, OutcomeConflict, RecoverableBatches, RepairError,
    SegmentRepair, Ticket, TransactionInDoubt,
};

use super::source_selection::{MissingRange, OtherCopies};
use super::sources::{Source, SourceVersion, Sources};
use super::status::{Consent, SegmentStatus};
use crate::{Partition, Replicas};

pub(super) struct Attempt<'a> {
    pub env: &'a Env,
    pub replicas: &'a Replicas,
    pub partition: &'a Partition,
    pub sources: &'a mut Sources,
    pub segment: DamagedSegment,
    pub status: SegmentStatus,
    pub consent: Option<Arc<Consent>>,
    pub key_scans: BTreeMap<(Source, SourceVersion), Arc<KeyScan>>,
    /// It becomes [`SegmentStatus::with_deleted_keys`].
    pub with_deleted_keys: BTreeSet<BrokerId>,
    /// The batches that this attempt has had to take back, and does not take again.
    pub conflicts: Vec<OutcomeConflict>,
    /// The partition's leader epoch when the segment was begun.
    pub leader_epoch: LeaderEpoch,
}

#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Outcome {
    /// The status says what is missing or has failed.
    Blocked,
    /// The segment cannot be replaced yet.
    Preparing,
    Repaired,
}

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const BACKOFF_MIN: Duration = Duration::from_secs(5);
const BACKOFF_MAX: Duration = Duration::from_secs(300);
/// A repaired segment cannot be truncated, so its records should be committed. But the high watermark may itself wait for
/// this replica, and then a truncation must set the whole log aside.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(15);
/// After this time health says that the repair waits for checkpoints.
const PREPARATION_MAX: Duration = Duration::from_secs(30);
/// The most missing ranges of a segment that are listed. Further ones are found once those can be had.
const MISSING_RANGES_MAX: usize = 1000;
/// How much of the later faulty ranges a give-up reads from other copies. The rest must be repaired first, if it matters.
const LOOKAHEAD_BYTES_MAX: usize = 64 << 20;
/// How often one attempt begins its segment again.
const CONFLICTS_MAX: usize = 32;
pub(super) const STOPPING: RepairError = RepairError::Postponed("the log is being closed");

impl Attempt<'_> {
    pub async fn run(&mut self) -> Outcome {
        let began = self.env.clock.now();
        let cause_before = self.status.cause();
        let result = self.repair().await;
        let now = self.env.clock.now();

        let outcome = *result.as_ref().unwrap_or(&Outcome::Blocked);
        self.status.note_attempt(result.err(), now);
        self.status.with_deleted_keys = std::mem::take(&mut self.with_deleted_keys);
        self.status.due_at = match outcome {
            Outcome::Blocked => now + (4 * (now - began)).clamp(BACKOFF_MIN, BACKOFF_MAX),
            Outcome::Preparing | Outcome::Repaired => now + POLL_INTERVAL,
        };
        if let Some(cause) = self.status.cause().filter(|cause| cause_before.as_ref() != Some(cause)) {
            tracing::warn!(
                partition = %self.partition.name(), segment = %self.segment.base_offset(),
                "damaged records cannot be repaired now: {cause}"
            );
        }
        outcome
    }

    async fn repair(&mut self) -> Result<Outcome, RepairError> {
        self.restore_file().await?;
        Box::pin(self.set_restored_records_aside()).await?;
        self.verify_file().await?;
        let faulty = self.segment.faulty_ranges();
        self.status.follow(&faulty);
        if faulty.is_empty() && !self.segment.is_unreadable() {
            return Ok(Outcome::Repaired);
        }

        // The segment is not replaced while anything is known to be missing.
        let mut suspects: Vec<_> = self.status.missing.iter().map(|missing| missing.offsets.clone()).collect();
        if let Some(first) = faulty.first().filter(|_| suspects.is_empty() && self.status.preparing_since.is_none())
            && self.find(first.clone()).await.is_err()
        {
            suspects = faulty;
        }
        self.survey(suspects).await;
        if !self.status.missing.iter().all(|missing| self.may_give_up(missing)) {
            self.status.preparing_since = None;
            return Box::pin(self.repair_in_place()).await;
        }

        let now = self.env.clock.now();
        let waited = now - *self.status.preparing_since.get_or_insert(now);
        let is_prepared = self.segment.prepare();
        let is_committed = self.segment.offsets().end <= self.segment.log().high_watermark_learned();
        if is_prepared && (is_committed || waited >= COMMIT_WAIT_MAX) {
            return self.rewrite_around_conflicts().await;
        }
        if waited >= PREPARATION_MAX {
            return Err(RepairError::Postponed("no checkpoint covers the segment yet"));
        }
        Ok(Outcome::Preparing)
    }

    /// Copies the segment back if another program has removed it while it was open.
    async fn restore_file(&mut self) -> Result<(), RepairError> {
        let segment = self.segment.clone();
        match self.blocking(move || segment.restore()).await? {
            Ok(true) => self.status.verified_file = None,
            // Other copies may have what cannot be read here.
            Ok(false) | Err(RepairError::Failed(_)) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// A file that was put back may have records that the leader has given up. In a tiered log they would go with the local
    /// retention, since the bucket has their offsets. So they are copied before a verification lets the log have them.
    async fn set_restored_records_aside(&mut self) -> Result<(), RepairError> {
        if !self.segment.log().is_tiered() {
            return Ok(());
        }

        // Appends would change the file.
        self.segment.roll_if_active();

        let (segment, known) = (self.segment.clone(), self.status.verified_file);
        let search = move || match segment.file_version() {
            version if version == known => Ok((version, Vec::new())),
            version => segment.restored_offsets().map(|restored| (version, restored)),
        };
        let (version, restored) = self.blocking(search).await??;

        for offsets in restored {
            let copies = self.other_copies(offsets.clone()).await;
            if copies == OtherCopies::Intact {
                continue;
            }

            // A full disk must not keep a restore from ending an ordinary loss.
            let segment = self.segment.clone();
            let saved = self.blocking(move || segment.copy_restored_batches_aside(&[offsets])).await?;
            if copies == OtherCopies::GivenUp {
                saved?;
            }
        }

        let segment = self.segment.clone();
        let is_unchanged = version == known || self.blocking(move || segment.file_version()).await? == version;
        if is_unchanged { Ok(()) } else { Err(RepairError::Postponed("the segment's file is being written")) }
    }

    /// Verifies the segment's own file at first, and then whenever it has changed.
    async fn verify_file(&mut self) -> Result<(), RepairError> {
        let segment = self.segment.clone();
        let known = self.status.verified_file;
        let has_new_failure = self.segment.is_unreadable() && !self.status.is_read_failure_verified;
        let verify = move || {
            let version = segment.file_version();
            let is_due = segment.retry_bad_blocks() || has_new_failure || version != known;
            (version, if is_due { segment.verify() } else { Ok(()) })
        };
        let (version, verified) = self.blocking(verify).await?;
        if version != known {
            (self.status.conflict, self.status.is_file_refused) = (None, false);
        }
        match verified {
            // A file that cannot be read is replaced like one that is damaged.
            Ok(()) | Err(RepairError::Failed(_)) => self.status.verified_file = version,
            Err(conflict @ RepairError::OtherOutcome(_)) => {
                (self.status.verified_file, self.status.conflict) = (version, Some(conflict));
                self.status.is_file_refused = true;
            }
            Err(error) => return Err(error),
        }

        self.status.is_read_failure_verified = self.segment.is_unreadable();

        // Other replicas wait for this result.
        self.replicas.repairs().record(&self.segment, self.status.clone());

        // Appends would have the file verified again and again.
        self.segment.roll_if_active();
        Ok(())
    }

    /// Finds out which of these offsets no source delivers.
    async fn survey(&mut self, ranges: Vec<Range<Offset>>) {
        let mut all: Vec<MissingRange> = Vec::new();
        for mut rest in ranges {
            while !rest.is_empty() && all.len() < MISSING_RANGES_MAX {
                let began = self.env.clock.now();
                match self.find(rest.clone()).await {
                    Ok(chunk) => rest.start = chunk.end(),
                    Err(mut missing) => {
                        rest.start = missing.offsets.end;
                        if let Some(before) = all.pop_if(|last| missing.continues(last)) {
                            missing.offsets.start = before.offsets.start;
                        }
                        all.push(missing);
                    }
                }
                self.pause(began).await;
            }
        }
        self.status.missing = all;
    }

    /// Repairs the ranges beside the missing ones, which would otherwise stay on fewer replicas.
    async fn repair_in_place(&mut self) -> Result<Outcome, RepairError> {
        let missing: Vec<_> = self.status.missing.iter().map(|missing| missing.offsets.clone()).collect();
        let ranges = self.segment.ranges_beside(&missing);
        if ranges.is_empty() || ranges == self.status.written_in_place || !self.segment.prepare() {
            return Ok(Outcome::Blocked);
        }

        // A write at its end would hide that the file is too short.
        let segment = self.segment.clone();
        if self.blocking(move || segment.may_be_foreign()).await? {
            return Ok(Outcome::Blocked);
        }

        let mut is_done = true;
        for offsets in &ranges {
            is_done &= self.write_in_place(offsets.clone()).await?;
        }
        self.status.verified_file = None;
        self.verify_file().await?;

        let faulty = self.segment.faulty_ranges();
        self.status.follow(&faulty);
        self.survey(faulty).await;
        if is_done {
            self.status.written_in_place = ranges;
        }
        Ok(Outcome::Blocked)
    }

    /// Reads the batches twice, since their place follows from their size. Returns false if a source has gone meanwhile.
    async fn write_in_place(&mut self, offsets: Range<Offset>) -> Result<bool, RepairError> {
        let mut size_bytes = 0;
        let mut rest = offsets.clone();
        while !rest.is_empty() {
            let began = self.env.clock.now();
            let Ok(chunk) = self.find(rest.clone()).await else { return Ok(false) };
            if !chunk.has_all_records() || self.segment.would_change_first_batch(&chunk) {
                return Ok(true);
            }
            size_bytes += chunk.size_bytes();
            rest.start = chunk.end();
            self.pause(began).await;
        }

        let segment = self.segment.clone();
        let mut rest = offsets.clone();
        let begun = self.blocking(move || InPlaceWrite::begin(segment, &offsets, size_bytes)).await??;
        let Some(mut write) = begun else { return Ok(true) };
        while !rest.is_empty() {
            let began = self.env.clock.now();
            let Ok(chunk) = self.find(rest.clone()).await else { return Ok(false) };
            rest.start = chunk.end();
            write = self.blocking(move || write.add(&chunk).map(|()| write)).await??;
            self.pause(began).await;
        }
        Ok(true)
    }

    /// Only a whole segment shows whether its transactions keep their outcomes. So it is written again without the batches
    /// that change one, provided that those may be given up.
    async fn rewrite_around_conflicts(&mut self) -> Result<Outcome, RepairError> {
        loop {
            match self.rewrite().await {
                Err(RepairError::OtherOutcome(conflict)) if self.conflicts.len() < CONFLICTS_MAX => {
                    self.status.conflict = Some(RepairError::OtherOutcome(conflict.clone()));
                    self.conflicts.push(conflict);
                }
                result => return result,
            }

            self.survey(self.segment.faulty_ranges()).await;
            if !self.status.missing.iter().all(|missing| self.may_give_up(missing)) {
                return Ok(Outcome::Blocked);
            }
        }
    }

    async fn rewrite(&mut self) -> Result<Outcome, RepairError> {
        if let Some(offsets) = self.status.awaited.take()
            && let Err(missing) = self.find(offsets).await
        {
            self.await_source(&missing)?;
        }

        let segment = self.segment.clone();
        let may_give_up = self.consent.is_some();
        let mut repair = Some(self.blocking(move || SegmentRepair::begin(segment, may_give_up)).await??);
        let written = self.write(&mut repair).await;
        let repair = repair.ok_or(STOPPING)?;

        let failure = match written {
            Ok(Some(ticket)) => {
                ticket.await.map_err(|_| STOPPING)?;
                repair.complete();
                self.status = SegmentStatus::default();
                self.log_repair(repair.given_up());
                return Ok(Outcome::Repaired);
            }
            other => other.err(),
        };
        self.blocking(move || repair.discard()).await??;
        if let Some(error) = failure {
            return Err(error);
        }

        let faulty = self.segment.faulty_ranges();
        self.status.follow(&faulty);
        self.survey(faulty).await;
        Ok(Outcome::Blocked)
    }

    /// Returns the ticket of the replacement, or `None` if some offsets are missing and may not be given up.
    async fn write(&mut self, repair: &mut Option<SegmentRepair>) -> Result<Option<Ticket<()>>, RepairError> {
        let segment = self.segment.clone();
        let (may_be_foreign, differs_from_summary) =
            self.blocking(move || (segment.may_be_foreign(), segment.differs_from_summary())).await?;
        let mut recoverable = None;
        (self.leader_epoch, self.sources.backup_end) = (self.partition.leader_epoch(), Offset::ZERO);
        while let Some(remaining) = repair.as_ref().map(SegmentRepair::remaining).filter(|it| !it.is_empty()) {
            let began = self.env.clock.now();
            let own_end = if may_be_foreign || differs_from_summary {
                Box::pin(self.copy_preferred(repair, remaining, may_be_foreign)).await?
            } else {
                Some(remaining.end)
            };
            if let Some(own_end) = own_end
                && let Some(offsets) = self.step(repair, move |repair| repair.copy_own(own_end)).await?
            {
                match self.find_with_source(offsets).await {
                    Ok((chunk, source)) => Box::pin(self.add(repair, chunk, source)).await?,
                    Err(missing) if self.give_up(repair, &missing, &mut recoverable).await? => {}
                    Err(_) => return Ok(None),
                }
            }
            self.pause(began).await;
        }
        if !self.segment.faulty_ranges().iter().any(|range| self.is_forced_at(range.start)) {
            self.step(repair, |repair| repair.check_markers()).await?;
        }
        self.step(repair, SegmentRepair::finish).await?;

        let gives_up = repair.as_ref().is_some_and(|repair| !repair.given_up().is_empty());
        let clock = &self.env.clock;
        let deadline = clock.now() + PREPARATION_MAX;
        while clock.now() < deadline {
            // The operator may have put the file back meanwhile.
            let segment = self.segment.clone();
            if gives_up && self.blocking(move || segment.file_version()).await? != self.status.verified_file {
                return Ok(None);
            }
            if self.consent.as_ref().is_some_and(|it| self.replicas.repairs().is_withdrawn(self.segment.log(), it)) {
                return Ok(None);
            }
            if let Some(ticket) = repair.as_ref().ok_or(STOPPING)?.replace()? {
                return Ok(Some(ticket));
            }
            clock.sleep_until(clock.now() + POLL_INTERVAL).await;
        }
        Err(RepairError::Postponed("a checkpoint or the file removal-horizons cannot be written"))
    }

    /// What a source has given up may lack markers that this log needs, so their open transactions are compared first.
    async fn add(
        &mut self,
        repair: &mut Option<SegmentRepair>,
        chunk: CheckedChunk,
        source: Source,
    ) -> Result<(), RepairError> {
        if let Some(mut check) = repair.as_ref().ok_or(STOPPING)?.check_for(&chunk)? {
            while let Some(offset) = check.next_offset() {
                let began = self.env.clock.now();
                check.add(self.read_unchecked(source, offset).await?.as_ref())?;
                self.pause(began).await;
            }
            repair.as_mut().ok_or(STOPPING)?.conclude(check);
        }
        self.check_gaps(&chunk)?;
        self.step(repair, move |repair| repair.add(&chunk)).await
    }

    /// A replica that took gaps without the records that have caused them would lose their keys, if an unclean election
    /// kept it from fetching those records.
    fn check_gaps(&self, chunk: &CheckedChunk) -> Result<(), RepairError> {
        if !chunk.has_gaps() || !self.segment.log().may_be_compacted() {
            Ok(())
        } else if !self.partition.has_superseding_records(chunk.compacted_end().max(self.sources.backup_end)) {
            Err(RepairError::Postponed(
                "the other copy is compacted, so this replica must first catch up with its leader",
            ))
        } else if self.partition.leader_epoch() != self.leader_epoch {
            Err(RepairError::Postponed("the leader has changed"))
        } else {
            Ok(())
        }
    }

    /// Copies the beginning of these offsets from a source, since the segment's file may be another replica's. If no source
    /// has them, returns how far they must come from that file.
    async fn copy_preferred(
        &mut self,
        repair: &mut Option<SegmentRepair>,
        offsets: Range<Offset>,
        awaits_sources: bool,
    ) -> Result<Option<Offset>, RepairError> {
        match self.find(offsets).await {
            Ok(chunk) if chunk.is_given_up() => Ok(Some(chunk.end())),
            Ok(chunk) => {
                self.check_gaps(&chunk)?;
                self.step(repair, move |repair| repair.add(&chunk)).await.map(|()| None)
            }
            Err(missing) if awaits_sources => self.await_source(&missing).map(|()| Some(missing.offsets.end)),
            Err(missing) => Ok(Some(missing.offsets.end)),
        }
    }

    /// Fails if a source that is away may have these offsets. The next attempt asks for them before it writes anything.
    fn await_source(&mut self, missing: &MissingRange) -> Result<(), RepairError> {
        let Some(cause) = &missing.unavailable else { return Ok(()) };
        self.status.awaited = Some(missing.offsets.clone());
        Err(RepairError::Unavailable(format!("the segment's file may be another replica's, and {cause}")))
    }

    fn log_repair(&self, given_up: &[Range<Offset>]) {
        let partition = self.partition.name();
        for lost in given_up {
            tracing::warn!(%partition, from = %lost.start, to = %lost.end, "damaged records are given up");
        }
        tracing::info!(%partition, segment = %self.segment.base_offset(), "a damaged segment is repaired");
    }

    /// Returns false without the operator's consent, or without the outcomes of the transactions in doubt. The first
    /// missing range of a rewrite finds out what is `recoverable` behind it.
    async fn give_up(
        &mut self,
        repair: &mut Option<SegmentRepair>,
        missing: &MissingRange,
        recoverable: &mut Option<Arc<RecoverableBatches>>,
    ) -> Result<bool, RepairError> {
        let Some(consent) = self.consent.clone().filter(|_| self.may_give_up(missing)) else { return Ok(false) };
        let end = missing.offsets.end;
        let recoverable = match recoverable {
            Some(known) => known.clone(),
            None => recoverable.insert(Arc::new(Box::pin(self.recoverable_from(end)).await)).clone(),
        };

        let loss = consent.loss.clone();
        match self.step(repair, move |repair| repair.give_up(end, &loss, &recoverable)).await {
            Err(RepairError::InDoubt(transactions)) => {
                let stated = |it: &TransactionInDoubt| consent.loss.outcomes.get(&it.last_offset).copied();
                self.status.in_doubt = transactions.iter().map(|it| (it.clone(), stated(it))).collect();
                Ok(false)
            }
            given_up => given_up.map(|()| true),
        }
    }

    /// Reads the later faulty ranges from other copies, if transactions may be in doubt.
    async fn recoverable_from(&mut self, from: Offset) -> RecoverableBatches {
        let mut recoverable = RecoverableBatches::default();
        let log = self.segment.log().clone();
        if !log.may_hide_markers_from(self.segment.base_offset()) {
            return recoverable;
        }

        let mut read_bytes = 0;
        for faulty in log.faulty_ranges() {
            let mut rest = faulty.start.max(from)..faulty.end.min(log.ends().log_end);
            while !rest.is_empty() && read_bytes < LOOKAHEAD_BYTES_MAX {
                let began = self.env.clock.now();
                match self.find(rest.clone()).await {
                    Ok(chunk) => {
                        recoverable.add(&chunk);
                        read_bytes += chunk.size_bytes();
                        rest.start = chunk.end();
                    }
                    Err(missing) => rest.start = missing.offsets.end,
                }
                self.pause(began).await;
            }
        }
        recoverable
    }

    fn may_give_up(&self, missing: &MissingRange) -> bool {
        let Some(consent) = &self.consent else { return false };
        let covers = |range: &Range<Offset>| range.start <= missing.offsets.start && missing.offsets.end <= range.end;
        let is_forced = self.is_forced_at(missing.offsets.start) || consent.is_forced && missing.has_outcome_conflict;
        let has_no_copy = missing.mismatch.is_none() || is_forced;
        has_no_copy && missing.unavailable.is_none() && consent.loss.ranges.iter().any(covers)
    }

    /// Whether the operator lets this replica take a copy that is compacted differently, and pass over any other.
    pub fn is_forced_at(&self, offset: Offset) -> bool {
        let Some(consent) = &self.consent else { return false };
        consent.is_forced
            && self.partition.is_leader()
            && consent.loss.ranges.iter().any(|range| range.contains(&offset))
    }

    /// Waits for as long as the last step has taken, which leaves half of the disks' and the network's time to clients.
    pub async fn pause(&self, began: Instant) {
        let now = self.env.clock.now();
        self.env.clock.sleep_until(now + (now - began).min(BACKOFF_MIN)).await;
    }

    /// Lends the repair to a thread. It does not come back if the process exits.
    async fn step<T: Send + 'static>(
        &self,
        slot: &mut Option<SegmentRepair>,
        step: impl FnOnce(&mut SegmentRepair) -> Result<T, RepairError> + Send + 'static,
    ) -> Result<T, RepairError> {
        let mut repair = slot.take().ok_or(STOPPING)?;
        let (result, repair) = self.blocking(move || (step(&mut repair), repair)).await?;
        *slot = Some(repair);
        result
    }

    pub async fn blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, RepairError> {
        run_blocking(&*self.env.spawn, "repair", job).await.map_err(|_| STOPPING)
    }
}
