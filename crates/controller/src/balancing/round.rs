//! The decision of one round: the records that supervise and start moves, end jobs and remove drained brokers. Like
//! every decision it changes nothing itself, since it is repeated or dropped if its records cannot be proposed.

use balancer::plan::{Cause, Reason};
use metadata::{Broker, Drain, MaintenanceLease, OperationState, PartitionId};
use private_api::admin_messages::BalanceEnd;
use record::BrokerId;

use super::model_builder;
use super::move_supervision::CancelReason;
use super::scheduler::Balancing;
use super::settings::{MINUTE, Settings};
use super::stored_state::BalanceJob;
use crate::absences::Location;
use crate::broker_loads::ClusterLoad;
use crate::controller_result::{Decision, ImageDraft, SoftStateUpdate};
use crate::controller_state::ControllerState;
use crate::new_brokers::{forget_broker, new_broker_record, new_brokers};
use crate::owned_moves::{OwnedMove, cancelled_record};
use crate::{brokers, lost_racks};

/// A round stops after this many records, far below the limit of a batch. So a move and its entry are never split.
const RECORDS_PER_ROUND: usize = 2_000;

pub struct Round<'a> {
    pub state: &'a ControllerState,
    pub balancing: &'a Balancing,
    pub loads: &'a ClusterLoad,
    pub settings: Settings,
    pub draft: ImageDraft,
    pub events: RoundEvents,
}

/// What a round has done. The controller takes note of it once the round's records are proposed.
#[derive(Debug, Default)]
pub struct RoundEvents {
    /// The places in the agenda's queue of the moves that were started or are obsolete, in ascending order.
    pub dequeued: Vec<usize>,
    pub started: Vec<(PartitionId, OwnedMove)>,
    pub cancelled: Vec<(PartitionId, OwnedMove, CancelReason)>,
    pub changed_leader: Vec<PartitionId>,
    /// Whether a move was passed over because the job has too few bytes left.
    pub is_over_budget: bool,
    pub balancing_end: Option<BalanceEnd>,
    pub removed: Option<BrokerId>,
}

pub fn decide(state: &ControllerState, balancing: &Balancing) -> Decision<RoundEvents> {
    let mut round = Round {
        state,
        balancing,
        loads: &balancing.loads,
        settings: Settings::of(state),
        draft: ImageDraft::of(&state.image),
        events: RoundEvents::default(),
    };
    for (id, owned) in &balancing.unwritten {
        round.draft.push(OwnedMove::record(*id, Some(owned)));
    }
    round.supervise_moves();
    round.start_moves();
    round.end_balancing();
    round.delete_stale_entries();
    round.remove_drained_broker();
    let note = round.events.removed.map(|broker| SoftStateUpdate::SessionEnded { broker });
    Decision { draft: round.draft, response: round.events, note }
}

impl Round<'_> {
    pub fn is_full(&self) -> bool {
        self.draft.records().len() >= RECORDS_PER_ROUND
    }

    /// Ends the job, and the wait of new brokers for their share, once a plan of the newest state has nothing to start.
    fn end_balancing(&mut self) {
        let (state, balancing) = (self.state, self.balancing);
        let intent = &balancing.intent;
        let is_automatic = |(_, owned): (_, Option<OwnedMove>)| owned.is_some_and(|it| it.reason != Reason::Requested);
        let is_done = (intent.runs_job || !intent.new_brokers.is_empty())
            && balancing.has_final_agenda()
            && self.draft.records().is_empty()
            && self.events.dequeued.len() == balancing.agenda.queue.len()
            && !OwnedMove::all(&state.image).any(is_automatic);
        // The planner passes over partitions that a restarted broker is still catching up with.
        let has_just_started = |id| state.now - state.absences.since(Location::of_broker(id), state.now) < MINUTE;
        let awaits_isr = || state.image.brokers.unfenced().any(|broker| has_just_started(broker.id));
        if !is_done || balancing.counts.has_lagging && awaits_isr() {
            return;
        }
        let agenda = &balancing.agenda;
        let awaits_replicas =
            agenda.blocked.iter().any(|it| it.reason == Reason::Balance && it.cause == Cause::Waiting);
        let end = if self.events.is_over_budget || agenda.is_over_budget {
            BalanceEnd::BytesExhausted
        } else if awaits_replicas || agenda.is_cut_short {
            BalanceEnd::Incomplete
        } else {
            BalanceEnd::Balanced
        };
        // New brokers wait for under-replicated partitions. The job does not, since it stands in the way of drains.
        if intent.runs_job {
            BalanceJob::end(&mut self.draft, end);
        }
        if !awaits_replicas {
            intent.new_brokers.iter().for_each(|broker| self.draft.push(new_broker_record(*broker, false)));
        }
        self.events.balancing_end = (intent.runs_job || !awaits_replicas).then_some(end);
    }

    fn delete_stale_entries(&mut self) {
        let (state, balancing, image) = (self.state, self.balancing, &self.state.image);
        for id in balancing.history.expired_cancellations(state.now).take(RECORDS_PER_ROUND) {
            self.draft.push(cancelled_record(id, false));
        }
        let is_gone = |id: &BrokerId| {
            image.brokers.find(*id).is_none() && !balancing.counts.offline.contains_key(&Location::of_broker(*id))
        };
        let with_entries = image.operations.draining().map(|(id, _)| id).chain(new_brokers(image));
        with_entries.filter(is_gone).for_each(|id| forget_broker(&mut self.draft, id));
        for id in balancing.counts.lost_racks.restored.iter().take(RECORDS_PER_ROUND) {
            if lost_racks::is_restored(self.draft.image(), *id) {
                lost_racks::forget(&mut self.draft, *id);
            }
        }
        if image.operations.differing().next().is_some() {
            let mismatches = image.config_mismatches();
            let is_alike = |id: &BrokerId| !mismatches.iter().any(|it| it.broker == *id && it.is_outvoted);
            for id in image.operations.differing().filter(is_alike) {
                self.draft.push(OperationState::differing_record(id, false));
            }
        }
    }

    /// Unregisters one broker that is to be removed or has become only a controller, once it is empty and has stopped.
    fn remove_drained_broker(&mut self) {
        let (state, counts) = (self.state, &self.balancing.counts);
        let removing = state.image.operations.draining().filter(|(_, drain)| *drain == Drain::Remove);
        let former = state.quorum.voters.iter().copied().filter(|id| is_former_broker(state, *id));
        // Only an operator removes a broker while the cluster may still go back to Kafka.
        let former = former.filter(|_| !state.image.is_takeover_open());
        let mut empty = removing.map(|(id, _)| id).chain(former).filter(|id| counts.replicas(*id) == 0);
        let Some(id) = empty.find(|id| removal_obstacle(state, self.loads, *id).is_none()) else { return };
        // The counts may be older than a topic that has just been created.
        if self.draft.image().topics.replica_count(id) > 0 || self.draft.image().brokers.find(id).is_none() {
            return;
        }
        // A voter keeps its lease until it has caught up with the quorum.
        let has_lease = state.image.operations.maintenance().is_some_and(|lease| lease.broker == id);
        if has_lease && !state.quorum.voters.contains(&id) {
            self.draft.push(MaintenanceLease::record(None));
        }
        brokers::remove_registration(state, &mut self.draft, id);
        self.events.removed = Some(id);
    }
}

/// Whether a round may give a broker leaderships.
pub fn may_lead(state: &ControllerState, balancing: &Balancing, broker: &Broker) -> bool {
    model_builder::may_lead(state, broker) && !balancing.exclusions.contains(broker.id)
}

/// Whether a broker's registration is left over from a combined node that is only a voter now.
pub fn is_former_broker(state: &ControllerState, id: BrokerId) -> bool {
    state.image.brokers.find(id).is_some_and(|broker| broker.fenced)
        && state.quorum.voters.contains(&id)
        && state.image.controllers.is_without_broker(id)
}

/// Why an empty broker cannot be unregistered yet.
pub fn removal_obstacle(state: &ControllerState, loads: &ClusterLoad, id: BrokerId) -> Option<String> {
    if state.quorum.voters.contains(&id) && !is_former_broker(state, id) {
        return Some(format!("It is a voter. Run `ottla broker remove {id}` again to take it out of the quorum."));
    }
    // A process that still runs would register again, and get its share as a new broker.
    let broker = state.image.brokers.find(id)?;
    if !broker.fenced {
        return Some("Stop its process.".to_owned());
    }
    // A broker does not register again after its controlled shutdown, during which it may have fetched while fenced.
    let has_fetched = loads.last_fetch_of(id).is_some_and(|at| state.now - at < state.sessions.max);
    let may_run =
        !broker.in_controlled_shutdown && (has_fetched || state.sessions.is_live(id, broker.epoch, state.now));
    let seconds = state.sessions.max.as_secs().max(1);
    may_run.then(|| format!("It is removed once it has sent no request for {seconds} s. If it still runs, stop it."))
}
