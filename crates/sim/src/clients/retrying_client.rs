//! A client that finds the leader or coordinator for a request, and retries after every retriable error.
use std::collections::BTreeMap;
use std::time::Duration;

use env::sim::SeededRng;
use env::{Env, Instant};
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::fetch_response::PartitionData;
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::{ErrorCode, Request, Uuid};

use crate::clients::connection::{ConnectionError, REQUEST_TIMEOUT};
use crate::clients::connection_pool::ConnectionPool;
use crate::clients::consumer::FETCH_VERSION;
use crate::clients::shared_client_state::{ClientContext, Phase};

const FIND_COORDINATOR_VERSION: i16 = 6;
/// A request on a broken connection can no longer arrive after this time. Retries wait this long, since only
/// transaction protocol V2 can tell a late request from one for the next transaction.
const LATE_DELIVERY_MAX: Duration = Duration::from_millis(250);
const BACKOFF_MS: std::ops::Range<u64> = 20..100;

/// The leader or coordinator that must receive a request.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Destination {
    CoordinatorOfGroup(String),
    /// The coordinator of a share group's state in one partition.
    CoordinatorOfShares(String),
    CoordinatorOfTransactions(String),
    Leader(usize),
}

/// The client has stopped retrying without a response.
#[derive(Debug)]
pub struct GivenUp;

/// `isolation.level`
#[derive(Clone, Copy)]
pub enum Isolation {
    ReadUncommitted = 0,
    ReadCommitted = 1,
}

pub struct RetryingClient {
    env: Env,
    shared: ClientContext,
    reach: ConnectionPool,
    chance: SeededRng,
    /// The topic to which the partition index in [`Destination::Leader`] refers.
    topic: Uuid,
    known: BTreeMap<Destination, usize>,
    /// The number of connections that broke with a request in flight.
    pub lost: u64,
    /// The number of attempts that were repeated. The broker may have acted on each of them.
    pub retries: u64,
    /// How long each attempt waits for its response. Lookups keep the usual timeout.
    pub response_timeout: Duration,
}

impl RetryingClient {
    pub fn new(env: Env, shared: ClientContext, chance: SeededRng, topic: Uuid) -> Self {
        let reach = ConnectionPool::new(env.clone(), shared.addresses.clone());
        Self {
            env,
            shared,
            reach,
            chance,
            topic,
            known: BTreeMap::new(),
            lost: 0,
            retries: 0,
            response_timeout: REQUEST_TIMEOUT,
        }
    }

    pub fn now(&self) -> Instant {
        self.env.clock.now()
    }

    pub fn known(&self, whom: &Destination) -> Option<usize> {
        self.known.get(whom).copied()
    }

    /// Discards the cached broker for this destination, so that it is looked up again.
    pub fn forget(&mut self, whom: &Destination) {
        self.known.remove(whom);
    }

    pub fn pause(&self, span: Duration) -> impl Future<Output = ()> + Send + use<> {
        self.env.clock.sleep_until(self.env.clock.now() + span)
    }

    /// Retries the request until it succeeds or gets a non-retriable error. Gives up when the run is over, or after
    /// `lost_max` broken connections.
    pub async fn retry<R: Request + Sync>(
        &mut self,
        whom: &Destination,
        request: &R,
        version: i16,
        lost_max: u64,
        error_of: impl Fn(&R::Response) -> i16,
    ) -> Result<(R::Response, ErrorCode), GivenUp> {
        let lost_max = self.lost.saturating_add(lost_max);
        while self.shared.phase() != Phase::Over {
            match self.ask(whom, request, version).await {
                Ok(response) => {
                    let error = ErrorCode::from_code(error_of(&response)).expect("a known error code");
                    if !error.is_retriable() {
                        return Ok((response, error));
                    }
                    tracing::debug!(?whom, api = ?R::KEY, %error, "a request is repeated");
                    if error != ErrorCode::ConcurrentTransactions {
                        self.known.remove(whom);
                    }
                    let pause = self.chance.in_range(BACKOFF_MS);
                    self.pause(Duration::from_millis(pause)).await;
                }
                Err(_) if self.lost >= lost_max => return Err(GivenUp),
                Err(_) => self.pause(LATE_DELIVERY_MAX).await,
            }
            self.retries += 1;
        }
        Err(GivenUp)
    }

    async fn ask<R: Request + Sync>(
        &mut self,
        whom: &Destination,
        request: &R,
        version: i16,
    ) -> Result<R::Response, ConnectionError> {
        let broker = match self.known.get(whom) {
            Some(broker) => *broker,
            None => self.find(whom).await,
        };
        self.known.insert(whom.clone(), broker);
        let wire = match self.reach.to(broker).await {
            Ok(wire) => wire,
            Err(error) => {
                self.known.remove(whom);
                return Err(error);
            }
        };
        wire.response_timeout = self.response_timeout;
        let response = wire.call(request, version).await;
        wire.response_timeout = REQUEST_TIMEOUT;
        if response.is_err() {
            self.known.remove(whom);
            self.reach.lost(broker);
            self.lost += 1;
        }
        response
    }

    /// Looks up the leader or coordinator, retrying until there is one, and returns its broker index.
    pub async fn find(&mut self, whom: &Destination) -> usize {
        let (key_type, key) = match whom {
            Destination::Leader(partition) => return self.reach.leader((self.topic, *partition)).await,
            Destination::CoordinatorOfGroup(group) => (0, group),
            Destination::CoordinatorOfTransactions(transactional_id) => (1, transactional_id),
            Destination::CoordinatorOfShares(share) => (2, share),
        };
        let request = FindCoordinatorRequest { key_type, coordinator_keys: vec![key.clone()], ..Default::default() };
        loop {
            let broker = self.chance.index(self.shared.addresses.len());
            let answer = match self.reach.to(broker).await {
                Ok(wire) => wire.call(&request, FIND_COORDINATOR_VERSION).await,
                Err(error) => Err(error),
            };
            match answer.as_ref().map(|response| &response.coordinators[0]) {
                Ok(coordinator) if coordinator.error_code == 0 => return (coordinator.node_id - 1) as usize,
                Ok(_) => {}
                Err(_) => self.reach.lost(broker),
            }
            let pause = self.chance.in_range(BACKOFF_MS);
            self.pause(Duration::from_millis(pause)).await;
        }
    }

    /// Sends one Fetch for a partition, without waiting for new records.
    pub async fn fetch(
        &mut self,
        partition: usize,
        from: i64,
        bytes_max: i32,
        isolation: Isolation,
    ) -> Result<PartitionData, GivenUp> {
        let asked = FetchPartition {
            partition: partition as i32,
            fetch_offset: from,
            partition_max_bytes: bytes_max,
            ..Default::default()
        };
        let request = FetchRequest {
            max_wait_ms: 0,
            min_bytes: 1,
            max_bytes: bytes_max,
            isolation_level: isolation as i8,
            topics: vec![FetchTopic { topic_id: self.topic, partitions: vec![asked], ..Default::default() }],
            ..Default::default()
        };
        let leader = Destination::Leader(partition);
        loop {
            let asked = self.retry(&leader, &request, FETCH_VERSION, u64::MAX, |answer| {
                answer.responses[0].partitions[0].error_code
            });
            let (mut answer, error) = asked.await?;
            match error {
                ErrorCode::None => return Ok(answer.responses.remove(0).partitions.remove(0)),
                // A deposed leader lacks the new leader's records, so look up the leader again.
                ErrorCode::OffsetOutOfRange if self.shared.phase() == Phase::Load => self.forget(&leader),
                error => panic!("partition {partition}: a Fetch at {from} got {error}"),
            }
        }
    }
}

pub async fn in_time(env: &Env, limit: Duration, what: &str, act: impl Future<Output = Result<(), GivenUp>>) {
    tokio::select! {
        biased;
        done = act => done.expect("the run is not over"),
        () = env.clock.sleep_until(env.clock.now() + limit) => panic!("{limit:?} after the last fault, {what}"),
    }
}
