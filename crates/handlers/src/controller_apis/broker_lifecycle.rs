//! Handles brokers' requests to the controller: registration, heartbeats, directory assignments and producer id blocks.
use controller::OldProcess;
use protocol::broker_registration_request::BrokerRegistrationRequest;

use super::request_context::{ControllerCall, ControllerResult};

pub async fn register(call: ControllerCall) -> ControllerResult {
    let request: BrokerRegistrationRequest = call.message()?;
    // This node's own broker holds the log directory locks, so its previous process is certainly gone, and the
    // registration need not wait for the old session to expire.
    let is_local = call.requester.is_local() && request.broker_id == call.node.node_id.0;
    let old = if is_local { OldProcess::Dead } else { OldProcess::MaybeAlive };
    call.reply(&call.controller().register_broker(request, old).await)
}

pub async fn heartbeat(call: ControllerCall) -> ControllerResult {
    let request = call.message()?;
    call.reply(&call.controller().broker_heartbeat(request).await)
}

pub async fn unregister(call: ControllerCall) -> ControllerResult {
    let request = call.message()?;
    call.reply(&call.controller().unregister_broker(request).await)
}

pub async fn allocate_producer_ids(call: ControllerCall) -> ControllerResult {
    let request = call.message()?;
    call.reply(&call.controller().allocate_producer_ids(request).await)
}

pub async fn assign_replicas_to_dirs(call: ControllerCall) -> ControllerResult {
    let request = call.message()?;
    call.reply(&call.controller().assign_replicas_to_dirs(request).await)
}
