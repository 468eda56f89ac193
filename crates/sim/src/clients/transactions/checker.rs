//! What is known of all transactions of a run: what each has written, whether its producer has asked to commit it, and what
//! readers of committed data were given. It judges every answer, and in the end whether each transaction has one outcome.
use std::collections::BTreeMap;
use std::ops::Range;

use super::PARTITIONS;

/// One record: the number of its transaction, and its place among the transaction's records of this partition.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Mark {
    pub transaction: usize,
    pub number: u32,
}

impl Mark {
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
enum Fate {
    /// Nobody has asked to commit it, or that was refused: no reader of committed data may see it.
    Hidden,
    /// The answer to its commit is not known.
    Asked,
    Committed,
}

#[derive(Clone, Debug)]
struct Transaction {
    /// The transactional id.
    id: usize,
    /// How many records each partition was sent.
    records: [u32; PARTITIONS],
    has_offsets: bool,
    fate: Fate,
}

/// What readers of committed data were given of one partition.
#[derive(Clone, Debug, Default)]
struct Given {
    records: BTreeMap<i64, Mark>,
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
pub struct Counts {
    pub committed: u64,
    pub aborted: u64,
    /// Transactions that a producer has left open when it stopped.
    pub left: u64,
    /// Transactions that another producer or the timeout has ended first.
    pub fenced: u64,
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.committed += other.committed;
        self.aborted += other.aborted;
        self.left += other.left;
        self.fenced += other.fenced;
    }
}

#[derive(Default)]
pub struct Book {
    transactions: Vec<Transaction>,
    given: [Given; PARTITIONS],
    /// By transactional id.
    takeovers: BTreeMap<usize, Takeovers>,
    /// The producer ids and epochs that were given out, and what for.
    pairs: BTreeMap<(i64, i16), String>,
    pub counts: Counts,
}

impl Book {
    // What producers tell.

    /// A producer asks for the transactional id. As long as [`Book::takeovers`] returns the same number, nobody else
    /// can have got the id later.
    pub fn asks_for(&mut self, id: usize) -> u64 {
        let takeovers = self.takeovers.entry(id).or_default();
        takeovers.asked += 1;
        takeovers.waiting += 1;
        // A question that is on its way already may arrive behind this one.
        takeovers.asked - u64::from(takeovers.waiting > 1)
    }

    pub fn has_got(&mut self, id: usize) {
        self.takeovers.entry(id).or_default().waiting -= 1;
    }

    /// A question that nobody waits for may still arrive.
    pub fn may_be_asked_for(&mut self, id: usize) {
        self.takeovers.entry(id).or_default().asked += 1;
    }

    pub fn takeovers(&self, id: usize) -> u64 {
        self.takeovers.get(&id).map_or(0, |takeovers| takeovers.asked)
    }

    pub fn answered_pair(&mut self, pair: (i64, i16), how: String) {
        if let Some(before) = self.pairs.insert(pair, how.clone()) {
            panic!("the producer {pair:?} was given out twice: {before}, and {how}");
        }
    }

    pub fn begins(&mut self, id: usize) -> usize {
        self.transactions.push(Transaction { id, records: [0; PARTITIONS], has_offsets: false, fate: Fate::Hidden });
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

    pub fn asks_to_commit(&mut self, transaction: usize) {
        self.transactions[transaction].fate = Fate::Asked;
    }

    pub fn is_committed(&mut self, transaction: usize) {
        self.transactions[transaction].fate = Fate::Committed;
        self.counts.committed += 1;
    }

    /// The coordinator has said that the transaction was aborted.
    pub fn is_refused(&mut self, transaction: usize) {
        self.transactions[transaction].fate = Fate::Hidden;
    }

    /// A group has this offset, which is the number of the transaction that has committed it.
    pub fn offset_is(&mut self, id: usize, offset: usize) {
        let transaction = self.transactions.get_mut(offset).filter(|there| there.id == id && there.has_offsets);
        let transaction = transaction.unwrap_or_else(|| panic!("offset {offset} was never committed for id {id}"));
        assert_ne!(transaction.fate, Fate::Hidden, "offset {offset} is there, and its transaction was not committed");
        transaction.fate = Fate::Committed;
    }

    // What readers tell.

    /// The offset up to which a partition was read. A reader may begin anywhere below.
    pub fn end(&self, partition: usize) -> i64 {
        self.given[partition].end
    }

    /// A reader of committed data got these records, and no others, for this range of offsets.
    pub fn read(&mut self, partition: usize, offsets: Range<i64>, records: &[(i64, Mark)]) {
        let given = &mut self.given[partition];
        assert!(offsets.start <= given.end, "a reader has left something out");
        let place = || format!("partition {partition}, {offsets:?}");
        for &(offset, mark) in records {
            let fate = self.transactions[mark.transaction].fate;
            assert_ne!(fate, Fate::Hidden, "{}: {mark:?} at {offset} was read, and was not committed", place());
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
    pub fn judge(&self, ids: usize) -> Vec<Option<usize>> {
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
                    "partition {partition}: {mark:?} at {offset} comes behind {last:?}"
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
                    assert_ne!(transaction.fate, Fate::Committed, "transaction {number} was committed, and is gone")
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

    fn mark(transaction: usize, number: u32) -> Mark {
        Mark { transaction, number }
    }

    /// Transaction 0 has one record in partition 0, and two in partition 1.
    fn book() -> Book {
        let mut book = Book::default();
        let transaction = book.begins(0);
        assert_eq!(
            [book.sends(transaction, 0, 1), book.sends(transaction, 1, 1), book.sends(transaction, 1, 1)],
            [0, 0, 1]
        );
        book
    }

    #[test]
    fn a_committed_transaction_is_there_as_a_whole() {
        let mut book = book();
        book.has_offsets(0);
        book.asks_to_commit(0);
        book.is_committed(0);
        book.read(0, 0..2, &[(0, mark(0, 0))]);
        book.read(1, 0..3, &[(0, mark(0, 0)), (1, mark(0, 1))]);
        assert_eq!(book.judge(2), [Some(0), None]);
    }

    #[test]
    fn an_aborted_one_leaves_no_trace() {
        let mut book = book();
        book.has_offsets(0);
        book.read(0, 0..2, &[]);
        assert_eq!(book.judge(1), [None]);
    }

    #[test]
    #[should_panic(expected = "was not committed")]
    fn a_record_of_an_open_transaction_is_noticed() {
        book().read(0, 0..1, &[(0, mark(0, 0))]);
    }

    #[test]
    #[should_panic(expected = "a part is committed")]
    fn a_torn_transaction_is_noticed() {
        let mut book = book();
        book.asks_to_commit(0);
        book.read(0, 0..2, &[(0, mark(0, 0))]);
        book.read(1, 0..3, &[]);
        book.judge(1);
    }

    #[test]
    #[should_panic(expected = "was committed, and is gone")]
    fn a_lost_commit_is_noticed() {
        let mut book = book();
        book.is_committed(0);
        book.judge(1);
    }

    #[test]
    #[should_panic(expected = "is out of order")]
    fn a_record_that_comes_twice_is_noticed() {
        let mut book = book();
        book.asks_to_commit(0);
        book.read(0, 0..2, &[(0, mark(0, 0)), (1, mark(0, 0))]);
        book.judge(1);
    }

    #[test]
    #[should_panic(expected = "was not there when this was read before")]
    fn what_appears_behind_a_reader_is_noticed() {
        let mut book = book();
        book.asks_to_commit(0);
        book.read(0, 0..2, &[]);
        book.read(0, 0..2, &[(0, mark(0, 0))]);
    }

    #[test]
    #[should_panic(expected = "and is gone")]
    fn what_disappears_behind_a_reader_is_noticed() {
        let mut book = book();
        book.asks_to_commit(0);
        book.read(0, 0..2, &[(0, mark(0, 0))]);
        book.read(0, 0..2, &[]);
    }
}
