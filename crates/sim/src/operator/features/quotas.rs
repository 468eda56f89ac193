//! Client quotas. All clients are metered, and one producer writes as fast as it can. Every leader must throttle it
//! once it has used its quota, and must delay its next request although the producer ignores the throttle time.
use std::ops::Range;
use std::time::Duration;

use protocol::Records;
use protocol::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use record::{BatchBuilder, Compression, Timestamp};

use super::Feature;
use crate::clients::connection::{BrokerConnection, ConnectionError};
use crate::operator::tiering::user::{TIMEOUT_MS, User};
use crate::operator::tiering::workloads::{Attempt, Workload};
use crate::operator::workload::PRODUCE_VERSION;
use crate::operator::write_history::PartitionName;

pub const NOT_THROTTLED: &str = "a producer exceeds its quota";
pub const REMOVE_QUOTA: &str = "ottla quota unset --client-id greedy";
const CLIENT_ID: &str = "greedy";
const METERED: PartitionName = PartitionName("metered", 0);
const BYTES_PER_SECOND: u64 = 1_024;
const VALUE: [u8; 1_024] = [0; 1_024];
/// A broker measures a rate over 11 samples of a second, and keeps a sample until its end is that old.
const WINDOW: Duration = Duration::from_secs(12);

pub struct GreedyProducer;

pub fn commands() -> [String; 3] {
    [
        format!("ottla topic create {} --partitions 1", METERED.0),
        "ottla quota set --default-client-id producer_byte_rate=10MiB consumer_byte_rate=10MiB".to_owned(),
        format!("ottla quota set --client-id {CLIENT_ID} producer_byte_rate={BYTES_PER_SECOND}"),
    ]
}

impl Workload for GreedyProducer {
    fn pause_ms(&self) -> Range<u64> {
        4_000..15_000
    }

    fn step<'a>(&'a mut self, user: &'a mut User) -> Attempt<'a> {
        Box::pin(async move {
            let leader = user.partition(METERED)?.leader.ok_or("the metered partition has no leader")?;
            produce_until_throttled(user, leader.0).await.map_err(|error| format!("the greedy producer: {error}"))
        })
    }

    fn check<'a>(&'a mut self, user: &'a mut User) -> Attempt<'a> {
        self.step(user)
    }
}

/// All requests use one connection, since a broker that restarts forgets the rate.
async fn produce_until_throttled(user: &mut User, leader: i32) -> Result<(), ConnectionError> {
    let mut connection = BrokerConnection::connect(&user.hosts.client_env(), user.hosts.address(leader)).await?;
    connection.client_id = CLIENT_ID;
    let request = produce_request(METERED.0, user.client.wall_ms());
    let began = user.world.now();

    let mut accepted_bytes = 0;
    while user.world.now() - began < WINDOW {
        let sent = user.world.now();
        let response = connection.call(&request, PRODUCE_VERSION).await?;
        if response.responses[0].partition_responses[0].error_code != 0 {
            return Err(ConnectionError::WrongBroker);
        }

        let throttle = Duration::from_millis(response.throttle_time_ms as u64);
        if !throttle.is_zero() {
            connection.response_timeout += throttle;
            connection.call(&request, PRODUCE_VERSION).await?;
            let delay = user.world.now() - sent;
            if delay < throttle {
                user.model.report(NOT_THROTTLED, format!("broker {leader} waits {delay:?} of {throttle:?}"));
            }
            user.event_log.count(Feature::Quotas.evidence(), 1);
            return Ok(());
        }

        accepted_bytes += VALUE.len() as u64;
        let elapsed = user.world.now() - began;
        if accepted_bytes > (elapsed + WINDOW).as_secs() * BYTES_PER_SECOND {
            user.model.report(NOT_THROTTLED, format!("broker {leader} takes {accepted_bytes} bytes in {elapsed:?}"));
            return Ok(());
        }
    }
    // A slow disk has kept the producer below its quota.
    Err(ConnectionError::Timeout)
}

/// Builds a request with one record for the topic's first partition.
pub fn produce_request(topic: &str, timestamp_ms: i64) -> ProduceRequest {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.append(Timestamp(timestamp_ms), None, Some(&VALUE));

    let records = Some(Records::InMemory(batch.build().into()));
    let partition_data = vec![PartitionProduceData { index: 0, records, ..Default::default() }];
    let topic_data = vec![TopicProduceData { name: topic.to_owned(), partition_data, ..Default::default() }];
    ProduceRequest { acks: -1, timeout_ms: TIMEOUT_MS, topic_data, ..Default::default() }
}
