//! Rate-limits every log statement at INFO and above. Each statement has its own limits, so a flood of one never hides
//! another. The limiter reads no clock: [`report_every_minute`] starts each new minute.
use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use env::Clock;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

/// How many lines a statement may log at once. A failover logs one for each partition or group.
const BURST_LINES: u32 = 1_000;
/// How many lines of its burst allowance a statement regains each minute.
const LINES_PER_MINUTE: u32 = 60;
/// How often an identical line is logged in one minute. Further copies are dropped without using the burst allowance.
const COPIES_PER_MINUTE: u32 = 5;
/// How much of a suppressed line the report quotes.
const SAMPLE_BYTES_MAX: usize = 300;

#[derive(Clone, Default)]
pub struct LogLimiter {
    /// The state of each log statement, by its location in the source.
    statements: Arc<Mutex<BTreeMap<&'static str, Statement>>>,
    is_closed: Arc<AtomicBool>,
}

#[derive(Default)]
struct Statement {
    burst_used: u32,
    /// How often each line was logged in this minute, by its hash. It has at most `BURST_LINES` entries.
    copies: BTreeMap<u64, u32>,
    suppressed: Option<Suppressed>,
}

struct Suppressed {
    count: u64,
    is_error: bool,
    /// The first suppressed line, which the report quotes.
    sample: String,
}

impl LogLimiter {
    /// Logs how many lines of each statement were suppressed, and begins a new minute.
    pub fn end_minute(&self) {
        let mut statements = self.statements.lock().unwrap_or_else(PoisonError::into_inner);
        let reports: Vec<Suppressed> = statements.values_mut().filter_map(Statement::end_minute).collect();
        drop(statements);
        for Suppressed { count, is_error, sample } in reports {
            // Suppressed errors are reported as errors, so that the report appears even at level ERROR.
            match is_error {
                true => tracing::error!("suppressed {count} lines like this one: {sample}"),
                false => tracing::warn!("suppressed {count} lines like this one: {sample}"),
            }
        }
    }

    /// Reports the suppressed lines, and drops all later ones.
    pub fn close(&self) {
        self.end_minute();
        self.is_closed.store(true, Ordering::Release);
    }
}

pub async fn report_every_minute(limiter: LogLimiter, clock: Arc<dyn Clock>) {
    loop {
        clock.sleep_until(clock.now() + Duration::from_secs(60)).await;
        limiter.end_minute();
    }
}

impl<S: Subscriber> Layer<S> for LogLimiter {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        if self.is_closed.load(Ordering::Acquire) {
            return false;
        }

        let metadata = event.metadata();
        if *metadata.level() > Level::INFO || metadata.target() == module_path!() {
            return true;
        }
        let mut line = Line::default();
        event.record(&mut line);
        let mut statements = self.statements.lock().unwrap_or_else(PoisonError::into_inner);
        statements.entry(metadata.name()).or_default().admit(line.0, *metadata.level())
    }
}

impl Statement {
    fn admit(&mut self, mut line: String, level: Level) -> bool {
        if self.burst_used < BURST_LINES {
            let mut hasher = DefaultHasher::new();
            line.hash(&mut hasher);
            let copies = self.copies.entry(hasher.finish()).or_default();
            if *copies < COPIES_PER_MINUTE {
                *copies += 1;
                self.burst_used += 1;
                return true;
            }
        }
        let first = || {
            line.truncate(line.floor_char_boundary(SAMPLE_BYTES_MAX));
            Suppressed { count: 0, is_error: level == Level::ERROR, sample: line }
        };
        self.suppressed.get_or_insert_with(first).count += 1;
        false
    }

    fn end_minute(&mut self) -> Option<Suppressed> {
        self.burst_used = self.burst_used.saturating_sub(LINES_PER_MINUTE);
        self.copies.clear();
        self.suppressed.take()
    }
}

/// The message and the fields of an event, as the log shows them.
#[derive(Default)]
struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a string does not fail.
        let _ = match field.name() {
            "message" => write!(self.0, "{value:?}"),
            name => write!(self.0, " {name}={value:?}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[derive(Clone, Default)]
    struct Logged(Arc<Mutex<Vec<String>>>);

    impl<S: Subscriber> Layer<S> for Logged {
        fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
            let mut line = Line::default();
            event.record(&mut line);
            self.0.lock().unwrap().push(line.0);
        }
    }

    fn logged(run: impl FnOnce(&LogLimiter)) -> Vec<String> {
        let (logged, limiter) = (Logged::default(), LogLimiter::default());
        let subscriber = tracing_subscriber::registry().with(logged.clone()).with(limiter.clone());
        tracing::subscriber::with_default(subscriber, || run(&limiter));
        std::mem::take(&mut *logged.0.lock().unwrap())
    }

    #[test]
    fn a_flood_gets_its_burst_and_then_sixty_lines_a_minute_and_hides_no_other_statement() {
        let lines = logged(|limiter| {
            for _ in 0..2 {
                (0..5_000).for_each(|number| tracing::info!(number, "flood"));
                tracing::info!("other");
                limiter.end_minute();
            }
        });
        assert_eq!(
            lines[999..1_002],
            ["flood number=999", "other", "suppressed 4000 lines like this one: flood number=1000"]
        );
        assert_eq!(
            lines[1_061..],
            ["flood number=59", "other", "suppressed 4940 lines like this one: flood number=60"]
        );
    }

    #[test]
    fn a_closed_log_ends_with_the_report_of_its_suppressed_lines() {
        let lines = logged(|limiter| {
            (0..6).for_each(|_| tracing::warn!("refused"));
            limiter.close();
            tracing::error!("a task has ended");
        });
        assert_eq!(lines[5..], ["suppressed 1 lines like this one: refused"]);
    }

    #[test]
    fn copies_of_one_line_hide_no_other_line_of_their_statement() {
        let lines = logged(|limiter| {
            let refuse = |broker: i32| tracing::warn!(broker, "refused");
            (0..5_000).for_each(|_| refuse(1));
            refuse(2);
            limiter.end_minute();
            refuse(1);
            limiter.end_minute();
        });
        assert_eq!(lines[..5], ["refused broker=1"; 5]);
        assert_eq!(
            lines[5..],
            ["refused broker=2", "suppressed 4995 lines like this one: refused broker=1", "refused broker=1"]
        );
    }

    #[test]
    fn debug_lines_are_not_limited() {
        assert_eq!(logged(|_| (0..5_000).for_each(|_| tracing::debug!("detail"))).len(), 5_000);
    }
}
