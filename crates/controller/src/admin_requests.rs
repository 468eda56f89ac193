//! Dispatches the private requests of the `ottla` commands (`balancer::admin_messages`). The caller has decoded and
//! authorized them. A preview is decided like the operation itself, and its records are dropped.

use std::time::Duration;

use balancer::admin_messages::{Operation, Request, Response};
use env::Instant;
use protocol::ErrorCode;
use record::BrokerId;

use crate::controller_handle::ControllerHandle;
use crate::controller_result::Decision;
use crate::controller_state::ControllerState;
use crate::{balancing, maintenance, requested_moves};

/// How often a request for the maintenance lease checks whether the other nodes have shown that they are alive.
const CONTACT_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The longest that it waits for that. Brokers send a heartbeat at least twice in a session.
const CONTACT_WAIT_MAX: Duration = Duration::from_secs(10);

impl ControllerHandle {
    /// Handles a request of an `ottla` command. The error is NOT_CONTROLLER, or another reason that it was not decided.
    pub async fn administer(&self, request: Request) -> Result<Response, ErrorCode> {
        self.refusal.map_or(Ok(()), Err)?;
        let mut alive_since = None;
        if let Request::Preview(operation) | Request::Run(operation) = &request
            && let Operation::BeginMaintenance { broker, .. } = *operation
        {
            // The ISRs still list a node that has just died, so only nodes that are heard from after this moment count.
            // A refusal needs no such proof, and does not wait for it.
            let (arrived_at, preview) = (self.clock.now(), Request::Preview(operation.clone()));
            let first = self.send(Instant::NEVER, move |state| decide(state, &preview, None)).await?;
            if matches!(first, Response::Refused { .. }) {
                return Ok(first);
            }
            self.wait_for_contact(BrokerId(broker), arrived_at).await?;
            alive_since = Some(arrived_at);
        }
        self.send(Instant::NEVER, move |state| decide(state, &request, alive_since)).await
    }

    async fn wait_for_contact(&self, stopping: BrokerId, since: Instant) -> Result<(), ErrorCode> {
        let deadline = since + (self.sessions.max / 2).min(CONTACT_WAIT_MAX);
        let has_contact =
            move |state: &ControllerState| Decision::nothing(maintenance::has_contact(state, stopping, since));
        while !self.send(Instant::NEVER, has_contact).await? && self.clock.now() < deadline {
            self.clock.sleep_until(self.clock.now() + CONTACT_CHECK_INTERVAL).await;
        }
        Ok(())
    }
}

/// Decides a request. For the maintenance lease, only nodes that were heard from at `alive_since` or later count.
pub fn decide(state: &ControllerState, request: &Request, alive_since: Option<Instant>) -> Decision<Response> {
    let (operation, is_preview) = match request {
        Request::Status => return Decision::nothing(Response::Status(balancing::status(state))),
        Request::Preview(operation) => (operation, true),
        Request::Run(operation) => (operation, false),
    };
    let decision = match operation {
        Operation::Balance { .. }
        | Operation::CancelBalance
        | Operation::Drain { .. }
        | Operation::CancelDrain { .. } => balancing::run(state, operation),
        Operation::Move { assignments, force } => requested_moves::start(state, assignments, *force),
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
    };
    if is_preview { Decision::nothing(decision.response) } else { decision }
}

/// A refusal that lasts until the operator acts.
pub fn refused(reason: String) -> Response {
    Response::Refused { reasons: vec![reason], is_retriable: false }
}

/// Names the first partitions of a kind for a message, and counts the others.
#[derive(Default)]
pub struct PartitionList {
    named: Vec<String>,
    count: usize,
}

impl PartitionList {
    const NAMED_MAX: usize = 10;

    pub fn push(&mut self, topic: &str, index: i32) {
        self.count += 1;
        if self.named.len() < Self::NAMED_MAX {
            self.named.push(format!("{topic}-{index}"));
        }
    }

    /// The list as part of a sentence, or `None` if it is empty.
    pub fn text(&self) -> Option<String> {
        let named = self.named.join(", ");
        match self.count - self.named.len() {
            0 => (!named.is_empty()).then_some(named),
            more => Some(format!("{named} and {more} more")),
        }
    }
}
