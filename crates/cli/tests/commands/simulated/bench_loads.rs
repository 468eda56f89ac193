//! `ottla bench run` against a simulated cluster, whose exact clock lets the tests judge rates and latencies.
use std::time::Duration;

use serde_json::{Value, json};

use super::cluster::{Cluster, User, with_brokers};
use crate::harness::CommandOutput;

fn number(summary: &Value, pointer: &str) -> f64 {
    summary.pointer(pointer).and_then(Value::as_f64).unwrap_or_else(|| panic!("no {pointer} in {summary}"))
}

/// Runs a load, and does `action` with the name of its topic when the measurement begins.
async fn run_with(cluster: &Cluster, options: &str, action: impl AsyncFnOnce(&User, &str)) -> CommandOutput {
    let user = User::default();
    let acting = async {
        cluster.until_said(&user, "Measuring").await;
        let said = user.err.text();
        let topic = said.split([' ', ',']).find(|word| word.starts_with("ottla-bench-")).unwrap();
        action(&user, topic).await;
    };
    let line = format!("bench run {options} -o json");
    tokio::join!(cluster.run_as(&user, &line), acting).0
}

async fn expect_no_topic(cluster: &Cluster) {
    cluster.sleep(1).await;
    assert_eq!(cluster.json("topic list").await, json!([]));
}

#[test]
fn a_load_keeps_its_rate_and_deletes_its_topic() {
    with_brokers(3, &[], async |cluster| {
        let line = "bench run services --rate 100 -p 6 --warm-up 2s --duration 6s -o json";
        let ran = cluster.expect(line, 0, "\nMeasuring for 6 s.\n").await.expect(0, "\nMeasured for 6.0 s.\n");
        let ran = ran.expect(0, "\n  3/6 s  ");
        let summary = &ran.json()[0];

        // The 200 records of the warm-up do not count.
        let produced = number(summary, "/records_produced");
        assert!((520.0..680.0).contains(&produced), "{summary}");
        assert!((number(summary, "/records_consumed") - 2.0 * produced).abs() < 20.0, "{summary}");
        assert_eq!((&summary["kept_rate"], &summary["replication_factor"]), (&json!(true), &json!(3)));
        assert!((1.0..100.0).contains(&number(summary, "/end_to_end_ms/p50")), "{summary}");
        expect_no_topic(&cluster).await;

        cluster.expect("bench run stream --rate 10 -p 1 -w 0s -d 1s --keep-topic", 0, "too few for a p99").await;
        let topic = cluster.json("topic list").await[0]["topic"].as_str().unwrap().to_owned();
        assert_eq!(cluster.json(&format!("topic describe {topic}")).await[0]["configs"]["min.insync.replicas"], "2");
    });
}

#[test]
fn a_stall_delays_every_record_that_is_due_in_it() {
    with_brokers(3, &[], async |cluster| {
        for load in ["stream", "transactions --producers 1"] {
            let stall = async |_: &User, _: &str| {
                cluster.hosts.values().take(3).for_each(|host| host.stall_disk(Duration::from_secs(3)));
            };
            let ran = run_with(&cluster, &format!("{load} --rate 100 -p 3 -w 1s -d 6s"), stall).await.expect(0, "");
            let summary = &ran.json()[0];

            assert!(number(summary, "/acknowledgement_ms/p99") > 2500.0, "{summary}");
            assert!(number(summary, "/records_produced") > 450.0, "the schedule has waited for the cluster: {summary}");
            assert_eq!(summary["kept_rate"], true);
        }
    });
}

#[test]
fn a_stall_just_before_the_end_shows_in_the_percentiles() {
    with_brokers(3, &[], async |cluster| {
        let stall = async |_: &User, _: &str| {
            cluster.sleep(148).await;
            cluster.hosts.values().take(3).for_each(|host| host.stall_disk(Duration::from_secs(6)));
        };
        let options = "transactions --producers 1 --rate 100 -p 1 -w 0s -d 150s";
        let summary = &run_with(&cluster, options, stall).await.expect(0, "").json()[0];

        // Only one transaction is open in the stall. The others that are due in it begin after the end.
        assert_eq!(summary["kept_rate"], true, "{summary}");
        assert!(number(summary, "/transaction_ms/p99_9") > 2500.0, "{summary}");
    });
}

#[test]
fn a_rate_that_the_cluster_cannot_keep_is_reported() {
    with_brokers(3, &[], async |cluster| {
        cluster.hosts.values().take(3).for_each(|host| host.slow_down_disk(Duration::from_millis(50)));
        let line = "bench run transactions --producers 1 --rate 1000 -p 1 -w 0s -d 10s -o json";
        let ran = cluster.expect(line, 0, "did not keep the rate of 1000 records/s").await;
        let summary = &ran.json()[0];

        assert_eq!(summary["kept_rate"], false);
        assert!(number(summary, "/backlog_records") > 8000.0, "{summary}");
        assert!(number(summary, "/transaction_ms/p50") > 3000.0, "latency counts from the due time: {summary}");
    });
}

#[test]
fn batches_grow_while_five_requests_are_in_flight() {
    with_brokers(3, &[], async |cluster| {
        cluster.hosts.values().take(3).for_each(|host| host.slow_down_disk(Duration::from_millis(50)));

        // With a batch for each linger time, five requests in flight would carry fewer than 100 records a second.
        let summary = cluster.json("bench run services --producers 1 --consumers 0 --rate 300 -p 1 -w 2s -d 4s").await;
        assert!(number(&summary[0], "/records_per_s") > 250.0, "{summary}");
    });
}

#[test]
fn consumers_get_every_record_across_a_failover() {
    with_brokers(3, &["a", "b", "c"], async |cluster| {
        for load in
            ["services --producers 3 --consumer-racks b,c", "transactions", "transactions --transaction-version 1"]
        {
            let options = format!("{load} --consumers 2 --rate 40 -p 6 -w 1s -d 6s --timeout 2m");
            let ran = run_with(&cluster, &options, async |_, _| cluster.kill(2).await).await.expect(0, "");
            assert!(number(&ran.json()[0], "/retries") > 0.0, "{}", ran.out);
            cluster.start([2]).await;
        }
        expect_no_topic(&cluster).await;
    });
}

#[test]
fn records_that_a_consumer_never_gets_fail_the_run() {
    with_brokers(3, &[], async |cluster| {
        cluster.expect("quota set --client-id ottla-bench-consumer-0 consumer_byte_rate=2000", 0, "").await;
        let delete_records = async |user: &User, topic: &str| {
            cluster.until_said(user, "Measured").await;
            cluster.expect(&format!("topic trim {topic} --to end --yes"), 0, "").await;
        };
        let ran = run_with(&cluster, "stream --rate 50 -p 1 -w 0s -d 4s", delete_records).await;

        let summary = &ran.expect(10, "were acknowledged").json()[0];
        assert_eq!((&summary["errors"], &summary["kept_rate"]), (&json!(1), &json!(false)));
        expect_no_topic(&cluster).await;
    });
}

#[test]
fn the_topic_is_deleted_after_ctrl_c_and_after_a_failure() {
    with_brokers(3, &[], async |cluster| {
        let ran =
            run_with(&cluster, "transactions --rate 200 -p 3 -w 0s -d 1h", async |user, _| user.press_ctrl_c()).await;
        let summary = &ran.expect(130, "interrupted").json()[0];
        assert!(number(summary, "/seconds") < 5.0 && summary["kept_rate"].is_null(), "{summary}");
        expect_no_topic(&cluster).await;
        let transactions = cluster.json("transaction list").await.to_string();
        assert!(transactions.contains("CompleteCommit") && !transactions.contains("Ongoing"), "{transactions}");

        cluster
            .expect("bench run stream --rate 100 -p 1 --topic-config max.message.bytes=500", 1, "max.message.bytes")
            .await;
        expect_no_topic(&cluster).await;

        let write =
            async |_: &User, topic: &str| drop(cluster.expect(&format!("bench produce {topic} -n 1"), 0, "").await);
        run_with(&cluster, "stream --rate 10 -p 1 -w 0s -d 1h", write).await.expect(1, "not written by this benchmark");
        expect_no_topic(&cluster).await;
    });
}

#[test]
fn the_topic_is_deleted_whichever_broker_is_frozen() {
    with_brokers(3, &[], async |cluster| {
        for host in cluster.hosts.values().take(3) {
            let freeze = async |_: &User, _: &str| host.pause();
            let ran = run_with(&cluster, "stream --rate 20 -p 3 -w 0s -d 5s", freeze).await;
            assert!(!ran.err.contains("was not deleted"), "{}", ran.err);

            host.resume();
            cluster.sleep(60).await;
            expect_no_topic(&cluster).await;
        }
    });
}

#[test]
fn a_missing_acl_is_named() {
    with_brokers(3, &[], async |cluster| {
        cluster.enable_acls().await;
        let allow = async |operations: &str| {
            cluster.expect(&format!("acl add --allow User:* --operation {operations}"), 0, "").await;
            cluster.sleep(1).await;
        };
        let stream = "bench run stream --rate 20 -p 1 -w 0s -d 1s";

        // Delete on the cluster, which everybody has while it has no ACL, would allow the deletion of any topic.
        allow("alter,cluster-action,idempotent-write --cluster").await;
        allow("create --topic ottla-bench-*").await;
        cluster.expect(stream, 4, "needs Create, Write, Read and Delete").await;

        allow("write --topic ottla-bench-*").await;
        let refused = cluster.expect(stream, 4, "needs Create, Write, Read and Delete").await;
        refused.expect(4, "`ottla topic delete ottla-bench-stream-");

        allow("read,delete --topic ottla-bench-*").await;
        cluster.expect(stream, 0, "").await;

        allow("describe --transactional-id ottla-bench-*").await;
        cluster.expect("bench run transactions -p 1", 4, "Write on the transactional ids").await;
    });
}
