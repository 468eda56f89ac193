//! The open transactions that hold `read_committed` consumers back, each with its transactional id.
use std::collections::{BTreeMap, BTreeSet};

use env::collections::Collect;
use private_api::unstable_partitions::{ListUnstablePartitions, PARTITIONS_MAX};
use protocol::ErrorCode;
use record::TopicPartition;

use super::open_transactions::{OpenTransaction, open_on};
use super::transactions::{self, Transaction};
use super::{PartialResult, permissions};
use crate::inspect::{self, BROKER_TIMEOUT};
use crate::{Error, Session, Topics};

/// Few transactions last longer than a producer's default `transaction.timeout.ms`.
const LONG_SECONDS: i64 = 60;

pub struct BlockingTransaction {
    pub open: OpenTransaction,
    /// The offsets from the transaction's start to the high watermark. Kafka's brokers do not tell them.
    pub records_held_back: Option<i64>,
    pub owner: Owner,
}

pub enum Owner {
    /// The coordinator of this transactional id will end the transaction, at the latest after its timeout.
    InProgress { transactional_id: String, age_ms: Option<i64>, timeout_ms: i32 },
    /// No coordinator has the transaction in progress under an id that the caller may describe.
    None,
    /// A coordinator has not responded.
    Unknown,
}

/// Returns the transactions that have been open for a minute. This is polled, so it returns none instead of waiting for
/// a broker that hangs, or of sending a request that would be denied and logged.
pub async fn long_open(session: &Session) -> Result<Vec<BlockingTransaction>, Error> {
    let session = &session.with_timeout_max(BROKER_TIMEOUT);
    let mut topics = BTreeSet::new();
    for response in inspect::ask_all(session, &ListUnstablePartitions {}).await?.into_values() {
        topics.extend(response?.partitions.into_iter().map(|partition| partition.topic));
    }
    if topics.is_empty() || !permissions::may_read_topics(session, &Vec::from_iter(topics)).await? {
        return Ok(Vec::new());
    }
    let (mut found, _) = Box::pin(list(session)).await?;
    found.retain(|it| match it.owner {
        Owner::InProgress { age_ms, .. } => age_ms.is_some_and(|age_ms| age_ms >= LONG_SECONDS * 1000),
        Owner::None | Owner::Unknown => it.open.silent_s >= LONG_SECONDS,
    });
    Ok(found)
}

pub async fn list(session: &Session) -> PartialResult<BlockingTransaction> {
    let session = &session.with_timeout_max(BROKER_TIMEOUT);
    let (mut errors, responses) = (Vec::new(), inspect::ask_all(session, &ListUnstablePartitions {}).await?);
    let (mut high_watermarks, mut of_kafka, mut silent) = (BTreeMap::new(), Vec::new(), Vec::new());
    for (broker, response) in responses {
        match response {
            Ok(unstable) => {
                if unstable.count > unstable.partitions.len() {
                    let count = unstable.count;
                    errors.push(Error::new(format!(
                        "broker {broker} has open transactions on {count} partitions; these are the {PARTITIONS_MAX} \
                         with the most records held back"
                    )));
                }
                for it in unstable.partitions {
                    high_watermarks.insert(TopicPartition::new(it.topic, it.partition), Some(it.high_watermark));
                }
            }
            Err(error) if error.code == Some(ErrorCode::UnsupportedVersion) => of_kafka.push(broker),
            Err(error) => {
                silent.push(broker);
                errors.push(error);
            }
        }
    }
    if !of_kafka.is_empty() {
        let cluster = session.client.metadata(Topics::All).await?;
        for (topic, partition) in cluster.partitions().filter(|(_, it)| of_kafka.contains(&it.leader)) {
            high_watermarks.insert(TopicPartition::new(topic.name.as_str(), partition.index), None);
        }
    }
    let (mut found, more_errors) = open_on(session, &Vec::from_iter(high_watermarks.keys().cloned())).await?;
    errors.extend(more_errors);
    if found.is_empty() {
        return Ok((Vec::new(), errors));
    }
    let producers: BTreeSet<i64> = found.iter().map(|open| open.producer_id).collect_set();
    let (known, failures) = transactions::available_without(session, &Vec::from_iter(producers), &silent).await?;
    let is_complete = failures.is_empty() && silent.is_empty();
    errors.extend(failures);
    let mut owners = BTreeMap::<(i64, TopicPartition), &Transaction>::new();
    for transaction in &known {
        owners.extend(transaction.partitions.iter().map(|it| ((transaction.producer_id, it.clone()), transaction)));
    }
    let owner_of = |open: &OpenTransaction| owners.get(&(open.producer_id, open.topic_partition()));

    // A transaction that ended between the two requests is unknown to its coordinator too, but is no longer open.
    let unowned: Vec<_> = found.iter().filter(|it| owner_of(it).is_none()).map(|it| it.topic_partition()).collect();
    let (still_open, more_errors) = open_on(session, &unowned).await?;
    errors.extend(more_errors);
    found.retain(|open| owner_of(open).is_some() || open.is_among(&still_open));
    let blocking = |open: OpenTransaction| {
        let owner = match owner_of(&open) {
            Some(it) => {
                Owner::InProgress { transactional_id: it.id.clone(), age_ms: it.age_ms, timeout_ms: it.timeout_ms }
            }
            None if is_complete => Owner::None,
            None => Owner::Unknown,
        };
        let high_watermark = high_watermarks.get(&open.topic_partition()).copied().flatten();
        BlockingTransaction {
            records_held_back: high_watermark.map(|end| (end - open.start_offset).max(0)),
            open,
            owner,
        }
    };
    Ok((found.into_iter().map(blocking).collect(), errors))
}
