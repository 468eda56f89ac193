//! Sends the queries of [`private_api`] to brokers.
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use env::collections::Collect;
use private_api::advertised_addresses::IdentifyEndpoint;
use private_api::{Query, QueryError, Request};
use protocol::describe_cluster_request::DescribeClusterRequest;
use protocol::describe_cluster_response::DescribeClusterResponse;
use protocol::private_fields::QUERY;
use protocol::{ApiKey, ErrorCode, TaggedField};

use crate::{Connection, Error, ErrorKind, Hint, Purpose, Session, Topics};

/// How long [`ask_all`] waits for a broker, so that one that hangs does not hide the others.
pub const BROKER_TIMEOUT: Duration = Duration::from_secs(2);

/// The error's code is UNSUPPORTED_VERSION if the broker runs Kafka or an older release.
pub async fn ask<Q: Query>(session: &Session, broker: i32, query: &Q) -> Result<Q::Result, Error> {
    ask_on(&session.client.broker(broker, Purpose::General).await?, broker, query, session.timeout).await
}

/// Like [`ask`], on a connection to that broker which the caller has.
pub async fn ask_on<Q: Query>(
    connection: &Connection,
    broker: i32,
    query: &Q,
    timeout: Duration,
) -> Result<Q::Result, Error> {
    decode::<Q>(broker, exchange(connection, broker, encode(query)?, timeout).await)
}

/// Returns the principal as which the node at the other end knows this connection. Kafka and older releases do not tell.
pub async fn own_principal(connection: &Connection, timeout: Duration) -> Option<String> {
    Some(ask_on(connection, -1, &IdentifyEndpoint {}, timeout).await.ok()?.principal)
}

/// Asks all unfenced brokers at once, and returns the outcome of each by its id.
pub async fn ask_all<Q: Query>(session: &Session, query: &Q) -> Result<BTreeMap<i32, Result<Q::Result, Error>>, Error> {
    let responses = exchange_with_all(session, encode(query)?).await?;
    Ok(responses.into_iter().map(|(broker, response)| (broker, decode::<Q>(broker, response))).collect_map())
}

async fn exchange_with_all(session: &Session, json: Bytes) -> Result<Vec<(i32, Result<Bytes, Error>)>, Error> {
    let brokers: Vec<i32> = session.client.metadata(Topics::None).await?.brokers.keys().copied().collect();
    let timeout = session.timeout.min(BROKER_TIMEOUT);
    let calls = brokers.iter().map(|&id| {
        let json = json.clone();
        (id, move |connection: Connection| async move { Some(exchange(&connection, id, json, timeout).await) })
    });
    let mut responses = session.try_call_each(calls.collect::<Vec<_>>(), timeout).await;
    let silent = |id| Error { kind: ErrorKind::Unreachable, ..Error::new(format!("broker {id} does not respond")) };
    let mut outcome = |id| match responses.remove(&id) {
        Some(Ok(response)) => response,
        Some(Err(cause)) if !cause.to_string().ends_with(&silent(id).message) => {
            Err(Error { message: format!("broker {id} does not respond: {cause}"), ..silent(id) })
        }
        _ => Err(silent(id)),
    };
    Ok(brokers.into_iter().map(|id| (id, outcome(id))).collect())
}

async fn exchange(connection: &Connection, broker: i32, json: Bytes, timeout: Duration) -> Result<Bytes, Error> {
    if connection.version_of(ApiKey::DescribeCluster, 0..=2).is_err() {
        return unwrap(broker, DescribeClusterResponse::default()); // Kafka before 2.8 lacks even the API.
    }
    unwrap(broker, connection.call_within(&wrap(json), 0..=2, timeout).await?)
}

/// Builds the request of a query, for a caller that sends it itself.
pub fn request<Q: Query>(query: &Q) -> Result<DescribeClusterRequest, Error> {
    encode(query).map(wrap)
}

/// Reads the response to a [`request`].
pub fn result<Q: Query>(broker: i32, response: DescribeClusterResponse) -> Result<Q::Result, Error> {
    decode::<Q>(broker, unwrap(broker, response))
}

fn wrap(json: Bytes) -> DescribeClusterRequest {
    DescribeClusterRequest {
        unknown_tagged_fields: vec![TaggedField { tag: QUERY, value: json }],
        ..Default::default()
    }
}

fn unwrap(broker: i32, response: DescribeClusterResponse) -> Result<Bytes, Error> {
    Error::check(&format!("broker {broker}"), response.error_code, response.error_message.as_deref())?;
    let field = response.unknown_tagged_fields.into_iter().find(|field| field.tag == QUERY);
    field.map(|field| field.value).ok_or_else(|| Error {
        code: Some(ErrorCode::UnsupportedVersion),
        hint: Some(Hint::Text("this needs brokers that run this release of Ottla or a later one".to_owned())),
        ..Error::new(format!("broker {broker} runs Kafka or an older release of Ottla, which cannot answer this"))
    })
}

fn encode<Q: Query>(query: &Q) -> Result<Bytes, Error> {
    let json = Request::of(query).and_then(|request| serde_json::to_vec(&request));
    json.map(Bytes::from).map_err(|error| Error::invalid_argument(format!("the query cannot be sent: {error}")))
}

fn decode<Q: Query>(broker: i32, response: Result<Bytes, Error>) -> Result<Q::Result, Error> {
    match serde_json::from_slice::<Result<Q::Result, QueryError>>(&response?) {
        Ok(result) => result.map_err(|error| refusal(broker, &error)),
        Err(error) => Err(Error::new(format!("the response of broker {broker} cannot be read: {error}"))
            .hint("use the release that the cluster runs")),
    }
}

fn refusal(broker: i32, refusal: &QueryError) -> Error {
    let error = Error::from_code(&format!("broker {broker}"), refusal.code, Some(&refusal.message));
    match error.code {
        Some(ErrorCode::InvalidRequest) => Error { kind: ErrorKind::InvalidArgument, ..error },
        _ => error,
    }
}
