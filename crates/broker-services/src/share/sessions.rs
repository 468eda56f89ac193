//! Share sessions (KIP-932), like Kafka's `ShareSessionCache`. A session holds the partitions that one member fetches
//! from this broker, and the session epoch that orders its ShareFetch and ShareAcknowledge requests.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use coordinator::share_partition::MemberId;
use env::sync::Mutex;
use protocol::ErrorCode;
use record::TopicId;

/// All share sessions of a broker, up to `group.share.max.share.sessions`. `C` is the connection that owns a session.
pub struct ShareSessions<C> {
    sessions_max: usize,
    sessions: Mutex<BTreeMap<SessionKey, Session<C>>>,
    /// The group of the last session opened on each connection, keyed by the connection's pointer address.
    groups: Mutex<BTreeMap<usize, Arc<str>>>,
    /// No other lock is taken under this one.
    releases: Mutex<Releases>,
}

#[derive(Default)]
struct Releases {
    /// The keys of the [`ClosedSession`]s.
    closed: Vec<Weak<SessionKey>>,
    /// The groups that would have been unloaded if they had no [`ClosedSession`].
    deferred_unloads: BTreeSet<Arc<str>>,
}

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct SessionKey {
    pub group_id: Arc<str>,
    pub member: MemberId,
}

/// A closed session whose records must still be released. Its group is in use until [`ShareSessions::released`].
pub struct ClosedSession {
    pub key: Arc<SessionKey>,
    pub partitions: Vec<SharePartitionId>,
}

struct Session<C> {
    /// The session epoch that the next request must have.
    epoch: i32,
    connection: Weak<C>,
    /// Whether a request with the final epoch has been accepted.
    is_closing: bool,
    /// The partitions in the order in which they are read. A partition that returned records moves to the end.
    order: BTreeMap<u64, SharePartitionId>,
    next_place: u64,
    partitions: BTreeMap<SharePartitionId, CachedPartition>,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct SharePartitionId {
    pub topic: TopicId,
    pub partition: i32,
}

struct CachedPartition {
    place: u64,
    topic: Option<Arc<str>>,
    /// Whether the next response must include the partition, because it is new or its last result was an error.
    must_respond: bool,
}

/// A partition of a ShareFetch, with the name that its topic had when it was added to the session.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RequestedSharePartition {
    pub id: SharePartitionId,
    pub topic: Option<Arc<str>>,
}

pub struct SessionRequest {
    pub key: SessionKey,
    pub epoch: i32,
    pub partitions: Vec<RequestedSharePartition>,
    pub forgotten: Vec<SharePartitionId>,
    /// Whether the request acknowledges records.
    pub acknowledges: bool,
}

/// The parts of a partition's fetch result that decide whether the response must include it.
pub struct PartitionOutcome {
    pub id: SharePartitionId,
    pub has_records: bool,
    pub is_error: bool,
}

/// The session epoch with which a request opens a share session.
pub const EPOCH_INITIAL: i32 = 0;
/// The session epoch with which a request closes a share session.
pub const EPOCH_FINAL: i32 = -1;

impl<C> ShareSessions<C> {
    pub fn new(sessions_max: usize) -> Self {
        Self { sessions_max, sessions: Mutex::default(), groups: Mutex::default(), releases: Mutex::default() }
    }

    /// Returns the number of share sessions, and the total number of partitions in them.
    pub fn counts(&self) -> (usize, usize) {
        let sessions = self.sessions.lock();
        (sessions.len(), sessions.values().map(|session| session.partitions.len()).sum())
    }

    /// Validates a ShareFetch against its session, and returns the partitions to fetch. The caller must delay a
    /// SHARE_SESSION_LIMIT_REACHED response, or the client retries at once.
    pub fn begin(
        &self,
        request: &SessionRequest,
        connection: &Arc<C>,
    ) -> Result<Vec<RequestedSharePartition>, ErrorCode> {
        let mut sessions = self.sessions.lock();
        match request.epoch {
            EPOCH_FINAL => Self::begin_closing(&mut sessions, &request.key).map(|()| Vec::new()),
            EPOCH_INITIAL if request.acknowledges => Err(ErrorCode::InvalidRequest),
            EPOCH_INITIAL => {
                // The member's old session is replaced, but the records that it has acquired stay acquired.
                sessions.remove(&request.key);
                if sessions.len() >= self.sessions_max {
                    return Err(ErrorCode::ShareSessionLimitReached);
                }
                let mut session = Session::new(Arc::downgrade(connection));
                session.update(request, false);
                let asked = session.asked();
                sessions.insert(request.key.clone(), session);
                self.groups.lock().insert(Arc::as_ptr(connection).addr(), request.key.group_id.clone());
                Ok(asked)
            }
            epoch => {
                let session = Self::expected(&mut sessions, &request.key, epoch)?;
                session.update(request, true);
                session.epoch = next_epoch(epoch);
                Ok(session.asked())
            }
        }
    }

    /// Validates the session epoch of a ShareAcknowledge request, and advances it.
    pub fn acknowledge(&self, key: &SessionKey, epoch: i32) -> Result<(), ErrorCode> {
        let mut sessions = self.sessions.lock();
        match epoch {
            EPOCH_INITIAL => Err(ErrorCode::InvalidShareSessionEpoch),
            EPOCH_FINAL => Self::begin_closing(&mut sessions, key),
            epoch => {
                Self::expected(&mut sessions, key, epoch)?.epoch = next_epoch(epoch);
                Ok(())
            }
        }
    }

    fn begin_closing(sessions: &mut BTreeMap<SessionKey, Session<C>>, key: &SessionKey) -> Result<(), ErrorCode> {
        sessions.get_mut(key).ok_or(ErrorCode::ShareSessionNotFound)?.is_closing = true;
        Ok(())
    }

    fn expected<'s>(
        sessions: &'s mut BTreeMap<SessionKey, Session<C>>,
        key: &SessionKey,
        epoch: i32,
    ) -> Result<&'s mut Session<C>, ErrorCode> {
        let session = sessions.get_mut(key).ok_or(ErrorCode::ShareSessionNotFound)?;
        if session.epoch == epoch { Ok(session) } else { Err(ErrorCode::InvalidShareSessionEpoch) }
    }

    /// Returns for each partition whether the response includes it. A session's first response includes them all.
    pub fn finish(&self, key: &SessionKey, epoch: i32, answers: &[PartitionOutcome]) -> Result<Vec<bool>, ErrorCode> {
        let mut sessions = self.sessions.lock();
        let session = match epoch {
            EPOCH_INITIAL | EPOCH_FINAL => None,
            _ => sessions.get_mut(key),
        };
        // If the session was closed meanwhile, all partitions are included.
        let Some(session) = session else { return Ok(vec![true; answers.len()]) };
        if session.epoch != next_epoch(epoch) {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        Ok(answers.iter().map(|answer| session.update_result(answer)).collect())
    }

    /// Closes the session after its final request. Returns `None` if it is gone, or its member has opened another while that
    /// request waited for its acknowledgements.
    pub fn end(&self, key: &SessionKey) -> Option<ClosedSession> {
        let mut sessions = self.sessions.lock();
        if !sessions.get(key)?.is_closing {
            return None;
        }
        sessions.remove_entry(key).map(|(key, session)| self.close(key, session))
    }

    /// Closes the sessions of this connection. A session that its member has reopened on another connection stays.
    pub fn end_all_of(&self, connection: &Arc<C>) -> Vec<ClosedSession> {
        let mut sessions = self.sessions.lock();
        let is_of_it = |session: &Session<C>| std::ptr::eq(session.connection.as_ptr(), Arc::as_ptr(connection));
        let closed = sessions.extract_if(.., |_, session| is_of_it(session));
        closed.map(|(key, session)| self.close(key, session)).collect()
    }

    fn close(&self, key: SessionKey, session: Session<C>) -> ClosedSession {
        let (key, mut releases) = (Arc::new(key), self.releases.lock());
        releases.closed.retain(|key| key.strong_count() > 0);
        releases.closed.push(Arc::downgrade(&key));
        ClosedSession { key, partitions: session.partitions.into_keys().collect() }
    }

    /// Removes and returns the group of the connection's last session. It is called once, when the connection closes.
    pub fn take_group_of(&self, connection: &Arc<C>) -> Option<Arc<str>> {
        self.groups.lock().remove(&Arc::as_ptr(connection).addr())
    }

    /// Calls `unload` if the group has neither a session nor a [`ClosedSession`]. No session opens during that call.
    pub fn if_unused(&self, group_id: &str, unload: impl FnOnce()) {
        let sessions = self.sessions.lock();
        if sessions.keys().any(|key| *key.group_id == *group_id) {
            return;
        }
        let mut releases = self.releases.lock();
        if releases.closed.iter().filter_map(Weak::upgrade).any(|key| *key.group_id == *group_id) {
            releases.deferred_unloads.insert(group_id.into());
        } else {
            drop(releases);
            unload();
        }
    }

    /// Notes that a session's records are released, and repeats a call of [`Self::if_unused`] that this has held up.
    pub fn released(&self, session: ClosedSession, unload: impl FnOnce()) {
        let group_id = session.key.group_id.clone();
        drop(session);
        let is_deferred = self.releases.lock().deferred_unloads.remove(&group_id);
        if is_deferred {
            self.if_unused(&group_id, unload);
        }
    }
}

impl<C> Session<C> {
    fn new(connection: Weak<C>) -> Self {
        let epoch = next_epoch(EPOCH_INITIAL);
        Self {
            epoch,
            connection,
            is_closing: false,
            order: BTreeMap::new(),
            next_place: 0,
            partitions: BTreeMap::new(),
        }
    }

    fn update(&mut self, request: &SessionRequest, must_respond: bool) {
        for asked in &request.partitions {
            if !self.partitions.contains_key(&asked.id) {
                let place = self.put_last(asked.id);
                self.partitions.insert(asked.id, CachedPartition { place, topic: asked.topic.clone(), must_respond });
            }
        }
        for id in &request.forgotten {
            if let Some(cached) = self.partitions.remove(id) {
                self.order.remove(&cached.place);
            }
        }
    }

    fn put_last(&mut self, id: SharePartitionId) -> u64 {
        let place = self.next_place;
        self.next_place += 1;
        self.order.insert(place, id);
        place
    }

    fn asked(&self) -> Vec<RequestedSharePartition> {
        self.order
            .values()
            .map(|id| RequestedSharePartition { id: *id, topic: self.partitions[id].topic.clone() })
            .collect()
    }

    fn update_result(&mut self, answer: &PartitionOutcome) -> bool {
        let Some(cached) = self.partitions.get_mut(&answer.id) else { return answer.has_records || answer.is_error };
        let in_response = answer.has_records || answer.is_error || cached.must_respond;
        cached.must_respond = answer.is_error;
        if answer.has_records {
            self.order.remove(&std::mem::replace(&mut cached.place, self.next_place));
            self.put_last(answer.id);
        }
        in_response
    }
}

fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests;
