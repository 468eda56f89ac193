//! `ottla top` and the history of a simulated cluster, also with quotas, a wrong clock, a restart, and brokers that
//! skip the queries as Kafka's do.
use client::admin::history::{self, History};
use client::admin::{clients, traffic};
use client::{Address, ConnectionOptions, Session};
use private_api::history::Range;
use private_api::traffic::Topics;
use serde_json::Value;

use super::cluster::{Cluster, with_brokers};
use super::unknown_tag_net;
use crate::harness::{keys, row};

fn session(cluster: &Cluster) -> Session {
    let bootstrap = Address::parse_list(&format!("{}:9092", cluster.hosts[&1].ip())).unwrap();
    Session::new(cluster.env.clone(), bootstrap, ConnectionOptions::default())
}

async fn history(cluster: &Cluster, broker: Option<i32>, topic: Option<&str>, range: Range) -> History {
    history::describe(&session(cluster), broker, topic.map(str::to_owned), range).await.unwrap()
}

/// The records that were written and read in all steps of 2 seconds.
fn records(history: &History) -> [f64; 2] {
    let rates = || history.steps.iter().filter_map(|step| step.rates);
    [2.0 * rates().map(|it| it.records_in).sum::<f64>(), 2.0 * rates().map(|it| it.records_out).sum::<f64>()]
}

#[track_caller]
fn assert_near(found: Option<f64>, expected: f64) {
    assert!(found.is_some_and(|found| (found - expected).abs() <= expected / 50.0), "{found:?} is not {expected}");
}

#[test]
fn top_shows_rates_lag_and_throttling_and_goes_on_without_a_broker() {
    with_brokers(3, &[], async |cluster| {
        cluster.expect("topic create busy calm -p 3 -r 3", 0, "").await;
        cluster.expect("bench produce calm -n 30 -s 10", 0, "").await;
        cluster.expect("consume calm -g slow\x1b[2J -n 10", 0, "").await;
        let (_, _, sample) = tokio::join!(biased;
            cluster.expect("bench produce busy -n 400 -r 20 -s 1000", 0, ""),
            cluster.expect("consume busy -n 400 -f %o", 0, ""),
            async {
                cluster.sleep(15).await;
                let printed = cluster.expect("top -n 2 -i 500ms", 0, "slow\\u{1b}[2J").await.out;
                assert!(printed.matches("RECORDS_IN/S").count() == 2 && !printed.contains('\x1b'), "{printed}");
                cluster.json("top -n 1").await
            },
        );
        assert_eq!(keys(&sample), "brokers clients cluster groups notices problems time_ms topics");
        assert_eq!(sample["topics"].as_array().unwrap().len(), 1, "{sample}");
        for rates in [&sample["cluster"], &row(&sample["topics"], "topic", "busy"), &sample["clients"][0]] {
            assert_near(rates["records_in"].as_f64(), 20.0);
            assert_near(rates["records_out"].as_f64(), 20.0);
            assert_near(rates["bytes_in"].as_f64(), 21_400.0);
        }
        assert_eq!(sample["brokers"].as_array().unwrap().len(), 3);
        assert!(sample["brokers"][0]["produce_p99_ms"].as_f64() > Some(0.0), "{sample}");
        assert!(sample["brokers"][0]["fetch_p99_ms"].as_f64().is_some_and(|ms| ms < 10.0), "waiting is no latency");
        assert_eq!(sample["clients"].as_array().unwrap().len(), 1, "brokers are no clients: {sample}");
        let client = &sample["clients"][0];
        assert_eq!((&client["principal"], &client["throttle_ms"]), (&Value::from("User:ANONYMOUS"), &Value::from(0)));
        assert_eq!(sample["groups"][0]["lag"], 20, "{sample}");

        cluster.expect("quota set --default-client-id producer_byte_rate=1000", 0, "").await;
        let throttled = async {
            cluster.sleep(5).await;
            cluster.json("top -n 1 --view clients").await
        };
        let (_, sample) = tokio::join!(biased; cluster.run("bench produce calm -n 100 -r 10 -s 5000"), throttled);
        assert!(sample["clients"][0]["throttle_ms"].as_u64() > Some(0) && sample["topics"][0].is_null(), "{sample}");

        cluster.hosts[&3].pause();
        let sample = cluster.json("top -n 1").await;
        assert_eq!(sample["brokers"].as_array().unwrap().len(), 2);
        assert_eq!(sample["problems"], serde_json::json!(["broker 3 does not respond"]));
    });
}

#[test]
fn top_says_that_it_needs_ottla_if_brokers_skip_its_queries() {
    with_brokers(3, &[], async |mut cluster| {
        cluster.env = unknown_tag_net::around(cluster.env);
        cluster.expect("top", 1, "top needs rates that only Ottla's brokers measure, but broker 1 runs Kafka").await;
    });
}

#[test]
fn history_adds_up_over_brokers_with_a_wrong_clock_and_has_a_gap_after_a_restart() {
    with_brokers(3, &[], async |cluster| {
        cluster.expect("topic create spread -p 3 -r 3", 0, "").await;
        cluster.expect("topic create alone -p 1 -r 1", 0, "").await;
        cluster.expect("partition move alone -p 0 --to 3", 0, "").await;
        // A full batch makes the producer change the partition, so with small ones each broker gets records.
        cluster.expect("bench produce spread -n 300 -r 30 -s 100 --batch-bytes 256 --linger 200ms", 0, "").await;
        cluster.hosts[&2].jump_wall_ms(-7_777_777);
        cluster.expect("bench produce spread -n 300 -r 30 -s 100", 0, "").await;
        cluster.expect("bench produce alone -n 50 -s 100", 0, "").await;
        cluster.expect("consume spread -e -f %o", 0, "").await;
        cluster.sleep(30).await;

        let all = history(&cluster, None, None, Range::Minutes).await;
        let spread = history(&cluster, None, Some("spread"), Range::Minutes).await;
        for (found, expected) in
            [records(&all), records(&spread)].concat().into_iter().zip([650.0, 600.0, 600.0, 600.0])
        {
            assert_near(Some(found), expected);
        }
        assert!(all.notes.is_empty() && all.steps[0].rates.is_none(), "{:?}", all.notes);
        assert!(all.steps[149].rates.is_some_and(|rates| rates.is_zero()) && all.steps[149].produce_ms[0].is_none());
        let day = history(&cluster, Some(2), None, Range::Day).await;
        assert!(day.steps[142..].iter().any(|step| step.produce_ms[1].is_some() && step.rates.is_some()));

        let (users, _) = clients::list(&session(&cluster), Some("alone".to_owned())).await.unwrap();
        let [user] = &users[..] else { panic!("one client has written it") };
        assert_eq!((&user.brokers[..], user.usage.connections, user.usage.read_age_ms), (&[3][..], 0, None));
        let sizes = traffic::current(&session(&cluster), Topics::RatesAndSizes).await.unwrap().topics["spread"].clone();
        assert!(sizes.records == 600 && sizes.size_bytes > Some(60_000), "{sizes:?}");
        assert_eq!(sizes.replica_bytes, sizes.size_bytes.map(|bytes| 3 * bytes));

        cluster.kill(3).await;
        cluster.sleep(15).await;
        let without = history(&cluster, None, None, Range::Minutes).await;
        assert_eq!(without.notes, ["The history of broker 3 is missing, since it is lost when a broker stops."]);
        cluster.start([3]).await;
        cluster.sleep(10).await;
        let alone = history(&cluster, None, Some("alone"), Range::Minutes).await;
        assert!(alone.steps[..135].iter().all(|step| step.rates.is_none()) && alone.steps[149].rates.is_some());
        let notes = history(&cluster, None, None, Range::Minutes).await.notes;
        assert_eq!(notes, ["The time before the last start of broker 3 shows only the other brokers."]);
    });
}
