//! Connects a controller listener's connection to the controller's request handlers.
use std::sync::Arc;

use broker_services::channels::local_controller::ControllerResponse;
use broker_services::request_sender::Requester;
use data_plane::admission::Admission;
use env::BoxFuture;
use network::connection::{AppliedSignal, Handled, RequestResult, Service};
use network::frame::Frame;
use network::response_sender::Reply;
use protocol::RequestFrame;
use security::sasl::Authenticated;

use super::request_context::ControllerNode;

/// Handles the requests of one connection on a controller listener, one at a time as in Kafka.
pub struct ControllerConnection {
    pub node: Arc<ControllerNode>,
    pub requester: Requester,
}

impl Service for ControllerConnection {
    fn may_pipeline(&self, _frame: &[u8]) -> bool {
        false
    }

    fn set_principal(&mut self, proven: &Authenticated) {
        self.requester.principal = Arc::new(proven.principal.clone());
        self.requester.is_by_token = proven.is_token_authenticated;
    }

    fn begin(&self, frame: Frame, _in_place: AppliedSignal) -> BoxFuture<RequestResult> {
        let node = &self.node;
        let request = RequestFrame::parse(&frame.bytes).ok().filter(|request| !Admission::is_needless(request));
        let admit = |request| Admission::of(&request, &node.handler_memory, &node.image(), node.node_id);
        let admission = match request.map_or(Ok(None), admit) {
            Ok(admission) => admission,
            Err(close) => return Box::pin(std::future::ready(Err(close))),
        };
        let answered = node.clone().dispatch(frame.bytes.clone(), self.requester.clone(), admission.clone());
        let handler: BoxFuture<RequestResult> = Box::pin(async move {
            let _frame = frame; // The frame stays charged to the request memory budget until the response is ready.
            let ControllerResponse { frame, throttle, .. } = answered.await?;
            let reply = Reply::from_bytes(frame);
            Ok(match throttle.is_zero() {
                true => Handled::Reply(reply),
                false => Handled::Throttled { reply: Some(reply), throttle },
            })
        });
        match admission {
            Some(admission) => admission.around(handler),
            None => handler,
        }
    }
}
