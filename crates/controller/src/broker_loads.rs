//! The disk space, replica sizes and traffic that brokers report in heartbeats. Reports are stored before the heartbeat
//! is queued, so they cost the deciding thread nothing. They are in memory only: a new controller asks for all again.

use std::collections::BTreeMap;

use env::Instant;
use env::sync::{Mutex, MutexGuard};
use metadata::load_report::{DirectoryLoad, LoadReceipt, LoadReport, Reachability, ReplicaLoad};
use metadata::{Image, Partition, PartitionId, PersistentMap};
use planted_bugs::planted;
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
    pub reachability: Option<Reachability>,
    pub unconfirmed_logs: u64,
    sequence: u64,
    /// The replicas of a series that is not complete yet. They replace `replicas` once it is.
    relisted: Option<PersistentMap<PartitionId, ReplicaLoad>>,
}

impl BrokerLoads {
    fn cluster(&self) -> MutexGuard<'_, ClusterLoad> {
        self.0.lock()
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
    /// A new replica of a tiered partition is small and grows, so there the largest replica gives the size.
    pub fn partition(&self, id: PartitionId, partition: &Partition) -> Option<ReplicaLoad> {
        let load_on = |broker: &BrokerId| self.of(*broker)?.replicas.get(&id).copied();
        let all = || partition.replicas.iter().filter_map(load_on);
        let load = partition.leader.as_ref().and_then(load_on).or_else(|| all().max_by_key(|load| load.size_bytes))?;
        let rates = load.rates.or_else(|| all().filter_map(|load| load.rates).max_by_key(|rates| rates.write));
        // Only the leader knows for certain how far the partition is uploaded.
        let untiered_bytes = load.untiered_bytes;
        let largest = untiered_bytes.and_then(|_| all().map(|load| load.size_bytes).max());
        planted!(SpaceOfNewReplica => let largest = largest.filter(|_| false));
        Some(ReplicaLoad { size_bytes: largest.unwrap_or(load.size_bytes), untiered_bytes, rates })
    }

    /// The write rate of a partition that a throttle must exceed for a move to end.
    pub fn write_peak(&self, id: PartitionId, partition: &Partition) -> u64 {
        self.partition(id, partition).and_then(|load| load.rates).map_or(0, |rates| rates.write_peak)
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
        (self.directories, self.reachability) = (report.directories, report.reachability);
        self.unconfirmed_logs = report.unconfirmed_logs;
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

#[cfg(test)]
mod tests {
    use metadata::Delta;
    use metadata::load_report::LoadReceipt::{Accepted, SendAll};
    use metadata::load_report::Rates;
    use protocol::register_broker_record::RegisterBrokerRecord;
    use record::TopicId;

    use super::*;

    const TOPIC: TopicId = TopicId([7; 16]);
    const ONE: BrokerId = BrokerId(1);
    const TWO: BrokerId = BrokerId(2);

    /// These brokers, all in broker epoch 5.
    fn image(brokers: &[BrokerId]) -> Image {
        let mut image = Image::default();
        for broker in brokers {
            let record = RegisterBrokerRecord { broker_id: broker.0, broker_epoch: 5, ..Default::default() };
            image.apply(record.into(), &mut Delta::default()).unwrap();
        }
        image
    }

    /// A report with the size of each of these partitions, or 0 for a removed one.
    fn report(sequence: u64, is_first: bool, is_complete: bool, sizes: &[(i32, u64)]) -> LoadReport {
        let load = |size_bytes| (size_bytes > 0).then_some(ReplicaLoad { size_bytes, ..ReplicaLoad::default() });
        let replicas = sizes.iter().map(|(index, size_bytes)| ((TOPIC, *index), load(*size_bytes))).collect();
        LoadReport { sequence, is_first, is_complete, replicas, ..Default::default() }
    }

    #[test]
    fn a_load_is_complete_only_while_its_series_has_no_gap() {
        let (loads, image) = (BrokerLoads::default(), image(&[ONE]));
        for (case, epoch, report, expected) in [
            ("a new controller", 5, report(7, false, true, &[(0, 1)]), (SendAll, false, 0)),
            ("it still lacks the beginning", 5, report(8, false, true, &[(0, 1)]), (SendAll, false, 0)),
            ("the first part", 5, report(9, true, false, &[(0, 1), (1, 20)]), (Accepted, false, 21)),
            ("the last part", 5, report(10, false, true, &[(2, 300)]), (Accepted, true, 321)),
            ("changes", 5, report(11, false, true, &[(0, 2), (1, 0)]), (Accepted, true, 302)),
            ("a late report", 5, report(9, true, true, &[]), (SendAll, true, 302)),
            ("an earlier process", 4, report(12, true, true, &[]), (SendAll, true, 302)),
            ("a gap", 5, report(13, false, true, &[]), (SendAll, false, 302)),
            ("old sizes stay meanwhile", 5, report(14, true, false, &[(0, 3)]), (Accepted, false, 303)),
            ("and go at the end", 5, report(15, false, true, &[(3, 40)]), (Accepted, true, 43)),
        ] {
            let receipt = loads.on_heartbeat(ONE, epoch, report, &image, Instant(0));
            let load = loads.snapshot().of(ONE).cloned().unwrap();
            assert_eq!((receipt, load.is_complete, load.replica_bytes), expected, "{case}");
        }
    }

    #[test]
    fn a_tiered_partition_takes_the_space_of_its_largest_replica_and_costs_what_its_leader_has_not_uploaded() {
        let (loads, both) = (BrokerLoads::default(), image(&[ONE, TWO]));
        let load = |size_bytes, untiered| ReplicaLoad { size_bytes, untiered_bytes: Some(untiered), rates: None };
        for (broker, load) in [(ONE, load(30, 20)), (TWO, load(900, 900))] {
            let report = LoadReport { replicas: vec![((TOPIC, 0), Some(load))], ..report(1, true, true, &[]) };
            loads.on_heartbeat(broker, 5, report, &both, Instant(6));
        }
        let partition =
            Partition { replicas: [ONE, TWO].into_iter().collect(), leader: Some(ONE), ..Default::default() };
        assert_eq!(loads.snapshot().partition((TOPIC, 0), &partition), Some(load(900, 20)));
        #[cfg(feature = "mutants")]
        {
            crate::plant(Some(crate::Mutant::SpaceOfNewReplica));
            assert_eq!(loads.snapshot().partition((TOPIC, 0), &partition), Some(load(30, 20)));
            crate::plant(None);
        }
    }

    #[test]
    fn a_new_leader_has_the_rates_of_the_last_and_an_unregistered_broker_is_forgotten() {
        let (loads, both, rates) =
            (BrokerLoads::default(), image(&[ONE, TWO]), Some(Rates { write: 3, read: 4, write_peak: 3 }));
        let mut leading = LoadReport { fenced_fetchers: vec![TWO, BrokerId(9)], ..report(1, true, true, &[]) };
        leading.replicas.push(((TOPIC, 0), Some(ReplicaLoad { size_bytes: 10, untiered_bytes: None, rates })));
        loads.on_heartbeat(ONE, 5, leading, &both, Instant(6));
        loads.on_heartbeat(ONE, 5, report(2, false, true, &[(0, 12)]), &both, Instant(7));
        loads.on_heartbeat(TWO, 5, report(1, true, true, &[(0, 11)]), &both, Instant(7));
        let cluster = loads.snapshot();
        for (leader, size_bytes) in [(Some(TWO), 11), (None, 12)] {
            let partition = Partition { replicas: [ONE, TWO].into_iter().collect(), leader, ..Default::default() };
            assert_eq!(
                cluster.partition((TOPIC, 0), &partition),
                Some(ReplicaLoad { size_bytes, untiered_bytes: None, rates })
            );
        }
        assert_eq!([TWO, BrokerId(9)].map(|id| cluster.last_fetch_of(id)), [Some(Instant(6)), None]);

        loads.on_heartbeat(ONE, 5, report(3, false, true, &[]), &image(&[ONE]), Instant(8));
        assert!(loads.snapshot().of(TWO).is_none() && loads.snapshot().last_fetch_of(TWO).is_none());
    }
}
