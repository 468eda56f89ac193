//! Makes a whole head from all that is intact of a partition, without a log to compare with. A restore needs that for a
//! bucket which was copied object by object, so that its heads are older or newer than its objects. Nothing is deleted.
mod assembly;
mod candidates;
mod cut_transactions;
mod description;
mod fillers;
mod new_head;
mod piece;
mod wrong_keys;

use std::collections::BTreeMap;
use std::ops::Range;

use record::{Offset, ProducerId};

pub(crate) use self::assembly::Assembly;
pub(crate) use self::candidates::Candidates;
pub(crate) use self::fillers::{Transactions, overlapping};
pub(crate) use self::piece::{Mark, Piece};
use crate::comparison::{Comparison, joined};
use crate::format::{Entry, Purpose};
use crate::source::SourceFuture;
use crate::tier::Tier;

pub struct Salvage {
    pub found: Comparison,
    pub purpose: Purpose,
    pub end_rule: LostEnd,
    /// The start and the end of the salvaged log.
    pub offsets: Range<Offset>,
    /// The offsets in the holes or after the end that some object has, which is not known to belong to this log.
    pub unused: Vec<Range<Offset>>,
    /// The intact offsets after a hole at which the log ends.
    pub left_out: Vec<Range<Offset>>,
    /// The producers and first offsets of the committed transactions that will be aborted.
    pub cut_transactions: BTreeMap<ProducerId, Offset>,
    pieces: Vec<Piece>,
}

/// What becomes of the offsets at the end of a head whose objects are lost.
#[derive(Clone, Copy, Eq, PartialEq)]
pub enum LostEnd {
    /// They become a hole, since the clients of a running cluster have seen them. The holes of a tiered log are faulty
    /// entries then, which a replica may still fill. A backup is read whole, since its download has failed.
    Kept,
    /// The log ends before them, as in a restore.
    Truncated,
    /// The log also ends before its first hole, so that no transaction returns in part.
    TruncatedAtHole,
}

impl Salvage {
    /// Only reads. For a head that agrees with its objects it sends no request. Its entries must be for this `purpose`.
    pub fn plan(tier: &Tier, mut found: Comparison, purpose: Purpose, lost_end: LostEnd) -> SourceFuture<'_, Salvage> {
        Box::pin(async move {
            let head = found.stored.used_head().cloned();
            let named_end = head.as_ref().map_or(Offset::ZERO, |head| head.tiered_end);
            if purpose == Purpose::Backup && lost_end == LostEnd::Kept {
                found.read_contents(tier, Offset::ZERO..named_end).await?;
            }
            let candidates = Candidates::find(tier, &found, purpose).await?;

            let start = match &head {
                Some(head) => head.log_start,
                None if found.has_lost_head() => candidates.start(),
                None => Offset::ZERO,
            };
            let mut pieces = if purpose == Purpose::Backup { candidates.whole_uploads(start) } else { Vec::new() };
            let first = found.present.first().map_or(start, |first| first.start().min(start));
            let end = candidates.end().max(if lost_end == LostEnd::Kept { named_end } else { Offset::ZERO });
            pieces.extend(candidates.cover(pieces.last().map_or(first, |last| last.offsets().end)..end));
            pieces.retain(|piece| piece.offsets().end > start);

            if found.missing.is_empty() && !found.has_lost_head() {
                drop_unfinished_upload(&mut pieces, named_end, purpose);
            }
            // A head without entries does not say where the next upload began.
            let may_start_later =
                head.is_none_or(|head| head.entries.is_empty() && lost_end != LostEnd::TruncatedAtHole);
            if may_start_later && matches!(pieces.first(), Some(Piece::Filler(_))) {
                pieces.remove(0);
            }

            let mut left_out = Vec::new();
            if lost_end == LostEnd::TruncatedAtHole {
                left_out = pieces.split_off(count_before_new_hole(&pieces));
            }
            if purpose == Purpose::Tiered && lost_end == LostEnd::Kept {
                let fillers = pieces.iter_mut().filter(|piece| matches!(piece, Piece::Filler(_)));
                fillers.for_each(|piece| *piece = Piece::Faulty(piece.offsets()));
            }

            let ends = pieces.first().zip(pieces.last());
            let offsets =
                ends.map_or(start..start, |(first, last)| first.offsets().start.max(start)..last.offsets().end);
            let mut salvage = Salvage {
                found,
                purpose,
                end_rule: lost_end,
                offsets,
                left_out: joined(left_out.iter().filter(|piece| piece.has_records()).map(Piece::offsets)),
                unused: Vec::new(),
                cut_transactions: BTreeMap::new(),
                pieces,
            };

            let known_end = salvage.left_out.last().unwrap_or(&salvage.offsets).end;
            for gap in salvage.holes().into_iter().chain(Some(known_end..Offset(i64::MAX))) {
                let overlaps = candidates.unnamed.iter().map(|it| it.start().max(gap.start)..it.end.min(gap.end));
                salvage.unused.extend(joined(overlaps.filter(|offsets| !offsets.is_empty())));
            }
            Ok(salvage)
        })
    }

    /// Whether the bucket needs a new head.
    pub fn changes_head(&self) -> bool {
        let named = self.found.present.iter().copied().map(Piece::Whole);
        self.found.has_lost_head() || !self.found.missing.is_empty() || !self.pieces.iter().cloned().eq(named)
    }

    /// The offsets within the salvaged log whose records are lost.
    pub fn holes(&self) -> Vec<Range<Offset>> {
        let holes = self.pieces.iter().filter(|piece| !piece.has_records()).map(Piece::offsets);
        joined(holes.map(|hole| hole.start.max(self.offsets.start)..hole.end))
    }

    /// Where the first hole begins that this restore makes, or else the end.
    pub fn whole_end(&self) -> Offset {
        self.pieces.get(count_before_new_hole(&self.pieces)).map_or(self.offsets.end, |hole| hole.offsets().start)
    }

    /// The offsets after the salvaged log that the head had.
    pub fn lost_end(&self) -> Option<Range<Offset>> {
        Some(self.offsets.end..self.found.stored.head()?.tiered_end).filter(|lost| !lost.is_empty())
    }

    /// The objects whose records the salvaged log has, with the end of what it takes from each.
    pub fn objects(&self) -> impl Iterator<Item = Entry> {
        self.pieces.iter().filter_map(|piece| Some(Entry { end: piece.offsets().end, ..*piece.object()? }))
    }
}

/// A hole is an old one, which the applications have passed, if a leader has uploaded records since it was made.
fn count_before_new_hole(pieces: &[Piece]) -> usize {
    let uploaded =
        pieces.iter().filter_map(Piece::object).filter(|it| !it.is_hole() && !Mark::Salvaged.is_on(it.id.random));
    let last_claim = uploaded.map(|it| it.id.claim).max();

    let is_old = |piece: &Piece| piece.object().is_some_and(|it| !it.is_faulty && Some(it.id.claim) <= last_claim);
    pieces.iter().take_while(|piece| piece.has_records() || is_old(piece)).count()
}

/// A leader writes several objects at a time, so the upload that its failure has interrupted may have gaps. Those must
/// not become holes in a log that is whole. An upload was finished if a later one follows it.
fn drop_unfinished_upload(pieces: &mut Vec<Piece>, named_end: Offset, purpose: Purpose) {
    let named = pieces.partition_point(|piece| piece.offsets().end <= named_end);
    let before_last = &pieces[..pieces.len().saturating_sub(1)];
    let finished = before_last.iter().rposition(Piece::ends_upload).map_or(0, |index| index + 1).max(named);

    let mut kept = pieces[finished..].iter().take_while(|piece| matches!(piece, Piece::Whole(_))).count();
    if purpose == Purpose::Backup && kept > 0 && !pieces[finished + kept - 1].ends_upload() {
        kept = 0;
    }
    pieces.truncate(finished + kept);
}
