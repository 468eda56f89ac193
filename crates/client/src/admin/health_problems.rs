//! The findings of a health check, for the command and for the console: one for each cause, with its consequences and
//! its remedy. A remedy names a command only if the cluster would accept it now.
use std::collections::BTreeMap;

use env::collections::{ColdSort, Collect};
use private_api::health_codes::{Code, Severity};
use private_api::late_transactions::LateTransaction;
use serde::Serialize;

use super::health::{HealthReport, WaitingElections};
use super::health_causes::{self, Subject, Symptom};
use super::health_effects;

/// A finding names at most this many nodes or partitions, but counts all of them.
const NAMED_MAX: usize = 5;
/// The most details of one finding. The other keys of the report's JSON have all of them.
const DETAILS_MAX: usize = 20;

/// One kind of problem, with the nodes or partitions that have it.
#[derive(Debug, Serialize)]
pub struct HealthProblem {
    pub code: Code,
    /// The severity of the code, or of the worst consequence.
    pub severity: Severity,
    /// How many nodes or partitions have the problem.
    pub count: usize,
    /// It only states the problem, and has no advice.
    #[serde(rename = "text")]
    pub sentence: String,
    /// What the nodes say about the problem, which may include a remedy.
    pub details: Vec<String>,
    /// Advice for the operator, in one or more lines.
    pub remedy: Option<String>,
    /// The command with which the remedy ends.
    pub command: Option<String>,
    /// The code's entry in the manual.
    pub manual: String,
    /// The first nodes that have the problem.
    pub nodes: Vec<i32>,
    /// The topics of the first partitions that have the problem.
    pub topics: Vec<String>,
    /// The problems that this one explains. They have no consequences of their own.
    pub consequences: Vec<HealthProblem>,
}

/// Returns the findings that make the cluster unhealthy, the worst first.
pub fn list(report: &HealthReport) -> Vec<HealthProblem> {
    let mut findings = findings(report);
    findings.retain(|finding| finding.severity != Severity::Info);
    findings
}

/// Returns all findings, the worst first.
pub fn findings(report: &HealthReport) -> Vec<HealthProblem> {
    let mut groups: BTreeMap<(Option<Code>, Code), Vec<Symptom>> = BTreeMap::new();
    for symptom in health_causes::symptoms(report) {
        groups.entry((symptom.cause, symptom.code)).or_default().push(symptom);
    }

    // The groups without a cause sort first.
    let mut findings: Vec<HealthProblem> = Vec::new();
    for ((cause, code), symptoms) in groups {
        let problem = HealthProblem::of(report, code, &symptoms, cause.is_some());
        match findings.iter_mut().find(|finding| Some(finding.code) == cause) {
            Some(finding) => {
                finding.severity = finding.severity.min(problem.severity);
                finding.consequences.push(problem);
            }
            None => findings.push(problem),
        }
    }

    for finding in &mut findings {
        finding.consequences.cold_sort_by_key(|consequence| consequence.severity);
    }
    findings.cold_sort_by_key(|finding| finding.severity);
    findings
}

pub fn manual_entry(code: Code) -> String {
    format!("docs/health.md#{}", code.name())
}

pub fn elect_command(WaitingElections { partitions, first, .. }: &WaitingElections) -> String {
    match partitions {
        1 => format!("ottla partition elect {} --partition {} --unclean", first.topic, first.partition),
        _ => "ottla partition elect --all --unclean".to_owned(),
    }
}

impl HealthProblem {
    fn of(report: &HealthReport, code: Code, symptoms: &[Symptom], is_consequence: bool) -> HealthProblem {
        let (mut nodes, mut partitions) = (Vec::new(), Vec::new());
        for subject in symptoms.iter().map(|symptom| &symptom.subject).collect_set() {
            match subject {
                Subject::Cluster => {}
                Subject::Node(id) => nodes.push(*id),
                Subject::Partition(name) => partitions.push(name.as_str()),
            }
        }
        // The users' own topics are named first.
        partitions.cold_sort_by_key(|name| name.starts_with("__"));

        let count = (nodes.len() + partitions.len()).max(1);
        let names = nodes.iter().map(i32::to_string).chain(partitions.iter().map(|name| (*name).to_owned()));
        let mut named = names.take(NAMED_MAX).collect::<Vec<_>>().join(", ");
        if count > NAMED_MAX {
            named += &format!(" and {} more", count - NAMED_MAX);
        }

        let mut topics: Vec<&str> =
            partitions.iter().take(NAMED_MAX).filter_map(|name| Some(name.rsplit_once('-')?.0)).collect();
        if code == Code::RecordsDamaged {
            topics.extend(report.nodes.faulty_ranges.iter().take(NAMED_MAX).map(|faulty| faulty.range.topic.as_str()));
        }

        if let Some(waiting) = report.elections_waiting.as_ref().filter(|_| code == Code::ElectionWaiting) {
            topics.push(&waiting.first.topic);
            nodes.extend(&waiting.brokers);
        }

        let mut details: Vec<String> = symptoms.iter().filter_map(|symptom| symptom.detail.clone()).collect();
        if details.len() > DETAILS_MAX {
            let more = details.split_off(DETAILS_MAX).len();
            details.push(format!("`ottla cluster health -o json` shows {more} more."));
        }

        let (remedy, command) = remedy(report, code, is_consequence);
        nodes.truncate(NAMED_MAX);
        HealthProblem {
            code,
            severity: code.severity(),
            count,
            sentence: sentence(code, &named, count > 1),
            details,
            remedy,
            command,
            manual: manual_entry(code),
            nodes,
            topics: topics.into_iter().collect_set().into_iter().map(str::to_owned).collect(),
            consequences: Vec::new(),
        }
    }
}

fn sentence(code: Code, named: &str, is_plural: bool) -> String {
    let clause = health_effects::of(code).clause;
    let forms = match code {
        Code::BrokerDown => ["Broker {} is down or fenced.", "Brokers {} are down or fenced."],
        Code::ControllerDown => ["Controller {} does not respond.", "Controllers {} do not respond."],
        Code::NodeUnreachable => ["Node {} cannot be reached.", "Nodes {} cannot be reached."],
        Code::NodeNotReady => ["Node {} is not ready.", "Nodes {} are not ready."],
        Code::NoticesUnreadable => ["Node {} does not tell all notices.", "Nodes {} do not tell all notices."],
        Code::NodeProblem => ["Node {} reports a problem.", "Nodes {} report problems."],
        Code::DiskFailing => ["Node {} has a failing disk.", "Nodes {} have failing disks."],
        Code::RecordsDamaged => ["Broker {} has damaged records.", "Brokers {} have damaged records."],
        Code::RecordsSetAside => ["Broker {} has set records aside.", "Brokers {} have set records aside."],
        Code::PartitionLeaderless => ["The partition {} has no leader.", "The partitions {} have no leader."],
        Code::BelowMinIsr => ["The partition {} is below min ISR.", "The partitions {} are below min ISR."],
        Code::UnderReplicated => ["The partition {} is under-replicated.", "The partitions {} are under-replicated."],
        Code::ReplicaUnelectable => ["The replica {} cannot be elected.", "The replicas {} cannot be elected."],
        Code::TransactionHanging => ["A transaction hangs on {}.", "Transactions hang on {}."],
        Code::NoControllerMajority => ["The controllers have no majority."; 2],
        Code::ElectionWaiting => ["The election of leaders is waiting."; 2],
        Code::MovesStalled => ["Moves make no progress."; 2],
        Code::MovesBlocked => ["Some replicas do not move yet."; 2],
        Code::TransactionsUnchecked => ["It is unknown whether transactions hang."; 2],
        _ if is_plural => return format!("Nodes {named} report that {clause}."),
        _ => return format!("Node {named} reports that {clause}."),
    };
    forms[usize::from(is_plural)].replace("{}", named)
}

/// Returns the advice and its command. A consequence has advice only if that offers another way than its cause's.
fn remedy(report: &HealthReport, code: Code, is_consequence: bool) -> (Option<String>, Option<String>) {
    let advice = match code {
        Code::BrokerDown => return for_brokers_down(report),
        Code::ElectionWaiting => {
            return report.elections_waiting.as_ref().map(|it| for_elections(report, it)).unwrap_or_default();
        }
        Code::TransactionHanging => return report.transactions_hanging.first().map(for_hanging_transaction).unzip(),
        Code::NoControllerMajority => return (Some(for_missing_majority(report)), None),
        _ if is_consequence => None,
        Code::ControllerDown => Some(
            "Start that controller before another one fails. If it is gone for good, run `ottla cluster voter remove ID`.",
        ),
        Code::DiskFailing => Some("The log and /health/ready of that broker say what to do about its disk."),
        Code::ReplicaUnelectable => Some(
            "A replica (PARTITION@BROKER) cannot be elected while it may lack acknowledged records, or while its log \
             directory is offline or being copied again. It becomes electable when it has caught up with a leader.",
        ),
        _ => None,
    };
    (advice.map(str::to_owned), None)
}

fn for_brokers_down(report: &HealthReport) -> (Option<String>, Option<String>) {
    let is_removing = |id: &&i32| report.moves.as_ref().is_some_and(|moves| moves.removing_brokers.contains(id));
    let (removing, staying): (Vec<i32>, Vec<i32>) = report.brokers_away.iter().partition(is_removing);
    let (former, stopped): (Vec<i32>, Vec<i32>) = staying.iter().partition(|id| report.is_former_broker(**id));
    let is_removable = |id: &i32| report.moves.as_ref().is_some_and(|moves| moves.removable_brokers.contains(id));

    let mut lines = match stopped.len() {
        0 => Vec::new(),
        1 => vec!["Start that broker. If it runs, see its log.".to_owned()],
        _ => vec!["Start them. If one runs, see its log.".to_owned()],
    };
    let cut_off = report.fenced_brokers_responding.iter();
    lines.extend(cut_off.map(|id| format!("Broker {id} is cut off from the controller, and keeps its clients waiting until it is reconnected or stopped.")));
    for id in stopped.into_iter().filter(is_removable) {
        lines.push(format!("If broker {id} is gone for good, run `ottla broker remove {id}`."));
    }

    lines.extend(removing.iter().map(|id| format!("Broker {id} is being removed.")));

    let mut command = None;
    if let Some(id) = former.first() {
        command = is_removable(id).then(|| format!("ottla broker remove {id}"));
        let alternative = match command {
            Some(_) => ", or rebuild its replicas on other brokers, which leaves it in the quorum:",
            None => ".",
        };
        lines.push(format!("Node {id} is only a controller now. Give it the broker role again{alternative}"));
    }
    (Some(lines.join("\n")), command)
}

fn for_missing_majority(report: &HealthReport) -> String {
    let needed = match report.voters.as_ref().map_or(0, Vec::len) {
        0 => "a majority".to_owned(),
        count => format!("{} of {count}", count / 2 + 1),
    };
    format!(
        "No controller is active, so no leader is elected and nothing can be changed. Start the controllers that are \
         down: {needed} must run, and reach each other and the brokers. If a majority is lost for good, see \
         `ottla quorum recover --help`."
    )
}

fn for_hanging_transaction(
    LateTransaction { topic, partition, start_offset, .. }: &LateTransaction,
) -> (String, String) {
    let advice = "No coordinator will end such a transaction, and consumers with read_committed wait for it. Aborting it \
                  gives up its records on that partition, even if it was committed on others; `ottla consume` still \
                  reads them. This aborts the first:";
    let command =
        format!("ottla transaction abort --topic {topic} --partition {partition} --start-offset {start_offset}");
    (advice.to_owned(), command)
}

fn for_elections(report: &HealthReport, waiting: &WaitingElections) -> (Option<String>, Option<String>) {
    // Only an active controller can elect.
    if report.majority_missing {
        return (None, None);
    }

    let brokers = waiting.brokers.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
    let advice = match brokers.is_empty() {
        true => "If no leader is elected within seconds, no replica is known to have every acknowledged record, as when \
                 disks have come back from older copies. Put newer disks back if you have them. Then elect the best log, \
                 and give up the records that it lacks:"
            .to_owned(),
        false => format!(
            "The election waits for the replicas on broker {brokers}. A running replica that has every acknowledged \
             record is elected after ottla.leader.election.wait.ms (15 s). If there is none, bring those replicas \
             back, or give up the records that only they have:"
        ),
    };
    (Some(advice), Some(elect_command(waiting)))
}

#[cfg(test)]
mod tests;
