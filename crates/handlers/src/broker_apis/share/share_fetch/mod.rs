//! Handles ShareFetch (KIP-932), with which a share consumer acquires records and acknowledges earlier ones.
mod delayed_fetch;
mod response;

use std::collections::BTreeMap;
use std::time::Duration;

use broker_services::share::sessions::{
    EPOCH_FINAL, EPOCH_INITIAL, PartitionOutcome, RequestedSharePartition, SessionKey, SessionRequest, SharePartitionId,
};
use coordinator::share_partition::AcquireMode;
use data_plane::request_context::Call;
use network::connection::{Close, RequestResult};
use network::response_sender::Chunk;
use protocol::share_fetch_request::ShareFetchRequestView;
use protocol::share_fetch_response::ShareFetchResponse;
use protocol::{ErrorCode, Uuid};
use record::TopicId;

use self::delayed_fetch::{FetchLimits, PartitionResult};
use self::response::ResponseBuilder;
use super::acknowledgements::{self, Batch, RequestAcknowledgements};

/// The fields of a ShareFetch that the handler needs, so that the decoded request is not kept while it waits.
struct Request {
    session: SessionRequest,
    said: RequestAcknowledgements,
    /// Whether the request only renews acquisition locks and fetches nothing.
    renews: bool,
    max_wait: Duration,
    limits: Result<FetchLimits, ErrorCode>,
}

pub async fn handle(call: Call) -> RequestResult {
    let request = match Request::read(&call)? {
        Ok(request) => request,
        Err(error) => return refuse(&call, error),
    };
    let Request { session, said, renews, max_wait, limits } = request;
    let deadline = call.broker.env.clock.now() + max_wait;
    let asked = match call.broker.share_sessions.begin(&session, &call.peer) {
        Ok(asked) => asked,
        Err(error) => {
            if error == ErrorCode::ShareSessionLimitReached {
                // Delay the error, or the client would retry at once.
                call.broker.env.clock.sleep_until(deadline).await;
            }
            return refuse(&call, error);
        }
    };
    let (key, epoch) = (session.key, session.epoch);
    let acknowledged = if said.is_empty() { BTreeMap::new() } else { acknowledgements::acknowledge(&call, &key, said) };
    let fetched = match limits {
        _ if renews => Vec::new(),
        Ok(limits) => delayed_fetch::fetch(&call, &key, rotated(asked, epoch), &limits, deadline).await,
        Err(error) if !asked.is_empty() => return refuse(&call, error),
        Err(_) => Vec::new(),
    };
    let mut outcomes = BTreeMap::new();
    for (id, acknowledged) in acknowledged {
        outcomes.insert(id, acknowledged.outcome().await);
    }
    if epoch == EPOCH_FINAL {
        acknowledgements::close_share_session(&call, &key).await;
    }
    reply(call, &key, epoch, fetched, outcomes)
}

fn reply(
    call: Call,
    session: &SessionKey,
    epoch: i32,
    mut fetched: Vec<PartitionResult>,
    outcomes: BTreeMap<SharePartitionId, Result<(), ErrorCode>>,
) -> RequestResult {
    let size_bytes = fetched.iter().map(PartitionResult::size_bytes).sum();
    let throttle = call.fetch_throttle(|| size_bytes);
    let is_throttled = !throttle.is_zero();
    let told = if is_throttled {
        Ok(vec![false; fetched.len()])
    } else {
        let answered = fetched.iter().map(PartitionResult::answered);
        call.broker.share_sessions.finish(session, epoch, &answered.collect::<Vec<PartitionOutcome>>())
    };
    let (error, told) = match told {
        Ok(told) => (ErrorCode::None, told),
        Err(error) => (error, vec![false; fetched.len()]),
    };
    let mut told = told.into_iter();
    fetched.retain(|_| told.next().unwrap_or(false));
    call.broker.activity.count(&call.peer, |counts| {
        for result in fetched.iter().filter(|result| result.error == ErrorCode::None) {
            let records = result.acquired.iter().map(|acquired| acquired.offsets.end.0 - acquired.offsets.start.0);
            counts.consumed(result.id.topic, result.size_bytes(), records.sum::<i64>() as u64);
        }
    });
    let lock_duration = call.broker.share_partitions.rules(&call.broker.image(), &session.group_id).lock_duration;
    let mut response = ShareFetchResponse {
        error_code: error.code(),
        acquisition_lock_timeout_ms: lock_duration.as_millis() as i32,
        ..Default::default()
    };
    let records = ResponseBuilder { call: &call, fetched, outcomes }.write(&mut response);
    if is_throttled {
        call.reply_after(&response, throttle)
    } else {
        // The records are already acquired, so they are sent even if the response memory budget is exhausted.
        let mut reservation = call.broker.response_memory.reserve();
        reservation.add(records.iter().flatten().map(Chunk::memory_bytes).sum());
        call.reply_with_records(&response, records.into_iter(), reservation)
    }
}

fn refuse(call: &Call, error: ErrorCode) -> RequestResult {
    call.reply(&ShareFetchResponse { error_code: error.code(), ..Default::default() })
}

/// Rotates the partitions by the session epoch, so that each is read first equally often.
fn rotated(mut asked: Vec<RequestedSharePartition>, epoch: i32) -> Vec<RequestedSharePartition> {
    if epoch > EPOCH_INITIAL && !asked.is_empty() {
        let first = epoch as usize % asked.len();
        asked.rotate_left(first);
    }
    asked
}

impl Request {
    fn read(call: &Call) -> Result<Result<Request, ErrorCode>, Close> {
        let request: ShareFetchRequestView<'_> = call.request()?;
        let key = match acknowledgements::share_member(call, request.group_id, request.member_id) {
            Ok(key) => key,
            Err(error) => return Ok(Err(error)),
        };
        let wants_something =
            [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms] != [0; 4];
        if request.is_renew_ack && wants_something {
            return Ok(Err(ErrorCode::InvalidRequest));
        }
        let image = call.broker.image();
        let name_of = |id: Uuid| image.topics.by_id(TopicId(id.0)).map(|topic| topic.name.clone());
        let (mut partitions, mut said) = (Vec::new(), RequestAcknowledgements::default());
        for topic in request.topics {
            let name = name_of(topic.topic_id);
            for partition in topic.partitions {
                let index = partition.partition_index;
                let id = SharePartitionId { topic: TopicId(topic.topic_id.0), partition: index };
                partitions.push(RequestedSharePartition { id, topic: name.clone() });
                let batches = partition.acknowledgement_batches.iter().map(|batch| Batch {
                    first_offset: batch.first_offset,
                    last_offset: batch.last_offset,
                    kinds: batch.acknowledge_types,
                });
                said.add((topic.topic_id, index), batches, call.version, request.is_renew_ack);
            }
        }
        let mut forgotten = Vec::new();
        for topic in request.forgotten_topics_data {
            let topic_id = TopicId(topic.topic_id.0);
            forgotten.extend(topic.partitions.iter().map(|partition| SharePartitionId { topic: topic_id, partition }));
        }
        let session = SessionRequest {
            key,
            epoch: request.share_session_epoch,
            partitions,
            forgotten,
            acknowledges: !said.is_empty(),
        };
        Ok(Ok(Request {
            session,
            said,
            renews: request.is_renew_ack,
            max_wait: Duration::from_millis(request.max_wait_ms.max(0) as u64),
            limits: FetchLimits::read(call, &request),
        }))
    }
}

impl FetchLimits {
    fn read(call: &Call, request: &ShareFetchRequestView<'_>) -> Result<FetchLimits, ErrorCode> {
        let bytes_max =
            (request.max_bytes.max(0) as usize).min(call.broker.settings.fetch_bytes_max).min(call.fetch_bytes_max());
        Ok(FetchLimits {
            mode: match request.share_acquire_mode {
                0 => AcquireMode::BatchOptimized,
                1 => AcquireMode::RecordLimit,
                _ => return Err(ErrorCode::UnknownServerError),
            },
            batch_records: request.batch_size,
            records_max: request.max_records.into(),
            bytes_min: (request.min_bytes.max(0) as usize).min(bytes_max),
            bytes_max,
        })
    }
}
