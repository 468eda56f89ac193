//! Has the cluster validate the changes of a plan, and applies them in batches.
use client::Session;
use client::admin::acls::{self, AclBinding};
use client::admin::configs::{self, Resource, ResourceKind};
use client::admin::reassignments::{self, Reassignment};
use client::admin::topics::{self, TopicResults};
use client::admin::{permissions, quotas};
use env::BoxFuture;
use private_api::admin_messages::Preview;
use serde::Serialize;

use super::change::{Change, Operation};
use super::desired_state::DesiredState;
use super::planner::{Plan, suggestion};
use crate::command_error::{Exit, Failure};
use crate::standard_streams::Console;
use crate::table_output::{printable, size};

/// The most metadata records that one request asks for. Kafka's controller refuses more than 10,000.
const BATCH_RECORDS_MAX: usize = 1000;
/// The partitions that a topic counts for if the broker's default decides.
const DEFAULT_PARTITIONS_ASSUMED: usize = 16;

#[derive(Clone, Copy, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    Applied,
    Failed,
    /// The request was sent, but no response came.
    Unknown,
    NotAttempted,
}

/// Adds a refusal for each change that the cluster would not accept, and the risks of the changes. With
/// `may_lack_permission`, a change that the caller is not authorized for is only a warning, since another user may apply it.
pub async fn validate(
    session: &Session,
    desired: &DesiredState,
    plan: &mut Plan,
    may_lack_permission: bool,
    force: bool,
) -> Result<(), Failure> {
    let mut unchecked = Vec::new();
    for batch in batches(&plan.changes) {
        let results = match &batch[0].operation {
            Operation::SetReplicas(topic, count) => {
                // A new min ISR is not in force yet. The check is repeated when the replicas change, after the configs.
                let force = force || changes_min_isr(&plan.changes, topic);
                let checked = Box::pin(validate_replicas(session, topic, *count, force)).await;
                vec![checked.map(|warnings| plan.warnings.extend(warnings))]
            }
            _ => send(session, batch, true, force).await,
        };
        for (change, result) in batch.iter().zip(results) {
            match result {
                Ok(()) => {}
                Err(failure) if failure.exit == Exit::Unreachable => return Err(failure),
                Err(failure) if failure.exit == Exit::NotAuthorized && may_lack_permission => unchecked.push(change),
                Err(failure) => plan.refusals.push(located(failure, change, desired)),
            }
        }
    }
    if let Some(first) = unchecked.first() {
        let count = unchecked.len();
        plan.warnings
            .push(format!("the cluster has not checked {count} of the changes, since you may not make them: {first}"));
    }
    Box::pin(super::risks::add(session, plan)).await?;
    Box::pin(super::lockout::check(session, plan, force)).await
}

/// Adds the line to a broker's error: that of the config which the error names, or else that of the entry.
fn located(failure: Failure, change: &Change, desired: &DesiredState) -> Failure {
    let resource = match &change.operation {
        Operation::CreateTopic(name, _) => Some(Resource { kind: ResourceKind::Topic, name: name.clone() }),
        Operation::AlterConfigs(resource, _) => Some(resource.clone()),
        _ => None,
    };
    let config = resource.and_then(|resource| {
        let named = desired.configs.get(&resource)?.1.iter().filter(|(key, _)| failure.what.contains(*key));
        let (key, (place, _)) = named.max_by_key(|(key, _)| key.len())?;
        Some((place, suggestion(resource.kind, key)))
    });
    // The client's own remedies name flags of other commands.
    let (place, remedy) = config.map_or((change.place.as_ref(), None), |(place, remedy)| (Some(place), remedy));
    let what = format!("cannot {change}: {}", failure.what);
    let exit = if failure.exit == Exit::NotAuthorized { Exit::NotAuthorized } else { Exit::Failed };
    Failure { remedy, exit, ..place.map_or_else(|| Failure::new(&what), |place| place.failure(&what)) }
}

/// Applies the changes, and stops after the first request in which one fails. Returns the status of each, and the failures.
pub async fn apply(
    session: &Session,
    changes: &[Change],
    force: bool,
    console: &mut Console,
) -> (Vec<Status>, Vec<Failure>) {
    let mut interrupted: BoxFuture<()> = console.interrupted();
    let (mut statuses, mut failures) = (Vec::new(), Vec::new());
    for batch in batches(changes) {
        let results = tokio::select! { biased;
            results = send(session, batch, false, force) => results,
            () = &mut interrupted => vec![Err(Failure::interrupted()); batch.len()],
        };
        for (change, result) in batch.iter().zip(results) {
            let (status, label) = match result.as_ref().map_err(|failure| failure.exit) {
                Ok(()) => (Status::Applied, "applied"),
                Err(Exit::Unreachable | Exit::Interrupted) => (Status::Unknown, "may or may not be applied"),
                Err(_) => (Status::Failed, "failed"),
            };
            console.say(&printable(&format!("{label}: {change}")));
            statuses.push(status);
            failures.extend(result.err().map(|failure| Failure { remedy: None, ..failure }));
        }
        if !failures.is_empty() {
            break;
        }
    }
    for change in &changes[statuses.len()..] {
        console.say(&printable(&format!("not attempted: {change}")));
    }
    statuses.resize(changes.len(), Status::NotAttempted);
    failures.dedup();
    (statuses, failures)
}

/// Splits the changes into those that share a request.
fn batches(mut changes: &[Change]) -> Vec<&[Change]> {
    let records = |change: &Change| match &change.operation {
        Operation::CreateTopic(_, it) => {
            1 + it.configs.len() + it.partitions.map_or(DEFAULT_PARTITIONS_ASSUMED, |count| count as usize)
        }
        Operation::AddPartitions(increase) => (increase.new - increase.old) as usize,
        Operation::DeleteTopic(..) | Operation::AddAcl(_) | Operation::RemoveAcl(_) => 1,
        Operation::AlterConfigs(..)
        | Operation::SetReplicas(..)
        | Operation::AlterQuota(..)
        | Operation::Subject(_) => BATCH_RECORDS_MAX,
    };
    let mut batches = Vec::new();
    while let Some(first) = changes.first() {
        let mut total = 0;
        let fitting = changes.iter().take_while(|change| {
            total += records(change);
            change.rank() == first.rank() && total <= BATCH_RECORDS_MAX
        });
        let (batch, rest) = changes.split_at(fitting.count().max(1));
        batches.push(batch);
        changes = rest;
    }
    batches
}

/// Sends the request of a batch, and returns the result of each of its changes.
async fn send(session: &Session, batch: &[Change], validate_only: bool, force: bool) -> Vec<Result<(), Failure>> {
    let (mut results, rest) = match Box::pin(request(session, batch, validate_only, force)).await {
        Ok(results) => (results, lacking()),
        Err(failure) => (Vec::new(), failure),
    };
    results.resize(batch.len(), Err(rest));
    results
}

fn lacking() -> Failure {
    Failure { exit: Exit::Unreachable, ..Failure::new("the broker's response lacks a result") }
}

async fn request(
    session: &Session,
    batch: &[Change],
    validate_only: bool,
    force: bool,
) -> Result<Vec<Result<(), Failure>>, Failure> {
    let (mut created, mut increases, mut deleted) = (Vec::new(), Vec::new(), Vec::new());
    let mut bindings: Vec<AclBinding> = Vec::new();
    for change in batch {
        match &change.operation {
            Operation::CreateTopic(name, settings) => created.push((name, settings)),
            Operation::AddPartitions(increase) => increases.push(increase.clone()),
            Operation::DeleteTopic(name, id) => deleted.push((name, *id)),
            Operation::AddAcl(acl) | Operation::RemoveAcl(acl) => bindings.push(acl.binding()),
            Operation::AlterConfigs(..)
            | Operation::SetReplicas(..)
            | Operation::AlterQuota(..)
            | Operation::Subject(_) => {}
        }
    }
    let in_order = |results: TopicResults| {
        let result = |name: String| results.iter().find(|(other, _)| *other == name).map(|(_, result)| result.clone());
        batch.iter().map(|it| result(it.subject().1).ok_or_else(lacking)?.map_err(Failure::from)).collect()
    };
    let of_acls =
        |results: Vec<Result<(), client::Error>>| results.into_iter().map(|it| it.map_err(Failure::from)).collect();
    match &batch[0].operation {
        Operation::CreateTopic(..) => {
            return Ok(in_order(topics::create_each(session, &created, validate_only).await?));
        }
        Operation::AddPartitions(_) => {
            let results = topics::create_partitions(session, &increases, validate_only).await?;
            if !validate_only && results.iter().all(|(_, result)| result.is_ok()) {
                // A change of the replicas may follow, and has to see the new partitions.
                let counts: Vec<(String, i32)> = increases.into_iter().map(|it| (it.topic, it.new)).collect();
                let _ = topics::await_created(session, &counts).await;
            }
            return Ok(in_order(results));
        }
        Operation::AlterConfigs(resource, changes) => configs::alter(session, resource, changes, validate_only).await?,
        Operation::SetReplicas(name, count) => {
            assert!(!validate_only, "`validate` checks a change of the replicas itself");
            set_replicas(session, name, *count, force).await?;
        }
        Operation::AlterQuota(_, entity, changes) => quotas::alter(session, entity, changes, validate_only).await?,
        // `subject_planner` has checked what a registry can check.
        Operation::Subject(_) if validate_only => {}
        Operation::Subject(change) => change.apply().await?,
        Operation::DeleteTopic(..) if validate_only => {
            let names: Vec<String> = deleted.iter().map(|(name, _)| (*name).clone()).collect();
            let denied = permissions::undeletable_topics(session, &names).await?;
            let denied = denied.into_iter().map(|(name, error)| (name, Err(error)));
            return Ok(in_order(denied.chain(names.into_iter().map(|name| (name, Ok(())))).collect()));
        }
        Operation::DeleteTopic(..) => return Ok(in_order(topics::delete_by_id(session, &deleted).await?)),
        Operation::AddAcl(_) | Operation::RemoveAcl(_) if validate_only => {
            permissions::check_cluster_alter(session).await?
        }
        Operation::AddAcl(_) => return Ok(of_acls(acls::create_each(session, &bindings).await?)),
        Operation::RemoveAcl(_) => return Ok(of_acls(acls::delete_each(session, &bindings).await?)),
    }
    Ok(vec![Ok(()); batch.len()])
}

fn changes_min_isr(changes: &[Change], topic: &str) -> bool {
    changes.iter().any(|change| match &change.operation {
        Operation::AlterConfigs(resource, configs) => {
            (resource.kind == ResourceKind::Broker || resource.kind == ResourceKind::Topic && resource.name == topic)
                && configs.iter().any(|config| config.key == "min.insync.replicas")
        }
        _ => false,
    })
}

/// Plans the moves for a new replication factor, and fails unless they pass the checks of `ottla topic replicate`.
async fn plan_replicas(
    session: &Session,
    topic: &str,
    count: i16,
    force: bool,
) -> Result<(Vec<Reassignment>, Preview), Failure> {
    let (moves, errors) = reassignments::plan(session, &[topic.to_owned()], count as usize).await?;
    if let Some(error) = errors.into_iter().next() {
        return Err(error.into());
    }
    let verdict = reassignments::preview(session, &moves, force).await?;
    Ok((moves, verdict.map_err(|refusal| Failure::new(refusal.reasons.join(" ")))?))
}

/// Returns the warnings about a new replication factor.
async fn validate_replicas(session: &Session, topic: &str, count: i16, force: bool) -> Result<Vec<String>, Failure> {
    let (_, Preview { bytes, mut warnings, .. }) = plan_replicas(session, topic, count, force).await?;
    permissions::check_cluster_alter(session).await?;
    warnings.extend((bytes > 0).then(|| format!("the new replicas of topic {topic} copy {}", size(bytes))));
    Ok(warnings)
}

async fn set_replicas(session: &Session, topic: &str, count: i16, force: bool) -> Result<(), Failure> {
    let (moves, _) = plan_replicas(session, topic, count, force).await?;
    let errors = reassignments::start(session, &moves).await?;
    let started = moves.len().saturating_sub(errors.len());
    let Some(failure) = errors.into_iter().next().map(Failure::from) else { return Ok(()) };
    Err(Failure {
        what: format!("{}; {started} of {} partitions are being reassigned", failure.what, moves.len()),
        ..failure
    })
}
