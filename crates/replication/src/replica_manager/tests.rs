//! Tests of when a removed replica's log is deleted, and when it is kept as a stray log.
use env::sim::{Host, Settings, World, simulate};
use metadata::log_classifier::{FoundLog, LogClassifier, StrayAction};
use metadata::{Delta, MetadataVersion, Partition as Assignment, Update};
use protocol::Uuid;
use protocol::register_broker_record::RegisterBrokerRecord;
use protocol::remove_topic_record::RemoveTopicRecord;
use protocol::topic_record::TopicRecord;
use record::{BatchBuilder, LeaderEpoch, Offset, Timestamp, TopicId, TopicPartition};
use storage::{ConfiguredDir, Identity, LogConfig};

use super::*;

mod load_reports;
mod reassigned_logs;

const NODE: BrokerId = BrokerId(1);
const OTHER: BrokerId = BrokerId(2);
const THIRD: BrokerId = BrokerId(3);
const TOPIC: TopicId = TopicId([7; 16]);

struct Broker {
    replicas: Replicas,
    image: Image,
    directories: [LogDir; 2],
}

fn with_broker(test: impl FnOnce(Broker) + Send + 'static) {
    simulate(Settings::seed(1), |world| async move { test(Broker::new(&world)) });
}

impl Broker {
    fn new(world: &World) -> Self {
        Self::on(&world.host("broker"))
    }

    fn on(host: &Host) -> Self {
        let env = host.env();
        let identity = Identity { cluster_id: None, node_id: NODE.0 };
        let open = |path: &str| LogDir::open(&env, path.as_ref(), &identity, storage::Settings::default()).unwrap();
        let directories = ["/a", "/b"].map(open);
        let configured = directories.iter().map(|one| ConfiguredDir::new(one.path().into(), Some(one.clone())));
        let all = LogDirs::new(configured.collect());
        let replicas = Replicas::new(env, NODE, ReplicationSettings::default(), all, BrokerConfigs::default());
        let mut image = Image::default();
        let topic = TopicRecord { name: "letters".into(), topic_id: Uuid(TOPIC.0), ..Default::default() };
        image.apply(topic.into(), &mut Delta::default()).unwrap();
        Self { replicas, image, directories }
    }

    /// Makes a log with one record of each of these epochs.
    fn create_log(&self, directory: usize, epochs: &[i32]) {
        let name = TopicPartition::new("letters", 0);
        let log = self.directories[directory].create_log(name, TOPIC, LogConfig::default(), None).unwrap();
        for (offset, epoch) in (0..).zip(epochs) {
            let mut batch = BatchBuilder::default();
            (batch.base_offset, batch.partition_leader_epoch) = (Offset(offset), LeaderEpoch(*epoch));
            batch.append(Timestamp(1), None, Some(b"value"));
            log.append_as_follower(&batch.build().into(), Timestamp(1)).unwrap();
        }
    }

    fn assignment(&self, replicas: &[BrokerId], leader_epoch: i32, lossy_epoch: i32) -> Assignment {
        Assignment {
            replicas: replicas.into(),
            directories: replicas.iter().map(|_| Uuid(self.directories[0].id().0)).collect(),
            isr: [OTHER].into_iter().collect(),
            leader: Some(OTHER),
            leader_epoch: LeaderEpoch(leader_epoch),
            lossy_epoch: LeaderEpoch(lossy_epoch),
            ..Assignment::default()
        }
    }

    fn apply(&mut self, record: impl Into<protocol::MetadataRecord>) {
        let mut delta = Delta::default();
        self.image.apply(record.into(), &mut delta).unwrap();
        self.replicas.apply(&Update { image: Arc::new(self.image.clone()), delta });
    }

    fn register(&mut self, id: BrokerId, fenced: bool) {
        self.apply(RegisterBrokerRecord { broker_id: id.0, fenced, ..Default::default() });
    }

    fn assign(&mut self, assignment: &Assignment) {
        self.apply(assignment.to_record(TOPIC, 0, MetadataVersion::NEWEST));
    }

    /// Returns the numbers of served logs and of stray logs, once the replicas have confirmed all that they are asked.
    fn logs(&self) -> (usize, usize) {
        let settle = || self.replicas.strays.settle_all(|| Arc::new(self.image.clone()));
        for confirmation in settle() {
            confirmation.advance(Offset(i64::MAX), OTHER);
            confirmation.note_damage_saved();
        }
        settle();

        let sum = |count: fn(&LogDir) -> usize| self.directories.iter().map(count).sum();
        (sum(LogDir::logs_count), sum(LogDir::strays_count))
    }
}

#[test]
fn a_removed_replica_stays_if_the_leader_may_lack_its_records() {
    for (case, leader_epoch, lossy_epoch, has_fetched, strays) in [
        ("only ordinary failovers", 5, 3, false, 0),
        ("an outage since its last record", 5, 4, false, 1),
        ("it has fetched since the outage", 5, 4, true, 0),
        ("the metadata is older than its records", 2, 0, false, 1),
    ] {
        simulate(Settings::seed(1), move |world| async move {
            let mut broker = Broker::new(&world);
            broker.create_log(0, &[3]);
            broker.assign(&broker.assignment(&[NODE, OTHER], leader_epoch, lossy_epoch));
            if has_fetched {
                let partition = broker.replicas.partition("letters", 0).unwrap();
                let asked = partition.position(LeaderEpoch(leader_epoch)).unwrap();
                partition.learn_from_leader(&asked, Offset(1), Offset(0));
            }
            broker.assign(&broker.assignment(&[OTHER], leader_epoch, lossy_epoch));
            assert_eq!(broker.logs(), (0, strays), "{case}");
            broker.apply(RemoveTopicRecord { topic_id: Uuid(TOPIC.0), ..Default::default() });
            assert_eq!(broker.logs(), (0, 0), "strays go with their topic: {case}");
        });
    }
}

#[test]
fn a_log_that_a_copy_is_about_to_replace_cannot_be_truncated() {
    simulate(Settings::seed(1), move |world| async move {
        let broker = Broker::new(&world);
        broker.create_log(0, &[1, 1]);
        let log = broker.directories[0].log(TOPIC, 0).unwrap();
        let rewrites = log.begin_copy();
        assert!(log.seal(rewrites));
        assert_eq!(log.truncate_to(Offset(1)).await.unwrap(), Err(storage::TruncateError::Paused));
        log.end_copy();
        let truncated = log.truncate_to(Offset(1));
        assert!(!log.seal(rewrites), "a truncation is in progress");
        assert_eq!(truncated.await.unwrap(), Ok(Offset(1)));
        assert!(!log.seal(rewrites), "the log has changed");
    });
}

#[test]
fn a_topic_that_a_snapshot_lacks_is_deleted_only_on_proof() {
    for is_proven in [true, false] {
        simulate(Settings::seed(1), move |world| async move {
            let mut broker = Broker::new(&world);
            broker.create_log(0, &[0]);
            broker.assign(&broker.assignment(&[NODE, OTHER], 0, 0));
            let removed = metadata::RemovedTopics::of_lines(&if is_proven { TOPIC.to_string() } else { String::new() });
            let after = Image { removed, ..Image::default() };
            broker.replicas.apply(&Update { delta: Delta::between(&broker.image, &after), image: Arc::new(after) });
            assert!(broker.replicas.is_empty());
            assert_eq!(broker.logs(), (0, usize::from(!is_proven)));
        });
    }
}

#[test]
fn a_restarted_copy_is_not_judged_while_the_directory_of_its_replica_is_offline() {
    with_broker(|mut broker| {
        let mut assignment = broker.assignment(&[NODE], 1, 0);
        assignment.directories[0] = protocol::Uuid([9; 16]);
        let record = assignment.to_record(TOPIC, 0, MetadataVersion::NEWEST);
        broker.image.apply(record.into(), &mut Delta::default()).unwrap();

        let directory = broker.directories[1].id();
        let copy =
            |log_id| FoundLog { directory, log_id, topic_id: TOPIC, partition: 0, log_end: Offset(5), is_copy: true };
        let classifier = LogClassifier::new(&broker.image, NODE, [copy(1), copy(2)]);
        assert_eq!([classifier.fate(&copy(1)), classifier.fate(&copy(2))], [None, None]);
    });
}

#[test]
fn a_future_log_that_a_crash_has_left_unmarked_is_compared_with_its_replica() {
    with_broker(|mut broker| {
        let record = broker.assignment(&[NODE], 1, 0).to_record(TOPIC, 0, MetadataVersion::NEWEST);
        broker.image.apply(record.into(), &mut Delta::default()).unwrap();
        let log = |directory: usize, log_id, end, is_copy| {
            let directory = broker.directories[directory].id();
            FoundLog { directory, log_id, topic_id: TOPIC, partition: 0, log_end: Offset(end), is_copy }
        };

        for (end, is_compared) in [(5, true), (6, false)] {
            let unmarked = log(1, 2, end, false);
            let classifier =
                LogClassifier::new(&broker.image, NODE, [log(0, 1, 5, false), unmarked, log(1, 3, 0, true)]);
            assert_eq!(matches!(classifier.fate(&unmarked), Some(StrayAction::Deleted(_))), is_compared);
        }
    });
}

#[test]
fn a_log_in_another_directory_stays_if_the_replica_is_damaged() {
    simulate(Settings::seed(1), move |world| async move {
        let host = world.host("broker");
        let broker = Broker::on(&host);
        broker.create_log(0, &[1, 1]);
        broker.create_log(1, &[1, 1]);
        let replica = broker.directories[0].log(TOPIC, 0).unwrap().directory();
        for directory in &broker.directories {
            directory.close().await.unwrap().unwrap();
        }
        host.kill();
        env::disk::remove_dir_all(&host.disk(), &replica).unwrap();
        host.boot();

        let mut broker = Broker::on(&host);
        let record = broker.assignment(&[NODE, OTHER], 2, 2).to_record(TOPIC, 0, MetadataVersion::NEWEST);
        broker.image.apply(record.into(), &mut Delta::default()).unwrap();
        broker.replicas.settle_strays(&broker.image, false);
        broker.replicas.apply(&Update { delta: Delta::of_all(&broker.image), image: Arc::new(broker.image.clone()) });

        let replicas = Arc::new(broker.replicas);
        host.env().spawn.task("confirmation", Box::pin(confirmation::run(host.env(), Arc::downgrade(&replicas))));
        world.sleep(Duration::from_secs(70)).await;
        assert_eq!(broker.directories[1].strays_count(), 1);
        assert!(replicas.strays.notice().unwrap().contains("broker 1 cannot read offset 0"));
    });
}

#[test]
fn a_log_in_another_directory_is_deleted_only_if_the_replica_has_its_records() {
    for (of_replica, strays) in [([1, 1, 2], 0), ([1, 2, 2], 1)] {
        simulate(Settings::seed(1), move |world| async move {
            let mut broker = Broker::new(&world);
            broker.create_log(0, &of_replica);
            broker.create_log(1, &[1, 1]);
            let record = broker.assignment(&[NODE, OTHER], 2, 2).to_record(TOPIC, 0, MetadataVersion::NEWEST);
            broker.image.apply(record.into(), &mut Delta::default()).unwrap();
            broker.replicas.settle_strays(&broker.image, false);
            assert_eq!(broker.logs(), (1, strays));
        });
    }
}
