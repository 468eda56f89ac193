//! The messages to the controller's task: requests, each with the channel for its response. A request that is dropped
//! fails with NOT_CONTROLLER.

use env::Instant;
use protocol::ErrorCode;
use tokio::sync::oneshot;

use crate::balancing::Balancing;
use crate::controller_result::{Decision, ImageDraft, SoftStateUpdate};
use crate::controller_state::ControllerState;

pub enum Message {
    Request(Box<dyn QueuedRequest>),
    Close,
}

pub trait QueuedRequest: Send {
    /// Handles the request, and stores the response until it may be sent. Returns `None` if the request has timed out
    /// in the queue. It is called again if the log end offset changed before the proposal.
    fn decide(
        &mut self,
        state: &ControllerState,
        balancing: &Balancing,
    ) -> Option<(ImageDraft, Option<SoftStateUpdate>)>;
    /// Sends the stored response, or an error in its place.
    fn respond(self: Box<Self>, refusal: Option<ErrorCode>);
}

pub struct PendingRequest<A, F> {
    pub deadline: Instant,
    pub decide: F,
    pub decided: Option<A>,
    pub reply: oneshot::Sender<Result<A, ErrorCode>>,
}

impl<A: Send, F: FnMut(&ControllerState, &Balancing) -> Decision<A> + Send> QueuedRequest for PendingRequest<A, F> {
    fn decide(
        &mut self,
        state: &ControllerState,
        balancing: &Balancing,
    ) -> Option<(ImageDraft, Option<SoftStateUpdate>)> {
        if state.now > self.deadline {
            return None; // As in Kafka, the deadline limits the time in the queue, not the time to commit.
        }
        let Decision { draft, response, note } = (self.decide)(state, balancing);
        self.decided = Some(response);
        Some((draft, note))
    }

    fn respond(self: Box<Self>, refusal: Option<ErrorCode>) {
        let response = match (refusal, self.decided) {
            (None, Some(response)) => Ok(response),
            (refusal, _) => Err(refusal.unwrap_or(ErrorCode::NotController)),
        };
        let _ = self.reply.send(response); // Sending fails only if the caller has stopped waiting.
    }
}
