//! A pure function that decides on the cluster time, from this node's clock and the clocks that other nodes report.
//! Each machine has one vote, and a majority is more than half of all machines, including those that do not respond.
//!
//! Each time is expressed as an offset: the milliseconds by which it is ahead of this node's monotonic clock. An offset
//! stays valid as time passes, whatever the host's wall clock does.
use std::collections::BTreeMap;

use env::collections::ColdSort;
use planted_bugs::planted;

use super::machines::OWN_MACHINE;

/// Two clocks agree if they differ by no more than this.
pub(super) const TOLERANCE_MS: u64 = 2000;

/// A peer's wall clock, and the last time that a majority confirmed to the peer, both as offsets.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Reading {
    pub clock: i64,
    pub confirmed: Option<i64>,
}

/// A polled peer that reports its clock when it runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct PeerClock {
    /// The number of the peer's machine, from [`super::machines::number`].
    pub machine: usize,
    /// `None` if the peer has not responded.
    pub reading: Option<Reading>,
}

/// The outcome of comparing the clocks: an [`env::ClusterTime`] whose times are offsets from the monotonic clock.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum TimeVerdict {
    Confirmed(i64),
    Disputed {
        earliest: i64,
        latest: i64,
        confirmed: Option<i64>,
    },
    Unchecked,
    /// Too few machines respond. `latest` is the time for timestamps, if their clocks suggest another than this host's.
    Unknown {
        latest: Option<i64>,
    },
}

impl TimeVerdict {
    /// The time that a majority has last confirmed to this node.
    pub fn confirmed(self) -> Option<i64> {
        match self {
            Self::Confirmed(confirmed) => Some(confirmed),
            Self::Disputed { confirmed, .. } => confirmed,
            Self::Unchecked | Self::Unknown { .. } => None,
        }
    }
}

/// Decides on the cluster time. `own` is this host's clock.
pub(super) fn decide(own: i64, before: TimeVerdict, peers: &[PeerClock]) -> TimeVerdict {
    if peers.is_empty() {
        return TimeVerdict::Unchecked;
    }
    let votes = Votes::count(own, peers);
    if let Some(agreed) = votes.agreed() {
        return TimeVerdict::Confirmed(if agree(own, agreed) { own } else { agreed });
    }
    // Without a majority, prefer times that were confirmed earlier, because one of the clocks may have jumped since.
    let confirmed = before.confirmed();
    let all_confirmed = peers.iter().filter_map(|peer| peer.reading?.confirmed).chain(confirmed);
    if let Some((earliest, latest)) = all_confirmed.clone().min().zip(all_confirmed.max()) {
        // Confirmed times differ if a monotonic clock has stopped while its VM was suspended, or if a peer of an older
        // release has followed a minority. However many peers have a later time, expiry must not advance to it.
        return match agree(earliest, latest) {
            true => TimeVerdict::Confirmed(confirmed.unwrap_or(earliest)),
            false => TimeVerdict::Disputed { earliest, latest, confirmed },
        };
    }
    match votes.bounds() {
        Some((earliest, latest)) => TimeVerdict::Disputed { earliest, latest, confirmed: None },
        None => {
            let upper_median = votes.clocks[votes.clocks.len() / 2];
            TimeVerdict::Unknown { latest: Some(upper_median).filter(|latest| !agree(own, *latest)) }
        }
    }
}

/// Whether the clocks of a majority of the machines agree now.
pub(super) fn has_majority(own: i64, peers: &[PeerClock]) -> bool {
    Votes::count(own, peers).agreed().is_some()
}

pub(super) fn agree(one: i64, other: i64) -> bool {
    one.abs_diff(other) <= TOLERANCE_MS
}

struct Votes {
    /// The clock of each machine that responds, in ascending order. This node's is always among them.
    clocks: Vec<i64>,
    /// How many machines are a majority.
    majority: usize,
}

impl Votes {
    fn count(own: i64, peers: &[PeerClock]) -> Votes {
        let mut machines = BTreeMap::new();
        for (index, peer) in peers.iter().enumerate() {
            let machine = peer.machine;
            planted!(ClockVotePerNode => let machine = index + 1);
            planted!(ClockMajorityOfResponders => let machine = index + 1);
            let vote: &mut Option<i64> = machines.entry(machine).or_default();
            // The readings of one machine differ while its clock jumps. The earlier time deletes less.
            *vote = vote.iter().copied().chain(peer.reading.map(|reading| reading.clock)).min();
        }
        machines.insert(OWN_MACHINE, Some(own));
        let mut clocks: Vec<i64> = machines.values().flatten().copied().collect();
        clocks.cold_sort();
        let voting = machines.len();
        planted!(ClockMajorityOfResponders => let voting = clocks.len().max(2));
        Votes { clocks, majority: voting / 2 + 1 }
    }

    /// The latest time that a majority of the clocks has reached, and the earliest time that a majority has not passed.
    /// If only a minority is wrong, the true time is between the two. `None` if no majority responds.
    fn bounds(&self) -> Option<(i64, i64)> {
        Some((self.clocks[self.clocks.len().checked_sub(self.majority)?], self.clocks[self.majority - 1]))
    }

    fn agreed(&self) -> Option<i64> {
        let (earliest, _) = self.bounds()?;
        (self.clocks.iter().filter(|clock| agree(**clock, earliest)).count() >= self.majority).then_some(earliest)
    }
}

#[cfg(test)]
mod tests {
    use super::TimeVerdict::{Confirmed, Disputed, Unchecked};
    use super::*;

    const DAY: i64 = 86_400_000;
    const UNKNOWN: TimeVerdict = TimeVerdict::Unknown { latest: None };
    const MISSING: Option<Reading> = None;

    fn clock(clock: i64) -> Option<Reading> {
        Some(Reading { clock, confirmed: None })
    }

    fn running(clock: i64, confirmed: i64) -> Option<Reading> {
        Some(Reading { clock, confirmed: Some(confirmed) })
    }

    fn disputed(earliest: i64, latest: i64) -> TimeVerdict {
        Disputed { earliest, latest, confirmed: None }
    }

    /// Decides with peers on the machines of these numbers.
    fn decide_on(own: i64, before: TimeVerdict, peers: &[(usize, Option<Reading>)]) -> TimeVerdict {
        let peers: Vec<PeerClock> = peers.iter().map(|&(machine, reading)| PeerClock { machine, reading }).collect();
        super::decide(own, before, &peers)
    }

    /// Decides with each peer on a machine of its own.
    fn decide(own: i64, before: TimeVerdict, readings: &[Option<Reading>]) -> TimeVerdict {
        decide_on(own, before, &(1..).zip(readings.iter().copied()).collect::<Vec<_>>())
    }

    #[test]
    fn a_majority_overrules_this_node_and_any_other() {
        for wrong in [DAY, -DAY, i64::MAX, i64::MIN] {
            assert_eq!(decide(wrong, UNKNOWN, &[clock(0), clock(0)]), Confirmed(0));
            assert_eq!(decide(7, UNKNOWN, &[clock(wrong), clock(0)]), Confirmed(7));
            assert_eq!(decide(wrong, UNKNOWN, &[clock(0), clock(0), clock(0)]), Confirmed(0));
        }
    }

    #[test]
    fn a_jump_counts_only_once_a_majority_has_made_it() {
        assert_eq!(decide(DAY, Confirmed(0), &[MISSING, MISSING]), Confirmed(0));
        assert_eq!(decide(DAY, Confirmed(0), &[clock(0)]), Confirmed(0));
        assert_eq!(decide(DAY, Confirmed(0), &[clock(2 * DAY), clock(0)]), Confirmed(0));
        assert_eq!(decide(DAY, Confirmed(0), &[clock(DAY), clock(0)]), Confirmed(DAY));
        assert_eq!(decide(DAY, Confirmed(0), &[clock(DAY), MISSING]), Confirmed(DAY));
    }

    #[test]
    fn a_minority_that_agrees_does_not_outvote_the_absent() {
        for third in [MISSING, clock(0)] {
            let peers = [clock(DAY), third, MISSING, MISSING, MISSING];
            assert_eq!(decide(DAY, Confirmed(0), &peers), Confirmed(0));
            assert_eq!(decide(DAY, UNKNOWN, &peers), UNKNOWN);
        }
        assert_eq!(decide(DAY, UNKNOWN, &[clock(DAY), clock(0), MISSING, MISSING]), disputed(0, DAY));
    }

    #[test]
    fn a_machine_has_one_vote_however_many_nodes_it_runs() {
        let beside = |second, third| [(0, clock(DAY)), (0, clock(DAY)), (0, clock(DAY)), (4, second), (5, third)];
        assert_eq!(decide_on(DAY, Confirmed(0), &beside(MISSING, MISSING)), Confirmed(0));
        assert_eq!(decide_on(DAY, UNKNOWN, &beside(MISSING, MISSING)), UNKNOWN);
        assert_eq!(decide_on(DAY, UNKNOWN, &beside(clock(0), MISSING)), disputed(0, DAY));
        assert_eq!(decide_on(DAY, UNKNOWN, &beside(clock(0), clock(0))), Confirmed(0));
        let crowded = [(1, clock(DAY)), (1, clock(DAY)), (1, clock(DAY)), (4, clock(0))];
        assert_eq!(decide_on(0, Confirmed(0), &crowded), Confirmed(0));
    }

    #[test]
    fn one_node_that_responds_casts_the_vote_of_its_machine() {
        let peers = [(0, MISSING), (2, MISSING), (2, clock(0)), (4, MISSING), (4, MISSING)];
        assert_eq!(decide_on(0, UNKNOWN, &peers), Confirmed(0));
    }

    #[test]
    fn two_clocks_that_disagree_leave_the_time_in_dispute() {
        assert_eq!(decide(0, UNKNOWN, &[clock(2000), MISSING]), Confirmed(0));
        assert_eq!(decide(0, UNKNOWN, &[clock(2001), MISSING]), disputed(0, 2001));
        assert_eq!(decide(0, Unchecked, &[clock(-DAY)]), disputed(-DAY, 0));
        assert_eq!(decide(0, UNKNOWN, &[clock(0), clock(DAY), clock(DAY)]), disputed(0, DAY));
    }

    #[test]
    fn three_clocks_that_all_disagree_give_their_median() {
        assert_eq!(decide(0, UNKNOWN, &[clock(DAY), clock(5000)]), disputed(5000, 5000));
    }

    #[test]
    fn a_time_that_is_confirmed_on_another_node_settles_a_dispute() {
        assert_eq!(decide(DAY, UNKNOWN, &[running(0, 0), MISSING]), Confirmed(0));
        assert_eq!(decide(0, UNKNOWN, &[running(DAY, 0), MISSING]), Confirmed(0));
    }

    #[test]
    fn two_confirmed_times_that_have_drifted_apart_are_in_dispute_until_a_third_clock_responds() {
        let suspended = running(-DAY, -DAY);
        let dispute = Disputed { earliest: -DAY, latest: 0, confirmed: Some(0) };
        assert_eq!(decide(0, Confirmed(0), &[suspended, MISSING]), dispute);
        assert_eq!(decide(0, dispute, &[suspended, MISSING]), dispute);
        assert_eq!(decide(0, dispute, &[MISSING, MISSING]), Confirmed(0));
        assert_eq!(decide(0, dispute, &[suspended, clock(0)]), Confirmed(0));
    }

    #[test]
    fn peers_of_an_older_release_that_have_followed_their_own_clock_do_not_advance_expiry() {
        let peers = [(1, running(DAY, DAY)), (1, running(DAY, DAY)), (3, MISSING)];
        assert_eq!(decide_on(0, Confirmed(0), &peers), Disputed { earliest: 0, latest: DAY, confirmed: Some(0) });
    }

    #[test]
    fn a_node_that_hears_too_few_others_does_not_know_the_time() {
        assert_eq!(decide(0, UNKNOWN, &[MISSING]), UNKNOWN);
        assert_eq!(decide(0, disputed(0, DAY), &[MISSING, MISSING]), UNKNOWN);
        let behind = decide(-DAY, UNKNOWN, &[clock(0), MISSING, MISSING]);
        assert_eq!(behind, TimeVerdict::Unknown { latest: Some(0) }, "its timestamps would expire too early");
    }

    #[test]
    fn a_node_trusts_its_clock_where_no_other_can_report_one() {
        assert_eq!(decide(DAY, UNKNOWN, &[]), Unchecked);
        assert_eq!(decide(DAY, Confirmed(0), &[]), Unchecked);
    }
}
