//! The clients of all features, the waits for their progress, and the checks of what they have written.
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use env::Env;
use env::sim::SeededRng;
use protocol::ErrorCode;
use protocol::metadata_response::MetadataResponseTopic;
use sim::clients::admin::{Admin, AdminAction, TopicPlan};
use sim::clients::consumer::{Consumer, Extent, Fetched, show, verify_on_leader};
use sim::clients::consumer_groups::{ConsumerGroups, GroupProtocol};
use sim::clients::leader_cache::LeaderCache;
use sim::clients::producer::{ProducerPlan, pipelines};
use sim::clients::registry::RegistryClients;
use sim::clients::share_groups::ShareGroups;
use sim::clients::shared_client_state::{ClientContext, Phase};
use sim::clients::streams_groups::StreamsGroups;
use sim::clients::transactions::Transactions;
use sim::invariant_checks::broker_restart_history::BrokerHistory;
use sim::invariant_checks::partition_snapshots::TopicIdPartition;
use sim::invariant_checks::record_invariants::{Deletion, FetchedLog, RecordChecker};

use super::deleted_topic_offsets::DeletedTopicOffsets;
use super::nodes::rack_of;
use super::pace::with_long_deadlines;
use super::proxy_clients::{PROXY_TOPIC, ProxyClients};
use super::table_rows::{TableRows, end_of};
use super::{ClusterClient, ClusterRun, NODES, Nodes, Pace, Ports, addresses, in_time, require, retry};

/// This topic keeps its records in the bucket, and has a raw table.
pub const TIERED_TOPIC: &str = "history";
pub const LASTING_TOPIC: &str = "orders";
const PARTITIONS: usize = 3;
/// These topics are deleted and created again all the time, while producers write to them.
pub const RECREATED_TOPICS: [&str; 2] = ["reborn", "renewed"];
const ADMIN_ACTIONS: [AdminAction; 3] = [
    AdminAction::DeleteRecords(LASTING_TOPIC),
    AdminAction::Recreate(RECREATED_TOPICS[0]),
    AdminAction::Recreate(RECREATED_TOPICS[1]),
];

pub struct Workload {
    pub cluster: ClusterClient,
    ports: Ports,
    pace: Pace,
    shared: ClientContext,
    transactions: Transactions,
    classic_group: ConsumerGroups,
    consumer_group: ConsumerGroups,
    streams_group: StreamsGroups,
    share_groups: ShareGroups,
    deleted_topic_offsets: Arc<DeletedTopicOffsets>,
    registry: RegistryClients,
    proxy: Arc<ProxyClients>,
}

/// A number that grows while a feature works.
struct Progress {
    what: String,
    count: u64,
    /// Whether it must grow between any two faults. A crashed member stops its group for a session, and each change of
    /// the coordinator begins that session again.
    is_steady: bool,
}

impl Workload {
    pub async fn start(run: &ClusterRun, ports: Ports, mut chance: SeededRng) -> Self {
        let pace = run.pace;
        let env = &run.other_clients;
        let brokers = addresses(ports.clients);
        let checker = RecordChecker::new(BrokerHistory::new(NODES, 1, None), Duration::ZERO);
        let shared = ClientContext::new(env.clone(), brokers.clone(), checker);
        let mut cluster = ClusterClient::new(with_long_deadlines(env), brokers.clone());
        in_time("the brokers do not join", cluster.pool.formed()).await;

        let plans = topic_plans(pace);
        let mut admin = Admin::new(pace.of_admin(env), shared.clone(), chance.fork());
        // The controller itself would place no replica on a broker that is shutting down, and so refuse the topic.
        admin.replicas = (1..=NODES as i32).collect();
        let prepare = async {
            for plan in &plans {
                admin.create(plan).await;
            }
            admin.make(&with_table(TopicPlan::durable(PROXY_TOPIC, 1, NODES), "schema", pace)).await;
            let transactions = Transactions::prepare(env, &shared, &mut admin, chance.fork()).await;
            let offsets = cluster.topic(|topic| topic.name.as_deref() == Some("__consumer_offsets")).await;
            let brokers = Arc::new(move || brokers.to_vec());
            let registry =
                RegistryClients::start(with_long_deadlines(env), brokers, pace.request_interval(), chance.fork());
            Self {
                cluster,
                ports,
                pace,
                shared: shared.clone(),
                transactions,
                classic_group: ConsumerGroups::prepare(env, &shared, &mut admin, GroupProtocol::Classic, chance.fork())
                    .await,
                consumer_group: ConsumerGroups::prepare(
                    env,
                    &shared,
                    &mut admin,
                    GroupProtocol::Consumer,
                    chance.fork(),
                )
                .await,
                streams_group: StreamsGroups::prepare(env, &shared, &mut admin, chance.fork()).await,
                share_groups: ShareGroups::prepare(env, &shared, None, &mut admin, chance.fork()).await,
                registry: registry.await.unwrap(),
                deleted_topic_offsets: DeletedTopicOffsets::start(
                    &pace.of_clients(env),
                    &shared,
                    &offsets,
                    &mut chance,
                ),
                proxy: ProxyClients::start(run.http.clone(), ports, &shared, pace.request_interval(), &mut chance),
            }
        };
        let mut workload = in_time("the topics are not created", Box::pin(prepare)).await;

        workload.transactions.load_on(|_| pace.of_transactions(env));
        workload.share_groups.load_on(|_| pace.of_clients(env));
        workload.streams_group.load_on(|_| pace.of_members(env));
        workload.classic_group.load_on(|_| pace.of_members(env));
        workload.consumer_group.load_on(|_| pace.of_members(env));
        start_record_clients(&run.record_clients, &shared, &mut chance);
        env.spawn.task("admin", Box::pin(admin.run(plans, &ADMIN_ACTIONS)));
        env.spawn.task("bursts", Box::pin(pace.limit_to_bursts(shared)));
        workload
    }

    pub async fn until_all_clients_have_worked(&self, nodes: &mut Nodes) {
        retry(async || {
            nodes.assert_alive();
            self.progress().iter().try_for_each(|it| require(it.count > 0, format!("no {}", it.what)))
        })
        .await;
    }

    /// Waits until the clients have made progress, and then until every ISR is full.
    pub async fn until_whole_and_moving(&mut self, nodes: &mut Nodes) {
        let before = self.progress();
        retry(async || {
            nodes.assert_alive();
            for (now, before) in std::iter::zip(self.progress(), &before) {
                require(now.count > before.count || !now.is_steady, format!("no more {}", now.what))?;
            }
            self.cluster.require_full_isrs().await?;

            // The next fault would excuse such an offset.
            let waiting = self.deleted_topic_offsets.waiting.load(Ordering::Relaxed);
            require(waiting == 0, "a group has an offset of a deleted topic")
        })
        .await;
    }

    fn progress(&self) -> Vec<Progress> {
        let transactions = self.transactions.counts();
        let has_short_sessions = self.pace == Pace::Full;
        let topics = self.shared.checker().topics.len() as u64;
        let counts = [
            ("new topics", topics, true),
            // Two producers compete for each transactional id, so on a busy machine most transactions end by fencing.
            ("ended transactions", transactions.committed + transactions.aborted + transactions.fenced, true),
            ("committed transactions", transactions.committed, false),
            ("offset commits beside deletions", self.deleted_topic_offsets.commits.load(Ordering::Relaxed), true),
            ("offset commits of the classic group", self.classic_group.counts().commits, false),
            ("offset commits of the consumer group", self.consumer_group.counts().commits, false),
            ("offset commits of the streams group", self.streams_group.counts().commits, has_short_sessions),
            ("accepted records of share groups", self.share_groups.counts().accepted, has_short_sessions),
            ("new schemas", self.registry.counts()["new schemas registered"], true),
            ("records produced through the proxy", self.proxy.produced.load(Ordering::Relaxed), true),
            ("records consumed through the proxy", self.proxy.consumed.load(Ordering::Relaxed), false),
        ];
        let mut all =
            Vec::from(counts.map(|(what, count, is_steady)| Progress { what: what.into(), count, is_steady }));

        for name in [LASTING_TOPIC, TIERED_TOPIC] {
            let topic = self.shared.topic_id(name).expect("it is never deleted");
            for partition in 0..PARTITIONS {
                let count = self.shared.checker().known_end(topic, partition) as u64;
                all.push(Progress { what: format!("records in {name}-{partition}"), count, is_steady: true });
            }
        }
        all
    }

    /// Ends the clients, checks all that they have written, and prints their counts.
    pub async fn finish_and_verify(mut self, run: &ClusterRun, chance: SeededRng) {
        self.shared.set_phase(Phase::Drain);
        self.registry.verify(None, chance).await.unwrap();
        let _paused = self.registry.pause().await;
        retry(async || require(self.shared.clients_at_work() == 0, "some requests never get a response")).await;
        self.cluster.until_moves_have_ended().await;

        self.verify_coordinators(&with_long_deadlines(&run.other_clients)).await;
        self.shared.set_phase(Phase::Over);
        self.verify_bucket(run).await;
        self.verify_logs().await;

        self.progress().iter().for_each(|it| println!("{} {}", it.count, it.what));
    }

    async fn verify_coordinators(&mut self, env: &Env) {
        self.transactions.settle(env).await;
        self.transactions.verify(env).await;
        self.streams_group.verify(env).await;
        self.classic_group.verify(env).await;
        self.consumer_group.verify(env).await;

        // The check of share groups reads these logs, and a new leader's high watermark may lag at first.
        let (consumed, _) = self.share_groups.consumed_places()[0];
        let consumed = self.cluster.topic(|topic| topic.topic_id == consumed).await;
        self.until_replicas_are_equal(&consumed).await;
        self.share_groups.verify(env).await;
    }

    /// Reads the tiered topic once its first records are only in the bucket, and compares both tables with their topics.
    async fn verify_bucket(&mut self, run: &ClusterRun) {
        let topic = self.shared.topic_id(TIERED_TOPIC).expect("it is never deleted");
        let mut logs = Vec::new();
        for partition in 0..PARTITIONS {
            let log = self.cluster.read_tiered(TIERED_TOPIC, (topic, partition)).await;
            self.verify_whole_log((topic, partition), &log);
            logs.push(log);
        }

        let catalog = addresses(self.ports.console)[0];
        let records = logs.iter().map(|log| end_of(log)).sum();
        let raw = retry(async || TableRows::read(run, catalog, TIERED_TOPIC, records).await).await;
        (0..).zip(&logs).for_each(|(partition, log)| raw.verify_raw(partition, log));

        let ids = self.proxy.ids.lock().clone();
        let (last, _) = ids.last_key_value().expect("the proxy has taken records");
        retry(async || TableRows::read(run, catalog, PROXY_TOPIC, last + 1).await).await.verify_decoded(&ids);
    }

    fn verify_whole_log(&self, place: TopicIdPartition, log: &[u8]) {
        let log_end = end_of(log);
        let fetched =
            Fetched { error: ErrorCode::None, high_watermark: log_end, log_start: 0, records: log.to_vec().into() };
        let now = self.shared.now();
        let mut found = FetchedLog { log_start: 0, from: 0, log_end, batches: Vec::new(), records: Vec::new(), now };

        let mut checker = self.shared.checker();
        let receipt = self.shared.receipt(checker.generation());
        show(&mut checker, place, 0, &fetched, receipt, |base, key, records| {
            found.batches.push((base, key));
            found.records.extend(records);
        });
        checker.verify(place.0, place.1, &found);
    }

    /// Checks the topics that are not tiered.
    async fn verify_logs(&mut self) {
        let tiered = self.shared.topic_id(TIERED_TOPIC).expect("it is never deleted");
        let places = self.shared.checker().places();
        for place in places {
            if place.0 != tiered && self.shared.checker().topic(place.0).deletion == Deletion::No {
                let verified = verify_on_leader(&mut self.cluster.pool, &self.shared, place, Extent::Whole);
                in_time("a log cannot be read", verified).await;
            }
        }

        // Each replica compacts `_schemas` at its own time, and the registry's check has compared what the brokers serve.
        let topics = retry(async || self.cluster.topics(0).await).await;
        for topic in topics.iter().filter(|topic| topic.topic_id != tiered && topic.name.as_deref() != Some("_schemas"))
        {
            self.until_replicas_are_equal(topic).await;
        }
    }

    async fn until_replicas_are_equal(&mut self, topic: &MetadataResponseTopic) {
        let name = topic.name.as_deref().expect("a topic has a name");
        for partition in 0..topic.partitions.len() {
            self.cluster.until_replicas_are_equal(name, (topic.topic_id, partition)).await;
        }
    }
}

/// The topics that the record checker follows.
fn topic_plans(pace: Pace) -> Vec<TopicPlan> {
    let plan = |name, configs: &[(&'static str, &str)]| {
        let mut plan = TopicPlan::durable(name, PARTITIONS, NODES);
        plan.configs.extend(configs.iter().map(|(key, value)| (*key, (*value).to_owned())));
        plan
    };
    let tiered = [
        ("remote.storage.enable", "true"),
        ("segment.ms", "2000"),
        ("local.retention.ms", "1000"),
        ("ottla.table.writers", "2"),
    ];
    vec![
        plan(LASTING_TOPIC, &[("segment.ms", "500")]),
        plan(RECREATED_TOPICS[0], &[]),
        plan(RECREATED_TOPICS[1], &[]),
        with_table(plan(TIERED_TOPIC, &tiered), "raw", pace),
    ]
}

fn with_table(mut plan: TopicPlan, mode: &str, pace: Pace) -> TopicPlan {
    plan.configs.push(("ottla.table", mode.to_owned()));
    plan.configs.push(("ottla.table.commit.ms", pace.table_commit_interval().as_millis().to_string()));
    plan
}

fn start_record_clients(env: &Env, shared: &ClientContext, chance: &mut SeededRng) {
    // Only a Produce request that names its topic by id can be told from one for the topic's successor.
    for (topics, version) in
        [(&[LASTING_TOPIC, TIERED_TOPIC], 12), (&[LASTING_TOPIC, RECREATED_TOPICS[0]], 13), (&RECREATED_TOPICS, 13)]
    {
        let plan = ProducerPlan {
            topics: topics.iter().map(|name| (*name).to_owned()).collect(),
            acks: -1,
            depth: 5,
            pause_probability: 0.5,
            pause_max: Duration::from_millis(40),
            version,
            keys: 0..1,
        };
        for pipeline in pipelines(env, shared, chance.fork(), plan) {
            env.spawn.task("producer", Box::pin(pipeline.run()));
        }
    }

    let leaders = LeaderCache::new(NODES);
    for broker in 0..NODES {
        let consumer = Consumer {
            env: env.clone(),
            shared: shared.clone(),
            chance: chance.fork(),
            leaders: leaders.clone(),
            broker,
            rack: Some(rack_of(broker)),
        };
        env.spawn.task("consumer", Box::pin(consumer.run()));
    }
}
