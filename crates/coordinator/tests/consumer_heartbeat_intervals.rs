//! Tests when the members of a consumer group are told to send their next heartbeat.

use std::time::Duration;

use coordinator::{GroupConfig, GroupRequest};

use crate::support::{TestShard, caller, consumer};

/// Sends a heartbeat in the syntax of the transcripts, and returns the interval in its response.
fn interval_ms(shard: &mut TestShard, words: &str) -> i32 {
    let fields = words.split_whitespace().filter_map(|word| word.split_once('=')).collect();
    let request = GroupRequest::ConsumerGroupHeartbeat(consumer::request(&fields));
    let (_, response) = shard.request(&caller(1), request, words).pop().expect("everything is committed at once");
    let response = response.into_consumer_group_heartbeat();
    assert_eq!(response.error_code, 0, "{words}: {response:?}");
    response.heartbeat_interval_ms
}

fn shard(config: GroupConfig) -> TestShard {
    let mut shard = TestShard::new(config);
    shard.set_topics(&[("t", 2)]);
    shard
}

#[test]
fn only_a_member_that_waits_for_partitions_comes_back_sooner() {
    let shard = &mut shard(GroupConfig::default());
    assert_eq!(interval_ms(shard, "id=A topics=t"), 5_000, "it has all partitions");
    assert_eq!(interval_ms(shard, "id=B topics=t"), 100, "it waits for the next target assignment");
    assert_eq!(interval_ms(shard, "id=A epoch=2"), 5_000, "it waits for nothing");
    shard.advance(Duration::from_secs(1));
    assert_eq!(interval_ms(shard, "id=B epoch=2"), 100, "it waits for A to release a partition");
    assert_eq!(interval_ms(shard, "id=A epoch=2"), 5_000, "it acknowledges the revocation by itself");
    assert_eq!(interval_ms(shard, "id=A epoch=2 owns=t-0"), 5_000);
    assert_eq!(interval_ms(shard, "id=B epoch=3"), 5_000, "it has its partition");
    shard.advance(Duration::from_secs(1));
    assert_eq!(interval_ms(shard, "id=C topics=t"), 5_000, "there is no partition for it");
}

#[test]
fn the_interval_of_waiting_members_grows_with_the_group_up_to_the_configured_one() {
    let mut config = GroupConfig::default();
    config.consumer.heartbeat_interval = Duration::from_millis(180);
    let shard = &mut shard(config);
    let intervals: Vec<i32> = (1..=400).map(|number| interval_ms(shard, &format!("id=m{number} topics=t"))).collect();
    assert_eq!([intervals[1], intervals[299], intervals[399]], [100, 150, 180]);
}
