//! Keeps replicas with unreadable records out of leadership and ISR while an intact replica is in sync. Kafka has no
//! equivalent. The reports are in memory only: each heartbeat repeats them, including the one that unfences a broker.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use metadata::damage_report::{DamageReport, covers, intersection};
use metadata::{Image, Partition, PartitionId, Replicas, directory_id};
use record::{BrokerId, Offset};

use super::unhealthy_disk_failover::is_demoted;
use super::{PartitionUpdater, can_lead};
use crate::controller_result::ImageDraft;
use crate::controller_state::ControllerState;

#[derive(Clone, Default)]
pub struct DamageReports {
    /// The last report of each broker that this controller has had a heartbeat from.
    reports: BTreeMap<BrokerId, Arc<DamageReport>>,
    /// The broker epoch of each report, and since when it has been the same in that epoch.
    unchanged_since: BTreeMap<BrokerId, (i64, Instant)>,
}

/// After this time without a change, a broker's repairs are taken to be stuck. One that has restarted so that a replica can
/// be copied again has begun that copy by then.
const STUCK_AFTER: Duration = Duration::from_secs(60);

impl DamageReports {
    /// Returns the broker's previous report.
    fn store(&mut self, broker: BrokerId, epoch: i64, report: Arc<DamageReport>, now: Instant) -> Arc<DamageReport> {
        let before = self.reports.insert(broker, report.clone()).unwrap_or_default();
        if before != report || self.unchanged_since.get(&broker).is_none_or(|(known, _)| *known != epoch) {
            self.unchanged_since.insert(broker, (epoch, now));
        }
        before
    }

    fn is_stuck(&self, broker: BrokerId, now: Instant) -> bool {
        self.unchanged_since.get(&broker).is_some_and(|(_, since)| *since + STUCK_AFTER <= now)
    }

    fn ranges(&self, id: PartitionId, broker: BrokerId) -> &[Range<Offset>] {
        self.reports.get(&broker).map_or(&[], |report| report.of(id))
    }

    pub(super) fn is_damaged(&self, id: PartitionId, broker: BrokerId) -> bool {
        !self.ranges(id, broker).is_empty()
    }

    pub(super) fn has_unknown_end(&self, id: PartitionId, broker: BrokerId) -> bool {
        self.reports.get(&broker).is_some_and(|report| report.has_unknown_end(id))
    }

    /// Whether the broker may have damage that this controller has yet to learn of. Kafka's brokers never report any.
    fn is_unknown(&self, image: &Image, broker: BrokerId) -> bool {
        match self.reports.get(&broker) {
            Some(report) => report.is_partial,
            None => image.brokers.find(broker).is_some_and(|known| known.reports_logs()),
        }
    }

    /// Whether the broker's replica has damage that the other's has not.
    fn lacks_more_than(&self, id: PartitionId, broker: BrokerId, other: BrokerId) -> bool {
        !covers(self.ranges(id, other), self.ranges(id, broker))
    }

    /// Whether the broker's replica can read all that any of `others` can. Being in the ISR does not show that, since a
    /// damaged replica may be there for the sake of `min.insync.replicas`.
    pub fn is_copy_of(&self, id: PartitionId, broker: BrokerId, others: &[BrokerId]) -> bool {
        let is_partial = self.reports.get(&broker).is_some_and(|report| report.is_partial);
        !is_partial && !others.iter().any(|other| self.lacks_more_than(id, broker, *other))
    }

    /// Whether each replica of the broker can read all that its ISR can.
    pub fn is_repaired(&self, image: &Image, broker: BrokerId) -> bool {
        let is_copy = |id| image.topics.partition(id).is_none_or(|it| self.is_copy_of(id, broker, &it.isr));
        self.reports.get(&broker).is_none_or(|report| report.partitions().all(is_copy))
    }

    fn lacked_by_all(&self, id: PartitionId, brokers: &[BrokerId]) -> Vec<Range<Offset>> {
        let each = brokers.iter().map(|broker| self.ranges(id, *broker).to_vec());
        each.reduce(|one, other| intersection(&one, &other)).unwrap_or_default()
    }

    /// Whether the broker's replica may have records that none of `others` can read.
    pub(super) fn has_more_than(&self, image: &Image, id: PartitionId, broker: BrokerId, others: &[BrokerId]) -> bool {
        let is_known = |other: &BrokerId| self.is_damaged(id, *other) || !self.is_unknown(image, *other);
        let known: Replicas = others.iter().copied().filter(is_known).collect();
        known.is_empty() || !covers(self.ranges(id, broker), &self.lacked_by_all(id, &known))
    }

    /// The offsets that no in-sync replica can read, for a heartbeat's response.
    pub fn lacked_by_isrs(&self, image: &Image) -> DamageReport {
        let mut lacked = DamageReport::default();
        lacked.is_partial = image.brokers.unfenced().any(|broker| self.is_unknown(image, broker.id));

        let damaged: BTreeSet<PartitionId> = self.reports.values().flat_map(|report| report.partitions()).collect();
        for id in damaged {
            if let Some(partition) = image.topics.partition(id) {
                // A cancellation may remove the adding replicas at any moment.
                let staying: Replicas =
                    partition.isr.iter().copied().filter(|it| !partition.adding.contains(it)).collect();
                lacked.insert(id, self.lacked_by_all(id, &staying));
            }
        }
        lacked
    }
}

/// Whether a replica is known to be intact, and its disk allows it to take over from a damaged one.
pub(super) fn is_intact(state: &ControllerState, id: PartitionId, partition: &Partition, broker: BrokerId) -> bool {
    let reports = state.damage.borrow();
    !reports.is_damaged(id, broker)
        && !reports.is_unknown(&state.image, broker)
        && !is_demoted(state, partition, broker)
}

/// Whether a replica is damaged while an intact one is in sync.
pub(super) fn yields_to_intact(
    state: &ControllerState,
    id: PartitionId,
    partition: &Partition,
    broker: BrokerId,
) -> bool {
    let takes_over = |it: &BrokerId| is_intact(state, id, partition, *it) && can_lead(&state.image, partition, *it);
    state.damage.borrow().is_damaged(id, broker) && partition.isr.iter().any(takes_over)
}

/// Whether the `wanted` ISR adds a replica that must be repaired first, or whose broker has not reported yet.
pub(super) fn adds_damaged(
    updater: &mut PartitionUpdater<'_>,
    id: PartitionId,
    partition: &Partition,
    wanted: &Replicas,
) -> bool {
    let state = updater.state;
    let min_isr = updater.rules.of(state, id).map_or(1, |rules| rules.min_isr);
    let is_needed = partition.isr.len() < min_isr;

    let reports = state.damage.borrow();
    let may_be_intact = |it: &BrokerId| !reports.is_damaged(id, *it) && !is_demoted(state, partition, *it);
    // A copy of such logs looks intact. In the ISR it would take over, and the loss would pass unnoticed.
    let has_lost_end = partition.isr.iter().all(|member| reports.has_unknown_end(id, *member));
    let must_wait = |broker: &BrokerId| {
        if !reports.is_damaged(id, *broker) {
            return has_lost_end || reports.is_unknown(&state.image, *broker);
        }
        // Such a log takes no appends, or is about to be replaced with an empty one.
        if reports.has_unknown_end(id, *broker) || partition.directory_of(*broker) == Some(directory_id::LOST) {
            return true;
        }
        if partition.isr.iter().any(may_be_intact) {
            // Damage to old records must not stop writes for ever.
            return !(is_needed && reports.is_stuck(*broker, state.now));
        }
        !is_needed && partition.leader.is_some_and(|leader| reports.lacks_more_than(id, *broker, leader))
    };
    wanted.iter().filter(|broker| !partition.isr.contains(broker)).any(must_wait)
}

/// Stores the report of a heartbeat. The broker's damaged replicas hand over to intact ones, and reassignments that have
/// waited for the report or for a repair complete.
pub fn take_damage_report(state: &ControllerState, draft: &mut ImageDraft, broker: BrokerId, report: DamageReport) {
    let report = Arc::new(report);
    let was_unknown = state.damage.borrow().is_unknown(&state.image, broker);
    let newly_known = was_unknown.then(|| state.image.topics.hosted_by(broker)).into_iter().flatten();
    let epoch = state.image.brokers.find(broker).map_or(-1, |known| known.epoch);
    let before = state.damage.borrow_mut().store(broker, epoch, report.clone(), state.now);
    let repaired = before.partitions().filter(|id| report.of(*id).is_empty());

    let mut updater = PartitionUpdater::new(state, None);
    for id in repaired.chain(report.partitions()).chain(newly_known) {
        let Some(partition) = state.image.topics.partition(id).filter(|it| it.leader.is_some()) else { continue };
        let yields = partition.isr.contains(&broker) && yields_to_intact(state, id, partition, broker);
        if (yields || partition.is_reassigning()) && draft.has_capacity_for(1) {
            updater.change(draft, id, |change, rules| {
                // Damage to old records is no reason to stop writes.
                let takes_appends = !report.has_unknown_end(id);
                let is_needed = takes_appends && change.isr.len() <= rules.min_isr.min(change.replicas.len());
                if yields && !is_needed {
                    change.isr.retain(|member| *member != broker);
                }
            });
        }
    }
}
