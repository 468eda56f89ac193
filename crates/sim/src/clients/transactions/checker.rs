//! Tracks what each transaction has written, whether its commit was requested, and what `read_committed` consumers have
//! received. Checks every response, and finally that each transaction is atomic.
use std::collections::BTreeMap;
use std::ops::Range;

use super::PARTITIONS;

/// Identifies a record by its transaction and its index among that transaction's records in the partition.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct RecordId {
    pub transaction: usize,
    pub number: u32,
}

impl RecordId {
    pub fn to_bytes(self) -> [u8; 12] {
        let mut bytes = [0; 12];
        bytes[..8].copy_from_slice(&(self.transaction as u64).to_be_bytes());
        bytes[8..].copy_from_slice(&self.number.to_be_bytes());
        bytes
    }

    pub fn from_bytes(bytes: &[u8]) -> Self {
        let (transaction, number) = bytes.split_first_chunk().expect("a record of ours");
        let number = u32::from_be_bytes(number.try_into().expect("a record of ours"));
        Self { transaction: u64::from_be_bytes(*transaction) as usize, number }
    }
}

/// What the clients know about the outcome of a transaction.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum CommitState {
    /// No commit was requested, or it was refused, so no `read_committed` consumer may see the records.
    NotCommitted,
    /// A commit was requested, and its outcome is unknown.
    CommitRequested,
    Committed,
}

#[derive(Clone, Debug)]
struct Transaction {
    /// The index of the transactional id.
    id: usize,
    /// The number of records sent to each partition.
    records: [u32; PARTITIONS],
    has_offsets: bool,
    fate: CommitState,
}

/// The records that `read_committed` consumers have received from one partition.
#[derive(Clone, Debug, Default)]
struct ReadRecords {
    records: BTreeMap<i64, RecordId>,
    /// All records below this offset have been read.
    end: i64,
}

/// Counts the InitProducerId requests for one transactional id.
#[derive(Clone, Copy, Debug, Default)]
struct Takeovers {
    asked: u64,
    /// The number of InitProducerId requests in flight.
    waiting: u64,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct TransactionCounts {
    pub committed: u64,
    pub aborted: u64,
    /// Transactions that a producer has left open when it stopped.
    pub left: u64,
    /// Transactions that another producer or the timeout has ended first.
    pub fenced: u64,
}

impl std::ops::AddAssign for TransactionCounts {
    fn add_assign(&mut self, other: Self) {
        self.committed += other.committed;
        self.aborted += other.aborted;
        self.left += other.left;
        self.fenced += other.fenced;
    }
}

#[derive(Default)]
pub struct TransactionChecker {
    transactions: Vec<Transaction>,
    given: [ReadRecords; PARTITIONS],
    /// The InitProducerId counts of each transactional id.
    takeovers: BTreeMap<usize, Takeovers>,
    /// Each producer id and epoch that the coordinator has issued, with the request that got it.
    pairs: BTreeMap<(i64, i16), String>,
    pub counts: TransactionCounts,
}

impl TransactionChecker {
    /// Records an InitProducerId request. While [`TransactionChecker::takeovers`] equals the returned number, no other
    /// producer can have fenced this one.
    pub fn init_producer_id_sent(&mut self, id: usize) -> u64 {
        let takeovers = self.takeovers.entry(id).or_default();
        takeovers.asked += 1;
        takeovers.waiting += 1;
        // An InitProducerId that is already in flight may arrive later and fence this producer, so in that case return
        // a number that never matches.
        takeovers.asked - u64::from(takeovers.waiting > 1)
    }

    pub fn init_producer_id_answered(&mut self, id: usize) {
        self.takeovers.entry(id).or_default().waiting -= 1;
    }

    /// Records that an InitProducerId request on a broken connection may still reach the coordinator.
    pub fn init_producer_id_lost(&mut self, id: usize) {
        self.takeovers.entry(id).or_default().asked += 1;
    }

    pub fn takeovers(&self, id: usize) -> u64 {
        self.takeovers.get(&id).map_or(0, |takeovers| takeovers.asked)
    }

    pub fn check_new_producer_epoch(&mut self, pair: (i64, i16), how: String) {
        if let Some(before) = self.pairs.insert(pair, how.clone()) {
            panic!("the producer {pair:?} was given out twice: {before}, and {how}");
        }
    }

    pub fn begins(&mut self, id: usize) -> usize {
        self.transactions.push(Transaction {
            id,
            records: [0; PARTITIONS],
            has_offsets: false,
            fate: CommitState::NotCommitted,
        });
        self.transactions.len() - 1
    }

    /// Adds records to a transaction, and returns the number of the first.
    pub fn sends(&mut self, transaction: usize, partition: usize, records: u32) -> u32 {
        let sent = &mut self.transactions[transaction].records[partition];
        *sent += records;
        *sent - records
    }

    pub fn has_offsets(&mut self, transaction: usize) {
        self.transactions[transaction].has_offsets = true;
    }

    pub fn commit_requested(&mut self, transaction: usize) {
        self.transactions[transaction].fate = CommitState::CommitRequested;
    }

    pub fn is_committed(&mut self, transaction: usize) {
        self.transactions[transaction].fate = CommitState::Committed;
        self.counts.committed += 1;
    }

    /// Records that the coordinator refused the commit because the transaction was aborted.
    pub fn is_refused(&mut self, transaction: usize) {
        self.transactions[transaction].fate = CommitState::NotCommitted;
    }

    /// Checks a group's committed offset, which is the number of the transaction that committed it.
    pub fn check_offset(&mut self, id: usize, offset: usize) {
        let transaction = self.transactions.get_mut(offset).filter(|there| there.id == id && there.has_offsets);
        let transaction = transaction.unwrap_or_else(|| panic!("offset {offset} was never committed for id {id}"));
        assert_ne!(
            transaction.fate,
            CommitState::NotCommitted,
            "offset {offset} is there, and its transaction was not committed"
        );
        transaction.fate = CommitState::Committed;
    }

    /// The offset up to which consumers have read the partition. A consumer may start at any offset below it.
    pub fn end(&self, partition: usize) -> i64 {
        self.given[partition].end
    }

    /// Checks and records everything that a `read_committed` consumer has received for this range of offsets.
    pub fn read(&mut self, partition: usize, offsets: Range<i64>, records: &[(i64, RecordId)]) {
        let given = &mut self.given[partition];
        assert!(offsets.start <= given.end, "a reader has left something out");
        let place = || format!("partition {partition}, {offsets:?}");
        for &(offset, mark) in records {
            let fate = self.transactions[mark.transaction].fate;
            assert_ne!(
                fate,
                CommitState::NotCommitted,
                "{}: {mark:?} at {offset} was read, and was not committed",
                place()
            );
            assert!(
                offset >= given.end || given.records.contains_key(&offset),
                "{}: {mark:?} at {offset} was not there when this was read before",
                place()
            );
            let before = given.records.insert(offset, mark);
            assert!(before.is_none_or(|before| before == mark), "{}: {before:?} has become {mark:?}", place());
        }
        let known = given.records.range(offsets.clone()).count();
        assert_eq!(known, records.len(), "{}: something was read before, and is gone", place());
        given.end = given.end.max(offsets.end);
    }

    /// Checks that each transaction is in the log completely and in order, or not at all, and that no committed one is
    /// missing. All partitions must have been read to their ends. Each transactional id also commits offsets for a
    /// consumer group of its own; this returns the offset that each such group must have.
    pub fn verify_atomicity(&self, ids: usize) -> Vec<Option<usize>> {
        let mut found: BTreeMap<usize, [u32; PARTITIONS]> = BTreeMap::new();
        for (partition, given) in self.given.iter().enumerate() {
            let mut last = vec![None; ids];
            for (offset, mark) in &given.records {
                let records = &mut found.entry(mark.transaction).or_default()[partition];
                assert_eq!(mark.number, *records, "partition {partition}: {mark:?} at {offset} is out of order");
                *records += 1;
                let last = &mut last[self.transactions[mark.transaction].id];
                assert!(
                    *last <= Some(mark.transaction),
                    "partition {partition}: {mark:?} at {offset} comes after {last:?}"
                );
                *last = Some(mark.transaction);
            }
        }
        let mut offsets = vec![None; ids];
        for (number, transaction) in self.transactions.iter().enumerate() {
            match found.get(&number) {
                Some(records) => assert_eq!(
                    *records, transaction.records,
                    "of transaction {number} a part is committed; by partition, what is there and what was sent"
                ),
                None => {
                    assert_ne!(
                        transaction.fate,
                        CommitState::Committed,
                        "transaction {number} was committed, and is gone"
                    )
                }
            }
            if transaction.has_offsets && found.contains_key(&number) {
                offsets[transaction.id] = Some(number);
            }
        }
        offsets
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(transaction: usize, number: u32) -> RecordId {
        RecordId { transaction, number }
    }

    /// Transaction 0 has one record in partition 0, and two in partition 1.
    fn checker() -> TransactionChecker {
        let mut checker = TransactionChecker::default();
        let transaction = checker.begins(0);
        assert_eq!(
            [checker.sends(transaction, 0, 1), checker.sends(transaction, 1, 1), checker.sends(transaction, 1, 1)],
            [0, 0, 1]
        );
        checker
    }

    #[test]
    fn a_committed_transaction_is_there_as_a_whole() {
        let mut checker = checker();
        checker.has_offsets(0);
        checker.commit_requested(0);
        checker.is_committed(0);
        checker.read(0, 0..2, &[(0, mark(0, 0))]);
        checker.read(1, 0..3, &[(0, mark(0, 0)), (1, mark(0, 1))]);
        assert_eq!(checker.verify_atomicity(2), [Some(0), None]);
    }

    #[test]
    fn an_aborted_one_leaves_no_trace() {
        let mut checker = checker();
        checker.has_offsets(0);
        checker.read(0, 0..2, &[]);
        assert_eq!(checker.verify_atomicity(1), [None]);
    }

    #[test]
    #[should_panic(expected = "was not committed")]
    fn a_record_of_an_open_transaction_is_noticed() {
        checker().read(0, 0..1, &[(0, mark(0, 0))]);
    }

    #[test]
    #[should_panic(expected = "a part is committed")]
    fn a_torn_transaction_is_noticed() {
        let mut checker = checker();
        checker.commit_requested(0);
        checker.read(0, 0..2, &[(0, mark(0, 0))]);
        checker.read(1, 0..3, &[]);
        checker.verify_atomicity(1);
    }

    #[test]
    #[should_panic(expected = "was committed, and is gone")]
    fn a_lost_commit_is_noticed() {
        let mut checker = checker();
        checker.is_committed(0);
        checker.verify_atomicity(1);
    }

    #[test]
    #[should_panic(expected = "is out of order")]
    fn a_record_that_comes_twice_is_noticed() {
        let mut checker = checker();
        checker.commit_requested(0);
        checker.read(0, 0..2, &[(0, mark(0, 0)), (1, mark(0, 0))]);
        checker.verify_atomicity(1);
    }

    #[test]
    #[should_panic(expected = "was not there when this was read before")]
    fn what_appears_behind_a_reader_is_noticed() {
        let mut checker = checker();
        checker.commit_requested(0);
        checker.read(0, 0..2, &[]);
        checker.read(0, 0..2, &[(0, mark(0, 0))]);
    }

    #[test]
    #[should_panic(expected = "and is gone")]
    fn what_disappears_behind_a_reader_is_noticed() {
        let mut checker = checker();
        checker.commit_requested(0);
        checker.read(0, 0..2, &[(0, mark(0, 0))]);
        checker.read(0, 0..2, &[]);
    }
}
