//! The replicas of one link on this broker. Their leaders fetch from the source, apply the truncations that the
//! controller orders, and report to the link's coordinator. All replicas follow the recovery point.
mod cursor;
mod fetcher;
mod limits;
mod mirror;
mod router;
mod session;
mod start_check;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use broker_services::auto_topic_creation::Creator;
use broker_services::channels::broker_channel::Purpose;
use broker_services::future_combinators::{BoxedFuture, before, join_all};
use broker_services::request_sender::Requester;
use coordinator::transaction::{Transaction, TransactionRequest, TransactionState};
use env::Instant;
use env::collections::Collect;
use env::sync::Mutex;
use metadata::{GROUP_METADATA_TOPIC, Image, TRANSACTION_STATE_TOPIC};
use private_api::links::{
    BrokerMirrors, FetchState, Link, ListHeldOffsetProducers, MirrorEnds, Phase, SkipMirrorGap, TopicState,
    TruncationPurpose,
};
use replication::Partition;
use replication::throttle::RateLimiter;
use tokio::sync::Notify;

pub(crate) use self::cursor::{COMPACTED_LAG_MS_MIN, mark_of};
use self::mirror::{Mirror, TopicRules};
use crate::context::Context;
use crate::source::Source;
use crate::task::concurrently;

/// A replica may begin to lead some time after the metadata has said so.
const TICK: Duration = Duration::from_millis(250);
const IDLE_TICK: Duration = Duration::from_secs(1);
/// Once the metadata has not changed for this long, the scans of all replicas are so many times rarer.
const QUIET_AFTER: Duration = Duration::from_secs(10);
const QUIET_FACTOR: u32 = 5;
/// Changes of the metadata that follow each other this closely are handled together.
const SETTLE: Duration = Duration::from_millis(10);
/// This many truncations share a commit of the journal.
const TRUNCATIONS_MAX: usize = 256;
const NO_COORDINATOR_GRACE: Duration = Duration::from_secs(30);

pub(crate) struct Mirrors {
    pub source: Arc<Source>,
    topics: Mutex<Arc<LocalTopics>>,
    /// Wakes the router, when the mirrors have changed or the source's metadata is stale.
    reroute: Notify,
    rate: Mutex<RateLimiter>,
    mirrored_bytes: AtomicU64,
    is_truncating: AtomicBool,
    truncated: Notify,
    truncation_failures: Mutex<BTreeMap<(Arc<str>, i32), String>>,
    coordinated_at: Mutex<Instant>,
}

type LocalTopics = BTreeMap<Arc<str>, LocalTopic>;

struct LocalTopic {
    rules: Arc<TopicRules>,
    replicas: Vec<Arc<Partition>>,
    led: BTreeMap<i32, Arc<Mirror>>,
}

impl Mirrors {
    pub fn new(source: Arc<Source>) -> Self {
        Self {
            topics: Mutex::default(),
            reroute: Notify::new(),
            rate: Mutex::new(RateLimiter::new(Duration::from_secs(1))),
            mirrored_bytes: AtomicU64::new(0),
            is_truncating: AtomicBool::new(false),
            truncated: Notify::new(),
            truncation_failures: Mutex::default(),
            coordinated_at: Mutex::new(source.context.now()),
            source,
        }
    }

    fn context(&self) -> &Context {
        &self.source.context
    }

    fn link(&self) -> Option<Link> {
        self.context().image().operations.link(&self.source.name)
    }

    fn topics(&self) -> Arc<LocalTopics> {
        self.topics.lock().clone()
    }

    /// None of these waits for another, so that a failover does not wait for a source that is gone.
    pub async fn run(self: Arc<Self>) {
        let parts: Vec<BoxedFuture<'_, ()>> = vec![
            Box::pin(self.follow_metadata()),
            Box::pin(self.end_local_transactions()),
            Box::pin(router::run(&self)),
            Box::pin(limits::run(&self)),
        ];
        join_all(parts).await;
    }

    async fn follow_metadata(self: &Arc<Self>) {
        let context = self.context();
        let mut rules = Vec::new();
        let mut rules_revision = None;
        let mut changed_at = context.now();
        loop {
            let revision = context.revision();
            if rules_revision.replace(revision) != Some(revision) {
                rules = TopicRules::of_link(context, &self.source.name);
                changed_at = context.now();
            }
            self.find_replicas(&rules);
            self.begin_truncations();

            let tick = match context.now().since(changed_at) {
                unchanged_for if unchanged_for < IDLE_TICK => TICK,
                unchanged_for if unchanged_for < QUIET_AFTER => IDLE_TICK,
                _ => IDLE_TICK * QUIET_FACTOR,
            };
            tokio::select! { biased;
                () = self.truncated.notified() => {}
                () = context.until_changed(revision, tick) => {}
            }
            context.sleep(SETTLE).await;
        }
    }

    /// Keeps each mirror whose leader epoch and rules are unchanged, and with it its place in a fetch session.
    fn find_replicas(&self, rules: &[Arc<TopicRules>]) {
        let known = self.topics();
        let mut has_changed = false;
        let mut topics = LocalTopics::new();
        for rules in rules {
            let mut replicas = self.context().broker.replicas.partitions(&rules.name);
            replicas.retain(|replica| replica.topic_id() == rules.id);
            let known = known.get(&rules.name);

            let mut led = BTreeMap::new();
            for replica in &replicas {
                let Some(epoch) = replica.led_epoch() else { continue };
                replica.end_mirrored_transactions();
                let earlier = known.and_then(|known| known.led.get(&replica.name().partition));
                let earlier = earlier.filter(|it| it.epoch == epoch && Arc::ptr_eq(&it.replica, replica));
                let kept = earlier.filter(|it| it.rules == *rules).cloned();
                has_changed |= kept.is_none();

                let new = || {
                    let mirror = Mirror::new(replica.clone(), epoch, rules.clone(), self.context().wall_ms());
                    if let Some(earlier) = earlier.filter(|it| it.rules.linked.version == rules.linked.version) {
                        mirror.note_caught_up(earlier.progress.lock().caught_up_ms);
                    }
                    Arc::new(mirror)
                };
                led.insert(replica.name().partition, kept.unwrap_or_else(new));
            }
            topics.insert(rules.name.clone(), LocalTopic { rules: rules.clone(), replicas, led });
        }

        let led_count = |topics: &LocalTopics| topics.values().map(|topic| topic.led.len()).sum::<usize>();
        has_changed |= led_count(&known) != led_count(&topics);
        *self.topics.lock() = Arc::new(topics);
        if has_changed {
            self.reroute.notify_one();
        }
    }

    /// A truncation must not be cancelled, so it gets a task that outlives the link.
    fn begin_truncations(self: &Arc<Self>) {
        let (topics, image) = (self.topics(), self.context().image());
        let is_elected = |replica: &&Arc<Partition>| {
            let partition = image.topics.partition((replica.topic_id(), replica.name().partition));
            partition.is_some_and(|it| it.leader == Some(self.context().broker.node_id)) && !replica.is_leader()
        };
        let truncating = topics.values().filter(|it| matches!(it.rules.linked.state, TopicState::Truncating(_)));
        let waiting: Vec<Arc<Partition>> = truncating.flat_map(|it| &it.replicas).filter(is_elected).cloned().collect();

        if !waiting.is_empty() && !self.is_truncating.swap(true, Ordering::AcqRel) {
            let mirrors = self.clone();
            let truncate = async move { mirrors.truncate(&waiting).await };
            self.context().broker.env.spawn.task("link-truncations", Box::pin(truncate));
        }
    }

    async fn truncate(&self, waiting: &[Arc<Partition>]) {
        let replicas = &self.context().broker.replicas;
        let mut failures = BTreeMap::new();
        for waiting in waiting.chunks(TRUNCATIONS_MAX) {
            let truncations = waiting.iter().map(|it| replicas.truncate_for_link(it));
            for (replica, outcome) in waiting.iter().zip(concurrently(truncations).await) {
                let key = (Arc::from(&*replica.name().topic), replica.name().partition);
                failures.extend(outcome.err().map(|reason| (key, format!("it cannot be truncated: {reason}"))));
            }
        }

        *self.truncation_failures.lock() = failures;
        self.is_truncating.store(false, Ordering::Release);
        if waiting.iter().any(|replica| replica.is_leader()) {
            self.truncated.notify_one();
        }
    }

    /// Aborts the transactions that have written to a topic which no longer takes records, or offsets of a held group. Also
    /// creates the internal topics, without which the link has no coordinator.
    async fn end_local_transactions(&self) {
        let context = self.context();
        loop {
            let (revision, image) = (context.revision(), context.image());
            let phase = self.link().map(|link| link.phase);
            let is_closing = matches!(phase, Some(Phase::Demoted | Phase::StoppingDrill));
            if is_closing {
                self.abort_writers_of_closed_topics(&image).await;
            }
            // A reversal waits only for the transactions that have records, so the others may outlast the demotion.
            if is_closing || phase == Some(Phase::Mirroring) {
                self.abort_writers_of_held_groups(&image).await;
            }

            if context.coordinator_of(&image, &self.source.name).is_some() {
                *self.coordinated_at.lock() = context.now();
            }
            self.create_internal_topics(&image).await;
            context.until_changed(revision, if is_closing { TICK } else { IDLE_TICK }).await;
            context.sleep(SETTLE).await;
        }
    }

    async fn abort_writers_of_closed_topics(&self, image: &Image) {
        let is_closed = |topic: &String| {
            let state = image.linked_topic_by_name(topic).map(|(_, linked)| linked.state);
            matches!(state, Some(TopicState::Demoted | TopicState::Truncating(TruncationPurpose::DrillStop)))
        };
        self.abort(self.open_transactions(&|it| it.partitions.keys().any(is_closed))).await;
    }

    /// A transaction names only partitions of `__consumer_offsets`, so their leaders must tell which groups it has.
    async fn abort_writers_of_held_groups(&self, image: &Image) {
        let Some(topic) = image.topics.by_name(GROUP_METADATA_TOPIC) else { return };
        let mut open = self.open_transactions(&|it| it.partitions.contains_key(GROUP_METADATA_TOPIC));
        open.retain(|(id, _)| !image.operations.is_reserved_by_link(id));

        let indexes = open.iter().flat_map(|(_, it)| &it.partitions[GROUP_METADATA_TOPIC]);
        let leaders: BTreeSet<_> = indexes.filter_map(|index| topic.partitions.find(*index)?.leader).collect_set();
        let context = self.context();
        let ask = |leader| async move {
            let response = Box::pin(context.ask(leader, Purpose::LinkLimits, &ListHeldOffsetProducers {}));
            before(&*context.broker.env.clock, context.now() + IDLE_TICK, response).await?.ok()
        };
        let responses = concurrently(leaders.into_iter().map(ask)).await;
        let producers: BTreeSet<i64> = responses.into_iter().flatten().flatten().collect_set();

        open.retain(|(_, it)| producers.contains(&it.producer.id.0));
        self.abort(open).await;
    }

    fn open_transactions(&self, is_wanted: &dyn Fn(&Transaction) -> bool) -> Vec<(Arc<str>, Transaction)> {
        let is_listed = |it: &Transaction| it.state == TransactionState::Ongoing && is_wanted(it);
        self.context().broker.transactions.list(is_listed).unwrap_or_default()
    }

    async fn abort(&self, open: Vec<(Arc<str>, Transaction)>) {
        let transactions = &self.context().broker.transactions;

        // InitProducerId fences the producer, and aborts its transaction.
        let abort = |(id, it): (Arc<str>, Transaction)| -> BoxedFuture<'_, _> {
            let timeout_ms = it.timeout_ms;
            let request =
                TransactionRequest::InitProducerId { transactional_id: id.to_string(), timeout_ms, known: None };
            Box::pin(transactions.request(request))
        };
        concurrently(open.into_iter().map(abort)).await;
    }

    async fn create_internal_topics(&self, image: &Image) {
        let broker = &self.context().broker;
        let is_first = image.brokers.unfenced().next().is_some_and(|first| first.id == broker.node_id);
        let missing =
            [TRANSACTION_STATE_TOPIC, GROUP_METADATA_TOPIC].into_iter().filter(|it| image.topics.by_name(it).is_none());
        let names: Vec<String> = missing.map(str::to_owned).collect();

        if is_first && !names.is_empty() {
            let creator = Creator {
                controller_channel: &broker.controller_channel,
                internal: &broker.settings.internal_topics,
                clock: &*broker.env.clock,
                warnings: &broker.auto_creation.warnings,
            };
            creator.create(&names, None, &Requester::local()).await;
        }
    }

    pub fn lacks_coordinator(&self) -> bool {
        self.context().now().since(*self.coordinated_at.lock()) > NO_COORDINATOR_GRACE
    }

    pub fn mirrored_bytes(&self) -> u64 {
        self.mirrored_bytes.load(Ordering::Relaxed)
    }

    pub fn report(&self) -> BrokerMirrors {
        let (topics, now) = (self.topics(), self.context().now());
        let failures = self.truncation_failures.lock().clone();

        let of_topic = |(name, topic): (&Arc<str>, &LocalTopic)| {
            let mut partitions =
                topic.led.iter().filter_map(|(index, it)| Some((*index, it.report(now)?))).collect_map();
            if matches!(topic.rules.linked.state, TopicState::Truncating(_)) {
                for ((_, index), reason) in failures.range((name.clone(), 0)..=(name.clone(), i32::MAX)) {
                    let fetch_state = FetchState::Waiting(reason.clone());
                    partitions.entry(*index).or_insert(MirrorEnds {
                        leader_epoch: i32::MAX,
                        fetch_state,
                        ..MirrorEnds::default()
                    });
                }
            }
            (name.to_string(), (topic.rules.linked.version, partitions))
        };
        BrokerMirrors { topics: topics.iter().map(of_topic).collect_map() }
    }

    pub fn skip_gap(&self, query: &SkipMirrorGap) -> Result<(), String> {
        let topics = self.topics();
        let mirror = topics.get(query.topic.as_str()).and_then(|topic| topic.led.get(&query.partition));
        mirror.ok_or("it does not lead the partition")?.skip_gap(query.end, self.context().wall_ms())
    }
}
