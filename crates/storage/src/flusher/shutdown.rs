//! Clean shutdown: all appends become durable, an empty commit ends the journal, a final checkpoint is written, and the
//! background threads stop. If only a few logs have unflushed data, it is written to their segments, so that the next
//! startup has nothing to replay. Otherwise the data stays in the journal.
use std::time::Duration;

use env::Instant;

use super::{Flusher, StepResult, Work, fatal};
use crate::log::Log;
use crate::log_dir_shared_state::{Offline, TicketSender};

pub(super) struct Shutdown {
    stage: ShutdownStage,
    sender: Option<TicketSender<Result<(), Offline>>>,
    /// The deadline for writing segments. `None` if unflushed data stays in the journal.
    writes_until: Option<Instant>,
    /// The deadline for a commit or a checkpoint that waits for disk space.
    gives_up_at: Instant,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum ShutdownStage {
    /// Waiting until the committer is idle and the segments have been written.
    WriteOut,
    StopCommitter,
    Checkpoint,
    Done,
}

const WAIT: Duration = Duration::from_micros(500);
/// A clean shutdown writes segments for at most this long.
const WRITES_MAX: Duration = Duration::from_millis(500);
const SPACE_WAIT_MAX: Duration = Duration::from_secs(5);
/// A clean shutdown skips writing segments if more than this many are unflushed.
const FILES_MAX: usize = 128;

impl Shutdown {
    pub fn is_done(&self) -> bool {
        self.stage == ShutdownStage::Done
    }
}

impl Flusher {
    pub(super) fn step_closing(&mut self) -> StepResult {
        if self.closing.is_none() {
            let Some(sender) = self.shared.work.lock().closing.take() else { return Ok(Work::Idle) };
            self.check_own_files();
            if self.shared.settings.restores_unlinked_segments {
                self.registry.logs().iter().for_each(|log| log.restore_unlinked_files());
            }

            let writes_until = self.has_few_files().then(|| self.now() + WRITES_MAX);
            let gives_up_at = self.now() + SPACE_WAIT_MAX;
            self.closing =
                Some(Shutdown { stage: ShutdownStage::WriteOut, sender: Some(sender), writes_until, gives_up_at });
            if writes_until.is_none() {
                self.abandon_checkpoint();
            }
        }
        self.hurry_when_late();
        if self.has_waited_for_space_too_long() {
            return Err(fatal("the shutdown cannot be completed", &"the disk is full"));
        }
        let stage = self.closing.as_ref().map_or(ShutdownStage::Done, |closing| closing.stage);
        let next = match stage {
            ShutdownStage::WriteOut => {
                if !self.is_quiet() {
                    return Ok(Work::Later(self.now() + WAIT));
                }
                if !self.leaves_tails() {
                    self.write_all_indexes();
                }
                self.shared.queue.lock().stops = true;
                self.shared.wake_committer();
                ShutdownStage::StopCommitter
            }
            ShutdownStage::StopCommitter => {
                if !self.shared.committer_has_stopped() {
                    return Ok(Work::Idle);
                }
                self.begin_last_checkpoint();
                ShutdownStage::Checkpoint
            }
            ShutdownStage::Checkpoint => {
                if self.is_checkpointing() {
                    return Ok(Work::Idle);
                }
                self.shared.set_stopped();
                if let Some(sender) = self.closing.as_mut().and_then(|closing| closing.sender.take()) {
                    // The caller may have stopped waiting.
                    let _ = sender.send(Ok(()));
                }
                ShutdownStage::Done
            }
            ShutdownStage::Done => ShutdownStage::Done,
        };
        if let Some(closing) = &mut self.closing {
            closing.stage = next;
        }
        Ok(Work::Done)
    }

    fn has_waited_for_space_too_long(&self) -> bool {
        let is_late = self.closing.as_ref().is_some_and(|closing| closing.gives_up_at <= self.now());
        let waits = || self.checkpoint_retry_at.is_some() || self.shared.journal.lock().wanted_bytes.is_some();
        is_late && self.shared.is_full() && waits()
    }

    fn hurry_when_late(&mut self) {
        let now = self.now();
        let Some(closing) = self.closing.as_ref().filter(|closing| closing.writes_until.is_some_and(|at| at <= now))
        else {
            return;
        };
        let is_last = closing.stage == ShutdownStage::Checkpoint;
        if self.abandon_checkpoint() || !is_last && !self.is_checkpointing() {
            self.closing.as_mut().expect("checked above").writes_until = None;
            if is_last {
                self.begin_last_checkpoint();
            }
        }
    }

    /// Whether the shutdown leaves unflushed data in the journal, for the next startup to replay.
    pub(super) fn leaves_tails(&self) -> bool {
        self.closing.as_ref().is_some_and(|closing| closing.writes_until.is_none())
    }

    fn has_few_files(&self) -> bool {
        let has_tail = |log: &std::sync::Arc<Log>| !log.state().tail().is_empty();
        let tails = self.registry.after(None, usize::MAX).iter().filter(|log| has_tail(log)).count();
        tails + self.dirty.len() <= FILES_MAX
    }

    /// Whether all work is done, apart from flushing data that the shutdown leaves in the journal.
    fn is_quiet(&mut self) -> bool {
        let leaves_tails = self.leaves_tails();
        if leaves_tails {
            self.shared.removals.abandon();
        }
        let is_busy = self.change.is_some()
            || !self.shared.removals.is_idle()
            || self.is_checkpointing()
            || !self.plans.is_empty()
            || !self.planned.is_empty()
            || self.writing.is_some() && !leaves_tails
            || !self.shared.cleaner_has_stopped();
        let has_work = {
            let work = self.shared.work.lock();
            !work.ready.is_empty() && !leaves_tails || !work.jobs.is_empty()
        };
        let is_settled = |log: &std::sync::Arc<Log>| log.is_settled(leaves_tails);
        !is_busy && !has_work && self.registry.after(None, usize::MAX).iter().all(is_settled)
    }

    /// Writes the pending index entries of the active segments, until the deadline. Errors are only logged, since
    /// indexes can be rebuilt.
    fn write_all_indexes(&mut self) {
        let until = self.closing.as_ref().and_then(|closing| closing.writes_until);
        for log in self.registry.after(None, usize::MAX) {
            let (active, written) = {
                let state = log.state();
                let active = state.files().active().clone();
                let written = state.written_of(&active);
                (active, written)
            };
            if active.has_unwritten_index_entries(written)
                && until.is_some_and(|until| self.now() < until)
                && let Err(error) = active.write_indexes(written)
            {
                tracing::warn!(log = %log.name(), "an index cannot be written: {error}");
            }
        }
    }
}
