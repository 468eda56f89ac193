//! A real controller on a log in memory, and the requests that its brokers and operators would send.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller::metadata_log_interface::Event;
use controller::{ControllerHandle, ControllerOptions, ControllerTimeouts, OldProcess, TopicDefaults};
use env::Env;
use metadata::load_report::{DirectoryLoad, LoadReport};
use metadata::{Image, ottla_version};
use protocol::Uuid;
use protocol::alter_partition_request::{AlterPartitionRequest, PartitionData, TopicData};
use protocol::broker_heartbeat_request::BrokerHeartbeatRequest;
use protocol::broker_registration_request::{BrokerRegistrationRequest, Feature};
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use record::{BrokerId, Offset};

use crate::memory_log::{CLUSTER_ID, MemoryLog, VOTER};
use crate::{Error, without_error};

/// The most records that one CreateTopics may write.
const RECORDS_MAX: usize = 10_000;

pub struct Cluster {
    pub controller: ControllerHandle,
    pub log: Arc<MemoryLog>,
}

impl Cluster {
    /// Starts a controller whose log ends at `end`, and gives it the event `first`.
    pub fn start(env: &Env, end: Offset, first: Event) -> Self {
        let options = ControllerOptions {
            node_id: VOTER,
            is_controller: true,
            may_link: false,
            defaults: TopicDefaults { partitions: 1, replication_factor: 3, delete_enabled: true },
            placement: Default::default(),
            broker_configs: [("min.insync.replicas".to_owned(), "2".to_owned())].into_iter().collect(),
            check_broker: Arc::new(|_, _, _| Ok(())),
            features: Vec::new(),
            bootstrap_records: Vec::new(),
            // The brokers send no regular heartbeats.
            times: ControllerTimeouts { session_max: Duration::from_secs(3600), idle_max: None, ..Default::default() },
            tokens: Default::default(),
            snapshots: Default::default(),
            requests_max: 100,
        };
        let (log, events) = MemoryLog::new(end, first);
        Self { controller: controller::start(env, log.clone(), events, options, Box::new(|_| {})), log }
    }

    /// Waits until the controller has published its first image.
    pub async fn published(&self, env: &Env) -> Arc<Image> {
        while self.controller.image().position.offset == Offset::ZERO {
            env.clock.sleep_until(env.clock.now() + Duration::from_millis(1)).await;
        }
        self.controller.image()
    }

    pub fn epoch_of(&self, broker: BrokerId) -> i64 {
        self.controller.image().brokers.find(broker).map_or(-1, |broker| broker.epoch)
    }

    pub async fn register(&self, broker: BrokerId) -> Result<(), Error> {
        let image = self.controller.image();
        let features = image.features.iter().chain([(ottla_version::FEATURE, *ottla_version::LEVELS.end())]);
        let feature = |(name, level): (&str, i16)| Feature {
            name: name.to_owned(),
            max_supported_version: level,
            ..Default::default()
        };
        let request = BrokerRegistrationRequest {
            broker_id: broker.0,
            cluster_id: CLUSTER_ID.into(),
            incarnation_id: directory_of(broker),
            features: features.map(feature).collect(),
            rack: Some(format!("rack-{}", broker.0 % 3)),
            log_dirs: vec![directory_of(broker)],
            ..Default::default()
        };
        without_error("BrokerRegistration", self.controller.register_broker(request, OldProcess::Dead).await.error_code)
    }

    /// Sends a heartbeat that asks to be unfenced, with the report of an empty disk.
    pub async fn heartbeat(&self, broker: BrokerId) -> Result<(), Error> {
        let mut request = BrokerHeartbeatRequest {
            broker_id: broker.0,
            broker_epoch: self.epoch_of(broker),
            current_metadata_offset: self.log.appended().end.0,
            ..Default::default()
        };
        let disk =
            DirectoryLoad { id: directory_of(broker), free_bytes: 1 << 40, takes_replicas: true, ..Default::default() };
        let report = LoadReport { is_first: true, is_complete: true, directories: vec![disk], ..Default::default() };
        report.add_to(&mut request.unknown_tagged_fields);
        without_error("BrokerHeartbeat", self.controller.broker_heartbeat(request).await.error_code)
    }

    /// Creates the topics in as few requests as the controller allows.
    pub async fn create_topics(&self, topics: usize, partitions: usize) -> Result<(), Error> {
        let numbers: Vec<usize> = (0..topics).collect();
        for numbers in numbers.chunks((RECORDS_MAX / (partitions + 1)).max(1)) {
            let topic = |number| CreatableTopic {
                name: format!("topic-{number}"),
                num_partitions: partitions as i32,
                replication_factor: -1,
                ..Default::default()
            };
            let topics = numbers.iter().map(topic).collect();
            let request = CreateTopicsRequest { topics, timeout_ms: i32::MAX, ..Default::default() };
            let created = self.controller.create_topics(request).await;
            created.topics.iter().try_for_each(|topic| without_error("CreateTopics", topic.error_code))?;
        }
        Ok(())
    }

    /// The requests by which the leaders add a broker to each ISR that lacks it.
    pub fn isr_expansions(&self, broker: BrokerId) -> Vec<AlterPartitionRequest> {
        let mut by_leader: BTreeMap<BrokerId, Vec<TopicData>> = BTreeMap::new();
        for topic in self.controller.image().topics.iter() {
            let lacking =
                topic.partitions.iter().filter(|(_, it)| it.replicas.contains(&broker) && !it.isr.contains(&broker));
            for (index, partition) in lacking {
                let Some(leader) = partition.leader else { continue };
                let (topics, topic_id) = (by_leader.entry(leader).or_default(), Uuid(topic.id.0));
                if topics.last().is_none_or(|last| last.topic_id != topic_id) {
                    topics.push(TopicData { topic_id, ..Default::default() });
                }
                topics.last_mut().expect("the topic has just been added").partitions.push(PartitionData {
                    partition_index: index,
                    leader_epoch: partition.leader_epoch.0,
                    partition_epoch: partition.partition_epoch,
                    new_isr: partition.replicas.iter().map(|replica| replica.0).collect(),
                    ..Default::default()
                });
            }
        }
        let request = |(leader, topics): (BrokerId, _)| AlterPartitionRequest {
            broker_id: leader.0,
            broker_epoch: self.epoch_of(leader),
            topics,
            ..Default::default()
        };
        by_leader.into_iter().map(request).collect()
    }
}

fn directory_of(broker: BrokerId) -> Uuid {
    Uuid((1 << 64 | broker.0 as u128).to_be_bytes())
}
