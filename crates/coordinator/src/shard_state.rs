//! The stages of a coordinator's partition, from loading to the loss of leadership. All coordinators share them.
use env::Instant;
use machine::{Answers, Machine, MachineLog, Now, Runner, Step};
use record::Offset;

pub(crate) enum Stage<L, M: Machine> {
    Loading(L),
    Active(Runner<M>),
    /// The log cannot be written, or another broker leads it now.
    Lost,
}

impl<L, M: Machine> Stage<L, M> {
    /// The state into which records are replayed.
    pub fn loading(&mut self) -> &mut L {
        match self {
            Stage::Loading(loading) => loading,
            Stage::Active(_) | Stage::Lost => panic!("a record replayed into a partition that is loaded"),
        }
    }

    /// The whole log has been replayed. The caller makes the stage active.
    pub fn end_loading(&mut self) -> L {
        match std::mem::replace(self, Stage::Lost) {
            Stage::Loading(loading) => loading,
            Stage::Active(_) | Stage::Lost => panic!("a partition loaded twice"),
        }
    }

    pub fn active(&mut self) -> Option<&mut Runner<M>> {
        match self {
            Stage::Active(runner) => Some(runner),
            Stage::Loading(_) | Stage::Lost => None,
        }
    }

    /// The machine, unless it is loading or lost.
    pub fn machine(&self) -> Option<&M> {
        match self {
            Stage::Active(runner) => Some(runner.machine()),
            Stage::Loading(_) | Stage::Lost => None,
        }
    }

    /// The machine. Only its soft state may be changed.
    pub fn machine_mut(&mut self) -> Option<&mut M> {
        self.active().map(Runner::machine_mut)
    }

    /// Runs a step that no request asked for.
    pub fn step(
        &mut self,
        log: &mut dyn MachineLog<M::Record>,
        now: Now,
        decide: impl FnOnce(&mut M, &mut Step<M>),
    ) -> Answers<M> {
        let answers = self.active().map(|runner| runner.step(log, now, decide)).unwrap_or_default();
        self.note_if_lost();
        answers
    }

    /// Fires the timers that are due, and fails the answers that have waited too long. A timer may set another that is due at
    /// once, and a sweep goes on for as long as it finds something.
    pub fn tick<K>(
        &mut self,
        log: &mut dyn MachineLog<M::Record>,
        now: Now,
        pop_due: impl Fn(&mut M) -> Option<K>,
        fire: impl Fn(&mut M, K, &mut Step<M>),
    ) -> Answers<M> {
        let mut answers = Vec::new();
        while let Some(timer) = self.active().and_then(|runner| pop_due(runner.machine_mut())) {
            answers.extend(self.step(log, now, |machine, step| fire(machine, timer, step)));
        }
        answers.extend(self.expire(now.at));
        answers
    }

    /// Fails the answers that have waited too long.
    pub fn expire(&mut self, now: Instant) -> Answers<M> {
        self.active().map(|runner| runner.expire(now)).unwrap_or_default()
    }

    /// To be called after every request: its append may have failed for good.
    pub fn note_if_lost(&mut self) {
        if matches!(self, Stage::Active(runner) if runner.is_lost()) {
            *self = Stage::Lost;
        }
    }

    pub fn is_lost(&self) -> bool {
        matches!(self, Stage::Lost)
    }

    /// The high watermark of the partition has moved.
    pub fn committed(&mut self, high_watermark: Offset) -> Answers<M> {
        self.active().map(|runner| runner.committed(high_watermark)).unwrap_or_default()
    }

    /// When an answer has waited too long, or the first timer of the machine is due.
    pub fn next_deadline(&self, next_timer: impl FnOnce(&M) -> Option<Instant>) -> Option<Instant> {
        let Stage::Active(runner) = self else { return None };
        [runner.next_deadline(), next_timer(runner.machine())].into_iter().flatten().min()
    }

    /// This broker leads the partition no longer.
    pub fn resign(&mut self) -> Answers<M> {
        self.active().map(Runner::resign).unwrap_or_default()
    }
}
