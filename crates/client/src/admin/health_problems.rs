//! The problems that a health check has found, each with its remedy, for the command and for the console.
use super::health::{HealthReport, WaitingElections};
use super::move_health::MoveHealth;

/// A problem names at most this many brokers or partitions, but counts all of them.
const NAMED_MAX: usize = 5;

/// One kind of problem, with the brokers, disks or partitions that have it.
#[derive(serde::Serialize)]
pub struct HealthProblem {
    pub count: usize,
    pub title: &'static str,
    pub which: String,
    /// Advice for the operator. It may end with a command, which is indented on a line of its own.
    pub remedy: Option<String>,
    /// Whether clients cannot do something now, or records are at risk.
    pub is_outage: bool,
}

impl HealthProblem {
    /// Builds a problem from the list of affected brokers, disks or partitions.
    fn list(title: &'static str, items: &[impl ToString], remedy: Option<&str>) -> HealthProblem {
        let more = if items.len() > NAMED_MAX { " …" } else { "" };
        let which = items.iter().take(NAMED_MAX).map(ToString::to_string).collect::<Vec<_>>().join(" ") + more;
        HealthProblem { count: items.len(), title, which, remedy: remedy.map(str::to_owned), is_outage: false }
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
         directory is offline or being refilled. It becomes electable when it has caught up with a leader.";
    let mut problems = Vec::new();
    problems.extend(report.majority_missing.then(|| missing_majority(report.voters.as_deref().unwrap_or_default())));
    problems.extend([
        HealthProblem::list("brokers away", &report.brokers_away, None),
        HealthProblem::list("controllers away", &report.controllers_away, None),
        HealthProblem::list("failing disks", &disks, Some(disks_remedy)).outage(),
        HealthProblem::list("partitions without a leader", &report.partitions_leaderless, None).outage(),
        HealthProblem::list("partitions with a replica out of sync", &report.partitions_out_of_sync, None),
        HealthProblem::list("brokers with records set aside", set_aside, Some(&notices.collect::<Vec<_>>().join("\n"))),
        HealthProblem::list("replicas that cannot be elected", &report.replicas_unelectable, Some(unelectable_remedy)),
    ]);
    problems.extend(report.elections_waiting.as_ref().map(waiting_elections));
    let stalled = || report.moves.iter().flat_map(MoveHealth::stalled);
    let count = stalled().map(|it| it.partitions.max(1) as usize).sum();
    let brokers: Vec<String> = stalled().filter_map(|it| Some(format!("broker:{}", it.broker?))).collect();
    problems.push(HealthProblem { count, ..HealthProblem::list("moves that make no progress", &brokers, None) });
    problems.retain(|problem| problem.count > 0);
    problems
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
        ..HealthProblem::list("controllers without a majority", voters, Some(&remedy)).outage()
    }
}

fn waiting_elections(waiting: &WaitingElections) -> HealthProblem {
    let command = elect_command(waiting);
    let brokers = waiting.brokers.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
    let remedy = match brokers.is_empty() {
        true => format!("If no leader is elected within seconds:\n  {command}"),
        false => format!(
            "The election waits for the replicas on broker {brokers}. A running replica that has every acknowledged \
             record is elected after ottla.leader.election.wait.ms (15 s). If there is none, bring those replicas \
             back, or give up the records that only they have:\n  {command}"
        ),
    };
    let title = "elections that wait for brokers";
    HealthProblem { count: waiting.partitions, title, which: brokers, remedy: Some(remedy), is_outage: true }
}

pub fn elect_command(WaitingElections { partitions, first, .. }: &WaitingElections) -> String {
    match partitions {
        1 => format!("ottla partition elect {} --partition {} --unclean", first.topic, first.partition),
        _ => "ottla partition elect --all --unclean".to_owned(),
    }
}
