//! Parses and validates the record batches of a Fetch response, up to the first corrupt one.
use bytes::Bytes;
use record::{BatchError, Batches};

use crate::kraft::message::Batch;
use crate::kraft::records;

#[derive(Default)]
pub struct FetchedBatches {
    pub batches: Vec<Batch>,
    /// The byte position in the response at which each batch ends.
    pub ends: Vec<usize>,
    /// The error of the first corrupt batch, if there is one.
    pub damage: Option<String>,
}

/// Parses the leading valid batches. The first corrupt batch and all later ones are fetched again.
pub fn read(bytes: &Bytes) -> FetchedBatches {
    let mut fetched = FetchedBatches::default();
    let mut walk = Batches::new(bytes);
    while let Some(batch) = walk.next() {
        let summary = match batch {
            // A response may end with a partial batch because of the size limit, but its first batch must be whole.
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
