//! Starts and cancels balancing and drains, and elects preferred leaders. The controller carries a job out by itself.
use client::admin::balancing::{self, Refusal};
use client::admin::{elections, operation_progress};
use private_api::admin_messages::{Operation, Preview};
use serde::{Deserialize, Serialize};

use crate::{ApiError, Caller, Change, Command, Int64, NoArguments, Outcome};

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Broker {
    broker: i32,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Drain {
    broker: i32,
    /// Starts even if some replicas have nowhere to go yet. They stay until they have.
    #[serde(default)]
    force: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Plan {
    /// The bytes that the planned moves copy.
    bytes: Int64,
    /// The most that a balancing job with this plan may copy.
    bytes_max: Int64,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Balance {
    /// With the value from a dry run, the job copies no more than that has allowed, even if its plan has grown since.
    bytes_max: Option<Int64>,
}

pub async fn balance(caller: Caller, Balance { bytes_max }: Balance) -> Result<Outcome<Plan>, ApiError> {
    let preview = accepted(balancing::preview(&caller.session, &Operation::Balance { bytes_max: None }).await?)?;
    let summary = match preview.move_count {
        0 => "No move would improve the balance.",
        _ => "Balance the cluster. The controller plans again as it goes, so later targets may differ.",
    };
    if !caller.is_dry_run && preview.move_count > 0 {
        let agreed = bytes_max.map_or(u64::MAX, |Int64(bytes)| bytes.max(0) as u64);
        let operation = Operation::Balance { bytes_max: Some(balancing::bytes_allowed(&preview).min(agreed)) };
        accepted(balancing::run(&caller.session, &operation).await?)?;
    }
    Ok(outcome(&caller, summary, Command::new("cluster balance"), preview))
}

pub async fn cancel_balance(caller: Caller, _: NoArguments) -> Result<Outcome<Plan>, ApiError> {
    let summary = "Stop the balancing job. Replicas that have moved stay where they are.";
    run(&caller, Operation::CancelBalance, summary, Command::new("cluster balance --cancel")).await
}

pub async fn drain(caller: Caller, Drain { broker, force }: Drain) -> Result<Outcome<Plan>, ApiError> {
    let status = balancing::status(&caller.session).await?;
    operation_progress::check_drainable(&caller.session, &status, &[broker]).await?;
    let operation = Operation::Drain { brokers: vec![broker], remove: false, force };
    let summary = format!("Move all replicas off broker {broker}, and give it no new ones.");
    run(&caller, operation, &summary, Command::new("broker drain").switch("--force", force).arguments([broker])).await
}

pub async fn cancel_drain(caller: Caller, Broker { broker }: Broker) -> Result<Outcome<Plan>, ApiError> {
    let summary = format!("Stop the drain of broker {broker}. Replicas that have moved stay where they are.");
    let command = Command::new("broker drain --cancel").arguments([broker]);
    run(&caller, Operation::CancelDrain { brokers: vec![broker] }, &summary, command).await
}

async fn run(
    caller: &Caller,
    operation: Operation,
    summary: &str,
    command: Command,
) -> Result<Outcome<Plan>, ApiError> {
    let verdict = match caller.is_dry_run {
        true => balancing::preview(&caller.session, &operation).await?,
        false => balancing::run(&caller.session, &operation).await?,
    };
    Ok(outcome(caller, summary, command, accepted(verdict)?))
}

fn accepted(verdict: Result<Preview, Refusal>) -> Result<Preview, ApiError> {
    verdict.map_err(|Refusal { reasons, is_retriable }| {
        let error = ApiError::conflict(reasons.join(" "));
        if is_retriable { error.remedy("nothing was changed; try again later") } else { error }
    })
}

fn outcome(caller: &Caller, summary: &str, command: Command, preview: Preview) -> Outcome<Plan> {
    let plan = Plan { bytes: preview.bytes.into(), bytes_max: balancing::bytes_allowed(&preview).into() };
    let listed = |replicas: &[i32]| Some(replicas.iter().map(i32::to_string).collect::<Vec<_>>().join(", "));
    let changes = preview.moves.iter().map(|it| Change {
        subject: format!("replicas of {}-{}", it.topic, it.partition),
        before: listed(&it.old_replicas),
        after: listed(&it.new_replicas),
    });
    let warnings = preview.warnings.into_iter().chain(preview.blocked.into_iter().map(|it| it.message));
    let outcome = Outcome::new(caller, summary, command).changes(changes).warnings(warnings);
    // The preview lists only the first moves.
    Outcome { change_count: preview.move_count as usize, ..outcome }.details(plan)
}

pub async fn elect_preferred(caller: Caller, _: NoArguments) -> Result<Outcome, ApiError> {
    let due = elections::plan(&caller.session, &[], &[], false).await?;
    let errors = if caller.is_dry_run { Vec::new() } else { elections::execute(&caller.session, &due, false).await? };
    if let Some(first) = errors.first().filter(|_| errors.len() == due.len()) {
        return Err(first.clone().into());
    }
    let summary = match due.is_empty() {
        true => "Every partition has its preferred leader.",
        false => "Give these partitions their preferred leaders. Nothing is copied, and no record is at risk.",
    };
    let changes = due.iter().map(|it| Change {
        subject: format!("leader of {}-{}", it.topic, it.partition),
        before: Some(it.leader.map_or("none".to_owned(), |id| id.to_string())),
        after: it.new_leader.map(|id| id.to_string()),
    });
    let failed = errors.first().map(|first| format!("{} elections have failed. The first: {first}", errors.len()));
    Ok(Outcome::new(&caller, summary, Command::new("partition elect --all")).changes(changes).warnings(failed))
}
