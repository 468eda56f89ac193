//! Tests of the host with a minimal coordinator, on a real partition: races with elections and commits, and stalls.
#[path = "../../../replication/tests/interleavings/harness.rs"]
mod harness;

use std::rc::Rc;

use coordinator::runtime::PartitionWriter as _;
use record::{BatchBuilder, BatchView, BrokerId, Compression, Offset, Record, Timestamp};
use storage::batch_validation::Origin;

use self::harness::{FOLLOWER, NODE, Race, TOPIC, TestBroker, Work, in_many_orders};
use super::*;

/// Writes one record for each request, and responds once that is committed.
#[derive(Default)]
struct Tally {
    is_loaded: bool,
    waiting: Vec<(Offset, ResponseSender<Self>)>,
}

struct Mark;

impl CoordinatorRecord for Mark {
    fn batch(_: &[Self], now: Timestamp) -> (Vec<u8>, Origin) {
        let mut batch = BatchBuilder::new(Compression::None);
        batch.append(now, Some(b"key"), Some(b"value"));
        (batch.build(), Origin::Coordinator)
    }
}

impl Coordinator for Tally {
    type Record = Mark;
    type Response = ();

    const TOPIC: &'static str = TOPIC;
    const SERVES: &'static str = "tallies";

    fn replay(&mut self, _: &BatchView<'_>, _: &Record<'_>) -> Result<(), String> {
        Ok(())
    }

    fn loaded(&mut self, _: &mut PartitionLog, _: Offset, _: Offset, _: Now) -> Responses<Self> {
        self.is_loaded = true;
        Vec::new()
    }

    fn committed(&mut self, high_watermark: Offset) -> Responses<Self> {
        self.waiting.extract_if(.., |(end, _)| *end <= high_watermark).map(|(_, sender)| (sender, ())).collect()
    }

    fn next_deadline(&self) -> Option<Instant> {
        None
    }

    fn tick(&mut self, _: &mut PartitionLog, _: Now) -> Responses<Self> {
        Vec::new()
    }

    fn is_unloaded(&self) -> bool {
        false
    }

    fn resign(self) -> Responses<Self> {
        Vec::new()
    }
}

#[derive(Clone)]
struct Hosted {
    broker: Rc<TestBroker>,
    host: CoordinatorHost<Tally>,
}

impl Hosted {
    fn start() -> Self {
        let (broker, update) = TestBroker::start();
        let (env, replicas) = (broker.env.clone(), broker.replicas.clone());
        let host =
            CoordinatorHost::new(env, replicas, Box::new(Tally::default), Box::new(|_| {}), CoordinatorLimits::NONE);
        host.apply(&update);
        broker.process.run_all();
        Self { broker, host }
    }

    fn elect(&self, leader: Option<BrokerId>, epoch: i32, isr: &[BrokerId]) {
        let update = self.broker.election(leader, epoch, isr);
        self.broker.replicas.apply(&update);
        self.host.apply(&update);
    }

    fn shard(&self) -> Arc<Shard<Tally>> {
        self.host.shard(0).expect("the leader has a shard")
    }

    fn request(&self) -> oneshot::Receiver<()> {
        let (sender, response) = oneshot::channel();
        self.host.with(&self.shard(), |tally, log, _| {
            tally.waiting.push((log.append(&[Mark], true).expect("it leads"), sender));
            ((), Vec::new())
        });
        response
    }

    fn thread(&self, work: impl FnOnce(Self) + 'static) -> Work {
        let hosted = self.clone();
        Box::new(move || work(hosted))
    }

    fn check_after(&self, span: Duration) {
        self.broker.process.now.fetch_add(span.as_nanos() as u64, Ordering::SeqCst);
        self.host.check_progress();
    }

    fn lose_wake_ups(&self, name: &str) {
        self.broker.process.jobs(name).iter().for_each(|job| job.is_woken.0.store(false, Ordering::SeqCst));
    }

    #[track_caller]
    fn assert_serves_in(&self, epoch: i32) {
        self.broker.process.run_all();
        assert_eq!((self.shard().epoch().0, self.shard().read(|tally| tally.is_loaded)), (epoch, Some(true)));
    }
}

#[test]
fn a_late_request_for_a_resigned_shard_does_not_remove_its_successor() {
    in_many_orders(|| {
        let hosted = Hosted::start();
        let resigned = hosted.shard();
        hosted.elect(None, 1, &[NODE]);
        let request = hosted.thread(move |hosted| _ = hosted.host.with(&resigned, |_, _, _| ((), Vec::new())));
        let election = hosted.thread(|hosted| hosted.elect(Some(NODE), 2, &[NODE]));
        // No task runs before the check, since the host's own would repair the loss.
        Race {
            threads: vec![request, election],
            check: hosted.thread(|hosted| assert_eq!(hosted.shard().epoch().0, 2)),
        }
    });
}

#[test]
fn a_shard_appends_in_no_later_leader_epoch() {
    in_many_orders(|| {
        let hosted = Hosted::start();
        let shard = hosted.shard();
        let append = move |hosted: Hosted| {
            hosted.host.with(&shard, |_, log, _| (log.append(&[Mark], true), Vec::new()));
        };
        let election = hosted.thread(|hosted| hosted.elect(Some(NODE), 1, &[NODE]));
        let check = hosted.thread(|hosted| {
            let log = hosted.broker.partition().log();
            assert!(log.ends().log_end == Offset(0) || log.epoch_at(Offset(0)) == Some(LeaderEpoch(0)));
            hosted.assert_serves_in(1);
        });
        Race { threads: vec![hosted.thread(append), election], check }
    });
}

#[test]
fn a_commit_reaches_its_shard_while_the_host_s_task_runs() {
    in_many_orders(|| {
        let hosted = Hosted::start();
        let mut response = hosted.request();
        hosted.host.inner.wake.notify_one();
        let threads = ["committer", Tally::SERVES].map(|name| hosted.thread(move |it| it.broker.process.run(name)));
        let check = hosted.thread(move |hosted| {
            hosted.broker.process.run(Tally::SERVES);
            assert_eq!(response.try_recv(), Ok(()));
        });
        Race { threads: threads.into(), check }
    });
}

/// That is the order of events for a replica that is elected while it truncates its log.
#[test]
fn a_replica_that_leads_only_after_the_metadata_update_gets_a_shard() {
    let hosted = Hosted::start();
    hosted.elect(None, 1, &[NODE]);
    let update = hosted.broker.election(Some(NODE), 2, &[NODE]);
    hosted.host.apply(&update);
    hosted.broker.process.run_all();
    hosted.broker.replicas.apply(&update);
    hosted.assert_serves_in(2);
}

#[test]
fn the_check_makes_up_for_a_lost_notice_of_a_commit() {
    let hosted = Hosted::start();
    hosted.broker.partition().on_committed(Arc::new(|_| {}));
    let mut response = hosted.request();
    hosted.broker.process.run_all();
    assert!(response.try_recv().is_err());
    hosted.check_after(Duration::from_secs(1));
    hosted.broker.process.run_all();
    assert_eq!(response.try_recv(), Ok(()));
}

#[test]
fn the_check_wakes_the_committer_of_a_waiting_shard_and_nothing_when_idle() {
    let hosted = Hosted::start();
    let mut response = hosted.request();
    hosted.lose_wake_ups("committer");
    (0..2).for_each(|_| hosted.check_after(Duration::from_secs(1)));
    hosted.broker.process.run_all();
    assert_eq!(response.try_recv(), Ok(()));
    (0..2).for_each(|_| hosted.check_after(STALL_MIN));
    assert!(hosted.broker.process.jobs("").iter().all(|job| !job.is_woken.0.load(Ordering::SeqCst)));
    assert_eq!(hosted.host.notice(), None);
}

#[test]
fn a_shard_without_progress_is_shown_in_health_until_it_goes_on() {
    let hosted = Hosted::start();
    let notice_after_stall = || {
        hosted.check_after(Duration::ZERO);
        hosted.check_after(STALL_MIN / 2);
        assert_eq!(hosted.host.notice(), None);
        hosted.check_after(STALL_MIN / 2);
        hosted.host.notice().expect("the shard is stalled")
    };
    hosted.elect(Some(NODE), 1, &[NODE, FOLLOWER]);
    assert!(notice_after_stall().contains("tallies in letters-0 is stalled for over 30 s: its load cannot read"));
    hosted.assert_serves_in(1);
    assert_eq!(hosted.host.notice(), None);

    let _response = hosted.request();
    hosted.broker.process.run_all();
    assert!(notice_after_stall().contains("its records from offset 0 on are not committed"));
    hosted.elect(Some(NODE), 2, &[NODE]);
    hosted.assert_serves_in(2);
    assert_eq!(hosted.host.notice(), None);
}
