//! Tells another broker whose login a cookie of this broker's console stands for.
use broker_services::required_acl_permissions::On;
use data_plane::request_context::Call;
use private_api::console_logins::{ConsoleLogin, FindConsoleLogin};
use protocol::{ApiKey, ErrorCode};

use super::refusal::Refusal;

pub(super) async fn find(call: &Call, query: FindConsoleLogin) -> Result<Option<ConsoleLogin>, Refusal> {
    // This is the permission of a follower's Fetch, which every broker has.
    if !call.may_as(ApiKey::Fetch, On::Cluster) {
        return Err(ErrorCode::ClusterAuthorizationFailed.into());
    }
    Ok(call.broker.console_logins.get().and_then(|find| find(&query)))
}
