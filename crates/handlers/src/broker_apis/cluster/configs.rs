//! Handles DescribeConfigs, and validates AlterConfigs and IncrementalAlterConfigs before forwarding them.
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use broker_services::required_acl_permissions::{self, On};
use broker_services::runtime_log_levels::Loggers;
use data_plane::list_response::ListResponse;
use data_plane::request_context::Call;
use env::collections::ColdSort;
use metadata::configs::{BrokerConfigs, ConfigSelection};
use metadata::{Image, Resource};
use network::connection::{Close, RequestResult};
use protocol::alter_configs_request::{AlterConfigsRequest, AlterConfigsRequestView};
use protocol::alter_configs_response::AlterConfigsResponse;
use protocol::describe_configs_request::{DescribeConfigsRequestView, DescribeConfigsResourceView};
use protocol::describe_configs_response::{DescribeConfigsResponse, DescribeConfigsResult};
use protocol::incremental_alter_configs_request::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsRequestView};
use protocol::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use protocol::{ErrorCode, View};
use record::BrokerId;

use super::broker_loggers;
use crate::broker_apis::find_coordinator::MALFORMED;
use crate::broker_apis::forwarding;

/// The resource types that have configs.
pub const RESOURCE_TYPES: [i8; 5] = [
    Resource::TOPIC_TYPE,
    Resource::BROKER_TYPE,
    Resource::BROKER_LOGGER_TYPE,
    Resource::CLIENT_METRICS_TYPE,
    Resource::GROUP_TYPE,
];

/// The sources from which a broker or a controller answers DescribeConfigs.
pub struct ConfigSources<'a> {
    pub node_id: BrokerId,
    pub image: Arc<Image>,
    /// The static configuration with which the node was started.
    pub fixed: &'a BrokerConfigs,
    pub loggers: &'a Loggers,
}

pub async fn describe(call: Call) -> RequestResult {
    let broker = &call.broker;
    let configs = ConfigSources {
        node_id: broker.node_id,
        image: broker.image(),
        fixed: broker.replicas.broker_configs(),
        loggers: &broker.loggers,
    };
    let mut list = call.list(response);
    configs.describe(&call.request()?, |on| call.check(on), &mut list).await?;
    call.reply_with_list(list)
}

pub fn response(results: Vec<DescribeConfigsResult>) -> DescribeConfigsResponse {
    DescribeConfigsResponse { results, ..Default::default() }
}

impl ConfigSources<'_> {
    pub async fn describe(
        &self,
        request: &DescribeConfigsRequestView<'_>,
        authorize: impl Fn(On<'_>) -> Result<(), ErrorCode>,
        list: &mut ListResponse<'_, DescribeConfigsResponse, DescribeConfigsResult>,
    ) -> Result<(), Close> {
        // As in Kafka, one resource of an unsupported type fails all resources of the request.
        let is_served = request.resources.iter().all(|resource| RESOURCE_TYPES.contains(&resource.resource_type));
        for resource in request.resources {
            let on = match resource.resource_type {
                Resource::TOPIC_TYPE => On::Topic(resource.resource_name),
                Resource::GROUP_TYPE => On::Group(resource.resource_name),
                _ => On::Cluster,
            };
            let result = match is_served.then(|| authorize(on)) {
                None => refused(ErrorCode::InvalidRequest, MALFORMED.to_owned()),
                Some(Err(error)) => refused(error, required_acl_permissions::message(error).to_owned()),
                Some(Ok(())) => self.describe_one(request, &resource),
            };
            let (resource_type, resource_name) = (resource.resource_type, resource.resource_name.to_owned());
            list.push(DescribeConfigsResult { resource_type, resource_name, ..result }).await?;
        }
        Ok(())
    }

    fn describe_one(
        &self,
        request: &DescribeConfigsRequestView<'_>,
        resource: &DescribeConfigsResourceView<'_>,
    ) -> DescribeConfigsResult {
        let asked = ConfigSelection {
            // A null list and an empty list both request all configs.
            names: resource.configuration_keys.filter(|names| !names.is_empty()).map(|names| names.iter().collect()),
            synonyms: request.include_synonyms,
            documentation: request.include_documentation,
        };
        let name = resource.resource_name;
        let described = match resource.resource_type {
            Resource::BROKER_LOGGER_TYPE => broker_loggers::describe(self.loggers, self.node_id, name, &asked),
            kind => metadata::configs::describe(&self.image, self.node_id, self.fixed, (kind, name), &asked),
        };
        match described {
            Ok(configs) => DescribeConfigsResult { error_message: Some(String::new()), configs, ..Default::default() },
            Err((error, text)) => refused(error, text),
        }
    }
}

fn refused(error: ErrorCode, message: String) -> DescribeConfigsResult {
    DescribeConfigsResult { error_code: error.code(), error_message: Some(message), ..Default::default() }
}

pub async fn alter(call: Call) -> RequestResult {
    let mut request: AlterConfigsRequest = call.request::<AlterConfigsRequestView<'_>>()?.to_message();
    let order = RequestOrder::of(request.resources.iter().map(|asked| (asked.resource_type, &*asked.resource_name)));
    let mut responses = call.broker.controller.validate_as_broker(|broker| broker.refuse_legacy(&mut request));
    let mut throttle = Duration::ZERO;
    if !request.resources.is_empty() || responses.is_empty() {
        let (rest, of_controller) = forwarding::submit(&call, &request).await.map_err(unanswered)?;
        responses.extend(rest.responses);
        throttle = of_controller;
    }
    let responses = order.restore(responses, |answer| (answer.resource_type, answer.resource_name.clone()));
    call.reply_after(&AlterConfigsResponse { responses, ..Default::default() }, throttle.max(call.request_throttle()))
}

pub async fn incremental_alter(call: Call) -> RequestResult {
    let mut request: IncrementalAlterConfigsRequest =
        call.request::<IncrementalAlterConfigsRequestView<'_>>()?.to_message();
    let order = RequestOrder::of(request.resources.iter().map(|asked| (asked.resource_type, &*asked.resource_name)));
    let mut responses =
        broker_loggers::alter_all(&call.broker.loggers, call.broker.node_id, &mut request, |on| call.check(on));
    responses.extend(call.broker.controller.validate_as_broker(|broker| broker.refuse_incremental(&mut request)));
    let mut throttle = Duration::ZERO;
    if !request.resources.is_empty() || responses.is_empty() {
        let (rest, of_controller) = forwarding::submit(&call, &request).await.map_err(unanswered)?;
        responses.extend(rest.responses);
        throttle = of_controller;
    }
    let responses = order.restore(responses, |answer| (answer.resource_type, answer.resource_name.clone()));
    let response = IncrementalAlterConfigsResponse { responses, ..Default::default() };
    call.reply_after(&response, throttle.max(call.request_throttle()))
}

/// Restores the request's order of resources in a response that combines local results with the controller's.
struct RequestOrder(BTreeMap<(i8, String), VecDeque<usize>>);

impl RequestOrder {
    fn of<'a>(resources: impl Iterator<Item = (i8, &'a str)>) -> Self {
        let mut places: BTreeMap<(i8, String), VecDeque<usize>> = BTreeMap::new();
        for (place, (kind, name)) in resources.enumerate() {
            places.entry((kind, name.to_owned())).or_default().push_back(place);
        }
        Self(places)
    }

    fn restore<A>(mut self, answers: Vec<A>, resource: impl Fn(&A) -> (i8, String)) -> Vec<A> {
        let mut place = |answer: &A| self.0.get_mut(&resource(answer)).and_then(VecDeque::pop_front);
        let mut placed: Vec<(usize, A)> =
            answers.into_iter().map(|answer| (place(&answer).unwrap_or(usize::MAX), answer)).collect();
        placed.cold_sort_by_key(|(place, _)| *place);
        placed.into_iter().map(|(_, answer)| answer).collect()
    }
}

fn unanswered(error: ErrorCode) -> Close {
    Close(format!("a change of configs could not be forwarded to the controller: {error}"))
}
