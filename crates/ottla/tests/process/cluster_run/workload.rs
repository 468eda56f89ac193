//! The clients of the race search, the changes of leaders, and the checks for stalls and for replicas that differ.
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use env::Env;
use env::sim::SeededRng;
use protocol::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use protocol::elect_leaders_request::ElectLeadersRequest;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::metadata_request::MetadataRequest;
use protocol::metadata_response::MetadataResponseTopic;
use protocol::{Records, Request, Uuid};
use record::Batches;
use sim::clients::admin::{Admin, AdminAction, TopicPlan};
use sim::clients::connection_pool::ConnectionPool;
use sim::clients::consumer::{Consumer, Extent, FETCH_VERSION, verify_on_leader};
use sim::clients::leader_cache::{LeaderCache, METADATA_VERSION};
use sim::clients::log_dirs;
use sim::clients::producer::{ProducerPlan, pipelines};
use sim::clients::share_groups::ShareGroups;
use sim::clients::shared_client_state::{ClientContext, Phase};
use sim::clients::streams_groups::StreamsGroups;
use sim::clients::transactions::Transactions;
use sim::invariant_checks::broker_restart_history::BrokerHistory;
use sim::invariant_checks::record_invariants::{Deletion, RecordChecker};

use super::deleted_topic_offsets::DeletedTopicOffsets;
use super::directory_moves;
use super::nodes::{NODES, rack_of};

/// A cluster without a fault that has not done what it must within this time has stalled.
const STALL_MIN: Duration = Duration::from_secs(60);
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
    env: Env,
    shared: ClientContext,
    pool: ConnectionPool,
    chance: SeededRng,
    transactions: Transactions,
    groups: StreamsGroups,
    share_groups: ShareGroups,
    consumer_groups: Arc<DeletedTopicOffsets>,
    /// The number of moves between log directories that the brokers have accepted.
    moves: usize,
}

async fn in_time<T>(what: &str, work: impl Future<Output = T>) -> T {
    let done = tokio::time::timeout(STALL_MIN, Box::pin(work)).await;
    done.unwrap_or_else(|_| panic!("the cluster has stalled: {what}"))
}

async fn pause() {
    tokio::time::sleep(Duration::from_millis(50)).await;
}

impl Workload {
    pub async fn start(env: Env, addresses: Arc<[SocketAddr]>, mut chance: SeededRng) -> Self {
        let checker = RecordChecker::new(BrokerHistory::new(NODES, 1, None), Duration::ZERO);
        let shared = ClientContext::new(env.clone(), addresses.clone(), checker);
        let mut pool = ConnectionPool::new(env.clone(), addresses);
        in_time("the brokers do not join", pool.formed()).await;
        let mut plans = [LASTING_TOPIC, RECREATED_TOPICS[0], RECREATED_TOPICS[1]]
            .map(|name| TopicPlan::durable(name, PARTITIONS, NODES))
            .to_vec();
        plans[0].configs.push(("segment.ms", "500".to_owned()));
        let mut admin = Admin::new(env.clone(), shared.clone(), chance.fork());
        // The controller itself would place no replica on a broker that is shutting down, and so refuse the topic.
        admin.replicas = (1..=NODES as i32).collect();
        let (mut transactions, mut groups, mut share_groups) = in_time("the topics are not created", async {
            for plan in &plans {
                admin.create(plan).await;
            }
            let transactions = Transactions::prepare(&env, &shared, &mut admin, chance.fork()).await;
            let groups = StreamsGroups::prepare(&env, &shared, &mut admin, chance.fork()).await;
            (transactions, groups, ShareGroups::prepare(&env, &shared, None, &mut admin, chance.fork()).await)
        })
        .await;
        transactions.load_on(|_| env.clone());
        groups.load_on(|_| env.clone());
        share_groups.load_on(|_| env.clone());
        let consumer_groups = DeletedTopicOffsets::start(&env, &shared, groups.places(), &mut chance);
        env.spawn.task("admin", Box::pin(admin.run(plans, &ADMIN_ACTIONS)));
        // Only a Produce request that names its topic by id can be told from one for the topic's successor.
        for (topics, version) in
            [(&[LASTING_TOPIC][..], 12), (&[LASTING_TOPIC, RECREATED_TOPICS[0]], 13), (&RECREATED_TOPICS, 13)]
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
            for pipeline in pipelines(&env, &shared, chance.fork(), plan) {
                env.spawn.task("producer", Box::pin(pipeline.run()));
            }
        }
        let leaders = LeaderCache::new(NODES);
        for broker in 0..NODES {
            let (leaders, chance, rack) = (leaders.clone(), chance.fork(), Some(rack_of(broker)));
            let consumer = Consumer { env: env.clone(), shared: shared.clone(), chance, leaders, broker, rack };
            env.spawn.task("consumer", Box::pin(consumer.run()));
        }
        Self { env, shared, pool, chance, transactions, groups, share_groups, consumer_groups, moves: 0 }
    }

    /// Waits until all producers, transactions and groups have made progress, and then until every ISR is full.
    pub async fn until_whole_and_moving(&mut self, mut assert_alive: impl FnMut()) {
        let (began, before) = (Instant::now(), self.progress());
        loop {
            pause().await;
            assert_alive();
            let mut problems: Vec<String> = std::iter::zip(self.progress(), &before)
                .filter(|((_, now), (_, before))| now <= before)
                .map(|((name, _), _)| format!("no more {name}"))
                .collect();
            for node in 0..NODES {
                let Some(topics) = self.lasting_topics(node).await else {
                    problems.push(format!("node {} does not respond", node + 1));
                    continue;
                };
                let is_short =
                    |topic: &&MetadataResponseTopic| topic.partitions.iter().any(|it| it.isr_nodes.len() < NODES);
                problems
                    .extend(topics.iter().find(is_short).map(|topic| format!("an ISR of {:?} is short", topic.name)));
            }
            // The next disruption would excuse such an offset.
            if self.consumer_groups.waiting.load(Ordering::Relaxed) > 0 {
                problems.push("a group has an offset of a deleted topic".to_owned());
            }
            if problems.is_empty() {
                return;
            }
            assert!(began.elapsed() < STALL_MIN, "the cluster has stalled: {problems:?}");
        }
    }

    fn progress(&self) -> Vec<(String, i64)> {
        let topic = self.shared.topic_id(LASTING_TOPIC).expect("it is never deleted");
        let checker = self.shared.checker();
        let ends = (0..PARTITIONS)
            .map(|index| (format!("records in {LASTING_TOPIC}-{index}"), checker.known_end(topic, index)));
        let transactions = self.transactions.counts();
        let others = [
            ("new topics", checker.topics.len() as u64),
            // Two producers compete for each transactional id, so on a busy machine most transactions end by fencing.
            ("ended transactions", transactions.committed + transactions.aborted + transactions.fenced),
            ("offset commits", self.groups.counts().commits),
            ("offset commits of consumer groups", self.consumer_groups.commits.load(Ordering::Relaxed)),
            ("accepted records of share groups", self.share_groups.counts().accepted),
        ];
        ends.chain(others.map(|(name, count)| (name.to_owned(), count as i64))).collect()
    }

    /// Gives the partitions of all lasting topics, those of the coordinators too, a preferred leader at random.
    pub async fn move_leaders(&mut self) {
        let node = self.chance.index(NODES);
        let mut request = AlterPartitionReassignmentsRequest { timeout_ms: 2_000, ..Default::default() };
        for topic in self.lasting_topics(node).await.unwrap_or_default() {
            let partitions = topic.partitions.into_iter().map(|mut partition| {
                partition.replica_nodes.rotate_left(self.chance.index(NODES));
                let (partition_index, replicas) = (partition.partition_index, Some(partition.replica_nodes));
                ReassignablePartition { partition_index, replicas, ..Default::default() }
            });
            let (name, partitions) = (topic.name.expect("a topic has a name"), partitions.collect());
            request.topics.push(ReassignableTopic { name, partitions, ..Default::default() });
        }
        let election = ElectLeadersRequest { topic_partitions: None, timeout_ms: 2_000, ..Default::default() };
        in_time("the leaders are not moved", async {
            while self.call(node, &request, 0).await.is_none_or(|response| response.error_code != 0) {}
            while self.call(node, &election, 2).await.is_none_or(|response| response.error_code != 0) {}
        })
        .await;
    }

    /// Does not wait for the moves, so that the next disruption may interrupt them.
    pub async fn move_between_directories(&mut self) {
        for node in 0..NODES {
            let started = directory_moves::start_some(&self.env, self.shared.addresses[node], &mut self.chance);
            self.moves += in_time("no replicas are moved", started).await;
        }
    }

    async fn until_moves_have_ended(&mut self) {
        assert!(self.moves > 0, "no broker has accepted a move between its log directories");
        let began = Instant::now();
        for node in 0..NODES {
            while let Err(problem) = log_dirs::at_rest(&self.env, self.shared.addresses[node]).await {
                assert!(began.elapsed() < STALL_MIN, "the cluster has stalled: node {} {problem}", node + 1);
                pause().await;
            }
        }
    }

    /// Ends the clients, checks all that they have written, and returns their counts.
    pub async fn finish_and_verify(mut self) -> String {
        self.shared.set_phase(Phase::Drain);
        in_time("some batches never get a response", async {
            while self.shared.clients_at_work() > 0 {
                pause().await;
            }
        })
        .await;
        self.until_moves_have_ended().await;
        self.transactions.settle(&self.env).await;
        self.transactions.verify(&self.env).await;
        self.groups.verify(&self.env).await;
        // The check of share groups reads these logs, and a new leader's high watermark may lag at first.
        let consumed = self.share_groups.consumed_places().to_vec();
        for (topic, partition) in consumed {
            let equal = self.until_replicas_are_equal(topic, partition as i32);
            in_time("the replicas that share groups consume differ", equal).await;
        }
        self.share_groups.verify(&self.env).await;
        let places = self.shared.checker().places();
        for place in places {
            if self.shared.checker().topic(place.0).deletion == Deletion::No {
                in_time("a log cannot be read", verify_on_leader(&mut self.pool, &self.shared, place, Extent::Whole))
                    .await;
            }
        }
        self.shared.set_phase(Phase::Over);
        let topics = in_time("no metadata", async {
            loop {
                if let Some(topics) = self.topics(0).await {
                    return topics;
                }
            }
        });
        for topic in topics.await {
            for partition in &topic.partitions {
                let what = format!("the replicas of {:?}-{} differ", topic.name, partition.partition_index);
                in_time(&what, self.until_replicas_are_equal(topic.topic_id, partition.partition_index)).await;
            }
        }
        let (records, topics) = {
            let checker = self.shared.checker();
            (checker.counts, checker.topics.len())
        };
        let (transactions, streams) = (self.transactions.counts(), self.groups.counts());
        let (moves, consumers, shares) = (self.moves, &self.consumer_groups, self.share_groups.counts());
        format!("{topics} topics, {moves} moves, {records:?}, {transactions:?}, {streams:?}, {consumers:?}, {shares:?}")
    }

    /// A follower learns of the last commit a moment after its leader, so the replicas may differ at first.
    async fn until_replicas_are_equal(&mut self, topic: Uuid, partition: i32) {
        loop {
            let mut replicas = Vec::new();
            for node in 0..NODES {
                replicas.push(self.read_replica(node, topic, partition).await);
            }
            if replicas.iter().all(|replica| replica.is_some() && *replica == replicas[0]) {
                return;
            }
            pause().await;
        }
    }

    /// Returns the bytes of a replica from its log start offset to its high watermark.
    async fn read_replica(&mut self, node: usize, topic_id: Uuid, partition: i32) -> Option<Vec<u8>> {
        // The checker has learned the log start offset of its topics when it verified them. The others begin at 0.
        let known_start = {
            let checker = self.shared.checker();
            checker.topics.contains_key(&topic_id).then(|| checker.known_start(topic_id, partition as usize))
        };
        let (mut bytes, mut fetch_offset) = (Vec::new(), known_start.unwrap_or(0));
        loop {
            let asked = FetchPartition { partition, fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() };
            let topics = vec![FetchTopic { topic_id, partitions: vec![asked], ..Default::default() }];
            let request = FetchRequest { topics, rack_id: rack_of(node), max_wait_ms: 0, ..Default::default() };
            let found = self.call(node, &request, FETCH_VERSION).await?.responses.pop()?.partitions.pop()?;
            if found.error_code != 0 || found.preferred_read_replica >= 0 {
                return None;
            }
            if fetch_offset >= found.high_watermark {
                return Some(bytes);
            }
            let Some(Records::InMemory(batches)) = &found.records else { return None };
            for batch in Batches::new(batches).map_while(Result::ok) {
                bytes.extend_from_slice(batch.bytes());
                fetch_offset = batch.next_offset().0;
            }
        }
    }

    async fn topics(&mut self, node: usize) -> Option<Vec<MetadataResponseTopic>> {
        let request = MetadataRequest { topics: None, ..Default::default() };
        Some(self.call(node, &request, METADATA_VERSION).await?.topics)
    }

    async fn lasting_topics(&mut self, node: usize) -> Option<Vec<MetadataResponseTopic>> {
        let mut topics = self.topics(node).await?;
        topics.retain(|topic| topic.name.as_deref().is_some_and(|name| !RECREATED_TOPICS.contains(&name)));
        Some(topics)
    }

    /// Sends one request. After a failure it pauses, and the next call opens a new connection.
    async fn call<R: Request>(&mut self, node: usize, request: &R, version: i16) -> Option<R::Response> {
        let response = async { self.pool.to(node).await?.call(request, version).await }.await;
        if response.is_err() {
            self.pool.lost(node);
            pause().await;
        }
        response.ok()
    }
}
