//! Reads a partition that may have gaps, as a consumer does. The markers in a gap need not be at their first offsets, so the
//! model gets only records and outcomes.
use std::collections::BTreeSet;
use std::ops::Range;

use protocol::Records;
use protocol::fetch_response::PartitionData;
use record::Batches;

use super::expected_records::RecordId;
use crate::operator::tiering::log_checks::{Cursor, EMPTY_BACKOFF, EMPTY_RESPONSES_MAX};
use crate::operator::tiering::log_model::{Entry, LogModel, entries_of};
use crate::operator::tiering::user::{EARLIEST, LATEST, User};
use crate::operator::tiering::workloads::{Attempt, Workload};
use crate::operator::write_history::PartitionName;

/// A `read_committed` consumer that seeks to random offsets during the mistakes and restores.
pub struct Reader(pub PartitionName);

pub struct ReadLog {
    pub start: i64,
    pub end: i64,
    /// They include those of aborted transactions.
    pub entries: Vec<(i64, Entry)>,
}

impl ReadLog {
    pub fn records(&self) -> impl Iterator<Item = RecordId> {
        self.entries.iter().filter_map(|(offset, entry)| Some((*offset, entry.record()?.id)))
    }
}

impl Workload for Reader {
    fn pause_ms(&self) -> Range<u64> {
        200..1_500
    }

    fn step<'a>(&'a mut self, user: &'a mut User) -> Attempt<'a> {
        Box::pin(async move {
            let start = user.offset(self.0, EARLIEST).await?;
            let next = user.chance.in_range(start as u64..user.model.end(self.0).max(start + 1) as u64) as i64;
            fetch(user, &mut Cursor { place: self.0, next, is_committed: true }).await.map(drop)
        })
    }
}

/// Reads a partition to which nobody writes.
pub async fn read_log(user: &mut User, place: PartitionName, is_committed: bool) -> Result<ReadLog, String> {
    let stable_end = user.list_offset(place, LATEST, true).await?;
    let end = user.offset(place, LATEST).await?;
    if stable_end < end {
        return Err(format!("a transaction stays open at offset {stable_end}, and the log ends at {end}"));
    }

    let start = user.offset(place, EARLIEST).await?;
    let mut cursor = Cursor { place, next: start, is_committed };
    let mut entries = Vec::new();
    let mut empty_responses = 0;
    while cursor.next < end {
        let from = cursor.next;
        entries.extend(fetch(user, &mut cursor).await?);

        empty_responses = if cursor.next == from { empty_responses + 1 } else { 0 };
        if empty_responses > EMPTY_RESPONSES_MAX {
            return Err(format!("fetches at offset {from} stay empty, and the log ends at {end}"));
        } else if empty_responses > 0 {
            user.world.sleep(EMPTY_BACKOFF).await;
        }
    }
    Ok(ReadLog { start, end, entries })
}

async fn fetch(user: &mut User, cursor: &mut Cursor) -> Result<Vec<(i64, Entry)>, String> {
    let bytes_max = *user.chance.pick(&[2 << 10, 1 << 20]);
    let data = user.send_fetch(*cursor, bytes_max).await;
    let data = data.map_err(|error| format!("a fetch at offset {} fails: {error}", cursor.next))?;
    Ok(take_entries(&user.model, cursor, &data))
}

fn take_entries(model: &LogModel, cursor: &mut Cursor, data: &PartitionData) -> Vec<(i64, Entry)> {
    let Some(Records::InMemory(bytes)) = &data.records else { return Vec::new() };
    let mut upcoming: Vec<_> = data.aborted_transactions.iter().flatten().collect();
    let mut aborting = BTreeSet::new();

    let mut entries = Vec::new();
    for batch in Batches::new(bytes).map_while(Result::ok) {
        let end = batch.next_offset().value();
        if !batch.crc_is_valid() || end <= cursor.next {
            model.fail("a fetch returns a wrong batch", cursor.place, cursor.next, "it is damaged or out of order");
            break;
        }

        aborting.extend(upcoming.extract_if(.., |it| it.first_offset < end).map(|it| it.producer_id));
        for (offset, entry) in entries_of(&batch).into_iter().filter(|(offset, _)| *offset >= cursor.next) {
            match entry {
                Entry::Marker { producer_id, commits: false } => _ = aborting.remove(&producer_id),
                Entry::Marker { .. } => {}
                Entry::Record(record) => {
                    model.note(cursor.place, offset, entry, "a fetch");
                    if let Some(transaction) = record.transaction.filter(|_| cursor.is_committed) {
                        let commits = !aborting.contains(&record.producer_id);
                        model.note_outcome(cursor.place, offset, transaction, commits, "a read_committed fetch");
                    }
                }
            }
            entries.push((offset, entry));
        }
        cursor.next = end;
    }
    entries
}
