//! The controller in this process, to which a request is passed by a function call.
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::BoxFuture;
use network::connection::Close;
use protocol::ErrorCode;

use crate::peer::Requester;

pub trait LocalController: Send + Sync + 'static {
    /// Starts to handle a request frame without its length prefix. If the request cannot be decoded or is not
    /// supported, the result is the reason to close the connection.
    fn begin(self: Arc<Self>, frame: Bytes, requester: Requester) -> BoxFuture<ControllerResult>;
}

pub type ControllerResult = Result<ControllerResponse, Close>;

/// An answer that is ready to be sent.
pub struct ControllerResponse {
    /// The whole frame, with its length.
    pub frame: Vec<u8>,
    /// The client's throttle time.
    pub throttle: Duration,
    /// Every error code in the answer, as Kafka's metrics count them.
    pub errors: Vec<i16>,
}

impl ControllerResponse {
    /// Whether the node is not the active controller, so that another one must be asked.
    pub fn is_not_controller(&self) -> bool {
        self.errors.contains(&ErrorCode::NotController.code())
    }
}
