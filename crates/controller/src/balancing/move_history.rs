//! What the active controller remembers of moves: their progress, failed targets, and recent ends and cancellations.
//! Observing the same state twice changes nothing, and a new controller starts all these timers again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use balancer::plan::Reason;
use env::Instant;
use metadata::{Image, Partition, PartitionId, PersistentMap, Replicas};
use private_api::admin_messages::LISTED_MAX;
use record::BrokerId;

use super::model_builder::replica_bytes;
use crate::broker_loads::ClusterLoad;
use crate::move_metrics::MoveMetrics;
use crate::owned_moves::{OwnedMove, cancelled_partitions, is_cancelled, without};

/// How long a partition is left alone after an operator has cancelled its move.
const CANCELLED_FOR: Duration = Duration::from_secs(3600);
/// How long a broker's disk is not relieved after that has freed no space.
const FUTILE_FOR: Duration = Duration::from_secs(3600);
/// By this time after the end of a move, the reports of its brokers show the space that it has taken and freed.
const REPORTED_WITHIN: Duration = Duration::from_secs(10);
/// The longest that the relief of a disk waits for the space of logs whose records are being confirmed.
const CONFIRMATION_WAIT_MAX: Duration = Duration::from_secs(3600);

#[derive(Clone, Debug, Default)]
pub struct MoveHistory {
    /// The first [`LISTED_MAX`] reassignments that are under way, and all of the controller's own.
    under_way: BTreeMap<PartitionId, Progress>,
    /// When each broker last copied something for any move.
    copied_at: BTreeMap<BrokerId, Instant>,
    cancelled_at: BTreeMap<PartitionId, Instant>,
    /// Until when a broker gets no replica of a partition whose move to it has failed.
    excluded_until: BTreeMap<(PartitionId, BrokerId), Instant>,
    /// The moves that have just ended, with the brokers that they have left.
    ended: BTreeMap<PartitionId, (Instant, Replicas)>,
    /// When each broker that has just had unconfirmed logs was first and last seen with some.
    confirming: BTreeMap<BrokerId, (Instant, Instant)>,
    reliefs: BTreeMap<BrokerId, Relief>,
    /// When relieving a broker's disk was found to free no space.
    futile_at: BTreeMap<BrokerId, Instant>,
    /// How often the present job, or the balancing of the present new brokers, has moved each partition.
    balancing_moves: PersistentMap<PartitionId, usize>,
}

#[derive(Clone, Debug)]
struct Progress {
    reason: Reason,
    target: Replicas,
    removing: Replicas,
    copied_bytes: u64,
    advanced_at: Instant,
    has_changed_leader: bool,
}

/// The moves that relieve a broker's disk, until the reports show their effect.
#[derive(Clone, Debug)]
struct Relief {
    other_bytes_before: u64,
    moved_bytes: u64,
}

impl MoveHistory {
    pub fn observe(&mut self, image: &Image, loads: &ClusterLoad, metrics: &MoveMetrics, now: Instant) {
        self.under_way.retain(|id, progress| {
            let partition = image.topics.partition(*id);
            let is_same = partition.is_some_and(|it| without(&it.replicas, &it.removing) == progress.target);
            match (is_same, partition.is_some_and(|partition| partition.is_reassigning())) {
                (true, true) => return true,
                (true, false) => {
                    metrics.count_finished(progress.reason);
                    self.ended.insert(*id, (now, progress.removing.clone()));
                }
                (false, _) => metrics.count_cancelled(progress.reason),
            }
            false
        });
        let owned = OwnedMove::all(image).map(|(id, _)| id);
        for id in image.topics.reassigning().take(LISTED_MAX).chain(owned) {
            self.observe_move(image, loads, id, now);
        }
        self.cancelled_at.retain(|id, _| is_cancelled(image, *id));
        for id in cancelled_partitions(image) {
            self.cancelled_at.entry(id).or_insert(now);
        }
        self.excluded_until.retain(|_, until| now < *until);
        self.ended.retain(|_, (at, _)| now - *at < REPORTED_WITHIN);
        self.copied_at.retain(|broker, _| image.brokers.find(*broker).is_some());
        for broker in
            image.brokers.unfenced().filter(|it| loads.of(it.id).is_some_and(|load| load.unconfirmed_logs > 0))
        {
            self.confirming.entry(broker.id).or_insert((now, now)).1 = now;
        }
        self.confirming.retain(|_, (_, last)| now - *last < REPORTED_WITHIN);
        self.judge_reliefs(loads, now);
    }

    /// Finds the brokers on which other files have taken the space that moves have freed, as on a file system that
    /// several brokers share. Relieving those further would empty them for nothing.
    fn judge_reliefs(&mut self, loads: &ClusterLoad, now: Instant) {
        self.futile_at.retain(|_, at| now - *at < FUTILE_FOR);
        if self.reliefs.is_empty() {
            return;
        }
        let mut unsettled = self.just_relieved();
        unsettled.extend(self.under_way.values().flat_map(|progress| &progress.removing));
        for (broker, relief) in self.reliefs.extract_if(.., |broker, _| !unsettled.contains(broker)) {
            if other_bytes(loads, broker).saturating_sub(relief.other_bytes_before) > relief.moved_bytes / 10 * 9 {
                self.futile_at.insert(broker, now);
            }
        }
    }

    pub fn note_relief(&mut self, loads: &ClusterLoad, broker: BrokerId, bytes: u64) {
        let first = || Relief { other_bytes_before: other_bytes(loads, broker), moved_bytes: 0 };
        let relief = self.reliefs.entry(broker).or_insert_with(first);
        relief.moved_bytes = relief.moved_bytes.saturating_add(bytes);
    }

    pub fn is_relief_futile(&self, broker: BrokerId) -> bool {
        self.futile_at.contains_key(&broker)
    }

    pub fn observe_move(&mut self, image: &Image, loads: &ClusterLoad, id: PartitionId, now: Instant) {
        let Some(partition) = image.topics.partition(id).filter(|partition| partition.is_reassigning()) else { return };
        let progress = self.under_way.entry(id).or_insert_with(|| Progress {
            reason: OwnedMove::under_way(image, id).map_or(Reason::Requested, |owned| owned.reason),
            target: without(&partition.replicas, &partition.removing),
            removing: partition.removing.clone(),
            copied_bytes: 0,
            advanced_at: now,
            has_changed_leader: false,
        });
        let copied_bytes = copied_bytes(loads, id, partition);
        let has_copied = std::mem::replace(&mut progress.copied_bytes, copied_bytes) != copied_bytes;
        if has_copied {
            self.copied_at.extend(partition.adding.iter().map(|broker| (*broker, now)));
        }
        // The time in which a move cannot copy for a known reason does not count as a stall.
        let cannot_copy = |broker: &BrokerId| image.is_offline(partition, *broker) || partition.isr.contains(broker);
        if has_copied || partition.leader.is_none() || partition.adding.iter().all(cannot_copy) {
            progress.advanced_at = now;
        }
    }

    /// Since when a move has made no progress. A target copies a few partitions at a time, so the others wait their turn.
    pub fn stalled_since(&self, id: PartitionId, partition: &Partition) -> Option<Instant> {
        let of_targets = partition.adding.iter().filter_map(|broker| self.copied_at.get(broker).copied());
        Some(of_targets.fold(self.under_way.get(&id)?.advanced_at, Instant::max))
    }

    pub fn has_changed_leader(&self, id: PartitionId) -> bool {
        self.under_way.get(&id).is_some_and(|progress| progress.has_changed_leader)
    }

    pub fn note_changed_leader(&mut self, id: PartitionId, now: Instant) {
        if let Some(progress) = self.under_way.get_mut(&id) {
            (progress.has_changed_leader, progress.advanced_at) = (true, now);
        }
    }

    pub fn note_failed_target(&mut self, id: PartitionId, broker: BrokerId, until: Instant) {
        self.excluded_until.insert((id, broker), until);
    }

    pub fn failed_targets(&self, id: PartitionId) -> impl Iterator<Item = BrokerId> {
        self.excluded_until.range((id, BrokerId(i32::MIN))..=(id, BrokerId(i32::MAX))).map(|((_, broker), _)| *broker)
    }

    /// The partitions that have been left alone for long enough.
    pub fn expired_cancellations(&self, now: Instant) -> impl Iterator<Item = PartitionId> {
        self.cancelled_at.iter().filter(move |(_, at)| now - **at >= CANCELLED_FOR).map(|(id, _)| *id)
    }

    pub fn has_just_moved(&self, id: PartitionId) -> bool {
        self.ended.contains_key(&id)
    }

    /// The brokers that a partition has left, if its move has just ended.
    pub fn brokers_just_left(&self, id: PartitionId) -> impl Iterator<Item = &BrokerId> {
        self.ended.get(&id).into_iter().flat_map(|(_, left)| left.iter())
    }

    /// The brokers whose reported disk use may still include a replica that has moved away.
    pub fn just_relieved(&self) -> BTreeSet<BrokerId> {
        let confirming = self.confirming.iter().filter(|(_, (first, last))| *last - *first < CONFIRMATION_WAIT_MAX);
        self.ended.values().flat_map(|(_, left)| left.iter().copied()).chain(confirming.map(|(id, _)| *id)).collect()
    }

    pub fn note_balancing_move(&mut self, id: PartitionId) {
        self.balancing_moves.insert(id, self.balancing_moves.get(&id).map_or(1, |moves| moves + 1));
    }

    pub fn forget_balancing_moves(&mut self) {
        self.balancing_moves = PersistentMap::default();
    }

    /// Whether balancing has moved a partition as often as any goal can need: once for each replica, and once for its
    /// leader. This ends a job even if the load changes all the time.
    pub fn has_moved_enough(&self, id: PartitionId, partition: &Partition) -> bool {
        self.balancing_moves.get(&id).is_some_and(|moves| *moves > partition.replicas.len())
    }
}

/// What the new replicas of a reassignment have copied so far.
pub fn copied_bytes(loads: &ClusterLoad, id: PartitionId, partition: &Partition) -> u64 {
    partition.adding.iter().filter_map(|broker| replica_bytes(loads, *broker, id)).fold(0, u64::saturating_add)
}

/// The used bytes of a broker's file systems that are not its replicas.
fn other_bytes(loads: &ClusterLoad, broker: BrokerId) -> u64 {
    let Some(load) = loads.of(broker) else { return 0 };
    let used: BTreeMap<u16, u64> = load.directories.iter().map(|it| (it.file_system, it.used_bytes)).collect();
    used.into_values().fold(0, u64::saturating_add).saturating_sub(load.replica_bytes)
}
