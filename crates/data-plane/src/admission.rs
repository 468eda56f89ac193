//! Estimates the memory of a request from what it names and from the size of the cluster, and holds its handler back
//! until the budget has that much. Every request of brokers and controllers passes here. An API that this file does not
//! name is taken to need memory for each of its entries, and may wait.
use std::sync::Arc;

use env::BoxFuture;
use metadata::Image;
use network::connection::{Close, Handled, RequestResult};
use network::handler_memory::{Grant, HandlerMemory, SMALL_BYTES};
use protocol::add_partitions_to_txn_request::AddPartitionsToTxnRequestView;
use protocol::create_topics_request::CreateTopicsRequestView;
use protocol::delete_acls_request::{DeleteAclsFilterView, DeleteAclsRequestView};
use protocol::describe_producers_request::DescribeProducersRequestView;
use protocol::envelope_request::EnvelopeRequestView;
use protocol::metadata_request::MetadataRequestView;
use protocol::offset_fetch_request::OffsetFetchRequestView;
use protocol::write_txn_markers_request::WriteTxnMarkersRequestView;
use protocol::{ApiKey, RequestFrame, RequestSize, View};
use record::{BrokerId, TopicId};

/// What an entry of a request takes while it is decoded, handled and answered. A partition of a Fetch takes the most.
const ENTRY_BYTES: usize = 1 << 10;
/// The bytes of a request are copied into its decoded form, into a record or a response, and into the encoding of that.
const COPIES: usize = 3;
/// What a topic and a partition take in a response that describes them, as structs and encoded.
const TOPIC_BYTES: usize = 512;
const PARTITION_BYTES: usize = 256;
/// CreateTopics responds with all configs of each topic.
const CREATED_TOPIC_BYTES: usize = 10 << 10;
const ACL_BYTES: usize = 512;
/// The estimate for a response whose size is known only once it is built. It limits how many are built at once.
pub const UNKNOWN_RESPONSE_BYTES: usize = 2 << 20;
/// How often a request may name one resource, where each mention copies all that the resource holds.
const REPEATS_MAX: usize = 16;

/// An urgent request of up to this size is not looked at.
const UNCHECKED_FRAME_BYTES: usize = 4 << 10;
/// An urgent request may name this many entries more than the cluster explains, such as partitions that were deleted.
const SPARE_ENTRIES: usize = 1 << 10;
/// The length of the names around an entry that the cluster explains: a topic's, a group's and a member's.
const NAME_BYTES_MAX: usize = 512;
const FETCH_PARTITION_BYTES_MIN: usize = 16;

/// The memory of one request, which its handler has yet to get.
pub struct Admission {
    pub grant: Arc<Grant>,
    bytes: usize,
}

/// What bounds the entries of an urgent request. Such a request never waits, as long as the cluster explains its size:
/// clients and failovers depend on its latency, or requests that hold memory wait for it.
#[derive(Clone, Copy)]
enum Urgency {
    /// It names replicas of this broker.
    Replicas,
    /// It has up to this many entries for each partition of the cluster.
    Partitions(usize),
    /// A broker sends it for up to a thousand transactions at once.
    Batch,
}

#[inline]
fn urgency(api_key: ApiKey) -> Option<Urgency> {
    use ApiKey::*;
    match api_key {
        Produce | Fetch | ListOffsets | OffsetForLeaderEpoch | ShareFetch | ShareAcknowledge => Some(Urgency::Replicas),
        AddPartitionsToTxn | WriteTxnMarkers => Some(Urgency::Batch),
        ApiVersions | SaslHandshake | SaslAuthenticate | DescribeCluster | FindCoordinator => {
            Some(Urgency::Partitions(0))
        }
        Heartbeat | JoinGroup | SyncGroup | LeaveGroup | InitProducerId | AddOffsetsToTxn | EndTxn => {
            Some(Urgency::Partitions(0))
        }
        Vote | BeginQuorumEpoch | EndQuorumEpoch | FetchSnapshot | UpdateRaftVoter | ControllerRegistration => {
            Some(Urgency::Partitions(0))
        }
        BrokerRegistration | BrokerHeartbeat | AllocateProducerIds => Some(Urgency::Partitions(0)),
        OffsetCommit | TxnOffsetCommit | AssignReplicasToDirs => Some(Urgency::Partitions(1)),
        InitializeShareGroupState | ReadShareGroupState | WriteShareGroupState | DeleteShareGroupState => {
            Some(Urgency::Partitions(1))
        }
        ReadShareGroupStateSummary => Some(Urgency::Partitions(1)),
        ConsumerGroupHeartbeat | ShareGroupHeartbeat | StreamsGroupHeartbeat => Some(Urgency::Partitions(2)),
        AlterPartition => Some(Urgency::Partitions(3)),
        _ => None,
    }
}

/// Whether the handler takes more memory as its response grows, by `ListResponse` or for a query.
#[inline]
fn grows(api_key: ApiKey) -> bool {
    use ApiKey::*;
    matches!(api_key, DescribeCluster | DescribeConfigs | OffsetFetch)
}

impl Admission {
    /// Whether a request needs no estimate. That is so for most requests of producers, consumers and followers.
    #[inline]
    pub fn is_needless(request: &RequestFrame<'_>) -> bool {
        request.body.len() <= UNCHECKED_FRAME_BYTES && urgency(request.api_key).is_some() && !grows(request.api_key)
    }

    /// Returns `None` for a request that takes nothing from the budget, and an error for one that could never fit.
    pub fn of(
        request: &RequestFrame<'_>,
        memory: &Arc<HandlerMemory>,
        image: &Image,
        node_id: BrokerId,
    ) -> Result<Option<Arc<Admission>>, Close> {
        let named = |Close(reason)| Close(format!("{:?} is refused: {reason}", request.api_key));
        let bytes = estimate(request, memory, image, node_id).map_err(named)?;
        let is_charged = bytes > SMALL_BYTES || grows(request.api_key);
        Ok(is_charged.then(|| Arc::new(Admission { grant: memory.begin(request.body.len()), bytes })))
    }

    /// The bytes that the handler has when it starts.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Runs the handler once it has its memory. What the response needs of that is kept until it has been sent.
    pub fn around(self: Arc<Self>, handler: BoxFuture<RequestResult>) -> BoxFuture<RequestResult> {
        Box::pin(async move {
            self.grant.grow_to(self.bytes).await?;
            let mut handled = handler.await?;
            if let Handled::Reply(reply) | Handled::Throttled { reply: Some(reply), .. } = &mut handled {
                reply.charge_to(self.grant.clone());
            }
            Ok(handled)
        })
    }
}

/// A request that cannot be decoded is refused here or by its handler.
fn estimate(
    request: &RequestFrame<'_>,
    memory: &HandlerMemory,
    image: &Image,
    node_id: BrokerId,
) -> Result<usize, Close> {
    let RequestFrame { api_key, api_version, body, .. } = *request;
    // Each transaction of a batch is handled like a request of its own.
    let transactions = match api_key {
        ApiKey::AddPartitionsToTxn => decode::<AddPartitionsToTxnRequestView<'_>>(request)?.transactions.len(),
        ApiKey::WriteTxnMarkers => decode::<WriteTxnMarkersRequestView<'_>>(request)?.markers.len(),
        _ => 0,
    };
    let explained_entries = urgency(api_key).filter(|_| transactions <= SPARE_ENTRIES).map(|urgency| match urgency {
        Urgency::Replicas => SPARE_ENTRIES + image.topics.replica_count(node_id),
        Urgency::Partitions(entries) => SPARE_ENTRIES + entries * image.topics.partitions_count(),
        Urgency::Batch => 8 * SPARE_ENTRIES + image.topics.partitions_count(),
    });
    // Counting would add a pass over the partitions to each Fetch without a session.
    if api_key == ApiKey::Fetch && explained_entries.is_some_and(|max| body.len() <= max * FETCH_PARTITION_BYTES_MIN) {
        return Ok(0);
    }
    let Some(size) = RequestSize::of(api_key, api_version, body) else { return Ok(0) };
    if explained_entries.is_some_and(|max| size.entries <= max && size.repeated_bytes <= max * NAME_BYTES_MAX) {
        return Ok(0);
    }
    let mut of_request = match api_key {
        // These borrow from the frame. Their responses are counted below, or while they grow.
        ApiKey::DescribeConfigs => size.entries * size_of::<&str>(),
        ApiKey::Metadata => size.entries * PARTITION_BYTES + body.len() * COPIES,
        // Batches are not copied.
        ApiKey::Produce => size.repeated_bytes.saturating_mul(COPIES).saturating_add(size.entries * ENTRY_BYTES),
        _ => (size.repeated_bytes.saturating_add(body.len()))
            .saturating_mul(COPIES)
            .saturating_add(size.entries * ENTRY_BYTES),
    };
    of_request = of_request.saturating_add(transactions * ENTRY_BYTES);
    memory.check(of_request)?;
    let of_cluster = match api_key {
        ApiKey::CreateTopics => {
            of_request += decode::<CreateTopicsRequestView<'_>>(request)?.topics.len() * CREATED_TOPIC_BYTES;
            0
        }
        ApiKey::DeleteAcls => {
            of_request += of_acl_filters(&decode(request)?, image)?;
            0
        }
        ApiKey::Envelope => match RequestFrame::parse(decode::<EnvelopeRequestView<'_>>(request)?.request_data) {
            Ok(inner) if inner.api_key != ApiKey::Envelope => estimate(&inner, memory, image, node_id)?,
            _ => 0,
        },
        ApiKey::Metadata => of_metadata(&decode(request)?, api_version, image),
        ApiKey::OffsetFetch => of_offset_fetch(&decode(request)?)?,
        ApiKey::DescribeProducers => {
            let topics = decode::<DescribeProducersRequestView<'_>>(request)?.topics.iter();
            check_repeats(topics.flat_map(|topic| topic.partition_indexes.iter().map(move |at| (topic.name, at))))?;
            UNKNOWN_RESPONSE_BYTES
        }
        ApiKey::DescribeLogDirs => image.topics.replica_count(node_id) * (TOPIC_BYTES + PARTITION_BYTES),
        ApiKey::ListConfigResources => image.topics.len() * TOPIC_BYTES,
        ApiKey::DescribeAcls => image.acls.len() * ACL_BYTES,
        ApiKey::DescribeTopicPartitions => of_all_topics(image).min(UNKNOWN_RESPONSE_BYTES),
        ApiKey::ConsumerGroupDescribe
        | ApiKey::DescribeClientQuotas
        | ApiKey::DescribeDelegationToken
        | ApiKey::DescribeGroups
        | ApiKey::DescribeShareGroupOffsets
        | ApiKey::DescribeTransactions
        | ApiKey::DescribeUserScramCredentials
        | ApiKey::ListGroups
        | ApiKey::ListTransactions
        | ApiKey::ShareGroupDescribe
        | ApiKey::StreamsGroupDescribe => UNKNOWN_RESPONSE_BYTES,
        _ => 0,
    };
    memory.check(of_request)?;
    // The size of the cluster is no reason to refuse a request, since the client could not ask for less.
    Ok((of_request + of_cluster).min(memory.request_bytes_max()))
}

fn decode<'a, V: View<'a>>(request: &RequestFrame<'a>) -> Result<V, Close> {
    V::decode(request.api_version, request.body).map_err(|error| Close(error.to_string()))
}

fn of_all_topics(image: &Image) -> usize {
    image.topics.len() * TOPIC_BYTES + image.topics.partitions_count() * PARTITION_BYTES
}

fn of_metadata(request: &MetadataRequestView<'_>, version: i16, image: &Image) -> usize {
    let of_all = of_all_topics(image);
    let named = request.topics.filter(|topics| version > 0 || !topics.is_empty());
    let Some(topics) = named.filter(|_| of_all > SMALL_BYTES / 2) else { return of_all };
    let known = topics.iter().filter_map(|topic| {
        image.topics.by_id(TopicId(topic.topic_id.0)).or_else(|| image.topics.by_name(topic.name?))
    });
    known.map(|topic| TOPIC_BYTES + topic.partitions.len() * PARTITION_BYTES).sum::<usize>().min(of_all)
}

fn of_offset_fetch(request: &OffsetFetchRequestView<'_>) -> Result<usize, Close> {
    let topics = request.topics.into_iter().flatten();
    check_repeats(topics.flat_map(|topic| topic.partition_indexes.iter().map(move |at| (topic.name, at))))?;
    for group in request.groups {
        let topics = group.topics.into_iter().flatten();
        check_repeats(
            topics.flat_map(|topic| topic.partition_indexes.iter().map(move |at| (topic.name, topic.topic_id, at))),
        )?;
    }
    let asks_all = request.topics.is_none() || request.groups.iter().any(|group| group.topics.is_none());
    Ok(if asks_all { UNKNOWN_RESPONSE_BYTES } else { 0 })
}

/// The response lists an ACL once for each filter that matches it. A filter without a name may match all of them.
fn of_acl_filters(request: &DeleteAclsRequestView<'_>, image: &Image) -> Result<usize, Close> {
    check_repeats(request.filters.iter().map(|filter| {
        let codes = [filter.resource_type_filter, filter.pattern_type_filter, filter.operation, filter.permission_type];
        (filter.resource_name_filter, filter.principal_filter, filter.host_filter, codes)
    }))?;
    let is_wide = |filter: &DeleteAclsFilterView<'_>| filter.resource_name_filter.or(filter.principal_filter).is_none();
    Ok(request.filters.iter().filter(is_wide).count().saturating_sub(1) * image.acls.len() * ACL_BYTES)
}

fn check_repeats<T: Ord>(named: impl Iterator<Item = T>) -> Result<(), Close> {
    let mut named: Vec<T> = named.collect();
    named.sort_unstable();
    match named.chunk_by(T::eq).any(|same| same.len() > REPEATS_MAX) {
        true => Err(Close(format!("it names one resource more than {REPEATS_MAX} times; name each once"))),
        false => Ok(()),
    }
}
