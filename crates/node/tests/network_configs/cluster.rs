//! What most tests add to the simulated cluster: a test client, a bucket, and a view of the nodes' requests and workers.
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use env::sim::{Host, Settings, World};
use metadata::Image;
use protocol::MetadataRecord;
use protocol::create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest};
use protocol::describe_quorum_request::{self, DescribeQuorumRequest};
use protocol::feature_level_record::FeatureLevelRecord;
use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::metadata_request::MetadataRequest;
use protocol::metadata_response::MetadataResponse;
use sim_cluster::Wait;
pub use sim_cluster::{BROKER_PORT, CONTROLLER_PORT};
use tier::simulated_store::SimulatedStore;

use super::held_workers::HeldWorkers;
use super::request_recorder::Recorder;
use super::seconds;
use crate::test_client::TestConnection;

pub const TOPIC: &str = "letters";

pub struct Cluster {
    nodes: sim_cluster::Cluster,
    pub recorder: Recorder,
    pub workers: HeldWorkers,
    /// The object store of the nodes that have an `ottla.tier.url`.
    pub store: SimulatedStore,
    pub client: Host,
}

/// Starts the nodes with the ids up to `nodes`, and runs `test` once they are serving. Node 1 is the only voter.
pub fn with_nodes<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
    nodes: i32,
    keys: &[&str],
    test: impl FnOnce(Cluster) -> F + Send + 'static,
) -> T {
    with_nodes_in(Settings::seed(1), nodes, keys, test)
}

/// A simulation for measurements: it has no random stalls, and sockets with the buffers that Linux grows to.
pub fn steady() -> Settings {
    Settings {
        hiccup_probability: 0.0,
        network_hiccup_probability: 0.0,
        slow_sync_probability: 0.0,
        socket_bytes: 4_000_000..4_000_001,
        ..Settings::seed(1)
    }
}

/// Like [`with_nodes`], in a simulation with these settings.
pub fn with_nodes_in<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
    settings: Settings,
    nodes: i32,
    keys: &[&str],
    test: impl FnOnce(Cluster) -> F + Send + 'static,
) -> T {
    let keys = keys.iter().map(|key| (*key).to_owned()).collect();
    let scenario = |world: World| async move {
        let mut cluster = Cluster::new(&world, nodes.max(3));
        cluster.keys = keys;
        cluster.start(1..=nodes).await.expect("the nodes start");
        test(cluster).await
    };
    sim_cluster::simulate(settings, scenario).0
}

impl Deref for Cluster {
    type Target = sim_cluster::Cluster;

    fn deref(&self) -> &Self::Target {
        &self.nodes
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.nodes
    }
}

impl Cluster {
    fn new(world: &World, machines: i32) -> Self {
        let mut cluster = Self {
            nodes: sim_cluster::Cluster::new(world, machines, 1),
            recorder: Recorder::default(),
            workers: HeldWorkers::default(),
            store: SimulatedStore::new(1),
            client: world.host("client"),
        };
        cluster.store.set_clock(cluster.client.env().clock);

        let recorder = cluster.recorder.clone();
        let workers = cluster.workers.clone();
        let store = cluster.store.clone();
        cluster.wrap_env = Arc::new(move |env, id| env::Env {
            stores: Some(store.stores_for(id)),
            ..workers.around(recorder.around(env, id), id)
        });
        cluster
    }

    /// Chooses the feature levels of a new cluster on one of its controllers, as Kafka's format tool does.
    pub fn format(&self, id: i32, levels: &[(&str, i16)]) {
        let mut batch = record::BatchBuilder::default();
        for &(name, feature_level) in levels {
            let level = FeatureLevelRecord { name: name.to_owned(), feature_level, ..Default::default() };
            batch.append(record::Timestamp(0), None, Some(&MetadataRecord::from(level).encode(0).expect("it fits")));
        }
        let (disk, directory) = (self.machines[&id].env().disk, Path::new("/data"));
        env::disk::create_dir_all(&*disk, directory).expect("the disk works");
        let (cluster_id, directory_id) = (protocol::Uuid([9; 16]), protocol::Uuid([id as u8; 16]));
        let properties = format!("version=1\ncluster.id={cluster_id}\nnode.id={id}\ndirectory.id={directory_id}\n");
        for (name, content) in [("meta.properties", properties.into_bytes()), ("bootstrap.checkpoint", batch.build())] {
            env::disk::replace_file(&*disk, &directory.join(name), &content).expect("the disk works");
        }
    }

    /// Lets other files take this share of a node's disk, which is so small that half of it is no ample space.
    pub fn fill_disk(&self, id: i32, percent: u64) {
        self.machines[&id].disk().mount("/", 2000 << 20, (20 * percent) << 20);
    }

    /// Waits until the condition holds, for two minutes at most, and returns how long that took.
    #[track_caller]
    pub fn until(&self, holds: impl Fn(&Cluster) -> bool) -> impl Future<Output = Duration> {
        let wait = Wait::begin(&self.world, seconds(0.05), seconds(120.0));
        async move {
            while !holds(self) {
                wait.pause(|| "the condition holds".to_owned()).await;
            }
            wait.elapsed()
        }
    }

    /// The current metadata image of node 1.
    pub fn image(&self) -> Arc<Image> {
        self.running[&1].broker().image()
    }

    /// The first partition of [`TOPIC`].
    pub fn partition(&self) -> metadata::Partition {
        let image = self.image();
        let topic = image.topics.by_name(TOPIC).expect("it was created");
        metadata::Partition::clone(topic.partitions.find(0).expect("it has a partition"))
    }

    /// The file names in a directory on node 1's disk.
    pub fn files(&self, directory: &str) -> Vec<String> {
        let entries = self.machines[&1].env().disk.read_dir(Path::new(directory)).unwrap_or_default();
        entries.into_iter().map(|entry| entry.name).collect()
    }

    pub fn read_file(&self, id: i32, path: &str) -> String {
        let bytes = env::disk::read_file(&*self.machines[&id].env().disk, Path::new(path), 1 << 20);
        String::from_utf8(bytes.expect("the file exists")).expect("it is text")
    }

    pub async fn active_controller(&self) -> i32 {
        let partitions = vec![describe_quorum_request::PartitionData::default()];
        let topic_name = "__cluster_metadata".to_owned();
        let topics = vec![describe_quorum_request::TopicData { topic_name, partitions, ..Default::default() }];
        let response = self.connect(1).await.ask(&DescribeQuorumRequest { topics, ..Default::default() }, 1).await;
        response.expect("a response").topics[0].partitions[0].leader_id
    }

    pub async fn connect_to_controller(&self, id: i32) -> TestConnection {
        TestConnection::open(&self.client, self.address(id, CONTROLLER_PORT)).await
    }

    pub async fn connect(&self, id: i32) -> TestConnection {
        self.connect_from(&self.client, id).await
    }

    pub async fn connect_from(&self, client: &Host, id: i32) -> TestConnection {
        TestConnection::open(client, self.address(id, BROKER_PORT)).await
    }

    /// Creates [`TOPIC`] with one partition on these brokers, and lets them begin to replicate it.
    pub async fn create(&self, replicas: &[i32]) {
        self.create_named(TOPIC, replicas).await;
    }

    pub async fn create_named(&self, name: &str, replicas: &[i32]) {
        self.create_assigned(name, vec![replicas.to_vec()]).await;
    }

    /// Creates a topic with one partition for each list of replicas.
    pub async fn create_assigned(&self, name: &str, partitions: Vec<Vec<i32>>) {
        let assignment = |(partition_index, broker_ids)| CreatableReplicaAssignment {
            partition_index,
            broker_ids,
            ..Default::default()
        };
        let assignments = (0..).zip(partitions).map(assignment).collect();
        let name = name.to_owned();
        let topic =
            CreatableTopic { name, num_partitions: -1, replication_factor: -1, assignments, ..Default::default() };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
        let response = self.connect(1).await.ask(&request, 7).await.expect("a response");
        assert_eq!(response.topics[0].error_code, 0, "{:?}", response.topics[0].error_message);
        self.world.sleep(seconds(2.0)).await;
    }

    /// Sets configs of a resource, each given as `key=value`, and lets them take effect.
    pub async fn alter(&self, wire: &mut TestConnection, resource_type: i8, name: &str, configs: &[&str]) {
        let config = |text: &&str| {
            let (name, value) = text.split_once('=').expect("key=value");
            AlterableConfig { name: name.to_owned(), value: Some(value.to_owned()), ..Default::default() }
        };
        let (resource_name, configs) = (name.to_owned(), configs.iter().map(config).collect());
        let resources = vec![AlterConfigsResource { resource_type, resource_name, configs, ..Default::default() }];
        let response = wire.ask(&IncrementalAlterConfigsRequest { resources, ..Default::default() }, 1).await;
        let response = &response.expect("a response").responses[0];
        assert_eq!(response.error_code, 0, "{:?}", response.error_message);
        self.world.sleep(seconds(0.5)).await;
    }
}

/// Sends a Metadata request for all topics. `None` means that the broker has closed the connection.
pub async fn metadata(wire: &mut TestConnection) -> Option<MetadataResponse> {
    wire.ask(&MetadataRequest { topics: None, ..Default::default() }, 9).await
}
