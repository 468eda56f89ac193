//! Tests the record checker with short histories of one producer and one consumer. Where the broker misbehaves, the
//! checker must panic with the reason.
use std::panic::{AssertUnwindSafe, catch_unwind};

use env::sim::{Disk, SeededRng};
use record::{BatchMut, Offset};

use super::*;

const TOPIC: Uuid = Uuid::ZERO;
const START: Instant = Instant(0);

struct History {
    checker: RecordChecker,
    sent: Vec<BuiltBatch>,
    marks: u64,
    found: FetchedLog,
}

/// Creates the history of a topic with one partition on these brokers.
fn history(broker_history: BrokerHistory) -> History {
    let mut checker = RecordChecker::new(broker_history, Duration::from_secs(1));
    let plan = TopicPlan {
        name: "orders",
        partitions: 1,
        promise: Guarantee::Durable,
        retention: None,
        delete_retention: None,
        configs: Vec::new(),
    };
    checker.topic_created(TOPIC, &plan);
    let found = FetchedLog { log_start: 0, from: 0, log_end: 0, batches: Vec::new(), records: Vec::new(), now: START };
    History { checker, sent: Vec::new(), marks: 0, found }
}

fn heard(checker: &RecordChecker) -> Receipt {
    Receipt { generation: checker.generation(), at: START }
}

impl History {
    fn send(&mut self, batches: usize) {
        let mut chance = SeededRng::new(1);
        for _ in 0..batches {
            let sequence = self.sent.last().map_or(0, |made| sequence_after(made.key.sequence, made.records));
            let key = BatchKey { producer_id: 7, producer_epoch: 0, sequence };
            let marks = || {
                self.marks += 1;
                self.marks
            };
            let made = crate::clients::batches::make(&mut chance, key, 0, marks);
            self.checker.sent(TOPIC, 0, &made, START);
            self.sent.push(made);
        }
    }

    fn acknowledge(&mut self, batch: usize, offset: i64) {
        let heard = heard(&self.checker);
        self.checker.acknowledged(TOPIC, 0, self.sent[batch].key, offset, heard);
    }

    /// Fetches this batch at the next offset of the log.
    fn read(&mut self, batch: usize) {
        let made = &self.sent[batch];
        self.read_bytes(batch, made.bytes.to_vec());
    }

    fn read_bytes(&mut self, batch: usize, mut bytes: Vec<u8>) {
        let (base, heard) = (self.found.log_end, heard(&self.checker));
        BatchMut::parse(&mut bytes).expect("a batch of ours").set_base_offset(Offset(base));
        let batch_view = BatchView::parse(&bytes).expect("a batch of ours");
        self.checker.read(TOPIC, 0, &FetchedBatch { batch: batch_view, high_watermark: i64::MAX }, heard);
        self.found.batches.push((base, self.sent[batch].key));
        self.found.log_end += i64::from(self.sent[batch].records);
    }

    fn offset(&self, batch: usize) -> i64 {
        self.sent[..batch].iter().map(|made| i64::from(made.records)).sum()
    }

    fn verify(&mut self) {
        self.checker.verify(TOPIC, 0, &self.found);
    }
}

/// Returns the checker's panic message for a history, or an empty string if it passes.
fn said(tell: impl FnOnce(&mut History)) -> String {
    let mut history = history(BrokerHistory::new(1, 1, None));
    history.send(4);
    let result = catch_unwind(AssertUnwindSafe(|| tell(&mut history)));
    result.err().map_or_else(String::new, |panic| *panic.downcast::<String>().expect("a panic with a message"))
}

/// Returns the checker's panic message if all four batches are acknowledged and only those in `read` are fetched.
fn said_of(read: &'static [usize]) -> String {
    said(|history| {
        (0..4).for_each(|batch| history.acknowledge(batch, history.offset(batch)));
        read.iter().for_each(|batch| history.read(*batch));
        history.verify();
    })
}

#[test]
fn a_log_with_all_that_was_acknowledged_is_sound() {
    assert_eq!(said_of(&[0, 1, 2, 3]), "");
}

#[test]
fn a_batch_that_is_lost_is_missed() {
    let said = said_of(&[0, 1, 2]);
    assert!(said.starts_with("all committed records") && said.contains("7/0/"), "{said}");
}

#[test]
fn a_batch_that_is_there_twice_is_noticed() {
    let said = said_of(&[0, 1, 2, 3, 3]);
    assert!(said.starts_with("the batches of a producer"), "{said}");
}

#[test]
fn batches_in_another_order_are_noticed() {
    let unacknowledged = |read: &'static [usize]| {
        said(|history| {
            read.iter().for_each(|batch| history.read(*batch));
            history.verify();
        })
    };
    assert_eq!(unacknowledged(&[0, 1, 2]), "", "the last has no response and may be gone");
    let reordered = unacknowledged(&[0, 2, 1, 3]);
    assert!(reordered.starts_with("the batches of a producer"), "{reordered}");
}

#[test]
fn an_offset_that_means_two_things_is_noticed() {
    let said = said(|history| {
        history.acknowledge(0, 0);
        history.found.log_end = 0;
        history.read(1);
    });
    assert!(said.starts_with("an offset always"), "{said}");
}

#[test]
fn a_batch_that_was_changed_on_its_way_is_noticed() {
    let said = said(|history| {
        let mut bytes = history.sent[0].bytes.to_vec();
        *bytes.last_mut().expect("a batch has bytes") ^= 1;
        history.read_bytes(0, bytes);
    });
    assert!(said.contains("is damaged"), "{said}");
}

#[test]
fn a_batch_that_nobody_has_sent_there_is_noticed() {
    let said = said(|history| {
        history.checker.topic(TOPIC).partitions[0] = Arc::default();
        history.read(0);
    });
    assert!(said.contains("was never sent there"), "{said}");
}

#[test]
fn an_acknowledged_batch_must_be_durable_on_each_disk_that_is_in_sync() {
    use std::io::IoSlice;
    use std::path::Path;

    use env::{Disk as _, OpenOptions};

    // The batch is written to the disks of the first two brokers, but not to that of the third.
    let said = |in_sync: usize| {
        let mut history =
            history(BrokerHistory::new(3, 1, Some(Arc::new(move |_| Some((0..in_sync).map(id_of).collect())))));
        history.send(4);
        let batch = history.sent.iter().position(|made| made.mark.is_some()).expect("not all are compressed");
        for broker in 0..3 {
            let disk = Disk::new(1);
            disk.watch_marks(MARK_PREFIX);
            let file = disk.open(Path::new("/log"), OpenOptions::CREATE_NEW).expect("a disk that works");
            file.write_all_at(&[IoSlice::new(&history.sent[batch].bytes)], 0).expect("a disk that works");
            disk.sync_dir(Path::new("/")).expect("a disk that works");
            if broker < 2 {
                file.sync_data().expect("a disk that works");
            }
            history.checker.broker_history.booted(broker, disk);
        }
        let acknowledged = catch_unwind(AssertUnwindSafe(|| history.acknowledge(batch, 0)));
        acknowledged
            .err()
            .map_or_else(String::new, |panic| *panic.downcast::<String>().expect("a panic with a message"))
    };
    assert_eq!(said(2), "");
    let lacking = said(3);
    assert!(
        lacking.starts_with("a record is acknowledged only") && lacking.ends_with("not durable on broker 3"),
        "{lacking}"
    );
}
