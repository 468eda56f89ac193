//! Validates appends against the producer state: Kafka's `ProducerAppendInfo.checkProducerEpoch`, `checkSequence` and
//! `checkCoordinatorEpoch`, and the duplicate detection of `UnifiedLog.analyzeAndValidateProducerState`.

use std::fmt;

use record::control_records::EndTxnMarker;
use record::{Offset, ProducerEpoch, ProducerId, Sequence, TopicPartition};

use super::{BatchMetadata, ProducerBatch, ProducerEntry, ProducerState};

/// What to do with a batch that has passed the producer state checks.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ProducerCheck {
    Append,
    /// The log already has the batch. Nothing is appended, and the response has the original's offsets.
    Duplicate(BatchMetadata),
}

/// The state kept while a transaction is verified with its coordinator (KIP-890).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Verification {
    /// The lowest sequence number seen in this epoch during verification. The first append must not have a higher one.
    pub lowest_sequence: Sequence,
    /// Whether the producer uses transaction version 2, in which a producer without state must begin at sequence 0.
    pub supports_epoch_bump: bool,
}

/// The `transaction.version` under which a marker is written.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum TransactionVersion {
    /// Versions 0 and 1: a marker carries the producer's current epoch.
    Legacy,
    /// Version 2: the epoch is bumped before each transaction's marker (KIP-1228).
    V2,
}

/// Why the producer state rejects an append. Each variant names the error code that Kafka 4.4 returns.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ProducerError {
    /// TRANSACTION_COORDINATOR_FENCED
    CoordinatorFenced { id: ProducerId, offset: Offset, epoch: i32, current: i32 },
    /// INVALID_PRODUCER_EPOCH
    Epoch { id: ProducerId, offset: Offset, epoch: ProducerEpoch, current: ProducerEpoch, version: i16 },
    /// OUT_OF_ORDER_SEQUENCE_NUMBER: a new epoch must begin at sequence 0.
    NewEpochSequence {
        id: ProducerId,
        offset: Offset,
        epoch: ProducerEpoch,
        sequence: Sequence,
        current: ProducerEpoch,
    },
    /// OUT_OF_ORDER_SEQUENCE_NUMBER
    OutOfOrder { id: ProducerId, offset: Offset, sequence: Sequence, last: Sequence },
    /// INVALID_TXN_STATE: the transaction was not verified, or has ended since its verification.
    NotInTransaction { id: ProducerId, offset: Offset },
    /// INVALID_TXN_STATE
    TransactionOpen { id: ProducerId, offset: Offset },
    /// OUT_OF_ORDER_SEQUENCE_NUMBER
    Unverified { id: ProducerId, offset: Offset, sequence: Sequence, lowest: Sequence },
    /// OUT_OF_ORDER_SEQUENCE_NUMBER
    WithoutState { id: ProducerId, offset: Offset, sequence: Sequence },
}

/// The value that Kafka prints in error messages where the transaction version does not matter.
const VERSION_UNKNOWN: i16 = -1;

impl ProducerState {
    /// Validates a client's batch that would be appended at `offset`. Sequence numbers count only from `sequences_start` on.
    pub fn check_client(
        &self,
        batch: &ProducerBatch,
        offset: Offset,
        verification: Option<Verification>,
        sequences_start: Offset,
    ) -> Result<ProducerCheck, ProducerError> {
        if let Some(original) = self.duplicate_of(batch, sequences_start) {
            return Ok(ProducerCheck::Duplicate(original));
        }
        let unknown = ProducerEntry::default();
        let entry = self.producer(batch.id).unwrap_or(&unknown);
        check_epoch(entry, batch, offset)?;
        check_sequence(if entry.ends_below(sequences_start) { &unknown } else { entry }, batch, offset, verification)?;
        check_transaction(entry, batch, offset)?;
        Ok(ProducerCheck::Append)
    }

    /// Returns the earlier batch with the same sequence numbers, if it is among the producer's last five. Transactional
    /// offset commits have no sequence numbers, and are never duplicates.
    pub fn duplicate_of(&self, batch: &ProducerBatch, sequences_start: Offset) -> Option<BatchMetadata> {
        if batch.first_sequence == Sequence::NONE {
            return None;
        }
        self.producer(batch.id)?.duplicate_of(batch, sequences_start)
    }

    /// Checks only the producer epoch, so that a fenced producer is rejected before its transaction is verified.
    pub fn check_epoch(&self, batch: &ProducerBatch, offset: Offset) -> Result<(), ProducerError> {
        self.producer(batch.id).map_or(Ok(()), |entry| check_epoch(entry, batch, offset))
    }

    /// Validates a batch that a coordinator writes on behalf of a producer. It has an epoch but no sequence numbers.
    pub fn check_coordinator(&self, batch: &ProducerBatch, offset: Offset) -> Result<(), ProducerError> {
        let unknown = ProducerEntry::default();
        let entry = self.producer(batch.id).unwrap_or(&unknown);
        check_epoch(entry, batch, offset)?;
        check_transaction(entry, batch, offset)
    }

    /// Validates a transaction marker that would be appended at `offset`.
    pub fn check_marker(
        &self,
        id: ProducerId,
        epoch: ProducerEpoch,
        marker: &EndTxnMarker,
        offset: Offset,
        version: TransactionVersion,
    ) -> Result<(), ProducerError> {
        let unknown = ProducerEntry::default();
        let entry = self.producer(id).unwrap_or(&unknown);
        let current = entry.epoch;
        let stale = match version {
            TransactionVersion::Legacy => epoch < current,
            // The marker must have a new epoch, or else it is late and could end a later transaction. If no transaction
            // is open, the same epoch is a harmless retry (KAFKA-19999). The maximum epoch cannot be bumped, so it may
            // repeat.
            TransactionVersion::V2 => {
                let is_late = entry.txn_first_offset.is_some() && epoch.0 != i16::MAX;
                epoch < current || epoch == current && is_late
            }
        };
        if stale {
            let version = match version {
                TransactionVersion::Legacy => 0,
                TransactionVersion::V2 => 2,
            };
            return Err(ProducerError::Epoch { id, offset, epoch, current, version });
        }
        if entry.coordinator_epoch > marker.coordinator_epoch {
            let (epoch, current) = (marker.coordinator_epoch, entry.coordinator_epoch);
            return Err(ProducerError::CoordinatorFenced { id, offset, epoch, current });
        }
        Ok(())
    }

    /// Whether the producer has an open transaction in exactly this epoch, so that its batches need no verification.
    pub fn has_open_transaction(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        self.producer(id).is_some_and(|entry| entry.txn_first_offset.is_some() && entry.epoch == epoch)
    }
}

fn check_epoch(entry: &ProducerEntry, batch: &ProducerBatch, offset: Offset) -> Result<(), ProducerError> {
    let (id, epoch, current) = (batch.id, batch.epoch, entry.epoch);
    if epoch < current {
        return Err(ProducerError::Epoch { id, offset, epoch, current, version: VERSION_UNKNOWN });
    }
    Ok(())
}

fn check_sequence(
    entry: &ProducerEntry,
    batch: &ProducerBatch,
    offset: Offset,
    verification: Option<Verification>,
) -> Result<(), ProducerError> {
    let (id, sequence) = (batch.id, batch.first_sequence);
    if let Some(verification) = verification {
        if verification.supports_epoch_bump && sequence != Sequence(0) && entry.batches().is_empty() {
            return Err(ProducerError::WithoutState { id, offset, sequence });
        }
        if sequence > verification.lowest_sequence {
            let lowest = verification.lowest_sequence;
            return Err(ProducerError::Unverified { id, offset, sequence, lowest });
        }
    }
    // An unknown producer may begin at any sequence, since retention or DeleteRecords may have removed its state.
    if entry.epoch == ProducerEpoch::NONE {
        return Ok(());
    }
    if batch.epoch != entry.epoch {
        if sequence != Sequence(0) {
            let (epoch, current) = (batch.epoch, entry.epoch);
            return Err(ProducerError::NewEpochSequence { id, offset, epoch, sequence, current });
        }
        return Ok(());
    }
    let last = entry.last_sequence();
    if !last.precedes(sequence) {
        return Err(ProducerError::OutOfOrder { id, offset, sequence, last });
    }
    Ok(())
}

fn check_transaction(entry: &ProducerEntry, batch: &ProducerBatch, offset: Offset) -> Result<(), ProducerError> {
    if entry.txn_first_offset.is_some() && !batch.transactional {
        return Err(ProducerError::TransactionOpen { id: batch.id, offset });
    }
    Ok(())
}

impl ProducerError {
    /// The error message as Kafka words it.
    pub fn message(&self, partition: &TopicPartition) -> String {
        match self {
            ProducerError::CoordinatorFenced { id, offset, epoch, current } => format!(
                "Invalid coordinator epoch for producerId {id} at offset {offset} in partition {partition}: {epoch} \
                 (zombie), {current} (current)"
            ),
            ProducerError::Epoch { id, offset, epoch, current, version } => format!(
                "Epoch of producer {id} at offset {offset} in {partition} is {epoch}, which is {} the last seen \
                 epoch {current} (TV{version})",
                if *version >= 2 { "<=" } else { "<" }
            ),
            ProducerError::NewEpochSequence { id, offset, epoch, sequence, current } => format!(
                "Invalid sequence number for new epoch of producer {id} at offset {offset} in partition {partition}: \
                 {epoch} (request epoch), {sequence} (seq. number), {current} (current producer epoch)"
            ),
            ProducerError::OutOfOrder { id, offset, sequence, last } => format!(
                "Out of order sequence number for producer {id} at offset {offset} in partition {partition}: \
                 {sequence} (incoming seq. number), {last} (current end sequence number)"
            ),
            ProducerError::NotInTransaction { .. } => "Record was not part of an ongoing transaction".to_owned(),
            ProducerError::TransactionOpen { id, offset } => {
                format!("Expected transactional write from producer {id} at offset {offset} in partition {partition}")
            }
            ProducerError::Unverified { id, offset, sequence, lowest } => format!(
                "Out of order sequence number for producer {id} at offset {offset} in partition {partition}: \
                 {sequence} (incoming seq. number), {lowest} (earliest seen sequence)"
            ),
            ProducerError::WithoutState { id, offset, sequence } => format!(
                "Invalid sequence number for producer {id} at offset {offset} in partition {partition}: {sequence} \
                 (incoming seq. number). Expected sequence 0 for transactions v2 idempotent producer with no \
                 existing state."
            ),
        }
    }
}

impl fmt::Display for ProducerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "producer refused: {self:?}")
    }
}

impl std::error::Error for ProducerError {}
