//! The messages to the controller's task: questions, each with the channel for its answer. A question that is dropped
//! is answered with NOT_CONTROLLER.

use env::Instant;
use protocol::ErrorCode;
use tokio::sync::oneshot;

use crate::controller_state::Machine;
use crate::decision::{Decision, Draft, Note};

pub enum Message {
    Ask(Box<dyn Question>),
    Close,
}

pub trait Question: Send {
    /// Decides, and keeps the answer until it may leave. Returns `None` if the question has waited for too long. It is
    /// called again if the records could not be proposed at the offsets that they name.
    fn decide(&mut self, machine: &Machine) -> Option<(Draft, Option<Note>)>;
    /// Sends the answer that was decided on, or an error in its place.
    fn answer(self: Box<Self>, refusal: Option<ErrorCode>);
}

pub struct PendingQuestion<A, F> {
    pub deadline: Instant,
    pub decide: F,
    pub decided: Option<A>,
    pub reply: oneshot::Sender<Result<A, ErrorCode>>,
}

impl<A: Send, F: FnMut(&Machine) -> Decision<A> + Send> Question for PendingQuestion<A, F> {
    fn decide(&mut self, machine: &Machine) -> Option<(Draft, Option<Note>)> {
        if machine.now > self.deadline {
            return None; // As in Kafka, the deadline is for the wait before the decision, not for the commit.
        }
        let Decision { draft, answer, note } = (self.decide)(machine);
        self.decided = Some(answer);
        Some((draft, note))
    }

    fn answer(self: Box<Self>, refusal: Option<ErrorCode>) {
        let answer = match (refusal, self.decided) {
            (None, Some(answer)) => Ok(answer),
            (refusal, _) => Err(refusal.unwrap_or(ErrorCode::NotController)),
        };
        let _ = self.reply.send(answer); // A caller that has stopped waiting needs no answer.
    }
}
