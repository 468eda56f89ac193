//! Gives a share group its state of a deleted topic back once that is restored. The state has stayed under the topic's id,
//! while the group has forgotten the topic, and so initializes its partitions again.
use protocol::ErrorCode;
use record::TopicId;

use super::state_machine::ShareStates;
use super::{
    ShareStateError, ShareStateRecord, ShareStateRequest, ShareStateResponse, Snapshot, StateChange, StateOperation,
};
use crate::runtime::Step;

impl<T> ShareStates<T> {
    /// Lowers a state from before the restore of its topic, until a leader of the restored topic has read it. Returns the
    /// response to an initialization that must not replace the state.
    pub(super) fn resume_restored(
        &mut self,
        request: &ShareStateRequest,
        step: &mut Step<Self>,
    ) -> Option<ShareStateResponse> {
        if !request.is_known || matches!(request.operation, StateOperation::Write(_)) {
            return None;
        }
        let (share, topic) = (&request.share, TopicId(request.share.topic_id.0));
        let restored = self.operations.restored_topic(topic)?;
        let entry = self.entries.get_mut(share)?;

        // If a write fails, the next request or load comes to the same state.
        let is_from_before = entry.leader_epoch_max < restored.epoch.0 && entry.state.created_ms < restored.restored_ms;
        if is_from_before {
            entry.state.lower_to(self.operations.end_of_restored((topic, share.partition)));
        }

        let mut write = |change| step.record(ShareStateRecord { share: share.clone(), change });
        match request.operation {
            // The group was deleted and created again meanwhile, without knowing of this state.
            StateOperation::Initialize { state_epoch, .. }
                if is_from_before && (0..entry.state_epoch_max).contains(&state_epoch) =>
            {
                write(StateChange::Forget);
                // The group repeats its initialization after this error.
                return Some(request.refused(ShareStateError::Coordinator(ErrorCode::CoordinatorLoadInProgress)));
            }
            // A member that has kept its assignment may use the state before its next heartbeat causes this request. A new
            // state epoch would then fence its acknowledgements.
            StateOperation::Initialize { state_epoch, start_offset: None }
                if state_epoch >= entry.state_epoch_max.max(0) =>
            {
                if is_from_before {
                    write(StateChange::Snapshot(Snapshot { state_epoch, ..entry.state.clone() }));
                }
                return Some(ShareStateResponse::Done(Ok(())));
            }
            StateOperation::Read { .. } if is_from_before => write(StateChange::Snapshot(entry.state.clone())),
            _ => {}
        }
        None
    }
}
