//! What is known of the records of share groups: who got them, how often, and how they were acknowledged. It judges
//! every delivery by the answers before it, and in the end whether each record was delivered until somebody was done
//! with it.
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use env::Instant;

use super::{GROUPS, PARTITIONS};

/// The leader epochs in which an answer may have been given. The broker's replica knew `least` when it was asked, and
/// `most` when the answer was there.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct LeaderEpochRange {
    pub least: i32,
    pub most: i32,
}

impl LeaderEpochRange {
    /// Whether this answer was given in the epoch `most` of `before` or in a later one.
    fn follow(self, before: LeaderEpochRange) -> bool {
        self.least >= before.most
    }

    fn is_one(self) -> bool {
        self.least == self.most
    }
}

/// A question and its answer.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Exchange {
    pub broker: usize,
    pub epochs: LeaderEpochRange,
    pub sent: Instant,
    pub received: Instant,
}

impl Exchange {
    /// Whether the broker that gave this answer had to know the answer `before`.
    fn must_know(&self, before: &Exchange) -> bool {
        self.sent >= before.received && self.epochs.follow(before.epochs)
    }

    /// Whether one leader has given both answers, in the same epoch.
    fn is_of_same_leader(&self, other: &Exchange) -> bool {
        self.broker == other.broker && self.epochs.is_one() && self.epochs == other.epochs
    }
}

/// A connection of a member to a broker, and with it a share session.
pub type SessionId = usize;

/// A partition of a share group: the number of the group, and the partition.
pub type SharePartitionId = (usize, usize);

#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    pub session: SessionId,
    pub exchange: Exchange,
    /// How often the record was delivered, as the broker counts.
    pub deliveries: i16,
    pub lock: Duration,
}

/// What a member says of a record.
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
    /// Whether the session of the last delivery has acknowledged the record in any way.
    acknowledgement_sent: bool,
    /// How often the record was accepted or rejected, without refused acknowledgements.
    final_acknowledgements: u32,
    /// The answer after which nobody may get the record any more.
    done: Option<Exchange>,
    /// The number of deliveries before the record was released, and the answer to the release.
    released: Option<(i16, Exchange)>,
}

#[derive(Clone, Debug, Default)]
struct SharePartitionState {
    records: BTreeMap<i64, RecordState>,
    /// When a leader may have been at work on fetches without an answer. Each of them may have delivered records.
    unanswered: Vec<Range<Instant>>,
    /// The start offsets that the share coordinator has told, in rising order.
    starts: Vec<(i64, Exchange)>,
}

/// Another member was given a record that this session had, which was wrong if the session lived on.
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
    /// Acknowledgements that came too late.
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
    /// When each value was sent for the first time. Nobody can have got it before.
    written: BTreeMap<u64, Instant>,
    sessions: SessionId,
    overlaps: Vec<SuspectedOverlap>,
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

    /// The session has an answer to a request of this time. So it had lived until then, with all its records.
    pub fn session_alive(&mut self, session: SessionId, sent: Instant) {
        let overlap = self.overlaps.iter().find(|overlap| overlap.session == session && overlap.since <= sent);
        assert!(overlap.is_none(), "{}", overlap.map_or("", |overlap| &overlap.why));
    }

    pub fn ends_session(&mut self, session: SessionId) {
        self.overlaps.retain(|overlap| overlap.session != session);
    }

    /// A fetch has no answer. The leader may have been at work on it in this time.
    pub fn fetch_unanswered(&mut self, share: SharePartitionId, at_work: Range<Instant>) {
        self.partition(share).unanswered.push(at_work);
    }

    /// A member was given these records: their offsets and values.
    pub fn record_delivery(&mut self, share: SharePartitionId, records: &[(i64, u64)], delivery: Delivery) {
        let deliveries_max = self.deliveries_max[share.0];
        let mut overlaps = Vec::new();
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
                assert!(
                    delivery.deliveries > last.deliveries || !is_later && delivery.deliveries != last.deliveries,
                    "{}: the count does not rise, {last:?}",
                    place()
                );
                let is_locked = delivery.exchange.received < last.exchange.sent + last.lock;
                if is_later && is_locked && !record.acknowledgement_sent {
                    let why = format!("{}: another member has acquired it, {last:?}", place());
                    overlaps.push(SuspectedOverlap { session: last.session, since: delivery.exchange.received, why });
                }
            }
            let is_again = record.last.is_some();
            // A delivery by a leader that was replaced meanwhile does not change the state of the record.
            if record.last.is_none_or(|last| delivery.exchange.epochs.most >= last.exchange.epochs.least) {
                (record.last, record.acknowledgement_sent) = (Some(delivery), false);
            }
            self.counts.delivered_again += u64::from(is_again);
        }
        let same = overlaps.iter().find(|overlap| overlap.session == delivery.session);
        assert!(same.is_none(), "{}", same.map_or("", |overlap| &overlap.why));
        self.overlaps.extend(overlaps);
    }

    /// A member acknowledges records that it has. Whether that counts is not known before the answer.
    pub fn acknowledgement_sent(&mut self, share: SharePartitionId, words: &[(i64, AcknowledgeType)]) {
        for (offset, word) in words {
            let record = self.partition(share).records.get_mut(offset).expect("it was delivered");
            record.acknowledgement_sent = true;
            record.final_acknowledgements += u32::from(*word != AcknowledgeType::Release);
        }
    }

    /// The leader has refused acknowledgements, since the member no longer has these records.
    pub fn acknowledgement_rejected(&mut self, share: SharePartitionId, words: &[(i64, AcknowledgeType)]) {
        self.counts.refused += 1;
        for (offset, word) in words {
            let record = self.partition(share).records.get_mut(offset).expect("it was delivered");
            record.final_acknowledgements -= u32::from(*word != AcknowledgeType::Release);
        }
    }

    /// The leader has taken acknowledgements. `deliveries` is how often these records had been delivered.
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

    /// Judges a share that is done with its whole log: each record must have been accepted, rejected or delivered as
    /// often as is allowed.
    pub fn verify_all_delivered(&self, share: SharePartitionId, log: &BTreeMap<i64, u64>) {
        let (partition, deliveries_max) = (&self.partitions[&share], self.deliveries_max[share.0]);
        for (offset, record) in &partition.records {
            assert_eq!(log.get(offset), Some(&record.value), "{offset} of share {share:?} was delivered");
        }
        for (offset, value) in log {
            let record = partition.records.get(offset).cloned().unwrap_or_default();
            let last = record.last.map(|last| (last.deliveries, last.exchange.sent));
            let (deliveries, since) = last.unwrap_or((0, self.written[value]));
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

    /// A book with the sessions 1 and 2. Session 1 has record 0.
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
        checker.record_delivery(SHARE, &[(0, 7)], delivery(2, 2, exchange(1, 20)));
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
