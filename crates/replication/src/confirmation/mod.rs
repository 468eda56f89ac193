//! Before a broker deletes a log that is no longer needed, the replicas that stay confirm its records: each offset is
//! verified on the disk of one of them, or found in the bucket if it has skipped that offset.
//! Damage that they find is repaired as usual, and the confirmation waits for that.
//! Whether the log may go at all is up to `waiting_strays` and `outdated_logs`.
mod replica_check;
mod task;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use env::Instant;
use env::sync::Mutex;
use metadata::PartitionId;
use record::{BrokerId, LeaderEpoch, Offset};
use storage::outdated_logs::Verdict;

pub(crate) use self::task::run;
use crate::damage_reports::id_of;
use crate::partition::Location;

pub(crate) struct Confirmation {
    id: PartitionId,
    /// The log whose readable records are to be confirmed. Without one, all records of the partition are.
    old: Option<Location>,
    /// The first offset that a replica has given up, and of which the old log may have the record.
    first_given_up: OnceLock<Offset>,
    /// Whether the old log's last batch was not found on the leader, which is asked only after a suspected rollback.
    has_diverged: OnceLock<bool>,
    /// Whether the old log's restored batches are set aside, and its damaged bytes unless a replica has their records.
    has_saved_damage: AtomicBool,
    confirmers: Confirmers,
    progress: Mutex<Progress>,
}

#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Confirmers {
    Isr,
    /// The ISR, beginning with this replica, which the reassignment has just added.
    IsrWithAdded(BrokerId),
    /// This broker's replica, or the ISR once there is none.
    LocalReplica,
}

struct Progress {
    confirmed_end: Offset,
    /// The broker that has confirmed the last offsets, which is asked first.
    confirmer: Option<BrokerId>,
    failure: Option<Failure>,
}

struct Failure {
    since: Instant,
    retry_at: Instant,
    /// The health notice, once the failure has lasted.
    notice: Option<String>,
}

/// The confirmations of whole partitions by their ISRs, each with the time when it was last asked for.
#[derive(Default)]
pub(crate) struct PartitionConfirmations(Mutex<BTreeMap<(PartitionId, LeaderEpoch), Requested>>);

type Requested = (Arc<Confirmation>, Instant);

/// A confirmation of a whole partition ends if nobody has asked for it for this long.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

impl Confirmation {
    pub fn of_log(old: &Location, confirmers: Confirmers) -> Arc<Self> {
        Self::begin(id_of(&old.log), Some(old.clone()), confirmers)
    }

    fn begin(id: PartitionId, old: Option<Location>, confirmers: Confirmers) -> Arc<Self> {
        let confirmer = if let Confirmers::IsrWithAdded(added) = confirmers { Some(added) } else { None };
        let progress = Mutex::new(Progress { confirmed_end: Offset::ZERO, confirmer, failure: None });
        Arc::new(Self {
            id,
            old,
            first_given_up: OnceLock::new(),
            has_diverged: OnceLock::new(),
            has_saved_damage: false.into(),
            confirmers,
            progress,
        })
    }

    pub fn is_complete(&self) -> bool {
        self.unconfirmed().is_empty() && (self.old.is_none() || self.has_saved_damage.load(Ordering::Relaxed))
    }

    /// Whether the old log has records that the replicas have given up, or have never had.
    pub fn has_only_copy(&self) -> bool {
        self.first_given_up.get().is_some() || self.has_diverged()
    }

    pub fn has_diverged(&self) -> bool {
        self.has_diverged.get() == Some(&true)
    }

    pub fn notice(&self) -> Option<String> {
        self.progress.lock().failure.as_ref()?.notice.clone()
    }

    pub fn advance(&self, confirmed_end: Offset, confirmer: BrokerId) {
        *self.progress.lock() = Progress { confirmed_end, confirmer: Some(confirmer), failure: None };
    }

    pub fn note_damage_saved(&self) {
        self.has_saved_damage.store(true, Ordering::Relaxed);
    }

    pub fn unconfirmed(&self) -> Range<Offset> {
        let confirmed_end = self.progress.lock().confirmed_end;
        let Some(Location { log, .. }) = &self.old else { return confirmed_end..Offset(i64::MAX) };
        log.first_recoverable(confirmed_end)..log.ends().log_end
    }

    fn retry_at(&self) -> Option<Instant> {
        self.progress.lock().failure.as_ref().map(|failure| failure.retry_at)
    }
}

impl PartitionConfirmations {
    /// Judges an outdated log that ends at `end`. It may go once the ISR has confirmed all of the partition in this leader
    /// epoch, which this call asks for.
    pub fn poll(&self, id: PartitionId, leader_epoch: LeaderEpoch, end: Offset, now: Instant) -> Verdict {
        let mut all = self.0.lock();
        let begin = || (Confirmation::begin(id, None, Confirmers::Isr), now);
        let (confirmation, requested_at) = all.entry((id, leader_epoch)).or_insert_with(begin);
        *requested_at = now;
        let is_complete = confirmation.is_complete();
        match confirmation.first_given_up.get() {
            Some(first) if *first < end => Verdict::Report,
            _ if is_complete => Verdict::Delete,
            _ => Verdict::Keep,
        }
    }

    /// Like [`Self::poll`], for an unfinished copy, of which only the offsets below `end` must be confirmed.
    pub fn poll_below(&self, id: PartitionId, leader_epoch: LeaderEpoch, end: Offset, now: Instant) -> Verdict {
        let is_confirmed = self.0.lock().get(&(id, leader_epoch)).is_some_and(|(it, _)| it.unconfirmed().start >= end);
        match self.poll(id, leader_epoch, end, now) {
            Verdict::Keep if is_confirmed => Verdict::Delete,
            verdict => verdict,
        }
    }

    pub fn notice(&self) -> Option<String> {
        self.0.lock().values().find_map(|(confirmation, _)| confirmation.notice())
    }

    fn pending(&self, now: Instant) -> Vec<Arc<Confirmation>> {
        let mut all = self.0.lock();
        all.retain(|_, (_, requested_at)| now < *requested_at + REQUEST_TIMEOUT);
        all.values().map(|(confirmation, _)| confirmation.clone()).filter(|it| !it.is_complete()).collect()
    }
}
