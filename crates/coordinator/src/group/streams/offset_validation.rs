//! Validates offset commits and fetches against the member epochs and active tasks of a streams group.

use protocol::ErrorCode;

use super::StreamsGroup;
use super::member::CurrentAssignment;
use crate::group::modern::{self, EpochInfo};
use crate::group::offsets::Committer;

impl StreamsGroup {
    pub fn check_commit<'t>(
        &self,
        committer: &Committer<'_>,
        partitions: impl IntoIterator<Item = (&'t str, i32)>,
    ) -> Result<(), ErrorCode> {
        let current = self.members.get(committer.member_id).map(|member| &member.current);
        let had = |(topic, partition): (&str, i32)| {
            let task = (self.topology.as_ref()?.reader_of(topic)?.clone(), partition);
            let current = current?;
            let since = current.assigned.active.get(&task).or_else(|| current.revoking.active.get(&task));
            since.map(|since| committer.generation >= *since)
        };
        let had_all = || partitions.into_iter().all(|partition| had(partition) == Some(true));
        modern::check_commit(committer, self.members.is_empty(), current.map(CurrentAssignment::epoch_info), had_all)
    }

    pub fn check_fetch(&self, member_id: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        modern::check_fetch(member_id, epoch, |member_id| Some(self.members.get(member_id)?.current.epoch_info()))
    }
}

impl CurrentAssignment {
    fn epoch_info(&self) -> EpochInfo {
        EpochInfo { epoch: self.epoch, is_classic: false }
    }
}
