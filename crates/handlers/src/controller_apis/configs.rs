//! Handles AlterConfigs and IncrementalAlterConfigs on a controller.
use std::collections::BTreeMap;

use broker_services::required_acl_permissions::{self, On};
use controller::RequestOrigin;
use metadata::Resource;
use metadata::configs::exports_records;
use protocol::ErrorCode;
use protocol::alter_configs_request::AlterConfigsRequest;
use protocol::alter_configs_response::AlterConfigsResourceResponse as LegacyResponse;
use protocol::incremental_alter_configs_request::IncrementalAlterConfigsRequest;
use protocol::incremental_alter_configs_response::{AlterConfigsResourceResponse, IncrementalAlterConfigsResponse};

use super::request_context::{ControllerCall, ControllerResult};
use crate::broker_apis::cluster::broker_loggers;

pub async fn alter(call: ControllerCall) -> ControllerResult {
    let mut request: AlterConfigsRequest = call.message()?;
    let sender = sender(&call);
    let refused = refuse(&call, &mut request.resources, |asked| {
        let exports = asked.configs.iter().any(|config| exports_records(&config.name, config.value.as_deref()));
        (asked.resource_type, &asked.resource_name, exports)
    });
    let mut response = call.node.controller.alter_configs(request, sender).await;
    response.responses.extend(refused.into_iter().map(|(asked, (error, message))| LegacyResponse {
        error_code: error.code(),
        error_message: Some(message.to_owned()),
        resource_type: asked.resource_type,
        resource_name: asked.resource_name,
        ..Default::default()
    }));
    call.reply(&response)
}

pub async fn incremental_alter(call: ControllerCall) -> ControllerResult {
    let mut request: IncrementalAlterConfigsRequest = call.message()?;
    let node = &call.node;
    let of_loggers =
        broker_loggers::alter_all(&node.loggers, node.node_id, &mut request, |on| call.check_unforwarded(on));
    // A request that only changes log levels is answered locally, so it also works on a standby controller.
    if request.resources.is_empty() && !of_loggers.is_empty() {
        return call.reply(&IncrementalAlterConfigsResponse { responses: of_loggers, ..Default::default() });
    }
    let sender = sender(&call);
    let refused = refuse(&call, &mut request.resources, |asked| {
        let exports = asked.configs.iter().any(|config| exports_records(&config.name, config.value.as_deref()));
        (asked.resource_type, &asked.resource_name, exports)
    });
    let mut response = call.node.controller.incremental_alter_configs(request, sender).await;
    response.responses.extend(of_loggers);
    response.responses.extend(refused.into_iter().map(|(asked, (error, message))| AlterConfigsResourceResponse {
        error_code: error.code(),
        error_message: Some(message.to_owned()),
        resource_type: asked.resource_type,
        resource_name: asked.resource_name,
        ..Default::default()
    }));
    call.reply(&response)
}

fn sender(call: &ControllerCall) -> RequestOrigin {
    if call.requester.was_forwarded { RequestOrigin::Broker } else { RequestOrigin::Client }
}

/// Removes and returns the unauthorized resources. Duplicates and unknown types are left for the controller to reject.
/// `resource` returns the type, the name, and whether the change exports records to a table, which also needs Read.
fn refuse<T>(
    call: &ControllerCall,
    resources: &mut Vec<T>,
    resource: impl Fn(&T) -> (i8, &String, bool),
) -> Vec<(T, (ErrorCode, &'static str))> {
    let mut times: BTreeMap<(i8, String), usize> = BTreeMap::new();
    for (kind, name, _) in resources.iter().map(&resource) {
        *times.entry((kind, name.clone())).or_default() += 1;
    }
    let mut refused = Vec::new();
    for asked in std::mem::take(resources) {
        let (kind, name, exports) = resource(&asked);
        let on = match kind {
            Resource::BROKER_TYPE | Resource::CLIENT_METRICS_TYPE => Some(On::Cluster),
            Resource::GROUP_TYPE => Some(On::Group(name)),
            Resource::TOPIC_TYPE => Some(On::Topic(name)),
            _ => None,
        };
        let is_single = times[&(kind, name.clone())] == 1;
        let check = |on| match call.check(on) {
            Ok(()) if exports && kind == Resource::TOPIC_TYPE => call.check_export(name),
            checked => checked.map_err(|error| (error, required_acl_permissions::message(error))),
        };
        match on.filter(|_| is_single).and_then(|on| check(on).err()) {
            Some(error) => refused.push((asked, error)),
            None => resources.push(asked),
        }
    }
    refused
}
