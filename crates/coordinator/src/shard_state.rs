//! The stages of a coordinator's partition, from loading to the loss of leadership. All coordinators share them.
use env::Instant;
use machine::{CoordinatorRuntime, Now, PartitionWriter, Responses, StateMachine, Step};
use record::Offset;

pub(crate) enum ShardState<L, M: StateMachine> {
    Loading(L),
    Active(CoordinatorRuntime<M>),
    /// The log cannot be written, or another broker leads it now.
    Unloaded,
}

impl<L, M: StateMachine> ShardState<L, M> {
    /// The state into which records are replayed.
    pub fn loading(&mut self) -> &mut L {
        match self {
            ShardState::Loading(loading) => loading,
            ShardState::Active(_) | ShardState::Unloaded => panic!("a record replayed into a partition that is loaded"),
        }
    }

    /// The whole log has been replayed. The caller makes the stage active.
    pub fn end_loading(&mut self) -> L {
        match std::mem::replace(self, ShardState::Unloaded) {
            ShardState::Loading(loading) => loading,
            ShardState::Active(_) | ShardState::Unloaded => panic!("a partition loaded twice"),
        }
    }

    pub fn active(&mut self) -> Option<&mut CoordinatorRuntime<M>> {
        match self {
            ShardState::Active(runtime) => Some(runtime),
            ShardState::Loading(_) | ShardState::Unloaded => None,
        }
    }

    /// The machine, unless it is loading or lost.
    pub fn machine(&self) -> Option<&M> {
        match self {
            ShardState::Active(runtime) => Some(runtime.machine()),
            ShardState::Loading(_) | ShardState::Unloaded => None,
        }
    }

    /// The machine. Only its soft state may be changed.
    pub fn machine_mut(&mut self) -> Option<&mut M> {
        self.active().map(CoordinatorRuntime::machine_mut)
    }

    /// Runs a step that no request asked for.
    pub fn step(
        &mut self,
        log: &mut dyn PartitionWriter<M::Record>,
        now: Now,
        decide: impl FnOnce(&mut M, &mut Step<M>),
    ) -> Responses<M> {
        let answers = self.active().map(|runtime| runtime.step(log, now, decide)).unwrap_or_default();
        self.check_unloaded();
        answers
    }

    /// Fires the timers that are due, and fails the answers that have waited too long. A timer may set another that is due at
    /// once, and a sweep goes on for as long as it finds something.
    pub fn tick<K>(
        &mut self,
        log: &mut dyn PartitionWriter<M::Record>,
        now: Now,
        pop_due: impl Fn(&mut M) -> Option<K>,
        fire: impl Fn(&mut M, K, &mut Step<M>),
    ) -> Responses<M> {
        let mut answers = Vec::new();
        while let Some(timer) = self.active().and_then(|runtime| pop_due(runtime.machine_mut())) {
            answers.extend(self.step(log, now, |machine, step| fire(machine, timer, step)));
        }
        answers.extend(self.expire(now.at));
        answers
    }

    /// Fails the answers that have waited too long.
    pub fn expire(&mut self, now: Instant) -> Responses<M> {
        self.active().map(|runtime| runtime.expire(now)).unwrap_or_default()
    }

    /// To be called after every request: its append may have failed for good.
    pub fn check_unloaded(&mut self) {
        if matches!(self, ShardState::Active(runtime) if runtime.is_unloaded()) {
            *self = ShardState::Unloaded;
        }
    }

    pub fn is_unloaded(&self) -> bool {
        matches!(self, ShardState::Unloaded)
    }

    /// The high watermark of the partition has moved.
    pub fn committed(&mut self, high_watermark: Offset) -> Responses<M> {
        self.active().map(|runtime| runtime.committed(high_watermark)).unwrap_or_default()
    }

    /// When an answer has waited too long, or the first timer of the machine is due.
    pub fn next_deadline(&self, next_timer: impl FnOnce(&M) -> Option<Instant>) -> Option<Instant> {
        let ShardState::Active(runtime) = self else { return None };
        [runtime.next_deadline(), next_timer(runtime.machine())].into_iter().flatten().min()
    }

    /// This broker leads the partition no longer.
    pub fn resign(&mut self) -> Responses<M> {
        self.active().map(CoordinatorRuntime::resign).unwrap_or_default()
    }
}
