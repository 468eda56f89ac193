//! Replica fetchers: one task for each leader broker, which fetches all partitions followed from that broker in one
//! request.
mod fetch_loop;
mod response;
mod session;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use client::Links;
use env::{Env, Instant};
use metadata::MetadataVersion;
use parking_lot::Mutex;
use record::{BrokerId, LeaderEpoch, TopicId};
use tokio::sync::Notify;

use crate::Partition;
use crate::live_brokers::LiveBrokers;

/// How followers fetch: Kafka's `replica.fetch.*` and `replica.socket.timeout.ms`.
#[derive(Clone, Debug)]
pub struct FetchSettings {
    /// `replica.fetch.backoff.ms`: the maximum backoff after an error.
    pub backoff_max: Duration,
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
    by_leader: Mutex<BTreeMap<BrokerId, Arc<Fetcher>>>,
}

/// The state that all replica fetchers of a node share.
struct FetcherContext {
    env: Env,
    node: BrokerId,
    settings: FetchSettings,
    cluster: ArcSwap<ClusterView>,
}

/// The part of the cluster metadata that replica fetchers need.
#[derive(Clone)]
pub(crate) struct ClusterView {
    pub brokers: Arc<LiveBrokers>,
    pub metadata_version: MetadataVersion,
}

type PartitionKey = (TopicId, i32);

/// Fetches the partitions that one leader leads.
struct Fetcher {
    common: Arc<FetcherContext>,
    leader: BrokerId,
    followed: Mutex<BTreeMap<PartitionKey, FollowedPartition>>,
    /// Notified when `followed` or the cluster has changed.
    changed: Notify,
    /// When the last Fetch response without a top-level error arrived.
    responded_at: Mutex<Instant>,
}

/// A partition that this node follows, in one leader epoch.
#[derive(Clone)]
struct FollowedPartition {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    /// The partition is not fetched before this time. An error sets it.
    due: Instant,
    /// The backoff to apply after the next error.
    backoff: Duration,
}

/// The initial backoff after a fetch error. Each further error doubles it.
const BACKOFF_MIN: Duration = Duration::from_millis(10);

impl Fetchers {
    pub fn new(env: Env, node: BrokerId, settings: FetchSettings) -> Self {
        let cluster = ClusterView { brokers: Arc::default(), metadata_version: MetadataVersion::OLDEST };
        let common = FetcherContext { env, node, settings, cluster: ArcSwap::from_pointee(cluster) };
        Self { common: Arc::new(common), by_leader: Mutex::default() }
    }

    /// Updates the fetchers after brokers have registered, left or changed their addresses.
    pub fn cluster_changed(&self, cluster: ClusterView) {
        self.common.cluster.store(Arc::new(cluster));
        self.by_leader.lock().values().for_each(|fetcher| fetcher.changed.notify_one());
    }

    /// Starts fetching the partition from this leader in this epoch, and stops fetching it from any other broker.
    pub fn follow(&self, partition: &Arc<Partition>, leader: BrokerId, epoch: LeaderEpoch) {
        self.forget_but(partition, Some(leader));
        let mut by_leader = self.by_leader.lock();
        let fetcher = by_leader.entry(leader).or_insert_with(|| {
            let fetcher = Arc::new(Fetcher {
                common: self.common.clone(),
                leader,
                followed: Mutex::default(),
                changed: Notify::new(),
                responded_at: Mutex::new(Instant(0)),
            });
            self.common.env.spawn.task("fetcher", Box::pin(fetch_loop::run(fetcher.clone())));
            fetcher
        });
        fetcher.follow(partition, epoch);
    }

    /// When the leader last responded, or `None` if the partition has been backing off after an error since then.
    pub fn responded_at(&self, partition: &Partition, leader: BrokerId) -> Option<Instant> {
        let fetcher = self.by_leader.lock().get(&leader)?.clone();
        let due = fetcher.followed.lock().get(&key_of(partition))?.due;
        Some(*fetcher.responded_at.lock()).filter(|at| due <= *at)
    }

    /// Stops fetching the partition.
    pub fn forget(&self, partition: &Partition) {
        self.forget_but(partition, None);
    }

    fn forget_but(&self, partition: &Partition, leader: Option<BrokerId>) {
        let key = key_of(partition);
        for (of, fetcher) in self.by_leader.lock().iter() {
            if Some(*of) != leader && fetcher.followed.lock().remove(&key).is_some() {
                fetcher.changed.notify_one();
            }
        }
    }
}

impl Fetcher {
    fn follow(&self, partition: &Arc<Partition>, epoch: LeaderEpoch) {
        let mut followed = self.followed.lock();
        let known = followed.get(&key_of(partition));
        if known.is_some_and(|known| known.epoch == epoch && Arc::ptr_eq(&known.partition, partition)) {
            return;
        }
        let new = FollowedPartition { partition: partition.clone(), epoch, due: Instant(0), backoff: BACKOFF_MIN };
        followed.insert(key_of(partition), new);
        drop(followed);
        self.changed.notify_one();
    }

    /// Backs off from the partition after an error, and doubles its backoff.
    fn delay(&self, key: PartitionKey, epoch: LeaderEpoch) {
        let now = self.common.env.clock.now();
        if let Some(followed) = self.followed.lock().get_mut(&key).filter(|followed| followed.epoch == epoch) {
            followed.due = now + followed.backoff;
            followed.backoff = (followed.backoff * 2).min(self.common.settings.backoff_max).max(BACKOFF_MIN);
        }
    }

    fn delay_all(&self) {
        let all: Vec<(PartitionKey, LeaderEpoch)> =
            self.followed.lock().iter().map(|(key, one)| (*key, one.epoch)).collect();
        all.into_iter().for_each(|(key, epoch)| self.delay(key, epoch));
    }

    fn reset_backoff(&self, key: PartitionKey) {
        if let Some(followed) = self.followed.lock().get_mut(&key) {
            followed.backoff = BACKOFF_MIN;
        }
    }

    /// Stops fetching a partition whose leader epoch is fenced, until the metadata brings a new epoch.
    fn give_up(&self, key: PartitionKey, epoch: LeaderEpoch) {
        if let Some(followed) = self.followed.lock().get_mut(&key).filter(|followed| followed.epoch == epoch) {
            followed.due = Instant::NEVER;
        }
    }
}

fn key_of(partition: &Partition) -> PartitionKey {
    (partition.topic_id(), partition.name().partition)
}
