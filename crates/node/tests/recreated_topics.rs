//! Tests that a request which has looked up a topic does not reach a later topic of the same name.
use node_config::Config;
use protocol::ErrorCode;
use protocol::delete_topics_request::DeleteTopicsRequest;

use crate::broker_host;

#[test]
fn the_metadata_of_a_deleted_topic_finds_no_replica_of_its_successor() {
    broker_host::scenario(|home| async move {
        let node = home.start_with(&Config::for_tests_at("/data", "0.0.0.0", 9092)).await.expect("the node starts");
        let mut wire = home.connect().await;
        wire.create("topic", 1, &[]).await;
        let before = node.broker().image();
        let deletion =
            DeleteTopicsRequest { topic_names: vec!["topic".to_owned()], timeout_ms: 5_000, ..Default::default() };
        assert_eq!(wire.ask(&deletion, 5).await.expect("a response").responses[0].error_code, 0);
        wire.create("topic", 1, &[]).await;

        assert!(node.broker().partition("topic", 0).is_ok());
        let deleted = before.topics.by_name("topic").expect("it was there");
        assert_eq!(node.broker().partition_of(deleted, 0).err(), Some(ErrorCode::NotLeaderOrFollower));
        node.stop().await;
    });
}
