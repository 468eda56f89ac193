//! Handles DescribeCluster on a broker listener, which lists the brokers for admin clients (KIP-700).
use connections::voters_tagged_field;
use data_plane::request_context::{Call, RequestResult};
use protocol::ErrorCode;
use protocol::describe_cluster_request::DescribeClusterRequestView;
use protocol::describe_cluster_response::{DescribeClusterBroker, DescribeClusterResponse};
use protocol::disk_health::FailingDisk;
use protocol::private_fields::QUERY;

use crate::broker_apis::inspection;

const ENDPOINT_BROKERS: i8 = 1;
const ENDPOINT_CONTROLLERS: i8 = 2;

pub async fn handle(call: Call) -> RequestResult {
    let request: DescribeClusterRequestView<'_> = call.request()?;
    let fields = request.unknown_tagged_fields.to_fields(&[]);
    if let Some(query) = fields.iter().find(|field| field.tag == QUERY) {
        return Box::pin(inspection::handle(&call, &query.value)).await;
    }
    match request.endpoint_type {
        ENDPOINT_BROKERS => call.reply(&cluster(&call, &request)),
        ENDPOINT_CONTROLLERS => {
            let message =
                "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER";
            call.reply(&refused(ErrorCode::MismatchedEndpointType, message.to_owned()))
        }
        other => {
            let message = format!("Unsupported endpoint type {other}");
            call.reply(&refused(ErrorCode::UnsupportedEndpointType, message))
        }
    }
}

fn cluster(call: &Call, request: &DescribeClusterRequestView<'_>) -> DescribeClusterResponse {
    let image = call.broker.image();
    let brokers = image.brokers.iter().filter(|broker| request.include_fenced_brokers || !broker.fenced);
    let brokers = brokers.filter_map(|broker| {
        let endpoint = broker.endpoint(&call.peer.listener)?;
        Some(DescribeClusterBroker {
            broker_id: broker.id.0,
            host: endpoint.host.clone(),
            port: endpoint.port.into(),
            rack: broker.rack.clone(),
            is_fenced: call.version >= 2 && broker.fenced,
            ..Default::default()
        })
    });
    let wants_voters = voters_tagged_field::find(&request.unknown_tagged_fields.to_fields(&[])).is_some();
    let voters = || voters_tagged_field::response(call.broker.quorum.voters().iter().map(|voter| voter.key.id.0));
    // Failing disks are reported by path, so they need Describe on the cluster, just as DescribeLogDirs does.
    let failing_disks = FailingDisk::to_field(&call.broker.replicas.placement().failing_disks().of_cluster());
    let failing_disks = failing_disks.filter(|_| call.cluster_operations(true) != 0);
    DescribeClusterResponse {
        unknown_tagged_fields: failing_disks.into_iter().chain(wants_voters.then(voters)).collect(),
        cluster_id: call.broker.cluster_id.clone(),
        controller_id: call.broker.node_id.0,
        brokers: brokers.collect(),
        cluster_authorized_operations: call.cluster_operations(request.include_cluster_authorized_operations),
        ..Default::default()
    }
}

fn refused(error: ErrorCode, message: String) -> DescribeClusterResponse {
    DescribeClusterResponse { error_code: error.code(), error_message: Some(message), ..Default::default() }
}
