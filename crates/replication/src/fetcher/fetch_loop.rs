//! The replica fetcher's loop: fetch, append, wait until the records are durable, and fetch again. The leader treats
//! all records below the fetch offset as durable on this follower.
use std::collections::BTreeMap;
use std::sync::Arc;

use client::{Address, Attempt, Connection, ConnectionOptions};
use env::Instant;
use protocol::fetch_request::{FetchRequest, ReplicaState};
use record::{BrokerId, Offset};

use super::session::FetchSessionHandler;
use super::{FetchSettings, Fetcher, PartitionKey};
use crate::Partition;
use crate::partition::FetchPosition;
use crate::purgatory::{DelayedRequest, Registration, WaitCondition};

const PURPOSE: &str = "replica-fetcher";

pub(super) async fn run(fetcher: Arc<Fetcher>) {
    let mut session = FetchSessionHandler::default();
    let mut connection: Option<(Address, Connection)> = None;
    loop {
        let FetchPlan { positions: wanted, unsafe_ends, next_due } = fetcher.wanted();
        if !unsafe_ends.is_empty() {
            until_safe(&unsafe_ends).await;
            continue;
        }
        if wanted.is_empty() {
            let clock = &fetcher.common.env.clock;
            tokio::select! { biased;
                () = fetcher.changed.notified() => {}
                () = clock.sleep_until(next_due) => {}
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
        match fetcher.fetch(&open, &attempt, &mut session, &wanted).await {
            Ok(()) => connection = Some((address, open)),
            Err(error) => {
                attempt.failed(&error);
                session.forget();
                fetcher.delay_all();
            }
        }
    }
}

/// The partitions and offsets of the next Fetch request.
struct FetchPlan {
    positions: BTreeMap<PartitionKey, FetchPosition>,
    /// Logs whose last records are not durable yet, with their end offsets. The next Fetch waits for them.
    unsafe_ends: Vec<(Arc<Partition>, Offset)>,
    /// The earliest time at which a partition's backoff ends.
    next_due: Instant,
}

/// Waits until the logs are durable up to these offsets, or never will be because a log is offline or was truncated.
async fn until_safe(appended: &[(Arc<Partition>, Offset)]) {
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
    fn wanted(&self) -> FetchPlan {
        let now = self.common.env.clock.now();
        let mut wanted = FetchPlan { positions: BTreeMap::new(), unsafe_ends: Vec::new(), next_due: Instant::NEVER };
        for (key, followed) in self.followed.lock().iter() {
            if followed.due > now {
                wanted.next_due = wanted.next_due.min(followed.due);
            } else if let Some(position) = followed.partition.position(followed.epoch) {
                if !followed.partition.is_safe_up_to(position.from) {
                    wanted.unsafe_ends.push((followed.partition.clone(), position.from));
                }
                wanted.positions.insert(*key, position);
            }
        }
        wanted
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
        let options = ConnectionOptions {
            client_id: format!("broker-{}-fetcher-0", common.node),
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

    /// Returns when the leader has moved to another address, or no longer leads any partition that this node follows.
    async fn until_not_needed(&self, address: &Address) {
        while self.address().as_ref() == Some(address) && !self.followed.lock().is_empty() {
            self.changed.notified().await;
        }
    }

    /// Sends one Fetch request and handles its response.
    async fn fetch(
        &self,
        connection: &Connection,
        attempt: &Attempt,
        session: &mut FetchSessionHandler,
        wanted: &BTreeMap<PartitionKey, FetchPosition>,
    ) -> Result<(), client::CallError> {
        let (common, settings) = (&self.common, &self.common.settings);
        let cluster = common.cluster.load_full();
        let version = cluster.metadata_version.fetch_version();
        let mut request = empty_request(settings, common.node, cluster.brokers.epoch_of(common.node), version);
        session.build_request(wanted, settings.partition_bytes_max, &mut request);
        let version = connection.version_of(protocol::ApiKey::Fetch, version..=version)?;
        let response = connection.send(&request, version, settings.request_timeout).await?.response().await?;
        self.handle_response(connection, attempt, session, wanted, &response).await
    }
}

/// Builds a follower's Fetch request without any partitions.
fn empty_request(settings: &FetchSettings, node: BrokerId, broker_epoch: i64, version: i16) -> FetchRequest {
    let mut request = FetchRequest {
        max_wait_ms: settings.wait_max.as_millis() as i32,
        min_bytes: settings.bytes_min,
        max_bytes: settings.response_bytes_max,
        ..Default::default()
    };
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
mod tests {
    use metadata::MetadataVersion;
    use protocol::Message;
    use record::{LeaderEpoch, TopicId};

    use super::super::response::offset_request;
    use super::*;

    /// The versions of Fetch and ListOffsets are chosen by `metadata.version`, not by what the leader supports.
    #[test]
    fn the_requests_of_a_follower_can_be_encoded_at_every_metadata_version() {
        let (leader_epoch, last_epoch) = (LeaderEpoch(3), Some(LeaderEpoch(2)));
        let position = FetchPosition { leader_epoch, from: Offset(9), last_epoch, log_start: Offset(4) };
        for level in MetadataVersion::OLDEST.level()..=MetadataVersion::NEWEST.level() {
            let metadata_version = MetadataVersion::of_level(level).unwrap();
            let (mut session, version) = (FetchSessionHandler::default(), metadata_version.fetch_version());
            // The second request of the session forgets the partition of the first.
            for partition in [0, 1] {
                let mut request = empty_request(&FetchSettings::default(), BrokerId(1), 7, version);
                session.build_request(&BTreeMap::from([((TopicId([1; 16]), partition), position)]), 100, &mut request);
                session.answered(5);
                assert_eq!(request.encode(version, &mut Vec::new()), Ok(()), "Fetch at level {level}");
            }
            let request = offset_request(BrokerId(1), "letters", 0, leader_epoch, -2);
            let encoded = request.encode(metadata_version.list_offsets_version(), &mut Vec::new());
            assert_eq!(encoded, Ok(()), "ListOffsets at level {level}");
        }
    }
}
