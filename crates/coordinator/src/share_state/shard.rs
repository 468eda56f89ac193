//! One partition of `__share_group_state`, from loading to the loss of leadership. This is all that the server calls.
use std::collections::VecDeque;
use std::sync::Arc;

use env::Instant;
use machine::{CoordinatorRuntime, Now, PartitionWriter, RuntimeLimits, Step, TooManyRequests};
use protocol::{ErrorCode, Uuid};
use record::Offset;

use super::state_machine::ShareStates;
use super::{ShareStateConfig, ShareStateError, ShareStateRecord, ShareStateRequest, ShareStateResponse};
use crate::group::ReplayError;
use crate::shard_state::ShardState;

/// Answers that are to be sent now, in this order.
pub type Responses<T> = Vec<(T, ShareStateResponse)>;

/// The states of one partition. A ticket `T` stands for whoever waits, and comes back exactly once.
pub struct ShareStateShard<T> {
    config: Arc<ShareStateConfig>,
    state: ShardState<LoadingStates<T>, ShareStates<T>>,
    /// Ends of the log, each with the offset where the log may begin once that end is committed.
    prunable: VecDeque<(Offset, Offset)>,
}

struct LoadingStates<T> {
    states: ShareStates<T>,
    /// Topics that were deleted while the partition loaded.
    deleted: Vec<Uuid>,
}

impl<T> ShareStateShard<T> {
    /// The partition must still be loaded, and refuses every request until then.
    pub fn new(config: Arc<ShareStateConfig>) -> ShareStateShard<T> {
        let loading = LoadingStates { states: ShareStates::new(config.clone()), deleted: Vec::new() };
        ShareStateShard { config, state: ShardState::Loading(loading), prunable: VecDeque::new() }
    }

    /// Takes one record of the partition, in the order of the log, control records left out.
    pub fn replay(&mut self, offset: Offset, key: Option<&[u8]>, value: Option<&[u8]>) -> Result<(), ReplayError> {
        let states = &mut self.state.loading().states;
        let replayed = ShareStateRecord::replay(key, value);
        match replayed.inspect_err(|error| tracing::error!(%offset, ?error, "a share group's state cannot be read"))? {
            Some(record) => {
                states.next_offset = offset;
                machine::StateMachine::apply(states, &record);
            }
            None => tracing::warn!(%offset, "ignored a record of a kind that this broker does not know"),
        }
        Ok(())
    }

    /// The whole log has been replayed.
    pub fn loaded(
        &mut self,
        log: &mut dyn PartitionWriter<ShareStateRecord>,
        log_end: Offset,
        high_watermark: Offset,
        now: Now,
    ) -> Responses<T> {
        let limits = RuntimeLimits {
            pending_requests_max: self.config.pending_requests_max,
            commit_timeout: self.config.commit_timeout,
        };
        let LoadingStates { mut states, deleted } = self.state.end_loading();
        states.loaded(now);
        self.state = ShardState::Active(CoordinatorRuntime::new(states, log_end, high_watermark, limits));
        self.topics_deleted(log, &deleted, now)
    }

    pub fn request(
        &mut self,
        log: &mut dyn PartitionWriter<ShareStateRecord>,
        request: &ShareStateRequest,
        handle: T,
        now: Now,
    ) -> Responses<T> {
        let runtime = match &mut self.state {
            ShardState::Active(runtime) => runtime,
            ShardState::Loading(_) => {
                return vec![(handle, coordinator_error(request, ErrorCode::CoordinatorLoadInProgress))];
            }
            ShardState::Unloaded => return vec![(handle, coordinator_error(request, ErrorCode::NotCoordinator))],
        };
        let next_offset = runtime.written();
        let decided = runtime.request(log, now, handle, |states, handle, step| {
            states.next_offset = next_offset;
            states.decide(request, handle, now, step);
        });
        self.state.check_unloaded();
        match decided {
            Ok(answers) => answers,
            Err(TooManyRequests(handle)) => {
                vec![(handle, coordinator_error(request, ErrorCode::CoordinatorNotAvailable))]
            }
        }
    }

    /// Deletes the states of topics that are gone.
    pub fn topics_deleted(
        &mut self,
        log: &mut dyn PartitionWriter<ShareStateRecord>,
        topics: &[Uuid],
        now: Now,
    ) -> Responses<T> {
        if let ShardState::Loading(loading) = &mut self.state {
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
    pub fn committed(&mut self, high_watermark: Offset) -> Responses<T> {
        self.state.committed(high_watermark)
    }

    /// The offset where the log may begin from now on, each time that more of the log is not needed.
    pub fn take_prunable(&mut self) -> Option<Offset> {
        let committed = self.state.active()?.high_watermark();
        let mut prunable = None;
        while let Some((_, needed_from)) = self.prunable.pop_front_if(|(written, _)| *written <= committed) {
            prunable = Some(needed_from);
        }
        prunable
    }

    /// When [`ShareStateShard::tick`] is due. Every other call may change it.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.state.next_deadline(|states| states.timers.next_deadline())
    }

    /// Fires the timers that are due, and fails answers that have waited too long.
    pub fn tick(&mut self, log: &mut dyn PartitionWriter<ShareStateRecord>, now: Now) -> Responses<T> {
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
            if let (Some(needed_from), Some(runtime)) = (needed_from, self.state.active()) {
                self.prunable.push_back((runtime.written(), needed_from));
            }
        }
        answers.extend(self.state.expire(now.at));
        answers
    }

    /// All tickets have been answered, and the partition must be loaded anew.
    pub fn is_unloaded(&self) -> bool {
        self.state.is_unloaded()
    }

    /// The number of states; none while they are loaded.
    pub fn len(&self) -> usize {
        self.state.machine().map_or(0, ShareStates::len)
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// This broker leads the partition no longer.
    pub fn resign(mut self) -> Responses<T> {
        self.state.resign()
    }

    /// Runs a step that no request asked for.
    fn step(
        &mut self,
        log: &mut dyn PartitionWriter<ShareStateRecord>,
        now: Now,
        decide: impl FnOnce(&mut ShareStates<T>, &mut Step<ShareStates<T>>),
    ) -> Responses<T> {
        let Some(next_offset) = self.state.active().map(|runtime| runtime.written()) else { return Vec::new() };
        self.state.step(log, now, |states, step| {
            states.next_offset = next_offset;
            decide(states, step);
        })
    }
}

fn coordinator_error(request: &ShareStateRequest, error: ErrorCode) -> ShareStateResponse {
    request.refused(ShareStateError::Coordinator(error))
}
