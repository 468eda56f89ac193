//! An application that consumes, transforms and produces. Each transaction writes to several partitions, and commits the
//! offset of its input. After an error or a move it restarts, and goes on at its group's offset.
use std::ops::Range;

use protocol::ErrorCode;
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use protocol::end_txn_request::EndTxnRequest;
use protocol::heartbeat_request::HeartbeatRequest;
use protocol::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

use super::applications::{Application, Context};
use super::history::{KnownRecord, Survival, Transaction};
use super::log_copy::LogCopy;
use super::site_client::{ProducerSession, SiteClient, group_coordinator, transaction_coordinator};
use super::{INPUT, LATE, Site};
use crate::operator::tiering::user::{EARLIEST, TIMEOUT_MS};
use crate::operator::tiering::workloads::Attempt;
use crate::operator::workload::END_TXN_VERSION;
use crate::operator::write_history::{PartitionName, TRANSACTIONAL};

/// The group, which is also the transactional id, and the input of each processor. The second reads what the first writes.
pub const PROCESSORS: [(&str, PartitionName); 2] = [("billing", INPUT), ("shipping", TRANSACTIONAL)];

const DELETE_RECORDS_VERSION: i16 = 2;
const HEARTBEAT_VERSION: i16 = 4;
const TXN_OFFSET_COMMIT_VERSION: i16 = 5;
const ATTEMPTS_MAX: usize = 4;

pub struct Processor {
    group: &'static str,
    input: PartitionName,
    /// Every transaction writes to the first of these, which is not compacted, and to some of the others.
    outputs: Vec<PartitionName>,
    purges_input: bool,
    running: Option<Running>,
}

struct Running {
    site: Site,
    session: ProducerSession,
    position: i64,
}

/// Repeats `$attempt`, which awaits a `Result`, a few times while its error is retriable.
macro_rules! retry {
    ($client:ident, $attempt:expr) => {{
        let mut attempts = 0;
        loop {
            attempts += 1;
            match $attempt {
                Err(error) if attempts < ATTEMPTS_MAX && is_retriable(error) => $client.pause(20..200).await,
                result => break result,
            }
        }
    }};
}

fn is_retriable(error: ErrorCode) -> bool {
    error.is_retriable() || error == ErrorCode::ConcurrentTransactions
}

impl Application for Processor {
    fn pause_ms(&self) -> Range<u64> {
        1..250
    }

    fn step<'a>(&'a mut self, context: &'a mut Context) -> Attempt<'a> {
        Box::pin(async move {
            match self.process(context).await {
                Ok(true) => Ok(()),
                Ok(false) => Err("it has committed nothing".to_owned()),
                Err(error) => Err(error.to_string()),
            }
        })
    }
}

impl Processor {
    pub fn new((group, input): (&'static str, PartitionName), outputs: &[PartitionName], purges_input: bool) -> Self {
        Self { group, input, outputs: outputs.to_vec(), purges_input, running: None }
    }

    /// Returns whether a transaction was committed.
    async fn process(&mut self, context: &mut Context) -> Result<bool, ErrorCode> {
        let client = &mut context.client;
        let mut running = match self.running.take().filter(|running| running.site == client.site) {
            Some(running) => running,
            None => self.restart(client).await?,
        };

        let input = match client.fetch(self.input, running.position, 16 << 10).await {
            // The checks find the gap in the input, unless a failover excuses it.
            Err(ErrorCode::OffsetOutOfRange) => {
                let start = client.list_offset(self.input, EARLIEST).await?;
                LogCopy::empty_at(start)
            }
            result => result?,
        };
        running.position = input.offsets.start;

        let has_committed = !input.offsets.is_empty() && self.transact(context, &mut running, input).await?;
        let position = running.position;
        self.running = Some(running);
        if has_committed && self.purges_input && context.client.chance.happens(0.2) {
            context.history.note_purge(position);
            self.purge(&mut context.client, position).await?;
            context.event_log.count("DeleteRecords", 1);
        }
        Ok(has_committed)
    }

    async fn restart(&self, client: &mut SiteClient) -> Result<Running, ErrorCode> {
        // A consumer reads its offsets only after it has joined its group, which a standby holds.
        let (group_id, member_id) = (self.group.to_owned(), "former-member".to_owned());
        let request = HeartbeatRequest { group_id, member_id, ..Default::default() };
        let coordinator = group_coordinator(self.group);
        match client.call_newest_leader(coordinator, &request, HEARTBEAT_VERSION, |it| it.error_code).await {
            Ok(_) | Err(ErrorCode::UnknownMemberId) => {}
            Err(error) => return Err(error),
        }

        let session = retry!(client, client.begin_session(Some(self.group)).await)?;
        let position = retry!(client, client.committed_offset(self.group).await)?.unwrap_or(0);
        Ok(Running { site: client.site, session, position })
    }

    /// Returns whether the transaction was committed.
    async fn transact(&self, context: &mut Context, running: &mut Running, input: LogCopy) -> Result<bool, ErrorCode> {
        let Context { client, history, event_log } = context;
        let mut outputs = vec![(self.outputs[0], history.next_id())];
        for place in self.outputs[1..].iter().copied().chain([LATE]) {
            if client.partition(place).is_ok() && client.chance.happens(0.6) {
                outputs.push((place, history.next_id()));
            }
        }
        let id = history.next_id();
        let transaction = Transaction {
            group: self.group,
            producer_id: running.session.id,
            input_offsets: input.offsets.clone(),
            inputs: input.records,
            outputs: outputs.clone(),
            written_before_commit: None,
        };
        history.state().transactions.insert(id, transaction);

        let mut written = Vec::new();
        for (place, record_id) in outputs {
            let batch = client.build_batch(&mut running.session, place, &[record_id]);
            let offset = retry!(client, client.produce(place, &batch, Some(self.group)).await)?;
            written.push((record_id, KnownRecord { place, offset, survival: Survival::Acknowledged }));
        }
        retry!(client, self.send_offset(client, &running.session, input.offsets.end).await)?;
        // Some transactions stay open over several recovery points.
        if client.chance.happens(0.05) {
            client.pause(0..3_000).await;
        }

        let commits = client.chance.happens(0.85);
        if commits {
            history.state().transactions.entry(id).and_modify(|it| it.written_before_commit = Some(written.clone()));
        }
        retry!(client, self.end(client, &mut running.session, commits).await)?;
        event_log.count(if commits { "transactions committed" } else { "transactions aborted" }, 1);
        if commits {
            written.into_iter().for_each(|(record_id, record)| history.note_record(client.site, record_id, record));
            running.position = input.offsets.end;
        }
        Ok(commits)
    }

    async fn send_offset(&self, client: &mut SiteClient, session: &ProducerSession, end: i64) -> Result<(), ErrorCode> {
        let partition = TxnOffsetCommitRequestPartition {
            partition_index: self.input.1,
            committed_offset: end,
            ..Default::default()
        };
        let (name, partitions) = (self.input.0.to_owned(), vec![partition]);
        let request = TxnOffsetCommitRequest {
            transactional_id: self.group.to_owned(),
            group_id: self.group.to_owned(),
            producer_id: session.id,
            producer_epoch: session.epoch,
            topics: vec![TxnOffsetCommitRequestTopic { name, partitions, ..Default::default() }],
            ..Default::default()
        };

        let sent =
            client.client.call_leader(group_coordinator(self.group), &request, TXN_OFFSET_COMMIT_VERSION, |it| {
                it.topics[0].partitions[0].error_code
            });
        sent.await.map(drop)
    }

    async fn end(
        &self,
        client: &mut SiteClient,
        session: &mut ProducerSession,
        commits: bool,
    ) -> Result<(), ErrorCode> {
        let request = EndTxnRequest {
            transactional_id: self.group.to_owned(),
            producer_id: session.id,
            producer_epoch: session.epoch,
            committed: commits,
            ..Default::default()
        };
        let coordinator = transaction_coordinator(self.group);
        let response = client.client.call_leader(coordinator, &request, END_TXN_VERSION, |it| it.error_code).await?;

        session.id = response.producer_id;
        session.epoch = response.producer_epoch;
        session.sequences.clear();
        Ok(())
    }

    async fn purge(&self, client: &mut SiteClient, offset: i64) -> Result<(), ErrorCode> {
        let partitions = vec![DeleteRecordsPartition { partition_index: self.input.1, offset, ..Default::default() }];
        let topics = vec![DeleteRecordsTopic { name: self.input.0.to_owned(), partitions, ..Default::default() }];
        let request = DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };

        let sent = client.client.call_leader(self.input, &request, DELETE_RECORDS_VERSION, |response| {
            response.topics[0].partitions[0].error_code
        });
        sent.await.map(drop)
    }
}
