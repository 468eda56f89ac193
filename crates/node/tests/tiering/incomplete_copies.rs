//! Tests restores and drills from a bucket that lacks objects, and a leader whose head changes under it.
use node::cluster_restore::RestoreOptions;
use private_api::admin_messages::{Operation, Request, Response};
use private_api::health::DescribeHealth;
use protocol::ErrorCode;
use protocol::Records;
use record::Batches;

use super::fixture::*;
use super::restores::{committed, restore, start_second_cluster};

const OFFSETS: &str = "__consumer_offsets";

pub async fn lose_all(cluster: &mut BucketCluster) {
    for id in Vec::from_iter(cluster.running.keys().copied()) {
        cluster.lose_disk(id).await;
    }
}

pub async fn start_restored(cluster: &mut BucketCluster, nodes: i32) {
    cluster.start(1..=nodes).await.unwrap();
    cluster.until_it_is(0, |it| it.image().topics.leaderless().count()).await;
    cluster.sleep(5.0).await;
}

/// The problems and the advice of a node.
pub async fn health(cluster: &BucketCluster, id: i32) -> String {
    format!("{:?}", cluster.query(id, &DescribeHealth {}).await.unwrap())
}

pub async fn admin(cluster: &BucketCluster, id: i32, request: Request) -> Response {
    cluster.running[&id].broker().controller.administer(request).await.expect("it is the active controller")
}

/// The offsets of the records that a consumer gets up to the end of the log.
pub async fn consumed(cluster: &BucketCluster, topic: &str) -> Vec<i64> {
    let (leader, mut next, mut offsets) = (cluster.leader(topic), 0, Vec::new());
    for _ in 0..20 {
        if next == cluster.log(leader, topic).ends().log_end.0 {
            return offsets;
        }
        let data = cluster.fetch(leader, &fetch_request(&[(topic, next)])).await;
        offsets.extend(offsets_in(&data).unwrap());
        if let Some(Records::InMemory(bytes)) = &data.records {
            next = Batches::new(bytes).flatten().last().map_or(next, |batch| batch.next_offset().0);
        }
    }
    panic!("the consumer of {topic} is stuck at offset {next}");
}

pub fn stored_key(cluster: &BucketCluster, ending: &str) -> String {
    cluster.store.keys().into_iter().find(|key| key.ends_with(ending)).expect("the bucket has it")
}

#[test]
fn a_drill_and_a_restore_serve_all_that_is_intact_and_lower_the_offsets_to_the_true_end() {
    with_bucket(3, "offsets.topic.replication.factor=3 ottla.tier.lag.max.ms=1000", |mut cluster| async move {
        cluster.create(TOPIC, &[2, 3, 1], REMOTE).await;
        cluster.create("table", &[3, 1, 2], "cleanup.policy=compact min.compaction.lag.ms=9000000").await;
        let began_ms = cluster.now_ms();
        for end in 1..=6 {
            cluster.write(TOPIC, 1).await;
            cluster.write("table", 1).await;
            cluster.commit(end).await;
            cluster.sleep(5.0).await;
        }

        let mut lost = vec![stored_key(&cluster, "/owner"), stored_key(&cluster, &cluster.key("table").head())];
        for (topic, index) in [(TOPIC, 1), (TOPIC, 4), (TOPIC, 5), ("table", 2), (OFFSETS, 1), (OFFSETS, 5)] {
            lost.push(cluster.objects(cluster.key(topic)).remove(index));
        }
        for (is_read_only, nodes) in [(true, 1), (false, 3)] {
            lose_all(&mut cluster).await;
            cluster.sleep(1.0).await;
            lost.drain(..).for_each(|key| assert!(cluster.store.lose(&key)));
            let changes = cluster.store.changes().len();

            let plan = restore(&cluster, 1, RestoreOptions { is_read_only, ..Default::default() }).await;
            let damage = plan.damage.join("\n");
            for text in ["The offsets 1 to 1 are lost", "last offsets, 4 to 5,", "table: Its head is missing", OFFSETS]
            {
                assert!(damage.contains(text), "{damage}");
            }
            assert!(plan.rewind.earliest().unwrap().0 < began_ms + 5000, "a group must write the second record again");

            start_restored(&mut cluster, nodes).await;
            cluster.write(TOPIC, 1).await;
            cluster.sleep(30.0).await;
            assert_eq!((consumed(&cluster, TOPIC).await, committed(&cluster).await), (vec![0, 2, 3, 4], 4));
            assert_eq!(consumed(&cluster, "table").await, [0, 1, 3, 4, 5]);
            assert_eq!(
                (cluster.store.changes().len() == changes, cluster.partition().isr.len()),
                (is_read_only, nodes as usize)
            );
            for id in 1..=nodes {
                assert_eq!(cluster.query(id, &DescribeHealth {}).await.unwrap().problems, [""; 0]);
            }
        }
        assert_eq!(cluster.tiered_end(), 5);
    });
}

#[test]
fn a_drill_follows_the_deletions_of_the_owner_and_cannot_claim_the_bucket() {
    with_bucket(
        1,
        "ottla.tier.delete.delay.ms=0 ottla.tier.lag.max.ms=60000 ottla.tier.lease.ms=2000",
        |mut cluster| async move {
            start_second_cluster(&mut cluster, true).await;
            let first = cluster.objects(cluster.key(TOPIC)).remove(0);
            cluster.delete_records(9).await;
            cluster.until_it_is(None, |it| it.store.object(&first).map(drop)).await;

            // The drill serves the records for as long as it has them in memory.
            cluster.sleep(70.0).await;
            let from_start = fetch_request(&[(TOPIC, 0)]);
            cluster.fetch(2, &from_start).await;
            cluster.sleep(2.0).await;
            assert_eq!(offsets_in(&cluster.fetch(2, &from_start).await), Err(ErrorCode::OffsetOutOfRange));
            assert!(!health(&cluster, 2).await.contains("claim"));
            assert!(matches!(admin(&cluster, 2, Request::Run(Operation::ClaimBucket)).await, Response::Refused { .. }));
        },
    );
}

#[test]
fn an_idle_leader_notices_that_its_head_has_vanished_or_gone_back() {
    with_bucket(1, "ottla.tier.lease.ms=1000", |cluster| async move {
        sim_cluster::expect_errors(&["the log does not fit the bucket"]);
        cluster.create_remote(&[1]).await;
        cluster.create("other", &[1], REMOTE).await;
        cluster.write("other", 4).await;
        let head = stored_key(&cluster, &cluster.key(TOPIC).head());
        let old = cluster.store.object(&head).unwrap();
        cluster.write_objects(2).await;
        cluster.sleep(10.0).await;

        cluster.store.damage(&head, old);
        cluster.store.lose(&stored_key(&cluster, &cluster.key("other").head()));
        cluster.sleep(1450.0).await;
        let said = health(&cluster, 1).await;
        assert!(said.contains("lists 2 such partitions") && said.contains("--rebuild-head"), "{said}");
    });
}

#[test]
fn an_idle_leader_finds_a_lost_object_by_itself_within_a_week() {
    with_bucket(1, "", |cluster| async move {
        cluster.create_remote(&[1]).await;
        cluster.sleep(60.0).await;
        assert!(cluster.store.lose(&cluster.objects(cluster.key(TOPIC))[0]));

        cluster.sleep(60.0).await;
        assert!(!health(&cluster, 1).await.contains("--give-up"));

        // The interval is 10,080 leases, and the store has the client's clock.
        cluster.machines[&1].jump_wall_ms(10_100 * 20_000);
        cluster.client.jump_wall_ms(10_100 * 20_000);
        cluster.sleep(120.0).await;
        let said = health(&cluster, 1).await;
        assert!(said.contains("--give-up"), "{said}");
    });
}
