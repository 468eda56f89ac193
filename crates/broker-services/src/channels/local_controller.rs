//! The controller in this process, to which a request is passed by a function call.
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::BoxFuture;
use network::connection::Close;
use protocol::ErrorCode;

use crate::request_sender::Requester;

pub trait LocalController: Send + Sync + 'static {
    /// Starts to handle a request frame without its length prefix. If the request cannot be decoded or is not
    /// supported, the result is the reason to close the connection.
    fn begin(self: Arc<Self>, frame: Bytes, requester: Requester) -> BoxFuture<ControllerResult>;
}

pub type ControllerResult = Result<ControllerResponse, Close>;

/// An encoded response of the controller.
pub struct ControllerResponse {
    /// The whole response frame, including its length prefix.
    pub frame: Vec<u8>,
    /// How long the client is throttled by the controller mutation quota.
    pub throttle: Duration,
    /// All error codes in the response, for the error metrics and the audit log.
    pub errors: Vec<i16>,
}

impl ControllerResponse {
    /// Whether the response contains NOT_CONTROLLER, so that the request must be sent to another controller.
    pub fn is_not_controller(&self) -> bool {
        self.errors.contains(&ErrorCode::NotController.code())
    }
}
