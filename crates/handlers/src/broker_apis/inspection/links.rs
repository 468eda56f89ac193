//! Authorizes the queries of cluster links, and passes them to the crate `link`.
use broker_services::link_queries::Visibility;
use broker_services::required_acl_permissions::On;
use data_plane::request_context::Call;
use private_api::links::{
    CheckLink, CommitLinkOffsets, CompareLink, DescribeLinks, DescribePromotedSide, ListHeldOffsetProducers,
    LowerShareStates, PlanPromotion, ReadLinkOffsets, ReadMirrorBatches, ReadMirrors, ReadRecoveryPoint, SkipMirrorGap,
    StepRecoveryPoint, TakeRecoveryPoint,
};
use private_api::{Query, Request};
use protocol::{ApiKey, ErrorCode};

use super::groups::check_is_broker;
use super::refusal::Refusal;

/// These wait for no handler memory, since commits are held during some, and their senders may hold memory.
pub(super) const OF_BROKERS: [&str; 8] = [
    CommitLinkOffsets::NAME,
    ListHeldOffsetProducers::NAME,
    LowerShareStates::NAME,
    ReadLinkOffsets::NAME,
    ReadMirrors::NAME,
    ReadRecoveryPoint::NAME,
    SkipMirrorGap::NAME,
    StepRecoveryPoint::NAME,
];
const OF_OPERATORS: [&str; 5] =
    [CheckLink::NAME, CompareLink::NAME, DescribePromotedSide::NAME, PlanPromotion::NAME, ReadMirrorBatches::NAME];
pub(super) const LARGE: [&str; 3] = [DescribeLinks::NAME, ReadMirrorBatches::NAME, TakeRecoveryPoint::NAME];

/// Returns `None` if the request is not about links.
pub(super) async fn respond(call: &Call, request: &Request) -> Result<Option<Vec<u8>>, Refusal> {
    let needs = |what: &'static str| move |code| Refusal::new(code, format!("this needs {what}"));

    // The coordinator of a link compares a former source with the promoted topics.
    let is_read_by_broker = request.query == ReadMirrorBatches::NAME && call.may_as(ApiKey::Fetch, On::Cluster);
    match &*request.query {
        name if OF_BROKERS.contains(&name) => check_is_broker(call)?,
        _ if is_read_by_broker => {}
        name if OF_OPERATORS.contains(&name) => {
            call.check_as(ApiKey::AlterReplicaLogDirs, On::Cluster).map_err(needs("Alter on the cluster"))?;
        }
        DescribeLinks::NAME => {
            call.check_as(ApiKey::DescribeLogDirs, On::Cluster).map_err(needs("Describe on the cluster"))?;
        }
        TakeRecoveryPoint::NAME => {
            call.check_as(ApiKey::DescribeConfigs, On::Cluster).map_err(needs("DescribeConfigs on the cluster"))?;
        }
        _ => return Ok(None),
    }
    if request.query == ReadMirrorBatches::NAME
        && !is_read_by_broker
        && let Ok(ReadMirrorBatches { topic, .. }) = serde_json::from_str(request.arguments.get())
    {
        call.check_as(ApiKey::Fetch, On::Topic(&topic)).map_err(needs("Read on the topic"))?;
    }

    // A command that changes a link must not take hidden topics for none. Alter on the cluster can grant itself any ACL.
    let sees_all = request.query != TakeRecoveryPoint::NAME && call.may_as(ApiKey::AlterReplicaLogDirs, On::Cluster);
    let links = call.broker.links().ok_or(ErrorCode::BrokerNotAvailable)?;
    links.respond(request, &Caller { call, sees_all }).await.map(Some).map_err(Refusal)
}

struct Caller<'a> {
    call: &'a Call,
    sees_all: bool,
}

impl Visibility for Caller<'_> {
    fn has_topic(&self, name: &str) -> bool {
        self.sees_all || self.call.may_as(ApiKey::ListOffsets, On::Topic(name))
    }

    fn has_group(&self, id: &str) -> bool {
        self.sees_all || self.call.may_as(ApiKey::DescribeGroups, On::Group(id))
    }
}
