//! Rebuilds the logs from their recovery plans, in one pass over the journal.
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use planted_bugs::planted;
use record::Offset;

use super::plan::{self, RangeSource, RecoveryPlans};
use super::repair::{LogRepair, RepairMode, RepairedLog};
use super::segment_file_check::missing_ranges;
use super::unrecorded_batches::may_have_lost_batches;
use super::{OpenError, io_error};
use crate::checkpoint::CheckpointEntry;
use crate::coverage_counters::RareState;
use crate::in_memory_log_tail::Tail;
use crate::journal::scan::{JournalScan, JournalScanner};
use crate::log::Log;
use crate::log::damaged_offset_ranges::mark;
use crate::log::state::{LogPosition, LogState, RecoveredLog};
use crate::log_dir_layout;
use crate::log_dir_shared_state::LogDirContext;
use crate::log_registry::LogRegistry;
use crate::missing_writes::{MissingWrite, MissingWrites};
use crate::producer_memory::RecoveryBudget;
use crate::producer_state::ProducerState;
use crate::searched_files;
use crate::segment::{IndexSettings, OpenFiles, Segment};
use crate::settings::Durability;

/// Repairs all logs together, reading the journal once and sequentially.
pub(super) fn repair_all(
    shared: &Arc<LogDirContext>,
    plans: RecoveryPlans,
    scanned: &JournalScan,
    discarded: &BTreeSet<u64>,
    scanner: &mut JournalScanner<'_>,
    registry: &LogRegistry,
) -> Result<(), OpenError> {
    // Data restored to memory may use half of the budget. The other half is left for new appends.
    let mut tail_bytes_left = shared.settings.memory_bytes_max / 2;
    let mut ranges = Vec::new();
    let mut repairs = BTreeMap::new();
    let mut producer_budget = RecoveryBudget::new(shared.settings.producer_bytes_max);

    let missed_before = MissingWrites::read(&*shared.env.disk, &shared.path);
    let mut missed = MissingWrites::default();
    let mut register = |log: Arc<Log>, writes: Vec<MissingWrite>| {
        // This recovery's entry of a write comes last, and replaces an earlier one's.
        for write in writes.into_iter().rev() {
            let key = (log.log_id(), write.offsets.start);
            if !missed.0.contains_key(&key) && log.expect_write(&write) {
                missed.0.insert(key, write);
            }
        }
        registry.insert_recovered(log);
    };

    for (log_id, mut plan) in plans.logs {
        let missing_writes = missed_before.of_log(log_id).cloned().collect();
        let directory: Arc<Path> = shared.path.join(log_dir_layout::log_dir_name(&plan.name, plan.log_id)).into();
        // A stray that has outlasted its search is searched again.
        searched_files::remove(&*shared.env.disk, &directory);

        let is_relaxed = plan.durability == Durability::Relaxed;
        let has_dropped = plan.drops_segments();
        let salvages = may_have_lost_batches(&*shared.env.disk, &directory, &plan);
        if !plan.is_touched && !is_relaxed && !has_dropped && !salvages {
            let entry = plan.entry.take().expect("a log without journal records has a checkpoint entry");
            let mut log = untouched(&shared.files, &directory, entry);
            log.faulty = missing_ranges(&plan, &log.segments, &log.epochs, false);
            register(log_of(shared, &plan, log), missing_writes);
            continue;
        }
        let in_tail: usize = plan.ranges.iter().map(|range| range.size_bytes as usize).sum();
        let has_direct = plan.ranges.iter().any(|range| !matches!(range.source, RangeSource::Journal(_)));
        let mode = if is_relaxed || plan.truncated_to.is_some() || plan.is_reset || discarded.contains(&log_id) {
            RepairMode::Synced
        } else if has_direct || has_dropped || salvages || in_tail > tail_bytes_left {
            if in_tail > tail_bytes_left {
                shared.settings.reached(RareState::RecoveryBeyondMemory);
            }
            RepairMode::FilePosition
        } else {
            tail_bytes_left -= in_tail;
            RepairMode::Tail
        };
        let mut repair = LogRepair::new(shared, directory, scanned.durable_commit, &plan, mode);
        repair.switch = shared.settings.switch();
        repair.salvages = salvages;
        repair.missing_writes = missing_writes;
        repair.begin(&mut plan)?;
        // A log's offset ranges within one journal commit get the same sort key, so that they stay in offset order.
        let (mut commit, mut journal_at) = (0, 0);
        for range in std::mem::take(&mut plan.ranges) {
            if range.commit != commit {
                (commit, journal_at) = (range.commit, range.journal_at());
            }
            ranges.push((commit, journal_at, log_id, range));
        }
        let added_bytes = repair.producers().size_bytes();
        repairs.insert(log_id, Box::new((plan, repair)));
        producer_budget.grow(added_bytes, repairs.values_mut().map(|boxed| boxed.1.producers()));
    }
    ranges.sort_by_key(|(commit, journal_at, log_id, _)| (*commit, *journal_at, *log_id));
    let mut dirty = BTreeMap::new();
    for (_, _, log_id, range) in &ranges {
        let (_, repair) = &mut **repairs.get_mut(log_id).expect("the range came from this log's plan");
        let before_bytes = repair.producers().size_bytes();
        repair.take(range, scanner, &shared.budget)?;
        let added_bytes = repair.producers().size_bytes().saturating_sub(before_bytes);
        dirty.extend(repair.dirty_segments().map(|segment| ((*log_id, segment.base_offset()), segment.clone())));
        producer_budget.grow(added_bytes, repairs.values_mut().map(|boxed| boxed.1.producers()));
        // Each unsynced segment keeps a file open.
        if dirty.len() > shared.files.dirty_segments_max() {
            let segments: Vec<_> = std::mem::take(&mut dirty).into_values().collect();
            shared.sync_together(&segments, &[]).map_err(|error| io_error(&shared.path, &error))?;
        }
    }
    for (plan, mut repair) in repairs.into_values().map(|boxed| *boxed) {
        let missing_writes = std::mem::take(&mut repair.missing_writes);
        let repaired = repair.finish()?;
        if repaired.kept_bytes + repaired.dropped_bytes > 0 {
            tracing::warn!(
                log = %plan.name, kept_bytes = repaired.kept_bytes, dropped_bytes = repaired.dropped_bytes,
                "a log was not synced to its end"
            );
        }
        if plan.has_unknown_end {
            tracing::error!(
                log = %plan.name, end = %repaired.end.offset,
                "acknowledged records may be lost after the end of this log: it refuses appends. If another broker has \
                 a replica, let that one lead first, so that nothing is lost. Then, or to go on without them, make a file \
                 named accept-loss in the log directory and start again"
            );
        }
        register(log_of(shared, &plan, repaired), missing_writes);
    }

    if missed != missed_before {
        missed.write(shared);
    }
    Ok(())
}

/// Restores a log that has no journal records since the checkpoint, without reading any of its files.
fn untouched(files: &Arc<OpenFiles>, directory: &Arc<Path>, entry: CheckpointEntry) -> RepairedLog {
    let segment = |summary| Segment::new(files, directory.clone(), summary, IndexSettings::default());
    let end = LogPosition { offset: entry.end, ..entry.synced };
    RepairedLog {
        directory_is_made: entry.segments.iter().any(|summary| summary.size_bytes > 0 || summary.generation > 0),
        segments: entry.segments.into_iter().map(segment).collect(),
        dropped: Vec::new(),
        faulty: Vec::new(),
        epochs: entry.epochs,
        producers: entry.producers,
        end,
        written: end,
        synced: end,
        tail: Tail::default(),
        kept_bytes: 0,
        dropped_bytes: 0,
    }
}

fn log_of(shared: &Arc<LogDirContext>, plan: &plan::RecoveryPlan, repaired: RepairedLog) -> Arc<Log> {
    let end = repaired.end;
    let mut faulty = plan.faulty.clone();
    if !faulty.is_empty() {
        shared.settings.reached(RareState::DamageFound);
    }
    for range in repaired.faulty {
        tracing::error!(
            log = %plan.name, from = %range.start, to = %range.end,
            "acknowledged records are missing on this disk: reads of this range are refused until it is repaired"
        );
        mark(&mut faulty, range);
    }
    if plan.has_unknown_end {
        mark(&mut faulty, end.offset..Offset(i64::MAX));
    }
    let mut producers = repaired.producers;
    planted!(ForgetProducersInRecovery in shared.settings => producers = ProducerState::new(end.offset));
    producers.high_watermark_moved(plan.high_watermark);
    let state = LogState::recovered(RecoveredLog {
        tiered_start: plan.tiered_start,
        log_start: plan.log_start,
        end,
        written: repaired.written,
        synced: repaired.synced,
        tail: repaired.tail,
        segments: repaired.segments,
        dropped: repaired.dropped,
        directory_is_made: repaired.directory_is_made,
        has_unsynced_names: plan.is_touched,
        epochs: repaired.epochs,
        producers,
        faulty,
        compacted_end: plan.compacted_end,
        lsn: plan.lsn,
        recorded_as: plan.durability,
    });
    let has_operations = state.has_operations();
    let log = Log::new(shared.clone(), plan.name.clone(), plan.topic_id, plan.log_id, plan.high_watermark, state);
    if has_operations {
        log.enqueue(&mut log.state());
    }
    log
}
