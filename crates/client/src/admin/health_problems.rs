//! The problems that a health check has found, each with its remedy, for the command and for the console.
use env::collections::{ColdSort, Collect};
use private_api::late_transactions::LateTransaction;

use super::health::{HealthReport, WaitingElections};
use super::move_health::MoveHealth;
use super::node_health::NodeFindings;

/// A problem names at most this many brokers or partitions, but counts all of them.
const NAMED_MAX: usize = 5;
/// The most lines of notices of one kind. The JSON of the report has all of them.
const LINES_MAX: usize = 20;

/// One kind of problem, with the brokers, disks or partitions that have it.
#[derive(serde::Serialize)]
pub struct HealthProblem {
    pub count: usize,
    pub title: &'static str,
    pub which: String,
    /// The problem as a sentence.
    pub sentence: String,
    /// Advice for the operator. It may end with a command, which is indented on a line of its own.
    pub remedy: Option<String>,
    /// Whether clients cannot do something now, or records are at risk.
    pub is_outage: bool,
    /// The nodes that the sentence names.
    #[serde(skip)]
    pub nodes: Vec<i32>,
    /// The topics of the partitions that the sentence names.
    #[serde(skip)]
    pub topics: Vec<String>,
}

impl HealthProblem {
    /// Builds a problem from the list of affected brokers, disks or partitions. `sentences` are for one and for several
    /// of them, with `{}` in place of their names.
    fn list(title: &'static str, sentences: [&str; 2], items: &[impl ToString], remedy: Option<&str>) -> HealthProblem {
        let names: Vec<String> = items.iter().take(NAMED_MAX).map(ToString::to_string).collect();
        let (which, named) = match items.len() - names.len() {
            0 => (names.join(" "), names.join(", ")),
            more => (names.join(" ") + " …", format!("{} and {more} more", names.join(", "))),
        };
        let sentence = sentences[usize::from(items.len() > 1)].replace("{}", &named);
        HealthProblem {
            count: items.len(),
            title,
            which,
            sentence,
            remedy: remedy.map(str::to_owned),
            is_outage: false,
            nodes: Vec::new(),
            topics: Vec::new(),
        }
    }

    fn of_nodes(title: &'static str, sentences: [&str; 2], ids: &[i32], remedy: Option<&str>) -> HealthProblem {
        HealthProblem::list(title, sentences, ids, remedy).on_nodes(ids.iter().copied())
    }

    /// Each name is `topic-partition` or `topic-partition@broker`. The users' own topics are named first.
    fn of_partitions(
        title: &'static str,
        sentences: [&str; 2],
        names: &[String],
        remedy: Option<&str>,
    ) -> HealthProblem {
        let mut names: Vec<&str> = names.iter().map(String::as_str).collect();
        names.cold_sort_by_key(|name| name.starts_with("__"));
        let topics = names.iter().take(NAMED_MAX).filter_map(|name| Some(name.rsplit_once('-')?.0.to_owned()));
        HealthProblem { topics: distinct(topics), ..HealthProblem::list(title, sentences, &names, remedy) }
    }

    fn on_nodes(self, ids: impl Iterator<Item = i32>) -> HealthProblem {
        HealthProblem { nodes: distinct(ids.take(NAMED_MAX)), ..self }
    }

    fn outage(self) -> HealthProblem {
        HealthProblem { is_outage: true, ..self }
    }
}

pub fn list(report: &HealthReport) -> Vec<HealthProblem> {
    let disks: Vec<_> =
        report.disks_failing.iter().map(|it| format!("{}:{}({})", it.broker, it.directory, it.problem)).collect();
    let disks_remedy = "The log and /health/ready of that broker say what to do about its disk.";
    let set_aside = &report.brokers_with_records_set_aside;
    let notices = set_aside.iter().zip(&report.set_aside_notices).map(|(id, it)| format!("On broker {id}, {it}."));
    let unelectable_remedy = "A replica (PARTITION@BROKER) cannot be elected while it may lack acknowledged records, or while its log \
         directory is offline or being copied again. It becomes electable when it has caught up with a leader.";
    let mut problems = Vec::new();
    problems.extend(report.majority_missing.then(|| missing_majority(report.voters.as_deref().unwrap_or_default())));
    problems.extend([
        HealthProblem::of_nodes(
            "brokers away",
            ["Broker {} is down or fenced.", "Brokers {} are down or fenced."],
            &report.brokers_away,
            former_broker_remedy(report).as_deref(),
        ),
        HealthProblem::of_nodes(
            "controllers away",
            ["Controller {} does not respond.", "Controllers {} do not respond."],
            &report.controllers_away,
            None,
        ),
        HealthProblem::list(
            "failing disks",
            ["The disk {} is failing.", "The disks {} are failing."],
            &disks,
            Some(disks_remedy),
        )
        .on_nodes(report.disks_failing.iter().map(|it| it.broker))
        .outage(),
        HealthProblem::of_partitions(
            "partitions without a leader",
            ["The partition {} has no leader.", "The partitions {} have no leader."],
            &report.partitions_leaderless,
            None,
        )
        .outage(),
        HealthProblem::of_partitions(
            "partitions with a replica out of sync",
            ["The partition {} is under-replicated.", "The partitions {} are under-replicated."],
            &report.partitions_out_of_sync,
            None,
        ),
        HealthProblem::of_nodes(
            "brokers with records set aside",
            ["Broker {} has set records aside.", "Brokers {} have set records aside."],
            set_aside,
            Some(&notices.collect::<Vec<_>>().join("\n")),
        ),
        HealthProblem::of_partitions(
            "replicas that cannot be elected",
            ["The replica {} cannot be elected.", "The replicas {} cannot be elected."],
            &report.replicas_unelectable,
            Some(unelectable_remedy),
        ),
    ]);
    problems.extend(of_nodes(&report.nodes));
    problems.extend(report.elections_waiting.as_ref().map(waiting_elections));
    problems.extend(hanging_transactions(&report.transactions_hanging));
    let stalled = || report.moves.iter().flat_map(MoveHealth::stalled);
    let count = stalled().map(|it| it.partitions.max(1) as usize).sum();
    let brokers: Vec<String> = stalled().filter_map(|it| Some(format!("broker:{}", it.broker?))).collect();
    problems.push(HealthProblem {
        count,
        ..HealthProblem::list("moves that make no progress", ["Moves make no progress."; 2], &brokers, None)
            .on_nodes(stalled().filter_map(|it| it.broker))
    });
    problems.retain(|problem| problem.count > 0);
    problems
}

/// Returns the notices that leave the cluster healthy, each as a sentence.
pub fn advice(report: &HealthReport) -> Vec<String> {
    let unchecked = report.transactions_unchecked.iter();
    let unchecked = unchecked.map(|cause| format!("The search for hanging transactions has failed, since {cause}."));
    lines(&report.nodes.node_advice).into_iter().chain(unchecked).collect()
}

fn of_nodes(nodes: &NodeFindings) -> [HealthProblem; 3] {
    let NodeFindings { nodes_unreachable, node_problems, faulty_ranges, .. } = nodes;
    let damaged = faulty_ranges.iter().map(|it| format!("{}-{}@{}", it.range.topic, it.range.partition, it.broker));
    [
        HealthProblem::of_nodes(
            "nodes that cannot be reached",
            ["Node {} cannot be reached.", "Nodes {} cannot be reached."],
            &distinct(nodes_unreachable.iter().map(|it| it.node)),
            Some(&lines(nodes_unreachable).join("\n")),
        ),
        HealthProblem::of_nodes(
            "nodes that report a problem",
            ["Node {} reports a problem.", "Nodes {} report problems."],
            &distinct(node_problems.iter().map(|it| it.node)),
            Some(&lines(node_problems).join("\n")),
        ),
        HealthProblem::of_partitions(
            "replicas with damaged records",
            ["The replica {} has damaged records.", "The replicas {} have damaged records."],
            &distinct(damaged),
            Some(&lines(faulty_ranges).join("\n")),
        )
        .outage(),
    ]
}

fn distinct<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    items.collect_set().into_iter().collect()
}

fn lines(findings: &[impl ToString]) -> Vec<String> {
    let more = findings.len().saturating_sub(LINES_MAX);
    let rest = (more > 0).then(|| format!("`ottla cluster health -o json` shows {more} more."));
    findings.iter().take(LINES_MAX).map(ToString::to_string).chain(rest).collect()
}

fn former_broker_remedy(report: &HealthReport) -> Option<String> {
    let id = report.moves.as_ref()?.former_brokers.first()?;
    Some(format!(
        "Node {id} is only a controller now. Give it the broker role again, or rebuild its replicas on other brokers, \
         which leaves it in the quorum:\n  ottla broker remove {id}"
    ))
}

fn missing_majority(voters: &[i32]) -> HealthProblem {
    let needed = match voters.len() {
        0 => "a majority".to_owned(),
        count => format!("{} of {count}", count / 2 + 1),
    };
    let remedy = format!(
        "No controller is active, so no leader is elected and nothing can be changed. Start the controllers that are \
         down: {needed} must run, and reach each other and the brokers. If a majority is lost for good, see \
         `ottla quorum recover --help`."
    );
    HealthProblem {
        count: voters.len().max(1),
        ..HealthProblem::of_nodes(
            "controllers without a majority",
            ["The controllers have no majority."; 2],
            voters,
            Some(&remedy),
        )
        .outage()
    }
}

fn hanging_transactions(hanging: &[LateTransaction]) -> Option<HealthProblem> {
    let LateTransaction { topic, partition, start_offset, .. } = hanging.first()?;
    let remedy = format!(
        "No coordinator will end such a transaction, and consumers with read_committed wait for it. Aborting it gives up \
         its records on that partition, even if it was committed on others; `ottla consume` still reads them. This \
         aborts the first:\n  ottla transaction abort --topic {topic} --partition {partition} --start-offset {start_offset}"
    );
    let partitions = distinct(hanging.iter().map(|it| format!("{}-{}", it.topic, it.partition)));
    let sentences = ["A transaction hangs on {}.", "Transactions hang on {}."];
    let problem = HealthProblem::of_partitions("hanging transactions", sentences, &partitions, Some(&remedy));
    Some(HealthProblem { count: hanging.len(), ..problem.outage() })
}

fn waiting_elections(waiting: &WaitingElections) -> HealthProblem {
    let command = elect_command(waiting);
    let brokers = waiting.brokers.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
    let remedy = match brokers.is_empty() {
        true => format!(
            "If no leader is elected within seconds, no replica is known to have every acknowledged record, as when \
             disks have come back from older copies. Put newer disks back if you have them. Then elect the best log, \
             and give up the records that it lacks:\n  {command}"
        ),
        false => format!(
            "The election waits for the replicas on broker {brokers}. A running replica that has every acknowledged \
             record is elected after ottla.leader.election.wait.ms (15 s). If there is none, bring those replicas \
             back, or give up the records that only they have:\n  {command}"
        ),
    };
    let title = "elections that wait for brokers";
    let sentence = "The election of leaders is waiting.".to_owned();
    HealthProblem {
        count: waiting.partitions,
        title,
        which: brokers,
        sentence,
        remedy: Some(remedy),
        is_outage: true,
        nodes: waiting.brokers.iter().copied().take(NAMED_MAX).collect(),
        topics: vec![waiting.first.topic.to_string()],
    }
}

pub fn elect_command(WaitingElections { partitions, first, .. }: &WaitingElections) -> String {
    match partitions {
        1 => format!("ottla partition elect {} --partition {} --unclean", first.topic, first.partition),
        _ => "ottla partition elect --all --unclean".to_owned(),
    }
}
