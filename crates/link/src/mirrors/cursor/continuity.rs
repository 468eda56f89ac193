//! Checks that a source continues a mirror whose last batch compaction has changed or removed.
//!
//! The last batch that is left below the mirror's end must be equal, which also finds a source that was restored from a
//! snapshot of its disks and uses its leader epochs again. And the batch's leader epoch must not end below the mirror's end,
//! which also finds records that compaction has removed.
use env::Instant;
use private_api::links::Likeness;
use protocol::offset_for_leader_epoch_response::EpochEndOffset;
use record::{Batches, LeaderEpoch, Offset};

use super::{Cursor, FetchError, Position, mark_of};

/// Each step of a search for a comparable batch goes this many times further back.
const SEARCH_FACTOR: i64 = 16;

impl Cursor {
    /// Compares the last of these batches that lies below the mirror's end. The source may have lost records before it was
    /// compacted, and then differs from some offset on. Without such a batch, the search goes further back than `from`.
    pub(super) async fn search(&mut self, records: &[u8], from: Offset, now: Instant) -> Result<(), FetchError> {
        self.is_last_batch_compacted = true;
        let log = self.mirror.replica.log();
        let start = self.mirror.progress.lock().source_log_start.max(log.ends().log_start);
        let batches = Batches::new(records).map_while(Result::ok);
        let last = batches.filter(|it| it.record_count() > 0 && (start..self.end).contains(&it.base_offset())).last();

        let Some((last, epoch)) = last.map(|batch| (mark_of(&batch), batch.partition_leader_epoch())) else {
            let earlier = self.end - (self.end - from).saturating_mul(SEARCH_FACTOR).min(self.end - start);
            match earlier < from && !matches!(self.position, Position::Scanning(_)) {
                true => self.position = Position::Searching(earlier),
                false => self.begin_validation(now),
            }
            return Ok(());
        };

        let offset = Offset(last.base_offset);
        let chunk = log.read_chunk(offset..self.end).await.ok().and_then(Result::ok);
        let batches = chunk.ok_or_else(|| FetchError::Wait("its last batches cannot be read".to_owned()))?.batches;
        let mut marks = Batches::new(&batches).map_while(Result::ok).map(|batch| mark_of(&batch));
        let own = marks.find(|it| (it.base_offset..it.next_offset).contains(&offset.0));
        match own.map(|own| own.compare(&last)) {
            Some(Likeness::Different) => {
                let text = format!("has another batch than its source at offset {offset}: the source has lost records");
                return Err(self.stop_for_lost_records(&text, true));
            }
            // The stored epoch lacks an election just before this broker has taken over.
            Some(Likeness::Equal) => self.source_epoch = self.source_epoch.map(|stored| stored.max(epoch)),
            Some(Likeness::Unknown) | None => {}
        }

        let next = Offset(last.next_offset);
        match from < next && next < self.end {
            true => self.position = Position::Scanning(next),
            false => self.begin_validation(now),
        }
        Ok(())
    }

    pub(super) fn begin_validation(&mut self, now: Instant) {
        match self.source_epoch {
            Some(epoch) => self.position = Position::Validating(epoch),
            None => self.begin_following(now),
        }
    }

    /// A session says no more about a partition until it has new records, so its last response counts as an empty one.
    fn begin_following(&mut self, now: Instant) {
        self.position = Position::Following;
        if self.source_end.is_some() {
            self.receive_nothing(now);
        }
    }

    pub fn epoch_to_validate(&self) -> Option<LeaderEpoch> {
        if let Position::Validating(epoch) = self.position { Some(epoch) } else { None }
    }

    /// Decides by the source's response to OffsetForLeaderEpoch for [`Self::epoch_to_validate`].
    pub fn validate(&mut self, found: &EpochEndOffset, now: Instant) -> Result<(), FetchError> {
        if found.error_code != 0 {
            return Err(FetchError::of_code(found.error_code));
        }
        let epoch = self.epoch_to_validate().expect("the fetcher has asked for it");
        if LeaderEpoch(found.leader_epoch) != epoch || Offset(found.end_offset) < self.end {
            let text = format!(
                "ends at offset {} in its source's leader epoch {}, which does not reach that offset there. Compaction has \
                 left no batch to compare, and the source may have lost records",
                self.end, epoch.0
            );
            return Err(self.stop_for_lost_records(&text, true));
        }

        self.begin_following(now);
        Ok(())
    }
}
