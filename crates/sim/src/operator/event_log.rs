//! The event log of a simulation with a human administrator (the operator): lines for examining a failure, and counts
//! that show what was tested. It outlives the simulation, so it can be read after a panic.
use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use env::sim::World;
use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

/// The events of one simulation. Clones share the same log.
#[derive(Clone, Default)]
pub struct EventLog(Arc<Mutex<EventLogState>>);

#[derive(Default)]
struct EventLogState {
    lines: Vec<String>,
    counts: BTreeMap<String, u64>,
}

/// A violated guarantee, which fails the seed.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The kind of failure, by which failing seeds are grouped.
    pub kind: &'static str,
    pub details: String,
}

impl Failure {
    pub fn new(kind: &'static str, details: String) -> Self {
        Self { kind, details }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.kind, self.details)
    }
}

impl EventLog {
    fn state(&self) -> MutexGuard<'_, EventLogState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts the event `what`, and writes it to the event log, the trace and the node log.
    pub(super) fn note(&self, world: &World, what: impl Into<String>, details: &str) {
        let what = what.into();
        let line = format!("{:8.3} s  {what}  {details}", world.now().0 as f64 / 1e9);
        world.note(&line);
        tracing::info!("OPERATOR: {what}  {details}");
        self.state().lines.push(line);
        self.count(what, 1);
    }

    pub(super) fn count(&self, what: impl Into<String>, times: u64) {
        *self.state().counts.entry(what.into()).or_default() += times;
    }

    pub(super) fn len(&self) -> usize {
        self.state().lines.len()
    }

    /// Whether `text` occurs after the first `skipped` lines.
    pub(super) fn mentions(&self, text: &str, skipped: usize) -> bool {
        self.state().lines[skipped..].iter().any(|line| line.contains(text))
    }

    pub fn lines(&self) -> Vec<String> {
        self.state().lines.clone()
    }

    pub fn counts(&self) -> BTreeMap<String, u64> {
        self.state().counts.clone()
    }
}

/// Copies the nodes' log messages into the event log, where the simulated administrator reads them.
impl<S: Subscriber> Layer<S> for EventLog {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut line = format!("{:12}{}", "", event.metadata().level());
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = write!(line, " {field}={value:?}");
        });
        self.state().lines.push(line);
    }
}
