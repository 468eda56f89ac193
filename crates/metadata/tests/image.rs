//! Tests of metadata images: snapshots recreate them, and deltas list all their changes.

use std::collections::BTreeMap;

use bytes::Bytes;
use metadata::ottla_configs::config_record;
use metadata::{
    Broker, Delta, Directories, Endpoint, Image, MetadataVersion, Partition, QuotaEntity, QuotaEntityPart, Replicas,
    Resource, ScramCredential, ScramMechanism,
};
use proptest::prelude::*;
use protocol::broker_registration_change_record::BrokerRegistrationChangeRecord;
use protocol::feature_level_record::FeatureLevelRecord;
use protocol::partition_change_record::PartitionChangeRecord;
use protocol::producer_ids_record::ProducerIdsRecord;
use protocol::remove_topic_record::RemoveTopicRecord;
use protocol::remove_user_scram_credential_record::RemoveUserScramCredentialRecord;
use protocol::topic_record::TopicRecord;
use protocol::unregister_broker_record::UnregisterBrokerRecord;
use protocol::zk_migration_state_record::ZkMigrationStateRecord;
use protocol::{MetadataRecord, Uuid};
use record::{BrokerId, LeaderEpoch, TopicId};

fn topic_id(number: u8) -> TopicId {
    TopicId([number; 16])
}

fn partition(leader: i32, epoch: i32) -> Partition {
    Partition {
        replicas: Replicas::from(&[BrokerId(leader), BrokerId(leader + 1)]),
        directories: Directories::from(&[Uuid([1; 16]), Uuid([2; 16])]),
        isr: Replicas::from(&[BrokerId(leader)]),
        elr: Replicas::from(&[BrokerId(leader + 1)]),
        leader: Some(BrokerId(leader)),
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: epoch,
        ..Partition::default()
    }
}

fn broker(id: i32, epoch: i64) -> Broker {
    Broker {
        id: BrokerId(id),
        epoch,
        incarnation: Uuid([id as u8; 16]),
        endpoints: vec![Endpoint { listener: "PLAINTEXT".into(), host: "h".into(), port: 1, security_protocol: 0 }],
        features: BTreeMap::from([(MetadataVersion::FEATURE.to_owned(), 7..=33)]),
        rack: None,
        directories: vec![Uuid([1; 16])],
        cordoned: Some(Vec::new()),
        fenced: false,
        in_controlled_shutdown: false,
        journal_positions: Default::default(),
        has_lost_records: false,
        older_copies: Default::default(),
    }
}

/// Replays the records, skipping inconsistent ones, and returns the delta.
fn apply(image: &mut Image, records: impl IntoIterator<Item = MetadataRecord>) -> Delta {
    let mut delta = Delta::default();
    for record in records {
        let _ = image.apply(record, &mut delta);
    }
    delta
}

fn snapshot(image: &Image) -> impl Iterator<Item = MetadataRecord> {
    let values = metadata::batches(image.clone()).flatten();
    values.map(|value| MetadataRecord::decode(&value).expect("it was just written"))
}

/// Formats the parts of an image that a snapshot preserves, so that tests can compare them.
fn contents(image: &Image) -> String {
    let topics: Vec<_> =
        image.topics.iter().map(|topic| (topic, image.topics.by_name(&topic.name).is_some())).collect();
    let brokers: Vec<_> = image.brokers.iter().collect();
    let configs: Vec<_> = image.configs.iter().collect();
    let of_clients = (image.quotas.iter().collect::<Vec<_>>(), image.scram.iter().collect::<Vec<_>>());
    let rest = (image.metadata_version(), image.next_producer_id);
    format!("{topics:?} {brokers:?} {configs:?} {of_clients:?} {rest:?} {}", image.topics.partitions_count())
}

fn part(number: u8) -> QuotaEntityPart {
    match number {
        0 => QuotaEntityPart::Absent,
        1 => QuotaEntityPart::Default,
        _ => QuotaEntityPart::Named(format!("name-{number}")),
    }
}

fn name(number: u8) -> String {
    if number.is_multiple_of(2) { format!("t.{number}") } else { format!("t_{number}") }
}

fn topic(number: u8) -> MetadataRecord {
    TopicRecord { name: name(number), topic_id: Uuid([number; 16]), ..Default::default() }.into()
}

fn records() -> impl Strategy<Value = MetadataRecord> {
    let newest = MetadataVersion::NEWEST;
    prop_oneof![
        (0u8..12).prop_map(topic),
        (0u8..12, 0i32..70, 1i32..4, 0i32..9).prop_map(move |(topic, index, leader, epoch)| {
            partition(leader, epoch).to_record(topic_id(topic), index, newest).into()
        }),
        (0u8..12, 0i32..70, -2i32..4, proptest::option::of(1i32..4)).prop_map(|(topic, partition_id, leader, isr)| {
            let topic_id = Uuid([topic; 16]);
            let isr = isr.map(|id| vec![id]);
            PartitionChangeRecord { partition_id, topic_id, leader, isr, ..Default::default() }.into()
        }),
        (0u8..12)
            .prop_map(|number| { RemoveTopicRecord { topic_id: Uuid([number; 16]), ..Default::default() }.into() }),
        (0u8..12, 0u8..4, proptest::option::of("[a-z]{0,3}")).prop_map(|(topic, key, value)| {
            let resource = if topic == 0 { Resource::BrokerDefault } else { Resource::topic(&name(topic)) };
            let key = if key == 0 { "durability".to_owned() } else { format!("config.{key}") };
            config_record(&resource, (topic > 0).then(|| topic_id(topic)), &key, value.as_deref()).into()
        }),
        (1i32..4, 0i64..9).prop_map(move |(id, epoch)| broker(id, epoch).to_record(newest).into()),
        (1i32..4, 0i64..9, -1i8..2).prop_map(|(broker_id, broker_epoch, fenced)| {
            BrokerRegistrationChangeRecord { broker_id, broker_epoch, fenced, ..Default::default() }.into()
        }),
        (0u8..4, 0u8..4, proptest::option::of(1u32..9)).prop_map(|(user, client, limit)| {
            let entity = QuotaEntity { user: part(user), client_id: part(client), ip: QuotaEntityPart::Absent };
            metadata::quota_record(&entity, "producer_byte_rate", limit.map(f64::from)).into()
        }),
        (0u8..4, any::<bool>(), proptest::option::of(4096i32..9000)).prop_map(|(user, strong, iterations)| {
            let mechanism = if strong { ScramMechanism::Sha512 } else { ScramMechanism::Sha256 };
            let name = format!("user-{user}");
            let credential = |iterations| ScramCredential {
                salt: Bytes::from_static(b"salt"),
                stored_key: Bytes::from_static(b"stored"),
                server_key: Bytes::from_static(b"server"),
                iterations,
            };
            match iterations {
                Some(iterations) => credential(iterations).to_record(&(name, mechanism)).into(),
                None => {
                    let mechanism = mechanism.code();
                    RemoveUserScramCredentialRecord { name, mechanism, ..Default::default() }.into()
                }
            }
        }),
        (1i32..4).prop_map(|broker_id| UnregisterBrokerRecord { broker_id, ..Default::default() }.into()),
        // Below metadata version level 30, snapshots omit some of the fields that the tests compare.
        (30i16..34).prop_map(|feature_level| {
            let name = MetadataVersion::FEATURE.to_owned();
            FeatureLevelRecord { name, feature_level, ..Default::default() }.into()
        }),
        (0i64..5000).prop_map(|next_producer_id| ProducerIdsRecord { next_producer_id, ..Default::default() }.into()),
    ]
}

fn newest_level() -> MetadataRecord {
    FeatureLevelRecord { name: MetadataVersion::FEATURE.into(), feature_level: 33, ..Default::default() }.into()
}

/// Keeps the records that a controller could have written: each topic id is used once, and configs are of existing topics.
fn plausible(records: Vec<MetadataRecord>) -> Vec<MetadataRecord> {
    let mut image = Image::default();
    let mut kept = Vec::new();
    for record in std::iter::once(newest_level()).chain(records) {
        let is_doubtful = match &record {
            MetadataRecord::Topic(topic) => image.topics.by_id(TopicId(topic.topic_id.0)).is_some(),
            MetadataRecord::Config(config) if config.resource_type == Resource::TOPIC_TYPE => {
                image.topics.by_name(&config.resource_name).is_none()
            }
            _ => false,
        };
        if !is_doubtful && image.apply(record.clone(), &mut Delta::default()).is_ok() {
            kept.push(record);
        }
    }
    kept
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_snapshot_makes_the_same_image_again(records in proptest::collection::vec(records(), 0..400)) {
        let mut image = Image::default();
        apply(&mut image, plausible(records));
        let mut again = Image::default();
        apply(&mut again, snapshot(&image));
        prop_assert_eq!(contents(&again), contents(&image));
        for topic in image.topics.iter() {
            let colliding = |image: &Image| image.topics.colliding_with(&topic.name).cloned();
            prop_assert_eq!(colliding(&again), colliding(&image));
            prop_assert!(colliding(&image).is_some(), "every name here has a dot or an underscore");
        }
    }

    #[test]
    fn a_delta_names_all_that_differs(
        before in proptest::collection::vec(records(), 0..200),
        after in proptest::collection::vec(records(), 0..60),
    ) {
        let all = plausible(before.iter().chain(&after).cloned().collect());
        let split = plausible(before).len();
        let mut image = Image::default();
        apply(&mut image, all[..split].iter().cloned());
        let old = image.clone();
        let delta = apply(&mut image, all[split..].iter().cloned());

        let of = |image: &Image| -> BTreeMap<(TopicId, i32), Partition> {
            let partitions = image.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(move |(index, partition)| ((topic.id, index), (**partition).clone()))
            });
            partitions.collect()
        };
        let (old_partitions, partitions) = (of(&old), of(&image));
        let recreated: Vec<TopicId> = delta.topics_deleted.iter().map(|topic| topic.id).collect();
        for (place, partition) in &partitions {
            let is_new = old_partitions.get(place) != Some(partition);
            prop_assert!(!is_new || delta.partitions.contains(place), "{:?} is new or changed", place);
        }
        for place in &delta.partitions {
            prop_assert!(partitions.contains_key(place), "{:?} is in the delta but not in the image", place);
        }
        for place in old_partitions.keys().filter(|place| !partitions.contains_key(place)) {
            prop_assert!(recreated.contains(&place.0), "{:?} is gone", place);
        }
        for (resource, _) in image.configs.iter().chain(old.configs.iter()) {
            let differs = image.configs.of(resource) != old.configs.of(resource);
            prop_assert!(!differs || delta.configs.contains(resource), "{:?} differs", resource);
        }
    }
}

fn large(topics: u32, partitions: i32) -> Image {
    let mut image = Image::default();
    apply(&mut image, [newest_level()]);
    for number in 0..topics {
        let id = TopicId(u128::from(number).to_be_bytes());
        let topic = TopicRecord { name: format!("topic-{number}"), topic_id: Uuid(id.0), ..Default::default() };
        let partition = |index| partition(1, 0).to_record(id, index, MetadataVersion::NEWEST).into();
        apply(&mut image, std::iter::once(topic.into()).chain((0..partitions).map(partition)));
    }
    image
}

#[test]
fn a_large_topic_s_snapshot_comes_in_batches_of_bounded_size() {
    let image = large(2, 20_000);
    let batches: Vec<usize> =
        metadata::batches(image.clone()).map(|batch| batch.iter().map(Bytes::len).sum()).collect();
    assert!(batches.len() > 4 && batches.iter().all(|bytes| *bytes < 300 * 1024), "{batches:?}");
    let mut again = Image::default();
    apply(&mut again, snapshot(&image));
    assert_eq!(contents(&again), contents(&image));
}

#[test]
fn a_snapshot_proves_the_deletions_that_it_names_and_no_others() {
    let mut before = Image::default();
    apply(&mut before, [newest_level(), topic(1), topic(2)]);
    // The later metadata has deleted topic 1. It was recovered from a copy that did not have topic 2.
    let mut after = Image::default();
    let deletion = RemoveTopicRecord { topic_id: Uuid(topic_id(1).0), ..Default::default() };
    apply(&mut after, [newest_level(), topic(1), deletion.into()]);
    let mut loader = metadata::Loader::default();
    let [_, update] = [&before, &after].map(|image| {
        loader.begin_snapshot();
        snapshot(image).for_each(|record| loader.replay(record).expect("it fits"));
        loader.end_snapshot();
        loader.take_update().expect("no transaction is open")
    });
    assert!(update.image.removed.iter().eq([topic_id(1)]));
    assert_eq!(update.delta.topics_deleted.len(), 2);
    assert_eq!(update.delta.topics_missing, [topic_id(2)].into());
}

#[test]
fn what_a_migration_from_zookeeper_has_left_is_replayed_and_kept_in_snapshots() {
    let migrated = ZkMigrationStateRecord { zk_migration_state: 3, ..Default::default() };
    let entity = QuotaEntity { ip: QuotaEntityPart::Named("10.0.0.1".into()), ..Default::default() };
    let blocked = metadata::quota_record(&entity, "connection_creation_rate", Some(0.0));
    for record in [MetadataRecord::from(migrated), blocked.into()] {
        let mut image = Image::default();
        image.apply(record.clone(), &mut Delta::default()).expect("Kafka replays it");
        assert_eq!(snapshot(&image).last(), Some(record));
    }
}
