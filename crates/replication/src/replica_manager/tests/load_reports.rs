//! Tests of the load reports, and of the directory that an incoming replica gets.
use std::time::Duration;

use env::sim::disk::{Call, Fault};
use metadata::load_report::{LoadReceipt, REPLICAS_MAX, Rates};

use super::*;

const GIB: u64 = 1 << 30;

impl Broker {
    /// Assigns a partition without a directory to this broker: by a reassignment, or as a new one.
    fn add_partition(&mut self, index: i32, is_incoming: bool) {
        let assignment = Assignment {
            directories: [metadata::directory_id::UNASSIGNED; 2].into_iter().collect(),
            adding: is_incoming.then_some(NODE).into_iter().collect(),
            ..self.assignment(&[OTHER, NODE], 0, 0)
        };
        self.apply(assignment.to_record(TOPIC, index, MetadataVersion::NEWEST));
    }

    fn directory_of(&self, index: i32) -> String {
        self.replicas.partition("letters", index).unwrap().directory().path().display().to_string()
    }

    /// The next report, which the controller accepts.
    fn report(&self) -> LoadReport {
        let report = self.replicas.load_report();
        self.replicas.load_reporter().answered(Some(LoadReceipt::Accepted));
        report
    }

    fn grow(&self, index: i32) {
        let log = self.replicas.partition("letters", index).unwrap().log();
        let mut batch = BatchBuilder::default();
        (batch.base_offset, batch.partition_leader_epoch) = (log.ends().log_end, LeaderEpoch(0));
        batch.append(Timestamp(1), None, Some(b"value"));
        log.append_as_follower(&batch.build().into(), Timestamp(1)).unwrap();
    }
}

fn indexes(report: &LoadReport) -> Vec<i32> {
    report.replicas.iter().map(|((_, index), _)| *index).collect()
}

#[test]
fn reports_list_all_replicas_in_parts_and_then_only_changes() {
    simulate(Settings::seed(1), |world| async move {
        let mut broker = Broker::new(&world);
        assert!(!broker.report().is_complete, "it does not know its replicas yet");
        let count = REPLICAS_MAX as i32 + 100;
        (0..count).for_each(|index| broker.add_partition(index, index == count - 1));
        let (first, second) = (broker.report(), broker.report());
        assert_eq!((first.is_first, first.is_complete, first.replicas.len()), (true, false, REPLICAS_MAX));
        assert_eq!((second.is_first, second.is_complete, second.sequence), (false, true, first.sequence + 1));
        assert_eq!(BTreeSet::from_iter([indexes(&first), indexes(&second)].concat()), (0..count).collect());

        [count - 2, count - 1].into_iter().for_each(|index| broker.grow(index));
        broker.apply(broker.assignment(&[OTHER], 1, 0).to_record(TOPIC, count - 3, MetadataVersion::NEWEST));
        world.sleep(Duration::from_secs(60)).await;
        let urgent = broker.report();
        assert_eq!(indexes(&urgent), [count - 3, count - 1], "a removed and an incoming replica do not wait");
        assert!(urgent.replicas[0].1.is_none() && urgent.replicas[1].1.unwrap().size_bytes > 0);
        assert_eq!(indexes(&broker.report()), [count - 2]);
        assert!(broker.report().replicas.is_empty() && broker.report().replicas.is_empty());
    });
}

#[test]
fn everything_is_reported_again_to_a_controller_that_may_lack_something_and_nothing_to_kafka() {
    with_broker(|mut broker| {
        broker.add_partition(0, false);
        let reporter = broker.replicas.load_reporter();
        let is_whole = |report: LoadReport| report.is_first && report.is_complete && indexes(&report) == [0];
        assert!(is_whole(broker.report()) && !is_whole(broker.replicas.load_report()));
        reporter.lost();
        assert!(is_whole(broker.replicas.load_report()));
        reporter.answered(Some(LoadReceipt::SendAll));
        assert!(is_whole(broker.replicas.load_report()));
        reporter.answered(None);
        reporter.lost();
        let ignored = broker.report();
        assert!(ignored.replicas.is_empty() && !ignored.is_complete);
        assert!(is_whole(broker.report()), "the controller has answered again");
    });
}

#[test]
fn the_replicas_of_a_failed_directory_are_reported_as_gone() {
    simulate(Settings::seed(1), |world| async move {
        let host = world.host("broker");
        let mut broker = Broker::on(&host);
        broker.add_partition(0, false);
        world.sleep(Duration::from_secs(1)).await;
        assert!(broker.report().replicas[0].1.is_some());
        host.disk().inject(Fault::input_output(Call::SyncData));
        broker.grow(0);
        world.sleep(Duration::from_secs(1)).await;
        assert!(broker.report().replicas[0].1.is_none() && broker.report().replicas.is_empty());
    });
}

#[test]
fn only_fenced_brokers_are_reported_for_their_fetches() {
    with_broker(|mut broker| {
        broker.register(OTHER, false);
        broker.register(THIRD, true);
        [OTHER, THIRD, BrokerId(9)].into_iter().for_each(|id| broker.replicas.load_reporter().note_fetch(id));
        broker.register(OTHER, true);
        assert_eq!(broker.report().fenced_fetchers, [THIRD]);
        assert_eq!(broker.report().fenced_fetchers, []);
    });
}

#[test]
fn a_leader_reports_the_traffic_of_clients_since_it_leads_and_not_that_of_a_new_replica() {
    simulate(Settings::seed(1), |world| async move {
        let mut broker = Broker::new(&world);
        let following = broker.assignment(&[OTHER, NODE, THIRD], 0, 0);
        broker.assign(&following);
        let partition = broker.replicas.partition("letters", 0).unwrap();
        partition.count_consumed(GIB);
        world.sleep(Duration::from_secs(10)).await;
        assert_eq!(broker.report().replicas[0].1.unwrap().rates, None);

        let (isr, adding) = ([NODE].into_iter().collect(), [THIRD].into_iter().collect());
        broker.assign(&Assignment { leader: Some(NODE), leader_epoch: LeaderEpoch(1), isr, adding, ..following });
        partition.count_consumed(500);
        partition.count_sent_to_follower(OTHER, 1_000);
        partition.count_sent_to_follower(THIRD, GIB);
        world.sleep(Duration::from_secs(10)).await;
        assert_eq!(broker.report().replicas[0].1.unwrap().rates, Some(Rates { write: 0, read: 50, write_peak: 0 }));
        assert_eq!(partition.traffic().reassignment_bytes_out.value(), GIB);
    });
}

#[test]
fn incoming_replicas_go_where_most_is_free_and_new_partitions_where_the_fewest_are() {
    for (b_free_gib, is_a_cordoned, is_incoming, expected) in [
        (20, false, true, "/a/a/a/a"),
        (95, false, true, "/a/b/a/b"),
        (89, false, true, "/a/a/a/a"),
        (20, true, true, "/b/b/b/b"),
        (20, false, false, "/a/b/a/b"),
    ] {
        simulate(Settings::seed(1), move |world| async move {
            let host = world.host("broker");
            host.disk().mount("/a", 100 * GIB, 0);
            host.disk().mount("/b", 180 * GIB, (180 - b_free_gib) * GIB);
            let mut broker = Broker::on(&host);
            broker.replicas.placement().cordon(is_a_cordoned.then(|| "/a".into()).into_iter().collect());
            world.sleep(Duration::from_secs(1)).await;
            (0..4).for_each(|index| broker.add_partition(index, is_incoming));
            assert_eq!((0..4).map(|index| broker.directory_of(index)).collect::<String>(), expected);
            let [a, b] = broker.report().directories[..] else { panic!("there are two directories") };
            assert_eq!((a.takes_replicas, a.file_system, b.file_system), (!is_a_cordoned, 0, 1));
            assert_eq!((b.used_bytes / GIB, b.used_bytes + b.free_bytes), (180 - b_free_gib, 180 * GIB));
        });
    }
}

#[test]
fn the_reported_space_includes_what_was_appended_since_it_was_read() {
    simulate(Settings::seed(1), |world| async move {
        let mut broker = Broker::new(&world);
        broker.add_partition(0, true);
        world.sleep(Duration::from_secs(2)).await;
        let used_bytes = |report: &LoadReport| report.directories.iter().map(|it| it.used_bytes).sum::<u64>();
        let before = used_bytes(&broker.report());
        broker.grow(0);
        let report = broker.report();
        let size_bytes = report.replicas[0].1.unwrap().size_bytes;
        assert!(size_bytes > 0);
        assert_eq!(used_bytes(&report), before + size_bytes);
    });
}

#[test]
fn an_idle_broker_notices_that_others_fill_its_shared_file_system() {
    simulate(Settings::seed(1), |world| async move {
        let host = world.host("broker");
        let broker = Broker::on(&host);
        world.sleep(Duration::from_secs(2)).await;
        host.disk().set_free_bytes(7 * GIB);
        broker.report();
        world.sleep(Duration::from_secs(2)).await;
        let reported = broker.report().directories.into_iter().map(|it| (it.file_system, it.free_bytes));
        assert_eq!(reported.collect::<Vec<_>>(), [(0, 7 * GIB); 2]);
    });
}
