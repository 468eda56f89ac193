//! The log levels of this node, which can be changed at runtime (KIP-412). Each logger stands for some crates, and uses
//! the root logger's level unless it has its own. A listener receives the resulting filter directives.
use std::collections::BTreeMap;
use std::str::FromStr;

use env::sync::Mutex;

pub const ROOT: &str = "root";
/// The names of the loggers other than the root logger.
pub const LOGGERS: [&str; 9] =
    ["admin", "controller", "coordinator", "node", "ottla", "quorum", "replication", "server", "storage"];

/// The log levels of Kafka's `LogLevelConfig`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Level {
    Debug,
    Error,
    /// FATAL is treated as ERROR, because `tracing` has no higher level.
    Fatal,
    Info,
    Trace,
    Warn,
}

impl Level {
    pub const ALL: [Level; 6] = [Level::Debug, Level::Error, Level::Fatal, Level::Info, Level::Trace, Level::Warn];

    pub fn name(self) -> &'static str {
        match self {
            Level::Debug => "DEBUG",
            Level::Error => "ERROR",
            Level::Fatal => "FATAL",
            Level::Info => "INFO",
            Level::Trace => "TRACE",
            Level::Warn => "WARN",
        }
    }

    fn directive(self) -> String {
        (if self == Level::Fatal { Level::Error } else { self }).name().to_ascii_lowercase()
    }
}

/// Parses a log level, which must be in upper case as in Kafka.
impl FromStr for Level {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        Level::ALL.into_iter().find(|level| level.name() == text).ok_or(())
    }
}

pub struct Loggers(Mutex<LoggerLevels>);

struct LoggerLevels {
    root: Level,
    /// The levels of the loggers that do not inherit the root level.
    crates: BTreeMap<&'static str, Level>,
    listener: Option<Box<Listener>>,
}

/// Receives the `tracing` filter directives, such as `info,storage=debug`.
type Listener = dyn Fn(&str) + Send;

impl Default for Loggers {
    fn default() -> Self {
        Self(Mutex::new(LoggerLevels { root: Level::Info, crates: BTreeMap::new(), listener: None }))
    }
}

impl Loggers {
    /// Sets the initial levels from `directives`, and calls `listener` after every later change. A directive that does
    /// not set the level of a known logger is dropped with the first change.
    pub fn connect(&self, directives: &str, listener: impl Fn(&str) + Send + 'static) {
        let mut state = self.0.lock();
        for directive in directives.split(',') {
            let (name, level) = directive.trim().split_once('=').unwrap_or((ROOT, directive.trim()));
            if let (Ok(level), true) = (level.to_ascii_uppercase().parse(), exists(name)) {
                state.set(name, Some(level));
            }
        }
        state.listener = Some(Box::new(listener));
    }

    /// Returns the effective level of each logger, starting with the root logger.
    pub fn levels(&self) -> Vec<(&'static str, Level)> {
        let state = self.0.lock();
        let named = LOGGERS.iter().map(|logger| (*logger, state.crates.get(logger).copied().unwrap_or(state.root)));
        [(ROOT, state.root)].into_iter().chain(named).collect()
    }

    /// Applies these level changes atomically. A level of `None` makes a logger inherit the root level.
    pub fn alter(&self, changes: &[(&str, Option<Level>)]) {
        let mut state = self.0.lock();
        changes.iter().for_each(|(name, level)| state.set(name, *level));
        let directives = state.directives();
        tracing::info!(directives, "log levels changed");
        if let Some(listener) = &state.listener {
            listener(&directives);
        }
    }
}

impl LoggerLevels {
    fn set(&mut self, name: &str, level: Option<Level>) {
        let logger = LOGGERS.iter().find(|logger| **logger == name);
        match (logger, level) {
            (Some(logger), Some(level)) => drop(self.crates.insert(logger, level)),
            (Some(logger), None) => drop(self.crates.remove(logger)),
            (None, Some(level)) if name == ROOT => self.root = level,
            (None, _) => {}
        }
    }

    fn directives(&self) -> String {
        let crates = self.crates.iter().map(|(logger, level)| format!(",{logger}={}", level.directive()));
        format!("{}{}", self.root.directive(), crates.collect::<String>())
    }
}

pub fn exists(name: &str) -> bool {
    name == ROOT || LOGGERS.contains(&name)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_logger_inherits_the_root_level_until_it_has_its_own() {
        let loggers = Loggers::default();
        let heard = Arc::<Mutex<Vec<String>>>::default();
        let listener = heard.clone();
        loggers.connect("warn,storage=debug,hyper::x=trace", move |directives| {
            listener.lock().push(directives.to_owned());
        });
        let level = |name: &str| loggers.levels().into_iter().find(|(logger, _)| *logger == name).unwrap().1;
        assert_eq!((level(ROOT), level("server"), level("storage")), (Level::Warn, Level::Warn, Level::Debug));
        loggers.alter(&[(ROOT, Some(Level::Fatal)), ("server", Some(Level::Trace)), ("storage", None)]);
        assert_eq!((level("server"), level("storage"), level("quorum")), (Level::Trace, Level::Fatal, Level::Fatal));
        assert_eq!(*heard.lock(), ["error,server=trace"]);
    }

    #[test]
    fn levels_are_kafkas_and_in_capitals() {
        assert_eq!("WARN".parse(), Ok(Level::Warn));
        assert_eq!("warn".parse::<Level>(), Err(()));
    }
}
