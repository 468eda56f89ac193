//! The memory and the work that requests take.
use std::sync::Arc;

use schemas::SchemaId;

use crate::host::Host;

#[test]
fn the_cache_is_limited_by_the_parsed_size() {
    let mut host = Host::new();
    host.run("POST /subjects/a/versions @OPTIONAL => 200\nPOST /subjects/b/versions @REQUIRED => 200");
    let parsed = |id| host.registry.schema_for_record(SchemaId::Number(id), "").unwrap().1;
    let first = parsed(1);
    assert!(Arc::ptr_eq(&first, &parsed(1)));
    host.registry.limit_cache(first.size_bytes() + 1_000);
    parsed(2);
    assert!(!Arc::ptr_eq(&first, &parsed(1)));
}

#[test]
fn a_look_up_parses_its_schema_once_for_all_contexts() {
    let schema = format!(r#"{{"type":"int","x":[{}0]}}"#, "0,".repeat(5_000));
    let look_up = format!("POST /subjects/s {}", serde_json::json!({ "schema": schema }));
    let [one, many] = [1, 20].map(|contexts| {
        let mut host = Host::new();
        for index in 0..contexts {
            host.run(&format!("POST /subjects/:.c{index}:s/versions @INT => 200"));
        }
        allocation_counter::measure(|| assert_eq!(host.call(&look_up).status, 404)).count_total
    });
    assert!(many < 2 * one, "{many} allocations against {one}");
}
