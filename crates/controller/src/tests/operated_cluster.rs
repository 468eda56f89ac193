//! A test controller with brokers of this release, and the requests that operators and brokers send to it.

use std::time::Duration;

use metadata::{Partition, PartitionId, ottla_version};
use private_api::admin_messages::{Operation, Request, Response};
use protocol::Uuid;
use protocol::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use protocol::alter_partition_request::{AlterPartitionRequest, PartitionData, TopicData};
use protocol::broker_heartbeat_request::BrokerHeartbeatRequest;
use protocol::broker_registration_request::Feature;
use protocol::controller_registration_request::{self, ControllerRegistrationRequest};
use protocol::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use record::BrokerId;

use super::test_controller::{TestController, heartbeat, registration};
use crate::brokers::{self, OldProcess};
use crate::mutation_quota::MutationQuota;
use crate::{admin_requests, controllers, partitions, topics};

impl TestController {
    /// Builds a cluster of the brokers 11, 12 and so on. Its one voter, node 1, is only a controller.
    pub fn with_brokers(count: i32) -> Self {
        let mut world = Self::new();
        (11..11 + count).for_each(|broker| world.start_broker(broker));
        world
    }

    /// Registers a new process of a broker, and unfences it.
    pub fn start_broker(&mut self, broker: i32) {
        self.start_broker_of(broker, *ottla_version::LEVELS.end());
    }

    pub fn start_broker_of(&mut self, broker: i32, level: i16) {
        let previous_epoch = self.state.image.brokers.find(BrokerId(broker)).map_or(-1, |known| known.epoch);
        let mut request = registration(BrokerId(broker), self.state.next_offset.value() as u64, previous_epoch);
        let name = ottla_version::FEATURE.to_owned();
        request.features.push(Feature { name, max_supported_version: level, ..Default::default() });
        assert_eq!(self.execute(brokers::register(&self.state, &request, OldProcess::Dead)).error_code, 0);
        self.send_heartbeat(broker, false);
    }

    /// Registers a new process of a controller, as a voter that has just caught up.
    pub fn start_voter(&mut self, voter: i32, level: i16) {
        let name = ottla_version::FEATURE.to_owned();
        let request = ControllerRegistrationRequest {
            controller_id: voter,
            incarnation_id: Uuid((self.state.next_offset.value() as u128).to_be_bytes()),
            features: vec![controller_registration_request::Feature {
                name,
                max_supported_version: level,
                ..Default::default()
            }],
            ..Default::default()
        };
        self.execute(controllers::register(&self.state, &request));
        let quorum = &mut self.state.quorum;
        quorum.voters.retain(|id| id.value() != voter);
        quorum.voters.push(BrokerId(voter));
        quorum.caught_up_at.insert(0, (BrokerId(voter), self.state.now));
    }

    pub fn send_heartbeat(&mut self, broker: i32, want_shut_down: bool) {
        let id = BrokerId(broker);
        let request = BrokerHeartbeatRequest { want_shut_down, ..heartbeat(self, id) };
        let state = &self.state;
        state.sessions.on_heartbeat(id, request.broker_epoch, &state.image, state.now);
        state.sessions.disks.on_heartbeat(id, request.broker_epoch, Vec::new(), &state.image, state.now);
        self.execute(brokers::heartbeat(&self.state, &request));
    }

    /// Lets time pass, after which all unfenced brokers send a heartbeat.
    pub fn pass_with_heartbeats(&mut self, time: Duration) {
        self.pass(time);
        let unfenced: Vec<i32> = self.state.image.brokers.unfenced().map(|broker| broker.id.value()).collect();
        unfenced.into_iter().for_each(|broker| self.send_heartbeat(broker, false));
    }

    pub fn kill_broker(&mut self, broker: i32) {
        let epoch = heartbeat(self, BrokerId(broker)).broker_epoch;
        self.execute(brokers::suspect(&self.state, BrokerId(broker), epoch));
    }

    /// Creates a topic with an explicit assignment, and returns the error code.
    pub fn create_assigned(&mut self, name: &str, replicas: &[&[i32]], min_isr: usize) -> i16 {
        let assignments = (0..).zip(replicas).map(|(partition_index, brokers)| CreatableReplicaAssignment {
            partition_index,
            broker_ids: brokers.to_vec(),
            ..Default::default()
        });
        let value = Some(min_isr.to_string());
        self.create_topic(CreatableTopic {
            name: name.to_owned(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: assignments.collect(),
            configs: vec![CreatableTopicConfig { name: "min.insync.replicas".to_owned(), value, ..Default::default() }],
            ..Default::default()
        })
    }

    pub fn create_topic(&mut self, topic: CreatableTopic) -> i16 {
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        self.execute(topics::create(&self.state, &request, &MutationQuota::default())).topics[0].error_code
    }

    /// Starts a reassignment as Kafka's tool does, or cancels it.
    pub fn reassign_one(&mut self, topic: &str, index: i32, replicas: Option<&[i32]>) {
        let response = self.execute(partitions::reassign(&self.state, &reassignment(topic, index, replicas)));
        assert_eq!(response.responses[0].partitions[0].error_code, 0, "{response:?}");
    }

    /// Sets a partition's ISR, as its leader does.
    pub fn set_isr(&mut self, topic: &str, index: i32, isr: &[i32]) {
        let known = self.partition_of(topic, index);
        let leader = heartbeat(self, known.leader.expect("the partition has a leader"));
        let partitions = vec![PartitionData {
            partition_index: index,
            leader_epoch: known.leader_epoch.value(),
            partition_epoch: known.partition_epoch,
            new_isr: isr.to_vec(),
            ..Default::default()
        }];
        let topic_id = Uuid(self.partition_id(topic, index).0.0);
        let topics = vec![TopicData { topic_id, partitions, ..Default::default() }];
        let (broker_id, broker_epoch) = (leader.broker_id, leader.broker_epoch);
        let request = AlterPartitionRequest { broker_id, broker_epoch, topics, ..Default::default() };
        self.execute(partitions::alter(&self.state, &request));
        assert!(!self.written.is_empty(), "the ISR has changed");
    }

    /// Runs an operation, for which only the nodes count that were heard from just now.
    pub fn operate(&mut self, operation: Operation) -> Response {
        self.execute(admin_requests::decide(
            &self.state,
            &self.balancing,
            &Request::Run(operation),
            Some(self.state.now),
            &Default::default(),
        ))
    }

    pub fn preview_of(&mut self, operation: Operation) -> Response {
        let response = self.execute(admin_requests::decide(
            &self.state,
            &self.balancing,
            &Request::Preview(operation),
            Some(self.state.now),
            &Default::default(),
        ));
        assert!(self.written.is_empty(), "a preview changes nothing");
        response
    }

    pub fn partition_id(&self, topic: &str, index: i32) -> PartitionId {
        (self.state.image.topics.by_name(topic).expect("the topic exists").id, index)
    }

    pub fn partition_of(&self, topic: &str, index: i32) -> Partition {
        Partition::clone(self.state.image.topics.partition(self.partition_id(topic, index)).expect("it exists"))
    }

    pub fn pins_of(&self, topic: &str) -> String {
        self.state.image.operations.pinned(self.partition_id(topic, 0).0).to_string()
    }
}

pub fn reassignment(topic: &str, partition_index: i32, replicas: Option<&[i32]>) -> AlterPartitionReassignmentsRequest {
    let partitions =
        vec![ReassignablePartition { partition_index, replicas: replicas.map(<[i32]>::to_vec), ..Default::default() }];
    let topics = vec![ReassignableTopic { name: topic.to_owned(), partitions, ..Default::default() }];
    AlterPartitionReassignmentsRequest { topics, ..Default::default() }
}

/// Asserts that an operation was accepted, and returns its warnings.
#[track_caller]
pub fn accepted(response: Response) -> String {
    let Response::Accepted(preview) = response else { panic!("{response:?}") };
    preview.warnings.join("\n")
}

#[track_caller]
pub fn assert_refused(response: Response, expects_retriable: bool, part: &str) {
    let Response::Refused { reasons, is_retriable } = &response else { panic!("{response:?}") };
    assert!(*is_retriable == expects_retriable && reasons.join("\n").contains(part), "{response:?}");
}
