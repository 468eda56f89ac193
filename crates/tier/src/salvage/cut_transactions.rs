//! Finds the committed transactions that the first leader of a restored log will abort, so that a plan can name them. Those
//! have no marker in the bucket, and nothing there shows that they have all their records.
use std::collections::BTreeMap;

use record::{Offset, ProducerId};

use super::{Piece, Salvage};
use crate::error::TierError;
use crate::format::{EndState, Purpose};
use crate::source::SourceFuture;
use crate::tier::Tier;
use crate::uploader::apply_to_state;

/// In version 1 the state of a backup has no transactions, so they are sought in so many of its last objects.
const SCANNED_OBJECTS_MAX: usize = 8;

impl Salvage {
    /// Fills in [`Self::cut_transactions`]. It usually reads one state.
    pub fn find_cut_transactions<'a>(&'a mut self, tier: &'a Tier) -> SourceFuture<'a, ()> {
        Box::pin(async move {
            match self.read_cut_transactions(tier).await {
                // A damaged object must not stop the restore of all others. Health names it once it is read.
                Err(TierError::Source(_)) => {}
                found => self.cut_transactions = found?,
            }
            Ok(())
        })
    }

    async fn read_cut_transactions(&self, tier: &Tier) -> Result<BTreeMap<ProducerId, Offset>, TierError> {
        let mut cut = BTreeMap::new();
        let pieces = if self.pieces.is_empty() { &self.last_discarded(tier).await? } else { &self.pieces };
        let Some(last) = pieces.last() else { return Ok(cut) };
        let assembly = self.assembly(tier, self.found.claim)?;

        let mut scanned = EndState::default();
        let head = self.found.stored.head();
        let has_version_2 = head.is_some_and(|head| head.tracked_since.is_some_and(|(_, ms)| ms <= head.uploaded_ms));
        if self.purpose == Purpose::Backup && !has_version_2 {
            let count = pieces.iter().rev().take(SCANNED_OBJECTS_MAX).take_while(|it| it.has_records()).count();
            for piece in &pieces[pieces.len() - count..] {
                assembly.visit(piece, &mut |batch| apply_to_state(&mut scanned, batch, self.purpose)).await?;
            }
        }

        let state = assembly.state_after(pieces).await?;
        cut.extend(scanned.open.iter().chain(&state.open).map(|(id, open)| (*id, open.first_offset)));
        cut.extend(state.producers.producers().filter_map(|(id, it)| Some((id, it.txn_first_offset?))));
        cut.retain(|id, _| state.open.get(id).and_then(|it| it.records_end).is_none_or(|end| end > self.offsets.end));

        let aborted = assembly.aborted_in(last.object().filter(|_| !cut.is_empty())).await?;
        cut.retain(|id, _| aborted.iter().all(|it| it.producer_id != *id || it.last_offset < self.offsets.end));
        Ok(cut)
    }

    /// The last object of a log that was trimmed to its tiered end, if a transaction is open there.
    async fn last_discarded(&self, tier: &Tier) -> Result<Vec<Piece>, TierError> {
        let Some(head) = self.found.stored.used_head().filter(|head| head.entries.is_empty()) else {
            return Ok(Vec::new());
        };
        let with_last = Box::pin(tier.head_with_last_object(self.found.key, head)).await?;
        Ok(with_last.entries.into_iter().map(Piece::Whole).collect())
    }
}
