//! Produces the records that share groups consume. Each value is a unique number.
use std::time::Duration;

use env::sim::SeededRng;
use protocol::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::{ErrorCode, Records};
use record::{BatchBuilder, Compression, Timestamp};

use super::{PARTITIONS, ShareGroupContext, TOPIC};
use crate::clients::retrying_client::{Destination, RetryingClient};
use crate::clients::shared_client_state::Phase;

const PRODUCE_VERSION: i16 = 9;
const RECORDS_MAX: usize = 12;

pub struct ShareGroupProducer {
    pub context: ShareGroupContext,
    pub calls: RetryingClient,
    pub chance: SeededRng,
}

impl ShareGroupProducer {
    pub async fn run(mut self) {
        self.context.shared.client_began();
        while self.context.shared.phase() == Phase::Load {
            self.write().await;
            let span = Duration::from_millis(self.chance.in_range(1..80));
            self.calls.pause(span).await;
        }
        self.context.shared.client_ended();
    }

    /// Retries one batch until it is acknowledged. Retries may create duplicates, which count as separate records.
    async fn write(&mut self) {
        let partition = self.chance.index(PARTITIONS);
        let mut batch = BatchBuilder::new(Compression::None);
        for _ in 0..=self.chance.index(RECORDS_MAX) {
            let now = Timestamp(self.context.shared.env.clock.wall_ms());
            let value = self.context.shared.next_mark();
            self.context.checker().record_produced(value, self.context.shared.now());
            batch.append(now, None, Some(&value.to_be_bytes()));
        }
        let data = PartitionProduceData {
            index: partition as i32,
            records: Some(Records::InMemory(batch.build().into())),
            ..Default::default()
        };
        let topic = TopicProduceData { name: TOPIC.to_owned(), partition_data: vec![data], ..Default::default() };
        let request = ProduceRequest { acks: -1, timeout_ms: 2_000, topic_data: vec![topic], ..Default::default() };
        let leader = Destination::Leader(partition);
        let asked = self.calls.retry(&leader, &request, PRODUCE_VERSION, u64::MAX, |answer| {
            answer.responses[0].partition_responses[0].error_code
        });
        match asked.await {
            // INVALID_TIMESTAMP is expected after a jump of the broker's clock.
            Err(_) | Ok((_, ErrorCode::None | ErrorCode::InvalidTimestamp)) => {}
            Ok((_, error)) => panic!("a Produce to partition {partition} got {error}"),
        }
    }
}
