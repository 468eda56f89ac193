//! Producers that each write one transaction after the other, of one batch each.
use std::net::SocketAddr;

use protocol::Records;
use protocol::end_txn_request::EndTxnRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use record::{BatchBuilder, Compression, ProducerEpoch, ProducerId, Sequence, Timestamp};

use crate::blocking_clients::{self, Client};
use crate::connection::{Connection, Error};
use crate::coordinator_requests::CoordinatorOf;
use crate::{Span, Topic};

#[derive(Clone, clap::Args)]
pub struct Options {
    #[command(flatten)]
    topic: Topic,
    #[command(flatten)]
    span: Span,
    #[arg(long, default_value_t = 16)]
    producers: usize,
    /// Records in each transaction
    #[arg(long, default_value_t = 100)]
    records: usize,
    #[arg(long, default_value_t = 100)]
    record_bytes: usize,
}

/// From this version on, a producer needs no AddPartitionsToTxn (KIP-890).
const PRODUCE_VERSION: i16 = 12;
/// From this version on, each transaction has its own producer epoch.
const END_VERSION: i16 = 5;

pub fn run(address: SocketAddr, options: &Options) -> Result<serde_json::Value, Error> {
    Connection::connect(address)?.prepare_topic(&options.topic)?;
    let producers = (0..options.producers).map(|number| Producer::new(address, options, number));
    blocking_clients::report(&options.span, producers.collect::<Result<_, _>>()?)
}

struct Producer {
    wire: Connection,
    transactional_id: String,
    producer: (i64, i16),
    topic: String,
    partition: i32,
    records: usize,
    value: Vec<u8>,
}

impl Producer {
    fn new(address: SocketAddr, options: &Options, number: usize) -> Result<Self, Error> {
        let mut wire = Connection::connect(address)?;
        let transactional_id = format!("{}-{number}", options.topic.topic);
        wire.until_coordinated(CoordinatorOf::Transaction, &transactional_id)?;
        let wanted = InitProducerIdRequest {
            transactional_id: Some(transactional_id.clone()),
            transaction_timeout_ms: 60_000,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let begun = wire.until_accepted("InitProducerId", |wire| {
            let begun = wire.ask(&wanted, END_VERSION)?;
            Ok((begun.error_code, (begun.producer_id, begun.producer_epoch)))
        })?;
        Ok(Self {
            wire,
            transactional_id,
            producer: begun,
            topic: options.topic.topic.clone(),
            partition: number as i32 % options.topic.partitions,
            records: options.records,
            value: vec![b'x'; options.record_bytes],
        })
    }

    fn batch(&self) -> Vec<u8> {
        let now =
            std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default().as_millis() as i64;
        let (id, epoch) = self.producer;
        let batch = BatchBuilder::new(Compression::None);
        let mut batch = batch.with_producer(ProducerId(id), ProducerEpoch(epoch), Sequence(0), true);
        (0..self.records).for_each(|_| batch.append(Timestamp(now), None, Some(&self.value)));
        batch.build()
    }
}

impl Client for Producer {
    fn round_trip(&mut self) -> Result<u64, Error> {
        let data = PartitionProduceData {
            index: self.partition,
            records: Some(Records::from(self.batch())),
            ..Default::default()
        };
        let topic = TopicProduceData { name: self.topic.clone(), partition_data: vec![data], ..Default::default() };
        let write = ProduceRequest {
            transactional_id: Some(self.transactional_id.clone()),
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![topic],
            ..Default::default()
        };
        // The markers of the previous transaction may not have reached all partitions yet.
        self.wire.until_accepted("Produce", |wire| {
            let answer = wire.ask(&write, PRODUCE_VERSION)?;
            let partition = answer.responses.first().and_then(|topic| topic.partition_responses.first());
            Ok((partition.ok_or("Produce responded without the partition")?.error_code, ()))
        })?;
        let end = EndTxnRequest {
            transactional_id: self.transactional_id.clone(),
            producer_id: self.producer.0,
            producer_epoch: self.producer.1,
            committed: true,
            ..Default::default()
        };
        self.producer = self.wire.until_accepted("EndTxn", |wire| {
            let answer = wire.ask(&end, END_VERSION)?;
            Ok((answer.error_code, (answer.producer_id, answer.producer_epoch)))
        })?;
        Ok(1)
    }
}
