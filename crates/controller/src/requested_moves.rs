//! Handles `ottla partition move`, which starts all of its reassignments or none, and takes pins away. The moves of
//! `ottla topic replicate` get the same checks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use balancer::plan::{Blocked, Cause, Move};
use balancer::planner::{CheckedAssignments, check_assignments};
use env::collections::Collect;
use metadata::{Broker, Image, Partition, PartitionId, Topics};
use private_api::admin_messages::{Assignment, LISTED_MAX, Preview, Response};
use protocol::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use record::{BrokerId, TopicId};

use crate::admin_refusals::{PartitionList, refused};
use crate::balancing::{self, Balancing, Settings, Throttle, owned_move};
use crate::controller_result::{Decision, ImageDraft, RECORDS_MAX};
use crate::controller_state::ControllerState;
use crate::exclusions::Exclusions;
use crate::owned_moves::OwnedMove;
use crate::{lost_racks, partitions, pinned_partitions, release_gate};

/// The most refusals, and the most warnings, in one response.
const SENTENCES_MAX: usize = 20;

/// Starts the reassignments and pins their partitions. An assignment that a partition has, or is moving to, only pins it.
/// The planner checks the assignments only if `checked` is empty.
pub fn start(
    state: &ControllerState,
    balancing: &Balancing,
    assignments: &[Assignment],
    force: bool,
    checked: &OnceLock<CheckedAssignments>,
) -> Decision<Response> {
    let (mut draft, preview) = match check(state, balancing, assignments, Purpose::Move, force, checked) {
        Ok(accepted) => accepted,
        Err(reasons) => return Decision::nothing(Response::Refused { reasons, is_retriable: false }),
    };
    let mut by_topic: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
    for (id, _) in assignments.iter().filter_map(|one| find(&state.image, &one.topic, one.partition)) {
        by_topic.entry(id.0).or_default().push(id.1);
        lost_racks::forget(&mut draft, id);
    }
    by_topic.into_iter().for_each(|(topic, indexes)| pinned_partitions::pin(&mut draft, topic, indexes));
    Decision { draft, response: Response::Accepted(preview), note: None }
}

/// Checks the assignments of `ottla topic replicate`. The refusal is retriable while sizes or disks are unknown.
pub fn preview_factor_change(
    state: &ControllerState,
    balancing: &Balancing,
    assignments: &[Assignment],
    force: bool,
) -> Response {
    let loads = state.sessions.loads.snapshot();
    let has_reported = |broker: &Broker| {
        loads.of(broker.id).is_some_and(|it| it.epoch == broker.epoch && it.is_complete && !it.directories.is_empty())
    };
    if let Some(silent) = state.image.brokers.unfenced().find(|broker| !has_reported(broker)) {
        let reason = format!("Broker {} has not reported its disks and replicas yet.", silent.id);
        return Response::Refused { reasons: vec![reason], is_retriable: true };
    }
    match check(state, balancing, assignments, Purpose::FactorChange, force, &OnceLock::new()) {
        Ok((_, preview)) => Response::Accepted(preview),
        Err(reasons) => Response::Refused { reasons, is_retriable: false },
    }
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Purpose {
    Move,
    /// The operator has asked for more or fewer replicas, so only what endangers records or disks needs `force`.
    FactorChange,
}

/// Returns the records that start the reassignments and their description, or the reasons to refuse them.
fn check(
    state: &ControllerState,
    balancing: &Balancing,
    assignments: &[Assignment],
    purpose: Purpose,
    force: bool,
    checked: &OnceLock<CheckedAssignments>,
) -> Result<(ImageDraft, Preview), Vec<String>> {
    release_gate::check(state, &[]).map_err(|reason| vec![reason])?;
    if !(1..=RECORDS_MAX).contains(&assignments.len()) {
        return Err(vec![format!(
            "A move takes 1 to {RECORDS_MAX} partitions, and this one has {}.",
            assignments.len()
        )]);
    }
    let check =
        || check_assignments(&balancing::model(state, balancing), assignments, Settings::of(state).disk_percent_max);
    let CheckedAssignments { moves, refusals, warnings: mut risks, reductions } = checked.get_or_init(check).clone();
    if !refusals.is_empty() {
        return Err(shortened(refusals));
    }
    let draft = reassign(state, &moves).map_err(shortened)?;
    let (growing, waiting) = replica_warnings(state, &moves);
    let (unreachable, mut notes) = target_warnings(state, &moves);
    risks.extend(waiting.into_iter().chain(unreachable));
    match purpose {
        Purpose::Move => risks.extend(reductions.into_iter().chain(growing).chain(throttle_warnings(state, &moves))),
        Purpose::FactorChange => notes.extend(throttle_warnings(state, &moves)),
    }
    let mut warnings = shortened(risks);
    if !warnings.is_empty() && !force {
        let subject = if purpose == Purpose::Move { "assignment" } else { "replication factor" };
        warnings.push(format!("Change the {subject}, or accept these risks with --force."));
        return Err(warnings);
    }
    warnings.extend(shortened(notes));
    let preview = Preview {
        move_count: moves.len() as u64,
        bytes: moves.iter().fold(0, |sum, planned| sum.saturating_add(planned.bytes)),
        moves: moves.into_iter().take(LISTED_MAX).collect(),
        warnings,
        ..Preview::default()
    };
    Ok((draft, preview))
}

/// Whether the partitions of these assignments are the same in both versions of the metadata.
pub fn are_unchanged(assignments: &[Assignment], before: &Topics, after: &Topics) -> bool {
    assignments.iter().all(|one| {
        let [old, new] = [before, after].map(|topics| topics.by_name(&one.topic)?.partitions.find(one.partition));
        old == new
    })
}

/// Starts the moves as AlterPartitionReassignments does. The error names those that Kafka's rules refuse.
fn reassign(state: &ControllerState, moves: &[Move]) -> Result<ImageDraft, Vec<String>> {
    let topics = moves.iter().map(|planned| ReassignableTopic {
        name: planned.topic.clone(),
        partitions: vec![ReassignablePartition {
            partition_index: planned.partition,
            replicas: Some(planned.new_replicas.clone()),
            ..Default::default()
        }],
        ..Default::default()
    });
    let request = AlterPartitionReassignmentsRequest { topics: topics.collect(), ..Default::default() };
    let Decision { mut draft, response, .. } = partitions::reassign_for_command(state, &request);
    let mut refusals = Vec::new();
    for (planned, outcome) in moves.iter().zip(response.responses.iter().flat_map(|topic| &topic.partitions)) {
        if outcome.error_code != 0 {
            let why = outcome.error_message.as_deref().unwrap_or_default();
            refusals.push(format!("Partition {}-{} cannot move: {why}", planned.topic, planned.partition));
        } else if let Some((id, _)) = find(&state.image, &planned.topic, planned.partition) {
            // The entry makes the move keep min ISR when it completes, and elects its preferred leader afterwards.
            draft.push(OwnedMove::record(id, Some(&owned_move(planned))));
        }
    }
    if refusals.is_empty() { Ok(draft) } else { Err(refusals) }
}

/// Returns a sentence about the partitions that get more replicas, and one about those whose moves have to wait.
fn replica_warnings(state: &ControllerState, moves: &[Move]) -> (Option<String>, Option<String>) {
    let (mut growing, mut waiting) = (PartitionList::default(), PartitionList::default());
    for planned in moves {
        let Some(((topic, _), partition)) = find(&state.image, &planned.topic, planned.partition) else { continue };
        let (old, new) = (&planned.old_replicas, &planned.new_replicas);
        if new.len() > old.len() {
            growing.push(&planned.topic, planned.partition);
        }
        let in_sync = new.iter().filter(|id| !old.contains(id) || partition.isr.contains(&BrokerId(**id))).count();
        let min_isr = state.topic_rules(topic).map_or(1, |rules| rules.min_isr);
        let needed = if new.len() < old.len() { new.len() } else { min_isr.min(new.len()) };
        if in_sync < needed && partition.isr.iter().any(|id| !new.contains(&id.value())) {
            waiting.push(&planned.topic, planned.partition);
        }
    }
    let growing = growing.text().map(|partitions| format!("The replication factor would increase for {partitions}."));
    let waiting = waiting.text().map(|partitions| {
        format!(
            "These partitions would give up an in-sync replica and keep one that is not in sync, so their moves do not \
             end until it is: {partitions}."
        )
    });
    (growing, waiting)
}

/// Returns the sentences about the targets that cannot be reached, and those about the targets whose configs differ.
fn target_warnings(state: &ControllerState, moves: &[Move]) -> (Vec<String>, Vec<String>) {
    let is_target = |it: &Move, id: i32| {
        !it.old_replicas.contains(&id) || it.new_replicas.first() == Some(&id) && it.old_replicas.first() != Some(&id)
    };
    let targets: BTreeSet<i32> =
        moves.iter().flat_map(|it| it.new_replicas.iter().copied().filter(|id| is_target(it, *id))).collect_set();
    let findings = Exclusions::of(state, &state.sessions.loads.snapshot()).findings;
    let messages = |cause: Cause| {
        let applies = |it: &&Blocked| it.cause == cause && it.broker.is_some_and(|id| targets.contains(&id));
        findings.iter().filter(applies).map(|it| it.message.clone()).collect()
    };
    (messages(Cause::Unreachable), messages(Cause::ConfigMismatch))
}

fn throttle_warnings(state: &ControllerState, moves: &[Move]) -> Vec<String> {
    let loads = state.sessions.loads.snapshot();
    let warning = |planned: &Move| {
        let name = (planned.topic.as_str(), planned.partition);
        let (id, partition) = find(&state.image, name.0, name.1)?;
        let throttle = Throttle::of(state, name, partition.leader, &owned_move(planned).adding())?;
        let write_rate = loads.write_peak(id, partition);
        (throttle.bytes_per_second <= write_rate).then(|| throttle.explain(name, write_rate))
    };
    moves.iter().filter_map(warning).collect()
}

fn find<'a>(image: &'a Image, topic: &str, index: i32) -> Option<(PartitionId, &'a Partition)> {
    let topic = image.topics.by_name(topic)?;
    Some(((topic.id, index), topic.partitions.find(index)?))
}

fn shortened(mut sentences: Vec<String>) -> Vec<String> {
    if let more @ 1.. = sentences.len().saturating_sub(SENTENCES_MAX) {
        sentences.truncate(SENTENCES_MAX);
        sentences.push(format!("There are {more} more."));
    }
    sentences
}

/// Lets the balancer move these partitions of a topic again, or all of them if none is named.
pub fn unpin(state: &ControllerState, name: &str, indexes: &[i32]) -> Decision<Response> {
    match unpinned(state, name, indexes) {
        Ok(draft) => Decision { draft, response: Response::Accepted(Preview::default()), note: None },
        Err(reason) => Decision::nothing(refused(reason)),
    }
}

fn unpinned(state: &ControllerState, name: &str, indexes: &[i32]) -> Result<ImageDraft, String> {
    release_gate::check(state, &[])?;
    let topic = state.image.topics.by_name(name).ok_or_else(|| no_such_topic(name))?;
    if let Some(index) = indexes.iter().find(|index| topic.partitions.find(**index).is_none()) {
        return Err(no_such_partition(topic, *index));
    }
    let mut draft = ImageDraft::of(&state.image);
    let old = state.image.operations.pinned(topic.id);
    let pinned = old.without(indexes).ok_or_else(|| {
        format!("The pins of topic {name} would be too scattered to be stored. Unpin whole ranges of partitions.")
    })?;
    if indexes.is_empty() || pinned.is_empty() {
        pinned_partitions::unpin_topic(&mut draft, topic.id);
    } else if pinned != old {
        draft.push(pinned.record(topic.id));
    }
    Ok(draft)
}

fn no_such_topic(name: &str) -> String {
    format!("There is no topic {name:.249}. `ottla topic list` shows the topics.")
}

fn no_such_partition(topic: &metadata::Topic, index: i32) -> String {
    format!(
        "Topic {} has no partition {index}: its partitions are 0 to {}.",
        topic.name,
        topic.partitions.len().saturating_sub(1)
    )
}

#[cfg(test)]
mod tests;
