//! Tracks to whom and how often share groups deliver each record, and how it is acknowledged. Checks each delivery
//! against earlier responses, and finally that no record was skipped.
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use env::Instant;

use super::{GROUPS, PARTITIONS};

/// The leader epochs in which a request may have been handled: the partition's leader epoch on the broker was `least`
/// when the request was sent, and `most` when the response arrived.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct LeaderEpochRange {
    pub least: i32,
    pub most: i32,
}

impl LeaderEpochRange {
    /// Whether all epochs in this range are at least as new as all epochs in `before`.
    fn follow(self, before: LeaderEpochRange) -> bool {
        self.least >= before.most
    }

    fn is_one(self) -> bool {
        self.least == self.most
    }
}

/// The broker, leader epochs and times of one request and its response.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Exchange {
    pub broker: usize,
    pub epochs: LeaderEpochRange,
    pub sent: Instant,
    pub received: Instant,
}

impl Exchange {
    /// Whether the broker that handled this request must have known the outcome of the request `before`. On one
    /// broker, the leader epoch never decreases.
    fn must_know(&self, before: &Exchange) -> bool {
        self.sent >= before.received && (self.broker == before.broker || self.epochs.follow(before.epochs))
    }

    /// Whether one leader has handled both requests, in the same epoch.
    fn is_of_same_leader(&self, other: &Exchange) -> bool {
        self.broker == other.broker && self.epochs.is_one() && self.epochs == other.epochs
    }
}

/// Identifies one share session, which lasts as long as a member's connection to a broker.
pub type SessionId = usize;

/// Identifies a share partition by group index and partition index.
pub type SharePartitionId = (usize, usize);

#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    pub session: SessionId,
    pub exchange: Exchange,
    /// The delivery count that the broker has reported.
    pub deliveries: i16,
    pub lock: Duration,
}

/// The ways in which a member can acknowledge a record.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum AcknowledgeType {
    Accept,
    Release,
    Reject,
}

#[derive(Clone, Debug, Default)]
struct RecordState {
    value: u64,
    last: Option<Delivery>,
    /// The highest delivery count that any leader has reported.
    deliveries_most: i16,
    /// Whether the session of the last delivery has acknowledged the record in any way.
    acknowledgement_sent: bool,
    /// The newest session that had begun at the last delivery.
    newest_session: SessionId,
    /// How often the record was accepted or rejected, not counting acknowledgements that the leader refused.
    final_acknowledgements: u32,
    /// The successful accept or reject after which the record must not be delivered again.
    done: Option<Exchange>,
    /// The delivery count at the record's last release, and the request that released it.
    released: Option<(i16, Exchange)>,
}

#[derive(Clone, Debug, Default)]
struct SharePartitionState {
    records: BTreeMap<i64, RecordState>,
    /// The periods in which a leader may have handled fetches whose responses were lost. Each may have raised delivery
    /// counts.
    unanswered: Vec<Range<Instant>>,
    /// The start offsets that the share coordinator has reported, in increasing order.
    starts: Vec<(i64, Exchange)>,
}

/// A record that one session had acquired was delivered to another. That is a bug if the first session was still alive.
#[derive(Clone, Debug)]
struct SuspectedOverlap {
    session: SessionId,
    since: Instant,
    why: String,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct ShareGroupCounts {
    pub delivered: u64,
    /// Deliveries of records that had been delivered before.
    pub delivered_again: u64,
    pub accepted: u64,
    pub rejected: u64,
    pub released: u64,
    /// Acknowledgements that the leader refused because the record's lock had expired.
    pub refused: u64,
}

impl std::ops::AddAssign for ShareGroupCounts {
    fn add_assign(&mut self, other: Self) {
        self.delivered += other.delivered;
        self.delivered_again += other.delivered_again;
        self.accepted += other.accepted;
        self.rejected += other.rejected;
        self.released += other.released;
        self.refused += other.refused;
    }
}

pub struct DeliveryChecker {
    /// `share.delivery.count.limit` of each group.
    deliveries_max: [i16; GROUPS.len()],
    partitions: BTreeMap<SharePartitionId, SharePartitionState>,
    /// The time at which each value was first produced, before which it cannot have been delivered.
    written: BTreeMap<u64, Instant>,
    sessions: SessionId,
    overlaps: Vec<SuspectedOverlap>,
    /// Without leader epochs, a delivery by a replaced leader cannot be told from one by its successor.
    pub knows_epochs: bool,
    pub counts: ShareGroupCounts,
}

impl DeliveryChecker {
    pub fn new(deliveries_max: [i16; GROUPS.len()]) -> Self {
        let shares = (0..GROUPS.len()).flat_map(|group| (0..PARTITIONS).map(move |partition| (group, partition)));
        let partitions = shares.map(|share| (share, SharePartitionState::default())).collect();
        Self {
            deliveries_max,
            partitions,
            written: BTreeMap::new(),
            sessions: 0,
            overlaps: Vec::new(),
            knows_epochs: true,
            counts: ShareGroupCounts::default(),
        }
    }

    fn partition(&mut self, share: SharePartitionId) -> &mut SharePartitionState {
        self.partitions.get_mut(&share).expect("a share of ours")
    }

    pub fn record_produced(&mut self, value: u64, at: Instant) {
        self.written.insert(value, at);
    }

    pub fn begins_session(&mut self) -> SessionId {
        self.sessions += 1;
        self.sessions
    }

    /// Records that the share session was alive at time `sent`. Fails if a record that the session had acquired was
    /// delivered to another member before that time.
    pub fn session_alive(&mut self, session: SessionId, sent: Instant) {
        let overlap = self.overlaps.iter().find(|overlap| overlap.session == session && overlap.since <= sent);
        assert!(overlap.is_none(), "{}", overlap.map_or("", |overlap| &overlap.why));
    }

    pub fn ends_session(&mut self, session: SessionId) {
        self.overlaps.retain(|overlap| overlap.session != session);
    }

    /// Records a ShareFetch whose response was lost. The leader may have handled it during `at_work`.
    pub fn fetch_unanswered(&mut self, share: SharePartitionId, at_work: Range<Instant>) {
        self.partition(share).unanswered.push(at_work);
    }

    /// Checks and records the delivery of these records, given as offsets and values.
    pub fn record_delivery(&mut self, share: SharePartitionId, records: &[(i64, u64)], delivery: Delivery) {
        let deliveries_max = self.deliveries_max[share.0];
        let (mut overlaps, newest_session) = (Vec::new(), self.sessions);
        for &(offset, value) in records {
            self.counts.delivered += 1;
            let record = self
                .partition(share)
                .records
                .entry(offset)
                .or_insert_with(|| RecordState { value, ..RecordState::default() });
            let place = || format!("{offset} of share {share:?}, {delivery:?}");
            assert_eq!(record.value, value, "{}: it was another record before", place());
            assert!(
                (1..=deliveries_max).contains(&delivery.deliveries),
                "{}: the limit is {deliveries_max} deliveries",
                place()
            );
            let done = record.done.filter(|done| delivery.exchange.must_know(done));
            assert!(done.is_none(), "{}: it was already accepted or rejected, {done:?}", place());
            let released = record.released.filter(|(_, exchange)| delivery.exchange.must_know(exchange));
            assert!(
                released.is_none_or(|(deliveries, _)| delivery.deliveries > deliveries),
                "{}: the delivery count did not rise after a release, {released:?}",
                place()
            );
            if let Some(last) = record.last.filter(|last| last.exchange.is_of_same_leader(&delivery.exchange)) {
                let is_later = delivery.exchange.sent >= last.exchange.received;
                let rises =
                    delivery.deliveries > last.deliveries || !is_later && delivery.deliveries != last.deliveries;
                if !rises {
                    // A broker drops the state of a group that has no session left, also if it could not persist the
                    // release of its records. It then loads an older count. So neither session may span that time.
                    let why = format!("{}: the count does not rise, {last:?}", place());
                    assert!(delivery.session > record.newest_session, "{why}");
                    overlaps.push(SuspectedOverlap { session: last.session, since: delivery.exchange.received, why });
                }
                let is_locked = delivery.exchange.received < last.exchange.sent + last.lock;
                if is_later && is_locked && !record.acknowledgement_sent {
                    let why = format!("{}: another member has acquired it, {last:?}", place());
                    overlaps.push(SuspectedOverlap { session: last.session, since: delivery.exchange.received, why });
                }
            }
            let is_again = record.last.is_some();
            record.deliveries_most = record.deliveries_most.max(delivery.deliveries);
            // A delivery by a leader that was replaced meanwhile does not change the state of the record.
            if record.last.is_none_or(|last| delivery.exchange.epochs.most >= last.exchange.epochs.least) {
                (record.last, record.acknowledgement_sent) = (Some(delivery), false);
                record.newest_session = newest_session;
            }
            self.counts.delivered_again += u64::from(is_again);
        }
        let same = overlaps.iter().find(|overlap| overlap.session == delivery.session);
        assert!(same.is_none(), "{}", same.map_or("", |overlap| &overlap.why));
        self.overlaps.extend(overlaps);
    }

    /// Records that a member has sent acknowledgements, whose outcome is unknown until the response.
    pub fn acknowledgement_sent(&mut self, share: SharePartitionId, words: &[(i64, AcknowledgeType)]) {
        for (offset, word) in words {
            let record = self.partition(share).records.get_mut(offset).expect("it was delivered");
            record.acknowledgement_sent = true;
            record.final_acknowledgements += u32::from(*word != AcknowledgeType::Release);
        }
    }

    /// Records that the leader has refused acknowledgements, because the member no longer holds the records.
    pub fn acknowledgement_rejected(&mut self, share: SharePartitionId, words: &[(i64, AcknowledgeType)]) {
        self.counts.refused += 1;
        for (offset, word) in words {
            let record = self.partition(share).records.get_mut(offset).expect("it was delivered");
            record.final_acknowledgements -= u32::from(*word != AcknowledgeType::Release);
        }
    }

    /// Records that the leader has applied acknowledgements. `deliveries` is the records' delivery count.
    pub fn acknowledgement_accepted(
        &mut self,
        share: SharePartitionId,
        words: &[(i64, AcknowledgeType)],
        deliveries: i16,
        exchange: Exchange,
    ) {
        for (offset, word) in words {
            match word {
                AcknowledgeType::Accept => self.counts.accepted += 1,
                AcknowledgeType::Reject => self.counts.rejected += 1,
                AcknowledgeType::Release => self.counts.released += 1,
            }
            let record = self.partition(share).records.get_mut(offset).expect("it was delivered");
            match word {
                AcknowledgeType::Accept | AcknowledgeType::Reject => record.done = Some(exchange),
                AcknowledgeType::Release => record.released = Some((deliveries, exchange)),
            }
        }
    }

    pub fn check_start_offset(&mut self, share: SharePartitionId, start: i64, exchange: Exchange) {
        let partition = self.partition(share);
        let before = partition.starts.iter().rev().find(|(_, before)| exchange.must_know(before));
        assert!(
            before.is_none_or(|(before, _)| start >= *before),
            "share {share:?} starts at {start}, and started at {before:?}: {exchange:?}"
        );
        if partition.starts.last().is_none_or(|(last, _)| start > *last) {
            partition.starts.push((start, exchange));
        }
    }

    /// Checks a finished share partition: each record must have been accepted, rejected, or delivered up to the limit.
    pub fn verify_all_delivered(&self, share: SharePartitionId, log: &BTreeMap<i64, u64>) {
        let (partition, deliveries_max) = (&self.partitions[&share], self.deliveries_max[share.0]);
        for (offset, record) in &partition.records {
            assert_eq!(log.get(offset), Some(&record.value), "{offset} of share {share:?} was delivered");
        }
        for (offset, value) in log {
            let record = partition.records.get(offset).cloned().unwrap_or_default();
            let last = record.last.filter(|_| self.knows_epochs).map(|last| (last.deliveries, last.exchange.sent));
            let (deliveries, since) = last.unwrap_or((record.deliveries_most, self.written[value]));
            let passed = partition.starts.iter().find(|(start, _)| start > offset);
            let until = passed.map_or(Instant::NEVER, |(_, update_leader)| update_leader.received);
            let unanswered =
                partition.unanswered.iter().filter(|at_work| at_work.start <= until && since <= at_work.end);
            let unanswered = unanswered.count();
            assert!(
                record.final_acknowledgements > 0 || deliveries as usize + unanswered >= deliveries_max as usize,
                "{offset} of share {share:?} was skipped: it was delivered {deliveries} times, and {unanswered} fetches \
                 between {since:?} and {until:?} have no response"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARE: SharePartitionId = (0, 0);
    const LOCK: Duration = Duration::from_secs(1);

    fn exchange(epoch: i32, at_ms: u64) -> Exchange {
        let at = |ms: u64| Instant(0) + Duration::from_millis(ms);
        Exchange {
            broker: 0,
            epochs: LeaderEpochRange { least: epoch, most: epoch },
            sent: at(at_ms),
            received: at(at_ms + 5),
        }
    }

    fn delivery(session: SessionId, deliveries: i16, exchange: Exchange) -> Delivery {
        Delivery { session, exchange, deliveries, lock: LOCK }
    }

    fn at_work(at_ms: u64) -> Range<Instant> {
        let Exchange { sent, received, .. } = exchange(1, at_ms);
        sent..received
    }

    /// Returns a checker with the sessions 1 and 2, of which session 1 has acquired record 0.
    fn checker() -> DeliveryChecker {
        let mut checker = DeliveryChecker::new([3, 3]);
        assert_eq!([checker.begins_session(), checker.begins_session()], [1, 2]);
        [7, 8].into_iter().for_each(|value| checker.record_produced(value, Instant(0)));
        checker.record_delivery(SHARE, &[(0, 7)], delivery(1, 1, exchange(1, 0)));
        checker
    }

    fn acknowledge(checker: &mut DeliveryChecker, word: AcknowledgeType, deliveries: i16, exchange: Exchange) {
        checker.acknowledgement_sent(SHARE, &[(0, word)]);
        checker.acknowledgement_accepted(SHARE, &[(0, word)], deliveries, exchange);
    }

    fn log(values: &[u64]) -> BTreeMap<i64, u64> {
        (0..).zip(values.iter().copied()).collect()
    }

    #[test]
    fn a_record_comes_again_until_somebody_is_done_with_it() {
        let mut checker = checker();
        acknowledge(&mut checker, AcknowledgeType::Release, 1, exchange(1, 10));
        checker.record_delivery(SHARE, &[(0, 7)], delivery(2, 2, exchange(1, 20)));
        acknowledge(&mut checker, AcknowledgeType::Accept, 2, exchange(1, 30));
        checker.session_alive(1, exchange(1, 40).sent);
        checker.verify_all_delivered(SHARE, &log(&[7]));
    }

    #[test]
    #[should_panic(expected = "it was already accepted or rejected")]
    fn what_was_accepted_and_comes_again_is_noticed() {
        let mut checker = checker();
        acknowledge(&mut checker, AcknowledgeType::Accept, 1, exchange(1, 10));
        checker.record_delivery(SHARE, &[(0, 7)], delivery(2, 1, exchange(2, 20)));
    }

    #[test]
    fn a_leader_that_was_replaced_may_not_know_what_its_successor_was_told() {
        let mut checker = checker();
        acknowledge(&mut checker, AcknowledgeType::Accept, 1, exchange(2, 10));
        checker.record_delivery(SHARE, &[(0, 7)], delivery(2, 2, Exchange { broker: 1, ..exchange(1, 20) }));
    }

    fn without_epochs(broker: usize, at_ms: u64) -> Exchange {
        Exchange { broker, epochs: LeaderEpochRange { least: i32::MIN, most: i32::MAX }, ..exchange(1, at_ms) }
    }

    #[test]
    #[should_panic(expected = "it was already accepted or rejected")]
    fn without_epochs_a_broker_must_still_know_what_it_has_accepted() {
        let mut checker = checker();
        acknowledge(&mut checker, AcknowledgeType::Accept, 1, without_epochs(0, 10));
        checker.record_delivery(SHARE, &[(0, 7)], delivery(2, 2, without_epochs(0, 20)));
    }

    #[test]
    fn without_epochs_the_highest_delivery_count_decides_whether_a_record_was_skipped() {
        let mut checker = DeliveryChecker { knows_epochs: false, ..checker() };
        checker.record_delivery(SHARE, &[(0, 7)], delivery(2, 3, without_epochs(1, 10)));
        checker.record_delivery(SHARE, &[(0, 7)], delivery(1, 2, without_epochs(0, 20)));
        checker.verify_all_delivered(SHARE, &log(&[7]));
    }

    #[test]
    #[should_panic(expected = "another member has acquired it")]
    fn two_who_have_one_record_are_noticed() {
        let mut checker = checker();
        checker.record_delivery(SHARE, &[(0, 7)], delivery(2, 2, exchange(1, 20)));
        checker.session_alive(1, exchange(1, 40).sent);
    }

    #[test]
    fn the_record_of_a_session_that_has_ended_is_free() {
        let mut checker = checker();
        checker.record_delivery(SHARE, &[(0, 7)], delivery(2, 2, exchange(1, 20)));
        checker.ends_session(1);
        checker.session_alive(1, exchange(1, 40).sent);
    }

    #[test]
    #[should_panic(expected = "the count does not rise")]
    fn a_repeated_delivery_count_is_noticed_once_the_first_session_proves_to_be_alive() {
        let mut checker = checker();
        let later = checker.begins_session();
        checker.record_delivery(SHARE, &[(0, 7)], delivery(later, 1, exchange(1, 2_000)));
        checker.session_alive(1, exchange(1, 2_040).sent);
    }

    #[test]
    fn a_record_is_free_once_its_lock_has_run_out() {
        let mut checker = checker();
        checker.record_delivery(SHARE, &[(0, 7)], delivery(2, 2, exchange(1, 1_000)));
        checker.session_alive(1, exchange(1, 1_040).sent);
    }

    #[test]
    #[should_panic(expected = "the delivery count did not rise after a release")]
    fn a_count_that_is_forgotten_is_noticed() {
        let mut checker = checker();
        acknowledge(&mut checker, AcknowledgeType::Release, 1, exchange(1, 10));
        checker.record_delivery(SHARE, &[(0, 7)], delivery(2, 1, exchange(2, 20)));
    }

    #[test]
    #[should_panic(expected = "the limit is 3 deliveries")]
    fn too_many_deliveries_are_noticed() {
        let mut checker = checker();
        checker.record_delivery(SHARE, &[(0, 7)], delivery(2, 4, exchange(1, 20)));
    }

    #[test]
    #[should_panic(expected = "was skipped")]
    fn a_record_that_nobody_got_is_noticed() {
        let mut checker = checker();
        acknowledge(&mut checker, AcknowledgeType::Accept, 1, exchange(1, 10));
        checker.verify_all_delivered(SHARE, &log(&[7, 8]));
    }

    #[test]
    fn a_record_may_have_been_given_out_with_answers_that_nobody_heard() {
        let mut checker = checker();
        [10, 20].into_iter().for_each(|at_ms| checker.fetch_unanswered(SHARE, at_work(at_ms)));
        checker.verify_all_delivered(SHARE, &log(&[7]));
    }

    #[test]
    #[should_panic(expected = "was skipped")]
    fn fetches_after_the_group_has_passed_a_record_do_not_count() {
        let mut checker = checker();
        checker.check_start_offset(SHARE, 1, exchange(1, 10));
        [20, 30].into_iter().for_each(|at_ms| checker.fetch_unanswered(SHARE, at_work(at_ms)));
        checker.verify_all_delivered(SHARE, &log(&[7]));
    }

    #[test]
    #[should_panic(expected = "starts at 4")]
    fn a_start_that_goes_back_is_noticed() {
        let mut checker = checker();
        checker.check_start_offset(SHARE, 5, exchange(1, 10));
        checker.check_start_offset(SHARE, 4, exchange(2, 20));
    }
}
