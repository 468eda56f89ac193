//! The loop of one fetcher: fetch, append what came, wait until it is safe here, fetch again. The offset of a fetch
//! tells the leader what is safe, so no record below it may be in memory alone.
use std::collections::BTreeMap;
use std::sync::Arc;

use client::{Address, Connection, ConnectionOptions};
use env::Instant;
use protocol::fetch_request::{FetchRequest, ReplicaState};
use record::Offset;

use super::session::Session;
use super::{Fetcher, Key};
use crate::Partition;
use crate::partition::Position;
use crate::watch::{Registration, Until, Waiting};

pub(super) async fn run(fetcher: Arc<Fetcher>) {
    let mut session = Session::default();
    let mut connection: Option<(Address, Connection)> = None;
    loop {
        let Wanted { positions: wanted, unsafe_ends, next_due } = fetcher.wanted();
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
        match fetcher.fetch(&open, &mut session, &wanted).await {
            Ok(()) => connection = Some((address, open)),
            Err(error) => {
                tracing::debug!(leader = fetcher.leader.0, %error, "a fetch from the leader has failed");
                session.forget();
                fetcher.delay_all();
            }
        }
    }
}

/// What the next fetch asks for.
struct Wanted {
    positions: BTreeMap<Key, Position>,
    /// Logs whose last records are not safe yet: fetched last, or appended while this node led.
    unsafe_ends: Vec<(Arc<Partition>, Offset)>,
    /// When the next partition has rested long enough.
    next_due: Instant,
}

/// Waits until everything up to these ends is safe, or can never be: the directory is offline, or the log was cut.
async fn until_safe(appended: &[(Arc<Partition>, Offset)]) {
    let waiting = Waiting::new(appended.len());
    let register = |(partition, end): &(Arc<Partition>, Offset)| {
        let registration = partition.register(Until::Durable(*end), &waiting);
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
    fn wanted(&self) -> Wanted {
        let now = self.common.env.clock.now();
        let mut wanted = Wanted { positions: BTreeMap::new(), unsafe_ends: Vec::new(), next_due: Instant::NEVER };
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

    async fn connect(&self) -> Option<(Address, Connection)> {
        let (common, address) = (&self.common, self.address()?);
        let options = ConnectionOptions {
            client_id: format!("broker-{}-fetcher-0", common.node),
            request_timeout: common.settings.request_timeout,
            ..ConnectionOptions::default()
        };
        match Connection::open(&common.env, &address, &options).await {
            Ok(connection) => Some((address, connection)),
            Err(error) => {
                tracing::debug!(leader = self.leader.0, %error, "the leader cannot be reached");
                None
            }
        }
    }

    /// One request and its answer.
    async fn fetch(
        &self,
        connection: &Connection,
        session: &mut Session,
        wanted: &BTreeMap<Key, Position>,
    ) -> Result<(), client::CallError> {
        let (common, settings) = (&self.common, &self.common.settings);
        let cluster = common.cluster.load_full();
        let version = cluster.metadata_version.fetch_version();
        let broker_epoch = cluster.brokers.epoch_of(common.node);
        let mut request = FetchRequest {
            max_wait_ms: settings.wait_max.as_millis() as i32,
            min_bytes: settings.bytes_min,
            max_bytes: settings.response_bytes_max,
            ..Default::default()
        };
        match version {
            15.. => {
                let replica_id = common.node.0;
                request.replica_state = ReplicaState { replica_id, replica_epoch: broker_epoch, ..Default::default() };
            }
            _ => request.replica_id = common.node.0,
        }
        session.ask(wanted, settings.partition_bytes_max, &mut request);
        let version = connection.version_of(protocol::ApiKey::Fetch, version..=version)?;
        let response = connection.send(&request, version, settings.request_timeout).await?.response().await?;
        self.take(connection, session, wanted, &response).await
    }
}
