//! One request on a controller listener, as its handler sees it, and the node that handles it.
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use broker_services::authorizer::Authorizer;
use broker_services::channels::local_controller::ControllerResponse;
pub use broker_services::channels::local_controller::ControllerResult;
use broker_services::health_queries::HealthQueriesRef;
use broker_services::request_sender::Requester;
use broker_services::runtime_log_levels::Loggers;
use bytes::Bytes;
use controller::ControllerHandle;
use data_plane::admission::Admission;
use env::{BoxFuture, Env};
use metadata::Image;
use network::audit_events::Audit;
use network::connection::Close;
use network::handler_memory::HandlerMemory;
use network::quotas::Quotas;
use protocol::{ApiKey, EncodeError, Message, RequestFrame, View};
use quorum::kraft::Quorum;
use record::BrokerId;

/// The parts of a controller node that its request handlers use. It need not be the active controller.
pub struct ControllerNode {
    pub env: Env,
    pub node_id: BrokerId,
    pub controller: ControllerHandle,
    pub quorum: Quorum,
    /// The ACL authorizer. If there is none, all requests are allowed.
    pub authorizer: Option<Arc<Authorizer>>,
    pub audit: Option<Arc<dyn Audit>>,
    /// Enforces the controller mutation quota on topic creation, topic deletion and new partitions.
    pub quotas: Arc<Quotas>,
    pub loggers: Arc<Loggers>,
    /// It is apart from a broker's, whose forwarded requests hold their memory while they wait for a controller.
    pub handler_memory: Arc<HandlerMemory>,
    pub health: Arc<HealthQueriesRef>,
}

impl ControllerNode {
    pub fn image(&self) -> Arc<Image> {
        self.controller.image()
    }
}

pub struct ServedApi {
    pub key: ApiKey,
    pub versions: RangeInclusive<i16>,
    pub begin: fn(ControllerCall) -> BoxFuture<ControllerResult>,
}

/// One request to the controller with its parsed header.
pub struct ControllerCall {
    pub node: Arc<ControllerNode>,
    pub requester: Requester,
    pub api_key: ApiKey,
    pub version: i16,
    pub(super) correlation_id: i32,
    pub(super) frame: Bytes,
    /// The offset in the frame at which the request body starts.
    pub(super) body_at: usize,
    /// The request's share of the handler memory, unless it needs none or a broker of this process has charged it.
    pub(super) admission: Option<Arc<Admission>>,
}

impl ControllerCall {
    /// Decodes the request body. The error closes the connection.
    pub fn request<'a, V: View<'a>>(&'a self) -> Result<V, Close> {
        V::decode(self.version, &self.frame[self.body_at..])
            .map_err(|error| Close(format!("{:?} version {} cannot be read: {error}", self.api_key, self.version)))
    }

    /// Like `request`, but returns an owned message instead of a borrowed view.
    pub fn message<M: Message>(&self) -> Result<M, Close> {
        Ok(self.request::<M::View<'_>>()?.to_message())
    }

    pub fn client_id(&self) -> &str {
        RequestFrame::parse(&self.frame).ok().and_then(|frame| frame.client_id).unwrap_or("")
    }

    pub fn reply<M: Message>(&self, response: &M) -> ControllerResult {
        self.reply_at(response, self.version)
    }

    /// Responds with this throttle time.
    pub fn reply_after<M: Message>(&self, response: &M, throttle: Duration) -> ControllerResult {
        if throttle.is_zero() {
            return self.reply(response);
        }
        let mut told = response.clone();
        told.set_throttle_time_ms(i32::try_from(throttle.as_millis()).unwrap_or(i32::MAX));
        Ok(ControllerResponse { throttle, ..self.reply(&told)? })
    }

    pub fn reply_at<M: Message>(&self, response: &M, version: i16) -> ControllerResult {
        let frame = protocol::encode_response(response, self.api_key, version, self.correlation_id);
        let unwritten = |error: EncodeError| {
            tracing::error!(api = ?self.api_key, version, %error, "a response cannot be written");
            Close(format!("the response to {:?} version {version} cannot be written: {error}", self.api_key))
        };
        let mut errors = Vec::new();
        response.each_error_code(version, &mut |code| errors.push(code));
        Ok(ControllerResponse { frame: frame.map_err(unwritten)?, throttle: Duration::ZERO, errors })
    }
}
