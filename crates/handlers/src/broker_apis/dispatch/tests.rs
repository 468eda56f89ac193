//! Checks the tables of required permissions against the table of served APIs.
use broker_services::required_acl_permissions::{OF_BROKERS, OF_CONTROLLERS, RequiredPermission, UNFORWARDED};
use metadata::{Operation, ResourceType};
use protocol::ApiKey;

use super::SERVED;

/// The APIs that need no permission on a broker listener.
const FREE: [ApiKey; 8] = [
    ApiKey::ApiVersions,
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
    ApiKey::GetTelemetrySubscriptions,
    ApiKey::PushTelemetry,
    // Renewing or expiring a token needs no ACL: the client must know its HMAC and be its owner or a renewer.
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
        // Kafka checks Delete on the cluster, although only an ACL with the operation All can grant it.
        let is_odd = (*resource, *operation) == (ResourceType::Cluster, Operation::Delete);
        assert!(is_odd || resource.operations().contains(operation), "{api:?}: {operation:?} on {resource:?}");
    }
}
