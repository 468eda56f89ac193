//! The partitions that are followed from one leader, divided between its fetchers: one for catch-up, and
//! `num.replica.fetchers` for the others.
//!
//! A partition is in one lane at a time, and only the fetcher of that lane passes it on, between two of its requests. So
//! two fetchers never append to one log, and the leader gets a partition's fetch offsets in their order.
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use env::Instant;
use env::sync::{MappedMutexGuard, Mutex, MutexGuard};
use metadata::{Image, Topic};
use record::{BrokerId, LeaderEpoch};
use tokio::sync::Notify;

use super::lane_partitions::{FollowedPartition, LanePartitions};
use super::tiered_starts::StartQueue;
use super::{FetcherContext, PartitionKey, key_of};
use crate::Partition;
use crate::catch_up::{Applicable, Side, is_listed};
use crate::leader::{has_last_in_sync_replica, lacks_replica, replication_factor};

/// The index of the catch-up lane. The in-sync lanes follow it.
pub(super) const CATCH_UP: usize = 0;
/// A higher `num.replica.fetchers` counts as this.
pub(super) const IN_SYNC_LANES_MAX: usize = 16;

#[derive(Default)]
pub(super) struct Lanes {
    table: Mutex<LaneTable>,
    /// Notified when a lane's partitions or the cluster have changed.
    changed: [Notify; 1 + IN_SYNC_LANES_MAX],
    pub starts: Mutex<StartQueue>,
}

#[derive(Default)]
struct LaneTable {
    /// The lanes by index. One that is no longer needed stays, and is empty.
    lanes: Vec<LanePartitions>,
    in_sync_count: usize,
    /// The in-sync lanes that may have partitions of another one, because `in_sync_count` has changed.
    outdated: BTreeSet<usize>,
    /// The outdated lanes whose request began before that change. The leader may hold it for `replica.fetch.wait.max.ms`,
    /// and would take a partition that waits behind it for stalled. So none changes lanes until this is empty.
    unaware: BTreeSet<usize>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Lane {
    /// Replicas that are in the ISR or close to it. All of a lane are in one fetch session, and none is ever held back.
    InSync,
    /// Replicas that are far behind or throttled.
    CatchUp,
}

/// What the metadata says about a follower replica.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Standing {
    pub is_in_isr: bool,
    /// A reassignment is adding the replica.
    pub is_adding: bool,
    /// By how many members the ISR exceeds `min.insync.replicas`. It is negative below min ISR, and if the
    /// leader is the last of several replicas in the ISR.
    pub spare_replicas: i32,
    /// See [`lacks_replica`].
    pub lacks_replica: bool,
    /// The replica is in the ELR, or only the leader is in the ISR. So its log may be needed if the leader's is lost.
    pub may_be_last_copy: bool,
    /// `follower.replication.throttled.replicas` names the replica.
    pub is_listed: bool,
    /// `leader.replication.throttled.replicas` names the leader.
    pub is_leader_listed: bool,
    /// The topic has `remote.storage.enable`. The log of a new replica may not be marked as tiered yet.
    pub is_tiered: bool,
}

impl Standing {
    pub fn of(
        image: &Image,
        topic: &Topic,
        index: i32,
        of: &metadata::Partition,
        node: BrokerId,
        min_isr: u32,
    ) -> Self {
        let lists = |side, broker| is_listed(image, side, &topic.name, index, broker);
        let configs = image.configs.of(&metadata::Resource::Topic(topic.name.clone()));
        let spare_replicas = of.isr.len() as i32 - replication_factor(of).min(min_isr as usize) as i32;
        Self {
            is_in_isr: of.isr.contains(&node),
            is_adding: of.adding.contains(&node),
            spare_replicas: if has_last_in_sync_replica(of) { spare_replicas.min(-1) } else { spare_replicas },
            lacks_replica: lacks_replica(of),
            may_be_last_copy: of.elr.contains(&node) || of.isr.len() < 2,
            is_listed: lists(Side::Follower, node),
            is_leader_listed: of.leader.is_some_and(|leader| lists(Side::Leader, leader)),
            is_tiered: configs.is_some_and(metadata::configs::is_tiered),
        }
    }

    pub(super) fn limits(&self, lane: Lane) -> Applicable {
        let is_behind = lane == Lane::CatchUp;
        let is_paced = is_behind && self.spare_replicas >= 0;
        Applicable { is_listed: self.is_listed, is_behind, is_paced, is_urgent: is_paced && self.lacks_replica }
    }

    pub(super) fn is_throttled(&self, common: &FetcherContext) -> bool {
        self.is_listed && common.limits.has_throttle(Side::Follower)
    }
}

impl Lane {
    pub fn of(index: usize) -> Self {
        if index == CATCH_UP { Self::CatchUp } else { Self::InSync }
    }
}

impl LaneTable {
    /// The index of a partition's in-sync lane. As in Kafka, the partitions of a topic take the lanes in turn.
    fn in_sync_index(&self, (topic, partition): PartitionKey) -> usize {
        let first = usize::from(u16::from_be_bytes([topic.0[14], topic.0[15]]));
        1 + (first + partition.unsigned_abs() as usize) % self.in_sync_count
    }
}

impl Lanes {
    /// Sets the number of in-sync lanes, and returns the indexes of the lanes that are new and need a fetcher. It must
    /// be called before the first partition is added.
    pub fn resize(&self, in_sync_count: usize) -> Range<usize> {
        let mut table = self.table.lock();
        let added = table.lanes.len()..table.lanes.len().max(1 + in_sync_count);
        table.lanes.resize_with(added.end, LanePartitions::default);
        if std::mem::replace(&mut table.in_sync_count, in_sync_count) != in_sync_count {
            table.outdated.extend(1..added.start);
            table.unaware.extend(1..added.start);
            self.changed[..added.start].iter().for_each(Notify::notify_one);
        }
        added
    }

    pub fn lock(&self, index: usize) -> MappedMutexGuard<'_, LanePartitions> {
        MutexGuard::map(self.table.lock(), |table| &mut table.lanes[index])
    }

    pub fn changed(&self, index: usize) -> &Notify {
        &self.changed[index]
    }

    pub fn wake_all(&self) {
        let count = self.table.lock().lanes.len();
        self.changed[..count].iter().for_each(Notify::notify_one);
    }

    /// When the leader last responded to the partition's in-sync fetcher, unless the partition has backed off since.
    pub fn responded_at(&self, key: PartitionKey) -> Option<Instant> {
        let table = self.table.lock();
        let (lane, followed) = table.lanes.iter().skip(1).find_map(|lane| Some((lane, lane.followed.get(&key)?)))?;
        lane.responded_at.filter(|at| followed.backoff.until <= *at)
    }

    pub fn failure_notices(&self, now: Instant) -> Vec<String> {
        self.table.lock().lanes.iter().filter_map(|lane| lane.failing.notice(now)).collect()
    }

    /// Adds a partition, or applies a metadata change to it. That includes a new configuration or log directory. Returns
    /// the index of its lane if it is new in this leader epoch.
    pub fn follow(
        self: &Arc<Self>,
        common: &FetcherContext,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        standing: Standing,
    ) -> Option<usize> {
        let (key, now) = (key_of(partition), common.env.clock.now());
        partition.relink(Arc::downgrade(self));
        let mut table = self.table.lock();
        for (index, partitions) in table.lanes.iter_mut().enumerate() {
            let Some(known) = partitions.followed.get_mut(&key) else { continue };
            if known.epoch != epoch || !Arc::ptr_eq(&known.partition, partition) {
                // The response to a request of the earlier epoch is ignored, so the partition may change lanes at once.
                partitions.remove(key);
                continue;
            }
            known.set_standing(standing, now);
            partitions.mark_changed(key);
            match Lane::of(index) {
                Lane::InSync if standing.is_in_isr => _ = partitions.leaving.remove(&key),
                Lane::CatchUp if standing.is_in_isr => _ = partitions.leaving.insert(key),
                _ => {}
            }
            self.changed(index).notify_one();
            return None;
        }
        // Any other replica begins in the in-sync lane, so that a short restart costs no extra round trip.
        let catches_up = !standing.is_in_isr && (standing.is_adding || standing.is_throttled(common));
        let index = if catches_up { CATCH_UP } else { table.in_sync_index(key) };
        table.lanes[index].insert(key, FollowedPartition::new(partition.clone(), epoch, standing, now));
        // A new leadership may be the first sign that the broker is back.
        table.lanes[index].backoff.restart(now);
        self.changed(index).notify_one();
        Some(index)
    }

    pub fn forget(&self, key: PartitionKey) {
        for (partitions, changed) in self.table.lock().lanes.iter_mut().zip(&self.changed) {
            if partitions.remove(key).is_some() {
                changed.notify_one();
            }
        }
    }

    pub fn mark_changed(&self, key: PartitionKey) {
        for (partitions, changed) in self.table.lock().lanes.iter_mut().zip(&self.changed) {
            if partitions.mark_changed(key) {
                changed.notify_one();
            }
        }
    }

    /// Changes a partition that is followed in this epoch, in whichever lane it is, and makes its fetcher look at it.
    pub fn change(&self, key: PartitionKey, epoch: LeaderEpoch, change: fn(&mut FollowedPartition)) {
        self.table.lock().lanes.iter_mut().filter_map(|partitions| partitions.in_epoch(key, epoch)).for_each(change);
        self.mark_changed(key);
    }

    /// Passes on the partitions that are leaving this lane, or belong to another in-sync lane. Only the fetcher of the
    /// lane may call this, while it has no request in flight. Returns whether a partition may change lanes soon.
    pub fn pass_on(&self, index: usize) -> bool {
        let mut table = self.table.lock();
        while let Some(key) = table.lanes[index].leaving.pop_first() {
            let to = if index == CATCH_UP { table.in_sync_index(key) } else { CATCH_UP };
            self.pass(&mut table, key, index, to);
        }
        if table.unaware.remove(&index) && table.unaware.is_empty() {
            table.outdated.iter().for_each(|outdated| self.changed(*outdated).notify_one());
        }
        if table.unaware.is_empty() && table.outdated.remove(&index) {
            let keys = table.lanes[index].followed.keys().copied();
            let misplaced: BTreeSet<PartitionKey> = keys.filter(|key| table.in_sync_index(*key) != index).collect();
            for key in misplaced {
                let to = table.in_sync_index(key);
                self.pass(&mut table, key, index, to);
            }
        }
        !table.lanes[CATCH_UP].followed.is_empty() || !table.outdated.is_empty()
    }

    fn pass(&self, table: &mut LaneTable, key: PartitionKey, from: usize, to: usize) {
        let followed = table.lanes[from].remove(key).expect("only a followed partition is passed on");
        table.lanes[to].insert(key, followed);
        self.changed(to).notify_one();
    }
}
