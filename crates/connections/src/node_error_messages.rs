//! Error messages for failed requests between nodes, each with the cause and a remedy for the operator.
use protocol::ErrorCode;

use crate::call_error::{CallError, ConnectFailure};

const ADDRESS_KEYS: &str = "advertised.listeners or the list of controllers";

/// Explains why a request got no response.
pub fn of_failure(error: &CallError) -> String {
    let remedy = match error {
        CallError::Connect { kind: ConnectFailure::Authentication, .. } => {
            "check this node's credentials for that listener (sasl.jaas.config), and that the other node knows them: a \
             user of SCRAM must be created first"
        }
        CallError::Connect { kind: ConnectFailure::Handshake, .. } => {
            "check the certificates of both nodes, and that the listener has the same security protocol on both"
        }
        CallError::Connect { kind: ConnectFailure::Lookup, .. } => {
            &format!("make this host resolve that name, or correct the name in {ADDRESS_KEYS}")
        }
        CallError::Connect { kind: ConnectFailure::Network | ConnectFailure::Timeout, .. } => {
            &format!("check that its host is up, that no firewall blocks the port, and the address in {ADDRESS_KEYS}")
        }
        CallError::Connect { kind: ConnectFailure::Refused, .. } => {
            &format!("start that node, or if it runs, correct its address in {ADDRESS_KEYS}")
        }
        CallError::Closed { .. }
        | CallError::Connect { kind: ConnectFailure::Declined, .. }
        | CallError::NoSuchBroker { .. } => {
            "see the log of that node, and check that the listener has the same security protocol on both nodes"
        }
        CallError::Timeout { .. } => "check that the node is neither frozen nor overloaded, and the network to it",
        CallError::Unsupported { theirs: None, .. } => &format!(
            "check in {ADDRESS_KEYS} that the ports of brokers and controllers are not mixed up, or upgrade that node"
        ),
        CallError::Decode { .. } | CallError::Encode { .. } | CallError::Unsupported { .. } => {
            "upgrade the older of the two nodes"
        }
    };
    format!("{error}; {remedy}")
}

/// Explains the error code in another node's response, and suggests a remedy.
pub fn of_refusal(error: ErrorCode) -> String {
    let remedy = match error {
        _ if is_denial(error) => return of_denial(error, None),
        ErrorCode::InvalidRequest => "check that each node has a node.id of its own, and see the log of that node",
        ErrorCode::MismatchedEndpointType => {
            "this is the port of a broker: correct it in the list of controllers or in advertised.listeners"
        }
        ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicId | ErrorCode::UnknownTopicOrPartition => {
            "check that each broker has an address of its own in advertised.listeners, and see the log of that broker"
        }
        _ => "see the log of that node",
    };
    format!("it responds with {error}; {remedy}")
}

/// Explains a response that the other node's authorizer has caused, or may have. `principal` is that of this node, if the
/// other one has told it.
pub fn of_denial(error: ErrorCode, principal: Option<&str>) -> String {
    let principal = match principal {
        Some(principal) => format!("this node's principal {principal}"),
        None => "this node's principal, which the log of that node names,".to_owned(),
    };
    match is_denial(error) {
        true => format!(
            "it responds with {error}; add {principal} to super.users on all nodes, or give it the ACLs that it lacks: \
             most requests between nodes need ClusterAction on the cluster"
        ),
        // Kafka too responds with UNKNOWN_SERVER_ERROR while its authorizer is not ready.
        false => format!(
            "it responds with {error}, as a controller with an authorizer does until it has loaded the ACLs; add \
             {principal} to super.users on all nodes, or if it is there, see the log of that node"
        ),
    }
}

/// Whether the error code is an authorization failure.
pub(crate) fn is_denial(error: ErrorCode) -> bool {
    matches!(error, ErrorCode::ClusterAuthorizationFailed | ErrorCode::TopicAuthorizationFailed)
}
