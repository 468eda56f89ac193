//! Handles ApiVersions on a controller listener. Even an unsupported request version gets a response (KIP-511).
use broker_services::channels::local_controller::ControllerResult;
use broker_services::features;
use protocol::ErrorCode;
use protocol::api_versions_request::ApiVersionsRequestView;
use protocol::api_versions_response::{ApiVersion, ApiVersionsResponse};

use super::request_context::{ControllerCall, ServedApi};
use crate::wall_clock_exchange;

pub async fn handle(call: ControllerCall, apis: &[ServedApi]) -> ControllerResult {
    let request: ApiVersionsRequestView<'_> = call.request()?;
    let image = call.node.image();
    call.reply(&ApiVersionsResponse {
        api_keys: apis.iter().map(advertised).collect(),
        supported_features: features::supported(call.version),
        finalized_features_epoch: image.position.offset.0 - 1,
        finalized_features: features::finalized(&image, call.node.quorum.kraft_version()),
        unknown_tagged_fields: wall_clock_exchange::fields_for(&request, call.node.node_id, &*call.node.env.clock),
        ..Default::default()
    })
}

/// Responds to an unsupported ApiVersions version, in the format of version 0 and listing only ApiVersions.
pub fn unsupported_version(call: &ControllerCall, served: &ServedApi) -> ControllerResult {
    let response = ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: vec![advertised(served)],
        ..Default::default()
    };
    call.reply_at(&response, 0)
}

fn advertised(served: &ServedApi) -> ApiVersion {
    let (min_version, max_version) = (*served.versions.start(), *served.versions.end());
    ApiVersion { api_key: served.key.code(), min_version, max_version, ..Default::default() }
}
