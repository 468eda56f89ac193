//! A client that commits increasing offsets for a group and fetches them back. Acknowledged offsets must persist, and
//! no offset may appear that was never sent. The group has no members, as with manual partition assignment.
use std::time::Duration;

use env::Env;
use env::sim::SeededRng;
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::{ErrorCode, Request};
use record::BrokerId;

use crate::clients::connection::{BrokerConnection, ConnectionError};
use crate::clients::consumer::CheckerAccess;
use crate::clients::shared_client_state::{ClientContext, Phase};
use crate::cluster::id_of;

/// The topic whose offsets are committed. It is never deleted.
pub const TOPIC: &str = "orders";
pub const PARTITIONS: usize = 3;
pub const GROUPS: [&str; 2] = ["billing", "shipping"];
const FIND_COORDINATOR_VERSION: i16 = 4;
const OFFSET_COMMIT_VERSION: i16 = 9;
const OFFSET_FETCH_VERSION: i16 = 9;
const TRIES_MAX: usize = 2_000;
/// A request on a broken connection can no longer arrive after this time.
const LATE_DELIVERY_MAX: Duration = Duration::from_millis(250);

pub struct OffsetCommitter {
    pub env: Env,
    pub shared: ClientContext,
    pub chance: SeededRng,
    pub id: &'static str,
    /// The broker that is believed to coordinate the group.
    pub broker: usize,
}

impl OffsetCommitter {
    pub async fn run(mut self) {
        self.shared.client_began();
        while self.shared.phase() == Phase::Load {
            let before = self.broker;
            if self.connected().await.is_err() && self.broker == before {
                self.broker = (before + 1) % self.shared.addresses.len();
            }
            self.env.clock.sleep_until(self.env.clock.now() + LATE_DELIVERY_MAX).await;
        }
        self.shared.client_ended();
    }

    async fn connected(&mut self) -> Result<(), ConnectionError> {
        let mut wire = BrokerConnection::connect(&self.env, self.shared.addresses[self.broker]).await?;
        let coordinator = find_coordinator(&mut wire, &self.shared, self.id).await?;
        if coordinator != id_of(self.broker) {
            self.broker = (coordinator.0 - 1) as usize;
            return Err(ConnectionError::WrongBroker);
        }
        while self.shared.phase() == Phase::Load {
            self.idle(200..8_000).await;
            self.shared.quiet().await;
            if self.chance.happens(0.1) {
                verify(&mut wire, &self.shared, self.id).await?;
            } else {
                self.commit(&mut wire).await?;
            }
        }
        Ok(())
    }

    async fn idle(&mut self, span_us: std::ops::Range<u64>) {
        let span = Duration::from_micros(self.chance.in_range(span_us));
        self.env.clock.sleep_until(self.env.clock.now() + span).await;
    }

    /// Commits new highest offsets for some partitions. If the response is lost, the commit may or may not have
    /// happened.
    async fn commit(&mut self, wire: &mut BrokerConnection) -> Result<(), ConnectionError> {
        let mut partitions = Vec::new();
        for partition in (0..PARTITIONS as i32).filter(|_| self.chance.happens(0.5)) {
            let mut checker = self.shared.checker();
            let committed = checker.committed.entry((self.id.to_owned(), partition)).or_default();
            committed.sent += 1;
            partitions.push(OffsetCommitRequestPartition {
                partition_index: partition,
                committed_offset: committed.sent,
                committed_metadata: Some(format!("at {}", committed.sent)),
                ..Default::default()
            });
        }
        let topic =
            OffsetCommitRequestTopic { name: TOPIC.to_owned(), partitions: partitions.clone(), ..Default::default() };
        let request = OffsetCommitRequest {
            group_id: self.id.to_owned(),
            generation_id_or_member_epoch: -1,
            topics: vec![topic],
            ..Default::default()
        };
        let response = wire.call(&request, OFFSET_COMMIT_VERSION).await?;
        for answer in response.topics.iter().flat_map(|topic| &topic.partitions) {
            match error_of(answer.error_code) {
                ErrorCode::None => {
                    let asked = partitions.iter().find(|asked| asked.partition_index == answer.partition_index);
                    let asked = asked.expect("a response for what was asked").committed_offset;
                    let mut checker = self.shared.checker();
                    checker.committed.entry((self.id.to_owned(), answer.partition_index)).or_default().acknowledged =
                        asked;
                    checker.counts.commits += 1;
                }
                error if error.is_retriable() => {}
                error => panic!("{}: OffsetCommit got {error}", self.id),
            }
        }
        Ok(())
    }
}

/// Finds the group's coordinator. The first FindCoordinator request creates `__consumer_offsets`.
async fn find_coordinator(
    wire: &mut BrokerConnection,
    checker: &impl CheckerAccess,
    id: &str,
) -> Result<BrokerId, ConnectionError> {
    let request = FindCoordinatorRequest { coordinator_keys: vec![id.to_owned()], ..Default::default() };
    let mut error = ErrorCode::None;
    for _ in 0..TRIES_MAX {
        let response = wire.call(&request, FIND_COORDINATOR_VERSION).await?;
        let coordinator = &response.coordinators[0];
        error = error_of(coordinator.error_code);
        if error == ErrorCode::None {
            return Ok(BrokerId(coordinator.node_id));
        }
        checker.pause(Duration::from_millis(5)).await;
    }
    panic!("{id}: FindCoordinator keeps getting {error}");
}

/// Fetches all offsets of a group, and checks them against the commits acknowledged before the request.
pub async fn verify(
    wire: &mut BrokerConnection,
    checker: &impl CheckerAccess,
    id: &str,
) -> Result<(), ConnectionError> {
    find_coordinator(wire, checker, id).await?;
    let topic = OffsetFetchRequestTopics {
        name: TOPIC.to_owned(),
        partition_indexes: (0..PARTITIONS as i32).collect(),
        ..Default::default()
    };
    let group = OffsetFetchRequestGroup { group_id: id.to_owned(), topics: Some(vec![topic]), ..Default::default() };
    let request = OffsetFetchRequest { groups: vec![group], require_stable: true, ..Default::default() };
    let of = |partition: i32| {
        checker.with(|checker| checker.committed.get(&(id.to_owned(), partition)).copied().unwrap_or_default())
    };
    let before: Vec<i64> = (0..PARTITIONS as i32).map(|partition| of(partition).acknowledged).collect();
    for _ in 0..TRIES_MAX {
        let response = wire.call(&request, OFFSET_FETCH_VERSION).await?;
        let answer = &response.groups[0];
        match error_of(answer.error_code) {
            ErrorCode::None => {}
            ErrorCode::NotCoordinator if checker.with(|checker| checker.broker_history.are_several()) => {
                return Err(ConnectionError::WrongBroker);
            }
            error if error.is_retriable() => {
                checker.pause(Duration::from_millis(5)).await;
                continue;
            }
            error => panic!("{id}: OffsetFetch got {error}"),
        }
        for answer in answer.topics.iter().flat_map(|topic| &topic.partitions) {
            let (offset, partition) = (answer.committed_offset, answer.partition_index);
            assert_eq!(error_of(answer.error_code), ErrorCode::None, "{id}: OffsetFetch of {TOPIC}-{partition}");
            let (least, most) = (before[partition as usize], of(partition).sent);
            assert!(
                offset >= least && offset <= most || offset == -1 && least == 0,
                "{id}: the offset of {TOPIC}-{partition} is {offset}, and {least} was acknowledged, {most} sent"
            );
            let metadata = answer.metadata.as_deref().unwrap_or_default();
            assert!(offset < 0 || metadata == format!("at {offset}"), "{id}: {offset} came with {metadata:?}");
        }
        return Ok(());
    }
    panic!("{id}: the group has no coordinator, {:?}", OffsetFetchRequest::KEY);
}

fn error_of(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).expect("a known error code")
}
