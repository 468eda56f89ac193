//! The logs of a log directory, by log id and by partition. A deleted log leaves the partition map at once, but stays
//! in the id map until the deletion is durable, so that no checkpoint omits it too early. Stray logs are only in the id
//! map.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use env::sync::Mutex;
use record::TopicId;

use crate::log::Log;

#[derive(Default)]
pub(crate) struct LogRegistry {
    state: Mutex<RegisteredLogs>,
}

#[derive(Default)]
struct RegisteredLogs {
    by_id: BTreeMap<u64, Arc<Log>>,
    by_topic: BTreeMap<(TopicId, i32), u64>,
    strays: BTreeSet<u64>,
    next_log_id: u64,
}

/// The ids of those logs that some periodic work concerns, so that it need not visit all logs. Its lock may be taken
/// under a log's lock and under the registry's.
#[derive(Default)]
pub(crate) struct LogIds(Mutex<BTreeSet<u64>>);

impl LogIds {
    pub fn insert(&self, log_id: u64) {
        self.0.lock().insert(log_id);
    }

    pub fn remove(&self, log_id: u64) {
        self.0.lock().remove(&log_id);
    }
}

impl LogRegistry {
    pub fn new(next_log_id: u64) -> Self {
        let state = RegisteredLogs { next_log_id, ..RegisteredLogs::default() };
        Self { state: Mutex::new(state) }
    }

    /// Creates a log with a new log id, unless the partition already has a log.
    pub fn create(
        &self,
        topic_id: TopicId,
        partition: i32,
        make: impl FnOnce(u64) -> Arc<Log>,
    ) -> Result<Arc<Log>, ()> {
        let mut state = self.state.lock();
        if state.by_topic.contains_key(&(topic_id, partition)) {
            return Err(());
        }
        let log_id = state.next_log_id;
        state.next_log_id += 1;
        let log = make(log_id);
        let before = state.by_id.insert(log_id, log.clone());
        assert!(before.is_none(), "no two logs of a directory have the same log id");
        state.by_topic.insert((topic_id, partition), log_id);
        Ok(log)
    }

    pub fn insert_recovered(&self, log: Arc<Log>) {
        let mut state = self.state.lock();
        let newest = state.by_topic.entry((log.topic_id(), log.name().partition)).or_insert(log.log_id());
        let older = (*newest).min(log.log_id());
        *newest = (*newest).max(log.log_id());
        if older != *newest {
            // Two logs have the same partition: the older was already a stray when the newer was created.
            state.strays.insert(older);
        }
        state.by_id.insert(log.log_id(), log);
    }

    /// Removes the log from the partition map and the strays. Returns false if it was in neither.
    pub fn hide(&self, log: &Log) -> bool {
        self.state.lock().hide(log)
    }

    /// Marks the log as a stray: it is kept, but can no longer be found by partition.
    pub fn keep_stray(&self, log: &Log) {
        let mut state = self.state.lock();
        if state.hide(log) {
            state.strays.insert(log.log_id());
        }
    }

    /// Makes a stray its partition's log again, unless the partition has another one.
    pub fn restore_stray(&self, log: &Log) -> bool {
        let (mut state, key) = (self.state.lock(), (log.topic_id(), log.name().partition));
        let is_restored = !state.by_topic.contains_key(&key) && state.strays.remove(&log.log_id());
        if is_restored {
            state.by_topic.insert(key, log.log_id());
        }
        is_restored
    }

    pub fn strays(&self) -> Vec<Arc<Log>> {
        let state = self.state.lock();
        state.strays.iter().filter_map(|id| state.by_id.get(id).cloned()).collect()
    }

    pub fn strays_count(&self) -> usize {
        self.state.lock().strays.len()
    }

    pub fn remove(&self, log_id: u64) {
        self.state.lock().by_id.remove(&log_id);
    }

    pub fn find(&self, topic_id: TopicId, partition: i32) -> Option<Arc<Log>> {
        let state = self.state.lock();
        let id = state.by_topic.get(&(topic_id, partition))?;
        state.by_id.get(id).cloned()
    }

    /// Returns the logs in the partition map, ordered by log id.
    pub fn logs(&self) -> Vec<Arc<Log>> {
        let state = self.state.lock();
        let mut ids: Vec<u64> = state.by_topic.values().copied().collect();
        ids.sort_unstable();
        ids.iter().filter_map(|id| state.by_id.get(id).cloned()).collect()
    }

    /// Returns those of [`Self::logs`] that are in `ids`, and removes the ids of deleted logs from it.
    pub fn among(&self, ids: &LogIds) -> Vec<Arc<Log>> {
        let wanted = ids.0.lock().clone();
        let mut logs = Vec::new();
        for log_id in wanted {
            let state = self.state.lock();
            match state.by_id.get(&log_id) {
                Some(log) if state.is_served(log) => logs.push(log.clone()),
                Some(_) => {}
                None => ids.remove(log_id),
            }
        }
        logs
    }

    pub fn by_id(&self, log_id: u64) -> Option<Arc<Log>> {
        self.state.lock().by_id.get(&log_id).cloned()
    }

    pub fn len(&self) -> usize {
        self.state.lock().by_topic.len()
    }

    /// Returns up to `max` logs with ids above `log_id`, including stray logs and those being deleted.
    pub fn after(&self, log_id: Option<u64>, max: usize) -> Vec<Arc<Log>> {
        let state = self.state.lock();
        let from = log_id.map_or(0, |id| id.saturating_add(1));
        state.by_id.range(from..).take(max).map(|(_, log)| log.clone()).collect()
    }

    pub fn next_log_id(&self) -> u64 {
        self.state.lock().next_log_id
    }
}

impl RegisteredLogs {
    fn is_served(&self, log: &Log) -> bool {
        self.by_topic.get(&(log.topic_id(), log.name().partition)) == Some(&log.log_id())
    }

    fn hide(&mut self, log: &Log) -> bool {
        let is_found = self.is_served(log);
        if is_found {
            self.by_topic.remove(&(log.topic_id(), log.name().partition));
        }
        is_found | self.strays.remove(&log.log_id())
    }
}
