//! An in-memory KRaft quorum whose committed records survive restarts. Tests pick the leader, and can pause commits.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use controller::metadata_log_interface::{Batches, Event, Events, MetadataLog, ProposeError, Quorum as Facts};
use env::{BoxFuture, Env};
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch, Timestamp};
use tokio::sync::mpsc;

/// The time from a proposal until it is committed.
const COMMIT: Duration = Duration::from_millis(1);

#[derive(Clone, Default)]
pub struct Quorum(Arc<Mutex<QuorumState>>);

#[derive(Default)]
struct QuorumState {
    /// The end offset and the records of each batch.
    log: Vec<(OffsetAndEpoch, Vec<Bytes>)>,
    /// The number of committed batches.
    committed: usize,
    snapshot: Option<(OffsetAndEpoch, Vec<Vec<Bytes>>)>,
    epoch: i32,
    leader: Option<BrokerId>,
    listeners: BTreeMap<BrokerId, mpsc::UnboundedSender<Event>>,
    is_paused: bool,
}

impl Quorum {
    fn state(&self) -> MutexGuard<'_, QuorumState> {
        self.0.lock().unwrap()
    }

    /// Connects a new or restarted node, which receives the snapshot and all committed batches.
    pub fn join(&self, env: &Env, node: BrokerId) -> (Arc<dyn MetadataLog>, Box<dyn Events>) {
        let (events, receiver) = mpsc::unbounded_channel();
        let mut state = self.state();
        if let Some((id, batches)) = state.snapshot.clone() {
            let _ = events.send(Event::Snapshot { id, batches: Box::new(batches.into_iter()) });
        }
        let after = state.snapshot.as_ref().map_or(Offset::ZERO, |(id, _)| id.offset);
        for (end, records) in &state.log[..state.committed] {
            if end.offset > after {
                let _ = events.send(batch(*end, records));
            }
        }
        state.listeners.insert(node, events);
        drop(state);
        (Arc::new(Node { quorum: self.clone(), env: env.clone(), id: node }), Box::new(Receiver(receiver)))
    }

    /// Makes a node the leader in a new epoch. Uncommitted proposals are lost.
    pub fn elect(&self, node: BrokerId) {
        let mut state = self.state();
        let epoch = LeaderEpoch(state.epoch);
        if let Some(before) = state.leader.take() {
            state.notify(before, Event::Resigned { epoch });
        }

        let committed = state.committed;
        state.log.truncate(committed);
        state.epoch += 1;
        state.leader = Some(node);
        // A new leader first appends a control batch.
        state.append(Vec::new());
        state.commit_all();
        let epoch = LeaderEpoch(state.epoch);
        state.notify(node, Event::Leading { epoch });
    }

    /// Pauses or resumes all commits.
    pub fn pause_commits(&self, is_paused: bool) {
        let mut state = self.state();
        state.is_paused = is_paused;
        state.commit_all();
    }

    /// Simulates a fatal failure of this node's metadata log.
    pub fn fail(&self, node: BrokerId) {
        let mut state = self.state();
        state.listeners.remove(&node);
        state.leader = None;
    }

    pub fn snapshot(&self) -> Option<OffsetAndEpoch> {
        self.state().snapshot.as_ref().map(|(id, _)| *id)
    }
}

fn base(end: OffsetAndEpoch, records: &[Bytes]) -> Offset {
    Offset(end.offset.0 - records.len().max(1) as i64)
}

fn batch(end: OffsetAndEpoch, records: &[Bytes]) -> Event {
    Event::Batch { base: base(end, records), end, append_time: Timestamp(0), records: records.to_vec() }
}

impl QuorumState {
    fn end(&self) -> Offset {
        self.log.last().map_or(Offset::ZERO, |(end, _)| end.offset)
    }

    /// Appends a batch. One without records stands for a control batch, and takes one offset.
    fn append(&mut self, records: Vec<Bytes>) {
        let offset = self.end() + records.len().max(1) as i64;
        self.log.push((OffsetAndEpoch { offset, epoch: LeaderEpoch(self.epoch) }, records));
    }

    fn commit_all(&mut self) {
        while !self.is_paused && self.committed < self.log.len() {
            let (end, records) = &self.log[self.committed];
            self.listeners.values().for_each(|listener| drop(listener.send(batch(*end, records))));
            self.committed += 1;
        }
    }

    fn notify(&self, node: BrokerId, event: Event) {
        if let Some(listener) = self.listeners.get(&node) {
            let _ = listener.send(event);
        }
    }
}

struct Receiver(mpsc::UnboundedReceiver<Event>);

impl Events for Receiver {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Event>> {
        self.0.poll_recv(context)
    }
}

/// One node's view of the quorum.
struct Node {
    quorum: Quorum,
    env: Env,
    id: BrokerId,
}

impl MetadataLog for Node {
    fn next_offset(&self) -> Offset {
        self.quorum.state().end()
    }

    fn high_watermark(&self) -> Option<Offset> {
        let state = self.quorum.state();
        let last = state.committed.checked_sub(1)?;
        state.leader.map(|_| state.log[last].0.offset)
    }

    fn quorum(&self) -> Facts {
        Facts {
            cluster_id: super::CLUSTER.into(),
            voters: self.quorum.state().listeners.keys().copied().collect(),
            caught_up_at: Vec::new(),
            kraft_version: 1,
            blocking_upgrade: Vec::new(),
        }
    }

    fn upgrade_kraft_version(&self, _: LeaderEpoch) -> Result<(), ProposeError> {
        Ok(())
    }

    fn propose(&self, epoch: LeaderEpoch, expected: Offset, records: Vec<Bytes>) -> Result<(), ProposeError> {
        let mut state = self.quorum.state();
        assert!(!records.is_empty());
        if !state.listeners.contains_key(&self.id) {
            return Err(ProposeError::Closed);
        }
        if state.leader != Some(self.id) || epoch != LeaderEpoch(state.epoch) {
            return Err(ProposeError::NotLeader);
        }
        if state.end() != expected {
            return Err(ProposeError::Moved);
        }
        state.append(records);
        let (env, quorum) = (self.env.clone(), self.quorum.clone());
        // Each commit makes one disk call, so that a simulated power loss can interrupt it.
        let path = format!("/{}-{}", epoch.value(), expected.value());
        let commit = async move {
            env.clock.sleep_until(env.clock.now() + COMMIT).await;
            if env.disk.create_dir(Path::new(&path)).is_ok() {
                quorum.state().commit_all();
            }
        };
        self.env.spawn.task("commit", Box::pin(commit));
        Ok(())
    }

    fn take_snapshot(&self, at: OffsetAndEpoch, batches: Batches) {
        self.quorum.state().snapshot = Some((at, batches.collect()));
    }

    fn close(&self) -> BoxFuture<()> {
        self.quorum.state().listeners.remove(&self.id);
        Box::pin(async {})
    }
}
