//! One cluster simulation. First clients run while faults are injected, and every response is checked. Then all faults
//! end, and the cluster must recover within a time limit.
mod catch_up_allowance;
mod idle_partitions;
mod large_cluster;
mod random_faults;
mod shape_faults;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::sim::{SeededRng, World};
use env::{Env, Instant};
use record::BrokerId;

use self::catch_up_allowance::CatchUpAllowance;
pub use self::large_cluster::AcceptedConnections;
use self::large_cluster::{BROKERS_PER_CONSUMER, LEADERS_PER_BROKER, SMALL_BROKERS_MAX};
use self::random_faults::{ClusterFault, FaultEnd};
use crate::clients::admin::{Admin, TopicPlan};
use crate::clients::connection_pool::ConnectionPool;
use crate::clients::consumer::{Consumer, Extent, verify_on_leader};
use crate::clients::leader_cache::LeaderCache;
use crate::clients::producer::{self, ProducerPlan};
use crate::clients::registry::{Brokers, RegistryClients, RegistryCounts};
use crate::clients::share_groups::{self, ShareGroups};
use crate::clients::shared_client_state::Phase;
use crate::clients::streams_groups::{self, StreamsGroups};
use crate::clients::transactions::{self, Transactions};
use crate::cluster::settings::rack_of;
use crate::cluster::{CheckedCluster, MIN_IN_SYNC};
use crate::invariant_checks::partition_snapshots::TopicIdPartition;
use crate::invariant_checks::periodic_invariant_checker::InvariantMonitor;
use crate::invariant_checks::record_invariants::{Guarantee, RecordCounts};
use crate::shape::{Controllers, Shape};

#[derive(Clone, Copy)]
pub struct ClusterPlan {
    pub seed: u64,
    pub brokers: usize,
    pub strikes: usize,
    /// Whether the run concentrates on leader and ISR changes. It then has a light load, short timeouts and longer
    /// faults, and its controller is an extra broker that hosts no replicas.
    pub failovers: bool,
    pub extra_clients: ExtraClients,
    pub shape: Shape,
}

impl ClusterPlan {
    /// Leaves the controllers in the brokers where the run depends on that, or has too few machines for three of them.
    pub fn with_possible_shape(mut self) -> Self {
        if self.failovers || !(3..=SMALL_BROKERS_MAX).contains(&self.brokers) {
            self.shape.controllers = self.shape.controllers.and(Some(Controllers::Combined));
        }
        self
    }

    pub(super) fn is_large(&self) -> bool {
        self.brokers > SMALL_BROKERS_MAX
    }

    pub(super) fn has_racks(&self) -> bool {
        self.shape.has_racks || self.shape.is_plain() && self.seed.is_multiple_of(3) && !self.failovers
    }
}

/// The workloads that run in addition to the plain producers and consumers.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExtraClients {
    pub idle_partitions: bool,
    pub registry: bool,
    pub share_groups: bool,
    pub streams_groups: bool,
    pub transactions: bool,
}

#[derive(Clone, Debug, Default)]
pub struct ClusterSummary {
    pub counts: RecordCounts,
    pub registry: RegistryCounts,
    pub share_groups: share_groups::ShareGroupCounts,
    pub streams_groups: streams_groups::StreamsGroupCounts,
    pub transactions: transactions::TransactionCounts,
    pub strikes: BTreeMap<ClusterFault, u64>,
    /// How often a follower was cut off from its leader, and had to leave the ISR of an idle partition.
    pub idle_removals: u64,
    /// The sum of the leader epochs of all partitions.
    pub elections: u64,
    /// The time from the end of all faults until all replicas were in the ISR.
    pub healed_in: Duration,
    /// How much of that time did not count, because catch-up was paced and made progress.
    pub granted_to_catch_up: Duration,
    pub connections: AcceptedConnections,
    pub simulated: Duration,
}

/// The interval between two checks of the cluster's invariants.
const INSPECTION_INTERVAL: Duration = Duration::from_millis(5);
const LARGE_INSPECTION_INTERVAL: Duration = Duration::from_millis(250);
/// The range of the random interval between two faults.
const FAULT_INTERVAL_MS: std::ops::Range<u64> = 20..1_500;
/// Within this time after the last fault, all partitions must have a leader. The waits for absent voters and replicas
/// can take 25 s of it. Within this time after that, all ISRs must be full, all partitions writable, and all requests
/// answered.
const HEALED_MAX: Duration = Duration::from_secs(30);
/// How long after the last fault an operator steps in.
const OPERATOR_AFTER: Duration = Duration::from_secs(20);
const REGISTRY_CLIENT_PAUSE_MAX: Duration = Duration::from_millis(200);

struct ClusterRun {
    cluster: CheckedCluster,
    failovers: bool,
    /// Whether each broker has a rack of its own, and consumers read from followers.
    has_racks: bool,
    shape: Shape,
    /// The nodes that faults may hit. If the cluster has only one controller, that node is not among them.
    targets: Vec<BrokerId>,
    /// The voters, whose disks are not replaced: a voter with a new disk would have to be added to the quorum again.
    voters: Vec<BrokerId>,
    chance: SeededRng,
    watch: InvariantMonitor,
    registry: Option<RegistryClients>,
    share_groups: Option<ShareGroups>,
    streams_groups: Option<StreamsGroups>,
    transactions: Option<Transactions>,
    done: ClusterSummary,
    /// The scheduled ends of the active faults.
    ends: Vec<(Instant, FaultEnd)>,
    /// The broker whose disk was wiped last, with the broker epoch that it had until then.
    last_wiped: Option<(BrokerId, i64)>,
}

/// Chooses the disk and network latencies for a seed.
pub fn world_settings(seed: u64) -> env::sim::Settings {
    let mut chance = SeededRng::new(seed ^ 0x5eed_0003);
    env::sim::Settings {
        network_hiccup_probability: *chance.pick(&[0.0005, 0.002, 0.01]),
        slow_sync_probability: *chance.pick(&[0.003, 0.01, 0.05]),
        events_max: 20_000_000,
        ..env::sim::Settings::seed(seed)
    }
}

pub async fn run(world: World, plan: ClusterPlan) -> ClusterSummary {
    let mut chance = SeededRng::new(plan.seed ^ 0x0057_0a51_b00c_0002);
    let is_large = plan.is_large();
    assert!(!(is_large && plan.failovers), "--failovers takes at most {SMALL_BROKERS_MAX} brokers");
    let cluster = plan.cluster(&world);
    let voters: Vec<BrokerId> = cluster.voter_ids().map(BrokerId).collect();
    let cluster = CheckedCluster::start(cluster);
    let nodes = cluster.nodes.clone();
    let watch = InvariantMonitor::new(&cluster.shared, nodes.clone());
    ConnectionPool::new(world.env(), cluster.shared.addresses.clone()).formed().await;
    let mut admin = Admin::new(world.env(), cluster.shared.clone(), chance.fork());
    if plan.failovers {
        admin.replicas = cluster.ids().iter().skip(1).map(|broker| broker.0).collect();
    }
    for topic in topics(plan.brokers) {
        admin.create(&topic).await;
    }
    let mut idle_topic = None;
    if plan.extra_clients.idle_partitions {
        idle_topic = Some(idle_partitions::create(&mut admin, plan.brokers).await);
    }
    let (env, shared, mut transactions) = (world.env(), cluster.shared.clone(), None);
    if plan.extra_clients.transactions {
        transactions = Some(Transactions::prepare(&env, &shared, &mut admin, chance.fork()).await);
    }
    let mut share_groups = None;
    if plan.extra_clients.share_groups {
        share_groups = Some(ShareGroups::prepare(&env, &shared, Some(nodes.clone()), &mut admin, chance.fork()).await);
    }
    let mut streams_groups = None;
    if plan.extra_clients.streams_groups {
        streams_groups = Some(StreamsGroups::prepare(&env, &shared, &mut admin, chance.fork()).await);
    }
    let mut registry = None;
    if plan.extra_clients.registry {
        let brokers: Brokers = Arc::new(move || shared.addresses.to_vec());
        let start = RegistryClients::start(env, brokers, REGISTRY_CLIENT_PAUSE_MAX, chance.fork());
        registry = Some(Box::pin(start).await.unwrap_or_else(|failure| panic!("{failure}")));
    }
    let interval = if is_large { LARGE_INSPECTION_INTERVAL } else { INSPECTION_INTERVAL };
    world.env().spawn.task("watch", Box::pin(watch.clone().run(interval)));
    let targets = cluster.all_nodes().into_iter().skip(usize::from(voters.len() == 1)).collect();
    let mut storm = ClusterRun {
        last_wiped: None,
        cluster,
        failovers: plan.failovers,
        has_racks: plan.has_racks(),
        shape: plan.shape,
        targets,
        voters,
        chance,
        watch,
        registry,
        share_groups,
        streams_groups,
        transactions,
        done: ClusterSummary::default(),
        ends: Vec::new(),
    };
    storm.load();
    for number in 0..plan.strikes {
        let pause = Duration::from_millis(storm.chance.in_range(FAULT_INTERVAL_MS));
        storm.advance_time(pause).await;
        storm.strike(number).await;
    }
    storm.advance_time(Duration::from_secs(1)).await;
    storm.heal().await;
    if let Some(topic) = idle_topic {
        storm.check_idle_partitions(topic).await;
    }
    storm.until_directory_moves_end().await;
    storm.done.connections = storm.accepted_connections();
    storm.verify().await;
    // All records must also survive a power loss of the whole cluster.
    let all = storm.cluster.all_nodes();
    storm.cluster.power_loss(all.iter().copied());
    storm.cluster.boot(all);
    storm.verify().await;
    storm.finish()
}

fn topics(brokers: usize) -> Vec<TopicPlan> {
    let min_in_sync = ("min.insync.replicas", MIN_IN_SYNC.min(brokers).to_string());
    let plan = |name, partitions, promise, configs| TopicPlan {
        name,
        partitions,
        promise,
        retention: None,
        delete_retention: None,
        configs,
    };
    let orders = if brokers > SMALL_BROKERS_MAX { LEADERS_PER_BROKER * brokers } else { 3 };
    vec![
        plan("orders", orders, Guarantee::Durable, vec![min_in_sync.clone()]),
        plan("events", 2, Guarantee::Relaxed, vec![min_in_sync, ("durability", "relaxed".to_owned())]),
    ]
}

fn producers(chance: &mut SeededRng, is_light: bool) -> Vec<ProducerPlan> {
    let mut plan = |topics: &[&str], version| ProducerPlan {
        topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
        acks: -1,
        depth: 1 + chance.index(5),
        pause_probability: *chance.pick(&[0.3, 0.9]),
        pause_max: Duration::from_millis(chance.in_range(2..40)),
        version,
        keys: 0..1,
    };
    if is_light {
        let (pause_probability, pause_max) = (0.7, Duration::from_millis(300));
        return vec![ProducerPlan { depth: 5, pause_probability, pause_max, ..plan(&["orders", "events"], 13) }];
    }
    vec![plan(&["orders"], 13), plan(&["orders"], 12), plan(&["orders", "events"], 13)]
}

impl ClusterRun {
    fn load(&mut self) {
        let (world, shared) = (&self.cluster.world, &self.cluster.shared);
        let is_large = self.is_large();
        for plan in producers(&mut self.chance, self.failovers || is_large) {
            let env = world.host("producer").env();
            for pipeline in producer::pipelines(&env, shared, self.chance.fork(), plan) {
                env.spawn.task("producer", Box::pin(pipeline.run()));
            }
        }
        let (env, leaders) = (world.host("consumer").env(), LeaderCache::new(shared.addresses.len()));
        for broker in (0..shared.addresses.len())
            .step_by(if is_large { BROKERS_PER_CONSUMER } else { 1 })
            .filter(|_| !self.failovers)
        {
            let (chance, leaders) = (self.chance.fork(), leaders.clone());
            let rack = self.has_racks.then(|| rack_of(self.cluster.ids()[broker]));
            let consumer = Consumer { env: env.clone(), shared: shared.clone(), chance, leaders, broker, rack };
            env.spawn.task("consumer", Box::pin(consumer.run()));
        }
        if let Some(transactions) = &mut self.transactions {
            transactions.load(world);
        }
        if let Some(share_groups) = &mut self.share_groups {
            share_groups.load(world);
        }
        if let Some(streams_groups) = &mut self.streams_groups {
            streams_groups.load(world);
        }
    }

    fn now(&self) -> Instant {
        self.cluster.world.now()
    }

    /// Advances the simulated time, and ends the faults that are due meanwhile.
    async fn advance_time(&mut self, span: Duration) {
        let until = self.now() + span;
        loop {
            let next = (0..self.ends.len()).min_by_key(|at| self.ends[*at].0);
            match next.filter(|at| self.ends[*at].0 <= until) {
                Some(at) => {
                    let (at, end) = self.ends.swap_remove(at);
                    self.cluster.world.sleep(at - self.now()).await;
                    self.end(end);
                }
                None => return self.cluster.world.sleep(until - self.now()).await,
            }
        }
    }

    /// Ends all faults, and waits until the ISRs are full, producers make progress, and pending requests complete.
    async fn heal(&mut self) {
        self.ends.clear();
        self.cluster.recover();
        let (began, places) = (self.now(), self.cluster.places());
        let ends: Vec<i64> = places.iter().map(|place| self.known_end(*place)).collect();
        let mut may_need_operator = self.done.strikes.contains_key(&ClusterFault::DiskWiped);
        let nodes = self.cluster.nodes.clone();
        let mut allowance = CatchUpAllowance::new(began, nodes.lag_outside_isr());
        let mut led_since = began;
        while !self.have_all_records() {
            if may_need_operator && self.now() - began > OPERATOR_AFTER {
                may_need_operator = false;
                self.elect_where_a_lost_disk_may_have_had_the_only_copy().await;
            }
            allowance.observe(self.now(), nodes.is_catch_up_paced(), || nodes.lag_outside_isr());
            let deadline = if nodes.has_leaderless_partition() {
                led_since = self.now();
                began + HEALED_MAX
            } else {
                led_since + HEALED_MAX + allowance.granted()
            };
            let waited = self.now() - began;
            assert!(
                self.now() < deadline,
                "{waited:?} after the last fault, an ISR is still not full: {}",
                nodes.describe_shrunk_isrs()
            );
            self.pause_between_checks().await;
        }
        self.done.healed_in = self.now() - began;
        self.done.granted_to_catch_up = allowance.granted();
        let began = led_since + allowance.granted();
        while places.iter().zip(&ends).any(|(place, end)| self.known_end(*place) <= *end) {
            self.wait(began, "a partition accepts no new records").await;
        }
        self.cluster.shared.set_phase(Phase::Drain);
        while self.cluster.shared.clients_at_work() > 0 {
            self.wait(began, "some batches never get a response").await;
        }
        let env = self.env();
        if let Some(transactions) = &mut self.transactions {
            transactions.settle(&env).await;
        }
        if let Some(share_groups) = &mut self.share_groups {
            share_groups.settle(&env).await;
        }
    }

    /// Only an operator may elect a leader if a lost disk had the last eligible replica. That can happen to a relaxed
    /// topic whose other replicas have crashed, and to one with the default `min.insync.replicas` of 1, such as
    /// `__consumer_offsets`.
    async fn elect_where_a_lost_disk_may_have_had_the_only_copy(&mut self) {
        let mut admin = Admin::new(self.env(), self.cluster.shared.clone(), self.chance.fork());
        for topic in topics(self.cluster.ids().len()).iter().filter(|topic| topic.promise == Guarantee::Relaxed) {
            admin.elect_uncleanly(topic.name, topic.partitions).await;
        }
        for (topic, partitions) in self.cluster.nodes.topics_with_default_min_isr() {
            admin.elect_uncleanly(&topic, partitions).await;
        }
    }

    async fn wait(&self, since: Instant, for_what: &str) {
        let waited = self.now() - since;
        assert!(waited < HEALED_MAX, "{waited:?} after the last fault, {for_what}");
        self.pause_between_checks().await;
    }

    async fn pause_between_checks(&self) {
        self.cluster.world.sleep(Duration::from_millis(if self.is_large() { 100 } else { 5 })).await;
    }

    fn known_end(&self, (topic, partition): TopicIdPartition) -> i64 {
        self.cluster.shared.checker().known_end(topic, partition)
    }

    fn is_in_sync(&self, place: TopicIdPartition) -> bool {
        let partition_metadata = self.cluster.nodes.partition_metadata(place);
        partition_metadata.is_some_and(|partition_metadata| {
            partition_metadata.leader.is_some() && partition_metadata.in_sync.len() == partition_metadata.replicas.len()
        })
    }

    /// Whether every partition has a leader and a full ISR, including those of the extra workloads.
    fn are_all_in_sync(&self) -> bool {
        let places = [
            self.share_groups.as_ref().map(ShareGroups::places),
            self.streams_groups.as_ref().map(StreamsGroups::places),
            self.transactions.as_ref().map(Transactions::places),
        ];
        let others = places.into_iter().flatten().flatten().copied().chain(self.cluster.nodes.registry_place());
        self.cluster.places().into_iter().chain(others).all(|place| self.is_in_sync(place))
    }

    /// Whether all replicas have all records. The ISRs show a wiped disk only once its broker has registered again.
    fn have_all_records(&self) -> bool {
        let has_registered = |(broker, epoch)| self.cluster.nodes.broker_epoch(broker) != Some(epoch);
        self.last_wiped.is_none_or(has_registered) && self.are_all_in_sync()
    }

    /// Fetches every log from its leader and verifies it.
    async fn verify(&mut self) {
        let shared = self.cluster.shared.clone();
        let mut reach = ConnectionPool::new(self.env(), shared.addresses.clone());
        for place in self.cluster.places() {
            verify_on_leader(&mut reach, &shared, place, Extent::Whole).await;
        }
        let env = self.env();
        if let Some(transactions) = &mut self.transactions {
            transactions.verify(&env).await;
        }
        if let Some(share_groups) = &mut self.share_groups {
            share_groups.verify(&env).await;
        }
        if let Some(streams_groups) = &mut self.streams_groups {
            streams_groups.verify(&env).await;
        }
        if let Some(registry) = &self.registry {
            Box::pin(registry.verify(None, self.chance.fork())).await.unwrap_or_else(|failure| panic!("{failure}"));
        }
        self.watch.inspect(usize::MAX);
    }

    fn env(&self) -> Env {
        self.cluster.world.env()
    }

    fn finish(mut self) -> ClusterSummary {
        let shared = &self.cluster.shared;
        shared.set_phase(Phase::Over);
        let partition_metadata =
            self.cluster.places().into_iter().filter_map(|place| self.cluster.nodes.partition_metadata(place));
        self.done.elections = partition_metadata.map(|partition_metadata| partition_metadata.leader_epoch as u64).sum();
        self.done.counts = shared.checker().counts;
        self.done.registry = self.registry.as_ref().map(RegistryClients::counts).unwrap_or_default();
        self.done.share_groups = self.share_groups.as_ref().map(ShareGroups::counts).unwrap_or_default();
        self.done.streams_groups = self.streams_groups.as_ref().map(StreamsGroups::counts).unwrap_or_default();
        self.done.transactions = self.transactions.as_ref().map(Transactions::counts).unwrap_or_default();
        self.done.simulated = self.now() - Instant(0);
        self.done
    }
}
