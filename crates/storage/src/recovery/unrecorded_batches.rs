//! Looks for batches beyond the recorded end of a log, and changes nothing. A crash leaves at most one direct write there:
//! it lies in one segment, has a limited size, and is in no index. Anything more was committed, so the journal that does
//! not know it is an older copy.
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use env::{Disk, OpenOptions};
use record::{LeaderEpoch, Timestamp};

use super::plan::{RangeSource, RecoveryPlan, RecoveryPlans};
use crate::journal_bypass::WRITE_BYTES_MAX;
use crate::log::state::LogPosition;
use crate::log_dir_layout::log_dir_name;
use crate::producer_snapshots::last_epoch;
use crate::segment::{
    BatchPosition, FileKind, FilePosition, IndexSettings, OpenFiles, Segment, SegmentSummary, entries_of_offsets,
    file_name, parse_file_name,
};
use crate::settings::Durability;

/// A larger index is no evidence. Kafka's default limit is 10 MiB.
const INDEX_BYTES_MAX: u64 = 16 << 20;

/// Returns a log whose segments prove that the journal has lost commits.
pub(crate) fn log_ahead_of_journal<'a>(
    disk: &Arc<dyn Disk>,
    root: &Path,
    plans: &'a RecoveryPlans,
) -> Option<&'a RecoveryPlan> {
    let mut unsuspected = plans.logs.values().filter(|plan| !plan.has_unknown_end && !plan.had_unknown_end);
    unsuspected.find(|plan| is_ahead(disk, &root.join(log_dir_name(&plan.name, plan.log_id)), plan))
}

/// Whether a log that may have lost its end may also have bytes beyond the recorded one.
pub(super) fn may_have_lost_batches(disk: &dyn Disk, directory: &Path, plan: &RecoveryPlan) -> bool {
    // A loss that is recorded and not accepted has had its search, or gets it with `accept-loss`.
    let is_accepted = plan.had_unknown_end && !plan.has_open_ended_range();
    if !plan.has_unknown_end && !is_accepted {
        return false;
    }
    let Some(end) = recorded_end(plan) else { return true };

    let entries = disk.read_dir(directory).unwrap_or_default();
    let mut files = entries.iter().filter_map(|entry| parse_file_name(&entry.name));
    files.any(|(base, _, kind)| kind == FileKind::Log && base > end.place.segment) || goes_on(disk, directory, end)
}

/// Where the log's files must end. `None` if that is unknown, or if a truncation may not have reached them yet.
fn recorded_end(plan: &RecoveryPlan) -> Option<LogPosition> {
    let end = match plan.ranges.last() {
        Some(last) if last.is_truncated || matches!(last.source, RangeSource::Lost) => return None,
        Some(last) => LogPosition { offset: last.to, place: last.place.after(last.size_bytes) },
        None if plan.is_reset || plan.truncated_to.is_some() => return None,
        None => plan.synced,
    };
    let is_settled = plan.unsynced_truncation.is_none_or(|to| to < end.offset);
    (is_settled && plan.durability == Durability::Flush).then_some(end)
}

fn goes_on(disk: &dyn Disk, directory: &Path, end: LogPosition) -> bool {
    let status = disk.status(&directory.join(file_name(end.place.segment, 0, FileKind::Log)));
    status.is_ok_and(|status| status.size_bytes > end.place.position.into())
}

fn is_ahead(disk: &Arc<dyn Disk>, directory: &Path, plan: &RecoveryPlan) -> bool {
    let Some(mut end) = recorded_end(plan) else { return false };
    let epoch = plan.entry.as_ref().map_or(LeaderEpoch::NONE, |entry| last_epoch(&entry.epochs, entry.end));

    let mut has_earlier_write = false;
    loop {
        let batches = batches_from(disk, directory, end, epoch);
        if let Some(last) = batches.last() {
            let size_bytes = (last.end().position - end.place.position) as usize;
            let is_too_large = batches.len() > 1 && size_bytes > WRITE_BYTES_MAX;
            if has_earlier_write || is_too_large || is_indexed(&**disk, directory, end, &batches) {
                return true;
            }
            has_earlier_write = true;
            end.offset = last.end().offset;
        }

        if end.offset == end.place.segment {
            return false;
        }
        end = LogPosition::start_of(end.offset);
    }
}

/// The intact batches that continue the log in the segment of `end`, until they exceed one direct write.
fn batches_from(
    disk: &Arc<dyn Disk>,
    directory: &Path,
    end: LogPosition,
    epoch_min: LeaderEpoch,
) -> Vec<BatchPosition> {
    let mut batches: Vec<BatchPosition> = Vec::new();
    if !goes_on(&**disk, directory, end) {
        return batches;
    }
    let summary = SegmentSummary::empty(end.place.segment, Timestamp::NONE);
    let segment = Segment::new(&OpenFiles::new(disk.clone(), 1), directory.into(), summary, IndexSettings::default());
    let Ok(file) = disk.open(&segment.path(FileKind::Log), OpenOptions::READ) else { return batches };

    let from = FilePosition { position: end.place.position, offset: end.offset };
    let up_to = (u64::from(from.position) + 2 * WRITE_BYTES_MAX as u64).min(file.len().unwrap_or(0));
    // Bytes that cannot be read prove nothing.
    let _ = segment.scan_file(&*file, from, up_to as u32, &mut |batch, place| {
        let expected = batches.last().map_or(end.offset, |last| last.end().offset);
        if place.base_offset != expected || batch.partition_leader_epoch() < epoch_min {
            return ControlFlow::Break(());
        }
        batches.push(place);
        ControlFlow::Continue(())
    });
    batches
}

/// Whether the offset index names one of these batches. An entry is written only once its batch is durable.
fn is_indexed(disk: &dyn Disk, directory: &Path, end: LogPosition, batches: &[BatchPosition]) -> bool {
    let path = directory.join(file_name(end.place.segment, 0, FileKind::OffsetIndex));
    let bytes = env::disk::read_file(disk, &path, INDEX_BYTES_MAX).unwrap_or_default();

    // Zeros, which a power loss can leave, would pass for an entry of the first batch.
    let mut entries = entries_of_offsets(end.place.segment, &bytes).into_iter().filter(|(_, position)| *position > 0);
    entries.any(|entry| batches.binary_search_by_key(&entry, |batch| (batch.last_offset, batch.position)).is_ok())
}
