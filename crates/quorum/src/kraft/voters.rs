//! The voter set and its history in the log. A voter set applies as soon as its record is appended, even before the
//! commit, and stops applying if that record is truncated (KIP-853).
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use env::collections::Collect;
use record::{BrokerId, Offset};

use super::replica::{Endpoints, ReplicaKey};

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Voter {
    pub key: ReplicaKey,
    pub endpoints: Endpoints,
    /// The range of `kraft.version` that the voter supports.
    pub kraft_versions: RangeInclusive<i16>,
}

/// An immutable set of voters, with at most one per node id. Clones are cheap.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct VoterSet {
    voters: Arc<BTreeMap<BrokerId, Voter>>,
}

impl VoterSet {
    pub fn new(voters: impl IntoIterator<Item = Voter>) -> Self {
        Self { voters: Arc::new(voters.into_iter().map(|voter| (voter.key.id, voter)).collect_map()) }
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Voter> + Clone {
        self.voters.values()
    }

    pub fn len(&self) -> usize {
        self.voters.len()
    }

    pub fn is_empty(&self) -> bool {
        self.voters.is_empty()
    }

    pub fn get(&self, id: BrokerId) -> Option<&Voter> {
        self.voters.get(&id)
    }

    pub fn endpoints(&self, id: BrokerId) -> Endpoints {
        self.get(id).map_or_else(Endpoints::default, |voter| voter.endpoints.clone())
    }

    pub fn contains(&self, replica: ReplicaKey) -> bool {
        self.get(replica.id).is_some_and(|voter| voter.key.matches(replica))
    }

    pub fn is_only(&self, replica: ReplicaKey) -> bool {
        self.len() == 1 && self.contains(replica)
    }

    /// Whether the set has this voter with other endpoints or versions.
    pub fn is_outdated(&self, voter: &Voter) -> bool {
        self.get(voter.key.id).is_some_and(|known| known.key.matches(voter.key) && known != voter)
    }

    /// A copy of the set with this voter added. `None` if its node id is already a voter.
    pub fn with(&self, voter: Voter) -> Option<VoterSet> {
        self.get(voter.key.id).is_none().then(|| self.replaced(voter))
    }

    /// A copy of the set without this voter. `None` if no voter has exactly this key, or if it is the only one.
    pub fn without(&self, key: ReplicaKey) -> Option<VoterSet> {
        let is_there = self.get(key.id).is_some_and(|voter| voter.key == key);
        (is_there && self.len() > 1).then(|| {
            let mut voters = (*self.voters).clone();
            voters.remove(&key.id);
            VoterSet { voters: Arc::new(voters) }
        })
    }

    /// A copy of the set with this voter's entry replaced. `None` if the replica is not a voter.
    pub fn updated(&self, voter: Voter) -> Option<VoterSet> {
        self.contains(voter.key).then(|| self.replaced(voter))
    }

    fn replaced(&self, voter: Voter) -> VoterSet {
        let mut voters = (*self.voters).clone();
        voters.insert(voter.key.id, voter);
        VoterSet { voters: Arc::new(voters) }
    }
}

/// A control record that changes the voter set or the `kraft.version`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum VoterChange {
    KRaftVersion(i16),
    Voters(VoterSet),
}

/// The pseudo-offset of a new cluster's initial voter set, until the first leader writes it to the log.
pub const BEFORE_THE_LOG: Offset = Offset(-1);

/// The voter sets and `kraft.version` levels in the log, by offset (Kafka's `VoterSetHistory`).
#[derive(Clone, Debug, Default)]
pub struct VoterHistory {
    /// The static voter set from `controller.quorum.voters`. It applies until the log has a voter set.
    configured: VoterSet,
    sets: Vec<(Offset, VoterSet)>,
    versions: Vec<(Offset, i16)>,
}

impl VoterHistory {
    pub fn new(configured: VoterSet) -> Self {
        Self { configured, ..Self::default() }
    }

    pub fn set_static(&mut self, configured: VoterSet) {
        self.configured = configured;
    }

    pub fn note(&mut self, offset: Offset, change: &VoterChange) {
        match change {
            VoterChange::KRaftVersion(version) => put(&mut self.versions, offset, *version),
            VoterChange::Voters(voters) => put(&mut self.sets, offset, voters.clone()),
        }
    }

    pub fn latest(&self) -> &VoterSet {
        self.sets.last().map_or(&self.configured, |(_, voters)| voters)
    }

    /// Whether `replica` may run for election. A removed voter may until its removal is committed, since it may be the
    /// only one that has that record (Raft dissertation, 4.2.2). With two voters, Kafka can get stuck here.
    pub fn may_lead(&self, replica: ReplicaKey, committed: Offset) -> bool {
        let mut sets = self.sets.iter().rev();
        let is_committed = sets.next().is_none_or(|(offset, _)| *offset < committed);
        // The static voters do not count as an earlier set, since the upgrade of a static quorum removes nobody.
        self.latest().contains(replica) || !is_committed && sets.next().is_some_and(|(_, set)| set.contains(replica))
    }

    /// Whether `replica`, and not another directory, was the last committed voter of its node. `None` if no known set
    /// has the node. A set with a single voter does not count, since that voter cannot be removed.
    pub fn was_voter(&self, replica: ReplicaKey, committed: Offset) -> Option<bool> {
        let sets = self.sets.iter().rev().filter(|(offset, voters)| *offset < committed && voters.len() > 1);
        sets.filter_map(|(_, voters)| voters.get(replica.id)).map(|voter| voter.key.matches(replica)).next()
    }

    /// The offset of the latest voter set in the log. `None` if the static voter set applies.
    pub fn latest_offset(&self) -> Option<Offset> {
        self.sets.last().map(|(offset, _)| *offset)
    }

    pub fn kraft_version(&self) -> i16 {
        self.versions.last().map_or(0, |(_, version)| *version)
    }

    /// The `kraft.version` and the voter set to store in a snapshot with end offset `end`.
    pub fn below(&self, end: Offset) -> (i16, Option<VoterSet>) {
        let version = last_below(&self.versions, end).copied().unwrap_or(0);
        (version, last_below(&self.sets, end).cloned())
    }

    /// Drops the changes at offset `end` and later, after the log was truncated there.
    pub fn truncate(&mut self, end: Offset) {
        self.sets.retain(|(offset, _)| *offset < end);
        self.versions.retain(|(offset, _)| *offset < end);
    }

    /// Drops the changes below the new log start offset, except for the latest of them.
    pub fn advance_log_start(&mut self, start: Offset) {
        let forget = |offsets: Vec<Offset>| offsets.iter().filter(|offset| **offset < start).count().saturating_sub(1);
        let gone = forget(self.sets.iter().map(|(offset, _)| *offset).collect());
        self.sets.drain(..gone);
        let gone = forget(self.versions.iter().map(|(offset, _)| *offset).collect());
        self.versions.drain(..gone);
    }

    /// Replaces the history with the state of a snapshot. `last` is the last offset that the snapshot covers.
    pub fn reset(&mut self, last: Offset, changes: &[VoterChange]) {
        self.sets.clear();
        self.versions.clear();
        changes.iter().for_each(|change| self.note(last, change));
    }
}

fn put<T>(entries: &mut Vec<(Offset, T)>, offset: Offset, value: T) {
    while entries.pop_if(|(known, _)| *known >= offset).is_some() {}
    entries.push((offset, value));
}

fn last_below<T>(entries: &[(Offset, T)], end: Offset) -> Option<&T> {
    entries.iter().rev().find(|(offset, _)| *offset < end).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use protocol::Uuid;

    use super::*;

    fn voter(id: i32, directory: u8) -> Voter {
        let key = ReplicaKey::new(BrokerId(id), Uuid([directory; 16]));
        Voter { key, endpoints: Endpoints::default(), kraft_versions: 0..=1 }
    }

    fn ids(voters: &VoterSet) -> Vec<i32> {
        voters.iter().map(|voter| voter.key.id.0).collect()
    }

    #[test]
    fn a_voter_with_another_disk_is_none() {
        let voters = VoterSet::new([voter(1, 1), voter(2, 2)]);
        assert!(voters.contains(voter(1, 1).key) && !voters.contains(voter(1, 9).key));
        assert!(voters.without(voter(1, 9).key).is_none() && voters.updated(voter(1, 9)).is_none());
        assert_eq!(ids(&voters.without(voter(1, 1).key).unwrap()), [2]);
        assert!(VoterSet::new([voter(1, 1)]).without(voter(1, 1).key).is_none(), "the last one stays");
        assert!(voters.with(voter(1, 9)).is_none(), "one voter for each node");
        // A static voter has no directory id, so it matches a replica with any directory.
        assert!(VoterSet::new([voter(1, 0)]).contains(voter(1, 9).key));
    }

    #[test]
    fn a_voter_set_applies_from_its_append_until_it_is_truncated() {
        let set = |ids: &[i32]| VoterChange::Voters(VoterSet::new(ids.iter().map(|id| voter(*id, 1))));
        let mut history = VoterHistory::new(VoterSet::new([voter(7, 0)]));
        assert_eq!((ids(history.latest()), history.latest_offset()), (vec![7], None));
        history.note(BEFORE_THE_LOG, &set(&[1]));
        history.note(Offset(2), &set(&[1, 2]));
        history.note(Offset(9), &set(&[1, 2, 3]));
        assert_eq!((ids(history.latest()), history.latest_offset()), (vec![1, 2, 3], Some(Offset(9))));
        let without_2 = VoterChange::Voters(history.latest().without(voter(2, 1).key).unwrap());
        history.note(Offset(12), &without_2);
        assert!(history.may_lead(voter(2, 1).key, Offset(12)) && !history.may_lead(voter(2, 1).key, Offset(13)));
        history.truncate(Offset(9));
        assert_eq!(ids(history.latest()), [1, 2]);
        assert_eq!(ids(&history.below(Offset(2)).1.unwrap()), [1]);
        history.advance_log_start(Offset(5));
        assert_eq!(history.below(Offset(2)).1, None, "forgotten");
        assert_eq!(ids(history.latest()), [1, 2]);
        history.reset(Offset(39), &[VoterChange::KRaftVersion(1), set(&[4])]);
        assert_eq!((ids(history.latest()), history.latest_offset()), (vec![4], Some(Offset(39))));
        assert_eq!((history.kraft_version(), history.below(Offset(39)).0), (1, 0));
    }
}
