//! The operations Balance, CancelBalance, Drain and CancelDrain. Each is checked whole and then only stores the
//! operator's intent; the rounds do the moving.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use balancer::cluster_model::Mobility;
use balancer::plan::{Blocked, Cause, Move, Plan, Reason};
use balancer::planner;
use metadata::{Drain, PartitionId};
use private_api::admin_messages::{BalanceEnd, LISTED_MAX, Operation, Preview, Response};
use record::BrokerId;

use super::agenda::goals;
use super::intent::{Assessor, HealScope, Hold, Intent};
use super::move_slots::owned_move;
use super::replica_counts::ReplicaCounts;
use super::scheduler::Balancing;
use super::stored_state::{BalanceJob, is_balancing};
use super::throttles::Throttle;
use super::{model_builder, move_supervision};
use crate::absences::Location;
use crate::broker_loads::ClusterLoad;
use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::ControllerState;
use crate::exclusions::Exclusions;
use crate::new_brokers::{forget_broker, new_broker_record, new_brokers};
use crate::owned_moves::{OwnedMove, cancelled_partitions, cancelled_record};

/// Decides an operation. For a preview, the caller drops the records. The planner runs only if `planned` is empty.
pub fn run(
    state: &ControllerState,
    balancing: &Balancing,
    operation: &Operation,
    planned: &OnceLock<Preview>,
) -> Decision<Response> {
    let (loads, counts) = (state.sessions.loads.snapshot(), ReplicaCounts::of(&state.image));
    let exclusions = Exclusions::of(state, &loads);
    let mut operator =
        Operator { state, balancing, loads, counts, exclusions, planned, draft: ImageDraft::of(&state.image) };
    let ids = |brokers: &[i32]| -> BTreeSet<BrokerId> { brokers.iter().copied().map(BrokerId).collect() };
    let outcome = match operation {
        Operation::Balance { bytes_max } => operator.balance(*bytes_max),
        Operation::CancelBalance => Ok(operator.cancel_balance()),
        Operation::Drain { brokers, remove, force } => {
            operator.drain(&ids(brokers), if *remove { Drain::Remove } else { Drain::Keep }, *force)
        }
        Operation::CancelDrain { brokers } => operator.cancel_drain(&ids(brokers)),
        _ => Err(refused(vec!["This operation neither balances nor drains.".to_owned()])),
    };
    match outcome {
        Ok(preview) => Decision { draft: operator.draft, response: Response::Accepted(preview), note: None },
        Err(Refusal { reasons, is_retriable }) => Decision::nothing(Response::Refused { reasons, is_retriable }),
    }
}

struct Refusal {
    reasons: Vec<String>,
    is_retriable: bool,
}

fn refused(reasons: Vec<String>) -> Refusal {
    Refusal { reasons, is_retriable: false }
}

struct Operator<'a> {
    state: &'a ControllerState,
    balancing: &'a Balancing,
    loads: ClusterLoad,
    counts: ReplicaCounts,
    exclusions: Exclusions,
    planned: &'a OnceLock<Preview>,
    draft: ImageDraft,
}

impl Operator<'_> {
    fn assessor(&self) -> Assessor<'_> {
        Assessor::new(self.state, self.balancing, &self.counts, &self.loads, &self.exclusions)
    }

    fn check_cluster(&self, leaving: &[BrokerId]) -> Result<(), Refusal> {
        let refusal = |(cause, why): Hold| Refusal { reasons: vec![why], is_retriable: cause == Cause::NoReports };
        self.assessor().command_hold(leaving).map(refusal).map_or(Ok(()), Err)
    }

    fn check_brokers(&self, brokers: &BTreeSet<BrokerId>) -> Result<(), Refusal> {
        if brokers.is_empty() {
            return Err(refused(vec!["No broker is named. `ottla broker list` shows them.".to_owned()]));
        }
        // A broker that was unregistered too early still has replicas.
        let is_unknown =
            |id: &&BrokerId| self.state.image.brokers.find(**id).is_none() && self.counts.replicas(**id) == 0;
        let reason = |id| format!("Broker {id} does not exist. `ottla broker list` shows the brokers.");
        let reasons: Vec<String> = brokers.iter().filter(is_unknown).map(reason).collect();
        if reasons.is_empty() { Ok(()) } else { Err(refused(reasons)) }
    }

    /// The brokers that are being drained and still have replicas.
    fn unfinished_drains(&self) -> impl Iterator<Item = BrokerId> {
        self.state.image.operations.draining().map(|(id, _)| id).filter(|id| self.counts.replicas(*id) > 0)
    }

    fn balance(&mut self, bytes_max: Option<u64>) -> Result<Preview, Refusal> {
        let image = &self.state.image;
        self.check_cluster(&[])?;
        let running = BalanceJob::of(image);
        // A request with the bound of the running job is a repetition of the one that has started it.
        if running.is_some_and(|job| Some(job.bytes_max) != bytes_max) {
            return Err(refused(vec![JOB_IS_RUNNING.to_owned()]));
        }
        if let Some(id) = self.unfinished_drains().next().filter(|_| running.is_none()) {
            let reason = format!("Broker {id} is being drained. Wait until it is empty, or cancel the drain.");
            return Err(refused(vec![reason]));
        }
        let (intent, _) = self.assessor().assess();
        let intent = Intent { runs_job: true, new_brokers: new_brokers(image).collect(), ..intent };
        let lifted = cancelled_partitions(image).filter(|id| running.is_none() && !self.has_offline_replica(*id));
        let lifted: Vec<PartitionId> = lifted.collect();
        let mut preview = self.preview(intent, &lifted, |it| is_balancing(it.reason), |it| is_balancing(it.reason));
        if let Some((_, why)) = self.assessor().balancing_hold() {
            preview.warnings.push(format!("Nothing moves for now, and the plan may change. {why}"));
        }
        let bytes_max = bytes_max.unwrap_or(preview.bytes.saturating_add(preview.bytes / 5));
        if bytes_max < preview.bytes {
            preview.warnings.push(format!("The job ends after {bytes_max} bytes, before the cluster is balanced."));
        }
        if running.is_none() {
            self.draft.push(BalanceJob::record(Some(BalanceJob { bytes_max, bytes_left: bytes_max })));
        }
        Ok(preview)
    }

    fn has_offline_replica(&self, id: PartitionId) -> bool {
        let image = &self.state.image;
        image.topics.partition(id).is_some_and(|it| it.replicas.iter().any(|broker| image.is_offline(it, *broker)))
    }

    /// Ends the job and the balancing of new brokers, which would otherwise start the same moves again.
    fn cancel_balance(&mut self) -> Preview {
        let image = &self.state.image;
        let has_job = BalanceJob::of(image).is_some();
        if has_job {
            BalanceJob::end(&mut self.draft, BalanceEnd::Cancelled);
        }
        new_brokers(image).for_each(|broker| self.draft.push(new_broker_record(broker, false)));
        let would_recur = |reason| !has_job && matches!(reason, Reason::RelieveDisk | Reason::RepairRacks);
        let mut preview = self.cancel_moves(|it| is_balancing(it.reason) && !would_recur(it.reason));
        if self.draft.records().is_empty() && preview.warnings.is_empty() {
            preview.warnings.push("No balancing is under way.".to_owned());
        }
        preview
    }

    fn drain(&mut self, brokers: &BTreeSet<BrokerId>, drain: Drain, force: bool) -> Result<Preview, Refusal> {
        let image = &self.state.image;
        self.check_brokers(brokers)?;
        self.check_cluster(&brokers.iter().copied().collect::<Vec<_>>())?;
        let (mut intent, _) = self.assessor().assess();
        intent = Intent { lost: intent.lost, draining: self.unfinished_drains().collect(), ..Intent::default() };
        intent.draining.extend(brokers);
        let is_removed = |location: &&Location| drain == Drain::Remove && brokers.contains(&location.broker);
        intent.lost.extend(self.counts.offline.keys().filter(is_removed).map(|location| (*location, HealScope::All)));
        let is_affected = |id: &PartitionId| {
            image.topics.partition(*id).is_some_and(|it| it.replicas.iter().any(|broker| brokers.contains(broker)))
        };
        let mut preview = self.preview(
            intent,
            &cancelled_partitions(image).filter(is_affected).collect::<Vec<_>>(),
            |planned| owned_move(planned).removing().iter().any(|broker| brokers.contains(broker)),
            |blocked| blocked.broker.is_none_or(|broker| brokers.contains(&BrokerId(broker))),
        );
        let is_lasting = |it: &&Blocked| matches!(it.cause, Cause::NoLeader | Cause::NoTarget | Cause::NoSpace);
        let mut obstacles: Vec<String> =
            preview.blocked.iter().filter(is_lasting).map(|it| it.message.clone()).collect();
        if !obstacles.is_empty() {
            obstacles.extend(self.exclusions.messages());
        }
        if BalanceJob::of(image).is_some() {
            obstacles.push(JOB_IS_RUNNING.to_owned());
        }
        let is_repeated = brokers.iter().all(|id| image.operations.drain_of(*id).is_some());
        if !obstacles.is_empty() && !force && !is_repeated {
            obstacles.push("With --force the drain starts all the same, and moves what it can.".to_owned());
            return Err(refused(obstacles));
        }
        preview.warnings.extend(self.drain_warnings(brokers));
        for id in brokers {
            match (image.operations.drain_of(*id), drain) {
                (Some(Drain::Remove), _) | (Some(Drain::Keep), Drain::Keep) => continue,
                (Some(Drain::Keep), Drain::Remove) => {}
                (None, _) => forget_broker(&mut self.draft, *id),
            }
            self.draft.push(Drain::record(*id, Some(drain)));
        }
        Ok(preview)
    }

    fn drain_warnings(&self, brokers: &BTreeSet<BrokerId>) -> Vec<String> {
        let topics = &self.state.image.topics;
        let mut warnings = Vec::new();
        for id in brokers {
            let partitions = topics.of_broker(*id).filter_map(|(partition, _)| topics.partition(partition));
            let alone = partitions.filter(|it| it.leader == Some(*id) && it.isr.len() == 1).count();
            if alone > 0 {
                warnings.push(format!(
                    "Broker {id} has the only in-sync replica of {alone} partition(s). Keep it running until it is empty."
                ));
            }
        }
        for id in self.unfinished_drains().filter(|id| !brokers.contains(id)) {
            warnings.push(format!("Broker {id} is being drained too. Both drains share the same targets."));
        }
        warnings
    }

    fn cancel_drain(&mut self, brokers: &BTreeSet<BrokerId>) -> Result<Preview, Refusal> {
        self.check_brokers(brokers)?;
        let operations = &self.state.image.operations;
        let (draining, others): (Vec<BrokerId>, Vec<BrokerId>) =
            brokers.iter().partition(|id| operations.drain_of(**id).is_some());
        draining.iter().for_each(|id| self.draft.push(Drain::record(*id, None)));
        let mut preview = self.cancel_moves(|owned| {
            matches!(owned.reason, Reason::Drain | Reason::Heal)
                && owned.removing().iter().any(|it| draining.contains(it))
        });
        preview.warnings.extend(others.iter().map(|id| format!("Broker {id} is not being drained.")));
        Ok(preview)
    }

    /// Cancels the controller's moves that `concerns` selects, and lists them.
    fn cancel_moves(&mut self, concerns: impl Fn(&OwnedMove) -> bool) -> Preview {
        let (state, image) = (self.state, &self.state.image);
        let under_way = OwnedMove::all(image).filter_map(|(id, _)| Some((id, OwnedMove::under_way(image, id)?)));
        let (mut preview, mut kept) = (Preview::default(), 0);
        for (id, owned) in under_way.filter(|(_, owned)| concerns(owned)) {
            if !move_supervision::cancel(state, &mut self.draft, id, &owned) {
                kept += 1;
                continue;
            }
            let numbers = |brokers: &[BrokerId]| brokers.iter().map(|broker| broker.value()).collect();
            preview.move_count += 1;
            preview.moves.extend(image.topics.by_id(id.0).map(|topic| Move {
                topic: topic.name.to_string(),
                partition: id.1,
                old_replicas: numbers(&owned.old_replicas),
                new_replicas: numbers(&owned.new_replicas),
                bytes: owned.bytes,
                reason: owned.reason,
            }));
        }
        if kept > 0 {
            preview.warnings.push(format!(
                "{kept} move(s) go on, because the partition has no leader or needs the new replica to keep its records safe."
            ));
        }
        preview
    }

    /// Lets the `lifted` partitions move again, and describes the part of the plan that concerns the operation.
    fn preview(
        &mut self,
        intent: Intent,
        lifted: &[PartitionId],
        has_move: impl Fn(&Move) -> bool,
        has_blocked: impl Fn(&Blocked) -> bool,
    ) -> Preview {
        lifted.iter().for_each(|id| self.draft.push(cancelled_record(*id, false)));
        self.planned.get_or_init(|| self.preview_of(&self.plan(intent, lifted), has_move, has_blocked)).clone()
    }

    /// Plans as the rounds will after the operation.
    fn plan(&self, intent: Intent, lifted: &[PartitionId]) -> Plan {
        let image = &self.state.image;
        let mut model =
            model_builder::build(self.state, &self.balancing.history, &self.loads, &intent, &self.exclusions);
        for broker in &mut model.brokers {
            broker.is_target &= !broker.is_draining;
        }
        for partition in model.partitions.iter_mut().filter(|partition| partition.mobility == Mobility::Cancelled) {
            let topic = image.topics.by_name(&model.topics[partition.topic].name);
            if let Some(topic) = topic.filter(|topic| lifted.contains(&(topic.id, partition.index))) {
                let is_pinned = image.operations.pinned(topic.id).contains(partition.index);
                partition.mobility = if is_pinned { Mobility::Pinned } else { Mobility::Free };
            }
        }
        planner::preview(&model, &goals(self.state, &intent))
    }

    fn preview_of(
        &self,
        plan: &Plan,
        has_move: impl Fn(&Move) -> bool,
        has_blocked: impl Fn(&Blocked) -> bool,
    ) -> Preview {
        let image = &self.state.image;
        let moves = || plan.moves.iter().filter(|planned| has_move(planned));
        let mut warnings: Vec<String> = self.exclusions.messages().chain(plan.warnings.iter().cloned()).collect();
        warnings.extend(moves().find_map(|planned| self.throttle_warning(planned)));
        let is_requested =
            |id: &PartitionId| OwnedMove::under_way(image, *id).is_none_or(|it| it.reason == Reason::Requested);
        let requested = image.topics.reassigning().filter(is_requested).count();
        if requested > 0 {
            warnings.push(format!(
                "{requested} partition(s) are being reassigned by somebody else, and move only after that."
            ));
        }
        Preview {
            moves: moves().take(LISTED_MAX).cloned().collect(),
            move_count: moves().count() as u64,
            bytes: moves().fold(0, |sum, planned| sum.saturating_add(planned.bytes)),
            blocked: plan.blocked.iter().filter(|blocked| has_blocked(blocked)).cloned().collect(),
            warnings,
        }
    }

    fn throttle_warning(&self, planned: &Move) -> Option<String> {
        let topic = self.state.image.topics.by_name(&planned.topic)?;
        let (partition, name) = (topic.partitions.find(planned.partition)?, (&*planned.topic, planned.partition));
        let throttle = Throttle::of(self.state, name, partition.leader, &owned_move(planned).adding())?;
        let write_rate = self.loads.write_peak((topic.id, planned.partition), partition);
        (throttle.bytes_per_second <= write_rate).then(|| throttle.explain(name, write_rate))
    }
}

const JOB_IS_RUNNING: &str =
    "A balance job is running. Wait for its end, or cancel it with `ottla cluster balance --cancel`.";
