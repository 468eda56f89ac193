//! The helpers that all client operations share: routing a request to a broker, the controller or a group coordinator,
//! retrying it with backoff, and grouping its partitions by topic.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use env::collections::Collect;
use env::{Env, Instant};
use protocol::{ErrorCode, Request};
use record::TopicPartition;
use tokio::sync::oneshot;

use crate::registry::NodeSchemas;
use crate::{Address, CallError, Client, Cluster, Connection, ConnectionOptions, Error, ErrorKind, Purpose, Topics};

#[derive(Clone)]
pub struct Session {
    pub(crate) client: Client,
    pub(crate) env: Env,
    /// The timeout of each request, and of the retries of each operation.
    pub(crate) timeout: Duration,
    /// The retries of an operation end after this time, if that is before `timeout`.
    pub(crate) retry_time_max: Duration,
    /// Only a session inside a broker has them.
    pub(crate) node_schemas: Option<Arc<NodeSchemas>>,
}

/// The longest wait for a topic's creation or deletion to appear in the brokers' metadata.
pub(crate) const METADATA_PROPAGATION_MAX: Duration = Duration::from_secs(5);

/// The backoff before a request is retried after a retriable error.
pub(crate) const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// How long an operation waits for a response that it can do without. A controller election ends within this time.
const OPTIONAL_RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

impl Session {
    pub fn new(env: Env, bootstrap: Vec<Address>, options: ConnectionOptions) -> Session {
        Session::of(Client::new(env, bootstrap, options))
    }

    /// Creates a session that runs inside `broker`, and sends it every request that any broker can answer.
    pub fn inside_broker(env: Env, broker: Address, options: ConnectionOptions) -> Session {
        Session::of(Client::inside_broker(env, broker, options))
    }

    fn of(client: Client) -> Session {
        let timeout = client.options().request_timeout;
        Session { env: client.env().clone(), timeout, retry_time_max: timeout, client, node_schemas: None }
    }

    /// Makes the session decode and encode records with the parsed schemas of the broker in which it runs.
    pub fn with_node_schemas(self, schemas: NodeSchemas) -> Session {
        Session { node_schemas: Some(Arc::new(schemas)), ..self }
    }

    /// Returns a session on the same connections that gives up sooner while a broker is down.
    pub fn with_retry_time_max(&self, retry_time_max: Duration) -> Session {
        Session { retry_time_max, ..self.clone() }
    }

    pub fn client(&self) -> &Client {
        &self.client
    }

    /// The timeout of each request, and of the retries of each operation.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    pub fn with_timeout_max(&self, timeout_max: Duration) -> Session {
        Session { timeout: self.timeout.min(timeout_max), ..self.clone() }
    }

    /// Returns a session for a request to the controller that the caller can do without. It gives up soon, and has its
    /// own connections, because a request without a response blocks those behind it.
    pub fn for_optional_request(&self) -> Session {
        Session { client: self.client.detached(), ..self.with_timeout_max(OPTIONAL_RESPONSE_TIMEOUT) }
    }

    /// Repeats `attempt`, which must be idempotent, while brokers or the controller are unreachable and the timeout is
    /// not over. The metadata is refreshed in between, so that the next attempt goes to a running broker.
    pub(crate) async fn across_restarts<T, F: Future<Output = Result<T, Error>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, Error> {
        let deadline = self.deadline();
        loop {
            let result = attempt().await;
            let is_unreachable = result.as_ref().is_err_and(|error| error.kind == ErrorKind::Unreachable);
            if !is_unreachable || self.client.cluster().brokers.is_empty() || !self.backoff(deadline).await {
                return result;
            }
            let _ = self.client.metadata(Topics::None).await;
        }
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.env.clock.now() + self.timeout.min(self.retry_time_max)
    }

    /// The end of a wait for a change to appear in the brokers' metadata.
    pub fn propagation_deadline(&self) -> Instant {
        self.env.clock.now() + METADATA_PROPAGATION_MAX.min(self.timeout)
    }

    pub(crate) fn timeout_ms(&self) -> i32 {
        i32::try_from(self.timeout.as_millis()).unwrap_or(i32::MAX)
    }

    /// Sleeps for the retry backoff. Returns false at once if the backoff would end after `deadline`.
    pub async fn backoff(&self, deadline: Instant) -> bool {
        let then = self.env.clock.now() + RETRY_BACKOFF;
        if then > deadline {
            return false;
        }
        self.env.clock.sleep_until(then).await;
        true
    }

    /// Fetches metadata, by which the session routes its requests from then on.
    pub async fn metadata(&self, topics: Topics<'_>) -> Result<Arc<Cluster>, Error> {
        Ok(self.client.metadata(topics).await?)
    }

    /// Fetches the metadata of the named topics, without creating missing ones.
    pub(crate) async fn topics(&self, names: &[String]) -> Result<Arc<Cluster>, CallError> {
        self.client.metadata(Topics::Named { names, create: false }).await
    }

    /// Fetches the metadata of the topics that `partitions` belong to.
    pub(crate) async fn topics_of(
        &self,
        partitions: impl IntoIterator<Item = &TopicPartition>,
    ) -> Result<Arc<Cluster>, CallError> {
        let names: BTreeSet<&str> = partitions.into_iter().map(|partition| &*partition.topic).collect_set();
        self.topics(&names.into_iter().map(str::to_owned).collect::<Vec<_>>()).await
    }

    pub(crate) async fn call_any<R: Request>(
        &self,
        request: &R,
        versions: RangeInclusive<i16>,
    ) -> Result<R::Response, CallError> {
        self.client.any().await?.call_within(request, versions, self.timeout).await
    }

    pub(crate) async fn call_broker<R: Request>(
        &self,
        id: i32,
        request: &R,
        versions: RangeInclusive<i16>,
    ) -> Result<R::Response, CallError> {
        self.client.broker(id, Purpose::General).await?.call_within(request, versions, self.timeout).await
    }

    /// Connects to all `brokers` concurrently and runs `call` on each connection. Returns the results that arrive within
    /// `timeout`, by broker id.
    pub(crate) async fn call_each<T: Send + 'static, F: Future<Output = Option<T>> + Send + 'static>(
        &self,
        brokers: impl IntoIterator<Item = (i32, impl FnOnce(Connection) -> F + Send + 'static)>,
        timeout: Duration,
    ) -> BTreeMap<i32, T> {
        let outcomes = self.try_call_each(brokers, timeout).await;
        outcomes.into_iter().filter_map(|(id, outcome)| Some((id, outcome.ok()?))).collect_map()
    }

    /// Like `call_each`, and also returns why a broker could not be connected to.
    pub(crate) async fn try_call_each<T: Send + 'static, F: Future<Output = Option<T>> + Send + 'static>(
        &self,
        brokers: impl IntoIterator<Item = (i32, impl FnOnce(Connection) -> F + Send + 'static)>,
        timeout: Duration,
    ) -> BTreeMap<i32, Result<T, CallError>> {
        let deadline = self.env.clock.now() + timeout;
        let mut pending = Vec::new();
        for (id, call) in brokers {
            let (client, clock) = (self.client.clone(), self.env.clock.clone());
            let (sender, receiver) = oneshot::channel();
            let task = async move {
                let calling = async { Ok(call(client.broker(id, Purpose::General).await?).await) };
                let _ = sender.send(tokio::select! { biased;
                    result = calling => result.transpose(),
                    () = clock.sleep_until(deadline) => None,
                });
            };
            self.env.spawn.task("call broker", Box::pin(task));
            pending.push((id, receiver));
        }
        let mut results = BTreeMap::new();
        for (id, receiver) in pending {
            results.extend(receiver.await.ok().flatten().map(|result| (id, result)));
        }
        results
    }

    /// Sends a request to the controller. Retries while `error_of` returns NOT_CONTROLLER or BROKER_NOT_AVAILABLE.
    pub(crate) async fn call_controller<R: Request>(
        &self,
        request: &R,
        versions: RangeInclusive<i16>,
        error_of: fn(&R::Response) -> i16,
    ) -> Result<R::Response, Error> {
        let deadline = self.deadline();
        loop {
            let connection = self.client.controller().await?;
            let response = connection.call_within(request, versions.clone(), self.timeout).await?;
            let retry = matches!(
                ErrorCode::from_code(error_of(&response)),
                Some(ErrorCode::NotController | ErrorCode::BrokerNotAvailable)
            );
            if !retry || !self.backoff(deadline).await {
                return Ok(response);
            }
            self.client.metadata(Topics::None).await?;
        }
    }

    /// Sends a request to the coordinator of `group`. Retries while the coordinator is unavailable, loading or has
    /// moved.
    pub(crate) async fn call_coordinator<R: Request>(
        &self,
        group: &str,
        request: &R,
        versions: RangeInclusive<i16>,
        error_of: fn(&R::Response) -> i16,
    ) -> Result<R::Response, Error> {
        let deadline = self.deadline();
        loop {
            let connection = self.coordinator(group, deadline).await?;
            let answer = connection.call_within(request, versions.clone(), self.timeout).await;
            let retry = match &answer {
                Ok(response) => is_coordinator_error(error_of(response)),
                Err(error) => error.is_retriable() && !matches!(error, CallError::Timeout { .. }),
            };
            if !retry || !self.backoff(deadline).await {
                return Ok(answer?);
            }
        }
    }

    /// Connects to the coordinator of `group`, and retries until `deadline` while there is none.
    pub(crate) async fn coordinator(&self, group: &str, deadline: Instant) -> Result<Connection, Error> {
        loop {
            let failure = match self.client.coordinator(group).await {
                Ok(Ok(connection)) => return Ok(connection),
                Ok(Err(error)) => {
                    let failure = Error::from_code(&format!("the coordinator of group {group}"), error.code(), None);
                    if !is_coordinator_error(error.code()) {
                        return Err(failure);
                    }
                    failure
                }
                Err(error) if self.may_be_restarting(&error) => error.into(),
                Err(error) => return Err(error.into()),
            };
            if !self.backoff(deadline).await {
                return Err(failure);
            }
        }
    }

    /// Whether to retry a failed connection. A cluster that has responded before may be restarting; if it never has,
    /// the bootstrap address is probably wrong.
    fn may_be_restarting(&self, error: &CallError) -> bool {
        error.is_retriable() && !self.client.cluster().brokers.is_empty()
    }
}

/// Whether this error code means that the client should find the coordinator again and retry.
pub(crate) fn is_coordinator_error(code: i16) -> bool {
    matches!(
        ErrorCode::from_code(code),
        Some(ErrorCode::CoordinatorLoadInProgress | ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator)
    )
}

/// Returns the first error code that is not NONE, or else NONE.
pub(crate) fn first_error(codes: impl IntoIterator<Item = i16>) -> i16 {
    codes.into_iter().find(|code| *code != 0).unwrap_or(0)
}

/// Builds the topic list of a request: `partition` builds the entry of each partition, and `topic` that of each topic.
pub(crate) fn by_topic<'a, P, T>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
    partition: impl Fn(&TopicPartition) -> P,
    topic: impl Fn(String, Vec<P>) -> T,
) -> Vec<T> {
    let mut topics: BTreeMap<&str, Vec<P>> = BTreeMap::new();
    for one in partitions {
        topics.entry(&one.topic).or_default().push(partition(one));
    }
    topics.into_iter().map(|(name, partitions)| topic(name.to_owned(), partitions)).collect()
}

/// Formats a partition for messages and results, as in `orders/3`.
pub fn partition_name(partition: &TopicPartition) -> String {
    format!("{}/{}", partition.topic, partition.partition)
}
