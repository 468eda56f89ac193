//! The replica fetcher's loop: fetch, append, wait until the records are durable, and fetch again. The leader treats
//! all records below the fetch offset as durable on this follower. All fetchers of a leader run this loop.
use bytes::Bytes;
use connections::{Address, Attempt, Connection, ConnectionOptions};
use env::Instant;
use protocol::TaggedField;
use protocol::fetch_request::{FetchRequest, ReplicaState};
use protocol::private_fields::HAS_NO_CONSUMERS;
use record::{BrokerId, TopicId};

use super::catch_up_queue::CatchUpQueue;
use super::lane_partitions::LanePartitions;
use super::plan::FetchPlan;
use super::session::{FetchSessionHandler, add_partitions};
use super::{FetchSettings, Fetcher, Lane};
use crate::catch_up::CLIENT_ID_SUFFIX;
use crate::catch_up::tuning::READ_BYTES_MAX;

const PURPOSE: &str = "replica-fetcher";

/// The session epoch of a Fetch that wants no fetch session.
const SESSIONLESS: i32 = -1;
/// The first version of Fetch with tagged fields.
const TAGGED_FIELDS_VERSION: i16 = 12;

pub(super) async fn run(fetcher: Fetcher) {
    let clock = &fetcher.common.env.clock;
    let mut session = FetchSessionHandler::default();
    let mut connection: Option<(Address, Connection)> = None;
    let mut queue = CatchUpQueue::default();
    loop {
        let plan = fetcher.next_plan(&mut queue).await;
        if !plan.has_partitions {
            fetcher.forget_empty_session(&mut session);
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
        if session.is_full() && fetcher.lane == Lane::InSync {
            fetcher.partitions().mark_all_changed();
        }
    }
}

impl Fetcher {
    /// Frees the list of forgotten partitions once the leader leads none of this node's, since no request will carry it.
    fn forget_empty_session(&self, session: &mut FetchSessionHandler) {
        let mut partitions = self.partitions();
        if partitions.followed.is_empty() {
            partitions.take_unsent(true);
            session.forget();
        }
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
        let suffix = match self.lane {
            Lane::CatchUp => CLIENT_ID_SUFFIX.to_owned(),
            Lane::InSync => format!("-fetcher-{}", self.index - 1),
        };
        let attempt = self.attempt(&address);
        let connection = tokio::select! { biased;
            connection = attempt.connect(&common.env, &address, self.options(&suffix)) => connection.ok()?,
            () = self.until_not_needed(&address) => return None,
        };
        Some((address, connection))
    }

    /// Opens a connection for other requests than Fetch.
    pub(super) async fn connect_as(&self, suffix: &str) -> Option<Connection> {
        let address = self.address()?;
        self.attempt(&address).connect(&self.common.env, &address, self.options(suffix)).await.ok()
    }

    fn options(&self, suffix: &str) -> ConnectionOptions {
        ConnectionOptions {
            client_id: format!("broker-{}{suffix}", self.common.node),
            request_timeout: self.common.settings.request_timeout,
            ..ConnectionOptions::default()
        }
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
    ) -> Result<(), connections::CallError> {
        let version = self.common.cluster.load().metadata_version.fetch_version();
        let request = self.request(session, plan, version);
        let version = connection.version_of(protocol::ApiKey::Fetch, version..=version)?;
        let pending = connection.send(&request, version, self.common.settings.request_timeout).await?;
        drop(request); // A full request is large, and the leader may hold it for long.
        self.handle_response(connection, attempt, session, plan, &pending.response().await?).await
    }

    fn request(&self, session: &FetchSessionHandler, plan: &FetchPlan, version: i16) -> FetchRequest {
        let (common, settings) = (&self.common, &self.common.settings);
        let broker_epoch = common.cluster.load().brokers.epoch_of(common.node);
        let mut request = empty_request(settings, common.node, broker_epoch, version);
        let now = common.env.clock.now();
        (request.max_bytes, request.max_wait_ms) = (plan.bytes_max, plan.max_wait_ms(now));
        request.unknown_tagged_fields.extend(crate::producer_shortages::tagged_field(&common.directories, version));
        match self.lane {
            Lane::InSync => {
                session.stamp(&mut request);
                let unsent = self.partitions().take_unsent(session.is_full());
                add_partitions(&mut request, unsent, settings.partition_bytes_max);
                if !session.is_full()
                    && version >= TAGGED_FIELDS_VERSION
                    && common.cluster.load().brokers.has_rack(common.node)
                {
                    self.mark_partitions_without_consumers(&mut request, now);
                }
            }
            Lane::CatchUp => {
                // A session would omit a partition without news, whose response decides whether it is handed over.
                (request.session_epoch, request.min_bytes) = (SESSIONLESS, 1);
                let positions = plan.positions.iter().map(|(key, position)| (*key, Some(*position)));
                add_partitions(&mut request, positions, READ_BYTES_MAX as i32);
            }
        }
        request
    }

    /// A leader with a replica selector sends each high watermark at once to a follower with a rack, unless the partition
    /// has this mark. A request names a partition after each append, which is just when the high watermark advances.
    fn mark_partitions_without_consumers(&self, request: &mut FetchRequest, now: Instant) {
        let partitions = self.partitions();
        for topic in &mut request.topics {
            for fetched in &mut topic.partitions {
                let followed = partitions.followed.get(&(TopicId(topic.topic_id.0), fetched.partition));
                if followed.is_some_and(|followed| !followed.partition.has_consumers_on_follower(now)) {
                    fetched.unknown_tagged_fields = vec![TaggedField { tag: HAS_NO_CONSUMERS, value: Bytes::new() }];
                }
            }
        }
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
