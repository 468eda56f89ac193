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
use super::responses::Then;
use super::{Config, Effect, EpochState, Machine, Surprise};
use crate::kraft::log_view::LogView;
use crate::kraft::message::{Identity, RequestBody};
use crate::kraft::replica::{Endpoints, ReplicaKey};
use crate::kraft::voters::{BEFORE_THE_LOG, Voter, VoterChange, VoterHistory, VoterSet};

/// One of the nodes of `controller.quorum.voters`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Founder {
    pub id: BrokerId,
    pub address: Address,
}

/// Why there is no cluster yet: what is wrong at the address of one founder.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Waiting {
    pub address: Address,
    pub reason: Reason,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Reason {
    NoAnswer,
    /// The configuration names another node for this address.
    OtherNode {
        answers: ReplicaKey,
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
pub(super) struct Looking {
    places: Vec<Place>,
    next_at: Instant,
}

#[derive(Clone, Debug)]
struct Place {
    /// The founder that should be at this address. `None` for an address that is not a founder's.
    id: Option<BrokerId>,
    address: Address,
    heard: Option<Identity>,
}

/// A node that knows its cluster looks around this many times less often.
const SELDOM: u32 = 10;

impl Looking {
    pub fn new(config: &Config) -> Self {
        let founders = config.founders.iter().map(|founder| (Some(founder.id), &founder.address));
        let others = config.bootstrap.iter().map(|address| (None, address)).filter(|_| config.founders.is_empty());
        let places = founders.chain(others).map(|(id, address)| Place { id, address: address.clone(), heard: None });
        Self { places: places.collect(), next_at: Instant::default() }
    }

    pub fn address(&self, place: usize) -> Option<&Address> {
        self.places.get(place).map(|place| &place.address)
    }

    fn named(&self) -> impl Iterator<Item = &Arc<str>> {
        self.places.iter().filter_map(|place| place.heard.as_ref()?.cluster_id.as_ref())
    }

    /// The replicas that answer at the founders' addresses. A node that cannot reach its own address counts as seen if
    /// another one sees it there.
    fn seen(&self, own: ReplicaKey) -> Vec<ReplicaKey> {
        let at_place = |place: &Place| {
            let heard = place.heard.as_ref().and_then(|heard| heard.own);
            let others = || self.places.iter().filter_map(|place| place.heard.as_ref());
            let is_seen = place.id == Some(own.id) && others().any(|heard| heard.seen.contains(&own));
            heard.or(is_seen.then_some(own)).filter(|key| Some(key.id) == place.id)
        };
        let mut seen: Vec<ReplicaKey> = self.places.iter().filter_map(at_place).collect();
        seen.sort_unstable();
        seen
    }
}

/// The id of the cluster that these founders begin: 16 bytes of SHA-256 over their ids and directories, written as
/// Kafka writes ids. `founders` must be sorted, so that all founders get the same id.
pub(super) fn cluster_id_of(founders: &[ReplicaKey]) -> Arc<str> {
    let mut hash = Sha256::new();
    for founder in founders {
        hash.update(founder.id.0.to_be_bytes());
        hash.update(founder.directory_id.0);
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

impl Machine {
    /// What this node tells whoever asks which node and which cluster is here.
    pub fn identity(&self) -> Identity {
        let own = self.config.own.key;
        let cluster_id = self.cluster_id.clone().filter(|_| self.log.end > Offset::ZERO);
        let (process, log) = (Some(self.standing.process()), Some(self.log_report()));
        Identity { own: Some(own), process, cluster_id, seen: self.looking.seen(own), log }
    }

    /// This replica knows no leader, or no address of it.
    pub(super) fn has_no_way(&self) -> bool {
        matches!(
            self.state,
            EpochState::Unattached { .. } | EpochState::Prospective { .. } | EpochState::Candidate { .. }
        )
    }

    pub(super) fn is_blank(&self) -> bool {
        self.log.end == Offset::ZERO
    }

    /// The founders have found one another, and none of them has a log yet.
    pub(super) fn is_founding(&self) -> bool {
        self.is_blank() && self.voters.latest_offset() == Some(BEFORE_THE_LOG)
    }

    /// Founders need all votes: a majority of empty logs proves nothing.
    pub(super) fn needs_all_votes(&self) -> bool {
        self.is_founding()
    }

    /// Only one of the founders tries, so that they do not outvote each other.
    pub(super) fn may_found(&self) -> bool {
        !self.is_founding() || self.voters.latest().iter().next().is_some_and(|first| self.is_own(first.key.id))
    }

    /// At the start: finds out which cluster this node belongs to, as far as it can know.
    pub(super) fn begin_cluster(&mut self, now: Instant) {
        if !self.is_blank() {
            // The id is saved after the first batch. If the process ended between the two, the same id is found again.
            let founders = |voters: &VoterSet| cluster_id_of(&voters.iter().map(|voter| voter.key).collect::<Vec<_>>());
            let given = self.config.cluster_id.clone();
            self.cluster_id = self.cluster_id.take().or(given).or_else(|| Some(founders(self.voters.latest())));
            return;
        }
        let own = self.config.own.key;
        if let Some(alone) = self.config.alone.filter(|alone| !alone.listen_for.is_zero()) {
            self.listens_until = Some(now + alone.listen_for);
        } else if self.config.alone.is_some() || matches!(&self.config.founders[..], [only] if self.is_own(only.id)) {
            self.agree(vec![own], now);
        } else if self.config.founders.is_empty() {
            self.cluster_id = self.cluster_id.take().or(self.config.cluster_id.clone());
        }
    }

    /// Asks who is at each known address, if that is due and may bring anything. Returns when to ask again.
    pub(super) fn look(&mut self, now: Instant) -> Instant {
        if self.log.has_records || self.looking.places.is_empty() || self.is_founding() || self.is_stopping {
            return Instant::NEVER;
        }
        if self.looking.next_at <= now {
            let every = self.config.timing.look_every;
            let is_urgent = self.cluster_id.is_none();
            self.looking.next_at = now + if is_urgent { every } else { every * SELDOM };
            for index in 0..self.looking.places.len() {
                let (peer, address) = (Peer::Place(index), self.looking.places[index].address.clone());
                if self.peers.may_ask(peer, now) {
                    self.send(peer, address, RequestKind::Identify, now, RequestBody::Identify);
                }
            }
        }
        self.looking.next_at
    }

    pub(super) fn identified(&mut self, peer: Peer, identity: Option<Identity>, now: Instant) -> Then {
        let Peer::Place(index) = peer else {
            match peer {
                Peer::Probe(index) => self.probed(index, identity),
                _ => self.namesake_identified(identity),
            }
            return Then::Go;
        };
        self.looking.places[index].heard = identity;
        if self.has_no_way() && !self.is_founding() {
            self.consider(now);
        }
        Then::Go // `look` decides when to ask again.
    }

    fn consider(&mut self, now: Instant) {
        let own = self.config.own.key;
        let seen = self.looking.seen(own);
        let wanted = match self.config.founders.len() {
            founders if self.has(Bug::FoundByMajority) => founders / 2 + 1,
            founders => founders,
        };
        let is_complete = wanted > 0 && seen.len() >= wanted;
        if !self.is_blank() {
            // The log has no records yet, and too few of its voters are left for a majority.
            let left = seen.iter().filter(|key| self.voters.latest().contains(**key)).count();
            if is_complete && self.kraft_version() > 0 && left <= self.voters.latest().len() / 2 {
                self.give_up_log(now);
            }
            return;
        }
        let given = self.config.cluster_id.as_ref();
        let mut named: Vec<Arc<str>> = self.looking.named().cloned().collect();
        named.sort_unstable();
        named.dedup();
        if let Some(given) = given {
            named.retain(|id| id == given);
        }
        if let [id] = &named[..] {
            self.cluster_id = Some(id.clone());
            return;
        }
        let agree = |place: &Place| {
            place.heard.as_ref().is_none_or(|heard| heard.cluster_id.is_none() && same(&heard.seen, &seen))
        };
        if is_complete && self.looking.places.iter().all(agree) {
            self.agree(seen, now);
        }
    }

    /// All founders see the same founders. These are the voters of the new cluster, if all of them vote for it.
    pub(super) fn agree(&mut self, founders: Vec<ReplicaKey>, now: Instant) {
        self.cluster_id = Some(self.config.cluster_id.clone().unwrap_or_else(|| cluster_id_of(&founders)));
        let voter = |key: ReplicaKey| {
            if key == self.config.own.key {
                return self.config.own.clone();
            }
            let founder = self.config.founders.iter().find(|founder| founder.id == key.id).expect("it was seen there");
            // The other voter names its further endpoints once there is a leader.
            let endpoints = Endpoints::new([(self.config.listener.to_string(), founder.address.clone())]);
            Voter { key, endpoints, kraft_versions: self.config.own.kraft_versions.clone() }
        };
        let voters = VoterSet::new(founders.iter().map(|key| voter(*key)));
        self.voters.note(BEFORE_THE_LOG, &VoterChange::KRaftVersion(1));
        self.voters.note(BEFORE_THE_LOG, &VoterChange::Voters(voters));
        // The founder that asks for votes does so at once. The others wait for it until the election timeout.
        let until = if self.may_found() { now } else { self.election_timeout(now) };
        self.state = EpochState::Unattached { until };
    }

    /// Forgets the cluster that the founders had agreed on, so that they look for one another again.
    pub(super) fn forget_cluster(&mut self) {
        self.cluster_id = None;
        self.voters = VoterHistory::new(self.config.static_voters.clone());
        self.looking.places.iter_mut().for_each(|place| place.heard = None);
    }

    fn give_up_log(&mut self, now: Instant) {
        self.become_unattached(self.epoch, None, now);
        self.log = LogView::default();
        self.cuts += 1;
        self.forget_cluster();
        self.start_check = None;
        (self.saved.cluster_id, self.saved.was_voter) = (None, false);
        self.give_out_saved();
        self.effects.push(Effect::Reset { to: None });
    }

    /// Saves the cluster's id once the log has a record of the cluster: an id beside an empty log says that the log was
    /// lost.
    pub(super) fn note_cluster(&mut self) {
        let has_log = self.log.durable_end > Offset::ZERO && (self.is_voter() || self.committed > Offset::ZERO);
        if has_log && self.saved.cluster_id != self.cluster_id {
            self.saved.cluster_id = self.cluster_id.clone();
            self.give_out_saved();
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
        let mut listed = self.config.founders.clone();
        listed.sort_unstable_by_key(|founder| founder.id);
        let voters: Vec<BrokerId> = self.voters.latest().iter().map(|voter| voter.key.id).collect();
        let is_committed = self.voters.latest_offset().is_some_and(|at| at < self.committed);
        if is_committed && !listed.is_empty() && !listed.iter().map(|founder| &founder.id).eq(&voters) {
            self.surprise(Surprise::OtherVoters { listed, voters });
        }
        let own = self.config.own.key.id;
        let has_old_entry = self.voters.latest().get(own).is_some() && !self.is_voter();
        if is_committed && has_old_entry && self.config.may_become_voter && !self.joins() {
            let address = self.config.own.endpoints.of(&self.config.listener).cloned();
            address.into_iter().for_each(|address| self.surprise(Surprise::VoterHasOtherDisk { id: own, address }));
        }
    }

    /// Whom a node without a cluster waits for.
    pub fn waiting(&self) -> Vec<Waiting> {
        if !self.is_blank() || self.cluster_id.is_some() {
            return Vec::new();
        }
        let seen = self.looking.seen(self.config.own.key);
        let reason = |place: &Place| match &place.heard {
            None => Some(Reason::NoAnswer),
            Some(Identity { cluster_id: Some(id), .. }) => Some(Reason::OtherCluster { cluster_id: id.clone() }),
            Some(_) if place.id.is_none() => Some(Reason::NoCluster),
            Some(Identity { own: Some(key), .. }) if Some(key.id) != place.id => {
                Some(Reason::OtherNode { answers: *key })
            }
            Some(heard) if !same(&heard.seen, &seen) => Some(Reason::SeesOthers { seen: heard.seen.clone() }),
            Some(_) => None,
        };
        let places = self.looking.places.iter();
        places.filter_map(|place| Some(Waiting { address: place.address.clone(), reason: reason(place)? })).collect()
    }
}

fn same(seen: &[ReplicaKey], sorted: &[ReplicaKey]) -> bool {
    let mut seen = seen.to_vec();
    seen.sort_unstable();
    seen == sorted
}
