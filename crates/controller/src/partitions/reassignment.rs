//! Handles AlterPartitionReassignments and ListPartitionReassignments. Old and new brokers are both replicas until the
//! new ones are in the ISR. The rules and messages are those of Kafka's `ReplicationControlManager`.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::collections::ColdSort;
use metadata::{Partition, PartitionId, Replicas, Topic};
use protocol::ErrorCode;
use protocol::alter_partition_reassignments_request::{AlterPartitionReassignmentsRequest, ReassignablePartition};
use protocol::alter_partition_reassignments_response::{
    AlterPartitionReassignmentsResponse, ReassignablePartitionResponse, ReassignableTopicResponse,
};
use protocol::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use protocol::list_partition_reassignments_response::{
    ListPartitionReassignmentsResponse, OngoingPartitionReassignment, OngoingTopicReassignment,
};
use protocol::private_fields::IS_PLANNED;
use record::BrokerId;

use super::{PartitionUpdater, can_lead};
use crate::api_error::ApiError;
use crate::controller_result::{Decision, ImageDraft, too_many_records};
use crate::controller_state::ControllerState;
use crate::owned_moves::yield_to_operator;
use crate::partition_limits::check_new_replicas;
use crate::pinned_partitions::{PinChange, PinChanges};
use crate::topics::check_assignment;

pub fn reassign_refused(
    request: &AlterPartitionReassignmentsRequest,
    code: ErrorCode,
) -> AlterPartitionReassignmentsResponse {
    let responses = request.topics.iter().map(|topic| {
        let refused = topic.partitions.iter().map(|wanted| response(wanted.partition_index, Err(code.into())));
        ReassignableTopicResponse { name: topic.name.clone(), partitions: refused.collect(), ..Default::default() }
    });
    AlterPartitionReassignmentsResponse {
        error_code: code.code(),
        error_message: None,
        responses: responses.collect(),
        ..Default::default()
    }
}

pub fn reassign(
    state: &ControllerState,
    request: &AlterPartitionReassignmentsRequest,
) -> Decision<AlterPartitionReassignmentsResponse> {
    let is_planned = request.unknown_tagged_fields.iter().any(|field| field.tag == IS_PLANNED);
    decide(state, request, if is_planned { PinChange::Planned } else { PinChange::Assigned }, is_planned)
}

/// Starts the reassignments of `ottla partition move`.
pub fn reassign_for_command(
    state: &ControllerState,
    request: &AlterPartitionReassignmentsRequest,
) -> Decision<AlterPartitionReassignmentsResponse> {
    decide(state, request, PinChange::Assigned, true)
}

fn decide(
    state: &ControllerState,
    request: &AlterPartitionReassignmentsRequest,
    pin_change: PinChange,
    is_of_command: bool,
) -> Decision<AlterPartitionReassignmentsResponse> {
    let may_change_factor = request.allow_replication_factor_change;
    let mut reassigning = Reassigner {
        updater: PartitionUpdater::new(state, None),
        draft: ImageDraft::of(&state.image),
        pins: PinChanges::default(),
        pin_change,
        is_of_command,
    };
    let responses = request.topics.iter().map(|topic| ReassignableTopicResponse {
        name: topic.name.clone(),
        partitions: topic
            .partitions
            .iter()
            .map(|wanted| response(wanted.partition_index, reassigning.one(&topic.name, wanted, may_change_factor)))
            .collect(),
        ..Default::default()
    });
    let response = AlterPartitionReassignmentsResponse {
        // Kafka responds to an empty request with default values, before it reads the other fields.
        allow_replication_factor_change: may_change_factor || request.topics.is_empty(),
        error_message: request.topics.is_empty().then(String::new),
        responses: responses.collect(),
        ..Default::default()
    };
    reassigning.pins.write(state, &mut reassigning.draft);
    Decision { draft: reassigning.draft, response, note: None }
}

fn response(index: i32, outcome: Result<(), ApiError>) -> ReassignablePartitionResponse {
    let error = outcome.err();
    ReassignablePartitionResponse {
        partition_index: index,
        error_code: error.as_ref().map_or(ErrorCode::None, |error| error.code).code(),
        error_message: error.and_then(|error| error.message),
        ..Default::default()
    }
}

struct Reassigner<'m> {
    updater: PartitionUpdater<'m>,
    draft: ImageDraft,
    pins: PinChanges,
    /// What a reassignment of this request means for the partition's pin.
    pin_change: PinChange,
    /// Kafka refuses a cordoned broker even if it only keeps its replica. Ottla's own commands allow that.
    is_of_command: bool,
}

impl Reassigner<'_> {
    fn one(&mut self, name: &str, wanted: &ReassignablePartition, may_change_factor: bool) -> Result<(), ApiError> {
        let index = wanted.partition_index;
        let unknown = |text: String| ApiError::new(ErrorCode::UnknownTopicOrPartition, text);
        let topic = self.draft.image().topics.by_name(name);
        let topic = topic.ok_or_else(|| unknown(format!("Unable to find a topic named {name}.")))?.clone();
        let partition = topic.partitions.find(index);
        let partition = partition.ok_or_else(|| unknown(format!("Unable to find partition {name}:{index}.")))?;
        if !self.draft.has_capacity_for(1) {
            return Err(too_many_records());
        }
        match &wanted.replicas {
            None => self.cancel(&topic, index, partition),
            Some(target) => self.begin(&topic.name, (topic.id, index), partition, target, may_change_factor),
        }?;
        self.pins
            .note((topic.id, index), if wanted.replicas.is_some() { self.pin_change } else { PinChange::Cancelled });
        Ok(())
    }

    fn begin(
        &mut self,
        name: &str,
        id: PartitionId,
        partition: &Partition,
        target: &[i32],
        may_change_factor: bool,
    ) -> Result<(), ApiError> {
        let may_be_cordoned = if self.is_of_command { &partition.replicas[..] } else { &[] };
        check_assignment(self.updater.state, target, None, may_be_cordoned)?;
        // During a reassignment, compare with the replication factor that it will result in.
        let present = partition.replicas.iter().filter(|broker| !partition.removing.contains(broker)).count();
        if !may_change_factor && target.len() != present {
            let text = format!("The replication factor is changed from {present} to {}", target.len());
            return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, text));
        }
        let target: Replicas = target.iter().map(|id| BrokerId(*id)).collect();
        let without = |brokers: &Replicas, others: &Replicas| -> Replicas {
            let mut rest: Replicas = brokers.iter().copied().filter(|broker| !others.contains(broker)).collect();
            rest.cold_sort();
            rest
        };
        let removing = without(&partition.replicas, &target);
        let mut adding = without(&target, &partition.replicas);
        check_new_replicas(self.draft.image(), name, adding.iter().copied())?;
        if adding.is_empty() {
            // Keep the replicas that an earlier reassignment was adding, if they are in the new target.
            adding = partition.adding.iter().copied().filter(|broker| target.contains(broker)).collect();
        }
        yield_to_operator(&mut self.draft, id, false);
        self.updater.change(&mut self.draft, id, |change, _| {
            change.replicas = target.iter().chain(&removing).copied().collect();
            (change.removing, change.adding) = (removing, adding);
        });
        Ok(())
    }

    /// Cancels a reassignment, and goes back to the old replicas (`PartitionReassignmentRevert`).
    fn cancel(&mut self, topic: &Arc<Topic>, index: i32, partition: &Partition) -> Result<(), ApiError> {
        if !partition.is_reassigning() {
            return Err(ErrorCode::NoReassignmentInProgress.into());
        }
        let stays = |broker: &BrokerId| !partition.adding.contains(broker);
        let replicas: Replicas = partition.replicas.iter().copied().filter(stays).collect();
        let isr: Replicas = partition.isr.iter().copied().filter(stays).collect();
        if isr.is_empty() {
            // Only adding replicas are in the ISR, so reverting needs an unclean election.
            let rules = self.updater.rules.of(self.updater.state, (topic.id, index));
            let image = self.draft.image();
            let leads = replicas.iter().any(|broker| can_lead(image, partition, *broker));
            if !(leads && rules.is_some_and(|rules| rules.is_unclean_allowed)) {
                let text = format!(
                    "Unable to revert partition assignment for {}:{index} because it would require an unclean leader \
                     election.",
                    topic.name
                );
                return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text));
            }
        }
        yield_to_operator(&mut self.draft, (topic.id, index), true);
        self.updater.change(&mut self.draft, (topic.id, index), |change, rules| {
            (change.replicas, change.isr) = (replicas, isr);
            change.adding.clear();
            change.removing.clear();
            change.election = rules.election();
        });
        Ok(())
    }
}

pub fn list_reassignments_refused(
    request: &ListPartitionReassignmentsRequest,
    code: ErrorCode,
) -> ListPartitionReassignmentsResponse {
    let topics = request.topics.iter().flatten().map(|topic| OngoingTopicReassignment {
        name: topic.name.clone(),
        partitions: topic
            .partition_indexes
            .iter()
            .map(|index| OngoingPartitionReassignment { partition_index: *index, ..Default::default() })
            .collect(),
        ..Default::default()
    });
    ListPartitionReassignmentsResponse {
        error_code: code.code(),
        error_message: None,
        topics: topics.collect(),
        ..Default::default()
    }
}

pub fn list_reassignments(
    state: &ControllerState,
    request: &ListPartitionReassignmentsRequest,
) -> Decision<ListPartitionReassignmentsResponse> {
    let topics = &state.image.topics;
    let named = |topic: &protocol::list_partition_reassignments_request::ListPartitionReassignmentsTopics| {
        let found = topics.by_name(&topic.name)?;
        let ongoing = topic.partition_indexes.iter().filter_map(|index| ongoing(found, *index));
        Some(OngoingTopicReassignment { name: topic.name.clone(), partitions: ongoing.collect(), ..Default::default() })
    };
    let listed: Vec<OngoingTopicReassignment> = match &request.topics {
        Some(wanted) => wanted.iter().filter_map(named).collect(),
        None => {
            let mut by_topic: BTreeMap<&str, Vec<OngoingPartitionReassignment>> = BTreeMap::new();
            for (id, index) in topics.reassigning() {
                let Some(topic) = topics.by_id(id) else { continue };
                by_topic.entry(&topic.name).or_default().extend(ongoing(topic, index));
            }
            let topic = |(name, partitions): (&str, _)| OngoingTopicReassignment {
                name: name.to_owned(),
                partitions,
                ..Default::default()
            };
            by_topic.into_iter().map(topic).collect()
        }
    };
    let topics = listed.into_iter().filter(|topic| !topic.partitions.is_empty()).collect();
    Decision::nothing(ListPartitionReassignmentsResponse { error_message: None, topics, ..Default::default() })
}

fn ongoing(topic: &Topic, index: i32) -> Option<OngoingPartitionReassignment> {
    let partition = topic.partitions.find(index).filter(|partition| partition.is_reassigning())?;
    let numbers = |brokers: &Replicas| brokers.iter().map(|broker| broker.value()).collect();
    Some(OngoingPartitionReassignment {
        partition_index: index,
        replicas: numbers(&partition.replicas),
        adding_replicas: numbers(&partition.adding),
        removing_replicas: numbers(&partition.removing),
        ..Default::default()
    })
}
