//! Handles DescribeAcls, CreateAcls and DeleteAcls on a controller.
use broker_services::required_acl_permissions::{self, On};
use protocol::ErrorCode;
use protocol::describe_acls_request::DescribeAclsRequestView;

use super::request_context::{ControllerCall, ControllerResult};
use crate::broker_apis::security::acls::{described, refused};

pub async fn describe(call: ControllerCall) -> ControllerResult {
    let request: DescribeAclsRequestView<'_> = call.request()?;
    call.reply(&match call.check(On::Cluster) {
        Ok(()) => described(call.node.authorizer.is_some().then(|| call.node.image()).as_deref(), &request),
        Err(error) => refused(error, required_acl_permissions::message(error)),
    })
}

pub async fn create(call: ControllerCall) -> ControllerResult {
    let request = call.message()?;
    call.reply(&acl_controller(&call).create_acls(request).await)
}

pub async fn delete(call: ControllerCall) -> ControllerResult {
    let request = call.message()?;
    call.reply(&acl_controller(&call).delete_acls(request).await)
}

/// Returns the controller, or a handle that fails with SECURITY_DISABLED if there is no authorizer.
fn acl_controller(call: &ControllerCall) -> controller::ControllerHandle {
    match call.node.authorizer {
        Some(_) => call.controller(),
        None => call.node.controller.refusing(ErrorCode::SecurityDisabled),
    }
}
