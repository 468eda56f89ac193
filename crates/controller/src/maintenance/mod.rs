//! The cluster's one maintenance lease, which permits an operator to stop a node. Kafka has no equivalent: its
//! controlled shutdown does not look at min ISR. The lease is in the metadata log, so a failover cannot grant a second.
//!
//! A grant always refers to the node's present process. The lease ends once a later process has caught up and others
//! reach it, on request, or when the node has been stopped for an hour without a renewal. It never expires while the present process runs,
//! since its operator may still stop it at any moment.

mod restart_safety;

use std::time::Duration;

use env::Instant;
use metadata::{Image, MaintenanceLease, OperationState};
use private_api::admin_messages::{Preview, Response};
use protocol::Uuid;
use record::BrokerId;

pub use self::restart_safety::has_contact;
use self::restart_safety::{broker_in_use, is_voter_ready};
use crate::admin_refusals::refused;
use crate::controller_result::{Decision, ImageDraft, TaskOutcome};
use crate::controller_state::{ControllerState, LeaseTimer};
use crate::{address_reports, partitions, release_gate};

/// How often [`supervise`] runs while there is a lease, or a broker gets its leaderships back.
pub const SUPERVISE_INTERVAL: Duration = Duration::from_secs(1);
/// How many leaderships return in each interval, so that the clients do not all reconnect at once.
const RETURNED_LEADERS_MAX: usize = 100;
const LEASE_DURATION: Duration = Duration::from_secs(3600);

/// Decides whether a node may be stopped now. Other nodes count only if they were heard from at `alive_since` or later.
pub fn judge(state: &ControllerState, node: BrokerId, force: bool, alive_since: Option<Instant>) -> Response {
    if let Err(reason) = check_exists(state, node) {
        return refused(reason);
    }
    if let Err(reason) = release_gate::check(state, &[]) {
        let advice = match state.image.is_takeover_open() {
            true => format!("`ottla takeover wait --node {node}` returns when the node may be stopped"),
            false => "restart one node at a time, and wait for its /health/ready?in-sync before the next".to_owned(),
        };
        return refused(format!("{reason} Until then, {advice}."));
    }
    let later = |reason: String| Response::Refused { reasons: vec![reason], is_retriable: true };
    let lease = state.image.operations.maintenance();
    let fenced = state.image.brokers.find(node).filter(|broker| broker.fenced);
    let is_down = fenced.is_some_and(|broker| !state.sessions.is_live(node, broker.epoch, state.now));
    let addresses = state.sessions.addresses.current(state.now);
    let unreachable = |node| addresses.get(&node).and_then(address_reports::unreachable);
    match lease {
        Some(MaintenanceLease { broker: holder, .. }) if holder != node => {
            let reason = format!(
                "Node {holder} is in maintenance. Wait until it has restarted and caught up, or end its maintenance \
                 with `ottla broker maintenance {holder} --end`."
            );
            let reasons = [reason].into_iter().chain(unreachable(holder)).collect();
            Response::Refused { reasons, is_retriable: true }
        }
        // This lease is about to end by itself, so it cannot cover another stop. That of a holder with a wrong address
        // stays, and the repair needs another stop.
        Some(lease) if has_restarted(&state.image, lease) && !is_down && unreachable(node).is_none() => {
            later(format!("Node {node} has restarted and is still catching up. Wait until its maintenance has ended."))
        }
        // The holder's partitions lose nothing more once it is down, and its operator may need more time.
        _ => restart_safety::check(state, node, force, alive_since, lease.is_some() && is_down),
    }
}

/// Grants or renews the lease after [`judge`] has accepted that, and moves the node's leaderships away.
pub fn grant(state: &ControllerState, node: BrokerId) -> ImageDraft {
    let mut draft = ImageDraft::of(&state.image);
    let (broker_epoch, controller_incarnation) = process_of(&state.image, node);
    let granted_at_offset = state.next_offset.value();
    let lease = MaintenanceLease { broker: node, broker_epoch, controller_incarnation, granted_at_offset };
    draft.push(MaintenanceLease::record(Some(lease)));
    if state.image.operations.returning().any(|broker| broker == node) {
        draft.push(OperationState::returning_record(node, false));
    }
    partitions::move_leaders_off(state, &mut draft, node);
    tracing::info!(%node, "the node is in maintenance, and may be stopped");
    draft
}

/// Ends a node's lease on request. This works beside older nodes too, since the holder may have been rolled back.
pub fn end(state: &ControllerState, node: BrokerId) -> Decision<Response> {
    let (mut draft, mut warnings) = (ImageDraft::of(&state.image), Vec::new());
    match state.image.operations.maintenance() {
        Some(lease) if lease.broker == node => release(&mut draft, node),
        _ if let Err(reason) = check_exists(state, node) => return Decision::nothing(refused(reason)),
        Some(lease) => {
            warnings.push(format!("Node {node} is not in maintenance. Node {} is, and stays so.", lease.broker))
        }
        None => {}
    }
    Decision { draft, response: Response::Accepted(Preview { warnings, ..Preview::default() }), note: None }
}

/// Whether [`supervise`] has anything to do.
pub fn needs_supervision(image: &Image) -> bool {
    image.operations.maintenance().is_some() || image.operations.returning().next().is_some()
}

/// The periodic task that keeps leaderships off the lease's holder, ends the lease, and brings the leaderships back.
pub fn supervise(state: &ControllerState) -> Decision<TaskOutcome> {
    let mut draft = ImageDraft::of(&state.image);
    if let Some(lease @ MaintenanceLease { broker: node, .. }) = state.image.operations.maintenance() {
        let timer = advance_timer(state, lease);
        if check_exists(state, node).is_err() || has_caught_up(state, node, timer) {
            tracing::info!(%node, "the maintenance of the node has ended");
            release(&mut draft, node);
        } else if state.now >= timer.expires_at {
            tracing::warn!(%node, "the maintenance lease has expired: the node has not caught up within an hour");
            release(&mut draft, node);
        } else {
            partitions::move_leaders_off(state, &mut draft, node);
        }
    }
    let mut elections_left = RETURNED_LEADERS_MAX;
    for broker in draft.image().operations.returning().collect::<Vec<_>>() {
        if state.sessions.addresses.current(state.now).contains_key(&broker) {
            continue;
        }
        elections_left -= partitions::return_leaders(state, &mut draft, broker, elections_left);
        if broker_in_use(&state.image, broker).is_none() || elections_left > 0 && is_in_all_isrs(&state.image, broker) {
            draft.push(OperationState::returning_record(broker, false));
        }
    }
    Decision { draft, response: TaskOutcome::Done, note: None }
}

fn release(draft: &mut ImageDraft, node: BrokerId) {
    draft.push(MaintenanceLease::record(None));
    if draft.image().brokers.find(node).is_some() {
        draft.push(OperationState::returning_record(node, true));
    }
}

fn check_exists(state: &ControllerState, node: BrokerId) -> Result<(), String> {
    let image = &state.image;
    match image.brokers.find(node).is_some()
        || image.controllers.find(node).is_some()
        || state.quorum.voters.contains(&node)
    {
        true => Ok(()),
        false => Err(format!("The cluster has no node {node}. `ottla broker list` shows its brokers.")),
    }
}

/// Identifies the node's present process by its broker epoch and its controller's incarnation id.
fn process_of(image: &Image, node: BrokerId) -> (i64, Uuid) {
    (
        image.brokers.find(node).map_or(-1, |broker| broker.epoch),
        image.controllers.find(node).map_or(Uuid::ZERO, |controller| controller.incarnation_id),
    )
}

/// The controller of a combined node registers before its broker, whose old registration may still be in all ISRs then.
fn has_restarted(image: &Image, lease: MaintenanceLease) -> bool {
    let (broker_epoch, controller_incarnation) = process_of(image, lease.broker);
    broker_epoch > lease.broker_epoch
        || controller_incarnation != lease.controller_incarnation && broker_in_use(image, lease.broker).is_none()
}

fn has_caught_up(state: &ControllerState, node: BrokerId, timer: LeaseTimer) -> bool {
    let Some(restarted_at) = timer.restarted_at else { return false };
    !state.sessions.addresses.current(state.now).contains_key(&node)
        && (!timer.was_voter || state.quorum.voters.contains(&node) && is_voter_ready(state, node, Some(restarted_at)))
        && (broker_in_use(&state.image, node).is_none() || is_in_all_isrs(&state.image, node))
        && state.damage.borrow().is_repaired(&state.image, node)
}

/// Whether the broker is active and in sync wherever it can be. It cannot catch up with a partition without a leader.
fn is_in_all_isrs(image: &Image, broker: BrokerId) -> bool {
    let mut lacking = image.topics.outside_isr(broker).filter_map(|id| image.topics.partition(id));
    image.brokers.is_active(broker) && lacking.all(|it| it.adding.contains(&broker) || it.leader.is_none())
}

/// Advances the lease's timer, which runs only once the process that got the lease has stopped.
fn advance_timer(state: &ControllerState, lease: MaintenanceLease) -> LeaseTimer {
    let (node, granted_at_offset, in_an_hour) = (lease.broker, lease.granted_at_offset, state.now + LEASE_DURATION);
    let known = state.lease_timer.get().filter(|timer| timer.granted_at_offset == granted_at_offset);
    let mut timer = known.unwrap_or(LeaseTimer {
        granted_at_offset,
        expires_at: in_an_hour,
        warn_at: in_an_hour,
        restarted_at: None,
        was_voter: false,
    });
    if has_restarted(&state.image, lease) {
        timer.restarted_at.get_or_insert(state.now);
    }
    let is_up = match broker_in_use(&state.image, node) {
        Some(broker) => !broker.fenced,
        None => is_voter_ready(state, node, None),
    };
    let has_not_stopped = is_up && timer.restarted_at.is_none();
    timer.was_voter = state.quorum.voters.contains(&node) || timer.was_voter && !has_not_stopped;
    if has_not_stopped {
        timer.expires_at = in_an_hour;
        if state.now >= timer.warn_at {
            timer.warn_at = in_an_hour;
            tracing::warn!(
                %node,
                "the node has been in maintenance for over an hour and was not stopped; restart it, or run `ottla broker \
                 maintenance {node} --end`"
            );
        }
    }
    state.lease_timer.set(Some(timer));
    timer
}

#[cfg(test)]
mod tests;
