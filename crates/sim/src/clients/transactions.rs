//! The transactional workload: transactional producers and a `read_committed` consumer. In the end every transaction
//! must be committed or aborted as a whole.
mod checker;
mod consumer;
mod producer;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::Env;
use env::sim::{SeededRng, World};
use protocol::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::{ErrorCode, Uuid};

use self::checker::TransactionChecker;
pub use self::checker::TransactionCounts;
use self::consumer::CommittedConsumer;
use self::producer::{Producer, ProducerSession, Protocol};
use crate::clients::admin::{Admin, TopicPlan};
use crate::clients::retrying_client::{Destination, GivenUp, RetryingClient, in_time};
use crate::clients::shared_client_state::ClientContext;
use crate::invariant_checks::partition_snapshots::TopicIdPartition;
use crate::invariant_checks::{InvariantChecker, Observation};

const TOPIC: &str = "payments";
const PARTITIONS: usize = 3;
/// The transaction protocol versions of the two producers that compete for each transactional id.
const IDS: [[Protocol; 2]; 3] =
    [[Protocol::V1, Protocol::V1], [Protocol::V2, Protocol::V2], [Protocol::V1, Protocol::V2]];
/// The topics in which the brokers keep transactions and offsets.
const INTERNAL: [&str; 2] = ["__transaction_state", "__consumer_offsets"];
pub const INTERNAL_PARTITIONS: usize = 3;
const OFFSET_FETCH_VERSION: i16 = 8;
const TIMEOUTS: [Duration; 3] = [Duration::from_millis(500), Duration::from_secs(3), Duration::from_secs(10)];
/// The coordinator aborts an abandoned transaction within this time after its timeout.
const ENDED_MAX: Duration = Duration::from_secs(30);

/// The state that all transactional clients share. Clones refer to the same state.
#[derive(Clone)]
pub struct TransactionContext {
    shared: ClientContext,
    topic: Uuid,
    checker: Arc<Mutex<TransactionChecker>>,
}

pub struct Transactions {
    context: TransactionContext,
    chance: SeededRng,
    places: Vec<TopicIdPartition>,
}

fn transactional_id(id: usize) -> String {
    format!("till-{id}")
}

fn group_of(id: usize) -> String {
    format!("books-{id}")
}

impl Transactions {
    pub async fn prepare(env: &Env, shared: &ClientContext, admin: &mut Admin, mut chance: SeededRng) -> Self {
        let topic = admin.make(&TopicPlan::durable(TOPIC, PARTITIONS, shared.addresses.len())).await;
        let context = TransactionContext { shared: shared.clone(), topic, checker: Arc::default() };
        // The first FindCoordinator request creates the coordinator's internal topic.
        let mut calls = RetryingClient::new(env.clone(), shared.clone(), chance.fork(), topic);
        calls.find(&Destination::CoordinatorOfTransactions(transactional_id(0))).await;
        calls.find(&Destination::CoordinatorOfGroup(group_of(0))).await;
        let mut places: Vec<TopicIdPartition> = (0..PARTITIONS).map(|partition| (topic, partition)).collect();
        for name in INTERNAL {
            let id = admin.find(name).await;
            places.extend((0..INTERNAL_PARTITIONS).map(|partition| (id, partition)));
        }
        Self { context, chance, places }
    }

    /// All partitions that the transactional workload uses, including internal ones.
    pub fn places(&self) -> &[TopicIdPartition] {
        &self.places
    }

    pub fn counts(&self) -> TransactionCounts {
        self.context.checker().counts
    }

    pub fn load(&mut self, world: &World) {
        self.load_on(|name| world.host(name).env());
    }

    /// Starts the clients. `host` gives each its environment, which is real in a test of real brokers.
    pub fn load_on(&mut self, host: impl Fn(&str) -> Env) {
        for (id, protocols) in IDS.iter().enumerate() {
            for protocol in protocols {
                let env = host("transactional producer");
                let producer = self.producer(&env, id, *protocol);
                env.spawn.task("transactional producer", Box::pin(producer.run()));
            }
        }
        let env = host("reader of committed data");
        let reader =
            CommittedConsumer { context: self.context.clone(), calls: self.calls(&env), chance: self.chance.fork() };
        env.spawn.task("reader of committed data", Box::pin(reader.run()));
    }

    fn calls(&mut self, env: &Env) -> RetryingClient {
        RetryingClient::new(env.clone(), self.context.shared.clone(), self.chance.fork(), self.context.topic)
    }

    fn producer(&mut self, env: &Env, id: usize, protocol: Protocol) -> Producer {
        Producer {
            context: self.context.clone(),
            calls: self.calls(env),
            chance: self.chance.fork(),
            id,
            protocol,
            timeout: *self.chance.pick(&TIMEOUTS),
            session: ProducerSession::default(),
        }
    }

    /// Waits until all open transactions have ended. No producer may be left, and all faults must be over.
    pub async fn settle(&mut self, env: &Env) {
        if self.context.do_clocks_differ() {
            // After a clock jump a transaction may not time out for hours, so a new producer with the same id aborts
            // it.
            for (id, [protocol, _]) in IDS.iter().enumerate() {
                let mut producer = self.producer(env, id, *protocol);
                in_time(env, ENDED_MAX, "InitProducerId does not succeed", producer.begin()).await;
            }
        }
        let limit = TIMEOUTS.into_iter().max().unwrap_or_default() + ENDED_MAX;
        let mut calls = self.calls(env);
        let context = self.context.clone();
        in_time(env, limit, "a transaction stays open", async {
            for partition in 0..PARTITIONS {
                context.read_whole(&mut calls, partition).await?;
            }
            for id in 0..IDS.len() {
                context.offset(&mut calls, id).await?;
            }
            Ok(())
        })
        .await;
    }

    /// Reads all partitions again, and checks that each transaction is atomic.
    pub async fn verify(&mut self, env: &Env) {
        let mut calls = self.calls(env);
        let context = self.context.clone();
        in_time(env, ENDED_MAX, "what is committed cannot be read", async {
            for partition in 0..PARTITIONS {
                context.read_whole(&mut calls, partition).await?;
            }
            for partition in 0..PARTITIONS {
                let log = context.log(&mut calls, partition).await?;
                let seen = Observation::Log { place: (context.topic, partition), now: calls.now(), log: &log };
                InvariantChecker::default()
                    .see(&seen)
                    .unwrap_or_else(|broken| panic!("{broken} (partition {partition})"));
            }
            let expected = context.checker().verify_atomicity(IDS.len());
            for (id, expected) in expected.into_iter().enumerate() {
                let offset = context.offset(&mut calls, id).await?;
                assert_eq!(offset, expected, "the offset of {}, and the last that was committed", group_of(id));
            }
            Ok(())
        })
        .await;
    }
}

impl TransactionContext {
    fn checker(&self) -> MutexGuard<'_, TransactionChecker> {
        self.checker.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// After a jump of a wall clock, transactions may end too early or too late.
    fn do_clocks_differ(&self) -> bool {
        self.shared.checker().do_clocks_differ()
    }

    /// Reads a partition from offset 0 until its last stable offset has reached its high watermark.
    async fn read_whole(&self, calls: &mut RetryingClient, partition: usize) -> Result<(), GivenUp> {
        let mut next = 0;
        loop {
            let progress = self.read(calls, partition, next, 1 << 20).await?;
            let is_whole = progress.next == progress.high_watermark && progress.next >= self.checker().end(partition);
            if is_whole && progress.last_stable == progress.high_watermark {
                return Ok(());
            }
            if progress.next == next {
                calls.pause(Duration::from_millis(100)).await;
            }
            next = progress.next;
        }
    }

    /// The committed offset of a transactional id's group, once no open transaction may change it.
    async fn offset(&self, calls: &mut RetryingClient, id: usize) -> Result<Option<usize>, GivenUp> {
        let topic =
            OffsetFetchRequestTopics { name: TOPIC.to_owned(), partition_indexes: vec![0], ..Default::default() };
        let group = OffsetFetchRequestGroup { group_id: group_of(id), topics: Some(vec![topic]), ..Default::default() };
        let request = OffsetFetchRequest { groups: vec![group], require_stable: true, ..Default::default() };
        let whom = Destination::CoordinatorOfGroup(group_of(id));
        let asked = calls.retry(&whom, &request, OFFSET_FETCH_VERSION, u64::MAX, |answer| {
            let group = &answer.groups[0];
            let partition = group.topics.first().and_then(|topic| topic.partitions.first());
            partition.map_or(group.error_code, |partition| partition.error_code.max(group.error_code))
        });
        let (answer, error) = asked.await?;
        assert_eq!(error, ErrorCode::None, "OffsetFetch of {}", group_of(id));
        let offset = answer.groups[0].topics[0].partitions[0].committed_offset;
        Ok(usize::try_from(offset).ok())
    }
}
