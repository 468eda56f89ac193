//! A simulated cluster of up to three nodes with the configs of one test, and a test client.
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use env::sim::{Host, Settings, World};
use metadata::Image;
use node::{Node, Resources, StartError};
use node_config::{Config, Profile, Sources};
use protocol::MetadataRecord;
use protocol::create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest};
use protocol::describe_quorum_request::{self, DescribeQuorumRequest};
use protocol::feature_level_record::FeatureLevelRecord;
use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::metadata_request::MetadataRequest;
use protocol::metadata_response::MetadataResponse;
use tier::simulated_store::SimulatedStore;
use tokio::sync::oneshot;

use super::held_workers::HeldWorkers;
use super::request_recorder::Recorder;
use super::seconds;
use crate::test_client::TestConnection;

pub const BROKER_PORT: u16 = 9092;
pub const CONTROLLER_PORT: u16 = 9093;
pub const TOPIC: &str = "letters";
pub const RESOURCES: Resources = Resources { memory_bytes: 1 << 30, open_files_max: 1 << 12 };

pub struct Cluster {
    pub world: World,
    /// The nodes with ids up to this one are voters, and the others are broker-only.
    pub voters: i32,
    /// The configs of the nodes that start from now on. `{ip}` is replaced by a node's address.
    pub keys: Vec<String>,
    pub running: BTreeMap<i32, Node>,
    pub recorder: Recorder,
    pub workers: HeldWorkers,
    /// The object store of the nodes that have an `ottla.tier.url`.
    pub store: SimulatedStore,
    pub client: Host,
    pub machines: BTreeMap<i32, Host>,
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
        let machines = (1..=3).map(|id| (id, world.host(&format!("node-{id}")))).collect();
        let (client, running, recorder) = (world.host("client"), BTreeMap::new(), Recorder::default());
        let (workers, store) = (HeldWorkers::default(), SimulatedStore::new(1));
        store.set_clock(client.env().clock);
        let mut cluster = Cluster { world, voters: 1, keys, running, recorder, workers, store, client, machines };
        cluster.start(1..=nodes).await.expect("the nodes start");
        test(cluster).await
    };
    env::sim::simulate(settings, scenario).0
}

impl Cluster {
    /// Starts these nodes concurrently, and waits until they are serving.
    pub async fn start(&mut self, ids: impl IntoIterator<Item = i32>) -> Result<(), StartError> {
        let mut starting = Vec::new();
        for id in ids {
            let machine = &self.machines[&id];
            let env = self.recorder.around(if machine.is_up() { machine.env() } else { machine.boot() }, id);
            let env = env::Env { stores: Some(self.store.stores_for(id)), ..self.workers.around(env, id) };
            let (config, (started, node), spawn) = (self.config(id), oneshot::channel(), env.spawn.clone());
            spawn.task("node", Box::pin(async move { drop(started.send(Node::start(env, &config, RESOURCES).await)) }));
            starting.push((id, node));
        }
        for (id, node) in starting {
            self.running.insert(id, node.await.expect("its host is up")?);
        }
        Ok(())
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

    pub async fn kill(&mut self, id: i32) {
        self.machines[&id].kill();
        self.machines[&id].down().await;
        self.running.remove(&id);
    }

    /// Kills a node whose host stays up, and so refuses connections.
    pub async fn kill_process(&mut self, id: i32) {
        self.kill(id).await;
        self.machines[&id].boot();
    }

    /// Lets other files take this share of a node's disk.
    pub fn fill_disk(&self, id: i32, percent: u64) {
        self.machines[&id].disk().mount("/", 100 << 30, percent << 30);
    }

    /// Drops all packets between two nodes.
    pub fn disconnect(&self, one: i32, other: i32) {
        self.world.partition(&self.machines[&one], &self.machines[&other]);
    }

    /// Ends a node without a word to its peers, whose connections stay open.
    pub async fn cut_power(&mut self, id: i32) {
        self.machines[&id].power_loss();
        self.machines[&id].down().await;
        self.running.remove(&id);
    }

    /// Stops a node cleanly. Its host stays up.
    pub async fn stop(&mut self, id: i32) {
        Box::pin(self.running.remove(&id).expect("it runs").stop()).await;
    }

    /// Waits until the condition holds, for two minutes at most, and returns how long that took.
    pub async fn until(&self, holds: impl Fn(&Cluster) -> bool) -> Duration {
        let began = self.world.now();
        while !holds(self) {
            assert!(self.world.now().since(began) < seconds(120.0), "the condition never held");
            self.world.sleep(seconds(0.05)).await;
        }
        self.world.now().since(began)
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
        let address = SocketAddr::new(self.machines[&id].ip(), CONTROLLER_PORT);
        TestConnection::new(self.client.env().net.connect(address).await.expect("it listens"))
    }

    pub async fn connect(&self, id: i32) -> TestConnection {
        self.connect_from(&self.client, id).await
    }

    pub async fn connect_from(&self, client: &Host, id: i32) -> TestConnection {
        let address = SocketAddr::new(self.machines[&id].ip(), BROKER_PORT);
        TestConnection::new(client.env().net.connect(address).await.expect("it listens"))
    }

    /// Creates [`TOPIC`] with one partition on these brokers, and lets them begin to replicate it.
    pub async fn create(&self, replicas: &[i32]) {
        self.create_named(TOPIC, replicas).await;
    }

    pub async fn create_named(&self, name: &str, replicas: &[i32]) {
        let assignments = vec![CreatableReplicaAssignment { broker_ids: replicas.to_vec(), ..Default::default() }];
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

    pub fn config(&self, id: i32) -> Config {
        let voters: Vec<String> =
            (1..=self.voters).map(|id| format!("{id}@{}:{CONTROLLER_PORT}", self.machines[&id].ip())).collect();
        let (roles, of_controllers) = match id <= self.voters {
            true => ("broker,controller", format!(",CONTROLLER://{{ip}}:{CONTROLLER_PORT}")),
            false => ("broker", String::new()),
        };
        let id_key = if self.keys.iter().any(|key| key.starts_with("broker.id=")) { "broker.id" } else { "node.id" };
        let usual = [
            format!("{id_key}={id}"),
            format!("process.roles={roles}"),
            format!("listeners=PLAINTEXT://{{ip}}:{BROKER_PORT}"),
            format!("controller.quorum.voters={}", voters.join(",")),
            "controller.listener.names=CONTROLLER".to_owned(),
            "log.dirs=/data".to_owned(),
            "ottla.http.listener=".to_owned(),
        ];
        let complete = |key: &String| {
            let more = if key.starts_with("listeners=") { &*of_controllers } else { "" };
            format!("{key}{more}").replace("{ip}", &self.machines[&id].ip().to_string())
        };
        let overrides: Vec<String> = usual.iter().chain(&self.keys).map(complete).collect();
        let sources = Sources {
            profile: Profile::Server,
            file: None,
            variables: &[],
            overrides: &overrides,
            strict: true,
            ephemeral: false,
        };
        Config::load(&sources).unwrap_or_else(|errors| panic!("{errors}"))
    }
}

/// Sends a Metadata request for all topics. `None` means that the broker has closed the connection.
pub async fn metadata(wire: &mut TestConnection) -> Option<MetadataResponse> {
    wire.ask(&MetadataRequest { topics: None, ..Default::default() }, 9).await
}
