//! The messages to the controller's task: questions, each with the channel for its answer. A question that is dropped
//! is answered with NOT_CONTROLLER.

use env::Instant;
use protocol::ErrorCode;
use tokio::sync::oneshot;

use crate::controller_state::ControllerState;
use crate::decision::{Decision, ImageDraft, SoftStateUpdate};

pub enum Message {
    Request(Box<dyn QueuedRequest>),
    Close,
}

pub trait QueuedRequest: Send {
    /// Decides, and keeps the answer until it may leave. Returns `None` if the question has waited for too long. It is
    /// called again if the records could not be proposed at the offsets that they name.
    fn decide(&mut self, state: &ControllerState) -> Option<(ImageDraft, Option<SoftStateUpdate>)>;
    /// Sends the answer that was decided on, or an error in its place.
    fn respond(self: Box<Self>, refusal: Option<ErrorCode>);
}

pub struct PendingRequest<A, F> {
    pub deadline: Instant,
    pub decide: F,
    pub decided: Option<A>,
    pub reply: oneshot::Sender<Result<A, ErrorCode>>,
}

impl<A: Send, F: FnMut(&ControllerState) -> Decision<A> + Send> QueuedRequest for PendingRequest<A, F> {
    fn decide(&mut self, state: &ControllerState) -> Option<(ImageDraft, Option<SoftStateUpdate>)> {
        if state.now > self.deadline {
            return None; // As in Kafka, the deadline is for the wait before the decision, not for the commit.
        }
        let Decision { draft, response, note } = (self.decide)(state);
        self.decided = Some(response);
        Some((draft, note))
    }

    fn respond(self: Box<Self>, refusal: Option<ErrorCode>) {
        let response = match (refusal, self.decided) {
            (None, Some(response)) => Ok(response),
            (refusal, _) => Err(refusal.unwrap_or(ErrorCode::NotController)),
        };
        let _ = self.reply.send(response); // A caller that has stopped waiting needs no answer.
    }
}
