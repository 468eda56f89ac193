//! Truncates a partition in the bucket, as an operator has ordered for its log. This needs nothing from the log, whose
//! local start may lie beyond the new end. The removed records become a discard, and so stay for the delete delay.
use std::sync::Arc;

use record::{Batches, Offset};
use storage::producer_state::ProducerState;

use super::{Uploader, copy};
use crate::comparison::unless_lost;
use crate::error::TierError;
use crate::format::{EndState, Entry, Head, LogFacts, PartitionKey, Purpose};
use crate::tier::Tier;

impl Uploader {
    /// Fences the uploads of earlier leaders, and discards the records from `end` on. It discards all of a backup, which
    /// they may have been compacted with, and all of a head that has no intact batch which ends there.
    ///
    /// Transactions may be open at `end`. Only a leader of a later epoch than this writer's adds their aborts to the footers.
    pub async fn truncate_to(&mut self, end: Offset) -> Result<Arc<Head>, TierError> {
        let (tier, key) = (self.writer.tier.clone(), self.writer.key);
        let head = self.writer.claim().await?;
        if head.tiered_end <= end {
            return Ok(head);
        }

        let state = unless_lost(&|| Box::pin(state_before_last_object(&tier, key, &head, end))).await?;
        let mut edit = self.writer.edit().await?;
        match state.flatten() {
            Some(state) => Box::pin(self.discard_from(&mut edit, end, &[], state)).await?,
            None => {
                let empty_log = LogFacts { purpose: head.purpose, ..LogFacts::default() };
                self.discard_in_conflict(&mut edit, &empty_log).await?;
            }
        }
        Box::pin(self.writer.commit(edit)).await
    }
}

/// The state at the start of the object that has the batch which ends at `end`, if there is such a batch.
async fn state_before_last_object(
    tier: &Tier,
    key: PartitionKey,
    head: &Head,
    end: Offset,
) -> Result<Option<EndState>, TierError> {
    if !head.covers(end - 1) || tier.stored_batch(key, head, end - 1).await?.is_none_or(|last| last.end != end) {
        return Ok(None);
    }
    let entries = tier.entries_within(key, head, head.log_start..end, usize::MAX).await?;
    let (_, earlier) = entries.split_last().expect("the head covers these offsets");

    // Only the last object of an upload has a state.
    let (mut state, replayed) = match earlier.iter().rposition(|entry| entry.state_bytes > 0) {
        Some(index) => (tier.end_state(key, &earlier[index]).await?, &earlier[index + 1..]),
        None => (EndState { producers: ProducerState::new(entries[0].start()), ..EndState::default() }, earlier),
    };
    for entry in replayed {
        replay(tier, key, entry, &mut state).await?;
    }

    // It may say where the records of a transaction end among those that are truncated.
    state.open.clear();
    Ok(Some(state))
}

async fn replay(tier: &Tier, key: PartitionKey, entry: &Entry, state: &mut EndState) -> Result<(), TierError> {
    if entry.is_faulty {
        state.producers.forget_open_transactions();
        return Ok(());
    }

    let footer = tier.footer(key, entry).await?;
    let mut offset = entry.start();
    while offset < entry.end {
        let bytes = tier.stored_batches(key, entry, &footer, offset..entry.end).await?;
        offset = entry.end;
        for batch in Batches::new(&bytes).flatten() {
            copy::apply(state, &batch, Purpose::Tiered);
            offset = batch.next_offset();
        }
    }
    Ok(())
}
