//! Describes the brokers, their configs, their log directories and the metadata quorum.
use client::admin::brokers::BrokerListing;
use client::admin::configs::{Resource, ResourceKind};
use client::admin::log_dirs::LogDir;
use client::admin::traffic::{self, BrokerLoad};
use client::admin::{brokers, log_dirs, quorum};
use client::inspect::BROKER_TIMEOUT;
use private_api::traffic::Topics;
use serde::{Deserialize, Serialize};

use crate::api::configs::Configs;
use crate::{ApiError, Caller, Int64, NoArguments, Order, Page, Paging};

/// A figure is null if the broker is down, or if the caller lacks Describe on the cluster.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BrokerRow {
    id: i32,
    address: Option<String>,
    rack: Option<String>,
    /// `active` or `fenced`.
    state: &'static str,
    fenced_for_ms: Option<u64>,
    /// Whether the node is a voter of the metadata quorum.
    voter: Option<bool>,
    /// Any of `new`, `draining`, `drained`, `removing` and `maintenance`.
    operations: Vec<&'static str>,
    replicas: u64,
    leaders: u64,
    replica_bytes: Option<Int64>,
    /// The use of its fullest log directory.
    disk_percent: Option<u8>,
    free_bytes: Option<Int64>,
    /// Bytes a second from producers.
    bytes_in: Option<f64>,
    /// Bytes a second to consumers.
    bytes_out: Option<f64>,
    produce_p99_ms: Option<f64>,
    connections: Option<u32>,
}

const BROKER_ORDERS: &[Order<BrokerRow>] = &[
    ("id", |a, b| a.id.cmp(&b.id)),
    ("rack", |a, b| a.rack.cmp(&b.rack)),
    ("replicas", |a, b| a.replicas.cmp(&b.replicas)),
    ("leaders", |a, b| a.leaders.cmp(&b.leaders)),
    ("replica_bytes", |a, b| a.replica_bytes.cmp(&b.replica_bytes)),
    ("disk_percent", |a, b| a.disk_percent.cmp(&b.disk_percent)),
    ("bytes_in", |a, b| compare(a.bytes_in, b.bytes_in)),
    ("bytes_out", |a, b| compare(a.bytes_out, b.bytes_out)),
    ("produce_p99_ms", |a, b| compare(a.produce_p99_ms, b.produce_p99_ms)),
    ("connections", |a, b| a.connections.cmp(&b.connections)),
];

fn compare(a: Option<f64>, b: Option<f64>) -> std::cmp::Ordering {
    a.unwrap_or(-1.0).total_cmp(&b.unwrap_or(-1.0))
}

pub async fn brokers(caller: Caller, _: NoArguments, paging: Paging) -> Result<Page<BrokerRow>, ApiError> {
    let session = caller.session.with_timeout_max(BROKER_TIMEOUT);
    let (listed, traffic) = tokio::join!(brokers::list(&session), traffic::current(&session, Topics::None));
    let ((listed, controller_error), traffic) = (listed?, traffic?);
    let matches = |broker: &BrokerListing| {
        let names =
            [Some(&broker.id.to_string()), broker.address.as_ref(), broker.rack.as_ref()].map(Option::<&_>::cloned);
        names.iter().flatten().any(|name| paging.matches(name))
    };
    let rows = listed.into_iter().filter(matches).map(|broker| row(traffic.brokers.get(&broker.id), broker));
    let page = paging.page(rows.collect(), BROKER_ORDERS)?;
    Ok(page.problems(controller_error).problems(traffic.failures.into_values()))
}

fn row(load: Option<&BrokerLoad>, broker: BrokerListing) -> BrokerRow {
    BrokerRow {
        id: broker.id,
        address: broker.address,
        rack: broker.rack,
        state: broker.state,
        fenced_for_ms: broker.fenced_for_ms,
        voter: broker.voter,
        operations: broker.operations,
        replicas: broker.replicas,
        leaders: broker.leaders,
        replica_bytes: broker.replica_bytes.map(Int64::from),
        disk_percent: broker.disk_percent,
        free_bytes: broker.free_bytes.map(Int64::from),
        bytes_in: load.map(|load| load.rates.bytes_in),
        bytes_out: load.map(|load| load.rates.bytes_out),
        produce_p99_ms: load.and_then(|load| load.produce_p99_ms),
        connections: load.map(|load| load.connections),
    }
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct OneBroker {
    /// The broker's id.
    broker: i32,
}

pub async fn configs(caller: Caller, OneBroker { broker }: OneBroker) -> Result<Configs, ApiError> {
    let session = caller.session.with_timeout_max(BROKER_TIMEOUT);
    Configs::of(&session, Resource { kind: ResourceKind::Broker, name: broker.to_string() }).await
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LogDirRow {
    broker: i32,
    path: String,
    /// Kafka's name of the error, if the directory is offline.
    error: Option<&'static str>,
    /// The size of its file system.
    total_bytes: Option<Int64>,
    free_bytes: Option<Int64>,
}

const LOG_DIR_ORDERS: &[Order<LogDirRow>] = &[
    ("broker", |a, b| (a.broker, &a.path).cmp(&(b.broker, &b.path))),
    ("free_bytes", |a, b| a.free_bytes.cmp(&b.free_bytes)),
];

pub async fn log_dirs(caller: Caller, _: NoArguments, paging: Paging) -> Result<Page<LogDirRow>, ApiError> {
    let (directories, errors) = log_dirs::list(&caller.session.with_timeout_max(BROKER_TIMEOUT)).await?;
    let row = |LogDir { broker, path, error, total_bytes, free_bytes }| LogDirRow {
        broker,
        path,
        error: error.map(|error| error.name()),
        total_bytes: total_bytes.map(Int64::from),
        free_bytes: free_bytes.map(Int64::from),
    };
    let rows = directories.into_iter().filter(|directory| paging.matches(&directory.path)).map(row);
    Ok(paging.page(rows.collect(), LOG_DIR_ORDERS)?.problems(errors))
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Quorum {
    /// The id of the active controller.
    leader: i32,
    epoch: i32,
    high_watermark: Int64,
    voters: Vec<Voter>,
    observers: Vec<i32>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Voter {
    id: i32,
    /// `leader` or `follower`.
    role: &'static str,
    /// `active`, or `away` if it has not fetched from the leader lately.
    state: &'static str,
    log_end: Option<Int64>,
    lag: Option<Int64>,
}

pub async fn quorum(caller: Caller, _: NoArguments) -> Result<Quorum, ApiError> {
    let described = quorum::describe(&caller.session.for_optional_request()).await?;
    let quorum = described.ok_or_else(|| ApiError::not_found("the brokers do not describe a metadata quorum"))?;
    let voter = |voter: quorum::VoterState| Voter {
        id: voter.id,
        role: voter.role,
        state: voter.state,
        log_end: voter.log_end.map(Int64),
        lag: voter.lag.map(Int64),
    };
    Ok(Quorum {
        leader: quorum.leader,
        epoch: quorum.epoch,
        high_watermark: Int64(quorum.high_watermark),
        voters: quorum.voter_states.into_iter().map(voter).collect(),
        observers: quorum.observers,
    })
}
