//! Finds the objects that may have records of a log, and chooses among them. A listing also has objects of histories that
//! the log has left. The claims show those: where a leader's upload has ended, the log had nothing of an earlier leader.
use std::collections::BTreeMap;
use std::ops::Range;

use env::collections::ColdSort;
use record::{Offset, Timestamp};

use super::piece::{Mark, Piece};
use crate::comparison::{Comparison, read_entries, unless_lost};
use crate::error::TierError;
use crate::format::{Claim, DiscardCause, Entry, Garbage, Head, ObjectId, ObjectKind, Purpose};
use crate::tier::Tier;

pub(crate) struct Candidates {
    /// Both lists are ordered by their first offsets.
    with_records: Vec<Candidate>,
    holes: Vec<Entry>,
    /// The objects with records that the head does not name, as far as they were read.
    pub(super) unnamed: Vec<Entry>,
}

struct Candidate {
    entry: Entry,
    /// The part of the object that is intact, and belongs to the log.
    offsets: Range<Offset>,
    origin: Origin,
}

/// A later one is preferred.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Origin {
    /// The head has it as garbage, or as a backup that a newer one has replaced.
    Replaced,
    Unnamed,
    Named,
}

impl Candidates {
    /// Reads only the footers of objects that could fill a gap or continue the head.
    pub async fn find(tier: &Tier, found: &Comparison, purpose: Purpose) -> Result<Candidates, TierError> {
        let head = found.stored.used_head();
        let named_holes: Vec<Entry> = found.present.iter().copied().filter(Entry::is_hole).collect();
        let (unnamed, replaced) = read_spare_objects(tier, found, &named_holes, purpose).await?;
        let ends = upload_ends(found, &unnamed);

        let mut all = Vec::new();
        for (entries, origin) in [(&unnamed, Origin::Unnamed), (&replaced, Origin::Replaced)] {
            for &entry in entries {
                let later = ends.iter().filter(|(claim, _)| **claim > entry.id.claim).map(|(_, end)| *end);
                let of_head = head.filter(|_| origin == Origin::Replaced).map(|head| head.tiered_end);
                let offsets = entry.start()..later.chain(of_head).fold(entry.end, Offset::min);

                // A later leader would not have uploaded these offsets if its head had named this object.
                let was_passed_over = |lost: &Entry| {
                    !lost.is_page() && !lost.is_merged && !lost.is_hole() && lost.id.claim > entry.id.claim
                };
                if offsets.is_empty() {
                    continue;
                }
                // But it may replace a backup as a whole, and the page with the older one may be lost.
                if origin == Origin::Unnamed
                    && within(&found.missing, &offsets).any(was_passed_over)
                    && !(purpose == Purpose::Backup && stands_in(tier, found, &entry).await?)
                {
                    continue;
                }
                if let Some((head, hole)) = head.zip(within(&named_holes, &offsets).last())
                    && !may_fill_hole(tier, found, head, &entry, hole).await?
                {
                    continue;
                }
                all.push(Candidate { entry, offsets, origin });
            }
        }

        let named = found.present.iter().map(|entry| (*entry, entry.start()..entry.end)).chain(found.remains.clone());
        all.extend(named.map(|(entry, offsets)| Candidate { entry, offsets, origin: Origin::Named }));
        all.cold_sort_by_key(|it| it.offsets.start);

        let is_usable_hole = |it: &&Candidate| it.entry.is_hole() && it.is_whole();
        let holes = match head {
            Some(_) => named_holes,
            None => all.iter().filter(is_usable_hole).map(|it| it.entry).collect(),
        };
        all.retain(|it| !it.entry.is_hole());
        Ok(Candidates { with_records: all, holes, unnamed: unnamed.into_iter().filter(|it| !it.is_hole()).collect() })
    }

    /// The offset after the last that any object has.
    pub(super) fn end(&self) -> Offset {
        let ends = self.with_records.iter().map(|it| it.offsets.end).chain(self.holes.iter().map(|it| it.end));
        ends.fold(Offset::ZERO, Offset::max)
    }

    pub(super) fn start(&self) -> Offset {
        self.with_records.first().map_or(Offset::ZERO, |first| first.offsets.start)
    }

    /// Returns whole objects of this generation with all that they have below `end`. They are in order, and may overlap.
    pub fn objects_below(mut self, end: Offset, generation: u32) -> Vec<Entry> {
        self.with_records.retain(|it| it.is_whole() && it.entry.id.claim.generation == generation);
        self.holes.clear();

        let mut objects = Vec::from_iter(self.cover(self.start()..end).iter().filter_map(Piece::object).copied());
        objects.dedup_by(|next, kept| next.end <= kept.end);
        objects
    }

    /// Returns adjacent pieces for exactly these offsets.
    pub fn cover(&self, offsets: Range<Offset>) -> Vec<Piece> {
        let (mut pieces, mut at) = (Vec::new(), offsets.start);
        let (mut begun, mut later) = (Vec::new(), &self.with_records[..]);
        while at < offsets.end {
            let (reached, rest) = later.split_at(later.partition_point(|it| it.offsets.start <= at));
            begun.extend(reached);
            begun.retain(|it: &&Candidate| it.offsets.end > at);
            later = rest;

            let Some(best) = begun.iter().max_by_key(|it| (it.rank(), it.entry.start() == at, it.offsets.end)) else {
                let end = later.first().map_or(offsets.end, |next| next.offsets.start.min(offsets.end));
                self.cover_hole(at..end, &mut pieces);
                at = end;
                continue;
            };

            let end = best.offsets.end.min(offsets.end);
            let better = later.iter().take_while(|it| it.offsets.start < end).find(|it| it.rank() > best.rank());
            let taken = at..better.map_or(end, |better| better.offsets.start);
            at = taken.end;
            pieces.push(match taken == (best.entry.start()..best.entry.end) {
                true => Piece::Whole(best.entry),
                false => Piece::Copy(best.entry, taken),
            });
        }
        pieces
    }

    fn cover_hole(&self, mut offsets: Range<Offset>, pieces: &mut Vec<Piece>) {
        for hole in &self.holes {
            if offsets.start <= hole.start() && hole.end <= offsets.end {
                pieces.extend((offsets.start < hole.start()).then(|| Piece::Filler(offsets.start..hole.start())));
                pieces.push(Piece::Whole(*hole));
                offsets.start = hole.end;
            }
        }
        pieces.extend((!offsets.is_empty()).then_some(Piece::Filler(offsets)));
    }

    /// The longest run of whole objects from `start` to the end of an upload. A backup needs that, since the parts of
    /// two uploads of one log are compacted differently.
    pub(super) fn whole_uploads(&self, start: Offset) -> Vec<Piece> {
        let mut by_end = BTreeMap::<Offset, Vec<&Candidate>>::new();
        for it in self.with_records.iter().filter(|it| it.is_whole() && it.entry.end > start) {
            if it.entry.start() <= start || by_end.contains_key(&it.entry.start()) {
                by_end.entry(it.entry.end).or_default().push(it);
            }
        }

        // Of two objects with the same end, the one that reaches further back has replaced the other.
        let rank = |it: &Candidate| (it.rank(), it.entry.end - it.entry.start());
        let ends = by_end.values().flatten().filter(|it| it.entry.state_bytes > 0);
        let (mut last, mut pieces) = (ends.max_by_key(|it| (it.entry.end, rank(it))), Vec::new());
        while let Some(Candidate { entry, origin, .. }) = last {
            pieces.push(Piece::Whole(*entry));
            let before = by_end.get(&entry.start()).into_iter().flatten();
            last = before.max_by_key(|it| (it.origin == *origin, rank(it)));
        }
        pieces.reverse();
        pieces
    }
}

impl Candidate {
    fn rank(&self) -> (Origin, Claim) {
        (self.origin, self.entry.id.claim)
    }

    fn is_whole(&self) -> bool {
        self.offsets == (self.entry.start()..self.entry.end)
    }
}

/// Returns the unnamed objects and the replaced ones that may be of use.
async fn read_spare_objects(
    tier: &Tier,
    found: &Comparison,
    holes: &[Entry],
    purpose: Purpose,
) -> Result<(Vec<Entry>, Vec<Entry>), TierError> {
    let head = found.stored.used_head().cloned().unwrap_or_default();
    let is_backup = purpose == Purpose::Backup;
    let lowest = head.entries.first().filter(|_| !is_backup).map_or(Offset::ZERO, Entry::start);
    let gaps_end = found.missing.iter().chain(holes).map(|entry| entry.end).fold(Offset::ZERO, Offset::max);
    let may_fill = |id: &ObjectId| id.kind == ObjectKind::Segment && (lowest..gaps_end).contains(&id.base);
    let may_continue = |id: &ObjectId| {
        let is_new = id.claim >= head.claim || is_salvaged(&head);
        id.kind == ObjectKind::Segment && (id.base >= head.tiered_end || is_new && id.base >= lowest)
    };

    let unnamed = found.unnamed.iter().map(|(id, object)| (*id, *object));
    let unnamed: Vec<_> = unnamed.filter(|(id, _)| may_fill(id) || may_continue(id)).collect();
    let unnamed = read_entries(tier, found.key, &unnamed).await?.into_iter().flatten().collect();

    let garbage = found.garbage.iter().filter(|(item, _)| item.size_bytes != Garbage::FOREIGN && may_fill(&item.id));
    let garbage: Vec<_> = garbage.map(|(item, object)| (item.id, *object)).collect();
    let mut replaced: Vec<Entry> = read_entries(tier, found.key, &garbage).await?.into_iter().flatten().collect();

    let mut was_switched_off = false;
    for (discard, entries) in head.discards.iter().zip(&found.discarded).rev().filter(|_| !found.missing.is_empty()) {
        was_switched_off |= discard.cause == DiscardCause::SwitchOff;
        match discard.cause {
            DiscardCause::Conflict => break,
            _ if discard.purpose != purpose => {}
            DiscardCause::Compaction if !was_switched_off => replaced.extend(entries),
            // These records may have been restored or have stayed on the disks, and have then been uploaded again.
            _ => {
                for entry in entries {
                    replaced.extend(stands_in(tier, found, entry).await?.then_some(entry));
                }
            }
        }
    }
    Ok((unnamed, replaced))
}

/// Whether an object of an earlier upload has records of a missing one. Its leader epoch shows that within a generation,
/// since only a cluster that has gone back uses an epoch again.
async fn stands_in(tier: &Tier, found: &Comparison, entry: &Entry) -> Result<bool, TierError> {
    let is_wanted = within(&found.missing, &(entry.start()..entry.end))
        .any(|lost| lost.id.claim.generation == entry.id.claim.generation);
    let Some(head) = found.stored.used_head().filter(|head| is_wanted && entry.end > head.log_start) else {
        return Ok(false);
    };
    has_epoch_of(tier, found, head, entry, entry.end).await
}

/// A hole does not say who had uploaded its records. A late object with a whole backup may reach beyond the restored end.
async fn may_fill_hole(
    tier: &Tier,
    found: &Comparison,
    head: &Head,
    entry: &Entry,
    hole: &Entry,
) -> Result<bool, TierError> {
    let end = if head.purpose == Purpose::Backup { entry.end.min(hole.end) } else { entry.end };
    let is_unknown = head.purpose == Purpose::Backup && head.epochs.epoch_for(end - 1).is_none();
    Ok(is_unknown || has_epoch_of(tier, found, head, entry, end).await?)
}

/// The lowest tiered end that each leader is known to have had.
fn upload_ends(found: &Comparison, unnamed: &[Entry]) -> BTreeMap<Claim, Offset> {
    let of_leader = found.stored.used_head().filter(|head| !is_salvaged(head));
    let mut ends = BTreeMap::new();
    ends.extend(of_leader.map(|head| (head.claim, head.tiered_end)));

    // An object without timestamps may stand in for given-up records in the middle of the log.
    let entries = found.present.iter().chain(&found.missing).chain(unnamed);
    let with_state = entries.filter(|entry| entry.state_bytes > 0 && entry.max_timestamp >= Timestamp(0));
    for entry in with_state.filter(|entry| !Mark::Salvaged.is_on(entry.id.random)) {
        let end = ends.entry(entry.id.claim).or_insert(entry.end);
        *end = entry.end.min(*end);
    }
    ends
}

/// Whether no leader has claimed this head since it was salvaged.
fn is_salvaged(head: &Head) -> bool {
    Mark::Salvaged.is_on((head.write_id >> 64) as u64)
}

/// Whether the leader epoch shows that an object has the log's records below `end`.
async fn has_epoch_of(
    tier: &Tier,
    found: &Comparison,
    head: &Head,
    entry: &Entry,
    end: Offset,
) -> Result<bool, TierError> {
    let last = end.min(head.tiered_end) - 1;
    let batch = unless_lost(&|| Box::pin(tier.batch_in(found.key, entry, last))).await?.flatten();

    let Some(batch) = batch else { return Ok(false) };
    Ok(match head.purpose {
        Purpose::Tiered => head.epochs.epoch_for(last).is_none_or(|epoch| epoch == batch.epoch),
        // An epoch may seem to begin later, since Kafka's cleaner removes its first batches.
        Purpose::Backup => {
            head.epochs.epoch_for(last).or(head.epochs.earliest().map(|it| it.epoch)) <= Some(batch.epoch)
        }
    })
}

/// Those of the ordered entries that overlap these offsets.
fn within<'a>(entries: &'a [Entry], offsets: &'a Range<Offset>) -> impl Iterator<Item = &'a Entry> {
    let first = entries.partition_point(|entry| entry.end <= offsets.start);
    entries[first..].iter().take_while(|entry| entry.start() < offsets.end)
}
