//! Verifies index files against their segment: each entry must match the batch that it points to.
use env::File;
use record::Timestamp;

use super::log_check::InspectedLog;
use super::{Finding, Remedy};
use crate::OpenError;
use crate::segment::{self, BatchPosition, Damage, FileKind, FilePosition, Segment};

/// Checks both indexes in one pass over the segment. Returns the number of valid batches.
pub(super) fn verify(
    log: &InspectedLog<'_>,
    segment: &Segment,
    file: &dyn File,
    written: FilePosition,
    damage: &[Damage],
    findings: &mut Vec<Finding>,
) -> Result<u64, OpenError> {
    let read = |kind| {
        let path = segment.path(kind);
        let bytes = log.read(&path)?;
        Ok::<_, OpenError>((path, bytes.unwrap_or_default()))
    };
    let (offsets_path, offsets) = read(FileKind::OffsetIndex)?;
    let (times_path, times) = read(FileKind::TimeIndex)?;
    let offsets = segment::entries_of_offsets(segment.base_offset(), &offsets);
    let times = segment::entries_of_times(segment.base_offset(), &times);
    let mut wrong_offset = None;
    let mut wrong_time = None;
    let mut batches = 0;
    let (mut next_offset, mut next_time) = (0, 0);
    let mut greatest = Timestamp::NONE;
    segment.each_batch(file, written, damage, &mut |place: &BatchPosition, _| {
        batches += 1;
        greatest = greatest.max(place.max_timestamp);
        while let Some((offset, position)) = offsets.get(next_offset).filter(|(_, at)| *at <= place.position) {
            if (*offset, *position) != (place.last_offset, place.position) {
                wrong_offset.get_or_insert(next_offset);
            }
            next_offset += 1;
        }
        while let Some((timestamp, offset)) = times.get(next_time).filter(|(_, offset)| *offset <= place.last_offset) {
            if (*timestamp, *offset) != (greatest, place.last_offset) {
                wrong_time.get_or_insert(next_time);
            }
            next_time += 1;
        }
    });
    // Index entries cannot be verified against a damaged segment.
    if damage.is_empty() {
        let name = &log.plan().name;
        let range = segment.base_offset()..written.offset;
        let mut wrong = |path, index: Option<usize>, size: usize| {
            let Some(index) = index else { return };
            let at = (index * size) as u64;
            let why = format!("entry {index} does not fit the segment");
            let finding = Finding::of(path, why, Remedy::Unsynced).at(at..at + size as u64);
            findings.push(finding.in_log(name, range.clone()));
        };
        wrong(offsets_path, wrong_offset.or(out_of_order(&offsets)), 8);
        wrong(times_path, wrong_time.or(out_of_order(&times)), 12);
    }
    Ok(batches)
}

/// Returns the position of the first entry that is not greater than its predecessor.
fn out_of_order<A: PartialOrd, B: PartialOrd>(entries: &[(A, B)]) -> Option<usize> {
    let index = entries.windows(2).position(|pair| pair[1].0 <= pair[0].0 || pair[1].1 <= pair[0].1)?;
    Some(index + 1)
}
