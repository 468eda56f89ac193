//! Tests the admin requests and the maintenance lease on three combined nodes.
use private_api::admin_messages::{Operation, REQUEST_BYTES_MAX, Request, Response};
use protocol::alter_partition_reassignments_request::AlterPartitionReassignmentsRequest;
use protocol::create_acls_request::{AclCreation, CreateAclsRequest};
use protocol::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use protocol::private_fields::ADMIN_MESSAGE;
use protocol::remove_raft_voter_request::RemoveRaftVoterRequest;
use protocol::{ErrorCode, TaggedField};
use record::BrokerId;

use super::cluster::{Cluster, with_nodes};
use super::seconds;
use crate::test_client::TestConnection;

/// Runs a test on three voters with one partition on all of them, whose min ISR is 2.
fn with_three_voters<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(Cluster) -> F + Send + 'static) {
    with_nodes(0, &["min.insync.replicas=2", "ottla.audit.log=/audit.json"], |mut cluster| async move {
        cluster.voters = 3;
        cluster.start(1..=3).await.expect("the nodes start");
        cluster.create(&[2, 3, 1]).await;
        test(cluster).await;
    });
}

fn field(json: Vec<u8>) -> Vec<TaggedField> {
    vec![TaggedField { tag: ADMIN_MESSAGE, value: json.into() }]
}

fn decoded(fields: &[TaggedField]) -> Response {
    Response::from_json(&fields.iter().find(|field| field.tag == ADMIN_MESSAGE).expect("a field").value)
        .expect("a response")
}

/// Sends JSON in AlterPartitionReassignments, and returns the top-level error code with the response.
pub async fn alter(wire: &mut TestConnection, json: Vec<u8>) -> (i16, Response) {
    let request = AlterPartitionReassignmentsRequest { unknown_tagged_fields: field(json), ..Default::default() };
    let response = wire.ask(&request, 0).await.expect("a response");
    (response.error_code, decoded(&response.unknown_tagged_fields))
}

fn begin(broker: i32) -> Request {
    Request::Run(Operation::BeginMaintenance { broker, force: false })
}

/// Asks a node for the lease of `broker`. The error has the reasons.
pub async fn lease(cluster: &Cluster, through: i32, broker: i32) -> Result<(), String> {
    match alter(&mut cluster.connect(through).await, begin(broker).to_json()).await {
        (0, Response::Accepted(_)) => Ok(()),
        (0, Response::Refused { reasons, is_retriable: true }) => Err(reasons.join("\n")),
        other => panic!("{other:?}"),
    }
}

fn holder(cluster: &Cluster, at: i32) -> Option<BrokerId> {
    cluster.running[&at].broker().image().operations.maintenance().map(|lease| lease.broker)
}

#[test]
fn of_two_requests_at_once_one_gets_the_lease_until_its_node_is_back() {
    with_three_voters(|mut cluster| async move {
        let (second, third) = tokio::join!(lease(&cluster, 2, 2), lease(&cluster, 3, 3));
        assert!(second.is_ok() != third.is_ok(), "{second:?} {third:?}");
        let (winner, loser) = if second.is_ok() { (2, 3) } else { (3, 2) };
        cluster.until(|cluster| cluster.partition().leader == Some(BrokerId(loser))).await;

        let removal = RemoveRaftVoterRequest { voter_id: loser, ..Default::default() };
        let response = cluster.connect(1).await.ask(&removal, 0).await.expect("a response");
        assert!(response.error_message.is_some_and(|text| text.contains("is in maintenance")));

        cluster.stop(winner).await;
        assert!(lease(&cluster, 1, loser).await.is_err());
        cluster.kill(winner).await;
        cluster.start([winner]).await.expect("it starts again");
        cluster.until(|cluster| holder(cluster, 1).is_none()).await;
        assert_eq!(cluster.partition().isr.len(), 3);
        cluster.until(|cluster| cluster.partition().leader == Some(BrokerId(2))).await;
        assert_eq!(lease(&cluster, 1, loser).await, Ok(()));
    });
}

#[test]
fn the_lease_outlives_the_controller_that_has_granted_it() {
    with_three_voters(|mut cluster| async move {
        let (active, holding, asking) = match cluster.active_controller().await {
            1 => (1, 2, 3),
            2 => (2, 3, 1),
            _ => (3, 1, 2),
        };
        assert_eq!(lease(&cluster, asking, holding).await, Ok(()));
        cluster.kill(active).await;
        cluster.world.sleep(seconds(10.0)).await;
        cluster.start([active]).await.expect("it starts again");
        cluster.until(|cluster| cluster.partition().isr.len() == 3).await;
        assert_ne!(cluster.active_controller().await, active);
        assert!(
            lease(&cluster, asking, asking).await.unwrap_err().contains(&format!("Node {holding} is in maintenance"))
        );
    });
}

#[test]
fn a_node_that_has_just_lost_its_power_does_not_count() {
    with_three_voters(|mut cluster| async move {
        let active = cluster.active_controller().await;
        let (dying, asking) = (active % 3 + 1, (active + 1) % 3 + 1);
        cluster.cut_power(dying).await;
        let reasons = lease(&cluster, asking, asking).await.unwrap_err();
        assert!(reasons.contains("letters-0") && reasons.contains("no caught-up majority"), "{reasons}");
    });
}

#[test]
fn bad_requests_are_refused_and_operations_are_audited() {
    with_three_voters(|cluster| async move {
        let active = cluster.active_controller().await;
        let wire = &mut cluster.connect(active % 3 + 1).await;
        let cases: [(&[u8], &str); 4] = [
            (b"{\"run\":", "EOF"),
            (br#"{"run":"explode"}"#, "unknown variant `explode`"),
            (br#"{"run":{"end-maintenance":{"broker":1,"later":true}}}"#, "unknown field `later`"),
            (&vec![b' '; REQUEST_BYTES_MAX + 1], "the limit is"),
        ];
        for (json, part) in cases {
            let (code, response) = alter(wire, json.to_vec()).await;
            assert!(code == ErrorCode::InvalidRequest.code() && format!("{response:?}").contains(part), "{response:?}");
        }
        let list = ListPartitionReassignmentsRequest {
            unknown_tagged_fields: field(begin(1).to_json()),
            ..Default::default()
        };
        assert_eq!(wire.ask(&list, 0).await.expect("a response").error_code, ErrorCode::InvalidRequest.code());
        assert_eq!(holder(&cluster, active), None);

        assert_eq!(lease(&cluster, 1, 2).await, Ok(()));
        assert!(lease(&cluster, 1, 3).await.is_err());
        cluster.world.sleep(seconds(1.0)).await;
        let log = cluster.read_file(active, "/audit.json");
        let errors_of = |subject: &str| {
            let line = log.lines().find(|line| line.contains(subject)).unwrap_or_else(|| panic!("{subject}: {log}"));
            serde_json::from_str::<serde_json::Value>(line).expect("a line is JSON")["errors"].to_string()
        };
        assert_eq!(errors_of("begin maintenance of node 2"), "[]");
        assert_eq!(errors_of("begin maintenance of node 3"), r#"["POLICY_VIOLATION"]"#);
        assert_eq!(errors_of("unreadable operation"), r#"["INVALID_REQUEST"]"#);
    });
}

#[test]
fn reading_needs_describe_and_an_operation_needs_alter_but_a_node_may_ask_for_its_verdict() {
    const DENIED: i16 = ErrorCode::ClusterAuthorizationFailed.code();
    let keys = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ];
    // Kafka's codes of Describe and ClusterAction, with the errors of a status, a verdict and an operation.
    for (operation, expected) in [(8, [0, 0, DENIED]), (9, [DENIED, 0, DENIED])] {
        with_nodes(1, &keys, move |cluster| async move {
            let creations = vec![AclCreation {
                resource_type: 4,
                resource_name: "kafka-cluster".to_owned(),
                resource_pattern_type: 3,
                principal: "User:ANONYMOUS".to_owned(),
                host: "*".to_owned(),
                operation,
                permission_type: 3,
                ..Default::default()
            }];
            let wire = &mut cluster.connect_to_controller(1).await;
            wire.ask(&CreateAclsRequest { creations, ..Default::default() }, 3).await.expect("a response");
            let mut codes = Vec::new();
            for request in [Request::Status, Request::Preview(Operation::BeginMaintenance { broker: 1, force: false })]
            {
                let unknown_tagged_fields = field(request.to_json());
                let list = ListPartitionReassignmentsRequest { unknown_tagged_fields, ..Default::default() };
                codes.push(wire.ask(&list, 0).await.expect("a response").error_code);
            }
            let run = AlterPartitionReassignmentsRequest {
                unknown_tagged_fields: field(begin(1).to_json()),
                ..Default::default()
            };
            codes.push(wire.ask(&run, 0).await.expect("a response").error_code);
            assert_eq!(codes, expected);
        });
    }
}
