//! Forwards requests to the active controller (KIP-590). Only the throttle time of the response is changed.
use std::time::Duration;

use broker_services::channels::local_controller::ControllerResponse;
use data_plane::request_context::Call;
use network::connection::{Close, Handled, RequestResult};
use network::response_sender::Reply;
use protocol::{ErrorCode, Request};

/// The size of the length prefix and correlation id. The throttle time comes next, except in DescribeQuorum.
const HEADER_BYTES: usize = 8;
const THROTTLE_BYTES: usize = 4;

pub async fn handle(call: Call) -> RequestResult {
    let frame = call.frame().clone();
    let answered = call.broker.controller_channel.forward(&frame, &call.peer.requester()).await;
    match answered {
        Ok(answered) => answer(&call, answered),
        Err(error) => Err(Close(format!("{:?} could not be forwarded to the controller: {error}", call.api_key))),
    }
}

/// Relays the controller's response, with the larger of the controller's and this broker's throttle time.
fn answer(call: &Call, answered: ControllerResponse) -> RequestResult {
    let ControllerResponse { mut frame, throttle, errors } = answered;
    call.broker.error_counts.count_codes(call.api_index.into(), errors);
    let told = throttle_at(call).and_then(|at| frame.get_mut(at..at + THROTTLE_BYTES));
    let Some(told) = told else { return Ok(Handled::Reply(Reply::from_bytes(frame))) };
    let of_controller = i32::from_be_bytes(told.try_into().expect("it has four bytes"));
    let of_controller = throttle.max(Duration::from_millis(of_controller.max(0) as u64));
    let throttle = of_controller.max(call.request_throttle());
    if throttle.is_zero() {
        return Ok(Handled::Reply(Reply::from_bytes(frame)));
    }
    told.copy_from_slice(&i32::try_from(throttle.as_millis()).unwrap_or(i32::MAX).to_be_bytes());
    Ok(Handled::Throttled { reply: Some(Reply::from_bytes(frame)), throttle })
}

fn throttle_at(call: &Call) -> Option<usize> {
    // A flexible response header has one more byte, for its empty list of tagged fields.
    let tags = usize::from(call.api_key.response_header_version(call.version) > 0);
    (call.api_key != protocol::ApiKey::DescribeQuorum).then_some(HEADER_BYTES + tags)
}

/// Forwards a request that this broker has rewritten for the client. Returns the response and the throttle time.
pub async fn submit<R: Request>(call: &Call, request: &R) -> Result<(R::Response, Duration), ErrorCode> {
    let client_id = Some(call.client_id()).filter(|id| !id.is_empty());
    call.broker.controller_channel.submit(request, call.version, client_id, &call.peer.requester()).await
}
