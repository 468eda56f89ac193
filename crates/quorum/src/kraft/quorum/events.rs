//! The stream of committed batches, snapshots and leadership changes that the controller consumes (like Kafka's
//! `RaftClient.Listener`). Events are read from the log on demand, so a slow consumer delays only itself.
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use record::{Batches, LeaderEpoch, Offset, OffsetAndEpoch, Timestamp};
use storage::ReadError;

use super::driver::{Driver, Phase};
use crate::kraft::records::{self, Content};
use crate::kraft::store::SnapshotReader;

#[derive(Debug)]
pub enum Event {
    /// A committed batch that starts at offset `base`. For a KRaft control batch, `records` is empty.
    Batch { base: Offset, end: OffsetAndEpoch, append_time: Timestamp, records: Vec<Bytes> },
    /// A snapshot, which replaces the state built from all earlier events.
    Snapshot { id: OffsetAndEpoch, records: SnapshotStream },
    /// This node has become the leader, and the consumer has received all records of earlier epochs. The first proposed
    /// record gets offset `next`, unless a control record is appended before it.
    Leading { epoch: LeaderEpoch, next: Offset },
    /// This node is no longer the leader of `epoch`. Its uncommitted proposals may be lost.
    Resigned { epoch: LeaderEpoch },
    /// This node has left the quorum, for example because its disk has failed. This is the last event.
    Failed { reason: String },
}

pub struct Events {
    driver: Arc<Driver>,
    /// The next offset to deliver. `None` before the first event.
    next: Option<Offset>,
    leading: Option<LeaderEpoch>,
    ready: VecDeque<Event>,
    is_over: bool,
}

/// The maximum size of one read from the metadata log.
const READ_BYTES: usize = 1 << 20;

struct QuorumStatus {
    committed: Offset,
    log_start: Offset,
    log_end: Offset,
    snapshot: Option<OffsetAndEpoch>,
    /// If this node is the leader, its epoch and the start offset of that epoch.
    leads: Option<(LeaderEpoch, Offset)>,
    phase: Phase,
}

impl Events {
    pub(super) fn new(driver: Arc<Driver>) -> Self {
        Self { driver, next: None, leading: None, ready: VecDeque::new(), is_over: false }
    }

    /// Waits for the next event. Returns `None` once the quorum is closed.
    pub async fn next(&mut self) -> Option<Event> {
        loop {
            if let Some(event) = self.ready.pop_front() {
                return Some(event);
            }
            if self.is_over {
                return None;
            }
            let driver = self.driver.clone();
            let changed = driver.changed.notified();
            let mut changed = std::pin::pin!(changed);
            changed.as_mut().enable();
            let status = self.status();
            match status.phase {
                Phase::Running => {}
                Phase::Closed => return None,
                Phase::Failed(reason) => return Some(self.fail(reason)),
            }
            let leads = status.leads.map(|(epoch, _)| epoch);
            if let Some(epoch) = self.leading.take_if(|epoch| leads != Some(*epoch)) {
                return Some(Event::Resigned { epoch });
            }
            let next = match (self.next, status.snapshot) {
                (Some(next), _) if next >= status.log_start => next,
                (_, Some(id)) => return Some(self.snapshot(id)),
                _ => Offset::ZERO,
            };
            self.next = Some(next);
            if next < status.committed {
                self.read(next, status.committed).await;
                continue;
            }
            if let Some((epoch, start)) = status.leads
                && self.leading.is_none()
                && next > start
            {
                self.leading = Some(epoch);
                return Some(Event::Leading { epoch, next: status.log_end });
            }
            changed.await;
        }
    }

    fn status(&self) -> QuorumStatus {
        let state = self.driver.state.lock();
        let machine = &state.machine;
        let log = machine.log();
        QuorumStatus {
            committed: state.committed,
            log_start: log.start,
            log_end: log.end,
            snapshot: log.snapshots.last().copied(),
            leads: machine.leads_from().map(|start| (machine.epoch(), start)),
            phase: state.phase.clone(),
        }
    }

    fn fail(&mut self, reason: String) -> Event {
        self.is_over = true;
        Event::Failed { reason }
    }

    fn snapshot(&mut self, id: OffsetAndEpoch) -> Event {
        match self.driver.store.snapshots.reader(id) {
            Ok(reader) => {
                self.next = Some(id.offset);
                Event::Snapshot { id, records: SnapshotStream { driver: self.driver.clone(), reader: Some(reader) } }
            }
            Err(error) => self.fail(format!("the snapshot at {} cannot be read: {error}", id.offset)),
        }
    }

    async fn read(&mut self, from: Offset, committed: Offset) {
        let read = match self.driver.store.read(from, READ_BYTES, committed).await {
            Ok(read) => read,
            // The log has just been truncated or reset, so the caller must determine the read position again.
            Err(ReadError::OutOfRange { .. } | ReadError::Deleted) => return,
            Err(error) => {
                let event = self.fail(format!("the metadata log cannot be read at {from}: {error}"));
                return self.ready.push_back(event);
            }
        };
        for bytes in read {
            for batch in Batches::new(&bytes) {
                let event = batch.map_err(|error| error.to_string()).and_then(|batch| {
                    let content = records::content(&batch, &bytes).map_err(|bad| bad.reason)?;
                    let end = OffsetAndEpoch { epoch: batch.partition_leader_epoch(), offset: batch.next_offset() };
                    let records = match content {
                        Content::Records(records) => records,
                        Content::Control(_) => Vec::new(),
                    };
                    Ok(Event::Batch { base: batch.base_offset(), end, append_time: batch.max_timestamp(), records })
                });
                match event {
                    Ok(Event::Batch { base, .. }) if Some(base) != self.next => return, // The log was reset meanwhile.
                    Ok(event) => {
                        if let Event::Batch { end, .. } = &event {
                            self.next = Some(end.offset);
                        }
                        self.ready.push_back(event);
                    }
                    Err(reason) => {
                        let event = self.fail(format!("the metadata log is damaged at {from}: {reason}"));
                        return self.ready.push_back(event);
                    }
                }
            }
        }
    }
}

/// The records of a snapshot, read one batch at a time as the caller asks for them.
pub struct SnapshotStream {
    driver: Arc<Driver>,
    reader: Option<SnapshotReader>,
}

impl SnapshotStream {
    /// The record values of the snapshot's next batch. Returns `None` at the end of the snapshot.
    pub async fn next(&mut self) -> Option<std::io::Result<Vec<Bytes>>> {
        while let Some(mut reader) = self.reader.take() {
            let read = self.driver.store.io_thread.call(move || (reader.read_batch(), reader));
            let (content, reader) = read.await.ok()?;
            match content {
                Ok(None) => return None,
                Ok(Some(Content::Control(_))) => self.reader = Some(reader),
                Ok(Some(Content::Records(records))) => {
                    self.reader = Some(reader);
                    return Some(Ok(records));
                }
                Err(error) => return Some(Err(error)),
            }
        }
        None
    }
}

impl std::fmt::Debug for SnapshotStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SnapshotStream")
    }
}
