//! Gives up records that were damaged at their upload, and have left the disk since. Their faulty entry becomes an object
//! with empty batches, so that consumers go on.
use std::ops::Range;

use bytes::Bytes;
use record::Offset;

use super::stored_source::StoredSource;
use super::{Uploader, copy};
use crate::error::TierError;
use crate::format::{Entry, FormatError, Head, LogFacts};
use crate::source::Source;

impl Uploader {
    /// Does nothing unless `lost` is exactly one of the [`super::SweepReport::lost`] ranges. Returns whether it was.
    pub async fn give_up(&mut self, source: &dyn Source, lost: &Range<Offset>) -> Result<bool, TierError> {
        let (tier, key, log) = (self.writer.tier.clone(), self.writer.key, source.facts()?);
        let mut edit = self.fitting_edit(source, &log).await?;
        if !edit.head.covers(lost.start) {
            return Ok(false);
        }
        let index = self.writer.unfold_to(&mut edit, lost.start, None).await?;
        let entry = edit.head.entries[index];
        if lost_part(&entry, &edit.head, &log).as_ref() != Some(lost) {
            return Ok(false);
        }

        let stored = StoredSource { tier: &tier, key, entry, footer: tier.footer(key, &entry).await? };
        if !stored.footer.aborted.is_sorted_by(|one, next| one.last_offset < next.last_offset) {
            return Err(TierError::Damaged { key: key.object(&entry.id), error: FormatError::Content });
        }
        let mut state = match entry.state_bytes {
            0 => None,
            _ => Some(tier.end_state(key, &entry).await?),
        };
        let filled = entry.start()..lost.end;
        let filler = storage::remote_filler(&filled, &stored.footer.aborted, &log.epochs);

        // The part that is still on the disk stays faulty, and is settled there.
        let mut entries = Vec::new();
        for part in [(filled, filler.into()), (lost.end..entry.end, Bytes::new())] {
            if !part.0.is_empty() {
                let state = state.as_mut().filter(|_| part.0.end == entry.end);
                let put = Box::pin(copy::put_object(&mut self.writer, &edit, &stored, part, state)).await?;
                entries.push(Entry { age_from_ms: entry.age_from_ms, ..put });
            }
        }

        edit.head.replace(index..index + 1, &entries, tier.garbage_due_ms()?);
        self.commit(edit, source, &log).await.map(|_| true)
    }
}

/// The offsets of an entry whose records neither the bucket nor the disk has.
pub(super) fn lost_part(entry: &Entry, head: &Head, log: &LogFacts) -> Option<Range<Offset>> {
    let offsets = entry.start().max(head.log_start)..entry.end.min(log.local_start);
    (entry.is_faulty && !offsets.is_empty()).then_some(offsets)
}
