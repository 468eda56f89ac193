//! Tests of what happens to the log of a partition that has moved to other brokers.
use env::disk::replace_file;

use super::*;

const SERVED: (usize, usize) = (1, 0);
const STRAY: (usize, usize) = (0, 1);
const GONE: (usize, usize) = (0, 0);

impl Broker {
    /// The partition on two other brokers.
    fn elsewhere(&self, isr: &[BrokerId], leader_epoch: i32, lossy_epoch: i32) -> Assignment {
        Assignment { isr: isr.into(), ..self.assignment(&[OTHER, THIRD], leader_epoch, lossy_epoch) }
    }

    /// The partition while a reassignment adds this broker to the two others.
    fn adding(&self, isr: &[BrokerId], leader_epoch: i32, lossy_epoch: i32) -> Assignment {
        let mut assignment = self.assignment(&[OTHER, THIRD, NODE], leader_epoch, lossy_epoch);
        assignment.directories[2] = metadata::directory_id::UNASSIGNED;
        Assignment { isr: isr.into(), adding: [NODE].into_iter().collect(), ..assignment }
    }

    /// Starts on the logs that are there. Whether a log is a stray is in memory only, so this forgets it.
    fn start_with(&mut self, assignment: &Assignment, has_replaced_metadata: bool) {
        for directory in &self.directories {
            directory.strays().iter().for_each(|log| _ = directory.restore_stray(log));
        }
        let (env, all) = (self.replicas.env.clone(), self.replicas.directories().clone());
        self.replicas = Replicas::new(env, NODE, ReplicationSettings::default(), all, BrokerConfigs::default());
        let record = assignment.to_record(TOPIC, 0, MetadataVersion::NEWEST);
        self.image.apply(record.into(), &mut Delta::default()).unwrap();
        self.replicas.settle_strays(&self.image, has_replaced_metadata);
        self.replicas.apply(&Update { delta: Delta::of_all(&self.image), image: Arc::new(self.image.clone()) });
    }

    fn served_end(&self) -> Offset {
        self.replicas.partition("letters", 0).unwrap().log().ends().log_end
    }
}

#[test]
fn a_broker_that_returns_drops_its_log_once_the_isr_is_full() {
    with_broker(|mut broker| {
        broker.create_log(0, &[3]);
        broker.start_with(&broker.elsewhere(&[OTHER], 5, 0), false);
        assert_eq!(broker.logs(), STRAY);
        broker.assign(&Assignment { leader: None, ..broker.elsewhere(&[OTHER, THIRD], 6, 0) });
        broker.start_with(&broker.elsewhere(&[OTHER], 6, 0), false);
        assert_eq!(broker.logs(), STRAY);
        broker.assign(&broker.elsewhere(&[OTHER, THIRD], 6, 0));
        assert_eq!(broker.logs(), GONE);

        broker.create_log(0, &[3]);
        broker.start_with(&broker.elsewhere(&[OTHER, THIRD], 6, 0), false);
        assert_eq!(broker.logs(), GONE);
    });
}

#[test]
fn a_log_that_may_have_the_only_copy_stays_whatever_the_epochs_become() {
    for (case, leader_epoch, lossy_epoch, has_replaced_metadata) in [
        ("an unclean election since its last record", 5, 4, false),
        ("the metadata has gone back to its epoch", 3, 0, false),
        ("the metadata has gone back further", 1, 0, false),
        ("its metadata log was replaced", 5, 0, true),
    ] {
        with_broker(move |mut broker| {
            broker.create_log(0, &[3]);
            broker.start_with(&broker.elsewhere(&[OTHER, THIRD], leader_epoch, lossy_epoch), has_replaced_metadata);
            let later = broker.elsewhere(&[OTHER, THIRD], 9, lossy_epoch);
            broker.assign(&later);
            assert_eq!(broker.logs(), STRAY, "{case}");
            let repair_sources = usize::from(lossy_epoch > 0);
            assert_eq!(broker.replicas.kept_logs((TOPIC, 0)).len(), repair_sources, "{case}");
            broker.start_with(&later, false);
            assert_eq!(broker.logs(), STRAY, "after a restart: {case}");
            assert_eq!(broker.replicas.kept_logs((TOPIC, 0)).len(), repair_sources, "after a restart: {case}");
            replace_file(&*broker.replicas.env.disk, "/a/drop-strays".as_ref(), b"").unwrap();
            broker.start_with(&later, false);
            assert_eq!(broker.directories[0].strays_count(), 1, "nobody has confirmed its records: {case}");
            assert_eq!(broker.logs(), GONE, "{case}");
            broker.start_with(&later, false);
            assert!(broker.directories[0].read_kept_strays().unwrap().is_empty());
        });
    }
}

#[test]
fn a_waiting_log_stays_after_an_unclean_election_and_if_the_list_of_kept_logs_is_damaged() {
    with_broker(|mut broker| {
        broker.create_log(0, &[3]);
        broker.start_with(&broker.elsewhere(&[OTHER], 5, 0), false);
        broker.assign(&broker.elsewhere(&[OTHER, THIRD], 7, 7));
        assert_eq!(broker.logs(), STRAY);
        replace_file(&*broker.replicas.env.disk, "/a/kept-strays".as_ref(), b"\xff").unwrap();
        broker.start_with(&broker.elsewhere(&[OTHER, THIRD], 7, 0), false);
        assert_eq!(broker.logs(), STRAY);
    });
}

#[test]
fn a_log_goes_without_a_full_isr_only_if_its_broker_has_taken_part_in_the_move() {
    for (case, is_in_sync, is_adding, is_fenced, changes, expected) in [
        ("the move has completed", true, false, false, 1, GONE),
        ("the move was cancelled", false, true, false, 1, GONE),
        ("it was out of sync", false, false, false, 1, STRAY),
        ("it is fenced", true, false, true, 1, STRAY),
        ("a snapshot has skipped its absence", true, false, false, 3, STRAY),
    ] {
        with_broker(move |mut broker| {
            broker.register(NODE, false);
            broker.create_log(0, &[3]);
            let mut before = broker.adding(if is_in_sync { &[OTHER, NODE] } else { &[OTHER] }, 3, 0);
            before.adding.retain(|_| is_adding);
            broker.assign(&before);
            broker.register(NODE, is_fenced);
            broker.assign(&Assignment { partition_epoch: changes, ..broker.elsewhere(&[OTHER], 4, 0) });
            assert_eq!(broker.logs(), expected, "{case}");
            broker.assign(&broker.elsewhere(&[OTHER, THIRD], 4, 0));
            assert_eq!(broker.logs(), GONE, "{case}");
        });
    }
}

#[test]
fn a_waiting_log_is_the_replica_again_if_the_partition_comes_back() {
    with_broker(|mut broker| {
        broker.register(NODE, false);
        broker.create_log(1, &[3, 3]);
        broker.start_with(&broker.elsewhere(&[OTHER], 5, 0), false);
        broker.assign(&broker.adding(&[OTHER], 5, 0));
        assert_eq!((broker.logs(), broker.served_end()), (SERVED, Offset(2)));
        broker.assign(&broker.elsewhere(&[OTHER], 6, 0));
        assert_eq!(broker.logs(), STRAY, "the move was cancelled, and the ISR is still not full");
        broker.assign(&broker.adding(&[OTHER], 6, 0));
        broker.assign(&broker.adding(&[OTHER, THIRD], 6, 0));
        assert_eq!((broker.logs(), broker.served_end()), (SERVED, Offset(2)));
    });
}

#[test]
fn a_kept_log_stays_beside_the_new_replica_if_the_partition_comes_back() {
    with_broker(|mut broker| {
        broker.create_log(1, &[3, 3]);
        broker.start_with(&broker.elsewhere(&[OTHER, THIRD], 5, 5), false);
        let adding = broker.adding(&[OTHER, THIRD], 5, 5);
        broker.assign(&adding);
        assert_eq!((broker.logs(), broker.served_end()), ((1, 1), Offset(0)));
        broker.start_with(&adding, false);
        assert_eq!((broker.logs(), broker.served_end()), ((1, 1), Offset(0)), "after a restart");
    });
}
