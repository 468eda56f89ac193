//! Writes the commit or abort markers of a transaction to its partitions. It retries until every partition has its
//! marker, or until the coordinator resigns and its successor starts over.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use coordinator::transaction::{Partitions, TxnMarkers};
use env::{Backoff, Instant};
use protocol::ErrorCode;
use protocol::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};
use record::control_records::EndTxnMarker;
use record::{BrokerId, Decompressor, Timestamp};
use replication::delayed_produce::{Outcome, PendingAppend, acknowledged};
use replication::partition::Acks;

use super::coordinator_context::{PartitionErrors, StateMachine, TransactionContext, each, same_for_all};
use crate::channels::broker_channel::Purpose;
use crate::channels::request_batcher::RequestBatcher;
use crate::coordinator_host::{STALL_MIN, Shard};
use crate::error_codes;
use crate::future_combinators::{BoxedFuture, join_all};
use crate::group_coordinator::OFFSETS_TOPIC;
use crate::transaction_marker::Marker;

pub struct MarkerWriter {
    context: Arc<TransactionContext>,
    remote: Arc<RequestBatcher<(Marker, Partitions), PartitionErrors>>,
    /// How many transactions have been ending for longer than [`STALL_MIN`].
    stalled_count: AtomicUsize,
}

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));
/// A topic counts as deleted only after being unknown for this long, because this broker's metadata may lag behind.
const GONE_AFTER: Duration = Duration::from_secs(1);
/// How long a marker waits for replication before it fails and is resent. The sender's request timeout is longer.
const COMMIT_MAX: Duration = Duration::from_secs(10);

impl MarkerWriter {
    pub(super) fn new(context: Arc<TransactionContext>) -> Arc<Self> {
        let asked = context.clone();
        let send = move |leader: BrokerId,
                         _: usize,
                         markers: Vec<(Marker, Partitions)>|
              -> env::BoxFuture<Vec<PartitionErrors>> {
            Box::pin(send(asked.clone(), leader, markers))
        };
        let remote = RequestBatcher::new(context.env.clone(), "transaction markers", 1, Box::new(send));
        Arc::new(Self { context, remote, stalled_count: AtomicUsize::new(0) })
    }

    /// Describes the transactions that cannot end, for the health check.
    pub(crate) fn notice(&self) -> Option<String> {
        let (count, seconds) = (self.stalled_count.load(Ordering::Relaxed), STALL_MIN.as_secs());
        (count > 0).then(|| {
            format!("{count} transactions have not been able to end for over {seconds} s; the broker's log names them")
        })
    }

    /// Writes the markers and completes the transaction. If that stalls, it is logged and shown in health meanwhile.
    pub(super) async fn end(self: Arc<Self>, shard: Arc<Shard<StateMachine>>, markers: TxnMarkers) {
        let clock = &self.context.env.clock;
        let mut ended = std::pin::pin!(self.write_and_complete(&shard, &markers));
        tokio::select! { biased;
            () = &mut ended => return,
            () = clock.sleep_until(clock.now() + STALL_MIN) => {}
        }
        tracing::warn!(
            transactional_id = &*markers.transactional_id, partitions = ?markers.partitions,
            "a transaction cannot end, and holds up read_committed consumers: one of its partitions, or its partition of \
             __transaction_state, has no leader or too few in-sync replicas; `ottla cluster health` says which. If a \
             partition has rejected its marker, restart this broker, which raises the coordinator epoch"
        );
        self.stalled_count.fetch_add(1, Ordering::Relaxed);
        ended.await;
        self.stalled_count.fetch_sub(1, Ordering::Relaxed);
    }

    async fn write_and_complete(self: &Arc<Self>, shard: &Shard<StateMachine>, markers: &TxnMarkers) {
        let clock = self.context.env.clock.clone();
        let TxnMarkers { producer, commits, version, .. } = *markers;
        let marker = Marker { producer, commits, version, coordinator_epoch: shard.epoch().0 };
        let mut left = markers.partitions.clone();
        let mut pause = BACKOFF.first();
        let gone_at = clock.now() + GONE_AFTER;
        let mut told = BTreeSet::new();
        while !left.is_empty() && !shard.is_unloaded() {
            left = match self.send_to_leaders(&marker, left, gone_at).await {
                Ok(left) => left,
                Err(error) => {
                    tracing::warn!(
                        transactional_id = &*markers.transactional_id,
                        ?error,
                        "a partition rejected a transaction marker: the next coordinator will retry"
                    );
                    // A deposed coordinator is soon unloaded. One whose epoch has gone back is stuck, which health must show.
                    while error == ErrorCode::TransactionCoordinatorFenced && !shard.is_unloaded() {
                        clock.sleep_until(clock.now() + BACKOFF.max()).await;
                    }
                    return;
                }
            };
            if !left.is_empty() {
                // A partition without a leader must not keep the outcome from the deleted topics.
                if clock.now() >= gone_at && !shard.is_unloaded() {
                    self.send_to_tails(marker, markers, &mut told).await;
                }
                clock.sleep_until(clock.now() + pause).await;
                pause = BACKOFF.after(pause);
            }
        }
        if !shard.is_unloaded() {
            self.send_to_tails(marker, markers, &mut told).await;
        }

        // Writing the completed state is retried, because the transaction log may be below its minimum ISR for a while.
        while let Some(false) = shard.with(&*clock, |machine, log, now| machine.complete(log, markers, now)) {
            clock.sleep_until(clock.now() + BACKOFF.max()).await;
        }
    }

    /// Sends the marker once to the leader of each partition. Returns the partitions that must be retried.
    async fn send_to_leaders(
        &self,
        marker: &Marker,
        partitions: Partitions,
        gone_at: Instant,
    ) -> Result<Partitions, ErrorCode> {
        let mut by_leader: BTreeMap<BrokerId, Partitions> = BTreeMap::new();
        let mut left = Partitions::new();
        let may_be_gone = self.context.env.clock.now() >= gone_at;
        let image = self.context.controller.image();
        for (topic, index) in each(&partitions) {
            let known = image.topics.by_name(&topic).and_then(|topic| topic.partitions.find(index));
            let to = match known.map(|partition| partition.leader) {
                None if may_be_gone => continue,
                // A partition without a known leader is retried later.
                None | Some(None) => &mut left,
                Some(Some(leader)) => by_leader.entry(leader).or_default(),
            };
            to.entry(topic).or_default().insert(index);
        }
        let verdicts = self.send_to(marker, &by_leader).await.into_iter().flatten();

        for ((topic, index), error) in verdicts {
            match error {
                ErrorCode::None => {}
                ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionCoordinatorFenced => return Err(error),
                _ => {
                    left.entry(topic).or_default().insert(index);
                }
            }
        }
        Ok(left)
    }

    /// Tells the outcome to the brokers that upload the tails of the topics which were deleted during the transaction.
    /// The producer waits only for the first attempt.
    async fn send_to_tails(
        self: &Arc<Self>,
        marker: Marker,
        markers: &TxnMarkers,
        told: &mut BTreeSet<(BrokerId, String, i32)>,
    ) {
        let mut left: BTreeMap<BrokerId, Partitions> = BTreeMap::new();
        for (topic, indexes) in &markers.partitions {
            let uploaders = self.context.replicas.uploaders_of_tails(topic, indexes, markers.started_ms);
            for (broker, name, index) in uploaders.into_iter().filter(|it| told.insert(it.clone())) {
                left.entry(broker).or_default().entry(name).or_default().insert(index);
            }
        }
        if left.is_empty() {
            return;
        }
        Box::pin(self.send_to_running(&marker, &mut left)).await;

        // A replica may be down, or lag behind the metadata.
        let (writer, clock) = (Arc::downgrade(self), self.context.env.clock.clone());
        let deadline = clock.now() + self.context.replicas.tail_time_max();
        let retries = async move {
            while !left.is_empty() && clock.now() < deadline {
                clock.sleep_until(clock.now() + BACKOFF.max()).await;
                let Some(writer) = writer.upgrade() else { return };
                writer.send_to_running(&marker, &mut left).await;
            }
        };
        self.context.env.spawn.task("markers of deleted topics", Box::pin(retries));
    }

    /// Removes the brokers that have taken the marker.
    async fn send_to_running(&self, marker: &Marker, left: &mut BTreeMap<BrokerId, Partitions>) {
        let (image, mut running) = (self.context.controller.image(), left.clone());
        running.retain(|broker, _| image.brokers.is_active(*broker));

        for (broker, verdicts) in running.keys().zip(self.send_to(marker, &running).await) {
            if verdicts.values().all(|error| *error == ErrorCode::None) {
                left.remove(broker);
            }
        }
    }

    async fn send_to(&self, marker: &Marker, brokers: &BTreeMap<BrokerId, Partitions>) -> Vec<PartitionErrors> {
        let told = brokers.iter().map(|(broker, partitions)| -> BoxedFuture<'_, PartitionErrors> {
            match *broker == self.context.node_id {
                true => Box::pin(self.write(marker, partitions)),
                false => Box::pin(async {
                    let told = self.remote.submit(*broker, (*marker, partitions.clone())).await;
                    told.unwrap_or_else(|| unanswered(partitions))
                }),
            }
        });
        join_all(told.collect()).await
    }

    /// Appends the marker to partitions that this broker leads, and waits until the whole ISR has it.
    pub async fn write(&self, marker: &Marker, partitions: &Partitions) -> PartitionErrors {
        let context = &self.context;
        let mut verdicts = PartitionErrors::new();
        let mut appended = Vec::new();
        let now = Timestamp(context.env.clock.wall_ms());
        let batch = Bytes::from(marker.batch(now));
        for (topic, index) in each(partitions) {
            if topic == OFFSETS_TOPIC {
                continue;
            }
            let outcome = EndTxnMarker { committed: marker.commits, coordinator_epoch: marker.coordinator_epoch };
            if context.replicas.note_marker_of_deleted(&topic, index, marker.producer.id, outcome) {
                verdicts.insert((topic, index), ErrorCode::None);
                continue;
            }
            match self.append(marker, &batch, now, &topic, index) {
                Ok(one) => appended.push(((topic, index), one)),
                Err(error) => drop(verdicts.insert((topic, index), error)),
            }
        }

        // All markers are appended before any is awaited, so that they share a round of replication.
        let of_groups = partitions.get(OFFSETS_TOPIC).into_iter().flatten().map(|&index| -> BoxedFuture<'_, _> {
            Box::pin(async move { (index, context.groups.end_transaction(index, marker).await) })
        });
        let of_groups = of_groups.collect();
        for (index, error) in join_all(of_groups).await {
            verdicts.insert((OFFSETS_TOPIC.to_owned(), index), error);
        }

        let (keys, mut appended): (Vec<_>, Vec<_>) = appended.into_iter().unzip();
        let clock = &*context.env.clock;
        acknowledged(&mut appended, Acks::All, clock, clock.now() + COMMIT_MAX).await;
        for (key, appended) in keys.into_iter().zip(appended) {
            let error = match appended.outcome {
                Outcome::Acknowledged => ErrorCode::None,
                Outcome::Failed(error) => error_codes::of_append(&error),
                Outcome::Pending => ErrorCode::RequestTimedOut,
            };
            verdicts.insert(key, error);
        }
        verdicts
    }

    fn append(
        &self,
        marker: &Marker,
        batch: &Bytes,
        now: Timestamp,
        topic: &str,
        index: i32,
    ) -> Result<PendingAppend, ErrorCode> {
        let partition = self.context.replicas.partition(topic, index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let appended = partition.append(batch, marker.origin(), Acks::All, now, &mut Decompressor::default());
        let appended = appended.map_err(|error| error_codes::of_append(&error))?;
        Ok(PendingAppend { partition, end: appended.end, epoch: appended.epoch, outcome: Outcome::Pending })
    }
}

fn unanswered(partitions: &Partitions) -> PartitionErrors {
    same_for_all(partitions, ErrorCode::NetworkException)
}

/// Sends a batch of markers to one leader in a single WriteTxnMarkers request.
async fn send(
    context: Arc<TransactionContext>,
    leader: BrokerId,
    markers: Vec<(Marker, Partitions)>,
) -> Vec<PartitionErrors> {
    let topic = |(name, indexes): (&String, &BTreeSet<i32>)| WritableTxnMarkerTopic {
        name: name.clone(),
        partition_indexes: indexes.iter().copied().collect(),
        ..Default::default()
    };
    let written = markers.iter().map(|(marker, partitions)| WritableTxnMarker {
        producer_id: marker.producer.id.0,
        producer_epoch: marker.producer.epoch.0,
        transaction_result: marker.commits,
        topics: partitions.iter().map(topic).collect(),
        coordinator_epoch: marker.coordinator_epoch,
        transaction_version: marker.version as i8,
        ..Default::default()
    });
    let request = WriteTxnMarkersRequest { markers: written.collect(), ..Default::default() };
    // A partition that is missing from the response counts as failed.
    let mut verdicts: Vec<PartitionErrors> = markers.iter().map(|(_, partitions)| unanswered(partitions)).collect();
    let versions = protocol::ApiKey::WriteTxnMarkers.stable_versions();
    let response = match context.broker_channel.call(leader, Purpose::Markers, &request, versions).await {
        Ok(response) => response,
        Err(error) => {
            tracing::debug!(leader = leader.0, %error, "transaction markers could not be sent");
            return verdicts;
        }
    };
    for answered in response.markers {
        let is_it = |(marker, _): &(Marker, Partitions)| marker.producer.id.0 == answered.producer_id;
        let Some(index) = markers.iter().position(is_it) else { continue };
        for topic in answered.topics {
            for partition in topic.partitions {
                let error = ErrorCode::from_code(partition.error_code);
                let key = (topic.name.clone(), partition.partition_index);
                verdicts[index].insert(key, error.unwrap_or(ErrorCode::UnknownServerError));
            }
        }
    }
    verdicts
}
