//! Tests `ottla topic repair --give-up` after all replicas have lost a transaction marker in their journals.
use std::time::Duration;

use super::cluster::{Cluster, with_brokers};
use super::lost_batches::Producer;

const TOPIC: &str = "orders";
const CONSUME: &str = "consume orders --format %o, --isolation read_committed --exit";
const GIVE_UP: &str = "topic repair orders --give-up --yes";

/// Writes a transaction of one record for each outcome, and then a plain record.
async fn write_transactions(cluster: &Cluster, outcomes: &[bool]) {
    cluster.expect("topic create orders -p 1 -r 3", 0, "").await;
    let mut producer = Producer::new(cluster, TOPIC, "payments").await;
    for &committed in outcomes {
        producer.write().await;
        producer.end(committed).await;
    }
    producer.write_plain().await;
    cluster.sleep(1).await;
}

/// Returns a follower as soon as the paths of the leader's files show that it `is_due`.
async fn follower_during_rewrite(cluster: &Cluster, leader: i32, is_due: impl Fn(&[String]) -> bool) -> i32 {
    while !is_due(&cluster.partition_files(leader, TOPIC)) {
        cluster.world.sleep(Duration::from_millis(2)).await;
    }
    if leader == 2 { 3 } else { 2 }
}

fn headers(cluster: &Cluster, broker: i32, offsets: &[i64]) -> Vec<Vec<u8>> {
    let files = cluster.back_up(broker, TOPIC);
    offsets.iter().map(|offset| files.iter().find_map(|file| file.header_at(*offset)).unwrap()).collect()
}

async fn lose_batches(cluster: &Cluster, offsets: &[i64]) {
    cluster.lose_batches(|broker| headers(cluster, broker, offsets)).await;
    cluster.expect("cluster health", 10, "`ottla topic repair orders --partition 0 --give-up`").await;
}

#[test]
fn a_transaction_whose_marker_is_given_up_gets_the_stated_outcome_on_all_replicas() {
    for (outcomes, evidence, flag, committed) in [
        (&[false, true][..], "at offset 3, which commits", "--abort", "2,4,"),
        (&[true, false], "at offset 3, which aborts", "--commit", "0,4,"),
        (&[false], "the state CompleteAbort", "--abort", "2,"),
        (&[true], "the state CompleteCommit", "--commit", "0,2,"),
    ] {
        with_brokers(3, &[], async move |cluster| {
            write_transactions(&cluster, outcomes).await;
            cluster.overrides.replace(vec!["ottla.audit.log=/audit.json".to_owned()]);
            lose_batches(&cluster, &[1]).await;

            cluster.expect(&format!("{GIVE_UP} {flag} 0:7"), 2, "no broker lists transaction 0:7").await;
            cluster.expect(GIVE_UP, 2, "add each of 0:0 after --commit or --abort").await;
            cluster.expect(GIVE_UP, 2, evidence).await;
            cluster.expect(&format!("{GIVE_UP} --commit 0:0 --abort 0:0"), 2, "named by both").await;
            cluster.sleep(15).await;
            cluster.expect("cluster health", 10, "`ottla topic repair orders --partition 0 --give-up`").await;
            assert_eq!(cluster.run(CONSUME).await.out, "");

            cluster.expect(&format!("{GIVE_UP} {flag} 0:0"), 0, &format!("With {flag}, read_committed")).await;
            let audit_logs = (1..=3).flat_map(|id| cluster.hosts[&id].disk().visible("/audit.json").unwrap());
            let audit_logs = String::from_utf8(audit_logs.collect()).unwrap();
            assert!(audit_logs.contains(&format!("may give up offsets 1 to 1, {} 0:0", &flag[2..])), "{audit_logs}");

            for id in 1..=3 {
                cluster.until("health", async || cluster.run("cluster health").await.code == 0).await;
                assert_eq!(cluster.run(CONSUME).await.out, committed, "{outcomes:?}");
                cluster.bootstrap.set(id % 3 + 1);
                cluster.kill(id).await;
                cluster.sleep(15).await;
                assert_eq!(cluster.run(CONSUME).await.out, committed, "{outcomes:?}");
                cluster.start([id]).await;
            }
            cluster.until("health", async || cluster.run("cluster health").await.code == 0).await;
            cluster.expect("topic verify orders", 0, "").await;
        });
    }
}

/// The other replicas never learn of the transaction at offset 2, so they give up its marker without an outcome.
#[test]
fn a_replica_with_a_restored_transaction_that_the_leader_has_given_up_is_copied_and_keeps_its_old_log() {
    with_brokers(3, &[], async |cluster| {
        write_transactions(&cluster, &[true, false, true]).await;
        let backups = [1, 2, 3].map(|id| cluster.back_up(id, TOPIC).remove(0));
        lose_batches(&cluster, &[2, 3]).await;

        let giving_up = cluster.leader(TOPIC).await;
        let stop_follower = async {
            let is_replaced = |paths: &[String]| !paths.contains(&backups[giving_up as usize - 1].path);
            let follower = follower_during_rewrite(&cluster, giving_up, is_replaced).await;
            cluster.kill(follower).await;
            follower
        };
        let (_, follower) = tokio::join!(cluster.run(GIVE_UP), stop_follower);
        backups[follower as usize - 1].restore(&cluster);

        // The others have offset 4, so it must not count as lost.
        cluster.damage_batches(follower, &headers(&cluster, follower, &[3, 4]));
        cluster.start([follower]).await;

        cluster.sleep(60).await;
        cluster.expect("cluster health", 10, "are strays that no partition uses, such as orders-0.").await;
        cluster.expect("topic verify orders", 0, "").await;
        cluster.elect(TOPIC, follower).await;
        assert_eq!(cluster.run(CONSUME).await.out, "0,4,6,");

        cluster.sleep(120).await;
        assert!(cluster.stores(TOPIC, backups[0].batch_at(2).unwrap()), "the restored record is kept");
    });
}

/// The leader gives offset 2 up with the marker of one transaction, and leaves that of the other to offset 4. A follower then
/// gets a record back there. So it cannot take offset 2, and the others cannot take offset 4.
#[test]
fn replicas_that_refuse_each_other_s_ranges_wait_for_the_next_give_up_which_repairs_all() {
    with_brokers(3, &[], async |cluster| {
        cluster.expect("topic create orders -p 1 -r 3 -c segment.ms=3000", 0, "").await;
        let (mut one, mut other) =
            (Producer::new(&cluster, TOPIC, "one").await, Producer::new(&cluster, TOPIC, "other").await);
        let write_plain_and_roll = async |producer: &Producer<'_>| {
            producer.write_plain().await;
            cluster.sleep(4).await;
        };
        one.write().await;
        other.write().await;
        one.end(false).await;
        write_plain_and_roll(&one).await;
        other.write().await;
        write_plain_and_roll(&one).await;
        other.end(true).await;
        write_plain_and_roll(&one).await;
        for (producer, committed) in [(&mut one, true), (&mut other, false)] {
            producer.write().await;
            producer.end(committed).await;
        }
        one.write_plain().await;
        cluster.sleep(1).await;

        let backups = [1, 2, 3].map(|id| cluster.back_up(id, TOPIC).remove(1));
        lose_batches(&cluster, &[2, 4, 6]).await;
        let give_up = format!("{GIVE_UP} --abort 0:0 --commit 0:1,0:4");
        let giving_up = cluster.leader(TOPIC).await;
        let restore = async {
            let is_written = |paths: &[String]| paths.iter().any(|path| path.ends_with("00000.2.timeindex"));
            let follower = follower_during_rewrite(&cluster, giving_up, is_written).await;
            backups[follower as usize - 1].restore(&cluster);
        };
        tokio::join!(cluster.run(&give_up), restore);

        for _ in 0..4 {
            cluster.sleep(20).await;
            assert_eq!(cluster.leader(TOPIC).await, giving_up, "a copy from another damaged replica would not help");
        }
        cluster.expect("topic repair orders", 10, "could change the outcome of a transaction").await;

        cluster.expect(&format!("{give_up} --timeout 120s"), 0, "gave up 2 offsets").await;
        cluster.until("health", async || cluster.run("cluster health").await.code == 0).await;
        assert_eq!(cluster.run(CONSUME).await.out, "1,3,4,5,7,8,12,");
        cluster.expect("topic verify orders", 0, "").await;
    });
}
