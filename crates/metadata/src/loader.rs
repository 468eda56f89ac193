//! Replays committed metadata records into an image, and accumulates the changes to publish (Kafka's `MetadataLoader`).
//! The records of a metadata transaction take effect atomically (KIP-868).

use std::sync::Arc;

use protocol::{MetadataRecord, MetadataRecordError};
use record::{LeaderEpoch, Offset, OffsetAndEpoch, Timestamp};

use crate::{Delta, EpochStart, Image, ReplayError, Update};

#[derive(Debug, Default)]
pub struct Loader {
    image: Image,
    delta: Delta,
    /// The image and the delta from before the open transaction.
    before_transaction: Option<(Image, Delta)>,
    /// The image that [`Loader::take_update`] returned last.
    published: Image,
    /// The records of a snapshot are not noted in the delta, since its end compares the images.
    is_in_snapshot: bool,
}

/// Why a record of the log cannot be applied.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum LoadError {
    /// The record cannot be decoded. Skipping it would make the image wrong.
    Unreadable(MetadataRecordError),
    /// The record contradicts earlier ones. Kafka's brokers log this and go on; its controllers stop.
    Inconsistent(ReplayError),
}

impl Loader {
    /// Begins a snapshot, which replaces everything that was loaded before.
    pub fn begin_snapshot(&mut self) {
        let Image { removed, .. } = std::mem::take(&mut self.image);
        let published = std::mem::take(&mut self.published);
        *self =
            Self { image: Image { removed, ..Image::default() }, published, is_in_snapshot: true, ..Self::default() };
    }

    /// Ends the snapshot. The delta is computed by comparing images, since a snapshot has no deletion records.
    pub fn end_snapshot(&mut self) {
        self.is_in_snapshot = false;
        self.delta = Delta::between(&self.published, &self.image);
    }

    /// Notes the header of the next batch of the log, which may begin an epoch of the quorum.
    pub fn begin_batch(&mut self, offset: Offset, epoch: LeaderEpoch, append_time: Timestamp) {
        if epoch <= self.image.position.epoch {
            return;
        }
        self.image.quorum_epochs.push(EpochStart { offset, append_time });
        if let Some((before, _)) = &mut self.before_transaction {
            before.quorum_epochs = self.image.quorum_epochs.clone();
        }
    }

    /// Decodes and replays one serialized metadata record.
    pub fn load(&mut self, value: &[u8]) -> Result<(), LoadError> {
        self.replay(MetadataRecord::decode(value).map_err(LoadError::Unreadable)?).map_err(LoadError::Inconsistent)
    }

    pub fn replay(&mut self, record: MetadataRecord) -> Result<(), ReplayError> {
        let wrong = |what: &str| Err(ReplayError::Contradiction(what.to_owned()));
        match (record, self.before_transaction.take()) {
            (MetadataRecord::BeginTransaction(_), None) => {
                self.before_transaction = Some((self.image.clone(), self.delta.clone()));
            }
            (MetadataRecord::BeginTransaction(_), open) => {
                self.before_transaction = open;
                return wrong("a metadata transaction begins within another one");
            }
            (MetadataRecord::EndTransaction(_), Some(_)) => {}
            (MetadataRecord::AbortTransaction(_), Some((image, delta))) => {
                (self.image, self.delta) = (image, delta);
            }
            (MetadataRecord::EndTransaction(_) | MetadataRecord::AbortTransaction(_), None) => {
                return wrong("a metadata transaction ends, but none has begun");
            }
            (record, open) => {
                self.before_transaction = open;
                match self.is_in_snapshot {
                    true => self.image.apply(record, &mut Delta::default())?,
                    false => self.image.apply(record, &mut self.delta)?,
                }
            }
        }
        Ok(())
    }

    /// Notes that every record below `position` has been loaded.
    pub fn advance(&mut self, position: OffsetAndEpoch) {
        self.image.position = position;
    }

    /// The image with all records so far. It must not be published while a metadata transaction is open.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// The image without the records of an open transaction. A new controller aborts that transaction and goes on from here.
    pub fn stable_image(&self) -> &Image {
        self.before_transaction.as_ref().map_or(&self.image, |(before, _)| before)
    }

    pub fn is_in_transaction(&self) -> bool {
        self.before_transaction.is_some()
    }

    /// Makes the next update's delta list the whole image as new.
    pub fn mark_all_changed(&mut self) {
        self.delta = Delta::of_all(&self.image);
    }

    /// Returns the image with its changes since the last update, or `None` while a transaction is open.
    pub fn take_update(&mut self) -> Option<Update> {
        if self.is_in_transaction() {
            return None;
        }
        self.published = self.image.clone();
        let image = Arc::new(self.image.clone());
        Some(Update { delta: std::mem::take(&mut self.delta), image })
    }
}

impl std::fmt::Display for LoadError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            LoadError::Unreadable(error) => error.fmt(f),
            LoadError::Inconsistent(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for LoadError {}
