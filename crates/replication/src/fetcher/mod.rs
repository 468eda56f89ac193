//! Replica fetchers, with a task and a connection each. Each leader broker has `num.replica.fetchers` in-sync fetchers,
//! which divide the partitions that are in the ISR or close to it, and request theirs at once in a fetch session. Its
//! catch-up fetcher has those that are far behind or throttled, so that their reads and limits delay no acknowledgement.
mod catch_up_queue;
mod catch_up_writes;
mod failing_partitions;
mod faulty_ranges;
mod fetch_loop;
mod interrupted_copies;
mod lag;
mod lane_partitions;
mod lanes;
mod old_formats;
mod plan;
mod removal_horizon;
mod response;
mod session;
mod slow_directories;
mod tiered_starts;
mod truncation;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use connections::Links;
use env::sync::{MappedMutexGuard, Mutex};
use env::{Env, Instant};
use metadata::{Image, MetadataVersion};
use record::{BrokerId, LeaderEpoch, TopicId};
use storage::LogDirs;
use tokio::sync::Notify;

use self::catch_up_writes::CatchUpWrites;
use self::faulty_ranges::{FetchHold, UnreportedRanges};
use self::lane_partitions::LanePartitions;
pub(crate) use self::lanes::Standing;
use self::lanes::{CATCH_UP, IN_SYNC_LANES_MAX, Lane, Lanes};
use self::old_formats::OldFormats;
pub use self::session::FetchSessionHandler;
use self::slow_directories::SlowDirectories;
use self::truncation::Asked;
use crate::catch_up::ReplicationLimits;
use crate::confirmation::PartitionConfirmations;
use crate::live_brokers::LiveBrokers;
use crate::{Partition, ReplicationSettings};

/// How followers fetch: Kafka's `replica.fetch.*` and `replica.socket.timeout.ms`.
#[derive(Clone, Debug)]
pub struct FetchSettings {
    /// `replica.fetch.backoff.ms`: the maximum backoff after an error.
    pub backoff_max: Duration,
    /// `num.replica.fetchers`, unless a dynamic config overrides it.
    pub fetchers: usize,
    /// `replica.fetch.max.bytes`
    pub partition_bytes_max: i32,
    /// `replica.fetch.min.bytes`
    pub bytes_min: i32,
    /// `replica.fetch.response.max.bytes`
    pub response_bytes_max: i32,
    /// `replica.fetch.wait.max.ms`
    pub wait_max: Duration,
    /// `replica.socket.timeout.ms`
    pub request_timeout: Duration,
    /// Tracks the health of connections to other nodes. The outcome of each fetch is reported to it.
    pub links: Links,
}

impl Default for FetchSettings {
    fn default() -> Self {
        Self {
            backoff_max: Duration::from_secs(1),
            fetchers: 1,
            partition_bytes_max: 1 << 20,
            bytes_min: 1,
            response_bytes_max: 10 << 20,
            wait_max: Duration::from_millis(500),
            request_timeout: Duration::from_secs(30),
            links: Links::default(),
        }
    }
}

pub(crate) struct Fetchers {
    common: Arc<FetcherContext>,
    by_leader: Mutex<BTreeMap<BrokerId, Arc<Lanes>>>,
    /// The number of in-sync fetchers for each leader. It is used only under the lock of `by_leader`.
    in_sync_count: AtomicUsize,
}

/// The state that all replica fetchers of a node share.
struct FetcherContext {
    env: Env,
    node: BrokerId,
    settings: FetchSettings,
    /// `replica.lag.time.max.ms`
    lag_max: Duration,
    /// `ottla.replica.stall.timeout.ms`, or `lag_max` if that is switched off.
    stall_timeout: Duration,
    cluster: ArcSwap<ClusterView>,
    directories: LogDirs,
    slow_directories: SlowDirectories,
    limits: Arc<ReplicationLimits>,
    catch_up_writes: CatchUpWrites,
    old_formats: OldFormats,
    unreported: UnreportedRanges,
    confirmations: PartitionConfirmations,
}

/// The part of the cluster metadata that replica fetchers need.
#[derive(Clone)]
pub(crate) struct ClusterView {
    pub brokers: Arc<LiveBrokers>,
    pub metadata_version: MetadataVersion,
}

/// Connects a partition to the fetchers that follow its leader, if any do.
#[derive(Default)]
pub(crate) struct FetcherLink(Mutex<Weak<Lanes>>);

type PartitionKey = (TopicId, i32);

/// Fetches one lane of the partitions that one leader leads.
#[derive(Clone)]
struct Fetcher {
    common: Arc<FetcherContext>,
    leader: BrokerId,
    lane: Lane,
    /// The index of its lane in `lanes`.
    index: usize,
    lanes: Arc<Lanes>,
}

/// The initial backoff after a fetch error. Each further error doubles it.
const BACKOFF_MIN: Duration = Duration::from_millis(10);
/// How often a fetcher looks at the partitions that it does not fetch, although no event has told it to.
const REVIEW_EVERY: Duration = Duration::from_secs(10);

impl Fetchers {
    pub fn new(
        env: Env,
        node: BrokerId,
        settings: &ReplicationSettings,
        directories: LogDirs,
        limits: Arc<ReplicationLimits>,
    ) -> Self {
        let cluster = ClusterView { brokers: Arc::default(), metadata_version: MetadataVersion::OLDEST };
        let common = FetcherContext {
            confirmations: PartitionConfirmations::default(),
            env,
            node,
            settings: settings.fetch.clone(),
            lag_max: settings.lag_max.time,
            stall_timeout: settings.lag_max.stall.unwrap_or(settings.lag_max.time),
            cluster: ArcSwap::from_pointee(cluster),
            directories,
            slow_directories: SlowDirectories::default(),
            limits,
            catch_up_writes: CatchUpWrites::default(),
            old_formats: OldFormats::default(),
            unreported: UnreportedRanges::default(),
        };
        let in_sync_count = AtomicUsize::new(settings.fetch.fetchers.clamp(1, IN_SYNC_LANES_MAX));
        Self { common: Arc::new(common), by_leader: Mutex::default(), in_sync_count }
    }

    /// Applies `num.replica.fetchers` of the metadata. Partitions change lanes once the current requests have ended.
    pub fn configure(&self, image: &Image) {
        let dynamic = image.configs.dynamic_broker_value(self.common.node, "num.replica.fetchers");
        let count: usize = dynamic.and_then(|text| text.trim().parse().ok()).unwrap_or(self.common.settings.fetchers);
        let by_leader = self.by_leader.lock();
        self.in_sync_count.store(count.clamp(1, IN_SYNC_LANES_MAX), Ordering::Relaxed);
        for (leader, lanes) in by_leader.iter() {
            self.start_fetchers(*leader, lanes);
        }
    }

    /// Starts the fetchers that this leader lacks.
    fn start_fetchers(&self, leader: BrokerId, lanes: &Arc<Lanes>) {
        for index in lanes.resize(self.in_sync_count.load(Ordering::Relaxed)) {
            let fetcher = Fetcher::new(&self.common, leader, lanes, index);
            let (spawn, lane) = (&self.common.env.spawn, fetcher.lane);
            let task = Box::pin(fetch_loop::run(fetcher));
            match lane {
                Lane::InSync => spawn.eager_task("fetcher", task),
                // It also waits for syncs in the middle of a response, and appends megabytes after them.
                Lane::CatchUp => spawn.task("fetcher", task),
            }
        }
    }

    /// Updates the fetchers after brokers have registered, left or changed their addresses.
    pub fn cluster_changed(&self, cluster: ClusterView) {
        self.common.cluster.store(Arc::new(cluster));
        for lanes in self.by_leader.lock().values() {
            lanes.wake_all();
        }
    }

    /// Starts fetching the partition from this leader in this epoch, and stops fetching it from any other broker.
    pub fn follow(&self, partition: &Arc<Partition>, leader: BrokerId, epoch: LeaderEpoch, standing: Standing) {
        let mut by_leader = self.by_leader.lock();
        let lanes = by_leader.entry(leader).or_insert_with(|| {
            let lanes = Arc::<Lanes>::default();
            self.start_fetchers(leader, &lanes);
            lanes
        });

        // The hold precedes the first Fetch of this leader epoch.
        let hold = partition.has_interrupted_copy(epoch).then(|| FetchHold::of(partition));
        let new_lane = lanes.follow(&self.common, partition, epoch, standing);
        if let Some((hold, index)) = hold.zip(new_lane) {
            let task = Fetcher::new(&self.common, leader, lanes, index).restart_copy(partition.clone(), epoch, hold);
            self.common.env.spawn.task("interrupted copy", Box::pin(task));
        }
    }

    /// When the leader last responded, or `None` if the partition has been backing off after an error since then.
    pub fn responded_at(&self, partition: &Partition, leader: BrokerId) -> Option<Instant> {
        let lanes = self.by_leader.lock().get(&leader)?.clone();
        lanes.responded_at(key_of(partition))
    }

    /// Stops fetching the partition.
    pub fn forget(&self, partition: &Partition) {
        partition.relink(Weak::new());
    }

    pub fn unreported(&self) -> &UnreportedRanges {
        &self.common.unreported
    }

    pub fn old_format_notice(&self) -> Option<String> {
        self.common.old_formats.notice()
    }

    /// Describes the followers that have records to fetch and make no progress.
    pub fn progress_notices(&self) -> Vec<String> {
        let (now, mut notices) = (self.common.env.clock.now(), self.common.slow_directories.notices());
        for lanes in self.by_leader.lock().values() {
            notices.extend(lanes.failure_notices(now));
        }
        notices
    }

    pub fn catching_up_count(&self) -> usize {
        self.by_leader.lock().values().map(|lanes| lanes.lock(CATCH_UP).followed.len()).sum()
    }
}

impl Partition {
    /// Tells the partition's fetcher that the fetch position has changed for another reason than a response to it. The
    /// caller must not hold the partition's lock.
    pub(crate) fn position_changed(&self) {
        let lanes = self.fetcher.0.lock().upgrade();
        if let Some(lanes) = lanes {
            lanes.mark_changed(key_of(self));
        }
    }

    /// Links the partition to these lanes, and removes it from any others.
    fn relink(&self, lanes: Weak<Lanes>) {
        let before = std::mem::replace(&mut *self.fetcher.0.lock(), lanes.clone());
        if let Some(before) = before.upgrade().filter(|_| !before.ptr_eq(&lanes)) {
            before.forget(key_of(self));
        }
    }
}

impl Fetcher {
    fn new(common: &Arc<FetcherContext>, leader: BrokerId, lanes: &Arc<Lanes>, index: usize) -> Self {
        Self { common: common.clone(), leader, lane: Lane::of(index), index, lanes: lanes.clone() }
    }

    fn partitions(&self) -> MappedMutexGuard<'_, LanePartitions> {
        self.lanes.lock(self.index)
    }

    fn changed(&self) -> &Notify {
        self.lanes.changed(self.index)
    }

    /// Backs off from the partition after an error, and doubles its backoff.
    fn delay(&self, key: PartitionKey, epoch: LeaderEpoch) {
        let now = self.common.env.clock.now();
        if let Some(followed) = self.partitions().in_epoch(key, epoch) {
            followed.backoff.failed(now, self.common.settings.backoff_max);
        }
    }

    /// Like [`Self::delay`], for a failure that nothing else reports if it lasts.
    fn delay_for(&self, asked: &Asked, reason: impl ToString) {
        self.note_failure(asked, reason);
        self.delay(key_of(&asked.partition), asked.position.leader_epoch);
    }

    fn note_failure(&self, Asked { partition, position }: &Asked, reason: impl ToString) {
        let (now, mut partitions) = (self.common.env.clock.now(), self.partitions());
        if partitions.in_epoch(key_of(partition), position.leader_epoch).is_some() {
            partitions.failing.note(partition, reason.to_string(), now);
        }
    }

    /// Backs off from the leader after a connection or a whole request has failed.
    fn delay_all(&self) {
        let mut partitions = self.partitions();
        partitions.backoff.failed(self.common.env.clock.now(), self.common.settings.backoff_max);
        partitions.responded_at = None;
    }

    /// Backs off for long from a partition whose leader epoch is fenced, since the metadata is about to bring a new
    /// one.
    fn await_new_epoch(&self, asked: &Asked) {
        self.note_failure(asked, "the leader has a newer leader epoch than this broker's metadata");
        let until = self.common.env.clock.now() + REVIEW_EVERY;
        if let Some(followed) = self.partitions().in_epoch(key_of(&asked.partition), asked.position.leader_epoch) {
            followed.backoff.until = until;
        }
    }
}

fn key_of(partition: &Partition) -> PartitionKey {
    (partition.topic_id(), partition.name().partition)
}
