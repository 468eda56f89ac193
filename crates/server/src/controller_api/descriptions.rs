//! DescribeConfigs, DescribeUserScramCredentials and DescribeDelegationToken, for tools that connect to a controller
//! (`--bootstrap-controller`). Any controller responds from its own image, as a broker does.
use super::{ControllerAnswer, ControllerCall};
use crate::api::configs::NodeConfigs;
use crate::api::{delegation_tokens, scram};
use crate::rights::On;

pub async fn configs(call: ControllerCall) -> ControllerAnswer {
    let node = &call.node;
    let configs = NodeConfigs {
        node_id: node.node_id,
        image: node.image(),
        fixed: node.controller.broker_configs(),
        loggers: &node.loggers,
    };
    call.reply(&configs.describe(&call.request()?, |on| call.check_unforwarded(on)))
}

pub async fn scram_credentials(call: ControllerCall) -> ControllerAnswer {
    call.reply(&scram::response(&call.request()?, &call.node.image(), call.check_unforwarded(On::Cluster)))
}

pub async fn delegation_tokens(call: ControllerCall) -> ControllerAnswer {
    let (image, key) = (call.node.image(), call.node.controller.token_key());
    call.reply(&delegation_tokens::description(&call.request()?, call.version, &image, &call.asker, key, |on| {
        call.may_unforwarded(on)
    }))
}
