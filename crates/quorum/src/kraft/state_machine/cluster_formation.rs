//! Forms a new cluster without a format step. The initial voters (`controller.quorum.voters`) discover each other, and
//! derive the cluster id from their replica keys. The one with the lowest node id then needs the votes of all; later
//! elections need only a majority. A node that discovers an existing cluster joins it instead.
//!
//! A majority could not form a cluster safely: two of three disks may be new while the third has all the data.
use std::sync::Arc;

use connections::Address;
use env::Instant;
use env::collections::ColdSort;
use planted_bugs::planted;
use protocol::{ErrorCode, Uuid};
use record::{BrokerId, Offset};
use sha2::{Digest, Sha256};

use super::request_tracker::{Peer, RequestKind};
use super::responses::NextRequest;
use super::{Anomaly, Config, Effect, EpochState, RaftStateMachine};
use crate::kraft::log_offsets_and_epochs::LogView;
use crate::kraft::message::{Identity, RequestBody};
use crate::kraft::replica::{Endpoints, ReplicaKey};
use crate::kraft::voters::{BEFORE_THE_LOG, Voter, VoterChange, VoterHistory, VoterSet};

/// One of the nodes of `controller.quorum.voters`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct InitialVoter {
    pub id: BrokerId,
    pub address: Address,
}

/// A problem at one configured address that keeps this node from forming or joining a cluster.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct FormationBlocker {
    pub address: Address,
    pub reason: BlockerReason,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum BlockerReason {
    NoResponse,
    /// The node at this address responds with an error, such as that of its authorizer.
    Refuses {
        error: ErrorCode,
    },
    /// The node at this address does not have the node id that the configuration gives for it.
    OtherNode {
        replica: ReplicaKey,
    },
    /// The node at this address belongs to a different cluster.
    OtherCluster {
        cluster_id: Arc<str>,
    },
    /// The node at this bootstrap address has no cluster yet that could be joined.
    NoCluster,
    /// The node at this address has discovered a different set of initial voters than this node.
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
    /// The id of the initial voter that is configured at this address. `None` for a bootstrap server.
    id: Option<BrokerId>,
    address: Address,
    identity: Option<Identity>,
    /// The error in the last response, if it had one.
    refusal: Option<ErrorCode>,
}

/// The factor by which the discovery interval grows once this node knows its cluster id.
const SLOWDOWN: u32 = 10;

impl Discovery {
    pub fn new(config: &Config) -> Self {
        let listed = config.initial_voters.iter().map(|voter| (Some(voter.id), &voter.address));
        let others = config.bootstrap.iter().filter(|_| config.initial_voters.is_empty()).map(|at| (None, at));
        let targets = listed.chain(others).map(|(id, at)| DiscoveryTarget {
            id,
            address: at.clone(),
            identity: None,
            refusal: None,
        });
        Self { targets: targets.collect(), next_at: Instant::default() }
    }

    pub fn address(&self, target: usize) -> Option<&Address> {
        self.targets.get(target).map(|target| &target.address)
    }

    pub fn refused(&mut self, target: usize, error: ErrorCode) {
        self.targets[target].refusal = Some(error);
    }

    fn named(&self) -> impl Iterator<Item = &Arc<str>> {
        self.targets.iter().filter_map(|target| target.identity.as_ref()?.cluster_id.as_ref())
    }

    /// The replicas that have responded at the initial voters' addresses. A node that cannot reach its own address is
    /// included if another node has reached it there.
    fn seen(&self, own: ReplicaKey) -> Vec<ReplicaKey> {
        let at_target = |target: &DiscoveryTarget| {
            let key = target.identity.as_ref().and_then(|identity| identity.own);
            let others = || self.targets.iter().filter_map(|target| target.identity.as_ref());
            let is_seen = target.id == Some(own.id) && others().any(|identity| identity.seen.contains(&own));
            key.or(is_seen.then_some(own)).filter(|key| Some(key.id) == target.id)
        };
        let mut seen: Vec<ReplicaKey> = self.targets.iter().filter_map(at_target).collect();
        seen.cold_sort();
        seen
    }
}

/// Derives a new cluster's id from the SHA-256 hash of its initial voters' node and directory ids, in Kafka's UUID
/// format. `initial_voters` must be sorted, so that all of them derive the same id.
pub(super) fn cluster_id_of(initial_voters: &[ReplicaKey]) -> Arc<str> {
    let mut hash = Sha256::new();
    for voter in initial_voters {
        hash.update(voter.id.0.to_be_bytes());
        hash.update(voter.directory_id.0);
    }
    let mut digest = hash.finalize();
    loop {
        let id = Uuid(digest[..16].try_into().expect("a digest has 32 bytes")).to_string();
        // An id that starts with a hyphen would be mistaken for a command-line option.
        if !id.starts_with('-') {
            return id.into();
        }
        digest = Sha256::digest(digest);
    }
}

impl RaftStateMachine {
    /// This node's response to an `Identify` request.
    pub fn identity(&self) -> Identity {
        let own = self.config.own.key;
        let cluster_id = self.cluster_id.clone().filter(|_| self.log.end > Offset::ZERO);
        let (process, log) = (Some(self.duplicate_check.process()), Some(self.log_report()));
        Identity { own: Some(own), process, cluster_id, seen: self.discovery.seen(own), log, ..Identity::default() }
    }

    /// Whether this replica knows no leader, or none of the leader's endpoints.
    pub(super) fn has_no_reachable_leader(&self) -> bool {
        matches!(
            self.state,
            EpochState::Unattached { .. } | EpochState::Prospective { .. } | EpochState::Candidate { .. }
        )
    }

    pub(super) fn is_log_empty(&self) -> bool {
        self.log.end == Offset::ZERO
    }

    /// Whether the initial voters have discovered each other, but the new cluster's first batch is not written yet.
    pub(super) fn is_forming(&self) -> bool {
        self.is_log_empty() && self.voters.latest_offset() == Some(BEFORE_THE_LOG)
    }

    /// The first election of a new cluster must be unanimous, since a majority of empty logs proves nothing.
    pub(super) fn needs_all_votes(&self) -> bool {
        self.is_forming()
    }

    /// Whether this replica may start an election. In a new cluster only the lowest node id may, to avoid split votes.
    pub(super) fn may_form(&self) -> bool {
        !self.is_forming() || self.voters.latest().iter().next().is_some_and(|first| self.is_own(first.key.id))
    }

    /// Determines the cluster id at startup, or begins to form a single-node cluster if the log is empty.
    pub(super) fn begin_cluster(&mut self, now: Instant) {
        if !self.is_log_empty() {
            // The cluster id is saved after the first batch. After a crash between the two, it is derived again.
            self.cluster_id = self.cluster_id.take().or_else(|| Some(self.derived_cluster_id()));
            return;
        }
        let own = self.config.own.key;
        if let Some(standalone) = self.config.standalone.filter(|it| !it.listen_for.is_zero() || !it.may_form) {
            self.listens_until = Some(now + standalone.listen_for);
        } else if self.config.standalone.is_some()
            || matches!(&self.config.initial_voters[..], [only] if self.is_own(only.id))
        {
            self.adopt_initial_voters(vec![own], now);
        } else if self.config.initial_voters.is_empty() {
            self.cluster_id = self.cluster_id.take().or(self.config.cluster_id.clone());
        }
    }

    /// The cluster id that a restart assumes if none is saved.
    fn derived_cluster_id(&self) -> Arc<str> {
        let voters: Vec<ReplicaKey> = self.voters.latest().iter().map(|voter| voter.key).collect();
        self.config.cluster_id.clone().unwrap_or_else(|| cluster_id_of(&voters))
    }

    /// Saves the cluster id ahead of the first records if they do not imply it, as in a cluster that Kafka has formed.
    pub(super) fn save_underivable_cluster_id(&mut self) {
        if self.cluster_id != Some(self.derived_cluster_id()) && self.saved.cluster_id != self.cluster_id {
            self.saved.cluster_id = self.cluster_id.clone();
            self.emit_save();
        }
    }

    /// Sends `Identify` requests to the configured addresses, if they are due. Returns the time of the next round.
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
        let target = &mut self.discovery.targets[index];
        (target.identity, target.refusal) = (identity, None);
        if self.has_no_reachable_leader() && !self.is_forming() {
            self.evaluate_discovery(now);
        }
        NextRequest::Now // `discover` schedules the next request itself.
    }

    fn evaluate_discovery(&mut self, now: Instant) {
        let own = self.config.own.key;
        let seen = self.discovery.seen(own);
        let wanted = self.config.initial_voters.len();
        planted!(FormByMajority in self => let wanted = wanted / 2 + 1);
        let is_complete = wanted > 0 && seen.len() >= wanted;
        if !self.is_log_empty() {
            // Discard a log without metadata records if most of its voters have new disks, so the cluster can re-form.
            let left = seen.iter().filter(|key| self.voters.latest().contains(**key)).count();
            if is_complete && self.kraft_version() > 0 && left <= self.voters.latest().len() / 2 {
                self.give_up_log(now);
            }
            return;
        }
        let given = self.config.cluster_id.as_ref();
        let mut named: Vec<Arc<str>> = self.discovery.named().cloned().collect();
        named.cold_sort();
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

    /// Adopts the initial voters that all nodes have discovered as the new cluster's voter set, pending the election.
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
            // The other voter reports its remaining endpoints with UpdateRaftVoter once there is a leader.
            let endpoints = Endpoints::new([(self.config.listener.to_string(), listed.address.clone())]);
            Voter { key, endpoints, kraft_versions: self.config.own.kraft_versions.clone() }
        };
        let voters = VoterSet::new(initial_voters.iter().map(|key| voter(*key)));
        self.voters.note(BEFORE_THE_LOG, &VoterChange::KRaftVersion(1));
        self.voters.note(BEFORE_THE_LOG, &VoterChange::Voters(voters));
        // The voter with the lowest id starts the election at once. The others wait for the election timeout.
        let until = if self.may_form() { now } else { self.election_timeout(now) };
        self.state = EpochState::Unattached { until };
    }

    /// Abandons the attempt to form a cluster, so that the initial voters discover each other again.
    pub(super) fn forget_cluster(&mut self) {
        self.cluster_id = None;
        self.voters = VoterHistory::default();
        self.apply_static_voters();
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

    /// Saves the cluster id once the log has a durable record. Until then a new cluster may form again with another id.
    pub(super) fn note_cluster(&mut self) {
        let has_log = self.log.durable_end > Offset::ZERO && (self.is_voter() || self.committed > Offset::ZERO);
        if has_log && self.saved.cluster_id != self.cluster_id {
            self.saved.cluster_id = self.cluster_id.clone();
            self.emit_save();
        }
    }

    /// Whether this node adds itself to the voter set. It replaces a voter with its id at another address, which may
    /// still be running, only if the configuration says so or has a cluster id, and no Kafka controller responds there.
    pub(super) fn joins(&self) -> bool {
        let (own, listener) = (&self.config.own, &self.config.listener);
        let known = self.voters.latest().get(own.key.id);
        let replaces = self.config.replaces_voter && (known.is_some() || self.saved.replaces_voter);
        let is_free = known.is_none_or(|known| {
            known.endpoints.of(listener) == own.endpoints.of(listener) || self.config.cluster_id.is_some()
        });
        self.config.may_become_voter
            && !self.duplicate_check.is_voter_address_occupied()
            && (replaces || self.config.joins && is_free)
    }

    /// Warns if the configured voters differ from those in the log. The log takes precedence, but an operator who lists
    /// three voters expects three, although one of them may have formed the cluster alone.
    pub(super) fn compare_voters(&mut self) {
        let mut listed = self.config.initial_voters.clone();
        listed.cold_sort_by_key(|voter| voter.id);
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

    /// What keeps this node from forming or joining a cluster, for each address that it waits for.
    pub fn waiting(&self) -> Vec<FormationBlocker> {
        if !self.is_log_empty() || self.cluster_id.is_some() {
            return Vec::new();
        }
        let seen = self.discovery.seen(self.config.own.key);
        let reason = |target: &DiscoveryTarget| match &target.identity {
            None => Some(target.refusal.map_or(BlockerReason::NoResponse, |error| BlockerReason::Refuses { error })),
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
    seen.cold_sort();
    seen == sorted
}
