//! Runs a transaction coordinator for each partition of `__transaction_state` that this broker leads, and routes
//! verification requests to the right broker. The coordinator logic itself is in `coordinator::transaction`.
use std::sync::Arc;
use std::time::Duration;

use coordinator::runtime::Now;
use coordinator::transaction::{
    ID_BYTES, Partitions, Producer, Transaction, TransactionConfig, TransactionRecord, TransactionRequest,
    TransactionResponse, TransactionShard,
};
use metadata::shared_configs::TRANSACTIONAL_ID_EXPIRATION;
use metadata::{TRANSACTION_STATE_TOPIC, Update};
use protocol::ErrorCode;
use record::{BatchBuilder, BatchView, Compression, Offset, ProducerId, Record, Timestamp};
use replication::Replicas;
use storage::batch_validation::Origin;
use tokio::sync::oneshot;

use super::commit_hold::CommitHold;
use super::coordinator_context::{PartitionErrors, StateMachine, TransactionContext, each, same_for_all};
use super::marker_writer::MarkerWriter;
use super::verification::{self, VerificationRequest};
use crate::channels::request_batcher::RequestBatcher;
use crate::coordinator_host::{
    Coordinator, CoordinatorHost, CoordinatorLimits, CoordinatorMemory, CoordinatorRecord, PartitionLog, Responses,
    Shard, delegate_to_shard,
};
use crate::features::TRANSACTION_VERSION;

/// The transaction coordinators of this broker. Clones share the same coordinators.
#[derive(Clone)]
pub struct TransactionCoordinators {
    host: CoordinatorHost<StateMachine>,
    context: Arc<TransactionContext>,
    config: Arc<TransactionConfig>,
    remote: Arc<RequestBatcher<VerificationRequest, PartitionErrors>>,
    writer: Arc<MarkerWriter>,
    commit_hold: Arc<CommitHold>,
}

impl TransactionCoordinators {
    pub fn new(context: TransactionContext, config: TransactionConfig, limits: CoordinatorLimits) -> Self {
        let context = Arc::new(context);
        let config = Arc::new(config);
        let writer = MarkerWriter::new(context.clone());
        let (env, around, of_shards) = (context.env.clone(), context.clone(), writer.clone());
        let (controller, of_machines) = (context.controller.clone(), config.clone());
        let replicas = context.replicas.clone();
        let make = Box::new(move || {
            let image = controller.image();
            let version = image.features.level(TRANSACTION_VERSION).unwrap_or(0);
            let mut machine = TransactionShard::new(of_machines.clone(), version);
            machine.retire_producer_ids(image.operations.retired_producer_ids_end());
            machine.hold_expiry(held_expiration(&replicas));
            machine
        });
        let after_use = Box::new(move |shard: &Arc<Shard<StateMachine>>| {
            let found = shard.with(&*around.env.clock, |machine, _, _| {
                ((machine.take_markers(), machine.take_lacks_producer_id()), Vec::new())
            });
            let Some((ended, lacks_producer_id)) = found else { return };
            for markers in ended {
                let written = of_shards.clone().end(shard.clone(), markers);
                around.env.spawn.task("transaction markers", Box::pin(written));
            }
            if lacks_producer_id {
                around.env.spawn.task("producer id", Box::pin(give_producer_id(around.clone(), shard.clone())));
            }
        });
        Self {
            host: CoordinatorHost::new(env, context.replicas.clone(), make, after_use, limits),
            remote: verification::remote(&context),
            context,
            config,
            writer,
            commit_hold: Arc::default(),
        }
    }

    /// Applies a metadata update: the level of `transaction.version`, the hold on expiry, the links, and
    /// leadership of `__transaction_state`.
    pub fn apply(&self, update: &Update) {
        let version = update.image.features.level(TRANSACTION_VERSION).unwrap_or(0);
        let held = held_expiration(&self.context.replicas);
        let retired_ids_end = update.image.operations.retired_producer_ids_end();
        for shard in self.host.shards() {
            self.host.with(&shard, |machine, _, _| {
                machine.retire_producer_ids(retired_ids_end);
                machine.hold_expiry(held);
                (machine.set_version(version), Vec::new())
            });
        }
        self.host.apply(update);
    }

    pub(crate) fn memory(&self) -> &CoordinatorMemory {
        self.host.memory()
    }

    pub(crate) fn check_progress(&self) {
        self.host.check_progress();
    }

    pub(crate) fn notice(&self) -> Option<String> {
        self.host.notice()
    }

    /// Notes who has created a transactional id, so that a warning can name the client.
    pub fn note_created(&self, transactional_id: &str, client_id: &str, host: &str) {
        self.memory().creators.note_added(client_id, host, ID_BYTES + transactional_id.len());
    }

    /// Returns `transaction.max.timeout.ms`.
    pub fn timeout_max(&self) -> Duration {
        Duration::from_millis(self.config.timeout_ms_max.max(0) as u64)
    }

    /// Returns the partition of `__transaction_state` for a transactional id, or `None` before the topic exists.
    pub fn partition_of(&self, transactional_id: &str) -> Option<i32> {
        self.host.partition_of(transactional_id)
    }

    /// Sends a request to the coordinator of its transactional id, which must be on this broker.
    pub async fn request(&self, request: TransactionRequest) -> TransactionResponse {
        let Some(shard) = self.host.shard_of(request.transactional_id()) else {
            let is_empty = request.transactional_id().is_empty();
            return request.refused(if is_empty { ErrorCode::InvalidRequest } else { ErrorCode::NotCoordinator });
        };

        loop {
            let pass = match request {
                TransactionRequest::EndTransaction { commits: true, .. } => {
                    Some(self.commit_hold.pass(&*self.context.env.clock).await)
                }
                _ => None,
            };
            let decided = self.send(&shard, request.clone());
            drop(pass);

            match decided.await.ok() {
                Some(TransactionResponse::NeedsProducerId) => match self.context.next_producer_id().await {
                    Ok(id) => self.supply_producer_id(&shard, id),
                    Err(error) => return request.refused(error),
                },
                Some(answer) => return answer,
                None => return request.refused(ErrorCode::NotCoordinator),
            }
        }
    }

    fn send(
        &self,
        shard: &Arc<Shard<StateMachine>>,
        request: TransactionRequest,
    ) -> oneshot::Receiver<TransactionResponse> {
        self.host.submit(shard, |machine, log, ticket, now| {
            if !shard.charge.admits(machine.growth(&request), now.at) {
                return vec![(ticket, request.refused(ErrorCode::CoordinatorNotAvailable))];
            }
            machine.request(log, request, ticket, now)
        })
    }

    fn supply_producer_id(&self, shard: &Arc<Shard<StateMachine>>, id: ProducerId) {
        self.host.with(shard, |machine, _, _| (machine.give_producer_id(id), Vec::new()));
    }

    /// Verifies with the coordinator that the partitions are in the producer's transaction, or adds them if `adds`.
    pub async fn verify(
        &self,
        transactional_id: &str,
        producer: Producer,
        partitions: Partitions,
        adds: bool,
    ) -> PartitionErrors {
        let image = self.context.controller.image();
        let index = self.partition_of(transactional_id);
        let leader =
            index.and_then(|index| image.topics.by_name(TRANSACTION_STATE_TOPIC)?.partitions.find(index)?.leader);
        match leader {
            None => same_for_all(&partitions, ErrorCode::CoordinatorNotAvailable),
            Some(leader) if leader == self.context.node_id => {
                self.verify_local(transactional_id, producer, partitions, adds).await
            }
            Some(leader) => {
                let question =
                    VerificationRequest { transactional_id: transactional_id.to_owned(), producer, partitions, adds };
                let unanswered = question.refused(ErrorCode::NetworkException);
                self.remote.submit(leader, question).await.unwrap_or(unanswered)
            }
        }
    }

    /// Like [`Self::verify`], for a transactional id whose coordinator is on this broker.
    pub async fn verify_local(
        &self,
        transactional_id: &str,
        producer: Producer,
        partitions: Partitions,
        adds: bool,
    ) -> PartitionErrors {
        let transactional_id = transactional_id.to_owned();
        let image = self.context.controller.image();
        let is_known = |(topic, index): &(String, i32)| {
            image.topics.by_name(topic).is_some_and(|topic| topic.partitions.find(*index).is_some())
        };
        // Only existing partitions may be added, because each must receive a marker when the transaction ends.
        if adds && !each(&partitions).all(|partition| is_known(&partition)) {
            return same_for_all(&partitions, ErrorCode::UnknownTopicOrPartition);
        }
        let asked = partitions.clone();
        let refused = match adds {
            true => {
                let request =
                    TransactionRequest::AddPartitions { transactional_id, producer, partitions: asked, version: 2 };
                self.request(request).await.into_added().map(|()| Partitions::new())
            }
            false => {
                let request = TransactionRequest::VerifyPartitions { transactional_id, producer, partitions: asked };
                self.request(request).await.into_verified()
            }
        };
        let verdict = |(topic, index): (String, i32)| {
            let error = match &refused {
                Err(error) => *error,
                Ok(missing) if missing.get(&topic).is_some_and(|indexes| indexes.contains(&index)) => {
                    ErrorCode::TransactionAbortable
                }
                Ok(_) => ErrorCode::None,
            };
            ((topic, index), error)
        };
        each(&partitions).map(verdict).collect()
    }

    /// Returns the transaction metadata of a transactional id whose coordinator is on this broker.
    pub fn describe(&self, transactional_id: &str) -> Result<Transaction, ErrorCode> {
        let shard = self.host.shard_of(transactional_id).ok_or(ErrorCode::NotCoordinator)?;
        let found = shard.read(|machine| match machine.is_loading() {
            true => Err(ErrorCode::CoordinatorLoadInProgress),
            false => machine.find(transactional_id).cloned().ok_or(ErrorCode::TransactionalIdNotFound),
        });
        found.unwrap_or(Err(ErrorCode::NotCoordinator))
    }

    /// Calls `look` for every transaction coordinated by this broker. Each shard's requests are blocked meanwhile.
    pub fn each(&self, mut look: impl FnMut(&Transaction)) {
        for shard in self.host.shards() {
            shard.read(|machine| machine.all().for_each(|(_, transaction)| look(transaction)));
        }
    }

    /// Like [`Self::each`], but fails while a coordinator loads. Returns the partitions of the coordinators that it saw.
    pub fn each_loaded(&self, mut look: impl FnMut(&Transaction)) -> Result<Vec<i32>, ErrorCode> {
        let mut seen = Vec::new();
        for shard in self.host.shards() {
            let is_loading = shard.read(|machine| {
                machine.all().for_each(|(_, transaction)| look(transaction));
                machine.is_loading()
            });
            match is_loading {
                Some(true) => return Err(ErrorCode::CoordinatorLoadInProgress),
                Some(false) => seen.push(shard.index()),
                None => {}
            }
        }
        Ok(seen)
    }

    /// Returns the transactions coordinated by this broker that match `is_wanted`.
    pub fn list(&self, is_wanted: impl Fn(&Transaction) -> bool) -> Result<Vec<(Arc<str>, Transaction)>, ErrorCode> {
        let mut found = Vec::new();
        for shard in self.host.shards() {
            let listed = shard.read(|machine| {
                let wanted = machine.all().filter(|(_, transaction)| is_wanted(transaction));
                found.extend(wanted.map(|(id, transaction)| (id.clone(), transaction.clone())));
                !machine.is_loading()
            });
            if listed == Some(false) {
                return Err(ErrorCode::CoordinatorLoadInProgress);
            }
        }
        Ok(found)
    }

    pub fn commit_hold(&self) -> &CommitHold {
        &self.commit_hold
    }

    /// The partitions of `__transaction_state` that this broker coordinates, each with its leader epoch.
    pub fn epochs(&self) -> Vec<(i32, i32)> {
        self.host.shards().iter().map(|shard| (shard.index(), shard.epoch().0)).collect()
    }

    /// Returns the writer of transaction markers, which also handles WriteTxnMarkers from other brokers.
    pub fn marker_writer(&self) -> Arc<MarkerWriter> {
        self.writer.clone()
    }

    /// Unloads all coordinators and fails their pending requests.
    pub fn close(&self) {
        self.host.close();
    }
}

fn held_expiration(replicas: &Replicas) -> Option<Duration> {
    replicas.held_expiry(TRANSACTIONAL_ID_EXPIRATION).map(Duration::from_millis)
}

/// Supplies a new producer id, which the coordinator needs to abort a transaction on its own initiative.
async fn give_producer_id(context: Arc<TransactionContext>, shard: Arc<Shard<StateMachine>>) {
    if let Ok(id) = context.next_producer_id().await {
        shard.with(&*context.env.clock, |machine, _, _| (machine.give_producer_id(id), Vec::new()));
    }
}

impl Coordinator for StateMachine {
    type Record = TransactionRecord;
    type Response = TransactionResponse;

    const TOPIC: &'static str = TRANSACTION_STATE_TOPIC;
    const SERVES: &'static str = "transactions";

    fn replay(&mut self, batch: &BatchView<'_>, record: &Record<'_>) -> Result<(), String> {
        if batch.is_control() {
            return Ok(());
        }
        TransactionShard::replay(self, record.offset, record.key, record.value).map_err(|error| format!("{error:?}"))
    }

    fn loaded(
        &mut self,
        _log: &mut PartitionLog,
        log_end: Offset,
        high_watermark: Offset,
        now: Now,
    ) -> Responses<Self> {
        TransactionShard::loaded(self, log_end, high_watermark, now);
        Vec::new()
    }

    fn size_bytes(&self) -> usize {
        TransactionShard::size_bytes(self)
    }

    delegate_to_shard!();
}

impl CoordinatorRecord for TransactionRecord {
    fn batch(records: &[TransactionRecord], now: Timestamp) -> (Vec<u8>, Origin) {
        let mut batch = BatchBuilder::new(Compression::None);
        for record in records {
            batch.append(now, Some(&record.key()), record.value().as_deref());
        }
        (batch.build(), Origin::Coordinator)
    }
}
