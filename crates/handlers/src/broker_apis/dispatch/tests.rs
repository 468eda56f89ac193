//! Checks the tables of required permissions against the table of served APIs.
use broker::permissions::{OF_BROKERS, OF_CONTROLLERS, RequiredPermission, UNFORWARDED};
use metadata::{Operation, ResourceType};
use protocol::ApiKey;

use super::SERVED;

/// APIs that ask for no right, or whose answer comes from a controller.
const FREE: [ApiKey; 8] = [
    ApiKey::ApiVersions,
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
    ApiKey::GetTelemetrySubscriptions,
    ApiKey::PushTelemetry,
    // Whoever has a token's password may renew it or let it expire, if the token itself says so.
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
    ApiKey::Envelope,
];

#[test]
fn every_api_has_required_permissions() {
    for served in SERVED.iter().filter(|served| !FREE.contains(&served.key)) {
        let has = |permissions: &[RequiredPermission]| permissions.iter().any(|right| right.api == served.key);
        assert!(has(OF_BROKERS) || has(OF_CONTROLLERS), "{:?} requires no permission", served.key);
    }
}

#[test]
fn an_operation_suits_its_resource() {
    for RequiredPermission { api, resource, operation, .. } in
        OF_BROKERS.iter().chain(OF_CONTROLLERS).chain(UNFORWARDED)
    {
        // Kafka asks for this one, which only an entry of all operations gives.
        let is_odd = (*resource, *operation) == (ResourceType::Cluster, Operation::Delete);
        assert!(is_odd || resource.operations().contains(operation), "{api:?}: {operation:?} on {resource:?}");
    }
}
