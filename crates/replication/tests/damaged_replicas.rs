//! Tests that a corrupt replica gets a new log only if the other replicas are in sync, and keeps its old one meanwhile.
use std::sync::Arc;

use env::sim::{Settings, World, simulate};
use metadata::configs::BrokerConfigs;
use metadata::{Delta, Image, MetadataVersion, Partition as Assignment, Update, directory_id};
use protocol::Uuid;
use protocol::topic_record::TopicRecord;
use record::{BrokerId, LeaderEpoch, Offset, TopicId, TopicPartition};
use replication::{Replicas, ReplicationSettings};
use storage::{ConfiguredDir, Identity, LogConfig, LogDir, LogDirs};

const NODE: BrokerId = BrokerId(1);
const OTHER: BrokerId = BrokerId(2);
const TOPIC: TopicId = TopicId([7; 16]);
const ELSEWHERE: Uuid = Uuid([9; 16]);

fn apply(replicas: &Replicas, image: &mut Image, directory: Uuid, isr: &[BrokerId], leader: BrokerId, epoch: i32) {
    let partition = Assignment {
        replicas: [NODE, OTHER].into_iter().collect(),
        directories: [directory, ELSEWHERE].into_iter().collect(),
        isr: isr.iter().copied().collect(),
        leader: Some(leader),
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: epoch,
        ..Assignment::default()
    };
    let mut delta = Delta::default();
    image.apply(partition.to_record(TOPIC, 0, MetadataVersion::NEWEST).into(), &mut delta).expect("it fits");
    replicas.apply(&Update { image: Arc::new(image.clone()), delta });
}

/// A broker with one log, the metadata of its topic, and the id of its directory.
fn with_log(world: &World, is_damaged: bool) -> (Replicas, Image, Uuid) {
    let env = world.host("broker").env();
    let identity = Identity { cluster_id: None, node_id: NODE.0 };
    let directory = LogDir::open(&env, "/data".as_ref(), &identity, storage::Settings::default()).expect("empty");
    let here = Uuid(directory.id().0);
    let name = TopicPartition::new("letters", 0);
    if is_damaged {
        directory.create_lost_log(name, TOPIC, LogConfig::default(), None).expect("the first");
    }
    let directories = LogDirs::new(vec![ConfiguredDir::new("/data".into(), Some(directory))]);
    let replicas = Replicas::new(env, NODE, ReplicationSettings::default(), directories, BrokerConfigs::default());
    let (mut image, mut delta) = (Image::default(), Delta::default());
    let topic = TopicRecord { name: "letters".into(), topic_id: Uuid(TOPIC.0), ..Default::default() };
    image.apply(topic.into(), &mut delta).expect("it fits");
    (replicas, image, here)
}

#[test]
fn a_damaged_replica_is_recreated_if_the_others_are_in_sync() {
    simulate(Settings::seed(1), |world| async move {
        let (replicas, mut image, here) = with_log(&world, true);
        let assignments = replicas.placement().assignments().clone();
        let faulty = || replicas.partition("letters", 0).expect("it is here").log().faulty_ranges().len();

        apply(&replicas, &mut image, here, &[NODE], NODE, 0);
        replicas.give_up_damaged(); // No other replica has the records, so the corrupt one stays.
        apply(&replicas, &mut image, here, &[NODE, OTHER], NODE, 1);
        replicas.give_up_damaged();
        assert_eq!(assignments.next(10).await, [((TOPIC, 0), directory_id::LOST)]);

        apply(&replicas, &mut image, directory_id::LOST, &[NODE, OTHER], NODE, 2);
        assert_eq!(faulty(), 1, "the cluster counts on it still");
        apply(&replicas, &mut image, directory_id::LOST, &[OTHER], OTHER, 3);
        assert_eq!(faulty(), 0);
        let ends = replicas.partition("letters", 0).expect("it is here").log().ends();
        assert_eq!((ends.log_start, ends.log_end), (Offset(0), Offset(0)), "to be filled by the other");
        assert_eq!(assignments.next(10).await, [((TOPIC, 0), here)]);

        world.sleep(std::time::Duration::from_secs(1)).await;
        let strays = || replicas.directories().online().map(LogDir::strays_count).sum::<usize>();
        replicas.damage_reported(Default::default());
        assert_eq!(strays(), 1, "the old log stays during the copy");
        apply(&replicas, &mut image, here, &[NODE, OTHER], OTHER, 4);
        replicas.damage_reported(Default::default());
        assert_eq!(strays(), 1, "the old log stays until its records are confirmed");
    });
}

#[test]
fn a_replica_whose_damage_has_passed_after_it_was_reported_as_lost_gets_its_directory_back() {
    simulate(Settings::seed(1), |world| async move {
        let (replicas, mut image, here) = with_log(&world, false);
        let assignments = replicas.placement().assignments().clone();
        apply(&replicas, &mut image, directory_id::UNASSIGNED, &[NODE, OTHER], OTHER, 0);
        assert_eq!(assignments.next(10).await, [((TOPIC, 0), here)]);
        apply(&replicas, &mut image, directory_id::LOST, &[OTHER], OTHER, 1);
        replicas.give_up_damaged();
        tokio::select! { biased;
            told = assignments.next(10) => assert_eq!(told, [((TOPIC, 0), here)]),
            () = world.sleep(std::time::Duration::from_secs(1)) => panic!("the replica stays lost"),
        }
    });
}

#[test]
fn a_damaged_leader_does_not_wait_for_a_move_that_it_blocks() {
    simulate(Settings::seed(1), |world| async move {
        let (replicas, mut image, here) = with_log(&world, true);
        let (dead, new) = (BrokerId(3), BrokerId(4));
        let partition = Assignment {
            replicas: [NODE, OTHER, new, dead].into_iter().collect(),
            directories: [here, ELSEWHERE, ELSEWHERE, ELSEWHERE].into_iter().collect(),
            isr: [NODE, OTHER].into_iter().collect(),
            adding: [new].into_iter().collect(),
            removing: [dead].into_iter().collect(),
            leader: Some(NODE),
            ..Assignment::default()
        };
        let mut delta = Delta::default();
        image.apply(partition.to_record(TOPIC, 0, MetadataVersion::NEWEST).into(), &mut delta).expect("it fits");
        replicas.apply(&Update { image: Arc::new(image), delta });
        replicas.give_up_damaged();
        assert_eq!(replicas.placement().assignments().next(10).await, [((TOPIC, 0), directory_id::LOST)]);
    });
}
