//! How a cluster begins without a format step. The founders ask one another who is there. Once all see the same
//! founders, the cluster's id follows from these, and the founder with the smallest node id asks for the votes of all.
//! From then on a majority is enough. A node that finds a cluster joins it instead.
//!
//! A majority could not found a cluster safely: two of three disks may be new while the third has everything.
use std::sync::Arc;

use client::Address;
use env::Instant;
use protocol::Uuid;
use record::{BrokerId, Offset};
use sha2::{Digest, Sha256};

use super::planted_bugs::Bug;
use super::request_tracker::{Peer, RequestKind};
use super::responses::NextRequest;
use super::{Anomaly, Config, Effect, EpochState, RaftStateMachine};
use crate::kraft::log_view::LogView;
use crate::kraft::message::{Identity, RequestBody};
use crate::kraft::replica::{Endpoints, ReplicaKey};
use crate::kraft::voters::{BEFORE_THE_LOG, Voter, VoterChange, VoterHistory, VoterSet};

/// One of the nodes of `controller.quorum.voters`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct InitialVoter {
    pub id: BrokerId,
    pub address: Address,
}

/// Why there is no cluster yet: what is wrong at the address of one founder.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct FormationBlocker {
    pub address: Address,
    pub reason: BlockerReason,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum BlockerReason {
    NoResponse,
    /// The configuration names another node for this address.
    OtherNode {
        replica: ReplicaKey,
    },
    /// The node belongs to a cluster that is not ours.
    OtherCluster {
        cluster_id: Arc<str>,
    },
    /// The node is not a founder either, and has no cluster to join.
    NoCluster,
    /// The node does not see the same founders as this one.
    SeesOthers {
        seen: Vec<ReplicaKey>,
    },
}

#[derive(Debug)]
pub(super) struct Discovery {
    targets: Vec<DiscoveryTarget>,
    next_at: Instant,
}

#[derive(Clone, Debug)]
struct DiscoveryTarget {
    /// The founder that should be at this address. `None` for an address that is not a founder's.
    id: Option<BrokerId>,
    address: Address,
    identity: Option<Identity>,
}

/// A node that knows its cluster looks around this many times less often.
const SLOWDOWN: u32 = 10;

impl Discovery {
    pub fn new(config: &Config) -> Self {
        let listed = config.initial_voters.iter().map(|voter| (Some(voter.id), &voter.address));
        let others = config.bootstrap.iter().filter(|_| config.initial_voters.is_empty()).map(|at| (None, at));
        let targets = listed.chain(others).map(|(id, at)| DiscoveryTarget { id, address: at.clone(), identity: None });
        Self { targets: targets.collect(), next_at: Instant::default() }
    }

    pub fn address(&self, target: usize) -> Option<&Address> {
        self.targets.get(target).map(|target| &target.address)
    }

    fn named(&self) -> impl Iterator<Item = &Arc<str>> {
        self.targets.iter().filter_map(|target| target.identity.as_ref()?.cluster_id.as_ref())
    }

    /// The replicas that answer at the founders' addresses. A node that cannot reach its own address counts as seen if
    /// another one sees it there.
    fn seen(&self, own: ReplicaKey) -> Vec<ReplicaKey> {
        let at_target = |target: &DiscoveryTarget| {
            let key = target.identity.as_ref().and_then(|identity| identity.own);
            let others = || self.targets.iter().filter_map(|target| target.identity.as_ref());
            let is_seen = target.id == Some(own.id) && others().any(|identity| identity.seen.contains(&own));
            key.or(is_seen.then_some(own)).filter(|key| Some(key.id) == target.id)
        };
        let mut seen: Vec<ReplicaKey> = self.targets.iter().filter_map(at_target).collect();
        seen.sort_unstable();
        seen
    }
}

/// The id of the cluster that these founders begin: 16 bytes of SHA-256 over their ids and directories, written as
/// Kafka writes ids. `initial_voters` must be sorted, so that all founders get the same id.
pub(super) fn cluster_id_of(initial_voters: &[ReplicaKey]) -> Arc<str> {
    let mut hash = Sha256::new();
    for voter in initial_voters {
        hash.update(voter.id.0.to_be_bytes());
        hash.update(voter.directory_id.0);
    }
    let mut digest = hash.finalize();
    loop {
        let id = Uuid(digest[..16].try_into().expect("a digest has 32 bytes")).to_string();
        // A command line would take an id that begins with a hyphen for an option.
        if !id.starts_with('-') {
            return id.into();
        }
        digest = Sha256::digest(digest);
    }
}

impl RaftStateMachine {
    /// What this node tells whoever asks which node and which cluster is here.
    pub fn identity(&self) -> Identity {
        let own = self.config.own.key;
        let cluster_id = self.cluster_id.clone().filter(|_| self.log.end > Offset::ZERO);
        let (process, log) = (Some(self.duplicate_check.process()), Some(self.log_report()));
        Identity { own: Some(own), process, cluster_id, seen: self.discovery.seen(own), log }
    }

    /// This replica knows no leader, or no address of it.
    pub(super) fn has_no_reachable_leader(&self) -> bool {
        matches!(
            self.state,
            EpochState::Unattached { .. } | EpochState::Prospective { .. } | EpochState::Candidate { .. }
        )
    }

    pub(super) fn is_log_empty(&self) -> bool {
        self.log.end == Offset::ZERO
    }

    /// The founders have found one another, and none of them has a log yet.
    pub(super) fn is_forming(&self) -> bool {
        self.is_log_empty() && self.voters.latest_offset() == Some(BEFORE_THE_LOG)
    }

    /// Founders need all votes: a majority of empty logs proves nothing.
    pub(super) fn needs_all_votes(&self) -> bool {
        self.is_forming()
    }

    /// Only one of the founders tries, so that they do not outvote each other.
    pub(super) fn may_form(&self) -> bool {
        !self.is_forming() || self.voters.latest().iter().next().is_some_and(|first| self.is_own(first.key.id))
    }

    /// At the start: finds out which cluster this node belongs to, as far as it can know.
    pub(super) fn begin_cluster(&mut self, now: Instant) {
        if !self.is_log_empty() {
            // The id is saved after the first batch. If the process ended between the two, the same id is found again.
            let derive = |voters: &VoterSet| cluster_id_of(&voters.iter().map(|voter| voter.key).collect::<Vec<_>>());
            let given = self.config.cluster_id.clone();
            self.cluster_id = self.cluster_id.take().or(given).or_else(|| Some(derive(self.voters.latest())));
            return;
        }
        let own = self.config.own.key;
        if let Some(standalone) = self.config.standalone.filter(|standalone| !standalone.listen_for.is_zero()) {
            self.listens_until = Some(now + standalone.listen_for);
        } else if self.config.standalone.is_some()
            || matches!(&self.config.initial_voters[..], [only] if self.is_own(only.id))
        {
            self.adopt_initial_voters(vec![own], now);
        } else if self.config.initial_voters.is_empty() {
            self.cluster_id = self.cluster_id.take().or(self.config.cluster_id.clone());
        }
    }

    /// Asks who is at each known address, if that is due and may bring anything. Returns when to ask again.
    pub(super) fn discover(&mut self, now: Instant) -> Instant {
        if self.log.has_records || self.discovery.targets.is_empty() || self.is_forming() || self.is_stopping {
            return Instant::NEVER;
        }
        if self.discovery.next_at <= now {
            let every = self.config.timing.discovery_interval;
            let is_urgent = self.cluster_id.is_none();
            self.discovery.next_at = now + if is_urgent { every } else { every * SLOWDOWN };
            for index in 0..self.discovery.targets.len() {
                let (peer, address) = (Peer::Discovery(index), self.discovery.targets[index].address.clone());
                if self.peers.may_send(peer, now) {
                    self.send(peer, address, RequestKind::Identify, now, RequestBody::Identify);
                }
            }
        }
        self.discovery.next_at
    }

    pub(super) fn identified(&mut self, peer: Peer, identity: Option<Identity>, now: Instant) -> NextRequest {
        let Peer::Discovery(index) = peer else {
            match peer {
                Peer::Probe(index) => self.probed(index, identity),
                _ => self.duplicate_identified(identity),
            }
            return NextRequest::Now;
        };
        self.discovery.targets[index].identity = identity;
        if self.has_no_reachable_leader() && !self.is_forming() {
            self.evaluate_discovery(now);
        }
        NextRequest::Now // `look` decides when to ask again.
    }

    fn evaluate_discovery(&mut self, now: Instant) {
        let own = self.config.own.key;
        let seen = self.discovery.seen(own);
        let wanted = match self.config.initial_voters.len() {
            count if self.has(Bug::FormByMajority) => count / 2 + 1,
            count => count,
        };
        let is_complete = wanted > 0 && seen.len() >= wanted;
        if !self.is_log_empty() {
            // The log has no records yet, and too few of its voters are left for a majority.
            let left = seen.iter().filter(|key| self.voters.latest().contains(**key)).count();
            if is_complete && self.kraft_version() > 0 && left <= self.voters.latest().len() / 2 {
                self.give_up_log(now);
            }
            return;
        }
        let given = self.config.cluster_id.as_ref();
        let mut named: Vec<Arc<str>> = self.discovery.named().cloned().collect();
        named.sort_unstable();
        named.dedup();
        if let Some(given) = given {
            named.retain(|id| id == given);
        }
        if let [id] = &named[..] {
            self.cluster_id = Some(id.clone());
            return;
        }
        let agree = |target: &DiscoveryTarget| {
            target.identity.as_ref().is_none_or(|identity| identity.cluster_id.is_none() && same(&identity.seen, &seen))
        };
        if is_complete && self.discovery.targets.iter().all(agree) {
            self.adopt_initial_voters(seen, now);
        }
    }

    /// All founders see the same founders. These are the voters of the new cluster, if all of them vote for it.
    pub(super) fn adopt_initial_voters(&mut self, initial_voters: Vec<ReplicaKey>, now: Instant) {
        self.cluster_id = Some(self.config.cluster_id.clone().unwrap_or_else(|| cluster_id_of(&initial_voters)));
        let voter = |key: ReplicaKey| {
            if key == self.config.own.key {
                return self.config.own.clone();
            }
            let listed = self
                .config
                .initial_voters
                .iter()
                .find(|it| it.id == key.id)
                .expect("only configured voters are discovered");
            // The other voter names its further endpoints once there is a leader.
            let endpoints = Endpoints::new([(self.config.listener.to_string(), listed.address.clone())]);
            Voter { key, endpoints, kraft_versions: self.config.own.kraft_versions.clone() }
        };
        let voters = VoterSet::new(initial_voters.iter().map(|key| voter(*key)));
        self.voters.note(BEFORE_THE_LOG, &VoterChange::KRaftVersion(1));
        self.voters.note(BEFORE_THE_LOG, &VoterChange::Voters(voters));
        // The founder that asks for votes does so at once. The others wait for it until the election timeout.
        let until = if self.may_form() { now } else { self.election_timeout(now) };
        self.state = EpochState::Unattached { until };
    }

    /// Forgets the cluster that the founders had agreed on, so that they look for one another again.
    pub(super) fn forget_cluster(&mut self) {
        self.cluster_id = None;
        self.voters = VoterHistory::new(self.config.static_voters.clone());
        self.discovery.targets.iter_mut().for_each(|target| target.identity = None);
    }

    fn give_up_log(&mut self, now: Instant) {
        self.become_unattached(self.epoch, None, now);
        self.log = LogView::default();
        self.truncations += 1;
        self.forget_cluster();
        self.start_check = None;
        (self.saved.cluster_id, self.saved.was_voter) = (None, false);
        self.emit_save();
        self.effects.push(Effect::Reset { to: None });
    }

    /// Saves the cluster's id once the log has a record of the cluster: an id beside an empty log says that the log was
    /// lost.
    pub(super) fn note_cluster(&mut self) {
        let has_log = self.log.durable_end > Offset::ZERO && (self.is_voter() || self.committed > Offset::ZERO);
        if has_log && self.saved.cluster_id != self.cluster_id {
            self.saved.cluster_id = self.cluster_id.clone();
            self.emit_save();
        }
    }

    /// Whether this node makes itself a voter. It does not replace a voter with its id at another address, which may
    /// still live, unless the configuration names the cluster.
    pub(super) fn joins(&self) -> bool {
        let (own, listener) = (&self.config.own, &self.config.listener);
        let is_free = self.voters.latest().get(own.key.id).is_none_or(|known| {
            known.endpoints.of(listener) == own.endpoints.of(listener) || self.config.cluster_id.is_some()
        });
        self.config.joins && self.config.may_become_voter && is_free
    }

    /// Warns if the configuration lists other voters than the log. The log counts, but whoever has listed three voters
    /// relies on three, and one of them may have founded the cluster alone.
    pub(super) fn compare_voters(&mut self) {
        let mut listed = self.config.initial_voters.clone();
        listed.sort_unstable_by_key(|voter| voter.id);
        let voters: Vec<BrokerId> = self.voters.latest().iter().map(|voter| voter.key.id).collect();
        let is_committed = self.voters.latest_offset().is_some_and(|at| at < self.committed);
        if is_committed && !listed.is_empty() && !listed.iter().map(|voter| &voter.id).eq(&voters) {
            self.report_anomaly(Anomaly::OtherVoters { listed, voters });
        }
        let own = self.config.own.key.id;
        let has_old_entry = self.voters.latest().get(own).is_some() && !self.is_voter();
        if is_committed && has_old_entry && self.config.may_become_voter && !self.joins() {
            let address = self.config.own.endpoints.of(&self.config.listener).cloned();
            address
                .into_iter()
                .for_each(|address| self.report_anomaly(Anomaly::VoterHasOtherDisk { id: own, address }));
        }
    }

    /// Whom a node without a cluster waits for.
    pub fn waiting(&self) -> Vec<FormationBlocker> {
        if !self.is_log_empty() || self.cluster_id.is_some() {
            return Vec::new();
        }
        let seen = self.discovery.seen(self.config.own.key);
        let reason = |target: &DiscoveryTarget| match &target.identity {
            None => Some(BlockerReason::NoResponse),
            Some(Identity { cluster_id: Some(id), .. }) => Some(BlockerReason::OtherCluster { cluster_id: id.clone() }),
            Some(_) if target.id.is_none() => Some(BlockerReason::NoCluster),
            Some(Identity { own: Some(key), .. }) if Some(key.id) != target.id => {
                Some(BlockerReason::OtherNode { replica: *key })
            }
            Some(identity) if !same(&identity.seen, &seen) => {
                Some(BlockerReason::SeesOthers { seen: identity.seen.clone() })
            }
            Some(_) => None,
        };
        let targets = self.discovery.targets.iter();
        targets
            .filter_map(|target| Some(FormationBlocker { address: target.address.clone(), reason: reason(target)? }))
            .collect()
    }
}

fn same(seen: &[ReplicaKey], sorted: &[ReplicaKey]) -> bool {
    let mut seen = seen.to_vec();
    seen.sort_unstable();
    seen == sorted
}
