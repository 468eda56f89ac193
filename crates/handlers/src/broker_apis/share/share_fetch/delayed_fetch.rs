//! Reads and acquires records for a ShareFetch, and waits while there are too few, like Kafka's `DelayedShareFetch`.
use std::sync::Arc;

use broker_services::error_codes;
use broker_services::required_acl_permissions::On;
use broker_services::share::partitions::{self, FetchLock, LeaderSharePartition, ReadAttempt, ReadRecords};
use broker_services::share::sessions::{PartitionOutcome, RequestedSharePartition, SessionKey, SharePartitionId};
use coordinator::share_partition::{
    AcquireMode, AcquireRequest, AcquiredRecords, FetchedBatches as Read, SharePartitionConfig,
};
use data_plane::min_bytes::available_bytes;
use data_plane::request_context::Call;
use env::Instant;
use network::response_sender::{Chunk, Chunks};
use protocol::ErrorCode;
use record::Offset;
use replication::Partition;
use replication::partition::{Fetch, Fetched, ReadError, ReadRole, Visibility};
use replication::purgatory::{DelayedRequest, Registration, WaitCondition};
use replication::read_timeout::ReadTimeout;

use crate::broker_apis::share::acknowledgements::key_of;

/// The maximum number of bytes read for one response, which stay in memory until the client has received them.
const READ_BYTES_MAX: usize = 4 << 20;

/// The record and byte limits of a ShareFetch, and its acquire mode.
pub struct FetchLimits {
    pub mode: AcquireMode,
    pub batch_records: i32,
    pub records_max: i64,
    pub bytes_min: usize,
    pub bytes_max: usize,
}

/// The acquired records or the error of one partition.
pub struct PartitionResult {
    pub id: SharePartitionId,
    pub error: ErrorCode,
    pub acquired: Vec<AcquiredRecords>,
    pub records: Chunks,
}

impl PartitionResult {
    fn of_error(id: SharePartitionId, error: ErrorCode) -> Self {
        Self { id, error, acquired: Vec::new(), records: Chunks::new() }
    }

    pub fn size_bytes(&self) -> u64 {
        self.records.iter().map(Chunk::len).sum()
    }

    pub fn answered(&self) -> PartitionOutcome {
        PartitionOutcome { id: self.id, has_records: self.size_bytes() > 0, is_error: self.error != ErrorCode::None }
    }
}

/// A share partition that is being fetched, and the outcome of the last attempt to read it.
struct PartitionFetch {
    led: Arc<LeaderSharePartition>,
    seen: LastAttempt,
}

enum LastAttempt {
    /// Another fetch held the partition's fetch lock.
    Busy,
    /// No record could be acquired when the partition's change counter had this value.
    Nothing {
        changes: u64,
    },
    /// The partition was read up to this high watermark, but the fetch had too few bytes.
    Read {
        changes: u64,
        high_watermark: Offset,
    },
    /// The records at this offset had yet to come from the bucket.
    Download {
        changes: u64,
        from: Offset,
    },
    Failed(ErrorCode),
}

/// The result of reading one partition, together with the fetch lock that is still held for it.
struct Reading {
    target: usize,
    fetch_lock: FetchLock,
    fetched: Result<Fetched, ReadError>,
}

pub async fn fetch(
    call: &Call,
    session: &SessionKey,
    asked: Vec<RequestedSharePartition>,
    limits: &FetchLimits,
    own_deadline: Instant,
) -> Vec<PartitionResult> {
    let (mut answers, mut targets) = (Vec::new(), Vec::new());
    for asked in asked {
        match find(call, session, &asked) {
            Ok(led) => targets.push(PartitionFetch { led, seen: LastAttempt::Busy }),
            Err(error) => answers.push(PartitionResult::of_error(asked.id, error)),
        }
    }
    if targets.is_empty() || limits.bytes_max == 0 || limits.records_max <= 0 {
        return answers;
    }
    let (clock, timeout) = (&*call.broker.env.clock, call.broker.replicas.read_timeout());
    let began = clock.now();
    loop {
        let now = clock.now();
        let image = call.broker.image();
        let rules = call.broker.share_partitions.rules(&image, &session.group_id);
        let visibility = partitions::visibility(&image, &session.group_id);
        // Without response memory a fetch still gets one batch.
        let bytes_max = limits.bytes_max.min(READ_BYTES_MAX).min(call.broker.response_memory.free_bytes());
        let readings = read_all(&mut targets, bytes_max, &rules, visibility, timeout).await;
        let bytes: usize =
            readings.iter().filter_map(|reading| reading.fetched.as_ref().ok()).map(|fetched| fetched.size_bytes).sum();
        let is_any_wrong = readings.iter().any(|reading| reading.fetched.is_err());
        // As in Kafka, a fetch that has only pending downloads waits for `remote.fetch.max.wait.ms` at least.
        let awaits_download = bytes == 0 && targets.iter().any(|it| matches!(it.seen, LastAttempt::Download { .. }));
        let deadline = match awaits_download {
            true => own_deadline.max(began + call.broker.replicas.remote_fetch_wait_max()),
            false => own_deadline,
        };
        let is_due =
            now >= deadline || is_any_wrong || (!readings.is_empty() && !awaits_download && bytes >= limits.bytes_min);
        if is_due || bytes > 0 && Box::pin(has_enough_available(&targets, &readings, limits, visibility, timeout)).await
        {
            let taking = RecordAcquirer { call, session, limits, rules: &rules };
            answers.extend(taking.all(&targets, readings).await);
            answers.extend(targets.iter().filter_map(PartitionFetch::failure));
            return answers;
        }
        drop(readings);
        let waiting = DelayedRequest::new(1);
        let _registrations: Vec<Registration> = targets.iter().flat_map(|target| target.register(&waiting)).collect();
        // Check again, because a change before the registration has triggered no wakeup.
        if targets.iter().all(PartitionFetch::is_as_seen) {
            waiting.until(clock, deadline).await;
        }
    }
}

/// Authorizes a requested partition and returns its share partition, if this broker leads it.
fn find(
    call: &Call,
    session: &SessionKey,
    asked: &RequestedSharePartition,
) -> Result<Arc<LeaderSharePartition>, ErrorCode> {
    let RequestedSharePartition { id, topic } = asked;
    let topic = topic.as_ref().ok_or(ErrorCode::UnknownTopicId)?;
    call.check(On::Topic(topic))?;
    let image = call.broker.image();
    let found = image.topics.by_id(id.topic).filter(|found| found.name == *topic);
    let found = found.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let partition: Arc<Partition> = call.broker.partition_of(found, id.partition)?;
    call.broker.share_partitions.find_or_load(key_of(session, *id), &partition)
}

/// Reads every partition whose fetch lock is available. The byte limit is divided equally among them.
async fn read_all(
    targets: &mut [PartitionFetch],
    bytes_max: usize,
    rules: &SharePartitionConfig,
    visibility: Visibility,
    timeout: &ReadTimeout,
) -> Vec<Reading> {
    let mut fetch_locks = Vec::new();
    for (index, target) in targets.iter_mut().enumerate() {
        let changes = target.led.changes();
        target.seen = match target.led.try_to_read(rules) {
            ReadAttempt::Read(fetch_lock) => {
                fetch_locks.push((index, fetch_lock));
                LastAttempt::Read { changes, high_watermark: Offset::default() }
            }
            ReadAttempt::Busy => LastAttempt::Busy,
            ReadAttempt::Nothing => LastAttempt::Nothing { changes },
            ReadAttempt::Failed(error) => LastAttempt::Failed(error),
        };
    }
    let bytes_max = bytes_max / fetch_locks.len().max(1);
    let (mut readings, mut minimum_one) = (Vec::with_capacity(fetch_locks.len()), true);
    for (index, fetch_lock) in fetch_locks {
        let target = &mut targets[index];
        let fetch = fetch_of(&fetch_lock, bytes_max, minimum_one, visibility);
        let fetched = target.led.partition.read_as(ReadRole::Leader, &fetch, Some(timeout)).await;
        if let (Ok(fetched), LastAttempt::Read { changes, .. }) = (&fetched, &target.seen) {
            target.seen = match fetched.awaits_download {
                true => LastAttempt::Download { changes: *changes, from: fetch.from },
                false => LastAttempt::Read { changes: *changes, high_watermark: fetched.high_watermark },
            };
            minimum_one &= fetched.size_bytes == 0;
        }
        readings.push(Reading { target: index, fetch_lock, fetched });
    }
    readings
}

fn fetch_of(fetch_lock: &FetchLock, bytes_max: usize, minimum_one: bool, visibility: Visibility) -> Fetch {
    Fetch { from: fetch_lock.from, bytes_max, minimum_one, visibility, leader_epoch: None, last_fetched_epoch: None }
}

/// Whether `min_bytes` are there, although a limit or the end of a segment has kept the reads below that. Each
/// partition counts up to its share of the request's limit, as in Kafka.
async fn has_enough_available(
    targets: &[PartitionFetch],
    readings: &[Reading],
    limits: &FetchLimits,
    visibility: Visibility,
    timeout: &ReadTimeout,
) -> bool {
    let (share_bytes, mut missing) = (limits.bytes_max.div_ceil(readings.len()), limits.bytes_min);
    for Reading { target, fetch_lock, fetched } in readings {
        let (partition, Ok(fetched)) = (&targets[*target].led.partition, fetched) else { continue };
        let fetch = fetch_of(fetch_lock, share_bytes.min(missing), false, visibility);
        let end = if visibility == Visibility::Committed { fetched.last_stable_offset } else { fetched.high_watermark };
        let available = available_bytes(partition, ReadRole::Leader, &fetch, fetched, end, timeout).await;
        missing = missing.saturating_sub(available);
        if missing == 0 {
            return true;
        }
    }
    false
}

impl PartitionFetch {
    fn id(&self) -> SharePartitionId {
        SharePartitionId { topic: self.led.key.topic, partition: self.led.key.partition }
    }

    fn failure(&self) -> Option<PartitionResult> {
        let LastAttempt::Failed(error) = self.seen else { return None };
        Some(PartitionResult::of_error(self.id(), error))
    }

    fn register(&self, waiting: &Arc<DelayedRequest>) -> Vec<Registration> {
        match self.seen {
            LastAttempt::Busy => vec![self.led.register_for_unlock(waiting)],
            LastAttempt::Nothing { .. } => vec![self.led.register_for_change(waiting)],
            LastAttempt::Read { high_watermark, .. } => vec![
                self.led.register_for_change(waiting),
                self.led.partition.register(WaitCondition::Committed(high_watermark.next()), waiting),
            ],
            LastAttempt::Download { .. } => {
                vec![
                    self.led.register_for_change(waiting),
                    self.led.partition.register(WaitCondition::Download, waiting),
                ]
            }
            LastAttempt::Failed(_) => Vec::new(), // A failed share partition is loaded again only by the next fetch.
        }
    }

    fn is_as_seen(&self) -> bool {
        match self.seen {
            LastAttempt::Busy => self.led.is_being_read(),
            LastAttempt::Nothing { changes } => self.led.changes() == changes,
            LastAttempt::Read { changes, high_watermark } => {
                let ends = self.led.partition.ends(None);
                self.led.changes() == changes && ends.is_ok_and(|ends| ends.high_watermark == high_watermark)
            }
            LastAttempt::Download { changes, from } => {
                let partition = &self.led.partition;
                self.led.changes() == changes && partition.is_leader() && partition.awaits_download(from)
            }
            LastAttempt::Failed(_) => true,
        }
    }
}

/// Acquires the fetched records for the requesting member.
struct RecordAcquirer<'a> {
    call: &'a Call,
    session: &'a SessionKey,
    limits: &'a FetchLimits,
    rules: &'a SharePartitionConfig,
}

impl RecordAcquirer<'_> {
    async fn all(&self, targets: &[PartitionFetch], readings: Vec<Reading>) -> Vec<PartitionResult> {
        let (mut answers, mut records_left) = (Vec::with_capacity(readings.len()), self.limits.records_max);
        let timeout = self.call.broker.replicas.read_timeout();
        for Reading { target, fetch_lock, fetched } in readings {
            let target = &targets[target];
            let read = match fetched {
                Ok(fetched) => ReadRecords::of(&target.led.partition, fetched, Some(timeout)).await,
                Err(ReadError::Log(storage::ReadError::OutOfRange { log_start, .. })) => {
                    target.led.with(|machine| machine.log_start_moved(log_start));
                    Ok(ReadRecords::default())
                }
                Err(error) => Err(error_codes::of_read(&error)),
            };
            answers.push(match read {
                Ok(read) => {
                    let answer = self.one(&target.led, &fetch_lock, &read, records_left, target.id());
                    records_left -=
                        answer.acquired.iter().map(|one| one.offsets.end.0 - one.offsets.start.0).sum::<i64>();
                    answer
                }
                Err(error) => PartitionResult::of_error(target.id(), error),
            });
        }
        answers
    }

    fn one(
        &self,
        led: &Arc<LeaderSharePartition>,
        fetch_lock: &FetchLock,
        read: &ReadRecords,
        records_max: i64,
        id: SharePartitionId,
    ) -> PartitionResult {
        let FetchLimits { mode, batch_records, .. } = *self.limits;
        let wanted = AcquireRequest { member: &self.session.member, mode, batch_records, records_max };
        let fetched = Read { from: fetch_lock.from, batches: &read.batches };
        let acquired = led.acquire(&wanted, &fetched, self.rules, self.call.broker.env.clock.now());
        self.call.broker.share_partitions.start_lock_timer(led);
        let records = read.response_chunks(&acquired);
        led.partition.count_consumed(records.iter().map(Chunk::len).sum());
        PartitionResult { id, error: ErrorCode::None, acquired, records }
    }
}
