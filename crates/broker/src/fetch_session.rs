//! Incremental fetch sessions (KIP-227), like Kafka's `FetchManager` and `FetchSessionCacheShard`. A session caches the
//! last request and response of each partition, so that unchanged partitions can be left out of both.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::{Instant, Rng};
use parking_lot::Mutex;
use protocol::{ErrorCode, Uuid};

/// The fetch session cache of a broker. It holds at most `max.incremental.fetch.session.cache.slots` sessions.
pub struct FetchSessions {
    slots_max: usize,
    state: Mutex<SessionCache>,
}

#[derive(Default)]
struct SessionCache {
    sessions: BTreeMap<i32, Session>,
}

struct Session {
    epoch: i32,
    uses_topic_ids: bool,
    is_follower: bool,
    created_at: Instant,
    used_at: Instant,
    /// The partitions in the order in which they are read. A partition that returned records moves to the end.
    order: BTreeMap<u64, PartitionKey>,
    next_place: u64,
    partitions: BTreeMap<PartitionKey, CachedPartition>,
}

struct CachedPartition {
    place: u64,
    request: PartitionRequest,
    topic: Option<Arc<str>>,
    /// The high watermark in the last response, or -1 if there was none or it was an error.
    high_watermark: i64,
    log_start_offset: i64,
}

/// A partition as a Fetch request names it: by topic name, or from version 13 by topic id.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct PartitionKey {
    pub topic: TopicKey,
    pub partition: i32,
}

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum TopicKey {
    Id(Uuid),
    Name(Arc<str>),
}

/// A partition to be fetched.
pub struct RequestedPartition {
    pub key: PartitionKey,
    pub request: PartitionRequest,
    /// The topic name that the session has cached for this topic id. The topic may have been deleted since.
    pub topic: Option<Arc<str>>,
}

/// The fetch parameters of one partition.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PartitionRequest {
    pub fetch_offset: i64,
    pub bytes_max: i32,
    pub current_leader_epoch: i32,
    pub last_fetched_epoch: i32,
    pub log_start_offset: i64,
}

/// The fields of a partition's response that decide whether an incremental response must include it.
#[derive(Clone, Copy, Debug)]
pub struct PartitionResult {
    pub has_records: bool,
    pub high_watermark: i64,
    pub log_start_offset: i64,
    pub error: bool,
    /// Whether the response has a preferred read replica or a diverging epoch, and so must include the partition.
    pub must_respond: bool,
}

/// The fields of a Fetch request that concern its session.
pub struct SessionRequest {
    pub session_id: i32,
    pub session_epoch: i32,
    pub uses_topic_ids: bool,
    pub is_follower: bool,
    pub partitions: Vec<RequestedPartition>,
    pub forgotten: Vec<PartitionKey>,
}

/// The partitions to fetch, and whether the fetch is sessionless, full or incremental.
pub struct FetchContext {
    kind: FetchKind,
    pub partitions: Vec<RequestedPartition>,
}

enum FetchKind {
    Sessionless,
    Full { uses_topic_ids: bool, is_follower: bool },
    Incremental { session_id: i32, epoch: i32 },
}

/// The top-level error code and session id of a Fetch response.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SessionResult {
    pub error: ErrorCode,
    pub session_id: i32,
}

/// A fetched partition with its request and its result.
pub struct FetchedPartition<'a> {
    pub key: &'a PartitionKey,
    pub request: &'a PartitionRequest,
    /// The name of the topic, if the topic exists.
    pub topic: Option<&'a Arc<str>>,
    pub answer: PartitionResult,
    /// Whether the response includes the partition. [`FetchSessions::finish`] sets this.
    pub in_response: &'a mut bool,
}

const NO_SESSION: i32 = 0;
const EPOCH_INITIAL: i32 = 0;
const EPOCH_FINAL: i32 = -1;
/// An active session younger than this is not evicted (`min.incremental.fetch.session.eviction.ms`).
const EVICTION_AGE: Duration = Duration::from_secs(120);

impl FetchSessions {
    pub fn new(slots_max: usize) -> Self {
        Self { slots_max, state: Mutex::default() }
    }

    pub fn len(&self) -> usize {
        self.state.lock().sessions.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Resolves a request against its session and returns the partitions to fetch. An error fails the whole request.
    pub fn begin(&self, request: SessionRequest, now: Instant) -> Result<FetchContext, ErrorCode> {
        let mut state = self.state.lock();
        match request.session_epoch {
            EPOCH_INITIAL | EPOCH_FINAL => {
                state.sessions.remove(&request.session_id);
                let SessionRequest { uses_topic_ids, is_follower, partitions, .. } = request;
                let kind = match request.session_epoch {
                    EPOCH_FINAL => FetchKind::Sessionless,
                    _ => FetchKind::Full { uses_topic_ids, is_follower },
                };
                Ok(FetchContext { kind, partitions })
            }
            _ => state.resume(request, now),
        }
    }

    /// Decides which partitions the response includes, and caches their results in the session.
    pub fn finish<'a>(
        &self,
        context: &FetchContext,
        answers: impl ExactSizeIterator<Item = FetchedPartition<'a>>,
        now: Instant,
        rng: &dyn Rng,
    ) -> SessionResult {
        match context.kind {
            FetchKind::Sessionless => {
                answers.for_each(|answered| *answered.in_response = true);
                SessionResult { error: ErrorCode::None, session_id: NO_SESSION }
            }
            FetchKind::Full { uses_topic_ids, is_follower } => {
                let mut state = self.state.lock();
                let fits = state.make_space(self.slots_max, is_follower, answers.len(), now);
                let mut session = Session::new(uses_topic_ids, is_follower, now);
                for answered in answers {
                    *answered.in_response = true;
                    session.begin_with(&answered);
                }
                let session_id = if fits { state.free_id(rng) } else { NO_SESSION };
                if session_id != NO_SESSION {
                    state.sessions.insert(session_id, session);
                }
                SessionResult { error: ErrorCode::None, session_id }
            }
            FetchKind::Incremental { session_id, epoch } => {
                let mut state = self.state.lock();
                let answer = state.of_incremental(session_id, epoch);
                if answer.error == ErrorCode::None
                    && let Some(session) = state.sessions.get_mut(&session_id)
                {
                    answers.for_each(|answered| *answered.in_response = session.update_result(&answered));
                }
                answer
            }
        }
    }

    /// Finishes a throttled fetch, whose response has no partitions. No session is created or updated.
    pub fn finish_throttled(&self, context: &FetchContext) -> SessionResult {
        match context.kind {
            FetchKind::Sessionless | FetchKind::Full { .. } => {
                SessionResult { error: ErrorCode::None, session_id: NO_SESSION }
            }
            FetchKind::Incremental { session_id, epoch } => self.state.lock().of_incremental(session_id, epoch),
        }
    }
}

impl SessionCache {
    fn resume(&mut self, request: SessionRequest, now: Instant) -> Result<FetchContext, ErrorCode> {
        let session_id = request.session_id;
        let session = self.sessions.get_mut(&session_id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != request.session_epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.uses_topic_ids != request.uses_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        session.update(&request);
        if session.partitions.is_empty() {
            self.sessions.remove(&session_id);
            return Ok(FetchContext { kind: FetchKind::Sessionless, partitions: request.partitions });
        }
        session.epoch = next_epoch(session.epoch);
        session.used_at = now;
        let epoch = session.epoch;
        let asked = |key: &PartitionKey| {
            let cached = &session.partitions[key];
            RequestedPartition { key: key.clone(), request: cached.request, topic: cached.topic.clone() }
        };
        let partitions = session.order.values().map(asked).collect();
        Ok(FetchContext { kind: FetchKind::Incremental { session_id, epoch }, partitions })
    }

    /// Checks that the session is still at this epoch. With an error, the response includes no partitions.
    #[inline]
    fn of_incremental(&self, session_id: i32, epoch: i32) -> SessionResult {
        match self.sessions.get(&session_id) {
            Some(session) if session.epoch == epoch => SessionResult { error: ErrorCode::None, session_id },
            // Another request of the same session has arrived while this one was waiting.
            Some(_) => SessionResult { error: ErrorCode::InvalidFetchSessionEpoch, session_id },
            None => SessionResult { error: ErrorCode::FetchSessionIdNotFound, session_id: NO_SESSION },
        }
    }

    /// Whether a new session fits into the cache, if necessary by evicting a stale or an old, lower-priority one.
    fn make_space(&mut self, slots_max: usize, is_follower: bool, size: usize, now: Instant) -> bool {
        if self.sessions.len() < slots_max {
            return true;
        }
        let old = |since: Instant| now.since(since) > EVICTION_AGE;
        let stale =
            self.sessions.iter().filter(|(_, session)| old(session.used_at)).min_by_key(|(_, session)| session.used_at);
        let victim = stale.map(|(id, _)| *id).or_else(|| {
            let worth = |session: &Session| (session.is_follower, session.partitions.len());
            // Kafka re-evaluates a session's age only when the session is used.
            let was_old = |session: &Session| session.used_at.since(session.created_at) > EVICTION_AGE;
            let evictable = |session: &Session| was_old(session) || (is_follower && !session.is_follower);
            let candidates = self.sessions.iter().filter(|(_, session)| evictable(session));
            let least = candidates.min_by_key(|(id, session)| (worth(session), **id))?;
            (worth(least.1) < (is_follower, size)).then_some(*least.0)
        });
        victim.is_some_and(|id| self.sessions.remove(&id).is_some())
    }

    fn free_id(&self, rng: &dyn Rng) -> i32 {
        loop {
            let id = (rng.next_u64() & i32::MAX as u64) as i32;
            if id != NO_SESSION && !self.sessions.contains_key(&id) {
                return id;
            }
        }
    }
}

impl Session {
    fn new(uses_topic_ids: bool, is_follower: bool, now: Instant) -> Self {
        Self {
            epoch: next_epoch(EPOCH_INITIAL),
            uses_topic_ids,
            is_follower,
            created_at: now,
            used_at: now,
            order: BTreeMap::new(),
            next_place: 0,
            partitions: BTreeMap::new(),
        }
    }

    fn begin_with(&mut self, answered: &FetchedPartition<'_>) {
        self.update_partition(answered.key, answered.request);
        self.partitions.get_mut(answered.key).expect("inserted above").remember(answered);
    }

    fn update(&mut self, request: &SessionRequest) {
        for asked in &request.partitions {
            self.update_partition(&asked.key, &asked.request);
        }
        for key in &request.forgotten {
            if let Some(cached) = self.partitions.remove(key) {
                self.order.remove(&cached.place);
            }
        }
    }

    fn update_partition(&mut self, key: &PartitionKey, request: &PartitionRequest) {
        if let Some(cached) = self.partitions.get_mut(key) {
            cached.request = *request;
            return;
        }
        let place = self.next_place;
        self.next_place += 1;
        self.order.insert(place, key.clone());
        let cached =
            CachedPartition { place, request: *request, topic: None, high_watermark: -1, log_start_offset: -1 };
        self.partitions.insert(key.clone(), cached);
    }

    /// Caches a partition's result, and returns whether the response must include it. A partition that returned records
    /// moves to the end of the order, so that no partition starves.
    #[inline]
    fn update_result(&mut self, answered: &FetchedPartition<'_>) -> bool {
        let FetchedPartition { key, answer, .. } = answered;
        let Some(cached) = self.partitions.get_mut(*key) else { return false };
        let is_new = answer.has_records
            || answer.error
            || answer.must_respond
            || cached.high_watermark != answer.high_watermark
            || cached.log_start_offset != answer.log_start_offset;
        cached.remember(answered);
        if answer.has_records {
            self.order.remove(&cached.place);
            cached.place = self.next_place;
            self.next_place += 1;
            self.order.insert(cached.place, (*key).clone());
        }
        is_new
    }
}

impl CachedPartition {
    #[inline]
    fn remember(&mut self, answered: &FetchedPartition<'_>) {
        if self.topic.is_none() {
            self.topic = answered.topic.cloned();
        }
        let answer = &answered.answer;
        // After an error, the next response must include the partition whatever its high watermark is.
        self.high_watermark = if answer.error { -1 } else { answer.high_watermark };
        self.log_start_offset = answer.log_start_offset;
    }
}

fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests;
