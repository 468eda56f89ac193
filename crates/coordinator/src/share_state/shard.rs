//! The share coordinator for one partition of `__share_group_state`, from loading until the leadership is lost. It is
//! the server's only entry point.
use std::collections::VecDeque;
use std::sync::Arc;

use crate::runtime::{CoordinatorRuntime, Now, PartitionWriter, RuntimeLimits, Step, TooManyRequests};
use env::Instant;
use metadata::Image;
use metadata::restored_ends::RestoredEnds;
use protocol::{ErrorCode, Uuid};
use record::Offset;

use super::state_machine::{ShareStates, StateEntry};
use super::{
    ShareKey, ShareStateConfig, ShareStateError, ShareStateRecord, ShareStateRequest, ShareStateResponse,
    StateOperation,
};
use crate::group::ReplayError;
use crate::shard_lifecycle::ShardState;

/// Responses that the caller must send now, in this order.
pub type Responses<T> = Vec<(T, ShareStateResponse)>;

/// The share states of one partition. `T` is the caller's handle for a request, and comes back with the response.
pub struct ShareStateShard<T> {
    config: Arc<ShareStateConfig>,
    state: ShardState<LoadingStates<T>, ShareStates<T>>,
    /// Pairs of a log end offset and the offset up to which the log may be pruned once that end is committed.
    prunable: VecDeque<(Offset, Offset)>,
}

struct LoadingStates<T> {
    states: ShareStates<T>,
    /// Topics that were deleted while the partition loaded.
    deleted: Vec<Uuid>,
}

impl<T> ShareStateShard<T> {
    /// Creates a shard in the loading state, in which it rejects every request.
    pub fn new(config: Arc<ShareStateConfig>) -> ShareStateShard<T> {
        let loading = LoadingStates { states: ShareStates::new(config.clone()), deleted: Vec::new() };
        ShareStateShard { config, state: ShardState::Loading(loading), prunable: VecDeque::new() }
    }

    /// Replays one record, in log order. The caller skips control records.
    pub fn replay(&mut self, offset: Offset, key: Option<&[u8]>, value: Option<&[u8]>) -> Result<(), ReplayError> {
        let states = &mut self.state.loading().states;
        let replayed = ShareStateRecord::replay(key, value);
        match replayed.inspect_err(|error| tracing::error!(%offset, ?error, "a share group's state cannot be read"))? {
            Some(record) => {
                states.next_offset = offset;
                crate::runtime::StateMachine::apply(states, &record);
            }
            None => tracing::warn!(%offset, "skipped a record of an unknown type"),
        }
        Ok(())
    }

    /// Replays a restore of the cluster, after the records from before it.
    pub fn replay_restore(&mut self, ends: RestoredEnds<'_>) {
        self.state.loading().states.lower_to(ends);
    }

    /// Activates the shard after the whole log has been replayed.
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

    /// Takes the metadata by which the next request recognizes a restored topic.
    pub fn note_restores(&mut self, image: &Image) {
        if let Some(states) = self.state.machine_mut() {
            states.operations = image.operations.clone();
        }
    }

    /// The initializations that make the states forget all from the end that `end_of` gives for their partition. It returns
    /// `None` while the shard is loading.
    pub fn lowering_requests(&self, end_of: &dyn Fn(&ShareKey) -> Option<Offset>) -> Option<Vec<ShareStateRequest>> {
        let request_of = |(share, entry): (&ShareKey, &StateEntry)| {
            let end = end_of(share).filter(|end| entry.state.reaches_beyond(*end))?;
            let start_offset = Some(entry.state.start_offset.min(end));
            let operation = StateOperation::Initialize { state_epoch: entry.state_epoch_max, start_offset };
            Some(ShareStateRequest { share: share.clone(), is_known: true, operation })
        };
        Some(self.state.machine()?.entries.iter().filter_map(request_of).collect())
    }

    /// Deletes the share state of deleted topics.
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

    /// Advances the high watermark, and returns the responses that were waiting for it.
    pub fn committed(&mut self, high_watermark: Offset) -> Responses<T> {
        self.state.committed(high_watermark)
    }

    /// Returns a new log start offset, once, when more of the log has become redundant.
    pub fn take_prunable(&mut self) -> Option<Offset> {
        let committed = self.state.active()?.high_watermark();
        let mut prunable = None;
        while let Some((_, needed_from)) = self.prunable.pop_front_if(|(written, _)| *written <= committed) {
            prunable = Some(needed_from);
        }
        prunable
    }

    /// When [`ShareStateShard::tick`] must be called next. Any other call may change this time.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.state.next_deadline(|states| states.timers.next_deadline())
    }

    /// Fires the timers that are due, and fails deferred responses that have timed out.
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

    /// Whether the shard was unloaded: all requests have their responses, and the partition must be loaded again.
    pub fn is_unloaded(&self) -> bool {
        self.state.is_unloaded()
    }

    /// The number of share partitions with state, or 0 while loading.
    pub fn len(&self) -> usize {
        self.state.machine().map_or(0, ShareStates::len)
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Unloads the shard because this broker no longer leads the partition.
    pub fn resign(mut self) -> Responses<T> {
        self.state.resign()
    }

    /// Runs an operation that belongs to no request.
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
