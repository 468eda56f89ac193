//! Takes a machine through its steps and holds back each answer until all records behind it are committed, as Kafka's
//! `CoordinatorRuntime` does. Every ticket that comes in goes out exactly once, and the number of tickets is limited.

use std::collections::VecDeque;
use std::time::Duration;

use env::Instant;
use record::Offset;

use crate::{Answer, Answers, AppendError, Failure, Machine, MachineLog, Now, Step};

pub struct Runner<M: Machine> {
    machine: M,
    // committed <= written, unless another machine has appended records behind this one's.
    written: Offset,
    committed: Offset,
    // Ordered by `written` and by `deadline` alike, for neither ever goes back.
    parked: VecDeque<Parked<M>>,
    // Counts the tickets in `parked` and inside the machine.
    tickets: usize,
    limits: Limits,
    lost: bool,
}

struct Parked<M: Machine> {
    written: Offset,
    deadline: Instant,
    ticket: M::Ticket,
    answer: M::Answer,
}

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub tickets_max: usize,
    /// How long an answer waits for its records.
    pub commit_timeout: Duration,
}

/// The machine has `tickets_max` tickets, and gives this one back.
#[derive(Debug)]
pub struct Full<T>(pub T);

impl<M: Machine> Runner<M> {
    /// `machine` must have applied all records of the log below `log_end`.
    pub fn new(machine: M, log_end: Offset, high_watermark: Offset, limits: Limits) -> Runner<M> {
        Runner {
            machine,
            written: log_end,
            committed: high_watermark,
            parked: VecDeque::new(),
            tickets: 0,
            limits,
            lost: false,
        }
    }

    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// Only for changes of soft state: timers, and what the machine notes for its caller. Hard state changes by records alone.
    pub fn machine_mut(&mut self) -> &mut M {
        &mut self.machine
    }

    /// The end of the log after the machine's last write.
    pub fn written(&self) -> Offset {
        self.written
    }

    /// The high watermark, as far as the machine was told.
    pub fn committed_end(&self) -> Offset {
        self.committed
    }

    /// Whether the machine is lost: all tickets are answered, and it must be loaded anew.
    pub fn is_lost(&self) -> bool {
        self.lost
    }

    pub fn tickets(&self) -> usize {
        self.tickets
    }

    /// Takes the step that a request asks for.
    pub fn request(
        &mut self,
        log: &mut dyn MachineLog<M::Record>,
        now: Now,
        ticket: M::Ticket,
        decide: impl FnOnce(&mut M, M::Ticket, &mut Step<M>),
    ) -> Result<Answers<M>, Full<M::Ticket>> {
        if self.tickets >= self.limits.tickets_max {
            return Err(Full(ticket));
        }
        self.tickets += 1;
        Ok(self.step(log, now, |machine, step| decide(machine, ticket, step)))
    }

    /// Takes a step that no request has asked for, such as that of a timer.
    pub fn step(
        &mut self,
        log: &mut dyn MachineLog<M::Record>,
        now: Now,
        decide: impl FnOnce(&mut M, &mut Step<M>),
    ) -> Answers<M> {
        assert!(!self.lost, "a lost machine decides nothing; load it anew");
        let mut step = Step::new();
        decide(&mut self.machine, &mut step);
        let mut answers = Vec::new();
        let appended = match step.records.is_empty() {
            true => Ok(self.written),
            false => log.append(&step.records, step.atomic),
        };
        match appended {
            Ok(end) => {
                self.applied(&step.records, end);
                self.park(step.once_committed, now, &mut answers);
            }
            Err(error) => self.failed(error, step, now, &mut answers),
        }
        self.answered(answers)
    }

    /// Returns the answers whose records are committed now.
    pub fn committed(&mut self, high_watermark: Offset) -> Answers<M> {
        self.committed = self.committed.max(high_watermark);
        let ready = self.parked.partition_point(|parked| parked.written <= self.committed);
        let answers = self.parked.drain(..ready).map(|parked| (parked.ticket, parked.answer)).collect();
        self.answered(answers)
    }

    /// When the first answer has waited too long for its records.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.parked.front().map(|parked| parked.deadline)
    }

    /// Fails the answers that have waited too long.
    pub fn expire(&mut self, now: Instant) -> Answers<M> {
        let due = self.parked.partition_point(|parked| parked.deadline <= now);
        let answers = self.parked.drain(..due).map(|parked| (parked.ticket, parked.answer)).collect();
        self.answered(failed::<M>(answers, Failure::TimedOut))
    }

    /// Gives the machine up, and fails all its tickets. The records in the log stay valid.
    pub fn resign(&mut self) -> Answers<M> {
        self.lost = true;
        let mut answers: Answers<M> = self.parked.drain(..).map(|parked| (parked.ticket, parked.answer)).collect();
        answers.extend(self.machine.drain());
        let answers = self.answered(failed::<M>(answers, Failure::Lost));
        assert_eq!(self.tickets, 0, "a machine drains all of its tickets");
        answers
    }

    fn applied(&mut self, records: &[M::Record], end: Offset) {
        assert!(end >= self.written, "the end of a log only grows");
        self.written = end;
        records.iter().for_each(|record| self.machine.apply(record));
    }

    fn park(&mut self, waiting: Answers<M>, now: Now, ready: &mut Answers<M>) {
        if self.committed >= self.written {
            return ready.extend(waiting);
        }
        let (written, deadline) = (self.written, now.at + self.limits.commit_timeout);
        self.parked.extend(waiting.into_iter().map(|(ticket, answer)| Parked { written, deadline, ticket, answer }));
    }

    fn failed(&mut self, error: AppendError, step: Step<M>, now: Now, answers: &mut Answers<M>) {
        let failure = match error {
            AppendError::NotEnoughReplicas => Failure::NotEnoughReplicas,
            AppendError::NotLeader | AppendError::Storage => Failure::Lost,
            AppendError::NotInTransaction => Failure::NotInTransaction,
            AppendError::ProducerRefused => Failure::ProducerRefused,
            AppendError::TooLarge => Failure::TooLarge,
        };
        answers.extend(failed::<M>(step.once_committed, failure));
        if failure == Failure::Lost {
            let mut rest: Answers<M> = self.parked.drain(..).map(|parked| (parked.ticket, parked.answer)).collect();
            rest.extend(self.machine.drain());
            answers.extend(failed::<M>(rest, Failure::Lost));
            self.lost = true;
            return;
        }
        let mut after = Step::new();
        self.machine.refused(&step.records, failure, now, &mut after);
        assert!(after.records.is_empty(), "a machine writes nothing after a refusal");
        self.park(after.once_committed, now, answers);
    }

    fn answered(&mut self, answers: Answers<M>) -> Answers<M> {
        let answered = self.tickets.checked_sub(answers.len());
        self.tickets = answered.expect("no more answers than tickets came in");
        answers
    }
}

fn failed<M: Machine + ?Sized>(mut answers: Answers<M>, failure: Failure) -> Answers<M> {
    answers.iter_mut().for_each(|(_, answer)| answer.fail(failure));
    answers
}
