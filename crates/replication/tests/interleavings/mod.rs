//! The protocols by which requests wait for a partition, in many orders of their threads: the purgatory, the wait for
//! durability, and fetch watches.
mod harness;

use std::rc::Rc;
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use env::Instant;
use record::{BatchBuilder, Compression, Decompressor, LeaderEpoch, Offset, Timestamp};
use replication::Partition;
use replication::delayed_produce::{Outcome, PendingAppend, acknowledged};
use replication::fetch_watch::{Interest, NewsList, Watch};
use replication::leader::FollowerFetch;
use replication::partition::{Acks, AppendError};
use storage::batch_validation::Origin;

use self::harness::{FOLLOWER, NODE, Race, TestBroker, Work, in_many_orders};

const COMMITTER: &str = "committer";

fn append(partition: &Partition) -> Offset {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.append(Timestamp(1), None, Some(b"value"));
    let (bytes, origin) = (Bytes::from(batch.build()), Origin::Client { produce_version: 9 });
    partition.append(&bytes, origin, Acks::Leader, Timestamp(1), &mut Decompressor::default()).expect("it leads").end
}

/// Starts a task, and returns the channel that gets its result.
fn start<T: Send + 'static>(
    broker: &TestBroker,
    name: &'static str,
    task: impl Future<Output = T> + Send + 'static,
) -> mpsc::Receiver<T> {
    let (sender, result) = mpsc::channel();
    broker.env.spawn.task(name, Box::pin(async move { drop(sender.send(task.await)) }));
    result
}

/// A thread that runs the tasks or workers of this name while they are woken.
fn thread_of(broker: &Rc<TestBroker>, name: &'static str) -> Work {
    let broker = broker.clone();
    Box::new(move || broker.process.run(name))
}

/// A Produce request that has appended a record races with `other`, and must then end with an `is_expected` outcome.
fn produce_beside(acks: Acks, other: fn(&Rc<TestBroker>) -> Work, is_expected: fn(&Outcome) -> bool) {
    in_many_orders(move || {
        let (broker, _) = TestBroker::start();
        let (partition, clock) = (broker.partition(), broker.env.clock.clone());
        let end = append(&partition);
        let response = start(&broker, "produce", async move {
            let mut appends = [PendingAppend { partition, end, epoch: LeaderEpoch(0), outcome: Outcome::Pending }];
            acknowledged(&mut appends, acks, &*clock, Instant::NEVER).await;
            appends
        });
        let threads = vec![thread_of(&broker, "produce"), other(&broker)];
        let check = move || {
            broker.process.run("produce");
            let [append] = response.try_recv().expect("the Produce request has lost its wake-up");
            assert!(is_expected(&append.outcome), "{:?}", append.outcome);
            assert!(append.partition.log().ends().durable_end >= end || matches!(append.outcome, Outcome::Failed(_)));
        };
        Race { threads, check: Box::new(check) }
    });
}

#[test]
fn a_commit_wakes_the_produce_that_waits_for_durability() {
    produce_beside(Acks::Leader, |broker| thread_of(broker, COMMITTER), |it| matches!(it, Outcome::Acknowledged));
}

#[test]
fn a_commit_wakes_the_produce_that_waits_for_the_high_watermark() {
    produce_beside(Acks::All, |broker| thread_of(broker, COMMITTER), |it| matches!(it, Outcome::Acknowledged));
}

#[test]
fn a_lost_leadership_wakes_the_produce_that_waits() {
    let resign = |broker: &Rc<TestBroker>| -> Work {
        let (broker, update) = (broker.clone(), broker.election(None, 1, &[NODE]));
        Box::new(move || broker.replicas.apply(&update))
    };
    produce_beside(Acks::All, resign, |it| matches!(it, Outcome::Failed(AppendError::NotLeader)));
}

#[test]
fn an_append_during_a_commit_is_committed_too() {
    in_many_orders(|| {
        let (broker, _) = TestBroker::start();
        let partition = broker.partition();
        append(&partition);
        let threads = vec![thread_of(&broker, COMMITTER), Box::new(move || _ = append(&partition))];
        let check = move || {
            broker.process.run(COMMITTER);
            assert_eq!(broker.partition().ends(None).expect("it leads").high_watermark, Offset(2));
        };
        Race { threads, check: Box::new(check) }
    });
}

/// A consumer's Fetch races with the commit of a record, and must see that record in the end.
fn fetch_beside_a_commit(arms_before_reading: bool) {
    in_many_orders(move || {
        let (broker, _) = TestBroker::start();
        let (partition, clock, news) = (broker.partition(), broker.env.clock.clone(), Arc::<NewsList>::default());
        let (watch, end) = (Watch::new(&partition, &news, 0, Interest::Commits), append(&partition));
        let response = start(&broker, "fetch", async move {
            loop {
                news.take(&mut Vec::new());
                if arms_before_reading {
                    watch.id().arm(&partition);
                }
                if partition.ends(None).expect("it leads").high_watermark >= end {
                    return;
                }
                if !arms_before_reading {
                    watch.id().arm(&partition);
                }
                news.until_urgent(&*clock, Instant::NEVER).await;
            }
        });
        let threads = vec![thread_of(&broker, "fetch"), thread_of(&broker, COMMITTER)];
        let check = move || {
            broker.process.run("fetch");
            assert!(response.try_recv().is_ok(), "the Fetch request has lost its wake-up");
        };
        Race { threads, check: Box::new(check) }
    });
}

#[test]
fn a_commit_is_either_read_by_a_fetch_or_wakes_it() {
    fetch_beside_a_commit(true);
}

/// This shows that the orders which are tried include those that matter.
#[test]
#[should_panic(expected = "has lost its wake-up")]
fn a_watch_that_is_armed_only_after_the_read_misses_a_commit() {
    fetch_beside_a_commit(false);
}

#[test]
fn a_fetch_that_was_read_in_an_earlier_leader_epoch_commits_nothing() {
    let (broker, _) = TestBroker::start();
    let partition = broker.partition();
    broker.replicas.apply(&broker.election(Some(NODE), 2, &[NODE, FOLLOWER]));
    let end = append(&partition);
    broker.process.run_all();
    let fetch = FollowerFetch {
        follower: FOLLOWER,
        broker_epoch: -1,
        leader_epoch: LeaderEpoch(0),
        from: end,
        log_start: Offset(0),
        log_end: end,
        at: Instant(0),
    };
    for (read_in, high_watermark) in [(0, Offset(0)), (2, end)] {
        broker.replicas.follower_fetched(&partition, &FollowerFetch { leader_epoch: LeaderEpoch(read_in), ..fetch });
        assert_eq!(partition.ends(None).expect("it leads").high_watermark, high_watermark);
    }
}
