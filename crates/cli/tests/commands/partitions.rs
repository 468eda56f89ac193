//! `ottla partition` and `ottla broker list`, as far as one broker can show them.
use serde_json::json;

use crate::harness::{fed, keys, ok, parsed, ran, row, topic};

#[test]
fn one_broker_lists_its_partitions_and_checks_reassignment_files() {
    let topic = topic("placed", "-p 1");
    assert_eq!(fed(&format!("produce {topic} -p 0"), "record\n").code, 0);
    let listed = &parsed(&format!("partition list {topic} -o json"))[0];
    let broker = row(&parsed("broker list -o json"), "id", listed["leader"].clone());
    assert_eq!(keys(listed), "bytes isr leader moving_to partition replicas topic");
    assert!(listed["bytes"].as_u64() > Some(0), "{listed}");
    assert!(broker["replicas"].as_u64() >= Some(1), "{broker}");
    assert!(ok(&format!("partition list {topic} --moving")).starts_with("TOPIC  PARTITION  OLD  NEW  COPIED"));
    ran(&format!("partition list {topic}-missing")).expect(3, "ottla topic list");

    let entry = json!({"topic": topic, "partition": 0, "replicas": [broker["id"]], "log_dirs": ["any"]});
    let moved = |file: serde_json::Value| fed("partition move --file -", file.to_string());
    let changed = |key: &str, value| {
        let mut entry = entry.clone();
        entry[key] = value;
        moved(json!({"partitions": [entry]}))
    };
    moved(json!({"version": 1, "partitions": [entry]})).expect(0, "nothing moves");
    moved(json!({"version": 2, "partitions": [entry]})).expect(1, "stdin: version 2 is unknown");
    moved(json!({"partitions": [entry, entry]})).expect(2, "is named twice");
    moved(json!({"partitions": []})).expect(1, "lists no partitions");
    moved(json!({"topics": []})).expect(1, "missing field `partitions` at line 1");
    changed("replicas", json!([])).expect(2, "at least one replica");
    changed("partition", json!(-1)).expect(3, "has no partition -1");
    changed("log_dirs", json!(["/data"])).expect(1, "names a log directory");
}
