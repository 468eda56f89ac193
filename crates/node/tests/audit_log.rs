//! Tests that the audit log records the changes that a broker makes itself, and failed authentications.
use std::path::Path;
use std::time::Duration;

use private_api::tier::{Keep, ResolveTierConflict};
use protocol::Request;
use protocol::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use protocol::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::delete_groups_request::DeleteGroupsRequest;
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use protocol::delete_share_group_offsets_request::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
};
use protocol::elect_leaders_request::ElectLeadersRequest;
use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_delete_request::{OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use protocol::unregister_broker_request::UnregisterBrokerRequest;
use protocol::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};
use serde_json::{Value, json};

use crate::broker_host::{self, BrokerHost};
use crate::sasl_authentication::{USERS, authenticate, config, connect_unauthenticated, handshake};
use crate::test_client::TestConnection;

const SECOND: Duration = Duration::from_secs(1);

/// Returns the given fields of each audit log line with this event type.
async fn noted(home: &BrokerHost, event: &str, fields: &[&str]) -> Vec<Value> {
    home.sleep(SECOND).await;
    let written = env::disk::read_file(&*home.machine.env().disk, Path::new("/own.json"), 1 << 20).unwrap();
    let written = String::from_utf8(written).unwrap();
    assert!(!written.contains("-secret"), "{written}");
    let lines = written.lines().map(|line| serde_json::from_str::<Value>(line).expect("each line is JSON"));
    let lines = lines.filter(|line| line["event"] == event);
    lines.map(|line| fields.iter().map(|field| line[field].clone()).collect::<Value>()).collect()
}

async fn send<R: Request>(wire: &mut TestConnection, request: R, version: i16) {
    wire.ask(&request, version).await.expect("a response");
}

#[test]
fn changes_that_a_broker_makes_itself_are_audited() {
    broker_host::scenario(|home| async move {
        let config = config(&["sasl.enabled.mechanisms=PLAIN", USERS, "ottla.audit.log=/own.json"]);
        let node = home.start_with(&config).await.expect("the node starts");
        let wire = &mut home.connect().await;
        wire.create("t", 1, &[]).await;
        let (t, g) = (|| "t".to_owned(), || "g".to_owned());

        for offset in [0, 5] {
            let partitions = vec![DeleteRecordsPartition { offset, ..Default::default() }];
            let topics = vec![DeleteRecordsTopic { name: t(), partitions, ..Default::default() }];
            send(wire, DeleteRecordsRequest { topics, timeout_ms: 9000, ..Default::default() }, 2).await;
        }
        // The second commit comes from a group member, and is not audited.
        for generation_id_or_member_epoch in [-1, 3] {
            let partitions = vec![OffsetCommitRequestPartition { committed_offset: 7, ..Default::default() }];
            let topics = vec![OffsetCommitRequestTopic { name: t(), partitions, ..Default::default() }];
            let commit =
                OffsetCommitRequest { group_id: g(), generation_id_or_member_epoch, topics, ..Default::default() };
            send(wire, commit, 8).await;
        }
        let partitions = vec![OffsetDeleteRequestPartition::default()];
        let topics = vec![OffsetDeleteRequestTopic { name: t(), partitions, ..Default::default() }];
        send(wire, OffsetDeleteRequest { group_id: g(), topics, ..Default::default() }, 0).await;
        send(wire, DeleteGroupsRequest { groups_names: vec![g()], ..Default::default() }, 2).await;
        for member_id in ["", "leaves-by-itself"] {
            let group_instance_id = Some("static".to_owned());
            let members = vec![MemberIdentity { member_id: member_id.into(), group_instance_id, ..Default::default() }];
            send(wire, LeaveGroupRequest { group_id: g(), members, ..Default::default() }, 5).await;
        }
        let partitions = vec![AlterShareGroupOffsetsRequestPartition { start_offset: 3, ..Default::default() }];
        let topics = vec![AlterShareGroupOffsetsRequestTopic { topic_name: t(), partitions, ..Default::default() }];
        send(wire, AlterShareGroupOffsetsRequest { group_id: g(), topics, ..Default::default() }, 0).await;
        let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name: t(), ..Default::default() }];
        send(wire, DeleteShareGroupOffsetsRequest { group_id: g(), topics, ..Default::default() }, 0).await;
        let topics = vec![AlterReplicaLogDirTopic { name: t(), partitions: vec![0], ..Default::default() }];
        let dirs = vec![AlterReplicaLogDir { path: "/other".into(), topics, ..Default::default() }];
        send(wire, AlterReplicaLogDirsRequest { dirs, ..Default::default() }, 2).await;
        let configs = vec![AlterableConfig { name: "root".into(), value: Some("LOUD".into()), ..Default::default() }];
        let loggers =
            AlterConfigsResource { resource_type: 8, resource_name: "1".into(), configs, ..Default::default() };
        send(wire, IncrementalAlterConfigsRequest { resources: vec![loggers], ..Default::default() }, 1).await;
        let topics = vec![WritableTxnMarkerTopic { name: t(), partition_indexes: vec![0], ..Default::default() }];
        let markers = vec![WritableTxnMarker { producer_id: 9, topics, ..Default::default() }];
        send(wire, WriteTxnMarkersRequest { markers, ..Default::default() }, 1).await;
        send(wire, ElectLeadersRequest { topic_partitions: None, timeout_ms: 9000, ..Default::default() }, 2).await;
        send(wire, UnregisterBrokerRequest { broker_id: 77, ..Default::default() }, 0).await;

        let resolve = ResolveTierConflict { topic: t(), partition: 0, keep: Keep::Log };
        send(wire, client::inspect::request(&resolve).unwrap(), 1).await;

        let expected = [
            ("CreateTopics", "topic t"),
            ("DeleteRecords", "partition t-0 before offset 0"),
            ("DeleteRecords", "partition t-0 before offset 5"),
            ("OffsetCommit", "group g partition t-0 to offset 7"),
            ("OffsetDelete", "group g partition t-0"),
            ("DeleteGroups", "group g"),
            ("LeaveGroup", "group g member static"),
            ("AlterShareGroupOffsets", "group g partition t-0 to offset 3"),
            ("DeleteShareGroupOffsets", "group g topic t"),
            ("AlterReplicaLogDirs", "partition t-0 to /other"),
            ("IncrementalAlterConfigs", "logger root"),
            ("WriteTxnMarkers", "abort of producer 9 on partition t-0"),
            ("ElectLeaders", "all partitions"),
            ("UnregisterBroker", "broker 77"),
            ("DeleteRecords", "tier conflict of partition t-0 keeps the log"),
        ];
        let expected = expected.map(|(api, subject)| json!([api, [subject], null]));
        assert_eq!(noted(&home, "change", &["api", "subjects", "unanswered"]).await, expected);
        assert_eq!(noted(&home, "change", &["errors"]).await[1..3], [json!([[]]), json!([["OFFSET_OUT_OF_RANGE"]])]);
        node.stop().await;
    });
}

#[test]
fn a_failed_authentication_names_the_user_and_the_mechanism() {
    broker_host::scenario(|home| async move {
        let mechanisms = "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256";
        let config = config(&[mechanisms, USERS, "ottla.audit.log=/own.json", "connections.max.reauth.ms=60000"]);
        let node = home.start_with(&config).await.expect("the node starts");
        let forged = "eve\"}\n{\"event\":\"login\",\"principal\":\"User:admin\"}";
        let mut wire = connect_unauthenticated(&home, &home.machine).await;
        handshake(&mut wire, "PLAIN").await;
        authenticate(&mut wire, &format!("\0{forged}\0e-secret")).await;

        // This client disconnects after it has received the SCRAM salt.
        let mut wire = connect_unauthenticated(&home, &home.machine).await;
        handshake(&mut wire, "SCRAM-SHA-256").await;
        authenticate(&mut wire, "n,,n=mallory,r=abc").await;
        drop(wire);

        let mut wire = connect_unauthenticated(&home, &home.machine).await;
        for password in ["a-secret", "b-secret"] {
            handshake(&mut wire, "PLAIN").await;
            authenticate(&mut wire, &format!("\0alice\0{password}")).await;
            home.sleep(2 * SECOND).await;
        }
        let expected = [
            json!(["User:ANONYMOUS", "PLAIN", forged]),
            json!(["User:ANONYMOUS", "SCRAM-SHA-256", "mallory"]),
            json!(["User:alice", "PLAIN", "alice"]),
        ];
        assert_eq!(noted(&home, "login failed", &["principal", "mechanism", "user"]).await, expected);
        assert_eq!(noted(&home, "login", &["principal"]).await, [json!(["User:alice"])]);
        node.stop().await;
    });
}
