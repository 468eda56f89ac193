//! Checks who may commit and fetch offsets: a member reads the partitions of its active tasks.

use protocol::ErrorCode;

use super::StreamsGroup;
use super::member::Progress;
use crate::group::modern::{self, Standing};
use crate::group::offsets::Committer;

impl StreamsGroup {
    pub fn check_commit<'t>(
        &self,
        committer: &Committer<'_>,
        partitions: impl IntoIterator<Item = (&'t str, i32)>,
    ) -> Result<(), ErrorCode> {
        let progress = self.members.get(committer.member_id).map(|member| &member.progress);
        let had = |(topic, partition): (&str, i32)| {
            let task = (self.topology.as_ref()?.reader_of(topic)?.clone(), partition);
            let progress = progress?;
            let since = progress.assigned.active.get(&task).or_else(|| progress.revoking.active.get(&task));
            since.map(|since| committer.generation >= *since)
        };
        let had_all = || partitions.into_iter().all(|partition| had(partition) == Some(true));
        modern::check_commit(committer, self.members.is_empty(), progress.map(Progress::standing), had_all)
    }

    pub fn check_fetch(&self, member_id: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        modern::check_fetch(member_id, epoch, |member_id| Some(self.members.get(member_id)?.progress.standing()))
    }
}

impl Progress {
    fn standing(&self) -> Standing {
        Standing { epoch: self.epoch, is_classic: false }
    }
}
