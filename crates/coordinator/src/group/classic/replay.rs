//! Applies a metadata record to an active classic group. Only the assignment is taken from the record: all other
//! in-memory state is ahead of the log.

use bytes::Bytes;
use protocol::group_metadata_value::GroupMetadataValue;

use super::group::{ClassicGroup, ClassicState};

impl<T> ClassicGroup<T> {
    pub fn confirm(&mut self, value: &GroupMetadataValue) {
        let completes = self.state == ClassicState::CompletingRebalance
            && self.generation == value.generation
            && !value.members.is_empty();
        if !completes {
            return;
        }
        self.members.values_mut().for_each(|member| member.assignment = Bytes::new());
        for written in &value.members {
            if let Some(member) = self.members.get_mut(&*written.member_id) {
                member.assignment = written.assignment.clone();
            }
        }
        self.state = ClassicState::Stable;
    }
}
