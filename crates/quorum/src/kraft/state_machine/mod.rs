//! The KRaft protocol as a state machine without I/O: it takes events and the current time, and returns [`Effect`]s.
//! The rules are those of Kafka's `KafkaRaftClient`, but where Kafka would crash, this one reports an [`Anomaly`].
//!
//! Effects are executed in order. [`Effect::Save`], [`Effect::Truncate`] and [`Effect::Reset`] block all later ones
//! until they are durable. So the state machine may be ahead of its disk, but no other node learns of a vote or a
//! leader that a power loss could still undo.
mod cluster_formation;
mod describe_quorum;
mod duplicate_node_detection;
mod epoch_election;
mod epoch_recovery;
mod fetch_handler;
mod leader_state;
mod no_leader_reason;
mod output_actions;
mod poll;
mod predecessor_check;
mod request_tracker;
mod requests;
mod responses;
mod snapshots;
mod standalone_controller_startup;
mod startup_log_check;
mod static_quorum;
mod stuck_disk;
mod succession;
#[cfg(test)]
mod tests;
mod transitions;
mod voter_changes;
mod voter_probes;

use std::sync::Arc;
use std::time::Duration;

use connections::Address;
use env::Instant;
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch};

use self::cluster_formation::Discovery;
pub use self::cluster_formation::{BlockerReason, FormationBlocker, InitialVoter};
pub use self::describe_quorum::{QuorumDescription, ReplicaDescription};
use self::duplicate_node_detection::DuplicateCheck;
use self::epoch_election::EpochElection;
use self::epoch_recovery::EpochRecovery;
pub use self::fetch_handler::LEADER_LACKS_COMMITTED;
use self::leader_state::LeaderState;
pub use self::output_actions::{
    Anomaly, Append, AppendError, ControlRecord, DIVERGED_REMEDY, Effect, ElectionState, Token,
};
use self::predecessor_check::PredecessorCheck;
use self::request_tracker::{Peer, RequestTracker};
pub use self::responses::RequestFailure;
pub use self::snapshots::SnapshotVoters;
pub use self::standalone_controller_startup::Standalone;
use self::startup_log_check::StartupLogCheck;
use self::succession::Succession;
use self::voter_probes::Probes;
use super::log_offsets_and_epochs::LogView;
use super::message::{Leader, QuorumResponse};
use super::replica::ReplicaKey;
use super::voters::{Voter, VoterChange, VoterHistory, VoterSet};
use crate::planted_bugs::Mutant;

/// How many epochs `ottla quorum recover` skips after the loss of a majority. Elections never advance that far, so a
/// replica can tell a recovered log from the one that it replaces.
pub const RECOVERY_EPOCH_GAP: i32 = 1 << 20;

#[derive(Clone, Debug)]
pub struct Config {
    pub own: Voter,
    /// The name of the controller listener, through which the other replicas are reached.
    pub listener: Arc<str>,
    /// Whether this replica may become a voter, and so must sync its log before each fetch (KAFKA-17332).
    pub may_become_voter: bool,
    /// Whether an observer adds itself to the voter set (`controller.quorum.auto.join.enable`).
    pub joins: bool,
    /// Whether an observer takes the place of a voter that has its node id and another directory. This is set
    /// during a takeover, so the replica does not wait for absent voters at startup either.
    pub replaces_voter: bool,
    /// The bootstrap servers, through which the leader is discovered.
    pub bootstrap: Vec<Address>,
    /// The nodes that form the cluster together if it does not exist yet.
    pub initial_voters: Vec<InitialVoter>,
    /// The settings for a standalone start, if the configuration names no other node.
    pub standalone: Option<Standalone>,
    /// The static voter set of a Kafka cluster with kraft.version 0. It applies until the log has a voter set.
    pub static_voters: VoterSet,
    /// The configured cluster id. If it is set, this replica joins no other cluster.
    pub cluster_id: Option<Arc<str>>,
    pub timing: Timing,
    /// A random number for each process. It seeds the jitter of election timeouts, and identifies the process.
    pub seed: u64,
}

/// The timeouts and backoffs of Kafka's `controller.quorum.*` configs.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// The minimum election timeout. A random jitter of up to the same length is added.
    pub election_timeout: Duration,
    pub election_backoff_max: Duration,
    pub fetch_timeout: Duration,
    pub request_timeout: Duration,
    pub retry_backoff: Duration,
    /// The `max_wait_ms` of this replica's Fetch requests.
    pub fetch_wait: Duration,
    /// The interval between the `Identify` requests that discover other nodes.
    pub discovery_interval: Duration,
}

impl Timing {
    /// How long a voter that has just started waits for absent voters before it helps to elect a leader. The election
    /// of partition leaders follows with a wait of its own, so this one has an upper bound.
    pub fn start_wait(&self) -> Duration {
        (self.fetch_timeout * 5).min(Duration::from_secs(10))
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            election_timeout: Duration::from_secs(1),
            election_backoff_max: Duration::from_secs(1),
            fetch_timeout: Duration::from_secs(2),
            request_timeout: Duration::from_secs(2),
            retry_backoff: Duration::from_millis(20),
            fetch_wait: Duration::from_millis(500),
            discovery_interval: Duration::from_millis(100),
        }
    }
}

/// The election state, log and voter changes that were read from disk at startup.
#[derive(Clone, Debug, Default)]
pub struct RecoveredState {
    pub election: ElectionState,
    pub log: LogView,
    /// The voter changes in offset order. Those from the newest snapshot have the last offset that it covers.
    pub changes: Vec<(Offset, VoterChange)>,
}

#[derive(Debug)]
pub struct RaftStateMachine {
    config: Config,
    log: LogView,
    /// The number of log truncations and resets so far. A sync reported with another count is stale.
    truncations: u64,
    voters: VoterHistory,
    cluster_id: Option<Arc<str>>,
    discovery: Discovery,
    /// Until when a standalone controller with an empty disk waits for requests from its former cluster.
    listens_until: Option<Instant>,
    duplicate_check: DuplicateCheck,
    probes: Option<Probes>,
    /// The comparison of voters' logs after a start. `None` once this replica has caught up or given up waiting.
    start_check: Option<StartupLogCheck>,
    succession: Option<Succession>,
    epoch_recovery: EpochRecovery,
    predecessor_check: PredecessorCheck,
    epoch: LeaderEpoch,
    leader: Option<Leader>,
    voted: Option<ReplicaKey>,
    state: EpochState,
    /// The high watermark, which never decreases.
    committed: Offset,
    is_suspect: bool,
    /// A corrupt snapshot that is kept because the log starts at its end. It must not be sent to followers.
    damaged_snapshot: Option<OffsetAndEpoch>,
    /// The election state of the most recent `Effect::Save`.
    saved: ElectionState,
    peers: RequestTracker,
    rng: u64,
    effects: Vec<Effect>,
    wake_at: Instant,
    is_stopping: bool,
    /// Whether this replica was the leader when its shutdown began.
    hands_over: bool,
    is_disk_stuck: bool,
    bug: Option<Mutant>,
}

#[derive(Debug)]
enum EpochState {
    /// The replica knows no leader, or none of the leader's endpoints.
    Unattached {
        until: Instant,
    },
    /// The replica sends pre-vote requests, to find out whether it could win an election (KIP-996).
    Prospective {
        tally: EpochElection,
        until: Instant,
    },
    Candidate {
        tally: EpochElection,
        until: Instant,
    },
    Leader(Box<LeaderState>),
    /// The replica has led this epoch, and must not lead it again: it may have lost unsynced records, and would reuse
    /// their offsets within the same epoch.
    Resigned {
        until: Instant,
        notified: Vec<BrokerId>,
        successors: Vec<ReplicaKey>,
    },
    Follower(FollowerState),
}

#[derive(Debug)]
struct FollowerState {
    until: Instant,
    has_fetched: bool,
    /// Whether the leader has sent EndQuorumEpoch. Its earlier Fetch responses may arrive after that.
    has_leader_resigned: bool,
    /// When to check next whether this replica must update or add its entry in the voter set.
    update_at: Instant,
    /// With kraft.version 0, whether the leader has acknowledged this replica's UpdateRaftVoter request.
    has_updated: bool,
    download: Option<Download>,
    /// The high watermark in the leader's last Fetch response.
    leader_committed: Option<Offset>,
}

#[derive(Clone, Copy, Debug)]
struct Download {
    id: OffsetAndEpoch,
    position: i64,
    /// Whether a snapshot chunk is being written to disk.
    is_storing: bool,
}

impl RaftStateMachine {
    pub fn new(config: Config, start: RecoveredState, now: Instant) -> Self {
        Self::with_bug(config, start, now, None)
    }

    pub(crate) fn with_bug(mut config: Config, start: RecoveredState, now: Instant, bug: Option<Mutant>) -> Self {
        if config.bootstrap.is_empty() {
            let others = config.initial_voters.iter().filter(|voter| voter.id != config.own.key.id);
            config.bootstrap = others.map(|voter| voter.address.clone()).collect();
        }
        let mut voters = VoterHistory::default();
        start.changes.iter().for_each(|(offset, change)| voters.note(*offset, change));
        let committed = start.log.snapshots.last().map_or(Offset::ZERO, |newest| newest.offset);
        let ElectionState { epoch, leader, voted, is_suspect, cluster_id, .. } = start.election.clone();
        let mut machine = Self {
            peers: RequestTracker::new(config.timing.retry_backoff),
            rng: config.seed,
            discovery: Discovery::new(&config),
            listens_until: None,
            duplicate_check: DuplicateCheck::new(&config),
            probes: None,
            start_check: None,
            succession: None,
            epoch_recovery: EpochRecovery::default(),
            predecessor_check: PredecessorCheck::default(),
            log: start.log,
            truncations: 0,
            voters,
            cluster_id,
            epoch,
            leader: None,
            voted,
            state: EpochState::Unattached { until: now },
            committed,
            is_suspect,
            damaged_snapshot: None,
            saved: start.election,
            effects: Vec::new(),
            wake_at: now,
            is_stopping: false,
            hands_over: false,
            is_disk_stuck: false,
            bug,
            config,
        };
        machine.apply_static_voters();
        machine.begin(leader, now);
        machine
    }

    /// Removes and returns the effects that the driver must execute next.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// When to call [`Self::tick`] at the latest.
    pub fn wake_at(&self) -> Instant {
        self.wake_at
    }

    pub fn tick(&mut self, now: Instant) {
        self.poll(now);
    }

    /// Reports that the log is synced up to `end`. The report is ignored if `truncations` shows that it is stale.
    pub fn synced(&mut self, truncations: u64, end: Offset, now: Instant) {
        if truncations != self.truncations {
            return;
        }
        self.log.durable_end = self.log.durable_end.max(end.min(self.log.end));
        self.note_cluster();
        self.maybe_trust();
        self.own_end_moved(now);
        self.poll(now);
    }

    /// Appends one batch of `records` records, if this replica is the leader of `epoch` and the log end offset is
    /// `expected`. Returns the batch's base offset.
    pub fn propose(
        &mut self,
        epoch: LeaderEpoch,
        expected: Offset,
        records: usize,
        now: Instant,
    ) -> Result<Offset, AppendError> {
        let leads = matches!(&self.state, EpochState::Leader(leading) if !leading.is_resigning) && !self.is_stopping;
        if !leads || epoch != self.epoch {
            return Err(AppendError::NotLeader { epoch: self.epoch });
        }
        let base = self.log.end;
        if base != expected {
            return Err(AppendError::Moved { next: base });
        }
        self.log.append(epoch, base + records as i64);
        self.log.has_records = true;
        self.effects.push(Effect::Append(Append::Proposed { base, epoch }));
        self.log_grew(now);
        self.poll(now);
        Ok(base)
    }

    /// Gives up the leadership of `epoch`, if this replica still has it.
    pub fn resign(&mut self, epoch: LeaderEpoch, now: Instant) {
        if let EpochState::Leader(leading) = &mut self.state
            && epoch == self.epoch
        {
            leading.is_resigning = true;
            self.poll(now);
        }
    }

    /// Begins a graceful shutdown: a leader resigns, and no new elections or fetches are started.
    pub fn stop(&mut self, now: Instant) {
        self.is_stopping = true;
        self.hands_over |= matches!(&self.state, EpochState::Leader(leading) if !leading.is_alone());
        self.poll(now);
    }

    /// Whether the shutdown can complete. As in Kafka, a leader waits until it knows its successor, which may need
    /// its vote: Kafka's other voters reject a pre-vote even after EndQuorumEpoch.
    pub fn may_end(&self) -> bool {
        let has_told = match &self.state {
            EpochState::Leader(_) => false,
            EpochState::Follower(_) => true,
            _ if self.hands_over => false,
            EpochState::Resigned { notified, .. } => {
                self.voters.latest().iter().all(|voter| self.is_own(voter.key.id) || notified.contains(&voter.key.id))
            }
            _ => true,
        };
        self.is_stopping && has_told
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The leader of the current epoch with its endpoints, if it is known.
    pub fn leader(&self) -> Option<&Leader> {
        self.leader.as_ref()
    }

    /// The start offset of the current epoch, or `None` if this replica is not the leader.
    pub fn leads_from(&self) -> Option<Offset> {
        match &self.state {
            EpochState::Leader(leading) => Some(leading.epoch_start),
            _ => None,
        }
    }

    /// Kafka's name of the present state.
    pub fn state_name(&self) -> &'static str {
        match self.state {
            EpochState::Unattached { .. } => "unattached",
            EpochState::Prospective { .. } => "prospective",
            EpochState::Candidate { .. } => "candidate",
            EpochState::Leader(_) => "leader",
            EpochState::Resigned { .. } => "resigned",
            EpochState::Follower(_) if self.is_voter() => "follower",
            EpochState::Follower(_) => "observer",
        }
    }

    pub fn log(&self) -> &LogView {
        &self.log
    }

    pub fn committed(&self) -> Offset {
        self.committed
    }

    pub fn voters(&self) -> &VoterSet {
        self.voters.latest()
    }

    pub fn kraft_version(&self) -> i16 {
        self.voters.kraft_version()
    }

    pub fn is_voter(&self) -> bool {
        self.voters.latest().contains(self.config.own.key)
    }

    /// The node that this one has voted for in this epoch. A leader has voted for itself.
    pub fn voted_id(&self) -> Option<BrokerId> {
        match self.state {
            EpochState::Leader(_) => Some(self.config.own.key.id),
            _ => self.voted.map(|voted| voted.id),
        }
    }

    pub fn is_suspect(&self) -> bool {
        self.is_suspect
    }

    pub fn cluster_id(&self) -> Option<&Arc<str>> {
        self.cluster_id.as_ref()
    }

    /// Whether this replica is a follower that has all records which its leader has reported as committed.
    fn is_caught_up(&self) -> bool {
        let EpochState::Follower(follower) = &self.state else { return false };
        follower.leader_committed.is_some_and(|committed| committed <= self.log.end)
    }

    fn is_own(&self, id: BrokerId) -> bool {
        id == self.config.own.key.id
    }

    fn report_anomaly(&mut self, anomaly: Anomaly) {
        self.effects.push(Effect::Anomaly(anomaly));
    }

    /// Reports an anomaly in a peer's response, unless the peer's address is no longer known.
    fn report_peer_anomaly(&mut self, peer: Peer, anomaly: impl FnOnce(Address) -> Anomaly) {
        if let Some(at) = self.address_of(peer) {
            self.report_anomaly(anomaly(at));
        }
    }

    fn respond(&mut self, token: Token, response: QuorumResponse) {
        self.effects.push(Effect::Respond { token, response });
    }

    /// A random number below `bound` (SplitMix64).
    fn random_below(&mut self, bound: u64) -> u64 {
        self.rng = self.rng.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.rng;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((u128::from(mixed ^ (mixed >> 31)) * u128::from(bound)) >> 64) as u64
    }

    /// Whether a test has planted this bug. Always false outside of tests.
    fn has(&self, bug: Mutant) -> bool {
        cfg!(test) && self.bug == Some(bug)
    }
}
