//! Checks that every partition keeps its min ISR, and the quorum its majority, while one node is stopped.
//!
//! A node that nobody reaches at its advertised address does not count, and no other node may be stopped beside it, since
//! a rolling restart is about to give that one the same mistake. The unreachable node itself may be stopped for its repair.

use std::collections::BTreeSet;

use env::Instant;
use env::collections::{ColdSort, Collect};
use metadata::{Broker, Image, Partition, Replicas};
use private_api::admin_messages::{Preview, Response};
use private_api::advertised_addresses::AddressState;
use record::BrokerId;

use crate::address_reports;
use crate::admin_refusals::PartitionList;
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
    let (unreachable, mut warnings) = (UnreachableNodes::beside(state, node, alive_since), Vec::new());
    if !skips_partitions {
        let [not_yet, never, cut_off] = unsafe_partitions(state, node, alive_since, &unreachable);
        warnings.extend(cut_off.text().map(|partitions| {
            format!(
                "The followers of these partitions cannot reach broker {node}, so they are offline while it is stopped: \
                 {partitions}. With --force, the command does not wait for other leaders."
            )
        }));
        waits.extend(not_yet.text().map(|partitions| {
            format!(
                "Without broker {node}, these partitions have fewer live in-sync replicas than min.insync.replicas: \
                 {partitions}. Wait until their other replicas are in sync and undamaged."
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
    match quorum_safety(state, node, alive_since, &unreachable) {
        Safety::Safe => {}
        Safety::NotYet => {
            let behind =
                voters.iter().filter(|id| **id != node && !counts_as_voter(state, **id, alive_since, &unreachable));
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
    match waits.is_empty() && (force || unreachable.is_repair) {
        true => warnings.extend(unreachable.reasons),
        false => waits.extend(unreachable.reasons),
    }
    if waits.is_empty() && (force || lasting.is_empty()) {
        warnings.extend(lasting.into_iter().map(|(risk, _)| risk));
        return Response::Accepted(Preview { warnings, ..Preview::default() });
    }
    lasting.retain(|_| !force);
    let is_retriable = lasting.is_empty();
    let lasting =
        lasting.into_iter().map(|(risk, remedy)| format!("{risk} {remedy}, or accept the outage with --force."));
    Response::Refused { reasons: lasting.chain(waits).collect(), is_retriable }
}

/// The other nodes that have reported an address at which they are not reached, as they bear on the stop of one node.
#[derive(Default)]
struct UnreachableNodes {
    brokers: BTreeSet<BrokerId>,
    voters: BTreeSet<BrokerId>,
    reasons: Vec<String>,
    /// Whether the stopping node is unreachable itself.
    is_repair: bool,
    /// Whether followers cannot fetch from the stopping node.
    is_cut_off: bool,
}

impl UnreachableNodes {
    /// An address that is still being checked counts only in the final verdict, which has waited for that check.
    fn beside(state: &ControllerState, stopping: BrokerId, alive_since: Option<Instant>) -> Self {
        let mut reports = state.sessions.addresses.current(state.now);
        let own = reports.remove(&stopping);
        let mut nodes = UnreachableNodes {
            is_repair: own.as_ref().and_then(address_reports::unreachable).is_some(),
            is_cut_off: own.as_ref().is_some_and(|own| own.broker.problem().is_some()),
            ..Self::default()
        };
        let fails = |address: &AddressState| match address {
            AddressState::Accepted => false,
            AddressState::Pending => alive_since.is_some(),
            AddressState::Unreachable(_) => true,
        };
        // Nodes with the same mistake must not block each other's repair. They still serve as followers, which is
        // enough unless the stop causes an election.
        let voters_count = nodes.is_repair && stopping != state.options.node_id;
        for (id, report) in reports.iter().filter(|(_, it)| fails(&it.broker) || fails(&it.controller)) {
            nodes.brokers.extend((fails(&report.broker) && !nodes.is_repair).then_some(*id));
            nodes.voters.extend((fails(&report.controller) && !voters_count).then_some(*id));
            let pending = || format!("Node {id} has not been reached at its advertised address yet.");
            nodes.reasons.push(address_reports::unreachable(report).unwrap_or_else(pending));
        }
        nodes
    }
}

/// Whether waiting longer could not improve the verdict on `stopping`: all other active brokers, and enough voters, were
/// heard from at `since` or later, and no other node is still checking its addresses.
pub fn has_contact(state: &ControllerState, stopping: BrokerId, since: Instant) -> bool {
    let mut others = state.image.brokers.iter().filter(|broker| broker.id != stopping && broker.is_active());
    others.all(|broker| is_broker_alive(state, broker.id, Some(since)))
        && quorum_safety(state, stopping, Some(since), &UnreachableNodes::default()) != Safety::NotYet
        && state.sessions.addresses.current(state.now).iter().all(|(id, report)| {
            *id == stopping || report.broker != AddressState::Pending && report.controller != AddressState::Pending
        })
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

fn counts_as_voter(
    state: &ControllerState,
    voter: BrokerId,
    since: Option<Instant>,
    unreachable: &UnreachableNodes,
) -> bool {
    is_voter_ready(state, voter, since) && !unreachable.voters.contains(&voter)
}

fn quorum_safety(
    state: &ControllerState,
    node: BrokerId,
    alive_since: Option<Instant>,
    unreachable: &UnreachableNodes,
) -> Safety {
    let voters = &state.quorum.voters;
    let majority = voters.len() / 2 + 1;
    let ready = voters.iter().filter(|id| **id != node && counts_as_voter(state, **id, alive_since, unreachable));
    match voters.contains(&node) {
        true if voters.len() - 1 < majority => Safety::Never,
        _ if ready.count() < majority => Safety::NotYet,
        _ => Safety::Safe,
    }
}

/// The partitions of a broker that are not safe yet, those that never are, and those whose followers cannot catch up
/// before this broker has been stopped and repaired.
fn unsafe_partitions(
    state: &ControllerState,
    node: BrokerId,
    alive_since: Option<Instant>,
    unreachable: &UnreachableNodes,
) -> [PartitionList; 3] {
    let image = &state.image;
    let others =
        image.brokers.iter().map(|broker| broker.id).filter(|id| *id != node && !unreachable.brokers.contains(id));
    let alive: BTreeSet<BrokerId> = others.filter(|id| is_broker_alive(state, *id, alive_since)).collect_set();
    let [mut not_yet, mut never, mut cut_off]: [PartitionList; 3] = Default::default();
    let hosted = image.topics.hosted_by(node).filter_map(|(topic, index)| Some((image.topics.by_id(topic)?, index)));
    let mut hosted: Vec<_> = hosted.collect();
    hosted.cold_sort_by_key(|&(topic, index)| (&topic.name, index));
    let mut rules = TopicRulesCache::default();
    for (topic, index) in hosted {
        let Some(partition) = topic.partitions.find(index) else { continue };
        let min_isr = rules.of(state, (topic.id, index)).map_or(1, |rules| rules.min_isr);
        let holders: Replicas = partition.isr.iter().copied().chain([node]).collect();
        // A replica on a failing disk is about to leave the ISR.
        let stays_in_sync = |member: &BrokerId| {
            let is_disk_good = |directory| state.sessions.disks.is_good(*member, directory);
            alive.contains(member)
                && state.damage.borrow().is_copy_of((topic.id, index), *member, &holders)
                && can_lead(image, partition, *member)
                && partition.directory_of(*member).is_none_or(is_disk_good)
        };
        let staying = partition.isr.iter().copied().filter(stays_in_sync).collect();
        match partition_safety(partition, node, min_isr, &staying) {
            Safety::Safe => {}
            Safety::NotYet
                if unreachable.is_cut_off
                    && partition.leader == Some(node)
                    && partition.isr.len() < partition.replicas.len() =>
            {
                cut_off.push(&topic.name, index)
            }
            Safety::NotYet => not_yet.push(&topic.name, index),
            Safety::Never => never.push(&topic.name, index),
        }
    }
    [not_yet, never, cut_off]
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
