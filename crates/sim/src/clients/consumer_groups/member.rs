//! What a member does under either group protocol: it reports its partitions to the checker, commits, and now and then
//! stalls for longer than its session, leaves, or crashes and is replaced.
use std::ops::Range;
use std::time::Duration;

use env::Instant;
use env::sim::SeededRng;
use protocol::ErrorCode;

use super::{Group, GroupProtocol};
use crate::clients::retrying_client::{GivenUp, RetryingClient};
use crate::clients::shared_client_state::Phase;

/// A member counts as the owner for this long after a heartbeat. That is far less than its session, since a coordinator
/// that is cut off from its cluster may respond to heartbeats while its successor already counts the session.
const OWNERSHIP: Duration = Duration::from_secs(8);

pub(super) struct Member {
    pub group: Group,
    pub calls: RetryingClient,
    chance: SeededRng,
    /// The id is empty until the member begins to join.
    pub id: String,
    /// The member epoch or generation, which is 0 while the member has to join.
    pub epoch: i32,
    pub owned: Vec<i32>,
}

impl Member {
    pub fn new(group: Group, calls: RetryingClient, chance: SeededRng) -> Self {
        Self { group, calls, chance, id: String::new(), epoch: 0, owned: Vec::new() }
    }

    pub async fn run(mut self) {
        while self.group.shared.phase() != Phase::Over {
            self.group.checker().counts.members += 1;
            while self.step().await.is_ok() {}

            self.revoke_all();
            self.id.clear();
            self.pause(10..2_000).await;
        }
    }

    async fn pause(&mut self, span_ms: Range<u64>) {
        let span = Duration::from_millis(self.chance.in_range(span_ms));
        self.calls.pause(span).await;
    }

    /// Runs one iteration of the poll loop. An error ends this member id.
    async fn step(&mut self) -> Result<(), GivenUp> {
        match self.group.protocol {
            GroupProtocol::Classic if self.epoch == 0 => self.join_and_sync().await?,
            GroupProtocol::Classic => self.classic_heartbeat().await?,
            GroupProtocol::Consumer => self.consumer_heartbeat().await?,
        }
        if self.group.shared.phase() != Phase::Load {
            self.pause(3_000..5_000).await;
            return Ok(());
        }

        match self.chance.index(150) {
            0 => return Err(GivenUp),
            1 => self.pause(20_000..60_000).await,
            2..8 if self.epoch > 0 => return self.leave().await,
            _ => self.pause(300..1_500).await,
        }
        if !self.owned.is_empty() {
            let partition = *self.chance.pick(&self.owned);
            self.commit(partition).await?;
        }
        Ok(())
    }

    async fn leave(&mut self) -> Result<(), GivenUp> {
        self.revoke_all();
        let error = match self.group.protocol {
            GroupProtocol::Classic => self.leave_classic_group().await?,
            GroupProtocol::Consumer => self.leave_consumer_group().await?,
        };
        assert!(matches!(error, ErrorCode::None | ErrorCode::UnknownMemberId), "{} cannot leave: {error}", self.id);
        Err(GivenUp)
    }

    pub fn revoke_all(&mut self) {
        self.group.checker().stops(&self.id);
        self.owned.clear();
        self.epoch = 0;
    }

    pub fn fenced(&mut self) -> Result<(), GivenUp> {
        self.group.checker().counts.fenced += 1;
        Err(GivenUp)
    }

    /// Takes or keeps the partitions that the coordinator has confirmed in response to a request from the time `sent`.
    pub async fn own(&mut self, partitions: Vec<i32>, sent: Instant) -> Result<(), GivenUp> {
        let tasks = partitions.iter().map(|partition| self.group.task(*partition)).collect();
        self.group.checker().record_assignment(&self.id, self.epoch, &tasks);
        self.group.checker().runs(&self.id, &tasks, sent + OWNERSHIP, self.group.shared.now());

        let before = std::mem::replace(&mut self.owned, partitions.clone());
        let retries = self.calls.retries;
        for partition in partitions.into_iter().filter(|partition| !before.contains(partition)) {
            let least = self.group.checker().committed(partition);
            let offset = self.group.fetch_offset(&mut self.calls, partition).await?;
            // A retry may have reached a former coordinator.
            if self.calls.retries == retries {
                self.group.checker().check_offset(partition, offset, least);
            }
            self.commit(partition).await?;
        }
        Ok(())
    }

    async fn commit(&mut self, partition: i32) -> Result<(), GivenUp> {
        let offset = self.group.checker().commits(partition);
        let last_epoch = self.group.checker().last_epoch_of(&self.group.task(partition));

        let error = self.group.commit(&mut self.calls, (&self.id, self.epoch), partition, offset).await?;
        check_commit(&self.id, error, self.epoch, last_epoch);
        if error == ErrorCode::None {
            self.group.checker().has_committed(partition, offset);
        }
        Ok(())
    }
}

/// `last_epoch` is the last epoch in which the partition was assigned before the commit was sent.
fn check_commit(member: &str, error: ErrorCode, epoch: i32, last_epoch: i32) {
    match error {
        ErrorCode::None => {
            assert!(epoch >= last_epoch, "{member} commits in epoch {epoch}, and was replaced in epoch {last_epoch}");
        }
        ErrorCode::IllegalGeneration
        | ErrorCode::RebalanceInProgress
        | ErrorCode::StaleMemberEpoch
        | ErrorCode::UnknownMemberId => {}
        error => panic!("an OffsetCommit of {member} gets {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::streams_groups::checker::TaskChecker;

    #[test]
    #[should_panic(expected = "a commits in epoch 2, and was replaced in epoch 3")]
    fn a_commit_of_a_replaced_owner_is_noticed() {
        let task = ("readers".to_owned(), 0);
        let mut checker = TaskChecker::default();
        checker.record_assignment("a", 2, &[task.clone()].into());
        checker.record_assignment("b", 3, &[task.clone()].into());

        check_commit("b", ErrorCode::None, 3, checker.last_epoch_of(&task));
        check_commit("a", ErrorCode::None, 2, checker.last_epoch_of(&task));
    }
}
