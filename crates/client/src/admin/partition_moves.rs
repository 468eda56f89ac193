//! Moves partitions to replicas that the operator has chosen, and cancels reassignments. Ottla's controller checks and
//! pins such moves. For other controllers this module does the checks, and sends Kafka's AlterPartitionReassignments.
use std::collections::{BTreeMap, BTreeSet};

use env::collections::{ColdSort, Collect};
use private_api::admin_messages::{Assignment, MoveProgress, Operation, Preview, Request};
use private_api::moves::Move;
use protocol::ErrorCode;
use record::TopicPartition;

use super::balancing::{self, Refusal, Verdict, no_such_broker};
use super::cluster::{self, BrokerDescription};
use super::log_dir_usage::{BrokerUsage, LogDirUsage};
use super::partitions::{self, requested_move};
use super::reassignments;
use super::topics::no_such_partition;
use crate::{Cluster, Error, Partition, Session, Topics};

/// The use of a disk above which a move is a risk, as for a controller with the default configuration.
const FILL_PERCENT_MAX: u64 = 80;

/// Plans to replace broker `from` by broker `to` in the partitions of `topics` with the `indexes`; empty lists stand for
/// all. Also returns how many partitions stay on `from`, because they have a replica on `to` already.
pub async fn replace_broker(
    session: &Session,
    topics: &[String],
    indexes: &[i32],
    (from, to): (i32, i32),
) -> Result<(Vec<Assignment>, u64), Error> {
    super::topics::select_partitions(session, topics, indexes).await?;
    let brokers = cluster::brokers(session).await?;
    let ongoing = partitions::ongoing(session).await?;
    let cluster = session.client.metadata(Topics::All).await?;
    // A broker that was unregistered with its replicas is still a valid source.
    let has_replicas = cluster.partitions().any(|(_, partition)| partition.replicas.contains(&from));
    check_registered(&brokers, [to].iter().chain((!has_replicas).then_some(&from)))?;
    let (mut assignments, mut staying) = (Vec::new(), 0);
    for (topic, partition) in cluster.partitions().filter(|(topic, partition)| {
        (topics.is_empty() || topics.contains(&topic.name))
            && (indexes.is_empty() || indexes.contains(&partition.index))
            && partition.replicas.contains(&from)
    }) {
        let ongoing = ongoing.get(&TopicPartition::new(topic.name.as_str(), partition.index));
        let present = ongoing.map_or(&partition.replicas, |ongoing| &ongoing.old);
        let replicas = match ongoing {
            Some(ongoing) if ongoing.adding.contains(&to) && !ongoing.new.contains(&from) => ongoing.new.clone(),
            _ if !present.contains(&from) => continue,
            _ if present.contains(&to) => {
                staying += 1;
                continue;
            }
            _ => present.iter().map(|id| if *id == from { to } else { *id }).collect(),
        };
        assignments.push(Assignment { topic: topic.name.clone(), partition: partition.index, replicas });
    }
    assignments.cold_sort_by(|left, right| left.topic.cmp(&right.topic));
    Ok((assignments, staying))
}

/// Returns what the moves would copy and risk. Without `force`, a risk is a reason to refuse them.
pub async fn preview(session: &Session, assignments: &[Assignment], force: bool) -> Result<Verdict, Error> {
    let cluster = session.client.metadata(Topics::All).await?;
    let brokers = cluster::brokers(session).await?;
    check_assignments(&cluster, &brokers, assignments)?;
    let operation = Operation::Move { assignments: assignments.to_vec(), force };
    match verdict_if_supported(session, &Request::Preview(operation)).await? {
        Some(Ok(mut plan)) => {
            let status = balancing::status(session).await?;
            let wanted: BTreeSet<_> =
                assignments.iter().map(|it| (&it.topic, it.partition, &it.replicas)).collect_set();
            balancing::add_moves_under_way(&mut plan, &status, |it| {
                wanted.contains(&(&it.topic, it.partition, &it.new_replicas))
            });
            Ok(Ok(plan))
        }
        Some(refused) => Ok(refused),
        None => preview_by_kafka_apis(session, &cluster, &brokers, assignments, &BTreeMap::new(), force).await,
    }
}

/// Starts the moves of a `plan` that [`preview`] has returned: all of them, or none.
pub async fn start(
    session: &Session,
    assignments: &[Assignment],
    force: bool,
    plan: &Preview,
) -> Result<Verdict, Error> {
    let operation = Operation::Move { assignments: assignments.to_vec(), force };
    if let Some(verdict) = verdict_if_supported(session, &Request::Run(operation)).await? {
        return Ok(verdict);
    }
    let ongoing = partitions::ongoing(session).await?;
    let targets = assignments.iter().map(|it| (id_of(it), Some(it.replicas.clone())));
    let targets: Vec<_> =
        targets.filter(|(id, new)| ongoing.get(id).is_none_or(|ongoing| Some(&ongoing.new) != new.as_ref())).collect();
    let rejected = reassignments::alter(session, &targets, Vec::new()).await?;
    if rejected.is_empty() {
        return Ok(Ok(plan.clone()));
    }
    // Kafka starts each reassignment by itself, so those that it has accepted are taken back.
    let started: Vec<_> = targets.into_iter().map(|(id, _)| id).filter(|id| !rejected.contains_key(id)).collect();
    let not_cancelled = cancel(session, &started).await?;
    let reasons = rejected.into_values().chain(not_cancelled).map(|error| error.message).collect();
    Ok(Err(Refusal { reasons, is_retriable: false }))
}

/// Returns `None` if the moves need Kafka's APIs, because the controller or another node runs Kafka or an older release.
async fn verdict_if_supported(session: &Session, request: &Request) -> Result<Option<Verdict>, Error> {
    Ok(match balancing::verdict(session, request).await? {
        Some(Err(_)) if balancing::status(session).await?.is_mixed_cluster => None,
        verdict => verdict,
    })
}

/// Returns the reassignments that are under way among `wanted`, or all of them.
pub async fn preview_cancel(
    session: &Session,
    wanted: Option<&BTreeSet<TopicPartition>>,
) -> Result<Vec<MoveProgress>, Error> {
    let (mut moving, _) = partitions::moving(session).await?;
    let id = |it: &Move| TopicPartition::new(it.topic.as_str(), it.partition);
    moving.retain(|it| wanted.is_none_or(|wanted| wanted.contains(&id(&it.planned))));
    Ok(moving)
}

/// Cancels reassignments, so that the partitions keep their old replicas. Returns the errors of those that go on. One
/// that has ended meanwhile is no error.
pub async fn cancel(session: &Session, partitions: &[TopicPartition]) -> Result<Vec<Error>, Error> {
    let targets: Vec<_> = partitions.iter().map(|id| (id.clone(), None)).collect();
    let errors = reassignments::alter(session, &targets, Vec::new()).await?.into_values();
    Ok(errors.filter(|error| error.code != Some(ErrorCode::NoReassignmentInProgress)).collect())
}

pub fn id_of(assignment: &Assignment) -> TopicPartition {
    TopicPartition::new(assignment.topic.as_str(), assignment.partition)
}

pub(super) fn by_id(cluster: &Cluster) -> BTreeMap<(&str, i32), &Partition> {
    cluster.partitions().map(|(topic, partition)| ((topic.name.as_str(), partition.index), partition)).collect_map()
}

fn check_registered<'a>(brokers: &[BrokerDescription], ids: impl IntoIterator<Item = &'a i32>) -> Result<(), Error> {
    let unknown = ids.into_iter().find(|id| brokers.iter().all(|broker| broker.id != **id));
    unknown.map_or(Ok(()), |id| Err(no_such_broker(*id)))
}

pub(super) fn check_assignments(
    cluster: &Cluster,
    brokers: &[BrokerDescription],
    assignments: &[Assignment],
) -> Result<(), Error> {
    let (partitions, mut seen) = (by_id(cluster), BTreeSet::new());
    for Assignment { topic, partition, replicas } in assignments {
        if !partitions.contains_key(&(topic.as_str(), *partition)) {
            return Err(match cluster.topic(topic) {
                Some(known) => no_such_partition(topic, *partition, known.partitions.len()),
                None => Error::from_code(topic, ErrorCode::UnknownTopicOrPartition.code(), None),
            });
        }
        let invalid = |what: &str| Err(Error::invalid_argument(format!("{topic}-{partition} {what}")));
        if !seen.insert((topic, partition)) {
            return invalid("is named twice");
        }
        if replicas.is_empty() {
            return invalid("needs at least one replica");
        }
        check_registered(brokers, replicas)?;
        if replicas.iter().collect_set().len() < replicas.len() {
            return invalid("cannot have two replicas on the same broker");
        }
    }
    Ok(())
}

/// A topic in `min_isrs` may lose replicas down to that number without a warning.
pub(super) async fn preview_by_kafka_apis(
    session: &Session,
    cluster: &Cluster,
    brokers: &[BrokerDescription],
    assignments: &[Assignment],
    min_isrs: &BTreeMap<String, usize>,
    force: bool,
) -> Result<Verdict, Error> {
    let (ongoing, partitions) = (partitions::ongoing(session).await?, by_id(cluster));
    let usage = LogDirUsage::fetch(session, cluster.brokers.keys().copied()).await;
    let (mut plan, mut reasons) = (Preview::default(), Vec::new());
    let mut incoming_bytes = BTreeMap::<i32, u64>::new();
    let racks = |replicas: &[i32]| {
        let holders = brokers.iter().filter(|broker| replicas.contains(&broker.id));
        holders.filter_map(|broker| broker.rack.as_ref()).collect_set().len()
    };
    for assignment in assignments {
        let (id, new) = (id_of(assignment), &assignment.replicas);
        let partition = partitions[&(assignment.topic.as_str(), assignment.partition)];
        let size = usage.size(&id, &partition.replicas).unwrap_or(0);
        match ongoing.get(&id) {
            Some(ongoing) if ongoing.new == *new => plan.moves.push(requested_move(&id, &ongoing.old, new, size)),
            // Kafka would keep the replicas of both reassignments if the second one were cancelled.
            Some(_) => reasons.push(format!("{id} is moving to other replicas. Wait for that move, or cancel it.")),
            None if partition.replicas == *new => {}
            None => {
                let old = &partition.replicas;
                plan.moves.push(requested_move(&id, old, new, size));
                for broker in new.iter().filter(|broker| !old.contains(broker)) {
                    *incoming_bytes.entry(*broker).or_default() += size;
                }
                if partition.leader < 0 {
                    reasons.push(format!("{id} has no leader to copy from. Start a broker that has a replica of it."));
                }
                let min_isr = min_isrs.get(&assignment.topic);
                if new.len() < old.len() && min_isr.is_none_or(|min_isr| new.len() < *min_isr) {
                    let below = min_isr.map(|it| format!(", which is below its min.insync.replicas of {it}"));
                    let (new, old, below) = (new.len(), old.len(), below.unwrap_or_default());
                    plan.warnings.push(format!("{id} would have {new} replicas instead of {old}{below}."));
                } else if racks(new) < racks(old).min(new.len()) {
                    plan.warnings.push(format!("{id} would be in {} racks instead of {}.", racks(new), racks(old)));
                }
            }
        }
    }
    for (broker, bytes) in incoming_bytes {
        if !cluster.brokers.contains_key(&broker) {
            plan.warnings.push(format!("Broker {broker} is fenced, so the moves to it cannot end before it is back."));
        } else if let Some(BrokerUsage { free_bytes: Some(free), total_bytes, .. }) = usage.0.get(&broker) {
            if *free < bytes {
                let reason = format!("Broker {broker} has no space for {bytes} bytes: {free} are free.");
                reasons.push(reason + " Choose another one.");
            } else if bytes > 0 && free - bytes < total_bytes / 100 * (100 - FILL_PERCENT_MAX) {
                let warning = format!("With {bytes} bytes more, broker {broker} would be over {FILL_PERCENT_MAX} %");
                plan.warnings.push(warning + " full.");
            }
        }
    }
    if !force && !plan.warnings.is_empty() {
        reasons.append(&mut plan.warnings);
        reasons.push("--force accepts these risks.".to_owned());
    }
    plan.move_count = plan.moves.len() as u64;
    plan.bytes = plan.moves.iter().map(|it| it.bytes).sum();
    Ok(if reasons.is_empty() { Ok(plan) } else { Err(Refusal { reasons, is_retriable: false }) })
}
