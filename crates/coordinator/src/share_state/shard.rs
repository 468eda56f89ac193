//! One partition of `__share_group_state`, from loading to the loss of leadership. This is all that the server calls.
use std::collections::VecDeque;
use std::sync::Arc;

use env::Instant;
use machine::{Full, Limits, MachineLog, Now, Runner, Step};
use protocol::{ErrorCode, Uuid};
use record::Offset;

use super::state_machine::States;
use super::{ShareStateAnswer, ShareStateConfig, ShareStateError, ShareStateRecord, ShareStateRequest};
use crate::group::ReplayError;
use crate::shard_state::Stage;

/// Answers that are to be sent now, in this order.
pub type Answers<T> = Vec<(T, ShareStateAnswer)>;

/// The states of one partition. A ticket `T` stands for whoever waits, and comes back exactly once.
pub struct ShareStateShard<T> {
    config: Arc<ShareStateConfig>,
    stage: Stage<Loading<T>, States<T>>,
    /// Ends of the log, each with the offset where the log may begin once that end is committed.
    prunable: VecDeque<(Offset, Offset)>,
}

struct Loading<T> {
    states: States<T>,
    /// Topics that were deleted while the partition loaded.
    deleted: Vec<Uuid>,
}

impl<T> ShareStateShard<T> {
    /// The partition must still be loaded, and refuses every request until then.
    pub fn new(config: Arc<ShareStateConfig>) -> ShareStateShard<T> {
        let loading = Loading { states: States::new(config.clone()), deleted: Vec::new() };
        ShareStateShard { config, stage: Stage::Loading(loading), prunable: VecDeque::new() }
    }

    /// Takes one record of the partition, in the order of the log, control records left out.
    pub fn replay(&mut self, offset: Offset, key: Option<&[u8]>, value: Option<&[u8]>) -> Result<(), ReplayError> {
        let states = &mut self.stage.loading().states;
        let replayed = ShareStateRecord::replay(key, value);
        match replayed.inspect_err(|error| tracing::error!(%offset, ?error, "a share group's state cannot be read"))? {
            Some(record) => {
                states.next_offset = offset;
                machine::Machine::apply(states, &record);
            }
            None => tracing::warn!(%offset, "ignored a record of a kind that this broker does not know"),
        }
        Ok(())
    }

    /// The whole log has been replayed.
    pub fn loaded(
        &mut self,
        log: &mut dyn MachineLog<ShareStateRecord>,
        log_end: Offset,
        high_watermark: Offset,
        now: Now,
    ) -> Answers<T> {
        let limits = Limits { tickets_max: self.config.tickets_max, commit_timeout: self.config.commit_timeout };
        let Loading { mut states, deleted } = self.stage.end_loading();
        states.loaded(now);
        self.stage = Stage::Active(Runner::new(states, log_end, high_watermark, limits));
        self.topics_deleted(log, &deleted, now)
    }

    pub fn request(
        &mut self,
        log: &mut dyn MachineLog<ShareStateRecord>,
        request: &ShareStateRequest,
        ticket: T,
        now: Now,
    ) -> Answers<T> {
        let runner = match &mut self.stage {
            Stage::Active(runner) => runner,
            Stage::Loading(_) => return vec![(ticket, unserved(request, ErrorCode::CoordinatorLoadInProgress))],
            Stage::Lost => return vec![(ticket, unserved(request, ErrorCode::NotCoordinator))],
        };
        let next_offset = runner.written();
        let decided = runner.request(log, now, ticket, |states, ticket, step| {
            states.next_offset = next_offset;
            states.decide(request, ticket, now, step);
        });
        self.stage.note_if_lost();
        match decided {
            Ok(answers) => answers,
            Err(Full(ticket)) => vec![(ticket, unserved(request, ErrorCode::CoordinatorNotAvailable))],
        }
    }

    /// Deletes the states of topics that are gone.
    pub fn topics_deleted(
        &mut self,
        log: &mut dyn MachineLog<ShareStateRecord>,
        topics: &[Uuid],
        now: Now,
    ) -> Answers<T> {
        if let Stage::Loading(loading) = &mut self.stage {
            loading.deleted.extend_from_slice(topics);
            return Vec::new();
        }
        if topics.is_empty() {
            Vec::new()
        } else {
            self.step(log, now, |states, step| states.delete_topics(topics, step))
        }
    }

    /// The high watermark of the partition has moved.
    pub fn committed(&mut self, high_watermark: Offset) -> Answers<T> {
        self.stage.committed(high_watermark)
    }

    /// The offset where the log may begin from now on, each time that more of the log is not needed.
    pub fn take_prunable(&mut self) -> Option<Offset> {
        let committed = self.stage.active()?.committed_end();
        let mut prunable = None;
        while let Some((_, needed_from)) = self.prunable.pop_front_if(|(written, _)| *written <= committed) {
            prunable = Some(needed_from);
        }
        prunable
    }

    /// When [`ShareStateShard::tick`] is due. Every other call may change it.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.stage.next_deadline(|states| states.timers.next_deadline())
    }

    /// Fires the timers that are due, and fails answers that have waited too long.
    pub fn tick(&mut self, log: &mut dyn MachineLog<ShareStateRecord>, now: Now) -> Answers<T> {
        let mut answers = Vec::new();
        let mut fired = true;
        while std::mem::take(&mut fired) {
            let mut needed_from = None;
            answers.extend(self.step(log, now, |states, step| {
                if let Some(timer) = states.timers.pop_due(now.at) {
                    fired = true;
                    states.timer(timer, now, step);
                    needed_from = states.needed_from.take();
                }
            }));
            if let (Some(needed_from), Some(runner)) = (needed_from, self.stage.active()) {
                self.prunable.push_back((runner.written(), needed_from));
            }
        }
        answers.extend(self.stage.expire(now.at));
        answers
    }

    /// All tickets have been answered, and the partition must be loaded anew.
    pub fn is_lost(&self) -> bool {
        self.stage.is_lost()
    }

    /// The number of states; none while they are loaded.
    pub fn len(&self) -> usize {
        self.stage.machine().map_or(0, States::len)
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// This broker leads the partition no longer.
    pub fn resign(mut self) -> Answers<T> {
        self.stage.resign()
    }

    /// Runs a step that no request asked for.
    fn step(
        &mut self,
        log: &mut dyn MachineLog<ShareStateRecord>,
        now: Now,
        decide: impl FnOnce(&mut States<T>, &mut Step<States<T>>),
    ) -> Answers<T> {
        let Some(next_offset) = self.stage.active().map(|runner| runner.written()) else { return Vec::new() };
        self.stage.step(log, now, |states, step| {
            states.next_offset = next_offset;
            decide(states, step);
        })
    }
}

fn unserved(request: &ShareStateRequest, error: ErrorCode) -> ShareStateAnswer {
    request.refused(ShareStateError::Unserved(error))
}
