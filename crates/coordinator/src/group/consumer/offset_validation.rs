//! Checks who may commit and fetch offsets: a member reads the partitions that it is assigned.

use protocol::{ErrorCode, Uuid};

use super::ConsumerGroup;
use super::member::{Member, Partition, Progress};
use crate::group::modern::{self, Standing};
use crate::group::offsets::Committer;
use crate::planted_bugs::{Mutant, has};

impl ConsumerGroup {
    pub fn check_commit(
        &self,
        committer: &Committer<'_>,
        partitions: impl IntoIterator<Item = Partition>,
    ) -> Result<(), ErrorCode> {
        let member = self.members.get(committer.member_id);
        let had = |partition| member.is_some_and(|member| member.progress.had(&partition, committer.generation));
        let had_all = || has(Mutant::CommitInAnyEpoch) || partitions.into_iter().all(had);
        let standing = member.map(|member| member.standing());
        modern::check_commit(committer, self.members.is_empty(), standing, had_all)
    }

    pub fn check_fetch(&self, member_id: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        modern::check_fetch(member_id, epoch, |member_id| Some(self.members.get(member_id)?.standing()))
    }
}

impl Member {
    fn standing(&self) -> Standing {
        Standing { epoch: self.progress.epoch, is_classic: self.classic().is_some() }
    }
}

impl Progress {
    /// Whether it has had the partition since this epoch or one before.
    fn had(&self, partition: &(Uuid, i32), epoch: i32) -> bool {
        let since = self.assigned.get(partition).or_else(|| self.revoking.get(partition));
        since.is_some_and(|since| epoch >= *since)
    }
}
