//! One writer of a table. It asks the leaders for new records, and when a commit is due it runs a round: files are
//! encoded and uploaded, and committed with the positions. Between rounds it has no buffer and sends the store nothing.
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use iceberg_format::{Gap, Position, Positions};
use private_api::tables::{ReadTableEnds, TablePosition, TableState as State};
use record::Offset;

use super::Tables;
use super::contents::{contents_of, shown_gap};
use super::holes::Holes;
use super::host::Host;
use super::new_copies::{NewCopy, lost_records};
use super::position_check::not_compared;
use super::reading::Reading;
use super::report::Progress;
use super::schedule::{Assignment, BACKOFF, Backlog, checked, locate};
use super::uploads::{Uploads, write_file};
use super::worker::TableWorker;
use crate::table::{Append, Outcome, Table, TableError, TableState};

const FILES_PER_COMMIT_MAX: usize = 16;
/// A follower that has restarted holds all its records until it is told the positions again.
const FOLLOWERS_TOLD_INTERVAL: Duration = Duration::from_secs(300);
const UPKEEP_BACKOFF: Duration = Duration::from_secs(60);
/// How long the health check names a gap. The table keeps it.
const GAP_NOTICE_TIME: Duration = Duration::from_secs(3600);

pub(super) struct Writer {
    tables: Arc<Tables>,
    host: Arc<dyn Host>,
    worker: Arc<TableWorker>,
    assignment: Assignment,
    progress: Arc<Progress>,
    table: Table,
    /// The table as it was last loaded.
    state: Option<TableState>,
    must_load: bool,
    has_load_failed: bool,
    /// The generation of the bucket in which the table's positions were last found to fit the logs.
    generation: u32,
    /// Where reading continues: the table's positions, unless the log has lost records or deleted them unread.
    positions: BTreeMap<i32, Position>,
    /// The partitions whose last batch this writer has yet to compare with the log, and why. They are not read.
    uncompared: BTreeMap<i32, String>,
    /// What `positions` have skipped, and the table has yet to record.
    gaps: BTreeMap<i32, Range<Offset>>,
    /// The work of a commit that has failed. Nothing more is read until it is settled.
    pending: Option<Append>,
    /// The ends that flushes have asked of this cycle.
    flush_ends: BTreeMap<i32, i64>,
    last_partition: i32,
    round_began: Option<Instant>,
    upkeep_at: Instant,
    /// The positions that the followers were last told, and when.
    told: (Vec<TablePosition>, Instant),
}

/// What the leaders have said.
#[derive(Default)]
struct Polled {
    ends: BTreeMap<i32, Offset>,
    backlog: Backlog,
    /// These partitions are not read until the table has a position in their new copies.
    new_copies: Vec<NewCopy>,
    problem: Option<String>,
}

impl Writer {
    pub fn new(
        tables: Arc<Tables>,
        host: Arc<dyn Host>,
        worker: Arc<TableWorker>,
        assignment: Assignment,
        progress: Arc<Progress>,
    ) -> Writer {
        let (table, now) = (tables.table(&assignment.table, &assignment.topic, assignment.topic_id), tables.now());
        Writer {
            tables,
            host,
            worker,
            assignment,
            progress,
            table,
            state: None,
            must_load: true,
            has_load_failed: false,
            generation: 0,
            positions: BTreeMap::new(),
            uncompared: BTreeMap::new(),
            gaps: BTreeMap::new(),
            pending: None,
            flush_ends: BTreeMap::new(),
            last_partition: -1,
            round_began: None,
            upkeep_at: now,
            told: (Vec::new(), now),
        }
    }

    /// It never returns, and may be dropped at any point.
    pub async fn run(&mut self) {
        let (clock, interval) = (self.tables.warehouse.env().clock.clone(), self.assignment.commit_interval());
        let mut failures = 0;
        loop {
            self.flush_ends = std::mem::take(&mut self.progress.report.lock().flush_ends);
            let result = Box::pin(self.cycle()).await;
            let wait = match &result {
                Ok(None) if self.round_began.is_none() && self.progress.report.lock().has_more => Duration::ZERO,
                Ok(None) => {
                    let until_due = self.round_began.map(|began| interval.saturating_sub(clock.now().since(began)));
                    until_due.filter(|it| !it.is_zero()).unwrap_or(interval).min(self.assignment.poll_interval())
                }
                // The other partitions keep their commit interval.
                Ok(Some(_)) => BACKOFF.delay(failures).min(interval),
                Err(_) => BACKOFF.delay(failures),
            };
            self.must_load |= result.is_err();
            if matches!(result, Err(TableError::Stop(_))) {
                // The table may have been dropped, so the positions that it had say nothing.
                (self.state, self.pending) = (None, None);
            }
            let failure = match result {
                Ok(problem) => problem.map(|reason| (State::Blocked, reason)),
                Err(TableError::Retry(reason)) => Some((State::Blocked, reason)),
                Err(TableError::Stop(reason)) => Some((State::Stopped, reason)),
            };
            failures = if failure.is_some() { failures + 1 } else { 0 };
            self.tables.counters.errors.add(failure.is_some().into());
            self.progress.report.lock().settle(&self.assignment.table, failure, clock.now());
            if !self.must_load {
                Box::pin(self.tell_followers()).await;
                Box::pin(self.keep_up()).await;
            }
            let wake_at = clock.now() + wait;
            if failures > 0 {
                clock.sleep_until(clock.now() + BACKOFF.first()).await;
            }
            tokio::select! { biased;
                () = self.progress.wake.notified() => {}
                () = clock.sleep_until(wake_at) => {}
            }
        }
    }

    /// Returns why some records cannot be read, if the table itself is in order.
    async fn cycle(&mut self) -> Result<Option<String>, TableError> {
        let is_flush_wanted = !self.flush_ends.is_empty();
        let (is_first, interval) = (self.state.is_none(), self.assignment.commit_interval());
        self.progress.report.lock().has_more = false;
        if is_first && let Err(error) = Box::pin(self.open()).await {
            // A table that has stopped shows its lag too, and the replicas hold what it will need after a reset.
            if matches!(error, TableError::Stop(_))
                && let Ok(all) = Box::pin(self.table.positions_after_reset()).await
            {
                self.advance(self.assignment.partitions().filter_map(|it| Some((it, *all.get(&it)?))).collect());
                Box::pin(self.poll()).await;
                Box::pin(self.tell_followers()).await;
            }
            return Err(error);
        }
        if is_first || !self.must_load && !self.uncompared.is_empty() {
            Box::pin(self.compare_last_batches(is_first)).await?;
        }
        let mut polled = self.poll().await;
        if let Some(work) = self.pending.take() {
            Box::pin(self.commit(work)).await?;
            // The positions may now be those of another cluster's writer.
            if self.positions.values().any(|it| it.generation != self.generation || it.is_unconfirmed) {
                Box::pin(self.open()).await?;
            }
            polled = self.poll().await;
        } else if !is_first && (self.must_load || is_flush_wanted || polled.backlog.is_due(interval)) {
            // Another writer may have moved the positions, or a user may have changed the table.
            if Box::pin(self.open()).await? || is_flush_wanted {
                polled = self.poll().await;
            }
        }
        if !polled.new_copies.is_empty() {
            polled = Box::pin(self.follow_new_copies(polled)).await?;
        }
        if !polled.backlog.is_due(interval) {
            return Ok(polled.problem);
        }
        let problem = Box::pin(self.round(polled.ends)).await?;
        // This lets retention proceed, and updates the lag.
        Ok(problem.or(self.poll().await.problem))
    }

    async fn open(&mut self) -> Result<bool, TableError> {
        let generation = self.tables.warehouse.permit.generation()?;
        let has_failed_before = std::mem::replace(&mut self.has_load_failed, true);
        let mut state = self.table.open(self.assignment.mode()).await?;
        // The other writers follow the table, so that two with different configs do not change it back and forth.
        if self.assignment.index == 0 && state.partitioning != self.assignment.partitioning() {
            Box::pin(self.table.partition_by(self.assignment.partitioning())).await?;
            state = Box::pin(self.table.open(self.assignment.mode())).await?;
        }
        let state = Box::pin(self.check_positions(state, generation)).await?;
        (self.generation, self.has_load_failed) = (generation, false);
        if has_failed_before {
            self.progress.report.lock().end_stop();
        }
        Ok(self.adopt(state))
    }

    /// Compares the positions of other generations with the logs. The result is committed at once, because retention may
    /// delete the batches that it rests on.
    async fn check_positions(&mut self, mut state: TableState, generation: u32) -> Result<TableState, TableError> {
        let (mut work, partitions) = (Append::default(), Vec::from_iter(self.assignment.partitions()));
        for &partition in &partitions {
            let found = state.positions.partitions.get(&partition).copied();
            let Some(mut position) = found.filter(|it| it.generation != generation) else { continue };
            let fits = self.tables.confirm(&*self.host, &self.assignment, partition, position).await?;
            (position.generation, position.is_unconfirmed) = (generation, !fits);
            work.positions.insert(partition, position);
        }
        if !work.positions.is_empty() {
            state = Box::pin(self.table.append(&state, &work)).await?.1;
        }
        for partition in partitions {
            match state.positions.partitions.get(&partition) {
                Some(it) if it.generation != generation => {
                    return Err(TableError::Retry("Another writer has moved the table's positions.".to_owned()));
                }
                Some(it) if it.is_unconfirmed => {
                    let image = self.tables.state.lock().image.clone();
                    let is_linked = image.operations.linked_topic(self.assignment.topic_id).is_some();
                    return Err(match is_linked && it.leader_epoch.is_none() {
                        true => self.table.copied_again(partition, it.next_offset),
                        false => self.table.unconfirmed(partition, it.next_offset),
                    });
                }
                _ => {}
            }
        }
        Ok(state)
    }

    /// Stops the table if the disks have gone back by so little that the generation is the same. Only then does it send
    /// requests to the table's store.
    async fn compare_last_batches(&mut self, is_first: bool) -> Result<(), TableError> {
        let (mut positions, mut work) = (Vec::from_iter(self.positions.clone()), Append::default());
        positions.retain(|(at, _)| is_first || self.uncompared.contains_key(at));
        positions.retain(|(_, it)| it.batch_crc.is_some() && !it.leader_epoch.is_none());
        let found = self.tables.find_replaced(&*self.host, &self.assignment, &positions).await;
        self.uncompared.clear();
        for ((partition, mut position), is_replaced) in positions.into_iter().zip(found) {
            let reason = match is_replaced {
                Ok(false) => continue,
                Ok(true) => {
                    position.is_unconfirmed = true;
                    work.positions.insert(partition, position);
                    not_compared(partition, "the result is not committed yet")
                }
                Err(reason) => reason,
            };
            self.uncompared.insert(partition, reason);
        }
        if let Some(state) = self.state.as_ref().filter(|_| !work.positions.is_empty()) {
            if Box::pin(self.table.append(state, &work)).await?.0 == Outcome::Committed {
                self.uncompared.retain(|partition, _| !work.positions.contains_key(partition));
            }
            Box::pin(self.open()).await?;
        }
        Ok(())
    }

    /// Commits the positions at once, because compaction may remove the batches that they rest on.
    async fn follow_new_copies(&mut self, mut polled: Polled) -> Result<Polled, TableError> {
        let mut work = Append::default();
        for copy in &polled.new_copies {
            match copy.position(&self.tables, &*self.host).await {
                Ok(mut position) => {
                    position.generation = self.generation;
                    work.positions.insert(copy.id.1, position);
                }
                Err(reason) => polled.problem = Some(reason),
            }
        }
        let Some(state) = self.state.as_ref().filter(|_| !work.positions.is_empty()) else { return Ok(polled) };

        Box::pin(self.table.append(state, &work)).await?;
        Box::pin(self.open()).await?;
        Ok(self.poll().await)
    }

    /// Returns whether the table has other positions for this writer than before, from which it then continues.
    fn adopt(&mut self, state: TableState) -> bool {
        let own = |state: &TableState| -> BTreeMap<i32, Position> {
            self.assignment.partitions().filter_map(|it| Some((it, *state.positions.partitions.get(&it)?))).collect()
        };
        let positions = own(&state);
        let is_same = |old: &TableState| old.description.uuid == state.description.uuid && own(old) == positions;
        let has_moved = !self.state.as_ref().is_some_and(is_same);
        if has_moved {
            self.gaps.clear();
            self.advance(positions);
        }
        let gap = self.recent_gap(&state.positions);
        let mut report = self.progress.report.lock();
        report.gap = gap;
        (report.contents, report.load_count) = (Some(contents_of(&state)), report.load_count + 1);
        (self.state, self.must_load) = (Some(state), false);
        has_moved
    }

    /// The notice of the table's latest gap, if that is of this writer's partitions, and until when health shows it.
    fn recent_gap(&self, positions: &Positions) -> Option<(Instant, String)> {
        let gap = positions.gaps.last().filter(|gap| self.assignment.partitions().any(|it| it == gap.partition))?;
        let age_ms = self.tables.warehouse.env().clock.wall_ms().saturating_sub(positions.last_gap_ms?);
        let time_left = GAP_NOTICE_TIME.checked_sub(Duration::from_millis(age_ms.max(0).unsigned_abs()))?;
        Some((self.tables.now() + time_left, self.gap_notice(gap)))
    }

    fn gap_notice(&self, gap: &Gap) -> String {
        let (table, offsets) = (&self.assignment.table, shown_gap(gap).describe());
        format!("the table {table} lacks {offsets}, which were deleted before it had them")
    }

    fn advance(&mut self, positions: BTreeMap<i32, Position>) {
        (self.progress.report.lock().unread_since_ms, self.positions) = (None, positions);
    }

    fn committed_position(&self, partition: i32) -> Option<&Position> {
        self.state.as_ref()?.positions.partitions.get(&partition)
    }

    async fn poll(&mut self) -> Polled {
        let positions = self.assignment.partitions().map(|it| checked(it, self.positions.get(&it))).collect();
        let with_times = self.progress.report.lock().unread_since_ms.is_none();
        let image = self.tables.state.lock().image.clone();
        let found = self.host.ends(ReadTableEnds { with_times, ..self.assignment.query_with(positions) }).await;
        let (mut polled, mut positions, mut since_ms) = (Polled::default(), self.positions.clone(), None::<i64>);
        for (partition, ends) in self.assignment.partitions().zip(found) {
            let of_later_partition = || self.state.as_ref()?.positions.start_of_later_partition(partition);
            let before = positions.get(&partition).copied().or_else(of_later_partition);
            let Some(ends) = ends else {
                polled.problem.get_or_insert_with(|| {
                    format!("Partition {partition} has no leader that responds. `ottla cluster health` may say why.")
                });
                continue;
            };
            let Some((mut position, gap)) = locate(before, &ends) else {
                polled.problem = Some(format!(
                    "The table has records of partition {partition} from a later leader epoch than its leader's. If that \
                     lasts, begin a new table with ottla.table.name."
                ));
                continue;
            };
            if let Some(reason) = self.uncompared.get(&partition) {
                polled.problem.get_or_insert_with(|| reason.clone());
                continue;
            }
            let id = (self.assignment.topic_id, partition);
            let kept_end = gap.as_ref().map_or(position.next_offset, |gap| gap.start);
            if let Some(before) = before
                && let ControlFlow::Break(copy) = NewCopy::find(&image, id, before, kept_end, ends)
            {
                polled.problem.get_or_insert_with(|| NewCopy::wait_reason(partition));
                polled.new_copies.extend(copy);
                continue;
            }
            let lost = before.filter(|before| position.next_offset < before.next_offset);
            if let Some(before) = lost {
                let is_unfilled = Box::pin(self.tables.is_loss_unfilled(&*self.host, id, before, position, ends));
                match if gap.is_none() { is_unfilled.await } else { Ok(false) } {
                    // A link may yet bring the lost records back, so the position stays until others take their place.
                    Ok(true) => position = before,
                    Ok(false) => {
                        position.lost = lost_records(&image, id, before, kept_end).or(before.lost);
                        let (table, from, to) = (&self.assignment.table, before.next_offset.0, position.next_offset.0);
                        tracing::warn!(
                            table,
                            partition,
                            from,
                            to,
                            "the log has lost records of the table, which reads it again"
                        );
                    }
                    Err(reason) => {
                        polled.problem.get_or_insert(reason);
                        continue;
                    }
                }
            }
            if let Some(gap) = gap {
                self.gaps.entry(partition).or_insert(gap.clone()).end = gap.end;
            }
            position.complete_from = before.and_then(|it| it.complete_from).or(Some(Offset(ends.log_end)));
            positions.insert(partition, position);
            polled.ends.insert(partition, Offset(ends.last_stable_offset));
            polled.backlog.offsets += ends.last_stable_offset.saturating_sub(position.next_offset.0).max(0) as u64;
            polled.backlog.size_bytes += ends.unread_bytes;
            polled.backlog.is_hold_lifted |= ends.is_hold_lifted;
            polled.backlog.lacks_position |= self.committed_position(partition).is_none();
            polled.backlog.is_flush_wanted |= self.flush_ends.get(&partition) > Some(&position.next_offset.0);
            since_ms = since_ms.into_iter().chain(ends.unread_since_ms).min();
        }
        if positions != self.positions {
            self.advance(positions);
        }
        let since_round = self.round_began.map(|began| self.tables.now().since(began));
        polled.backlog = Backlog { since_round, has_gap: !self.gaps.is_empty(), ..polled.backlog };
        let mut report = self.progress.report.lock();
        (report.lag_records, report.unread_since_ms) = (polled.backlog.offsets, report.unread_since_ms.or(since_ms));
        // A flush does not end before the table has recorded what was skipped.
        let located = polled.ends.keys().filter(|partition| !self.gaps.contains_key(partition));
        let located = located.map(|partition| (*partition, self.positions[partition].next_offset.0));
        report.checked_positions = (report.load_count, located.collect());
        polled
    }

    async fn round(&mut self, ends: BTreeMap<i32, Offset>) -> Result<Option<String>, TableError> {
        let (began, tables) = (self.tables.now(), self.tables.clone());
        let mut state = self.state.clone().expect("a round follows a load");
        self.round_began = None;
        for position in self.positions.values_mut() {
            position.generation = self.generation;
        }
        self.progress.report.lock().begin_writing();
        let gaps = self.gaps.iter().map(|(&partition, offsets)| Gap::new(partition, offsets.clone())).collect();
        let (positions, partition_count) = (self.positions.clone(), Some(self.assignment.partition_count));
        let mut uploads = Uploads::new(Append { positions, partition_count, gaps, ..Append::default() });
        let (host, worker, assignment) = (&*self.host, &*self.worker, &self.assignment);
        let (positions, last_partition) = (self.positions.clone(), self.last_partition);
        let holes = Holes::default();
        let mut reading = Reading { host, worker, assignment, positions, ends, last_partition, problem: None, holes };
        let has_records = reading.has_more();
        let mut failure = None;
        for count in 0..FILES_PER_COMMIT_MAX {
            let has_time = count == 0 || tables.now().since(began) < assignment.commit_interval();
            if failure.is_some() || !has_time || !reading.has_more() {
                break;
            }
            failure =
                Box::pin(write_file(&tables, &mut self.table, &mut state, &mut reading, &mut uploads)).await.err();
        }
        let (failure, mut work) = (uploads.finish().await.err().or(failure), uploads.work);
        let (has_more, problem) = (reading.has_more(), reading.problem);
        self.last_partition = reading.last_partition;
        work.gaps.extend(reading.holes.below(&work.positions));

        let has_moved = work.positions.iter().any(|(at, position)| self.committed_position(*at) != Some(position));
        let mut is_kept = true;
        // Progress without rows is committed too. Otherwise the next writer would take expired markers for a gap.
        if !work.files.is_empty() || !work.gaps.is_empty() || has_moved {
            is_kept = Box::pin(self.commit(work)).await? == Outcome::Committed;
        }
        if let Some(error) = failure {
            return Err(error);
        }
        self.progress.report.lock().has_more = has_more;
        // The first records of a table do not wait for an interval that its empty commit would begin.
        self.round_began = (has_records && is_kept && !has_more && problem.is_none()).then_some(began);
        Ok(problem)
    }

    async fn commit(&mut self, work: Append) -> Result<Outcome, TableError> {
        let began_with = self.state.as_ref().expect("a commit follows a load");
        let (outcome, state) = match self.table.append(began_with, &work).await {
            Ok(appended) => appended,
            Err(error) => {
                self.pending = matches!(error, TableError::Retry(_)).then_some(work);
                return Err(error);
            }
        };
        // Both outcomes continue from the table's positions, even if those are as before.
        self.state = None;
        self.adopt(state);
        self.tables.counters.count(&work, outcome);
        if let Some(gap) = work.gaps.last().filter(|_| outcome == Outcome::Committed) {
            tracing::error!(partitions = work.gaps.len(), "{}", self.gap_notice(gap));
        }
        Ok(outcome)
    }

    async fn tell_followers(&mut self) {
        let positions: Vec<_> = self.positions.iter().map(|(at, position)| checked(*at, Some(position))).collect();
        let now = self.tables.now();
        let (told, told_at) = &self.told;
        if positions == *told && now.since(*told_at) < FOLLOWERS_TOLD_INTERVAL {
            return;
        }

        self.told = (positions.clone(), now);
        self.host.tell_followers(self.assignment.query_with(positions)).await;
    }

    async fn keep_up(&mut self) {
        // A writer that queued for the node's one upkeep would miss its commits.
        let Some(_slot) = self.tables.upkeep.try_acquire().ok().filter(|_| self.tables.now() >= self.upkeep_at) else {
            return;
        };
        let configured_ms = self.assignment.config.retention_ms.filter(|_| self.assignment.index == 0);
        self.table.set_retention(configured_ms.and_then(|ms| self.host.retention_ms(self.assignment.topic_id, ms)));

        let does_upkeep = self.assignment.index == 0 && self.tables.catalog.allows_upkeep();
        let Some(step) = self.table.due_upkeep(does_upkeep) else { return };
        self.must_load = true;
        if let Err(error) = self.table.upkeep(step).await {
            tracing::warn!(table = self.assignment.table, ?step, "the upkeep of a table will be retried. {error}");
            self.tables.counters.upkeep_errors.add(1);
            self.upkeep_at = self.tables.now() + UPKEEP_BACKOFF;
        }
        self.progress.report.lock().lost_file = self.table.lost_file().map(str::to_owned);
    }
}
