//! Handles ApiVersions on a broker listener. Even an unsupported request version gets a response (KIP-511).
use std::ops::RangeInclusive;

use broker_services::{Broker, features};
use connections::Versions;
use data_plane::request_context::{Call, ServedApi};
use network::connection::RequestResult;
use protocol::api_versions_request::ApiVersionsRequestView;
use protocol::api_versions_response::{ApiVersion, ApiVersionsResponse};
use protocol::{ApiKey, ErrorCode};

use super::rebootstrap;
use crate::controller_apis::envelope::FORWARDABLE;
use crate::wall_clock_exchange;

/// Like Kafka, advertise Produce from version 0 although 0 to 2 are rejected. Otherwise older librdkafka versions
/// conclude that the broker does not support compression (KAFKA-18659).
const PRODUCE_ADVERTISED_MIN: i16 = 0;

pub async fn handle(call: Call, apis: &[ServedApi]) -> RequestResult {
    let request: ApiVersionsRequestView<'_> = call.request()?;
    if let Some((name, version)) = software(call.version, &request) {
        // If a client sends several software names on one connection, the first one is kept.
        let _ = call.peer.software.set(Box::new((name.to_owned(), version.to_owned())));
    }

    let response = respond(&call, apis, &request);
    match response.error_code == ErrorCode::RebootstrapRequired.code() {
        true => rebootstrap::reply_and_close(&call, &response, "the client means another cluster or broker"),
        false => call.reply(&response),
    }
}

fn respond(call: &Call, apis: &[ServedApi], request: &ApiVersionsRequestView<'_>) -> ApiVersionsResponse {
    let (broker, version) = (&call.broker, call.version);
    if version >= 3 && software(version, request).is_none() {
        return ApiVersionsResponse { error_code: ErrorCode::InvalidRequest.code(), ..Default::default() };
    }
    match misrouted(broker, request) {
        Some(error) => ApiVersionsResponse { error_code: error.code(), ..Default::default() },
        None => ApiVersionsResponse {
            unknown_tagged_fields: wall_clock_exchange::fields_for(request, broker.node_id, &*broker.env.clock),
            ..all(broker, apis, version)
        },
    }
}

/// Returns the name and version of the client's software, if the request has valid ones.
fn software<'r>(version: i16, request: &ApiVersionsRequestView<'r>) -> Option<(&'r str, &'r str)> {
    let names = [request.client_software_name, request.client_software_version];
    (version >= 3 && names.into_iter().all(is_software_name)).then_some(names.into())
}

/// Responds to an unsupported ApiVersions version, in the format of version 0 and listing only ApiVersions (KIP-511).
pub fn unsupported_version(call: &Call, served: &ServedApi) -> RequestResult {
    let response = ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: vec![advertised(served)],
        ..Default::default()
    };
    call.reply_at(&response, 0)
}

fn all(broker: &Broker, apis: &[ServedApi], version: i16) -> ApiVersionsResponse {
    let (image, of_controller) = (broker.image(), broker.controller_channel.controller_versions());
    let api_keys = apis.iter().filter(|served| served.is_advertised).filter_map(|served| match &of_controller {
        Some(of_controller) if FORWARDABLE.contains(&served.key) => shared_with(of_controller, served),
        _ => Some(advertised(served)),
    });
    ApiVersionsResponse {
        api_keys: api_keys.collect(),
        supported_features: features::supported(version),
        // As in Kafka, the finalized features epoch is the last applied offset of the metadata log.
        finalized_features_epoch: image.position.offset.0 - 1,
        finalized_features: features::finalized(&image, broker.quorum.kraft_version()),
        ..Default::default()
    }
}

fn advertised(served: &ServedApi) -> ApiVersion {
    let versions: &RangeInclusive<i16> = &served.versions;
    let min_version = if served.key == ApiKey::Produce { PRODUCE_ADVERTISED_MIN } else { *versions.start() };
    ApiVersion { api_key: served.key.code(), min_version, max_version: *versions.end(), ..Default::default() }
}

/// Intersects a forwardable API's versions with the controller's, because requests are forwarded unchanged
/// (`ApiVersionsResponse.intersectForwardableApis`). Returns `None` if they have no version in common.
fn shared_with(of_controller: &Versions, served: &ServedApi) -> Option<ApiVersion> {
    let (ours, theirs) = (advertised(served), of_controller.of(served.key)?);
    let (min_version, max_version) = (ours.min_version.max(*theirs.start()), ours.max_version.min(*theirs.end()));
    (min_version <= max_version).then_some(ApiVersion { min_version, max_version, ..ours })
}

/// Returns an error if the client meant to reach another cluster or node, so that it bootstraps again (KIP-1242).
fn misrouted(broker: &Broker, request: &ApiVersionsRequestView<'_>) -> Option<ErrorCode> {
    match (request.cluster_id, request.node_id) {
        (None, -1) => None,
        (Some(cluster_id), node_id) if node_id >= 0 => {
            let local = cluster_id == broker.cluster_id && node_id == broker.node_id.0;
            (!local).then_some(ErrorCode::RebootstrapRequired)
        }
        _ => Some(ErrorCode::InvalidRequest),
    }
}

/// Checks `ApiVersionsRequest.SOFTWARE_NAME_VERSION_PATTERN`: letters and digits, with dots and dashes in between.
fn is_software_name(name: &str) -> bool {
    let bytes = name.as_bytes();
    let ends = [bytes.first(), bytes.last()];
    ends.iter().all(|end| end.is_some_and(u8::is_ascii_alphanumeric))
        && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.'))
}
