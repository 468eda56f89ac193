//! The route of the overview: what is wrong now, the size of the cluster, and its current rates.
use client::admin::health_problems::{self, HealthProblem};
use client::admin::{health::DECODERS, overview};
use inspection::takeover::TakeoverState;
use inspection::traffic::Throughput;
use serde::Serialize;

use crate::{ApiError, Caller, NoArguments, Routes};

const BUSIEST_TOPICS: usize = 5;

pub fn routes(api: &mut Routes) {
    api.read("/overview", "Show what is wrong now, the size of the cluster and its current rates", describe);
}

/// The counts of topics and partitions include only those that the caller may describe.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Overview {
    cluster_id: Option<String>,
    /// It is null if the check has failed or is not allowed, and the metadata shows no problem either.
    healthy: Option<bool>,
    /// What `ottla cluster health` would print.
    findings: Vec<Finding>,
    /// It is null unless a takeover from Kafka is open or finishing, which the route `/takeover` then describes.
    takeover: Option<TakeoverState>,
    brokers: usize,
    brokers_up: usize,
    /// The number of topics, without internal ones.
    topics: usize,
    partitions: usize,
    partitions_leaderless: usize,
    partitions_under_replicated: usize,
    /// The connections of clients. Like `rates`, it is null without Describe on the cluster.
    connections: Option<u32>,
    /// The mean of the last 10 seconds.
    rates: Option<Throughput>,
    busiest_topics: Vec<BusyTopic>,
    problems: Vec<ApiError>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Finding {
    severity: Severity,
    /// What is wrong, and what to do about it.
    text: String,
    /// A command that shows more, or that the text proposes.
    command: Option<String>,
}

/// An error means that clients cannot do something now, or that records are at risk.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
enum Severity {
    Error,
    Info,
    Warning,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct BusyTopic {
    topic: String,
    rates: Throughput,
}

async fn describe(caller: Caller, _: NoArguments) -> Result<Overview, ApiError> {
    let overview::Overview { cluster_id, topic_count, health, health_failure, traffic } =
        Box::pin(overview::describe(&caller.session, DECODERS)).await?;
    let mut findings: Vec<Finding> = health_problems::list(&health).into_iter().map(finding).collect();
    let healthy = (health_failure.is_none() || !findings.is_empty()).then_some(health.healthy);
    let advice = health_problems::advice(&health).into_iter();
    findings.extend(advice.map(|text| Finding { severity: Severity::Info, text, command: None }));
    if let Some(moves) = &health.moves {
        let info = |text, command: &str| Finding { severity: Severity::Info, text, command: Some(command.to_owned()) };
        if moves.moving > 0 {
            findings
                .push(info(format!("Partitions that are moving: {}.", moves.moving), "ottla partition list --moving"));
        }
        for broker in &moves.brokers {
            findings
                .push(info(format!("Broker {}: {}.", broker.id, broker.operations.join(", ")), "ottla broker list"));
        }
        for blocked in &moves.blocked {
            let reason = blocked.message.trim_end_matches('.');
            findings.push(info(format!("Moves are blocked: {reason}."), "ottla cluster health"));
        }
    }
    let busiest = traffic.busiest_topics().into_iter().take(BUSIEST_TOPICS);
    Ok(Overview {
        cluster_id,
        healthy,
        findings,
        takeover: health.takeover,
        brokers: health.broker_count,
        brokers_up: health.broker_count - health.brokers_away.len(),
        topics: topic_count,
        partitions: health.partition_count,
        partitions_leaderless: health.partitions_leaderless.len(),
        partitions_under_replicated: health.partitions_out_of_sync.len(),
        connections: traffic.brokers.values().map(|broker| broker.connections).reduce(u32::saturating_add),
        rates: traffic.rates(),
        busiest_topics: busiest.map(|(topic, rates)| BusyTopic { topic: topic.to_owned(), rates }).collect(),
        problems: health_failure.into_iter().chain(traffic.failures.into_values()).map(ApiError::from).collect(),
    })
}

fn finding(HealthProblem { sentence, remedy, is_outage, .. }: HealthProblem) -> Finding {
    let remedy = remedy.unwrap_or_default();
    let (advice, command) = remedy.split_once("\n  ").map_or((&*remedy, None), |(text, command)| (text, Some(command)));
    Finding {
        severity: if is_outage { Severity::Error } else { Severity::Warning },
        text: format!("{sentence} {}", advice.replace('\n', " ")).trim_end().to_owned(),
        command: command.map(str::to_owned),
    }
}
