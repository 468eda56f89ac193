//! Dispatches the private requests of the `ottla` commands (`private_api::admin_messages`). The caller has decoded and
//! authorized them. A preview is decided like the operation itself, and its records are dropped.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use balancer::planner::CheckedAssignments;
use env::Instant;
use metadata::configs::has_store;
use private_api::admin_messages::{Operation, Preview, Request, Response};
use protocol::ErrorCode;
use record::BrokerId;

use crate::balancing::{self, Balancing};
use crate::controller_handle::ControllerHandle;
use crate::controller_result::Decision;
use crate::controller_state::ControllerState;
use crate::{bucket_state, links, maintenance, planner_thread, requested_moves, schema_registry, takeover};

/// How often a request checks whether the other nodes have shown that they are alive.
const CONTACT_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The longest that it waits for that. Brokers send a heartbeat at least twice in a session.
const CONTACT_WAIT_MAX: Duration = Duration::from_secs(10);

/// What the planner has found for a request. It is filled when the request is first decided, on the planner's thread, so
/// that the decision on the controller's task need not plan.
#[derive(Default)]
pub struct Planned {
    pub preview: OnceLock<Preview>,
    pub assignments: OnceLock<CheckedAssignments>,
}

impl ControllerHandle {
    /// Handles a request of an `ottla` command. The error is NOT_CONTROLLER, or another reason that it was not decided.
    pub async fn administer(&self, request: Request) -> Result<Response, ErrorCode> {
        self.refusal.map_or(Ok(()), Err)?;
        if bucket_state::is_about_bucket(&request) && has_store(&self.options.broker_configs) {
            // A node that is still starting has none yet, and the command retries.
            let admin = self.bucket_admin.get().and_then(Weak::upgrade).ok_or(ErrorCode::NotController)?;
            return admin.handle(request).await;
        }
        if let Request::Preview(operation) | Request::Run(operation) = &request
            && let Operation::FinishTakeover { unregister, min_insync_replicas } = operation.clone()
        {
            return self.finish_takeover(unregister, min_insync_replicas, matches!(request, Request::Run(_))).await;
        }
        let mut alive_since = None;
        if let Request::Preview(operation) | Request::Run(operation) = &request
            && let Operation::BeginMaintenance { broker, .. } = *operation
        {
            // The ISRs still list a node that has just died, so only nodes that are heard from after this moment count.
            // A refusal needs no such proof, and does not wait for it.
            let (arrived_at, preview) = (self.clock.now(), Request::Preview(operation.clone()));
            let judge = move |state: &ControllerState, balancing: &Balancing| {
                decide(state, balancing, &preview, None, &Planned::default())
            };
            let first = self.send_with_balancing(Instant::NEVER, judge).await?;
            if matches!(first, Response::Refused { .. }) {
                return Ok(first);
            }
            let has_contact =
                move |state: &ControllerState| maintenance::has_contact(state, BrokerId(broker), arrived_at);
            self.wait_until(self.sessions.max / 2, has_contact).await?;
            alive_since = Some(arrived_at);
        }
        let asked = request.clone();
        let quickly =
            move |state: &ControllerState, balancing: &Balancing| match needs_planner(state, balancing, &asked) {
                true => Decision::nothing(None),
                false => decide(state, balancing, &asked, alive_since, &Planned::default()).map(Some),
            };
        match self.send_with_balancing(Instant::NEVER, quickly).await? {
            Some(response) => Ok(response),
            None => self.decide_with_planner(request).await,
        }
    }

    /// Decides a request on a copy of the state. If it is to write records, the controller's task then decides it again,
    /// with the plan and the newest state.
    async fn decide_with_planner(&self, request: Request) -> Result<Response, ErrorCode> {
        let permit = self.planner.clone().acquire_owned().await.map_err(|_| ErrorCode::NotController)?;
        let make_copy = |state: &ControllerState, balancing: &Balancing| {
            Decision::nothing((state.copy_for_planner(), Box::new(balancing.clone())))
        };
        let (copy, balancing) = self.send_with_balancing(Instant::NEVER, make_copy).await?;
        // The thread has the permit, since it goes on even if the client disconnects.
        let planning = planner_thread::start(&*self.spawn, move || {
            let planned = Planned::default();
            (decide(&copy, &balancing, &request, None, &planned).response, request, copy, planned, permit)
        });
        let (response, request, copy, planned, _permit) = planning.await.map_err(|_| ErrorCode::NotController)?;
        let (Request::Run(operation), Response::Accepted(_)) = (&request, &response) else { return Ok(response) };
        let moved = if let Operation::Move { assignments, .. } = operation { assignments.clone() } else { Vec::new() };
        let planned_on = copy.image.topics.clone();
        let again = move |state: &ControllerState, balancing: &Balancing| {
            // A move is stored with the replicas that it starts from, so these must not have changed.
            match requested_moves::are_unchanged(&moved, &planned_on, &state.image.topics) {
                true => decide(state, balancing, &request, None, &planned),
                false => decide(state, balancing, &request, None, &Planned::default()),
            }
        };
        self.send_with_balancing(Instant::NEVER, again).await
    }

    /// Writes the marker once every node has shown that it is alive, and then waits until every node has replayed it.
    async fn finish_takeover(
        &self,
        unregister: Vec<i32>,
        min_isr: Option<i32>,
        runs: bool,
    ) -> Result<Response, ErrorCode> {
        let unregister: Arc<[i32]> = unregister.into();
        let finish = |alive_since| {
            let unregister = unregister.clone();
            move |state: &ControllerState| takeover::finish(state, &unregister, min_isr, alive_since)
        };
        let (arrived_at, judge) = (self.clock.now(), finish(None));
        let first = self.send(Instant::NEVER, move |state| Decision::nothing(judge(state).response)).await?;
        if !runs || matches!(first, Response::Refused { .. }) {
            return Ok(first);
        }
        let judge = finish(Some(arrived_at));
        self.wait_until(self.sessions.max / 2, move |state| matches!(judge(state).response, Response::Accepted(_)))
            .await?;
        if let refusal @ Response::Refused { .. } = self.send(Instant::NEVER, finish(Some(arrived_at))).await? {
            return Ok(refusal);
        }
        tracing::info!("the takeover from Kafka is finished, and no node can be given back any more");
        let log_end = |state: &ControllerState| Decision::nothing((state.next_offset.value() - 1, state.now));
        let (offset, committed_at) = self.send(Instant::NEVER, log_end).await?;
        let unconfirmed =
            move |state: &ControllerState| takeover::unconfirmed(state, &unregister, offset, committed_at);
        let still_unconfirmed = unconfirmed.clone();
        self.wait_until(self.sessions.max, move |state| still_unconfirmed(state).is_empty()).await?;
        let warnings = self.send(Instant::NEVER, move |state| Decision::nothing(unconfirmed(state))).await?;
        Ok(Response::Accepted(Preview { warnings, ..Preview::default() }))
    }

    /// Returns once the condition holds, or else after `timeout` or [`CONTACT_WAIT_MAX`].
    async fn wait_until(
        &self,
        timeout: Duration,
        holds: impl Fn(&ControllerState) -> bool + Clone + Send + 'static,
    ) -> Result<(), ErrorCode> {
        let deadline = self.clock.now() + timeout.min(CONTACT_WAIT_MAX);
        let check = move |state: &ControllerState| Decision::nothing(holds(state));
        while !self.send(Instant::NEVER, check.clone()).await? && self.clock.now() < deadline {
            self.clock.sleep_until(self.clock.now() + CONTACT_CHECK_INTERVAL).await;
        }
        Ok(())
    }
}

fn needs_planner(state: &ControllerState, balancing: &Balancing, request: &Request) -> bool {
    match request {
        Request::Status => balancing::needs_plan(state, balancing),
        Request::BucketStatus | Request::DeletedTopics { .. } => false,
        Request::PreviewFactorChange { .. } => true,
        Request::Preview(operation) | Request::Run(operation) => {
            matches!(operation, Operation::Balance { .. } | Operation::Drain { .. } | Operation::Move { .. })
        }
    }
}

/// Decides a request. For the maintenance lease, only nodes that were heard from at `alive_since` or later count.
pub fn decide(
    state: &ControllerState,
    balancing: &Balancing,
    request: &Request,
    alive_since: Option<Instant>,
    planned: &Planned,
) -> Decision<Response> {
    let (operation, is_preview) = match request {
        Request::Status => return Decision::nothing(Response::Status(balancing::status(state, balancing))),
        Request::BucketStatus => return Decision::nothing(Response::Bucket(Box::default())),
        Request::DeletedTopics { .. } => return Decision::nothing(bucket_state::refusal_without_store(state)),
        Request::PreviewFactorChange { assignments, force } => {
            return Decision::nothing(requested_moves::preview_factor_change(state, balancing, assignments, *force));
        }
        Request::Preview(operation) => (operation, true),
        Request::Run(operation) => (operation, false),
    };
    let decision = match operation {
        Operation::Balance { .. }
        | Operation::CancelBalance
        | Operation::Drain { .. }
        | Operation::CancelDrain { .. } => balancing::run(state, balancing, operation, &planned.preview),
        Operation::Move { assignments, force } => {
            requested_moves::start(state, balancing, assignments, *force, &planned.assignments)
        }
        Operation::Unpin { topic, partitions } => requested_moves::unpin(state, topic, partitions),
        Operation::BeginMaintenance { broker, force } => {
            match maintenance::judge(state, BrokerId(*broker), *force, alive_since) {
                response @ Response::Accepted(_) if !is_preview => {
                    Decision { draft: maintenance::grant(state, BrokerId(*broker)), response, note: None }
                }
                response => Decision::nothing(response),
            }
        }
        Operation::EndMaintenance { broker } => maintenance::end(state, BrokerId(*broker)),
        Operation::FinishTakeover { unregister, min_insync_replicas } => {
            takeover::finish(state, unregister, *min_insync_replicas, alive_since)
        }
        Operation::ClaimBucket | Operation::Topic(_) => Decision::nothing(bucket_state::refusal_without_store(state)),
        Operation::Link { name, change } => links::decide(state, name, change),
        Operation::NoteGiveUp { topic_id } => links::note_give_up(state, topic_id),
        Operation::Registry(operation) => schema_registry::decide(state, operation),
    };
    if is_preview { Decision::nothing(decision.response) } else { decision }
}
