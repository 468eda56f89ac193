//! What is known of all transactions of a run: what each has written, whether its producer has asked to commit it, and what
//! readers of committed data were given. It judges every answer, and in the end whether each transaction has one outcome.
use std::collections::BTreeMap;
use std::ops::Range;

use super::PARTITIONS;

/// One record: the number of its transaction, and its place among the transaction's records of this partition.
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

/// What may become of a transaction.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum CommitState {
    /// Nobody has asked to commit it, or that was refused: no reader of committed data may see it.
    NotCommitted,
    /// The answer to its commit is not known.
    CommitRequested,
    Committed,
}

#[derive(Clone, Debug)]
struct Transaction {
    /// The transactional id.
    id: usize,
    /// How many records each partition was sent.
    records: [u32; PARTITIONS],
    has_offsets: bool,
    fate: CommitState,
}

/// What readers of committed data were given of one partition.
#[derive(Clone, Debug, Default)]
struct ReadRecords {
    records: BTreeMap<i64, RecordId>,
    /// All records below this offset have been read.
    end: i64,
}

/// How often producers have asked for a transactional id.
#[derive(Clone, Copy, Debug, Default)]
struct Takeovers {
    asked: u64,
    /// Questions without an answer.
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
    /// By transactional id.
    takeovers: BTreeMap<usize, Takeovers>,
    /// The producer ids and epochs that were given out, and what for.
    pairs: BTreeMap<(i64, i16), String>,
    pub counts: TransactionCounts,
}

impl TransactionChecker {
    // What producers tell.

    /// A producer asks for the transactional id. As long as [`TransactionChecker::takeovers`] returns the same number, nobody else
    /// can have got the id later.
    pub fn init_producer_id_sent(&mut self, id: usize) -> u64 {
        let takeovers = self.takeovers.entry(id).or_default();
        takeovers.asked += 1;
        takeovers.waiting += 1;
        // A question that is on its way already may arrive behind this one.
        takeovers.asked - u64::from(takeovers.waiting > 1)
    }

    pub fn init_producer_id_answered(&mut self, id: usize) {
        self.takeovers.entry(id).or_default().waiting -= 1;
    }

    /// A question that nobody waits for may still arrive.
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

    /// The coordinator has said that the transaction was aborted.
    pub fn is_refused(&mut self, transaction: usize) {
        self.transactions[transaction].fate = CommitState::NotCommitted;
    }

    /// A group has this offset, which is the number of the transaction that has committed it.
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

    // What readers tell.

    /// The offset up to which a partition was read. A reader may begin anywhere below.
    pub fn end(&self, partition: usize) -> i64 {
        self.given[partition].end
    }

    /// A reader of committed data got these records, and no others, for this range of offsets.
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

    /// Nothing may be open, and all partitions must be read to their ends. Each transaction must be there as a whole or
    /// not at all, in order, and committed ones must be there. Returns the offset of each transactional id's group.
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
