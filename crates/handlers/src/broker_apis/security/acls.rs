//! Handles DescribeAcls from the local metadata, and forwards CreateAcls and DeleteAcls to the controller. The rules
//! and error messages are those of Kafka's `AclApis`.
use std::collections::BTreeMap;

use broker_services::required_acl_permissions::{self, On};
use data_plane::request_context::Call;
use metadata::{AclFilter, Image};
use network::connection::{Close, RequestResult};
use protocol::ErrorCode;
use protocol::create_acls_request::CreateAclsRequestView;
use protocol::delete_acls_request::DeleteAclsRequestView;
use protocol::describe_acls_request::DescribeAclsRequestView;
use protocol::describe_acls_response::{AclDescription, DescribeAclsResource, DescribeAclsResponse};

use crate::broker_apis::forwarding;

/// The code of an UNKNOWN resource type, pattern, operation or permission. Kafka closes the connection on it.
const UNKNOWN: i8 = 0;

pub async fn describe(call: Call) -> RequestResult {
    let request: DescribeAclsRequestView<'_> = call.request()?;
    known([request.resource_type_filter, request.pattern_type_filter, request.operation, request.permission_type])?;
    call.reply(&match call.check(On::Cluster) {
        Ok(()) => described(call.has_authorizer().then(|| call.broker.image()).as_deref(), &request),
        Err(error) => refused(error, required_acl_permissions::message(error)),
    })
}

pub async fn create(call: Call) -> RequestResult {
    for acl in call.request::<CreateAclsRequestView<'_>>()?.creations.iter() {
        known([acl.resource_type, acl.resource_pattern_type, acl.operation, acl.permission_type])?;
    }
    forwarding::handle(call).await
}

pub async fn delete(call: Call) -> RequestResult {
    for filter in call.request::<DeleteAclsRequestView<'_>>()?.filters.iter() {
        known([filter.resource_type_filter, filter.pattern_type_filter, filter.operation, filter.permission_type])?;
    }
    forwarding::handle(call).await
}

fn known(codes: [i8; 4]) -> Result<(), Close> {
    match codes.contains(&UNKNOWN) {
        true => Err(Close("an ACL has an element that is unknown".to_owned())),
        false => Ok(()),
    }
}

pub fn refused(error: ErrorCode, text: &str) -> DescribeAclsResponse {
    DescribeAclsResponse { error_code: error.code(), error_message: Some(text.to_owned()), ..Default::default() }
}

/// Returns the ACLs that match the request, grouped by resource. `image` is `None` if there is no authorizer.
pub fn described(image: Option<&Image>, request: &DescribeAclsRequestView<'_>) -> DescribeAclsResponse {
    let Some(image) = image else {
        return refused(ErrorCode::SecurityDisabled, "No Authorizer is configured on the broker");
    };
    let filter = AclFilter {
        resource_type: request.resource_type_filter,
        resource_name: request.resource_name_filter,
        pattern_type: request.pattern_type_filter,
        principal: request.principal_filter,
        host: request.host_filter,
        operation: request.operation,
        permission: request.permission_type,
    };
    let mut resources: BTreeMap<(i8, &str, i8), Vec<AclDescription>> = BTreeMap::new();
    for entry in image.acls.iter().filter(|entry| filter.matches(entry)) {
        let resource = (entry.resource_type, &*entry.resource_name, entry.pattern_type);
        resources.entry(resource).or_default().push(AclDescription {
            principal: entry.principal.clone(),
            host: entry.host.clone(),
            operation: entry.operation,
            permission_type: entry.permission_type,
            ..Default::default()
        });
    }
    let resource = |((resource_type, name, pattern_type), acls): ((i8, &str, i8), Vec<AclDescription>)| {
        let resource_name = name.to_owned();
        DescribeAclsResource { resource_type, resource_name, pattern_type, acls, ..Default::default() }
    };
    DescribeAclsResponse { resources: resources.into_iter().map(resource).collect(), ..Default::default() }
}
