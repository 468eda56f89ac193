//! One node's part in the metadata quorum, as the controller above, other nodes and people see it.
mod driver;
mod events;
mod fetched_batches;
mod network;
mod problem_log;
mod queued_effect;
mod request_handlers;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{Address, Links};
use env::{Env, Next, Worker};
use protocol::{MetadataRecord, Uuid};
use record::{BatchView, BrokerId, LeaderEpoch, Offset, OffsetAndEpoch, Timestamp};
use tokio::sync::oneshot;

use self::driver::{Driver, Phase};
pub use self::events::{Event, Events, SnapshotStream};
pub use self::network::{Network, ReceivedResponse, SocketNetwork};
use self::queued_effect::EventPayload;
use super::message::Leader;
use super::records;
use super::replica::{Endpoints, ReplicaKey};
use super::state_machine::{AppendError, Config, FormationBlocker, InitialVoter, RaftStateMachine, Standalone, Timing};
use super::store::{self, BATCH_BYTES_MAX, OpenError, OpenedStore, SnapshotRecords, SnapshotWriter};
use super::voters::{Voter, VoterSet};

/// Who this node is, and how it finds the others.
#[derive(Clone, Debug)]
pub struct Settings {
    pub node_id: BrokerId,
    /// This node's addresses by the names of their listeners. The controllers' listener must be among them.
    pub endpoints: Vec<(String, Address)>,
    /// The first of `controller.listener.names`: the other nodes are reached through their listener of that name.
    pub listener: String,
    /// This node has the controller's role, so it may become a voter at any time.
    pub is_controller: bool,
    /// This node makes itself a voter (`controller.quorum.auto.join.enable`).
    pub joins: bool,
    pub members: Members,
    /// The only cluster that this node takes part in (`ottla.cluster.id`).
    pub cluster_id: Option<String>,
    pub timing: Timing,
}

/// How to find the other members.
#[derive(Clone, Debug)]
pub enum Members {
    /// The configuration names no other node.
    Standalone(Standalone),
    /// The nodes that found a cluster together, or know the one that exists. A node alone names itself.
    InitialVoters(Vec<InitialVoter>),
    /// Nodes that know the cluster (`controller.quorum.bootstrap.servers`).
    BootstrapServers(Vec<Address>),
    /// The voters of a Kafka cluster with kraft.version 0, as all of its nodes have them in their configuration. Such a
    /// cluster is never founded here.
    Static(Vec<InitialVoter>),
}

/// Cheap to clone; every clone is the same quorum.
#[derive(Clone)]
pub struct Quorum {
    driver: Arc<Driver>,
    own: ReplicaKey,
}

/// What this node is in the quorum now, and how far its log reaches.
#[derive(Clone, Debug, PartialEq)]
pub struct Role {
    pub epoch: LeaderEpoch,
    pub leader_id: Option<BrokerId>,
    pub leader_endpoints: Endpoints,
    pub leads: bool,
    /// The node that this one has voted for in this epoch.
    pub voted_id: Option<BrokerId>,
    /// Kafka's name of the state.
    pub state: &'static str,
    pub log_end: Offset,
    /// Everything below is committed, as far as this node knows.
    pub committed: Offset,
}

/// Why records were refused. None of them will ever be committed.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ProposeError {
    /// Kafka's nodes cannot read the record: it would end their processes, and again at each start.
    BadRecord {
        index: usize,
        reason: String,
    },
    Empty,
    /// The log ends at another offset now.
    Moved {
        next: Offset,
    },
    NotLeader {
        epoch: LeaderEpoch,
    },
    Offline,
    TooLarge {
        size_bytes: usize,
    },
}

/// A batch that is in the log and not yet committed.
pub struct Proposal {
    driver: Arc<Driver>,
    pub base: Offset,
    pub end: OffsetAndEpoch,
}

/// Nobody can say whether the proposal will be committed: another leader decides.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct OutcomeUnknown;

/// How long a leader that closes waits for the others to hear of it.
const CLOSE_WITHIN: Duration = Duration::from_millis(500);

impl Quorum {
    /// Opens `directory`, or makes it, reads votes, snapshots and log, and begins to take part. Nothing else is touched.
    pub async fn open(env: &Env, directory: &Path, settings: Settings) -> Result<(Quorum, Events), OpenError> {
        let network = SocketNetwork::new(env, settings.node_id, &settings.listener, Links::default());
        Self::open_with(env, directory, settings, Arc::new(network)).await
    }

    /// As [`Self::open`], with another way to the other nodes.
    pub async fn open_with(
        env: &Env,
        directory: &Path,
        settings: Settings,
        network: Arc<dyn Network>,
    ) -> Result<(Quorum, Events), OpenError> {
        let others = match &settings.members {
            Members::InitialVoters(initial_voters) | Members::Static(initial_voters) => initial_voters.len() > 1,
            Members::BootstrapServers(_) => true,
            Members::Standalone(_) => false,
        };
        let (response, opened) = oneshot::channel();
        let (directory, node_id) = (directory.to_owned(), settings.node_id);
        let opening =
            OpenWorker { env: env.clone(), directory: directory.clone(), node_id, others, response: Some(response) };
        env.spawn.worker("quorum-open", Box::new(opening));
        let gone =
            |_| OpenError::Io { directory: directory.display().to_string(), error: "the start was aborted".to_owned() };
        let OpenedStore { store, start, directory_id } = opened.await.map_err(gone)??;
        let config = settings.config(directory_id, env.rng.next_u64());
        let own = config.own.key;
        let request_timeout = config.timing.request_timeout;
        let machine = RaftStateMachine::new(config, start, env.clock.now());
        let driver = Driver::new(env, store, network, request_timeout, machine);
        Ok((Quorum { driver: driver.clone(), own }, Events::new(driver)))
    }

    /// Appends one atomic batch, if this node leads in `epoch` and the log ends at `expected`. The controller must know
    /// the offsets of its records before it makes them.
    pub fn propose(&self, epoch: LeaderEpoch, expected: Offset, records: Vec<Bytes>) -> Result<Proposal, ProposeError> {
        check_records(&records)?;
        let now = Timestamp(self.driver.env.clock.wall_ms());
        let bytes = records::data_batch(expected, epoch, now, &records);
        if self.driver.state.lock().phase != Phase::Running {
            return Err(ProposeError::Offline);
        }
        let payload = EventPayload { proposed: bytes, ..EventPayload::default() };
        let taken = self.driver.event(payload, |machine, now| machine.propose(epoch, expected, records.len(), now));
        let base = taken.map_err(|error| match error {
            AppendError::Moved { next } => ProposeError::Moved { next },
            AppendError::NotLeader { epoch } => ProposeError::NotLeader { epoch },
        })?;
        let end = OffsetAndEpoch { epoch, offset: base + records.len() as i64 };
        Ok(Proposal { driver: self.driver.clone(), base, end })
    }

    /// Gives up the leadership of `epoch`: the controller here cannot go on, and another node is to lead.
    pub fn resign(&self, epoch: LeaderEpoch) {
        self.driver.event(EventPayload::default(), |machine, now| machine.resign(epoch, now));
    }

    /// The directory of the metadata log, for the monitor of its disk.
    pub fn directory(&self) -> &storage::LogDir {
        self.driver.store.directory()
    }

    /// Says whether the disk of the metadata log is stuck. Meanwhile a follower goes on reading the log into memory.
    pub fn set_disk_stuck(&self, is_stuck: bool) {
        if self.driver.state.lock().machine.is_disk_stuck() != is_stuck {
            self.driver.event(EventPayload::default(), |machine, now| machine.set_disk_stuck(is_stuck, now));
        }
    }

    pub fn role(&self) -> Role {
        let state = self.driver.state.lock();
        let machine = &state.machine;
        let leader: Option<&Leader> = machine.leader();
        Role {
            epoch: machine.epoch(),
            leader_id: leader.map(|leader| leader.id),
            leader_endpoints: leader.map_or_else(Endpoints::default, |leader| leader.endpoints.clone()),
            leads: machine.leads_from().is_some(),
            voted_id: machine.voted_id(),
            state: machine.state_name(),
            log_end: machine.log().end,
            committed: machine.committed(),
        }
    }

    /// The id of the directory `metadata/`. With another directory this node would be another voter.
    pub fn directory_id(&self) -> Uuid {
        self.own.directory_id
    }

    /// `None` until this node has a committed record of the cluster. From then on its data directories belong to the
    /// cluster.
    pub fn cluster_id(&self) -> Option<String> {
        let state = self.driver.state.lock();
        let is_known = state.machine.committed() > Offset::ZERO;
        state.machine.cluster_id().filter(|_| is_known).map(|id| id.to_string())
    }

    pub fn kraft_version(&self) -> i16 {
        self.driver.state.lock().machine.kraft_version()
    }

    pub fn voters(&self) -> VoterSet {
        self.driver.state.lock().machine.voters().clone()
    }

    /// Whom a node without a cluster waits for.
    pub fn waiting(&self) -> Vec<FormationBlocker> {
        self.driver.state.lock().machine.waiting()
    }

    /// Why this node has no leader, or why a replica cannot follow it, in words that name the remedy.
    pub fn notice(&self) -> Option<String> {
        let (state, now) = (self.driver.state.lock(), self.driver.env.clock.now());
        let stall = state.problems.stall(now).map(str::to_owned);
        stall.or_else(|| state.machine.notice(now).map(|notice| notice.to_string()))
    }

    /// Why this node takes no part in the quorum any more.
    pub fn failure(&self) -> Option<String> {
        match &self.driver.state.lock().phase {
            Phase::Failed(reason) => Some(reason.clone()),
            Phase::Running | Phase::Closed => None,
        }
    }

    /// Whether this node may have lost acknowledged records. It does not vote until it has caught up.
    pub fn is_suspect(&self) -> bool {
        self.driver.state.lock().machine.is_suspect()
    }

    /// Writes a snapshot in the background. `pieces` are the values of the records that stand for everything below
    /// `at`, which must be the end of a batch that was given out. The quorum adds its own records. Does nothing while
    /// another snapshot is being written, or if there is a newer one.
    pub fn take_snapshot(&self, at: OffsetAndEpoch, records: SnapshotRecords) {
        let voters = {
            let mut state = self.driver.state.lock();
            let voters = state.machine.may_snapshot(at).filter(|_| !state.is_snapshotting);
            state.is_snapshotting |= voters.is_some();
            voters
        };
        let Some(voters) = voters else { return };
        let driver = self.driver.clone();
        let mut records = Some(records);
        let mut writing: Option<SnapshotWriter> = None;
        self.driver.store.io_thread.submit(move || {
            let step = match (&mut writing, records.take()) {
                (None, Some(records)) => last_record(&driver, at).and_then(|last_record| {
                    let now = Timestamp(driver.env.clock.wall_ms());
                    writing =
                        Some(SnapshotWriter::begin(&driver.store.snapshots, at, &voters, last_record, now, records)?);
                    Ok(false)
                }),
                (Some(writing), _) => writing.advance(),
                (None, None) => unreachable!("the first step has them"),
            };
            let finished = match step {
                Ok(false) => return false,
                Ok(true) => writing.as_ref().expect("it was written").part().finish(),
                Err(error) => Err(error),
            };
            if let Err(error) = &finished {
                tracing::warn!(%error, "a snapshot of the metadata cannot be written");
                writing.iter().for_each(|writing| writing.part().abandon());
            }
            let mut state = driver.state.lock();
            state.is_snapshotting = false;
            if finished.is_ok() {
                drop(state);
                driver.event(EventPayload::default(), |machine, now| machine.snapshot_taken(at, now));
            }
            true
        });
    }

    /// Hands its leadership over, if it has one, and ends. The log is left so that a start has nothing to repair.
    pub async fn close(&self) {
        self.driver.event(EventPayload::default(), |machine, now| machine.stop(now));
        let until = self.driver.env.clock.now() + CLOSE_WITHIN;
        loop {
            let changed = self.driver.changed.notified();
            let mut changed = std::pin::pin!(changed);
            changed.as_mut().enable();
            {
                let state = self.driver.state.lock();
                if state.machine.may_end() || state.phase != Phase::Running {
                    break;
                }
            }
            let soon = self.driver.env.clock.now() + Duration::from_millis(5);
            tokio::select! {
                biased;
                () = changed => {}
                () = self.driver.env.clock.sleep_until(soon) => {}
            }
            if self.driver.env.clock.now() >= until {
                break;
            }
        }
        self.driver.close();
        self.driver.store.close().await;
    }
}

/// The time of the record before `at`, which must be the end of a batch.
fn last_record(driver: &Driver, at: OffsetAndEpoch) -> std::io::Result<Timestamp> {
    let invalid = |reason: String| std::io::Error::new(std::io::ErrorKind::InvalidInput, reason);
    let read = driver.store.read_blocking(at.offset - 1, at.offset).map_err(|error| invalid(error.to_string()))?;
    let batch = BatchView::parse(&read).map_err(|error| invalid(error.to_string()))?;
    match batch.next_offset() == at.offset {
        true => Ok(batch.max_timestamp()),
        false => Err(invalid(format!("no batch ends at {}", at.offset))),
    }
}

fn check_records(records: &[Bytes]) -> Result<(), ProposeError> {
    if records.is_empty() {
        return Err(ProposeError::Empty);
    }
    let size_bytes: usize = records.iter().map(Bytes::len).sum();
    // Room for the fields around each record.
    if size_bytes + records.len() * 32 > BATCH_BYTES_MAX {
        return Err(ProposeError::TooLarge { size_bytes });
    }
    for (index, record) in records.iter().enumerate() {
        MetadataRecord::decode(record).map_err(|error| ProposeError::BadRecord { index, reason: error.to_string() })?;
    }
    Ok(())
}

impl Proposal {
    /// Waits until the batch is committed, or until nobody can say any more whether it will be.
    pub async fn committed(self) -> Result<(), OutcomeUnknown> {
        loop {
            let changed = self.driver.changed.notified();
            let mut changed = std::pin::pin!(changed);
            changed.as_mut().enable();
            {
                let state = self.driver.state.lock();
                let machine = &state.machine;
                let leads = machine.leads_from().is_some() && machine.epoch() == self.end.epoch;
                if leads && machine.committed() >= self.end.offset {
                    return Ok(());
                }
                if !leads || state.phase != Phase::Running {
                    return Err(OutcomeUnknown);
                }
            }
            changed.await;
        }
    }
}

impl Settings {
    fn config(self, directory_id: Uuid, seed: u64) -> Config {
        let Settings { node_id, endpoints, listener, is_controller, joins, members, cluster_id, timing } = self;
        let key = ReplicaKey::new(node_id, directory_id);
        let standalone = if let Members::Standalone(standalone) = members { Some(standalone) } else { None };
        let (initial_voters, bootstrap, static_voters) = match members {
            Members::Standalone(_) => Default::default(),
            Members::InitialVoters(initial_voters) => (initial_voters, Vec::new(), VoterSet::default()),
            Members::BootstrapServers(bootstrap) => (Vec::new(), bootstrap, VoterSet::default()),
            Members::Static(voters) => {
                let bootstrap = voters.iter().map(|voter| voter.address.clone()).collect();
                let voter = |voter: InitialVoter| Voter {
                    key: ReplicaKey::new(voter.id, Uuid::ZERO),
                    endpoints: Endpoints::new([(listener.clone(), voter.address)]),
                    kraft_versions: 0..=0,
                };
                (Vec::new(), bootstrap, VoterSet::new(voters.into_iter().map(voter)))
            }
        };
        Config {
            own: Voter { key, endpoints: Endpoints::new(endpoints), kraft_versions: 0..=1 },
            listener: listener.into(),
            may_become_voter: is_controller,
            joins: joins && is_controller,
            bootstrap,
            initial_voters,
            standalone,
            static_voters,
            cluster_id: cluster_id.map(Arc::from),
            timing,
            seed,
        }
    }
}

struct OpenWorker {
    env: Env,
    directory: std::path::PathBuf,
    node_id: BrokerId,
    others: bool,
    response: Option<oneshot::Sender<Result<OpenedStore, OpenError>>>,
}

impl Worker for OpenWorker {
    fn step(&mut self) -> Next {
        if let Some(response) = self.response.take() {
            // Whoever asked may have given up.
            let _ = response.send(store::open(&self.env, &self.directory, self.node_id, self.others));
        }
        Next::Stop
    }
}

impl std::fmt::Display for ProposeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            ProposeError::BadRecord { index, reason } => write!(f, "record {index} is not a metadata record: {reason}"),
            ProposeError::Empty => f.write_str("a batch needs at least one record"),
            ProposeError::Moved { next } => write!(f, "the metadata log ends at {next} now"),
            ProposeError::NotLeader { epoch } => write!(f, "this node does not lead epoch {epoch}"),
            ProposeError::Offline => f.write_str("the metadata log is offline"),
            ProposeError::TooLarge { size_bytes } => {
                write!(f, "a batch of {size_bytes} bytes is too large: Kafka's limit is {BATCH_BYTES_MAX}")
            }
        }
    }
}

impl std::error::Error for ProposeError {}
