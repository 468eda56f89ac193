//! Handles DescribeConfigs, DescribeUserScramCredentials and DescribeDelegationToken for tools that use
//! `--bootstrap-controller`. Any controller responds from its own metadata image, as a broker does.
use std::time::Duration;

use broker_services::channels::local_controller::ControllerResponse;
use broker_services::required_acl_permissions::On;
use data_plane::list_response::{EncodedList, ListResponse};

use super::request_context::{ControllerCall, ControllerResult};
use crate::broker_apis::cluster::configs::{self, ConfigSources};
use crate::broker_apis::security::{delegation_tokens, scram_credentials};

pub async fn configs(call: ControllerCall) -> ControllerResult {
    let node = &call.node;
    let sources = ConfigSources {
        node_id: node.node_id,
        image: node.image(),
        fixed: node.controller.broker_configs(),
        loggers: &node.loggers,
    };
    let mut list = ListResponse::new(call.version, call.admission.as_deref(), configs::response);
    sources.describe(&call.request()?, |on| call.check_unforwarded(on), &mut list).await?;
    let EncodedList { chunks, errors } = list.finish(call.api_key, call.correlation_id, Duration::ZERO)?;
    // Each chunk is freed as soon as it is copied.
    let mut frame = Vec::with_capacity(chunks.iter().map(Vec::len).sum());
    chunks.into_iter().for_each(|chunk| frame.extend(chunk));
    Ok(ControllerResponse { frame, throttle: Duration::ZERO, errors })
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
