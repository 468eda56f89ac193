//! Simulated nodes that respond as Kafka does to the requests of a check, and panic at any other request.
use std::sync::Arc;

use env::sim::World;
use env::{ListenOptions, Listener};
use protocol::api_versions_response::{ApiVersion, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey};
use protocol::assign_replicas_to_dirs_request::AssignReplicasToDirsRequest;
use protocol::assign_replicas_to_dirs_response::AssignReplicasToDirsResponse;
use protocol::describe_cluster_response::{DescribeClusterBroker, DescribeClusterResponse};
use protocol::describe_configs_request::DescribeConfigsRequest;
use protocol::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResponse, DescribeConfigsResult, DescribeConfigsSynonym,
};
use protocol::describe_log_dirs_response::{DescribeLogDirsResponse, DescribeLogDirsResult, DescribeLogDirsTopic};
use protocol::describe_quorum_response::{DescribeQuorumResponse, PartitionData, ReplicaState, TopicData};
use protocol::list_partition_reassignments_response::ListPartitionReassignmentsResponse;
use protocol::metadata_request::MetadataRequest;
use protocol::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use protocol::{ApiKey, ErrorCode, Message, RequestFrame, encode_response};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::file_of;

/// The epoch with which every broker is registered.
pub const BROKER_EPOCH: i64 = 40;

/// The nodes 1 to 3 are the voters.
#[derive(Clone, Default)]
pub struct MockCluster {
    pub brokers: Vec<i32>,
    /// The highest `metadata.version`, which is also the finalized one. `None` is ZooKeeper mode.
    pub release: Option<i16>,
    /// Each topic has ten partitions with one replica, and sets `flush.ms`.
    pub topics: usize,
    /// These nodes accept connections, and never respond.
    pub frozen: Vec<i32>,
    /// These nodes refuse connections, and are in no Metadata response.
    pub down: Vec<i32>,
    /// Whether every request that needs an ACL is denied, except DescribeLogDirs.
    pub denies: bool,
}

impl MockCluster {
    pub fn start(self, world: &World) {
        let cluster = Arc::new(self);
        for id in (1..=3).chain(cluster.brokers.iter().copied().filter(|id| *id > 3)) {
            let host = world.host(&format!("node-{id}"));
            let ports = [(9092, cluster.brokers.contains(&id)), (9093, id <= 3)];
            for (port, _) in ports.into_iter().filter(|(_, has)| *has && !cluster.down.contains(&id)) {
                let (env, cluster) = (host.env(), cluster.clone());
                let mut listener = env.net.listen((host.ip(), port).into(), ListenOptions::with_backlog(16)).unwrap();
                let accept = async move {
                    while let Ok(connection) = <dyn Listener>::accept(&mut *listener).await {
                        env.spawn.task("mock", Box::pin(cluster.clone().serve(id, connection)));
                    }
                };
                host.env().spawn.task("mock acceptor", Box::pin(accept));
            }
        }
    }

    async fn serve(self: Arc<Self>, id: i32, mut connection: env::net::Connection) {
        while let Ok(length) = connection.receiver.read_u32().await {
            let mut frame = vec![0; length as usize];
            connection.receiver.read_exact(&mut frame).await.unwrap();
            if !self.frozen.contains(&id) {
                let response = self.respond(id, &RequestFrame::parse(&frame).unwrap());
                let _ = connection.sender.write_all(&response).await;
            }
        }
    }

    fn respond(&self, id: i32, request: &RequestFrame<'_>) -> Vec<u8> {
        fn encode(request: &RequestFrame<'_>, response: &impl Message) -> Vec<u8> {
            encode_response(response, request.api_key, request.api_version, request.correlation_id).unwrap()
        }
        let error_code = if self.denies { ErrorCode::ClusterAuthorizationFailed.code() } else { 0 };
        match request.api_key {
            ApiKey::ApiVersions => encode(request, &self.versions()),
            ApiKey::Metadata => {
                let asked = MetadataRequest::decode(request.api_version, request.body).unwrap();
                assert!(asked.topics.is_none() && !asked.allow_auto_topic_creation);
                encode(request, &self.metadata())
            }
            ApiKey::DescribeConfigs => {
                let asked = DescribeConfigsRequest::decode(request.api_version, request.body).unwrap().resources;
                let results = asked.into_iter().map(|resource| DescribeConfigsResult {
                    error_code,
                    configs: self.configs(id, resource.resource_name == id.to_string()),
                    resource_name: resource.resource_name,
                    ..Default::default()
                });
                encode(request, &DescribeConfigsResponse { results: results.collect(), ..Default::default() })
            }
            ApiKey::DescribeLogDirs => {
                let hidden = self.denies.then(|| DescribeLogDirsTopic { name: "hidden".into(), ..Default::default() });
                let results =
                    vec![DescribeLogDirsResult { topics: hidden.into_iter().collect(), ..Default::default() }];
                encode(request, &DescribeLogDirsResponse { results, ..Default::default() })
            }
            ApiKey::DescribeQuorum => {
                let current_voters =
                    (1..=3).map(|replica_id| ReplicaState { replica_id, ..Default::default() }).collect();
                let partitions = vec![PartitionData { leader_id: 2, current_voters, ..Default::default() }];
                let topics = vec![TopicData { partitions, ..Default::default() }];
                encode(request, &DescribeQuorumResponse { error_code, topics, ..Default::default() })
            }
            ApiKey::DescribeCluster => {
                let controller = |broker_id| DescribeClusterBroker {
                    broker_id,
                    host: format!("node-{broker_id}"),
                    port: 9093,
                    ..Default::default()
                };
                encode(
                    request,
                    &DescribeClusterResponse {
                        error_code,
                        brokers: (1..=3).map(controller).collect(),
                        ..Default::default()
                    },
                )
            }
            ApiKey::ListPartitionReassignments => {
                encode(request, &ListPartitionReassignmentsResponse { error_code, ..Default::default() })
            }
            ApiKey::AssignReplicasToDirs => {
                let asked = AssignReplicasToDirsRequest::decode(request.api_version, request.body).unwrap();
                assert!(asked.directories.is_empty());
                let error_code = match error_code {
                    0 if id != 2 => ErrorCode::NotController.code(),
                    0 if asked.broker_epoch != BROKER_EPOCH => ErrorCode::StaleBrokerEpoch.code(),
                    code => code,
                };
                encode(request, &AssignReplicasToDirsResponse { error_code, ..Default::default() })
            }
            other => panic!("a check has sent {other}"),
        }
    }

    fn versions(&self) -> ApiVersionsResponse {
        let served = [(18, 4), (3, 12), (32, 4), (35, 4), (46, 0), (55, 2), (60, 1), (73, 0)];
        let served = served.into_iter().chain(self.release.is_none().then_some((4, 7)));
        let name = || "metadata.version".to_owned();
        let supported =
            |max_version| SupportedFeatureKey { name: name(), min_version: 1, max_version, ..Default::default() };
        let finalized =
            |max_version_level| FinalizedFeatureKey { name: name(), max_version_level, ..Default::default() };
        ApiVersionsResponse {
            api_keys: served
                .map(|(api_key, max_version)| ApiVersion { api_key, max_version, ..Default::default() })
                .collect(),
            supported_features: self.release.map(supported).into_iter().collect(),
            finalized_features: self.release.map(finalized).into_iter().collect(),
            ..Default::default()
        }
    }

    fn metadata(&self) -> MetadataResponse {
        let broker = |id: &i32| MetadataResponseBroker {
            node_id: *id,
            host: format!("node-{id}"),
            port: 9092,
            ..Default::default()
        };
        let topic = |number: usize| {
            let id = self.brokers[number % self.brokers.len()];
            let leader_id = if self.down.contains(&id) { -1 } else { id };
            let partition = |partition_index| MetadataResponsePartition {
                partition_index,
                leader_id,
                replica_nodes: vec![id],
                isr_nodes: vec![id],
                ..Default::default()
            };
            MetadataResponseTopic {
                name: Some(format!("topic-{number}")),
                partitions: (0..10).map(partition).collect(),
                ..Default::default()
            }
        };
        MetadataResponse {
            cluster_id: Some("mock".into()),
            brokers: self.brokers.iter().filter(|id| !self.down.contains(id)).map(broker).collect(),
            topics: (0..self.topics).map(topic).collect(),
            ..Default::default()
        }
    }

    fn configs(&self, id: i32, is_of_node: bool) -> Vec<DescribeConfigsResourceResult> {
        let roles = match (self.brokers.contains(&id), id <= 3) {
            (true, true) => "broker,controller",
            (true, false) => "broker",
            _ => "controller",
        };
        let (lines, source) = if is_of_node { (file_of(id, roles), 4) } else { ("flush.ms=1".to_owned(), 1) };
        let entry = |(name, value): (&str, &str)| {
            let (name, value) = (name.to_owned(), Some(value.to_owned()));
            let synonyms =
                vec![DescribeConfigsSynonym { name: name.clone(), value: value.clone(), source, ..Default::default() }];
            DescribeConfigsResourceResult { name, value, config_source: source, synonyms, ..Default::default() }
        };
        lines.lines().filter_map(|line| line.split_once('=')).map(entry).collect()
    }
}
