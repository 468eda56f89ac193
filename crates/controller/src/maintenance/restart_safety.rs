//! Checks that every partition keeps its min ISR, and the quorum its majority, while one node is stopped.

use std::collections::BTreeSet;

use balancer::admin_messages::{Preview, Response};
use env::Instant;
use metadata::{Broker, Image, Partition, Replicas};
use record::BrokerId;

use crate::admin_requests::PartitionList;
use crate::controller_state::{ControllerState, TopicRulesCache};
use crate::partitions::can_lead;

/// What stopping a node would do to one partition, or to the quorum.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Safety {
    Safe,
    /// Too few of the others are in sync now.
    NotYet,
    /// There are too few others, even if all of them are in sync.
    Never,
}

/// Accepts or refuses a stop of `node`. `force` accepts what no waiting can make safe, and returns it as warnings.
pub fn check(
    state: &ControllerState,
    node: BrokerId,
    force: bool,
    alive_since: Option<Instant>,
    skips_partitions: bool,
) -> Response {
    let (mut waits, mut lasting) = (Vec::new(), Vec::new());
    if !skips_partitions {
        let (not_yet, never) = unsafe_partitions(state, node, alive_since);
        waits.extend(not_yet.text().map(|partitions| {
            format!(
                "Without broker {node}, these partitions have fewer live in-sync replicas than min.insync.replicas: \
                 {partitions}. Wait until their other replicas are in sync."
            )
        }));
        lasting.extend(never.text().map(|partitions| {
            let risk = format!(
                "These partitions have too few replicas to keep min.insync.replicas while broker {node} is stopped: \
                 {partitions}."
            );
            (risk, "Add replicas with `ottla topic replicate`")
        }));
    }
    let voters = &state.quorum.voters;
    match quorum_safety(state, node, alive_since) {
        Safety::Safe => {}
        Safety::NotYet => {
            let behind = voters.iter().filter(|id| **id != node && !is_voter_ready(state, **id, alive_since));
            waits.push(format!(
                "Without node {node}, the controller quorum has no caught-up majority. Wait until these voters are up \
                 and have caught up: {}.",
                behind.map(BrokerId::to_string).collect::<Vec<_>>().join(", ")
            ));
        }
        Safety::Never => {
            let risk =
                format!("The controller quorum has too few voters to keep a majority while node {node} is stopped.");
            lasting.push((risk, "Run at least three controllers"));
        }
    }
    if waits.is_empty() && (force || lasting.is_empty()) {
        let warnings = lasting.into_iter().map(|(risk, _)| risk).collect();
        return Response::Accepted(Preview { warnings, ..Preview::default() });
    }
    lasting.retain(|_| !force);
    let is_retriable = lasting.is_empty();
    let lasting =
        lasting.into_iter().map(|(risk, remedy)| format!("{risk} {remedy}, or accept the outage with --force."));
    Response::Refused { reasons: lasting.chain(waits).collect(), is_retriable }
}

/// Whether waiting longer could not improve the verdict on `stopping`: all other active brokers, and enough voters, were
/// heard from at `since` or later.
pub fn has_contact(state: &ControllerState, stopping: BrokerId, since: Instant) -> bool {
    let mut others = state.image.brokers.iter().filter(|broker| broker.id != stopping && broker.is_active());
    others.all(|broker| is_broker_alive(state, broker.id, Some(since)))
        && quorum_safety(state, stopping, Some(since)) != Safety::NotYet
}

/// Whether a voter has had the whole metadata log at `since` or later, or else within a session. A combined node whose
/// broker is not active is starting or stopping, so it does not count.
pub fn is_voter_ready(state: &ControllerState, voter: BrokerId, since: Option<Instant>) -> bool {
    let caught_up_at = state.quorum.caught_up_at.iter().find(|(id, _)| *id == voter).map(|(_, at)| *at);
    let is_recent = |at: Instant| since.map_or(state.now < at + state.sessions.max, |since| at >= since);
    (voter == state.options.node_id || caught_up_at.is_some_and(is_recent))
        && broker_in_use(&state.image, voter).is_none_or(|broker| broker.is_active())
}

/// The node's broker, unless that is fenced and has no replicas. Such a registration stays behind when a combined node
/// becomes only a controller.
pub fn broker_in_use(image: &Image, node: BrokerId) -> Option<&Broker> {
    let broker: &Broker = image.brokers.find(node)?;
    (!broker.fenced || image.topics.replica_count(node) > 0).then_some(broker)
}

fn is_broker_alive(state: &ControllerState, broker: BrokerId, since: Option<Instant>) -> bool {
    state.sessions.last_heartbeat_at(broker).is_some_and(|at| since.is_none_or(|since| at >= since))
}

fn quorum_safety(state: &ControllerState, node: BrokerId, alive_since: Option<Instant>) -> Safety {
    let voters = &state.quorum.voters;
    let majority = voters.len() / 2 + 1;
    let ready = voters.iter().filter(|id| **id != node && is_voter_ready(state, **id, alive_since));
    match voters.contains(&node) {
        true if voters.len() - 1 < majority => Safety::Never,
        _ if ready.count() < majority => Safety::NotYet,
        _ => Safety::Safe,
    }
}

/// The partitions of a broker that are not safe yet, and those that never are.
fn unsafe_partitions(
    state: &ControllerState,
    node: BrokerId,
    alive_since: Option<Instant>,
) -> (PartitionList, PartitionList) {
    let image = &state.image;
    let others = image.brokers.iter().map(|broker| broker.id).filter(|id| *id != node);
    let alive: BTreeSet<BrokerId> = others.filter(|id| is_broker_alive(state, *id, alive_since)).collect();
    let (mut not_yet, mut never) = (PartitionList::default(), PartitionList::default());
    let hosted = image.topics.hosted_by(node).filter_map(|(topic, index)| Some((image.topics.by_id(topic)?, index)));
    let mut hosted: Vec<_> = hosted.collect();
    hosted.sort_by_key(|&(topic, index)| (&topic.name, index));
    let mut rules = TopicRulesCache::default();
    for (topic, index) in hosted {
        let Some(partition) = topic.partitions.find(index) else { continue };
        let min_isr = rules.of(state, (topic.id, index)).map_or(1, |rules| rules.min_isr);
        // A replica on a failing disk is about to leave the ISR.
        let stays_in_sync = |member: &BrokerId| {
            let is_disk_good = |directory| state.sessions.disks.is_good(*member, directory);
            alive.contains(member)
                && can_lead(image, partition, *member)
                && partition.directory_of(*member).is_none_or(is_disk_good)
        };
        let staying = partition.isr.iter().copied().filter(stays_in_sync).collect();
        match partition_safety(partition, node, min_isr, &staying) {
            Safety::Safe => {}
            Safety::NotYet => not_yet.push(&topic.name, index),
            Safety::Never => never.push(&topic.name, index),
        }
    }
    (not_yet, never)
}

/// Judges a partition whose ISR would be `staying`. A reassignment may go on, complete or be cancelled while the node is
/// stopped, and each of these must be safe.
fn partition_safety(partition: &Partition, node: BrokerId, min_isr: usize, staying: &Replicas) -> Safety {
    let without = |gone: &Replicas| -> Replicas {
        partition.replicas.iter().copied().filter(|broker| !gone.contains(broker)).collect()
    };
    let (completed, cancelled) = (without(&partition.removing), without(&partition.adding));
    let needed = |replicas: &Replicas| min_isr.min(replicas.len()).max(1);
    let count = |replicas: &Replicas, joining: &[BrokerId]| {
        replicas
            .iter()
            .filter(|broker| **broker != node && (staying.contains(broker) || joining.contains(broker)))
            .count()
    };
    if completed.contains(&node) && completed.len() <= needed(&completed) {
        return Safety::Never;
    }
    // A reassignment completes only once all adding replicas are in the ISR.
    let outcomes = [(&partition.replicas, &[][..]), (&completed, &partition.adding[..]), (&cancelled, &[][..])];
    match outcomes.into_iter().all(|(replicas, joining)| count(replicas, joining) >= needed(replicas)) {
        true => Safety::Safe,
        false => Safety::NotYet,
    }
}
