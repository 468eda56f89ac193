//! What all clients of a run share: where the brokers are, which topics there are, the ledger, and when to stop.
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::{Env, Instant};
use protocol::Uuid;
use storage::Reached;

use crate::checks::records::{Receipt, RecordChecker};
use crate::single::coverage::Coverage;

/// Cheap to clone; every clone is the same.
#[derive(Clone)]
pub struct ClientContext {
    /// All clients go by its clock.
    pub env: Env,
    pub addresses: Arc<[SocketAddr]>,
    checker: Arc<Mutex<RecordChecker>>,
    state: Arc<Mutex<RunState>>,
}

struct RunState {
    phase: Phase,
    /// Until then the clients rest.
    quiet_until: Instant,
    next_mark: u64,
    clients_at_work: usize,
    met: Coverage,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Phase {
    /// Producers send, consumers read, faults strike.
    Load,
    /// Producers send nothing new, and end once all they sent has an answer.
    Drain,
    /// Everybody ends.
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

    /// Nobody may hold the ledger for longer than a statement.
    pub fn checker(&self) -> MutexGuard<'_, RecordChecker> {
        self.checker.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn state(&self) -> MutexGuard<'_, RunState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The time for all comparisons, since the clock of each machine begins elsewhere.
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

    /// Waits until the rest of the clients is over. Each client calls this before it goes on.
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

    pub fn cover_storage(&self, reached: &Reached) {
        self.state().met.note_engine(reached);
    }

    pub fn coverage(&self) -> Coverage {
        self.state().met.clone()
    }

    pub fn clients_at_work(&self) -> usize {
        self.state().clients_at_work
    }

    /// The present topic of this name, if it is not being deleted.
    pub fn topic_id(&self, name: &str) -> Option<Uuid> {
        use crate::checks::records::Deletion;
        let checker = self.checker();
        let mut ids = checker.topics.iter().filter(|(_, topic)| *topic.name == *name && topic.deletion == Deletion::No);
        ids.next().map(|(id, _)| *id)
    }
}
