//! Fetchers: one task for each leader that this node follows, which asks for all partitions of that leader in one
//! request. The metadata says which partitions to follow, and `Partition` what an answer does to its log.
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
    /// `replica.fetch.backoff.ms`: the longest pause after an error.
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
    /// The node's links, which hear of the outcome of each fetch.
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

/// What all fetchers of a node share.
struct FetcherContext {
    env: Env,
    node: BrokerId,
    settings: FetchSettings,
    cluster: ArcSwap<ClusterView>,
}

/// What fetchers need to know of the cluster.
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
}

/// A partition that this node follows, in one leader epoch.
#[derive(Clone)]
struct FollowedPartition {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    /// The partition is not fetched before this time. An error sets it.
    due: Instant,
    /// The next pause after an error.
    backoff: Duration,
}

/// The first pause after an error. Each further error doubles the pause.
const BACKOFF_MIN: Duration = Duration::from_millis(10);

impl Fetchers {
    pub fn new(env: Env, node: BrokerId, settings: FetchSettings) -> Self {
        let cluster = ClusterView { brokers: Arc::default(), metadata_version: MetadataVersion::OLDEST };
        let common = FetcherContext { env, node, settings, cluster: ArcSwap::from_pointee(cluster) };
        Self { common: Arc::new(common), by_leader: Mutex::default() }
    }

    /// Takes in a change of the cluster: brokers have come, gone or moved.
    pub fn cluster_changed(&self, cluster: ClusterView) {
        self.common.cluster.store(Arc::new(cluster));
        self.by_leader.lock().values().for_each(|fetcher| fetcher.changed.notify_one());
    }

    /// From now on this partition is fetched from this leader in this epoch, and from nobody else.
    pub fn follow(&self, partition: &Arc<Partition>, leader: BrokerId, epoch: LeaderEpoch) {
        self.forget_but(partition, Some(leader));
        let mut by_leader = self.by_leader.lock();
        let fetcher = by_leader.entry(leader).or_insert_with(|| {
            let fetcher = Arc::new(Fetcher {
                common: self.common.clone(),
                leader,
                followed: Mutex::default(),
                changed: Notify::new(),
            });
            self.common.env.spawn.task("fetcher", Box::pin(fetch_loop::run(fetcher.clone())));
            fetcher
        });
        fetcher.follow(partition, epoch);
    }

    /// This partition is fetched no longer.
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

    /// After an error the partition rests, and longer each time.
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

    /// After a success the next pause is a short one again.
    fn reset_backoff(&self, key: PartitionKey) {
        if let Some(followed) = self.followed.lock().get_mut(&key) {
            followed.backoff = BACKOFF_MIN;
        }
    }

    /// The leader answers nothing more in this epoch. The metadata will bring another one.
    fn give_up(&self, key: PartitionKey, epoch: LeaderEpoch) {
        if let Some(followed) = self.followed.lock().get_mut(&key).filter(|followed| followed.epoch == epoch) {
            followed.due = Instant::NEVER;
        }
    }
}

fn key_of(partition: &Partition) -> PartitionKey {
    (partition.topic_id(), partition.name().partition)
}
