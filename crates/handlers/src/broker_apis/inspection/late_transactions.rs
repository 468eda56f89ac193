//! Responds to the queries by which a health check finds hanging transactions.
use std::time::Duration;

use data_plane::request_context::Call;
use metadata::TRANSACTION_STATE_TOPIC;
use private_api::late_transactions::{
    CoordinatedTransactions, FindCoordinatedTransactions, LateTransaction, ListLateTransactions, TRANSACTIONS_MAX,
};

use super::activity::{check_cluster, each_replica};
use super::refusal::Refusal;

/// A younger transaction may be unknown to a coordinator that has been replaced, and has not learned that yet.
const IDLE_MAX: Duration = Duration::from_secs(60);

pub(super) async fn list(call: &Call, _: ListLateTransactions) -> Result<Vec<LateTransaction>, Refusal> {
    check_cluster(call)?;
    let idle_max = call.broker.transactions.timeout_max().min(IDLE_MAX);
    let late_ms = call.broker.env.clock.wall_ms() - idle_max.as_millis() as i64;
    let now = call.broker.env.clock.now();

    // The list is ordered by the records that each transaction holds back, the most first.
    let mut found: Vec<(i64, LateTransaction)> = Vec::new();
    each_replica(call, &mut |replica| {
        let Some(ends) = replica.ends(None).ok().filter(|it| it.last_stable_offset < it.high_watermark) else { return };
        if replica.link_role().is_mirror() {
            return;
        }
        // The marker may be among damaged records, and come back when they are repaired.
        if replica.log().faulty_ranges().iter().any(|range| range.end > ends.last_stable_offset) {
            return;
        }

        let name = replica.name();
        for (producer, start, last_timestamp) in replica.log().open_transactions() {
            // The producer chooses the timestamp, which may lie ahead.
            let open_for = call.broker.late_transactions.open_for(name, start, now);
            if last_timestamp.0 >= late_ms && open_for <= idle_max {
                continue;
            }

            let held_back = ends.high_watermark.0 - start.0;
            let topic = name.topic.to_string();
            let late =
                LateTransaction { topic, partition: name.partition, start_offset: start.0, producer: producer.0 };
            let place = found.partition_point(|(other, _)| *other >= held_back);
            found.insert(place, (held_back, late));
            found.truncate(TRANSACTIONS_MAX);
        }
    })
    .await;
    Ok(found.into_iter().map(|(_, late)| late).collect())
}

pub(super) async fn find_coordinated(
    call: &Call,
    query: FindCoordinatedTransactions,
) -> Result<CoordinatedTransactions, Refusal> {
    check_cluster(call)?;
    if query.transactions.len() > TRANSACTIONS_MAX {
        return Err(Refusal::invalid(format!("a query may name at most {TRANSACTIONS_MAX} transactions")));
    }

    let mut in_progress = Vec::new();
    let coordinators = call.broker.transactions.each_loaded(|known| {
        let is_part = |late: &&LateTransaction| {
            known.producer.id.0 == late.producer
                && known.partitions.get(&late.topic).is_some_and(|indexes| indexes.contains(&late.partition))
        };
        in_progress.extend(query.transactions.iter().filter(is_part).cloned());
    })?;

    let image = call.broker.image();
    let coordinator_count = image.topics.by_name(TRANSACTION_STATE_TOPIC).map_or(0, |it| it.partitions.iter().count());
    Ok(CoordinatedTransactions { in_progress, coordinators, coordinator_count })
}
