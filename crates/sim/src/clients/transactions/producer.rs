//! A transactional producer. It writes to several partitions, commits a group's offset, and then commits, aborts or
//! abandons the transaction. It restarts after a fatal error, and is sometimes fenced by another producer with the same
//! id.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use env::Instant;
use env::sim::SeededRng;
use protocol::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use protocol::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use protocol::end_txn_request::EndTxnRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use protocol::{ErrorCode, Records, Request};
use record::{BatchBuilder, Compression, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::checker::RecordId;
use super::{PARTITIONS, TOPIC, TransactionContext, group_of, transactional_id};
use crate::clients::retrying_client::{Destination, GivenUp, RetryingClient};
use crate::clients::shared_client_state::Phase;

const INIT_PRODUCER_ID_VERSION: i16 = 4;
const ADD_PARTITIONS_VERSION: i16 = 3;
const ADD_OFFSETS_VERSION: i16 = 3;
const RECORDS_MAX: usize = 3;
const WRITES_MAX: usize = 5;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Protocol {
    /// Transaction protocol V1: the client sends AddPartitionsToTxn, and keeps its epoch across transactions.
    V1,
    /// Transaction protocol V2 (KIP-890): each transaction has its own producer epoch.
    V2,
}

pub struct Producer {
    pub context: TransactionContext,
    pub calls: RetryingClient,
    pub chance: SeededRng,
    pub id: usize,
    pub protocol: Protocol,
    pub timeout: Duration,
    pub session: ProducerSession,
}

/// The producer id and epoch in use.
#[derive(Clone, Debug, Default)]
pub struct ProducerSession {
    producer_id: i64,
    epoch: i16,
    sequences: BTreeMap<usize, i32>,
    /// The number of InitProducerId requests for this transactional id at the time when this producer initialized it.
    takeovers: u64,
}

/// The reason why a transaction stops before its commit.
enum Interruption {
    /// The transaction must be aborted, and the producer continues with the next one.
    Abort,
    /// The producer was fenced, or the run is over.
    Leave,
}

impl From<GivenUp> for Interruption {
    fn from(GivenUp: GivenUp) -> Self {
        Interruption::Leave
    }
}

impl Producer {
    pub async fn run(mut self) {
        self.context.shared.client_began();
        while self.context.shared.phase() == Phase::Load {
            if self.begin().await.is_ok() {
                while self.context.shared.phase() == Phase::Load && self.transaction().await.is_ok() {}
            }
            let waits = if self.chance.happens(0.5) { 10..200 } else { 500..5_000 };
            self.pause(waits).await;
        }
        self.context.shared.client_ended();
    }

    async fn pause(&mut self, span_ms: Range<u64>) {
        let span = Duration::from_millis(self.chance.in_range(span_ms));
        self.calls.pause(span).await;
    }

    fn coordinator(&self) -> Destination {
        Destination::CoordinatorOfTransactions(transactional_id(self.id))
    }

    /// Sends InitProducerId, which fences the previous producer with this transactional id and ends its open
    /// transaction.
    pub async fn begin(&mut self) -> Result<(), GivenUp> {
        let request = InitProducerIdRequest {
            transactional_id: Some(transactional_id(self.id)),
            transaction_timeout_ms: self.timeout.as_millis() as i32,
            ..Default::default()
        };
        let takeovers = self.context.checker().init_producer_id_sent(self.id);
        let lost = self.calls.lost;
        let whom = self.coordinator();
        let asked = self.calls.retry(&whom, &request, INIT_PRODUCER_ID_VERSION, u64::MAX, |answer| answer.error_code);
        let (answer, error) = asked.await?;
        assert_eq!(error, ErrorCode::None, "InitProducerId of id {}", self.id);
        let (producer_id, epoch) = (answer.producer_id, answer.producer_epoch);
        {
            let mut checker = self.context.checker();
            checker.check_new_producer_epoch((producer_id, epoch), "InitProducerId".to_owned());
            checker.init_producer_id_answered(self.id);
            if self.calls.lost > lost {
                checker.init_producer_id_lost(self.id); // An earlier attempt may still arrive and fence this producer.
            }
        }
        self.session = ProducerSession { producer_id, epoch, takeovers, sequences: BTreeMap::new() };
        // An application would resume consuming at this offset. A stale coordinator may return an older one.
        if let Some(offset) = self.context.offset(&mut self.calls, self.id).await? {
            self.context.checker().check_offset(self.id, offset);
        }
        Ok(())
    }

    /// Runs one transaction. After an error the producer must send InitProducerId again.
    async fn transaction(&mut self) -> Result<(), GivenUp> {
        let transaction = self.context.checker().begins(self.id);
        let began = self.calls.now();
        let written = self.write_all(transaction, began).await;
        let commits = written.is_ok() && self.chance.happens(0.8);
        if let Err(Interruption::Leave) = written {
            return Err(GivenUp);
        }
        if self.chance.happens(0.05) {
            self.context.checker().counts.left += 1;
            return Err(GivenUp);
        }
        self.end(transaction, commits, began).await?;
        self.pause(1..60).await;
        Ok(())
    }

    async fn write_all(&mut self, transaction: usize, began: Instant) -> Result<(), Interruption> {
        let mut added = BTreeSet::new();
        for _ in 0..=self.chance.index(WRITES_MAX) {
            let partition = self.chance.index(PARTITIONS);
            if self.protocol == Protocol::V1 && added.insert(partition) {
                self.add_partition(partition, began).await?;
            }
            self.write(transaction, partition, began).await?;
            if self.chance.happens(0.3) {
                self.pause(1..40).await;
            }
        }
        if self.chance.happens(0.5) {
            self.write_offset(transaction, began).await?;
        }
        Ok(())
    }

    async fn add_partition(&mut self, partition: usize, began: Instant) -> Result<(), Interruption> {
        let topic = AddPartitionsToTxnTopic {
            name: TOPIC.to_owned(),
            partitions: vec![partition as i32],
            ..Default::default()
        };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: transactional_id(self.id),
            v3_and_below_producer_id: self.session.producer_id,
            v3_and_below_producer_epoch: self.session.epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        let whom = self.coordinator();
        self.ask(&whom, &request, ADD_PARTITIONS_VERSION, began, |answer| {
            answer.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        })
        .await
    }

    async fn write(&mut self, transaction: usize, partition: usize, began: Instant) -> Result<(), Interruption> {
        let records = 1 + self.chance.index(RECORDS_MAX) as u32;
        let first = self.context.checker().sends(transaction, partition, records);
        let sequence = *self.session.sequences.entry(partition).or_default();
        let mut batch = BatchBuilder::new(Compression::None).with_producer(
            ProducerId(self.session.producer_id),
            ProducerEpoch(self.session.epoch),
            Sequence(sequence),
            true,
        );
        for number in first..first + records {
            let now = Timestamp(self.context.shared.env.clock.wall_ms());
            batch.append(now, None, Some(&RecordId { transaction, number }.to_bytes()));
        }
        let data = PartitionProduceData {
            index: partition as i32,
            records: Some(Records::InMemory(batch.build().into())),
            ..Default::default()
        };
        let topic = TopicProduceData { name: TOPIC.to_owned(), partition_data: vec![data], ..Default::default() };
        let request = ProduceRequest {
            transactional_id: Some(transactional_id(self.id)),
            acks: -1,
            timeout_ms: 2_000,
            topic_data: vec![topic],
            ..Default::default()
        };
        let version = match self.protocol {
            Protocol::V1 => *self.chance.pick(&[9, 10, 11]),
            Protocol::V2 => 12,
        };
        self.ask(&Destination::Leader(partition), &request, version, began, |answer| {
            answer.responses[0].partition_responses[0].error_code
        })
        .await?;
        *self.session.sequences.entry(partition).or_default() += records as i32;
        Ok(())
    }

    /// Commits the transaction's number as the group's offset, which thus shows the last committed transaction.
    async fn write_offset(&mut self, transaction: usize, began: Instant) -> Result<(), Interruption> {
        if self.protocol == Protocol::V1 {
            let request = AddOffsetsToTxnRequest {
                transactional_id: transactional_id(self.id),
                producer_id: self.session.producer_id,
                producer_epoch: self.session.epoch,
                group_id: group_of(self.id),
                ..Default::default()
            };
            let whom = self.coordinator();
            self.ask(&whom, &request, ADD_OFFSETS_VERSION, began, |answer| answer.error_code).await?;
        }
        let partition = TxnOffsetCommitRequestPartition {
            partition_index: 0,
            committed_offset: transaction as i64,
            ..Default::default()
        };
        let topic =
            TxnOffsetCommitRequestTopic { name: TOPIC.to_owned(), partitions: vec![partition], ..Default::default() };
        let request = TxnOffsetCommitRequest {
            transactional_id: transactional_id(self.id),
            group_id: group_of(self.id),
            producer_id: self.session.producer_id,
            producer_epoch: self.session.epoch,
            topics: vec![topic],
            ..Default::default()
        };
        let version = match self.protocol {
            Protocol::V1 => *self.chance.pick(&[3, 4]),
            Protocol::V2 => 5,
        };
        let whom = Destination::CoordinatorOfGroup(group_of(self.id));
        self.ask(&whom, &request, version, began, |answer| answer.topics[0].partitions[0].error_code).await?;
        self.context.checker().has_offsets(transaction);
        Ok(())
    }

    async fn ask<R: Request + Sync>(
        &mut self,
        whom: &Destination,
        request: &R,
        version: i16,
        began: Instant,
        error_of: impl Fn(&R::Response) -> i16,
    ) -> Result<(), Interruption> {
        let (_, error) = self.calls.retry(whom, request, version, u64::MAX, error_of).await?;
        match error {
            ErrorCode::None => return Ok(()),
            // After a jump of the broker's clock, an application would abort the transaction and continue.
            ErrorCode::InvalidTimestamp => return Err(Interruption::Abort),
            ErrorCode::InvalidProducerEpoch
            | ErrorCode::InvalidTxnState
            | ErrorCode::ProducerFenced
            | ErrorCode::TransactionAbortable => {}
            error => panic!("id {}, {:?}: {:?} got {error}", self.id, self.session, R::KEY),
        }
        self.may_be_fenced(began, error);
        match error {
            ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionAbortable if self.protocol == Protocol::V2 => {
                Err(Interruption::Abort)
            }
            _ => Err(Interruption::Leave),
        }
    }

    async fn end(&mut self, transaction: usize, commits: bool, began: Instant) -> Result<(), GivenUp> {
        let request = EndTxnRequest {
            transactional_id: transactional_id(self.id),
            producer_id: self.session.producer_id,
            producer_epoch: self.session.epoch,
            committed: commits,
            ..Default::default()
        };
        if commits {
            self.context.checker().commit_requested(transaction);
        }
        let version = if self.protocol == Protocol::V1 { 4 } else { 5 };
        // Some producers crash when their connection breaks, instead of retrying.
        let lost_max = if self.chance.happens(0.4) { 1 } else { u64::MAX };
        let whom = self.coordinator();
        let asked = self.calls.retry(&whom, &request, version, lost_max, |answer| answer.error_code);
        let (answer, error) = asked.await?;
        match error {
            ErrorCode::None => {}
            ErrorCode::InvalidProducerEpoch | ErrorCode::InvalidTxnState | ErrorCode::ProducerFenced => {
                self.may_be_fenced(began, error);
                if error == ErrorCode::InvalidTxnState {
                    self.context.checker().is_refused(transaction);
                }
                return Err(GivenUp);
            }
            error => panic!("id {}, {:?}: EndTxn got {error}", self.id, self.session),
        }
        match commits {
            true => self.context.checker().is_committed(transaction),
            false => self.context.checker().counts.aborted += 1,
        }
        if self.protocol == Protocol::V2 {
            let how = format!("EndTxn of {:?}, commits {commits}", self.session);
            self.context.checker().check_new_producer_epoch((answer.producer_id, answer.producer_epoch), how);
            (self.session.producer_id, self.session.epoch) = (answer.producer_id, answer.producer_epoch);
            self.session.sequences.clear();
        }
        Ok(())
    }

    /// Checks that the producer was fenced for a reason: another has taken its transactional id, or its transaction
    /// timed out.
    fn may_be_fenced(&self, began: Instant, error: ErrorCode) {
        self.context.checker().counts.fenced += 1;
        let is_taken_over = self.context.checker().takeovers(self.id) > self.session.takeovers;
        let is_late = began + self.timeout <= self.calls.now();
        assert!(
            is_taken_over || is_late || self.context.do_clocks_differ(),
            "id {}, {:?} got {error}, although nothing has fenced it",
            self.id,
            self.session
        );
    }
}
