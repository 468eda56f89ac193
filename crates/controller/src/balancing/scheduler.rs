//! The in-memory state of healing and balancing, and the timing of its rounds. A round with nothing to do looks only at
//! the brokers. Planning takes a pass over all partitions, so it has its own thread and is rarer in a larger cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use balancer::plan::{Blocked, Cause, Reason};
use env::Instant;
use metadata::{Image, PartitionId, directory_id};
use planted_bugs::planted;
use private_api::admin_messages::BalanceEnd;
use protocol::MetadataRecord;
use record::BrokerId;

use super::agenda::Agenda;
use super::intent::{Assessor, Intent};
use super::move_history::MoveHistory;
use super::move_supervision::CancelReason;
use super::replica_counts::ReplicaCounts;
use super::round::RoundEvents;
use super::settings::Settings;
use super::status::moves_status;
use super::stored_state::{BalanceJob, is_balancing};
use crate::absences::Absences;
use crate::broker_loads::ClusterLoad;
use crate::controller_state::ControllerState;
use crate::exclusions::Exclusions;
use crate::lost_racks;
use crate::new_brokers::new_brokers;
use crate::owned_moves::{OwnedMove, reason_name};

/// The interval of rounds while the metadata does not change. Timers and load reports are noticed within it.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// The least time between two rounds, and what each reassignment under way and each queued move adds to it.
const ROUND_INTERVAL_MIN: Duration = Duration::from_millis(50);
const ROUND_INTERVAL_PER_MOVE: Duration = Duration::from_micros(100);
const ROUND_INTERVAL_PER_QUEUED_MOVE: Duration = Duration::from_micros(10);
/// What each partition adds to the least time between two counts, and between two plans.
const COUNT_INTERVAL_PER_PARTITION: Duration = Duration::from_micros(10);
const PLAN_INTERVAL_PER_PARTITION: Duration = Duration::from_micros(200);
/// A plan is renewed after this time, or after ten times the least interval, since the load changes.
const PLAN_AGE_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default)]
pub struct Balancing {
    pub(super) active_since: Instant,
    active_since_wall_ms: i64,
    pub(super) history: MoveHistory,
    /// The reports, counts, exclusions and intent that the present round works with.
    pub(super) loads: ClusterLoad,
    pub(super) counts: ReplicaCounts,
    pub(super) exclusions: Exclusions,
    pub(super) intent: Intent,
    holds: Vec<Blocked>,
    pub(super) agenda: Agenda,
    planning: Planning,
    counted: Freshness,
    planned: Freshness,
    /// Whether a broker or a directory has come or gone since the replicas were counted.
    must_count: bool,
    earliest_round_at: Instant,
    next_round_at: Instant,
    /// The obstacles that have been logged and still exist.
    logged: BTreeSet<(Reason, Option<i32>, Cause)>,
    /// The entries that the planted bug `OwnershipInLaterBatch` has left for the next round.
    pub(super) unwritten: Vec<(PartitionId, OwnedMove)>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum Planning {
    #[default]
    Idle,
    Running,
    /// The agenda is new, and the next round uses it even if the metadata has changed since the planner began.
    Done,
}

/// What the planner needs to make the next agenda.
pub struct PlanningJob {
    state: Box<ControllerState>,
    history: MoveHistory,
    loads: ClusterLoad,
    intent: Intent,
}

impl PlanningJob {
    pub fn run(self) -> Agenda {
        Agenda::of(&self.state, &self.history, &self.loads, self.intent)
    }
}

/// When something was computed from the metadata, and whether that has changed since.
#[derive(Clone, Copy, Debug, Default)]
struct Freshness {
    at: Instant,
    is_outdated: bool,
}

impl Balancing {
    /// The state of a controller that becomes active now.
    pub fn new(now: Instant, wall_ms: i64) -> Self {
        let next_round_at = now + ROUND_INTERVAL_MIN;
        Self { active_since: now, active_since_wall_ms: wall_ms, must_count: true, next_round_at, ..Self::default() }
    }

    pub fn next_round_at(&self) -> Instant {
        self.next_round_at
    }

    /// Takes note of proposed records. A round follows soon if they may give it work.
    pub fn note_records(&mut self, records: &[MetadataRecord], now: Instant) {
        if records.iter().any(Absences::is_affected_by) {
            self.must_count = true;
        } else if !records.iter().any(may_change_plans) {
            return;
        }
        self.must_count |= records.iter().any(loses_directory);
        (self.counted.is_outdated, self.planned.is_outdated) = (true, true);
        self.next_round_at = self.next_round_at.min(self.earliest_round_at.max(now));
    }

    /// Whether the agenda has all that the planner finds to do in the newest state.
    pub(super) fn has_final_agenda(&self) -> bool {
        // In a large and busy cluster some partition changes during every plan, and a job must end all the same.
        let has_just_found_nothing = self.planning == Planning::Done && self.agenda.is_at_rest;
        self.has_usable_agenda() && (!self.planned.is_outdated || has_just_found_nothing) && !self.agenda.is_partial
    }

    /// No move starts while the planner runs, since its plan would not account for that move.
    pub(super) fn has_usable_agenda(&self) -> bool {
        self.agenda.intent == self.intent && self.planning != Planning::Running
    }

    /// Takes the result of a [`PlanningJob`], and asks for a round at once.
    pub fn take_agenda(&mut self, agenda: Agenda, now: Instant) {
        if let Some(warning) = agenda.warnings.first().filter(|_| self.agenda.warnings.is_empty()) {
            tracing::warn!("{warning}");
        }
        (self.agenda, self.planning) = (agenda, Planning::Done);
        (self.planned.at, self.next_round_at) = (now, now);
    }

    /// How far the wall clock has run ahead of the monotonic one since the activation. Only a planted bug asks.
    pub(super) fn wall_clock_lead(&self, state: &ControllerState) -> Duration {
        let wall_ms = u64::try_from(state.wall_ms.saturating_sub(self.active_since_wall_ms)).unwrap_or(0);
        Duration::from_millis(wall_ms).saturating_sub(state.now - self.active_since)
    }

    /// Whether any goal depends on the replica counts.
    fn needs_counts(&self, image: &Image) -> bool {
        !self.counts.offline.is_empty()
            || image.brokers.iter().any(|broker| broker.fenced)
            || image.operations.draining().next().is_some()
            || is_balancing_wanted(image)
            || !self.counts.lost_racks.is_empty()
            || lost_racks::with_entries(image).next().is_some()
    }

    fn is_count_due(&self, image: &Image, now: Instant) -> bool {
        let is_due = now >= self.counted.at + times(COUNT_INTERVAL_PER_PARTITION, image.topics.partitions_count());
        self.must_count || self.counted.is_outdated && is_due && self.needs_counts(image)
    }

    fn is_plan_due(&self, image: &Image, now: Instant) -> bool {
        let (age, interval) =
            (now - self.planned.at, times(PLAN_INTERVAL_PER_PARTITION, image.topics.partitions_count()));
        match (self.intent == self.agenda.intent, self.intent.is_empty()) {
            (is_same, true) => !is_same,
            (false, false) => age >= interval / 4,
            (true, false) => {
                let has_run_dry = self.agenda.queue.is_empty() && self.planned.is_outdated;
                age >= if has_run_dry { interval } else { PLAN_AGE_MAX.max(interval * 10) }
            }
        }
    }

    fn log_new_obstacles(&mut self, blocked: &[Blocked]) {
        let key = |blocked: &Blocked| (blocked.reason, blocked.broker, blocked.cause);
        for new in blocked.iter().filter(|blocked| !self.logged.contains(&key(blocked))) {
            match new.cause {
                Cause::Waiting | Cause::NoReports | Cause::Maintenance | Cause::Disabled | Cause::MixedCluster => {
                    tracing::info!(partitions = new.partitions, "{}", new.message);
                }
                _ => tracing::warn!(partitions = new.partitions, "{}", new.message),
            }
        }
        self.logged = blocked.iter().map(key).collect();
    }
}

/// Brings the counts and the intent up to date. If a new plan is due, the caller must run the returned job, and pass its
/// result to [`Balancing::take_agenda`].
pub fn prepare_round(state: &mut ControllerState, balancing: &mut Balancing) -> Option<PlanningJob> {
    let now = state.now;
    balancing.next_round_at = Instant::NEVER;
    balancing.loads = state.sessions.loads.snapshot();
    balancing.history.observe(&state.image, &balancing.loads, &state.sessions.moves, now);
    if !is_balancing_wanted(&state.image) {
        balancing.history.forget_balancing_moves();
    }
    if balancing.is_count_due(&state.image, now) {
        balancing.counts = ReplicaCounts::of(&state.image);
        state.absences.set_offline(&balancing.counts.offline, now);
        (balancing.counted, balancing.must_count) = (Freshness { at: now, is_outdated: false }, false);
    }
    balancing.exclusions = Exclusions::of(state, &balancing.loads);
    let Balancing { counts, loads, exclusions, .. } = &*balancing;
    let (intent, holds) = Assessor::new(state, balancing, counts, loads, exclusions).assess();
    log_new_goals(&balancing.intent, &intent);
    (balancing.intent, balancing.holds) = (intent, holds);
    if balancing.planning != Planning::Idle || !balancing.is_plan_due(&state.image, now) {
        return None;
    }
    balancing.planned = Freshness { at: now, is_outdated: false };
    if balancing.intent.is_empty() {
        balancing.agenda = Agenda::default();
        return None;
    }
    balancing.planning = Planning::Running;
    Some(PlanningJob {
        state: state.copy_for_planner(),
        history: balancing.history.clone(),
        loads: balancing.loads.clone(),
        intent: balancing.intent.clone(),
    })
}

/// Takes note of a round whose records were proposed, or of a failed one, and schedules the next.
pub fn conclude_round(state: &ControllerState, balancing: &mut Balancing, events: Option<RoundEvents>) {
    if let Some(events) = events {
        log_events(&state.image, &events);
        note_events(state, balancing, events);
    }
    let status = moves_status(
        state,
        &balancing.history,
        &balancing.loads,
        &balancing.counts,
        &balancing.agenda,
        balancing.holds.clone(),
    );
    state.sessions.moves.publish(&status);
    if balancing.planning == Planning::Done {
        balancing.planning = Planning::Idle;
    }
    balancing.log_new_obstacles(&status.blocked);
    let is_counted = !balancing.counted.is_outdated || !balancing.needs_counts(&state.image);
    let has_work =
        !is_counted || !balancing.intent.is_empty() || !status.blocked.is_empty() || !status.moving.is_empty();
    // The round's own records have asked for another round, if there were any.
    let has_written = balancing.next_round_at < Instant::NEVER;
    balancing.earliest_round_at = state.now
        + ROUND_INTERVAL_MIN
        + times(ROUND_INTERVAL_PER_MOVE, state.image.topics.reassigning().count())
        + times(ROUND_INTERVAL_PER_QUEUED_MOVE, balancing.agenda.queue.len());
    balancing.next_round_at = match has_work || state.image.brokers.len() > 1 {
        _ if has_written => balancing.earliest_round_at,
        true => balancing.earliest_round_at.max(state.now + IDLE_INTERVAL),
        false => Instant::NEVER,
    };
}

fn note_events(state: &ControllerState, balancing: &mut Balancing, events: RoundEvents) {
    let retry_at = state.now + Settings::of(state).stall_timeout();
    let now = state.now;
    balancing.agenda.is_over_budget |= events.is_over_budget;
    let mut places = 0..;
    balancing
        .agenda
        .queue
        .retain(|_| places.next().is_some_and(|place| events.dequeued.binary_search(&place).is_err()));
    for (id, owned) in &events.started {
        balancing.history.observe_move(&state.image, &balancing.loads, *id, now);
        balancing.agenda.remaining.note_start(*id, owned.reason, owned.bytes);
        if owned.reason == Reason::RelieveDisk {
            for broker in owned.removing() {
                // The move of a tiered replica frees more than it copies.
                let load = balancing.loads.of(broker).and_then(|load| load.replicas.get(id));
                let tiered = load.filter(|load| load.untiered_bytes.is_some());
                balancing.history.note_relief(&balancing.loads, broker, tiered.map_or(owned.bytes, |it| it.size_bytes));
            }
        }
        if is_balancing(owned.reason) && is_balancing_wanted(&state.image) {
            balancing.history.note_balancing_move(*id);
        }
        if owned.adding().is_empty() {
            state.sessions.moves.count_finished(owned.reason);
        }
    }
    if events.balancing_end.is_some() {
        balancing.history.forget_balancing_moves();
    }
    // Deleting the cancelled copy frees the space again, so a full target would otherwise get the same move at once.
    let would_recur = |reason| matches!(reason, CancelReason::Stalled | CancelReason::TargetFull);
    for (id, owned, _) in events.cancelled.iter().filter(|(.., reason)| would_recur(*reason)) {
        owned.adding().into_iter().for_each(|target| balancing.history.note_failed_target(*id, target, retry_at));
    }
    events.changed_leader.iter().for_each(|id| balancing.history.note_changed_leader(*id, now));
    planted!(OwnershipInLaterBatch => balancing.unwritten = events.started);
}

fn log_new_goals(before: &Intent, now: &Intent) {
    for location in now.lost.keys().filter(|location| !before.lost.contains_key(location)) {
        tracing::warn!("the replicas on {location} count as lost, and are rebuilt on other brokers where possible");
    }
    for broker in now.draining.difference(&before.draining) {
        tracing::info!(%broker, "the broker is being drained");
    }
    if now.regains_racks && !before.regains_racks {
        tracing::info!("the partitions that healing has left in fewer racks get a further rack again");
    }
    for broker in now.new_brokers.difference(&before.new_brokers) {
        tracing::info!(%broker, "the new broker gets its share of the replicas");
    }
}

fn log_events(image: &Image, events: &RoundEvents) {
    let name = |(topic, index): PartitionId| format!("{}-{index}", image.topics.by_id(topic).map_or("", |it| &it.name));
    let list = |brokers: &[BrokerId]| format!("{:?}", brokers.iter().map(|it| it.value()).collect::<Vec<_>>());
    for (id, owned) in &events.started {
        let (from, to, reason) = (list(&owned.old_replicas), list(&owned.new_replicas), reason_name(owned.reason));
        tracing::info!(partition = name(*id), from, to, bytes = owned.bytes, reason, "a move has started");
    }
    for (id, owned, reason) in &events.cancelled {
        tracing::warn!(partition = name(*id), to = list(&owned.new_replicas), "a move is cancelled: {}", reason.text());
    }
    for id in &events.changed_leader {
        tracing::warn!(partition = name(*id), "a move makes no progress, so it now copies from another leader");
    }
    match events.balancing_end {
        Some(BalanceEnd::BytesExhausted) => {
            tracing::warn!("the balance job has copied as much as was approved, and ends")
        }
        Some(BalanceEnd::Incomplete) => {
            tracing::warn!("balancing has ended short of balance; `ottla cluster balance --dry-run` says why")
        }
        Some(_) => tracing::info!("balancing has ended"),
        None => {}
    }
    if let Some(broker) = events.removed {
        tracing::info!(%broker, "the drained broker is unregistered");
    }
}

fn is_balancing_wanted(image: &Image) -> bool {
    BalanceJob::of(image).is_some() || new_brokers(image).next().is_some()
}

fn may_change_plans(record: &MetadataRecord) -> bool {
    match record {
        MetadataRecord::BrokerRegistrationChange(it) => {
            it.in_controlled_shutdown != 0 || it.cordoned_log_dirs.is_some()
        }
        MetadataRecord::Config(_)
        | MetadataRecord::Partition(_)
        | MetadataRecord::PartitionChange(_)
        | MetadataRecord::RemoveTopic(_) => true,
        _ => false,
    }
}

/// Whether a broker has reported a replica as lost, which takes it offline without a change of its registration.
fn loses_directory(record: &MetadataRecord) -> bool {
    matches!(record, MetadataRecord::PartitionChange(it) if it.directories.iter().flatten().any(|it| *it == directory_id::LOST))
}

fn times(each: Duration, count: usize) -> Duration {
    each.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX))
}
