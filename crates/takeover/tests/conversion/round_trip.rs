//! Nodes that are adopted, run and given back.
use std::path::Path;

use bytes::Bytes;
use env::Disk;
use env::sim::{self, World};
use protocol::kraft_version_record::KRaftVersionRecord;
use protocol::voters_record::{Voter, VotersRecord};
use protocol::{Message, MetadataRecord, Uuid};
use record::control_records::ControlKind;
use record::{LeaderEpoch, Offset, TopicId};
use storage::{Identity, LogDir};
use takeover::conversion::{self, GiveBackOptions, GiveBackOutcome, Owner};

use super::kafka_files::{self, BROKER_EPOCH, NOW, SNAPSHOT, feature, id_of, metadata_batch};
use super::test_node::{BROKER, COMBINED, CONTROLLER, TestNode, differences, settings, with_world};

/// Appends to the metadata log and to `letters` as a running node does, and is then killed.
pub async fn run_and_kill(world: &World, node: &TestNode, record: MetadataRecord) -> TestNode {
    let host = world.host_with_disk("node", node.disk.fork());
    let env = host.env();
    let open = |path: &str| LogDir::open(&env, Path::new(path), &Identity { cluster_id: None, node_id: 1 }, settings());
    let (metadata, logs) = (open("/a/metadata").unwrap(), open("/a").unwrap());
    assert!(logs.properties().was_clean);
    assert_eq!(logs.read_broker_epoch().map(|it| it.epoch), Some(BROKER_EPOCH));
    assert_eq!((metadata.id(), logs.id()), (id_of("/a"), id_of("/a")));
    for log in [metadata.log(TopicId::METADATA, 0).unwrap(), logs.log(id_of("letters"), 0).unwrap()] {
        let end = log.ends().log_end;
        log.append_as_follower(&Bytes::from(metadata_batch(end.0, 7, std::slice::from_ref(&record))), NOW).unwrap();
        while log.ends().durable_end == end {
            world.sleep(std::time::Duration::from_millis(1)).await;
        }
    }
    let disk = host.disk().fork();
    host.kill();
    node.on(disk)
}

#[test]
fn a_broker_that_was_migrated_from_zookeeper_is_adopted_and_given_back() {
    with_world(|world| {
        // The second directory was added after the migration, so it has version 1.
        for (layout, migrated) in [(BROKER, &["/m", "/a"][..]), (COMBINED, &["/a"])] {
            let mut files = layout.kafka_files(&[]);
            for directory in migrated {
                let text = kafka_files::meta_properties(directory).replace("node.id", "broker.id");
                files.insert(format!("{directory}/meta.properties"), text.replace("version=1", "version=0").into());
            }
            let node = TestNode::with_files(world, layout, &files);
            let refusals = node.configured(|config| config.node_id = 2).adopt().unwrap_err();
            assert_eq!(refusals.0[0].code, "foreign-directory");
            node.adopt().unwrap();
            node.assert_adopted();
            node.give_back().unwrap();
            assert!(node.lets_kafka_start());
        }
    });
}

#[test]
fn damaged_records_are_given_back_only_on_request_and_are_named() {
    sim::simulate(sim::Settings::seed(1), |world| async move {
        let node = TestNode::of_kafka(&world, BROKER);
        let mut rotten = kafka_files::segments()[0].clone();
        *rotten.last_mut().unwrap() ^= 1;
        node.write("/a/letters-0/00000000000000000000.log", &rotten);
        node.adopt().unwrap();
        let host = world.host_with_disk("node", node.disk.durable_image());
        let identity = Identity { cluster_id: None, node_id: 1 };
        let logs = LogDir::open(&host.env(), Path::new("/a"), &identity, settings()).unwrap();
        let log = logs.log(id_of("letters"), 0).unwrap();
        logs.read_cold(&log, Offset(1), 9000, Offset(4), true).await.unwrap().unwrap_err();
        world.sleep(std::time::Duration::from_secs(1)).await;
        let node = node.on(host.disk().fork());
        host.kill();

        let refusal = node.give_back().unwrap_err().to_string();
        assert!(refusal.contains("offsets 1 to 1") && refusal.contains("--keep-damaged"), "{refusal}");
        for is_dry_run in [true, false] {
            let options = GiveBackOptions { is_dry_run, keeps_damaged: true, set_aside: None };
            let damaged = conversion::give_back(&node.env(), &node.config, &options).unwrap().damaged;
            let named: Vec<_> = damaged.iter().map(|it| (&*it.topic, it.first_offset, it.last_offset)).collect();
            assert_eq!(named, [("letters", 1, 1)]);
        }
        assert_eq!(node.files()["/a/letters-0/00000000000000000000.log"], rotten);
    });
}

#[test]
fn every_layout_is_adopted_and_given_back_twice_with_the_same_files() {
    with_world(|world| {
        for layout in [COMBINED, BROKER, CONTROLLER] {
            let node = TestNode::of_kafka(world, layout);
            let (original, without_key) = (node.files(), node.configured(|config| config.is_takeover = false));
            assert_eq!(conversion::owner(&node.env(), &node.config), Owner::Kafka);
            assert!(!conversion::is_taking_over(&node.env(), &without_key.config));
            node.adopt().unwrap();
            node.assert_adopted();
            assert!(conversion::is_taking_over(&node.env(), &without_key.config));
            let adopted = node.files();
            let report = without_key.give_back().unwrap();
            assert_eq!((report.outcome, report.kafka_release), (GiveBackOutcome::GivenBack, Some("3.9")));
            let (given_back, log) = (node.files(), format!("{}/__cluster_metadata-0", layout.metadata));
            let of_log: Vec<_> = given_back.keys().filter_map(|path| path.strip_prefix(&format!("{log}/"))).collect();
            assert_eq!(of_log, [SNAPSHOT, "00000000000000000004.log", "quorum-state"]);
            assert_eq!(given_back[&format!("{log}/{SNAPSHOT}")], original[&format!("{log}/{SNAPSHOT}")]);
            assert_eq!(given_back[&format!("{log}/00000000000000000004.log")], kafka_files::metadata_tail(&[]));
            // Outside the metadata log Kafka has its files again, and none of Ottla's.
            let changed = differences(&given_back, &original);
            let is_new = |path: &&String| !original.contains_key(*path) && !path.starts_with(&log);
            assert_eq!(changed.iter().find(is_new), None);
            let is_data = |path: &&String| path.ends_with(".log") || path.ends_with(".txnindex");
            assert_eq!(changed.iter().filter(is_data).find(|path| !path.starts_with(&log)), None);

            assert_eq!(node.give_back().unwrap().outcome, GiveBackOutcome::AlreadyKafkas);
            assert_eq!(node.files(), given_back);
            node.adopt().unwrap();
            node.assert_adopted();
            assert!(node.files().keys().eq(adopted.keys()), "{:?}", differences(&node.files(), &adopted));
            node.give_back().unwrap();
            assert_eq!(differences(&node.files(), &given_back), [""; 0]);
        }
    });
}

#[test]
fn what_a_killed_node_has_only_in_its_journals_is_given_back() {
    sim::simulate(sim::Settings::seed(1), |world| async move {
        let (node, record) = (TestNode::of_kafka(&world, COMBINED), feature("group.version", 1));
        node.adopt().unwrap();
        let node = run_and_kill(&world, &node, record.clone()).await;
        let before = node.files();
        let dry_run = GiveBackOptions { is_dry_run: true, ..GiveBackOptions::default() };
        assert_eq!(conversion::give_back(&node.env(), &node.config, &dry_run).unwrap().kafka_release, Some("4.0"));
        assert_eq!(node.files(), before);
        node.give_back().unwrap();
        let appended = |base| metadata_batch(base, 7, std::slice::from_ref(&record));
        let files = node.files();
        let metadata = &files["/a/__cluster_metadata-0/00000000000000000004.log"];
        assert_eq!(*metadata, [kafka_files::metadata_tail(&[]), appended(6)].concat());
        let segments = files.iter().filter(|(path, _)| path.starts_with("/a/letters-0/") && path.ends_with(".log"));
        let letters: Vec<u8> = segments.flat_map(|(_, bytes)| bytes.clone()).collect();
        assert_eq!(letters, [kafka_files::segments().concat(), appended(4)].concat());
    });
}

/// The topic's own config arrives with the metadata, long after the directory is opened.
#[test]
fn an_adopted_log_keeps_its_old_records_until_it_is_configured() {
    sim::simulate(sim::Settings::seed(1), |world| async move {
        let node = TestNode::of_kafka(&world, COMBINED);
        node.adopt().unwrap();
        let host = world.host_with_disk("node", node.disk.fork());
        let (env, identity) = (host.env(), Identity { cluster_id: None, node_id: 1 });
        let retention_check = std::time::Duration::from_secs(1);
        let logs = LogDir::open(&env, Path::new("/a"), &identity, storage::Settings { retention_check, ..settings() });
        let log = logs.as_ref().unwrap().log(id_of("letters"), 0).unwrap();
        world.sleep(10 * retention_check).await;
        assert_eq!(log.ends().log_start, Offset(1));
        log.configure(storage::LogConfig::default());
        world.sleep(10 * retention_check).await;
        assert!(log.ends().log_start > Offset(1), "the default retention deletes these records");
    });
}

#[test]
fn a_snapshot_that_the_log_does_not_continue_is_handled_as_by_kafka() {
    with_world(|world| {
        let (layout, log) = (CONTROLLER, "/m/__cluster_metadata-0");
        // The name of the snapshot, and the segment that is given back.
        for (name, base, is_empty) in [
            ("00000000000000000009-0000000006.checkpoint", 9, true),
            ("00000000000000000005-0000000006.checkpoint", 5, true),
            ("00000000000000000003-0000000002.checkpoint", 0, false),
        ] {
            let mut files = layout.kafka_files(&[]);
            let snapshot = files.remove(&format!("{log}/{SNAPSHOT}")).unwrap();
            files.insert(format!("{log}/{name}"), snapshot);
            let node = TestNode::with_files(world, layout, &files);
            node.adopt().unwrap();
            node.give_back().unwrap();
            assert_eq!(node.files()[&format!("{log}/{base:020}.log")].is_empty(), is_empty, "{name}");
        }
    });
}

#[test]
fn records_that_were_set_aside_go_where_the_operator_says() {
    with_world(|world| {
        let node = TestNode::of_kafka(world, COMBINED);
        node.adopt().unwrap();
        node.write("/b/set-aside/numbers-0.1.cut-1/00000000000000000000.log", b"truncated");
        node.write("/a/metadata.old.1/vote-0", b"old");
        let to = |path: &str| GiveBackOptions { set_aside: Some(path.into()), ..GiveBackOptions::default() };
        let before = node.files();
        for options in [GiveBackOptions::default(), to("/b/inside")] {
            let refusals = conversion::give_back(&node.env(), &node.config, &options).unwrap_err();
            assert!(refusals.to_string().contains("--set-aside"), "{refusals}");
            assert_eq!(node.files(), before);
        }
        assert_eq!(conversion::give_back(&node.env(), &node.config, &to("/kept")).unwrap().set_aside.len(), 2);
        let files = node.on(node.disk.durable_image()).files();
        let moved = format!("/kept/{}/set-aside/numbers-0.1.cut-1/00000000000000000000.log", id_of("/b"));
        assert_eq!(files[&moved], b"truncated");
        assert_eq!(files[&format!("/kept/{}/metadata.old.1/vote-0", id_of("/a"))], b"old");
        assert!(node.disk.read_dir(Path::new("/b/set-aside")).is_err());
    });
}

#[test]
fn the_metadata_log_of_a_node_that_never_joined_is_removed() {
    with_world(|world| {
        let mut files = CONTROLLER.kafka_files(&[]);
        files.retain(|path, _| !path.contains("__cluster_metadata-0"));
        let node = TestNode::with_files(world, CONTROLLER, &files);
        let identity = Identity { cluster_id: Some(String::new()), node_id: 1 };
        LogDir::format(&node.env(), Path::new("/m/metadata"), &identity, &settings()).unwrap();
        assert_eq!(node.give_back().unwrap().outcome, GiveBackOutcome::AdoptionUndone);
        assert_eq!(node.files(), files);
    });
}

/// After `ottla quorum rejoin` the metadata log has another id than its directory.
#[test]
fn a_directory_without_partitions_gets_the_id_of_its_voter() {
    with_world(|world| {
        let voter = Voter { voter_id: 1, voter_directory_id: Uuid(id_of("voter").0), ..Default::default() };
        let (mut version, mut voters) = (Vec::new(), Vec::new());
        KRaftVersionRecord { kraft_version: 1, ..Default::default() }.encode(0, &mut version).unwrap();
        VotersRecord { voters: vec![voter], ..Default::default() }.encode(0, &mut voters).unwrap();
        let records = [(ControlKind::KRaftVersion, version), (ControlKind::KRaftVoters, voters)];
        for (layout, id, stale) in [(CONTROLLER, "voter", None), (COMBINED, "/a", Some(id_of("voter").to_string()))] {
            let (mut files, directory) = (layout.kafka_files(&[]), layout.metadata);
            let segment = files.get_mut(&format!("{directory}/__cluster_metadata-0/00000000000000000005.log")).unwrap();
            segment.extend(record::builder::control_batch(Offset(6), LeaderEpoch(5), NOW, &records));
            let node = TestNode::with_files(world, layout, &files);
            node.adopt().unwrap();
            let properties = format!("ottla.format=2\ncluster.id=\nnode.id=1\ndirectory.id={}\n", id_of("voter"));
            node.write(&format!("{directory}/metadata/meta.properties"), properties.as_bytes());
            assert_eq!(node.give_back().unwrap().stale_voter_directory_id, stale);
            let text = |name: &str| String::from_utf8(node.files()[&format!("{directory}/{name}")].clone()).unwrap();
            assert!(text("meta.properties").contains(&format!("directory.id={}\n", id_of(id))));
            assert!(text("__cluster_metadata-0/quorum-state").contains(r#""data_version":1"#));
        }
    });
}
