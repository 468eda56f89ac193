//! Tests that a group coordinator whose log is unreadable at first serves its groups once the log can be read.

use std::time::Duration;

use env::sim::disk::{Call, Fault};
use node_config::Config;
use protocol::ErrorCode;
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestTopic};

use crate::broker_host;
use crate::test_client::TestConnection;

const GROUP: &str = "readers";
const OFFSET: i64 = 7;
/// The time within which the group must be served. It is longer than the backoff between load attempts.
const SERVED_MAX: Duration = Duration::from_secs(15);

#[test]
fn groups_are_served_once_their_log_can_be_read_again() {
    broker_host::scenario(|home| async move {
        sim_cluster::expect_errors(&["the groups of this partition cannot be loaded"]);
        let config = Config::for_tests_at("/data", "0.0.0.0", 9092);
        let node = home.start_with(&config).await.expect("the node starts");
        let mut wire = home.connect().await;
        wire.create("topic", 1, &[]).await;
        // The first FindCoordinator request creates `__consumer_offsets`.
        wire.ask(&FindCoordinatorRequest { key: GROUP.to_owned(), ..Default::default() }, 3).await.expect("a response");
        while commit(&mut wire).await != ErrorCode::None {
            home.sleep(Duration::from_millis(100)).await;
        }
        node.stop().await;
        home.machine.power_loss(); // A power loss empties the page cache, so that the load must read from the disk.
        home.machine.down().await;

        // The startup and the check of the file's first batch each read this log once, and tolerate that the read fails.
        home.machine.disk().inject(Fault::input_output(Call::Read).on_path("__consumer_offsets-").times(3));
        let node = home.start_with(&config).await.expect("the log is whole");
        let mut wire = home.connect().await;
        let began = home.world.now();
        let mut refused = 0;
        while let Err(error) = offset(&mut wire).await {
            assert_eq!(error, ErrorCode::CoordinatorLoadInProgress);
            assert!(home.world.now() - began < SERVED_MAX, "the group is not served");
            refused += 1;
            home.sleep(Duration::from_millis(100)).await;
        }
        assert!(refused > 50, "the log could be read at once");
        assert_eq!(offset(&mut wire).await, Ok(OFFSET));
        node.stop().await;
    });
}

async fn commit(wire: &mut TestConnection) -> ErrorCode {
    let partition = OffsetCommitRequestPartition { committed_offset: OFFSET, ..Default::default() };
    let topic =
        OffsetCommitRequestTopic { name: "topic".to_owned(), partitions: vec![partition], ..Default::default() };
    let request = OffsetCommitRequest {
        group_id: GROUP.to_owned(),
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    };
    let answer = wire.ask(&request, 8).await.expect("a response");
    ErrorCode::from_code(answer.topics[0].partitions[0].error_code).expect("a known error")
}

async fn offset(wire: &mut TestConnection) -> Result<i64, ErrorCode> {
    let topic = OffsetFetchRequestTopic { name: "topic".to_owned(), partition_indexes: vec![0], ..Default::default() };
    let request = OffsetFetchRequest { group_id: GROUP.to_owned(), topics: Some(vec![topic]), ..Default::default() };
    let answer = wire.ask(&request, 7).await.expect("a response");
    match ErrorCode::from_code(answer.error_code).expect("a known error") {
        ErrorCode::None => Ok(answer.topics[0].partitions[0].committed_offset),
        error => Err(error),
    }
}
