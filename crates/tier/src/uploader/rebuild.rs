//! Replaces a head that is damaged, gone or old by one made from a listing. A listing also has expired, replaced,
//! abandoned and set-aside objects, and nothing in them says so. So each object that the new head leaves out must be
//! below the log start, or have records that the new head or the log has too. Otherwise nothing is written.
use std::collections::BTreeMap;
use std::sync::Arc;

use env::collections::ColdSort;
use record::Offset;

use super::{Uploader, copy};
use crate::comparison::{self, Comparison, Listed, StoredHead, list};
use crate::error::TierError;
use crate::format::{
    BatchMark, Claim, Entry, Head, LogFacts, ObjectId, ObjectKind, PartitionKey, Purpose, SWEEP_AFTER_REPAIR,
};
use crate::lookups::first_batch;
use crate::salvage::{Assembly, Piece};
use crate::source::Source;
use crate::tier::Tier;

#[derive(Debug, Eq, PartialEq)]
pub struct RebuiltHead {
    pub head: Arc<Head>,
    /// The key of the copy of the damaged head, if there was one.
    pub damaged_copy: Option<String>,
}

struct Found {
    entry: Entry,
    written_ms: i64,
}

impl Uploader {
    /// Does `ottla tier resolve --rebuild-head`, or returns `None` if the head is intact. The log need not fit the new
    /// head: that is then a conflict like any other. A backup has no conflicts, so it begins again only if the
    /// log has its records.
    pub async fn rebuild_head(&mut self, source: &dyn Source) -> Result<Option<RebuiltHead>, TierError> {
        let (tier, key, claim) = (self.writer.tier.clone(), self.writer.key, self.writer.own_claim()?);
        let (log, compared) = (source.facts()?, Comparison::of(&tier, key).await?);
        let has_gone_back = |head: &Arc<Head>| {
            let has_later = compared.unnamed.keys().any(|id| id.base >= head.tiered_end);
            has_later && head.tiered_end.max(log.start) < log.local_start
        };
        if compared.stored.used_head().is_some_and(|head| !has_gone_back(head)) {
            return Ok(None);
        }

        let has_lost_head = compared.has_lost_head();
        let listed = list(&tier, key).await?.into_iter().filter(|(id, _)| id.kind == ObjectKind::Segment);
        let (listed, stored) = (Vec::from_iter(listed), compared.stored);
        let is_damaged = matches!(stored, StoredHead::Damaged(..));
        if !is_damaged && listed.is_empty() {
            return Ok(None);
        }
        if compared.claim > claim {
            return Err(TierError::Fenced(compared.claim));
        }

        let is_backup = log.purpose == Purpose::Backup && log.start == log.local_start;
        let mut head = Head { claim, swept_ms: tier.store_time_ms()?, ..Head::default() };
        let mut start = Offset::ZERO;
        if !is_backup {
            start = Box::pin(self.add_objects(&mut head, listed, source, &log)).await?;
        } else {
            for Found { entry, .. } in read_entries(&tier, key, listed, log.start).await? {
                Box::pin(check_backup(&tier, key, &entry, source, &log)).await?;
            }
            if !has_lost_head {
                return Ok(None);
            }
        }

        let damaged_copy = stored.keep_damaged(&tier, key).await?;
        if source.facts()?.rewrites != log.rewrites {
            return Err(TierError::Changed);
        }
        let replaced = stored.version().map(|version| (stored.head().cloned().unwrap_or_default(), version.clone()));
        let mut head = Box::pin(self.writer.overwrite(head, replaced)).await?;

        if head.log_start < start {
            let mut edit = self.writer.edit().await?;
            self.writer.raise_start(&mut edit, start).await?;
            head = self.commit(edit, source, &log).await?;
        }
        Ok(Some(RebuiltHead { head, damaged_copy }))
    }

    /// Gives a blank head its entries, and writes the pages that those need. Returns the offset below which
    /// its records must be discarded.
    async fn add_objects(
        &self,
        head: &mut Head,
        listed: Vec<(ObjectId, Listed)>,
        source: &dyn Source,
        log: &LogFacts,
    ) -> Result<Offset, TierError> {
        let (tier, key) = (&self.writer.tier, self.writer.key);
        // A log that has lost its disk does not know where the partition starts.
        let mut start = listed.first().map(|(id, _)| id.base).filter(|lowest| *lowest >= log.end).unwrap_or(log.start);
        let mut found = read_entries(tier, key, listed, start).await?;
        // Nor does one of another history, so the older objects stay until the operator has resolved the conflict.
        if Box::pin(contradicts_log(tier, key, &found, source, log)).await? {
            start = found.iter().rfold(start, |at, it| if it.entry.end >= at { at.min(it.entry.start()) } else { at });
        }
        let below = Vec::from_iter(found.extract_if(.., |it| it.entry.end <= start));

        let (mut chain, mut pieces) = chain_with_gaps(&found, start, log.local_start);
        for Found { entry, .. } in &found {
            if Entry::find(&chain, entry.start().max(start)) != Some(entry) {
                Box::pin(check_duplicate(tier, key, entry, &chain, source, log)).await?;
            }
        }

        // The lost head may have had these records as a discard.
        let mut head_start = start;
        if tier.settings().writes_version_2 && start == log.start {
            // Those from before a claim or a restore may be of another history.
            let generation = chain.first().map_or(head.claim, |first| first.id.claim).generation;
            let earlier = chain_up_to(&below, generation, pieces.first().map_or(start, |first| first.offsets().start));
            pieces.splice(..0, earlier.iter().copied().map(Piece::Whole));
            chain.splice(..0, earlier);
            head_start = pieces.first().map_or(start, |first| first.offsets().start);
        }

        let Some(first) = pieces.first() else { return Ok(Offset::ZERO) };
        (head.log_start, head.tiered_end) = (head_start, first.offsets().start);
        head.uploaded_ms = found.iter().chain(&below).map(|it| it.written_ms).fold(0, i64::max);
        if pieces.iter().any(|piece| !piece.has_records()) {
            head.swept_ms = SWEEP_AFTER_REPAIR;
        }
        if let Some(entry) = chain.iter().rfind(|entry| !entry.is_faulty) {
            head.last_batch = tier.batch_in(key, entry, entry.end - 1).await?;
        }

        let (mut assembly, mut state) = (Assembly::of_log(tier, key, head.claim, log, tier.store_time_ms()?), None);
        match pieces.last() {
            Some(Piece::Whole(last)) if last.state_bytes > 0 => {
                assembly.epochs = tier.end_state(key, last).await?.epochs
            }
            Some(Piece::Faulty(offsets)) => state = Some(copy::rebuild_state(source, log, offsets.end).await?),
            _ => {}
        }
        let (entries, _) = assembly.entries(&pieces, state.as_ref()).await?;
        assembly.append(head, &entries).await.map(|()| start)
    }
}

/// A lost object that begins below `start` is left out. If it had any later records, they show as a gap.
async fn read_entries(
    tier: &Tier,
    key: PartitionKey,
    listed: Vec<(ObjectId, Listed)>,
    start: Offset,
) -> Result<Vec<Found>, TierError> {
    let mut found = Vec::new();
    for (entry, (id, object)) in comparison::read_entries(tier, key, &listed).await?.into_iter().zip(listed) {
        if entry.is_none() && id.base >= start {
            let name = key.object(&id);
            return Err(TierError::Source(format!(
                "The object {name} is damaged. Repair it, or move it out of its directory."
            )));
        }
        found.extend(entry.map(|entry| Found { entry, written_ms: object.modified_ms }));
    }
    Ok(found)
}

/// Returns the chosen objects from `start` to `local_start` or beyond, and the same with a faulty piece for each gap.
fn chain_with_gaps(found: &[Found], mut start: Offset, local_start: Offset) -> (Vec<Entry>, Vec<Piece>) {
    let (mut pieces, mut rest) = (Vec::new(), found);
    loop {
        let run = chain(rest, start, local_start);
        let end = run.last().map_or(start, |last| last.end);
        pieces.extend(run.into_iter().map(Piece::Whole));
        if end >= local_start {
            return (pieces.iter().filter_map(Piece::object).copied().collect(), pieces);
        }

        rest = &rest[rest.partition_point(|it| it.entry.start() <= end)..];
        start = rest.first().map_or(local_start, |next| next.entry.start().min(local_start));
        pieces.push(Piece::Faulty(end..start));
    }
}

/// Chooses adjacent entries from `start` on, if possible up to `local_start`. Of the objects that end at one offset it
/// takes the newest, since the others may be garbage. It ends with a state if it can, as every finished upload does.
fn chain(found: &[Found], start: Offset, local_start: Offset) -> Vec<Entry> {
    let last_rank = |it: &Found| (it.entry.state_bytes > 0 && it.entry.end >= local_start, it.entry.end, rank(it));
    let (mut by_end, mut last) = (BTreeMap::<Offset, &Found>::new(), None::<&Found>);
    for it in found {
        if it.entry.start() <= start || by_end.contains_key(&it.entry.start()) {
            let known = by_end.entry(it.entry.end).or_insert(it);
            if rank(it) > rank(known) {
                *known = it;
            }
            last = last.filter(|last| last_rank(last) > last_rank(it)).or(Some(it));
        }
    }

    let mut chain = Vec::new();
    while let Some(Found { entry, .. }) = last {
        chain.push(*entry);
        last = by_end.get(&entry.start()).copied().filter(|_| entry.start() > start);
    }
    chain.reverse();
    chain
}

/// Chooses the adjacent entries of this generation that lead up to `end`.
fn chain_up_to(found: &[Found], generation: u32, mut end: Offset) -> Vec<Entry> {
    let mut ordered = Vec::from_iter(found.iter().filter(|it| it.entry.id.claim.generation == generation));
    ordered.cold_sort_by_key(|it| (it.entry.end, rank(it)));

    let mut chain = Vec::new();
    for Found { entry, .. } in ordered.into_iter().rev() {
        if entry.end == end {
            chain.push(*entry);
            end = entry.start();
        }
    }
    chain.reverse();
    chain
}

fn rank(found: &Found) -> (bool, Claim, i64) {
    (!found.entry.is_hole(), found.entry.id.claim, found.written_ms)
}

/// Checks that the chain, and after its end the log, has the records of an object that is left out. Two logs that have
/// the same batch at an offset agree below it, so only the end of each overlap is compared.
async fn check_duplicate(
    tier: &Tier,
    key: PartitionKey,
    spare: &Entry,
    chain: &[Entry],
    source: &dyn Source,
    log: &LogFacts,
) -> Result<(), TierError> {
    if spare.is_hole() {
        return Ok(());
    }
    for entry in &chain[chain.partition_point(|entry| entry.end <= spare.start())..] {
        if entry.start() >= spare.end {
            break;
        }
        let end = entry.end.min(spare.end);
        if !entry.is_hole() && tier.batch_in(key, entry, end - 1).await? != tier.batch_in(key, spare, end - 1).await? {
            return Err(TierError::Source(format!(
                "The objects {} and {} have different records at offset {}. Move the one that is not of this log, such \
                 as one that was set aside in a conflict, out of their directory.",
                key.object(&entry.id),
                key.object(&spare.id),
                end.0 - 1
            )));
        }
    }
    if chain.last().is_some_and(|last| last.end >= spare.end) {
        return Ok(());
    }
    if let (Some(first), Some(last)) = (chain.first(), chain.last())
        && log.end <= first.start()
        && last.end < spare.start()
    {
        // The start is only that of the oldest object, which a leader may have abandoned long ago.
        return Err(TierError::Source(format!(
            "The offsets {} to {} are in no object. Put their objects back. If they have expired, or to give up the \
             older records, move the objects that begin below offset {} out of their directory.",
            last.end,
            spare.start().0 - 1,
            spare.start()
        )));
    }
    let last = spare.end - 1;
    let local = local_batch(source, log, last).await?;
    if local.is_none() || local != tier.batch_in(key, spare, last).await? {
        return Err(not_in_log(key, &spare.id));
    }
    Ok(())
}

/// Checks that the log has the records of a backup's object, unless they were trimmed or compacted.
pub(super) async fn check_backup(
    tier: &Tier,
    key: PartitionKey,
    entry: &Entry,
    source: &dyn Source,
    log: &LogFacts,
) -> Result<(), TierError> {
    if entry.is_faulty || entry.end <= log.start {
        return Ok(());
    }
    let last = entry.end - 1;
    let is_in_log = match (local_batch(source, log, last).await?, tier.batch_in(key, entry, last).await?) {
        // The replica that uploaded may have compacted more than this one, but rarely the end of an upload.
        (Some(local), Some(stored)) if entry.state_bytes > 0 && (log.compacted_end..=last).contains(&local.base) => {
            local == stored
        }
        // A replica that has copied a compacted log may have an earlier epoch for a gap, but never a later one.
        (Some(_), Some(stored)) => log.epochs.epoch_for(last) <= Some(stored.epoch),
        _ => false,
    };
    if is_in_log { Ok(()) } else { Err(not_in_log(key, &entry.id)) }
}

/// Whether the last object that overlaps the local log has a batch there that the log lacks.
async fn contradicts_log(
    tier: &Tier,
    key: PartitionKey,
    found: &[Found],
    source: &dyn Source,
    log: &LogFacts,
) -> Result<bool, TierError> {
    let overlaps = |it: &&Found| !it.entry.is_faulty && it.entry.start() < log.end && it.entry.end > log.local_start;
    let Some(Found { entry, .. }) = found.iter().rfind(overlaps) else { return Ok(false) };
    let last = entry.end.min(log.end) - 1;
    Ok(local_batch(source, log, last).await? != tier.batch_in(key, entry, last).await?)
}

/// The batch that has `offset`, or the next one after a gap. It is `None` if the disk does not have it intact.
async fn local_batch(source: &dyn Source, log: &LogFacts, offset: Offset) -> Result<Option<BatchMark>, TierError> {
    if !(log.local_start..log.end).contains(&offset) {
        return Ok(None);
    }
    match source.read(offset..log.end, 1).await {
        Err(TierError::Faulty(_)) => Ok(None),
        bytes => Ok(first_batch(&bytes?)),
    }
}

fn not_in_log(key: PartitionKey, id: &ObjectId) -> TierError {
    TierError::Source(format!(
        "The object {} has records that the log lacks, and that the new head could not name. To give them up, move it \
         out of its directory.",
        key.object(id)
    ))
}
