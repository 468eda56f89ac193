//! The workload of a classic or a consumer group: members own partitions, commit offsets, stall, leave and crash. No
//! partition has two owners, a replaced owner cannot commit, and each new owner finds the last acknowledged commit. The
//! members fetch no records, and work with the brokers' default timeouts.
mod classic_protocol;
mod consumer_protocol;
mod member;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::Env;
use env::sim::SeededRng;
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use protocol::{ErrorCode, Uuid};

use self::member::Member;
use crate::clients::admin::{Admin, TopicPlan};
use crate::clients::retrying_client::{Destination, GivenUp, RetryingClient, in_time};
use crate::clients::shared_client_state::ClientContext;
use crate::clients::streams_groups::checker::{StreamsGroupCounts, Task, TaskChecker};
use crate::invariant_checks::group_epochs::GroupEpochs;

const PARTITIONS: i32 = 4;
const MEMBERS: usize = 3;
const OFFSET_COMMIT_VERSION: i16 = 9;
const OFFSET_FETCH_VERSION: i16 = 8;
/// The member id and epoch with which an admin client commits.
const NO_MEMBER: (&str, i32) = ("", -1);
/// In a healthy cluster each partition has an owner within this time, which covers a stall, a session and a rebalance.
const ASSIGNED_MAX: Duration = Duration::from_secs(150);

/// `group.protocol`
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum GroupProtocol {
    Classic,
    Consumer,
}

pub struct ConsumerGroups {
    group: Group,
    chance: SeededRng,
}

/// The state that all members share. Clones refer to the same state.
#[derive(Clone)]
struct Group {
    shared: ClientContext,
    protocol: GroupProtocol,
    /// The name of the group and of its topic.
    name: &'static str,
    topic: Uuid,
    checker: Arc<Mutex<TaskChecker>>,
    epochs: Arc<Mutex<GroupEpochs>>,
}

impl GroupProtocol {
    /// The name of the group and of its topic.
    pub fn group_name(self) -> &'static str {
        match self {
            Self::Classic => "classic-readers",
            Self::Consumer => "consumer-readers",
        }
    }
}

impl ConsumerGroups {
    pub async fn prepare(
        env: &Env,
        shared: &ClientContext,
        admin: &mut Admin,
        protocol: GroupProtocol,
        mut chance: SeededRng,
    ) -> Self {
        let name = protocol.group_name();
        let topic = admin.make(&TopicPlan::durable(name, PARTITIONS as usize, shared.addresses.len())).await;
        let group =
            Group { shared: shared.clone(), protocol, name, topic, checker: Arc::default(), epochs: Arc::default() };

        // A group without members and offsets is deleted, and its epochs would begin again.
        let mut calls = group.calls(env, chance.fork());
        let error = group.commit(&mut calls, NO_MEMBER, 0, 0).await.expect("the run is not over");
        assert_eq!(error, ErrorCode::None, "the first OffsetCommit of {name}");

        Self { group, chance }
    }

    pub fn counts(&self) -> StreamsGroupCounts {
        self.group.checker().counts
    }

    /// Starts the members. `host` gives each its environment, which is real in a test of real brokers.
    pub fn load_on(&mut self, host: impl Fn(&str) -> Env) {
        for _ in 0..MEMBERS {
            let env = host("member of a group");
            let calls = self.group.calls(&env, self.chance.fork());
            let member = Member::new(self.group.clone(), calls, self.chance.fork());
            env.spawn.task("member of a group", Box::pin(member.run()));
        }
    }

    /// Waits until every partition has an owner and the group has committed, and checks the committed offsets.
    pub async fn verify(&mut self, env: &Env) {
        self.verify_within(env, ASSIGNED_MAX).await;
    }

    /// Does the same with a limit that suits the brokers' timeouts.
    pub async fn verify_within(&mut self, env: &Env, limit: Duration) {
        let group = &self.group;
        let mut calls = group.calls(env, self.chance.fork());
        let is_working = || {
            let checker = group.checker();
            checker.counts.commits > 0 && checker.running(group.shared.now()).len() == PARTITIONS as usize
        };

        in_time(env, limit, &format!("a partition of {} has no owner", group.name), async {
            while !is_working() {
                calls.pause(Duration::from_millis(200)).await;
            }
            for partition in 0..PARTITIONS {
                let least = group.checker().committed(partition);
                let offset = group.fetch_offset(&mut calls, partition).await?;
                group.checker().check_offset(partition, offset, least);
            }
            Ok(())
        })
        .await;
    }
}

impl Group {
    fn checker(&self) -> MutexGuard<'_, TaskChecker> {
        self.checker.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn epochs(&self) -> MutexGuard<'_, GroupEpochs> {
        self.epochs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn calls(&self, env: &Env, chance: SeededRng) -> RetryingClient {
        RetryingClient::new(env.clone(), self.shared.clone(), chance, self.topic)
    }

    fn coordinator(&self) -> Destination {
        Destination::CoordinatorOfGroup(self.name.to_owned())
    }

    fn task(&self, partition: i32) -> Task {
        (self.name.to_owned(), partition)
    }

    async fn commit(
        &self,
        calls: &mut RetryingClient,
        (member_id, epoch): (&str, i32),
        partition_index: i32,
        committed_offset: i64,
    ) -> Result<ErrorCode, GivenUp> {
        let partitions = vec![OffsetCommitRequestPartition { partition_index, committed_offset, ..Default::default() }];
        let request = OffsetCommitRequest {
            group_id: self.name.to_owned(),
            generation_id_or_member_epoch: epoch,
            member_id: member_id.to_owned(),
            topics: vec![OffsetCommitRequestTopic { name: self.name.to_owned(), partitions, ..Default::default() }],
            ..Default::default()
        };

        let coordinator = self.coordinator();
        let sent = calls.retry(&coordinator, &request, OFFSET_COMMIT_VERSION, u64::MAX, |response| {
            response.topics[0].partitions[0].error_code
        });
        Ok(sent.await?.1)
    }

    /// Returns the committed offset, or -1.
    async fn fetch_offset(&self, calls: &mut RetryingClient, partition: i32) -> Result<i64, GivenUp> {
        let group = OffsetFetchRequestGroup { group_id: self.name.to_owned(), topics: None, ..Default::default() };
        let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };

        let coordinator = self.coordinator();
        let sent = calls.retry(&coordinator, &request, OFFSET_FETCH_VERSION, u64::MAX, |it| it.groups[0].error_code);
        let (response, error) = sent.await?;
        assert_eq!(error, ErrorCode::None, "OffsetFetch of {}", self.name);

        let mut offsets = response.groups[0].topics.iter().flat_map(|topic| &topic.partitions);
        Ok(offsets.find(|found| found.partition_index == partition).map_or(-1, |found| found.committed_offset))
    }
}
