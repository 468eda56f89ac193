//! Two simulated clusters that can mirror each other, and the clients of the tests of links.
use std::path::Path;

use client::producer::{Producer, ProducerConfig, ProducerRecord, TransactionVersion};
use client::{Address, ConnectionOptions, Session};
use env::Disk;
use env::sim::{Host, World};
use serde_json::{Value, json};
use sim_cluster::{DATA, LINK_CONFIG_DIR};
use tier::simulated_store::SimulatedStore;

use crate::harness::row;
use crate::simulated::cluster::{Cluster, simulate};

pub const AUTHORIZER: [&str; 2] =
    ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"];

/// Starts the clusters `east` and `west` with this many brokers each. Each has a link file that names the other.
pub fn with_sites(
    brokers: i32,
    keys: &'static [&'static str],
    test: impl AsyncFnOnce(Cluster, Cluster) + Send + 'static,
) {
    simulate(async move |world| {
        let (east, west) =
            tokio::join!(start_site(&world, "east", brokers, keys), start_site(&world, "west", brokers, keys));
        write_link_files(&east, &west).await;
        test(east, west).await;
    });
}

/// Like [`with_sites`], but the clusters count their producer ids from 0 until [`Cluster::configure_links`].
pub fn with_sites_before_links(
    brokers: i32,
    keys: &'static [&'static str],
    test: impl AsyncFnOnce(Cluster, Cluster) + Send + 'static,
) {
    simulate(async move |world| {
        let [east, west] = ["east", "west"].map(|name| {
            let mut nodes = configure(sim_cluster::Cluster::named(&world, name, brokers, brokers), brokers, keys);
            nodes.base_keys.retain(|key| !key.starts_with("ottla.link.config.dir"));
            Cluster::of(nodes)
        });
        tokio::join!(east.start(1..=brokers), west.start(1..=brokers));
        write_link_files(&east, &west).await;
        test(east, west).await;
    });
}

/// Like [`with_sites`] with three brokers each. `east` has a bucket, to which it uploads within seconds.
pub fn with_tiered_sites(test: impl AsyncFnOnce(Cluster, Cluster, SimulatedStore) + Send + 'static) {
    simulate(async move |world| {
        let east = site(&world, "east", 3, &["ottla.tier.lag.max.ms=2000"]);
        let store = east.add_store().await;
        let ((), west) = tokio::join!(east.start(1..=3), start_site(&world, "west", 3, &[]));
        write_link_files(&east, &west).await;
        test(east, west, store).await;
    });
}

pub async fn write_link_files(east: &Cluster, west: &Cluster) {
    east.write_link_file("dr", &format!("bootstrap.servers={}", west.address())).await;
    west.write_link_file("dr", &format!("bootstrap.servers={}", east.address())).await;
}

pub async fn start_site(world: &World, name: &'static str, brokers: i32, keys: &[&str]) -> Cluster {
    let cluster = site(world, name, brokers, keys);
    cluster.start(1..=brokers).await;
    cluster
}

/// Starts a cluster whose only broker is node 1, and whose only controller is node 2.
pub async fn start_site_with_controller(world: &World, name: &'static str) -> Cluster {
    let mut nodes = sim_cluster::Cluster::named(world, name, 2, 1);
    nodes.first_separate_controller = Some(2);
    let cluster = Cluster::of(configure(nodes, 1, &[]));
    cluster.start(1..=2).await;
    cluster
}

fn site(world: &World, name: &'static str, brokers: i32, keys: &[&str]) -> Cluster {
    Cluster::of(configure(sim_cluster::Cluster::named(world, name, brokers, brokers), brokers, keys))
}

fn configure(mut nodes: sim_cluster::Cluster, brokers: i32, keys: &[&str]) -> sim_cluster::Cluster {
    nodes.base_keys = vec![format!("ottla.link.config.dir={LINK_CONFIG_DIR}"), "ottla.balance.after.ms=-1".to_owned()];
    nodes.base_keys.push("ottla.registry.listener=0.0.0.0:8081".to_owned());
    for topic in ["offsets.topic", "transaction.state.log"] {
        nodes.base_keys.extend([format!("{topic}.num.partitions=2"), format!("{topic}.replication.factor={brokers}")]);
    }
    nodes
        .base_keys
        .extend(["transaction.state.log.min.isr=1".to_owned(), format!("default.replication.factor={brokers}")]);
    nodes.base_keys.extend(keys.iter().map(|key| (*key).to_owned()));
    nodes
}

/// Drops all packets between two clusters, until the world is healed.
pub fn disconnect(one: &Cluster, other: &Cluster) {
    for host in one.hosts.values() {
        other.hosts.values().for_each(|other| one.world.partition(host, other));
    }
}

/// Takes a snapshot of the disk of a cluster with one broker.
pub async fn back_up(source: &Cluster) -> env::sim::disk::Disk {
    source.stop(1).await;
    let backup = source.hosts[&1].disk().fork();
    source.start([1]).await;
    backup
}

pub async fn restore(source: &Cluster, backup: env::sim::disk::Disk) {
    source.kill(1).await;
    source.hosts[&1].replace_disk(backup);
    source.start([1]).await;
}

/// Cuts the power of all brokers, so that the next election compares their logs and consults the bucket.
pub async fn cut_power(cluster: &Cluster) {
    sim_cluster::fault_errors::OUTAGE.expect();
    for id in cluster.hosts.keys() {
        cluster.kill(*id).await;
    }
    cluster.start(cluster.hosts.keys().copied()).await;
    cluster.sleep(30).await;
}

/// Asserts that both clusters have the same records at the same offsets, and that `verify` agrees.
pub async fn assert_mirrored(source: &Cluster, standby: &Cluster, topic: &str) {
    standby.catch_up().await;
    assert_eq!(standby.records(topic).await, source.records(topic).await);
    standby.expect("link verify dr --deep", 0, "no difference was found").await;
}

/// Declares the error with which a broker reports records that it has set aside.
pub fn expect_set_aside() {
    sim_cluster::expect_errors(&["were truncated and set aside"]);
}

/// Whether a file in `set-aside/` has these bytes.
pub fn has_set_aside(host: &Host, bytes: &[u8]) -> bool {
    let disk = host.disk();
    let mut paths = vec![Path::new(DATA).join("set-aside")];
    while let Some(path) = paths.pop() {
        match env::disk::read_file(&disk, &path, 1 << 20) {
            Ok(file) if file.windows(bytes.len()).any(|window| window == bytes) => return true,
            Ok(_) => {}
            Err(_) => paths.extend(disk.read_dir(&path).into_iter().flatten().map(|it| path.join(it.name))),
        }
    }
    false
}

impl Cluster {
    pub fn address(&self) -> String {
        format!("{}:9092", self.hosts[&self.bootstrap.get()].ip())
    }

    pub fn session(&self) -> Session {
        Session::new(self.env.clone(), Address::parse_list(&self.address()).unwrap(), ConnectionOptions::default())
    }

    pub async fn ok(&self, line: &str) {
        self.expect(line, 0, "").await;
    }

    /// Writes each word as a batch, whose records commas separate. A record is a value, or `key=value`, or `key=` for a
    /// tombstone.
    pub async fn write(&self, topic: &str, partition: i32, words: &str) {
        let config = ProducerConfig { partition: Some(partition), ..ProducerConfig::default() };
        let mut producer = Producer::open(self.session(), topic.to_owned(), config).await.unwrap();
        self.send(&mut producer, words).await;
    }

    /// Writes to partition 0 in a transaction, which stays open. The first key or value names its producer.
    pub async fn begin_transaction(&self, topic: &str, words: &str) -> Producer {
        let config = ProducerConfig { partition: Some(0), ..ProducerConfig::default() };
        let (topic, id) = (topic.to_owned(), format!("writer of {}", words.split('=').next().unwrap()));
        let opened = Producer::open_transactional(self.session(), topic, config, id, TransactionVersion::V2);
        let mut producer = opened.await.unwrap();
        self.send(&mut producer, words).await;
        producer
    }

    async fn send(&self, producer: &mut Producer, words: &str) {
        let clock = &self.env.clock;
        for word in words.split(' ') {
            for (text, number) in word.split(',').zip(producer.acknowledged()..) {
                let (key, value) = text.split_once('=').map_or((None, text), |(key, value)| (Some(key.into()), value));
                let value = (!value.is_empty()).then(|| value.into());
                producer.append(&ProducerRecord { key, value, number, ..ProducerRecord::default() }, clock.now());
            }

            while !producer.is_empty() {
                match producer.dispatch(clock.now(), true) {
                    Some(retry_at) => clock.sleep_until(retry_at).await,
                    None => {
                        let done = producer.completion().await;
                        producer.complete(done).await.unwrap();
                    }
                }
            }
        }
    }

    /// Returns the committed records as words `partition@offset:value`.
    pub async fn records(&self, topic: &str) -> String {
        let line = format!("consume {topic} --offset start --exit --isolation read_committed --format %p@%o:%v\\n");
        let out = self.expect(&line, 0, "").await.out;
        let mut records: Vec<&str> = out.lines().collect();
        records.sort_by_key(|record| record.split('@').next());
        records.join(" ")
    }

    pub async fn assert_refuses_records(&self, topic: &str) {
        let refused = self.run(&format!("bench produce {topic} -n 1 --timeout 2s")).await;
        assert!(refused.code != 0 && refused.err.contains("NOT_LEADER_OR_FOLLOWER"), "{}", refused.err);
    }

    /// Returns a group's committed offsets, in the order of their partitions.
    pub async fn offsets(&self, group: &str) -> Value {
        let described = self.json(&format!("group describe {group}")).await;
        described[0]["partitions"].as_array().unwrap().iter().map(|row| row["committed"].clone()).collect()
    }

    /// Registers a schema under a new subject, and returns its id.
    pub async fn register(&self, subject: &str) -> i64 {
        let schema = json!({"type": "record", "name": subject, "fields": []}).to_string();
        env::disk::replace_file(&*self.env.disk, Path::new("/schema.avsc"), schema.as_bytes()).unwrap();
        self.ok(&format!("schema register {subject} /schema.avsc")).await;
        self.schema_id(subject).await
    }

    pub async fn schema_id(&self, subject: &str) -> i64 {
        self.json(&format!("schema get {subject}")).await["id"].as_i64().unwrap()
    }

    /// Restarts the brokers in turn with the directory of the link files.
    pub async fn configure_links(&self) {
        self.overrides.borrow_mut().push(format!("ottla.link.config.dir={LINK_CONFIG_DIR}"));
        for id in self.hosts.keys() {
            self.stop(*id).await;
            self.start([*id]).await;
        }
    }

    pub async fn create_link(&self) {
        self.ok("link create dr").await;
        self.catch_up().await;
    }

    pub async fn catch_up(&self) {
        self.ok("link status dr --wait 60s").await;

        // The leaders poll for the recovery point, up to which `read_committed` consumers may read.
        self.sleep(1).await;
    }

    pub async fn phase(&self) -> Value {
        self.json("link status dr").await["link"]["phase"].clone()
    }

    pub async fn topic_state(&self, topic: &str) -> Value {
        row(&self.json("link status dr").await["topics"], "name", topic)["linked"]["state"].clone()
    }

    /// Waits until health has a finding with this code that says all the texts.
    pub async fn until_finding(&self, code: &str, texts: &[&str]) {
        let mut health = Value::Null;
        for _ in 0..30 {
            health = self.run("cluster health -o json").await.json();
            let mut findings = health["findings"].as_array().unwrap().iter().filter(|finding| finding["code"] == code);
            if findings.any(|finding| texts.iter().all(|text| finding.to_string().contains(text))) {
                return;
            }
            self.sleep(3).await;
        }
        panic!("health has no {code} with {texts:?}: {health}");
    }
}
