//! Handles DescribeConfigs, DescribeUserScramCredentials and DescribeDelegationToken for tools that use
//! `--bootstrap-controller`. Any controller responds from its own metadata image, as a broker does.
use broker::required_acl_permissions::On;

use super::request_context::{ControllerCall, ControllerResult};
use crate::broker_apis::cluster::configs::ConfigSources;
use crate::broker_apis::security::{delegation_tokens, scram_credentials};

pub async fn configs(call: ControllerCall) -> ControllerResult {
    let node = &call.node;
    let configs = ConfigSources {
        node_id: node.node_id,
        image: node.image(),
        fixed: node.controller.broker_configs(),
        loggers: &node.loggers,
    };
    call.reply(&configs.describe(&call.request()?, |on| call.check_unforwarded(on)))
}

pub async fn scram_credentials(call: ControllerCall) -> ControllerResult {
    call.reply(&scram_credentials::response(&call.request()?, &call.node.image(), call.check_unforwarded(On::Cluster)))
}

pub async fn delegation_tokens(call: ControllerCall) -> ControllerResult {
    let (image, key) = (call.node.image(), call.node.controller.token_key());
    call.reply(&delegation_tokens::description(&call.request()?, call.version, &image, &call.requester, key, |on| {
        call.may_unforwarded(on)
    }))
}
