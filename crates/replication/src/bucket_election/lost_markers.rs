//! Ends the transactions whose markers were lost with the disks. A transaction that overlaps an object had ended before
//! the upload, and its coordinator may send no other marker. If it is open in a log that fits the head, the leader writes
//! the marker. That is a commit only if the footer does not list the transaction, and the log has all its records.
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use metadata::{Image, Partition as Assignment};
use planted_bugs::planted;
use record::builder::end_txn_marker;
use record::control_records::EndTxnMarker;
use record::{Decompressor, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use storage::Log;
use storage::batch_validation::{self, Origin, Rules};
use storage::producer_state::TransactionVersion;
use tier::format::{Fit, Head, Purpose};
use tier::{Ownership, Tier, TierError};

use super::head_consultation::compare;
use crate::damage_reports::id_of;
use crate::{Partition, Replicas};

const RETRY_BACKOFF: Duration = Duration::from_secs(5);

pub(crate) struct LostMarker {
    producer_id: ProducerId,
    first_offset: Offset,
    /// The transaction commits if its records in the log reach this offset.
    commits_from: Option<Offset>,
    /// If the log does not know the transaction, the bucket has its records up to this offset.
    discarded_end: Option<Offset>,
    created: Timestamp,
}

impl LostMarker {
    pub fn new(producer_id: ProducerId, first_offset: Offset, committed: bool, created: Timestamp) -> Self {
        Self {
            producer_id,
            first_offset,
            commits_from: committed.then_some(Offset::ZERO),
            discarded_end: None,
            created,
        }
    }

    /// Appends the markers of the transactions that are still open. The caller has the lock of the leader's role.
    pub fn append_all(markers: &[LostMarker], log: &Log, epoch: LeaderEpoch) -> Result<(), TierError> {
        let failed = |error: &dyn std::fmt::Debug| TierError::Source(format!("A marker cannot be written: {error:?}."));
        let producers = log.active_producers();
        for &LostMarker { producer_id: id, first_offset, commits_from, discarded_end, created } in markers {
            let (records_end, producer_epoch, coordinator_epoch) =
                match (producers.iter().find(|it| it.0 == id), discarded_end) {
                    (Some((_, it)), _) if it.txn_first_offset == Some(first_offset) => {
                        let records_end = it.batches().last().map_or(first_offset, |last| last.last_offset.next());
                        (records_end, it.epoch, it.coordinator_epoch.max(0))
                    }
                    (Some((_, it)), Some(end)) if it.txn_first_offset.is_none() => {
                        (end, it.epoch, it.coordinator_epoch.max(0))
                    }
                    (None, Some(end)) => (end, ProducerEpoch(0), 0),
                    _ => continue,
                };
            let committed = commits_from.is_some_and(|end| records_end >= end);

            // The epochs stay as they are, so that the marker fences neither the producer nor its coordinator.
            let marker = EndTxnMarker { committed, coordinator_epoch };
            let bytes = Bytes::from(end_txn_marker(created, id, producer_epoch, marker));
            let origin = Origin::Marker(TransactionVersion::Legacy);
            let batch =
                batch_validation::validate(&bytes, &Rules::default(), origin, created, &mut Decompressor::default());
            log.append(&batch.map_err(|error| failed(&error))?, &bytes, epoch, created)
                .map_err(|error| failed(&error))?;
            tracing::info!(
                partition = %log.name(), producer_id = id.0, first_offset = first_offset.0, committed,
                "a transaction's marker was lost, and is written again. It commits only what had committed and is whole"
            );
        }
        Ok(())
    }
}

/// The log must fit the head. A transaction of which the bucket does not say where its records end is aborted if the log
/// `may_lack_records`. Otherwise only its marker is missing, which a leader has uploaded past while its followers were away.
pub(crate) async fn find(
    tier: &Tier,
    replica: &Partition,
    head: &Head,
    may_lack_records: bool,
) -> Result<Vec<LostMarker>, TierError> {
    planted!(NoMarkerAfterReset => return Ok(Vec::new()));

    // A log that has downloaded a backup does not know the transactions whose records are discarded, and may return.
    let lacks_discards = head.purpose == Purpose::Backup
        && replica.log().ends().log_end == head.tiered_end
        && may_lack_records
        && head.log_start > Offset::ZERO;
    let mut markers = find_at_tiered_end(tier, replica, head, may_lack_records, lacks_discards).await?;
    if !lacks_discards {
        return Ok(markers);
    }

    // Such a transaction may have its marker already. A second one changes nothing.
    let mut replaced = Box::pin(tier.open_in_replaced_backups(replica.tier_key(), head)).await?;
    replaced.retain(|id, _| markers.iter().all(|marker| marker.producer_id != *id));
    markers.extend(replaced.into_iter().map(|(producer_id, open)| LostMarker {
        producer_id,
        first_offset: open.first_offset,
        commits_from: open.records_end,
        discarded_end: Some(head.tiered_end),
        created: Timestamp(tier.env.clock.wall_ms()),
    }));
    Ok(markers)
}

async fn find_at_tiered_end(
    tier: &Tier,
    replica: &Partition,
    head: &Head,
    may_lack_records: bool,
    lacks_discards: bool,
) -> Result<Vec<LostMarker>, TierError> {
    let producers = replica.log().active_producers().into_iter();
    let mut open: Vec<_> = producers.filter_map(|(id, producer)| Some((producer.txn_first_offset?, id))).collect();
    open.retain(|(first_offset, _)| *first_offset < head.tiered_end);
    if open.is_empty() && !lacks_discards {
        return Ok(Vec::new());
    }

    // A tiered end that only the log start has raised does not show that any transaction had ended.
    let head = &Box::pin(tier.head_with_last_object(replica.tier_key(), head)).await?;
    if head.entries.is_empty() {
        return Ok(Vec::new());
    }
    let stored = tier.open_at_tiered_end(replica.tier_key(), head).await?;
    for (id, transaction) in stored.iter().filter(|_| lacks_discards) {
        if open.iter().all(|(_, known)| known != id) {
            open.push((transaction.first_offset, *id));
        }
    }
    if open.is_empty() {
        return Ok(Vec::new());
    }

    let aborted = tier.aborted_at_tiered_end(replica.tier_key(), head).await?;
    let is_rolled_back = matches!(tier.permit.ownership(), Ownership::NotOwner(_));
    let may_lack_records = may_lack_records || is_rolled_back || head.purpose == Purpose::Backup;

    let created = Timestamp(tier.env.clock.wall_ms());
    let marker = |(first_offset, producer_id)| {
        let committed = aborted.iter().all(|aborted| aborted.producer_id != producer_id);
        let commits_from = match stored.get(&producer_id).and_then(|open| open.records_end) {
            Some(end) if end > head.tiered_end => Some(end),
            None if may_lack_records => None,
            _ => Some(Offset::ZERO),
        };
        planted!(CommitCutTransaction => let commits_from = Some(Offset::ZERO));
        LostMarker {
            producer_id,
            first_offset,
            commits_from: commits_from.filter(|_| committed),
            discarded_end: lacks_discards.then_some(head.tiered_end),
            created,
        }
    };
    Ok(open.into_iter().map(marker).collect())
}

impl Replicas {
    /// A log from before the deletion of its topic may lead again, with a tail that the restore has skipped. No marker
    /// has reached the transactions in that tail, so the replica aborts them as it becomes the leader.
    pub(crate) fn abort_skipped_transactions(&self, image: &Image, replica: &Partition) {
        let log = replica.log();
        let Some(tier) = self.tier().filter(|_| log.first_unstable_offset().is_some()) else { return };
        let Some((epoch, end)) = image.operations.restored_partition(id_of(&log)) else { return };

        let mut open = log.open_transactions();
        open.retain(|(_, first, _)| *first >= end && log.epoch_at(*first).is_some_and(|began| began < epoch));
        let created = Timestamp(tier.env.clock.wall_ms());
        let aborts = open.into_iter().map(|(id, first, _)| LostMarker::new(id, first, false, created));
        replica.with_election(|election| election.markers.extend(aborts));
    }

    /// Looks for lost markers as a new leader that may not have consulted the head, such as the successor of one that
    /// failed before they were replicated. A marker can be lost only in an election after its transaction began.
    pub(crate) fn seek_lost_markers(&self, replica: &Arc<Partition>, assignment: &Assignment, purpose: Purpose) {
        let (log, epoch) = (replica.log(), assignment.leader_epoch);
        let (Some(tier), Some(first)) = (self.tier().cloned(), log.first_unstable_offset()) else { return };
        if log.epoch_at(first).is_some_and(|began| began >= assignment.lossy_epoch) {
            return;
        }
        let was_restored = |epoch: LeaderEpoch| Some(epoch) > log.epoch_at(first) && epoch <= assignment.leader_epoch;
        let image = self.image();
        let may_lack_records = assignment.is_recovering
            || image.restores().iter().any(|it| was_restored(it.epoch))
            || image.operations.restored_partition(id_of(&log)).is_some_and(|(epoch, _)| was_restored(epoch));

        let (spawn, replica) = (tier.env.spawn.clone(), Arc::downgrade(replica));
        let seek = async move {
            let clock = &tier.env.clock;
            while let Some(replica) = replica.upgrade().filter(|it| it.leader_epoch() == epoch && !it.is_offline()) {
                let Err(error) = Box::pin(write(&tier, &replica, epoch, purpose, may_lack_records)).await else {
                    return;
                };
                tracing::debug!(partition = %replica.name(), %error, "the search for lost transaction markers has failed");
                drop(replica);
                clock.sleep_until(clock.now() + RETRY_BACKOFF).await;
            }
        };
        spawn.task("lost markers", Box::pin(seek));
    }
}

async fn write(
    tier: &Tier,
    replica: &Partition,
    epoch: LeaderEpoch,
    purpose: Purpose,
    may_lack_records: bool,
) -> Result<(), TierError> {
    let Some(head) = tier.heads.load(replica.tier_key()).await?.filter(|head| head.purpose == purpose) else {
        return Ok(());
    };
    if compare(tier, replica, &head).await?.fit != Fit::Fits {
        return Ok(());
    }

    // A transaction that has begun under this leader still gets its marker from its coordinator.
    let mut markers = find(tier, replica, &head, may_lack_records).await?;
    markers.retain(|marker| replica.log().epoch_at(marker.first_offset) != Some(epoch));
    if markers.is_empty() { Ok(()) } else { replica.append_lost_markers(epoch, &markers) }
}
