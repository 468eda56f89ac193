//! Turns pieces into entries. It writes an object for each piece that is not a whole one, with one of them in memory.
use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use record::{BatchView, Batches, Offset, Timestamp};
use storage::leader_epochs::LeaderEpochs;
use storage::producer_state::{AbortedTransaction, ProducerState};

use super::fillers::{Transactions, overlapping};
use super::piece::{Mark, Piece};
use crate::comparison::unless_lost;
use crate::error::TierError;
use crate::format::{
    BatchMark, Claim, EndState, Entry, Footer, LogFacts, ObjectId, ObjectKind, OpenTransaction, PartitionKey, Purpose,
};
use crate::tier::Tier;
use crate::uploader::{ObjectBuilder, apply_to_state};

/// A state is computed from at most so many objects, which is 4 GiB. It lacks the producers that wrote only before them.
const REPLAYED_OBJECTS_MAX: usize = 256;

pub(crate) struct Assembly<'a> {
    pub tier: &'a Tier,
    pub key: PartitionKey,
    pub claim: Claim,
    pub purpose: Purpose,
    /// The leader epochs that empty batches get.
    pub epochs: LeaderEpochs,
    /// Aborted transactions that the footers of the pieces may not list.
    pub aborted: Vec<AbortedTransaction>,
    /// The time from which the retention of a hole counts, unless an object follows it.
    pub age_from_ms: i64,
    /// If this is `Some`, the new objects are collected here by their keys, and the bucket gets none.
    pub unwritten: Option<Vec<(String, Bytes)>>,
}

/// What a new segment object has.
struct Content {
    batches: Vec<Bytes>,
    aborted: Vec<AbortedTransaction>,
    age_from_ms: i64,
}

impl<'a> Assembly<'a> {
    /// The assembly of a leader, which writes to the bucket.
    pub fn of_log(tier: &'a Tier, key: PartitionKey, claim: Claim, log: &LogFacts, age_from_ms: i64) -> Self {
        let (purpose, epochs) = (log.purpose, log.epochs.clone());
        Self { tier, key, claim, purpose, epochs, aborted: Vec::new(), age_from_ms, unwritten: None }
    }

    /// With a `state`, the last entry has one. Also returns the last batch, unless that is in a whole object.
    pub async fn entries(
        &mut self,
        pieces: &[Piece],
        state: Option<&EndState>,
    ) -> Result<(Vec<Entry>, Option<BatchMark>), TierError> {
        let (mut entries, mut last_batch) = (Vec::new(), None);
        let (mut open, mut scanned) = (Transactions::default(), 0);
        let mut late_aborts = Box::pin(self.find_late_aborts(pieces)).await?;
        for (index, piece) in pieces.iter().enumerate() {
            let (before, after) = (&pieces[..index], &pieces[index + 1..]);
            let (offsets, state) = (piece.offsets(), state.filter(|_| after.is_empty()));
            let lacking = late_aborts.remove(&index).unwrap_or_default();
            let content = match piece {
                Piece::Whole(entry) if lacking.is_empty() && (state.is_none() || entry.state_bytes > 0) => {
                    entries.push(*entry);
                    last_batch = last_batch.filter(|_| entry.is_faulty);
                    continue;
                }
                Piece::Whole(entry) | Piece::Copy(entry, _) => self.read(entry, &offsets, lacking).await?,
                Piece::Faulty(_) => self.hole(&offsets, before, after).await?,
                Piece::Filler(_) => {
                    let (mut content, mut next_run) = (self.hole(&offsets, before, after).await?, None);
                    if self.purpose == Purpose::Backup {
                        self.abort_cut(before.last(), &offsets, &mut content.aborted).await?;
                        let run = after.split(|piece| piece.object().is_none()).next().unwrap_or_default();
                        open.extend(self.transactions(&before[scanned..]).await?);
                        next_run = (!run.is_empty()).then_some(self.transactions(run).await?);
                        scanned = index + 1 + run.len();
                    }
                    content.batches.push(open.filler(&offsets, &content.aborted, next_run.as_ref(), &self.epochs));
                    open.extend(next_run.unwrap_or_default());
                    content
                }
            };

            let (entry, batch) = Box::pin(self.put_segment(piece, content, state)).await?;
            entries.push(entry);
            last_batch = batch.or(last_batch);
        }
        Ok((entries, last_batch))
    }

    /// The state after the last piece. It is that of the last upload's end, with all later batches applied.
    pub async fn state_after(&self, pieces: &[Piece]) -> Result<EndState, TierError> {
        let (mut known, mut replayed) = (None, pieces.len().saturating_sub(REPLAYED_OBJECTS_MAX));
        for (index, piece) in pieces.iter().enumerate().skip(replayed).rev() {
            let Some(entry) = piece.object().filter(|_| piece.ends_upload()) else { continue };
            known = unless_lost(&|| Box::pin(self.tier.end_state(self.key, entry))).await?;
            if known.is_some() {
                replayed = index + 1;
                break;
            }
        }

        let mut state = known.unwrap_or_else(|| self.empty_state(pieces[replayed].offsets().start));
        for piece in &pieces[replayed..] {
            match piece.has_records() {
                true => self.visit(piece, &mut |batch| apply_to_state(&mut state, batch, self.purpose)).await?,
                // Their markers may have been in the hole, and the footers have their outcomes.
                false => {
                    state.producers.forget_open_transactions();
                    state.open.clear();
                }
            }
            state.producers.log_start_moved(piece.offsets().end);
        }
        Ok(state)
    }

    /// The aborted transactions that an object's footer lists, unless that is lost.
    pub async fn aborted_in(&self, entry: Option<&Entry>) -> Result<Vec<AbortedTransaction>, TierError> {
        let Some(entry) = entry else { return Ok(Vec::new()) };
        let footer = unless_lost(&|| Box::pin(self.tier.footer(self.key, entry))).await?;
        Ok(footer.unwrap_or_default().aborted)
    }

    pub(super) fn new_id(&self, base: Offset, kind: ObjectKind, mark: Mark) -> ObjectId {
        ObjectId { base, claim: self.claim, random: mark.put_on(self.tier.env.rng.next_u64()), kind }
    }

    pub(super) async fn put(&mut self, id: &ObjectId, body: Vec<Bytes>) -> Result<(), TierError> {
        if let Some(unwritten) = &mut self.unwritten {
            unwritten.push((self.key.object(id), body.concat().into()));
            return Ok(());
        }
        self.tier.generation()?;
        Ok(self.tier.bucket.put(&self.key.object(id), body).await?)
    }

    async fn put_segment(
        &mut self,
        piece: &Piece,
        Content { batches, aborted, age_from_ms }: Content,
        state: Option<&EndState>,
    ) -> Result<(Entry, Option<BatchMark>), TierError> {
        let (offsets, is_faulty) = (piece.offsets(), batches.is_empty());
        let mut object = ObjectBuilder::new(offsets.start);
        for mut batches in batches {
            while !batches.is_empty() {
                object.add(&mut batches, offsets.end, usize::MAX, &mut |_| ())?;
            }
        }
        // A part of a compacted log may end in a gap.
        let mut rest = Bytes::from(storage::remote_filler(&(object.offsets.end..offsets.end), &[], &self.epochs));
        while !is_faulty && !rest.is_empty() {
            object.add(&mut rest, offsets.end, usize::MAX, &mut |_| ())?;
        }
        object.close_chunk();

        let mark = if piece.has_records() { Mark::Salvaged } else { Mark::Filler };
        let id = self.new_id(offsets.start, ObjectKind::Segment, mark);
        let max_timestamp = object.chunks.iter().map(|chunk| chunk.max_timestamp).max().unwrap_or(Timestamp::NONE);
        let footer = Footer { chunks: object.chunks, aborted }.encode(self.key, &id);
        // Only its state says where an object without batches ends.
        let state = state.cloned().or_else(|| is_faulty.then(|| self.empty_state(offsets.end))).map(|mut state| {
            // Only a state of version 2 has known ends, so a bucket of version 1 stays readable for an earlier release.
            state.open.retain(|_, open| open.records_end.is_some());
            state.encode(self.key, &id)
        });

        let entry = Entry {
            id,
            end: offsets.end,
            size_bytes: object.size_bytes as u64,
            max_timestamp,
            age_from_ms,
            level: 0,
            is_faulty,
            is_merged: false,
            footer_bytes: footer.len() as u32,
            state_bytes: state.as_ref().map_or(0, |state| state.len() as u32),
            object_count: 1,
        };
        object.body.push(footer);
        object.body.extend(state);
        self.put(&id, object.body).await.map(|()| (entry, object.last_batch))
    }

    fn empty_state(&self, end: Offset) -> EndState {
        let epochs = self.epochs.within(&(Offset::ZERO..end));
        EndState { epochs, producers: ProducerState::new(end), ..EndState::default() }
    }

    async fn hole(&self, offsets: &Range<Offset>, before: &[Piece], after: &[Piece]) -> Result<Content, TierError> {
        let (previous, next) = (before.iter().rev().find_map(Piece::object), after.iter().find_map(Piece::object));
        let aborted = [self.aborted.clone(), self.aborted_in(previous).await?, self.aborted_in(next).await?].concat();
        let age_from_ms = next.map_or(self.age_from_ms, |next| next.age_from_ms);
        Ok(Content { batches: Vec::new(), aborted: overlapping(aborted, offsets), age_from_ms })
    }

    /// Adds the transactions of a backup that are known to have their last record in the hole. An upload ends inside a
    /// transaction only if compaction has not used that, so the backup still has the earlier values of its keys.
    async fn abort_cut(
        &self,
        before: Option<&Piece>,
        hole: &Range<Offset>,
        aborted: &mut Vec<AbortedTransaction>,
    ) -> Result<(), TierError> {
        let Some(entry) = before.filter(|piece| piece.ends_upload()).and_then(Piece::object) else { return Ok(()) };
        let state = unless_lost(&|| Box::pin(self.tier.end_state(self.key, entry))).await?.unwrap_or_default();

        for (producer_id, OpenTransaction { first_offset, records_end }) in state.open {
            let is_aborted = aborted.iter().any(|it| it.producer_id == producer_id && it.first_offset < hole.start);
            if let Some(last_offset) = records_end.map(|end| end - 1).filter(|last| hole.contains(last) && !is_aborted)
            {
                let cut =
                    AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset: first_offset };
                aborted.insert(aborted.partition_point(|it| it.last_offset < last_offset), cut);
            }
        }
        Ok(())
    }

    /// Returns the aborted transactions that the footers of a tiered log lack, by the indexes of their pieces. A leader replaces
    /// the objects of a transaction that a restore has cut and aborted, but an object from before that may stand in for them.
    async fn find_late_aborts(&self, pieces: &[Piece]) -> Result<BTreeMap<usize, Vec<AbortedTransaction>>, TierError> {
        let mut found = BTreeMap::new();
        if self.purpose != Purpose::Tiered {
            return Ok(found);
        }

        let (mut known, mut next) = (self.aborted.clone(), None::<&Entry>);
        for (index, piece) in pieces.iter().enumerate().rev() {
            let Some(entry) = piece.object() else { continue };
            let end = piece.offsets().end;

            // One leader uploads only transactions that have ended, so its footers agree.
            known.extend(self.aborted_in(next.filter(|next| next.id.claim != entry.id.claim)).await?);
            known.retain(|it| it.first_offset < end);
            next = Some(entry);

            let mut lacking = overlapping(known.clone(), &(end - 1..end));
            lacking.retain(|it| it.last_offset >= end && piece.has_records());
            if !lacking.is_empty()
                && let Some(footer) = unless_lost(&|| Box::pin(self.tier.footer(self.key, entry))).await?
            {
                let is_listed = |id| footer.aborted.iter().any(|it| it.producer_id == id && it.last_offset >= end);
                lacking.retain(|it| !is_listed(it.producer_id));
                found.insert(index, lacking);
            }
        }
        Ok(found)
    }

    /// The footer of the copy gets the `added` transactions too.
    async fn read(
        &self,
        entry: &Entry,
        offsets: &Range<Offset>,
        added: Vec<AbortedTransaction>,
    ) -> Result<Content, TierError> {
        let mut batches = Vec::new();
        let footer = self.read_chunks(entry, offsets, &mut |bytes| batches.push(bytes)).await?;
        Ok(Content {
            batches,
            aborted: overlapping([footer.aborted, added].concat(), offsets),
            age_from_ms: entry.age_from_ms,
        })
    }

    async fn read_chunks(
        &self,
        entry: &Entry,
        offsets: &Range<Offset>,
        take: &mut (dyn FnMut(Bytes) + Send),
    ) -> Result<Footer, TierError> {
        let (tier, key) = (self.tier, self.key);
        let lost = || {
            let remedy = "Repair it, or move it out of its directory.";
            TierError::Source(format!("The object {} is damaged or has just vanished. {remedy}", key.object(&entry.id)))
        };

        let footer = unless_lost(&|| Box::pin(tier.footer(key, entry))).await?.ok_or_else(lost)?;
        for chunk in footer.chunks.iter().filter(|chunk| chunk.start < offsets.end && offsets.start < chunk.end) {
            let start = chunk.start.max(offsets.start);
            let read = unless_lost(&|| Box::pin(tier.stored_batches(key, entry, &footer, start..offsets.end))).await?;
            take(read.ok_or_else(lost)?);
        }
        Ok(footer)
    }

    pub(super) async fn visit(
        &self,
        piece: &Piece,
        visit: &mut (dyn FnMut(&BatchView<'_>) + Send),
    ) -> Result<(), TierError> {
        let Some(entry) = piece.object() else { return Ok(()) };
        let mut take = |bytes: Bytes| Batches::new(&bytes).flatten().for_each(|batch| visit(&batch));
        Box::pin(self.read_chunks(entry, &piece.offsets(), &mut take)).await.map(drop)
    }

    async fn transactions(&self, run: &[Piece]) -> Result<Transactions, TierError> {
        let mut transactions = Transactions::default();
        for piece in run {
            self.visit(piece, &mut |batch| transactions.apply(batch)).await?;
        }
        Ok(transactions)
    }
}
