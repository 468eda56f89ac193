//! The trait of machines, and the records and answers of one step.

use crate::Now;

/// A deterministic state machine whose hard state is what its log says.
///
/// Deciding may change soft state only (who waits, timers, which member has come); `apply` alone changes hard state, and
/// cannot fail: a record reaches the log only if it can be applied. Loading a partition is the same `apply`.
pub trait StateMachine {
    type Record;
    /// Says whom an answer goes to. Each ticket is answered exactly once, by any step.
    type RequestHandle;
    type Response: Response;

    fn apply(&mut self, record: &Self::Record);

    /// The log has refused all `records`, and their step's answers carry the failure already. The machine mends its
    /// soft state so that it can go on, and writes nothing.
    fn append_failed(&mut self, records: &[Self::Record], failure: WriteFailure, now: Now, step: &mut Step<Self>);

    /// Takes every ticket that waits inside, each with an answer that the caller turns into a failure.
    fn drain(&mut self) -> Responses<Self>;
}

pub type Responses<M> = Vec<(<M as StateMachine>::RequestHandle, <M as StateMachine>::Response)>;

/// An answer, which becomes a failure if its records are not committed.
pub trait Response {
    fn fail(&mut self, failure: WriteFailure);
}

/// Why a failure replaces the answer that the machine had decided on.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum WriteFailure {
    /// This broker leads the partition no longer, or cannot write it.
    Unloaded,
    NotEnoughReplicas,
    /// The transaction that the records are in was ended, or not begun.
    NotInTransaction,
    /// The producer in whose transaction the records are has been fenced.
    ProducerFenced,
    /// The high watermark did not come in time. The records may still be committed.
    TimedOut,
    TooLarge,
}

/// Collects what one decision yields.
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

    /// The records may be written in more than one batch: each of them is right without the others.
    pub fn set_non_atomic(&mut self) {
        self.atomic = false;
    }

    /// Answers once everything that the machine has written so far, this step's records included, is committed.
    pub fn respond(&mut self, handle: M::RequestHandle, response: M::Response) {
        self.once_committed.push((handle, response));
    }
}

impl<M: StateMachine + ?Sized> Default for Step<M> {
    fn default() -> Self {
        Step::new()
    }
}
