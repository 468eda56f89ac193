//! What the applications have been told by either cluster, and which of that the active cluster must still have.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use tokio::sync::Notify;

use super::Site;
use crate::operator::Failure;
use crate::operator::write_history::PartitionName;

/// The records and transactions of a drill have ids from this one on.
pub const FIRST_ID_OF_DRILL: u64 = 1 << 40;

/// Clones share their state.
#[derive(Clone, Default)]
pub struct History {
    state: Arc<Mutex<HistoryState>>,
    violation: Arc<(OnceLock<Failure>, Notify)>,
}

#[derive(Default)]
pub struct HistoryState {
    next_id: u64,
    /// The committed records by their ids, except those that a failover may have lost.
    pub records: BTreeMap<u64, KnownRecord>,
    pub transactions: BTreeMap<u64, Transaction>,
    /// The transactions below this id may be torn, by a failover that had no recovery point for all topics.
    pub torn_below: u64,
    /// The highest offset up to which a processor has asked to delete its input. A mirror skips what it has missed of that.
    pub purged_below: i64,
    /// The last offset whose OffsetCommit was acknowledged, unless a failover may have lost it.
    pub plain_commit: Option<i64>,
    /// The offsets whose OffsetCommit had no response, and may take effect at any time.
    pub unknown_commits: BTreeSet<i64>,
    /// The position of the consumer of each partition, and the records that it has got below that.
    pub consumed: BTreeMap<PartitionName, (i64, BTreeMap<i64, u64>)>,
    /// The schema of each id that a registry has given out, and whether it must survive.
    pub schemas: BTreeMap<i64, (u64, Survival)>,
    /// The high watermarks of the recovery points that the standby has shown since the applications were last checked.
    pub points: BTreeSet<BTreeMap<PartitionName, i64>>,
    /// The cluster that has failed, and whose acknowledgements count for nothing until it is a mirror.
    pub lost_site: Option<Site>,
    /// The cluster whose committed reads no transition may undo.
    pub standby: Option<Site>,
    /// While the standby must refuse all writes, this identifies that span of time.
    pub closed_span: Option<u64>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct KnownRecord {
    pub place: PartitionName,
    pub offset: i64,
    pub survival: Survival,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Survival {
    MayBeLost,
    /// Only a failover may lose it.
    Acknowledged,
    /// The standby has served it.
    Mirrored,
}

/// One transaction of a processor.
pub struct Transaction {
    pub group: &'static str,
    pub producer_id: i64,
    /// The offsets of the input that it has consumed. It commits their end as its group's offset.
    pub input_offsets: Range<i64>,
    pub inputs: BTreeMap<i64, u64>,
    pub outputs: Vec<(PartitionName, u64)>,
    /// Where its outputs were appended. This is set when it requests its commit.
    pub written_before_commit: Option<Vec<(u64, KnownRecord)>>,
}

impl History {
    /// Makes an empty history for the applications of a drill, whose violations fail the same seed.
    pub fn of_drill(&self) -> Self {
        let state = HistoryState { next_id: FIRST_ID_OF_DRILL, ..HistoryState::default() };
        Self { state: Arc::new(Mutex::new(state)), violation: self.violation.clone() }
    }

    pub fn state(&self) -> MutexGuard<'_, HistoryState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn next_id(&self) -> u64 {
        let mut state = self.state();
        state.next_id += 1;
        state.next_id
    }

    /// Fails the seed at once.
    pub fn fail(&self, kind: &'static str, details: String) {
        self.violation.0.get_or_init(|| Failure::new(kind, details));
        self.violation.1.notify_one();
    }

    pub async fn violated(&self) -> Failure {
        self.violation.1.notified().await;
        self.violation.0.get().expect("it was set before the notice").clone()
    }

    pub fn is_lost(&self, site: Site) -> bool {
        self.state().lost_site == Some(site)
    }

    /// Notes where a cluster has said that a committed record is.
    pub fn note_record(&self, site: Site, id: u64, record: KnownRecord) {
        if self.is_lost(site) {
            return;
        }

        let mut state = self.state();
        let known = state.records.entry(id).or_insert(record);
        known.survival = known.survival.max(record.survival);
        if known.offset != record.offset {
            self.fail("a record has two offsets", format!("record {id} was {known:?}, and in {site:?} is {record:?}"));
        }
    }

    pub fn note_purge(&self, offset: i64) {
        let mut state = self.state();
        state.purged_below = state.purged_below.max(offset);
    }

    /// Forgets what only the active cluster has, since that fails.
    pub fn lose(&self, site: Site) {
        let mut state = self.state();
        state.lost_site = Some(site);
        state.plain_commit = None;
        state.records.retain(|_, record| record.survival == Survival::Mirrored);
        state.change_survival(Survival::Acknowledged, Survival::MayBeLost);
    }

    /// Excuses the transactions and the schema ids so far.
    pub fn excuse_torn_transactions(&self) {
        let mut state = self.state();
        state.torn_below = state.next_id + 1;
        state.schemas.retain(|_, (_, survival)| *survival != Survival::MayBeLost);
    }

    /// Forgets all but the ids, after the source has gone back in time.
    pub fn forget_all(&self) {
        let mut state = self.state();
        *state = HistoryState { next_id: state.next_id, torn_below: state.next_id + 1, ..HistoryState::default() };
    }
}

impl HistoryState {
    pub fn change_survival(&mut self, from: Survival, to: Survival) {
        let of_records = self.records.values_mut().map(|record| &mut record.survival);
        let all = of_records.chain(self.schemas.values_mut().map(|(_, survival)| survival));
        all.filter(|survival| **survival == from).for_each(|survival| *survival = to);
    }
}
