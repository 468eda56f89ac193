//! Gives the writers of tables the logs and the schema registry. What this broker has is used
//! directly. Other brokers are asked under the inter-broker identity, which needs ClusterAction and nothing else.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use env::{BoxFuture, Instant};
use private_api::Query;
use private_api::groups::{ReadRecordTimes, RecordTime};
use private_api::tables::{PartitionEnds, ReadTableEnds, TablePosition};
use protocol::ErrorCode;
use record::{BrokerId, LeaderEpoch, Offset, TopicId};
use schemas::SchemaId;
use table_writer::{Chunk, FoundSchema, Host};

use crate::Broker;
use crate::channels::broker_channel::{BrokerChannel, Purpose};
use crate::committed_read::{CommittedRead, ReadFailure};
use crate::future_combinators::{BoxedFuture, before, join_all};
use crate::group_lag::local_logs;

/// The replica id in the Fetch of a table's writer. Kafka gives it no meaning.
pub const TABLE_WRITER_REPLICA_ID: i32 = -100;
const CHUNK_BYTES: usize = 2 << 20;
const FETCH_WAIT: Duration = Duration::from_millis(500);
/// A read holds the memory of a file, which other tables wait for.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
/// Beyond this many, the unknown schemas are forgotten, and wait for a later recovery point than they must.
const UNKNOWN_MAX: usize = 10_000;
pub const PARTITIONS_PER_QUERY_MAX: usize = 10_000;

#[derive(Clone)]
pub struct TableHost {
    broker: Arc<Broker>,
    /// When the registry was first asked in vain for each schema that a link may yet bring.
    unknown_since: Arc<Mutex<BTreeMap<UnknownSchema, Instant>>>,
}

/// A schema id with its subject, which chooses the context.
type UnknownSchema = (String, SchemaId);

impl Host for TableHost {
    fn ends(&self, query: ReadTableEnds) -> BoxFuture<Vec<Option<PartitionEnds>>> {
        let host = self.clone();
        Box::pin(async move { host.ask_replicas(query, false).await })
    }

    fn read(&self, topic: TopicId, from: TablePosition) -> BoxFuture<Result<Chunk, String>> {
        let host = self.clone();
        Box::pin(async move {
            let read = host.within(READ_TIMEOUT, Box::pin(host.read_from_leader(topic, from))).await;
            read.unwrap_or_else(|| Err("the read has timed out".to_owned()))
        })
    }

    fn schemas(&self, ids: Vec<SchemaId>, subject: String) -> BoxFuture<Result<Vec<FoundSchema>, String>> {
        let host = self.clone();
        Box::pin(async move { host.find_schemas(ids, subject).await })
    }

    fn version_ids(&self, subject: String, count_max: usize) -> BoxFuture<Result<Vec<i32>, String>> {
        let host = self.clone();
        Box::pin(async move {
            // A record that names no schema was not written after any version, so no recovery point is awaited.
            host.may_link_bring_schemas()?;
            host.broker.registry.version_ids_for_table(subject, count_max).await
        })
    }

    fn retention_ms(&self, topic: TopicId, configured_ms: i64) -> Option<i64> {
        self.broker.replicas.table_retention_ms(topic, configured_ms)
    }

    fn tell_followers(&self, query: ReadTableEnds) -> BoxFuture<()> {
        let host = self.clone();
        Box::pin(async move { drop(host.ask_replicas(query, true).await) })
    }
}

impl TableHost {
    pub fn new(broker: Arc<Broker>) -> TableHost {
        TableHost { broker, unknown_since: Arc::default() }
    }

    async fn find_schemas(&self, ids: Vec<SchemaId>, subject: String) -> Result<Vec<FoundSchema>, String> {
        let may_come = self.may_link_bring_schemas()?;
        let found = self.broker.registry.schemas_for_broker(ids.clone(), subject.clone()).await?;
        let unknown = ids.iter().zip(&found).filter(|(_, found)| may_come && found.is_err());

        let unknown: Vec<UnknownSchema> = unknown.map(|(id, _)| (subject.clone(), *id)).collect();
        if unknown.is_empty() {
            return Ok(found);
        }
        self.await_link(unknown).await?;
        self.broker.registry.schemas_for_broker(ids, subject).await
    }

    fn may_link_bring_schemas(&self) -> Result<bool, String> {
        self.broker.links().map_or(Ok(false), |links| links.may_bring_schemas())
    }

    /// A recovery point may take longer than one call waits, so the next call waits for the same one.
    async fn await_link(&self, unknown: Vec<UnknownSchema>) -> Result<(), String> {
        let now = self.broker.env.clock.now();
        let since = {
            let mut unknown_since = self.unknown_since.lock();
            if unknown_since.len() >= UNKNOWN_MAX {
                unknown_since.clear();
            }
            unknown.iter().map(|it| *unknown_since.entry(it.clone()).or_insert(now)).max().unwrap_or(now)
        };

        self.broker.links().ok_or("The broker is stopping.")?.await_schemas(since).await?;
        let mut unknown_since = self.unknown_since.lock();
        unknown.iter().for_each(|it| _ = unknown_since.remove(it));
        Ok(())
    }

    fn channel(&self) -> &BrokerChannel {
        &self.broker.latest_offsets.broker_channel
    }

    async fn within<T>(&self, timeout: Duration, work: BoxedFuture<'_, T>) -> Option<T> {
        let clock = &*self.broker.env.clock;
        before(clock, clock.now() + timeout, work).await
    }

    pub(crate) async fn ask<Q: Query>(&self, other: BrokerId, purpose: Purpose, query: &Q) -> Option<Q::Result> {
        let request = connections::queries::request(query).ok()?;
        let response = self.channel().call(other, purpose, &request, 0..=2).await;
        connections::queries::result::<Q>(other.0, response.ok()?).ok()
    }

    /// Asks each partition's leader, or the followers in its ISR.
    async fn ask_replicas(&self, query: ReadTableEnds, asks_followers: bool) -> Vec<Option<PartitionEnds>> {
        let (image, mut by_broker) = (self.broker.image(), BTreeMap::<BrokerId, Vec<usize>>::new());
        let topic = image.topics.by_id(TopicId(query.topic_id));
        for (place, position) in query.positions.iter().enumerate() {
            let Some(partition) = topic.and_then(|topic| topic.partitions.find(position.0)) else { continue };
            let followers = partition.isr.iter().copied().filter(|id| asks_followers && Some(*id) != partition.leader);
            for id in followers.chain(partition.leader.filter(|_| !asks_followers)) {
                by_broker.entry(id).or_default().push(place);
            }
        }
        let (mut parts, mut calls) = (Vec::new(), Vec::<BoxedFuture<'_, Option<Vec<Option<PartitionEnds>>>>>::new());
        for (&id, places) in &by_broker {
            for places in places.chunks(PARTITIONS_PER_QUERY_MAX) {
                let positions = places.iter().map(|place| query.positions[*place]).collect();
                let part = ReadTableEnds { positions, ..query };
                let call = async move {
                    match id == self.broker.node_id {
                        true => Some(local_ends(&self.broker, &part).await),
                        false => self.ask(id, Purpose::TablePositions, &part).await,
                    }
                };
                parts.push(places);
                calls.push(Box::pin(async move { self.within(QUERY_TIMEOUT, Box::pin(call)).await.flatten() }));
            }
        }
        let mut all = vec![None; query.positions.len()];
        for (places, found) in parts.into_iter().zip(join_all(calls).await) {
            places.iter().zip(found.unwrap_or_default()).for_each(|(place, ends)| all[*place] = ends);
        }
        all
    }

    async fn read_from_leader(&self, id: TopicId, (index, offset, last_epoch): TablePosition) -> Result<Chunk, String> {
        let image = self.broker.image();
        let topic = image.topics.by_id(id).ok_or("the topic is deleted")?;
        if image.operations.linked_topic(id).is_some_and(|linked| linked.state.has_records_of_drill()) {
            return Err("its link is in a drill, whose records are removed afterwards".to_owned());
        }
        let led = topic.partitions.find(index).and_then(|it| Some((it.leader?, it.leader_epoch)));
        let (leader, epoch) = led.ok_or("it has no leader")?;
        let refused = |code: i16| match ErrorCode::from_code(code) {
            Some(error) => format!("broker {leader} responds with {error}"),
            None => format!("broker {leader} responds with the error {code}"),
        };

        let read = CommittedRead {
            topic: id,
            partition: index,
            leader_epoch: epoch,
            from: Offset(offset),
            last_fetched_epoch: last_epoch.map(LeaderEpoch),
            bytes_max: CHUNK_BYTES,
        };
        let outcome = if leader == self.broker.node_id {
            let partition = self.broker.replica_of(topic, index).map_err(|error| refused(error.code()))?;
            read.local(&partition).await
        } else {
            read.remote(self.channel(), leader, Purpose::TableFetch, TABLE_WRITER_REPLICA_ID, FETCH_WAIT).await
        };

        match outcome {
            Ok(chunk) if chunk.has_diverged => Err("its log has lost records".to_owned()),
            Ok(chunk) => Ok(Chunk { parts: chunk.parts, aborted: chunk.aborted }),
            Err(ReadFailure::Refused { code }) => Err(refused(code)),
            Err(ReadFailure::Unreachable(error)) => Err(format!("broker {leader} cannot be reached: {error}")),
        }
    }
}

/// Notes the table's positions for retention and compaction, and describes the partitions that this broker leads.
pub async fn local_ends(broker: &Broker, query: &ReadTableEnds) -> Vec<Option<PartitionEnds>> {
    let image = broker.image();
    let Some(topic) = image.topics.by_id(TopicId(query.topic_id)) else { return vec![None; query.positions.len()] };
    let describe = |&(index, offset, epoch): &TablePosition| {
        let partition = broker.replica_of(topic, index).ok()?;
        let log = partition.log();
        let Some(ends) = partition.ends(None).ok().filter(|it| it.is_high_watermark_current()) else {
            let epoch_end = epoch.and_then(|epoch| log.end_offset_for_epoch(LeaderEpoch(epoch)));
            let position = Offset(offset.max(0)).min(epoch_end.map_or(log.ends().log_end, |(_, end)| end));
            log.set_table_position(query.table_name_crc, position);
            return None;
        };
        let epoch_end = match epoch {
            Some(epoch) => partition.end_offset_for_epoch(Some(ends.epoch), LeaderEpoch(epoch)).ok()?,
            None => None,
        };
        let position = Offset(offset.max(0)).min(epoch_end.map_or(ends.log_end, |(_, end)| end));
        log.set_table_position(query.table_name_crc, position);
        let position = position.max(ends.log_start);
        Some(PartitionEnds {
            log_start: ends.log_start.0,
            last_stable_offset: ends.last_stable_offset.0,
            log_end: ends.log_end.0,
            leader_epoch: ends.epoch.0,
            epoch_end: epoch_end.map(|(epoch, end)| (epoch.0, end.0)),
            unread_bytes: match position {
                _ if position >= ends.last_stable_offset => 0,
                // Records that have left the disk are not left to wait any longer.
                _ if position < ends.local_start => u32::MAX.into(),
                _ => log.size_bytes_from(position).saturating_sub(log.size_bytes_from(ends.last_stable_offset)),
            },
            unread_since_ms: None,
            is_hold_lifted: !log.is_held_for_table(),
        })
    };
    let mut all: Vec<Option<PartitionEnds>> = query.positions.iter().map(describe).collect();
    if query.with_times {
        let (mut records, mut lagging) = (Vec::new(), Vec::new());
        for (ends, &(index, offset, _)) in all.iter_mut().zip(&query.positions) {
            if let Some(ends) = ends.as_mut().filter(|ends| offset.max(ends.log_start) < ends.last_stable_offset) {
                records.push((topic.name.to_string(), index, offset));
                lagging.push(ends);
            }
        }
        let times = Box::pin(local_logs::record_times(broker, &ReadRecordTimes { records, is_urgent: true })).await;
        for (ends, time) in lagging.into_iter().zip(times) {
            if let Some(RecordTime::TimestampMs(ms)) = time {
                ends.unread_since_ms = Some(ms);
            }
        }
    }
    all
}
