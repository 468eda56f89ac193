//! The committed records, in order and without gaps, and whether this node leads. Nothing is queued: whoever asks for
//! the next event reads it from the log, the newest ones from memory. So a slow reader holds back only itself.
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use record::{Batches, LeaderEpoch, Offset, OffsetAndEpoch, Timestamp};
use storage::ReadError;

use super::driver::{Core, Phase};
use crate::kraft::records::{self, Content};
use crate::kraft::store::Reader;

#[derive(Debug)]
pub enum Event {
    /// A committed batch, whose first record is at `base`. A batch that the quorum itself wrote comes without records.
    Batch { base: Offset, end: OffsetAndEpoch, append_time: Timestamp, records: Vec<Bytes> },
    /// Replaces everything seen so far.
    Snapshot { id: OffsetAndEpoch, pieces: SnapshotPieces },
    /// This node leads, and its reader has got everything before `next`. The first record that it proposes will be
    /// there, unless the quorum itself writes before.
    Leading { epoch: LeaderEpoch, next: Offset },
    /// This node no longer leads `epoch`: what it proposed may be lost, unless it is committed.
    Resigned { epoch: LeaderEpoch },
    /// This node takes part no more: for example its disk has failed. No event follows.
    Failed { reason: String },
}

pub struct Events {
    core: Arc<Core>,
    /// `None` before the first event.
    next: Option<Offset>,
    leading: Option<LeaderEpoch>,
    ready: VecDeque<Event>,
    is_over: bool,
}

/// Most bytes of one read.
const READ_BYTES: usize = 1 << 20;

struct Facts {
    committed: Offset,
    log_start: Offset,
    log_end: Offset,
    snapshot: Option<OffsetAndEpoch>,
    /// The epoch that this node leads, and where its first batch begins.
    leads: Option<(LeaderEpoch, Offset)>,
    phase: Phase,
}

impl Events {
    pub(super) fn new(core: Arc<Core>) -> Self {
        Self { core, next: None, leading: None, ready: VecDeque::new(), is_over: false }
    }

    /// `None` once the quorum is closed.
    pub async fn next(&mut self) -> Option<Event> {
        loop {
            if let Some(event) = self.ready.pop_front() {
                return Some(event);
            }
            if self.is_over {
                return None;
            }
            let core = self.core.clone();
            let changed = core.changed.notified();
            let mut changed = std::pin::pin!(changed);
            changed.as_mut().enable();
            let facts = self.facts();
            match facts.phase {
                Phase::Running => {}
                Phase::Closed => return None,
                Phase::Failed(reason) => return Some(self.fail(reason)),
            }
            let leads = facts.leads.map(|(epoch, _)| epoch);
            if let Some(epoch) = self.leading.take_if(|epoch| leads != Some(*epoch)) {
                return Some(Event::Resigned { epoch });
            }
            let next = match (self.next, facts.snapshot) {
                (Some(next), _) if next >= facts.log_start => next,
                (_, Some(id)) => return Some(self.snapshot(id)),
                _ => Offset::ZERO,
            };
            self.next = Some(next);
            if next < facts.committed {
                self.read(next, facts.committed).await;
                continue;
            }
            if let Some((epoch, start)) = facts.leads
                && self.leading.is_none()
                && next > start
            {
                self.leading = Some(epoch);
                return Some(Event::Leading { epoch, next: facts.log_end });
            }
            changed.await;
        }
    }

    fn facts(&self) -> Facts {
        let state = self.core.state.lock();
        let machine = &state.machine;
        let log = machine.log();
        Facts {
            committed: machine.committed(),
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
        match self.core.store.snapshots.reader(id) {
            Ok(reader) => {
                self.next = Some(id.offset);
                Event::Snapshot { id, pieces: SnapshotPieces { core: self.core.clone(), reader: Some(reader) } }
            }
            Err(error) => self.fail(format!("the snapshot at {} cannot be read: {error}", id.offset)),
        }
    }

    async fn read(&mut self, from: Offset, committed: Offset) {
        let read = match self.core.store.read(from, READ_BYTES, committed).await {
            Ok(read) => read,
            // The log has just been cut or begun anew, so the caller looks up again where to read.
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
                    Ok(Event::Batch { base, .. }) if Some(base) != self.next => return, // The log was replaced.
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
pub struct SnapshotPieces {
    core: Arc<Core>,
    reader: Option<Reader>,
}

impl SnapshotPieces {
    /// The values of the next records. `None` at the end of the snapshot.
    pub async fn next(&mut self) -> Option<std::io::Result<Vec<Bytes>>> {
        while let Some(mut reader) = self.reader.take() {
            let (answer, read) = tokio::sync::oneshot::channel();
            let mut work = Some((answer, reader_job(move || (reader.read_batch(), reader))));
            self.core.store.hands.give(move || {
                if let Some((answer, job)) = work.take() {
                    let _ = answer.send(job()); // Whoever asked may be gone.
                }
                true
            });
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

type ReaderJob = Box<dyn FnOnce() -> (std::io::Result<Option<Content>>, Reader) + Send>;

fn reader_job(job: impl FnOnce() -> (std::io::Result<Option<Content>>, Reader) + Send + 'static) -> ReaderJob {
    Box::new(job)
}

impl std::fmt::Debug for SnapshotPieces {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SnapshotPieces")
    }
}
