//! The teardown of all nodes of a run. It fails on a panic, even one that a node has contained, on an unexpected exit, on
//! an undeclared ERROR, and on a secret in a log line of any level. It adds no event to a simulation.
//!
//! A simulation never leaves its thread, so the functions here act on the teardown that watches the calling thread. A
//! declaration holds for all nodes, from the call to the end of the run.
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt::{self, Write as _};
use std::panic::PanicHookInfo;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, Once, PoisonError};

use env::sim::{Report, Settings, World};
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Dispatch, Event, Level, Metadata, Subscriber, dispatcher, span};

const FINDINGS_MAX: usize = 20;
/// A step in which the power fails runs to its end. A real node would no longer log the error of that disk call.
const POWER_IS_OFF: &str = "the power of the simulated disk is off";

/// Whether any run of this process has had a secret. Until then the levels below ERROR stay off, and cost nothing.
static HAS_SECRETS: AtomicBool = AtomicBool::new(false);

thread_local! {
    static CURRENT: RefCell<Option<Arc<Mutex<State>>>> = const { RefCell::new(None) };
    /// Whether the outer subscriber wants the event that this thread is about to log.
    static IS_FORWARDED: Cell<bool> = const { Cell::new(false) };
}

pub struct Teardown {
    state: Arc<Mutex<State>>,
    log: Dispatch,
}

#[derive(Default)]
pub(crate) struct State {
    expected_errors: BTreeSet<&'static str>,
    expected_exits: BTreeSet<&'static str>,
    secrets: BTreeSet<String>,
    findings: Vec<String>,
}

/// Runs a scenario like [`env::sim::simulate`], and then panics if the teardown fails.
pub fn simulate<T, F>(settings: Settings, scenario: impl FnOnce(World) -> F) -> (T, Report)
where
    T: Send + 'static,
    F: Future<Output = T> + Send + 'static,
{
    let teardown = Teardown::begin();
    let output = teardown.watch(|| env::sim::simulate(settings, scenario));
    teardown.check().unwrap_or_else(|findings| panic!("the teardown fails:\n{findings}"));
    output
}

/// Allows the ERROR lines that contain one of these texts.
pub fn expect_errors(texts: &[&'static str]) {
    with_current(|state| state.expected_errors.extend(texts));
}

/// Returns a function that excuses the ERROR lines with this text from now until its call.
pub fn excuse_errors_from_now(text: &'static str) -> impl FnOnce() {
    let mut known = 0;
    with_current(|state| known = state.findings.len());
    move || {
        with_current(|state| {
            let later = state.findings.split_off(known);
            state.findings.extend(later.into_iter().filter(|finding| !finding.contains(text)));
        });
    }
}

/// Allows nodes to exit for a reason that contains one of these texts.
pub fn expect_exits(texts: &[&'static str]) {
    with_current(|state| state.expected_exits.extend(texts));
}

/// Names a secret that is in no node's configuration, such as the password of a client.
pub fn add_secret(secret: &str) {
    with_current(|state| state.add_secrets(vec![secret.to_owned()]));
}

/// Reports that a node has ended by itself.
pub fn note_exit(node_id: i32, reason: &str) {
    with_current(|state| {
        if !state.expected_exits.iter().any(|text| reason.contains(text)) {
            state.add_finding(format!("an unexpected exit of node {node_id}: {reason}"));
        }
    });
}

/// Replaces the panic hook of the process, in such a way that teardowns still see each panic.
pub fn set_panic_hook(hook: Box<dyn Fn(&PanicHookInfo<'_>) + Send + Sync>) {
    std::panic::set_hook(Box::new(move |panic| {
        if let Some(state) = CURRENT.with_borrow(Clone::clone) {
            lock(&state).add_finding(format!("a panic: {panic}"));
        }
        hook(panic);
    }));
}

pub(crate) fn with_current(act: impl FnOnce(&mut State)) {
    let state = CURRENT.with_borrow(Clone::clone).expect("nodes need a teardown: use `sim_cluster::simulate`");
    act(&mut lock(&state));
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Teardown {
    /// The subscriber that the calling thread has now keeps getting the log.
    pub fn begin() -> Self {
        static SETUP: Once = Once::new();
        SETUP.call_once(|| {
            set_panic_hook(std::panic::take_hook());
            // While only one subscriber exists, `tracing` lets the first thread that reaches a log statement decide for
            // all threads whether it is enabled. That may be a thread without a teardown.
            std::mem::forget(Dispatch::new(LogReader { state: Arc::default(), outer: Dispatch::none() }));
        });

        let state = Arc::new(Mutex::new(State { expected_errors: [POWER_IS_OFF].into(), ..State::default() }));
        let reader = LogReader { state: state.clone(), outer: dispatcher::get_default(Dispatch::clone) };
        Self { state, log: Dispatch::new(reader) }
    }

    /// Watches all that the calling thread does in `run`.
    pub fn watch<T>(&self, run: impl FnOnce() -> T) -> T {
        struct Restore(Option<Arc<Mutex<State>>>);
        impl Drop for Restore {
            fn drop(&mut self) {
                CURRENT.set(self.0.take());
            }
        }

        let _restore = Restore(CURRENT.replace(Some(self.state.clone())));
        dispatcher::with_default(&self.log, run)
    }

    /// Returns the findings so far as an error, if there are any.
    pub fn check(&self) -> Result<(), String> {
        let findings = &lock(&self.state).findings;
        if findings.is_empty() { Ok(()) } else { Err(findings.join("\n")) }
    }
}

impl State {
    pub(crate) fn add_secrets(&mut self, secrets: Vec<String>) {
        if !secrets.is_empty() {
            self.secrets.extend(secrets);
            HAS_SECRETS.store(true, Ordering::Relaxed);
            tracing::callsite::rebuild_interest_cache();
        }
    }

    fn add_finding(&mut self, finding: String) {
        if self.findings.len() < FINDINGS_MAX && !self.findings.contains(&finding) {
            self.findings.push(finding);
        }
    }
}

/// Whether the nodes' log is printed, to find out why a test fails.
static PRINTS_LOG: LazyLock<bool> =
    LazyLock::new(|| env::process::variables().iter().any(|(name, _)| name == "OTTLA_PRINT_LOG"));

/// Examines each log line, and passes it on. Nodes have no spans.
struct LogReader {
    state: Arc<Mutex<State>>,
    outer: Dispatch,
}

impl LogReader {
    fn examines(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == Level::ERROR || *PRINTS_LOG || !lock(&self.state).secrets.is_empty()
    }
}

impl Subscriber for LogReader {
    fn register_callsite(&self, _: &'static Metadata<'static>) -> Interest {
        Interest::sometimes()
    }

    /// `tracing` takes the highest hint of all subscribers, and so also respects that of the outer one.
    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(if HAS_SECRETS.load(Ordering::Relaxed) || *PRINTS_LOG { LevelFilter::TRACE } else { LevelFilter::ERROR })
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        IS_FORWARDED.set(self.outer.enabled(metadata));
        IS_FORWARDED.get() || self.examines(metadata)
    }

    fn event(&self, event: &Event<'_>) {
        if IS_FORWARDED.get() {
            self.outer.event(event);
        }
        if !self.examines(event.metadata()) {
            return;
        }

        let mut line = format!("{}:", event.metadata().target());
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = write!(line, " {field}={value:?}");
        });

        if *PRINTS_LOG {
            eprintln!("{} {line}", event.metadata().level());
        }

        let mut state = lock(&self.state);
        if state.secrets.iter().any(|secret| line.contains(secret)) {
            state.add_finding(format!("a secret in the log: {line}"));
        }
        if *event.metadata().level() == Level::ERROR && !state.expected_errors.iter().any(|text| line.contains(text)) {
            state.add_finding(format!("an undeclared ERROR: {line}"));
        }
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
