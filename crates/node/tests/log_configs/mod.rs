//! The harness that tests the effect of each topic config and each broker log config. A test names the keys that cause
//! one effect, and how to observe it. The effect must appear however a key is set, and be absent without the keys.
mod compaction;
mod directories;
mod records;
mod replicas;
mod retention;
mod segments;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use config_keys::{UpdateMode, broker_key};
use metadata::Resource;
use protocol::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::{ErrorCode, Records};
use record::{BatchBuilder, BrokerId, Compression, Timestamp};

use crate::clock_skew::cluster::{Cluster, with_cluster};
use crate::test_client::records::{code, produce_request};

const TOPIC: &str = "letters";
const HOUR_MS: i64 = 3_600_000;

/// The topic and broker configs that cause one and the same effect, each as `key=value`.
#[derive(Clone, Copy, Default)]
struct Keys {
    topic: &'static [&'static str],
    broker: &'static [&'static str],
    /// The topic configs of every run, including the control run without the effect.
    topic_base: &'static [&'static str],
    /// The broker configs of every run, including the control run without the effect.
    broker_base: &'static [&'static str],
    /// Whether the topic has its replicas on brokers 2 and 3. Otherwise the cluster is only node 1.
    is_replicated: bool,
}

/// The way in which one test run sets the config under test.
#[derive(Clone, Debug)]
enum Setting {
    Nothing,
    AtCreation(&'static str),
    AtStart(&'static str),
    Altered(Resource, &'static str),
    AlteredAndDeleted(Resource, &'static str),
}

type Observe = dyn Fn(Cluster) -> Pin<Box<dyn Future<Output = bool> + Send>> + Send + Sync;

impl Keys {
    /// Runs `observe`, which returns whether it saw the effect in [`TOPIC`], for each way of setting the keys.
    fn cause<F: Future<Output = bool> + Send + 'static>(self, observe: fn(Cluster) -> F) {
        let observe: Arc<Observe> = Arc::new(move |cluster| Box::pin(observe(cluster)));
        self.run_all(&observe);
    }

    fn run_all(self, observe: &Arc<Observe>) {
        for setting in self.settings() {
            let expected = !matches!(setting, Setting::Nothing | Setting::AlteredAndDeleted(..));
            let (observe, applied) = (observe.clone(), setting.clone());
            let seen = with_cluster(move |cluster| async move { observe(self.prepare(cluster, applied).await).await });
            assert_eq!(seen, expected, "whether the effect is seen with {setting:?}");
        }
    }

    /// Every documented way of setting one of the keys.
    fn settings(self) -> Vec<Setting> {
        let mut settings = vec![Setting::Nothing];
        for &key in self.topic {
            settings.extend([Setting::AtCreation(key), Setting::Altered(Resource::topic(TOPIC), key)]);
        }
        for &key in self.broker {
            settings.push(Setting::AtStart(key));
            let update_mode = broker_key(split(key).0).expect("a key of brokers").update_mode;
            if update_mode == UpdateMode::ClusterWide {
                settings.push(Setting::Altered(Resource::BrokerDefault, key));
            }
            if update_mode != UpdateMode::ReadOnly && !self.is_replicated {
                let broker = Resource::Broker(BrokerId(1));
                settings.extend([Setting::Altered(broker.clone(), key), Setting::AlteredAndDeleted(broker, key)]);
            }
        }
        settings
    }

    async fn prepare(self, mut cluster: Cluster, setting: Setting) -> Cluster {
        let mut topic_keys = self.topic_base.to_vec();
        cluster.voters = 1;
        cluster.add_keys(self.broker_base);
        match setting {
            Setting::AtCreation(key) => topic_keys.push(key),
            Setting::AtStart(key) => cluster.add_keys(&[key]),
            _ => {}
        }
        let (nodes, replicas): (i32, &[i32]) = if self.is_replicated { (3, &[2, 3]) } else { (1, &[1]) };
        cluster.start(1..=nodes).await.unwrap();
        create(&cluster, TOPIC, replicas, &topic_keys).await;
        if let Setting::Altered(resource, key) | Setting::AlteredAndDeleted(resource, key) = &setting {
            alter(&cluster, resource, split(key).0, Some(split(key).1)).await;
        }
        if let Setting::AlteredAndDeleted(resource, key) = &setting {
            alter(&cluster, resource, split(key).0, None).await;
        }
        cluster
    }
}

fn split(key: &str) -> (&str, &str) {
    key.split_once('=').expect("a key with its value")
}

async fn sleep(cluster: &Cluster, seconds: u64) {
    cluster.world.sleep(Duration::from_secs(seconds)).await;
}

/// Creates a topic with one partition.
async fn create(cluster: &Cluster, name: &str, replicas: &[i32], keys: &[&str]) {
    let config = |(name, value): (&str, &str)| CreatableTopicConfig {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        ..Default::default()
    };
    let topic = CreatableTopic {
        name: name.to_owned(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { broker_ids: replicas.to_vec(), ..Default::default() }],
        configs: keys.iter().map(|key| config(split(key))).collect(),
        ..Default::default()
    };
    cluster.ask(&CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() }, 7).await;
    sleep(cluster, 1).await;
}

/// Sets a dynamic config, or deletes it if there is no value.
async fn alter(cluster: &Cluster, resource: &Resource, name: &str, value: Option<&str>) {
    let config = AlterableConfig {
        name: name.to_owned(),
        config_operation: i8::from(value.is_none()),
        value: value.map(str::to_owned),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: resource.type_code(),
        resource_name: resource.name(),
        configs: vec![config],
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = cluster.ask_until(&request, 1, |_| true).await.responses.remove(0);
    assert_eq!(response.error_code, 0, "{name}: {:?}", response.error_message);
    sleep(cluster, 1).await;
}

/// Sends a batch to the leader with acks=all, and returns its error code.
async fn produce(cluster: &Cluster, batch: BatchBuilder) -> ErrorCode {
    let error = |response: &protocol::produce_response::ProduceResponse| {
        code(response.responses[0].partition_responses[0].error_code)
    };
    let request = produce_request(TOPIC, 0, batch);
    error(&cluster.ask_until(&request, 9, |response| error(response) != ErrorCode::NotLeaderOrFollower).await)
}

/// A batch with one record of this timestamp and size.
fn batch(compression: Compression, timestamp_ms: i64, size_bytes: usize) -> BatchBuilder {
    let mut batch = BatchBuilder::new(compression);
    batch.append(Timestamp(timestamp_ms), None, Some(&vec![b'x'; size_bytes]));
    batch
}

/// Produces one record for each age in `ages_ms`, with a timestamp that far in the past.
async fn write(cluster: &Cluster, ages_ms: &[i64], size_bytes: usize) {
    let now_ms = cluster.true_time_ms();
    for age_ms in ages_ms {
        assert_eq!(produce(cluster, batch(Compression::None, now_ms - age_ms, size_bytes)).await, ErrorCode::None);
    }
}

/// Fetches once from this offset, and returns the record batches of the response.
async fn fetch(cluster: &Cluster, fetch_offset: i64) -> Result<Vec<u8>, ErrorCode> {
    let partitions = vec![FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = vec![FetchTopic { topic: TOPIC.to_owned(), partitions, ..Default::default() }];
    let request = FetchRequest { max_bytes: 1 << 20, topics, ..Default::default() };
    let partition = cluster.ask_until(&request, 11, |_| true).await.responses.remove(0).partitions.remove(0);
    match (code(partition.error_code), partition.records) {
        (ErrorCode::None, Some(Records::InMemory(bytes))) => Ok(bytes.to_vec()),
        (ErrorCode::None, _) => Ok(Vec::new()),
        (error, _) => Err(error),
    }
}

/// The paths of the segment files on node 1 that begin with `prefix`.
async fn segment_files(cluster: &Cluster, prefix: &str) -> Vec<String> {
    sleep(cluster, 3).await;
    let paths = cluster.machines[&1].disk().files().into_iter().map(|(path, _)| path);
    paths.filter(|path| path.starts_with(prefix) && path.ends_with(".log")).collect()
}
