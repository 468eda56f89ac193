//! The route of the connected clients, and of those that write and read a topic.
use client::admin::clients::{self, ClientListing};
use private_api::clients::{ClientIdentity, ClientKind};
use private_api::traffic::Throughput;
use serde::{Deserialize, Serialize};

use crate::{ApiError, Caller, Order, Page, Paging, Routes};

pub fn routes(api: &mut Routes) {
    api.list("/clients", "List the connected clients, or those that write and read a topic", list);
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct ClientArguments {
    /// Lists the clients that have used this topic within a day, with their rates and times on it.
    topic: Option<String>,
    /// Also lists the connections of the console and of other brokers.
    #[serde(default)]
    internal: bool,
}

/// All connections with the same client id, principal, address and library. Times are since the Unix epoch.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ClientRow {
    #[serde(flatten)]
    identity: ClientIdentity,
    /// It is judged by the client id, which every client chooses itself.
    kind: ClientKind,
    /// It is 0 for a client that has left.
    connections: u32,
    brokers: Vec<i32>,
    /// The mean of the last 10 seconds.
    rates: Throughput,
    /// The requests of all kinds per second.
    requests: f64,
    /// The latest throttle time, if a quota has throttled the client within the last 10 seconds.
    throttle_ms: u64,
    last_seen_ms: i64,
    last_write_ms: Option<i64>,
    last_read_ms: Option<i64>,
    /// The first 10 names of the topics that the client has used.
    topics: Vec<String>,
    has_more_topics: bool,
}

const ORDERS: &[Order<ClientRow>] = &[
    ("client_id", |a, b| a.identity.cmp(&b.identity)),
    ("address", |a, b| a.identity.address.cmp(&b.identity.address)),
    ("bytes_in", |a, b| a.rates.bytes_in.total_cmp(&b.rates.bytes_in)),
    ("bytes_out", |a, b| a.rates.bytes_out.total_cmp(&b.rates.bytes_out)),
    ("connections", |a, b| a.connections.cmp(&b.connections)),
    ("last_seen_ms", |a, b| a.last_seen_ms.cmp(&b.last_seen_ms)),
    ("last_used", |a, b| a.last_write_ms.max(a.last_read_ms).cmp(&b.last_write_ms.max(b.last_read_ms))),
    ("library", |a, b| (&a.identity.library, &a.identity.version).cmp(&(&b.identity.library, &b.identity.version))),
    ("principal", |a, b| a.identity.principal.cmp(&b.identity.principal)),
    ("rate", |a, b| a.rates.bytes().total_cmp(&b.rates.bytes())),
    ("requests", |a, b| a.requests.total_cmp(&b.requests)),
    ("throttle_ms", |a, b| a.throttle_ms.cmp(&b.throttle_ms)),
];

async fn list(caller: Caller, arguments: ClientArguments, paging: Paging) -> Result<Page<ClientRow>, ApiError> {
    let now_ms = caller.env.clock.wall_ms();
    let (mut clients, problems) = clients::list(&caller.session, arguments.topic).await?;
    clients.retain(|client| {
        let ClientIdentity { client_id, principal, address, library, .. } = &client.identity;
        let mut names = [client_id, principal, address].into_iter().chain(library).chain(&client.usage.topics);
        (arguments.internal || client.kind == ClientKind::Client) && names.any(|name| paging.matches(name))
    });
    let time_ms = |age_ms: u64| now_ms.saturating_sub_unsigned(age_ms);
    let row = |ClientListing { identity, kind, brokers, usage }| ClientRow {
        identity,
        kind,
        connections: usage.connections,
        brokers,
        rates: usage.rates,
        requests: usage.requests,
        throttle_ms: usage.throttle_ms,
        last_seen_ms: time_ms(usage.seen_age_ms),
        last_write_ms: usage.write_age_ms.map(time_ms),
        last_read_ms: usage.read_age_ms.map(time_ms),
        topics: usage.topics,
        has_more_topics: usage.has_more_topics,
    };
    Ok(paging.page(clients.into_iter().map(row).collect(), ORDERS)?.problems(problems))
}
