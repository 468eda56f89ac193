//! Checks that `docs/apis.md` lists the APIs and versions that a running node advertises. `OTTLA_UPDATE=1` rewrites the page.
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::Path;

use protocol::ApiKey;
use protocol::api_versions_request::ApiVersionsRequest;

use crate::harness::{Broker, Signal, TestDir, free_port, member, server};
use crate::raw_client::RawClient;

const TABLE_HEAD: &str = "| Key | API | Broker listeners | Controller listeners |\n|---|---|---|---|\n";

/// Sends ApiVersions, and returns the advertised range of versions for each API key.
fn advertised(address: SocketAddr) -> BTreeMap<i16, String> {
    let response = RawClient::connect(address).ask(&ApiVersionsRequest::default(), 2).unwrap();
    let ranges = response.api_keys.iter().map(|api| match (api.min_version, api.max_version) {
        (min, max) if min == max => (api.api_key, min.to_string()),
        (min, max) => (api.api_key, format!("{min} to {max}")),
    });
    ranges.collect()
}

#[test]
fn apis_page_says_what_a_node_advertises() {
    let (home, port) = (TestDir::new("apis"), free_port());
    let broker = Broker::spawn(server(&home, &member(1, port, port)));
    let (of_broker, of_controller) = (advertised(broker.address), advertised(([127, 0, 0, 1], port).into()));
    broker.stop(Signal::TERM);

    let mut table = TABLE_HEAD.to_owned();
    for key in ApiKey::ALL {
        let cell = |served: &BTreeMap<i16, String>, in_kafka: bool| match served.get(&key.code()) {
            Some(versions) => versions.clone(),
            None if in_kafka => "not advertised".to_owned(),
            None => String::new(),
        };
        let listeners = key.spec().listeners;
        let (broker, controller) = (cell(&of_broker, listeners.broker), cell(&of_controller, listeners.controller));
        writeln!(table, "| {} | {key} | {broker} | {controller} |", key.code()).unwrap();
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/apis.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let (introduction, listed) = page.split_at(page.find(TABLE_HEAD).expect("the page has the table"));
    match std::env::var_os("OTTLA_UPDATE") {
        Some(_) => std::fs::write(&path, format!("{introduction}{table}")).unwrap(),
        None => assert_eq!(listed, table, "docs/apis.md is stale; OTTLA_UPDATE=1 cargo test -p ottla apis_page"),
    }
}
