//! Handles Fetch for consumers and followers: reads the partitions up to the byte limits, and waits for `min_bytes`.
//! The rules are those of Kafka's `ReplicaManager.fetchMessages` and `DelayedFetch`.
mod follower_limits;
mod partition;
mod reader;
mod replica_selection;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker::fetch_session::{
    FetchContext, PartitionKey, PartitionRequest, RequestedPartition, SessionRequest, TopicKey,
};
use broker::required_acl_permissions::On;
use env::Instant;
use network::connection::{Close, RequestResult};
use network::response_memory::Reservation;
use protocol::fetch_request::FetchRequestView;
use protocol::fetch_response::{FetchResponse, FetchableTopicResponse, PartitionData};
use protocol::{ErrorCode, Uuid};
use record::Offset;
use replication::leader::FollowerFetch;
use replication::partition::{Partition, ReadRole};
use replication::purgatory::{DelayedRequest, Registration, WaitCondition};

use self::partition::PartitionFetch;
use self::reader::{Follower, Reader};
use crate::broker_apis::request_context::Call;

/// The maximum number of bytes that one response copies from files into memory, where a slow client would pin them.
const COPIED_BYTES_MAX: usize = 4 << 20;
/// After this time, a Fetch on a slow disk returns what it has read. Otherwise the client could reach its
/// `request.timeout.ms` and repeat the same request.
const READ_MAX: Duration = Duration::from_secs(5);

#[expect(clippy::manual_async_fn, reason = "as in Produce: an `async fn` would keep the call twice")]
pub fn handle(call: Call) -> impl Future<Output = RequestResult> {
    async move {
        let (reader, mut context, deadline) = match begin(&call)? {
            Ok(begun) => begun,
            Err(error) => return call.reply(&FetchResponse { error_code: error.code(), ..Default::default() }),
        };
        let partitions = std::mem::take(&mut context.partitions);
        // A follower is authorized once for the cluster, and a consumer once for each topic.
        let of_follower = reader.follower.map(|_| call.check(On::Cluster));
        if let (Some(follower), Some(Ok(()))) = (reader.follower, of_follower) {
            call.broker.replicas.load_reporter().note_fetch(follower.id);
        }
        let find = |asked| PartitionFetch::find(&call, asked, of_follower);
        let mut targets: Vec<PartitionFetch> = partitions.into_iter().map(find).collect();
        read_enough(&call, &reader, &mut targets, deadline).await;
        let mut reservation = call.broker.response_memory.reserve();
        while !find_chunks(&call, &mut targets, &mut reservation).await {
            // This rare path is boxed to keep the future of a Fetch small.
            Box::pin(read_later(&call, &reader, &mut targets)).await;
        }
        answer(call, &reader, &context, targets, reservation)
    }
}

/// Extracts all that is needed from the request, so that the decoded request is not kept while the Fetch waits.
fn begin(call: &Call) -> Result<Result<(Reader, FetchContext, Instant), ErrorCode>, Close> {
    let request: FetchRequestView<'_> = call.request()?;
    let now = call.broker.env.clock.now();
    let reader = Reader::of(call, &request);
    let context = call.broker.fetch_sessions.begin(session_request(call, &request, &reader), now);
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
            };
            let key = PartitionKey { topic: topic_key.clone(), partition: partition.partition };
            RequestedPartition { key, request, topic: None }
        }));
    }
    once_each(&mut partitions);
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

/// Removes duplicate partitions. The last entry wins, at the position of the first, as in Kafka's `LinkedHashMap`.
fn once_each(partitions: &mut Vec<RequestedPartition>) {
    if partitions.len() < 2 {
        return;
    }
    let mut places = BTreeMap::new();
    let mut kept: Vec<RequestedPartition> = Vec::with_capacity(partitions.len());
    for asked in partitions.drain(..) {
        match places.get(&asked.key) {
            Some(&place) => kept[place] = asked,
            None => {
                places.insert(asked.key.clone(), kept.len());
                kept.push(asked);
            }
        }
    }
    *partitions = kept;
}

/// Reads the partitions, and again whenever records arrive, until `min_bytes`, an error or the deadline is reached.
async fn read_enough(call: &Call, reader: &Reader, targets: &mut [PartitionFetch], deadline: Instant) {
    let clock = &*call.broker.env.clock;
    let arrived = clock.now();
    let mut is_first = true;
    loop {
        read_all(call, reader, targets).await;
        if let (Some(follower), true) = (reader.follower, std::mem::take(&mut is_first)) {
            note_follower(call, follower, targets, arrived);
        }
        if targets.is_empty() || is_enough(reader, targets) || clock.now() >= deadline {
            return;
        }
        let waiting = DelayedRequest::new(1);
        let Some(_high_watermarks) = watch_high_watermarks(reader, targets, &waiting) else {
            return read_all(call, reader, targets).await;
        };
        let wake_at = targets.iter().filter_map(|target| target.held_until).fold(deadline, Instant::min);
        // Every partition was read without an error, or `is_enough` would have returned true.
        let seen: Vec<(&Arc<Partition>, ReadRole, Offset)> = targets
            .iter_mut()
            .filter(|target| target.held_until.is_none())
            .filter_map(|target| {
                let fetched = target.read.as_mut().ok()?;
                fetched.slices.clear(); // A waiting Fetch must not pin the memory of the logs.
                Some((target.partition.as_ref().ok()?, target.role, reader.seen(fetched)))
            })
            .collect();
        let watch = |(partition, _, seen): &(&Arc<Partition>, ReadRole, Offset)| {
            partition.register(reader.more(*seen), &waiting)
        };
        let _registrations: Vec<Registration> = seen.iter().map(watch).collect();
        // Check the offsets again, because records that arrived before the registration have triggered no wakeup.
        let stands = |(partition, role, seen): &(&Arc<Partition>, ReadRole, Offset)| {
            partition.ends_as(*role, None).is_ok_and(|ends| reader.end_of(&ends) == *seen)
        };
        let is_over = async {
            tokio::select! { biased;
                is_woken = waiting.until(clock, wake_at) => !is_woken && wake_at == deadline,
                () = until_missed(call, reader) => true,
            }
        };
        if seen.iter().all(stands) && is_over.await {
            return read_all(call, reader, targets).await;
        }
    }
}

/// Returns when a new leadership of this broker waits for the follower's next Fetch. For a consumer it never returns.
async fn until_missed(call: &Call, reader: &Reader) {
    match reader.follower {
        Some(follower) => Box::pin(call.broker.replicas.until_follower_is_missed(follower.id)).await,
        None => std::future::pending().await,
    }
}

/// Lets a follower that serves consumers wait for the high watermarks that would make more of its records readable.
/// Returns `None` if one of them has already advanced, or the follower has not been sent one in this leader epoch.
fn watch_high_watermarks(
    reader: &Reader,
    targets: &[PartitionFetch],
    waiting: &Arc<DelayedRequest>,
) -> Option<Vec<Registration>> {
    let mut registrations = Vec::new();
    let Some(follower) = reader.follower.filter(|follower| follower.serves_consumers) else {
        return Some(registrations);
    };
    for target in targets {
        let Ok(partition) = &target.partition else { continue };
        let sent = partition.high_watermark_sent(follower.id)?;
        if sent < target.from() {
            registrations.push(partition.register(WaitCondition::Committed(sent.next()), waiting));
            partition.ends(None).ok().filter(|ends| ends.high_watermark <= sent)?;
        }
    }
    Some(registrations)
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
            let fetch = FollowerFetch { follower: id, broker_epoch, from, log_start, log_end, at };
            replicas.follower_fetched(partition, &fetch);
            target.limit_again(call, follower, at);
        }
    }
}

async fn read_all(call: &Call, reader: &Reader, targets: &mut [PartitionFetch]) {
    let is_late = read_timeout(call, targets);
    let (mut bytes_left, mut limited_bytes) = (reader.bytes_max, 0);
    // The first batch is returned even if it exceeds the limits, so that a consumer cannot get stuck (KIP-74).
    let mut minimum_one = true;
    for target in targets {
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
        copied_bytes += target.find_chunks(reservation).await;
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

fn is_enough(reader: &Reader, targets: &[PartitionFetch]) -> bool {
    let mut bytes = 0;
    for target in targets {
        match &target.read {
            Ok(fetched) if fetched.diverging.is_some() || target.preferred.is_some() => return true,
            // A limit may allow fewer bytes than `min_bytes`.
            Ok(fetched) if fetched.size_bytes > 0 && target.follower_read.limits.may_wait() => return true,
            Ok(fetched) => bytes += fetched.size_bytes,
            Err(_) => return true,
        }
    }
    bytes >= reader.bytes_min
}

fn answer(
    call: Call,
    reader: &Reader,
    context: &FetchContext,
    mut targets: Vec<PartitionFetch>,
    reservation: Reservation,
) -> RequestResult {
    let broker = &call.broker;
    let is_follower = reader.follower.is_some();
    call.peer.is_follower.store(is_follower, Ordering::Relaxed);
    if !is_follower {
        let throttle = call.fetch_throttle(|| response_bytes(&targets));
        if !throttle.is_zero() {
            let session = broker.fetch_sessions.finish_throttled(context);
            let (error_code, session_id) = (session.error.code(), session.session_id);
            return call.reply_after(&FetchResponse { error_code, session_id, ..Default::default() }, throttle);
        }
    }
    let answers = targets.iter_mut().map(PartitionFetch::for_session);
    let session = broker.fetch_sessions.finish(context, answers, broker.env.clock.now(), &*broker.env.rng);
    let mut response =
        FetchResponse { error_code: session.error.code(), session_id: session.session_id, ..Default::default() };
    for target in &targets {
        target.count(reader.follower.map(|follower| follower.id));
        target.note_high_watermark_sent(reader);
        if let Some(follower) = reader.follower {
            target.charge(&call, follower);
        }
        if target.in_response {
            let data = target.data(&call, reader, &mut response.node_endpoints);
            add(&mut response.responses, &target.key.topic, data);
        }
    }
    let told = targets.into_iter().filter(|target| target.in_response && !target.chunks.is_empty());
    call.reply_with_records(&response, told.map(|target| target.chunks), reservation)
}

/// The approximate size of a partition's fields in the response, which count towards the quota too.
const PARTITION_BYTES: u64 = 64;

/// Returns the response size that is charged to the consumer's byte rate quota.
fn response_bytes(targets: &[PartitionFetch]) -> u64 {
    targets.iter().map(|target| PARTITION_BYTES + target.size_bytes()).sum()
}

/// Adds a partition to the response. Consecutive partitions of one topic share a topic entry, as in Kafka.
fn add(topics: &mut Vec<FetchableTopicResponse>, topic: &TopicKey, data: PartitionData) {
    let (name, id) = match topic {
        TopicKey::Id(id) => ("", *id),
        TopicKey::Name(name) => (&**name, Uuid::ZERO),
    };
    match topics.last_mut() {
        Some(last) if last.topic == name && last.topic_id == id => last.partitions.push(data),
        _ => topics.push(FetchableTopicResponse {
            topic: name.to_owned(),
            topic_id: id,
            partitions: vec![data],
            ..Default::default()
        }),
    }
}
