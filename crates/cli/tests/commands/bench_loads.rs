//! `ottla bench run` against one real broker, which may be Kafka's. The machine may be busy, so nothing here judges a time.
use std::collections::BTreeSet;

use clap::Parser;
use serde_json::{Value, json};

use crate::harness::{Arguments, keys, ok, parsed, ran};

const SUMMARY_KEYS: &str = "acknowledgement_ms backlog_records consumers end_to_end_ms errors generator_busy kept_rate load \
    mib_per_s offered_records_per_s partitions producers records_consumed records_per_s records_produced replication_factor \
    retries seconds topic transaction_ms transaction_version transactions";

/// Runs a short load with a consumer, so that the command checks every record itself.
fn run_briefly(load: &str) -> Value {
    let summary =
        parsed(&format!("bench run {load} -p 3 --consumers 1 -w 0s -d 500ms --timeout 2m -o json"))[0].clone();
    assert_eq!((keys(&summary).as_str(), &summary["errors"]), (SUMMARY_KEYS, &json!(0)));
    summary
}

/// Returns the records that a run has left in its kept topic, and deletes the topic.
fn take_records(summary: &Value) -> Vec<Value> {
    let topic = summary["topic"].as_str().unwrap();
    let lines = ok(&format!("consume {topic} --offset start:end --format json"));
    ok(&format!("topic delete {topic} --yes"));
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn each_load_writes_its_kind_of_records() {
    for (load, value_bytes, has_keys) in [
        ("bulk", 1024, false),
        ("keyed", 1024, true),
        ("zstd", 300, false),
        ("stream", 1024, false),
        ("services", 300, true),
    ] {
        let summary = run_briefly(&format!("{load} --rate 400 --keep-topic"));
        assert_eq!(keys(&summary["end_to_end_ms"]), "max p50 p99 p99_9");
        assert_eq!((&summary["load"], &summary["transaction_ms"]), (&json!(load), &Value::Null));

        let records = take_records(&summary);
        let values: BTreeSet<&str> = records.iter().map(|record| record["value"].as_str().unwrap()).collect();
        assert!(!values.is_empty() && values.len() == records.len(), "{load}");
        assert!(values.iter().all(|value| value.len() == value_bytes), "{load}");
        assert!(records.iter().all(|record| record["key"].is_string() == has_keys), "{load}");
    }
}

#[test]
fn transactions_commit_in_both_versions_of_the_protocol() {
    for (option, version) in [("", 2), (" --transaction-version 1", 1)] {
        let summary = run_briefly(&format!("transactions --producers 2{option}"));
        assert_eq!(summary["transaction_version"], version);
        assert_eq!(summary["records_produced"], summary["transactions"].as_u64().unwrap() * 10);
        assert_eq!((&summary["offered_records_per_s"], &summary["kept_rate"]), (&Value::Null, &Value::Null));
    }
}

#[test]
fn wrong_options_of_a_load_are_refused() {
    for options in ["--rate 0", "--rate fast", "--duration 0s", "--duration 31d", "--warm-up=-1s", "--producers 0"] {
        assert!(Arguments::try_parse_from(format!("ottla bench run bulk {options}").split(' ')).is_err(), "{options}");
    }
    ran("bench run bulk --transaction-version 1").expect(2, "only to the load `transactions`");
    ran("bench run bulk --consumer-racks a").expect(2, "needs consumers");
    ran("bench run bulk --replication-factor 9").expect(1, "lower --replication-factor");
    ran("bench run bulk --topic-config no.such.key=1").expect(1, "no.such.key");
}
