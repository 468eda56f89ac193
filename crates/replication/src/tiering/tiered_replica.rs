//! What the broker remembers of one replica between its jobs, and the checks that need no store: marking the log as
//! tiered, and expiry in an outage. These never queue behind a job.
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use env::{Backoff, Instant};
use private_api::tier::{RestoreState, TierMode};
use record::{LeaderEpoch, Offset, Timestamp};
use storage::{CleanerPause, Log};
use tier::TierError;
use tier::format::{KnownStarts, Purpose, SWEEP_AFTER_REPAIR};
use tokio::sync::oneshot;

use super::backlog::Backlog;
use super::disk_usage::is_too_full;
use super::job::{Outcome, SharedUploader};
use super::log_source::stable_end;
use super::plan::{LeaderFacts, NodeFacts, ReplicaFacts, Work};
use super::policy::{Goal, Policy};
use super::remote::Remote;
use super::verification::EarlySweep;
use crate::Partition;

/// The shortest time from one job of a replica to its next, and the first backoff.
const JOB_INTERVAL: Duration = Duration::from_secs(1);
/// The longest backoff, in task intervals.
const BACKOFF_INTERVALS_MAX: u32 = 4;
const DOUBLINGS_MAX: u32 = 16;
/// A replica logs that the store fails its jobs when that has happened so many times in a row.
const STORE_FAILURES_LOGGED: u32 = 3;
/// After so long without a job, a leader frees its copy of the head and of the producer state.
const UPLOADER_IDLE_MAX: Duration = Duration::from_secs(120);
/// For so many leases a follower is prepared to do the last upload before a new retention, in the place of its leader.
const EARLIER_POLICY_LEASES: u32 = 5;

pub(super) struct TieredReplica {
    pub partition: Arc<Partition>,
    pub policy: Policy,
    /// The policy before a change that the head has not seen. A new topic has no head that would remember it.
    pub earlier_policy: Option<Policy>,
    /// The policy before a recent change, as the metadata has it. It counts only for a partition without any upload.
    pub recorded_policy: Option<Policy>,
    /// The epoch in which the replica leads. Another epoch or role begins with a new `TieredReplica`.
    pub epoch: Option<LeaderEpoch>,
    pub uploader: SharedUploader,
    pub remote: Option<Remote>,
    /// Whether the leader has claimed the head since the goal last changed.
    pub is_switch_off_fenced: bool,
    pub backlog: Backlog,
    /// It lasts through other failures, until the log is found to fit the head.
    pub conflict: Option<TierError>,
    /// It is held during a conflict, since compaction would remove the batch that shows it, and during a restore.
    pub cleaner_pause: Option<CleanerPause>,
    pub failure: Option<TierError>,
    /// The ranges whose objects the last sweep has found missing.
    pub missing: Vec<Range<Offset>>,
    /// Those that it has found neither in the bucket nor on the disk.
    pub lost: Vec<Range<Offset>>,
    /// The log's faulty ranges when that sweep began.
    pub swept_damage: Option<Vec<Range<Offset>>>,
    pub known_starts: KnownStarts,
    /// DeleteRecords has asked for the upload of the records below this offset.
    pub trims_to: Offset,
    /// A stable end below the high watermark, and when it was first seen.
    unstable_since: Option<(Offset, Instant)>,
    pub early_sweep: EarlySweep,
    /// The start that this replica has reached in the running restore.
    pub restored_start: Option<Offset>,
    /// The log end when the policy last changed. A copy of the topic, and a backup before a new retention, must reach it.
    pub end_at_change: Offset,
    changed_at: Instant,
    /// The store's time since which a job may have been writing the head.
    pub writing_since_ms: Option<i64>,
    pub phase: Phase,
    pub check_at: Instant,
    /// No job begins before this time.
    pub next_job_at: Instant,
    pub failures_in_a_row: u32,
}

pub(super) enum Phase {
    Idle,
    Queued,
    /// Dropping the sender ends the job.
    Running {
        id: u64,
        is_upload: bool,
        _stop: oneshot::Sender<()>,
    },
}

impl TieredReplica {
    pub fn new(partition: Arc<Partition>, policy: Policy, epoch: Option<LeaderEpoch>) -> Self {
        let ends = partition.log().ends();
        Self {
            partition,
            policy,
            earlier_policy: None,
            recorded_policy: None,
            epoch,
            uploader: SharedUploader::default(),
            remote: None,
            is_switch_off_fenced: false,
            backlog: Backlog::default(),
            conflict: None,
            cleaner_pause: None,
            failure: None,
            missing: Vec::new(),
            lost: Vec::new(),
            swept_damage: None,
            known_starts: KnownStarts { inherited: ends.tiered_start, is_unchecked: true, ..KnownStarts::default() },
            trims_to: Offset::ZERO,
            unstable_since: None,
            early_sweep: EarlySweep::default(),
            restored_start: None,
            end_at_change: ends.log_end,
            changed_at: Instant::default(),
            writing_since_ms: None,
            phase: Phase::Idle,
            check_at: Instant::NEVER,
            next_job_at: Instant::default(),
            failures_in_a_row: 0,
        }
    }

    /// Ends the job, which may act on old facts, and has the head read again.
    pub fn start_over(&mut self) {
        (self.phase, self.remote, self.failure) = (Phase::Idle, None, None);
        (self.next_job_at, self.failures_in_a_row) = (Instant::default(), 0);
    }

    /// Forgets all but a recent change of the policy, with which the last leader may not have finished.
    pub fn change_role(&mut self, partition: Arc<Partition>, policy: Policy, epoch: Option<LeaderEpoch>, now: Instant) {
        if policy != self.policy {
            self.configure(policy, now);
        }
        let Self { earlier_policy, changed_at, writing_since_ms, check_at, .. } = *self;
        *self = Self {
            earlier_policy,
            changed_at,
            writing_since_ms: writing_since_ms.filter(|_| epoch.is_some()),
            check_at,
            ..Self::new(partition, policy, epoch)
        };
    }

    pub fn configure(&mut self, policy: Policy, now: Instant) {
        if policy.goal != self.policy.goal {
            (self.backlog, self.conflict, self.missing, self.lost, self.swept_damage) = Default::default();
            self.is_switch_off_fenced = false;
        }
        if policy.restore != self.policy.restore {
            self.restored_start = None;
        }

        // A copy leaves the log start alone, so a trim that the head has yet to follow remains one.
        let in_place = |policy: &Policy| policy.restore.filter(|restore| restore.copy.is_none());
        if in_place(&policy) != in_place(&self.policy) {
            self.known_starts = KnownStarts { is_unchecked: self.known_starts.is_unchecked, ..KnownStarts::default() };
        }

        self.end_at_change = self.partition.log().ends().log_end;
        self.changed_at = now;
        self.earlier_policy.get_or_insert(self.policy);
        self.policy = policy;

        // A retention that is lowered during an outage must not wait for uploads that are known to fail.
        let store_failures = if matches!(self.failure, Some(TierError::Store(_))) { self.failures_in_a_row } else { 0 };
        self.start_over();
        self.failures_in_a_row = store_failures;
    }

    /// Whether a few jobs have failed in a row, unless the last has only waited for the permit or the schemas, or a restore
    /// has failed while the store works. The last upload of a backup precedes a restore, so its failures count.
    pub fn keeps_failing(&self) -> bool {
        let ends_backup = self.policy.goal == Goal::Nothing
            && self.earlier_policy.is_some_and(|earlier| earlier.endangers_backup(&self.policy));
        match self.failure {
            Some(TierError::NoPermit(_)) => false,
            Some(TierError::Source(_) | TierError::Missing { .. }) if self.policy.restore.is_some() && !ends_backup => {
                false
            }
            _ => self.failures_in_a_row >= STORE_FAILURES_LOGGED,
        }
    }

    /// A follower may lose the restored records again, if it starts over from a leader that does not have them yet.
    pub fn restore_state(&self) -> Option<RestoreState> {
        self.policy.restore?;
        let has_failed = self.conflict.is_some() || self.failure.as_ref().is_some_and(|it| *it != TierError::Changed);
        Some(match self.restored_start {
            Some(start) if self.partition.log().ends().tiered_start <= start && !self.partition.is_truncating() => {
                RestoreState::Done
            }
            _ if has_failed => RestoreState::Failing,
            _ => RestoreState::Running,
        })
    }

    /// Does what needs no store, and returns the work for a job.
    pub fn check(&mut self, node: &NodeFacts, now: Instant) -> Work {
        let location = self.partition.location();
        let (directory, log) = (&location.directory, &*location.log);
        if directory.is_offline() || directory.is_closed() {
            return Work::default();
        }
        let restores = self.restore_state().is_some_and(|state| state != RestoreState::Done);
        self.cleaner_pause = (self.conflict.is_some() || restores).then(|| location.log.pause_cleaner());

        if self.epoch.is_none() {
            self.earlier_policy.take_if(|_| now > self.changed_at + node.lease * EARLIER_POLICY_LEASES);
            if self.earlier_policy.is_some_and(|earlier| earlier.endangers_backup(&self.policy)) {
                log.defer_retention(Offset::ZERO, node.task_interval.saturating_mul(2));
            }
        }

        let is_tiered = log.is_tiered();
        let is_disk_too_full = is_too_full(directory, node.disk_percent_max);
        let uploaded_end = self.remote.map_or(Offset::ZERO, |remote| remote.uploaded_end());
        let mut local_border = None;
        if self.policy.mode(is_tiered) == TierMode::Tiered {
            let expiry = node.local_expiry_ms.map(Timestamp);
            local_border = log.local_deletion_wanted(&self.policy.local, expiry, is_disk_too_full);
        }
        let (segments, ends) = (log.segment_summaries(), log.ends());
        // The next sweep lists what a trim has left of them.
        if self.lost.iter().any(|range| range.start < ends.tiered_start) {
            (self.lost, self.swept_damage) = Default::default();
        }

        for missing in self.missing.iter().filter(|range| range.start < ends.log_start) {
            self.partition.suspect_objects(missing.clone());
        }

        let damage = log.faulty_ranges();
        let mut facts = ReplicaFacts {
            node,
            policy: &self.policy,
            is_tiered,
            ends,
            segments: &segments,
            leader: None,
            remote: self.remote,
            has_conflict: self.conflict.is_some(),
            needs_sweep: self.failure.as_ref().is_some_and(TierError::needs_sweep),
            has_suspects: self.partition.due_suspects(now).is_some(),
            is_damaged: !damage.is_empty(),
            is_damage_swept: match self.early_sweep.is_due {
                true => Some(false),
                false => self.swept_damage.as_ref().map(|swept| *swept == damage),
            },
            is_disk_too_full,
            is_short_of_space: directory.is_short_of_space(),
            local_border,
            held_from: log.held_from(),
        };
        if let Some(epoch) = self.epoch {
            let Ok(leader) = self.partition.ends(Some(epoch)) else { return Work::default() };
            if let Some(end) = facts.awaited_end(leader.high_watermark) {
                // The records may have come right after the previous check.
                self.backlog.committed(end, before(now, node.task_interval.min(node.lag_max)), node.lag_max);
            }
            self.backlog.settled(uploaded_end.max(ends.log_start));
            let is_under_min_isr = self.partition.is_under_min_isr();

            let stable_end = stable_end(&leader, log, is_under_min_isr);
            let since = self.unstable_since.filter(|(end, _)| *end == stable_end).map_or(now, |(_, since)| since);
            self.unstable_since = (stable_end < leader.high_watermark).then_some((stable_end, since));

            facts.leader = Some(LeaderFacts {
                epoch: self.epoch.unwrap_or_default(),
                high_watermark: leader.high_watermark,
                stable_end,
                unstable_for: now.since(since),
                is_under_min_isr,
                compacted_end: log.compacted_end(),
                untiered_bytes: log.size_bytes_from(uploaded_end),
                lag: self.backlog.lag(now),
                trims_to: self.trims_to,
                is_backup_endangered: self.earlier_policy.is_some_and(|it| it.endangers_backup(&self.policy)),
                keeps_failing: self.keeps_failing(),
                end_at_change: self.end_at_change,
            });
        }
        let mut work = Work { restores, ..facts.work() };
        work.is_last_chance = (work.uploads_to.is_some() || work.empties_head) && facts.is_last_chance();
        change_log(log, &facts);
        self.missing.retain(|range| range.end > ends.tiered_start);
        if work == Work::default() && node.has_permit && !matches!(self.phase, Phase::Running { .. }) {
            (self.failure, self.conflict, self.failures_in_a_row) = (None, None, 0);
            if let Ok(mut uploader) = self.uploader.try_lock() {
                uploader.take_if(|it| it.writer.is_settled() && now >= self.next_job_at + UPLOADER_IDLE_MAX);
            }
        }
        work
    }

    /// Takes in the outcome of a job. Returns whether the replica may have more work, and should be checked soon.
    pub fn finish(&mut self, outcome: Outcome, node: &NodeFacts, now: Instant) -> bool {
        let has_progress =
            outcome.has_deleted_local || outcome.remote != self.remote || outcome.restored_start.is_some();
        self.restored_start = outcome.restored_start.unwrap_or(self.restored_start);

        // An upload may have passed over damage that is already repaired at the next check.
        let has_uploaded = outcome.remote.map(|it| it.end) > self.remote.map(|it| it.end);
        if has_uploaded && outcome.remote.is_some_and(|it| it.swept_ms == SWEEP_AFTER_REPAIR) {
            self.swept_damage = None;
        }

        if let Some(remote) = outcome.remote.filter(|_| outcome.remote != self.remote) {
            self.known_starts.is_unchecked &=
                remote.start < remote.end && remote.end <= self.partition.log().ends().tiered_start;
            self.learn(remote, node, now);
        }

        // An open transaction may have held the backup's last upload back.
        let is_behind = self.policy.goal == Goal::Backup && self.remote.is_some_and(|it| it.end < self.end_at_change);
        if outcome.has_written_head && outcome.error.is_none() {
            self.earlier_policy.take_if(|earlier| !is_behind || !earlier.endangers_backup(&self.policy));
        }

        self.phase = Phase::Idle;
        self.is_switch_off_fenced |= outcome.is_switch_off_fenced || outcome.has_written_head;
        self.early_sweep.is_due &= outcome.missing.is_none();
        self.missing = outcome.missing.unwrap_or_else(|| std::mem::take(&mut self.missing));
        self.lost = outcome.lost.unwrap_or_else(|| std::mem::take(&mut self.lost));
        self.swept_damage = outcome.swept_damage.or(self.swept_damage.take());
        let (name, interval) = (self.partition.name(), JOB_INTERVAL.min(node.task_interval));
        let Some(error) = outcome.error else {
            self.writing_since_ms.take_if(|_| node.has_permit);
            if self.conflict.as_ref().is_some_and(|conflict| !conflict.is_gap_below_log()) {
                let start = self.partition.log().ends().tiered_start;
                self.known_starts.passed_conflict = self.remote.map(|remote| remote.end).filter(|end| *end <= start);
            }
            (self.failure, self.conflict, self.failures_in_a_row) = (None, None, 0);
            self.next_job_at = now + if has_progress { interval } else { node.task_interval };
            return has_progress;
        };
        let backoff = Backoff::new(interval, node.task_interval.saturating_mul(BACKOFF_INTERVALS_MAX));
        self.next_job_at = now + backoff.delay(self.failures_in_a_row.min(DOUBLINGS_MAX));
        self.failures_in_a_row = self.failures_in_a_row.saturating_add(1);
        match error {
            TierError::Conflict(_) if self.policy.goal != Goal::Nothing => {
                if self.conflict.is_none() {
                    let reason = match &error {
                        // Only a permit shows that the URL is right. Under a wrong one there is nothing to resolve.
                        TierError::Conflict(how) if !node.has_permit => format!(
                            "{how} Check `ottla.tier.url` first, since this cluster is not known to own the bucket. \
                             Then see `ottla tier status`."
                        ),
                        _ => error.to_string(),
                    };
                    tracing::error!(partition = %name, "the log does not fit the bucket. {reason}");
                }
                (self.conflict, self.failure) = (Some(error), None);
            }
            // The topic's configs have changed since the job began.
            TierError::Conflict(_) => self.remote = None,
            // The store reports no failure while other requests succeed, such as the small writes of `owner`.
            TierError::Store(_) if self.failures_in_a_row == STORE_FAILURES_LOGGED && !node.is_outage => {
                tracing::warn!(partition = %name, "the work on the bucket will be retried. {error}");
                self.failure = Some(error);
            }
            // The store reports its own failures once, and not for each partition.
            TierError::Changed | TierError::NoPermit(_) | TierError::Store(_) => self.failure = Some(error),
            _ => {
                if self.failure.as_ref() != Some(&error) {
                    tracing::warn!(partition = %name, "the work on the bucket will be retried. {error}");
                }
                self.failure = Some(error);
            }
        }
        true
    }

    fn learn(&mut self, remote: Remote, node: &NodeFacts, now: Instant) {
        let end = remote.uploaded_end();
        self.partition.set_tiered_end(if remote.purpose == Purpose::Tiered { end } else { Offset::ZERO });
        self.backlog.settled(end);

        // Only the head remembers a backup that the broker's file has ended.
        if let Some(total) = remote.retention.filter(|_| remote.is_in_use && remote.purpose == Purpose::Backup)
            && self.policy.goal == Goal::Nothing
        {
            self.earlier_policy.get_or_insert(Policy { goal: Goal::Backup, total, ..self.policy });
        }

        if let Some(recorded) =
            self.recorded_policy.take().filter(|_| remote.uploaded_ms == 0 && remote.retention.is_none())
        {
            self.earlier_policy.get_or_insert(recorded);
        }

        // An earlier leader or an interrupted job has ended the backup since the change.
        let has_ended = self.policy.goal == Goal::Nothing && !remote.is_in_use && remote.has_undoable_change;
        self.earlier_policy.take_if(|earlier| has_ended && remote.retention != Some(earlier.total));

        if self.remote.replace(remote).is_none() {
            // Without this, leaders that change more often than the lag limit would never upload an active segment.
            let segments = self.partition.log().segment_summaries();
            let first = segments.iter().find(|segment| segment.end_offset > end);
            let since_ms = first.map_or(node.wall_ms, |first| first.created.0.max(remote.uploaded_ms));
            let waited = Duration::from_millis(node.wall_ms.saturating_sub(since_ms).max(0) as u64).min(node.lag_max);
            self.backlog.backdate(before(now, waited));
        }
    }
}

/// The results are ignored, since the next check asks again for what has not happened.
fn change_log(log: &Log, facts: &ReplicaFacts<'_>) {
    if let Some(is_tiered) = facts.switch() {
        tracing::debug!(partition = %log.name(), is_tiered, "switching tiered storage");
        drop(if is_tiered { log.set_tiered(true) } else { log.end_tiering_at(facts.ends.tiered_start) });
    } else if let Some(start) = facts.expired_end() {
        tracing::info!(partition = %log.name(), log_start = start.0, "retention removes the records below the log start");
        drop(log.advance_log_start(start));
    } else if let Some(from) = facts.retained_for_backup() {
        log.defer_retention(from, facts.node.task_interval.saturating_mul(2));
    }
}

fn before(now: Instant, duration: Duration) -> Instant {
    Instant(now.0.saturating_sub(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
}
