//! The lifecycle of a coordinator shard: loading, active and unloaded. All coordinators share it.
use crate::runtime::{CoordinatorRuntime, Now, PartitionWriter, Responses, StateMachine, Step};
use env::Instant;
use record::Offset;

pub(crate) enum ShardState<L, M: StateMachine> {
    Loading(L),
    Active(CoordinatorRuntime<M>),
    /// The log cannot be written, or another broker leads the partition now.
    Unloaded,
}

impl<L, M: StateMachine> ShardState<L, M> {
    /// The state into which records are replayed. Panics unless the shard is loading.
    pub fn loading(&mut self) -> &mut L {
        match self {
            ShardState::Loading(loading) => loading,
            ShardState::Active(_) | ShardState::Unloaded => panic!("a record was replayed after the load had ended"),
        }
    }

    /// Takes the replayed state at the end of the load. The caller then makes the shard active.
    pub fn end_loading(&mut self) -> L {
        match std::mem::replace(self, ShardState::Unloaded) {
            ShardState::Loading(loading) => loading,
            ShardState::Active(_) | ShardState::Unloaded => panic!("the partition was loaded twice"),
        }
    }

    pub fn active(&mut self) -> Option<&mut CoordinatorRuntime<M>> {
        match self {
            ShardState::Active(runtime) => Some(runtime),
            ShardState::Loading(_) | ShardState::Unloaded => None,
        }
    }

    /// The state machine, if the shard is active.
    pub fn machine(&self) -> Option<&M> {
        match self {
            ShardState::Active(runtime) => Some(runtime.machine()),
            ShardState::Loading(_) | ShardState::Unloaded => None,
        }
    }

    /// The state machine, if the shard is active. The caller may change only state that is not persisted.
    pub fn machine_mut(&mut self) -> Option<&mut M> {
        self.active().map(CoordinatorRuntime::machine_mut)
    }

    /// Runs an operation that belongs to no request.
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

    /// Fires timers until none is due, and fails deferred responses that have timed out.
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

    /// Fails the deferred responses that have timed out.
    pub fn expire(&mut self, now: Instant) -> Responses<M> {
        self.active().map(|runtime| runtime.expire(now)).unwrap_or_default()
    }

    /// Marks the shard as unloaded if an append has failed fatally. It must be called after every request.
    pub fn check_unloaded(&mut self) {
        if matches!(self, ShardState::Active(runtime) if runtime.is_unloaded()) {
            *self = ShardState::Unloaded;
        }
    }

    pub fn is_unloaded(&self) -> bool {
        matches!(self, ShardState::Unloaded)
    }

    /// Advances the high watermark, and returns the responses that were waiting for it.
    pub fn committed(&mut self, high_watermark: Offset) -> Responses<M> {
        self.active().map(|runtime| runtime.committed(high_watermark)).unwrap_or_default()
    }

    /// The earlier of the next response timeout and the state machine's next timer.
    pub fn next_deadline(&self, next_timer: impl FnOnce(&M) -> Option<Instant>) -> Option<Instant> {
        let ShardState::Active(runtime) = self else { return None };
        [runtime.next_deadline(), next_timer(runtime.machine())].into_iter().flatten().min()
    }

    /// Fails all pending requests because this broker no longer leads the partition.
    pub fn resign(&mut self) -> Responses<M> {
        self.active().map(CoordinatorRuntime::resign).unwrap_or_default()
    }
}
