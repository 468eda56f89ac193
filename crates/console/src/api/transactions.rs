//! The routes of transactions: the transactional ids, the open transactions that hold readers back, and their abort.
use client::admin::blocking_transactions::{self, BlockingTransaction, Owner};
use client::admin::transactions::{self, Transaction};
use client::admin::{change_risks, open_transactions, topics};
use client::inspect::{self, BROKER_TIMEOUT};
use client::{Session, partition_name};
use private_api::unstable_partitions::{ListUnstablePartitions, UnstablePartition};
use serde::{Deserialize, Serialize};

use crate::{ApiError, Caller, Change, Command, Int64, NoArguments, Order, Outcome, Page, Paging, Routes};

/// The most partitions that are named for one transaction.
const PARTITIONS_MAX: usize = 20;

pub fn routes(api: &mut Routes) {
    api.list("/transactions", "List the transactional ids with their current or last transaction", list);
    api.list("/transactions/open", "List the open transactions that hold read_committed consumers back", list_open);
    api.write("/transactions/abort", "Abort an open transaction on one partition", abort);
}

/// The partitions in which a transaction is open. It only explains other results, which name the brokers that are down.
pub(super) async fn unstable_partitions(session: &Session) -> Vec<UnstablePartition> {
    let responses = Box::pin(inspect::ask_all(session, &ListUnstablePartitions {})).await.unwrap_or_default();
    responses.into_values().flatten().flat_map(|response| response.partitions).collect()
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct TransactionRow {
    transactional_id: String,
    /// Kafka's name of the state, such as `Ongoing` or `CompleteCommit`.
    state: String,
    coordinator: i32,
    producer_id: Int64,
    producer_epoch: i16,
    timeout_ms: i32,
    /// How long the transaction has been in progress. It is null once it has ended.
    age_ms: Option<i64>,
    /// The first 20 of the partitions that still lack the transaction's marker, as in `orders/3`.
    partitions: Vec<String>,
    partition_count: usize,
}

const ORDERS: &[Order<Transaction>] = &[
    ("transactional_id", |a, b| a.id.cmp(&b.id)),
    ("age_ms", |a, b| a.age_ms.cmp(&b.age_ms)),
    ("producer_id", |a, b| a.producer_id.cmp(&b.producer_id)),
    ("state", |a, b| a.state.cmp(&b.state)),
];

async fn list(caller: Caller, _: NoArguments, paging: Paging) -> Result<Page<TransactionRow>, ApiError> {
    let (mut all, problems) = transactions::available(&caller.session).await?;
    all.retain(|transaction| paging.matches(&transaction.id));
    Ok(paging.page(all, ORDERS)?.problems(problems).map(|it| TransactionRow {
        partitions: it.partitions.iter().take(PARTITIONS_MAX).map(partition_name).collect(),
        partition_count: it.partitions.len(),
        transactional_id: it.id,
        state: it.state,
        coordinator: it.coordinator,
        producer_id: it.producer_id.into(),
        producer_epoch: it.producer_epoch,
        timeout_ms: it.timeout_ms,
        age_ms: it.age_ms,
    }))
}

/// A transaction that is open on a partition. Consumers with `read_committed` cannot read beyond its start offset.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct OpenTransactionRow {
    topic: String,
    partition: i32,
    start_offset: Int64,
    /// The offsets from the start offset to the high watermark. It is null if the leader runs Kafka.
    records_held_back: Option<Int64>,
    producer_id: Int64,
    producer_epoch: i16,
    /// The seconds since the timestamp of the producer's last record on the partition.
    silent_seconds: i64,
    state: OpenState,
    transactional_id: Option<String>,
    /// How long the transaction has been in progress. Its coordinator aborts it at `timeout_ms`.
    age_ms: Option<i64>,
    timeout_ms: Option<i32>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum OpenState {
    /// A coordinator will end the transaction.
    InProgress,
    /// No transactional id that the caller may describe has the transaction in progress. If there is no other, it hangs.
    NoOwner,
    /// A coordinator has not responded.
    Unknown,
}

const OPEN_ORDERS: &[Order<OpenTransactionRow>] = &[
    ("topic", |a, b| (&a.topic, a.partition, a.start_offset).cmp(&(&b.topic, b.partition, b.start_offset))),
    ("age_ms", |a, b| a.age_ms.unwrap_or(i64::MAX).cmp(&b.age_ms.unwrap_or(i64::MAX))),
    ("records_held_back", |a, b| a.records_held_back.cmp(&b.records_held_back)),
    ("transactional_id", |a, b| a.transactional_id.cmp(&b.transactional_id)),
];

async fn list_open(caller: Caller, _: NoArguments, paging: Paging) -> Result<Page<OpenTransactionRow>, ApiError> {
    let (found, problems) = Box::pin(blocking_transactions::list(&caller.session)).await?;
    let row = |BlockingTransaction { open, records_held_back, owner }| {
        let (state, transactional_id, age_ms, timeout_ms) = match owner {
            Owner::InProgress { transactional_id, age_ms, timeout_ms } => {
                (OpenState::InProgress, Some(transactional_id), age_ms, Some(timeout_ms))
            }
            Owner::None => (OpenState::NoOwner, None, None, None),
            Owner::Unknown => (OpenState::Unknown, None, None, None),
        };
        OpenTransactionRow {
            topic: open.topic,
            partition: open.partition,
            start_offset: open.start_offset.into(),
            records_held_back: records_held_back.map(Int64),
            producer_id: open.producer_id.into(),
            producer_epoch: open.producer_epoch,
            silent_seconds: open.silent_s,
            state,
            transactional_id,
            age_ms,
            timeout_ms,
        }
    };
    let mut rows: Vec<OpenTransactionRow> = found.into_iter().map(row).collect();
    rows.retain(|row| row.transactional_id.iter().chain([&row.topic]).any(|name| paging.matches(name)));
    Ok(paging.page(rows, OPEN_ORDERS)?.problems(problems))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct AbortTransaction {
    topic: String,
    partition: i32,
    /// The offset at which the transaction starts. It names this transaction, and never the producer's next one.
    start_offset: Int64,
}

async fn abort(caller: Caller, arguments: AbortTransaction) -> Result<Outcome, ApiError> {
    let (session, AbortTransaction { topic, partition, start_offset }) = (&caller.session, arguments);
    let place = topics::select_partitions(session, std::slice::from_ref(&topic), &[partition]).await?.remove(0);
    let open = open_transactions::find(session, &place, start_offset.0).await?;
    let owner = match open_transactions::transactional_id(&session.with_timeout_max(BROKER_TIMEOUT), &open).await {
        Ok(None) => None,
        Ok(Some(id)) => Some(format!(
            "It is not hanging: {id} has it in progress, and may still commit its other partitions. The producer would \
             not learn that these records are lost."
        )),
        // A broken coordinator may be the reason for the abort, so this is no error.
        Err(error) => Some(format!("It is unknown whether the transaction is hanging: {error}.")),
    };
    let loss = change_risks::of_abort(session, &open).await;
    if !caller.is_dry_run {
        open_transactions::abort(session, &open).await?;
    }
    let command = Command::new("transaction abort").flag("--topic", topic).flag("--partition", partition);
    let name = partition_name(&place);
    let summary = format!("Abort the transaction that starts at offset {start_offset} of {name}.");
    let subject = format!("producer {} on {name}", open.producer_id);
    Ok(Outcome::new(&caller, summary, command.flag("--start-offset", start_offset))
        .changes([Change { subject, before: Some("open".to_owned()), after: Some("aborted".to_owned()) }])
        .warnings(owner.into_iter().chain([loss])))
}
