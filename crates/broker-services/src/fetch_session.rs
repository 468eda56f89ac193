//! Incremental fetch sessions (KIP-227), like Kafka's `FetchManager` and `FetchSessionCacheShard`. A session caches the
//! last request and response of each partition, so that unchanged partitions can be left out of both. Unlike Kafka's,
//! it also knows which partitions have news, so that a Fetch does not read the others.
mod context;
mod messages;
mod partitions;
pub(crate) mod sessionless_cache;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::sync::Mutex;
use env::{Instant, Rng};
use protocol::ErrorCode;

pub use self::context::FetchContext;
use self::context::FetchKind;
pub use self::messages::{
    AclsVersion, FetchedPartition, Idleness, PartitionKey, PartitionOffsets, PartitionRequest, PartitionResult,
    ReadyPartition, RequestedPartition, SessionRequest, SessionResult, TopicKey, Viewpoint,
};
use self::partitions::SessionPartitions;
use crate::request_sender::Peer;

/// The fetch session cache of a broker. It holds at most `max.incremental.fetch.session.cache.slots` sessions.
pub struct FetchSessions {
    slots_max: usize,
    /// The most partitions in all sessions together. The connections may cache as many again.
    partitions_max: usize,
    state: Mutex<SessionCache>,
    /// How many partitions all connections together have in their [`sessionless_cache::SessionlessCache`].
    sessionless_partitions: Arc<AtomicUsize>,
}

#[derive(Default)]
struct SessionCache {
    sessions: BTreeMap<i32, Session>,
    /// The sum of the sessions' `capacity`.
    partitions: usize,
}

struct Session {
    epoch: i32,
    uses_topic_ids: bool,
    is_follower: bool,
    created_at: Instant,
    used_at: Instant,
    /// The connection of the last request.
    connection: Weak<Peer>,
    partitions: Arc<Mutex<SessionPartitions>>,
    len: usize,
    /// The number of partitions that the session has memory for.
    capacity: usize,
}

/// Sessions that have left the cache. Dropping one visits all its partitions, which must not hold up other sessions.
type ClosedSessions = Vec<Session>;

const NO_SESSION: i32 = 0;
const EPOCH_INITIAL: i32 = 0;
const EPOCH_FINAL: i32 = -1;
/// An active session younger than this is not evicted (`min.incremental.fetch.session.eviction.ms`).
const EVICTION_AGE: Duration = Duration::from_secs(120);

impl FetchSessions {
    pub fn new(slots_max: usize, partitions_max: usize) -> Self {
        let (state, sessionless_partitions) = Default::default();
        Self { slots_max, partitions_max, state, sessionless_partitions }
    }

    pub fn len(&self) -> usize {
        self.state.lock().sessions.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Applies a request to its session, or to the connection's cache if it is full. An error fails the whole request.
    pub fn begin(&self, request: SessionRequest, peer: &Arc<Peer>, now: Instant) -> Result<FetchContext, ErrorCode> {
        let mut closed = ClosedSessions::new();
        if !matches!(request.session_epoch, EPOCH_INITIAL | EPOCH_FINAL) {
            let resumed = self.state.lock().resume(&request, peer, self.partitions_max, now, &mut closed);
            if let Some(context) = resumed? {
                return Ok(context);
            }
        } else if request.session_id != NO_SESSION {
            self.state.lock().close(request.session_id, &mut closed);
        }
        let SessionRequest { uses_topic_ids, is_follower, .. } = request;
        let kind = match request.session_epoch {
            EPOCH_INITIAL => FetchKind::Full { uses_topic_ids, is_follower },
            _ => FetchKind::Sessionless,
        };
        let partitions = peer.fetch_cache.take();
        let turn = partitions.lock().replace(&request.partitions);
        Ok(FetchContext { kind, partitions, turn })
    }

    /// Decides which of the read partitions the response includes, and caches their results.
    pub fn finish<'a>(
        &self,
        context: &FetchContext,
        answers: impl Iterator<Item = FetchedPartition<'a>>,
        peer: &Arc<Peer>,
        now: Instant,
        rng: &dyn Rng,
    ) -> SessionResult {
        let mut session_id = NO_SESSION;
        match context.kind {
            FetchKind::Incremental { session_id, epoch } => {
                let result = self.state.lock().of_incremental(session_id, epoch);
                if result.error == ErrorCode::None {
                    context.settle(answers, now);
                }
                return result;
            }
            FetchKind::Full { uses_topic_ids, is_follower } => {
                context.settle(answers, now);
                let session = Session::new(context, uses_topic_ids, is_follower, peer, now);
                session_id = self.open(session, now, rng);
            }
            FetchKind::Sessionless => context.settle(answers, now),
        }
        if session_id == NO_SESSION {
            self.keep_on_connection(context, peer);
        }
        SessionResult { error: ErrorCode::None, session_id }
    }

    /// Finishes a throttled fetch, whose response has no partitions. No session is created, and no result is cached.
    pub fn finish_throttled(&self, context: &FetchContext, peer: &Peer) -> SessionResult {
        match context.kind {
            FetchKind::Sessionless | FetchKind::Full { .. } => {
                self.keep_on_connection(context, peer);
                SessionResult { error: ErrorCode::None, session_id: NO_SESSION }
            }
            FetchKind::Incremental { session_id, epoch } => self.state.lock().of_incremental(session_id, epoch),
        }
    }

    /// Returns the id of the new session, or `NO_SESSION` if the cache has no space for it.
    fn open(&self, session: Session, now: Instant, rng: &dyn Rng) -> i32 {
        let mut closed = ClosedSessions::new();
        let mut state = self.state.lock();
        if session.is_follower {
            // Followers begin anew after each lost connection, and every abandoned session would be as large as this.
            let is_abandoned = |other: &Session| other.is_follower && other.connection.strong_count() == 0;
            let abandoned = state.sessions.iter().filter(|(_, other)| is_abandoned(other));
            let ids: Vec<i32> = abandoned.map(|(id, _)| *id).collect();
            ids.into_iter().for_each(|id| state.close(id, &mut closed));
        }
        if session.capacity > self.partitions_max {
            return NO_SESSION;
        }
        while state.sessions.len() >= self.slots_max || state.partitions + session.capacity > self.partitions_max {
            let Some(victim) = state.victim_for(&session, now) else { return NO_SESSION };
            state.close(victim, &mut closed);
        }
        let id = state.free_id(rng);
        state.partitions += session.capacity;
        state.sessions.insert(id, session);
        id
    }

    fn keep_on_connection(&self, context: &FetchContext, peer: &Peer) {
        peer.fetch_cache.keep(&context.partitions, &self.sessionless_partitions, self.partitions_max);
    }
}

impl SessionCache {
    /// Returns `None` if the request has ended the session by forgetting all its partitions.
    fn resume(
        &mut self,
        request: &SessionRequest,
        peer: &Arc<Peer>,
        partitions_max: usize,
        now: Instant,
        closed: &mut ClosedSessions,
    ) -> Result<Option<FetchContext>, ErrorCode> {
        let session_id = request.session_id;
        let session = self.sessions.get_mut(&session_id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != request.session_epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.uses_topic_ids != request.uses_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        let mut partitions = session.partitions.lock();
        let turn = partitions.update(&request.partitions, &request.forgotten);
        self.partitions += partitions.capacity() - session.capacity;
        (session.len, session.capacity) = (partitions.len(), partitions.capacity());
        drop(partitions);
        if session.len == 0 {
            self.close(session_id, closed);
            return Ok(None);
        }
        (session.epoch, session.used_at, session.connection) = (next_epoch(session.epoch), now, Arc::downgrade(peer));
        let kind = FetchKind::Incremental { session_id, epoch: session.epoch };
        let context = FetchContext { kind, partitions: session.partitions.clone(), turn };
        while self.partitions > partitions_max {
            // A session that grows competes for the space as a new one does, so a follower displaces consumers.
            let Some(victim) = self.victim_for(&self.sessions[&session_id], now) else {
                self.close(session_id, closed);
                return Err(ErrorCode::FetchSessionIdNotFound);
            };
            self.close(victim, closed);
        }
        Ok(Some(context))
    }

    fn close(&mut self, session_id: i32, closed: &mut ClosedSessions) {
        if let Some(session) = self.sessions.remove(&session_id) {
            self.partitions -= session.capacity;
            closed.push(session);
        }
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

    /// Returns a session that may be evicted for a new one: a stale one, or an old one of lower priority.
    fn victim_for(&self, new: &Session, now: Instant) -> Option<i32> {
        let old = |since: Instant| now.since(since) > EVICTION_AGE;
        let stale =
            self.sessions.iter().filter(|(_, session)| old(session.used_at)).min_by_key(|(_, session)| session.used_at);
        stale.map(|(id, _)| *id).or_else(|| {
            let worth = |session: &Session| (session.is_follower, session.len);
            // Kafka re-evaluates a session's age only when the session is used.
            let was_old = |session: &Session| session.used_at.since(session.created_at) > EVICTION_AGE;
            let evictable = |session: &Session| was_old(session) || (new.is_follower && !session.is_follower);
            let candidates = self.sessions.iter().filter(|(_, session)| evictable(session));
            let least = candidates.min_by_key(|(id, session)| (worth(session), **id))?;
            (worth(least.1) < worth(new)).then_some(*least.0)
        })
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
    fn new(context: &FetchContext, uses_topic_ids: bool, is_follower: bool, peer: &Arc<Peer>, now: Instant) -> Self {
        let partitions = context.partitions.lock();
        Self {
            epoch: next_epoch(EPOCH_INITIAL),
            uses_topic_ids,
            is_follower,
            created_at: now,
            used_at: now,
            connection: Arc::downgrade(peer),
            partitions: context.partitions.clone(),
            len: partitions.len(),
            capacity: partitions.capacity(),
        }
    }
}

fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests;
