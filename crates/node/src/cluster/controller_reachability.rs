//! Tracks since when and why no controller has accepted this broker's heartbeats or registration, and what the operator
//! can do about it. The log, `/health/ready` and the controlled shutdown all use this.
use std::time::Duration;

use broker_services::logging_rate_limit::LogLimit;
use connections::CallError;
use env::Instant;
use protocol::ErrorCode;

/// A shorter loss of contact with the controller is not reported, because a controller election may take this long.
pub(crate) const ELECTION_MAX: Duration = connections::LASTING_AFTER;

#[derive(Default)]
pub(crate) struct ControllerContact {
    /// When the first request after the last accepted one was sent.
    lost_at: Option<Instant>,
    /// A description of the last failure, with advice for the operator.
    cause: Option<String>,
    warnings: LogLimit,
    has_warned: bool,
}

impl ControllerContact {
    pub fn sending(&mut self, now: Instant) {
        self.lost_at.get_or_insert(now);
    }

    pub fn accepted(&mut self) {
        if std::mem::take(&mut self.has_warned) {
            tracing::info!("a controller accepts this broker again");
        }
        (self.lost_at, self.cause) = (None, None);
    }

    pub fn failed(&mut self, cause: String, now: Instant) {
        tracing::debug!(cause, "no controller has accepted a heartbeat or the registration");
        self.cause = Some(cause);
        if let Some(problem) = self.problem(now, ELECTION_MAX)
            && self.warnings.allow(now).is_some()
        {
            self.has_warned = true;
            tracing::warn!("{problem}");
        }
    }

    /// Describes the loss of contact with the controller, if it has lasted for `at_least`.
    pub fn problem(&self, now: Instant, at_least: Duration) -> Option<String> {
        let lost_for = self.lost_at.map(|at| now - at).filter(|lost_for| *lost_for >= at_least)?;
        let cause = self.cause.as_deref().unwrap_or("the active controller does not respond; see its log");
        Some(format!("no controller has accepted this broker for {} s: {cause}", lost_for.as_secs()))
    }
}

const NO_ACTIVE_CONTROLLER: &str =
    "no controller is active; a majority of the controllers must run, and reach each other and this node";

/// Explains to the operator why a request to the controller got no response, and what to do.
pub(crate) fn cause_of_failure(error: &CallError, knows_active: bool) -> String {
    if knows_active { connections::node_error_messages::of_failure(error) } else { NO_ACTIVE_CONTROLLER.to_owned() }
}

/// Explains to the operator an error code that the controller has returned, and what to do.
pub(crate) fn cause_of_refusal(error: ErrorCode) -> String {
    let cause = match error {
        ErrorCode::ClusterAuthorizationFailed => {
            "its principal needs the permission ClusterAction, or to be in super.users"
        }
        ErrorCode::DuplicateBrokerRegistration => {
            "another process has its node.id; give each broker an id of its own. After a crash the id is free within \
             broker.session.timeout.ms"
        }
        ErrorCode::InconsistentClusterId => "it belongs to another cluster; check log.dirs and the list of controllers",
        ErrorCode::InvalidRegistration => "another broker has the same log directories, or the same id",
        ErrorCode::NotController => NO_ACTIVE_CONTROLLER,
        ErrorCode::UnsupportedVersion => "the cluster uses features that this version of Ottla does not have",
        _ => "see the log of the active controller",
    };
    format!("{cause} ({error})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_contact_is_lost_from_the_first_request_that_is_not_accepted() {
        let at = |second| Instant(0) + Duration::from_secs(second);
        let mut contact = ControllerContact::default();
        contact.sending(at(10));
        contact.failed("the cable is cut".to_owned(), at(11));
        contact.sending(at(12));
        assert_eq!(contact.problem(at(14), ELECTION_MAX), None);
        let problem = contact.problem(at(16), ELECTION_MAX);
        assert_eq!(problem.as_deref(), Some("no controller has accepted this broker for 6 s: the cable is cut"));
        contact.accepted();
        assert_eq!(contact.problem(at(60), ELECTION_MAX), None);
    }
}
