//! Validates offset commits and fetches against the member epochs and assignments of a consumer group.

use planted_bugs::planted;
use protocol::{ErrorCode, Uuid};

use super::ConsumerGroup;
use super::member::{CurrentAssignment, Member, Partition};
use crate::group::modern::{self, EpochInfo};
use crate::group::offsets::Committer;

impl ConsumerGroup {
    pub fn check_commit(
        &self,
        committer: &Committer<'_>,
        partitions: impl IntoIterator<Item = Partition>,
    ) -> Result<(), ErrorCode> {
        let member = self.members.get(committer.member_id);
        let had = |partition| member.is_some_and(|member| member.current.had(&partition, committer.generation));
        let had_all = || {
            planted!(CommitInAnyEpoch => return true);
            partitions.into_iter().all(had)
        };
        let epoch_info = member.map(|member| member.epoch_info());
        modern::check_commit(committer, self.members.is_empty(), epoch_info, had_all)
    }

    pub fn check_fetch(&self, member_id: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        modern::check_fetch(member_id, epoch, |member_id| Some(self.members.get(member_id)?.epoch_info()))
    }
}

impl Member {
    fn epoch_info(&self) -> EpochInfo {
        EpochInfo { epoch: self.current.epoch, is_classic: self.classic().is_some() }
    }
}

impl CurrentAssignment {
    /// Whether the partition was assigned to the member in `epoch` or earlier, and is still held by it.
    fn had(&self, partition: &(Uuid, i32), epoch: i32) -> bool {
        let since = self.assigned.get(partition).or_else(|| self.revoking.get(partition));
        since.is_some_and(|since| epoch >= *since)
    }
}
