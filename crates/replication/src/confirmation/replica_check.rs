//! Confirms the records of this broker's replica. Its steps take turns with the disk reads of clients.
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use private_api::confirmation::{ConfirmRecords, Confirmed};
use record::{Offset, TopicId};
use storage::{LogDir, ReadError, VerifyCursor};

use super::Confirmers;
use crate::damage_reports::unreadable_ranges;
use crate::partition::{Location, Unconfirmed};
use crate::{Partition, Replicas};

/// A query ends with the step that reaches this time.
const TIME_MAX: Duration = Duration::from_millis(100);

impl Replicas {
    /// Handles the query of another broker, which takes this replica to be in sync.
    pub async fn confirm_records(&self, query: &ConfirmRecords) -> Result<Confirmed, String> {
        self.check_replica(query, Confirmers::Isr).await
    }

    pub(super) async fn check_replica(&self, query: &ConfirmRecords, role: Confirmers) -> Result<Confirmed, String> {
        let id = (TopicId(query.topic_id), query.partition);
        let partition = self.served(id).filter(|it| !it.is_offline()).ok_or("has its replica offline")?;
        let location = partition.location();
        let ends = location.log.ends();

        // The image is read after the replica, so its ISR cannot be one from before that log was created.
        let image = self.image();
        let assignment = image.topics.partition(id).filter(|it| it.lossy_epoch.0 <= query.leader_epoch);
        let assignment = assignment.ok_or("has newer metadata")?;
        let is_in_sync = assignment.leader.is_some() && assignment.isr.contains(&self.node_and_epoch().0);
        // A new copy may not have learned yet that it has joined the ISR.
        let is_new_copy = query.trusts_new_copy && partition.is_new_copy.load(Ordering::Relaxed);
        if !is_in_sync && !is_new_copy && role != Confirmers::LocalReplica {
            return Err("is not in sync".to_owned());
        }

        let wanted = Offset(query.offsets.start)..Offset(query.offsets.end);
        // Records that were just put in front of the log may not survive a crash yet.
        if !location.log.has_durable_start() {
            return Err("is changing its log".to_owned());
        }
        let (has_only_tail, is_tiered) = (ends.tiered_start < ends.log_start, location.log.is_tiered());
        let skipped = wanted.start.max(ends.tiered_start)..wanted.end.min(ends.log_start);
        if !skipped.is_empty() {
            let end = Box::pin(self.confirm_skipped(&partition, skipped)).await?;
            return Ok(Confirmed { end: end.0, given_up_from: None, has_only_tail, is_tiered });
        }

        let stored = wanted.start..wanted.end.min(ends.log_end);
        let is_trusted = is_new_copy && !location.log.has_got_given_up_batches();
        let (checked_end, given_up_from) = if is_trusted {
            self.await_read(&location.directory, || location.directory.has_whole_files(&location.log)).await?;
            (stored.end, None)
        } else {
            self.verify_some(&location, stored.clone()).await?
        };

        // What lies beyond the end of an in-sync replica was never committed.
        let is_complete = is_in_sync && checked_end >= stored.end && given_up_from.is_none();
        let end = if is_complete { wanted.end } else { checked_end.min(stored.end) };
        let damage = unreadable_ranges(&location.log).into_iter().find(|range| range.end > wanted.start);
        if is_trusted && location.log.has_got_given_up_batches() {
            return Err("has just given records up".to_owned());
        }
        let end = damage.map_or(end, |range| range.start.min(end));
        if end <= wanted.start {
            return Err(format!("cannot read offset {}", wanted.start));
        }
        let given_up_from = given_up_from.filter(|from| *from < end).map(|from| from.0);
        Ok(Confirmed { end: end.0, given_up_from, has_only_tail, is_tiered })
    }

    /// Confirms the first of these offsets, which the replica serves from the bucket, and returns their end.
    async fn confirm_skipped(&self, partition: &Partition, offsets: Range<Offset>) -> Result<Offset, String> {
        let config = self.image().topic_config(&partition.name().topic, self.node_and_epoch().0, self.broker_configs());
        if config.remote.is_none() {
            return Err("has only the tail, and tiered storage is switched off".to_owned());
        }

        // The asking broker has other logs to confirm, which must not wait for a store that is known to fail.
        let confirmed = match partition.tier().and_then(|tier| tier.bucket.problem()) {
            Some(_) => Err(Unconfirmed::StoreFails),
            None => partition.confirm_in_bucket(offsets.clone()).await,
        };
        confirmed.map_err(|cause| match cause {
            Unconfirmed::Lacking => format!("has only the tail, and the bucket lacks offset {}", offsets.start),
            Unconfirmed::StoreFails => "has only the tail, and cannot read the bucket".to_owned(),
        })
    }

    /// Returns how far it has come, and the start of the given-up batch with which it has stopped, if any.
    /// Damage becomes a faulty range.
    async fn verify_some(
        &self,
        location: &Location,
        offsets: Range<Offset>,
    ) -> Result<(Offset, Option<Offset>), String> {
        let deadline = self.now() + TIME_MAX;
        let mut cursor = VerifyCursor::at(offsets.start);
        while cursor.offset() < offsets.end && !location.log.is_faulty_at(cursor.offset()) {
            let from = cursor.offset();
            let step = self.await_read(&location.directory, || location.log.verify_later(cursor.clone())).await?;
            if let Some(given_up) = step.given_up.iter().find(|range| range.end > from) {
                return Ok((given_up.end, Some(given_up.start.max(from))));
            }
            cursor = step.next;
            if cursor.offset() <= from || self.now() >= deadline {
                break;
            }
        }
        Ok((cursor.offset(), None))
    }

    /// Whether an old log has an original batch at these offsets, or cannot read them although they are not faulty.
    pub(super) async fn may_have_records(&self, old: &Location, offsets: Range<Offset>) -> Result<bool, String> {
        let mut from = offsets.start;
        while from < offsets.end {
            let step = match self.try_read(&old.directory, || old.log.verify_later(VerifyCursor::at(from))).await? {
                Err(ReadError::Io(_)) => return Ok(true),
                step => step.map_err(|error| format!("cannot read its old log: {error}"))?,
            };

            let mut originals = step.batches.iter().filter(|batch| !step.given_up.contains(&batch.offsets));
            if originals.any(|batch| batch.offsets.start < offsets.end && from < batch.offsets.end) {
                return Ok(true);
            }
            if step.next.offset() <= from {
                break;
            }
            from = step.next.offset();
        }
        Ok(false)
    }

    async fn await_read<T>(
        &self,
        directory: &LogDir,
        begin: impl FnOnce() -> storage::Ticket<Result<T, ReadError>>,
    ) -> Result<T, String> {
        self.try_read(directory, begin).await?.map_err(|error| format!("cannot read its replica: {error}"))
    }

    /// Fails only if the disk does not respond.
    async fn try_read<T>(
        &self,
        directory: &LogDir,
        begin: impl FnOnce() -> storage::Ticket<Result<T, ReadError>>,
    ) -> Result<Result<T, ReadError>, String> {
        let read = async { begin().await.unwrap_or(Err(ReadError::Offline)) };
        Ok(self.read_timeout().run(directory, read).await.ok_or("waits for its disk")?)
    }
}
