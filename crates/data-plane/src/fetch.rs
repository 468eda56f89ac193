//! Handles Fetch for consumers and followers: reads the partitions up to the byte limits, and waits for `min_bytes`.
//! The rules are those of Kafka's `ReplicaManager.fetchMessages` and `DelayedFetch`.
//! Only the partitions that are not idle in the fetch session are read.
mod follower_limits;
mod lookup;
mod partition;
mod reader;
mod replica_selection;

use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_services::fetch_session::{
    FetchContext, PartitionKey, PartitionRequest, RequestedPartition, SessionRequest, TopicKey,
};
use broker_services::required_acl_permissions::On;
use env::BoxFuture;
use env::Instant;
use network::connection::{Close, RequestResult};
use network::response_memory::Reservation;
use protocol::fetch_request::FetchRequestView;
use protocol::fetch_response::{FetchResponse, FetchableTopicResponse, PartitionData};
use protocol::private_fields::HAS_NO_CONSUMERS;
use protocol::{ErrorCode, Uuid};
use replication::leader::FollowerFetch;

use self::lookup::PartitionLookup;
use self::partition::{PartitionFetch, idle_data};
use self::reader::{Follower, Reader};
use crate::request_context::Call;

/// The maximum number of bytes that one response copies from files into memory, where a slow client would pin them.
const COPIED_BYTES_MAX: usize = 4 << 20;
/// After this time, a Fetch on a slow disk returns what it has read. Otherwise the client could reach its
/// `request.timeout.ms` and repeat the same request.
const READ_MAX: Duration = Duration::from_secs(5);
/// A waiting Fetch reads a partition again this long after its read has timed out.
const READ_BACKOFF: Duration = Duration::from_millis(100);
/// A Fetch lets the other tasks of its thread run after reading this many partitions.
const READS_PER_TURN: usize = 256;
/// A request of this size names some 500 partitions. It lets the other tasks run before its decoding and its encoding.
const LARGE_REQUEST_BYTES: usize = 16 << 10;

pub fn handle(call: Call) -> BoxFuture<RequestResult> {
    Box::pin(async move {
        let is_large = call.frame().len() >= LARGE_REQUEST_BYTES;
        if is_large {
            env::yield_now().await;
        }
        let arrived = call.broker.env.clock.now();
        let (reader, context, deadline) = match begin(&call, arrived)? {
            Ok(begun) => begun,
            Err(error) => return call.reply(&FetchResponse { error_code: error.code(), ..Default::default() }),
        };
        let mut targets = find_ready(&call, &reader, &context, arrived);
        read_all(&call, &reader, &mut targets).await;
        if let Some(follower) = reader.follower {
            note_follower(&call, follower, &mut targets, arrived);
        }
        let woken = wait_for_enough(&call, &reader, &context, &mut targets, arrived, deadline).await;
        let mut reservation = call.broker.response_memory.reserve();
        while !find_chunks(&call, &mut targets, &mut reservation).await {
            // This rare path is boxed to keep the future of a Fetch small.
            Box::pin(read_later(&call, &reader, &mut targets)).await;
        }
        if is_large {
            // The commit that has woken this Fetch has also woken a producer's response, which is far smaller.
            env::yield_now().await;
        }
        answer(call, &reader, &context, targets, reservation, woken.unwrap_or(arrived))
    })
}

/// Extracts all that is needed from the request, so that the decoded request is not kept while the Fetch waits.
fn begin(call: &Call, now: Instant) -> Result<Result<(Reader, FetchContext, Instant), ErrorCode>, Close> {
    let request: FetchRequestView<'_> = call.request()?;
    let reader = Reader::of(call, &request);
    if let Some(follower) = reader.follower
        && !request.unknown_tagged_fields.is_empty()
        && call.may(On::Cluster)
    {
        call.broker.replicas.learn_producer_shortage(follower.id, request.unknown_tagged_fields, now);
    }
    let context = call.broker.fetch_sessions.begin(session_request(call, &request, &reader), &call.peer, now);
    let deadline = now + Duration::from_millis(request.max_wait_ms.max(0) as u64);
    Ok(context.map(|context| (reader, context, deadline)))
}

fn session_request(call: &Call, request: &FetchRequestView<'_>, reader: &Reader) -> SessionRequest {
    let uses_topic_ids = call.version >= 13;
    let image = call.broker.image();
    let key = |name: &str, id: Uuid| match uses_topic_ids {
        true => TopicKey::Id(id),
        false => TopicKey::Name(image.topics.by_name(name).map_or_else(|| name.into(), |topic| topic.name.clone())),
    };
    let mut partitions = Vec::new();
    for topic in request.topics {
        let topic_key = key(topic.topic, topic.topic_id);
        partitions.extend(topic.partitions.iter().map(|partition| {
            let request = PartitionRequest {
                fetch_offset: partition.fetch_offset,
                bytes_max: partition.partition_max_bytes,
                current_leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
                log_start_offset: partition.log_start_offset,
                has_no_consumers: partition.unknown_tagged_fields.contains(HAS_NO_CONSUMERS),
            };
            let key = PartitionKey { topic: topic_key.clone(), partition: partition.partition };
            RequestedPartition { key, request }
        }));
    }
    let mut forgotten = Vec::new();
    for topic in request.forgotten_topics_data {
        let topic_key = key(topic.topic, topic.topic_id);
        let keys = topic.partitions.iter().map(|partition| PartitionKey { topic: topic_key.clone(), partition });
        forgotten.extend(keys);
    }
    SessionRequest {
        session_id: request.session_id,
        session_epoch: request.session_epoch,
        uses_topic_ids,
        is_follower: reader.follower.is_some(),
        partitions,
        forgotten,
    }
}

/// Returns the partitions that are named or not idle, authorized and with their replicas.
fn find_ready(call: &Call, reader: &Reader, context: &FetchContext, now: Instant) -> Vec<PartitionFetch> {
    // The viewpoint is taken first, so that the partitions are authorized by ACLs that are at least as new as its own.
    let image = call.broker.image();
    let viewpoint = reader.viewpoint(call, &image);
    let of_follower = reader.is_broker.then(|| call.check(On::Cluster));
    if let (Some(follower), Some(Ok(()))) = (reader.follower, of_follower) {
        call.broker.replicas.load_reporter().note_fetch(follower.id);
    }
    let mut lookup = PartitionLookup::new(call, &image, of_follower);
    context.ready(viewpoint, now, |key, was_called| lookup.find(key, was_called))
}

/// Reads again whenever partitions have news, until `min_bytes`, an error or the deadline is reached. Returns when
/// the last wait ended, if there was one.
async fn wait_for_enough(
    call: &Call,
    reader: &Reader,
    context: &FetchContext,
    targets: &mut Vec<PartitionFetch>,
    arrived: Instant,
    deadline: Instant,
) -> Option<Instant> {
    let clock = &*call.broker.env.clock;
    if targets.is_empty() && context.partitions_count() == 0 {
        return None;
    }
    let (mut missed, mut is_missed, mut woken) = (pin!(until_missed(call, reader)), false, None);
    while let Some(bytes) = bytes_if_too_few(reader, targets).filter(|_| !is_missed) {
        // A Fetch that has found nothing but pending downloads waits for `remote.fetch.max.wait.ms` at least.
        let deadline = match bytes == 0 && targets.iter().any(PartitionFetch::awaits_download) {
            true => deadline.max(arrived + call.broker.replicas.remote_fetch_wait_max()),
            false => deadline,
        };
        if clock.now() >= deadline {
            break;
        }
        // If nothing was read, nothing is available. This rare path is boxed to keep the future of a Fetch small.
        if bytes > 0 && Box::pin(has_enough_available(call, reader, targets)).await {
            break;
        }
        // A waiting Fetch must not pin the memory of the logs.
        targets.iter_mut().for_each(PartitionFetch::leave_for_later);
        let read_at = |target: &PartitionFetch| match target.has_timed_out() {
            true => Some(clock.now() + READ_BACKOFF),
            false => target.held_until,
        };
        let wake_at = targets.iter().filter_map(read_at).fold(deadline, Instant::min);
        tokio::select! { biased;
            () = context.until_news(clock, wake_at) => {}
            () = &mut missed => is_missed = true,
        }
        woken = Some(clock.now());
        if !take_news(context, targets) {
            break;
        }
        read_all(call, reader, targets).await;
    }
    woken
}

/// Returns when a new leadership of this broker waits for the follower's next Fetch. For a consumer it never returns.
async fn until_missed(call: &Call, reader: &Reader) {
    match reader.follower {
        Some(follower) => Box::pin(call.broker.replicas.until_follower_is_missed(follower.id)).await,
        None => std::future::pending().await,
    }
}

/// Marks the partitions that have had news, and adds those that were idle. Returns false if the Fetch was superseded.
fn take_news(context: &FetchContext, targets: &mut Vec<PartitionFetch>) -> bool {
    let known = targets.len();
    let is_current = context.take_news(|place, new| match new {
        Some(new) => targets.push(new.into()),
        None => {
            if let Ok(index) = targets[..known].binary_search_by_key(&place, |target| target.place) {
                targets[index].needs_read = true;
            }
        }
    });
    if targets.len() > known {
        targets.sort_unstable_by_key(|target| target.place);
    }
    is_current
}

/// Updates the leader's view of a follower from its fetch offsets, as of the request's arrival, unless it diverges.
fn note_follower(call: &Call, follower: Follower, targets: &mut [PartitionFetch], at: Instant) {
    let replicas = &call.broker.replicas;
    for target in targets {
        let (Ok(partition), Ok(fetched)) = (&target.partition, &target.read) else { continue };
        if !replicas.is_current_broker_epoch(follower.id, follower.broker_epoch) {
            target.read = Err(ErrorCode::NotLeaderOrFollower); // The follower's broker epoch is stale.
            continue;
        }
        if fetched.diverging.is_none() {
            let Follower { id, broker_epoch, .. } = follower;
            let (from, log_start, log_end) = (target.from(), target.log_start(), fetched.log_end);
            let leader_epoch = fetched.leader_epoch;
            let fetch = FollowerFetch { follower: id, broker_epoch, leader_epoch, from, log_start, log_end, at };
            if partition.has_follower_missed_restore(&fetch, target.last_fetched_epoch(), fetched.log_start) {
                (target.read, target.needs_read) = (Err(ErrorCode::OffsetOutOfRange), false);
                continue;
            }
            replicas.follower_fetched(partition, &fetch);
            target.limit_again(call, follower, at);
        }
    }
}

/// Reads the partitions, except those that have had nothing to read and no news since.
async fn read_all(call: &Call, reader: &Reader, targets: &mut [PartitionFetch]) {
    let is_late = read_timeout(call, targets);
    let (mut bytes_left, mut limited_bytes) = (reader.bytes_max, 0);
    // The first batch is returned even if it exceeds the limits, so that a consumer cannot get stuck (KIP-74).
    let mut minimum_one = true;
    for (index, target) in targets.iter_mut().filter(|target| target.needs_read).enumerate() {
        if index % READS_PER_TURN == READS_PER_TURN - 1 {
            env::yield_now().await;
        }
        if !minimum_one && is_late() {
            bytes_left = 0;
        }
        if let Some(follower) = reader.follower {
            target.limit(call, follower);
        }
        let allowed = target.bytes_allowed(call, limited_bytes);
        let bytes_max = allowed.map_or(bytes_left, |allowed| allowed.min(bytes_left));
        target.read = target.fetch(call, reader, bytes_max, minimum_one && allowed != Some(0)).await;
        if let Some(follower) = reader.follower {
            target.note_cold_read(follower);
        }
        if let Ok(fetched) = &target.read {
            limited_bytes += allowed.map_or(0, |_| fetched.size_bytes);
            bytes_left = bytes_left.saturating_sub(fetched.size_bytes);
            minimum_one &= fetched.size_bytes == 0;
        }
    }
}

/// Turns the fetched slices into response chunks. Returns false if there is no response memory for any records.
async fn find_chunks(call: &Call, targets: &mut [PartitionFetch], reservation: &mut Reservation) -> bool {
    let is_late = read_timeout(call, targets);
    let (mut has_any, mut lacks_memory, mut copied_bytes) = (false, false, 0);
    for target in &mut *targets {
        if has_any && target.is_in_file() && (copied_bytes >= COPIED_BYTES_MAX || is_late()) {
            target.leave_for_later();
        }
        let tail_bytes = target.tail_bytes();
        if tail_bytes > 0 && !reservation.take(tail_bytes) {
            target.leave_for_later();
            lacks_memory = true;
        }
        copied_bytes += target.find_chunks(reservation, call.broker.replicas.read_timeout()).await;
        has_any |= !target.chunks.is_empty();
    }
    let says_nothing = |target: &PartitionFetch| target.read.as_ref().is_ok_and(|fetched| fetched.diverging.is_none());
    !lacks_memory || has_any || !targets.iter().all(says_nothing)
}

/// Waits for response memory and reads again. By then the records may be in a segment file, which needs no memory.
async fn read_later(call: &Call, reader: &Reader, targets: &mut [PartitionFetch]) {
    call.broker.response_memory.wait(&*call.broker.env.clock).await;
    read_all(call, reader, targets).await;
}

/// Returns a function that tells whether this Fetch has spent too long reading from disk.
fn read_timeout<'c>(call: &'c Call, targets: &[PartitionFetch]) -> impl Fn() -> bool + use<'c> {
    let clock = &*call.broker.env.clock;
    // A Fetch for a single partition has no read timeout.
    let ends = (targets.len() > 1).then(|| clock.now() + READ_MAX);
    move || ends.is_some_and(|ends| clock.now() >= ends)
}

/// Returns the bytes that were read, or `None` if the Fetch has no reason to wait.
fn bytes_if_too_few(reader: &Reader, targets: &[PartitionFetch]) -> Option<usize> {
    let mut bytes = 0;
    for target in targets {
        match &target.read {
            Ok(fetched) if fetched.diverging.is_some() || target.preferred.is_some() => return None,
            Ok(_) if target.is_high_watermark_due => return None,
            // A limit may allow fewer bytes than `min_bytes`.
            Ok(fetched) if fetched.size_bytes > 0 && target.follower_read.limits.may_wait() => return None,
            Ok(fetched) => bytes += fetched.size_bytes,
            Err(_) => return None,
        }
    }
    (bytes < reader.bytes_min || bytes == 0 && targets.iter().any(PartitionFetch::awaits_download)).then_some(bytes)
}

/// Whether `min_bytes` are there, although a limit or the end of a segment has kept the reads below that.
async fn has_enough_available(call: &Call, reader: &Reader, targets: &[PartitionFetch]) -> bool {
    let (mut missing, timeout) = (reader.bytes_min, call.broker.replicas.read_timeout());
    for target in targets {
        missing = missing.saturating_sub(target.available_bytes(reader, missing, timeout).await);
        if missing == 0 {
            return true;
        }
    }
    false
}

fn answer(
    call: Call,
    reader: &Reader,
    context: &FetchContext,
    mut targets: Vec<PartitionFetch>,
    reservation: Reservation,
    began: Instant,
) -> RequestResult {
    let broker = &call.broker;
    let is_follower = reader.follower.is_some();
    call.peer.is_follower.store(is_follower, Ordering::Relaxed);
    if !reader.is_broker {
        let throttle = call.fetch_throttle(|| response_bytes(context, &targets));
        if !throttle.is_zero() {
            let session = broker.fetch_sessions.finish_throttled(context, &call.peer);
            let (error_code, session_id) = (session.error.code(), session.session_id);
            return call.reply_after(&FetchResponse { error_code, session_id, ..Default::default() }, throttle);
        }
    }
    let answers = targets.iter_mut().map(PartitionFetch::for_session);
    let now = broker.env.clock.now();
    let session = broker.fetch_sessions.finish(context, answers, &call.peer, now, &*broker.env.rng);
    if !reader.is_broker && !targets.is_empty() {
        count_consumed(&call, reader, &targets, now - began);
    }
    let mut response =
        FetchResponse { error_code: session.error.code(), session_id: session.session_id, ..Default::default() };
    for target in &targets {
        target.count(reader.follower.map(|follower| follower.id));
        target.note_high_watermark_sent(reader);
        if let Some(follower) = reader.follower {
            target.charge(&call, follower);
        }
    }
    add_partitions(&call, reader, context, &targets, &mut response);
    let told = targets.into_iter().filter(|target| target.in_response && !target.chunks.is_empty());
    call.reply_with_records(&response, told.map(|target| target.chunks), reservation)
}

/// Counts what a consumer gets. `took` is the time since the Fetch arrived or last waited for records.
fn count_consumed(call: &Call, reader: &Reader, targets: &[PartitionFetch], took: Duration) {
    let activity = &call.broker.activity;
    let rack = reader.selection.as_ref().and_then(|selection| selection.rack);
    activity.count(&call.peer, |counts| {
        for target in targets {
            if let (Ok(partition), Ok(fetched)) = (&target.partition, &target.read) {
                let records = if target.chunks.is_empty() { 0 } else { fetched.end.0 - target.from().0 };
                counts.consumed(partition.topic_id(), target.size_bytes(), records.max(0) as u64);
                if let Some(rack) = rack {
                    counts.consumed_in_rack(rack, target.size_bytes());
                }
            }
        }
    });
    if targets.iter().any(|target| !target.chunks.is_empty()) {
        activity.count_fetch_latency(took);
    }
}

/// An incremental response has the partitions that have changed. Any other has all, and the session knows the offsets
/// of those that were not read.
fn add_partitions(
    call: &Call,
    reader: &Reader,
    context: &FetchContext,
    targets: &[PartitionFetch],
    response: &mut FetchResponse,
) {
    let FetchResponse { responses, node_endpoints, .. } = response;
    let mut targets = targets.iter().filter(|target| target.in_response).peekable();
    if context.is_incremental() {
        return targets.for_each(|target| add(responses, &target.key.topic, target.data(call, reader, node_endpoints)));
    }
    context.each_partition(|slot, key, offsets| {
        let data = match targets.next_if(|target| target.slot == slot) {
            Some(target) => target.data(call, reader, node_endpoints),
            None => idle_data(key.partition, offsets, reader),
        };
        add(responses, &key.topic, data);
    });
}

/// The approximate size of a partition's fields in the response, which count towards the quota too.
const PARTITION_BYTES: u64 = 64;

/// Returns the response size that is charged to the consumer's byte rate quota.
fn response_bytes(context: &FetchContext, targets: &[PartitionFetch]) -> u64 {
    let partitions = if context.is_incremental() { targets.len() } else { context.partitions_count() };
    partitions as u64 * PARTITION_BYTES + targets.iter().map(PartitionFetch::size_bytes).sum::<u64>()
}

/// Adds a partition to the response. Consecutive partitions of one topic share a topic entry, as in Kafka.
fn add(topics: &mut Vec<FetchableTopicResponse>, topic: &TopicKey, data: PartitionData) {
    let (name, id) = match topic {
        TopicKey::Id(id) => ("", *id),
        TopicKey::Name(name) => (&**name, Uuid::ZERO),
    };
    // Two empty names are not compared: their dangling pointers make glibc's `memcmp` for AVX-512 very slow.
    match topics.last_mut() {
        Some(last)
            if last.topic_id == id && last.topic.len() == name.len() && (name.is_empty() || last.topic == name) =>
        {
            last.partitions.push(data);
        }
        _ => topics.push(FetchableTopicResponse {
            topic: name.to_owned(),
            topic_id: id,
            partitions: vec![data],
            ..Default::default()
        }),
    }
}
