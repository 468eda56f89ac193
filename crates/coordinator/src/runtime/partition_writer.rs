//! The interface through which a coordinator appends records to its partition.

use record::Offset;

/// The partition that a state machine writes to. No other writer appends to it.
pub trait PartitionWriter<R> {
    /// Appends `records`, which must not be empty, as one batch. A batch that would be too large may be split unless it
    /// is `atomic`. Returns the new log end offset. After an error, no record was written.
    fn append(&mut self, records: &[R], atomic: bool) -> Result<Offset, AppendError>;
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum AppendError {
    /// The ISR is below `min.insync.replicas`. The state machine stays loaded.
    NotEnoughReplicas,
    /// This broker no longer leads the partition. The state machine is unloaded.
    NotLeader,
    /// The log cannot be written. The state machine is unloaded.
    Storage,
    /// The records belong to a transaction that has ended or never began. The state machine stays loaded.
    NotInTransaction,
    /// The log rejects the transactional producer of the records. The state machine stays loaded.
    ProducerFenced,
    /// The batch exceeds the topic's maximum size. The state machine stays loaded.
    TooLarge,
}
