//! Compares the encoding of consumer group records with bytes that Kafka 4.4.0 wrote.

use coordinator::GroupRecord;
use coordinator::group::{ConsumerChange, Replayed};
use protocol::Uuid;
use protocol::consumer_group_current_member_assignment_value::{
    ConsumerGroupCurrentMemberAssignmentValue, TopicPartitions,
};
use protocol::consumer_group_member_metadata_value::ConsumerGroupMemberMetadataValue;
use protocol::consumer_group_metadata_value::ConsumerGroupMetadataValue;
use protocol::consumer_group_regular_expression_value::ConsumerGroupRegularExpressionValue;
use protocol::consumer_group_target_assignment_member_value::{
    ConsumerGroupTargetAssignmentMemberValue, TopicPartition,
};

use crate::support::formatting::hex;
use protocol::consumer_group_target_assignment_metadata_value::ConsumerGroupTargetAssignmentMetadataValue;

/// One record of each type, with its expected key and value in hex.
fn records() -> Vec<(ConsumerChange, &'static str, &'static str)> {
    let topic_id = Uuid((1u128 << 64 | 2).to_be_bytes());
    let member_id = || "m".to_owned();
    let assigned =
        TopicPartitions { topic_id, partitions: vec![0, 1], assignment_epochs: Some(vec![3, 5]), ..Default::default() };
    let target = TopicPartition { topic_id, partitions: vec![0, 1], ..Default::default() };
    vec![
        (
            ConsumerChange::Group(Some(ConsumerGroupMetadataValue {
                epoch: 5,
                metadata_hash: 7,
                ..Default::default()
            })),
            "0003000167",
            "0000000000050100080000000000000007",
        ),
        (
            ConsumerChange::Member {
                member_id: member_id(),
                value: Some(ConsumerGroupMemberMetadataValue {
                    instance_id: None,
                    rack_id: Some("r".to_owned()),
                    client_id: "c".to_owned(),
                    client_host: "/h".to_owned(),
                    subscribed_topic_names: vec!["t".to_owned()],
                    subscribed_topic_regex: None,
                    rebalance_timeout_ms: 1000,
                    server_assignor: Some("range".to_owned()),
                    classic_member_metadata: None,
                    ..Default::default()
                }),
            },
            "000500016700016d",
            "00000002720263032f6802027400000003e80672616e676501000100",
        ),
        (
            ConsumerChange::TargetEpoch(Some(ConsumerGroupTargetAssignmentMetadataValue {
                assignment_epoch: 5,
                assignment_timestamp: 1000,
                ..Default::default()
            })),
            "0006000167",
            "00000000000501000800000000000003e8",
        ),
        (
            ConsumerChange::Target {
                member_id: member_id(),
                value: Some(ConsumerGroupTargetAssignmentMemberValue {
                    topic_partitions: vec![target],
                    ..Default::default()
                }),
            },
            "000700016700016d",
            "000002000000000000000100000000000000020300000000000000010000",
        ),
        (
            ConsumerChange::Progress {
                member_id: member_id(),
                value: Some(ConsumerGroupCurrentMemberAssignmentValue {
                    member_epoch: 5,
                    previous_member_epoch: 4,
                    state: 1,
                    assigned_partitions: vec![assigned],
                    ..Default::default()
                }),
            },
            "000800016700016d",
            "000000000005000000040102000000000000000100000000000000020300000000000000010100090300000003000000050100",
        ),
        (
            ConsumerChange::Pattern {
                pattern: "t.*".to_owned(),
                value: Some(ConsumerGroupRegularExpressionValue {
                    topics: vec!["t".to_owned()],
                    version: 9,
                    timestamp: 1000,
                    ..Default::default()
                }),
            },
            "00100001670003742e2a",
            "0000020274000000000000000900000000000003e800",
        ),
    ]
}

#[test]
fn consumer_groups_are_written_and_read_as_kafka_does_it() {
    for (change, key, value) in records() {
        let record = GroupRecord::Consumer { group_id: "g".to_owned(), change: Box::new(change) };
        assert_eq!(hex(&record.key()), key, "{record:?}");
        let written = record.value().expect("it is no tombstone");
        assert_eq!(hex(&written), value, "{record:?}");
        assert_eq!(GroupRecord::replay(Some(&record.key()), Some(&written)), Ok(Replayed::Record(record)));
    }
}

#[test]
fn a_record_without_a_value_takes_something_away() {
    let tombstones = [
        ConsumerChange::Group(None),
        ConsumerChange::Member { member_id: "m".to_owned(), value: None },
        ConsumerChange::TargetEpoch(None),
        ConsumerChange::Target { member_id: "m".to_owned(), value: None },
        ConsumerChange::Progress { member_id: "m".to_owned(), value: None },
        ConsumerChange::Pattern { pattern: "t.*".to_owned(), value: None },
    ];
    for (change, (_, key, _)) in tombstones.into_iter().zip(records()) {
        let record = GroupRecord::Consumer { group_id: "g".to_owned(), change: Box::new(change) };
        assert_eq!((hex(&record.key()), record.value()), (key.to_owned(), None));
        assert_eq!(GroupRecord::replay(Some(&record.key()), None), Ok(Replayed::Record(record)));
    }
}
