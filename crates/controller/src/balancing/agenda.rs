//! The moves that are planned and not started yet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use balancer::plan::{Balance, Blocked, Goals, Move, Reason};
use balancer::planner;
use metadata::PartitionId;
use private_api::admin_messages::Remaining;
use record::BrokerId;

use super::intent::Intent;
use super::model_builder;
use super::move_history::MoveHistory;
use super::move_slots::owned_move;
use super::settings::Settings;
use crate::broker_loads::ClusterLoad;
use crate::controller_state::ControllerState;
use crate::exclusions::Exclusions;

/// The most moves in the queue. It is planned again before it runs empty.
const QUEUE_MAX: usize = 20_000;

#[derive(Clone, Debug, Default)]
pub struct Agenda {
    pub intent: Intent,
    /// The moves that can start as soon as their brokers have a free slot, the most urgent first.
    pub queue: Vec<Move>,
    /// Whether the queue lacks moves that must wait for newer reports.
    pub is_partial: bool,
    /// Whether a move has left the queue because the job has too few bytes left.
    pub is_over_budget: bool,
    /// Whether the planner has stopped at its limit of steps.
    pub is_cut_short: bool,
    /// Whether nothing was moving when this was planned, and nothing had to.
    pub is_at_rest: bool,
    /// All that is left to start, including the second and third moves of a partition.
    pub remaining: RemainingMoves,
    pub blocked: Vec<Blocked>,
    pub warnings: Vec<String>,
}

/// Counts each partition as one move, as a preview does.
#[derive(Clone, Debug, Default)]
pub struct RemainingMoves {
    sums: BTreeMap<Reason, Remaining>,
    /// The partitions that have a further move after the one that is under way or starts next.
    with_later_moves: Arc<BTreeSet<(PartitionId, Reason)>>,
}

impl Agenda {
    /// Builds no model if the intent asks for nothing.
    pub fn of(state: &ControllerState, history: &MoveHistory, loads: &ClusterLoad, intent: Intent) -> Self {
        if intent.is_empty() {
            return Self::default();
        }
        let model = model_builder::build(state, history, loads, &intent, &Exclusions::of(state, loads));
        let goals = goals(state, &intent);
        let mut next = planner::plan(&model, &Goals { moves_max: QUEUE_MAX, ..goals });
        let mut queue = std::mem::take(&mut next.moves);
        let is_cut_short = next.is_cut_short;
        let is_at_rest = queue.is_empty() && state.image.topics.reassigning().next().is_none();
        let whole = if is_at_rest { next } else { planner::preview(&model, &goals) };

        let relieves = |planned: &Move, is_one: &dyn Fn(BrokerId) -> bool| {
            planned.reason == Reason::RelieveDisk && owned_move(planned).removing().into_iter().any(is_one)
        };
        let is_futile = |planned: &Move| relieves(planned, &|broker| history.is_relief_futile(broker));
        queue.retain(|planned| !is_futile(planned));
        // A disk that has just lost a replica looks too full until its next report, and would be relieved twice.
        let (relieved, planned_count) = (history.just_relieved(), queue.len());
        queue.retain(|planned| !relieves(planned, &|broker| relieved.contains(&broker)));

        let (mut remaining, mut with_later_moves) = (RemainingMoves::default(), BTreeSet::new());
        for planned in whole.moves.iter().filter(|planned| !is_futile(planned)) {
            remaining.add(planned.reason, 1, planned.bytes);
            let Some(topic) = state.image.topics.by_name(&planned.topic) else { continue };
            let is_reassigning = topic.partitions.find(planned.partition).is_some_and(|it| it.is_reassigning());
            if is_reassigning || owned_move(planned).adding().len() > 1 {
                with_later_moves.insert(((topic.id, planned.partition), planned.reason));
            }
        }
        remaining.with_later_moves = Arc::new(with_later_moves);
        let is_partial = queue.len() < planned_count;
        Self {
            intent,
            queue,
            is_partial,
            is_over_budget: false,
            is_cut_short,
            is_at_rest,
            remaining,
            blocked: whole.blocked,
            warnings: whole.warnings,
        }
    }
}

pub fn goals(state: &ControllerState, intent: &Intent) -> Goals {
    Goals {
        relieve_disks: intent.relieves_disks || intent.runs_job,
        balance: match (intent.runs_job, intent.new_brokers.is_empty()) {
            (true, _) => Balance::All,
            (false, false) => Balance::NewBrokers,
            (false, true) => Balance::Off,
        },
        disk_percent_max: Settings::of(state).disk_percent_max,
        moves_max: usize::MAX,
    }
}

impl RemainingMoves {
    fn add(&mut self, reason: Reason, moves: u64, bytes: u64) {
        let sum = self.sums.entry(reason).or_insert(Remaining { reason, moves: 0, bytes: 0 });
        (sum.moves, sum.bytes) = (sum.moves + moves, sum.bytes.saturating_add(bytes));
    }

    pub fn note_start(&mut self, id: PartitionId, reason: Reason, bytes: u64) {
        let moves = u64::from(self.is_last_move(id, reason));
        if let Some(sum) = self.sums.get_mut(&reason) {
            (sum.moves, sum.bytes) = (sum.moves.saturating_sub(moves), sum.bytes.saturating_sub(bytes));
        }
    }

    pub fn add_under_way(&mut self, id: PartitionId, reason: Reason, bytes: u64) {
        self.add(reason, u64::from(self.is_last_move(id, reason)), bytes);
    }

    fn is_last_move(&self, id: PartitionId, reason: Reason) -> bool {
        !self.with_later_moves.contains(&(id, reason))
    }

    pub fn into_list(self) -> Vec<Remaining> {
        self.sums.into_values().filter(|sum| sum.moves > 0).collect()
    }
}
