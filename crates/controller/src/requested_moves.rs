//! Handles `ottla partition move`, which starts all of its reassignments or none, and takes pins away.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use balancer::admin_messages::{Assignment, LISTED_MAX, Preview, Response};
use balancer::plan::Move;
use balancer::planner::{CheckedAssignments, check_assignments};
use metadata::{Image, Partition, PartitionId, Topics};
use protocol::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use record::{BrokerId, TopicId};

use crate::admin_requests::{PartitionList, refused};
use crate::balancing::{self, OwnedMove, Settings, Throttle, owned_move};
use crate::controller_result::{Decision, ImageDraft, RECORDS_MAX};
use crate::controller_state::ControllerState;
use crate::{partitions, pinned_partitions, release_gate};

/// The most refusals, and the most warnings, in one response.
const SENTENCES_MAX: usize = 20;

/// Starts the reassignments and pins their partitions. An assignment that a partition has, or is moving to, only pins it.
/// The planner checks the assignments only if `checked` is empty.
pub fn start(
    state: &ControllerState,
    assignments: &[Assignment],
    force: bool,
    checked: &OnceLock<CheckedAssignments>,
) -> Decision<Response> {
    let refuse = |reasons| Decision::nothing(Response::Refused { reasons, is_retriable: false });
    if let Err(reason) = release_gate::check(state, &[]) {
        return refuse(vec![reason]);
    }
    if !(1..=RECORDS_MAX).contains(&assignments.len()) {
        return refuse(vec![format!(
            "A move takes 1 to {RECORDS_MAX} partitions, and this one has {}.",
            assignments.len()
        )]);
    }
    let check = || check_assignments(&balancing::model(state), assignments, Settings::of(state).disk_percent_max);
    let CheckedAssignments { moves, refusals, mut warnings } = checked.get_or_init(check).clone();
    if !refusals.is_empty() {
        return refuse(shortened(refusals));
    }
    let mut draft = match reassign(state, &moves) {
        Ok(draft) => draft,
        Err(refusals) => return refuse(shortened(refusals)),
    };
    warnings.extend(replica_warnings(state, &moves));
    warnings.extend(throttle_warnings(state, &moves));
    let mut warnings = shortened(warnings);
    if !warnings.is_empty() && !force {
        warnings.push("Change the assignment, or accept these risks with --force.".to_owned());
        return refuse(warnings);
    }
    let mut by_topic: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
    for ((topic, index), _) in assignments.iter().filter_map(|one| find(&state.image, &one.topic, one.partition)) {
        by_topic.entry(topic).or_default().push(index);
    }
    by_topic.into_iter().for_each(|(topic, indexes)| pinned_partitions::pin(&mut draft, topic, indexes));
    let preview = Preview {
        move_count: moves.len() as u64,
        bytes: moves.iter().fold(0, |sum, planned| sum.saturating_add(planned.bytes)),
        moves: moves.into_iter().take(LISTED_MAX).collect(),
        warnings,
        ..Preview::default()
    };
    Decision { draft, response: Response::Accepted(preview), note: None }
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

fn replica_warnings(state: &ControllerState, moves: &[Move]) -> impl Iterator<Item = String> {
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
    growing.into_iter().chain(waiting)
}

fn throttle_warnings(state: &ControllerState, moves: &[Move]) -> Vec<String> {
    let loads = state.sessions.loads.snapshot();
    let warning = |planned: &Move| {
        let name = (planned.topic.as_str(), planned.partition);
        let (id, partition) = find(&state.image, name.0, name.1)?;
        let throttle = Throttle::of(state, name, partition.leader, &owned_move(planned).adding())?;
        let write_rate = loads.partition(id, partition).and_then(|load| load.rates).map_or(0, |rates| rates.write);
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
