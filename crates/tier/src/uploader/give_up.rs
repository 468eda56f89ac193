//! Replaces the entries of a tiered log whose records the bucket lacks: by other objects that have them, or with the
//! operator's consent by empty batches, so that consumers go on. A lost object never becomes garbage by that, since it may
//! still be repaired or arrive late.
use std::ops::Range;

use record::Offset;

use super::{Uploader, copy};
use crate::comparison::{Comparison, unless_lost};
use crate::error::TierError;
use crate::format::{Entry, Head, LogFacts, Purpose};
use crate::salvage::{Assembly, Candidates, Piece};
use crate::source::Source;

impl Uploader {
    /// Gives up what is still lost of these offsets, which are one of the [`super::SweepReport::lost`] ranges. Returns
    /// whether there was any.
    pub async fn give_up(&mut self, source: &dyn Source, lost: &Range<Offset>) -> Result<bool, TierError> {
        let (head, found) = Box::pin(self.compare_and_reattach(source)).await?;
        let (log, mut has_given_up) = (source.facts()?, false);
        for entry in found.lacking() {
            let part = lost_part(&entry, &head, &log).filter(|part| lost.start <= part.start && part.end <= lost.end);
            let Some(Range { end, .. }) = part else { continue };

            // The part that is still on the disk stays faulty, and is settled there.
            let mut pieces = vec![Piece::Filler(entry.start()..end)];
            pieces.extend((end < entry.end).then_some(Piece::Faulty(end..entry.end)));
            Box::pin(self.replace_entry(source, &found, &entry, &pieces)).await?;
            has_given_up = true;
        }
        Ok(has_given_up)
    }

    /// Names the objects that have records which the log lacks, such as those in a lost page or those that have arrived
    /// late. Returns whether the head has changed.
    pub(super) async fn reattach(&mut self, source: &dyn Source, found: &Comparison) -> Result<bool, TierError> {
        let log = source.facts()?;
        let all = found.missing.iter().chain(found.present.iter().filter(|entry| entry.is_hole()));
        let wanted: Vec<&Entry> = all.filter(|entry| entry.start() < log.local_start).collect();
        if wanted.is_empty() || log.purpose != Purpose::Tiered {
            return Ok(false);
        }

        let (candidates, mut has_changed) = (Candidates::find(&self.writer.tier, found, log.purpose).await?, false);
        for entry in wanted {
            let is_given_up = entry.is_hole() && !entry.is_faulty;
            let pieces = candidates.cover(entry.start()..entry.end).into_iter().map(|piece| match piece {
                Piece::Filler(offsets) if !is_given_up => Piece::Faulty(offsets),
                // An object never returns from the garbage.
                Piece::Whole(whole) if !found.unnamed.contains_key(&whole.id) => Piece::Copy(whole, piece.offsets()),
                piece => piece,
            });

            let pieces: Vec<Piece> = pieces.collect();
            if pieces.iter().any(Piece::has_records) {
                Box::pin(self.replace_entry(source, found, entry, &pieces)).await?;
                has_changed = true;
            }
        }
        Ok(has_changed)
    }

    async fn replace_entry(
        &mut self,
        source: &dyn Source,
        found: &Comparison,
        entry: &Entry,
        pieces: &[Piece],
    ) -> Result<(), TierError> {
        let (tier, key, log) = (self.writer.tier.clone(), self.writer.key, source.facts()?);
        let mut edit = self.fitting_edit(source, &log).await?;
        let index = self.writer.unfold_to(&mut edit, entry.end - 1, Some(entry.id)).await?;
        if edit.head.entries[index] != *entry {
            return Err(TierError::Changed);
        }

        let mut assembly = Assembly::of_log(&tier, key, edit.head.claim, &log, entry.age_from_ms);
        let before = found.present.iter().rfind(|it| it.end <= entry.start());
        let after = found.present.iter().find(|it| it.start() >= entry.end);
        for object in [before, Some(entry).filter(|entry| !entry.is_page()), after] {
            let aborted = assembly.aborted_in(object).await?;
            assembly.aborted.extend(aborted);
        }

        // The log knows no leader epoch below an undone trim, and followers refuse a batch with a lower one than the last.
        if let Some(before) = before.filter(|_| log.epochs.epoch_for(entry.start()).is_none())
            && let Some(last) = unless_lost(&|| Box::pin(tier.batch_in(key, before, before.end - 1))).await?.flatten()
        {
            assembly.epochs = Default::default();
            assembly.epochs.assign(last.epoch, entry.start());
            log.epochs.iter().for_each(|it| _ = assembly.epochs.assign(it.epoch, it.start));
        }

        let mut state = None;
        if entry.end == edit.head.tiered_end {
            state = Some(match unless_lost(&|| Box::pin(tier.end_state(key, entry))).await? {
                Some(stored) => stored,
                None => copy::rebuild_state(source, &log, entry.end).await?,
            });
        }
        let (entries, _) = assembly.entries(pieces, state.as_ref()).await?;

        edit.head.replace(index..index + 1, &entries, tier.garbage_due_ms()?);
        edit.head.garbage.retain(|item| item.id != entry.id || entry.is_hole());
        self.commit(edit, source, &log).await.map(drop)
    }
}

/// The offsets of a missing or faulty entry that the disk lacks too.
pub(super) fn lost_part(entry: &Entry, head: &Head, log: &LogFacts) -> Option<Range<Offset>> {
    let offsets = entry.start().max(head.log_start)..entry.end.min(log.local_start);
    (head.purpose == Purpose::Tiered && !offsets.is_empty()).then_some(offsets)
}
