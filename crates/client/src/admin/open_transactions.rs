//! Transactions that partition leaders report as open (DescribeProducers). One is hanging if no coordinator will end it,
//! as in `kafka-transactions.sh find-hanging`; then it can be aborted with a marker (KIP-664).
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::collections::Collect;
use protocol::ErrorCode;
use protocol::describe_producers_request::{DescribeProducersRequest, TopicRequest};
use protocol::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};
use record::TopicPartition;
use serde::Serialize;

use super::configs::{self, Resource, ResourceKind};
use super::transactions::{self, Transaction, is_longer, owner};
use super::{PartialResult, topics};
use crate::request_routing::by_topic;
use crate::{Error, Session, Topics, partition_name};

/// A transaction that is open on a partition. `read_committed` consumers cannot read beyond its start offset.
#[derive(Serialize)]
pub struct OpenTransaction {
    pub topic: String,
    pub partition: i32,
    pub start_offset: i64,
    #[serde(rename = "producer")]
    pub producer_id: i64,
    #[serde(rename = "epoch")]
    pub producer_epoch: i16,
    /// The seconds since the producer's last record on the partition.
    pub silent_s: i64,
    #[serde(skip)]
    last_record_ms: i64,
    /// The coordinator epoch in this producer's last marker on the partition, or -1 before the first marker.
    #[serde(skip)]
    coordinator_epoch: i32,
}

impl OpenTransaction {
    pub fn topic_partition(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }

    pub(super) fn is_among(&self, others: &[OpenTransaction]) -> bool {
        let key = |it: &OpenTransaction| (it.partition, it.start_offset, it.producer_id);
        others.iter().any(|other| other.topic == self.topic && key(other) == key(self))
    }
}

/// A transaction with its start offset in each of its partitions.
#[derive(Serialize)]
pub struct TransactionDescription {
    #[serde(flatten)]
    pub transaction: Transaction,
    pub partitions: Vec<TransactionStart>,
}

#[derive(Serialize)]
pub struct TransactionStart {
    pub topic: String,
    pub partition: i32,
    /// The offset of the transaction's first record in the partition, if it has written one.
    pub start_offset: Option<i64>,
}

/// Adds the start offsets to a transaction. Also returns the errors of the partitions that could not be described.
pub async fn with_start_offsets(
    session: &Session,
    transaction: Transaction,
) -> Result<(TransactionDescription, Vec<Error>), Error> {
    let (mut open, errors) = open_on(session, &transaction.partitions).await?;
    open.retain(|open| open.producer_id == transaction.producer_id);
    let start = |partition: &TopicPartition| {
        let start_offset = open.iter().find(|open| open.topic_partition() == *partition).map(|open| open.start_offset);
        TransactionStart { topic: partition.topic.to_string(), partition: partition.partition, start_offset }
    };
    Ok((TransactionDescription { partitions: transaction.partitions.iter().map(start).collect(), transaction }, errors))
}

/// Returns one broker's `transaction.max.timeout.ms`, or `None` if the caller may not describe its configs.
pub async fn timeout_max(session: &Session) -> Option<Duration> {
    const KEY: &str = "transaction.max.timeout.ms";
    let cluster = session.client.metadata(Topics::None).await.ok()?;
    let broker = Resource { kind: ResourceKind::Broker, name: cluster.brokers.keys().next()?.to_string() };
    let entries = configs::describe(session, &broker, Some(vec![KEY.to_owned()])).await.ok()?;
    entries.into_iter().find(|entry| entry.key == KEY)?.value?.parse().ok().map(Duration::from_millis)
}

/// Finds the hanging transactions that have written no record for longer than `idle`, in the named topics or in all.
pub async fn find_hanging(session: &Session, names: &[String], idle: Duration) -> PartialResult<OpenTransaction> {
    let partitions = if names.is_empty() {
        let cluster = session.client.metadata(Topics::All).await?;
        cluster
            .partitions()
            .map(|(topic, partition)| TopicPartition::new(topic.name.as_str(), partition.index))
            .collect()
    } else {
        topics::select_partitions(session, names, &[]).await?
    };
    let (mut found, mut errors) = open_on(session, &partitions).await?;
    let now_ms = session.env.clock.wall_ms();
    found.retain(|open| is_longer(now_ms - open.last_record_ms, idle));
    if found.is_empty() {
        return Ok((found, errors));
    }
    let producers: BTreeSet<i64> = found.iter().map(|open| open.producer_id).collect_set();
    let transactions = transactions::all(session, &[], &Vec::from_iter(producers)).await?;
    found.retain(|open| owner(&transactions, open.producer_id, &open.topic_partition()).is_none());
    if !found.is_empty() {
        require_coordinators(session).await?;
    }

    // A transaction that ended between the two requests is unknown to its coordinator too, but is no longer open.
    let partitions: Vec<TopicPartition> = found.iter().map(OpenTransaction::topic_partition).collect();
    let (still_open, more_errors) = open_on(session, &partitions).await?;
    found.retain(|open| open.is_among(&still_open));
    errors.extend(more_errors);
    Ok((found, errors))
}

/// Finds the open transaction that starts at `start_offset`.
pub async fn find(session: &Session, partition: &TopicPartition, start_offset: i64) -> Result<OpenTransaction, Error> {
    let all = on_partition(session, partition).await?;
    let starts: Vec<String> = all.iter().map(|open| open.start_offset.to_string()).collect();
    all.into_iter().find(|open| open.start_offset == start_offset).ok_or_else(|| {
        let message = format!("no transaction that is open on {} starts at {start_offset}", partition_name(partition));
        Error::not_found(message).hint(match starts.is_empty() {
            true => "none is open there".to_owned(),
            false => format!("transactions that are open there start at {}", starts.join(", ")),
        })
    })
}

/// Returns the transactional id whose coordinator will end the transaction, or `None` if the transaction is hanging.
pub async fn transactional_id(session: &Session, open: &OpenTransaction) -> Result<Option<String>, Error> {
    let transactions = transactions::all(session, &[], &[open.producer_id]).await?;
    match owner(&transactions, open.producer_id, &open.topic_partition()) {
        Some(transaction) => Ok(Some(transaction.id.clone())),
        None => require_coordinators(session).await.map(|()| None),
    }
}

/// Fails if a coordinator is known to be away, since no other broker lists the transactions that it may still commit.
async fn require_coordinators(session: &Session) -> Result<(), Error> {
    const TOPIC: &str = "__transaction_state";
    // Later requests are routed by this metadata, so it must have all topics.
    let cluster = session.client.metadata(Topics::All).await?;
    let Some(topic) = cluster.topic(TOPIC) else { return Ok(()) };
    let Some(leaderless) = topic.partitions.iter().find(|partition| partition.leader < 0) else { return Ok(()) };

    let message = format!("{TOPIC}/{} has no leader, and may have a transaction that still commits", leaderless.index);
    Err(Error::new(message).hint("start the brokers that `ottla cluster health` names".to_owned()))
}

/// Aborts a transaction on one partition by sending an abort marker to the leader. Retries while leaders change.
pub async fn abort(session: &Session, open: &OpenTransaction) -> Result<(), Error> {
    let deadline = session.deadline();
    loop {
        let code = write_marker(session, open).await?;
        match ErrorCode::from_code(code) {
            Some(ErrorCode::None) => return Ok(()),
            Some(error) if error.is_retriable() && session.backoff(deadline).await => {}
            _ => return Err(Error::from_code(&partition_name(&open.topic_partition()), code, None)),
        }
        // The marker may have been written despite the error, and a second marker would abort the producer's next
        // transaction.
        if !open.is_among(&on_partition(session, &open.topic_partition()).await?) {
            return Ok(());
        }
    }
}

/// Writes the marker that Kafka's `AbortTransactionHandler` would write. Returns the error code.
async fn write_marker(session: &Session, open: &OpenTransaction) -> Result<i16, Error> {
    let topic = WritableTxnMarkerTopic {
        name: open.topic.clone(),
        partition_indexes: vec![open.partition],
        ..Default::default()
    };
    let marker = WritableTxnMarker {
        producer_id: open.producer_id,
        producer_epoch: open.producer_epoch,
        transaction_result: false,
        topics: vec![topic],
        // The stored coordinator epoch is -1 before the first marker. Epoch 0 is the lowest valid one, so it fences no
        // coordinator.
        coordinator_epoch: open.coordinator_epoch.max(0),
        // Transaction version 2 would require the marker's producer epoch to be higher than the transaction's.
        transaction_version: 0,
        ..Default::default()
    };
    let request = WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() };
    let leader = session.client.cluster().leader(&open.topic_partition());
    let response = session.call_broker(leader, &request, 1..=2).await?;
    let topics = response.markers.into_iter().flat_map(|marker| marker.topics);
    let answer = topics.flat_map(|topic| topic.partitions).next();
    Ok(answer.map_or(ErrorCode::UnknownServerError.code(), |partition| partition.error_code))
}

async fn on_partition(session: &Session, partition: &TopicPartition) -> Result<Vec<OpenTransaction>, Error> {
    let (open, errors) = open_on(session, std::slice::from_ref(partition)).await?;
    errors.into_iter().next().map_or(Ok(open), Err)
}

/// Limits the size of a DescribeProducers response, which lists every producer that wrote to a partition within a day.
const PARTITIONS_PER_REQUEST: usize = 500;

/// Finds the transactions that are open on `partitions`. A partition that has been deleted has none.
pub(super) async fn open_on(session: &Session, partitions: &[TopicPartition]) -> PartialResult<OpenTransaction> {
    let deadline = session.deadline();
    let (mut open, mut failed) = (Vec::new(), BTreeMap::new());
    let mut pending: BTreeSet<TopicPartition> = partitions.iter().cloned().collect_set();
    while !pending.is_empty() {
        let cluster = session.topics_of(&pending).await?;
        pending.retain(|it| {
            cluster.topic(&it.topic).is_some_and(|topic| topic.error != ErrorCode::UnknownTopicOrPartition)
        });
        for (leader, partitions) in cluster.by_leader(&pending) {
            for chunk in partitions.chunks(PARTITIONS_PER_REQUEST) {
                failed.extend(describe_producers(session, leader, chunk, &mut open).await?);
            }
        }
        pending.clear();
        if failed.values().any(|code| code.is_retriable()) && session.backoff(deadline).await {
            pending.extend(failed.extract_if(.., |_, code| code.is_retriable()).map(|(partition, _)| partition));
        }
    }
    // Report one error for each topic and error code, since a cluster may have thousands of partitions.
    let mut by_reason: BTreeMap<(String, i16), Vec<String>> = BTreeMap::new();
    for (TopicPartition { topic, partition }, code) in failed {
        by_reason.entry((topic.to_string(), code.code())).or_default().push(partition.to_string());
    }
    let error = |((topic, code), indexes): (_, Vec<String>)| {
        Error::from_code(&format!("{topic}/{}", indexes.join(",")), code, None)
    };
    Ok((open, by_reason.into_iter().map(error).collect()))
}

/// Sends DescribeProducers to one leader and adds the transactions to `open`. Returns the partitions that have an error.
async fn describe_producers(
    session: &Session,
    leader: i32,
    partitions: &[&TopicPartition],
    open: &mut Vec<OpenTransaction>,
) -> Result<Vec<(TopicPartition, ErrorCode)>, Error> {
    let all_fail = |code: ErrorCode| Ok(partitions.iter().map(|&partition| (partition.clone(), code)).collect());
    if leader < 0 {
        return all_fail(ErrorCode::LeaderNotAvailable);
    }
    let topic = |name, partition_indexes| TopicRequest { name, partition_indexes, ..Default::default() };
    let topics = by_topic(partitions.iter().copied(), |one| one.partition, topic);
    let response =
        match session.call_broker(leader, &DescribeProducersRequest { topics, ..Default::default() }, 0..=0).await {
            Ok(response) => response,
            Err(error) if error.is_retriable() => return all_fail(ErrorCode::NetworkException),
            Err(error) => return Err(error.into()),
        };
    let (mut failed, now_ms) = (Vec::new(), session.env.clock.wall_ms());
    for topic in response.topics {
        for partition in topic.partitions {
            let code = ErrorCode::from_code(partition.error_code).unwrap_or(ErrorCode::UnknownServerError);
            if code.is_error() {
                failed.push((TopicPartition::new(topic.name.as_str(), partition.partition_index), code));
                continue;
            }
            let producers = partition.active_producers.iter().filter(|producer| producer.current_txn_start_offset >= 0);
            open.extend(producers.map(|producer| OpenTransaction {
                topic: topic.name.clone(),
                partition: partition.partition_index,
                start_offset: producer.current_txn_start_offset,
                producer_id: producer.producer_id,
                // DescribeProducers has 32 bits for the producer epoch, and all other messages have 16.
                producer_epoch: producer.producer_epoch as i16,
                silent_s: (now_ms - producer.last_timestamp).max(0) / 1000,
                last_record_ms: producer.last_timestamp,
                coordinator_epoch: producer.coordinator_epoch,
            }));
        }
    }
    Ok(failed)
}
