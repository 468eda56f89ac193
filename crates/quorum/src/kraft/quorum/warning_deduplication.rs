//! Logs problems with other nodes and with files without flooding the log. Failed requests are retried, so each problem
//! is logged once, and again only if it returns after having ended.
use std::collections::BTreeMap;
use std::time::Duration;

use env::Instant;

use crate::kraft::state_machine::Anomaly;

#[derive(Default)]
pub struct ProblemLog {
    /// When each problem last occurred, keyed by its message.
    problems: BTreeMap<String, Instant>,
    /// The last problem that keeps a replica from following its leader, and when it occurred.
    stall: Option<(String, Instant)>,
    /// When the latest series of refused fetches began, and when its last one occurred.
    refusals: Option<(Instant, Instant)>,
}

/// A problem that has not occurred for this long has ended. The maximum retry backoff is much shorter.
const OVER_AFTER: Duration = Duration::from_secs(60);
/// A replication stall has ended if its error has not recurred for this long. Retries are much more frequent.
const STALL_OVER_AFTER: Duration = Duration::from_secs(10);
/// Refused fetches are an error after this long. A controller that starts refuses them until it has loaded the ACLs.
const REFUSAL_ERROR_AFTER: Duration = Duration::from_secs(60);
/// The maximum number of remembered problems, since peers influence the messages. Further ones are not logged.
const PROBLEMS_MAX: usize = 1_000;

impl ProblemLog {
    pub fn warn(&mut self, problem: &str, now: Instant) {
        if self.is_new(problem, now) {
            tracing::warn!("{problem}");
        }
    }

    pub fn log_anomaly(&mut self, anomaly: &Anomaly, now: Instant) {
        let problem = anomaly.to_string();
        if let Anomaly::TruncationBelowCommitted { .. }
        | Anomaly::FetchRefused { .. }
        | Anomaly::FollowerKnowsMore { .. }
        | Anomaly::BadBatch { .. }
        | Anomaly::VoterIdShared { .. }
        | Anomaly::TwoLeaders { .. } = anomaly
        {
            self.stall = Some((problem.clone(), now));
        }
        match anomaly {
            // These anomalies are configuration mistakes, so they are warnings and not errors.
            Anomaly::InvalidRequest { .. }
            | Anomaly::OtherVoters { .. }
            | Anomaly::VoterHasOtherDisk { .. }
            | Anomaly::UnreachableVoter { .. } => self.warn(&problem, now),
            Anomaly::TruncatedAfterAbsence { .. } => self.warn(&problem, now),
            Anomaly::FetchRefused { .. } => self.log_refusal(&problem, now),
            _ if self.is_new(&problem, now) => tracing::error!("{problem}"),
            _ => {}
        }
    }

    /// The problem that currently keeps a replica from following its leader, if there is one.
    pub fn stall(&self, now: Instant) -> Option<&str> {
        self.stall.as_ref().filter(|(_, at)| now - *at < STALL_OVER_AFTER).map(|(problem, _)| problem.as_str())
    }

    /// Logs a refused fetch as a warning, and as an error once the refusals have lasted.
    fn log_refusal(&mut self, problem: &str, now: Instant) {
        let ongoing = self.refusals.filter(|(_, last_at)| now - *last_at < STALL_OVER_AFTER);
        let first_at = ongoing.map_or(now, |(first_at, _)| first_at);
        self.refusals = Some((first_at, now));
        if now - first_at < REFUSAL_ERROR_AFTER {
            return self.warn(problem, now);
        }

        let lasting = format!("{problem}. Fetches have been refused for at least {} s", REFUSAL_ERROR_AFTER.as_secs());
        if self.is_new(&lasting, now) {
            tracing::error!("{lasting}");
        }
    }

    /// Records an occurrence of the problem, and returns whether it should be logged.
    fn is_new(&mut self, problem: &str, now: Instant) -> bool {
        self.problems.retain(|_, at| now - *at < OVER_AFTER);
        if let Some(at) = self.problems.get_mut(problem) {
            *at = now;
            return false;
        }
        let is_logged = self.problems.len() < PROBLEMS_MAX;
        if is_logged {
            self.problems.insert(problem.to_owned(), now);
        }
        is_logged
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::default() + Duration::from_secs(seconds)
    }

    #[test]
    fn a_problem_is_logged_once_until_it_has_ended() {
        let mut log = ProblemLog::default();
        assert!(log.is_new("node 2 is of another cluster", at(0)));
        assert!((1..200).all(|second| !log.is_new("node 2 is of another cluster", at(second))));
        assert!(log.is_new("node 3 is of another cluster", at(200)), "another node");
        assert!(log.is_new("node 2 is of another cluster", at(300)), "it was over");
    }

    #[test]
    fn the_number_of_remembered_problems_is_bounded() {
        let mut log = ProblemLog::default();
        let news = (0..5_000).filter(|number| log.is_new(&number.to_string(), at(0))).count();
        assert_eq!((news, log.problems.len()), (PROBLEMS_MAX, PROBLEMS_MAX));
        assert!(log.is_new("later", at(100)));
    }
}
