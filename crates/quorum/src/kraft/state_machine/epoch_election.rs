//! The votes of one election, or of one pre-vote (KIP-996).
use record::BrokerId;

use crate::kraft::replica::ReplicaKey;
use crate::kraft::voters::VoterSet;

#[derive(Clone, Debug)]
pub struct EpochElection {
    votes: Vec<(ReplicaKey, Option<bool>)>,
    /// How many voters must grant their vote.
    needed: usize,
}

impl EpochElection {
    /// Starts counting votes, with the candidate's own vote already granted.
    pub fn new(voters: &VoterSet, own: BrokerId, needs_all: bool) -> Self {
        let votes: Vec<_> = voters.iter().map(|voter| (voter.key, (voter.key.id == own).then_some(true))).collect();
        let needed = if needs_all { votes.len() } else { votes.len() / 2 + 1 };
        Self { votes, needed }
    }

    /// Records a voter's first response, and ignores later ones. Returns false if `id` is not a voter.
    pub fn note(&mut self, id: BrokerId, is_granted: bool) -> bool {
        let vote = self.votes.iter_mut().find(|(voter, _)| voter.id == id);
        vote.map(|(_, vote)| vote.get_or_insert(is_granted)).is_some()
    }

    fn count(&self, vote: Option<bool>) -> usize {
        self.votes.iter().filter(|(_, known)| *known == vote).count()
    }

    pub fn is_won(&self) -> bool {
        self.count(Some(true)) >= self.needed
    }

    /// Whether the election is lost, whatever the remaining voters say.
    pub fn is_lost(&self) -> bool {
        self.count(Some(true)) + self.count(None) < self.needed
    }

    pub fn unanswered(&self) -> impl Iterator<Item = ReplicaKey> {
        self.votes.iter().filter(|(_, vote)| vote.is_none()).map(|(voter, _)| *voter)
    }

    pub fn granting(&self) -> impl Iterator<Item = BrokerId> {
        self.votes.iter().filter(|(_, vote)| *vote == Some(true)).map(|(voter, _)| voter.id)
    }
}
