//! Lists and describes transactional ids, as their transaction coordinators report them.
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::collections::ColdSort;
use protocol::ErrorCode;
use protocol::describe_transactions_request::DescribeTransactionsRequest;
use protocol::describe_transactions_response::TransactionState;
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::list_transactions_request::ListTransactionsRequest;
use record::TopicPartition;
use serde::Serialize;

use super::PartialResult;
use super::groups::partitions_of;
use crate::inspect::BROKER_TIMEOUT;
use crate::request_routing::is_coordinator_error;
use crate::{Error, ErrorKind, Session, Topics, partition_name};

/// The states of a transaction that has begun and not ended.
const IN_PROGRESS: [&str; 3] = ["Ongoing", "PrepareCommit", "PrepareAbort"];

/// Keeps a DescribeTransactions request below 100 MiB, since a transactional id may have about 30,000 bytes.
const IDS_PER_REQUEST: usize = 1000;

/// The key type with which FindCoordinator looks for a transaction coordinator.
const KEY_TYPE_TRANSACTION: i8 = 1;

/// A transactional id with its current or last transaction.
#[derive(Clone, Serialize)]
pub struct Transaction {
    #[serde(rename = "transactional_id")]
    pub id: String,
    pub coordinator: i32,
    /// Kafka's name for the state. A newer broker may send names that this client does not know.
    pub state: String,
    #[serde(rename = "producer")]
    pub producer_id: i64,
    #[serde(rename = "epoch")]
    pub producer_epoch: i16,
    pub timeout_ms: i32,
    /// How long the transaction has been in progress, or `None` if it has ended.
    #[serde(rename = "age_s", serialize_with = "in_seconds")]
    pub age_ms: Option<i64>,
    /// The partitions that still lack the transaction's marker.
    #[serde(skip)]
    pub partitions: Vec<TopicPartition>,
}

fn in_seconds<S: serde::Serializer>(ms: &Option<i64>, serializer: S) -> Result<S::Ok, S::Error> {
    ms.map(|ms| ms / 1000).serialize(serializer)
}

#[derive(Serialize)]
pub struct TransactionListing {
    pub transactional_id: String,
    pub state: String,
    pub producer: i64,
    pub epoch: i16,
    pub age_s: Option<i64>,
    pub partitions: Vec<String>,
}

impl Transaction {
    fn new(coordinator: i32, described: TransactionState, now_ms: i64) -> Transaction {
        let mut partitions: Vec<_> =
            described.topics.iter().flat_map(|it| partitions_of(&it.topic, &it.partitions)).collect();
        partitions.cold_sort();
        let started_ms = described.transaction_start_time_ms;
        let is_in_progress = IN_PROGRESS.contains(&described.transaction_state.as_str()) && started_ms >= 0;
        Transaction {
            id: described.transactional_id,
            coordinator,
            state: described.transaction_state,
            producer_id: described.producer_id,
            producer_epoch: described.producer_epoch,
            timeout_ms: described.transaction_timeout_ms,
            age_ms: is_in_progress.then(|| (now_ms - started_ms).max(0)),
            partitions,
        }
    }
}

/// Lists the transactional ids that are in one of `states`, write to one of `topics`, and have had a transaction in progress
/// for `longer_than`. An empty filter matches all.
pub async fn list(
    session: &Session,
    states: &[&str],
    topics: &[String],
    longer_than: Option<Duration>,
) -> Result<Vec<TransactionListing>, Error> {
    if !topics.is_empty() {
        super::topics::check_exist(session, topics).await?;
    }
    // Only transactions in progress have an age, so the coordinators can leave out all other ids.
    let states = if longer_than.is_some() && states.is_empty() { &IN_PROGRESS } else { states };
    let is_wanted = |it: &Transaction| {
        let writes_to = |name: &String| it.partitions.iter().any(|partition| *partition.topic == **name);
        longer_than.is_none_or(|limit| it.age_ms.is_some_and(|ms| is_longer(ms, limit)))
            && (topics.is_empty() || topics.iter().any(writes_to))
    };
    let listings = all(session, states, &[]).await?.into_values().filter(is_wanted).map(|it| TransactionListing {
        transactional_id: it.id,
        state: it.state,
        producer: it.producer_id,
        epoch: it.producer_epoch,
        age_s: it.age_ms.map(|ms| ms / 1000),
        partitions: it.partitions.iter().map(partition_name).collect(),
    });
    Ok(listings.collect())
}

/// Returns only the names of the transactional ids, sorted. Skips coordinators that respond with an error.
pub async fn ids(session: &Session) -> Result<Vec<String>, Error> {
    let mut ids = BTreeSet::new();
    for broker in session.client.metadata(Topics::None).await?.brokers.keys() {
        let response = session.call_broker(*broker, &ListTransactionsRequest::default(), 0..=2).await?;
        ids.extend(response.transaction_states.into_iter().map(|listed| listed.transactional_id));
    }
    Ok(ids.into_iter().collect())
}

pub(super) fn is_longer(ms: i64, limit: Duration) -> bool {
    u64::try_from(ms).is_ok_and(|ms| Duration::from_millis(ms) > limit)
}

/// Describes the transactional ids that are in one of `states` and belong to one of `producers`. An empty filter
/// matches all.
pub(super) async fn all(
    session: &Session,
    states: &[&str],
    producers: &[i64],
) -> Result<BTreeMap<String, Transaction>, Error> {
    let request = ListTransactionsRequest {
        state_filters: states.iter().map(|state| (*state).to_owned()).collect(),
        producer_id_filters: producers.to_vec(),
        ..Default::default()
    };
    let cluster = session.client.metadata(Topics::None).await?;
    let mut found = BTreeMap::new();
    for broker in cluster.brokers.keys() {
        let deadline = session.deadline();
        let transactions = loop {
            match of_broker(session, *broker, &request).await? {
                Ok(transactions) => break transactions,
                // The broker is loading a partition of `__transaction_state`, or has just lost its leadership.
                Err(code) if is_coordinator_error(code) && session.backoff(deadline).await => {}
                Err(code) => return Err(Error::from_code(&format!("the transactions of broker {broker}"), code, None)),
            }
        };
        found.extend(transactions.into_iter().map(|transaction| (transaction.id.clone(), transaction)));
    }
    Ok(found)
}

/// Describes the transactional ids of all coordinators that respond soon, and returns the errors of the others.
pub async fn available(session: &Session) -> PartialResult<Transaction> {
    available_without(session, &[], &[]).await
}

/// Like [`available`], for these `producers` unless there are none, and without waiting for the `silent` brokers again.
pub(super) async fn available_without(
    session: &Session,
    producers: &[i64],
    silent: &[i32],
) -> PartialResult<Transaction> {
    let session = session.with_timeout_max(BROKER_TIMEOUT);
    let cluster = session.client.metadata(Topics::None).await?;
    let brokers: Vec<i32> = cluster.brokers.keys().copied().filter(|id| !silent.contains(id)).collect();
    let calls = brokers.iter().map(|&id| {
        let request = ListTransactionsRequest { producer_id_filters: producers.to_vec(), ..Default::default() };
        let session = session.clone();
        (id, move |_| async move { Some(of_broker(&session, id, &request).await) })
    });
    let mut responses = session.call_each(calls.collect::<Vec<_>>(), session.timeout).await;
    let (mut found, mut errors) = (Vec::new(), Vec::new());
    for id in brokers {
        match responses.remove(&id) {
            Some(Ok(Ok(transactions))) => found.extend(transactions),
            Some(Ok(Err(code))) => {
                errors.push(Error::from_code(&format!("the transactions of broker {id}"), code, None))
            }
            Some(Err(error)) => errors.push(error),
            None => errors
                .push(Error { kind: ErrorKind::Unreachable, ..Error::new(format!("broker {id} does not respond")) }),
        }
    }
    Ok((found, errors))
}

/// Finds the transactional id whose current transaction has this producer id and includes this partition.
pub(super) fn owner<'a>(
    transactions: &'a BTreeMap<String, Transaction>,
    producer_id: i64,
    place: &TopicPartition,
) -> Option<&'a Transaction> {
    transactions
        .values()
        .find(|transaction| transaction.producer_id == producer_id && transaction.partitions.contains(place))
}

/// Lists and describes the transactional ids that one broker coordinates. The inner error is the response's error code.
async fn of_broker(
    session: &Session,
    broker: i32,
    request: &ListTransactionsRequest,
) -> Result<Result<Vec<Transaction>, i16>, Error> {
    let response = session.call_broker(broker, request, 0..=2).await?;
    if response.error_code != ErrorCode::None.code() {
        return Ok(Err(response.error_code));
    }
    let ids: Vec<String> = response.transaction_states.into_iter().map(|listed| listed.transactional_id).collect();
    let mut found = Vec::new();
    for ids in ids.chunks(IDS_PER_REQUEST) {
        match describe_at(session, broker, ids.to_vec()).await? {
            Ok(described) => found.extend(described),
            Err(code) => return Ok(Err(code)),
        }
    }
    Ok(Ok(found))
}

/// Sends DescribeTransactions to one broker. Leaves out the transactional ids that do not exist.
async fn describe_at(
    session: &Session,
    broker: i32,
    transactional_ids: Vec<String>,
) -> Result<Result<Vec<Transaction>, i16>, Error> {
    let request = DescribeTransactionsRequest { transactional_ids, ..Default::default() };
    let response = session.call_broker(broker, &request, 0..=0).await?;
    let mut found = Vec::new();
    for described in response.transaction_states {
        match ErrorCode::from_code(described.error_code) {
            Some(ErrorCode::None) => found.push(Transaction::new(broker, described, session.env.clock.wall_ms())),
            Some(ErrorCode::TransactionalIdNotFound) => {}
            _ => return Ok(Err(described.error_code)),
        }
    }
    Ok(Ok(found))
}

/// Finds the coordinator of a transactional id, and describes the id there.
pub async fn describe(session: &Session, id: &str) -> Result<Transaction, Error> {
    let deadline = session.deadline();
    loop {
        let answer = match coordinator(session, id).await? {
            Ok(broker) => describe_at(session, broker, vec![id.to_owned()]).await?,
            Err(code) => Err(code),
        };
        match answer {
            Ok(mut found) => {
                let not_found = || Error::from_code(id, ErrorCode::TransactionalIdNotFound.code(), None);
                return found.pop().ok_or_else(not_found);
            }
            Err(code) if is_coordinator_error(code) && session.backoff(deadline).await => {}
            Err(code) => {
                let failure = Error::from_code(&format!("the coordinator of {id}"), code, None);
                return Err(match ErrorCode::from_code(code) {
                    Some(ErrorCode::CoordinatorNotAvailable) => failure.hint(REPLICATION),
                    _ => failure,
                });
            }
        }
    }
}

const REPLICATION: &str = "with one broker, transactions need transaction.state.log.replication.factor=1 on the broker";

pub(crate) async fn coordinator(session: &Session, id: &str) -> Result<Result<i32, i16>, Error> {
    let request = FindCoordinatorRequest { key: id.to_owned(), key_type: KEY_TYPE_TRANSACTION, ..Default::default() };

    // From version 4 on, FindCoordinator has a list of keys instead of one key.
    let response = session.call_any(&request, 1..=3).await?;
    Ok(match response.error_code {
        0 => Ok(response.node_id),
        code => Err(code),
    })
}
