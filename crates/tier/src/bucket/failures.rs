//! Tells a lasting failure of the object store from a passing one, and logs it. Reads, writes and deletes are judged
//! apart, since a store may allow one and refuse another.
use std::ops::Range;
use std::time::Duration;

use env::Instant;
use env::objects::ObjectError;
use env::sync::Mutex;

use super::Priority;

/// How long all requests of a kind must fail to be a problem. A refusal is one at once.
const LASTING: Duration = Duration::from_secs(10);
/// A failure that has not recurred for this long ends with the success of any kind of request.
const OUTDATED: Duration = Duration::from_secs(60);
const LOG_INTERVAL: Duration = Duration::from_secs(60);
const KINDS: [&str; 3] = ["Reads from", "Writes to", "Deletes in"];

#[derive(Default)]
pub(super) struct Failures(Mutex<[Kind; 3]>);

#[derive(Default)]
struct Kind {
    succeeded_at: Instant,
    /// From the start of the first request that failed since the last success, to the end of the latest.
    failing: Option<Range<Instant>>,
    problem: Option<String>,
    next_log_at: Instant,
    /// Whether the log has the current problem, and so must also get its end.
    is_logged: bool,
}

impl Failures {
    pub(super) fn problem(&self) -> Option<String> {
        self.0.lock().iter().find_map(|kind| kind.problem.clone())
    }

    pub(super) fn succeeded(&self, priority: Priority, now: Instant) {
        let mut kinds = self.0.lock();
        let kind = &mut kinds[priority as usize];
        (kind.succeeded_at, kind.failing, kind.problem) = (now, None, None);
        if std::mem::take(&mut kind.is_logged) {
            tracing::info!("{} the object store succeed again.", KINDS[priority as usize]);
        }
        for kind in kinds.iter_mut() {
            if kind.failing.take_if(|failing| now.since(failing.end) >= OUTDATED).is_some() {
                kind.problem = None;
            }
        }
    }

    pub(super) fn failed(&self, priority: Priority, key: &str, error: &ObjectError, during: Range<Instant>) {
        tracing::debug!(key, ?priority, "A request to the object store failed. {error}");
        let mut kinds = self.0.lock();
        let (kind, now) = (&mut kinds[priority as usize], during.end);
        let since = kind.failing.as_ref().map_or(during.start.max(kind.succeeded_at), |failing| failing.start);
        kind.failing = Some(since..now);
        if now.since(since) < LASTING && !matches!(error, ObjectError::Refused(_)) {
            return;
        }
        let problem = format!("{} the object store fail. {error}", KINDS[priority as usize]);
        if now >= kind.next_log_at {
            tracing::warn!(key, "{problem}");
            (kind.next_log_at, kind.is_logged) = (now + LOG_INTERVAL, true);
        }
        kind.problem = Some(problem);
    }
}
