//! Bad input. Each refusal names its remedy, and leaves every file as it was.
use std::path::Path;

use env::Disk;
use env::sim::{self, World};
use metadata::{OperationState, Resource};
use protocol::MetadataRecord;
use protocol::remove_topic_record::RemoveTopicRecord;
use protocol::zk_migration_state_record::ZkMigrationStateRecord;
use takeover::conversion::{self, Adoption, Refusals};

use super::kafka_files::{self, CLUSTER_ID, Files, feature, id_of};
use super::round_trip::run_and_kill;
use super::test_node::{BROKER, COMBINED, CONTROLLER, Layout, TestNode, VOLUME_BYTES, settings, with_world};

const LOG: &str = "/a/__cluster_metadata-0";

#[track_caller]
fn assert_refused<T>(node: &TestNode, run: fn(&TestNode) -> Result<T, Refusals>, code: &str, remedy: &str) {
    let before = node.files();
    let Err(refusals) = run(node) else { panic!("it is not refused: {code}, {remedy}") };
    assert!(refusals.0.iter().any(|it| it.code == code && it.remedy.contains(remedy)), "{code}: {refusals:?}");
    assert!(node.files() == before, "files have changed: {refusals}");
}

/// Checks that `ottla takeover check` would report it too.
#[track_caller]
fn assert_not_adopted(node: &TestNode, code: &str, remedy: &str) {
    assert_refused(node, TestNode::adopt, code, remedy);
    let survey = |node: &TestNode| match conversion::survey(&node.env(), &node.config, &settings(), false).refusals {
        refusals if refusals.is_empty() => Ok(()),
        refusals => Err(Refusals(refusals)),
    };
    assert_refused(node, survey, code, remedy);
}

fn changed(world: &World, layout: Layout, change: impl FnOnce(&mut Files)) -> TestNode {
    let mut files = layout.kafka_files(&[]);
    change(&mut files);
    TestNode::with_files(world, layout, &files)
}

fn with_file(world: &World, path: &str, bytes: impl Into<Vec<u8>>) -> TestNode {
    changed(world, COMBINED, |files| drop(files.insert(path.to_owned(), bytes.into())))
}

fn migration(zk_migration_state: i8) -> MetadataRecord {
    MetadataRecord::ZkMigrationState(ZkMigrationStateRecord { zk_migration_state, ..Default::default() })
}

fn tiered(topic: &str, value: &str) -> MetadataRecord {
    let resource = Resource::topic(topic);
    MetadataRecord::Config(metadata::ottla_configs::config_record(
        &resource,
        None,
        "remote.storage.enable",
        Some(value),
    ))
}

#[test]
fn a_kafka_that_was_killed_is_refused() {
    with_world(|world| {
        let node = changed(world, COMBINED, |files| drop(files.remove("/b/.kafka_cleanshutdown")));
        assert_not_adopted(&node, "unclean-shutdown", "Kafka");
        let index = "/m/__cluster_metadata-0/00000000000000000005.index".to_owned();
        let controller = changed(world, CONTROLLER, |files| drop(files.insert(index, vec![0; 4096])));
        assert_not_adopted(&controller, "unclean-shutdown", "stop it with SIGTERM");
        // Kafka 4.4 leaves the index like that after a clean stop too.
        controller.write("/m/__cluster_metadata-0/00000000000000000006.snapshot", &[0; 10]);
        controller.adopt().unwrap();
    });
}

#[test]
fn a_program_that_still_runs_is_refused_and_may_be_surveyed() {
    with_world(|world| {
        let node = changed(world, COMBINED, |files| files.retain(|path, _| !path.ends_with(".kafka_cleanshutdown")));
        let _of_kafka = node.disk.lock(Path::new("/b"), ".lock").unwrap();
        assert_refused(&node, TestNode::adopt, "in-use", "stop that process");
        let before = node.files();
        let survey = conversion::survey(&node.env(), &node.config, &settings(), true);
        assert_eq!(
            (survey.is_running, survey.refusals, survey.cluster_id.as_deref()),
            (true, vec![], Some(CLUSTER_ID))
        );
        assert_eq!(node.files(), before);
        for locked in ["/a", "/b", "/a/metadata"] {
            let node = TestNode::of_kafka(world, COMBINED);
            node.adopt().unwrap();
            let _of_ottla = node.disk.lock(Path::new(locked), ".lock").unwrap();
            assert_refused(&node, TestNode::give_back, "in-use", "stop that process");
        }
    });
}

#[test]
fn a_kafka_that_votes_after_the_survey_keeps_its_directories() {
    with_world(|world| {
        let node = TestNode::of_kafka(world, COMBINED);
        let mut expected = node.files();
        let adoption = Adoption::begin(&node.env(), &node.config, &settings()).unwrap().unwrap();
        let (path, vote) = (format!("{LOG}/quorum-state"), kafka_files::QUORUM_STATE.replace(":7,", ":8,"));
        node.write(&path, vote.as_bytes());
        expected.insert(path, vote.into());
        assert_eq!(adoption.run().unwrap_err().0[0].code, "in-use");
        assert_eq!(node.files(), expected);
    });
}

#[test]
fn the_metadata_log_decides_whether_the_cluster_can_be_joined() {
    with_world(|world| {
        let with = |last: &[MetadataRecord]| TestNode::with_files(world, BROKER, &BROKER.kafka_files(last));
        for (record, code, remedy) in [
            (migration(1), "zookeeper", "finalize"),
            (migration(2), "zookeeper", "finalize"),
            (feature("metadata.version", 20), "old-release", "kafka-features.sh upgrade"),
            (feature("metadata.version", 34), "unknown-feature", "release of Ottla"),
            (feature("share.version", 3), "unknown-feature", "release of Ottla"),
            (feature("confluent.metadata.version", 1), "unknown-feature", "release of Ottla"),
            (tiered("letters", "TRUE"), "tiered-storage", "ottla.tier.url"),
        ] {
            assert_not_adopted(&with(&[record]), code, remedy);
        }
        let topic_id = protocol::Uuid(id_of("empty").0);
        let removed = MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id, ..Default::default() });
        let turned_off = [tiered("letters", "true"), tiered("letters", "false"), tiered("empty", "true"), removed];
        with(&turned_off).adopt().unwrap();
        with(&[migration(1), migration(3)]).adopt().unwrap();
        for supported in metadata::supported_features::FEATURES.iter().filter(|it| it.name != "kraft.version") {
            let node = with(&[feature(supported.name, *supported.versions.end())]);
            node.adopt().unwrap();
            assert!(node.give_back().unwrap().kafka_release.is_some(), "{}", supported.name);
        }
    });
}

#[test]
fn a_damaged_metadata_log_or_vote_is_refused() {
    with_world(|world| {
        let (segment, vote) = (format!("{LOG}/00000000000000000005.log"), format!("{LOG}/quorum-state"));
        let changes: [&dyn Fn(&mut Files); 5] = [
            &|files| *files.get_mut(&segment).unwrap().last_mut().unwrap() ^= 1,
            &|files| files.get_mut(&segment).unwrap().truncate(70),
            &|files| drop(files.remove(&format!("{LOG}/00000000000000000000.log"))),
            &|files| files.get_mut(&vote).unwrap().truncate(20),
            &|files| drop(files.remove(&vote)),
        ];
        for change in changes {
            assert_not_adopted(&changed(world, COMBINED, change), "damaged", "start Kafka");
        }
    });
}

#[test]
fn directories_that_do_not_belong_together_are_refused() {
    with_world(|world| {
        let of_b = kafka_files::meta_properties("/b");
        for (text, code, remedy) in [
            (of_b.replace("node.id=1", "node.id=2"), "foreign-directory", "server.properties"),
            (of_b.replace(CLUSTER_ID, "another"), "foreign-directory", "server.properties"),
            (kafka_files::meta_properties("/a"), "foreign-directory", "server.properties"),
            (of_b.replace("directory.id", "#"), "old-release", "3.9"),
            (format!("version=0\nbroker.id=1\ncluster.id={CLUSTER_ID}\n"), "zookeeper", "migrate"),
            ("\0\0\0".to_owned(), "offline-directory", "log.dirs"),
        ] {
            assert_not_adopted(&with_file(world, "/b/meta.properties", text), code, remedy);
        }
        let node = TestNode::of_kafka(world, COMBINED);
        assert_not_adopted(&node.configured(|config| config.node_id = 2), "foreign-directory", "server.properties");
        assert_not_adopted(
            &node.configured(|config| config.log_dirs.push("/c".into())),
            "offline-directory",
            "log.dirs",
        );
        let swapped = node.configured(|config| config.metadata_log_dir = Some("/b".into()));
        assert_not_adopted(&swapped, "unknown-folder", "metadata.log.dir");
        let twice = changed(world, COMBINED, |files| {
            files.retain(|path, _| !path.starts_with("/b/metadata.old"));
            kafka_files::add_partition(files, "/b", "letters");
        });
        assert_not_adopted(&twice, "duplicate-partition", "remove");

        // The operator has left a directory out, and has put it back after the adoption.
        node.configured(|config| config.log_dirs.truncate(1)).adopt().unwrap();
        assert_not_adopted(&node, "mixed-directories", "log.dirs");
        assert_refused(&node, TestNode::give_back, "mixed-directories", "log.dirs");
    });
}

#[test]
fn an_interrupted_conversion_is_repaired_only_with_all_of_its_directories() {
    with_world(|world| {
        let node = TestNode::of_kafka(world, COMBINED);
        node.disk.crash_in(sim::disk::Call::CreateFile, "meta.properties.next", 0);
        node.adopt().unwrap_err();
        let node = node.on(node.disk.kill());
        let without_b = node.configured(|config| config.log_dirs.truncate(1));
        let swapped = node.configured(|config| config.metadata_log_dir = Some("/b".into()));
        for node in [without_b, swapped] {
            assert_not_adopted(&node, "mixed-directories", "log.dirs");
            assert_refused(&node, TestNode::give_back, "mixed-directories", "log.dirs");
        }
    });
}

#[test]
fn what_blocks_one_log_in_the_last_directory_blocks_the_node() {
    with_world(|world| {
        let mut old_format = kafka_files::segments()[0].clone();
        old_format[16] = 1;
        let future = format!("/b/letters-0.{}-future/00000000000000000000.log", "a".repeat(32));
        for (path, bytes, code) in [
            ("/b/metadata.old-0/00000000000000000000.log", old_format, "old-message-format"),
            ("/b/metadata.old-0/00000000000000000000.log.swap", Vec::new(), "unfinished-compaction"),
            (&future, Vec::new(), "move"),
            ("/a/metadata/notes", Vec::new(), "unknown-folder"),
        ] {
            assert_not_adopted(&with_file(world, path, bytes), code, "");
        }
    });
}

#[test]
fn a_full_disk_is_refused_in_both_directions() {
    with_world(|world| {
        for full in BROKER.directories() {
            let node = TestNode::of_kafka(world, BROKER);
            node.disk.mount(full, VOLUME_BYTES, VOLUME_BYTES);
            assert_not_adopted(&node, "no-space", "free");
            node.disk.mount(full, VOLUME_BYTES, 0);
            node.adopt().unwrap();
            node.disk.mount(full, VOLUME_BYTES, VOLUME_BYTES);
            assert_refused(&node, TestNode::give_back, "no-space", "free");
        }
    });
}

#[test]
fn there_is_no_way_back_after_finish_or_in_a_cluster_of_ottla() {
    sim::simulate(sim::Settings::seed(1), |world| async move {
        let node = TestNode::of_kafka(&world, COMBINED);
        let is_open = |node: &TestNode| conversion::is_way_back_open(&node.env(), &node.config);
        assert!(!is_open(&node));
        node.adopt().unwrap();
        assert!(is_open(&node));
        for (record, code) in [
            (OperationState::takeover_finished_record(), "finished"),
            (OperationState::created_record(), "not-taken-over"),
        ] {
            let node = run_and_kill(&world, &node, MetadataRecord::Config(record)).await;
            assert_refused(&node, TestNode::give_back, code, "MirrorMaker");
            assert!(!is_open(&node));
        }
    });
}

#[test]
fn a_node_that_may_have_lost_metadata_or_a_directory_is_not_given_back() {
    with_world(|world| {
        let adopted = TestNode::of_kafka(world, COMBINED);
        adopted.adopt().unwrap();
        let segment = "/a/metadata/__cluster_metadata-0.1/00000000000000000004.log";
        let node = adopted.fork();
        node.write(segment, &node.disk.visible(segment).unwrap()[..100]);
        assert_refused(&node, TestNode::give_back, "damaged", "start Ottla");
        let node = adopted.fork();
        node.write("/a/metadata/vote-0", b"");
        node.write("/a/metadata/vote-1", b"");
        assert_refused(&node, TestNode::give_back, "damaged", "start Ottla");
        // The flag of a voter that must catch up before it votes is bit 0 of the twelfth byte.
        let (node, mut vote) = (adopted.fork(), adopted.disk.visible("/a/metadata/vote-0").unwrap());
        vote[11] |= 1;
        let (covered, rest) = vote.split_at_mut(50 + CLUSTER_ID.len());
        rest[..4].copy_from_slice(&record::crc32c(covered).to_be_bytes());
        node.write("/a/metadata/vote-0", &vote);
        node.write("/a/metadata/vote-1", &vote);
        assert_refused(&node, TestNode::give_back, "no-metadata", "start Ottla");
        let node = adopted.fork();
        node.write("/b/metadata/vote-0", b"a copy");
        assert_refused(&node, TestNode::give_back, "unknown-folder", "move it out");
        let node = adopted.fork();
        env::disk::remove_dir_all(&node.disk, Path::new("/b")).unwrap();
        assert_refused(&node, TestNode::give_back, "offline-directory", "log.dirs");
    });
}
