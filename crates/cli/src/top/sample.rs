//! One sample of a cluster's brokers, topics, groups and clients, each sorted by rate or lag.
use std::time::Duration;

use client::admin::{clients, group_lag, node_health, traffic};
use client::inspect::BROKER_TIMEOUT;
use client::{Error, Session};
use env::Env;
use env::collections::ColdSort;
use private_api::clients::{ClientIdentity, ClientKind};
use private_api::groups::LagTrend;
use private_api::traffic::{Throughput, Topics};
use protocol::ErrorCode;
use serde::Serialize;

use super::View;
use crate::command_error::Failure;

#[derive(Default, Serialize)]
pub(super) struct Sample {
    pub time_ms: i64,
    /// The sum of all brokers, if the caller may describe the cluster.
    pub cluster: Option<Throughput>,
    pub brokers: Vec<BrokerRow>,
    /// Only the topics that have traffic.
    pub topics: Vec<TopicRow>,
    pub groups: Vec<GroupRow>,
    pub clients: Vec<ClientRow>,
    /// Why rows or values are missing.
    pub problems: Vec<String>,
    /// What `ottla cluster health` says about the nodes, with the problems before the advice.
    pub notices: Vec<String>,
}

#[derive(Serialize)]
pub(super) struct BrokerRow {
    pub broker: i32,
    #[serde(flatten)]
    pub rates: Throughput,
    pub requests: f64,
    pub connections: u32,
    pub produce_p50_ms: Option<f64>,
    pub produce_p99_ms: Option<f64>,
    pub fetch_p50_ms: Option<f64>,
    pub fetch_p99_ms: Option<f64>,
}

#[derive(Serialize)]
pub(super) struct TopicRow {
    pub topic: String,
    #[serde(flatten)]
    pub rates: Throughput,
}

#[derive(Serialize)]
pub(super) struct GroupRow {
    pub group: String,
    pub state: String,
    pub members: Option<u32>,
    pub lag: Option<u64>,
    pub lag_ms: Option<u64>,
    /// The lag in the topics that the group no longer reads, which `lag` leaves out.
    pub lag_unassigned: Option<u64>,
    pub trend: Option<LagTrend>,
}

#[derive(Serialize)]
pub(super) struct ClientRow {
    #[serde(flatten)]
    pub identity: ClientIdentity,
    #[serde(flatten)]
    pub rates: Throughput,
    pub requests: f64,
    pub connections: u32,
    pub throttle_ms: u64,
}

impl Sample {
    pub async fn take(session: &Session, env: &Env) -> Result<Sample, Failure> {
        let all_groups = group_lag::ListGroupLag::default();
        let (traffic, groups, clients, nodes) = tokio::join!(biased;
            traffic::current(session, Topics::Rates),
            group_lag::list(session, &all_groups),
            clients::list(session, None),
            Box::pin(node_health::describe(session, session.timeout().min(BROKER_TIMEOUT))),
        );
        let (traffic, groups) = (traffic?, groups?);
        // No broker has answered the query for clients, and none has refused it for another reason.
        if let Some(error) = clients.as_ref().err().filter(|error| error.code == Some(ErrorCode::UnsupportedVersion))
            && traffic.brokers.is_empty()
            && traffic.topics.is_empty()
        {
            return Err(Failure::new(format!("top needs rates that only Ottla's brokers measure, but {error}"))
                .remedy("`ottla group describe` and `ottla topic describe` work with every Kafka cluster"));
        }
        let mut sample = Sample { time_ms: env.clock.wall_ms(), cluster: traffic.rates(), ..Sample::default() };
        let topics = traffic.busiest_topics().into_iter();
        sample.topics = topics.map(|(topic, rates)| TopicRow { topic: topic.to_owned(), rates }).collect();
        sample.brokers.extend(traffic.brokers.into_iter().map(|(broker, load)| BrokerRow {
            broker,
            rates: load.rates,
            requests: load.requests,
            connections: load.connections,
            produce_p50_ms: load.produce_p50_ms,
            produce_p99_ms: load.produce_p99_ms,
            fetch_p50_ms: load.fetch_p50_ms,
            fetch_p99_ms: load.fetch_p99_ms,
        }));
        sample.groups.extend(groups.groups.into_iter().map(|it| GroupRow {
            lag_unassigned: it.lag_unassigned(),
            group: it.group,
            state: it.state,
            members: it.members,
            lag: it.lag,
            lag_ms: it.lag_ms,
            trend: it.trend,
        }));
        let (clients, client_failures) = clients.unwrap_or_else(|error| (Vec::new(), vec![error]));
        sample.clients.extend(clients.into_iter().filter(|it| it.kind == ClientKind::Client).map(|it| ClientRow {
            identity: it.identity,
            rates: it.usage.rates,
            requests: it.usage.requests,
            connections: it.usage.connections,
            throttle_ms: it.usage.throttle_ms,
        }));
        // The sorts are stable, so rows with equal values stay in the order of their names.
        sample.brokers.cold_sort_by(|a, b| b.rates.bytes().total_cmp(&a.rates.bytes()));
        sample.groups.cold_sort_by_key(|it| std::cmp::Reverse((it.lag_ms, it.lag)));
        sample.clients.cold_sort_by(|a, b| b.rates.bytes().total_cmp(&a.rates.bytes()));
        let failures = traffic.failures.into_values().chain(groups.failures.into_values()).chain(client_failures);
        for problem in failures.map(problem) {
            if !sample.problems.contains(&problem) {
                sample.problems.push(problem);
            }
        }
        // Without Describe on the cluster, `problems` has said so already.
        if let Some(nodes) = nodes.ok().filter(|_| sample.cluster.is_some()) {
            sample.notices.extend(nodes.nodes_unreachable.iter().map(ToString::to_string));
            sample.notices.extend(nodes.node_problems.iter().map(ToString::to_string));
            sample.notices.extend(nodes.faulty_ranges.iter().map(ToString::to_string));
            sample.notices.extend(nodes.node_advice.iter().map(ToString::to_string));
        }
        Ok(sample)
    }

    /// Waits, and takes the next sample. If that fails, the sample has only the problem.
    pub async fn take_after(interval: Duration, session: &Session, env: &Env) -> Sample {
        env.clock.sleep_until(env.clock.now() + interval).await;
        Box::pin(Sample::take(session, env)).await.unwrap_or_else(|failure| Sample {
            time_ms: env.clock.wall_ms(),
            problems: vec![failure.what],
            ..Sample::default()
        })
    }

    /// Keeps only the tables of a view, and at most `limit` topics, groups and clients.
    pub fn only(mut self, view: View, limit: usize) -> Sample {
        let rows = |table, max| if view.shows(table) { max } else { 0 };
        self.brokers.truncate(rows(View::Brokers, usize::MAX));
        self.topics.truncate(rows(View::Topics, limit));
        self.groups.truncate(rows(View::Groups, limit));
        self.clients.truncate(rows(View::Clients, limit));
        self
    }
}

fn problem(error: Error) -> String {
    match error.code {
        Some(ErrorCode::ClusterAuthorizationFailed) => "brokers and clients need Describe on the cluster".to_owned(),
        _ => error.message,
    }
}
