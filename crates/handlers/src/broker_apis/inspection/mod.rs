//! Finds the handler of a query of the crate `inspection`. Each handler checks the caller's ACLs itself.
mod access;
mod activity;
mod console_logins;
mod groups;
mod health;
mod refusal;
mod search;
mod takeover;

use inspection::advertised_addresses::{IdentifyEndpoint, ProbeAddresses};
use inspection::console_logins::FindConsoleLogin;
use inspection::groups::{ReadLogBounds, ReadRecordTimes};
use inspection::health::{DescribeControllerHealth, DescribeHealth};
use inspection::search::ScanRecords;
use inspection::{Query, REQUEST_BYTES_MAX, Request};
use network::connection::Handled;
use protocol::describe_cluster_response::DescribeClusterResponse;
use protocol::private_fields::QUERY;
use protocol::{ErrorCode, TaggedField};

use self::refusal::Refusal;
use super::request_context::{Call, RequestResult};
use crate::admission::UNKNOWN_RESPONSE_BYTES;

/// Each handler is an `async fn(&Call, Q) -> Result<Q::Result, Refusal>` for a query `Q`.
macro_rules! handlers {
    ($($handler:path,)*) => {
        async fn answer(call: &Call, request: Request) -> Result<Vec<u8>, Refusal> {
            $(if let Some(json) = run(&request, |query| $handler(call, query)).await? {
                return Ok(json);
            })*
            let message = format!("this broker's release does not know the query {:?}", request.query);
            Err(Refusal::new(ErrorCode::UnsupportedVersion, message))
        }
    };
}

handlers! {
    access::check,
    access::denials,
    activity::clients,
    activity::history,
    activity::traffic,
    activity::unstable_partitions,
    console_logins::find,
    search::scan_records,
    groups::describe,
    groups::history,
    groups::list,
    groups::log_bounds,
    groups::rebalances,
    groups::record_times,
    health::describe,
    health::identify,
    health::of_controllers,
    health::probe,
    takeover::describe,
}

/// These queries do not wait for handler memory. A coordinator holds memory while it asks for logs, scans have the budget
/// of fetched records, and a busy node must not look unreachable.
const URGENT: [&str; 8] = [
    ReadLogBounds::NAME,
    ReadRecordTimes::NAME,
    ScanRecords::NAME,
    DescribeControllerHealth::NAME,
    DescribeHealth::NAME,
    FindConsoleLogin::NAME,
    IdentifyEndpoint::NAME,
    ProbeAddresses::NAME,
];

/// Responds to a DescribeCluster request that carries this query.
pub(super) async fn handle(call: &Call, json: &[u8]) -> RequestResult {
    let request = parse(json);
    let name = request.as_ref().ok().map(|request| &*request.query);
    let (is_scan, may_wait) = (name == Some(ScanRecords::NAME), name.is_some_and(|name| !URGENT.contains(&name)));
    if let Some(admission) = call.admission.as_ref().filter(|_| may_wait) {
        admission.grant.grow_to(admission.bytes().max(UNKNOWN_RESPONSE_BYTES)).await?;
    }
    let answered = async { answer(call, request?).await }.await;
    let json = answered.unwrap_or_else(|Refusal(error)| serde_json::to_vec(&Err::<(), _>(error)).unwrap_or_default());
    let mut reservation = call.broker.response_memory.reserve();
    reservation.add(if is_scan { json.len() } else { 0 });
    let mut handled = call.reply(&DescribeClusterResponse {
        unknown_tagged_fields: vec![TaggedField { tag: QUERY, value: json.into() }],
        cluster_id: call.broker.cluster_id.clone(),
        ..Default::default()
    })?;
    if let Handled::Reply(reply) | Handled::Throttled { reply: Some(reply), .. } = &mut handled {
        reply.hold(reservation);
    }
    Ok(handled)
}

fn parse(json: &[u8]) -> Result<Request, Refusal> {
    if json.len() > REQUEST_BYTES_MAX {
        return Err(Refusal::invalid(format!("the query has {} bytes; the limit is {REQUEST_BYTES_MAX}", json.len())));
    }
    serde_json::from_slice(json).map_err(unreadable)
}

/// Returns `None` if the request is not for this handler.
async fn run<Q: Query, F: Future<Output = Result<Q::Result, Refusal>>>(
    request: &Request,
    handler: impl FnOnce(Q) -> F,
) -> Result<Option<Vec<u8>>, Refusal> {
    if request.query != Q::NAME {
        return Ok(None);
    }
    let query = serde_json::from_str(request.arguments.get()).map_err(unreadable)?;
    let result = Box::pin(handler(query)).await?;
    let json = serde_json::to_vec(&Ok::<_, ()>(result));
    json.map(Some).map_err(|error| Refusal::new(ErrorCode::UnknownServerError, error.to_string()))
}

fn unreadable(error: serde_json::Error) -> Refusal {
    Refusal::invalid(format!("the query cannot be read: {error}"))
}
