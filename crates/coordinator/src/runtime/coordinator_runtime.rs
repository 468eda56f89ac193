//! Runs the operations of a state machine, and defers each response until all earlier records are committed, as Kafka's
//! `CoordinatorRuntime` does. Every request gets exactly one response, and the number of pending requests is limited.

use std::collections::VecDeque;
use std::time::Duration;

use env::Instant;
use record::Offset;

use crate::runtime::{AppendError, Now, PartitionWriter, Response, Responses, StateMachine, Step, WriteFailure};

pub struct CoordinatorRuntime<M: StateMachine> {
    machine: M,
    // The log end offset after the last write. `committed <= written`, unless a later leader has appended records.
    written: Offset,
    committed: Offset,
    // Deferred responses, ordered both by `written` and by `deadline`, since neither ever decreases.
    deferred: VecDeque<DeferredResponse<M>>,
    // The number of requests that wait in `deferred` or inside the state machine.
    pending_requests: usize,
    limits: RuntimeLimits,
    unloaded: bool,
}

struct DeferredResponse<M: StateMachine> {
    written: Offset,
    deadline: Instant,
    handle: M::RequestHandle,
    response: M::Response,
}

#[derive(Clone, Copy, Debug)]
pub struct RuntimeLimits {
    pub pending_requests_max: usize,
    /// How long a response may wait for its records to be committed.
    pub commit_timeout: Duration,
}

/// The error that returns a request's handle because `pending_requests_max` requests are pending already.
#[derive(Debug)]
pub struct TooManyRequests<T>(pub T);

impl<M: StateMachine> CoordinatorRuntime<M> {
    /// Creates a runtime for a state machine that has applied all records below `log_end`.
    pub fn new(machine: M, log_end: Offset, high_watermark: Offset, limits: RuntimeLimits) -> CoordinatorRuntime<M> {
        CoordinatorRuntime {
            machine,
            written: log_end,
            committed: high_watermark,
            deferred: VecDeque::new(),
            pending_requests: 0,
            limits,
            unloaded: false,
        }
    }

    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// Gives mutable access to the state machine. Only state that is not persisted, such as timers, may be changed.
    pub fn machine_mut(&mut self) -> &mut M {
        &mut self.machine
    }

    /// The log end offset after the state machine's last write.
    pub fn written(&self) -> Offset {
        self.written
    }

    /// The highest high watermark that was passed to the runtime.
    pub fn high_watermark(&self) -> Offset {
        self.committed
    }

    /// Whether the state machine was unloaded: no request is pending, and the partition must be loaded again.
    pub fn is_unloaded(&self) -> bool {
        self.unloaded
    }

    pub fn pending_requests(&self) -> usize {
        self.pending_requests
    }

    /// Runs an operation for a client's request.
    pub fn request(
        &mut self,
        log: &mut dyn PartitionWriter<M::Record>,
        now: Now,
        handle: M::RequestHandle,
        decide: impl FnOnce(&mut M, M::RequestHandle, &mut Step<M>),
    ) -> Result<Responses<M>, TooManyRequests<M::RequestHandle>> {
        if self.pending_requests >= self.limits.pending_requests_max {
            return Err(TooManyRequests(handle));
        }
        self.pending_requests += 1;
        Ok(self.step(log, now, |machine, step| decide(machine, handle, step)))
    }

    /// Runs an operation that belongs to no request, such as that of a timer.
    pub fn step(
        &mut self,
        log: &mut dyn PartitionWriter<M::Record>,
        now: Now,
        decide: impl FnOnce(&mut M, &mut Step<M>),
    ) -> Responses<M> {
        assert!(!self.unloaded, "an unloaded state machine cannot run operations");
        let mut step = Step::new();
        decide(&mut self.machine, &mut step);
        let mut responses = Vec::new();
        let appended = match step.records.is_empty() {
            true => Ok(self.written),
            false => log.append(&step.records, step.atomic),
        };
        match appended {
            Ok(end) => {
                self.applied(&step.records, end);
                self.defer(step.once_committed, now, &mut responses);
            }
            Err(error) => self.failed(error, step, now, &mut responses),
        }
        self.count_completed(responses)
    }

    /// Advances the high watermark, and returns the responses whose records are committed now.
    pub fn committed(&mut self, high_watermark: Offset) -> Responses<M> {
        self.committed = self.committed.max(high_watermark);
        let ready = self.deferred.partition_point(|deferred| deferred.written <= self.committed);
        let responses = self.deferred.drain(..ready).map(|deferred| (deferred.handle, deferred.response)).collect();
        self.count_completed(responses)
    }

    /// The time at which the oldest deferred response times out.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.deferred.front().map(|deferred| deferred.deadline)
    }

    /// Fails the deferred responses that have timed out.
    pub fn expire(&mut self, now: Instant) -> Responses<M> {
        let due = self.deferred.partition_point(|deferred| deferred.deadline <= now);
        let responses = self.deferred.drain(..due).map(|deferred| (deferred.handle, deferred.response)).collect();
        self.count_completed(failed::<M>(responses, WriteFailure::TimedOut))
    }

    /// Unloads the state machine, and fails all pending requests. The records in the log stay valid.
    pub fn resign(&mut self) -> Responses<M> {
        self.unloaded = true;
        let mut responses: Responses<M> =
            self.deferred.drain(..).map(|deferred| (deferred.handle, deferred.response)).collect();
        responses.extend(self.machine.drain());
        let responses = self.count_completed(failed::<M>(responses, WriteFailure::Unloaded));
        assert_eq!(self.pending_requests, 0, "a state machine must drain all pending requests");
        responses
    }

    fn applied(&mut self, records: &[M::Record], end: Offset) {
        assert!(end >= self.written, "the end of a log only grows");
        self.written = end;
        records.iter().for_each(|record| self.machine.apply(record));
    }

    fn defer(&mut self, waiting: Responses<M>, now: Now, ready: &mut Responses<M>) {
        if self.committed >= self.written {
            return ready.extend(waiting);
        }
        let (written, deadline) = (self.written, now.at + self.limits.commit_timeout);
        self.deferred.extend(waiting.into_iter().map(|(handle, response)| DeferredResponse {
            written,
            deadline,
            handle,
            response,
        }));
    }

    fn failed(&mut self, error: AppendError, step: Step<M>, now: Now, responses: &mut Responses<M>) {
        let failure = match error {
            AppendError::NotEnoughReplicas => WriteFailure::NotEnoughReplicas,
            AppendError::NotLeader | AppendError::Storage => WriteFailure::Unloaded,
            AppendError::NotInTransaction => WriteFailure::NotInTransaction,
            AppendError::ProducerFenced => WriteFailure::ProducerFenced,
            AppendError::TooLarge => WriteFailure::TooLarge,
        };
        responses.extend(failed::<M>(step.once_committed, failure));
        if failure == WriteFailure::Unloaded {
            let mut rest: Responses<M> =
                self.deferred.drain(..).map(|deferred| (deferred.handle, deferred.response)).collect();
            rest.extend(self.machine.drain());
            responses.extend(failed::<M>(rest, WriteFailure::Unloaded));
            self.unloaded = true;
            return;
        }
        let mut after = Step::new();
        self.machine.append_failed(&step.records, failure, now, &mut after);
        assert!(after.records.is_empty(), "a state machine must not write after a failed append");
        self.defer(after.once_committed, now, responses);
    }

    fn count_completed(&mut self, responses: Responses<M>) -> Responses<M> {
        let count_completed = self.pending_requests.checked_sub(responses.len());
        self.pending_requests = count_completed.expect("there are no more responses than requests");
        responses
    }
}

fn failed<M: StateMachine + ?Sized>(mut responses: Responses<M>, failure: WriteFailure) -> Responses<M> {
    responses.iter_mut().for_each(|(_, response)| response.fail(failure));
    responses
}
