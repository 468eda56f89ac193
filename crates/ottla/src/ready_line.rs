//! The line of JSON by which `ottla dev --ready-json` tells the program that has started it where the brokers are.
use std::io::Write;
use std::path::Path;

use client::Address;
use node::{ApiUrls, Node};
use node_config::Config;
use serde_json::{Value, json};

/// A broker that serves clients.
pub struct ReadyBroker {
    pub id: i32,
    pub address: Address,
    pub urls: ApiUrls,
    pub http: Option<String>,
    pub pid: i64,
}

/// Prints the line for the one broker that runs in this process.
pub fn print_for_node(node: &Node, config: &Config) {
    let bound_port = |name: &str| node.addresses().iter().find(|(bound, _)| bound == name).map(|(_, at)| at.port());
    // A client has to reach the advertised address in any case.
    let broker = config.advertised.first().map(|endpoint| ReadyBroker {
        id: config.node_id,
        address: Address {
            host: endpoint.host.clone().unwrap_or_else(env::process::host_name),
            port: if endpoint.port == 0 { bound_port(&endpoint.name).unwrap_or(0) } else { endpoint.port },
        },
        urls: node.urls().clone(),
        http: node.http().map(|address| format!("http://{address}")),
        pid: env::process::id().into(),
    });
    print(&node.broker().cluster_id, &config.log_dirs[0], broker.as_slice());
}

pub fn print(cluster_id: &str, data: &Path, brokers: &[ReadyBroker]) {
    let addresses: Vec<String> = brokers.iter().map(|broker| broker.address.to_string()).collect();
    let describe = |ReadyBroker { id, address, urls, http, pid }: &ReadyBroker| {
        let address = address.to_string();
        let ApiUrls { console, registry, proxy } = urls;
        json!({
            "id": id, "address": address, "console": console, "registry": registry, "proxy": proxy, "http": http, "pid": pid,
        })
    };
    let first = brokers.first().map(|broker| broker.urls.clone()).unwrap_or_default();
    let line = json!({
        "bootstrap_servers": addresses.join(","),
        "cluster_id": cluster_id,
        "console": first.console,
        "registry": first.registry,
        "proxy": first.proxy,
        "data": std::path::absolute(data).as_deref().unwrap_or(data).to_string_lossy(),
        "brokers": brokers.iter().map(describe).collect::<Vec<Value>>(),
    });
    // A write error is ignored, since stdout may be closed.
    let _ = std::io::stdout().write_all(format!("{line}\n").as_bytes());
}
