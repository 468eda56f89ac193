//! The table of cases of [`LogComparison::winner`].

use record::Offset;

use super::ReportState::{Complete, Pending, WaitOver, Waiting};
use super::Unclean::{Allowed, Forbidden, Requested};
use super::*;

/// Each case has the partition, the replicas on the brokers 1, 2 and so on, and the expected outcome.
///
/// A replica is written as its leader epochs with their start offsets, its end offset, and flags. For example,
/// `0@0 2@100 ..300 hw=120 elr` has records of epoch 0 up to offset 100 and of epoch 2 up to 300, knows that 120 are
/// committed, and is eligible.
type Case = (&'static str, ReportState, Unclean, &'static str, &'static [&'static str], &'static str);

#[rustfmt::skip]
const CASES: &[Case] = &[
    // When an election is due.
    ("a replica that kept running leads at once", Pending, Forbidden, "", &["0@0 ..9 elr running"], "1"),
    ("but not with a damaged log", Pending, Forbidden, "", &["0@0 ..9 elr running damaged"], "none"),
    ("nor from outside the ELR", Waiting, Forbidden, "", &["0@0 ..9 running"], "none"),
    ("a live broker's report is always awaited", Pending, Requested, "", &["0@0 ..9 elr"], "none"),
    ("an eligible replica waits for absent ones", Waiting, Forbidden, "", &["0@0 ..9 elr"], "none"),
    ("until the wait is over", WaitOver, Forbidden, "", &["0@0 ..9 elr"], "1"),
    ("or not at all if unclean elections are allowed", Waiting, Allowed, "", &["0@0 ..9 elr"], "1"),
    ("any other replica waits for ever", WaitOver, Forbidden, "", &["0@0 ..9"], "none"),
    ("unless unclean elections are allowed", WaitOver, Allowed, "", &["0@0 ..9"], "1 unclean"),
    ("or all replicas are back", Complete, Forbidden, "", &["0@0 ..5", "0@0 ..9"], "2 unclean"),
    ("nobody has a log", Waiting, Requested, "", &[], "none"),

    // The last leader may have lost its last records.
    ("an eligible replica has them", Complete, Forbidden, "", &["0@0 ..5 unknown-end", "0@0 ..9 elr"], "2"),
    ("another one may not", Complete, Forbidden, "", &["0@0 ..5 unknown-end", "0@0 ..9"], "none"),
    ("nor does a copy", Complete, Forbidden, "", &["0@0 ..5 unknown-end elr running", "0@0 ..5"], "none"),
    ("which leads on request", Complete, Requested, "", &["0@0 ..5 unknown-end", "0@0 ..5"], "2 unclean"),
    ("a log that takes no writes leads", Complete, Forbidden, "", &["0@0 ..5 unknown-end", "0@0 ..9 unknown-end"], "2 unclean"),

    // Disks that are known to be older copies.
    ("the only replica waits", Complete, Forbidden, "", &["0@0 ..5 older"], "none"),
    ("until that is requested", Complete, Requested, "", &["0@0 ..5 older"], "1 unclean"),
    ("or allowed", Complete, Allowed, "", &["0@0 ..5 older"], "1 unclean"),
    ("also on a relaxed topic", Complete, Forbidden, "relaxed", &["0@0 ..5 older"], "none"),
    ("unless it takes no writes", Complete, Forbidden, "", &["0@0 ..5 older unknown-end"], "1 unclean"),
    ("an eligible replica has what they lack", Complete, Forbidden, "", &["0@0 ..5 older", "0@0 ..9 elr"], "2"),
    ("another one may lack the last leader's", Complete, Forbidden, "", &["0@0 ..5 older", "0@0 ..9"], "none"),
    ("but may be ineligible only by a crash", Complete, Forbidden, "relaxed", &["0@0 ..5 older", "0@0 ..9"], "2 unclean"),
    ("and wins a tie", Complete, Forbidden, "relaxed", &["0@0 ..9 older", "0@0 ..9"], "2 unclean"),
    ("or for want of the ELR", Complete, Forbidden, "no-elr", &["0@0 ..5 older", "0@0 ..9"], "2 unclean"),
    ("a follower's old copy costs nothing", Complete, Forbidden, "", &["0@0 ..9", "0@0 ..5 older"], "1 unclean"),

    // With an eligible replica.
    ("among equal logs the eligible one wins", Complete, Forbidden, "", &["0@0 ..9", "0@0 ..9 elr"], "2"),
    ("and then the first", Complete, Forbidden, "", &["0@0 ..9 elr", "0@0 ..9 elr"], "1"),
    ("an intact log beats a damaged one", Complete, Forbidden, "", &["0@0 ..9 elr damaged", "0@0 ..9 elr"], "2"),
    ("a log that contains the eligible one wins", WaitOver, Forbidden, "", &["0@0 ..5 elr", "0@0 1@5 ..9"], "2"),
    ("a diverging one does not", WaitOver, Forbidden, "", &["0@0 ..5 elr", "0@0 1@4 ..9"], "1"),
    ("missing committed records show a rollback", WaitOver, Forbidden, "", &["0@0 ..5 elr", "0@0 ..9 hw=6"], "none"),
    ("discarded ones do not", WaitOver, Forbidden, "", &["0@0 1@4 ..5 elr", "0@0 ..9 hw=9"], "1"),

    // Replacement disks.
    ("a replacement disk is not trusted", WaitOver, Forbidden, "", &["0@0 ..9 elr replaced"], "none"),
    ("with records it may lead uncleanly", Waiting, Allowed, "", &["0@0 ..9 replaced"], "1 unclean"),
    ("without any it may not", Waiting, Allowed, "", &["..0 replaced"], "none"),
    ("except on request", Waiting, Requested, "", &["..0 replaced"], "1 unclean"),
    ("or after a quorum recovery", Complete, Forbidden, "", &["..0 replaced"], "1 unclean"),

    // Without an eligible replica, where broker 1 was the last leader and broker 2 has the newest log.
    ("the newest log wins", Complete, Forbidden, "", &["0@0 ..8 hw=4", "0@0 2@4 ..9"], "2 unclean"),
    ("unless the last leader has committed more", Complete, Forbidden, "", &["0@0 ..8 hw=8", "0@0 2@4 ..9"], "1 unclean"),
    ("also since a lossy election", Complete, Forbidden, "lossy=1", &["0@0 1@2 ..8 hw=8", "0@0 1@2 2@4 ..9"], "1 unclean"),
    ("but not if both have", Complete, Forbidden, "", &["0@0 ..8 hw=8", "0@0 2@4 ..9 hw=5"], "2 unclean"),
    ("an old copy loses to a later lossy election", Complete, Forbidden, "lossy=2", &["0@0 ..8 hw=8", "0@0 2@4 ..9"], "2 unclean"),
    ("also if that leader wrote nothing", Complete, Forbidden, "lossy=1", &["0@0 ..8 hw=8", "0@0 2@4 ..9"], "2 unclean"),
    ("two logs from before it wait", Complete, Forbidden, "lossy=3", &["0@0 ..8 hw=8", "0@0 2@4 ..9"], "none"),
    ("for the administrator", Complete, Requested, "lossy=3", &["0@0 ..8 hw=8", "0@0 2@4 ..9"], "2 unclean"),
    ("unless they do not conflict", Complete, Forbidden, "lossy=3", &["0@0 ..4 hw=4", "0@0 2@4 ..9"], "2 unclean"),

    // The same for a relaxed topic, whose replicas are not eligible after a crash.
    ("the last leader needs no high watermark", Complete, Forbidden, "relaxed", &["0@0 ..8", "0@0 2@4 ..9"], "1 unclean"),
    ("but an intact log", Complete, Forbidden, "relaxed", &["0@0 ..8 damaged", "0@0 2@4 ..9"], "2 unclean"),
    ("a log that contains its log wins", Complete, Forbidden, "relaxed", &["0@0 ..8", "0@0 ..9"], "2 unclean"),
    ("an old copy loses here too", Complete, Forbidden, "relaxed lossy=2", &["0@0 ..8", "0@0 2@4 ..9"], "2 unclean"),
    ("two old logs do not wait", Complete, Forbidden, "relaxed lossy=3", &["0@0 ..8", "0@0 2@4 ..9"], "1 unclean"),
];

fn has_word(text: &str, word: &str) -> bool {
    text.split(' ').any(|found| found == word)
}

fn number_after(text: &str, prefix: &str) -> i32 {
    text.split(' ').find_map(|word| word.strip_prefix(prefix)).map_or(0, |number| number.parse().unwrap())
}

fn parse_log(text: &str) -> ReplicaLog {
    let epochs = text.split(' ').filter_map(|word| word.split_once('@'));
    ReplicaLog {
        epochs: epochs
            .map(|(epoch, start)| (LeaderEpoch(epoch.parse().unwrap()), Offset(start.parse().unwrap())))
            .collect(),
        end: Offset(number_after(text, "..").into()),
        high_watermark: Offset(number_after(text, "hw=").into()),
        kept_running: has_word(text, "running"),
        is_damaged: has_word(text, "damaged") || has_word(text, "unknown-end"),
        ..ReplicaLog::default()
    }
}

#[test]
fn the_winner_of_each_case_is_as_the_table_says() {
    for &(case, reports, unclean, partition, replicas, expected) in CASES {
        let logs: Vec<ReplicaLog> = replicas.iter().copied().map(parse_log).collect();
        let candidates = (1..).zip(replicas).zip(&logs).map(|((broker, text), log)| Candidate {
            broker: BrokerId(broker),
            log,
            is_eligible: has_word(text, "elr"),
            is_in_place: !has_word(text, "replaced"),
            has_unknown_end: has_word(text, "unknown-end"),
            is_older_copy: has_word(text, "older"),
        });
        let comparison = LogComparison {
            candidates: candidates.collect(),
            reports,
            last_leader: Some(BrokerId(1)),
            has_elr: !has_word(partition, "no-elr"),
            lossy_epoch: LeaderEpoch(number_after(partition, "lossy=")),
            is_relaxed: has_word(partition, "relaxed"),
        };
        let outcome = match comparison.winner(unclean) {
            Some(Winner { candidate, is_clean: true }) => candidate.broker.to_string(),
            Some(Winner { candidate, is_clean: false }) => format!("{} unclean", candidate.broker),
            None => "none".to_owned(),
        };
        assert_eq!(outcome, expected, "{case}");
    }
}
