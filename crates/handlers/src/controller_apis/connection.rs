//! A connection of a listener for controllers.
use std::sync::Arc;

use broker::channels::local_controller::{Answered, LocalController};
use broker::peer::Asker;
use env::BoxFuture;
use network::connection::{Handled, InPlace, RequestResult, Service};
use network::frame::Frame;
use network::reply::Reply;
use security::sasl::Proven;

use super::call::ControllerNode;

/// Handles the frames of one connection, one after the other as in Kafka.
pub struct ControllerConnection {
    pub node: Arc<ControllerNode>,
    pub asker: Asker,
}

impl Service for ControllerConnection {
    fn may_run_ahead(&self, _frame: &[u8]) -> bool {
        false
    }

    fn log_in(&mut self, proven: &Proven) {
        self.asker.principal = Arc::new(proven.principal.clone());
        self.asker.is_by_token = proven.is_by_token;
    }

    fn begin(&self, frame: Frame, _in_place: InPlace) -> BoxFuture<RequestResult> {
        let answered = self.node.clone().begin(frame.bytes.clone(), self.asker.clone());
        Box::pin(async move {
            let _frame = frame; // Its share of the memory is held until the answer is there.
            let Answered { frame, silence, .. } = answered.await?;
            let reply = Reply::from_bytes(frame);
            Ok(match silence.is_zero() {
                true => Handled::Reply(reply),
                false => Handled::Throttled { reply: Some(reply), silence },
            })
        })
    }
}
