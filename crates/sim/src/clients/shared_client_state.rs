//! The state that all clients of a run share: the broker addresses, the record checker, and the phase of the run.
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::{Env, Instant};
use protocol::Uuid;
use storage::RareStateCounts;

use crate::invariant_checks::record_invariants::{Receipt, RecordChecker};
use crate::single_broker::rare_state_coverage::Coverage;

/// The state that all simulated clients share. Clones refer to the same state.
#[derive(Clone)]
pub struct ClientContext {
    /// The environment whose clock all clients use.
    pub env: Env,
    pub addresses: Arc<[SocketAddr]>,
    checker: Arc<Mutex<RecordChecker>>,
    state: Arc<Mutex<RunState>>,
}

struct RunState {
    phase: Phase,
    /// The clients send no requests until this time.
    quiet_until: Instant,
    next_mark: u64,
    clients_at_work: usize,
    met: Coverage,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Phase {
    /// Clients produce and consume while faults are injected.
    Load,
    /// Producers send no new batches, and stop once all pending ones are acknowledged.
    Drain,
    /// All clients stop.
    Over,
}

impl ClientContext {
    pub fn new(env: Env, addresses: Arc<[SocketAddr]>, checker: RecordChecker) -> Self {
        let state = RunState {
            phase: Phase::Load,
            quiet_until: Instant(0),
            next_mark: 0,
            clients_at_work: 0,
            met: Coverage::default(),
        };
        Self { env, addresses, checker: Arc::new(Mutex::new(checker)), state: Arc::new(Mutex::new(state)) }
    }

    /// Locks the record checker. The guard must not be held for longer than one statement.
    pub fn checker(&self) -> MutexGuard<'_, RecordChecker> {
        self.checker.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn state(&self) -> MutexGuard<'_, RunState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The common time for all comparisons, since each simulated host's monotonic clock has its own origin.
    pub fn now(&self) -> Instant {
        self.env.clock.now()
    }

    pub fn receipt(&self, generation: usize) -> Receipt {
        Receipt { generation, at: self.now() }
    }

    pub fn phase(&self) -> Phase {
        self.state().phase
    }

    pub fn set_phase(&self, phase: Phase) {
        self.state().phase = phase;
    }

    pub fn idle(&self, span: Duration) -> impl Future<Output = ()> + Send + use<> {
        let until = self.now() + span;
        self.state().quiet_until = until;
        self.env.clock.sleep_until(until)
    }

    pub fn is_quiet(&self) -> bool {
        self.state().quiet_until > self.now()
    }

    /// Waits while the clients are told to be idle. Each client calls this before its next request.
    pub async fn quiet(&self) {
        while self.is_quiet() {
            let until = self.state().quiet_until;
            self.env.clock.sleep_until(until).await;
        }
    }

    pub fn next_mark(&self) -> u64 {
        let mut state = self.state();
        state.next_mark += 1;
        state.next_mark
    }

    pub fn client_began(&self) {
        self.state().clients_at_work += 1;
    }

    pub fn client_ended(&self) {
        self.state().clients_at_work -= 1;
    }

    pub fn met(&self, scene: &str) {
        self.state().met.note(scene);
    }

    pub fn cover_storage(&self, reached: &RareStateCounts) {
        self.state().met.note_engine(reached);
    }

    pub fn coverage(&self) -> Coverage {
        self.state().met.clone()
    }

    pub fn clients_at_work(&self) -> usize {
        self.state().clients_at_work
    }

    /// The id of the current topic with this name, unless it is being deleted.
    pub fn topic_id(&self, name: &str) -> Option<Uuid> {
        use crate::invariant_checks::record_invariants::Deletion;
        let checker = self.checker();
        let mut ids = checker.topics.iter().filter(|(_, topic)| *topic.name == *name && topic.deletion == Deletion::No);
        ids.next().map(|(id, _)| *id)
    }
}
