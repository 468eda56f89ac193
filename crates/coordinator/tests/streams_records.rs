//! Compares the encoding of streams group records with bytes that Kafka 4.4.0 wrote.

use coordinator::GroupRecord;
use coordinator::group::{Replayed, StreamsChange};
use protocol::streams_group_current_member_assignment_value::{StreamsGroupCurrentMemberAssignmentValue, TaskIds};
use protocol::streams_group_member_metadata_value::{Endpoint, KeyValue, StreamsGroupMemberMetadataValue};
use protocol::streams_group_metadata_value::{LastAssignmentConfig, StreamsGroupMetadataValue};
use protocol::streams_group_target_assignment_member_value::{
    StreamsGroupTargetAssignmentMemberValue, TaskIds as TargetIds,
};
use protocol::streams_group_target_assignment_metadata_value::StreamsGroupTargetAssignmentMetadataValue;

use crate::support::formatting::hex;
use protocol::streams_group_topology_value::{
    CopartitionGroup, StreamsGroupTopologyValue, Subtopology, TopicConfig, TopicInfo,
};

/// One record of each type, with its expected key and value in hex.
fn records() -> Vec<(StreamsChange, &'static str, &'static str)> {
    let member_id = || "m".to_owned();
    let text = |text: &str| text.to_owned();
    let tasks = |id: &str, partitions: Vec<i32>, assignment_epochs| TaskIds {
        subtopology_id: text(id),
        partitions,
        assignment_epochs: Some(assignment_epochs),
        ..Default::default()
    };
    let target = |id: &str, partitions| TargetIds { subtopology_id: text(id), partitions, ..Default::default() };
    let config = LastAssignmentConfig { key: text("num.standby.replicas"), value: text("1"), ..Default::default() };
    let store = TopicInfo {
        name: text("s"),
        replication_factor: 1,
        topic_configs: vec![TopicConfig { key: text("k"), value: text("v"), ..Default::default() }],
        ..Default::default()
    };
    let subtopology = Subtopology {
        subtopology_id: text("0"),
        source_topics: vec![text("t")],
        state_changelog_topics: vec![store],
        repartition_sink_topics: vec![text("r")],
        copartition_groups: vec![CopartitionGroup { source_topics: vec![0], ..Default::default() }],
        ..Default::default()
    };
    vec![
        (
            StreamsChange::Group(Some(StreamsGroupMetadataValue {
                epoch: 5,
                metadata_hash: 7,
                validated_topology_epoch: 3,
                last_assignment_configs: Some(vec![config]),
                ..Default::default()
            })),
            "0011000167",
            "000000000005000000000000000702000400000003011902156e756d2e7374616e6462792e7265706c69636173023100",
        ),
        (
            StreamsChange::Member {
                member_id: member_id(),
                value: Some(StreamsGroupMemberMetadataValue {
                    instance_id: None,
                    rack_id: Some(text("r")),
                    client_id: text("c"),
                    client_host: text("/h"),
                    rebalance_timeout_ms: 1000,
                    topology_epoch: 3,
                    process_id: text("p"),
                    user_endpoint: Some(Endpoint { host: text("e"), port: 7000, ..Default::default() }),
                    client_tags: vec![KeyValue { key: text("k"), value: text("v"), ..Default::default() }],
                    ..Default::default()
                }),
            },
            "001300016700016d",
            "00000002720263032f68000003e80000000302700102651b580002026b02760000",
        ),
        (
            StreamsChange::TargetEpoch(Some(StreamsGroupTargetAssignmentMetadataValue {
                assignment_epoch: 5,
                assignment_timestamp: 1000,
                ..Default::default()
            })),
            "0014000167",
            "00000000000501000800000000000003e8",
        ),
        (
            StreamsChange::Target {
                member_id: member_id(),
                value: Some(StreamsGroupTargetAssignmentMemberValue {
                    active_tasks: vec![target("0", vec![0, 1])],
                    standby_tasks: vec![target("1", vec![2])],
                    ..Default::default()
                }),
            },
            "001500016700016d",
            "0000020230030000000000000001000202310200000002000100",
        ),
        (
            StreamsChange::Progress {
                member_id: member_id(),
                value: Some(StreamsGroupCurrentMemberAssignmentValue {
                    member_epoch: 5,
                    previous_member_epoch: 4,
                    state: 2,
                    active_tasks: vec![tasks("0", vec![0, 1], vec![3, 5])],
                    standby_tasks: vec![tasks("1", vec![2], Vec::new())],
                    ..Default::default()
                }),
            },
            "001600016700016d",
            "00000000000500000004020202300300000000000000010100090300000003000000050202310200000002000101010100",
        ),
        (
            StreamsChange::Topology(Some(StreamsGroupTopologyValue {
                epoch: 3,
                subtopologies: vec![subtopology],
                ..Default::default()
            })),
            "0017000167",
            "0000000000030202300202740102027300000000000102026b0276000002027201020200000101000000",
        ),
    ]
}

#[test]
fn streams_groups_are_written_and_read_as_kafka_does_it() {
    for (change, key, value) in records() {
        let record = GroupRecord::Streams { group_id: "g".to_owned(), change: Box::new(change) };
        assert_eq!(hex(&record.key()), key, "{record:?}");
        let written = record.value().expect("it is no tombstone");
        assert_eq!(hex(&written), value, "{record:?}");
        assert_eq!(GroupRecord::replay(Some(&record.key()), Some(&written)), Ok(Replayed::Record(record)));
    }
}

#[test]
fn a_record_without_a_value_takes_something_away() {
    let tombstones = [
        StreamsChange::Group(None),
        StreamsChange::Member { member_id: "m".to_owned(), value: None },
        StreamsChange::TargetEpoch(None),
        StreamsChange::Target { member_id: "m".to_owned(), value: None },
        StreamsChange::Progress { member_id: "m".to_owned(), value: None },
        StreamsChange::Topology(None),
    ];
    for (change, (_, key, _)) in tombstones.into_iter().zip(records()) {
        let record = GroupRecord::Streams { group_id: "g".to_owned(), change: Box::new(change) };
        assert_eq!((hex(&record.key()), record.value()), (key.to_owned(), None));
        assert_eq!(GroupRecord::replay(Some(&record.key()), None), Ok(Replayed::Record(record)));
    }
}
