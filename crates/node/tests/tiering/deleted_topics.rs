//! Tests the restore and the purge of deleted topics, with their tails and the offsets of their groups.
use std::collections::BTreeMap;

use metadata::Resource;
use private_api::admin_messages::{Operation, RegistryOperation, Request, Response};
use private_api::deleted_topics::{DeletedState, Omissions, TopicOperation};
use private_api::registry::CallRegistry;
use protocol::ErrorCode;
use protocol::delete_topics_request::DeleteTopicsRequest;
use protocol::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use protocol::end_txn_request::EndTxnRequest;
use protocol::fetch_request::FetchRequest;
use protocol::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestTopic};
use protocol::share_fetch_request::AcknowledgementBatch;
use record::TopicId;
use sim_cluster::fault_errors;
use tier::HeadWriter;

use super::fixture::*;
use super::incomplete_copies::{consumed, stored_key};
use super::reads::join_share_group;
use super::restores;
use super::upload_order::register;

const COMPACTED: &str = "cleanup.policy=compact min.compaction.lag.ms=86400000";
const OTHER: &str = "mail";

pub(super) fn restore_of(id: TopicId, name: &str, skips_tail: bool) -> TopicOperation {
    restore_without(id, name, Omissions { skips_tail, stops_at_gap: false })
}

pub(super) fn restore_without(id: TopicId, name: &str, omissions: Omissions) -> TopicOperation {
    let (topic, name) = (TOPIC.to_owned(), name.to_owned());
    TopicOperation::Restore { id: id.to_string(), topic, name, configs: BTreeMap::new(), omissions }
}

fn purge_of(id: TopicId) -> TopicOperation {
    TopicOperation::Purge { id: id.to_string(), topic: TOPIC.to_owned() }
}

async fn administer(cluster: &BucketCluster, request: Request) -> Response {
    cluster.running[&1].broker().controller.administer(request).await.expect("node 1 is the active controller")
}

/// Repeats an operation for up to three minutes while it must wait. Returns its warnings, or the reasons against it.
pub(super) async fn run(cluster: &BucketCluster, operation: TopicOperation) -> Result<String, String> {
    let deadline = cluster.world.now() + seconds(180.0);
    loop {
        match administer(cluster, Request::Run(Operation::Topic(operation.clone()))).await {
            Response::Accepted(preview) => return Ok(preview.warnings.join(" ")),
            Response::Refused { is_retriable: true, .. } if cluster.world.now() < deadline => cluster.sleep(0.5).await,
            Response::Refused { reasons, .. } => return Err(reasons.join(" ")),
            other => panic!("{other:?}"),
        }
    }
}

async fn states(cluster: &BucketCluster) -> Vec<DeletedState> {
    match administer(cluster, Request::DeletedTopics { topic: None, id: None }).await {
        Response::DeletedTopics(listed) => listed.topics.iter().map(|topic| topic.state).collect(),
        other => panic!("{other:?}"),
    }
}

pub(super) async fn delete(cluster: &BucketCluster) -> TopicId {
    let (id, topic_names) = (cluster.key(TOPIC).topic, vec![TOPIC.to_owned()]);
    let began = cluster.world.now();
    cluster.ask(1, &DeleteTopicsRequest { topic_names, timeout_ms: 5000, ..Default::default() }, 5).await;
    assert_seconds(cluster.world.now().since(began), 0.0..1.0);
    id
}

pub(super) async fn until_in_sync(cluster: &BucketCluster, id: TopicId, replicas: usize) {
    cluster.until_it_is(Some(replicas), |it| Some(it.image().topics.partition((id, 0))?.isr.len())).await;
    cluster.sleep(1.0).await;
}

/// The offsets of [`GROUP`], as in "letters=7".
async fn committed(cluster: &BucketCluster) -> Vec<String> {
    let request = OffsetFetchRequest { group_id: GROUP.to_owned(), topics: None, ..Default::default() };
    let topics = cluster.ask(cluster.coordinator(GROUP, 0).await, &request, 7).await.topics;
    topics.iter().map(|topic| format!("{}={}", topic.name, topic.partitions[0].committed_offset)).collect()
}

fn strays(cluster: &BucketCluster) -> usize {
    cluster
        .running
        .values()
        .flat_map(|it| it.broker().replicas.directories().online())
        .map(|it| it.strays_count())
        .sum()
}

fn has_objects(cluster: &BucketCluster, id: TopicId) -> bool {
    cluster.store.keys().iter().any(|key| key.contains(&id.to_string()))
}

/// Creates [`TOPIC`] with eleven records, of which the bucket lacks the last two.
async fn create_with_tail(cluster: &BucketCluster, replicas: &[i32], configs: &str) {
    cluster.create(TOPIC, replicas, configs).await;
    cluster.write(TOPIC, 10).await;
    cluster.sleep(10.0).await;
    cluster.write(TOPIC, 1).await;
    assert!(cluster.tiered_end() < 11);
}

/// Deletes [`TOPIC`] while the store is down for so long that its tail is given up.
async fn delete_without_tail(cluster: &BucketCluster) -> TopicId {
    cluster.store.set_down(true);
    let id = delete(cluster).await;
    cluster.sleep(201.0).await;
    assert_seconds(cluster.until_it_is(0, strays).await, 195.0..200.0);
    cluster.store.set_down(false);
    cluster.until_owner().await;
    id
}

#[test]
fn a_topic_that_is_restored_at_once_has_its_tail_its_configs_and_its_offsets() {
    for configs in [REMOTE, COMPACTED] {
        with_bucket(3, "", move |cluster| async move {
            create_with_tail(&cluster, &[2, 3, 1], configs).await;
            let configs = || cluster.image().configs.of(&Resource::topic(TOPIC)).cloned();
            let before = configs();
            for end in [11, 12] {
                cluster.commit(end).await;
                let id = delete(&cluster).await;
                cluster.sleep(0.2).await;
                assert_eq!(committed(&cluster).await, [""; 0]);
                assert_eq!(run(&cluster, restore_of(id, TOPIC, false)).await.as_deref(), Ok(""));

                until_in_sync(&cluster, id, 3).await;
                cluster.write(TOPIC, 1).await;
                cluster.assert_reads(cluster.leader(TOPIC), 0..end + 1).await;
                assert_eq!(committed(&cluster).await, [format!("letters={end}")]);
                assert_eq!(configs(), before);
                assert!(cluster.image().operations.pinned(id).contains(0));
                assert_eq!((strays(&cluster), states(&cluster).await), (0, vec![]));
            }
        });
    }
}

#[test]
fn a_topic_returns_beside_its_namesake_or_in_its_place_and_each_has_its_own_offsets() {
    with_bucket(1, "offsets.retention.minutes=2 offsets.retention.check.interval.ms=5000", |mut cluster| async move {
        create_with_tail(&cluster, &[1], REMOTE).await;
        cluster.commit(7).await;
        let old = delete(&cluster).await;
        cluster.create_remote(&[1]).await;
        cluster.commit(2).await;
        assert!(run(&cluster, restore_of(old, TOPIC, false)).await.unwrap_err().contains("--as NAME"));

        // Kept offsets outlast their retention, and a restart.
        let new = delete(&cluster).await;
        cluster.sleep(150.0).await;
        cluster.stop(1).await;
        cluster.keys.push("offsets.retention.minutes=60".to_owned());
        cluster.start([1]).await.unwrap();
        cluster.configure("log.retention.ms=1").await;
        for (id, name) in [(old, TOPIC), (new, OTHER)] {
            assert!(run(&cluster, restore_of(id, name, false)).await.unwrap().contains("retention.ms=604800000"));
            until_in_sync(&cluster, id, 1).await;
        }
        assert_eq!(committed(&cluster).await, ["letters=7", "mail=2"]);
        cluster.assert_reads(1, 0..11).await;
    });
}

#[test]
fn a_broker_that_has_missed_the_restore_does_not_repeat_a_trim_that_the_bucket_had_not_followed() {
    for configs in [TIERED, "cleanup.policy=compact,delete min.compaction.lag.ms=86400000"] {
        with_bucket(3, "ottla.tier.lag.max.ms=4000", move |mut cluster| async move {
            sim_cluster::expect_errors(&["set aside"]);
            cluster.create(TOPIC, &[2, 3], configs).await;
            cluster.write(TOPIC, 8).await;
            cluster.until_it_is(8, BucketCluster::tiered_end).await;

            cluster.store.set_down(true);
            cluster.sleep(60.0).await;
            cluster.delete_records(5).await;
            cluster.until_it_is(5, |it| it.offsets(3)[0]).await;
            cluster.stop(3).await;
            let id = delete(&cluster).await;
            cluster.sleep(250.0).await;
            cluster.store.set_down(false);
            cluster.until_owner().await;

            run(&cluster, restore_of(id, TOPIC, true)).await.unwrap();
            until_in_sync(&cluster, id, 1).await;
            assert_eq!(cluster.offsets(2)[0], 0);
            cluster.start([3]).await.unwrap();
            until_in_sync(&cluster, id, 2).await;

            cluster.stop(2).await;
            cluster.sleep(30.0).await;
            assert_eq!(cluster.offsets(3)[0], 0, "{configs}");
            cluster.assert_reads(3, 0..8).await;
        });
    }
}

#[test]
fn a_broker_and_coordinator_that_has_missed_the_deletion_and_the_restore_catches_up() {
    const SNAPSHOTS: &str = "metadata.log.max.snapshot.interval.ms=5000 metadata.max.retention.ms=1000";
    for (name, configs, is_killed, keys) in [
        (TOPIC, REMOTE, true, ""),
        (TOPIC, COMPACTED, true, SNAPSHOTS),
        (OTHER, COMPACTED, true, ""),
        (TOPIC, COMPACTED, false, ""),
        (OTHER, REMOTE, false, SNAPSHOTS),
    ] {
        with_bucket(3, keys, move |mut cluster| async move {
            cluster.create("__consumer_offsets", &[3], "cleanup.policy=compact").await;
            create_with_tail(&cluster, &[3, 2, 1], configs).await;
            cluster.commit(7).await;
            match is_killed {
                true => cluster.kill(3).await,
                false => [1, 2].into_iter().for_each(|other| cluster.disconnect(3, other)),
            }

            // A follower uploads the tail in the place of the leader.
            let id = delete(&cluster).await;
            run(&cluster, restore_of(id, name, false)).await.unwrap();
            until_in_sync(&cluster, id, 2).await;
            cluster.write(name, 1).await;
            cluster.sleep(90.0).await;

            match is_killed {
                true => cluster.start([3]).await.unwrap(),
                false => cluster.world.heal(),
            }
            until_in_sync(&cluster, id, 3).await;
            let log = cluster.log(3, name);
            assert_eq!((&*log.name().topic, log.ends().tiered_start.0, log.ends().log_end.0), (name, 0, 12));
            assert_eq!((cluster.running[&3].broker().replicas.len(), strays(&cluster)), (2, 0));
            assert_eq!(committed(&cluster).await, [format!("{name}=7")]);
        });
    }
}

#[test]
fn the_tail_outlasts_a_restart_of_all_nodes_and_the_wait_for_the_ownership() {
    with_bucket(3, "", |mut cluster| async move {
        create_with_tail(&cluster, &[2, 3, 1], REMOTE).await;
        cluster.store.set_down(true);
        let id = delete(&cluster).await;
        cluster.sleep(2.0).await;
        cluster.kill_all(&[1, 2, 3]).await;
        cluster.store.set_down(false);
        cluster.start(1..=3).await.unwrap();

        assert_eq!((strays(&cluster), states(&cluster).await), (3, vec![DeletedState::UploadingTail]));
        cluster.until_it_is(0, strays).await;
        run(&cluster, restore_of(id, TOPIC, false)).await.unwrap();
        until_in_sync(&cluster, id, 3).await;
        cluster.assert_reads(cluster.leader(TOPIC), 0..11).await;
    });
}

#[test]
fn an_open_transaction_gets_its_outcome_or_is_aborted_and_holds_no_record_back() {
    for configs in [TIERED, COMPACTED] {
        with_bucket(3, "", move |mut cluster| async move {
            cluster.create(TOPIC, &[2, 3], configs).await;
            let ending = cluster.begin_transaction("ending", cluster.now_ms()).await;
            cluster.begin_transaction("open", cluster.now_ms()).await;
            cluster.write(TOPIC, 1).await;
            let id = delete(&cluster).await;
            cluster.sleep(0.5).await;
            cluster.end_transaction(&EndTxnRequest { committed: true, ..ending }).await;
            cluster.sleep(30.0).await;
            cluster.kill(2).await;
            cluster.kill(3).await;
            cluster.start([2, 3]).await.unwrap();
            cluster.sleep(200.0).await;

            let warnings = run(&cluster, restore_of(id, TOPIC, false)).await.unwrap();
            assert!(warnings.contains("its outcome has not come"), "{warnings}");
            until_in_sync(&cluster, id, 2).await;
            let request = FetchRequest { isolation_level: 1, ..fetch_request(&[(TOPIC, 0)]) };
            let data = cluster.fetch(cluster.leader(TOPIC), &request).await;
            assert!(offsets_in(&data).unwrap()[0] == 0 && !aborted_in(&data).contains(&0));

            // The first record was uploaded by itself, and a response has one object.
            let request = FetchRequest { isolation_level: 1, ..fetch_request(&[(TOPIC, 1)]) };
            let data = cluster.fetch(cluster.leader(TOPIC), &request).await;
            assert_eq!((aborted_in(&data), data.last_stable_offset, data.high_watermark), (vec![1], 5, 5));
        });
    }
}

#[test]
fn a_restore_waits_for_a_transaction_that_commits_late_although_the_name_is_in_use_or_the_leader_has_missed_it() {
    for (configs, has_namesake, restarts) in [(TIERED, true, false), (TIERED, true, true), (COMPACTED, false, false)] {
        with_bucket(3, "", move |mut cluster| async move {
            cluster.create("__transaction_state", &[3], "cleanup.policy=compact").await;
            cluster.create(TOPIC, &[2, 3], configs).await;
            cluster.write(TOPIC, 1).await;
            let late = cluster.begin_transaction("late", cluster.now_ms()).await;
            let id = delete(&cluster).await;
            assert!(run(&cluster, restore_of(id, TOPIC, false)).await.unwrap_err().contains("open transaction"));

            if restarts {
                cluster.stop(3).await;
                cluster.start([3]).await.unwrap();
            }
            cluster.store.set_reachable(3, false);
            cluster.stop(2).await;
            if has_namesake {
                cluster.create(TOPIC, &[1], "").await;
            }
            cluster.end_transaction(&EndTxnRequest { committed: true, ..late }).await;
            cluster.sleep(1.0).await;
            cluster.start([2]).await.unwrap();
            // The only replica that was running at the commit forgets it.
            cluster.sleep(3.0).await;
            cluster.lose_disk(3).await;
            cluster.store.set_reachable(3, true);
            cluster.start([3]).await.unwrap();

            assert!(!run(&cluster, restore_of(id, OTHER, false)).await.unwrap().contains("transaction"));
            until_in_sync(&cluster, id, 2).await;
            let request = FetchRequest { isolation_level: 1, ..fetch_request(&[(OTHER, 1)]) };
            let data = cluster.fetch(cluster.leader(OTHER), &request).await;
            assert_eq!((aborted_in(&data), data.last_stable_offset), (vec![], 3));
            assert_eq!(offsets_in(&data).unwrap()[0], 1);
        });
    }
}

#[test]
fn a_missing_tail_needs_consent_and_lowers_the_offsets() {
    with_bucket(1, "", |cluster| async move {
        create_with_tail(&cluster, &[1], REMOTE).await;
        cluster.commit(11).await;
        let id = delete_without_tail(&cluster).await;
        assert!(run(&cluster, restore_of(id, TOPIC, false)).await.unwrap_err().contains("--skip-tail"));
        cluster.sleep(150.0).await;
        assert_eq!(states(&cluster).await, [DeletedState::TailMissing]);

        assert!(run(&cluster, restore_of(id, TOPIC, true)).await.unwrap().contains("partition 0 have not come"));
        until_in_sync(&cluster, id, 1).await;
        assert_eq!(committed(&cluster).await, ["letters=9"]);
        cluster.assert_reads(1, 0..9).await;
    });
}

#[test]
fn a_log_with_a_tail_that_the_restore_has_skipped_is_kept() {
    with_bucket(2, "", |mut cluster| async move {
        sim_cluster::expect_errors(&["a stray log is kept"]);
        create_with_tail(&cluster, &[2], REMOTE).await;
        cluster.stop(2).await;
        cluster.sleep(30.0).await;
        let id = delete(&cluster).await;
        run(&cluster, restore_of(id, OTHER, true)).await.unwrap();
        until_in_sync(&cluster, id, 1).await;

        cluster.start([2]).await.unwrap();
        cluster.sleep(60.0).await;
        assert_eq!((cluster.log(1, OTHER).ends().log_end.0, strays(&cluster)), (9, 1));
    });
}

#[test]
fn a_full_disk_does_not_wait_for_the_tail() {
    with_bucket(2, "", |cluster| async move {
        fault_errors::FULL_DISK.expect();
        create_with_tail(&cluster, &[2], REMOTE).await;
        cluster.store.set_down(true);
        delete(&cluster).await;
        cluster.until_it_is(1, strays).await;
        cluster.machines[&2].disk().mount("/data", 1 << 20, 1 << 20);
        assert_seconds(cluster.until_it_is(0, strays).await, 0.0..60.0);
    });
}

#[test]
fn a_backup_that_does_not_fit_is_not_downloaded_until_there_is_space() {
    with_bucket(1, "", |cluster| async move {
        cluster.create(TOPIC, &[1], COMPACTED).await;
        cluster.write(TOPIC, 600).await;
        let replicas = cluster.running[&1].broker().replicas.clone();
        let free_bytes_min = replicas.partition(TOPIC, 0).unwrap().directory().settings().free_bytes_min;
        let id = delete(&cluster).await;
        cluster.sleep(30.0).await;

        let disk = cluster.machines[&1].disk();
        disk.mount("/data", free_bytes_min + 400 * VALUE_BYTES as u64, 0);
        cluster.sleep(5.0).await;
        run(&cluster, restore_of(id, TOPIC, false)).await.unwrap();
        cluster.sleep(120.0).await;
        let notice = replicas.bucket_election_notice().unwrap();
        assert!(notice.contains("has no space for the backup of 6 MiB"), "{notice}");
        assert_eq!(cluster.offsets(1)[2], 0);

        disk.mount("/data", 1 << 30, 0);
        until_in_sync(&cluster, id, 1).await;
        assert_eq!(cluster.offsets(1)[2], 600);
    });
}

#[test]
fn a_share_group_continues_where_it_was_or_at_the_restored_end() {
    const ACCEPT: i8 = 1;
    for (has_tail, last_offset, next, fetches_first) in
        [(true, 5, 6, false), (false, 10, 9, false), (true, 5, 6, true), (false, 10, 9, true)]
    {
        with_bucket(2, "", move |cluster| async move {
            cluster.create("__consumer_offsets", &[1], "cleanup.policy=compact").await;
            cluster.create("__share_group_state", &[if has_tail { 2 } else { 1 }], "").await;
            create_with_tail(&cluster, &[1], TIERED).await;
            let (mut request, mut wire) = (join_share_group(&cluster).await, cluster.connect(1).await);
            for _ in 0..5 {
                wire.ask(&request, 1).await.unwrap();
                request.share_session_epoch += 1;
            }
            let accepted = AcknowledgementBatch { last_offset, acknowledge_types: vec![ACCEPT], ..Default::default() };
            request.topics[0].partitions[0].acknowledgement_batches = vec![accepted];
            assert_eq!(wire.ask(&request, 1).await.unwrap().responses[0].partitions[0].acknowledge_error_code, 0);

            let id = if has_tail { delete(&cluster).await } else { delete_without_tail(&cluster).await };
            run(&cluster, restore_of(id, TOPIC, !has_tail)).await.unwrap();
            until_in_sync(&cluster, id, 1).await;
            cluster.write(TOPIC, 3).await;

            // A member that has not noticed the deletion fetches before its next heartbeat.
            request.share_session_epoch = 0;
            request.topics[0].partitions[0].acknowledgement_batches.clear();
            if !fetches_first {
                join_share_group(&cluster).await;
            }
            let response = wire.ask(&request, 1).await.unwrap();
            assert_eq!(response.responses[0].partitions[0].acquired_records[0].first_offset, next);

            join_share_group(&cluster).await;
            let group =
                DescribeShareGroupOffsetsRequestGroup { group_id: GROUP.into(), topics: None, ..Default::default() };
            let describe = DescribeShareGroupOffsetsRequest { groups: vec![group], ..Default::default() };
            let partition = &cluster.ask(1, &describe, 0).await.groups[0].topics[0].partitions[0];
            assert!((0..=next).contains(&partition.start_offset), "{partition:?}");

            request.share_session_epoch = 1;
            let (first_offset, acknowledge_types) = (next, vec![ACCEPT]);
            let accepted =
                AcknowledgementBatch { first_offset, last_offset: next, acknowledge_types, ..Default::default() };
            request.topics[0].partitions[0].acknowledgement_batches = vec![accepted];
            assert_eq!(wire.ask(&request, 1).await.unwrap().responses[0].partitions[0].acknowledge_error_code, 0);
        });
    }
}

#[test]
fn a_purge_rules_a_restore_out_and_leaves_nothing_of_an_upload_that_is_under_way() {
    with_bucket(3, "", |cluster| async move {
        create_with_tail(&cluster, &[2, 3, 1], REMOTE).await;
        let (id, key) = (cluster.key(TOPIC).topic, cluster.key(TOPIC));
        assert!(run(&cluster, purge_of(id)).await.unwrap_err().contains("is not deleted"));
        cluster.store.set_reachable(2, false);
        delete(&cluster).await;
        let misnamed = TopicOperation::Purge { id: id.to_string(), topic: OTHER.to_owned() };
        assert!(run(&cluster, misnamed).await.unwrap_err().contains("No deleted topic mail"));

        run(&cluster, purge_of(id)).await.unwrap();
        assert!(run(&cluster, restore_of(id, TOPIC, true)).await.unwrap_err().contains("purged"));
        assert_seconds(cluster.until_it_is((false, 0), |it| (has_objects(it, id), strays(it))).await, 0.0..3.0);

        // This stands for a write that arrives late.
        cluster.store.set_reachable(2, true);
        cluster.sleep(30.0).await;
        HeadWriter::new(cluster.tier(3).clone(), key, TOPIC, record::LeaderEpoch(1)).claim().await.unwrap();
        cluster.until_it_is(0, |it| it.image().operations.with_prefix("tier.").count()).await;
        assert!(!has_objects(&cluster, id));
    });
}

#[test]
fn a_step_of_the_purge_that_a_restore_has_overtaken_has_no_effect() {
    with_bucket(1, "ottla.tier.delete.delay.ms=0", |cluster| async move {
        create_with_tail(&cluster, &[1], REMOTE).await;
        let id = delete(&cluster).await;
        let seen = cluster.image().operations.deleted_topic(id);
        run(&cluster, restore_of(id, TOPIC, false)).await.unwrap();

        for from in [seen, None] {
            let step =
                controller::DeletionStep { id, from, to: Some(metadata::tier::DeletedTopic::purging(id, TOPIC)) };
            assert_eq!(cluster.running[&1].broker().controller.commit_deletion_steps(vec![step]).await, Ok(false));
        }
        cluster.sleep(100.0).await;
        cluster.assert_reads(1, 0..11).await;
    });
}

#[test]
fn a_controller_without_the_broker_role_follows_a_new_delete_delay() {
    with_bucket(0, "ottla.tier.delete.delay.ms=60000", |mut cluster| async move {
        cluster.first_separate_controller = Some(3);
        cluster.start([3, 1]).await.unwrap();
        let _controller = cluster.running.remove(&3);
        cluster.create_remote(&[1]).await;
        let id = delete(&cluster).await;

        cluster.configure("ottla.tier.delete.delay.ms=200000").await;
        assert_seconds(cluster.until_it_is(false, |it| has_objects(it, id)).await, 185.0..240.0);
    });
}

#[test]
fn a_restored_cluster_restores_a_topic_that_was_deleted_before_with_its_offsets() {
    with_bucket(1, "ottla.tier.lag.max.ms=2000", |mut cluster| async move {
        cluster.create_remote(&[1]).await;
        cluster.commit(7).await;
        let id = delete(&cluster).await;
        cluster.sleep(40.0).await;
        cluster.lose_disk(1).await;
        restores::restore(&cluster, 1, Default::default()).await;
        cluster.start([1]).await.unwrap();

        assert_eq!(run(&cluster, restore_of(id, TOPIC, false)).await.as_deref(), Ok(""));
        until_in_sync(&cluster, id, 1).await;
        cluster.assert_reads(1, 0..10).await;
        assert_eq!(committed(&cluster).await, ["letters=7"]);
    });
}

#[test]
fn a_topic_whose_restore_the_metadata_has_forgotten_becomes_a_stray_and_returns_by_its_id() {
    for (configs, keeps) in [(REMOTE, "retention.ms=-1"), (COMPACTED, "min.compaction.lag.ms=9223372036854775807")] {
        with_bucket(1, "ottla.tier.lag.max.ms=2000 ottla.tier.delete.delay.ms=200000", move |mut cluster| async move {
            cluster.create(TOPIC, &[1], configs).await;
            cluster.write(TOPIC, 10).await;
            let id = delete(&cluster).await;
            cluster.sleep(40.0).await;
            let at_ms = Some(cluster.now_ms());
            cluster.sleep(20.0).await;
            run(&cluster, restore_of(id, TOPIC, false)).await.unwrap();
            until_in_sync(&cluster, id, 1).await;
            cluster.write(TOPIC, 2).await;
            cluster.until_it_is(12, BucketCluster::tiered_end).await;

            cluster.lose_disk(1).await;
            restores::restore(&cluster, 1, node::cluster_restore::RestoreOptions { at_ms, ..Default::default() }).await;
            cluster.start([1]).await.unwrap();
            cluster.sleep(300.0).await;
            assert_eq!(states(&cluster).await, [DeletedState::Stray]);

            cluster.configure("log.retention.ms=1").await;
            assert!(run(&cluster, restore_of(id, TOPIC, false)).await.unwrap().contains(keeps));
            cluster.sleep(60.0).await;
            cluster.assert_reads(1, 0..12).await;
            assert_eq!(states(&cluster).await, []);
        });
    }
}

#[test]
fn a_reserved_id_is_restored_once_its_copy_is_complete_with_the_configs_and_offsets_of_its_source() {
    with_bucket(1, "", |cluster| async move {
        cluster.create_remote(&[1]).await;
        cluster.commit(7).await;
        cluster.configure("remote.log.manager.copy.max.bytes.per.second=1").await;
        for _ in 0..2 {
            let (topic, name, (configs, selection)) = (TOPIC.to_owned(), Some(OTHER.to_owned()), Default::default());
            run(&cluster, TopicOperation::RestoreRecords { topic, name, configs, selection }).await.unwrap();
        }
        assert_eq!(states(&cluster).await, [DeletedState::Copying]);
        assert_eq!(committed(&cluster).await, ["letters=7"]);

        let kept = cluster.image().operations.kept_topics().next().unwrap();
        let (id, topic, name) = (kept.id.to_string(), OTHER.to_owned(), OTHER.to_owned());
        let omissions = Omissions { skips_tail: true, stops_at_gap: false };
        let restore = TopicOperation::Restore { id, topic, name, configs: BTreeMap::new(), omissions };
        assert!(run(&cluster, restore.clone()).await.unwrap_err().contains("is not complete"));
        cluster.configure("remote.log.manager.copy.max.bytes.per.second=1000000").await;
        run(&cluster, restore).await.unwrap();

        until_in_sync(&cluster, kept.id, 1).await;
        let image = cluster.image();
        assert_eq!(image.configs.of(&Resource::topic(OTHER)), image.configs.of(&Resource::topic(TOPIC)));
        assert_eq!(committed(&cluster).await, ["letters=7", "mail=7"]);
    });
}

#[test]
fn a_restored_cluster_goes_on_with_a_purge_and_not_with_a_restore_of_records() {
    for is_older in [false, true] {
        with_bucket(1, "", move |mut cluster| async move {
            cluster.create_remote(&[1]).await;
            cluster.create(OTHER, &[1], REMOTE).await;
            let (topic, (name, configs, selection)) = (OTHER.to_owned(), Default::default());
            run(&cluster, TopicOperation::RestoreRecords { topic, name, configs, selection }).await.unwrap();
            let id = delete(&cluster).await;
            cluster.sleep(30.0).await;
            let at_ms = is_older.then(|| cluster.now_ms() - 5000);
            run(&cluster, purge_of(id)).await.unwrap();
            cluster.sleep(20.0).await;

            cluster.lose_disk(1).await;
            restores::restore(&cluster, 1, node::cluster_restore::RestoreOptions { at_ms, ..Default::default() }).await;
            cluster.start([1]).await.unwrap();
            let operations = &cluster.image().operations;
            assert!(operations.deleted_topic(id).unwrap().is_purging() && !operations.is_restorable(id));
            assert_eq!(operations.restoring_topics().count(), 0);
        });
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum HeadFault {
    Damaged,
    Missing,
    Old,
}

/// Gives [`TOPIC`] five objects of one record each. Returns the function that harms its head.
async fn create_in_objects(cluster: &BucketCluster, configs: &str) -> impl FnOnce(HeadFault) + use<> {
    cluster.create(TOPIC, &[1], configs).await;
    let mut oldest = None;
    for end in 1..=5 {
        cluster.write(TOPIC, 1).await;
        cluster.until_it_is(end, BucketCluster::tiered_end).await;
        oldest.get_or_insert_with(|| cluster.head(TOPIC).encode(cluster.key(TOPIC)));
    }
    cluster.sleep(10.0).await;

    let (store, head) = (cluster.store.clone(), stored_key(cluster, &cluster.key(TOPIC).head()));
    move |fault| match fault {
        HeadFault::Damaged => store.damage(&head, Default::default()),
        HeadFault::Missing => assert!(store.lose(&head)),
        HeadFault::Old => store.damage(&head, oldest.unwrap()),
    }
}

#[test]
fn all_that_is_intact_returns_whatever_has_become_of_the_head_and_the_plan_names_the_gaps() {
    use HeadFault::*;
    for (configs, fault) in
        [(REMOTE, Some(Old)), (REMOTE, Some(Damaged)), (COMPACTED, Some(Missing)), (COMPACTED, None)]
    {
        with_bucket(1, "ottla.tier.lag.max.ms=1000", move |cluster| async move {
            let harm = create_in_objects(&cluster, configs).await;
            let objects = cluster.objects(cluster.key(TOPIC));
            cluster.commit(4).await;
            let id = delete(&cluster).await;
            cluster.sleep(10.0).await;
            cluster.store.lose(&objects[1]);
            if let Some(fault) = fault {
                harm(fault);
            }

            let restore = restore_of(id, TOPIC, fault.is_some());
            let plan = format!("{:?}", administer(&cluster, Request::Preview(Operation::Topic(restore.clone()))).await);
            assert!(
                plan.contains("The offsets 1 to 1 are lost") && plan.contains("--stop-at-gap"),
                "{fault:?}: {plan}"
            );
            run(&cluster, restore).await.unwrap();
            until_in_sync(&cluster, id, 1).await;
            cluster.write(TOPIC, 1).await;
            cluster.until_it_is(6, BucketCluster::tiered_end).await;
            assert_eq!(consumed(&cluster, TOPIC).await, [0, 2, 3, 4, 5]);
            assert_eq!(committed(&cluster).await, ["letters=4"]);
        });
    }
}

#[test]
fn the_tail_is_uploaded_although_the_head_is_lost_at_the_deletion() {
    for fault in [HeadFault::Damaged, HeadFault::Missing, HeadFault::Old] {
        with_bucket(1, "ottla.tier.lag.max.ms=1000", move |cluster| async move {
            let harm = create_in_objects(&cluster, REMOTE).await;
            cluster.configure("ottla.tier.lag.max.ms=900000").await;
            cluster.write(TOPIC, 1).await;
            assert_eq!((cluster.offsets(1), cluster.tiered_end()), ([0, 3, 6], 5));
            harm(fault);

            let id = delete(&cluster).await;
            run(&cluster, restore_of(id, TOPIC, false)).await.unwrap();
            until_in_sync(&cluster, id, 1).await;
            cluster.assert_reads(1, 0..6).await;
        });
    }
}

#[test]
fn a_stray_without_any_head_returns_once_the_operator_says_what_it_was() {
    with_bucket(1, "ottla.tier.lag.max.ms=1000", |mut cluster| async move {
        cluster.sleep(20.0).await;
        let at_ms = Some(cluster.now_ms() - 1000);
        create_in_objects(&cluster, COMPACTED).await(HeadFault::Missing);
        let id = cluster.key(TOPIC).topic;
        cluster.lose_disk(1).await;
        restores::restore(&cluster, 1, node::cluster_restore::RestoreOptions { at_ms, ..Default::default() }).await;
        cluster.start([1]).await.unwrap();

        let mut restore = restore_of(id, TOPIC, false);
        assert!(run(&cluster, restore.clone()).await.unwrap_err().contains("--config cleanup.policy=compact"));
        let TopicOperation::Restore { configs, .. } = &mut restore else { unreachable!() };
        configs.insert("cleanup.policy".to_owned(), "compact".to_owned());
        run(&cluster, restore).await.unwrap();
        until_in_sync(&cluster, id, 1).await;
        cluster.assert_reads(1, 0..5).await;
    });
}

#[test]
fn a_coordinator_that_may_have_missed_a_restore_does_not_say_that_there_is_no_offset() {
    with_bucket(2, "", |cluster| async move {
        cluster.create("__consumer_offsets", &[2], "cleanup.policy=compact").await;
        cluster.create_remote(&[1]).await;
        cluster.commit(7).await;
        let id = delete(&cluster).await;
        cluster.sleep(10.0).await;
        let topic =
            OffsetFetchRequestTopic { name: OTHER.to_owned(), partition_indexes: vec![0], ..Default::default() };
        let request =
            OffsetFetchRequest { group_id: GROUP.to_owned(), topics: Some(vec![topic]), ..Default::default() };
        assert_eq!(cluster.ask(2, &request, 7).await.topics[0].partitions[0].committed_offset, -1);

        cluster.disconnect(2, 1);
        run(&cluster, restore_of(id, OTHER, false)).await.unwrap();
        let response = cluster.connect(2).await.ask(&request, 7).await.unwrap();
        assert_eq!(response.error_code, ErrorCode::CoordinatorLoadInProgress.code());
        cluster.world.heal();
        assert_eq!(cluster.ask(2, &request, 7).await.topics[0].partitions[0].committed_offset, 7);
    });
}

#[test]
fn uploads_go_on_after_the_disks_have_gone_back_to_just_before_a_deletion() {
    with_bucket(1, "", |mut cluster| async move {
        sim_cluster::expect_errors(&["does not own the bucket"]);
        create_with_tail(&cluster, &[1], REMOTE).await;
        cluster.sleep(30.0).await;
        let token = |it: &BucketCluster| it.image().operations.bucket_ownership().confirmed;
        let before = token(&cluster);
        cluster.until_it_is(true, |it| token(it) != before).await;

        let snapshot = cluster.machines[&1].disk().durable_image();
        delete(&cluster).await;
        assert_seconds(cluster.until_it_is(0, strays).await, 1.0..6.0);
        cluster.kill(1).await;
        cluster.machines[&1].replace_disk(snapshot);
        cluster.start([1]).await.unwrap();
        cluster.sleep(60.0).await;

        administer(&cluster, Request::Run(Operation::ClaimBucket)).await;
        cluster.write(TOPIC, 5).await;
        cluster.until_it_is(true, |it| it.tiered_end() > 11).await;
        cluster.assert_reads(1, 0..16).await;
    });
}

#[test]
fn a_log_that_brings_a_skipped_tail_back_leaves_no_transaction_open() {
    with_bucket(3, "", |mut cluster| async move {
        sim_cluster::expect_errors(&["a stray log is kept"]);
        cluster.create("__transaction_state", &[1], "cleanup.policy=compact").await;
        cluster.create_remote(&[2, 3]).await;
        let abort = cluster.begin_transaction("open", cluster.now_ms()).await;
        cluster.store.set_reachable(3, false);
        cluster.stop(2).await;
        let id = delete(&cluster).await;
        cluster.end_transaction(&abort).await;
        // The coordinator gives its marker up meanwhile.
        cluster.sleep(40.0).await;

        run(&cluster, restore_of(id, TOPIC, true)).await.unwrap();
        cluster.start([2]).await.unwrap();
        cluster.sleep(5.0).await;
        cluster.store.set_reachable(3, true);
        until_in_sync(&cluster, id, 2).await;
        let data = cluster.fetch(2, &FetchRequest { isolation_level: 1, ..fetch_request(&[(TOPIC, 9)]) }).await;
        assert_eq!((aborted_in(&data), data.last_stable_offset, data.high_watermark), (vec![10], 12, 12));
    });
}

#[test]
fn the_registry_serves_its_restored_topic_and_gives_no_id_out_again() {
    with_bucket(1, "ottla.registry.listener=0.0.0.0:8081 ottla.registry.topic=letters", |cluster| async move {
        let schema = async |id: i32| {
            let call =
                CallRegistry { method: "GET".to_owned(), target: format!("/schemas/ids/{id}"), body: String::new() };
            cluster.query(1, &call).await.unwrap().body
        };
        cluster.create(TOPIC, &[1], "cleanup.policy=compact").await;
        register(&cluster, "int").await;
        administer(&cluster, Request::Run(Operation::Registry(RegistryOperation::Release))).await;
        let id = delete(&cluster).await;
        assert!(schema(1).await.contains("40403"));

        run(&cluster, restore_of(id, TOPIC, false)).await.unwrap();
        until_in_sync(&cluster, id, 1).await;
        assert!(schema(1).await.contains("int"));
        let claim = RegistryOperation::Claim { topic: TOPIC.to_owned(), marks: Default::default() };
        administer(&cluster, Request::Run(Operation::Registry(claim))).await;
        register(&cluster, "long").await;
        assert!(schema(2).await.contains("long"));

        cluster.create(OTHER, &[1], TIERED).await;
        cluster.write(OTHER, 4).await;
        cluster.until_it_is(3, |it| it.head(OTHER).tiered_end.0).await;
    });
}

#[test]
fn a_registry_that_has_started_without_its_older_records_loads_them_after_their_restore() {
    with_bucket(1, "ottla.registry.listener=0.0.0.0:8081 ottla.registry.topic=letters", |mut cluster| async move {
        let subjects = CallRegistry { method: "GET".to_owned(), target: "/subjects".to_owned(), body: String::new() };
        cluster.create(TOPIC, &[1], "cleanup.policy=compact").await;
        register(&cluster, "int").await;
        cluster.until_owner().await;
        administer(&cluster, Request::Run(Operation::Registry(RegistryOperation::Release))).await;
        cluster.configure("cleanup.policy=compact,delete").await;
        cluster.delete_records(-1).await;
        cluster.stop(1).await;
        cluster.start([1]).await.unwrap();
        cluster.until_owner().await;
        assert_eq!(cluster.query(1, &subjects).await.unwrap().body, "[]");

        let (topic, (name, configs, selection)) = (TOPIC.to_owned(), Default::default());
        run(&cluster, TopicOperation::RestoreRecords { topic, name, configs, selection }).await.unwrap();
        cluster.sleep(40.0).await;
        assert!(cluster.query(1, &subjects).await.unwrap().body.contains("int"));
    });
}

#[test]
fn a_replica_that_cannot_take_the_records_does_not_keep_a_restored_topic_without_a_leader() {
    for configs in [TIERED, COMPACTED] {
        with_bucket(3, "", move |cluster| async move {
            create_with_tail(&cluster, &[2, 3], configs).await;
            let id = delete(&cluster).await;
            cluster.sleep(60.0).await;

            cluster.store.set_reachable(2, false);
            run(&cluster, restore_of(id, TOPIC, false)).await.unwrap();
            until_in_sync(&cluster, id, 2).await;
            cluster.assert_reads(3, 0..11).await;
        });
    }
}
