//! Tracks all client writes, and verifies them after each incident (a set of faults with its recovery). Each write
//! carries a unique id, by which the simulated disks report whether they hold it.
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use env::sim::Disk;
use protocol::ErrorCode;

use super::{EventLog, Failure};

/// A topic name and a partition index.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct PartitionName(pub &'static str, pub i32);

pub const COMPACTED: PartitionName = PartitionName("latest", 0);
pub const BUSY: [PartitionName; 3] = [PartitionName("orders", 0), PartitionName("orders", 1), COMPACTED];
/// A partition that sometimes gets a record just before faults are injected, and never while they last.
pub const IDLE: PartitionName = PartitionName("idle", 0);
pub const TRANSACTIONAL: PartitionName = PartitionName("payments", 0);
pub const OFFSETS: PartitionName = PartitionName("__consumer_offsets", 0);
pub const TRANSACTION_STATE: PartitionName = PartitionName("__transaction_state", 0);
/// This exists only if the schema registry is on, whose clients have a history of their own.
pub const SCHEMAS: PartitionName = PartitionName(registry::TOPIC, 0);
pub const PARTITIONS: [PartitionName; 7] =
    [BUSY[0], BUSY[1], COMPACTED, IDLE, TRANSACTIONAL, OFFSETS, TRANSACTION_STATE];

/// The topics that only simulations with moves have: one with much data, one that is created for a single scenario, and
/// one whose partitions have only one replica.
pub const ARCHIVE: &str = "archive";
pub const SPECIAL: &str = "special";
pub const UNREPLICATED: &str = "unreplicated";
/// The names of the topic on which the operator makes mistakes. Each restore under a new name takes the next one.
pub const MISHANDLED: [&str; 7] = ["events", "events2", "events3", "events4", "events5", "events6", "events7"];
/// The topic that gets the records which have lost a conflict.
pub const DISCARDED: &str = "discarded";

pub fn known_topic(name: &str) -> Option<&'static str> {
    PARTITIONS
        .iter()
        .map(|place| place.0)
        .chain([ARCHIVE, SCHEMAS.0, SPECIAL, UNREPLICATED])
        .chain(MISHANDLED)
        .chain([DISCARDED])
        .find(|known| *known == name)
}

/// The unique id of one produced record or one offset commit. No write is retried with the same id.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct WriteId(pub u64);

pub const WRONG_OUTCOME: &str = "transactions have another outcome";

pub const MARK_PREFIX: [u8; 8] = *b"~record-";
const MARK_BYTES: usize = 16;
const KEYS: u64 = 4;

/// The writes of all clients. Clones share the same history.
#[derive(Clone, Default)]
pub struct WriteHistory(Arc<Mutex<HistoryState>>);

#[derive(Default)]
struct HistoryState {
    /// The partition of each record or offset commit that was sent, indexed by its `WriteId`.
    sent: Vec<PartitionName>,
    /// The acknowledged records and offset commits, except those that an earlier fault has legitimately destroyed.
    acknowledged: BTreeMap<WriteId, AcknowledgedWrite>,
    /// The outcome of each transaction, keyed by the id of its single record.
    transactions: BTreeMap<WriteId, TransactionOutcome>,
    /// Whether the current faults are allowed to destroy transaction state, which the simulated disks cannot track.
    excuses_transactions: bool,
    /// The brokers that came back in time from the last outage.
    in_time: Vec<i32>,
    /// The transactions whose state earlier faults may have destroyed before they had their markers.
    excused_transactions: BTreeSet<WriteId>,
}

impl HistoryState {
    /// Excuses each write that has holders which came back in time, if all of those count as absent for it.
    fn excuse_writes(&mut self, excuse: &'static str, is_absent: &dyn Fn(i32, PartitionName) -> bool) {
        for write in self.acknowledged.values_mut() {
            let mut prompt = write.holders.iter().filter(|holder| self.in_time.contains(holder)).peekable();
            if prompt.peek().is_some() && prompt.all(|holder| is_absent(*holder, write.place)) {
                write.excuse = Some(excuse);
            }
        }
    }
}

#[derive(Clone)]
struct AcknowledgedWrite {
    place: PartitionName,
    offset: i64,
    /// The brokers whose disks held the write when the nodes came back.
    holders: Vec<i32>,
    /// Why the current faults are allowed to destroy this write, or `None` if it must survive.
    excuse: Option<&'static str>,
}

/// The coordinator's response to EndTxn.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum TransactionOutcome {
    Aborted,
    Committed,
    Pending,
    Refused(ErrorCode),
}

/// The writes and transaction outcomes that were acknowledged before the logs were read.
pub struct ExpectedData {
    writes: BTreeMap<WriteId, AcknowledgedWrite>,
    transactions: BTreeMap<WriteId, TransactionOutcome>,
}

/// The records and committed offsets that were read back from the cluster.
#[derive(Default)]
pub struct ReadBack {
    /// The partition and offset of each record. A committed offset has the offset 0 in [`OFFSETS`].
    pub writes: BTreeMap<WriteId, (PartitionName, i64)>,
    /// The marker that follows each transactional record.
    pub endings: BTreeMap<WriteId, TransactionOutcome>,
}

/// The result of a successful verification: the permitted losses, and counts for the summary.
#[derive(Default)]
pub struct Verdict {
    excused: Vec<WriteId>,
    /// The transactions whose markers were found.
    ended: BTreeSet<WriteId>,
    counts: BTreeMap<&'static str, u64>,
}

impl WriteHistory {
    fn state(&self) -> MutexGuard<'_, HistoryState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn next_mark(&self, place: PartitionName) -> WriteId {
        let mut state = self.state();
        state.sent.push(place);
        WriteId(state.sent.len() as u64 - 1)
    }

    pub fn acknowledged(&self, mark: WriteId, offset: i64) {
        tracing::debug!(%mark, offset, "a write is acknowledged");
        let mut state = self.state();
        let write = AcknowledgedWrite { place: state.sent[mark.0 as usize], offset, holders: Vec::new(), excuse: None };
        state.acknowledged.insert(mark, write);
    }

    pub fn transaction_began(&self, mark: WriteId) {
        self.state().transactions.insert(mark, TransactionOutcome::Pending);
    }

    pub fn transaction_ended(&self, mark: WriteId, ending: TransactionOutcome) {
        self.state().transactions.entry(mark).and_modify(|before| *before = ending);
    }

    /// Forgets the records of a topic that is being deleted.
    pub fn forget_topic(&self, topic: &str) {
        self.state().acknowledged.retain(|_, write| write.place.0 != topic);
    }

    /// Records which disks hold each acknowledged write, after all node stops and disk changes. `in_time` lists the
    /// brokers that are running or will return before the controller stops waiting for absent replicas. A disk
    /// counts only if `is_replica` holds, since the journal keeps the records of a replica that has moved away.
    pub fn note_holders(
        &self,
        disks: &[(i32, Disk)],
        is_replica: &dyn Fn(i32, PartitionName) -> bool,
        in_time: &[i32],
        is_intact: bool,
    ) {
        let mut state = self.state();
        state.excuses_transactions = !is_intact;
        state.in_time = in_time.to_vec();
        for (mark, write) in &mut state.acknowledged {
            let holders = disks.iter().filter(|(_, disk)| disk.is_mark_durable(mark.on_disk()));
            write.holders =
                holders.map(|(broker, _)| *broker).filter(|broker| is_replica(*broker, write.place)).collect();
            // If two brokers have kept their disks (`is_intact`), one of them must have synced the write, so it must
            // not be lost.
            write.excuse = match write.holders.iter().any(|holder| in_time.contains(holder)) || is_intact {
                true => None,
                false if write.holders.is_empty() => Some("writes excused: no disk held them any more"),
                false => Some("writes excused: their replicas came back late"),
            };
        }
    }

    /// Treats the brokers that have needed `ottla quorum rejoin` as late. They must still set aside what they drop.
    pub fn excuse_rejoined(&self, rejoined: &[i32]) {
        let excuse = "writes excused: their replicas needed `ottla quorum rejoin`";
        self.state().excuse_writes(excuse, &|holder, _| rejoined.contains(&holder));
    }

    /// Excuses the writes whose holders were no replicas any more or came back late, if several disks were lost. Each
    /// holder must still have them, in a stray log or set aside.
    pub fn excuse_removed(&self, was_removed: &dyn Fn(i32, PartitionName) -> bool) {
        let mut state = self.state();
        if state.excuses_transactions {
            state.excuse_writes("writes excused: their replicas had moved to disks that were lost", was_removed);
        }
    }

    pub fn expected(&self) -> ExpectedData {
        let state = self.state();
        ExpectedData { writes: state.acknowledged.clone(), transactions: state.transactions.clone() }
    }

    pub fn verify(
        &self,
        expected: &ExpectedData,
        found: &ReadBack,
        disk_of: &dyn Fn(i32) -> Disk,
        is_stray: &dyn Fn(i32, &str) -> bool,
    ) -> Result<Verdict, Failure> {
        let state = self.state();
        let replaces = |later: &WriteId, mark: &WriteId| {
            [later, mark].iter().all(|mark| state.sent[mark.0 as usize] == COMPACTED) && later.key() == mark.key()
        };
        let mut verdict = Verdict::default();
        let mut count = |what| *verdict.counts.entry(what).or_default() += 1;
        let (mut lost, mut excused) = (Vec::new(), Vec::new());
        for (mark, write) in &expected.writes {
            let is_compacted = || found.writes.iter().any(|(later, at)| replaces(later, mark) && at.1 > write.offset);
            if found.writes.get(mark) == Some(&(write.place, write.offset)) {
                count(match write.holders.len() {
                    1 => "writes found: only one disk held them",
                    _ => "writes found",
                });
            } else if is_compacted() {
                count("writes found: compacted");
            } else if let Some(excuse) = write.excuse {
                count(excuse);
                excused.push(*mark);
            } else {
                lost.push(format!("{mark} at {} of {}, held by {:?}", write.offset, write.place, write.holders));
            }
        }
        fail_if_any("acknowledged writes are lost", &lost)?;

        let mut set_aside = BTreeMap::new();
        for (mark, write) in excused.iter().map(|mark| (mark, &expected.writes[mark])) {
            for holder in &write.holders {
                let kept = set_aside
                    .entry(*holder)
                    .or_insert_with(|| marks_set_aside(&disk_of(*holder), &|path| is_stray(*holder, path)));
                match kept.range(mark..).any(|later| later == mark || replaces(later, mark)) {
                    true => count("writes found in set-aside"),
                    false => lost.push(format!("{mark} at {} of {} on broker {holder}", write.offset, write.place)),
                }
            }
        }
        fail_if_any("dropped writes are not set aside", &lost)?;

        for (mark, ending) in expected.transactions.iter().filter(|(_, ending)| **ending != TransactionOutcome::Pending)
        {
            // Lost state may leave a transaction without its marker, or refuse its end. It never reverses a decision.
            let may_be_lost = state.excuses_transactions || state.excused_transactions.contains(mark);
            let is_refused = matches!(ending, TransactionOutcome::Refused(_));
            match found.endings.get(mark) {
                Some(marker) if marker == ending => {
                    count("transactions found as they ended");
                    verdict.ended.insert(*mark);
                }
                marker if may_be_lost && (marker.is_none() || is_refused) => {
                    count("transactions excused: fewer than two intact nodes");
                }
                marker => lost.push(format!("the transaction of {mark} was {ending:?}, and has the marker {marker:?}")),
            }
        }
        fail_if_any(WRONG_OUTCOME, &lost)?;
        verdict.excused = excused;
        Ok(verdict)
    }

    /// After the cluster has recovered, forgets the writes whose loss was allowed. All others must survive from now on.
    pub fn settle(&self, verdict: Verdict, event_log: &EventLog) {
        verdict.counts.into_iter().for_each(|(what, times)| event_log.count(what, times));
        let mut state = self.state();
        verdict.excused.iter().for_each(|mark| drop(state.acknowledged.remove(mark)));
        state.acknowledged.values_mut().for_each(|write| (write.holders, write.excuse) = (Vec::new(), None));
        if std::mem::take(&mut state.excuses_transactions) {
            state.excused_transactions =
                state.transactions.keys().copied().filter(|mark| !verdict.ended.contains(mark)).collect();
        }
    }
}

fn fail_if_any(kind: &'static str, cases: &[String]) -> Result<(), Failure> {
    const NAMED_MAX: usize = 5;
    match cases.len() {
        0 => Ok(()),
        all => Err(Failure::new(kind, format!("{all} in all: {}", cases[..all.min(NAMED_MAX)].join("; ")))),
    }
}

/// The writes that a broker keeps apart from its replicas: truncated ones, and those of replicas that were rebuilt
/// elsewhere.
fn marks_set_aside(disk: &Disk, is_stray: &dyn Fn(&str) -> bool) -> BTreeSet<WriteId> {
    let is_aside = |path: &String| path.contains("/set-aside/") || is_stray(path);
    let paths = disk.files().into_iter().map(|(path, _)| path).filter(is_aside);
    let files = paths.filter_map(|path| disk.visible(path));
    files.flat_map(|bytes| bytes.windows(MARK_BYTES).filter_map(WriteId::parse).collect::<Vec<_>>()).collect()
}

impl ExpectedData {
    /// The partitions of the usual topics, and all others that have acknowledged records.
    pub fn partitions(&self) -> Vec<PartitionName> {
        let written = self.writes.values().map(|write| write.place);
        let others: BTreeSet<PartitionName> = written.filter(|place| !PARTITIONS.contains(place)).collect();
        PARTITIONS.into_iter().chain(others).collect()
    }

    /// The consumer groups with acknowledged offset commits. Each commit uses its own group, named after its `WriteId`.
    pub fn groups(&self) -> Vec<WriteId> {
        self.writes.iter().filter(|(_, write)| write.place == OFFSETS).map(|(mark, _)| *mark).collect()
    }
}

impl WriteId {
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        str::from_utf8(bytes.strip_prefix(&MARK_PREFIX)?).ok()?.parse().ok().map(Self)
    }

    /// The record key that this write uses.
    pub fn key(self) -> u64 {
        self.0 % KEYS
    }

    /// The id's eight ASCII digits as one number, which is how the simulated disk tracks it.
    fn on_disk(self) -> u64 {
        u64::from_be_bytes(self.to_string().as_bytes()[MARK_PREFIX.len()..].try_into().expect("eight digits"))
    }
}

impl fmt::Display for WriteId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{:08}", MARK_PREFIX.escape_ascii(), self.0)
    }
}

impl fmt::Display for PartitionName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.0, self.1)
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;
    use std::path::Path;

    use env::{Disk as _, OpenOptions};

    use super::*;

    /// Returns a disk with one synced file in `/data/<directory>`, which the disk reports as holding these writes.
    fn disk_with(directory: &str, marks: &[WriteId]) -> Disk {
        let disk = Disk::new(0);
        disk.watch_marks(MARK_PREFIX);
        let directory = Path::new("/data").join(directory);
        disk.create_dir(Path::new("/data")).unwrap();
        disk.create_dir(&directory).unwrap();
        let file =
            disk.open(&directory.join("0.log"), OpenOptions { create_new: true, write: true, ..OpenOptions::READ });
        let (file, text) = (file.unwrap(), marks.iter().map(WriteId::to_string).collect::<String>());
        file.write_all_at(&[IoSlice::new(text.as_bytes())], 0).unwrap();
        file.sync_data().unwrap();
        directory.ancestors().for_each(|directory| disk.sync_dir(directory).unwrap());
        disk
    }

    /// Runs the verification for a record that only broker 1 held and that the cluster no longer serves. The broker's
    /// disk still has the record in `directory`.
    fn verify_loss(in_time: &[i32], directory: &str) -> Result<(), &'static str> {
        let history = WriteHistory::default();
        let mark = history.next_mark(IDLE);
        history.acknowledged(mark, 0);
        history.note_holders(
            &[(1, disk_with("log", &[mark])), (2, disk_with("log", &[]))],
            &|_, _| true,
            in_time,
            false,
        );
        let disk_of = |_| disk_with(directory, &[mark]);
        let verdict = history.verify(&history.expected(), &ReadBack::default(), &disk_of, &|_, _| false);
        verdict.map(drop).map_err(|failure| failure.kind)
    }

    #[test]
    fn a_loss_is_excused_only_if_the_replica_was_late_and_has_set_the_record_aside() {
        assert_eq!(verify_loss(&[1, 2], "set-aside"), Err("acknowledged writes are lost"));
        assert_eq!(verify_loss(&[2], "log"), Err("dropped writes are not set aside"));
        assert_eq!(verify_loss(&[2], "set-aside"), Ok(()));
    }

    #[test]
    fn a_rejoin_or_a_removal_excuses_a_write_only_if_no_other_broker_brought_it_back_in_time() {
        let is_excused = |in_time: &[i32], brokers: &[i32], are_removed| {
            let history = WriteHistory::default();
            let mark = history.next_mark(IDLE);
            history.acknowledged(mark, 0);
            let disks = [(1, disk_with("log", &[mark])), (2, disk_with("log", &[mark])), (3, disk_with("log", &[]))];
            history.note_holders(&disks, &|_, _| true, in_time, false);
            match are_removed {
                true => history.excuse_removed(&|broker, _| brokers.contains(&broker)),
                false => history.excuse_rejoined(brokers),
            }
            history.expected().writes[&mark].excuse.is_some()
        };
        for are_removed in [false, true] {
            assert!(is_excused(&[1, 2, 3], &[1, 2], are_removed) && is_excused(&[1, 3], &[1], are_removed));
            assert!(!is_excused(&[1, 2, 3], &[1, 3], are_removed) && !is_excused(&[1, 3], &[], are_removed));
        }
    }

    #[test]
    fn lost_state_excuses_a_missing_marker_but_never_the_opposite_one() {
        use TransactionOutcome::{Aborted, Committed};
        let passes = |ending, marker: Option<TransactionOutcome>, is_intact| {
            let history = WriteHistory::default();
            let mark = history.next_mark(TRANSACTIONAL);
            history.transaction_began(mark);
            history.transaction_ended(mark, ending);
            history.note_holders(&[], &|_, _| true, &[], is_intact);
            let found = ReadBack { endings: marker.map(|it| (mark, it)).into_iter().collect(), ..ReadBack::default() };
            history.verify(&history.expected(), &found, &|_| Disk::new(0), &|_, _| false).is_ok()
        };
        assert!(passes(Committed, Some(Committed), true) && passes(Committed, None, false));
        assert!(!passes(Committed, None, true));
        assert!(!passes(Committed, Some(Aborted), false) && !passes(Aborted, Some(Committed), false));
    }
}
