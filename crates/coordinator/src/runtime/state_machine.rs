//! The trait that coordinators implement, and the records and responses that one operation yields.

use crate::runtime::Now;

/// A deterministic state machine whose persistent state is the result of replaying its log.
///
/// An operation may change only in-memory state, such as waiting requests and timers. `apply` alone changes persistent
/// state, and cannot fail: a record reaches the log only if it can be applied. Loading a partition uses the same
/// `apply`.
pub trait StateMachine {
    type Record;
    /// Identifies the request that a response belongs to. Each request is completed exactly once, by any operation.
    type RequestHandle;
    type Response: Response;

    fn apply(&mut self, record: &Self::Record);

    /// Called when the log has rejected `records`; the operation's responses have been failed already. The state
    /// machine repairs its in-memory state so that it can continue, and must write nothing.
    fn append_failed(&mut self, records: &[Self::Record], failure: WriteFailure, now: Now, step: &mut Step<Self>);

    /// Removes all requests that wait inside the state machine. The caller turns their responses into errors.
    fn drain(&mut self) -> Responses<Self>;
}

pub type Responses<M> = Vec<(<M as StateMachine>::RequestHandle, <M as StateMachine>::Response)>;

/// A response that can be turned into an error if its records are not committed.
pub trait Response {
    fn fail(&mut self, failure: WriteFailure);
}

/// The reason why an error replaces the response that the state machine has computed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum WriteFailure {
    /// This broker no longer leads the partition, or cannot write to it.
    Unloaded,
    NotEnoughReplicas,
    /// The records belong to a transaction that has ended or never began.
    NotInTransaction,
    /// The transactional producer of the records has been fenced.
    ProducerFenced,
    /// The high watermark did not pass the records in time. They may still be committed.
    TimedOut,
    TooLarge,
}

/// The records and responses of one operation, like Kafka's `CoordinatorResult`.
pub struct Step<M: StateMachine + ?Sized> {
    pub(crate) records: Vec<M::Record>,
    pub(crate) atomic: bool,
    pub(crate) once_committed: Responses<M>,
}

impl<M: StateMachine + ?Sized> Step<M> {
    pub fn new() -> Step<M> {
        Step { records: Vec::new(), atomic: true, once_committed: Vec::new() }
    }

    pub fn record(&mut self, record: M::Record) {
        self.records.push(record);
    }

    pub fn records(&self) -> &[M::Record] {
        &self.records
    }

    /// Allows the records to be split over several batches, because each is valid without the others.
    pub fn set_non_atomic(&mut self) {
        self.atomic = false;
    }

    /// Sends the response once all records written so far, including those of this operation, are committed.
    pub fn respond(&mut self, handle: M::RequestHandle, response: M::Response) {
        self.once_committed.push((handle, response));
    }
}

impl<M: StateMachine + ?Sized> Default for Step<M> {
    fn default() -> Self {
        Step::new()
    }
}
