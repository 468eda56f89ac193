//! Kafka's file `quorum-state`: the epoch, the leader and the vote, as one line of JSON (`FileQuorumStateStore`).
use protocol::Uuid;
use quorum::kraft::{ReplicaKey, SavedVote};
use record::{BrokerId, LeaderEpoch, TopicId};
use serde::Deserialize;
use serde_json::json;

pub(super) const FILE_NAME: &str = "quorum-state";
pub(super) const FILE_BYTES_MAX: u64 = 64 << 10;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct QuorumState {
    #[serde(rename = "data_version")]
    data_version: i16,
    leader_epoch: i32,
    leader_id: i32,
    voted_id: i32,
    voted_directory_id: Option<String>,
}

pub(super) fn parse(bytes: &[u8]) -> Result<SavedVote, String> {
    let state: QuorumState = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
    if !(0..=1).contains(&state.data_version) || state.leader_epoch < 0 {
        return Err(format!("it has the data_version {} and the epoch {}", state.data_version, state.leader_epoch));
    }
    let directory_id = match state.voted_directory_id {
        Some(id) => Uuid(id.parse::<TopicId>().map_err(|_| "its votedDirectoryId is not valid")?.0),
        None => Uuid::ZERO,
    };
    let node = |id: i32| (id >= 0).then_some(BrokerId(id));
    Ok(SavedVote {
        epoch: LeaderEpoch(state.leader_epoch),
        leader: node(state.leader_id),
        voted: node(state.voted_id).map(|id| ReplicaKey::new(id, directory_id)),
        ..SavedVote::default()
    })
}

/// `data_version` is the `kraft.version`. Version 0 has a list of voters, which Kafka requires and does not use.
pub(super) fn text(vote: SavedVote, node_id: BrokerId, kraft_version: i16) -> String {
    // Kafka would go on as a candidate that has lost. A replica that knows the leader grants no vote in its epoch.
    let has_lost = |voted: &ReplicaKey| voted.id == node_id && vote.leader.is_some_and(|leader| leader != node_id);
    let voted = vote.voted.filter(|voted| !has_lost(voted)).unwrap_or(ReplicaKey::new(BrokerId::NONE, Uuid::ZERO));
    let (leader, epoch) = (vote.leader.unwrap_or(BrokerId::NONE).0, vote.epoch.0);
    match kraft_version {
        0 => json!({"clusterId": "", "leaderId": leader, "leaderEpoch": epoch, "votedId": voted.id.0,
                    "appliedOffset": 0, "currentVoters": [], "data_version": 0}),
        _ => json!({"leaderId": leader, "leaderEpoch": epoch, "votedId": voted.id.0,
                    "votedDirectoryId": voted.directory_id.to_string(), "data_version": 1}),
    }
    .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vote_survives_both_ways_in_both_versions() {
        let of_static = r#"{"clusterId":"","leaderId":-1,"leaderEpoch":7,"votedId":3,"appliedOffset":0,"currentVoters":[{"voterId":3}],"data_version":0}"#;
        let of_dynamic = r#"{"leaderId":3,"leaderEpoch":7,"votedId":3,"votedDirectoryId":"CQkJCQkJCQkJCQkJCQkJCQ","data_version":1}"#;
        for (version, file, leader, directory) in [(0, of_static, None, 0), (1, of_dynamic, Some(BrokerId(3)), 9)] {
            let voted = Some(ReplicaKey::new(BrokerId(3), Uuid([directory; 16])));
            let vote = SavedVote { epoch: LeaderEpoch(7), leader, voted, ..SavedVote::default() };
            assert_eq!(parse(file.as_bytes()), Ok(vote));
            let written = text(vote, BrokerId(1), version);
            assert!(written.contains(&format!("\"data_version\":{version}")), "{written}");
            assert_eq!(parse(written.as_bytes()), Ok(vote));
        }
        assert!(parse(of_dynamic.replace(":1}", ":2}").as_bytes()).is_err());
        assert!(parse(b"").is_err());
    }
}
