//! Applies 100,000 schemas, or as many as the argument says, and prints the times and the memory.
//!
//! `cargo run --release -p registry --example load_bench [SCHEMAS]`
use std::time::Instant;

use private_api::registry::CallRegistry;
use registry::{Caller, Registry, Request};
use serde_json::json;

fn main() {
    let count: i64 = std::env::args().nth(1).map_or(100_000, |text| text.parse().expect("the argument is a number"));
    let records: Vec<(String, String)> = (0..count).map(record).collect();
    let resident_before = resident_kib();
    let mut registry = Registry::default();
    let start = Instant::now();
    for (offset, (key, value)) in (0..).zip(&records) {
        assert_eq!(registry.apply(offset, 0, 0, key.as_bytes(), Some(value.as_bytes())), None);
    }
    println!("{:?} were loaded in {:.2?}.", registry.counts(), start.elapsed());
    println!(
        "The records have {} MiB. The state is estimated at {} MiB, and the process grew by {} MiB.",
        records.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>() >> 20,
        registry.size_bytes() >> 20,
        (resident_kib() - resident_before) >> 10
    );

    let caller = Caller { allows: &|_| true, cluster_id: "" };
    let start = Instant::now();
    for id in 1..=count {
        let call = CallRegistry { method: "GET".to_owned(), target: format!("/schemas/ids/{id}"), body: String::new() };
        assert!(registry.read_if_known(&Request::parse(&call).unwrap(), &caller).is_some());
    }
    println!("A look-up by id takes {:.2?}.", start.elapsed() / count as u32);
}

/// Each subject has five versions of a record with ten fields.
fn record(index: i64) -> (String, String) {
    let (subject, version) = (format!("orders-{}-value", index / 5), index % 5 + 1);
    let fields: Vec<_> = (0..10).map(|field| json!({"name": format!("field_{field}"), "type": "string"})).collect();
    let schema = json!({"type": "record", "name": format!("Order{index}"), "fields": fields}).to_string();
    let key = format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":{version},"magic":1}}"#);
    (
        key,
        json!({"subject": subject, "version": version, "id": index + 1, "schema": schema, "deleted": false})
            .to_string(),
    )
}

fn resident_kib() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    line.and_then(|line| line.trim().trim_end_matches(" kB").parse().ok()).unwrap_or(0)
}
