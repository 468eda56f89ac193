//! Handles ElectLeaders, and the periodic preferred and unclean leader elections. The rules and messages are those of
//! Kafka's `ReplicationControlManager.electLeaders`.

use std::sync::Arc;

use metadata::{PartitionId, Topic};
use protocol::ErrorCode;
use protocol::elect_leaders_request::ElectLeadersRequest;
use protocol::elect_leaders_response::{ElectLeadersResponse, PartitionResult, ReplicaElectionResult};

use super::{Election, PartitionUpdater};
use crate::api_error::ApiError;
use crate::controller_result::{Decision, ImageDraft, TaskOutcome};
use crate::controller_state::ControllerState;
use crate::exclusions::Exclusions;
use crate::owned_moves::OwnedMove;

/// The maximum number of elections in one run of a periodic task (`MAX_ELECTIONS_PER_IMBALANCE`).
const ELECTIONS_MAX: usize = 1000;

pub fn elect_refused(request: &ElectLeadersRequest, code: ErrorCode) -> ElectLeadersResponse {
    refused(request, &code.into())
}

/// Builds a response with the same error at the top level and for each partition.
fn refused(request: &ElectLeadersRequest, error: &ApiError) -> ElectLeadersResponse {
    let named = request.topic_partitions.iter().flatten().map(|topic| ReplicaElectionResult {
        topic: topic.topic.clone(),
        partition_result: topic.partitions.iter().map(|index| result(*index, Some(error.clone()))).collect(),
        ..Default::default()
    });
    ElectLeadersResponse {
        error_code: error.code.code(),
        replica_election_results: named.collect(),
        ..Default::default()
    }
}

fn result(index: i32, error: Option<ApiError>) -> PartitionResult {
    PartitionResult {
        partition_id: index,
        error_code: error.as_ref().map_or(ErrorCode::None, |error| error.code).code(),
        error_message: error.and_then(|error| error.message),
        ..Default::default()
    }
}

pub fn elect(state: &ControllerState, request: &ElectLeadersRequest) -> Decision<ElectLeadersResponse> {
    if matches!(&request.topic_partitions, Some(topics) if topics.is_empty()) {
        // Kafka does not validate the election type of an empty request.
        return Decision::nothing(ElectLeadersResponse::default());
    }
    let election = match request.election_type {
        0 => Election::Preferred,
        1 => Election::UncleanOnRequest,
        other => {
            let error = ApiError::new(ErrorCode::InvalidRequest, format!("Unknown election type {other}"));
            return Decision::nothing(refused(request, &error));
        }
    };
    let mut elector =
        LeaderElector { updater: PartitionUpdater::new(state, None), draft: ImageDraft::of(&state.image), election };
    let results = match &request.topic_partitions {
        Some(topics) => topics
            .iter()
            .map(|topic| ReplicaElectionResult {
                topic: topic.topic.clone(),
                partition_result: topic
                    .partitions
                    .iter()
                    .map(|index| result(*index, elector.named(&topic.topic, *index).err()))
                    .collect(),
                ..Default::default()
            })
            .collect(),
        None => state.image.topics.iter().map(|topic| elector.of_topic(topic)).collect(),
    };
    let response = ElectLeadersResponse { replica_election_results: results, ..Default::default() };
    Decision { draft: elector.draft, response, note: None }
}

struct LeaderElector<'m> {
    updater: PartitionUpdater<'m>,
    draft: ImageDraft,
    election: Election,
}

impl LeaderElector<'_> {
    /// Runs elections for all partitions of a topic. The result lists only the partitions that needed one.
    fn of_topic(&mut self, topic: &Arc<Topic>) -> ReplicaElectionResult {
        let mut partition_result = Vec::new();
        for (index, _) in topic.partitions.iter() {
            match self.one((topic.id, index)) {
                Err(error) if error.code == ErrorCode::ElectionNotNeeded => {}
                outcome => partition_result.push(result(index, outcome.err())),
            }
        }
        ReplicaElectionResult { topic: topic.name.to_string(), partition_result, ..Default::default() }
    }

    fn named(&mut self, name: &str, index: i32) -> Result<(), ApiError> {
        let unknown = |text: String| ApiError::new(ErrorCode::UnknownTopicOrPartition, text);
        let topic =
            self.draft.image().topics.by_name(name).ok_or_else(|| unknown(format!("No such topic as {name}")))?;
        if topic.partitions.find(index).is_none() {
            return Err(unknown(format!("No such partition as {name}-{index}")));
        }
        let id = (topic.id, index);
        self.one(id)
    }

    fn one(&mut self, id: PartitionId) -> Result<(), ApiError> {
        let partition = self.draft.image().topics.partition(id).expect("the caller has found it");
        let has_leader = match self.election {
            Election::Preferred => partition.leader.is_some() && partition.leader == partition.preferred_leader(),
            _ => partition.leader.is_some(),
        };
        if has_leader {
            return Err(ApiError::new(ErrorCode::ElectionNotNeeded, "Leader election not needed for topic partition."));
        }
        if !self.draft.has_capacity_for(1) {
            return Err(ErrorCode::PolicyViolation.into());
        }
        let election = self.election;
        let changed = self.updater.change(&mut self.draft, id, |change, _| change.election = election);
        // A record that only removes a replica from the ELR, after a disk rollback, does not count as an election.
        changed.filter(|record| election == Election::Preferred || record.leader >= 0).map(drop).ok_or_else(|| {
            match election {
                Election::Preferred => {
                    ApiError::new(ErrorCode::PreferredLeaderNotAvailable, "The preferred leader was not available.")
                }
                _ => ApiError::new(
                    ErrorCode::EligibleLeadersNotAvailable,
                    "Eligible topic partition leaders are not available.",
                ),
            }
        })
    }
}

/// The periodic task that moves leaderships back to the preferred replicas.
pub fn elect_preferred(state: &ControllerState) -> Decision<TaskOutcome> {
    let due = state.image.topics.imbalanced().filter(|id| !super::unhealthy_disk_failover::prefers_demoted(state, *id));
    let exclusions = Exclusions::of(state, &state.sessions.loads.snapshot());
    // A draining or excluded broker gets no leaderships, and a move that has got another leader after a stall keeps it.
    let may_return = |id: &PartitionId| {
        let preferred = state.image.topics.partition(*id).and_then(|partition| partition.preferred_leader());
        preferred.is_none_or(|broker| state.image.operations.drain_of(broker).is_none() && !exclusions.contains(broker))
            && OwnedMove::under_way(&state.image, *id).is_none()
    };
    run_elections(state, due.filter(may_return), |_| Some(Election::Preferred))
}

/// The periodic task that runs unclean elections for leaderless partitions whose topic allows them.
pub fn elect_uncleanly(state: &ControllerState) -> Decision<TaskOutcome> {
    run_elections(state, state.image.topics.leaderless(), |is_unclean_allowed| {
        is_unclean_allowed.then_some(Election::Unclean)
    })
}

fn run_elections(
    state: &ControllerState,
    partitions: impl Iterator<Item = PartitionId>,
    election: impl Fn(bool) -> Option<Election>,
) -> Decision<TaskOutcome> {
    let mut draft = ImageDraft::of(&state.image);
    let mut updater = PartitionUpdater::new(state, None);
    for id in partitions {
        if draft.records().len() == ELECTIONS_MAX {
            return Decision { draft, response: TaskOutcome::Again, note: None };
        }
        let Some(rules) = updater.rules.of(state, id) else { continue };
        if let Some(election) = election(rules.is_unclean_allowed) {
            updater.change(&mut draft, id, |change, _| change.election = election);
        }
    }
    Decision { draft, response: TaskOutcome::Done, note: None }
}

#[cfg(test)]
mod tests;
