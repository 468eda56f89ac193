//! The batches that an answer to a fetch has brought, up to the first damaged one.
use bytes::Bytes;
use record::{BatchError, Batches};

use crate::kraft::message::Batch;
use crate::kraft::records;

#[derive(Default)]
pub struct FetchedBatches {
    pub batches: Vec<Batch>,
    /// Where each batch ends in the answer.
    pub ends: Vec<usize>,
    /// Why the batch behind the last sound one is refused.
    pub damage: Option<String>,
}

/// Reads the sound batches at the beginning. Everything from the first damaged one on is fetched again.
pub fn read(bytes: &Bytes) -> FetchedBatches {
    let mut fetched = FetchedBatches::default();
    let mut walk = Batches::new(bytes);
    while let Some(batch) = walk.next() {
        let summary = match batch {
            // A leader cuts its answer at the size that was asked for, but never inside the first batch.
            Err(BatchError::Truncated { .. }) if !fetched.batches.is_empty() => break,
            Err(error) => Err(error.to_string()),
            Ok(batch) => records::summary(&batch, bytes).map_err(|bad| format!("at {}: {}", bad.base, bad.reason)),
        };
        match summary {
            Ok(summary) => {
                fetched.batches.push(summary);
                fetched.ends.push(walk.position());
            }
            Err(damage) => {
                fetched.damage = Some(damage);
                break;
            }
        }
    }
    fetched
}
