//! Sends a query of [`private_api`] to one node, in a tagged field of DescribeCluster.
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use private_api::advertised_addresses::IdentifyEndpoint;
use private_api::{Query, QueryError, Request};
use protocol::describe_cluster_request::DescribeClusterRequest;
use protocol::describe_cluster_response::DescribeClusterResponse;
use protocol::private_fields::QUERY;
use protocol::{ApiKey, ErrorCode, TaggedField};

use crate::{CallError, Connection, describe_error};

#[derive(Debug)]
pub struct QueryFailure {
    pub cause: FailureCause,
    /// The error code of the response. It is UNSUPPORTED_VERSION if the node runs Kafka or an older release.
    pub code: Option<ErrorCode>,
    pub message: String,
}

#[derive(Debug)]
pub enum FailureCause {
    Call(Box<CallError>),
    /// The query's handler has returned an error.
    QueryRefused,
    /// The DescribeCluster request has failed as a whole.
    RequestRefused,
    Undecodable,
    Unencodable,
    Unsupported,
}

/// `broker` only names the node in an error.
pub async fn ask<Q: Query>(
    connection: &Connection,
    broker: i32,
    query: &Q,
    timeout: Duration,
) -> Result<Q::Result, QueryFailure> {
    decode::<Q>(broker, &exchange(connection, broker, encode(query)?, timeout).await?)
}

/// Returns the principal as which the node at the other end knows this connection. Kafka and older releases do not tell.
pub async fn own_principal(connection: &Connection, timeout: Duration) -> Option<String> {
    Some(ask(connection, -1, &IdentifyEndpoint {}, timeout).await.ok()?.principal)
}

/// Sends what [`encode`] has returned, and returns the JSON for [`decode`].
pub async fn exchange(
    connection: &Connection,
    broker: i32,
    json: Bytes,
    timeout: Duration,
) -> Result<Bytes, QueryFailure> {
    if connection.version_of(ApiKey::DescribeCluster, 0..=2).is_err() {
        return unwrap(broker, DescribeClusterResponse::default()); // Kafka before 2.8 lacks even the API.
    }
    unwrap(broker, connection.call_within(&wrap(json), 0..=2, timeout).await?)
}

/// Builds the request of a query, for a caller that sends it itself.
pub fn request<Q: Query>(query: &Q) -> Result<DescribeClusterRequest, QueryFailure> {
    encode(query).map(wrap)
}

/// Reads the response to a [`request`].
pub fn result<Q: Query>(broker: i32, response: DescribeClusterResponse) -> Result<Q::Result, QueryFailure> {
    decode::<Q>(broker, &unwrap(broker, response)?)
}

fn wrap(json: Bytes) -> DescribeClusterRequest {
    DescribeClusterRequest {
        unknown_tagged_fields: vec![TaggedField { tag: QUERY, value: json }],
        ..Default::default()
    }
}

fn unwrap(broker: i32, response: DescribeClusterResponse) -> Result<Bytes, QueryFailure> {
    if response.error_code != ErrorCode::None.code() {
        let message = response.error_message.as_deref();
        return Err(refusal(FailureCause::RequestRefused, broker, response.error_code, message));
    }

    let field = response.unknown_tagged_fields.into_iter().find(|field| field.tag == QUERY);
    field.map(|field| field.value).ok_or_else(|| QueryFailure {
        cause: FailureCause::Unsupported,
        code: Some(ErrorCode::UnsupportedVersion),
        message: format!("broker {broker} runs Kafka or an older release of Ottla, which cannot answer this"),
    })
}

pub fn encode<Q: Query>(query: &Q) -> Result<Bytes, QueryFailure> {
    let json = Request::of(query).and_then(|request| serde_json::to_vec(&request));
    json.map(Bytes::from).map_err(|error| QueryFailure {
        cause: FailureCause::Unencodable,
        code: None,
        message: format!("the query cannot be sent: {error}"),
    })
}

pub fn decode<Q: Query>(broker: i32, json: &[u8]) -> Result<Q::Result, QueryFailure> {
    match serde_json::from_slice::<Result<Q::Result, QueryError>>(json) {
        Ok(Ok(result)) => Ok(result),
        Ok(Err(error)) => Err(refusal(FailureCause::QueryRefused, broker, error.code, Some(&error.message))),
        Err(error) => Err(QueryFailure {
            cause: FailureCause::Undecodable,
            code: None,
            message: format!("the response of broker {broker} cannot be read: {error}"),
        }),
    }
}

fn refusal(cause: FailureCause, broker: i32, code: i16, message: Option<&str>) -> QueryFailure {
    let message = describe_error(&format!("broker {broker}"), code, message);
    QueryFailure { cause, code: ErrorCode::from_code(code), message }
}

impl From<CallError> for QueryFailure {
    fn from(error: CallError) -> QueryFailure {
        QueryFailure { message: error.to_string(), code: None, cause: FailureCause::Call(Box::new(error)) }
    }
}

impl fmt::Display for QueryFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
