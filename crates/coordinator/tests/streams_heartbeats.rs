//! Tests of the heartbeat behaviour that KIP-1071 specifies, one guarantee per test.

use std::time::Duration;

use coordinator::group::StreamsHeartbeat;
use coordinator::{GroupConfig, GroupRequest};
use protocol::ErrorCode;

use crate::support::{TestShard, caller, streams};

struct StreamsFixture {
    world: TestShard,
    request_count: usize,
}

impl StreamsFixture {
    fn new(topics: &[(&str, i32)]) -> StreamsFixture {
        let mut world = TestShard::new(GroupConfig::default());
        world.set_topics(topics);
        StreamsFixture { world, request_count: 0 }
    }

    /// Sends a heartbeat that is given in the syntax of the transcripts, such as `id=A epoch=1`.
    fn send_heartbeat(&mut self, words: &str) -> StreamsHeartbeat {
        self.request_count += 1;
        let (fields, words): (Vec<&str>, Vec<&str>) = words.split_whitespace().partition(|word| word.contains('='));
        let fields = fields.iter().filter_map(|word| word.split_once('=')).collect();
        let request = GroupRequest::StreamsGroupHeartbeat(Box::new(streams::request(&fields, &words)));
        let mut answers = self.world.request(&caller(1), request, &self.request_count.to_string());
        answers.pop().expect("everything is committed at once").1.into_streams_group_heartbeat()
    }

    fn seconds(&mut self, seconds: u64) {
        self.world.advance(Duration::from_secs(seconds));
    }
}

fn statuses(heartbeat: &StreamsHeartbeat) -> Vec<i8> {
    assert_eq!(heartbeat.response.error_code, 0, "{heartbeat:?}");
    heartbeat.response.status.iter().flatten().map(|status| status.status_code).collect()
}

fn tasks(heartbeat: &StreamsHeartbeat) -> Option<usize> {
    let active = heartbeat.response.active_tasks.as_ref()?;
    Some(active.iter().map(|ids| ids.partitions.len()).sum())
}

#[test]
fn internal_topics_are_requested_and_tasks_are_assigned_once_they_exist() {
    let mut play = StreamsFixture::new(&[("t", 3)]);
    let joined = play.send_heartbeat("id=A app=count");
    assert_eq!((statuses(&joined), tasks(&joined)), (vec![5, 3], Some(0)));
    let missing = joined.missing_topics.iter().map(|topic| (topic.name.as_str(), topic.num_partitions));
    assert_eq!(missing.collect::<Vec<_>>(), [("r", 3), ("s", 3)]);

    play.seconds(4);
    let waits = play.send_heartbeat("id=A epoch=1");
    assert_eq!((statuses(&waits), tasks(&waits)), (vec![3], None));

    play.world.set_topics(&[("t", 3), ("r", 3), ("s", 3)]);
    play.seconds(4);
    let epoch = waits.response.member_epoch;
    let assigned = play.send_heartbeat(&format!("id=A epoch={epoch}"));
    assert_eq!((statuses(&assigned), tasks(&assigned)), (vec![], Some(6)));
    assert!(assigned.missing_topics.is_empty());
}

#[test]
fn members_that_join_within_three_seconds_have_one_target() {
    let mut play = StreamsFixture::new(&[("t", 6)]);
    for id in ["A", "B", "C"] {
        let joined = play.send_heartbeat(&format!("id={id}"));
        assert_eq!((statuses(&joined), tasks(&joined)), (vec![5], Some(0)), "{id}");
        play.world.advance(Duration::from_millis(900));
    }
    play.seconds(1);
    for id in ["A", "B", "C"] {
        let assigned = play.send_heartbeat(&format!("id={id} epoch=1"));
        assert_eq!((statuses(&assigned), tasks(&assigned)), (vec![], Some(2)), "{id}");
        assert_eq!(assigned.response.member_epoch, 4, "{id}");
    }
}

#[test]
fn another_topology_is_refused_and_an_older_one_hears_that_it_is_old() {
    let mut play = StreamsFixture::new(&[("t", 2)]);
    assert_eq!(statuses(&play.send_heartbeat("id=A topology=3")), [5]);
    for other in ["app=store topology=3", "app=plain topology=4"] {
        let refused = play.send_heartbeat(&format!("id=B {other}"));
        assert_eq!(refused.response.error_code, ErrorCode::InvalidRequest.code(), "{other}");
    }
    assert_eq!(statuses(&play.send_heartbeat("id=B app=store topology=2")), [0, 5]);
    // The topology cannot change even when the group is empty: the group must be deleted first.
    play.send_heartbeat("id=A epoch=-1");
    play.send_heartbeat("id=B epoch=-1");
    assert_eq!(play.send_heartbeat("id=C app=store topology=3").response.error_code, ErrorCode::InvalidRequest.code());
}

#[test]
fn one_member_ends_the_application_and_a_new_one_may_begin() {
    let mut play = StreamsFixture::new(&[("t", 2)]);
    play.send_heartbeat("id=A");
    play.send_heartbeat("id=B");
    assert_eq!(statuses(&play.send_heartbeat("id=A epoch=1 shutdown")), [5, 4]);
    assert_eq!(statuses(&play.send_heartbeat("id=B epoch=1")), [5, 4]);
    play.send_heartbeat("id=A epoch=-1");
    assert_eq!(statuses(&play.send_heartbeat("id=B epoch=1")), [5, 4]);
    play.send_heartbeat("id=B epoch=-1");
    assert_eq!(statuses(&play.send_heartbeat("id=A")), [5]);
}
