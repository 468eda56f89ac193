//! The disk space, replica sizes and traffic that brokers report in heartbeats. Reports are stored before the heartbeat
//! is queued, so they cost the deciding thread nothing. They are in memory only: a new controller asks for all again.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use env::Instant;
use metadata::load_report::{DirectoryLoad, LoadReceipt, LoadReport, ReplicaLoad};
use metadata::{Image, Partition, PartitionId, PersistentMap};
use record::BrokerId;

/// A broker may report this many replicas more than the cluster has partitions, since it learns late of deletions.
const SURPLUS_REPLICAS_MAX: usize = 200_000;

#[derive(Debug, Default)]
pub struct BrokerLoads(Mutex<ClusterLoad>);

/// The reports of all brokers at one moment.
#[derive(Clone, Debug, Default)]
pub struct ClusterLoad {
    brokers: BTreeMap<BrokerId, BrokerLoad>,
    fenced_fetches: BTreeMap<BrokerId, Instant>,
}

/// What one broker has reported. It is kept when the broker is fenced, since healing needs the sizes.
#[derive(Clone, Debug, Default)]
pub struct BrokerLoad {
    /// The broker epoch and the time of the last report.
    pub epoch: i64,
    pub reported_at: Instant,
    /// Whether `replicas` has exactly the broker's replicas. Otherwise some may be missing or outdated.
    pub is_complete: bool,
    pub directories: Vec<DirectoryLoad>,
    /// A replica that no longer leads keeps its last rates, which stand in until the next leader has measured its own.
    pub replicas: PersistentMap<PartitionId, ReplicaLoad>,
    /// The sum of the sizes in `replicas`.
    pub replica_bytes: u64,
    sequence: u64,
    /// The replicas of a series that is not complete yet. They replace `replicas` once it is.
    relisted: Option<PersistentMap<PartitionId, ReplicaLoad>>,
}

impl BrokerLoads {
    fn cluster(&self) -> MutexGuard<'_, ClusterLoad> {
        // Ignore lock poisoning: the next reports overwrite the state.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores a report, unless its broker epoch is stale or a later report has overtaken it.
    pub fn on_heartbeat(
        &self,
        broker: BrokerId,
        epoch: i64,
        mut report: LoadReport,
        image: &Image,
        now: Instant,
    ) -> LoadReceipt {
        if image.brokers.find(broker).is_none_or(|known| known.epoch != epoch) {
            return LoadReceipt::SendAll;
        }
        let mut cluster = self.cluster();
        let is_registered = |id: &BrokerId| image.brokers.find(*id).is_some();
        match cluster.brokers.get(&broker) {
            Some(known) if known.epoch == epoch && report.sequence <= known.sequence => return LoadReceipt::SendAll,
            Some(known) if known.epoch == epoch && cluster.brokers.len() <= image.brokers.len() => {}
            _ => {
                cluster.brokers.retain(|id, _| is_registered(id));
                cluster.fenced_fetches.retain(|id, _| is_registered(id));
            }
        }
        cluster.fenced_fetches.extend(report.fenced_fetchers.drain(..).filter(is_registered).map(|id| (id, now)));
        let replicas_max = image.topics.partitions_count() + SURPLUS_REPLICAS_MAX;
        cluster.brokers.entry(broker).or_default().update(epoch, report, replicas_max, now)
    }

    pub fn forget_all(&self) {
        *self.cluster() = ClusterLoad::default();
    }

    /// Takes time in proportion to the number of brokers, not of replicas.
    pub fn snapshot(&self) -> ClusterLoad {
        self.cluster().clone()
    }
}

impl ClusterLoad {
    /// Brokers of Kafka and of older releases report nothing.
    pub fn of(&self, broker: BrokerId) -> Option<&BrokerLoad> {
        self.brokers.get(&broker)
    }

    /// The size and the rates of a partition: its leader's, or else the largest that another replica has reported.
    pub fn partition(&self, id: PartitionId, partition: &Partition) -> Option<ReplicaLoad> {
        let load_on = |broker: &BrokerId| self.of(*broker)?.replicas.get(&id).copied();
        let all = || partition.replicas.iter().filter_map(load_on);
        let load = partition.leader.as_ref().and_then(load_on).or_else(|| all().max_by_key(|load| load.size_bytes))?;
        let rates = load.rates.or_else(|| all().filter_map(|load| load.rates).max_by_key(|rates| rates.write));
        Some(ReplicaLoad { rates, ..load })
    }

    /// When a heartbeat last said that this broker fetches although it is fenced.
    pub fn last_fetch_of(&self, broker: BrokerId) -> Option<Instant> {
        self.fenced_fetches.get(&broker).copied()
    }
}

impl BrokerLoad {
    fn update(&mut self, epoch: i64, report: LoadReport, replicas_max: usize, now: Instant) -> LoadReceipt {
        let has_series = self.is_complete || self.relisted.is_some();
        let continues = has_series && self.epoch == epoch && self.sequence + 1 == report.sequence;
        (self.epoch, self.sequence, self.reported_at) = (epoch, report.sequence, now);
        self.directories = report.directories;
        if self.replicas.len() > replicas_max {
            (self.replicas, self.replica_bytes) = (PersistentMap::default(), 0);
            return self.end_series();
        }
        if report.is_first {
            (self.is_complete, self.relisted) = (false, Some(PersistentMap::default()));
        } else if !continues {
            return self.end_series();
        }
        report.replicas.into_iter().for_each(|(id, load)| self.set_replica(id, load));
        if let Some(relisted) = self.relisted.take_if(|_| report.is_complete) {
            self.replica_bytes = relisted.values().fold(0, |sum, load| sum.saturating_add(load.size_bytes));
            (self.is_complete, self.replicas) = (true, relisted);
        }
        LoadReceipt::Accepted
    }

    fn end_series(&mut self) -> LoadReceipt {
        (self.is_complete, self.relisted) = (false, None);
        LoadReceipt::SendAll
    }

    fn set_replica(&mut self, id: PartitionId, load: Option<ReplicaLoad>) {
        let before = self.replicas.get(&id).copied().unwrap_or_default();
        let load = load.map(|load| ReplicaLoad { rates: load.rates.or(before.rates), ..load });
        let size_bytes = load.map_or(0, |load| load.size_bytes);
        self.replica_bytes = self.replica_bytes.saturating_sub(before.size_bytes).saturating_add(size_bytes);
        for replicas in std::iter::once(&mut self.replicas).chain(&mut self.relisted) {
            match load {
                Some(load) => replicas.insert(id, load),
                None => replicas.remove(&id),
            };
        }
    }
}
