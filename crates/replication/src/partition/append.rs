//! Appends on the leader: back-pressure, batch validation, and the conditions for acknowledgement.
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering;

use bytes::Bytes;
use record::{BatchView, Decompressor, LeaderEpoch, Offset, Timestamp};
use storage::batch_validation::{self, Origin, ValidateError, Validated};
use storage::producer_state::{ProducerBatch, ProducerError};
use storage::{AppendedBatch, Log, VerificationGuard};

use super::{LinkRole, Partition, Role};
use crate::batch_validation::{ValidationProgress, validated};

/// The producer's `acks` setting.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Acks {
    None,
    Leader,
    All,
}

#[derive(Debug)]
pub enum AppendError {
    Invalid(ValidateError),
    Log(storage::AppendError),
    NotEnoughReplicas {
        in_sync_min: usize,
    },
    /// The records were appended, but the ISR has shrunk below `min.insync.replicas`.
    NotEnoughReplicasAfterAppend,
    NotLeader,
    /// The schema registry has tried to append to a topic that it does not own.
    NotOwnedByRegistry,
    /// The log directory has a shortage, or its disk is stuck. Appends are rejected for now.
    OutOfSpace,
    /// Only the schema registry may append to this topic.
    OwnedByRegistry,
}

/// The state of the partition on which a writer inside the broker has based its batch.
struct Precondition {
    epoch: LeaderEpoch,
    /// Set only by the schema registry.
    registry_log_end: Option<Offset>,
}

/// An append that has either completed at once, as most do, or must be awaited.
enum AppendProgress<'a> {
    Done(AppendedBatch),
    Pending(Pin<Box<dyn Future<Output = Result<AppendedBatch, AppendError>> + Send + 'a>>),
}

impl Partition {
    /// Applies back-pressure before an append: waits until the log directory can buffer this many more bytes.
    pub async fn wait_for_space(&self, bytes: usize) -> Result<(), AppendError> {
        match self.has_capacity_for(bytes)? {
            true => Ok(()),
            // The rare wait is boxed, to keep the future of an append small.
            false => Box::pin(self.wait_for_capacity(bytes, || true)).await,
        }
    }

    /// Like [`Self::wait_for_space`], but refuses the batch while the disk is stuck, and returns `NotLeader` if
    /// leadership moves away while the disk is full or stuck.
    pub async fn wait_for_space_to_produce(&self, batch: &[u8]) -> Result<(), AppendError> {
        if self.admits_at_once(batch.len()) {
            return Ok(());
        }
        let waited = Box::pin(self.wait_for_capacity(batch.len(), || self.is_offline() || self.is_leader())).await;
        waited.inspect_err(|error| self.note_refused(batch, error))
    }

    /// Whether the disk monitor has found the log directory stuck, so that producers should not wait for it.
    pub fn is_stuck(&self) -> bool {
        self.location.load().directory.is_stuck()
    }

    /// If the producer will retry after this error, keeps its later batches from being appended before that retry. A
    /// follower notes that too, since it may be the leader when the next batch arrives.
    #[cold]
    fn note_refused(&self, batch: &[u8], error: &AppendError) {
        if matches!(error, AppendError::NotEnoughReplicas { .. } | AppendError::NotLeader | AppendError::OutOfSpace) {
            self.note_retriable_refusal(batch);
        }
    }

    /// Keeps the later batches of this batch's producer from being appended before its retry.
    #[cold]
    pub fn note_retriable_refusal(&self, batch: &[u8]) {
        if let Some(producer) = BatchView::parse(batch).ok().and_then(|batch| ProducerBatch::of(&batch)) {
            let _role = self.role.lock();
            self.log().note_refused(&producer);
        }
    }

    /// Calls [`storage::Log::begin_verification`] under the lock that a move to another directory holds while it switches
    /// logs, so that the guard is valid in whichever log gets the batch.
    pub fn begin_verification(
        &self,
        batch: &ProducerBatch,
        supports_epoch_bump: bool,
    ) -> Result<Option<VerificationGuard>, ProducerError> {
        let _role = self.role.lock();
        self.log().begin_verification(batch, supports_epoch_bump)
    }

    /// Whether the log directory has capacity and is not stuck. Each Produce asks, so the location is loaded once.
    fn admits_at_once(&self, bytes: usize) -> bool {
        let location = self.location.load();
        let directory = &location.directory;
        !directory.is_offline() && !directory.refuses_produce() && directory.admits(bytes) && !directory.is_stuck()
    }

    fn has_capacity_for(&self, bytes: usize) -> Result<bool, AppendError> {
        let location = self.location.load();
        if location.directory.is_offline() {
            return Err(AppendError::Log(storage::AppendError::Offline));
        }
        if location.directory.refuses_produce() {
            return Err(AppendError::OutOfSpace);
        }
        Ok(location.directory.admits(bytes))
    }

    async fn wait_for_capacity(&self, bytes: usize, may_append: impl Fn() -> bool) -> Result<(), AppendError> {
        loop {
            let directory = self.directory();
            let mut room = pin!(directory.capacity_changed().notified());
            room.as_mut().enable();
            if !may_append() {
                return Err(AppendError::NotLeader);
            }
            if directory.is_stuck() && self.is_leader() {
                return Err(AppendError::OutOfSpace);
            }
            if self.has_capacity_for(bytes)? {
                return Ok(());
            }
            room.await;
        }
    }

    /// Like [`Self::append`], but yields while validating a large compressed batch, and waits while the log is paused
    /// for a truncation or a change of durability.
    pub async fn append_when_open(
        &self,
        bytes: &Bytes,
        origin: Origin,
        acks: Acks,
        now: Timestamp,
        decompressor: &mut Decompressor,
    ) -> Result<AppendedBatch, AppendError> {
        let appended = match self.begin_append(bytes, origin, acks, now, decompressor) {
            Ok(AppendProgress::Done(appended)) => return Ok(appended),
            Ok(AppendProgress::Pending(appended)) => appended,
            Err(error) => {
                self.note_refused(bytes, &error);
                return Err(error);
            }
        };
        appended.await.inspect_err(|error| self.note_refused(bytes, error))
    }

    /// Like [`Self::append_when_open`], for a batch that was refused for its timestamps. They are now compared with
    /// `host_now`, which has no other effect on the log.
    pub async fn append_by_host_clock(
        &self,
        bytes: &Bytes,
        origin: Origin,
        acks: Acks,
        now: Timestamp,
        host_now: Timestamp,
    ) -> Result<AppendedBatch, AppendError> {
        let mut decompressor = Decompressor::default();
        let progress = validated(&self.permits, bytes, &self.rules.load(), origin, host_now, &mut decompressor);
        let batch = match progress.map_err(AppendError::Invalid)? {
            ValidationProgress::Now(batch) => batch,
            ValidationProgress::Later(batch) => batch.await.map_err(AppendError::Invalid)?,
        };
        self.append_once_open(batch, bytes, acks, now).await.inspect_err(|error| self.note_refused(bytes, error))
    }

    fn begin_append<'a>(
        &'a self,
        bytes: &'a Bytes,
        origin: Origin,
        acks: Acks,
        now: Timestamp,
        decompressor: &'a mut Decompressor,
    ) -> Result<AppendProgress<'a>, AppendError> {
        self.traffic.produce_requests.add(1);
        let checked = validated(&self.permits, bytes, &self.rules.load(), origin, now, decompressor);
        Ok(match checked.map_err(AppendError::Invalid)? {
            ValidationProgress::Now(batch) => match self.append_validated(&batch, bytes, acks, None, now) {
                Err(AppendError::Log(storage::AppendError::Paused)) => {
                    AppendProgress::Pending(Box::pin(self.append_once_open(batch, bytes, acks, now)))
                }
                appended => AppendProgress::Done(appended?),
            },
            ValidationProgress::Later(batch) => AppendProgress::Pending(Box::pin(async move {
                let batch = batch.await.map_err(AppendError::Invalid)?;
                self.append_once_open(batch, bytes, acks, now).await
            })),
        })
    }

    async fn append_once_open(
        &self,
        batch: Validated,
        bytes: &Bytes,
        acks: Acks,
        now: Timestamp,
    ) -> Result<AppendedBatch, AppendError> {
        loop {
            let directory = self.directory();
            let mut room = pin!(directory.capacity_changed().notified());
            room.as_mut().enable();
            match self.append_validated(&batch, bytes, acks, None, now) {
                Err(AppendError::Log(storage::AppendError::Paused)) if directory.is_stuck() => {
                    return Err(AppendError::OutOfSpace);
                }
                Err(AppendError::Log(storage::AppendError::Paused)) => room.await,
                appended => return appended,
            }
        }
    }

    /// Appends one batch as the leader. [`Self::is_acknowledged`] tells when the response may be sent.
    pub fn append(
        &self,
        bytes: &Bytes,
        origin: Origin,
        acks: Acks,
        now: Timestamp,
        decompressor: &mut Decompressor,
    ) -> Result<AppendedBatch, AppendError> {
        let batch = batch_validation::validate(bytes, &self.rules.load(), origin, now, decompressor)
            .map_err(AppendError::Invalid)?;
        self.append_validated(&batch, bytes, acks, None, now)
    }

    /// Like [`Self::append`] with acks=all, but only in this leader epoch. A coordinator's state is that of one epoch.
    pub fn append_in_epoch(
        &self,
        epoch: LeaderEpoch,
        bytes: &Bytes,
        origin: Origin,
        now: Timestamp,
    ) -> Result<AppendedBatch, AppendError> {
        self.append_if(&Precondition { epoch, registry_log_end: None }, bytes, origin, now)
    }

    /// Like [`Self::append_in_epoch`], for the schema registry, and only while it owns the topic. The error is
    /// `NotLeader` also if the log no longer ends at `log_end`, since the registry has then decided on an outdated state.
    pub fn append_as_registry(
        &self,
        epoch: LeaderEpoch,
        log_end: Offset,
        bytes: &Bytes,
        now: Timestamp,
    ) -> Result<AppendedBatch, AppendError> {
        self.append_if(&Precondition { epoch, registry_log_end: Some(log_end) }, bytes, Origin::Coordinator, now)
    }

    fn append_if(
        &self,
        precondition: &Precondition,
        bytes: &Bytes,
        origin: Origin,
        now: Timestamp,
    ) -> Result<AppendedBatch, AppendError> {
        let batch = batch_validation::validate(bytes, &self.rules.load(), origin, now, &mut Decompressor::default())
            .map_err(AppendError::Invalid)?;
        self.append_validated(&batch, bytes, Acks::All, Some(precondition), now)
    }

    fn append_validated(
        &self,
        batch: &Validated,
        bytes: &Bytes,
        acks: Acks,
        precondition: Option<&Precondition>,
        now: Timestamp,
    ) -> Result<AppendedBatch, AppendError> {
        let mut role = self.role.lock();
        let location = self.location.load();
        if location.directory.is_offline() {
            return Err(AppendError::Log(storage::AppendError::Offline));
        }
        let Role::Leader(leader) = &mut *role else { return Err(AppendError::NotLeader) };
        if precondition.is_some_and(|it| it.epoch != leader.epoch()) {
            return Err(AppendError::NotLeader);
        }
        match (self.is_owned_by_registry.load(Ordering::Relaxed), precondition.and_then(|it| it.registry_log_end)) {
            (false, Some(_)) => return Err(AppendError::NotOwnedByRegistry),
            (true, Some(log_end)) if log_end != location.log.ends().log_end => return Err(AppendError::NotLeader),
            // A transaction that began before the claim must still end.
            (true, None) if batch.marker.is_none() => return Err(AppendError::OwnedByRegistry),
            _ => {}
        }
        if self.link_role() != LinkRole::Unlinked
            && let Some(dropped) = self.admit_to_linked(leader, &location.log, batch)?
        {
            return Ok(dropped);
        }
        if acks == Acks::All && !leader.is_enough_in_sync() && !releases_uploads(batch, &location.log) {
            return Err(AppendError::NotEnoughReplicas { in_sync_min: leader.in_sync_min() });
        }
        if self.is_paused.load(Ordering::Relaxed) {
            return Err(AppendError::Log(storage::AppendError::Paused));
        }
        if location.directory.would_use_reserve(bytes.len()) {
            return Err(AppendError::OutOfSpace);
        }
        let appended = location.log.append(batch, bytes, leader.epoch(), now).map_err(|error| {
            tracing::debug!(partition = %self.name, leader_epoch = leader.epoch().0, ?error, "an append is rejected");
            AppendError::Log(error)
        })?;
        let advanced = leader.local_advanced(self.safe_end_of(&location.log));
        drop(role);
        self.watch.appended();
        self.traffic.messages_in.add((appended.last_offset.next().0 - appended.base_offset.0) as u64);
        self.count_produced(bytes.len() as u64);
        if let Some(high_watermark) = advanced {
            self.committed(high_watermark);
        }
        Ok(appended)
    }

    /// Whether `acks` is satisfied for the records below `end`, which were appended in `epoch`. Fails if it may never
    /// be.
    pub fn is_acknowledged(&self, acks: Acks, end: Offset, epoch: LeaderEpoch) -> Result<bool, AppendError> {
        let role = self.role.lock();
        let location = self.location.load();
        if location.directory.is_offline() {
            return Err(AppendError::Log(storage::AppendError::Offline));
        }
        let Role::Leader(leader) = &*role else { return Err(AppendError::NotLeader) };
        if leader.epoch() != epoch && location.log.epoch_at(end - 1).unwrap_or(LeaderEpoch::NONE) != epoch {
            // This broker has lost and regained leadership. The record was truncated, and another may have its offset.
            return Err(AppendError::NotLeader);
        }
        match acks {
            Acks::None => Ok(true),
            Acks::Leader => Ok(self.safe_end_of(&location.log) >= end),
            Acks::All if leader.high_watermark() < end => Ok(false),
            // The followers may have passed these records without getting them.
            Acks::All if location.log.is_faulty_at(end - 1) => Err(AppendError::NotEnoughReplicasAfterAppend),
            Acks::All if leader.was_enough_in_sync() => Ok(true),
            Acks::All => Err(AppendError::NotEnoughReplicasAfterAppend),
        }
    }
}

/// Whether the batch ends a transaction for which the uploads of a tiered log wait. Followers with full disks return to the ISR
/// only after those uploads, so it is appended without them. It is not acknowledged, and its retries are refused as usual.
#[cold]
fn releases_uploads(batch: &Validated, log: &Log) -> bool {
    let Some(producer) = batch.producer.filter(|_| batch.marker.is_some()) else { return false };
    log.is_tiered() && log.has_open_transaction(producer.id)
}
