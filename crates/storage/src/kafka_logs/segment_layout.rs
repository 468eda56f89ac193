//! Decides which segments Kafka gets, and where each begins and ends. Kafka stumbles over two things that compaction
//! leaves. It searches a timestamp only in the first segment that seems late enough, and a segment without records
//! counts with the time of its file. And 3.9.0 and 3.9.1 never finish loading a segment of `__transaction_state` that
//! ends in an empty batch (KAFKA-17941).
use std::ops::ControlFlow;
use std::sync::Arc;

use env::{Disk, OpenOptions};
use record::{BatchView, HEADER_BYTES, Offset};

use super::ConversionError;
use super::file_writer::unless_missing;
use super::give_back_survey::short_segment;
use super::layout::is_transaction_state;
use crate::Log;
use crate::segment::{FileKind, FilePosition, Segment, SegmentSummary};

/// A segment as Kafka gets it.
pub(super) struct KafkaSegment {
    pub source: Arc<Segment>,
    /// It may begin at a lower offset than `source`, and may lack the last batches.
    pub summary: SegmentSummary,
}

/// Leaves out the empty batches at the end of each segment, and the closed segments of which nothing remains.
pub(super) fn for_kafka(
    disk: &dyn Disk,
    log: &Log,
    segments: &[Arc<Segment>],
) -> Result<Vec<KafkaSegment>, ConversionError> {
    // Consumers and followers need the last batch to reach the log's end.
    let needed_end = (!is_transaction_state(log.name())).then(|| log.ends().log_end);
    let mut all: Vec<KafkaSegment> = Vec::new();
    for (index, source) in segments.iter().enumerate() {
        let mut summary = without_empty_end(disk, source, needed_end)?;
        let is_active = index + 1 == segments.len();
        // The first base offset must stay, or Kafka would raise the log start offset above committed offsets.
        if summary.size_bytes == 0 && !is_active && index > 0 {
            continue;
        }
        if let [first] = &all[..]
            && first.summary.size_bytes == 0
            && summary.size_bytes > 0
            && summary.end_offset - first.summary.base_offset <= i32::MAX.into()
            && source.damage().is_empty()
        {
            summary.base_offset = first.summary.base_offset;
            all.clear();
        }
        all.push(KafkaSegment { source: source.clone(), summary });
    }
    Ok(all)
}

/// Summarizes the segment up to its last batch that has records or a producer, or that ends at `needed_end`.
fn without_empty_end(
    disk: &dyn Disk,
    segment: &Segment,
    needed_end: Option<Offset>,
) -> Result<SegmentSummary, ConversionError> {
    let (whole, path) = (segment.summary(), segment.path(FileKind::Log));
    let Some(position) = whole.size_bytes.checked_sub(HEADER_BYTES as u32) else { return Ok(whole) };
    let file = unless_missing(disk.open(&path, OpenOptions::READ)).map_err(ConversionError::at(&path))?;
    let file = file.ok_or_else(|| short_segment(&path))?;
    let is_needless = |batch: &BatchView<'_>| {
        batch.record_count() == 0 && !batch.has_producer_id() && Some(batch.next_offset()) != needed_end
    };
    let mut last = [0; HEADER_BYTES];
    file.read_at(&mut last, position.into()).map_err(ConversionError::at(&path))?;
    if !BatchView::parse(&last).is_ok_and(|batch| is_needless(&batch)) {
        return Ok(whole);
    }
    // A record may end in bytes that look like an empty batch, so only a scan from the start can tell.
    let mut seen = SegmentSummary::empty(whole.base_offset, whole.created);
    let mut kept = seen;
    let start = FilePosition { position: 0, offset: whole.base_offset };
    let scanned = segment.scan_file(&*file, start, whole.size_bytes, &mut |batch, place| {
        seen.add(&place);
        if !is_needless(batch) {
            kept = seen;
        }
        ControlFlow::Continue(())
    })?;
    Ok(if scanned.stop.is_none() && kept.size_bytes < whole.size_bytes { kept } else { whole })
}
