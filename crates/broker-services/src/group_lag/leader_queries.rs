//! Asks the leader of partitions, which may be this broker, for the bounds of their logs and for timestamps. A leader
//! that does not respond in time leaves them unknown.
use std::time::Duration;

use private_api::Query;
use private_api::groups::{ReadLogBounds, ReadRecordTimes, RecordTime};
use protocol::ErrorCode;
use record::BrokerId;

use super::local_logs;
use crate::broker::Broker;
use crate::channels::broker_channel::Purpose;
use crate::future_combinators::BoxedFuture;

/// A measurement must end before its caller gives up on this broker, which is after two seconds.
const TIMEOUT: Duration = Duration::from_millis(750);
/// A query has at most this many topics and partitions, and so stays below the size limit of queries.
const TOPICS_PER_QUERY_MAX: usize = 2000;
const PARTITIONS_PER_QUERY_MAX: usize = 50_000;

pub(super) async fn within_timeout(broker: &Broker, work: BoxedFuture<'_, ()>) {
    let clock = &broker.env.clock;
    tokio::select! { biased;
        () = work => {}
        () = clock.sleep_until(clock.now() + TIMEOUT) => {}
    }
}

/// The result follows the order of the query, and may end early.
pub(super) async fn log_bounds(broker: &Broker, leader: BrokerId, query: ReadLogBounds) -> Vec<Option<(i64, i64)>> {
    if leader == broker.node_id {
        return local_logs::log_bounds(broker, &query);
    }
    let mut bounds = Vec::new();
    let read = async {
        for part in split(query) {
            bounds.extend(match ask(broker, leader, &part).await {
                Ok(bounds) => bounds,
                Err(Some(ErrorCode::UnsupportedVersion)) => latest_offsets(broker, &part).await,
                Err(_) => return,
            });
        }
    };
    within_timeout(broker, Box::pin(read)).await;
    bounds
}

/// The result follows the order of the query, and may end early. A broker of Kafka returns no timestamps.
pub(super) async fn record_times(
    broker: &Broker,
    leader: BrokerId,
    query: &ReadRecordTimes,
) -> Vec<Option<RecordTime>> {
    if leader == broker.node_id {
        return local_logs::record_times(broker, query).await;
    }
    let mut times = Vec::new();
    within_timeout(broker, Box::pin(async { times = ask(broker, leader, query).await.unwrap_or_default() })).await;
    times
}

fn split(query: ReadLogBounds) -> Vec<ReadLogBounds> {
    let (mut parts, mut partitions) = (Vec::<ReadLogBounds>::new(), 0);
    for (topic, indexes) in &query.topics {
        for indexes in indexes.chunks(PARTITIONS_PER_QUERY_MAX) {
            partitions += indexes.len();
            match parts.last_mut() {
                Some(part) if part.topics.len() < TOPICS_PER_QUERY_MAX && partitions <= PARTITIONS_PER_QUERY_MAX => {
                    part.topics.push((topic.clone(), indexes.to_vec()));
                }
                _ => {
                    parts.push(ReadLogBounds { topics: vec![(topic.clone(), indexes.to_vec())] });
                    partitions = indexes.len();
                }
            }
        }
    }
    parts
}

/// Gets the high watermarks from a broker of Kafka or of an older release, by ListOffsets.
async fn latest_offsets(broker: &Broker, query: &ReadLogBounds) -> Vec<Option<(i64, i64)>> {
    let partitions =
        query.topics.iter().flat_map(|(topic, indexes)| indexes.iter().map(|&index| (topic.clone(), index)));
    let partitions: Vec<(String, i32)> = partitions.collect();
    let ends = broker.latest_offsets.find(partitions.clone()).await;
    partitions.iter().map(|partition| Some((0, ends.get(partition)?.ok()?.0))).collect()
}

/// The channel logs a connection that keeps failing, so the error is only the code of the leader's refusal.
async fn ask<Q: Query>(broker: &Broker, leader: BrokerId, query: &Q) -> Result<Q::Result, Option<ErrorCode>> {
    let request = connections::queries::request(query).map_err(|error| error.code)?;
    let response = broker.group_lag.broker_channel.call(leader, Purpose::GroupLag, &request, 0..=2).await;
    connections::queries::result::<Q>(leader.0, response.map_err(|_| None)?).map_err(|error| error.code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_queries_are_split_in_order_and_within_the_size_limit() {
        let long_names = (0..5000).map(|number| (format!("{number:0249}"), vec![0, 1]));
        let query = ReadLogBounds { topics: long_names.chain([("wide".to_owned(), (0..200_000).collect())]).collect() };
        let flat = |parts: &[ReadLogBounds]| -> Vec<(usize, i32)> {
            let topics = parts.iter().flat_map(|part| &part.topics);
            topics.flat_map(|(name, indexes)| indexes.iter().map(|&index| (name.parse().unwrap_or(0), index))).collect()
        };
        let parts = split(query.clone());
        assert!(flat(&parts) == flat(&[query]));
        let size = |part| connections::queries::request(part).unwrap().unknown_tagged_fields[0].value.len();
        assert!(parts.iter().all(|part| size(part) < private_api::REQUEST_BYTES_MAX));
    }
}
