//! The partitions of one fetcher, and which of them its fetch session has. A partition with an error leaves the session
//! for a while, so that it delays no other.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use private_api::links::FetchState;
use protocol::Uuid;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic};
use replication::FetchSessionHandler;

use super::cursor::{ABSENCE_MS_MAX, Cursor, FetchError};
use super::mirror::Mirror;
use crate::context::Context;
use crate::source::offsets::SourcePosition;
use crate::task::concurrently;

/// A round trip of 80 ms with this much reaches 100 MiB/s.
const PARTITION_BYTES_MAX: usize = 8 << 20;
pub(super) const BACKOFF_MIN: Duration = Duration::from_millis(50);
pub(super) const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// How soon a mirror that waits for its followers is looked at again.
pub(super) const BACK_PRESSURE_POLL: Duration = Duration::from_millis(10);
/// How many last batches are read from the disk at a time.
const OPENED_MAX: usize = 64;

#[derive(Clone)]
pub(super) struct Target {
    pub mirror: Arc<Mirror>,
    pub topic_id: Uuid,
    pub leader_epoch: i32,
}

pub(super) type Key = (Arc<str>, i32);

/// The partitions of a fetcher, and what the source knows of them.
#[derive(Default)]
pub(super) struct Partitions {
    pub entries: BTreeMap<Key, Entry>,
    pub names: BTreeMap<Uuid, Arc<str>>,
    pub session: FetchSessionHandler,
    /// The partitions that the next request must list, or remove from the session.
    pub changed: BTreeSet<Key>,
    pub delayed: BTreeMap<Key, Instant>,
    /// The partitions for which the source has a higher end, and has sent no batch.
    pub possible_gaps: BTreeSet<Key>,
    /// The partitions whose last leader epoch is to be looked up at the source.
    pub unvalidated: BTreeSet<Key>,
    /// The partitions that wait for the source's configs of their topics.
    pub without_configs: BTreeSet<Key>,
    /// The partitions that hold batches, because the marker of a transaction may have been in the gap before them.
    pub with_held_batches: BTreeSet<Key>,
    /// When the last request was sent that has got a response.
    pub responded_ms: i64,
    /// How often the size of a response is halved, because the source has throttled larger ones.
    pub halvings: u32,
}

pub(super) struct Entry {
    pub target: Target,
    /// It is `None` until the mirror's last batch is read, and again after every error.
    pub cursor: Option<Cursor>,
    pub backoff: Duration,
}

impl Partitions {
    /// A session cannot follow a change of topic ids, and such changes are rare, so any removal begins a new session.
    pub fn reassign(&mut self, targets: Vec<Target>, now: Instant) {
        let mut known = std::mem::take(&mut self.entries);
        self.names.clear();
        for target in targets {
            let key = (target.mirror.rules.name.clone(), target.mirror.index());
            self.names.insert(target.topic_id, key.0.clone());

            let is_same = |entry: &Entry| {
                let Target { mirror, topic_id, leader_epoch } = &entry.target;
                Arc::ptr_eq(mirror, &target.mirror)
                    && (*topic_id, *leader_epoch) == (target.topic_id, target.leader_epoch)
            };
            let entry = match known.get(&key).is_some_and(is_same) {
                true => known.remove(&key).expect("it was just found"),
                false => {
                    self.delayed.insert(key.clone(), now);
                    Entry { target, cursor: None, backoff: BACKOFF_MIN }
                }
            };
            self.entries.insert(key, entry);
        }

        if !known.is_empty() {
            self.session.forget();
            self.delayed.retain(|key, _| self.entries.contains_key(key));
            self.without_configs.retain(|key| self.entries.contains_key(key));
        }
    }

    pub fn position_of<'a>(&self, key: &'a Key) -> SourcePosition<'a> {
        SourcePosition { topic: &key.0, index: key.1, leader_epoch: self.entries[key].target.leader_epoch }
    }

    /// Tells the mirrors if the source has been silent, or this process has been paused.
    pub fn note_response(&self, now_ms: i64) {
        if now_ms - self.responded_ms > ABSENCE_MS_MAX {
            self.entries.values().for_each(|entry| entry.target.mirror.progress.lock().resumed_ms = now_ms);
        }
    }

    /// Each mirror is compared with the source again, whose log may have changed unseen.
    pub fn disconnected(&mut self, reason: &str, retry_at: Instant) {
        self.session.forget();
        for (key, entry) in &mut self.entries {
            entry.target.mirror.set_fetch_state(FetchState::Waiting(reason.to_owned()));
            entry.cursor.take().into_iter().for_each(|cursor| cursor.close(self.responded_ms));
            self.delayed.insert(key.clone(), retry_at);
        }
    }

    pub fn handle_error(&mut self, key: Key, error: FetchError, now: Instant) {
        let entry = self.entries.get_mut(&key).expect("only its own partitions have errors");
        entry.cursor.take().into_iter().for_each(|cursor| cursor.close(self.responded_ms));
        entry.target.mirror.set_fetch_state(match error {
            FetchError::InDoubt | FetchError::ConfigsUnknown | FetchError::Retry => FetchState::Unchecked,
            FetchError::StaleMetadata(reason) | FetchError::Wait(reason) => FetchState::Waiting(reason),
            FetchError::Stop(reason) => FetchState::Stopped(reason),
        });

        self.delayed.insert(key.clone(), now + entry.backoff);
        self.changed.insert(key);
        entry.backoff = (entry.backoff * 2).min(BACKOFF_MAX);
    }

    pub async fn resume_delayed(&mut self, context: &Context) {
        let now = context.now();
        let due: Vec<Key> = self.delayed.iter().filter(|(_, at)| **at <= now).map(|(key, _)| key.clone()).collect();

        for due in due.chunks(OPENED_MAX) {
            let closed: Vec<&Key> = due.iter().filter(|key| self.entries[*key].cursor.is_none()).collect();
            let open = |key: &&Key| Cursor::open(context, self.entries[*key].target.mirror.clone());
            let opened = concurrently(closed.iter().map(open)).await;
            for (key, opened) in closed.into_iter().zip(opened) {
                match opened {
                    Ok(cursor) => {
                        // No request has removed it since its error, and the source would not repeat its last response.
                        if self.changed.contains(key) {
                            self.session.forget();
                        }
                        self.unvalidated.extend(cursor.epoch_to_validate().map(|_| key.clone()));
                        self.entries.get_mut(key).expect("it was just opened").cursor = Some(cursor);
                    }
                    Err(error) => self.handle_error(key.clone(), error, now),
                }
            }

            for key in due {
                match self.entries[key].cursor.as_ref().map(Cursor::must_wait) {
                    Some(true) => drop(self.delayed.insert(key.clone(), now + BACK_PRESSURE_POLL)),
                    Some(false) => self.changed.extend(self.delayed.remove_entry(key).map(|(key, _)| key)),
                    None => {}
                }
            }
        }
    }

    pub fn request(&mut self, wait: Duration, bytes_max: usize) -> FetchRequest {
        let mut request = FetchRequest {
            max_wait_ms: wait.as_millis() as i32,
            min_bytes: 1,
            max_bytes: (bytes_max >> self.halvings).max(1) as i32,
            ..Default::default()
        };
        self.session.stamp(&mut request);

        let changed = std::mem::take(&mut self.changed);
        let listed: Vec<&Key> =
            if self.session.is_full() { self.entries.keys().collect() } else { changed.iter().collect() };
        for of_topic in listed.chunk_by(|one, other| one.0 == other.0) {
            let mut fetched = FetchTopic { topic: of_topic[0].0.to_string(), ..Default::default() };
            let mut forgotten = ForgottenTopic { topic: fetched.topic.clone(), ..Default::default() };
            for (key, entry) in of_topic.iter().filter_map(|key| self.entries.get_key_value(*key)) {
                (fetched.topic_id, forgotten.topic_id) = (entry.target.topic_id, entry.target.topic_id);
                match entry.cursor.as_ref().filter(|_| !self.delayed.contains_key(key)) {
                    Some(cursor) => fetched.partitions.push(FetchPartition {
                        partition: key.1,
                        current_leader_epoch: entry.target.leader_epoch,
                        fetch_offset: cursor.fetch_offset().0,
                        partition_max_bytes: bytes_max.min(PARTITION_BYTES_MAX) as i32,
                        ..Default::default()
                    }),
                    None => forgotten.partitions.push(key.1),
                }
            }

            request.topics.extend(Some(fetched).filter(|topic| !topic.partitions.is_empty()));
            let is_forgotten = !forgotten.partitions.is_empty() && !self.session.is_full();
            request.forgotten_topics_data.extend(is_forgotten.then_some(forgotten));
        }

        // The source fills a full response in the order of the request, and may grant no session, so the order changes.
        if self.session.is_full() && !request.topics.is_empty() {
            let turn = self.responded_ms as usize;
            let first = turn % request.topics.len();
            request.topics.rotate_left(first);
            let partitions = &mut request.topics[0].partitions;
            let first = turn / 7 % partitions.len();
            partitions.rotate_left(first);
        }
        request
    }
}
