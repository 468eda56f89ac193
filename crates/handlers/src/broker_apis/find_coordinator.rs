//! Handles FindCoordinator for groups, transactional ids and share partitions. It creates a missing internal topic.
use broker_services::group_coordinator::OFFSETS_TOPIC;
use broker_services::required_acl_permissions::{self, On};
use coordinator::share_state::ShareKey;
use data_plane::request_context::{Call, RequestResult};
use metadata::{Image, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC};
use protocol::ErrorCode;
use protocol::find_coordinator_request::FindCoordinatorRequestView;
use protocol::find_coordinator_response::{Coordinator, FindCoordinatorResponse};
use record::BrokerId;

use super::auto_topic_creation;

/// Kafka's default error message for INVALID_REQUEST.
pub const MALFORMED: &str = "This most likely occurs because of a request being malformed by the client library or the \
                         message was sent to an incompatible broker. See the broker logs for more details.";
// The codes of Kafka's `CoordinatorType`.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
/// The first version in which a request can look up several keys.
const BATCHES_SINCE: i16 = 4;
/// The first version that supports share coordinator keys (KIP-932).
const SHARES_SINCE: i16 = 6;

pub async fn handle(call: Call) -> RequestResult {
    let request: FindCoordinatorRequestView<'_> = call.request()?;
    if call.version < BATCHES_SINCE {
        let found = find(&call, request.key_type, request.key).await;
        return call.reply(&FindCoordinatorResponse {
            error_code: found.error_code,
            error_message: found.error_message,
            node_id: found.node_id,
            host: found.host,
            port: found.port,
            ..Default::default()
        });
    }
    let mut coordinators = Vec::with_capacity(request.coordinator_keys.len());
    for key in request.coordinator_keys {
        coordinators.push(find(&call, request.key_type, key).await);
    }
    call.reply(&FindCoordinatorResponse { coordinators, ..Default::default() })
}

async fn find(call: &Call, key_type: i8, key: &str) -> Coordinator {
    let nobody = Coordinator { key: key.to_owned(), node_id: -1, port: -1, ..Default::default() };
    let refused = |error: ErrorCode, message: &str| Coordinator {
        error_code: error.code(),
        error_message: Some(message.to_owned()),
        ..nobody.clone()
    };
    let lack = match key_type {
        GROUP => call.check(On::Group(key)),
        TRANSACTION => call.check(On::TransactionalId(key)),
        SHARE if call.version >= SHARES_SINCE => call.check(On::Cluster),
        _ => Ok(()),
    };
    if let Err(error) = lack {
        return refused(error, required_acl_permissions::message(error));
    }
    let share = || ShareKey::parse(key).filter(|_| call.version >= SHARES_SINCE);
    let (topic, name) = match key_type {
        GROUP => (OFFSETS_TOPIC, key.to_owned()),
        TRANSACTION => (TRANSACTION_STATE_TOPIC, key.to_owned()),
        SHARE if call.version >= BATCHES_SINCE => match share() {
            Some(share) => (SHARE_GROUP_STATE_TOPIC, share.to_string()),
            // Kafka sends an empty error message for a malformed key.
            None => return refused(ErrorCode::InvalidRequest, ""),
        },
        _ => return refused(ErrorCode::InvalidRequest, MALFORMED),
    };
    let partition_of = || match key_type {
        GROUP => call.broker.groups.partition_of(&name),
        SHARE => call.broker.share_coordinators.partition_of(&name),
        _ => call.broker.transactions.partition_of(&name),
    };
    if partition_of().is_none() {
        auto_topic_creation::create_internal(&call.broker, topic).await;
    }
    let leader_in = |image: &Image| image.topics.by_name(topic)?.partitions.find(partition_of()?)?.leader;
    let is_led = |image: &Image, is_suspected: &dyn Fn(BrokerId) -> bool| leader_in(image).is_some_and(is_suspected);
    let leader = leader_in(&*call.broker.settled_image(is_led).await);
    let address = leader.and_then(|leader| Some((leader, call.broker.endpoint_of(leader, &call.peer.listener)?)));
    match address {
        Some((node, address)) => Coordinator {
            key: key.to_owned(),
            node_id: node.0,
            host: address.host,
            port: address.port,
            // As in Kafka, the message on success is "NONE" in old versions and empty in later ones.
            error_message: Some(if call.version < BATCHES_SINCE { "NONE" } else { "" }.to_owned()),
            ..Default::default()
        },
        None => refused(ErrorCode::CoordinatorNotAvailable, "The coordinator is not available."),
    }
}
