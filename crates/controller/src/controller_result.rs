//! The result of a controller operation, like Kafka's `ControllerResult`: the records to write, the image with them
//! applied, and the response. Computing it has no side effects.

use env::Instant;
use metadata::{Delta, Image, ReplayError, operation_state, takeover};
use protocol::MetadataRecord;
use record::BrokerId;

use crate::api_error::ApiError;

/// Kafka's `QuorumController.MAX_RECORDS_PER_USER_OP`. It also limits partitions per request and records per batch.
pub const RECORDS_MAX: usize = 10_000;

/// The records and the response of one operation. A response without records still waits for earlier records to be
/// committed, since it may depend on them.
pub struct Decision<A> {
    pub draft: ImageDraft,
    pub response: A,
    pub note: Option<SoftStateUpdate>,
}

/// The result of a periodic task, which determines when it runs next.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum TaskOutcome {
    /// The task has more work to do, and continues soon.
    Again,
    At(Instant),
    Done,
}

impl<A> Decision<A> {
    pub fn nothing(response: A) -> Self {
        Self { draft: ImageDraft::default(), response, note: None }
    }

    pub fn map<B>(self, change: impl FnOnce(A) -> B) -> Decision<B> {
        Decision { draft: self.draft, response: change(self.response), note: self.note }
    }
}

/// The records of an operation in progress, with an image to which they are applied at once.
#[derive(Default)]
pub struct ImageDraft {
    image: Image,
    records: Vec<MetadataRecord>,
    /// How many of the records count against the limit of a request.
    counted: usize,
    fault: Option<ReplayError>,
    /// Whether the quorum must first raise `kraft.version`. The operation is then decided again, with the new level.
    pub raises_kraft_version: bool,
}

impl ImageDraft {
    pub fn of(image: &Image) -> Self {
        Self { image: image.clone(), ..Self::default() }
    }

    /// The image with all records so far applied.
    pub fn image(&self) -> &Image {
        &self.image
    }

    pub fn records(&self) -> &[MetadataRecord] {
        &self.records
    }

    pub fn push(&mut self, record: impl Into<MetadataRecord>) {
        let record = record.into();
        if self.is_held_by_takeover(&record) {
            return;
        }
        // Discard the delta, since no component acts on uncommitted changes.
        let applied = match &record {
            MetadataRecord::AbortTransaction(_)
            | MetadataRecord::BeginTransaction(_)
            | MetadataRecord::EndTransaction(_) => Ok(()),
            record => self.image.apply(record.clone(), &mut Delta::default()),
        };
        if let Err(fault) = applied {
            self.fault.get_or_insert(fault);
        }
        self.counted += usize::from(is_counted(&record));
        self.records.push(record);
    }

    /// A cluster that goes back to Kafka must be as it was, so an open takeover stores no operation state. Operations
    /// that need theirs are refused before they get here, and the others, such as pinning, do without.
    fn is_held_by_takeover(&self, record: &MetadataRecord) -> bool {
        let MetadataRecord::Config(config) = record else { return false };
        config.name.starts_with(operation_state::PREFIX)
            && config.value.is_some()
            && config.name != takeover::MARKER_NAME
            && self.image.is_takeover_open()
    }

    /// Whether one request may write this many more records (`BoundedList`).
    pub fn has_capacity_for(&self, records: usize) -> bool {
        self.counted + records <= RECORDS_MAX
    }

    /// Returns the records and the resulting image. An error is a bug in the controller: such records must never be
    /// written, since Kafka nodes would halt when replaying them.
    pub fn finish(self) -> Result<(Vec<MetadataRecord>, Image), ReplayError> {
        self.fault.map_or(Ok((self.records, self.image)), Err)
    }
}

/// Whether a record counts against [`RECORDS_MAX`]. Entries of the operation state do not, since Kafka has none: a
/// request that Kafka accepts must fit, and its entries must be in the same batch as its changes.
fn is_counted(record: &MetadataRecord) -> bool {
    !matches!(record, MetadataRecord::Config(config) if config.name.starts_with(operation_state::PREFIX))
}

/// Splits the records of an operation into batches. Each entry of the operation state stays with the record before it.
pub fn batch_lengths(records: &[MetadataRecord]) -> Vec<usize> {
    let (mut lengths, mut counted) = (vec![0], 0);
    for record in records {
        if is_counted(record) && counted == RECORDS_MAX {
            lengths.push(0);
            counted = 0;
        }
        counted += usize::from(is_counted(record));
        *lengths.last_mut().expect("the list begins with one length") += 1;
    }
    lengths
}

/// The error for a request that needs too many records (`BoundedListTooLongException`).
pub fn too_many_records() -> ApiError {
    ApiError::new(protocol::ErrorCode::PolicyViolation, "Unable to perform excessively large batch operation.")
}

/// A change of the active controller's in-memory state that an operation causes. It is not written to the log.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SoftStateUpdate {
    /// The sequence number of a broker's latest AlterPartition request.
    Attempt { broker: BrokerId, epoch: i64, number: u64 },
    /// A broker's heartbeat, with its metadata offset and whether it is in controlled shutdown.
    Heartbeat { broker: BrokerId, offset: i64, is_shutting_down: bool },
    /// A broker's session has ended, by timeout or otherwise.
    SessionEnded { broker: BrokerId },
}
