//! Handles a voter whose node has lost the controller role. It still fetches, so it looks like a good voter, but without a
//! controller listener it takes part in no election.
use std::time::Duration;

use broker_services::channels::controller_channel::{ControllerChannel, Purpose};
use broker_services::logging_rate_limit::LogLimit;
use env::Env;
use node_config::{Config, Profile};
use protocol::ErrorCode;
use protocol::remove_raft_voter_request::RemoveRaftVoterRequest;
use quorum::kraft::{Quorum, ReplicaKey};

const BACKOFF: Duration = Duration::from_millis(500);

fn own_voter(config: &Config, quorum: &Quorum) -> Option<ReplicaKey> {
    let voters = (!config.cluster.is_controller).then(|| quorum.voters())?;
    voters.iter().map(|voter| voter.key).find(|key| key.id.0 == config.node_id)
}

pub(crate) fn notice(config: &Config, quorum: &Quorum) -> Option<String> {
    own_voter(config, quorum).map(|ReplicaKey { id, .. }| {
        format!(
            "this node is a voter without the controller role, so the next election lacks its vote; run `ottla cluster \
             voter remove {id}`, or give it the role again"
        )
    })
}

/// Under Strimzi, returns once the node is no voter. The operator knows only static quorums, so it would go on to take
/// the role from the next node, until no election could succeed.
pub(crate) async fn leave_quorum(env: &Env, config: &Config, quorum: &Quorum, controller: &ControllerChannel) {
    if config.profile != Profile::Strimzi || own_voter(config, quorum).is_none() {
        return;
    }

    let warnings = LogLimit::default();
    loop {
        let failure = match next_removal(config, quorum) {
            Ok(None) => return,
            Ok(Some(voter)) => remove(controller, voter).await.err(),
            Err(reason) => Some(reason.to_owned()),
        };
        if let Some(reason) = failure.filter(|_| warnings.allow(env.clock.now()).is_some()) {
            tracing::warn!(
                reason,
                "this node has lost the controller role, and waits to leave the voters; if the quorum needs its vote, \
                 give it the role again, and run `ottla cluster voter remove` before you take it away"
            );
        }
        env.clock.sleep_until(env.clock.now() + BACKOFF).await;
    }
}

/// Of two voters, one that has lost the role can never leave. So if a single one is to stay, all others leave now.
fn next_removal(config: &Config, quorum: &Quorum) -> Result<Option<ReplicaKey>, &'static str> {
    let is_listed = |key: &ReplicaKey| config.cluster.voters.iter().any(|listed| listed.id == key.id.0);
    let (staying, leaving): (Vec<_>, Vec<_>) = quorum.voters().iter().map(|voter| voter.key).partition(is_listed);

    match (own_voter(config, quorum), staying.len()) {
        (Some(_), 0) => Err("none of the new controllers is a voter yet"),
        (Some(own), _) => Ok(Some(own)),
        (None, 1) => Ok(leaving.first().copied()),
        (None, _) => Ok(None),
    }
}

async fn remove(controller: &ControllerChannel, voter: ReplicaKey) -> Result<(), String> {
    let (voter_id, voter_directory_id) = (voter.id.0, voter.directory_id);
    let request = RemoveRaftVoterRequest { cluster_id: None, voter_id, voter_directory_id, ..Default::default() };
    let response = controller.call(Purpose::Registration, &request).await.map_err(|error| error.to_string())?;

    match ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => tracing::info!(voter_id, "removed a voter that is losing the controller role"),
        // This node's copy of the metadata log is behind.
        ErrorCode::VoterNotFound => {}
        error => return Err(response.error_message.unwrap_or_else(|| error.to_string())),
    }
    Ok(())
}
