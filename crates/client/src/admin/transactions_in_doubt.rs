//! Describes the transactions whose markers may be among the offsets that an operator gives up. It collects what the log
//! and the coordinators still know, and infers no outcome: a coordinator remembers only a producer's last transaction.
use std::fmt;

use private_api::repair::{TransactionInDoubt, TransactionPlace};
use record::TopicPartition;

use super::transactions::{self, Transaction};
use crate::Session;

pub struct DescribedDoubt {
    pub partition: TopicPartition,
    pub transaction: TransactionInDoubt,
    /// The producer's current or last transaction, unless its coordinator does not tell.
    pub last_of_producer: Option<Transaction>,
}

pub async fn describe(session: &Session, topic: &str, in_doubt: Vec<TransactionInDoubt>) -> Vec<DescribedDoubt> {
    if in_doubt.is_empty() {
        return Vec::new();
    }
    let producers: Vec<i64> = in_doubt.iter().map(|it| it.producer).collect();
    let known = transactions::available_without(session, &producers, &[]).await;
    let known = known.map(|(found, _)| found).unwrap_or_default();

    let describe = |transaction: TransactionInDoubt| DescribedDoubt {
        partition: TopicPartition::new(topic, transaction.place.partition),
        last_of_producer: known.iter().find(|it| it.producer_id == transaction.producer).cloned(),
        transaction,
    };
    in_doubt.into_iter().map(describe).collect()
}

impl fmt::Display for DescribedDoubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TransactionInDoubt { place, producer, first_offset, lost_start, .. } = &self.transaction;
        let TransactionPlace { partition, last_offset } = place;
        let id = self.last_of_producer.as_ref().map(|it| format!(" ({})", it.id)).unwrap_or_default();
        write!(
            f,
            "transaction {place} of producer {producer}{id} has records from offset {first_offset} to {last_offset} of \
             {}-{partition}, and may have ended among the offsets lost from {lost_start} on.",
            self.partition.topic
        )?;

        let has_later_records = self.transaction.has_later_records;
        if let Some((offset, commits)) = self.transaction.next_marker {
            let verb = if commits { "commits" } else { "aborts" };
            let records = if has_later_records { "later records" } else { "no later record" };
            return write!(
                f,
                " The producer has {records} before its next marker, at offset {offset}, which {verb} either this \
                 transaction or a later one."
            );
        }

        write!(f, " The producer has no later {} there.", if has_later_records { "marker" } else { "batch" })?;
        match &self.last_of_producer {
            Some(last) if last.partitions.contains(&self.partition) => {
                write!(f, " Its coordinator has a transaction in progress there: wait until that has ended.")
            }
            Some(last) => write!(
                f,
                " Its coordinator has the state {} for its last transaction, which is this one unless it has begun another.",
                last.state
            ),
            None => write!(f, " No coordinator has said how its last transaction has ended."),
        }
    }
}
