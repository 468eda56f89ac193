//! A pure function that decides on the cluster time, from this node's clock and the clocks that other nodes report.
//!
//! Each time is expressed as an offset: the milliseconds by which it is ahead of this node's monotonic clock. An offset
//! stays valid as time passes, whatever the host's wall clock does.

/// Two clocks agree if they differ by no more than this.
pub(super) const TOLERANCE_MS: u64 = 2000;

/// The outcome of the last request for another node's clock.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Response {
    /// The peer's wall clock, and the last time that a majority confirmed to the peer, both as offsets.
    Clock { machine: i64, confirmed: Option<i64> },
    /// The node has not responded.
    Missing,
    /// The node does not report its clock, because it runs Apache Kafka or an older Ottla.
    Unsupported,
}

/// The outcome of comparing the clocks: an [`env::ClusterTime`] whose times are offsets from the monotonic clock.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum TimeVerdict {
    Confirmed(i64),
    Disputed { earliest: i64, latest: i64, confirmed: Option<i64> },
    Unchecked,
    Unknown,
}

/// Decides on the cluster time. `own` is this host's clock, and `responses` has one entry for each polled peer.
pub(super) fn decide(own: i64, before: TimeVerdict, responses: &[Response]) -> TimeVerdict {
    if responses.iter().all(|response| *response == Response::Unsupported) {
        return TimeVerdict::Unchecked;
    }
    let (mut clocks, mut all_confirmed) = (vec![own], Vec::new());
    for response in responses {
        if let Response::Clock { machine, confirmed } = response {
            clocks.push(*machine);
            all_confirmed.extend(*confirmed);
        }
    }
    let (earliest, latest) = medians(&mut clocks).expect("this node's clock is among them");
    let agrees = |clock: i64| clock.abs_diff(earliest) <= TOLERANCE_MS;
    let agreeing = clocks.iter().filter(|clock| agrees(**clock)).count();
    if agreeing >= 2 && agreeing > clocks.len() / 2 {
        return TimeVerdict::Confirmed(if agrees(own) { own } else { earliest });
    }
    // Without a majority, prefer times that were confirmed earlier, because one of the clocks may have jumped since.
    let confirmed = match before {
        TimeVerdict::Confirmed(confirmed) => Some(confirmed),
        TimeVerdict::Disputed { confirmed, .. } => confirmed,
        TimeVerdict::Unchecked | TimeVerdict::Unknown => None,
    };
    all_confirmed.extend(confirmed);
    match medians(&mut all_confirmed) {
        Some((earliest, latest)) if earliest.abs_diff(latest) <= TOLERANCE_MS => {
            TimeVerdict::Confirmed(confirmed.filter(|own| own.abs_diff(earliest) <= TOLERANCE_MS).unwrap_or(earliest))
        }
        // The confirmed times differ: a monotonic clock has drifted, or stopped while its VM was suspended.
        Some((earliest, latest)) => TimeVerdict::Disputed { earliest, latest, confirmed },
        None if clocks.len() > 1 => TimeVerdict::Disputed { earliest, latest, confirmed },
        // Some peers never report a clock, so one peer being down must not stop retention and other expiry.
        None if responses.contains(&Response::Unsupported) => TimeVerdict::Unchecked,
        None => TimeVerdict::Unknown,
    }
}

/// Returns the lower and the upper median. If only one clock is wrong, either a correct clock lies between the two, or
/// both lie between correct clocks.
fn medians(clocks: &mut [i64]) -> Option<(i64, i64)> {
    clocks.sort_unstable();
    Some((clocks[clocks.len().checked_sub(1)? / 2], clocks[clocks.len() / 2]))
}

#[cfg(test)]
mod tests {
    use super::Response::{Missing, Unsupported};
    use super::TimeVerdict::{Confirmed, Disputed, Unchecked, Unknown};
    use super::*;

    const DAY: i64 = 86_400_000;

    fn clock(machine: i64) -> Response {
        Response::Clock { machine, confirmed: None }
    }

    fn disputed(earliest: i64, latest: i64) -> TimeVerdict {
        Disputed { earliest, latest, confirmed: None }
    }

    #[test]
    fn a_majority_overrules_this_node_and_any_other() {
        for wrong in [DAY, -DAY, i64::MAX, i64::MIN] {
            assert_eq!(decide(wrong, Unknown, &[clock(0), clock(0)]), Confirmed(0));
            assert_eq!(decide(7, Unknown, &[clock(wrong), clock(0)]), Confirmed(7));
            assert_eq!(decide(wrong, Unknown, &[clock(0), clock(0), clock(0)]), Confirmed(0));
        }
    }

    #[test]
    fn a_jump_counts_only_once_a_majority_has_made_it() {
        assert_eq!(decide(DAY, Confirmed(0), &[Missing, Missing]), Confirmed(0));
        assert_eq!(decide(DAY, Confirmed(0), &[clock(0)]), Confirmed(0));
        assert_eq!(decide(DAY, Confirmed(0), &[clock(2 * DAY), clock(0)]), Confirmed(0));
        assert_eq!(decide(DAY, Confirmed(0), &[clock(DAY), clock(0)]), Confirmed(DAY));
    }

    #[test]
    fn two_clocks_that_disagree_leave_the_time_in_dispute() {
        assert_eq!(decide(0, Unknown, &[clock(2000), Missing]), Confirmed(0));
        assert_eq!(decide(0, Unknown, &[clock(2001), Missing]), disputed(0, 2001));
        assert_eq!(decide(0, Unchecked, &[clock(-DAY)]), disputed(-DAY, 0));
        assert_eq!(decide(0, Unknown, &[clock(0), clock(DAY), clock(DAY)]), disputed(0, DAY));
    }

    #[test]
    fn three_clocks_that_all_disagree_give_their_median() {
        assert_eq!(decide(0, Unknown, &[clock(DAY), clock(5000)]), disputed(5000, 5000));
    }

    #[test]
    fn a_time_that_is_confirmed_on_another_node_settles_a_dispute() {
        let running = |machine| Response::Clock { machine, confirmed: Some(0) };
        assert_eq!(decide(DAY, Unknown, &[running(0), Missing]), Confirmed(0));
        assert_eq!(decide(0, Unknown, &[running(DAY), Missing]), Confirmed(0));
    }

    #[test]
    fn two_confirmed_times_that_have_drifted_apart_are_in_dispute_until_a_third_clock_responds() {
        let suspended = Response::Clock { machine: -DAY, confirmed: Some(-DAY) };
        let dispute = Disputed { earliest: -DAY, latest: 0, confirmed: Some(0) };
        assert_eq!(decide(0, Confirmed(0), &[suspended, Missing]), dispute);
        assert_eq!(decide(0, dispute, &[suspended, Missing]), dispute);
        assert_eq!(decide(0, dispute, &[Missing, Missing]), Confirmed(0));
        assert_eq!(decide(0, dispute, &[suspended, clock(0)]), Confirmed(0));
    }

    #[test]
    fn a_node_that_hears_no_other_does_not_know_the_time() {
        assert_eq!(decide(0, Unknown, &[Missing]), Unknown);
        assert_eq!(decide(0, disputed(0, DAY), &[Missing, Missing]), Unknown);
    }

    #[test]
    fn a_node_trusts_its_clock_where_no_other_can_report_one() {
        assert_eq!(decide(DAY, Unknown, &[]), Unchecked);
        assert_eq!(decide(DAY, Confirmed(0), &[Unsupported]), Unchecked);
        assert_eq!(decide(DAY, Unknown, &[Unsupported, Missing]), Unchecked);
        assert_eq!(decide(DAY, Unchecked, &[Unsupported, clock(0), clock(0)]), Confirmed(0));
    }
}
