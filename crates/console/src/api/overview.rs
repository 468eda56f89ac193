//! The route of the overview: what is wrong now, the size of the cluster, and its current rates.
use std::collections::BTreeSet;

use client::admin::blocking_transactions::{self, BlockingTransaction};
use client::admin::health::HealthReport;
use client::admin::health_problems::{self, HealthProblem};
use client::admin::overview;
use env::collections::{ColdSort, Collect};
use private_api::takeover::TakeoverState;
use private_api::traffic::Throughput;
use serde::Serialize;

use crate::{ApiError, Caller, NoArguments, Routes};

const BUSIEST_TOPICS: usize = 5;
const TOPICS_LINKED_MAX: usize = 5;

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
    /// What `ottla cluster health` would print, and transactions that have been open for a minute. The worst come first.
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
    /// What the finding is about.
    subjects: Vec<Subject>,
}

#[derive(Debug, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase", tag = "kind")]
enum Subject {
    Broker { id: i32 },
    Moves,
    Quorum,
    Topic { name: String },
    Transactions,
}

/// An error means that clients cannot do something now, or that records are at risk.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
enum Severity {
    Error,
    Warning,
    Info,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct BusyTopic {
    topic: String,
    rates: Throughput,
}

async fn describe(caller: Caller, _: NoArguments) -> Result<Overview, ApiError> {
    let (described, long_open) = tokio::join!(
        Box::pin(overview::describe(&caller.session)),
        Box::pin(blocking_transactions::long_open(&caller.session)),
    );
    let overview::Overview { cluster_id, brokers, topic_count, health, health_failure, traffic } = described?;
    let healthy = (health_failure.is_none() || !health_problems::list(&health).is_empty()).then_some(health.healthy);
    let findings = findings(&health, &brokers, &long_open.unwrap_or_default());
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

/// A node that is not among `brokers` is only a controller.
fn findings(health: &HealthReport, brokers: &BTreeSet<i32>, long_open: &[BlockingTransaction]) -> Vec<Finding> {
    let node = |id: i32| if brokers.contains(&id) { Subject::Broker { id } } else { Subject::Quorum };
    let mut findings: Vec<Finding> =
        health_problems::list(health).into_iter().map(|problem| of_problem(problem, &node)).collect();
    let mut inform = |text: String, command: Option<&str>, subject: Option<Subject>| {
        let (command, subjects) = (command.map(str::to_owned), Vec::from_iter(subject));
        findings.push(Finding { severity: Severity::Info, text, command, subjects });
    };
    let advised = health_problems::advice(health);
    let is_cut = advised.len() < health.nodes.node_advice.len();
    for (index, (text, notice)) in advised.iter().zip(&health.nodes.node_advice).enumerate() {
        // The last line of a list that is cut only counts the rest.
        inform(text.clone(), None, (!is_cut || index + 1 < advised.len()).then(|| node(notice.node)));
    }
    if let Some(moves) = &health.moves {
        if moves.moving > 0 {
            let text = format!("Partitions that are moving: {}.", moves.moving);
            inform(text, Some("ottla partition list --moving"), Some(Subject::Moves));
        }
        for broker in &moves.brokers {
            let text = format!("Broker {}: {}.", broker.id, broker.operations.join(", "));
            inform(text, Some("ottla broker list"), Some(Subject::Broker { id: broker.id }));
        }
        for blocked in &moves.blocked {
            let text = format!("Moves are blocked: {}.", blocked.message.trim_end_matches('.'));
            inform(text, Some("ottla cluster health"), Some(Subject::Moves));
        }
    }
    findings.extend(of_transactions(long_open));
    findings.cold_sort_by_key(|finding| finding.severity);
    findings
}

fn of_problem(problem: HealthProblem, node: &dyn Fn(i32) -> Subject) -> Finding {
    let HealthProblem { sentence, remedy, is_outage, nodes, topics, .. } = problem;
    let remedy = remedy.unwrap_or_default();
    let (advice, command) = remedy.split_once("\n  ").map_or((&*remedy, None), |(text, command)| (text, Some(command)));
    let subjects: BTreeSet<Subject> =
        nodes.into_iter().map(node).chain(topics.into_iter().map(|name| Subject::Topic { name })).collect_set();
    Finding {
        severity: if is_outage { Severity::Error } else { Severity::Warning },
        text: format!("{sentence} {}", advice.replace('\n', " ")).trim_end().to_owned(),
        command: command.map(str::to_owned),
        subjects: subjects.into_iter().collect(),
    }
}

fn of_transactions(long_open: &[BlockingTransaction]) -> Option<Finding> {
    let partitions: BTreeSet<_> = long_open.iter().map(|it| (&it.open.topic, it.open.partition)).collect_set();
    let place = match partitions.len() {
        0 => return None,
        1 => "1 partition".to_owned(),
        count => format!("{count} partitions"),
    };
    let topics: BTreeSet<&String> = partitions.iter().map(|(topic, _)| *topic).collect_set();
    let topics = topics.into_iter().take(TOPICS_LINKED_MAX).map(|name| Subject::Topic { name: name.clone() });
    Some(Finding {
        severity: Severity::Warning,
        text: format!(
            "In {place}, a transaction has been open for more than a minute. Consumers with read_committed wait for it."
        ),
        command: None,
        subjects: topics.chain([Subject::Transactions]).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_come_worst_first_and_name_the_topics_of_users_before_internal_ones() {
        let internal = (0..6).map(|index| format!("__consumer_offsets-{index}"));
        let health = HealthReport {
            brokers_away: vec![3],
            controllers_away: vec![9],
            partitions_leaderless: vec!["new-orders-1".to_owned()],
            partitions_out_of_sync: internal.chain(["bills-0".to_owned()]).collect(),
            ..HealthReport::default()
        };
        let found = findings(&health, &BTreeSet::from([1, 2, 3]), &[]);
        assert!(found[3].text.starts_with("The partitions bills-0, __consumer_offsets-0"), "{}", found[3].text);
        let topic = |name: &str| Subject::Topic { name: name.to_owned() };
        assert_eq!(
            found.into_iter().map(|finding| (finding.severity, finding.subjects)).collect::<Vec<_>>(),
            [
                (Severity::Error, vec![topic("new-orders")]),
                (Severity::Warning, vec![Subject::Broker { id: 3 }]),
                (Severity::Warning, vec![Subject::Quorum]),
                (Severity::Warning, vec![topic("__consumer_offsets"), topic("bills")]),
            ]
        );
    }
}
