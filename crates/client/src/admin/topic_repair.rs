//! Lists the faulty ranges of a topic's replicas, and has the brokers give up those that no replica has. Each broker looks
//! at the other replicas and the bucket itself, once more while it writes.
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::collections::Collect;
use private_api::health::{FaultyRange, RepairState};
use private_api::repair::{RepairTopic, TransactionInDoubt, TransactionPlace};
use protocol::ErrorCode;

use super::node_health::FaultyReplicaRange;
use super::topics;
use crate::{Error, Session, inspect};

pub struct TopicRepair<'a> {
    pub session: &'a Session,
    pub topic: String,
    /// An empty list stands for all partitions.
    pub partitions: Vec<i32>,
    /// See [`RepairTopic::is_forced`].
    pub is_forced: bool,
    /// See [`RepairTopic::has_no_standby`].
    pub has_no_standby: bool,
    /// Whether each of these transactions in doubt is to be committed.
    pub outcomes: BTreeMap<TransactionPlace, bool>,
}

#[derive(Default)]
pub struct TopicDamage {
    pub ranges: Vec<FaultyReplicaRange>,
    /// The brokers with replicas that are away or cannot tell.
    pub unknown_brokers: Vec<i32>,
    leaders: BTreeMap<i32, i32>,
}

pub enum GiveUpOutcome {
    Done,
    /// These transactions need outcomes, or their stated ones need more markers than can have been lost.
    InDoubt(Vec<TransactionInDoubt>),
    /// A source that may have this range cannot be read any more.
    Refused(FaultyReplicaRange),
    /// This range was still faulty at the timeout.
    Unfinished(FaultyReplicaRange),
}

/// The replica with the highest rank gives its ranges up. An earlier field counts more.
#[derive(Eq, Ord, PartialEq, PartialOrd)]
struct Rank {
    /// Whether it gives up no records that another replica can read.
    spares_other_copies: bool,
    /// Whether it is a leader that is forced to take a copy which does not fit.
    takes_other_copy: bool,
    first_lost: Reverse<i64>,
    knows_outcomes: bool,
    is_leader: bool,
}

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A range may wait for this long without a refusal. A source that verifies its file is asked again after 5 s.
const WAITING_MAX: Duration = Duration::from_secs(7);

impl TopicDamage {
    /// Whether the replicas of this partition refuse copies for their outcomes. They differ then, so one may have enough
    /// offsets for its markers although another has not.
    pub fn has_outcome_conflict(&self, partition: i32) -> bool {
        self.ranges.iter().any(|it| it.range.partition == partition && it.range.has_outcome_conflict)
    }

    /// A partition of which one replica refuses the records of another, since they could change an outcome.
    pub fn partition_with_refused_records(&self) -> Option<i32> {
        let mut ranges = self.ranges.iter().map(|it| &it.range);
        ranges.find(|it| it.has_outcome_conflict && it.repair == Some(RepairState::NeedsCopy)).map(|it| it.partition)
    }
}

impl TopicRepair<'_> {
    pub async fn describe(&self) -> Result<TopicDamage, Error> {
        topics::select_partitions(self.session, std::slice::from_ref(&self.topic), &self.partitions).await?;
        let cluster = self.session.client.cluster();
        let partitions = cluster.topic(&self.topic).map(|topic| topic.partitions.clone()).unwrap_or_default();
        let selected: Vec<_> =
            partitions.iter().filter(|it| self.partitions.is_empty() || self.partitions.contains(&it.index)).collect();
        let leaders = selected.iter().map(|it| (it.index, it.leader)).collect_map();
        let brokers = selected.iter().flat_map(|it| it.replicas.iter().copied()).collect_set();

        let mut damage = TopicDamage { leaders, ..TopicDamage::default() };
        let mut responses = inspect::ask_all(self.session, &self.query()).await?;
        for broker in brokers {
            match responses.remove(&broker) {
                Some(Ok(ranges)) => {
                    damage.ranges.extend(ranges.into_iter().map(|range| FaultyReplicaRange { broker, range }));
                }
                Some(Err(error)) if error.code == Some(ErrorCode::TopicAuthorizationFailed) => return Err(error),
                Some(Err(_)) | None => damage.unknown_brokers.push(broker),
            }
        }
        Ok(damage)
    }

    /// Like [`Self::describe`], but waits up to the timeout for the repairs that are running.
    pub async fn describe_settled(&self) -> Result<TopicDamage, Error> {
        let deadline = self.session.deadline();
        loop {
            let damage = self.describe().await?;
            let is_running = damage.ranges.iter().any(|it| it.range.repair == Some(RepairState::Repairing));
            if !is_running || !self.pause(deadline).await {
                return Ok(damage);
            }
        }
    }

    /// The ranges that may be given up. They are those of one replica of each partition, from which the others then repair.
    /// It is none of those that are `passed_over`, which are named by their partitions and brokers.
    pub fn lost(&self, damage: &TopicDamage, passed_over: &BTreeSet<(i32, i32)>) -> Vec<FaultyReplicaRange> {
        let mut replicas: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for it in damage.ranges.iter().filter(|it| !passed_over.contains(&(it.range.partition, it.broker))) {
            replicas.entry((it.range.partition, it.broker)).or_default().push(&it.range);
        }

        let mut chosen: BTreeMap<i32, (Rank, Vec<FaultyReplicaRange>)> = BTreeMap::new();
        for ((partition, broker), ranges) in replicas {
            let is_leader = damage.leaders.get(&partition) == Some(&broker);
            let lost = self.lost_on_replica(&ranges, is_leader);
            let Some(first) = lost.first() else { continue };

            let mut forced = lost.iter().filter(|it| it.repair == Some(RepairState::NeedsCopy));
            let rank = Rank {
                spares_other_copies: !forced.clone().any(|it| it.has_outcome_conflict),
                takes_other_copy: forced.any(|it| !it.has_outcome_conflict),
                first_lost: Reverse(first.start),
                knows_outcomes: !ranges.iter().any(|it| it.may_hide_markers),
                is_leader,
            };
            if chosen.get(&partition).is_none_or(|(best, _)| rank > *best) {
                let lost = lost.into_iter().map(|range| FaultyReplicaRange { broker, range: range.clone() });
                chosen.insert(partition, (rank, lost.collect()));
            }
        }
        chosen.into_values().flat_map(|(_, lost)| lost).collect()
    }

    /// Outcomes are settled in the order of offsets, so nothing is given up behind a conflict that stays.
    fn lost_on_replica<'a>(&self, ranges: &[&'a FaultyRange], is_leader: bool) -> Vec<&'a FaultyRange> {
        let may_give_up = |it: &&FaultyRange| match it.repair {
            Some(RepairState::Lost) => true,
            Some(RepairState::NeedsCopy) => {
                self.is_forced && (is_leader || it.has_outcome_conflict) && it.end.is_some()
            }
            Some(RepairState::Repairing | RepairState::Waiting) | None => false,
        };
        let reachable = ranges.iter().copied().take_while(|it| !it.has_outcome_conflict || may_give_up(it));
        reachable.filter(may_give_up).collect()
    }

    /// Gives up these ranges and no others, and waits until no replica has them as faulty. After a refusal or an error
    /// it withdraws the consent, which a broker would otherwise use if the obstacle passed soon.
    pub async fn give_up(&self, lost: &[FaultyReplicaRange]) -> Result<GiveUpOutcome, Error> {
        let mut queries = BTreeMap::new();
        for FaultyReplicaRange { broker, range } in lost {
            let query = queries.entry(*broker).or_insert_with(|| self.query());
            query.give_up.extend(range.end.map(|end| (range.partition, range.start..end)));
        }

        let outcome = self.renew_until_settled(&queries, lost).await;
        if matches!(outcome, Ok(GiveUpOutcome::InDoubt(_) | GiveUpOutcome::Refused(_)) | Err(_)) {
            let mut withdrawn = Ok(());
            for (broker, mut query) in queries {
                query.give_up.iter_mut().for_each(|(_, offsets)| offsets.end = offsets.start);
                withdrawn = withdrawn.and(inspect::ask(self.session, broker, &query).await.map(drop));
            }
            return outcome.and_then(|refused| withdrawn.map(|()| refused));
        }
        outcome
    }

    async fn renew_until_settled(
        &self,
        queries: &BTreeMap<i32, RepairTopic>,
        lost: &[FaultyReplicaRange],
    ) -> Result<GiveUpOutcome, Error> {
        let deadline = self.session.deadline();
        let mut waiting_since = None;
        loop {
            let mut waiting = None;
            let mut is_written = true;
            let mut are_all_stopped = true;
            let mut in_doubt = Vec::new();
            for (&broker, query) in queries {
                let mut left = inspect::ask(self.session, broker, query).await?;
                left.retain(|range| lost.iter().any(|it| it.broker == broker && overlap(&it.range, range)));
                is_written &= left.is_empty();
                if let Some(range) = left.iter().find(|range| range.repair == Some(RepairState::Waiting)) {
                    waiting.get_or_insert(FaultyReplicaRange { broker, range: range.clone() });
                }

                // A list with other outcomes is that of an earlier run.
                for ranges in left.chunk_by(|one, other| one.partition == other.partition) {
                    let listed: Vec<_> = ranges.iter().flat_map(|range| range.in_doubt.clone()).collect();
                    let is_current = listed.iter().all(|it| it.stated_commit == self.outcomes.get(&it.place).copied());
                    are_all_stopped &= is_current && !listed.is_empty();
                    in_doubt.extend(listed.into_iter().filter(|_| is_current));
                }
            }

            let now = self.session.env.clock.now();
            let is_late = now + 2 * POLL_INTERVAL >= deadline;
            waiting_since = waiting.as_ref().map(|_| waiting_since.unwrap_or(now));
            if let Some(range) = waiting.filter(|_| is_late || waiting_since.is_some_and(|it| it + WAITING_MAX <= now))
            {
                return Ok(GiveUpOutcome::Refused(range));
            }
            if !in_doubt.is_empty() && (are_all_stopped || is_late) {
                return Ok(GiveUpOutcome::InDoubt(in_doubt));
            }

            let ranges = self.describe().await?.ranges;
            let left = ranges.into_iter().find(|left| lost.iter().any(|it| overlap(&it.range, &left.range)));
            if is_written && left.is_none() {
                return Ok(GiveUpOutcome::Done);
            }
            if !self.pause(deadline).await {
                return Ok(GiveUpOutcome::Unfinished(left.unwrap_or_else(|| lost[0].clone())));
            }
        }
    }

    fn query(&self) -> RepairTopic {
        RepairTopic {
            topic: self.topic.clone(),
            partitions: self.partitions.clone(),
            give_up: Vec::new(),
            is_forced: self.is_forced,
            has_no_standby: self.has_no_standby,
            outcomes: self.outcomes.iter().map(|(place, commits)| (*place, *commits)).collect(),
        }
    }

    /// Returns false once the deadline has passed.
    async fn pause(&self, deadline: env::Instant) -> bool {
        let clock = &self.session.env.clock;
        clock.sleep_until(clock.now() + POLL_INTERVAL).await;
        clock.now() < deadline
    }
}

fn overlap(one: &FaultyRange, other: &FaultyRange) -> bool {
    let ends_above = |range: &FaultyRange, offset: i64| range.end.is_none_or(|end| end > offset);
    one.partition == other.partition && ends_above(one, other.start) && ends_above(other, one.start)
}
