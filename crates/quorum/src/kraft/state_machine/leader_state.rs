//! The leader's state (Kafka's `LeaderState`): each replica's progress, and the delayed fetches. It computes the high
//! watermark, and checks that a majority of the voters is still fetching.
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::Instant;
use protocol::Uuid;
use record::{BrokerId, Offset};

use super::voter_changes::PendingVoterChange;
use super::{Timing, Token};
use crate::kraft::message::Fetch;
use crate::kraft::replica::ReplicaKey;
use crate::kraft::voters::{Voter, VoterSet};

#[derive(Clone, Debug)]
pub struct LeaderState {
    own: ReplicaKey,
    /// The start offset of this epoch. The high watermark advances only once it can pass this offset (Raft, 5.4.2).
    pub epoch_start: Offset,
    pub high_watermark: Option<Offset>,
    pub voters: BTreeMap<BrokerId, ReplicaProgress>,
    pub observers: BTreeMap<ReplicaKey, ReplicaProgress>,
    /// The voters that have fetched since the check-quorum deadline, `quorum_until`, was last extended.
    fetched: BTreeSet<BrokerId>,
    /// The check-quorum deadline: the leader resigns unless a majority of the voters has fetched by then.
    pub quorum_until: Instant,
    quorum_timeout: Duration,
    /// When to send BeginQuorumEpoch again to voters that are not fetching.
    pub begin_at: Instant,
    pub delayed: Vec<DelayedFetch>,
    pub change: Option<PendingVoterChange>,
    /// With kraft.version 0, the directory ids and endpoints from UpdateRaftVoter, which the log cannot store.
    pub reported: BTreeMap<BrokerId, Voter>,
    pub is_resigning: bool,
}

/// A replica's replication progress, as derived from its fetches.
#[derive(Clone, Debug, Default)]
pub struct ReplicaProgress {
    pub key: ReplicaKey,
    /// The replica has synced everything below this offset.
    pub end: Option<Offset>,
    pub fetched_at: Option<Instant>,
    pub caught_up_at: Option<Instant>,
    /// The leader's log end offset when the replica last fetched.
    leader_end: Offset,
    /// The high watermark when the replica last fetched.
    high_watermark: Option<Offset>,
    directories: DirectorySwitches,
}

/// How often the directory id in a voter's fetches has changed in quick succession. Only a static voter's can.
#[derive(Clone, Copy, Debug, Default)]
struct DirectorySwitches {
    latest: Uuid,
    count: u8,
    switched_at: Instant,
}

impl DirectorySwitches {
    /// A new disk and a late fetch of the old one cause fewer switches than this.
    const OF_TWO_PROCESSES: u8 = 6;

    fn note(&mut self, directory_id: Uuid, forgotten_after: Duration, now: Instant) {
        if now - self.switched_at >= forgotten_after {
            self.count = 0;
        }
        if directory_id != self.latest {
            *self = Self { latest: directory_id, count: self.count.saturating_add(1), switched_at: now };
        }
    }

    fn show_two_processes(&self) -> bool {
        self.count >= Self::OF_TWO_PROCESSES
    }
}

/// A fetch that waits for new records, or for a higher high watermark.
#[derive(Clone, Debug)]
pub struct DelayedFetch {
    pub token: Token,
    pub from: ReplicaKey,
    pub fetch: Fetch,
    pub until: Instant,
}

/// An observer that has not fetched for this time is forgotten (`LeaderState.OBSERVER_SESSION_TIMEOUT_MS`).
const OBSERVER_FORGOTTEN_AFTER: Duration = Duration::from_secs(300);
/// The maximum number of tracked observers, so that fetches with ever-changing ids cannot exhaust the memory.
const OBSERVERS_MAX: usize = 10_000;
/// A new voter must have fetched within this time, and have reached the log's end once
/// (`LeaderState.isReplicaCaughtUp`).
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(3600);

impl LeaderState {
    pub fn new(own: ReplicaKey, voters: &VoterSet, epoch_start: Offset, timing: &Timing, now: Instant) -> Self {
        // As in Kafka, the check-quorum timeout is 1.5 times the fetch timeout.
        let quorum_timeout = timing.fetch_timeout * 3 / 2;
        let progress = |key: ReplicaKey| (key.id, ReplicaProgress { key, ..ReplicaProgress::default() });
        Self {
            own,
            epoch_start,
            high_watermark: None,
            voters: voters.iter().map(|voter| progress(voter.key)).collect(),
            observers: BTreeMap::new(),
            fetched: BTreeSet::new(),
            quorum_until: now + quorum_timeout,
            quorum_timeout,
            begin_at: now,
            delayed: Vec::new(),
            change: None,
            reported: BTreeMap::new(),
            is_resigning: false,
        }
    }

    /// Whether this leader is the only voter.
    pub fn is_alone(&self) -> bool {
        self.voters.len() == 1 && self.counts_itself()
    }

    fn counts_itself(&self) -> bool {
        self.voters.get(&self.own.id).is_some_and(|own| own.key.matches(self.own))
    }

    /// Records the synced end offset of the leader's own log. Returns whether the high watermark has advanced.
    pub fn own_end(&mut self, durable_end: Offset) -> bool {
        if let Some(own) = self.voters.get_mut(&self.own.id).filter(|own| own.key.matches(self.own)) {
            own.end = Some(durable_end);
        }
        self.advance()
    }

    /// Records a replica's fetch offset, which may be lower than before if it has lost its disk (KAFKA-12181). Returns
    /// whether the high watermark has advanced.
    pub fn fetched(&mut self, from: ReplicaKey, offset: Offset, log_end: Offset, now: Instant) -> bool {
        self.heard_from(from, now);
        let is_voter = self.voters.get(&from.id).is_some_and(|voter| voter.key.matches(from));
        let progress = if is_voter {
            self.voters.get_mut(&from.id).expect("checked above")
        } else {
            if self.observers.len() >= OBSERVERS_MAX && !self.observers.contains_key(&from) {
                return false;
            }
            self.observers.entry(from).or_insert_with(|| ReplicaProgress { key: from, ..ReplicaProgress::default() })
        };
        if offset >= log_end {
            progress.caught_up_at = Some(now);
        } else if progress.leader_end > Offset::ZERO && offset >= progress.leader_end {
            progress.caught_up_at = progress.caught_up_at.max(progress.fetched_at);
        }
        progress.leader_end = log_end;
        progress.fetched_at = Some(now);
        progress.directories.note(from.directory_id, self.quorum_timeout, now);
        // What one of two processes has stored must not count, since the other may vote without it.
        progress.end = (!progress.directories.show_two_processes()).then_some(offset);
        is_voter && self.advance()
    }

    /// Whether two processes with different disks take turns in fetching as this voter.
    pub fn is_voter_id_shared(&self, id: BrokerId) -> bool {
        self.voters.get(&id).is_some_and(|voter| voter.directories.show_two_processes())
    }

    /// Whether the high watermark has advanced since the last time that this was asked for the replica.
    pub fn has_advanced_for(&mut self, from: ReplicaKey) -> bool {
        let voter = self.voters.get_mut(&from.id).filter(|voter| voter.key.matches(from));
        let Some(progress) = voter.or_else(|| self.observers.get_mut(&from)) else { return false };
        std::mem::replace(&mut progress.high_watermark, self.high_watermark) < self.high_watermark
    }

    /// Records contact with a voter. Once a majority has been in contact, the check-quorum deadline is extended.
    pub fn heard_from(&mut self, from: ReplicaKey, now: Instant) {
        if self.voters.get(&from.id).is_some_and(|voter| voter.key.matches(from)) {
            self.fetched.insert(from.id);
        }
        // A static voter may have a new disk by now, and an upgrade must not make the old one a voter.
        if self.reported.get(&from.id).is_some_and(|voter| voter.key != from) {
            self.reported.remove(&from.id);
        }
        let majority = self.voters.len() / 2 + 1 - usize::from(self.counts_itself());
        if self.fetched.len() >= majority {
            self.fetched.clear();
            self.quorum_until = now + self.quorum_timeout;
        }
    }

    /// Switches to a new voter set, and keeps each replica's progress as it moves between voters and observers.
    pub fn set_voters(&mut self, voters: &VoterSet) {
        let mut before = std::mem::take(&mut self.voters);
        for voter in voters.iter() {
            let known = before.get(&voter.key.id).is_some_and(|known| known.key.matches(voter.key));
            let progress = if known { before.remove(&voter.key.id) } else { self.observers.remove(&voter.key) };
            let progress = ReplicaProgress { key: voter.key, ..progress.unwrap_or_default() };
            self.voters.insert(voter.key.id, progress);
        }
        self.observers.extend(before.into_values().map(|progress| (progress.key, progress)));
        self.observers.remove(&self.own);
        self.fetched.retain(|id| self.voters.contains_key(id));
    }

    /// Advances the high watermark to the offset that a majority has replicated, if that is beyond the start of this
    /// epoch. Returns whether it has advanced.
    fn advance(&mut self) -> bool {
        let mut ends: Vec<Option<Offset>> = self.voters.values().map(|voter| voter.end).collect();
        ends.sort_unstable_by(|a, b| b.cmp(a));
        let held = ends.get(ends.len() / 2).copied().flatten().filter(|held| *held > self.epoch_start);
        let moves = held.is_some() && held > self.high_watermark;
        if moves {
            self.high_watermark = held;
        }
        moves
    }

    pub fn is_caught_up(&self, observer: ReplicaKey, now: Instant) -> bool {
        self.observers.get(&observer).is_some_and(|progress| {
            progress.caught_up_at.is_some() && progress.fetched_at.is_some_and(|at| now - at < CAUGHT_UP_WITHIN)
        })
    }

    pub fn forget_observers(&mut self, now: Instant) {
        let is_there =
            |progress: &ReplicaProgress| progress.fetched_at.is_some_and(|at| now - at < OBSERVER_FORGOTTEN_AFTER);
        self.observers.retain(|_, progress| is_there(progress));
    }

    pub fn has_fetched(&self, voter: BrokerId, within: Duration, now: Instant) -> bool {
        let voter = self.voters.get(&voter);
        voter.and_then(|voter| voter.fetched_at).is_some_and(|at| now - at < within)
    }

    /// Voters that did not fetch within this time, and so may not know who leads.
    pub fn silent(&self, within: Duration, now: Instant) -> Vec<ReplicaKey> {
        let is_silent = |voter: &&ReplicaProgress| voter.fetched_at.is_none_or(|at| now - at >= within);
        let others = self.voters.values().filter(|voter| voter.key.id != self.own.id);
        others.filter(is_silent).map(|voter| voter.key).collect()
    }

    /// The preferred successors for EndQuorumEpoch: the other voters, ordered by descending log end offset.
    pub fn successors(&self) -> Vec<ReplicaKey> {
        let mut voters: Vec<&ReplicaProgress> =
            self.voters.values().filter(|voter| !voter.key.matches(self.own)).collect();
        voters.sort_by_key(|voter| (std::cmp::Reverse(voter.end), voter.key));
        voters.into_iter().map(|voter| voter.key).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kraft::replica::Endpoints;

    /// Before Fetch version 18 a follower does not say which high watermark it knows.
    #[test]
    fn a_follower_is_told_of_each_high_watermark_once() {
        let [own, observer] = [1, 2].map(|id| ReplicaKey::new(BrokerId(id), Uuid([1; 16])));
        let voters = VoterSet::new([Voter { key: own, endpoints: Endpoints::default(), kraft_versions: 0..=1 }]);
        let mut leading = LeaderState::new(own, &voters, Offset::ZERO, &Timing::default(), Instant::default());
        leading.fetched(observer, Offset(9), Offset(9), Instant::default());
        assert!(!leading.has_advanced_for(observer));
        for end in [5, 9] {
            leading.own_end(Offset(end));
            assert!(leading.has_advanced_for(observer) && !leading.has_advanced_for(observer));
        }
    }
}
