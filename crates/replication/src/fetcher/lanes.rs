//! The partitions that are followed from one leader, divided between its two fetchers.
//!
//! A partition is in one lane at a time, and only the fetcher of that lane passes it on, between two of its requests. So
//! two fetchers never append to one log, and the leader gets a partition's fetch offsets in their order.
use std::sync::Arc;

use env::sync::{MappedMutexGuard, Mutex, MutexGuard};
use metadata::{Image, Topic};
use record::{BrokerId, LeaderEpoch};
use tokio::sync::Notify;

use super::lane_partitions::{FollowedPartition, LanePartitions};
use super::{FetcherContext, PartitionKey, key_of};
use crate::Partition;
use crate::catch_up::{Applicable, Side, is_listed};
use crate::leader::{has_last_in_sync_replica, replication_factor};

#[derive(Default)]
pub(super) struct Lanes {
    lanes: Mutex<[LanePartitions; 2]>,
    /// Notified when a lane's partitions or the cluster have changed.
    changed: [Notify; 2],
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Lane {
    /// Replicas that are in the ISR or close to it. All are in one fetch session, and none is ever held back.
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
    /// The replica is in the ELR, or only the leader is in the ISR. So its log may be needed if the leader's is lost.
    pub may_be_last_copy: bool,
    /// `follower.replication.throttled.replicas` names the replica.
    pub is_listed: bool,
    /// `leader.replication.throttled.replicas` names the leader.
    pub is_leader_listed: bool,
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
        let spare_replicas = of.isr.len() as i32 - replication_factor(of).min(min_isr as usize) as i32;
        Self {
            is_in_isr: of.isr.contains(&node),
            is_adding: of.adding.contains(&node),
            spare_replicas: if has_last_in_sync_replica(of) { spare_replicas.min(-1) } else { spare_replicas },
            may_be_last_copy: of.elr.contains(&node) || of.isr.len() < 2,
            is_listed: lists(Side::Follower, node),
            is_leader_listed: of.leader.is_some_and(|leader| lists(Side::Leader, leader)),
        }
    }

    pub(super) fn limits(&self, lane: Lane) -> Applicable {
        let is_behind = lane == Lane::CatchUp;
        Applicable { is_listed: self.is_listed, is_behind, is_paced: is_behind && self.spare_replicas >= 0 }
    }

    pub(super) fn is_throttled(&self, common: &FetcherContext) -> bool {
        self.is_listed && common.limits.has_throttle(Side::Follower)
    }
}

impl Lane {
    pub const BOTH: [Self; 2] = [Self::InSync, Self::CatchUp];

    fn other(self) -> Self {
        Self::BOTH[1 - self as usize]
    }
}

impl Lanes {
    pub fn lock(&self, lane: Lane) -> MappedMutexGuard<'_, LanePartitions> {
        MutexGuard::map(self.lanes.lock(), |lanes| &mut lanes[lane as usize])
    }

    pub fn changed(&self, lane: Lane) -> &Notify {
        &self.changed[lane as usize]
    }

    /// Adds a partition, or applies a metadata change to it. That includes a new configuration or log directory.
    pub fn follow(
        self: &Arc<Self>,
        common: &FetcherContext,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        standing: Standing,
    ) {
        let (key, now) = (key_of(partition), common.env.clock.now());
        partition.relink(Arc::downgrade(self));
        let mut lanes = self.lanes.lock();
        for (lane, partitions) in Lane::BOTH.into_iter().zip(&mut *lanes) {
            let Some(known) = partitions.followed.get_mut(&key) else { continue };
            if known.epoch != epoch || !Arc::ptr_eq(&known.partition, partition) {
                // The response to a request of the earlier epoch is ignored, so the partition may change lanes at once.
                partitions.remove(key);
                continue;
            }
            known.set_standing(standing, now);
            partitions.mark_changed(key);
            match lane {
                Lane::InSync if standing.is_in_isr => _ = partitions.leaving.remove(&key),
                Lane::CatchUp if standing.is_in_isr => _ = partitions.leaving.insert(key),
                _ => {}
            }
            return self.changed(lane).notify_one();
        }
        // Any other replica begins in the in-sync lane, so that a short restart costs no extra round trip.
        let catches_up = !standing.is_in_isr && (standing.is_adding || standing.is_throttled(common));
        let lane = if catches_up { Lane::CatchUp } else { Lane::InSync };
        lanes[lane as usize].insert(key, FollowedPartition::new(partition.clone(), epoch, standing, now));
        // A new leadership may be the first sign that the broker is back.
        lanes[lane as usize].backoff.restart(now);
        self.changed(lane).notify_one();
    }

    pub fn forget(&self, key: PartitionKey) {
        for (partitions, changed) in self.lanes.lock().iter_mut().zip(&self.changed) {
            if partitions.remove(key).is_some() {
                changed.notify_one();
            }
        }
    }

    pub fn mark_changed(&self, key: PartitionKey) {
        for (partitions, changed) in self.lanes.lock().iter_mut().zip(&self.changed) {
            if partitions.mark_changed(key) {
                changed.notify_one();
            }
        }
    }

    /// Passes the leaving partitions to the other lane. Only the fetcher of `lane` may call this, while it has no
    /// request in flight. Returns whether any partition is catching up.
    pub fn pass_on(&self, lane: Lane) -> bool {
        let mut lanes = self.lanes.lock();
        while let Some(key) = lanes[lane as usize].leaving.pop_first() {
            let followed = lanes[lane as usize].remove(key).expect("only a followed partition is leaving");
            lanes[lane.other() as usize].insert(key, followed);
            self.changed(lane.other()).notify_one();
        }
        !lanes[Lane::CatchUp as usize].followed.is_empty()
    }
}
