//! The clients that write records, offsets and transactions while a simulated administrator works on the cluster, and
//! record what was acknowledged. They write little, to keep each seed fast.
use std::ops::Range;
use std::time::Duration;

use env::sim::{SeededRng, World};
use protocol::end_txn_request::EndTxnRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::{ErrorCode, Records};
use record::{BatchBuilder, Compression, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::client::Client;
use super::hosts::Hosts;
use super::write_history::{
    BUSY, COMPACTED, OFFSETS, PartitionName, TRANSACTION_STATE, TRANSACTIONAL, TransactionOutcome, WriteHistory,
    WriteId,
};

const VALUE: &[u8] = b"value";
pub const PRODUCE_VERSION: i16 = 12;
pub const OFFSET_COMMIT_VERSION: i16 = 8;
pub const INIT_PRODUCER_ID_VERSION: i16 = 4;
pub const END_TXN_VERSION: i16 = 5;
/// No simulated outage lasts this long, so only a wrong clock can make a transaction time out.
const TRANSACTION_TIMEOUT_MS: i32 = 900_000;

struct Writer {
    world: World,
    client: Client,
    history: WriteHistory,
    chance: SeededRng,
}

pub fn start(world: &World, hosts: &Hosts, history: &WriteHistory, chance: &mut SeededRng) {
    let mut writer = || {
        let client = Client::new(world, hosts, chance.fork());
        Writer { world: world.clone(), client, history: history.clone(), chance: chance.fork() }
    };
    let spawn = world.env().spawn;
    spawn.task("records", Box::pin(writer().write_records()));
    spawn.task("offsets", Box::pin(writer().commit_offsets()));
    spawn.task("transactions", Box::pin(writer().run_transactions()));
}

/// Sends one record once. Returns whether it was acknowledged.
pub async fn write(client: &mut Client, history: &WriteHistory, place: PartitionName) -> bool {
    write_value(client, history, place, VALUE).await
}

pub async fn write_value(client: &mut Client, history: &WriteHistory, place: PartitionName, value: &[u8]) -> bool {
    produce(client, history, place, (history.next_mark(place), value), None).await
}

/// Produces one record. `transaction` has the producer id and epoch if the record is transactional.
async fn produce(
    client: &mut Client,
    history: &WriteHistory,
    place: PartitionName,
    (mark, value): (WriteId, &[u8]),
    transaction: Option<(i64, i16)>,
) -> bool {
    let mut batch = BatchBuilder::new(Compression::None);
    if let Some((id, epoch)) = transaction {
        batch = batch.with_producer(ProducerId(id), ProducerEpoch(epoch), Sequence(0), true);
    }
    let is_tombstone = place == COMPACTED && mark.0.is_multiple_of(5);
    let (key, value, text) = (mark.key().to_string(), (!is_tombstone).then_some(value), mark.to_string());
    batch.append_with_headers(Timestamp(client.wall_ms()), Some(key.as_bytes()), value, &[(text.as_bytes(), None)]);
    let records = Some(Records::InMemory(batch.build().into()));
    let partition_data = vec![PartitionProduceData { index: place.1, records, ..Default::default() }];
    let request = ProduceRequest {
        transactional_id: transaction.map(|_| transactional_id(mark)),
        acks: -1,
        timeout_ms: 2_500,
        topic_data: vec![TopicProduceData { name: place.0.to_owned(), partition_data, ..Default::default() }],
        ..Default::default()
    };
    let sent = client.call_leader(place, &request, PRODUCE_VERSION, |response| {
        response.responses[0].partition_responses[0].error_code
    });
    let Ok(response) = sent.await else { return false };
    history.acknowledged(mark, response.responses[0].partition_responses[0].base_offset);
    true
}

/// The transactional id for one write. The simulated disk finds a record by the text of its `WriteId`, so the
/// transactional id must not contain that text, or the transaction state would be mistaken for the record.
fn transactional_id(mark: WriteId) -> String {
    format!("transaction-{}", mark.0)
}

impl Writer {
    async fn pause(&mut self, span_ms: Range<u64>) {
        self.world.sleep(Duration::from_millis(self.chance.in_range(span_ms))).await;
    }

    async fn write_records(mut self) {
        loop {
            write(&mut self.client, &self.history, *self.chance.pick(&BUSY)).await;
            self.pause(0..1_000).await;
        }
    }

    async fn commit_offsets(mut self) {
        loop {
            let mark = self.history.next_mark(OFFSETS);
            let partition = OffsetCommitRequestPartition { committed_offset: mark.0 as i64, ..Default::default() };
            let (name, partitions) = (BUSY[0].0.to_owned(), vec![partition]);
            let request = OffsetCommitRequest {
                group_id: mark.to_string(),
                generation_id_or_member_epoch: -1,
                topics: vec![OffsetCommitRequestTopic { name, partitions, ..Default::default() }],
                ..Default::default()
            };
            let sent = self.client.call_leader(OFFSETS, &request, OFFSET_COMMIT_VERSION, |response| {
                response.topics[0].partitions[0].error_code
            });
            if sent.await.is_ok() {
                self.history.acknowledged(mark, 0);
            }
            self.pause(0..4_000).await;
        }
    }

    async fn run_transactions(mut self) {
        loop {
            self.run_transaction().await;
            self.pause(0..2_000).await;
        }
    }

    /// Runs one transaction under its own transactional id, and abandons it if its record is not acknowledged.
    async fn run_transaction(&mut self) {
        let mark = self.history.next_mark(TRANSACTIONAL);
        let request = InitProducerIdRequest {
            transactional_id: Some(transactional_id(mark)),
            transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
            ..Default::default()
        };
        let sent = self
            .client
            .call_leader(TRANSACTION_STATE, &request, INIT_PRODUCER_ID_VERSION, |response| response.error_code);
        let Ok(producer) = sent.await else { return };
        let (producer_id, producer_epoch) = (producer.producer_id, producer.producer_epoch);
        if !produce(&mut self.client, &self.history, TRANSACTIONAL, (mark, VALUE), Some((producer_id, producer_epoch)))
            .await
        {
            return;
        }
        self.history.transaction_began(mark);
        self.pause(0..8_000).await;
        let committed = self.chance.happens(0.8);
        let transactional_id = transactional_id(mark);
        let request = EndTxnRequest { transactional_id, producer_id, producer_epoch, committed, ..Default::default() };
        let ending = loop {
            let sent =
                self.client.call_leader(TRANSACTION_STATE, &request, END_TXN_VERSION, |response| response.error_code);
            match sent.await {
                Ok(_) if committed => break TransactionOutcome::Committed,
                Ok(_) => break TransactionOutcome::Aborted,
                Err(error) if error.is_retriable() || error == ErrorCode::ConcurrentTransactions => {}
                Err(error) => break TransactionOutcome::Refused(error),
            }
            self.pause(500..1_500).await;
        };
        self.history.transaction_ended(mark, ending);
    }
}
