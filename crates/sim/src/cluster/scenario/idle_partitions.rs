//! Partitions that get no records while the faults last, so that fetch sessions skip them. Once the cluster has healed,
//! each must be replicated as soon as it is written, and must lose a follower that has stopped fetching.
use std::time::Duration;

use protocol::Uuid;
use protocol::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::{ErrorCode, Records};
use record::{BatchBuilder, BrokerId, Compression, Timestamp};

use super::ClusterRun;
use crate::clients::admin::{Admin, TopicPlan};
use crate::clients::connection_pool::ConnectionPool;
use crate::invariant_checks::partition_snapshots::PartitionMetadata;

const TOPIC: &str = "idle";
/// There are more partitions than a cluster has brokers, so some broker leads two.
const PARTITIONS: usize = 6;
const PRODUCE_VERSION: i16 = 9;
/// After two Fetch requests without news, a partition is idle in every session.
const IDLE_AFTER_MS: std::ops::Range<u64> = 1_100..2_000;
/// A record must be committed within this time. It is below the stall timeout, after which a smaller ISR would do it.
const COMMIT_MAX_MS: i32 = 1_500;
/// A follower that has stopped fetching must leave the ISR within this time, which is twice the stall timeout.
const REMOVAL_MAX: Duration = Duration::from_secs(4);

pub async fn create(admin: &mut Admin, brokers: usize) -> Uuid {
    admin.make(&TopicPlan::durable(TOPIC, PARTITIONS, brokers)).await
}

impl ClusterRun {
    pub(super) async fn check_idle_partitions(&mut self, topic: Uuid) {
        self.until_idle_in_sync(topic).await;
        for _ in 0..3 {
            self.let_become_idle().await;
            for index in 0..PARTITIONS {
                let error = self.write_idle(topic, index, -1).await;
                assert_ne!(
                    error,
                    ErrorCode::RequestTimedOut,
                    "a record of the idle partition {index} is not replicated"
                );
            }
        }
        self.check_gone_follower(topic).await;
        self.until_idle_in_sync(topic).await;
    }

    /// Cuts a follower off from a leader, but not from the controllers. Records of one partition then wait for it, and it
    /// must leave the ISR of an idle one too.
    async fn check_gone_follower(&mut self, topic: Uuid) {
        self.let_become_idle().await;
        let pairs = (0..PARTITIONS).flat_map(|busy| (0..busy).map(move |idle| (busy, idle)));
        let mut candidates = pairs.filter_map(|(busy, idle)| {
            let (of_busy, of_idle) = (self.idle_metadata(topic, busy), self.idle_metadata(topic, idle));
            let is_spare = |id: &BrokerId| !self.voters.contains(id);
            let leader = of_busy.leader.filter(|leader| of_idle.leader == Some(*leader) && is_spare(leader))?;
            let is_shared = |id: &&BrokerId| **id != leader && is_spare(id) && of_idle.in_sync.contains(id);
            let follower = *of_busy.in_sync.iter().find(is_shared)?;
            (of_busy.in_sync.len() > 2 && of_idle.in_sync.len() > 2).then_some((busy, idle, leader, follower))
        });
        let Some((busy, idle, leader, follower)) = candidates.next() else { return };
        self.cluster.world.partition(self.cluster.machine(leader), self.cluster.machine(follower));
        self.write_idle(topic, busy, 1).await;
        self.advance_time(REMOVAL_MAX).await;
        let in_sync = self.idle_metadata(topic, idle).in_sync;
        assert!(
            !in_sync.contains(&follower),
            "broker {follower} is gone, and stays in the ISR of the idle partition {idle}"
        );
        self.done.idle_removals += 1;
        self.cluster.heal();
    }

    async fn let_become_idle(&mut self) {
        let span = Duration::from_millis(self.chance.in_range(IDLE_AFTER_MS));
        self.advance_time(span).await;
    }

    async fn until_idle_in_sync(&self, topic: Uuid) {
        let began = self.now();
        while !(0..PARTITIONS).all(|index| self.is_in_sync((topic, index))) {
            self.wait(began, "the ISR of an idle partition is still not full").await;
        }
    }

    fn idle_metadata(&self, topic: Uuid, index: usize) -> PartitionMetadata {
        self.cluster.nodes.partition_metadata((topic, index)).expect("the topic is never deleted")
    }

    /// Writes one record, again if the leader changes meanwhile, and returns the error of the last response.
    async fn write_idle(&self, topic: Uuid, index: usize, acks: i16) -> ErrorCode {
        let mut batch = BatchBuilder::new(Compression::None);
        batch.append(Timestamp(1), None, Some(b"after a long time"));
        let records = Some(Records::InMemory(batch.build().into()));
        let partition_data = vec![PartitionProduceData { index: index as i32, records, ..Default::default() }];
        let topic_data = vec![TopicProduceData { name: TOPIC.to_owned(), partition_data, ..Default::default() }];
        let request = ProduceRequest { acks, timeout_ms: COMMIT_MAX_MS, topic_data, ..Default::default() };
        let (began, mut pool) = (self.now(), ConnectionPool::new(self.env(), self.cluster.shared.addresses.clone()));
        loop {
            let leader = pool.leader((topic, index)).await;
            let connection = pool.to(leader).await.expect("the cluster has healed");
            let response = connection.call(&request, PRODUCE_VERSION).await.expect("the cluster has healed");
            match ErrorCode::from_code(response.responses[0].partition_responses[0].error_code) {
                Some(error @ (ErrorCode::None | ErrorCode::RequestTimedOut)) => return error,
                _ => self.wait(began, "an idle partition accepts no records").await,
            }
        }
    }
}
