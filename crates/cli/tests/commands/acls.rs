//! Tests that `ottla acl` adds, lists and removes ACLs.
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::harness::{ok, parsed, ran};

/// Polls `acl list` until it has `count` ACLs, since Kafka's brokers apply a change after it is acknowledged.
pub fn until(list: &str, count: usize) -> Value {
    let deadline = Instant::now() + Duration::from_secs(120);
    loop {
        let rows = parsed(list);
        if rows.as_array().unwrap().len() == count {
            return rows;
        }
        assert!(Instant::now() < deadline, "{list}: {count} rows wanted: {rows}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn acls_are_added_listed_and_removed() {
    let name = format!("rights-{}", std::process::id());
    let add = format!("acl add --allow alice --operation consume --topic {name}* --group {name} -o json");
    let added = parsed(&add);
    assert_eq!(added.as_array().unwrap().len(), 3, "{added}");
    assert_eq!(parsed(&add), added, "what is there already is no error");
    ok(&format!("acl add --deny User:bob --operation read,write --topic {name}-secret --host 10.0.0.1"));

    let about = until(&format!("acl list --topic {name}-secret -o json"), 4);
    let operations: Vec<&str> =
        about.as_array().unwrap().iter().map(|row| row["operation"].as_str().unwrap()).collect();
    assert_eq!(operations, ["read", "describe", "read", "write"]);
    let first = &about[0];
    assert_eq!((&first["principal"], &first["pattern"]), (&Value::from("User:alice"), &Value::from("prefixed")));
    assert_eq!((&about[3]["permission"], &about[3]["host"]), (&Value::from("deny"), &Value::from("10.0.0.1")));

    let tried = ran(&format!("acl remove --topic {name}-secret --dry-run"));
    assert!(tried.code == 0 && tried.err.contains("nothing was removed"), "{}", tried.err);
    let removed = ran(&format!("acl remove --topic {name}-secret -y"));
    assert!(removed.code == 0 && removed.err.contains("removed 2 ACLs"), "{}", removed.err);
    until(&format!("acl list --topic {name}-secret -o json"), 2);
    ok(&format!("acl remove --allow alice --topic {name}* --group {name} -y"));
    until(&format!("acl list --group {name} -o json"), 0);
}

#[test]
fn incomplete_or_invalid_acls_are_rejected() {
    for (line, code, text) in [
        ("acl add --allow alice --operation read", 2, "--topic orders"),
        ("acl add --allow alice --operation create --group readers", 2, "describe-configs"),
        ("acl remove -y", 2, "this would remove all ACLs"),
        ("acl add --allow alice --operation read --topic t --host 10.0.0.0/33", 1, "(INVALID_REQUEST, 42)"),
    ] {
        let refused = ran(line);
        assert!(refused.code == code && refused.err.contains(text), "{line}: {} {}", refused.code, refused.err);
    }
}
