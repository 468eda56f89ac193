//! Finds the handler of a query of the crate `private-api`. Each handler checks the caller's ACLs itself.
mod access;
mod activity;
mod audit;
mod catalog_endpoint;
mod console_logins;
mod follower_starts;
mod groups;
mod health;
mod late_transactions;
mod links;
mod refusal;
mod registry;
mod repair;
mod search;
mod tables;
mod takeover;
mod tier;
mod verification;

use ::search::ScanRecords;
use data_plane::admission::UNKNOWN_RESPONSE_BYTES;
use data_plane::request_context::{Call, RequestResult};
use network::connection::Handled;
use private_api::advertised_addresses::{IdentifyEndpoint, ProbeAddresses};
use private_api::confirmation::{ClaimHead, ConfirmRecords};
use private_api::console_logins::FindConsoleLogin;
use private_api::follower_starts::ReadFollowerStarts;
use private_api::groups::{ReadLogBounds, ReadRecordTimes};
use private_api::health::{DescribeControllerHealth, DescribeHealth};
use private_api::registry::{CALL_BYTES_MAX, CallRegistry, WriteRegistry};
use private_api::repair::ReadReplica;
use private_api::tables::{CommitTablePositions, FlushTable, LoadCatalogTable, ReadTableEnds};
use private_api::{Query, REQUEST_BYTES_MAX, Request};
use protocol::describe_cluster_response::DescribeClusterResponse;
use protocol::private_fields::QUERY;
use protocol::{ErrorCode, TaggedField};

use self::refusal::Refusal;

/// Each handler is an `async fn(&Call, Q) -> Result<Q::Result, Refusal>` for a query `Q`.
macro_rules! handlers {
    ($($handler:path,)*) => {
        async fn answer(call: &Call, request: Request) -> Result<Vec<u8>, Refusal> {
            $(if let Some(json) = run(&request, |query| $handler(call, query)).await? {
                return Ok(json);
            })*
            if let Some(json) = Box::pin(links::respond(call, &request)).await? {
                return Ok(json);
            }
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
    catalog_endpoint::find,
    console_logins::find,
    follower_starts::read,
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
    health::setup,
    late_transactions::find_coordinated,
    late_transactions::list,
    registry::call,
    registry::describe_topic,
    registry::write,
    repair::confirm_records,
    repair::hold_cleanup_limits,
    repair::read_replica,
    repair::topic,
    tables::commit_positions,
    tables::describe,
    tables::ends,
    tables::flush,
    tables::list,
    tables::load,
    tables::reset,
    takeover::describe,
    tier::claim_head,
    tier::describe,
    tier::describe_discards,
    tier::purge,
    tier::resolve,
    tier::verify,
    verification::verify_replica,
}

/// These queries do not wait for handler memory. A coordinator holds memory while it asks for logs, scans have the budget
/// of fetched records, and a busy node must not look unreachable. The schema registry bounds its forwarded writes itself,
/// whose senders hold memory. Healing and tables must not wait for clients, and a flush waits without memory.
const URGENT: [&str; 16] = [
    ClaimHead::NAME,
    CommitTablePositions::NAME,
    ConfirmRecords::NAME,
    FlushTable::NAME,
    ReadTableEnds::NAME,
    ReadFollowerStarts::NAME,
    ReadLogBounds::NAME,
    ReadRecordTimes::NAME,
    ReadReplica::NAME,
    ScanRecords::NAME,
    DescribeControllerHealth::NAME,
    DescribeHealth::NAME,
    FindConsoleLogin::NAME,
    IdentifyEndpoint::NAME,
    ProbeAddresses::NAME,
    WriteRegistry::NAME,
];

/// The responses to these queries count as response memory until they are sent.
const LARGE: [&str; 5] =
    [LoadCatalogTable::NAME, ReadFollowerStarts::NAME, ReadReplica::NAME, ReadTableEnds::NAME, ScanRecords::NAME];

/// Responds to a DescribeCluster request that carries this query.
pub(super) async fn handle(call: &Call, json: &[u8]) -> RequestResult {
    let request = parse(json);
    let name = request.as_ref().ok().map(|request| &*request.query);
    let is_large = name.is_some_and(|name| LARGE.contains(&name) || links::LARGE.contains(&name));
    let may_wait = name.is_some_and(|name| !URGENT.contains(&name) && !links::OF_BROKERS.contains(&name));
    if let Some(admission) = call.admission.as_ref().filter(|_| may_wait) {
        admission.grant.grow_to(admission.bytes().max(UNKNOWN_RESPONSE_BYTES)).await?;
    }
    let answered = async { answer(call, request?).await }.await;
    let json = answered.unwrap_or_else(|Refusal(error)| serde_json::to_vec(&Err::<(), _>(error)).unwrap_or_default());
    let mut reservation = call.broker.response_memory.reserve();
    reservation.add(if is_large { json.len() } else { 0 });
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
    let request = (json.len() <= CALL_BYTES_MAX).then(|| serde_json::from_slice::<Request>(json));
    let has_call = matches!(&request, Some(Ok(it)) if [CallRegistry::NAME, WriteRegistry::NAME].contains(&&*it.query));
    match request.filter(|_| has_call || json.len() <= REQUEST_BYTES_MAX) {
        Some(request) => request.map_err(unreadable),
        None => Err(Refusal::invalid(format!(
            "the query has {} bytes; the limit is {REQUEST_BYTES_MAX}, and {CALL_BYTES_MAX} for the schema registry",
            json.len()
        ))),
    }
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
