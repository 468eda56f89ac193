//! Handles UpdateFeatures, DescribeCluster, and the registration and removal of controllers.
use broker_services::required_acl_permissions::{self, On};
use metadata::Image;
use protocol::ErrorCode;
use protocol::describe_cluster_request::DescribeClusterRequestView;
use protocol::describe_cluster_response::{DescribeClusterBroker, DescribeClusterResponse};
use protocol::private_fields::QUERY;

use super::request_context::{ControllerCall, ControllerResult};

/// The code of the controller endpoint type in DescribeCluster, the only one that a controller serves.
const CONTROLLERS: i8 = 2;

pub async fn update_features(call: ControllerCall) -> ControllerResult {
    let request = call.message()?;
    call.reply(&call.controller().update_features(request, call.version).await)
}

pub async fn register_controller(call: ControllerCall) -> ControllerResult {
    let request = call.message()?;
    call.reply(&call.controller().register_controller(request).await)
}

pub async fn unregister_controller(call: ControllerCall) -> ControllerResult {
    let request = call.message()?;
    call.reply(&call.controller().unregister_controller(request).await)
}

/// Describes the controllers, with their addresses on the request's listener (KIP-919).
pub async fn describe(call: ControllerCall) -> ControllerResult {
    let request: DescribeClusterRequestView<'_> = call.request()?;
    let fields = request.unknown_tagged_fields.to_fields(&[]);
    if let Some(query) = fields.iter().find(|field| field.tag == QUERY) {
        return Box::pin(super::node_queries::handle(&call, &query.value)).await;
    }
    if let Err(error) = call.check(On::Cluster) {
        let (error_code, error_message) = (error.code(), Some(required_acl_permissions::message(error).to_owned()));
        return call.reply(&DescribeClusterResponse { error_code, error_message, ..Default::default() });
    }
    if request.endpoint_type != CONTROLLERS {
        return call.reply(&DescribeClusterResponse {
            error_code: ErrorCode::MismatchedEndpointType.code(),
            error_message: Some("The request was sent to an endpoint of the wrong type.".to_owned()),
            endpoint_type: request.endpoint_type,
            ..Default::default()
        });
    }
    let brokers = controllers(&call.node.image(), &call.requester.listener);
    // As in Kafka, the controller id is -1 if the active controller is not among the listed nodes.
    let active = call.node.quorum.role().leader_id.filter(|id| brokers.iter().any(|listed| listed.broker_id == id.0));
    call.reply(&DescribeClusterResponse {
        endpoint_type: CONTROLLERS,
        cluster_id: call.node.quorum.cluster_id().unwrap_or_default(),
        controller_id: active.map_or(-1, |id| id.0),
        brokers,
        cluster_authorized_operations: call.cluster_operations(request.include_cluster_authorized_operations),
        ..Default::default()
    })
}

fn controllers(image: &Image, listener: &str) -> Vec<DescribeClusterBroker> {
    let described = image.controllers.iter().filter_map(|(id, controller)| {
        let endpoint = controller.end_points.iter().find(|endpoint| endpoint.name == listener)?;
        let (host, port) = (endpoint.host.clone(), endpoint.port.into());
        Some(DescribeClusterBroker { broker_id: id.0, host, port, ..Default::default() })
    });
    described.collect()
}
