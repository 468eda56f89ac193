//! The steps of a broker's removal that follow its drain: a combined node leaves the metadata quorum, the operator stops
//! the process, and the controller unregisters the broker. Each step finds its state in the cluster, so it can be resumed.
use env::collections::ColdSort;
use private_api::admin_messages::{BrokerStatus, Status};
use private_api::moves::Reason;

use super::balancing::{self, Refusal};
use super::operation_progress::{Progress, observer};
use super::quorum::{self, VoterState};
use crate::{Error, ErrorKind, Session};

/// A quorum with fewer voters does not survive the failure of one.
const VOTERS_FOR_ONE_FAILURE: usize = 3;
/// If a broker is still registered this long after it was fenced, the operator is told why.
const UNREGISTRATION_EXPECTED_MS: u64 = 3_000;

/// What the removal of some brokers means for the metadata quorum.
#[derive(Debug, Default, Eq, PartialEq)]
pub struct QuorumChange {
    /// The voters that leave. Those that are away come first, so that a majority runs after each step.
    pub leaving: Vec<i32>,
    pub remaining: Vec<i32>,
    pub warning: Option<String>,
}

/// The nodes that must leave the quorum with their brokers. One that is only a controller now stays, also once its broker
/// has been unregistered.
pub fn leaving_voters(status: &Status, ids: &[i32]) -> Vec<i32> {
    let combined = status.brokers.iter().filter(|it| it.is_voter && !it.is_controller_only);
    combined.map(|it| it.id).filter(|id| ids.contains(id)).collect()
}

pub async fn plan_quorum_change(session: &Session, ids: &[i32]) -> Result<Result<QuorumChange, Refusal>, Error> {
    let quorum = session.across_restarts(|| quorum::describe(session)).await?;
    Ok(quorum.map_or(Ok(QuorumChange::default()), |quorum| QuorumChange::of(&quorum.voter_states, ids)))
}

impl QuorumChange {
    fn of(voters: &[VoterState], ids: &[i32]) -> Result<QuorumChange, Refusal> {
        let (mut leaving, remaining): (Vec<_>, Vec<_>) = voters.iter().partition(|voter| ids.contains(&voter.id));
        leaving.cold_sort_by_key(|voter| (voter.state != "away", voter.role == "leader"));
        let away: Vec<String> = remaining.iter().filter(|it| it.state == "away").map(|it| it.id.to_string()).collect();
        let mut change = QuorumChange {
            leaving: leaving.iter().map(|voter| voter.id).collect(),
            remaining: remaining.iter().map(|voter| voter.id).collect(),
            warning: None,
        };
        let count = remaining.len();
        let refusal = |reason: String, is_retriable| Err(Refusal { reasons: vec![reason], is_retriable });
        if leaving.is_empty() {
            return Ok(change);
        }
        if count == 0 {
            let reason = "The metadata quorum would lose its last voter. Add another controller first, with \
                          `ottla cluster voter add`.";
            return refusal(reason.to_owned(), false);
        }
        if (count - away.len()) * 2 <= count {
            let away = away.join(", ");
            let reason = format!(
                "The remaining voters would have no running majority, because voter {away} is away. Start it, or take \
                 it out of the quorum first."
            );
            return refusal(reason, true);
        }
        change.warning = (count < VOTERS_FOR_ONE_FAILURE).then(|| {
            let voters = if count == 1 { "one voter" } else { "two voters" };
            format!(
                "The metadata quorum will have {voters}, and stops whenever a voter is down. `ottla cluster voter add` \
                 adds another controller."
            )
        });
        Ok(change)
    }
}

/// Takes one of these brokers out of the quorum, if that is safe now. It is done when none of them has to leave.
pub async fn leave_quorum(session: &Session, ids: &[i32]) -> Result<Progress, Error> {
    let session = observer(session).await?;
    let status = balancing::status(&session).await?;
    if let Some(cancelled) = cancellation(&status, ids) {
        return Ok(cancelled);
    }
    let change = match plan_quorum_change(&session, &leaving_voters(&status, ids)).await? {
        Ok(change) => change,
        Err(Refusal { reasons, is_retriable: true }) => return Ok(Progress::waiting(reasons)),
        Err(Refusal { reasons, .. }) => return Err(Error::new(reasons.join(" "))),
    };
    let Some(&next) = change.leaving.first() else { return Ok(Progress::Done) };
    if let Some(holder) = status.brokers.iter().find(|it| it.is_in_maintenance && it.is_voter && it.id != next) {
        let reason = format!("Voter {} is in maintenance, so the quorum does not change until that ends.", holder.id);
        return Ok(Progress::waiting(vec![reason]));
    }
    match quorum::remove_voter(&session, next).await {
        Ok(_) | Err(Error { kind: ErrorKind::NotFound, .. }) if change.leaving.len() == 1 => Ok(Progress::Done),
        Ok(_) | Err(Error { kind: ErrorKind::NotFound, .. }) => Ok(Progress::waiting(Vec::new())),
        Err(error) if error.code.is_some_and(|code| quorum::is_transient(code.code())) => {
            Ok(Progress::waiting(vec![error.message]))
        }
        Err(error) => Err(error),
    }
}

/// Observes the last step, which is done when the controller has unregistered all of these brokers.
pub async fn unregistration(session: &Session, ids: &[i32]) -> Result<Progress, Error> {
    let status = balancing::status(&observer(session).await?).await?;
    if let Some(cancelled) = cancellation(&status, ids) {
        return Ok(cancelled);
    }
    let registered = || status.brokers.iter().filter(|broker| ids.contains(&broker.id));
    if registered().next().is_none() {
        return Ok(Progress::Done);
    }
    let obstacle = |broker: &BrokerStatus| match broker.fenced_for_ms {
        None => Some(format!("Stop the process of broker {} now; it is unregistered once it has stopped.", broker.id)),
        Some(ms) if ms < UNREGISTRATION_EXPECTED_MS => None,
        Some(_) => {
            let mut blocked = status.blocked.iter().filter(|it| it.reason == Reason::Drain);
            blocked.find(|it| it.broker == Some(broker.id)).map(|it| it.message.clone())
        }
    };
    Ok(Progress::waiting(registered().filter_map(obstacle).collect()))
}

fn cancellation(status: &Status, ids: &[i32]) -> Option<Progress> {
    let kept = status.brokers.iter().find(|broker| ids.contains(&broker.id) && !broker.is_removing)?;
    Some(Progress::Unfinished(format!("somebody has cancelled the removal of broker {}", kept.id)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plans for the voters 1 to `count`, of which 1 leads.
    fn change(count: i32, away: &[i32], ids: &[i32]) -> Result<QuorumChange, Refusal> {
        let voter = |id| {
            let (role, state) =
                (if id == 1 { "leader" } else { "follower" }, if away.contains(&id) { "away" } else { "active" });
            VoterState { id, role, state, log_end: None, lag: None }
        };
        QuorumChange::of(&(1..=count).map(voter).collect::<Vec<_>>(), ids)
    }

    #[test]
    fn voters_that_are_away_leave_first_and_the_leader_last() {
        assert_eq!(change(6, &[3], &[1, 2, 3]).unwrap().leaving, [3, 2, 1]);
    }

    #[test]
    fn a_running_majority_must_remain() {
        assert!(change(3, &[3], &[2]).unwrap_err().is_retriable);
        assert!(!change(2, &[], &[1, 2]).unwrap_err().is_retriable);
        assert_eq!(change(3, &[3], &[3]).unwrap().remaining, [1, 2]);
    }

    #[test]
    fn only_a_quorum_that_shrinks_below_three_is_warned_of() {
        let warns = |count, id| change(count, &[], &[id]).unwrap().warning.is_some();
        assert_eq!([warns(4, 1), warns(3, 1), warns(1, 7)], [false, true, false]);
    }
}
