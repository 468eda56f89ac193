//! Reads batches of a mirror or of its source for `ottla link verify` and `repair`. It returns marks and digests of the
//! records, never the records themselves.
use std::time::Duration;

use broker_services::error_codes;
use broker_services::future_combinators::before;
use bytes::Bytes;
use client::{CallError, Connection, Purpose, Topics};
use connections::describe_error;
use private_api::links::{Extent, MirrorBatches, ReadMirrorBatches, Side};
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use record::{
    BatchClass, BatchError, BatchView, Batches, Decompressor, Offset, ProducerId, ReadCommittedFilter, Records,
};
use replication::partition::{Fetch, ReadError, Visibility};
use storage::Slice;
use twox_hash::XxHash3_64;

use crate::context::{Context, check_code};
use crate::mirrors::mark_of;
use crate::source::offsets::{self, Bound, SourcePosition};
use crate::source::{REQUEST_TIMEOUT, Source, id_text};
use crate::task::concurrently;

const READ_BYTES_MAX: usize = 1 << 20;
/// A response ends with the batch that exceeds this many keys.
const KEYS_MAX: usize = 50_000;
const DECOMPRESSED_BYTES_MAX: usize = 128 << 20;
/// How long a read waits for records that are in a bucket.
const READ_WAIT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Read {
    /// The last batch of each part may be truncated.
    pub parts: Vec<Bytes>,
    aborted: ReadCommittedFilter,
}

pub(crate) async fn read(source: &Source, query: &ReadMirrorBatches) -> Result<MirrorBatches, String> {
    let (context, image) = (&source.context, source.context.image());
    let cluster = image.operations.link(&source.name).and_then(|link| link.source);
    let config = image.topic_config(&query.topic, context.broker.node_id, context.broker.replicas.broker_configs());

    let (mut result, read) = match query.side {
        Side::Mirror => read_mirror(context, query).await?,
        Side::Source => read_source(source, &cluster.as_ref().ok_or("the link has no source")?.id, query).await?,
    };
    result.is_limited = cluster.is_some_and(|it| it.is_atomic) && query.topic != context.config.registry_topic;
    result.is_compacted = config.cleanup.compact;

    let extent = query.extent;
    env::run_blocking(&*context.broker.env.spawn, "link-verify", move || summarize(read, extent, result)).await?
}

/// Reads the batch at a committed offset of a mirror, also from its bucket.
pub(crate) async fn read_mirror_batch(context: &Context, name: &record::TopicPartition, at: Offset) -> Option<Bytes> {
    let (topic, partition) = (name.topic.to_string(), name.partition);
    let query = ReadMirrorBatches { topic, partition, side: Side::Mirror, from: at.0, extent: Extent::OneBatch };
    let (_, read) = read_mirror(context, &query).await.ok()?;
    read.parts.into_iter().next()
}

fn bytes_max(extent: Extent) -> usize {
    if extent == Extent::OneBatch { 1 } else { READ_BYTES_MAX }
}

async fn read_mirror(context: &Context, query: &ReadMirrorBatches) -> Result<(MirrorBatches, Read), String> {
    let subject = format!("{}-{}", query.topic, query.partition);
    let failed = |error: ReadError| describe_error(&subject, error_codes::of_read(&error).code(), None);
    let replica = context.broker.partition(&query.topic, query.partition);
    let replica = replica.map_err(|error| describe_error(&subject, error.code(), None))?;
    let ends = replica.ends(None).map_err(failed)?;
    if !ends.is_high_watermark_current() {
        return Err(format!("{subject} has just got a new leader"));
    }

    let result = MirrorBatches {
        topic_id: Some(replica.topic_id().to_string()),
        log_start: ends.log_start.0,
        last_stable_offset: ends.last_stable_offset.0,
        high_watermark: ends.high_watermark.0,
        ..MirrorBatches::default()
    };
    if !(result.log_start..result.high_watermark).contains(&query.from) {
        return Ok((result, Read::default()));
    }

    let fetch = Fetch {
        from: Offset(query.from),
        bytes_max: bytes_max(query.extent),
        minimum_one: true,
        visibility: if query.extent == Extent::Keys { Visibility::Committed } else { Visibility::Uncommitted },
        leader_epoch: Some(ends.epoch),
        last_fetched_epoch: None,
    };
    let mut fetched = replica.read(&fetch).await.map_err(failed)?;
    if fetched.awaits_download {
        before(&*context.broker.env.clock, context.now() + READ_WAIT, Box::pin(replica.until_downloaded(fetch.from)))
            .await;
        fetched = replica.read(&fetch).await.map_err(failed)?;
    }

    let aborted = fetched.aborted.iter().flatten().map(|it| (it.producer_id, it.first_offset)).collect();
    let mut parts = Vec::new();
    for slice in fetched.slices {
        parts.push(match slice {
            Slice::Memory(bytes) => bytes,
            Slice::File(slice) => replica.read_cold(slice).await.map_err(|error| failed(ReadError::Log(error)))?,
        });
    }
    Ok((result, Read { parts, aborted }))
}

async fn read_source(
    source: &Source,
    cluster_id: &str,
    query: &ReadMirrorBatches,
) -> Result<(MirrorBatches, Read), String> {
    let subject = format!("{}-{} at the source", query.topic, query.partition);
    let failed = |error: CallError| source.describe(&error);
    let names = [query.topic.clone()];
    let (client, cluster) = source.metadata(Topics::Named { names: &names, create: false }, Some(cluster_id)).await?;
    let topic = cluster.topic(&query.topic).ok_or_else(|| format!("there is no {subject}"))?;
    check_code(&subject, topic.error.code())?;

    // The mirror may have more partitions than a topic that has replaced its source.
    let mut result = MirrorBatches { topic_id: id_text(topic.id), ..MirrorBatches::default() };
    let Some(partition) = topic.partitions.iter().find(|it| it.index == query.partition) else {
        return Ok((result, Read::default()));
    };
    let connection = client.broker(partition.leader, Purpose::Fetch).await.map_err(failed)?;
    let position = SourcePosition { topic: &query.topic, index: query.partition, leader_epoch: partition.leader_epoch };

    // The requests share a round trip, and the source responds in their order.
    let positions = [position];
    let bounds = [Bound::LastStableOffset, Bound::HighWatermark, Bound::LogStart];
    let listed = concurrently(bounds.map(|bound| offsets::list(&connection, &positions, bound))).await;
    let found = [&mut result.last_stable_offset, &mut result.high_watermark, &mut result.log_start];
    for (offset, listed) in found.into_iter().zip(listed) {
        *offset = listed.map_err(failed)?[0].map_err(|code| describe_error(&subject, code, None))?;
    }

    let end = if query.extent == Extent::Keys { result.last_stable_offset } else { result.high_watermark };
    if !(result.log_start..end).contains(&query.from) {
        return Ok((result, Read::default()));
    }
    let read = fetch(&connection, position, query.from, query.extent, READ_WAIT).await.map_err(failed)?;
    Ok((result, read.map_err(|code| describe_error(&subject, code, None))?))
}

/// Fetches from one partition of a source, without a session. The inner error is the response's code.
pub(crate) async fn fetch(
    connection: &Connection,
    position: SourcePosition<'_>,
    from: i64,
    extent: Extent,
    wait: Duration,
) -> Result<Result<Read, i16>, CallError> {
    let partitions = vec![FetchPartition {
        partition: position.index,
        current_leader_epoch: position.leader_epoch,
        fetch_offset: from,
        partition_max_bytes: bytes_max(extent) as i32,
        ..Default::default()
    }];
    let request = FetchRequest {
        max_wait_ms: wait.as_millis() as i32,
        min_bytes: 1,
        max_bytes: READ_BYTES_MAX as i32,
        isolation_level: (extent == Extent::Keys).into(),
        topics: vec![FetchTopic { topic: position.topic.to_owned(), partitions, ..Default::default() }],
        ..Default::default()
    };
    let response = connection.call_within(&request, 11..=12, REQUEST_TIMEOUT).await?;

    Ok(match response.responses.into_iter().flat_map(|topic| topic.partitions).next() {
        None if response.error_code == 0 => Err(protocol::ErrorCode::ThrottlingQuotaExceeded.code()),
        None => Err(response.error_code),
        Some(data) if data.error_code != 0 => Err(data.error_code),
        Some(data) => {
            let aborted = data.aborted_transactions.iter().flatten();
            let aborted = aborted.map(|it| (ProducerId(it.producer_id), Offset(it.first_offset))).collect();
            let parts = match data.records {
                Some(protocol::Records::InMemory(bytes)) => vec![bytes],
                _ => Vec::new(),
            };
            Ok(Read { parts, aborted })
        }
    })
}

fn summarize(
    Read { parts, mut aborted }: Read,
    extent: Extent,
    mut result: MirrorBatches,
) -> Result<MirrorBatches, String> {
    let mut decompressor = Decompressor::new();
    for batch in parts.iter().flat_map(|part| Batches::new(part)) {
        let batch = match batch {
            Ok(batch) => batch,
            Err(BatchError::Truncated { .. }) => break,
            Err(BatchError::UnsupportedMagic { magic: 0 | 1 }) => {
                return Ok(MirrorBatches { has_old_format: true, ..result });
            }
            Err(error) => return Err(format!("a batch is damaged: {error}")),
        };
        if !batch.crc_is_valid() {
            return Err(format!("the batch at offset {} has a wrong checksum", batch.base_offset()));
        }

        result.batches.push(mark_of(&batch));
        if extent == Extent::Keys && aborted.classify(&batch) == BatchClass::Data {
            add_keys(&batch, &mut decompressor, &mut result).map_err(|error| format!("a batch is damaged: {error}"))?;
        }
        if extent == Extent::OneBatch || result.keys.len() > KEYS_MAX {
            break;
        }
    }
    Ok(result)
}

fn add_keys(batch: &BatchView<'_>, decompressor: &mut Decompressor, result: &mut MirrorBatches) -> Result<(), String> {
    let body = decompressor.body(batch, DECOMPRESSED_BYTES_MAX).map_err(|error| error.to_string())?;
    for record in Records::new(batch, body).map_err(|error| error.to_string())? {
        let record = record.map_err(|error| error.to_string())?;
        let digest =
            record.key.map(|key| (record.offset.0, XxHash3_64::oneshot(key), record.value.map(record::crc32c)));
        result.keys.extend(digest);
    }
    Ok(())
}
