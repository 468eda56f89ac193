//! The coordinator of a link. Its reader takes recovery points at the source, and its committer stores each once the
//! mirrors have reached it. A coordinator ends with every change that the operator makes, and its successor finishes
//! whatever the metadata says has begun.
mod committer;
mod comparison;
mod continuity;
mod failover;
mod former_source;
mod group_sync;
mod local_groups;
mod point;
mod promotion;
mod reader;
mod registry_claim;
mod source_sync;
mod status;
mod store;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use broker_services::channels::broker_channel::Purpose;
use broker_services::future_combinators::{BoxedFuture, before, join_all};
use env::Instant;
use env::collections::Collect;
use env::sync::Mutex;
use metadata::{Image, Topic};
use planted_bugs::planted;
use private_api::links::{
    BrokerMirrors, Link, LinkUpdate, LinkedTopic, MirrorEnds, Phase, PointLimits, ReadMirrors, ReadRecoveryPoint,
    TopicLimits, TopicState, TopicVersion,
};
use record::BrokerId;
use tokio::sync::Notify;

pub(crate) use self::group_sync::SHARE_GROUP_REASON;
use self::point::{CommittedPoint, PendingPoint, Point, StoredPoint, StoredTopic};
use self::source_sync::Unmirrored;
pub(crate) use self::source_sync::obstacle_to_mirror;
pub(crate) use self::status::{no_coordinator, unmeasured_status};
use self::store::Store;
use crate::context::Context;
use crate::source::Source;
use crate::task::concurrently;

const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// How long a query waits for a new recovery point, and how often it has the source read meanwhile.
const FRESH_POINT_WAIT: Duration = Duration::from_secs(4);
const FRESH_POINT_RETRY: Duration = Duration::from_millis(100);

pub(crate) struct Coordinator {
    source: Arc<Source>,
    link: Link,
    started_at: Instant,
    state: Mutex<State>,
    reading_wanted: Notify,
    reading_arrived: Notify,
    point_committed: Notify,
}

#[derive(Default)]
struct State {
    latest: Option<Arc<Point>>,
    previous: Option<Arc<Point>>,
    /// The points that the mirrors have yet to reach, the oldest first.
    pending: VecDeque<PendingPoint>,
    committed: Option<Arc<CommittedPoint>>,
    /// It is `None` until it has been loaded.
    stored: Option<Arc<StoredPoint>>,
    /// It changes with the offsets of `stored`.
    revision: u64,
    /// How many offsets the last commit has written.
    written_offsets: usize,
    /// The topics whose leaders all limit their last stable offsets, each with its version.
    armed: BTreeMap<String, i64>,
    reports: Arc<Reports>,
    unmirrored: Unmirrored,
    /// Why the source cannot be read, and since when.
    source_failure: Option<(Instant, String)>,
    /// Why no newer point is committed, or why the phase does not end.
    obstacle: Option<String>,
    /// Since when some mirror has been waiting.
    waiting_since: Option<Instant>,
    /// Since when some topic has been outside of the point for a repair or a reversal.
    copying_again_since: Option<Instant>,
    /// When a query has last asked for a new point, which must come with the current configs and ACLs.
    asked_at: Option<Instant>,
    /// When those were last copied.
    compared_at: Option<Instant>,
    /// The topics that have grown at the source between two readings after the link's promotion.
    grown_topics: BTreeSet<String>,
    /// The promoted partitions whose last batch at the source is not the one that was mirrored.
    diverged_partitions: BTreeSet<(String, i32)>,
    /// The promoted topics that the former source does not let the link describe.
    hidden_promoted_topics: Vec<String>,
    /// Why the schema registry cannot claim its promoted topic.
    claim_failure: Option<String>,
    /// The time for which queries have waited for a new point in vain.
    unanswered: Option<std::ops::Range<Instant>>,
    /// The recent sums of the lag, the oldest first.
    lags: VecDeque<(Instant, u64)>,
}

/// What the leaders have said about the current version of each topic, in their current epochs.
type Reports = BTreeMap<String, BTreeMap<i32, MirrorEnds>>;
type LinkedTopics = BTreeMap<String, (Arc<Topic>, LinkedTopic)>;

impl Coordinator {
    pub fn new(source: Arc<Source>, link: Link) -> Self {
        // Brokers begin with the revision 0.
        let revision = source.context.broker.env.rng.next_u64() >> 1 | 1;
        Self {
            started_at: source.context.now(),
            source,
            link,
            state: Mutex::new(State { revision, ..State::default() }),
            reading_wanted: Notify::new(),
            reading_arrived: Notify::new(),
            point_committed: Notify::new(),
        }
    }

    pub fn name(&self) -> &str {
        &self.source.name
    }

    fn context(&self) -> &Context {
        &self.source.context
    }

    pub async fn run(self: Arc<Self>) {
        let parts: Vec<BoxedFuture<'_, ()>> = match self.link.phase {
            Phase::Mirroring if self.link.is_paused => {
                vec![Box::pin(self.commit_points()), Box::pin(self.claim_registry_topic())]
            }
            Phase::Mirroring => vec![
                Box::pin(self.read_source()),
                Box::pin(self.commit_points()),
                Box::pin(self.claim_registry_topic()),
            ],
            Phase::Promoted => vec![
                Box::pin(self.read_source()),
                Box::pin(self.watch_mirrors()),
                Box::pin(self.compare_former_source()),
                Box::pin(self.claim_registry_topic()),
            ],
            Phase::Demoted => vec![Box::pin(self.watch_mirrors())],
            _ => vec![Box::pin(self.finish_phase())],
        };
        join_all(parts).await;
    }

    fn topics(&self, image: &Image) -> LinkedTopics {
        image
            .topics_of_link(self.name())
            .map(|(topic, linked)| (topic.name.to_string(), (topic.clone(), linked)))
            .collect_map()
    }

    /// Fences the transaction of every earlier coordinator, and loads the last point that one has committed.
    async fn open_store(&self) -> Store {
        loop {
            match Store::open(self.source.clone()).await {
                Ok((store, stored)) => {
                    self.publish(stored);
                    return store;
                }
                Err(reason) => self.note_obstacle(format!("its recovery point cannot be loaded: {reason}")),
            }
            self.context().sleep(RETRY_BACKOFF).await;
        }
    }

    fn publish(&self, stored: StoredPoint) {
        let mut state = self.state.lock();
        if state.stored.as_ref().is_none_or(|known| known.topics != stored.topics) {
            state.revision += 1;
        }
        state.stored = Some(Arc::new(stored));
    }

    fn note_obstacle(&self, reason: String) {
        self.state.lock().obstacle = Some(reason);
    }

    /// Returns the first refusal.
    async fn update(&self, updates: Vec<LinkUpdate>) -> Result<(), String> {
        let refusals = self.context().update(self.name(), self.link.version, updates).await?;
        refusals.into_iter().flatten().next().map_or(Ok(()), |text| Err(format!("the controller refuses: {text}")))
    }

    async fn read_mirrors(&self, image: &Image, topics: &LinkedTopics) -> Arc<Reports> {
        let (context, query) = (self.context(), ReadMirrors { name: self.name().to_owned() });
        let deadline = context.now() + REPORT_TIMEOUT;
        let ask = |broker: &Arc<metadata::Broker>| -> BoxedFuture<'_, Option<Result<BrokerMirrors, String>>> {
            let response = Box::pin(context.ask(broker.id, Purpose::LinkCoordinator, &query));
            Box::pin(before(&*context.broker.env.clock, deadline, response))
        };
        let responses = concurrently(image.brokers.unfenced().map(ask)).await;

        let mut reports = Reports::new();
        for (name, (version, mut partitions)) in responses.into_iter().flatten().flatten().flat_map(|it| it.topics) {
            let Some((topic, _)) = topics.get(&name).filter(|(_, linked)| linked.version == version) else { continue };
            partitions.retain(|index, ends| {
                topic.partitions.find(*index).is_some_and(|it| it.leader_epoch.0 <= ends.leader_epoch)
            });
            reports.entry(name).or_default().extend(partitions);
        }

        let reports = Arc::new(reports);
        self.note_reports(topics, &reports);
        reports
    }

    /// Has the source read now, and returns a point from after this call once it is committed.
    async fn fresh_point(&self) -> Result<Arc<CommittedPoint>, String> {
        if self.link.is_paused {
            return Err(format!("it is paused; run `ottla link resume {}`", self.name()));
        }

        // A point may take longer than a query waits, so the next query of the same command goes on waiting for it.
        let called_at = self.context().now();
        let unanswered = self.state.lock().unanswered.take();
        let unanswered = unanswered.filter(|waited| called_at.since(waited.end) < FRESH_POINT_WAIT);
        let asked_at = unanswered.map_or(called_at, |waited| waited.start);
        self.state.lock().asked_at = Some(asked_at);

        loop {
            self.reading_wanted.notify_one();
            self.context().sleep_unless(self.point_committed.notified(), FRESH_POINT_RETRY).await;

            let (mut state, now) = (self.state.lock(), self.context().now());
            let has_configs = state.compared_at >= Some(asked_at);
            if let Some(fresh) = state.committed.clone().filter(|it| has_configs && it.point.began_at >= asked_at) {
                return Ok(fresh);
            }
            if now.since(called_at) >= FRESH_POINT_WAIT {
                state.unanswered = Some(asked_at..now);
                return Err(state.stall());
            }
        }
    }

    pub fn limits(&self, query: &ReadRecoveryPoint) -> Result<PointLimits, String> {
        let (stored, began_at, revision, lacks_schemas) = {
            let (state, name) = (self.state.lock(), &self.context().config.registry_topic);
            let lacks_schemas =
                state.unmirrored.topics.contains_key(name) || state.unmirrored.hidden_topics.contains(name);
            let began_at = state.committed.as_ref().map(|committed| committed.point.began_at);
            (state.stored.clone().ok_or("it is loading the recovery point")?, began_at, state.revision, lacks_schemas)
        };
        let image = self.context().image();

        let limits_of = |(name, of_topic): (&String, &StoredTopic)| {
            let topic = image.topics.by_name(name)?;
            let is_local = |index: i32| {
                topic.partitions.find(index).is_some_and(|it| it.replicas.contains(&BrokerId(query.broker)))
            };
            let partitions = of_topic.partitions.iter().filter(|(index, _)| is_local(**index)).map(|(index, it)| {
                let limit = it.last_stable_offset;
                planted!(LimitByHighWatermark => let limit = it.high_watermark);
                (*index, it.log_start, limit)
            });
            Some((name.clone(), TopicLimits { copy_id: of_topic.copy_id, partitions: partitions.collect() }))
        };
        let topics = (query.revision != revision).then(|| stored.topics.iter().filter_map(limits_of).collect_map());
        let age_ms = began_at.map(|at| self.context().now().since(at).as_millis() as u64 + 1);
        Ok(PointLimits { revision, taken_ms: stored.taken_ms, age_ms, topics, lacks_schemas })
    }
}

impl State {
    /// Why the recovery point does not advance.
    fn stall(&self) -> String {
        let of_source = self.source_failure.as_ref().map(|(_, reason)| format!("the source cannot be read: {reason}"));
        of_source.or_else(|| self.obstacle.clone()).unwrap_or_else(|| "the source has not responded yet".to_owned())
    }
}

fn has_source_gone_back(topics: &LinkedTopics) -> bool {
    topics.values().any(|(_, linked)| matches!(&linked.state, TopicState::Stopped(it) if it.has_source_gone_back))
}

fn version_of(name: &str, linked: &LinkedTopic) -> TopicVersion {
    TopicVersion { name: name.to_owned(), version: linked.version }
}
