//! Tests when committed offsets expire, and how long a commit waits for followers.
use protocol::ErrorCode;
use protocol::join_group_request::JoinGroupRequest;
use protocol::leave_group_request::LeaveGroupRequest;
use protocol::offset_commit_request::OffsetCommitRequest;
use protocol::offset_fetch_request::OffsetFetchRequest;
use protocol::sync_group_request::SyncGroupRequest;

use super::coordinators::{Coordinator, commit, commit_request, described_state, join_request, listed_state, start};
use super::stopwatch::Stopwatch;
use super::{LONG_SESSIONS, with_topic};
use crate::network_configs::cluster::TOPIC;
use crate::network_configs::seconds;
use crate::test_client::TestConnection;

const UNSUBSCRIBED: &str = "unsubscribed";
const ONE_MINUTE: &[&str] = &["offsets.retention.minutes=1", "offsets.retention.check.interval.ms=1000"];

async fn topics_with_offsets(wire: &mut TestConnection, group: &str) -> Vec<String> {
    let request = OffsetFetchRequest { group_id: group.to_owned(), topics: None, ..Default::default() };
    let response = wire.ask(&request, 7).await.unwrap();
    assert_eq!(response.error_code, 0);

    let mut topics: Vec<String> = response.topics.into_iter().map(|topic| topic.name).collect();
    topics.sort();
    topics
}

async fn assert_group(wire: &mut TestConnection, group: &str, state: &str, topics: &[&str]) {
    assert_eq!(topics_with_offsets(wire, group).await, topics, "{group}");
    assert_eq!(described_state(wire, group).await, state, "{group}");
    assert_eq!(listed_state(wire, group).await.is_none(), state == "Dead", "{group}");
}

/// Joins as the only member, commits offsets of both topics, and returns the member id.
async fn join_and_commit(wire: &mut TestConnection, join: JoinGroupRequest) -> String {
    let joined = wire.ask(&join, 3).await.unwrap();
    let sync = SyncGroupRequest {
        group_id: join.group_id.clone(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        ..Default::default()
    };
    assert_eq!(wire.ask(&sync, 3).await.unwrap().error_code, 0);

    for topic in [TOPIC, UNSUBSCRIBED] {
        let request = OffsetCommitRequest {
            generation_id_or_member_epoch: joined.generation_id,
            member_id: joined.member_id.clone(),
            ..commit_request(&join.group_id, topic)
        };
        assert_eq!(commit(wire, &request, 8).await, ErrorCode::None);
    }
    joined.member_id
}

#[test]
fn offsets_expire_after_the_retention() {
    with_topic(1, ONE_MINUTE, |cluster| async move {
        let mut wire = start(&cluster, Coordinator::Groups).await;
        // Up to version 4 a commit may have a retention of its own.
        let commits = [("none", 2, 0), ("brief", 2, 3000), ("old", 4, -1), ("new", 8, -1), ("long", 3, 7_200_000)];
        for (group, version, retention_time_ms) in commits {
            let request = OffsetCommitRequest { retention_time_ms, ..commit_request(group, TOPIC) };
            assert_eq!(commit(&mut wire, &request, version).await, ErrorCode::None);
        }

        let began = cluster.world.now();
        for (at, expired_count) in [(2.0, 1), (5.0, 2), (58.0, 2), (62.0, 4)] {
            assert_eq!(commit(&mut wire, &commit_request("renewed", TOPIC), 8).await, ErrorCode::None);
            cluster.world.sleep((began + seconds(at)).since(cluster.world.now())).await;

            let (expired, kept) = commits.split_at(expired_count);
            for (group, ..) in expired {
                assert_group(&mut wire, group, "Dead", &[]).await;
            }
            for (group, ..) in kept {
                assert_group(&mut wire, group, "Empty", &[TOPIC]).await;
            }
            assert_group(&mut wire, "renewed", "Empty", &[TOPIC]).await;
        }
    });
}

#[test]
fn a_group_with_members_keeps_the_offsets_of_the_topics_that_it_may_read() {
    with_topic(1, ONE_MINUTE, |cluster| async move {
        cluster.create_named(UNSUBSCRIBED, &[1]).await;
        let mut wire = start(&cluster, Coordinator::Groups).await;
        let connect = JoinGroupRequest { protocol_type: "connect".to_owned(), ..join_request("connect") };
        let mut unreadable = join_request("unreadable");
        unreadable.protocols[0].metadata = b"?".to_vec().into();
        for join in [join_request("consumer"), connect, unreadable] {
            join_and_commit(&mut wire, join).await;
        }

        let member_id = join_and_commit(&mut wire, join_request("left")).await;
        let leave = LeaveGroupRequest { group_id: "left".to_owned(), member_id, ..Default::default() };
        assert_eq!(wire.ask(&leave, 2).await.unwrap().error_code, 0);

        cluster.world.sleep(seconds(58.0)).await;
        assert_group(&mut wire, "consumer", "Stable", &[TOPIC, UNSUBSCRIBED]).await;
        assert_group(&mut wire, "left", "Empty", &[TOPIC, UNSUBSCRIBED]).await;

        // As in Kafka, a group whose subscriptions the coordinator cannot read keeps all its offsets.
        cluster.world.sleep(seconds(4.0)).await;
        assert_group(&mut wire, "consumer", "Stable", &[TOPIC]).await;
        assert_group(&mut wire, "left", "Dead", &[]).await;
        assert_group(&mut wire, "connect", "Stable", &[TOPIC, UNSUBSCRIBED]).await;
        assert_group(&mut wire, "unreadable", "Stable", &[TOPIC, UNSUBSCRIBED]).await;
    });
}

#[test]
fn expired_offsets_are_removed_at_the_check_interval() {
    with_topic(1, &["offsets.retention.check.interval.ms=3000"], |cluster| async move {
        let stopwatch = Stopwatch::due_in(&cluster.world, 3.0);
        let mut wire = start(&cluster, Coordinator::Groups).await;
        let request = OffsetCommitRequest { retention_time_ms: 1, ..commit_request("group", TOPIC) };
        assert_eq!(commit(&mut wire, &request, 4).await, ErrorCode::None);

        while !topics_with_offsets(&mut wire, "group").await.is_empty() {
            stopwatch.tick().await;
        }
        stopwatch.assert_due();
    });
}

#[test]
fn a_commit_waits_for_followers_until_the_timeout() {
    with_topic(2, &[LONG_SESSIONS, &["offsets.commit.timeout.ms=6000"]].concat(), |cluster| async move {
        cluster.create_named("__consumer_offsets", &[1, 2]).await;
        let mut wire = start(&cluster, Coordinator::Groups).await;
        cluster.machines[&2].pause();

        let stopwatch = Stopwatch::due_in(&cluster.world, 6.0);
        assert_eq!(commit(&mut wire, &commit_request("group", TOPIC), 8).await, ErrorCode::CoordinatorNotAvailable);
        stopwatch.assert_due();
    });
}
