//! Tests which brokers count as differing from the others, and which deletions they hold back.

use metadata::configs::{BrokerConfigs, Layers, TopicConfig};
use metadata::ottla_configs::config_record;
use metadata::{Delta, Image, OperationState, Resource, shared_configs};
use protocol::MetadataRecord;
use protocol::register_broker_record::{BrokerEndpoint, BrokerFeature, RegisterBrokerRecord};
use record::BrokerId;

const FOREVER: &str = "log.retention.ms=-1";
/// Stands for the file of a broker that states nothing.
const OLDER: &str = "older";

fn apply(image: &mut Image, record: impl Into<MetadataRecord>) {
    image.apply(record.into(), &mut Delta::default()).unwrap();
}

/// Brokers from 1 on, each with the keys of one file. All of them are fenced.
fn cluster(files: &[&str]) -> Image {
    let mut image = Image::default();
    for (broker_id, file) in (1..).zip(files) {
        let fixed: BrokerConfigs = file.split(' ').filter_map(|line| line.split_once('=')).collect();
        let expiring = shared_configs::EXPIRING.map(|key| Some((key.to_owned(), fixed.value(key)?.to_owned())));
        let names = shared_configs::feature_names(&fixed, expiring.into_iter().flatten())
            .into_iter()
            .filter(|_| *file != OLDER);
        let features = names.map(|name| BrokerFeature { name, ..Default::default() }).collect();
        let security_protocol = i16::from(fixed.value("ssl").is_some());
        let end_points = vec![BrokerEndpoint { name: "CLIENTS".into(), security_protocol, ..Default::default() }];
        apply(&mut image, RegisterBrokerRecord { broker_id, features, end_points, fenced: true, ..Default::default() });
    }
    image
}

fn outvoted(image: &Image) -> Vec<i32> {
    image.config_mismatches().iter().filter(|it| it.is_outvoted).map(|it| it.broker.0).collect()
}

fn holding(image: &Image) -> Vec<i32> {
    image.brokers.iter().filter(|it| !image.held_deletions(it.id).is_empty()).map(|it| it.id.0).collect()
}

#[test]
fn the_most_common_value_counts_and_a_tie_deletes_the_least() {
    let cases: [(&[&str], &[i32], &[i32]); 9] = [
        (&[FOREVER, FOREVER, ""], &[3], &[3]),
        (&["", "", FOREVER], &[3], &[]),
        (&[FOREVER, ""], &[], &[2]),
        (&[FOREVER, "log.retention.hours=-1", "log.retention.minutes=-5"], &[], &[]),
        (&["log.cleanup.policy=delete,compact", "log.cleanup.policy=compact,delete"], &[], &[]),
        (&[OLDER, OLDER, FOREVER], &[], &[]),
        (&[OLDER, OLDER, OLDER, FOREVER, FOREVER, ""], &[6], &[6]),
        (&["", "", "message.max.bytes=100"], &[3], &[]),
        (&[OLDER, OLDER, "ssl=yes"], &[3], &[]),
    ];
    for (files, expected_outvoted, expected_holding) in cases {
        let image = cluster(files);
        assert_eq!((&outvoted(&image)[..], &holding(&image)[..]), (expected_outvoted, expected_holding), "{files:?}");
    }
}

#[test]
fn brokers_that_have_differed_since_they_joined_outvote_nobody() {
    let mut image = cluster(&[FOREVER, "", ""]);
    [2, 3].into_iter().for_each(|id| apply(&mut image, OperationState::differing_record(BrokerId(id), true)));
    assert_eq!((outvoted(&image), holding(&image)), (vec![2, 3], vec![2, 3]));
}

#[test]
fn a_dynamic_config_overrides_the_file_and_is_never_held_back() {
    let mut image = cluster(&[FOREVER, FOREVER, ""]);
    let message = image.config_mismatches()[0].to_string();
    assert!(message.starts_with("Broker 3 has log.retention.ms=604800000, but broker 1 has log.retention.ms=-1."));
    assert!(message.ends_with("`ottla config set broker default log.retention.ms=VALUE`."), "{message}");
    apply(&mut image, config_record(&Resource::BrokerDefault, None, "log.retention.ms", Some("5000")));
    assert_eq!(image.config_mismatches(), []);
    apply(&mut image, config_record(&Resource::Broker(BrokerId(2)), None, "log.retention.ms", Some("7")));
    assert_eq!((outvoted(&image), holding(&image)), (vec![2], vec![]));
    assert!(image.config_mismatches()[0].to_string().contains("`ottla config unset broker 2 log.retention.ms`"));
}

#[test]
fn the_held_values_delete_only_what_both_files_delete() {
    let peers = "log.cleanup.policy=compact log.retention.bytes=900 log.cleaner.min.compaction.lag.ms=60";
    let own = "log.retention.bytes=100 log.cleaner.delete.retention.ms=5";
    let held = cluster(&[peers, peers, own]).held_deletions(BrokerId(3));
    let fixed: BrokerConfigs = held.into_iter().map(|it| (it.key, it.held_at.unwrap())).collect();
    let config = TopicConfig::of(&Layers::of_brokers(&fixed));
    assert!(!config.cleanup.delete && !config.cleanup.compact);
    assert_eq!((config.retention_bytes, config.min_compaction_lag_ms), (Some(900), 60));
    assert_eq!(fixed.value("log.cleaner.delete.retention.ms"), Some("86400000"));
}

#[test]
fn a_shorter_expiry_is_held_back_unless_a_dynamic_value_that_brokers_follow_replaces_it() {
    for key in shared_configs::EXPIRING {
        let (long, short) = (format!("{key}=900"), format!("{key}=5"));
        assert_eq!(holding(&cluster(&[&short, &short, &long])), [] as [i32; 0]);
        let mut image = cluster(&[&long, &long, &short]);
        let message = image.held_deletions(BrokerId(3))[0].to_string();
        assert!(message.contains("So broker 3 uses 900,"), "{message}");
        apply(&mut image, config_record(&Resource::BrokerDefault, None, key, Some("7")));
        assert_eq!(holding(&image).is_empty(), key == "producer.id.expiration.ms");
    }
}
