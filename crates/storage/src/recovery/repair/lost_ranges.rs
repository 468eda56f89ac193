//! Repairs a log after damage to the journal, or to a file whose records the journal no longer has. Takes whatever the
//! files still hold; the rest becomes a faulty range, and the log goes on behind it.
use std::io::ErrorKind;
use std::sync::Arc;

use record::Offset;

use super::{LogInRepair, LogRepair, OpenError, RepairMode};
use crate::leader_epochs::LeaderEpochs;
use crate::log::faulty_ranges::mark;
use crate::log::state::LogPosition;
use crate::recovery::plan::JournaledRange;
use crate::segment::{FilePosition, Segment};

impl LogRepair {
    /// The journal has lost this range. Takes what the segments have of it.
    pub(super) fn restore_lost(&mut self, log: &mut LogInRepair, range: &JournaledRange) -> Result<(), OpenError> {
        if self.mode != RepairMode::Tail && self.directory_is_made {
            self.take_following(log, range.to)?;
        }
        self.give_up(log, range.to);
        Ok(())
    }

    /// Marks everything from the end of what was found up to `until` as faulty.
    fn give_up(&mut self, log: &mut LogInRepair, until: Offset) {
        if log.noted < until {
            mark(&mut self.faulty, log.noted..until);
            log.producers.apply_nothing(until);
            log.noted = until;
        }
    }

    /// Everything below `until` was synced, but the files have gaps: takes what they still hold.
    pub(super) fn note_damaged_files(&mut self, log: &mut LogInRepair, until: LogPosition) -> Result<(), OpenError> {
        loop {
            let segment = log.segments.back().expect("a log has a segment").clone();
            let base = segment.base_offset();
            let next = self.segment_files()?.into_iter().filter(|next| *next > base && *next < until.offset).min();
            let offset = next.unwrap_or(until.offset);
            let position = match (base == until.place.segment, segment.file()) {
                (true, _) => until.place.position,
                (false, Ok(file)) => file.len().map_err(|error| self.io(error))?.min(u32::MAX.into()) as u32,
                (false, Err(error)) if error.io_kind() == Some(ErrorKind::NotFound) => 0,
                (false, Err(error)) => return Err(OpenError::Segment(error.to_string())),
            };
            if log.noted < offset {
                self.note_around_damage(log, &segment, FilePosition { position, offset })?;
            }
            let Some(next) = next else { break };
            log.segments.push_back(self.empty_segment(next));
        }
        self.give_up(log, until.offset);
        Ok(())
    }

    /// Takes note of what is sound in the file of the last segment, behind what was noted and up to `limit`.
    pub(super) fn note_around_damage(
        &mut self,
        log: &mut LogInRepair,
        segment: &Arc<Segment>,
        limit: FilePosition,
    ) -> Result<(), OpenError> {
        let failed = |error: crate::segment::SegmentError| OpenError::Segment(error.to_string());
        // The survey checks no epochs, since not all of the log's are known yet.
        let damage = segment.scan_for_damage(limit, &LeaderEpochs::default()).map_err(failed)?;
        for damage in &damage {
            // Later walks step over the damage, even where batches were noted before: it counts too.
            mark(&mut self.faulty, damage.offsets.clone());
        }
        let mut at = segment.summary().size_bytes;
        while at < limit.position {
            if let Some(damage) = damage.iter().find(|damage| damage.positions.contains(&at)) {
                let end = FilePosition { position: damage.positions.end, offset: damage.offsets.end };
                segment.skip_to(end);
                self.give_up(log, end.offset);
                at = end.position;
                continue;
            }
            let from = FilePosition { position: at, offset: log.noted };
            let next = damage.iter().map(|damage| damage.positions.start).find(|start| *start > at);
            let up_to = next.unwrap_or(limit.position).min(limit.position);
            let scanned = segment.scan(from, up_to, &mut |batch, place| {
                segment.note(&place);
                log.note(batch);
                std::ops::ControlFlow::Continue(())
            });
            let end = scanned.map_err(failed)?.end.position;
            if end == at {
                break; // The survey has found this part sound, and now it cannot be read.
            }
            at = end;
        }
        self.give_up(log, limit.offset);
        Ok(())
    }
}
