//! Members of consumer groups that join, commit offsets while their topic is deleted, and leave. They check that no
//! acknowledged commit is lost, and that a deleted topic leaves no offset.
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use env::Env;
use env::sim::SeededRng;
use protocol::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use protocol::metadata_response::MetadataResponseTopic;
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use protocol::{ErrorCode, Uuid};
use sim::clients::connection_pool::ConnectionPool;
use sim::clients::retrying_client::{Destination, GivenUp, RetryingClient};
use sim::clients::shared_client_state::{ClientContext, Phase};
use sim::invariant_checks::partition_snapshots::TopicIdPartition;
use sim::invariant_checks::record_invariants::Deletion;

use super::NODES;
use super::workload::{LASTING_TOPIC, RECREATED_TOPICS};
use crate::harness::TIMEOUT;

const GROUPS: [&str; 2] = ["billing", "shipping"];
const HEARTBEAT_VERSION: i16 = 1;
/// This version names a topic by its id, so a commit cannot reach the topic's successor.
const OFFSET_COMMIT_VERSION: i16 = 10;
/// Later versions do not list the offsets of deleted topics.
const OFFSET_FETCH_VERSION: i16 = 9;
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
const PAUSE: Duration = Duration::from_millis(25);

#[derive(Debug, Default)]
pub struct DeletedTopicOffsets {
    /// The number of acknowledged commits for the lasting topic.
    pub commits: AtomicU64,
    /// The number of members that now wait for the offset of a deleted topic to disappear.
    pub waiting: AtomicU64,
}

impl DeletedTopicOffsets {
    /// Starts one member for each group and recreated topic. `offsets` is the topic `__consumer_offsets`.
    pub fn start(
        env: &Env,
        shared: &ClientContext,
        offsets: &MetadataResponseTopic,
        chance: &mut SeededRng,
    ) -> Arc<Self> {
        let (groups, lasting) = (Arc::new(Self::default()), shared.topic_id(LASTING_TOPIC).expect("it was created"));
        for group in GROUPS {
            let index = coordinator::partition_for(group, offsets.partitions.len() as i32);
            for (partition, recreated) in (0..).zip(RECREATED_TOPICS) {
                let member = Member {
                    groups: groups.clone(),
                    shared: shared.clone(),
                    calls: RetryingClient::new(env.clone(), shared.clone(), chance.fork(), lasting),
                    pool: ConnectionPool::new(env.clone(), shared.addresses.clone()),
                    place: (offsets.topic_id, index as usize),
                    group,
                    id: String::new(),
                    recreated,
                    lasting,
                    partition,
                    sent: 0,
                    acknowledged: -1,
                    delayed: BTreeSet::new(),
                };
                env.spawn.task("member of a consumer group", Box::pin(member.run()));
            }
        }
        groups
    }
}

/// No other member of the group commits for this member's recreated topic or its partition of the lasting topic.
struct Member {
    groups: Arc<DeletedTopicOffsets>,
    shared: ClientContext,
    calls: RetryingClient,
    pool: ConnectionPool,
    /// The group's partition of `__consumer_offsets`.
    place: TopicIdPartition,
    group: &'static str,
    id: String,
    recreated: &'static str,
    lasting: Uuid,
    partition: i32,
    /// The last offsets of the lasting topic that were sent and acknowledged.
    sent: i64,
    acknowledged: i64,
    /// The offsets whose commit lost its connection, and so may still overwrite a later one.
    delayed: BTreeSet<i64>,
}

impl Member {
    async fn run(mut self) {
        self.shared.client_began();
        while self.shared.phase() == Phase::Load {
            match self.shared.topic_id(self.recreated) {
                Some(topic) => self.consume(topic).await.expect("the run waits for this client"),
                None => self.calls.pause(PAUSE).await,
            }
        }
        self.shared.client_ended();
    }

    /// Stays in the group, and commits for the topic, until that is deleted.
    async fn consume(&mut self, topic: Uuid) -> Result<(), GivenUp> {
        let before = self.coordinator_changes().await;
        self.id = format!("member-{}", self.shared.next_mark());
        let epoch = self.heartbeat(JOIN_EPOCH).await?;
        let (offset, lost) = (self.sent + 1, self.calls.lost);
        self.sent = offset;
        if self.commit(epoch, self.lasting, self.partition, offset).await? {
            self.acknowledged = offset;
            self.groups.commits.fetch_add(1, Ordering::Relaxed);
        }
        if self.calls.lost > lost {
            self.delayed.insert(offset);
        }
        while self.shared.phase() == Phase::Load && !self.is_deleted(topic) {
            self.commit(epoch, topic, 0, offset).await?;
            self.calls.pause(PAUSE).await;
        }
        self.heartbeat(LEAVE_EPOCH).await?;
        if !self.verify_offsets(topic).await? || !self.is_deleted(topic) {
            return Ok(());
        }
        // As in Kafka, an offset may stay if its coordinator fails or moves at the time of the deletion.
        self.groups.waiting.fetch_add(1, Ordering::Relaxed);
        let began = Instant::now();
        while self.verify_offsets(topic).await? && self.coordinator_changes().await == before {
            assert!(began.elapsed() < TIMEOUT, "{} keeps an offset of the deleted topic {topic}", self.group);
            self.calls.pause(PAUSE).await;
        }
        self.groups.waiting.fetch_sub(1, Ordering::Relaxed);
        Ok(())
    }

    fn is_deleted(&self, topic: Uuid) -> bool {
        self.shared.checker().topic(topic).deletion == Deletion::Done
    }

    /// Returns the numbers that change when a coordinator fails or moves: the retries of this client, and the leader
    /// epoch and ISR size of the group's partition as each node knows them.
    async fn coordinator_changes(&mut self) -> (u64, Vec<Option<(i32, usize)>>) {
        let mut partitions = Vec::new();
        for _ in 0..NODES {
            let partition = self.pool.partition(self.place).await.ok().flatten();
            partitions.push(partition.map(|partition| (partition.leader_epoch, partition.isr_nodes.len())));
        }
        (self.calls.retries, partitions)
    }

    fn coordinator(&self) -> Destination {
        Destination::CoordinatorOfGroup(self.group.to_owned())
    }

    /// Joins or leaves the group, and returns the member epoch.
    async fn heartbeat(&mut self, member_epoch: i32) -> Result<i32, GivenUp> {
        let (group_id, member_id) = (self.group.to_owned(), self.id.clone());
        let mut request = ConsumerGroupHeartbeatRequest { group_id, member_id, member_epoch, ..Default::default() };
        if member_epoch == JOIN_EPOCH {
            request.rebalance_timeout_ms = 60_000;
            request.subscribed_topic_names = Some(vec![LASTING_TOPIC.to_owned(), self.recreated.to_owned()]);
            request.topic_partitions = Some(Vec::new());
        }
        let whom = self.coordinator();
        let (response, error) =
            self.calls.retry(&whom, &request, HEARTBEAT_VERSION, u64::MAX, |response| response.error_code).await?;
        let has_left_already = member_epoch == LEAVE_EPOCH && error == ErrorCode::UnknownMemberId;
        assert!(error == ErrorCode::None || has_left_already, "{}: ConsumerGroupHeartbeat got {error}", self.group);
        Ok(response.member_epoch)
    }

    /// Commits an offset with the topic's id as its metadata, and returns whether the commit was acknowledged.
    async fn commit(&mut self, epoch: i32, topic_id: Uuid, partition: i32, offset: i64) -> Result<bool, GivenUp> {
        let partitions = vec![OffsetCommitRequestPartition {
            partition_index: partition,
            committed_offset: offset,
            committed_metadata: Some(topic_id.to_string()),
            ..Default::default()
        }];
        let request = OffsetCommitRequest {
            group_id: self.group.to_owned(),
            generation_id_or_member_epoch: epoch,
            member_id: self.id.clone(),
            topics: vec![OffsetCommitRequestTopic { topic_id, partitions, ..Default::default() }],
            ..Default::default()
        };
        let whom = self.coordinator();
        // UNKNOWN_TOPIC_ID is retriable, but a deleted topic would get it forever.
        let sent = self.calls.retry(&whom, &request, OFFSET_COMMIT_VERSION, u64::MAX, |response| {
            let code = response.topics[0].partitions[0].error_code;
            if code == ErrorCode::UnknownTopicId.code() { 0 } else { code }
        });
        match sent.await? {
            (response, ErrorCode::None) => Ok(response.topics[0].partitions[0].error_code == 0),
            // The session has expired, or a delayed copy of the first heartbeat has changed the member epoch.
            (_, ErrorCode::UnknownMemberId | ErrorCode::StaleMemberEpoch) => Ok(false),
            (_, error) => panic!("{}: OffsetCommit got {error}", self.group),
        }
    }

    /// Checks the offset of the lasting topic, and returns whether the group has one of the recreated topic `topic`.
    async fn verify_offsets(&mut self, topic: Uuid) -> Result<bool, GivenUp> {
        let group = OffsetFetchRequestGroup { group_id: self.group.to_owned(), topics: None, ..Default::default() };
        let (request, whom) = (OffsetFetchRequest { groups: vec![group], ..Default::default() }, self.coordinator());
        let sent = self.calls.retry(&whom, &request, OFFSET_FETCH_VERSION, u64::MAX, |it| it.groups[0].error_code);
        let (response, error) = sent.await?;
        assert_eq!(error, ErrorCode::None, "{}: OffsetFetch", self.group);
        let find = |name: &str, index: i32| {
            let listed = response.groups[0].topics.iter().find(|listed| listed.name == name)?;
            listed.partitions.iter().find(|partition| partition.partition_index == index)
        };
        let offset = find(LASTING_TOPIC, self.partition).map_or(-1, |found| found.committed_offset);
        let expected = self.acknowledged..=self.sent;
        assert!(
            expected.contains(&offset) || self.delayed.contains(&offset),
            "{}: the offset of {LASTING_TOPIC}-{} is {offset}, and not within {expected:?}",
            self.group,
            self.partition
        );
        let metadata = topic.to_string();
        Ok(find(self.recreated, 0).is_some_and(|found| found.metadata.as_ref() == Some(&metadata)))
    }
}
