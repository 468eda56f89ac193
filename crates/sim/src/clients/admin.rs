//! An admin client that creates, deletes and reconfigures topics, and tells the record checker about each change.
use std::sync::Arc;
use std::time::Duration;

use env::Env;
use env::sim::SeededRng;
use protocol::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use protocol::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use protocol::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::metadata_request::{MetadataRequest, MetadataRequestTopic};
use protocol::metadata_response::MetadataResponse;
use protocol::{ErrorCode, Request, Uuid};

use crate::clients::connection::BrokerConnection;
use crate::clients::leader_cache::METADATA_VERSION;
use crate::clients::shared_client_state::{ClientContext, Phase};
use crate::cluster::MIN_IN_SYNC;
use crate::invariant_checks::record_invariants::{Deletion, Guarantee};

const CREATE_TOPICS_VERSION: i16 = 7;
const DELETE_TOPICS_VERSION: i16 = 6;
const DELETE_RECORDS_VERSION: i16 = 2;
const ALTER_CONFIGS_VERSION: i16 = 1;
const ELECT_LEADERS_VERSION: i16 = 2;
const UNCLEAN_ELECTION: i8 = 1;
const TOPIC_RESOURCE: i8 = 2;
const GROUP_RESOURCE: i8 = 32;
/// The replication factor in a cluster with enough brokers.
pub const REPLICAS_MAX: usize = 3;
/// A change of `durability` takes effect within this time after the response, if the broker stays up.
const SWITCH_TIME: Duration = Duration::from_millis(400);

#[derive(Clone, Debug)]
pub struct TopicPlan {
    pub name: &'static str,
    pub partitions: usize,
    pub promise: Guarantee,
    /// `retention.ms`
    pub retention: Option<Duration>,
    /// `delete.retention.ms` of a compacted topic.
    pub delete_retention: Option<Duration>,
    pub configs: Vec<(&'static str, String)>,
}

impl TopicPlan {
    /// Describes a topic that syncs before it acknowledges, with `min.insync.replicas` capped at the number of brokers.
    pub fn durable(name: &'static str, partitions: usize, brokers: usize) -> Self {
        let configs = vec![("min.insync.replicas", MIN_IN_SYNC.min(brokers).to_string())];
        Self { name, partitions, promise: Guarantee::Durable, retention: None, delete_retention: None, configs }
    }
}

pub struct Admin {
    env: Env,
    shared: ClientContext,
    chance: SeededRng,
    wire: Option<BrokerConnection>,
    broker: usize,
    /// The brokers that get the replicas of new topics. If it is empty, the controller chooses.
    pub replicas: Vec<i32>,
}

/// An operation that an admin client performs while the producers are running.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum AdminAction {
    DeleteRecords(&'static str),
    Recreate(&'static str),
    Switch(&'static str),
}

/// The operations of each admin client. `Switch` toggles the topic config `durability`, which Apache Kafka lacks.
pub const ADMIN_ACTIONS: [&[AdminAction]; 2] = [
    &[AdminAction::DeleteRecords("orders"), AdminAction::Recreate("reborn")],
    &[AdminAction::DeleteRecords("switching"), AdminAction::Switch("switching"), AdminAction::Switch("switching")],
];

impl Admin {
    pub fn new(env: Env, shared: ClientContext, chance: SeededRng) -> Self {
        Self { env, shared, chance, wire: None, broker: 0, replicas: Vec::new() }
    }

    pub async fn run(mut self, plans: Vec<TopicPlan>, acts: &[AdminAction]) {
        self.shared.client_began();
        while self.shared.phase() == Phase::Load {
            let pause = Duration::from_millis(self.chance.in_range(20..120));
            self.pause(pause).await;
            self.shared.quiet().await;
            match *self.chance.pick(acts) {
                AdminAction::DeleteRecords(name) => self.delete_records(name).await,
                AdminAction::Recreate(name) => {
                    let plan = plans.iter().find(|plan| plan.name == name).expect("a topic of ours");
                    self.delete(name).await;
                    self.create(plan).await;
                }
                AdminAction::Switch(name) => self.switch(name).await,
            }
        }
        self.shared.client_ended();
    }

    pub async fn pause(&mut self, span: Duration) {
        self.env.clock.sleep_until(self.env.clock.now() + span).await;
    }

    /// Sends the request to one broker after another until `read` accepts a response.
    async fn retry<R: Request + Sync, T>(
        &mut self,
        request: &R,
        version: i16,
        mut read: impl FnMut(R::Response) -> Option<T>,
    ) -> T {
        loop {
            if self.wire.is_none() {
                self.wire = BrokerConnection::connect(&self.env, self.shared.addresses[self.broker]).await.ok();
            }
            if let Some(wire) = &mut self.wire {
                match wire.call(request, version).await {
                    Ok(response) => {
                        if let Some(answer) = read(response) {
                            return answer;
                        }
                    }
                    Err(_) => self.wire = None,
                }
            }
            let brokers = self.shared.addresses.len();
            if brokers > 1 {
                (self.wire, self.broker) = (None, (self.broker + 1) % brokers);
            }
            let pause = Duration::from_micros(self.chance.in_range(500..10_000));
            self.pause(pause).await;
        }
    }

    /// Creates a topic and registers it with the record checker.
    pub async fn create(&mut self, plan: &TopicPlan) {
        let id = self.make(plan).await;
        self.shared.checker().topic_created(id, plan);
    }

    /// Creates a topic and returns its id, even if an earlier attempt without a response has already created it.
    pub async fn make(&mut self, plan: &TopicPlan) -> Uuid {
        let configs = plan.configs.iter().map(|(name, value)| CreatableTopicConfig {
            name: (*name).to_owned(),
            value: Some(value.clone()),
            ..Default::default()
        });
        let mut topic = CreatableTopic {
            name: plan.name.to_owned(),
            num_partitions: plan.partitions as i32,
            replication_factor: self.shared.addresses.len().min(REPLICAS_MAX) as i16,
            configs: configs.collect(),
            ..Default::default()
        };
        if !self.replicas.is_empty() {
            (topic.num_partitions, topic.replication_factor) = (-1, -1);
            for partition_index in 0..plan.partitions as i32 {
                self.replicas.rotate_left(1);
                let broker_ids = self.replicas.clone();
                topic.assignments.push(CreatableReplicaAssignment {
                    partition_index,
                    broker_ids,
                    ..Default::default()
                });
            }
        }
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let made = self
            .retry(&request, CREATE_TOPICS_VERSION, |response| {
                let answer = &response.topics[0];
                match error_of(answer.error_code) {
                    ErrorCode::None => Some(Some(answer.topic_id)),
                    ErrorCode::TopicAlreadyExists => Some(None),
                    error if error.is_retriable() => None,
                    error => panic!("CreateTopics {}: {error} {:?}", plan.name, answer.error_message),
                }
            })
            .await;
        match made {
            Some(id) => id,
            None => self.find(plan.name).await,
        }
    }

    pub async fn find(&mut self, name: &str) -> Uuid {
        let asked = MetadataRequestTopic { topic_id: Uuid::ZERO, name: Some(name.to_owned()), ..Default::default() };
        let request = MetadataRequest { topics: Some(vec![asked]), ..Default::default() };
        let found = |response: MetadataResponse| {
            let topic = &response.topics[0];
            (topic.error_code == 0).then_some(topic.topic_id)
        };
        self.retry(&request, METADATA_VERSION, found).await
    }

    async fn delete(&mut self, name: &str) {
        let Some(id) = self.shared.topic_id(name) else { return };
        self.shared.checker().topic(id).deletion = Deletion::Asked;
        let topic = DeleteTopicState { name: None, topic_id: id, ..Default::default() };
        let request = DeleteTopicsRequest { topics: vec![topic], timeout_ms: 5_000, ..Default::default() };
        self.retry(&request, DELETE_TOPICS_VERSION, |response| match error_of(response.responses[0].error_code) {
            // An unknown topic id means that an earlier attempt, whose response was lost, has deleted the topic.
            ErrorCode::None | ErrorCode::UnknownTopicId => Some(()),
            error if error.is_retriable() => None,
            error => panic!("DeleteTopics {id}: {error}"),
        })
        .await;
        self.shared.checker().topic(id).deletion = Deletion::Done;
    }

    async fn delete_records(&mut self, name: &str) {
        let Some(id) = self.shared.topic_id(name) else { return };
        let partitions = self.shared.checker().topic(id).partitions.len();
        let partition = self.chance.index(partitions);
        let start = self.shared.checker().known_start(id, partition);
        let known = self.shared.checker().known_end(id, partition).max(start) - start;
        // One DeleteRecords request in ten deletes all records whose offsets the checker knows.
        let most = if self.chance.happens(0.1) { known } else { self.chance.in_range(0..known as u64 / 3 + 1) as i64 };
        let offset = start + most;
        self.shared.checker().delete_records_asked(id, partition, offset);
        let asked = DeleteRecordsPartition { partition_index: partition as i32, offset, ..Default::default() };
        let topic = DeleteRecordsTopic { name: name.to_owned(), partitions: vec![asked], ..Default::default() };
        let request = DeleteRecordsRequest { topics: vec![topic], timeout_ms: 5_000, ..Default::default() };
        let relaxed = self.shared.checker().topic(id).was_relaxed;
        let log_start = self
            .retry(&request, DELETE_RECORDS_VERSION, |response| {
                let answer = &response.topics[0].partitions[0];
                match error_of(answer.error_code) {
                    ErrorCode::None => Some(answer.low_watermark),
                    // A power loss has shortened the log to below this offset.
                    ErrorCode::OffsetOutOfRange if relaxed => Some(0),
                    error if error.is_retriable() => None,
                    error => panic!("DeleteRecords {name}-{partition} to {offset}: {error}"),
                }
            })
            .await;
        self.shared.checker().delete_records_done(id, partition, log_start);
    }

    /// Requests unclean elections for those of the topic's partitions that have no leader.
    pub async fn elect_uncleanly(&mut self, topic: &str, partitions: usize) {
        let partitions = (0..partitions as i32).collect();
        let request = ElectLeadersRequest {
            election_type: UNCLEAN_ELECTION,
            topic_partitions: Some(vec![TopicPartitions { topic: topic.to_owned(), partitions, ..Default::default() }]),
            ..Default::default()
        };
        self.retry(&request, ELECT_LEADERS_VERSION, |response| (response.error_code == 0).then_some(())).await;
    }

    /// Sets one config of a group, which need not exist yet.
    pub async fn set_group_config(&mut self, group: &str, name: &str, value: &str) {
        self.set_config(GROUP_RESOURCE, group, name, value).await;
    }

    /// Sets one config of a topic, retrying until the topic exists.
    async fn set_topic_config(&mut self, topic: &str, name: &str, value: &str) {
        self.set_config(TOPIC_RESOURCE, topic, name, value).await;
    }

    async fn set_config(&mut self, resource_type: i8, whose: &str, name: &str, value: &str) {
        let config = AlterableConfig {
            name: name.to_owned(),
            config_operation: 0,
            value: Some(value.to_owned()),
            ..Default::default()
        };
        let resource = AlterConfigsResource {
            resource_type,
            resource_name: whose.to_owned(),
            configs: vec![config],
            ..Default::default()
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        self.retry(&request, ALTER_CONFIGS_VERSION, |response| match error_of(response.responses[0].error_code) {
            ErrorCode::None => Some(()),
            error if error.is_retriable() => None,
            error => panic!("IncrementalAlterConfigs {whose}: {error}"),
        })
        .await;
    }

    /// Lowers `segment.ms` of `__consumer_offsets`, once that topic exists, so that it rolls often enough to be
    /// compacted.
    pub async fn shorten_offsets_segments(mut self) {
        let segment_ms = self.chance.in_range(40..400).to_string();
        self.set_topic_config("__consumer_offsets", "segment.ms", &segment_ms).await;
    }

    /// Toggles the topic's `durability`. The checker requires durable records only once the change must have taken
    /// effect.
    async fn switch(&mut self, name: &str) {
        let Some(id) = self.shared.topic_id(name) else { return };
        let to = match self.shared.checker().topic(id).promise {
            Guarantee::Durable => Guarantee::Relaxed,
            Guarantee::Relaxed => Guarantee::Durable,
        };
        let value = match to {
            Guarantee::Durable => "flush",
            Guarantee::Relaxed => {
                self.shared.checker().promise_relaxed(id);
                "relaxed"
            }
        };
        self.set_topic_config(name, "durability", value).await;
        if to == Guarantee::Relaxed {
            return;
        }
        // The broker applies the config change after it has responded, or after its restart if it crashes first.
        while self.shared.phase() == Phase::Load {
            let boots = self.shared.checker().broker_history.boots();
            self.pause(SWITCH_TIME).await;
            let mut checker = self.shared.checker();
            if checker.broker_history.boots() == boots && checker.broker_history.are_all_well() {
                checker.promise_durable(id);
                return;
            }
        }
    }

    /// Checks that topics are gone if their deletion was acknowledged, and that all others exist.
    pub async fn check_topics(&mut self) {
        let topics: Vec<(Uuid, Deletion, Arc<str>)> = {
            let checker = self.shared.checker();
            checker.topics.iter().map(|(id, topic)| (*id, topic.deletion, topic.name.clone())).collect()
        };
        for (id, deletion, name) in topics {
            let asked = MetadataRequestTopic { topic_id: id, name: None, ..Default::default() };
            let request = MetadataRequest { topics: Some(vec![asked]), ..Default::default() };
            let error =
                self.retry(&request, METADATA_VERSION, |response| Some(error_of(response.topics[0].error_code))).await;
            match deletion {
                Deletion::No => assert_eq!(error, ErrorCode::None, "{name} ({id}) is gone"),
                Deletion::Done => assert_eq!(error, ErrorCode::UnknownTopicId, "{name} ({id}) is back"),
                Deletion::Asked => {}
            }
        }
    }
}

fn error_of(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).expect("a known error code")
}
