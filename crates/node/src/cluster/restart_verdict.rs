//! Asks the active controller whether this node may be stopped, for `/health/restartable`. The request is a preview of
//! `ottla broker maintenance`, so it reserves nothing.
use std::sync::Arc;
use std::time::Duration;

use balancer::admin_messages::{Operation, Request, Response, TAG};
use broker::channels::controller_channel::{ControllerChannel, Purpose};
use env::{Clock, Instant};
use protocol::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use protocol::{ErrorCode, TaggedField};
use tokio::sync::Mutex;

/// The least time between two requests to the controller, however many probes there are.
const REQUEST_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The controller waits up to ten seconds for the other nodes' heartbeats.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(12);

pub(crate) struct RestartVerdict {
    clock: Arc<dyn Clock>,
    controller: Arc<ControllerChannel>,
    node_id: i32,
    /// The last request. The lock is held during a request, so that only one is under way.
    last: Mutex<Option<LastRequest>>,
}

struct LastRequest {
    sent_at: Instant,
    /// `None` if the probe that sent the request has given up.
    verdict: Option<Result<(), String>>,
}

impl RestartVerdict {
    pub fn new(clock: Arc<dyn Clock>, controller: Arc<ControllerChannel>, node_id: i32) -> Self {
        Self { clock, controller, node_id, last: Mutex::default() }
    }

    /// Returns the reasons if this node must not be stopped now. Probes that wait together share a request, but none
    /// gets the verdict of a request that was sent before it arrived: another node may have been stopped since.
    pub async fn ask(&self) -> Result<(), String> {
        let arrived_at = self.clock.now();
        let mut last = self.last.lock().await;
        match &*last {
            Some(LastRequest { sent_at, verdict: Some(verdict) }) if *sent_at > arrived_at => return verdict.clone(),
            Some(LastRequest { sent_at, .. }) => self.clock.sleep_until(*sent_at + REQUEST_INTERVAL_MIN).await,
            None => {}
        }
        let request = last.insert(LastRequest { sent_at: self.clock.now(), verdict: None });
        let verdict = tokio::select! { biased;
            verdict = self.ask_controller() => verdict,
            () = self.clock.sleep_until(request.sent_at + REQUEST_TIMEOUT) => {
                Err("The active controller does not respond.".to_owned())
            }
        };
        request.verdict.insert(verdict).clone()
    }

    async fn ask_controller(&self) -> Result<(), String> {
        let preview = Request::Preview(Operation::BeginMaintenance { broker: self.node_id, force: false });
        let request = ListPartitionReassignmentsRequest {
            topics: Some(Vec::new()),
            unknown_tagged_fields: vec![TaggedField { tag: TAG, value: preview.to_json().into() }],
            ..Default::default()
        };
        let unasked = |why: &dyn std::fmt::Display| format!("The active controller cannot be asked: {why}.");
        let response = self.controller.call_within(Purpose::RestartVerdict, &request, REQUEST_TIMEOUT).await;
        let response = response.map_err(|error| unasked(&error))?;
        if response.error_code != 0 {
            return Err(unasked(&ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError)));
        }
        let field = response.unknown_tagged_fields.iter().find(|field| field.tag == TAG);
        let field = field.ok_or_else(|| unasked(&"it runs Kafka or an older release of Ottla"))?;
        match Response::from_json(&field.value).map_err(|error| unasked(&error))? {
            Response::Accepted(_) => Ok(()),
            Response::Refused { reasons, .. } => Err(reasons.join("\n")),
            Response::Status(_) => Err(unasked(&"it has responded with a status instead of a verdict")),
        }
    }
}
