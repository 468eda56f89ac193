//! Tests the authorizer: a broker's own requests are allowed, new ACLs apply at once, and denials are audited.

use std::path::Path;

use node_config::{AuthorizerConfig, Config};
use protocol::create_acls_request::{AclCreation, CreateAclsRequest};
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::metadata_request::{MetadataRequest, MetadataRequestTopic};
use protocol::{ErrorCode, Uuid};

use crate::broker_host;
use crate::test_client::TestConnection;

/// A configuration with an authorizer. All connections, the broker's too, are `User:ANONYMOUS`, who is no super user.
fn config(allows_without_acls: bool) -> Config {
    let mut config = Config::for_tests_at("/data", "0.0.0.0", 9092);
    config.access = Some(AuthorizerConfig { allows_without_acls, ..Default::default() });
    config.audit_log = Some("/audit.json".into());
    config
}

async fn metadata_of(wire: &mut TestConnection, name: &str) -> (i16, Uuid) {
    let topics = Some(vec![MetadataRequestTopic { name: Some(name.to_owned()), ..Default::default() }]);
    let response = wire.ask(&MetadataRequest { topics, ..Default::default() }, 12).await.expect("a response");
    (response.topics[0].error_code, response.topics[0].topic_id)
}

fn create(name: &str) -> CreateTopicsRequest {
    let topic = CreatableTopic { name: name.into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    CreateTopicsRequest { topics: vec![topic], timeout_ms: 9000, ..Default::default() }
}

#[test]
fn a_broker_without_acls_denies_everybody_but_itself() {
    broker_host::scenario(|home| async move {
        let node = home.start_with(&config(false)).await.expect("its own requests need no ACLs");
        let mut wire = home.connect().await;
        assert_eq!(metadata_of(&mut wire, "letters").await, (ErrorCode::TopicAuthorizationFailed.code(), Uuid::ZERO));
        let response = wire.ask(&create("letters"), 7).await.expect("a response");
        assert_eq!(response.topics[0].error_code, ErrorCode::TopicAuthorizationFailed.code());
        let find = FindCoordinatorRequest { coordinator_keys: vec!["readers".to_owned()], ..Default::default() };
        let response = wire.ask(&find, 4).await.expect("a response");
        assert_eq!(response.coordinators[0].error_code, ErrorCode::GroupAuthorizationFailed.code());
        node.stop().await;

        let written = env::disk::read_file(&*home.machine.env().disk, Path::new("/audit.json"), 1 << 20).unwrap();
        let written = String::from_utf8(written).unwrap();
        let has = |words: &[&str]| written.lines().any(|line| words.iter().all(|word| line.contains(word)));
        assert!(has(&[r#""event":"refused""#, r#""api":"Metadata""#, r#""name":"letters""#]), "{written}");
        assert!(has(&[r#""event":"change""#, "topic letters", "TOPIC_AUTHORIZATION_FAILED"]), "{written}");
    });
}

/// The broker creates `__consumer_offsets` in its own name, so the client needs an ACL only for its group.
#[test]
fn an_acl_applies_from_the_next_request_on() {
    broker_host::scenario(|home| async move {
        let node = home.start_with(&config(true)).await.expect("the node starts");
        let mut wire = home.connect().await;
        let entry = |resource_type, resource_name: &str, operation| AclCreation {
            resource_type,
            resource_name: resource_name.to_owned(),
            resource_pattern_type: 3,
            principal: "User:ANONYMOUS".to_owned(),
            host: home.client.ip().to_string(),
            operation,
            permission_type: 3,
            ..Default::default()
        };
        wire.ask(&create("letters"), 7).await.expect("a response");
        assert_eq!(metadata_of(&mut wire, "letters").await.0, 0, "no ACL exists");
        let creations = vec![entry(4, "kafka-cluster", 8), entry(2, "*", 5), entry(3, "readers", 3)];
        let response = wire.ask(&CreateAclsRequest { creations, ..Default::default() }, 3).await.expect("a response");
        assert!(response.results.iter().all(|result| result.error_code == 0), "{response:?}");
        assert_eq!(metadata_of(&mut wire, "letters").await.0, ErrorCode::TopicAuthorizationFailed.code());
        let find = FindCoordinatorRequest { coordinator_keys: vec!["readers".to_owned()], ..Default::default() };
        let response = wire.ask(&find, 4).await.expect("a response");
        assert_eq!(response.coordinators[0].error_code, 0);
        let again = CreateAclsRequest { creations: vec![entry(2, "letters", 3)], ..Default::default() };
        let response = wire.ask(&again, 3).await.expect("a response");
        assert_eq!(response.results[0].error_code, ErrorCode::ClusterAuthorizationFailed.code());
        node.stop().await;
    });
}
