//! Handles ListTransactions and DescribeTransactions (KIP-664), like Kafka's `TransactionStateManager`.
use std::collections::BTreeSet;

use broker_services::required_acl_permissions::On;
use coordinator::transaction::{Transaction, TransactionState as State};
use data_plane::request_context::{Call, RequestResult};
use env::collections::Collect;
use protocol::ErrorCode;
use protocol::describe_transactions_request::DescribeTransactionsRequestView;
use protocol::describe_transactions_response::{DescribeTransactionsResponse, TopicData, TransactionState};
use protocol::list_transactions_request::ListTransactionsRequestView;
use protocol::list_transactions_response::{self, ListTransactionsResponse};

/// Kafka's transaction states that do not exist here. They are valid in a state filter but match nothing.
const NEVER_LISTED: [&str; 2] = ["Dead", "PrepareEpochFence"];

pub async fn list(call: Call) -> RequestResult {
    let request: ListTransactionsRequestView<'_> = call.request()?;
    // The pattern has RE2 syntax, as in Kafka.
    let pattern = request.transactional_id_pattern.unwrap_or("");
    if !metadata::is_pattern(pattern) {
        let error_code = ErrorCode::InvalidRegularExpression.code();
        return call.reply(&ListTransactionsResponse { error_code, ..Default::default() });
    }
    let is_known = |name: &str| State::ALL.iter().any(|state| state.name() == name) || NEVER_LISTED.contains(&name);
    let mut seen = BTreeSet::new();
    let unknown = request.state_filters.iter().filter(|state| !is_known(state) && seen.insert(*state));
    let unknown_state_filters = unknown.map(str::to_owned).collect();
    let states: BTreeSet<&str> = request.state_filters.iter().collect_set();
    let producers: BTreeSet<i64> = request.producer_id_filters.iter().collect_set();
    let now_ms = call.broker.env.clock.wall_ms();
    let is_wanted = |transaction: &Transaction| {
        (states.is_empty() || states.contains(transaction.state.name()))
            && (producers.is_empty() || producers.contains(&transaction.producer.id.0))
            && (request.duration_filter < 0 || now_ms - transaction.started_ms > request.duration_filter)
    };
    let mut response = ListTransactionsResponse { unknown_state_filters, ..Default::default() };
    match call.broker.transactions.list(is_wanted) {
        Err(error) => response.error_code = error.code(),
        Ok(mut found) => {
            found.retain(|(id, _)| call.may(On::TransactionalId(id)));
            // The pattern is matched outside the coordinators' locks, because it may be slow.
            if !pattern.is_empty() {
                let pattern = metadata::Pattern::new(pattern);
                found.retain(|(id, _)| pattern.matches_whole(id));
            }
            let listed = found.into_iter().map(|(id, transaction)| list_transactions_response::TransactionState {
                transactional_id: id.to_string(),
                producer_id: transaction.producer.id.0,
                transaction_state: transaction.state.name().to_owned(),
                ..Default::default()
            });
            response.transaction_states = listed.collect();
        }
    }
    call.reply(&response)
}

pub async fn describe(call: Call) -> RequestResult {
    let request: DescribeTransactionsRequestView<'_> = call.request()?;
    let mut list =
        call.list(|transaction_states| DescribeTransactionsResponse { transaction_states, ..Default::default() });
    for id in request.transactional_ids {
        let described = call.check(On::TransactionalId(id)).and_then(|()| match id.is_empty() {
            true => Err(ErrorCode::InvalidRequest),
            false => call.broker.transactions.describe(id),
        });
        let state = match described {
            Ok(mut transaction) => {
                transaction.partitions.retain(|topic, _| call.may(On::Topic(topic)));
                describe_one(id, transaction)
            }
            Err(error) => {
                TransactionState { error_code: error.code(), transactional_id: id.to_owned(), ..Default::default() }
            }
        };
        list.push(state).await?;
    }
    call.reply_with_list(list)
}

fn describe_one(id: &str, transaction: Transaction) -> TransactionState {
    let topic = |(topic, indexes): (String, BTreeSet<i32>)| TopicData {
        topic,
        partitions: indexes.into_iter().collect(),
        ..Default::default()
    };
    TransactionState {
        transactional_id: id.to_owned(),
        transaction_state: transaction.state.name().to_owned(),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_start_time_ms: transaction.started_ms,
        producer_id: transaction.producer.id.0,
        producer_epoch: transaction.producer.epoch.0,
        topics: transaction.partitions.into_iter().map(topic).collect(),
        ..Default::default()
    }
}
