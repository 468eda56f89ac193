//! The replica fetcher's loop: fetch, append, wait until the records are durable, and fetch again. The leader treats
//! all records below the fetch offset as durable on this follower. Both fetchers of a leader run this loop.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::{Address, Attempt, Connection, ConnectionOptions};
use env::Instant;
use protocol::fetch_request::{FetchRequest, ReplicaState};
use record::{BrokerId, Offset};

use super::catch_up_queue::CatchUpQueue;
use super::lanes::{FollowedPartition, LanePartitions};
use super::session::FetchSessionHandler;
use super::{BACKOFF_MIN, FetchSettings, Fetcher, Lane, PartitionKey};
use crate::Partition;
use crate::catch_up::CLIENT_ID_SUFFIX;
use crate::catch_up::tuning::{HANDOVER_WAIT_MAX, READ_BYTES_MAX};
use crate::partition::FetchPosition;
use crate::planted_bugs::{Mutant, has};
use crate::purgatory::{DelayedRequest, Registration, WaitCondition};

const PURPOSE: &str = "replica-fetcher";

/// How often an adding replica of a topic with `durability=relaxed` looks whether its log is synced.
const SYNC_POLL: Duration = Duration::from_millis(5);
/// The session epoch of a Fetch that wants no fetch session.
const SESSIONLESS: i32 = -1;

pub(super) async fn run(fetcher: Fetcher) {
    let clock = &fetcher.common.env.clock;
    let mut session = FetchSessionHandler::default();
    let mut connection: Option<(Address, Connection)> = None;
    let mut queue = CatchUpQueue::default();
    loop {
        let is_any_catching_up = fetcher.lanes.pass_on(fetcher.lane);
        let plan = match fetcher.lane {
            Lane::InSync => fetcher.plan_all(is_any_catching_up),
            Lane::CatchUp => queue.plan(&fetcher),
        };
        if !plan.unsafe_ends.is_empty() {
            let began = clock.now();
            until_safe(&plan.unsafe_ends).await;
            if plan.delays_producers {
                fetcher.common.limits.producer_waited(began);
            }
            continue;
        }
        if plan.positions.is_empty() {
            tokio::select! { biased;
                () = fetcher.changed().notified() => {}
                () = clock.sleep_until(plan.next_due) => {}
            }
            continue;
        }
        // If the leader has moved, another broker may be at its old address.
        let is_usable =
            |(at, open): &(Address, Connection)| !open.is_closed() && fetcher.address().as_ref() == Some(at);
        let (address, open) = match connection.take().filter(is_usable) {
            Some(open) => open,
            None => match fetcher.connect().await {
                Some(open) => {
                    session.forget();
                    open
                }
                None => {
                    fetcher.delay_all();
                    continue;
                }
            },
        };
        let attempt = fetcher.attempt(&address);
        match fetcher.fetch(&open, &attempt, &mut session, &plan).await {
            Ok(()) => connection = Some((address, open)),
            Err(error) => {
                attempt.failed(&error);
                session.forget();
                fetcher.delay_all();
            }
        }
    }
}

/// The partitions, offsets and limits of the next Fetch request.
pub(super) struct FetchPlan {
    lane: Lane,
    pub positions: BTreeMap<PartitionKey, FetchPosition>,
    pub bytes_max: i32,
    pub wait_max: Duration,
    /// The earliest time at which a partition's backoff or limit ends.
    pub next_due: Instant,
    /// Logs whose last records are not durable yet, with their end offsets. The next Fetch waits for them.
    unsafe_ends: Vec<(Arc<Partition>, Offset)>,
    /// One of those logs is in the ISR, so producers wait for it too.
    delays_producers: bool,
}

impl FetchPlan {
    pub fn empty(fetcher: &Fetcher) -> Self {
        let settings = &fetcher.common.settings;
        Self {
            lane: fetcher.lane,
            positions: BTreeMap::new(),
            bytes_max: settings.response_bytes_max,
            wait_max: settings.wait_max,
            next_due: Instant::NEVER,
            unsafe_ends: Vec::new(),
            delays_producers: false,
        }
    }

    /// Adds a partition to the request if it can be fetched now, and returns whether it can.
    pub fn add(&mut self, key: PartitionKey, followed: &FollowedPartition, now: Instant) -> bool {
        let FollowedPartition { partition, standing, .. } = followed;
        if followed.due > now {
            self.next_due = self.next_due.min(followed.due);
            return false;
        }
        let Some(position) = partition.position(followed.epoch) else {
            // The fetcher of an earlier leader epoch may still be truncating the log, and wakes no other when it is done.
            if !partition.is_offline() {
                self.next_due = self.next_due.min(now + BACKOFF_MIN);
            }
            return false;
        };
        // An offset below the leader's high watermark can neither advance it nor bring a replica into the ISR. So a
        // replica that is far behind fetches its next records while its disk takes the previous ones.
        let may_count = self.lane == Lane::InSync || Some(position.from) >= followed.lag.high_watermark;
        let is_new = standing.is_adding && !standing.is_in_isr && !has(Mutant::FetchBeforeSync);
        if may_count && !partition.is_safe_up_to(position.from) {
            self.unsafe_ends.push((partition.clone(), position.from));
            self.delays_producers |= standing.is_in_isr;
        } else if may_count && is_new && partition.log().ends().durable_end < position.from {
            // Once this replica is in the ISR another is deleted, so it is synced first even with `durability=relaxed`.
            // The other partitions are fetched meanwhile.
            self.next_due = self.next_due.min(now + SYNC_POLL);
            self.wait_max = self.wait_max.min(SYNC_POLL);
            return false;
        }
        self.positions.insert(key, position);
        true
    }
}

/// Waits until the logs are durable up to these offsets, or never will be because a log is offline or was truncated.
pub(super) async fn until_safe(appended: &[(Arc<Partition>, Offset)]) {
    let waiting = DelayedRequest::new(appended.len());
    let register = |(partition, end): &(Arc<Partition>, Offset)| {
        let registration = partition.register(WaitCondition::Durable(*end), &waiting);
        match partition.is_safe_up_to(*end) {
            true => {
                registration.holds();
                None
            }
            false => Some(registration),
        }
    };
    let _registrations: Vec<Registration> = appended.iter().filter_map(register).collect();
    waiting.ready().await;
}

impl Fetcher {
    /// Plans a request for all partitions of the lane.
    fn plan_all(&self, is_any_catching_up: bool) -> FetchPlan {
        let (now, mut plan) = (self.common.env.clock.now(), FetchPlan::empty(self));
        for (key, followed) in &self.partitions().followed {
            plan.add(*key, followed, now);
        }
        if is_any_catching_up {
            plan.wait_max = plan.wait_max.min(HANDOVER_WAIT_MAX);
        }
        plan
    }

    fn address(&self) -> Option<Address> {
        let endpoint = self.common.cluster.load().brokers.endpoint_of(self.leader).cloned()?;
        Some(Address { host: endpoint.host, port: endpoint.port })
    }

    fn attempt(&self, address: &Address) -> Attempt {
        self.common.settings.links.attempt(&self.common.env, Some(self.leader.0), address, PURPOSE)
    }

    async fn connect(&self) -> Option<(Address, Connection)> {
        let common = &self.common;
        let Some(address) = self.address() else {
            if common.cluster.load().brokers.is_active(self.leader) {
                common.settings.links.lacks_listener(&common.env, self.leader.0, PURPOSE);
            }
            return None;
        };
        let suffix = if self.lane == Lane::CatchUp { CLIENT_ID_SUFFIX } else { "-fetcher-0" };
        let options = ConnectionOptions {
            client_id: format!("broker-{}{suffix}", common.node),
            request_timeout: common.settings.request_timeout,
            ..ConnectionOptions::default()
        };
        let attempt = self.attempt(&address);
        let connection = tokio::select! { biased;
            connection = attempt.connect(&common.env, &address, options) => connection.ok()?,
            () = self.until_not_needed(&address) => return None,
        };
        Some((address, connection))
    }

    /// Returns when the leader has moved to another address, or the lane is empty, or a partition is to leave it.
    async fn until_not_needed(&self, address: &Address) {
        let is_needed = |lane: &LanePartitions| !lane.followed.is_empty() && lane.leaving.is_empty();
        while self.address().as_ref() == Some(address) && is_needed(&self.partitions()) {
            self.changed().notified().await;
        }
    }

    /// Sends one Fetch request and handles its response.
    async fn fetch(
        &self,
        connection: &Connection,
        attempt: &Attempt,
        session: &mut FetchSessionHandler,
        plan: &FetchPlan,
    ) -> Result<(), client::CallError> {
        let (common, settings) = (&self.common, &self.common.settings);
        let cluster = common.cluster.load_full();
        let version = cluster.metadata_version.fetch_version();
        let mut request = empty_request(settings, common.node, cluster.brokers.epoch_of(common.node), version);
        (request.max_bytes, request.max_wait_ms) = (plan.bytes_max, plan.wait_max.as_millis() as i32);
        let is_catch_up = self.lane == Lane::CatchUp;
        let partition_bytes_max = if is_catch_up { READ_BYTES_MAX as i32 } else { settings.partition_bytes_max };
        session.build_request(&plan.positions, partition_bytes_max, &mut request);
        if is_catch_up {
            // A session would omit a partition without news, whose response decides whether it is handed over.
            (request.session_epoch, request.min_bytes) = (SESSIONLESS, 1);
        }
        let version = connection.version_of(protocol::ApiKey::Fetch, version..=version)?;
        let response = connection.send(&request, version, settings.request_timeout).await?.response().await?;
        self.handle_response(connection, attempt, session, plan, &response).await
    }
}

/// Builds a follower's Fetch request without any partitions.
fn empty_request(settings: &FetchSettings, node: BrokerId, broker_epoch: i64, version: i16) -> FetchRequest {
    let mut request = FetchRequest { min_bytes: settings.bytes_min, ..Default::default() };
    match version {
        15.. => {
            request.replica_state =
                ReplicaState { replica_id: node.0, replica_epoch: broker_epoch, ..Default::default() };
        }
        _ => request.replica_id = node.0,
    }
    request
}

#[cfg(test)]
mod tests;
