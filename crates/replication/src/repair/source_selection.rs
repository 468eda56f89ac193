//! Chooses the source of a faulty range. Records that fit as they are come first, then those that must be compacted. What
//! another replica has given up is copied only once every source has said that it has nothing better.
use std::ops::Range;
use std::sync::Arc;

use record::{Batches, Offset};
use storage::{CheckedChunk, KeyScan, Log, LogChunk, Mismatch, RepairError};

use super::attempt::Attempt;
use super::sources::{Response, Source, SourceVersion, Wanted, sources_of};

/// Offsets that no source has delivered. Without either cause, each source has said that it lacks them.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct MissingRange {
    pub offsets: Range<Offset>,
    /// Why a source that may have them cannot be read now.
    pub unavailable: Option<String>,
    /// Why the records of a source cannot be mixed into this log.
    pub mismatch: Option<String>,
    /// Whether this log refuses a source for the outcomes of its transactions, and no intact replica leads. A copy of a
    /// damaged leader would not help, and this replica may be the one whose repair can end.
    pub has_outcome_conflict: bool,
}

#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum OtherCopies {
    /// A source has the records, or there is no other replica.
    Intact,
    /// No source delivers them, so another replica may be about to give them up.
    Missing,
    GivenUp,
}

/// An attempt keeps the key scans of this many sources.
const KEY_SCANS_MAX: usize = 3;
const OTHER_OUTCOME: &str = "has batches there that could change the outcome of a transaction on this replica";

impl Attempt<'_> {
    /// Returns the beginning of these offsets, or how far they are missing.
    pub async fn find(&mut self, offsets: Range<Offset>) -> Result<CheckedChunk, MissingRange> {
        self.find_with_source(offsets).await.map(|(chunk, _)| chunk)
    }

    pub async fn find_with_source(&mut self, offsets: Range<Offset>) -> Result<(CheckedChunk, Source), MissingRange> {
        let mut missing = MissingRange::new(&offsets);
        let log = self.segment.log();
        let wanted = Wanted { replicas: self.replicas, partition: self.partition, log, offsets: offsets.clone() };
        let Some(sources) = sources_of(&wanted) else {
            return Err(MissingRange { unavailable: Some("the partition is being deleted".to_owned()), ..missing });
        };

        let is_forced = self.is_forced_at(offsets.start);
        let mut compacted_less = Vec::new();
        let mut compacted_more = Vec::new();
        let mut given_up = Vec::new();
        for &source in &sources {
            let Some((chunk, _)) = self.read(source, &offsets, &mut missing).await else { continue };
            let is_refused = !chunk.is_given_up() && self.count_conflicts(&(offsets.start..chunk.end()), false) > 0;
            if source == Source::UnrecordedTail && (is_refused || self.status.is_file_refused) {
                // Like the rest of a refused file, these batches are set aside once they are given up.
                missing.limit(chunk.end());
                missing.has_outcome_conflict = true;
            } else if is_refused {
                missing.add_mismatch(source, chunk.end(), OTHER_OUTCOME);
                missing.has_outcome_conflict = true;
            } else if chunk.may_revive_keys() {
                missing.add_mismatch(
                    source,
                    chunk.end(),
                    "is compacted differently, so its records may bring deleted keys back",
                );
                compacted_more.push(source);
            } else if chunk.is_given_up() {
                missing.limit(chunk.end());
                given_up.push(source);
            } else if chunk.needs_compaction() {
                compacted_less.push(source);
            } else {
                return Ok((chunk, source));
            }
        }

        let mut inexact = None;
        for source in compacted_less.into_iter().chain(compacted_more.into_iter().filter(|_| is_forced)) {
            match Box::pin(self.read_compacted(source, &sources, &offsets, &mut missing)).await {
                Ok(Some((chunk, None))) if !chunk.may_revive_keys() => return Ok((chunk, source)),
                Ok(Some((chunk, skipped))) => {
                    let from = skipped.unwrap_or(offsets.start);
                    let cause = format!("has the records, but their keys may have been deleted from offset {from} on");
                    missing.add_mismatch(source, chunk.end(), &cause);
                    inexact.get_or_insert((chunk, source));
                }
                Ok(None) => missing.add_unavailable(source, "is changing its log"),
                Err(error) => missing.add_mismatch(source, offsets.end, &format!("has the records, but {error}")),
            }
        }

        if missing.unavailable.is_some() {
            return Err(missing);
        }
        if let Some(found) = inexact.filter(|_| is_forced) {
            return Ok(found);
        }

        // Replicas may have given the offsets up with different markers, so each conflict leads to the next source.
        let conflicts = self.count_conflicts(&missing.offsets, true);
        let Some(source) = given_up.into_iter().rev().nth(conflicts) else {
            missing.has_outcome_conflict |= conflicts > 0;
            return Err(Box::pin(self.yield_to_intact_leader(missing)).await);
        };

        // Another source may have records from the end of the missing offsets on.
        let lacking = missing.offsets.clone();
        let chunk = self.read(source, &lacking, &mut missing).await.map(|(chunk, _)| chunk);
        chunk.filter(CheckedChunk::is_given_up).map(|chunk| (chunk, source)).ok_or(missing)
    }

    /// Asks all sources for these offsets, and returns the worst finding.
    pub async fn other_copies(&mut self, offsets: Range<Offset>) -> OtherCopies {
        let log = self.segment.log();
        let wanted = Wanted { replicas: self.replicas, partition: self.partition, log, offsets: offsets.clone() };
        let mut sources = sources_of(&wanted).unwrap_or_default();
        sources.retain(|source| *source != Source::UnrecordedTail);
        let has_other_replica = sources.iter().any(|source| matches!(source, Source::Broker(_)));

        let mut copies = OtherCopies::Intact;
        let mut rest = offsets;
        while !rest.is_empty() {
            let began = self.env.clock.now();
            let mut missing = MissingRange::new(&rest);
            let mut is_delivered = false;
            for &source in &sources {
                let Some((chunk, _)) = self.read(source, &rest, &mut missing).await else { continue };
                if chunk.is_given_up() {
                    return OtherCopies::GivenUp;
                }
                missing.limit(chunk.end());
                is_delivered = true;
            }
            if !is_delivered && has_other_replica {
                copies = OtherCopies::Missing;
            }

            rest.start = missing.offsets.end;
            self.pause(began).await;
        }
        copies
    }

    /// Turns an outcome conflict into a mismatch if an intact replica leads, so that this one is copied from it.
    async fn yield_to_intact_leader(&mut self, mut missing: MissingRange) -> MissingRange {
        let (replicas, partition, log) = (self.replicas, self.partition, self.segment.log());
        let wanted = Wanted { replicas, partition, log, offsets: missing.offsets.clone() };
        if missing.has_outcome_conflict
            && let Some(leader) = self.sources.intact_leader(&wanted).await
        {
            missing.add_mismatch(leader, missing.offsets.end, OTHER_OUTCOME);
            missing.has_outcome_conflict = false;
        }
        missing
    }

    fn count_conflicts(&self, offsets: &Range<Offset>, are_given_up: bool) -> usize {
        self.conflicts.iter().filter(|it| it.are_given_up == are_given_up && it.overlaps(offsets)).count()
    }

    /// Reads what one source has from `offset` on, without a check against this log.
    pub async fn read_unchecked(&mut self, source: Source, offset: Offset) -> Result<Option<LogChunk>, RepairError> {
        let (replicas, partition, log) = (self.replicas, self.partition, self.segment.log());
        match self.sources.ask(source, &Wanted { replicas, partition, log, offsets: offset..offset.next() }).await {
            Response::Found(chunk, _) => Ok(Some(chunk)),
            Response::Lacking { .. } | Response::Unsupported => Ok(None),
            Response::Unavailable(cause) => Err(RepairError::Unavailable(format!("{source} {cause}"))),
        }
    }

    /// Asks one source, and checks its response against the log. Without a chunk, `missing` gets the reason.
    async fn read(
        &mut self,
        source: Source,
        offsets: &Range<Offset>,
        missing: &mut MissingRange,
    ) -> Option<(CheckedChunk, SourceVersion)> {
        let log = &self.segment.log().clone();
        let wanted = Wanted { replicas: self.replicas, partition: self.partition, log, offsets: offsets.clone() };
        match self.sources.ask(source, &wanted).await {
            Response::Found(chunk, version) => {
                let end = chunk.offsets.end;
                let history_start = history_start_above(log, &chunk, offsets);
                match log.check_chunk(chunk, offsets) {
                    Ok(checked) => {
                        let Some(start) = history_start else { return Some((checked, version)) };
                        match Box::pin(self.shares_history(source, version, start)).await {
                            Ok(true) => return Some((checked, version)),
                            Ok(false) => {
                                missing.add_mismatch(source, end.min(start), "may have diverged from this log")
                            }
                            Err(cause) => missing.add_unavailable(source, &cause),
                        }
                    }
                    Err(Mismatch::Batches) => missing.add_mismatch(source, end, "has other batches there"),
                    Err(Mismatch::Epochs) => missing.add_mismatch(source, end, "has other leader epochs there"),
                    // A copy of a formerly compacted log has gaps, and no record of their cause.
                    Err(Mismatch::Gap { end }) if matches!(source, Source::Broker(_)) => {
                        missing.add_mismatch(source, end, "has a gap there, which an earlier compaction may have left");
                    }
                    Err(Mismatch::Gap { end }) => missing.limit(end),
                    Err(Mismatch::Transactions) => missing.add_mismatch(source, end, "has other transactions there"),
                }
            }
            Response::Lacking { end } => missing.limit(end),
            Response::Unavailable(cause) => missing.add_unavailable(source, &cause),
            Response::Unsupported if matches!(source, Source::Strays(_)) => {}
            Response::Unsupported => missing.add_mismatch(source, offsets.end, "runs Kafka or an older release"),
        }
        None
    }

    /// Compares the source's first readable batch from `from` on. Two logs with the same leader epoch there agree below it.
    async fn shares_history(
        &mut self,
        source: Source,
        version: SourceVersion,
        mut from: Offset,
    ) -> Result<bool, String> {
        let log = self.segment.log();
        let log_end = log.ends().log_end;
        while from < log_end {
            let wanted = Wanted { replicas: self.replicas, partition: self.partition, log, offsets: from..log_end };
            let next = match self.sources.ask(source, &wanted).await {
                Response::Found(_, current) if current != version => return Err("is changing its log".to_owned()),
                Response::Found(chunk, _) => {
                    let mut batches = Batches::new(&chunk.batches).map_while(Result::ok);
                    if let Some(batch) = batches.find(|batch| batch.next_offset() > from) {
                        return Ok(log.epoch_at(batch.last_offset()) == Some(batch.partition_leader_epoch()));
                    }
                    chunk.offsets.end
                }
                Response::Lacking { end } => end,
                Response::Unavailable(cause) => return Err(cause),
                Response::Unsupported => break,
            };
            from = next.max(from.next());
        }
        Ok(false)
    }

    /// Returns a chunk that is compacted as far as this log, and the [`KeyScan::first_skipped`].
    async fn read_compacted(
        &mut self,
        source: Source,
        all: &[Source],
        offsets: &Range<Offset>,
        missing: &mut MissingRange,
    ) -> Result<Option<(CheckedChunk, Option<Offset>)>, RepairError> {
        for may_scan in [true, false] {
            let Some((chunk, version)) = self.read(source, offsets, missing).await else { break };
            if !chunk.needs_compaction() {
                return Ok(Some((chunk, None)));
            }

            let log = self.segment.log().clone();
            if let Some(scan) = self.key_scans.get(&(source, version)).filter(|scan| scan.covers(&chunk)).cloned() {
                let skipped = scan.first_skipped();
                return Ok(Some((self.blocking(move || scan.compact(&log, chunk)).await??, skipped)));
            }
            if !may_scan {
                break;
            }

            self.key_scans.retain(|(scanned, _), _| *scanned != source);
            if self.key_scans.len() == KEY_SCANS_MAX {
                self.key_scans.pop_last();
            }
            let wanted_end = offsets.end;
            let scan = self.blocking(move || KeyScan::begin(&log, &chunk, wanted_end)).await??;
            let Some(scan) = self.scan_keys(scan, (source, version), all, missing).await? else { break };
            self.key_scans.insert((source, version), Arc::new(scan));
        }
        Ok(None)
    }

    /// Reads the source, and other copies where it has nothing. Returns `None` if the scan must wait for one of them.
    async fn scan_keys(
        &mut self,
        mut scan: KeyScan,
        (source, version): (Source, SourceVersion),
        all: &[Source],
        missing: &mut MissingRange,
    ) -> Result<Option<KeyScan>, RepairError> {
        while let Some(rest) = scan.remaining() {
            let began = self.env.clock.now();
            let mut lacking = MissingRange::new(&rest);
            let read = self.read(source, &rest, &mut lacking).await;
            // The horizon of an unfinished copy may lie beyond every replica's end.
            let is_in_log = rest.start < self.segment.log().ends().log_end;
            let is_lacking = is_in_log && read.is_none() && lacking.mismatch.is_none() && lacking.unavailable.is_none();
            let chunk = match read {
                Some((chunk, current)) if current == version => Some(chunk),
                _ => {
                    scan.stop_collecting();
                    if scan.remaining() != Some(rest) {
                        continue;
                    }
                    self.read_tombstones(all, &mut lacking).await
                }
            };

            if let (None, true, Source::Broker(id)) = (&chunk, is_lacking, source) {
                self.with_deleted_keys.insert(id);
            }
            match (chunk, lacking.unavailable) {
                (Some(chunk), _) => scan = self.blocking(move || scan.add(&chunk).map(|()| scan)).await??,
                (None, None) => scan.skip_to(lacking.offsets.end),
                (None, Some(cause)) => {
                    missing.unavailable.get_or_insert(cause);
                    return Ok(None);
                }
            }
            self.pause(began).await;
        }
        Ok(Some(scan))
    }

    /// Reads the beginning of the lacking offsets from this log or any other that has lost no tombstone there.
    async fn read_tombstones(&mut self, all: &[Source], lacking: &mut MissingRange) -> Option<CheckedChunk> {
        let offsets = lacking.offsets.clone();
        let log = self.segment.log();
        let own = log.read_chunk(offsets.clone()).await.ok().and_then(Result::ok);
        match own.and_then(|chunk| log.check_chunk(chunk, &offsets).ok()) {
            Some(chunk) if chunk.has_all_tombstones() => return Some(chunk),
            Some(chunk) => lacking.limit(chunk.end()),
            None => {}
        }

        for &source in all {
            match self.read(source, &offsets, lacking).await {
                Some((chunk, _)) if chunk.has_all_tombstones() => return Some(chunk),
                _ => {}
            }
        }
        None
    }
}

/// The leader epochs of a copy of a compacted log begin with its first batch, so they say nothing about earlier ones.
/// Returns where they begin, if the chunk has such a batch among the wanted offsets.
fn history_start_above(log: &Log, chunk: &LogChunk, wanted: &Range<Offset>) -> Option<Offset> {
    let start = log.epochs().iter().next()?.start;
    let mut batches = Batches::new(&chunk.batches).map_while(Result::ok);
    batches.any(|batch| wanted.start < batch.next_offset() && batch.next_offset() <= start).then_some(start)
}

impl MissingRange {
    fn new(offsets: &Range<Offset>) -> Self {
        Self { offsets: offsets.clone(), unavailable: None, mismatch: None, has_outcome_conflict: false }
    }

    pub fn continues(&self, before: &MissingRange) -> bool {
        before.offsets.end == self.offsets.start
            && before.unavailable == self.unavailable
            && before.mismatch == self.mismatch
            && before.has_outcome_conflict == self.has_outcome_conflict
    }

    /// Ends the range where a source may respond differently.
    fn limit(&mut self, end: Offset) {
        self.offsets.end = end.clamp(self.offsets.start.next(), self.offsets.end);
    }

    fn add_mismatch(&mut self, source: Source, end: Offset, cause: &str) {
        self.limit(end);
        self.mismatch.get_or_insert_with(|| format!("{source} {cause}"));
    }

    fn add_unavailable(&mut self, source: Source, cause: &str) {
        self.unavailable.get_or_insert_with(|| format!("{source} {cause}"));
    }
}
