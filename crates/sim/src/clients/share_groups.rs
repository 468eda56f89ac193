//! The share group workload: members fetch, acknowledge, release and crash, while another client polls the groups'
//! stored state. In the end each record must have been accepted, rejected, or delivered up to the limit.
mod checker;
mod member;
mod producer;
mod session;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coordinator::partition_for;
use coordinator::share_state::ShareKey;
use env::Env;
use env::sim::{SeededRng, World};
use protocol::read_share_group_state_summary_request::{
    PartitionData, ReadShareGroupStateSummaryRequest, ReadStateSummaryData,
};
use protocol::{ErrorCode, Uuid};

pub use self::checker::ShareGroupCounts;
use self::checker::{DeliveryChecker, Exchange, SharePartitionId};
use self::member::Member;
use self::producer::ShareGroupProducer;
use self::session::{SentRequest, values_of};
use crate::clients::admin::{Admin, TopicPlan};
use crate::clients::retrying_client::{Destination, GivenUp, Isolation, RetryingClient, in_time};
use crate::clients::shared_client_state::{ClientContext, Phase};
use crate::clients::transactions::INTERNAL_PARTITIONS;
use crate::cluster::id_of;
use crate::cluster::nodes::Nodes;
use crate::invariant_checks::group_epochs::GroupEpochs;
use crate::invariant_checks::partition_snapshots::TopicIdPartition;

pub const TOPIC: &str = "parcels";
const PARTITIONS: usize = 3;
const GROUPS: [&str; 2] = ["couriers", "customs"];
const MEMBERS: usize = 3;
const STATE_TOPIC: &str = "__share_group_state";
const SUMMARY_VERSION: i16 = 1;
/// In a healthy cluster a group finishes all records within this time, which exceeds the lock duration of crashed
/// members.
const DONE_MAX: Duration = Duration::from_secs(60);

/// The state that all clients of share groups share. Clones refer to the same state.
#[derive(Clone)]
pub struct ShareGroupContext {
    shared: ClientContext,
    /// `None` with real brokers, whose leader epochs a client cannot see.
    nodes: Option<Nodes>,
    topic: Uuid,
    state_topic: Uuid,
    checker: Arc<Mutex<DeliveryChecker>>,
    epochs: Arc<Mutex<GroupEpochs>>,
    members: Arc<AtomicU64>,
}

pub struct ShareGroups {
    context: ShareGroupContext,
    chance: SeededRng,
    places: Vec<TopicIdPartition>,
}

/// The progress of a share partition, as reported by the share coordinator.
struct StateSummary {
    start: i64,
    /// The group is done with all records below this offset.
    done_end: i64,
}

impl ShareGroups {
    /// Creates the topics that share groups need, and configures the groups to start at the earliest offset.
    pub async fn prepare(
        env: &Env,
        shared: &ClientContext,
        nodes: Option<Nodes>,
        admin: &mut Admin,
        mut chance: SeededRng,
    ) -> Self {
        let topic = admin.make(&TopicPlan::durable(TOPIC, PARTITIONS, shared.addresses.len())).await;
        let deliveries_max = GROUPS.map(|_| *chance.pick(&[2, 3, 5]));
        for (group, deliveries_max) in GROUPS.iter().zip(deliveries_max) {
            admin.set_group_config(group, "share.auto.offset.reset", "earliest").await;
            admin.set_group_config(group, "share.delivery.count.limit", &deliveries_max.to_string()).await;
            let locks_max = *chance.pick(&["100", "2000"]);
            admin.set_group_config(group, "share.partition.max.record.locks", locks_max).await;
        }
        // The first FindCoordinator request creates the coordinator's internal topic.
        let mut calls = RetryingClient::new(env.clone(), shared.clone(), chance.fork(), topic);
        calls.find(&Destination::CoordinatorOfGroup(GROUPS[0].to_owned())).await;
        calls.find(&Destination::CoordinatorOfShares(share_key(topic, (0, 0)).to_string())).await;
        let (state_topic, offsets) = (admin.find(STATE_TOPIC).await, admin.find("__consumer_offsets").await);
        let mut places: Vec<TopicIdPartition> = (0..PARTITIONS).map(|partition| (topic, partition)).collect();
        places.extend((0..INTERNAL_PARTITIONS).flat_map(|partition| [(state_topic, partition), (offsets, partition)]));
        let mut checker = DeliveryChecker::new(deliveries_max);
        checker.knows_epochs = nodes.is_some();
        let context = ShareGroupContext {
            shared: shared.clone(),
            nodes,
            topic,
            state_topic,
            checker: Arc::new(Mutex::new(checker)),
            epochs: Arc::default(),
            members: Arc::default(),
        };
        Self { context, chance, places }
    }

    /// All partitions that the share group workload uses, including internal ones.
    pub fn places(&self) -> &[TopicIdPartition] {
        &self.places
    }

    /// The partitions that the groups consume.
    pub fn consumed_places(&self) -> &[TopicIdPartition] {
        &self.places[..PARTITIONS]
    }

    pub fn counts(&self) -> ShareGroupCounts {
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
        let env = host("writer of parcels");
        let writer =
            ShareGroupProducer { context: self.context.clone(), calls: self.calls(&env), chance: self.chance.fork() };
        env.spawn.task("writer of parcels", Box::pin(writer.run()));
        for group in 0..GROUPS.len() {
            for _ in 0..MEMBERS {
                let env = host("member of a share group");
                let (calls, chance) = (self.calls(&env), self.chance.fork());
                let member = Member::new(self.context.clone(), env.clone(), calls, chance, group);
                env.spawn.task("member of a share group", Box::pin(member.run()));
            }
        }
        let env = host("reader of share states");
        let (context, calls, chance) = (self.context.clone(), self.calls(&env), self.chance.fork());
        env.spawn.task("reader of share states", Box::pin(context.follow(calls, chance)));
    }

    /// Waits until each group has finished all partitions. All producers and faults must have ended.
    pub async fn settle(&mut self, env: &Env) {
        let mut calls = self.calls(env);
        let context = self.context.clone();
        in_time(env, DONE_MAX, "a share group has unfinished records", context.are_done(&mut calls)).await;
    }

    /// Checks the deliveries of each record, and that the share groups still have no records left to process.
    pub async fn verify(&mut self, env: &Env) {
        self.verify_within(env, DONE_MAX).await;
    }

    /// Does the same with a limit that suits the brokers' timeouts.
    pub async fn verify_within(&mut self, env: &Env, limit: Duration) {
        let mut calls = self.calls(env);
        let context = self.context.clone();
        in_time(env, limit, "a share group has unfinished records again", async {
            context.are_done(&mut calls).await?;
            for partition in 0..PARTITIONS {
                let log = context.log(&mut calls, partition).await?;
                (0..GROUPS.len()).for_each(|group| context.checker().verify_all_delivered((group, partition), &log));
            }
            Ok(())
        })
        .await;
    }
}

fn share_key(topic_id: Uuid, (group, partition): SharePartitionId) -> ShareKey {
    ShareKey { group_id: GROUPS[group].into(), topic_id, partition: partition as i32 }
}

impl ShareGroupContext {
    fn checker(&self) -> MutexGuard<'_, DeliveryChecker> {
        self.checker.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn epochs(&self) -> MutexGuard<'_, GroupEpochs> {
        self.epochs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn next_member(&self) -> String {
        format!("member-{}", self.members.fetch_add(1, Ordering::Relaxed))
    }

    fn leader_epoch(&self, broker: usize, place: TopicIdPartition) -> Option<i32> {
        self.nodes.as_ref()?.leader_epoch(id_of(broker), place)
    }

    /// Records the time and the broker's current leader epochs as a request is sent.
    fn note_request(&self, broker: usize) -> SentRequest {
        let epoch = |partition| self.leader_epoch(broker, (self.topic, partition)).unwrap_or(i32::MIN);
        SentRequest { broker, sent: self.shared.now(), epochs: (0..PARTITIONS).map(epoch).collect() }
    }

    fn answered(&self, asking: &SentRequest, partition: usize) -> Exchange {
        let epoch = self.leader_epoch(asking.broker, (self.topic, partition));
        asking.answered(partition, self.shared.now(), epoch.unwrap_or(i32::MAX))
    }

    /// Polls the share coordinators for the start offsets of random share partitions.
    async fn follow(self, mut calls: RetryingClient, mut chance: SeededRng) {
        while self.shared.phase() != Phase::Over {
            let share = (chance.index(GROUPS.len()), chance.index(PARTITIONS));
            if self.summary(&mut calls, share).await.is_err() {
                return;
            }
            let span = Duration::from_millis(chance.in_range(5..200));
            calls.pause(span).await;
        }
    }

    async fn summary(&self, calls: &mut RetryingClient, share: SharePartitionId) -> Result<StateSummary, GivenUp> {
        let key = share_key(self.topic, share);
        let place = (self.state_topic, partition_for(&key.to_string(), INTERNAL_PARTITIONS as i32) as usize);
        let asked = PartitionData { partition: key.partition, leader_epoch: -1, ..Default::default() };
        let topic = ReadStateSummaryData { topic_id: self.topic, partitions: vec![asked], ..Default::default() };
        let request = ReadShareGroupStateSummaryRequest {
            group_id: key.group_id.to_string(),
            topics: vec![topic],
            ..Default::default()
        };
        let whom = Destination::CoordinatorOfShares(key.to_string());
        let sent = self.shared.now();
        let known = |broker: usize| self.leader_epoch(broker, place);
        let before: Vec<Option<i32>> = (0..self.shared.addresses.len()).map(known).collect();
        let asked = calls
            .retry(&whom, &request, SUMMARY_VERSION, u64::MAX, |answer| answer.results[0].partitions[0].error_code);
        let (answer, error) = asked.await?;
        assert_eq!(error, ErrorCode::None, "the state of share {share:?} cannot be read");
        let data = &answer.results[0].partitions[0];
        let broker = calls.known(&whom).expect("it has responded");
        let epochs = checker::LeaderEpochRange {
            least: before[broker].unwrap_or(i32::MIN),
            most: known(broker).unwrap_or(i32::MAX),
        };
        let exchange = Exchange { broker, epochs, sent, received: self.shared.now() };
        self.checker().check_start_offset(share, data.start_offset, exchange);
        let done = i64::from(data.delivery_complete_count.max(0));
        Ok(StateSummary { start: data.start_offset, done_end: data.start_offset + done })
    }

    async fn are_done(&self, calls: &mut RetryingClient) -> Result<(), GivenUp> {
        for partition in 0..PARTITIONS {
            let log = self.log(calls, partition).await?;
            let end = log.last_key_value().map_or(0, |(offset, _)| offset + 1);
            for group in 0..GROUPS.len() {
                loop {
                    let summary = self.summary(calls, (group, partition)).await?;
                    assert!(
                        summary.start <= end,
                        "share {:?} starts at {}, after the end",
                        (group, partition),
                        summary.start
                    );
                    // The start offset of a partition that has never had a record is still -1.
                    if summary.done_end.max(0) == end {
                        break;
                    }
                    calls.pause(Duration::from_millis(50)).await;
                }
            }
        }
        Ok(())
    }

    async fn log(&self, calls: &mut RetryingClient, partition: usize) -> Result<BTreeMap<i64, u64>, GivenUp> {
        let mut log = BTreeMap::new();
        loop {
            let next = log.last_key_value().map_or(0, |(offset, _)| offset + 1);
            let found = calls.fetch(partition, next, 1 << 20, Isolation::ReadUncommitted).await?;
            let read = found.records.as_ref().map(values_of).unwrap_or_default();
            if read.is_empty() {
                return Ok(log);
            }
            log.extend(read);
        }
    }
}
