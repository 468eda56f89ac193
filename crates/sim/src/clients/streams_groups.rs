//! The streams group workload: members run tasks, revoke them, commit offsets and crash. In the end every task must run
//! on exactly one member.
pub(super) mod checker;
mod member;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::Env;
use env::sim::{SeededRng, World};
use protocol::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::{ErrorCode, Uuid};

pub use self::checker::StreamsGroupCounts;
use self::checker::{Task, TaskChecker};
use self::member::Member;
use crate::clients::admin::{Admin, TopicPlan};
use crate::clients::retrying_client::{Destination, GivenUp, RetryingClient, in_time};
use crate::clients::shared_client_state::ClientContext;
use crate::clients::transactions::INTERNAL_PARTITIONS;
use crate::invariant_checks::group_epochs::GroupEpochs;
use crate::invariant_checks::partition_snapshots::TopicIdPartition;

const TOPIC: &str = "readings";
const PARTITIONS: usize = 5;
const GROUP: &str = "meters";
const SUBTOPOLOGY: &str = "0";
const CHANGELOG: &str = "meters-levels-changelog";
/// There are more members than processes, so two members share a process.
const MEMBERS: usize = 4;
const PROCESSES: usize = 3;
const OFFSET_FETCH_VERSION: i16 = 8;
/// `group.streams.session.timeout.ms`
pub const SESSION: Duration = Duration::from_secs(3);
/// In a healthy cluster all tasks run within this time.
const RUNNING_MAX: Duration = Duration::from_secs(30);

/// The state that all members share. Clones refer to the same state.
#[derive(Clone)]
pub struct StreamsGroupContext {
    shared: ClientContext,
    topic: Uuid,
    checker: Arc<Mutex<TaskChecker>>,
    epochs: Arc<Mutex<GroupEpochs>>,
}

pub struct StreamsGroups {
    context: StreamsGroupContext,
    chance: SeededRng,
    places: Vec<TopicIdPartition>,
}

impl StreamsGroups {
    pub async fn prepare(env: &Env, shared: &ClientContext, admin: &mut Admin, mut chance: SeededRng) -> Self {
        let topic = admin.make(&TopicPlan::durable(TOPIC, PARTITIONS, shared.addresses.len())).await;
        let standbys = *chance.pick(&["0", "1"]);
        admin.set_group_config(GROUP, "streams.num.standby.replicas", standbys).await;
        // The first FindCoordinator request creates `__consumer_offsets`.
        let mut calls = RetryingClient::new(env.clone(), shared.clone(), chance.fork(), topic);
        calls.find(&Destination::CoordinatorOfGroup(GROUP.to_owned())).await;
        let offsets = admin.find("__consumer_offsets").await;
        let places = (0..INTERNAL_PARTITIONS).map(|partition| (offsets, partition)).collect();
        let context =
            StreamsGroupContext { shared: shared.clone(), topic, checker: Arc::default(), epochs: Arc::default() };
        Self { context, chance, places }
    }

    /// The partitions of `__consumer_offsets`, which store the streams group.
    pub fn places(&self) -> &[TopicIdPartition] {
        &self.places
    }

    pub fn counts(&self) -> StreamsGroupCounts {
        self.context.checker().counts
    }

    fn calls(&mut self, env: &Env) -> RetryingClient {
        RetryingClient::new(env.clone(), self.context.shared.clone(), self.chance.fork(), self.context.topic)
    }

    pub fn load(&mut self, world: &World) {
        self.load_on(|name| world.host(name).env());
    }

    /// Starts the clients. `host` gives each its environment, which is real in a test of real brokers.
    pub fn load_on(&mut self, host: impl Fn(&str) -> Env) {
        for number in 0..MEMBERS {
            let env = host("member of a streams group");
            let (calls, chance) = (self.calls(&env), self.chance.fork());
            let member = Member::new(self.context.clone(), calls, chance, number % PROCESSES);
            env.spawn.task("member of a streams group", Box::pin(member.run()));
        }
    }

    /// Waits until every task runs, and checks the committed offsets.
    pub async fn verify(&mut self, env: &Env) {
        self.verify_within(env, RUNNING_MAX).await;
    }

    /// Does the same with a limit that suits the brokers' timeouts.
    pub async fn verify_within(&mut self, env: &Env, limit: Duration) {
        let mut calls = self.calls(env);
        let context = self.context.clone();
        in_time(env, limit, "some task of a streams group does not run", async {
            let tasks = (0..PARTITIONS as i32).map(|partition| (SUBTOPOLOGY.to_owned(), partition));
            let tasks: BTreeSet<Task> = tasks.collect();
            while context.checker().running(context.shared.now()) != tasks {
                calls.pause(Duration::from_millis(50)).await;
            }
            for partition in 0..PARTITIONS as i32 {
                context.offset(&mut calls, partition).await?;
            }
            Ok(())
        })
        .await;
    }
}

impl StreamsGroupContext {
    fn checker(&self) -> MutexGuard<'_, TaskChecker> {
        self.checker.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn epochs(&self) -> MutexGuard<'_, GroupEpochs> {
        self.epochs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn next_member(&self) -> String {
        let mut checker = self.checker();
        checker.counts.members += 1;
        format!("member-{}", checker.counts.members)
    }

    /// Fetches one of the group's committed offsets and checks it.
    async fn offset(&self, calls: &mut RetryingClient, partition: i32) -> Result<(), GivenUp> {
        let topic = OffsetFetchRequestTopics {
            name: TOPIC.to_owned(),
            partition_indexes: vec![partition],
            ..Default::default()
        };
        let group =
            OffsetFetchRequestGroup { group_id: GROUP.to_owned(), topics: Some(vec![topic]), ..Default::default() };
        let request = OffsetFetchRequest { groups: vec![group], require_stable: true, ..Default::default() };
        let least = self.checker().committed(partition);
        let whom = Destination::CoordinatorOfGroup(GROUP.to_owned());
        let asked = calls.retry(&whom, &request, OFFSET_FETCH_VERSION, u64::MAX, |answer| {
            let group = &answer.groups[0];
            let partition = group.topics.first().and_then(|topic| topic.partitions.first());
            partition.map_or(group.error_code, |partition| partition.error_code.max(group.error_code))
        });
        let (answer, error) = asked.await?;
        assert_eq!(error, ErrorCode::None, "OffsetFetch of {GROUP}");
        self.checker().check_offset(partition, answer.groups[0].topics[0].partitions[0].committed_offset, least);
        Ok(())
    }
}
