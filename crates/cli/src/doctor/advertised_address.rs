//! Checks that the address which a broker advertises can be reached from here, and leads to that broker.
use client::{Address, Connection};
use protocol::api_versions_request::ApiVersionsRequest;
use protocol::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use protocol::{ApiKey, ErrorCode};

use super::connection_steps::ConnectionSteps;
use super::finding::{Finding, Problem, Step};

/// The first version of ApiVersions in which a client names the node that it means to reach (KIP-1242).
const API_VERSIONS_WITH_NODE_ID: i16 = 5;
const RESOURCE_BROKER: i8 = 4;

pub async fn check(steps: &ConnectionSteps, cluster_id: &str, id: i32, address: &Address) -> Vec<Finding> {
    let mut findings = Vec::new();
    let last = match Box::pin(steps.follow(address, &mut findings)).await {
        Err(failure) => with_advertised_remedy(failure, id, address),
        Ok((_, metadata)) if metadata.cluster_id.as_deref().unwrap_or_default() != cluster_id => {
            let other = metadata.cluster_id.unwrap_or_default();
            let message = format!("this address leads to another cluster, {other}");
            Finding::failed(Step::Identity, Problem::OtherCluster, message, own_address(id))
        }
        Ok((connection, _)) => match is_broker(steps, &connection, cluster_id, id).await {
            Some(true) => Finding::passed(Step::Identity, format!("broker {id} responds")),
            Some(false) => {
                let message = format!("this address leads to another broker of the cluster, not to broker {id}");
                Finding::failed(Step::Identity, Problem::OtherBroker, message, own_address(id))
            }
            None => Finding::passed(
                Step::Identity,
                "a broker of this cluster responds; before Kafka 4.4, asking for its id needs DescribeConfigs on the cluster",
            ),
        },
    };
    findings.push(last);
    findings
}

fn own_address(id: i32) -> String {
    format!(
        "give broker {id} an address of its own in advertised.listeners, or correct the port mapping, the DNS name or the \
         load balancer in between"
    )
}

/// A wrong name or port is not the user's here, so the remedy is in the broker's configuration.
fn with_advertised_remedy(mut failure: Finding, id: i32, address: &Address) -> Finding {
    let is_of_address = matches!(failure.step, Step::Name | Step::Port | Step::Protocol)
        || matches!(failure.problem, Some(Problem::HttpPort | Problem::TlsMissing | Problem::TlsUnexpected));
    if is_of_address {
        let is_loopback =
            address.host == "localhost" || address.host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback());
        let note = match failure.problem {
            Some(Problem::UnknownName) => "; the name of a container or a pod is known only in its own network",
            _ if is_loopback => "; a loopback address is each client's own machine or container",
            _ => "",
        };
        let condition = match failure.problem {
            Some(Problem::NoResponse) => format!("broker {id} may be frozen, or at its max.connections; otherwise"),
            _ => format!("if broker {id} runs,"),
        };
        failure.remedy = Some(format!(
            "{condition} set its advertised.listeners to the name and the port by which this machine reaches \
             it, or add a listener for clients of this network{note}"
        ));
    }
    failure
}

/// Whether the connection leads to the broker `id`. `None` if the broker does not tell.
async fn is_broker(steps: &ConnectionSteps, connection: &Connection, cluster_id: &str, id: i32) -> Option<bool> {
    let versions = API_VERSIONS_WITH_NODE_ID..=API_VERSIONS_WITH_NODE_ID;
    let code = if connection.version_of(ApiKey::ApiVersions, versions.clone()).is_ok() {
        let request = ApiVersionsRequest {
            client_software_name: "ottla".to_owned(),
            client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
            cluster_id: Some(cluster_id.to_owned()),
            node_id: id,
            ..Default::default()
        };
        connection.call_within(&request, versions, steps.options.request_timeout).await.ok()?.error_code
    } else {
        // A broker describes only its own configuration.
        let resource = DescribeConfigsResource {
            resource_type: RESOURCE_BROKER,
            resource_name: id.to_string(),
            configuration_keys: Some(vec!["node.id".to_owned()]),
            ..Default::default()
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        connection.call(&request).await.ok()?.results.first()?.error_code
    };
    match ErrorCode::from_code(code)? {
        ErrorCode::None => Some(true),
        ErrorCode::InvalidRequest | ErrorCode::RebootstrapRequired => Some(false),
        _ => None,
    }
}
