//! Tells those who may describe a topic where this broker serves the Iceberg catalog.
use broker_services::required_acl_permissions::On;
use data_plane::request_context::Call;
use private_api::catalog_endpoint::{CatalogEndpoint, FindCatalogEndpoint};
use protocol::ApiKey;

use super::refusal::Refusal;

pub(super) async fn find(call: &Call, query: FindCatalogEndpoint) -> Result<Option<CatalogEndpoint>, Refusal> {
    call.check_as(ApiKey::ListOffsets, On::Topic(&query.topic))?;
    Ok(call.broker.catalog_endpoint.get().cloned())
}
