//! A decision has the records that it would write, the image with these records, and the answer. Deciding changes nothing.

use metadata::{Delta, Image, ReplayError};
use protocol::MetadataRecord;
use record::BrokerId;

use crate::api_error::ApiError;

/// Kafka's `QuorumController.MAX_RECORDS_PER_USER_OP`, which is also the limit of partitions in one request, and of records in
/// one batch.
pub const RECORDS_MAX: usize = 10_000;

/// What was decided. An answer without records still waits for the records of earlier decisions, since it may rest on them.
pub struct Decision<A> {
    pub draft: ImageDraft,
    pub response: A,
    pub note: Option<SoftStateUpdate>,
}

impl<A> Decision<A> {
    pub fn nothing(response: A) -> Self {
        Self { draft: ImageDraft::default(), response, note: None }
    }
}

/// The records of a decision while it is made. Each step of it sees what the steps before it have changed.
#[derive(Default)]
pub struct ImageDraft {
    image: Image,
    records: Vec<MetadataRecord>,
    fault: Option<ReplayError>,
}

impl ImageDraft {
    pub fn of(image: &Image) -> Self {
        Self { image: image.clone(), ..Self::default() }
    }

    /// The image with all records so far.
    pub fn image(&self) -> &Image {
        &self.image
    }

    pub fn records(&self) -> &[MetadataRecord] {
        &self.records
    }

    pub fn push(&mut self, record: impl Into<MetadataRecord>) {
        let record = record.into();
        // Nobody acts on changes that are only proposed, so the delta is dropped.
        let applied = match &record {
            MetadataRecord::AbortTransaction(_)
            | MetadataRecord::BeginTransaction(_)
            | MetadataRecord::EndTransaction(_) => Ok(()),
            record => self.image.apply(record.clone(), &mut Delta::default()),
        };
        if let Err(fault) = applied {
            self.fault.get_or_insert(fault);
        }
        self.records.push(record);
    }

    /// Whether one request may write this many more records (`BoundedList`).
    pub fn has_capacity_for(&self, records: usize) -> bool {
        self.records.len() + records <= RECORDS_MAX
    }

    /// Returns the records and the image that they lead to. An error is a bug of the controller: such records must
    /// never be written, since Kafka's nodes would end at them.
    pub fn finish(self) -> Result<(Vec<MetadataRecord>, Image), ReplayError> {
        self.fault.map_or(Ok((self.records, self.image)), Err)
    }
}

/// Too many records for one request (`BoundedListTooLongException`).
pub fn too_many_records() -> ApiError {
    ApiError::new(protocol::ErrorCode::PolicyViolation, "Unable to perform excessively large batch operation.")
}

/// What a controller remembers of a decision outside the log, for as long as it leads.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SoftStateUpdate {
    /// The number that a broker gave to its last AlterPartition.
    Attempt { broker: BrokerId, epoch: i64, number: u64 },
    /// A broker's heartbeat: the last offset of the log that it has read, and whether it has begun to shut down.
    Heartbeat { broker: BrokerId, offset: i64, is_shutting_down: bool },
    /// The session of a broker is over, whether its time was up or not.
    SessionEnded { broker: BrokerId },
}
