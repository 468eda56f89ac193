//! One partition of a Fetch request: its local replica, the result of reading it, and its part of the response.
use std::sync::Arc;

use broker_services::fetch_session::{
    FetchedPartition, Idleness, PartitionKey, PartitionOffsets, PartitionRequest, PartitionResult, ReadyPartition,
    TopicKey,
};
use broker_services::{NodeAddress, error_codes};
use env::Instant;
use network::response_memory::Reservation;
use network::response_sender::{Chunk, Chunks};
use protocol::fetch_response::{AbortedTransaction, EpochEndOffset, LeaderIdAndEpoch, NodeEndpoint, PartitionData};
use protocol::{ErrorCode, Records};
use record::{BrokerId, LeaderEpoch, Offset, TopicId};
use replication::catch_up::{FollowerRead, tagged_field};
use replication::fetch_watch::WatchId;
use replication::partition::{Fetch, Fetched, Partition, ReadError, ReadRole, Visibility};
use replication::read_timeout::ReadTimeout;
use storage::{FileSlice, Slice};

use super::reader::Reader;
use super::replica_selection;
use crate::min_bytes;
use crate::request_context::Call;

/// From this size, a cached file range is sent with `sendfile`. For a smaller one, a copy and `writev` are cheaper.
const SEND_FILE_BYTES_MIN: usize = 64 * 1024;
/// The value of the offset fields in a partition response that has an error.
const UNKNOWN: i64 = -1;

/// One requested partition and the result of fetching it.
pub struct PartitionFetch {
    /// The partition's slot in the fetch session.
    pub slot: u32,
    pub place: u64,
    pub key: PartitionKey,
    request: PartitionRequest,
    watch: Option<WatchId>,
    /// It is false while the last read has found nothing, and the partition has had no news since.
    pub needs_read: bool,
    /// The local replica, or the error that prevents reading it.
    pub partition: Result<Arc<Partition>, ErrorCode>,
    pub read: Result<Fetched, ErrorCode>,
    /// The role in which the local replica was read.
    pub role: ReadRole,
    /// The follower that the consumer is sent to, instead of getting records.
    pub preferred: Option<BrokerId>,
    /// Whether a follower that serves consumers has yet to be sent this high watermark in this leader epoch.
    is_high_watermark_new: bool,
    /// Whether that ends the wait: it is the first one, or it lets the follower's consumers read more.
    pub is_high_watermark_due: bool,
    /// The fetched records, in the form in which they are written to the socket.
    pub chunks: Chunks,
    pub in_response: bool,
    pub follower_read: FollowerRead,
    /// A follower gets no records of this partition before this time.
    pub held_until: Option<Instant>,
}

impl From<ReadyPartition> for PartitionFetch {
    fn from(ReadyPartition { slot, place, key, request, partition, watch }: ReadyPartition) -> Self {
        let read = Err(partition.as_ref().err().copied().unwrap_or(ErrorCode::None));
        Self {
            slot,
            place,
            key,
            request,
            watch,
            needs_read: true,
            partition,
            read,
            role: ReadRole::Leader,
            preferred: None,
            is_high_watermark_new: false,
            is_high_watermark_due: false,
            chunks: Chunks::new(),
            in_response: false,
            follower_read: FollowerRead::default(),
            held_until: None,
        }
    }
}

impl PartitionFetch {
    pub fn from(&self) -> Offset {
        Offset(self.request.fetch_offset)
    }

    /// Returns the log start offset that the fetching follower has reported.
    pub fn log_start(&self) -> Offset {
        Offset(self.request.log_start_offset)
    }

    pub fn last_fetched_epoch(&self) -> Option<LeaderEpoch> {
        (self.request.last_fetched_epoch >= 0).then_some(LeaderEpoch(self.request.last_fetched_epoch))
    }

    pub fn size_bytes(&self) -> u64 {
        self.chunks.iter().map(Chunk::len).sum()
    }

    pub async fn fetch(
        &mut self,
        call: &Call,
        reader: &Reader,
        bytes_left: usize,
        minimum_one: bool,
    ) -> Result<Fetched, ErrorCode> {
        let partition = self.partition.as_ref().map_err(|&error| error)?;
        // A partition that is held back is read again when that ends, so its appends need not wake the Fetch.
        if let (Some(watch), None) = (self.watch, self.held_until) {
            watch.arm(partition);
        }
        let mut fetch = self.to_fetch(reader, bytes_left, minimum_one);
        if let Some(selection) = &reader.selection {
            self.role = if partition.is_leader() { ReadRole::Leader } else { ReadRole::Follower };
            if self.role == ReadRole::Follower {
                partition.note_consumer_on_follower(call.broker.env.clock.now());
            }
            self.preferred = selection.preferred(&call.broker, partition, fetch.from);
            if self.preferred.is_some() {
                partition.expect_consumer_on_follower(call.broker.env.clock.now());
                (fetch.bytes_max, fetch.minimum_one) = (0, false);
            }
        }
        let timeout = call.broker.replicas.read_timeout();
        let fetched = partition.read_as(self.role, &fetch, Some(timeout)).await.map_err(|error| {
            if let ReadError::Log(error) = &error
                && error_codes::is_new_read_failure(error)
            {
                tracing::error!(partition = %partition.name(), %error, "records cannot be read");
            }
            error_codes::of_read(&error)
        })?;
        if let Some(follower) = reader.follower.filter(|follower| follower.serves_consumers) {
            let sent = partition.high_watermark_sent(follower.id);
            let has_consumers = !self.request.has_no_consumers || partition.expects_consumer_on_follower();
            self.is_high_watermark_new = sent != Some(fetched.high_watermark);
            self.is_high_watermark_due =
                sent.is_none_or(|sent| has_consumers && sent < fetch.from.min(fetched.high_watermark));
        }
        let has_more = fetch.from < reader.visible_end(&fetched);
        if let (ReadRole::Follower, Some(selection)) = (self.role, &reader.selection) {
            // Only the leader can tell whether a consumer has diverged, since this log may merely be shorter.
            if fetched.diverging.is_some() || selection.sends_back(&call.broker, partition, has_more) {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
        }
        self.needs_read = has_more
            || fetched.diverging.is_some()
            || self.held_until.is_some()
            || self.preferred.is_some()
            || reader.selection.as_ref().is_some_and(|selection| selection.may_prefer(partition));
        Ok(fetched)
    }

    #[inline]
    fn to_fetch(&self, reader: &Reader, bytes_left: usize, minimum_one: bool) -> Fetch {
        let known = |epoch: i32| (epoch >= 0).then_some(LeaderEpoch(epoch));
        Fetch {
            from: self.from(),
            bytes_max: (self.request.bytes_max.max(0) as usize).min(bytes_left),
            minimum_one,
            visibility: reader.visibility,
            leader_epoch: known(self.request.current_leader_epoch),
            last_fetched_epoch: self.last_fetched_epoch(),
        }
    }

    /// Counts this partition's bytes towards `min_bytes`, of which `missing` are left. As in Kafka, a partition counts up
    /// to its own limit, and one that is throttled does not count.
    pub async fn available_bytes(&self, reader: &Reader, missing: usize, timeout: &ReadTimeout) -> usize {
        let (Ok(partition), Ok(fetched), None) = (&self.partition, &self.read, self.held_until) else { return 0 };
        let fetch = self.to_fetch(reader, missing, false);
        min_bytes::available_bytes(partition, self.role, &fetch, fetched, reader.visible_end(fetched), timeout).await
    }

    /// Records the high watermark that the response tells a follower which serves consumers.
    pub fn note_high_watermark_sent(&self, reader: &Reader) {
        if let Some(follower) = reader.follower.filter(|_| self.is_high_watermark_new && self.in_response)
            && let (Ok(partition), Ok(fetched @ Fetched { diverging: None, .. })) = (&self.partition, &self.read)
        {
            partition.note_high_watermark_sent(follower.id, fetched.high_watermark);
        }
    }

    /// Records this partition's response in the topic's traffic metrics.
    pub fn count(&self, follower: Option<record::BrokerId>) {
        let Ok(partition) = &self.partition else { return };
        let traffic = partition.traffic();
        traffic.fetch_requests.add(1);
        match (&self.read, follower) {
            (Ok(_), Some(follower)) => partition.count_sent_to_follower(follower, self.size_bytes()),
            (Ok(_), None) => partition.count_consumed(self.size_bytes()),
            (Err(error), _) => traffic.failed_fetch_requests.add(error_codes::is_failed_fetch(*error).into()),
        }
    }

    pub fn for_session(&mut self) -> FetchedPartition<'_> {
        let has_records = self.size_bytes() > 0;
        let fetched = self.read.as_ref().ok();
        let answer = PartitionResult {
            has_records,
            offsets: fetched.map_or(PartitionOffsets::UNKNOWN, |fetched| PartitionOffsets {
                high_watermark: fetched.high_watermark.0,
                last_stable_offset: fetched.last_stable_offset.0,
                log_start_offset: fetched.log_start.0,
            }),
            idleness: match self.role {
                _ if self.needs_read || fetched.is_none() => Idleness::NotIdle,
                ReadRole::Follower => Idleness::UntilNewsOrRecheck,
                ReadRole::Leader => Idleness::UntilNews,
            },
            error: fetched.is_none(),
            must_respond: fetched.is_some_and(|fetched| fetched.diverging.is_some())
                || self.preferred.is_some()
                || self.is_high_watermark_new,
        };
        FetchedPartition { slot: self.slot, answer, in_response: &mut self.in_response }
    }

    pub fn data(&self, call: &Call, reader: &Reader, endpoints: &mut Vec<NodeEndpoint>) -> PartitionData {
        match &self.read {
            Ok(fetched) => self.of_fetched(fetched, call.version),
            Err(ErrorCode::CorruptMessage) if reader.follower.is_some() => {
                self.of_faulty_range(call, reader, endpoints)
            }
            Err(error) if reader.selection.is_some() => self.of_error_with_way_back(call, *error, endpoints),
            Err(error) => self.of_error(call, *error, endpoints),
        }
    }

    fn of_fetched(&self, fetched: &Fetched, version: i16) -> PartitionData {
        let records = match self.size_bytes() {
            0 => Records::default(),
            size_bytes => Records::External(size_bytes as usize),
        };
        let diverging = fetched.diverging.map(|(epoch, end_offset)| EpochEndOffset {
            epoch: epoch.0,
            end_offset: end_offset.0,
            ..Default::default()
        });
        PartitionData {
            partition_index: self.key.partition,
            high_watermark: fetched.high_watermark.0,
            last_stable_offset: fetched.last_stable_offset.0,
            log_start_offset: fetched.log_start.0,
            diverging_epoch: diverging.unwrap_or_default(),
            aborted_transactions: fetched.aborted.as_ref().map(|all| all.iter().map(aborted).collect()),
            preferred_read_replica: self.preferred.map_or(-1, |replica| replica.0),
            records: Some(records),
            unknown_tagged_fields: tagged_field::write(
                self.follower_read.is_awaited,
                fetched.removal_horizon.as_ref(),
                version,
            ),
            ..Default::default()
        }
    }

    /// Builds the error for a follower, with the placeholder that lets it go on behind the damage.
    fn of_faulty_range(&self, call: &Call, reader: &Reader, endpoints: &mut Vec<NodeEndpoint>) -> PartitionData {
        let epoch = LeaderEpoch(self.request.current_leader_epoch);
        let error = self.of_error(call, ErrorCode::CorruptMessage, endpoints);
        let (Ok(partition), Some(follower)) = (&self.partition, &reader.follower) else { return error };
        let Some(placeholder) = partition.placeholder_for(follower.id, self.from(), epoch) else { return error };

        PartitionData {
            high_watermark: placeholder.high_watermark.0,
            log_start_offset: placeholder.log_start.0,
            unknown_tagged_fields: tagged_field::write_placeholder(placeholder, call.version),
            ..error
        }
    }

    /// Builds the error for a consumer that may have come here to read from a follower.
    fn of_error_with_way_back(
        &self,
        call: &Call,
        error: ErrorCode,
        endpoints: &mut Vec<NodeEndpoint>,
    ) -> PartitionData {
        let error = match (self.role, error) {
            // The leader may have the records that this follower lacks. After Kafka's OFFSET_OUT_OF_RANGE some clients
            // reset their offset or stop, and after CORRUPT_MESSAGE an application may skip records.
            (ReadRole::Follower, ErrorCode::OffsetOutOfRange | ErrorCode::CorruptMessage) => {
                ErrorCode::NotLeaderOrFollower
            }
            _ => error,
        };
        let mut data = self.of_error(call, error, endpoints);
        if matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError) {
            let image = call.broker.image();
            let topic = match &self.key.topic {
                TopicKey::Id(id) => image.topics.by_id(TopicId(id.0)),
                TopicKey::Name(name) => image.topics.by_name(name),
            };
            let partition = topic.and_then(|topic| topic.partitions.find(self.key.partition)).map(|found| &**found);
            let leader =
                replica_selection::way_back(&call.broker, partition, LeaderEpoch(self.request.current_leader_epoch));
            data.preferred_read_replica = leader.map_or(-1, |leader| leader.0);
        }
        data
    }

    fn of_error(&self, call: &Call, error: ErrorCode, endpoints: &mut Vec<NodeEndpoint>) -> PartitionData {
        let mut data = PartitionData {
            partition_index: self.key.partition,
            error_code: error.code(),
            high_watermark: UNKNOWN,
            last_stable_offset: UNKNOWN,
            log_start_offset: UNKNOWN,
            // As in Kafka, this list is null if the error came from the log, and empty otherwise.
            aborted_transactions: (self.partition.is_err() && error != ErrorCode::InconsistentTopicId).then(Vec::new),
            records: Some(Records::default()),
            ..Default::default()
        };
        if let (ErrorCode::OffsetMovedToTieredStorage, Ok(partition)) = (error, &self.partition)
            && let Ok(ends) = partition.ends(None)
        {
            // Kafka's followers take the log start offset from this response.
            (data.high_watermark, data.log_start_offset) = (ends.high_watermark.0, ends.log_start.0);
        }
        let wrong_leader = matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch);
        if let (true, 16.., Ok(partition)) = (wrong_leader, call.version, &self.partition)
            && partition.may_hint_leader(LeaderEpoch(self.request.current_leader_epoch))
        {
            let (leader_id, leader_epoch) = call.leader_by_replica(partition);
            data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() };
            let named = endpoints.iter().map(|endpoint| endpoint.node_id);
            if let Some(NodeAddress { host, port, rack }) = call.address_of_leader(leader_id, named) {
                endpoints.push(NodeEndpoint { node_id: leader_id, host, port, rack, ..Default::default() });
            }
        }
        data
    }

    pub fn has_timed_out(&self) -> bool {
        self.read.as_ref().is_ok_and(|fetched| fetched.has_timed_out)
    }

    pub fn awaits_download(&self) -> bool {
        self.read.as_ref().is_ok_and(|fetched| fetched.awaits_download)
    }

    pub fn is_in_file(&self) -> bool {
        self.read.as_ref().is_ok_and(|fetched| fetched.slices.iter().any(|slice| matches!(slice, Slice::File(_))))
    }

    /// Returns how many of the fetched bytes are in the log's in-memory tail, which this response would pin.
    pub fn tail_bytes(&self) -> usize {
        let in_memory = |slice: &Slice| if let Slice::Memory(bytes) = slice { bytes.len() } else { 0 };
        self.read.as_ref().map_or(0, |fetched| fetched.slices.iter().map(in_memory).sum())
    }

    /// Drops the fetched records from this response, so that the client gets them with its next Fetch.
    pub fn leave_for_later(&mut self) {
        if let Ok(fetched) = &mut self.read {
            fetched.slices.clear();
            fetched.size_bytes = 0;
        }
    }

    /// Turns the fetched slices into response chunks, and returns the number of bytes copied from files into memory.
    pub async fn find_chunks(&mut self, reservation: &mut Reservation, timeout: &ReadTimeout) -> usize {
        let Ok(fetched) = &mut self.read else { return 0 };
        let mut copied_bytes = 0;
        for slice in std::mem::take(&mut fetched.slices) {
            let chunk = match slice {
                Slice::Memory(bytes) => Ok(Chunk::Memory(bytes)),
                Slice::File(slice) => {
                    let Some(chunk) = from_file(&self.partition, slice, reservation, timeout).await.transpose() else {
                        break;
                    };
                    copied_bytes += chunk.as_ref().map_or(0, Chunk::memory_bytes);
                    chunk
                }
            };
            match chunk {
                Ok(chunk) => self.chunks.push(chunk),
                Err(error) => {
                    self.chunks.clear();
                    self.read = Err(error);
                    return 0;
                }
            }
        }
        copied_bytes
    }
}

fn aborted(transaction: &storage::producer_state::AbortedTransaction) -> AbortedTransaction {
    let (producer_id, first_offset) = (transaction.producer_id.0, transaction.first_offset.0);
    AbortedTransaction { producer_id, first_offset, ..Default::default() }
}

/// Builds the response of a partition that was not read, because it has had no news since it had these offsets.
#[inline]
pub fn idle_data(partition_index: i32, offsets: PartitionOffsets, reader: &Reader) -> PartitionData {
    let PartitionOffsets { high_watermark, last_stable_offset, log_start_offset } = offsets;
    PartitionData {
        partition_index,
        high_watermark,
        last_stable_offset,
        log_start_offset,
        aborted_transactions: (reader.visibility == Visibility::Committed).then(Vec::new),
        preferred_read_replica: -1,
        records: Some(Records::default()),
        ..Default::default()
    }
}

/// Prepares a segment range for sending. A large, verified range in the page cache goes by `sendfile`, and a small
/// cached one is verified and copied here. Any other range is read and verified on a reader thread. If that
/// times out, the result is `None`, and the client gets the records with a later Fetch.
async fn from_file(
    partition: &Result<Arc<Partition>, ErrorCode>,
    slice: FileSlice,
    reservation: &mut Reservation,
    timeout: &ReadTimeout,
) -> Result<Option<Chunk>, ErrorCode> {
    let is_large = slice.size_bytes >= SEND_FILE_BYTES_MIN;
    if is_large && (slice.is_checked || slice.may_be_sent()) {
        return Ok(Some(as_it_is(slice)));
    }
    if !is_large && let Ok(Some(bytes)) = slice.read_cached() {
        return Ok(Some(if reservation.take(bytes.len()) { Chunk::Memory(bytes) } else { as_it_is(slice) }));
    }
    if slice.is_checked {
        return Ok(Some(as_it_is(slice))); // Some file systems, such as overlayfs, cannot report what is cached.
    }
    let partition = partition.as_ref().map_err(|&error| error)?;
    // This rare path is boxed to keep the future of a Fetch small.
    let directory = partition.directory();
    let Some(read) = Box::pin(timeout.run(&directory, partition.read_cold(slice.clone()))).await else {
        return Ok(None);
    };
    if matches!(read, Err(storage::ReadError::Faulty { .. })) && partition.log().is_tiered() {
        return Ok(None); // The next Fetch knows of the damage, and tries the bucket.
    }
    let read = read.map_err(|error| {
        if error_codes::is_new_read_failure(&error) {
            tracing::error!(partition = %partition.name(), %error, "a segment cannot be read");
        }
        error_codes::of_log_read(&error)
    })?;
    // The range is now verified and cached, so sending the file avoids pinning memory for a slow client. If the range
    // is corrupt, only its intact beginning was read, and that is sent from memory.
    let is_whole = read.len() == slice.size_bytes;
    let is_sent_as_file = is_whole && (is_large || !reservation.take(read.len()));
    Ok(Some(if is_sent_as_file { as_it_is(slice) } else { Chunk::Memory(read) }))
}

fn as_it_is(slice: FileSlice) -> Chunk {
    Chunk::File { file: slice.file, at: slice.position, len: slice.size_bytes as u64 }
}
