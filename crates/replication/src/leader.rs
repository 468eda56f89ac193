//! What a leader knows of its replicas, as arithmetic: epochs, ends, who is in sync, the high watermark. Methods return
//! what changed; no log, no lock, no clock. The rules are those of `kafka.cluster.Partition` and `Replica`, except that
//! an end counts only once it is safe.
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use metadata::Replicas;
use protocol::Uuid;
use record::{BrokerId, LeaderEpoch, Offset};
use smallvec::SmallVec;

use self::stall_detection::Stall;
pub use self::stall_detection::{STALL_CHECKS, StallCheck};
use crate::live_brokers::LiveBrokers;
use crate::mutant::{Mutant, has};

mod stall_detection;

/// A partition in the hands of its leader.
#[derive(Debug)]
pub struct Leader {
    node: BrokerId,
    epoch: LeaderEpoch,
    /// The log end when this epoch began: what lies above was appended in it.
    epoch_start: Offset,
    /// `min.insync.replicas`
    in_sync_min: usize,
    /// All replicas. `in_sync_min` never asks for more than there are (Kafka's `effectiveMinIsr`).
    replicas: Replicas,
    /// The in-sync set that the metadata has. It always has this node.
    isr: Replicas,
    partition_epoch: i32,
    /// A change of the in-sync set that the controller was asked for, and that may hold already.
    pending: Option<Replicas>,
    followers: SmallVec<[Follower; 2]>,
    /// How far this replica's own log holds what acks=all promises: durable, or written where the topic is `relaxed`.
    local_end: Offset,
    // high_watermark <= local_end
    high_watermark: Offset,
    /// `replica.lag.time.max.ms`
    lag_max: LagMax,
    brokers: Arc<LiveBrokers>,
    /// The latest time that a caller has named.
    now: Instant,
    /// Whether the followers are being checked for stalls.
    is_checked: bool,
}

/// Another replica, as its Fetches show it in this epoch.
#[derive(Clone, Debug)]
struct Follower {
    id: BrokerId,
    /// The epoch of the registration that the follower last fetched with. -1 before its first Fetch, or if it names
    /// none.
    broker_epoch: i64,
    /// Everything below is safe on the follower, which asks for more only then. `None` before its first Fetch in this
    /// epoch.
    safe_end: Option<Offset>,
    fetched_at: Instant,
    /// Where the follower's log begins.
    log_start: Offset,
    /// Where the leader's log ended at that Fetch.
    log_end_then: Offset,
    /// When the follower last had everything that there was.
    caught_up_at: Option<Instant>,
    /// The log directory that the metadata names for this replica.
    directory: Uuid,
    stall: Stall,
}

/// What a follower's Fetch says, once its epochs were found to fit.
#[derive(Clone, Copy, Debug)]
pub struct FollowerFetch {
    pub follower: BrokerId,
    /// -1 if the follower names none (Fetch below version 15).
    pub broker_epoch: i64,
    pub from: Offset,
    /// Where the follower's log begins.
    pub log_start: Offset,
    /// The leader's log end when the Fetch arrived.
    pub log_end: Offset,
    pub at: Instant,
}

/// How far behind a follower may be, and still be in sync.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct LagMax {
    /// `replica.lag.time.max.ms`: how long ago the follower may last have had everything.
    pub time: Duration,
    /// `replica.lag.max.messages`; `None`: any number.
    pub messages: Option<i64>,
    /// `ottla.replica.stall.timeout.ms`: how long records may wait for a follower that does not fetch, if enough others
    /// keep up. `None`: only `time` counts.
    pub stall: Option<Duration>,
}

impl Default for LagMax {
    /// Kafka's defaults.
    fn default() -> Self {
        Self { time: Duration::from_secs(30), messages: None, stall: None }
    }
}

/// A change of the in-sync set, for the controller to decide on.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct IsrChange {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    /// Each member with the epoch of its broker, or -1.
    pub isr: SmallVec<[(BrokerId, i64); 4]>,
    /// A replica joins. Otherwise replicas leave.
    pub is_expansion: bool,
    pub is_recovering: bool,
}

/// What the controller has said of a change.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum IsrOutcome {
    /// The change will be in the metadata, if it is not there already.
    Agreed,
    /// Nobody can tell before the metadata does. Until then the set that was asked for counts.
    Awaited,
    /// The change surely does not take effect.
    Refused,
}

/// A client that believes in another leader epoch than this replica.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum EpochError {
    /// The client is behind.
    Fenced,
    /// The client is ahead.
    Unknown,
}

impl Leader {
    /// Begins to lead. Everything below `local_end` is safe on this replica, and `high_watermark` is what it had
    /// learned before.
    pub fn new(
        node: BrokerId,
        assignment: &metadata::Partition,
        epoch_start: Offset,
        local_end: Offset,
        high_watermark: Offset,
        brokers: Arc<LiveBrokers>,
        now: Instant,
    ) -> Self {
        let mut leader = Self {
            node,
            epoch: assignment.leader_epoch,
            epoch_start,
            in_sync_min: 1,
            replicas: Replicas::new(),
            isr: Replicas::new(),
            partition_epoch: i32::MIN,
            pending: None,
            followers: SmallVec::new(),
            local_end,
            high_watermark: high_watermark.min(local_end),
            lag_max: LagMax::default(),
            brokers,
            now,
            is_checked: false,
        };
        leader.assign(assignment);
        leader
    }

    pub fn configure(&mut self, in_sync_min: usize, lag_max: LagMax) {
        (self.in_sync_min, self.lag_max) = (in_sync_min, lag_max);
    }

    /// Takes over what the metadata says of the partition in this epoch: its replicas, and who is in sync.
    pub fn assign(&mut self, assignment: &metadata::Partition) {
        assert_eq!(assignment.leader_epoch, self.epoch, "each epoch has a `Leader` of its own");
        if assignment.partition_epoch <= self.partition_epoch {
            return; // A late image.
        }
        self.partition_epoch = assignment.partition_epoch;
        if !has(Mutant::KeepPendingIsr) {
            self.pending = None;
        }
        let before = std::mem::replace(&mut self.isr, assignment.isr.clone());
        self.back_off(|id| before.contains(&id) && !assignment.isr.contains(&id));
        self.replicas = assignment.replicas.clone();
        let node = self.node;
        self.followers.retain(|follower| assignment.replicas.contains(&follower.id));
        for &id in assignment.replicas.iter().filter(|id| **id != node) {
            if self.followers.iter().all(|follower| follower.id != id) {
                self.followers.push(Follower {
                    id,
                    broker_epoch: -1,
                    safe_end: None,
                    fetched_at: Instant(0),
                    log_start: Offset::ZERO,
                    log_end_then: Offset::NONE,
                    // A replica that was in sync has until the limit to fetch.
                    caught_up_at: self.isr.contains(&id).then_some(self.now),
                    directory: Uuid::ZERO,
                    stall: Stall::default(),
                });
            }
        }
        for follower in &mut self.followers {
            follower.directory = assignment.directory_of(follower.id).unwrap_or(Uuid::ZERO);
        }
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    pub fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    pub fn isr(&self) -> &Replicas {
        &self.isr
    }

    /// Each other replica, and how far its Fetches have shown it to be safe.
    pub fn followers(&self) -> impl Iterator<Item = (BrokerId, Option<Offset>)> + use<'_> {
        self.followers.iter().map(|follower| (follower.id, follower.safe_end))
    }

    /// The lowest log start of all living replicas (`Partition.lowWatermarkIfLeader`). `log_start` is this replica's
    /// own.
    pub fn low_watermark(&self, log_start: Offset) -> Offset {
        let alive = self.followers.iter().filter(|follower| self.brokers.is_active(follower.id));
        alive.map(|follower| follower.log_start).fold(log_start, Offset::min)
    }

    /// The replicas that the high watermark waits for, this one included.
    #[cfg(feature = "mutants")]
    pub fn awaited_replicas(&self) -> Vec<BrokerId> {
        let followers = self.followers.iter().filter(|follower| self.counts(follower));
        followers.map(|follower| follower.id).chain([self.node]).collect()
    }

    pub(crate) fn keep_followers(&mut self, before: &Leader) {
        self.followers = before.followers.clone();
    }

    pub fn has_replica(&self, broker: BrokerId) -> bool {
        self.replicas.contains(&broker)
    }

    /// The own log is safe up to `local_end`. Returns the high watermark if it moved.
    pub fn local_advanced(&mut self, local_end: Offset) -> Option<Offset> {
        self.local_end = self.local_end.max(local_end);
        self.advance_high_watermark()
    }

    /// Time has passed, or other brokers live than before. Returns the high watermark if it moved.
    pub fn refresh(&mut self, brokers: Arc<LiveBrokers>, now: Instant) -> Option<Offset> {
        self.update(brokers, now);
        self.advance_high_watermark()
    }

    pub(crate) fn update(&mut self, brokers: Arc<LiveBrokers>, now: Instant) {
        (self.brokers, self.now) = (brokers, self.now.max(now));
    }

    /// A follower asks for what lies behind `from`: everything below is safe on it. Returns the high watermark if it moved.
    ///
    /// Only the registration that the metadata has counts. A lower broker epoch is that of a process that is no more. A higher
    /// one may be a registration that the metadata brings in a moment, and the follower asks again; or somebody has made it up,
    /// and must not stand in the place of the real follower.
    pub fn follower_fetched(&mut self, fetch: &FollowerFetch) -> Option<Offset> {
        self.now = self.now.max(fetch.at);
        if fetch.broker_epoch != -1 && fetch.broker_epoch != self.brokers.epoch_of(fetch.follower) {
            return None;
        }
        let follower = self.followers.iter_mut().find(|follower| follower.id == fetch.follower)?;
        follower.end_stall(fetch, self.lag_max.stall);
        follower.broker_epoch = fetch.broker_epoch;
        if fetch.from >= fetch.log_end {
            follower.caught_up_at = Some(fetch.at);
        } else if fetch.from >= follower.log_end_then && follower.safe_end.is_some() {
            // The follower has everything that there was when it last asked.
            follower.caught_up_at = follower.caught_up_at.max(Some(follower.fetched_at));
        }
        (follower.fetched_at, follower.log_end_then) = (fetch.at, fetch.log_end);
        follower.log_start = fetch.log_start;
        // The end may be lower than before: a follower that has lost its disk is filled anew.
        follower.safe_end = Some(fetch.from).max(follower.safe_end.filter(|_| has(Mutant::KeepHighestFetchOffset)));
        self.advance_high_watermark()
    }

    /// The next change of the in-sync set, if one is due: one at a time. The new set counts from now on, until it is
    /// refused.
    pub fn next_isr_change(&mut self) -> Option<IsrChange> {
        if self.pending.is_some() {
            return None;
        }
        let joins = |follower: &&Follower| {
            let has_reached = |offset| follower.safe_end.is_some_and(|end| end >= offset);
            !self.isr.contains(&follower.id)
                && has_reached(self.high_watermark)
                && (has_reached(self.epoch_start) && self.is_caught_up(follower) || has(Mutant::JoinBeforeEpochStart))
                && self.brokers.is_eligible(
                    follower.id,
                    if has(Mutant::JoinWithStaleBrokerEpoch) { -1 } else { follower.broker_epoch },
                )
                && !self.is_kept_out(follower)
        };
        let joined = self.followers.iter().find(joins).map(|follower| follower.id);
        let isr: Replicas = match joined {
            Some(id) => self.isr.iter().copied().chain([id]).collect(),
            None => {
                let stays = |id: &BrokerId| {
                    let follower = self.followers.iter().find(|follower| follower.id == *id);
                    follower.is_none_or(|follower| self.is_caught_up(follower))
                };
                self.without_stalled(self.isr.iter().copied().filter(stays).collect())
            }
        };
        if isr == self.isr {
            return None;
        }
        let with_epoch = |id: &BrokerId| {
            let follower = self.followers.iter().find(|follower| follower.id == *id);
            let epoch = follower.map_or_else(|| self.brokers.epoch_of(*id), |follower| follower.broker_epoch);
            (*id, if has(Mutant::JoinWithStaleBrokerEpoch) { -1 } else { epoch })
        };
        let change = IsrChange {
            leader_epoch: self.epoch,
            partition_epoch: self.partition_epoch,
            isr: isr.iter().map(with_epoch).collect(),
            is_expansion: joined.is_some(),
            is_recovering: false,
        };
        self.pending = Some(isr);
        Some(change)
    }

    /// The controller has answered the change that was made for this epoch of the partition.
    pub fn isr_change_answered(&mut self, partition_epoch: i32, outcome: IsrOutcome) {
        if partition_epoch == self.partition_epoch && outcome == IsrOutcome::Refused {
            let mut refused = self.pending.take().unwrap_or_default();
            refused.retain(|id| !self.isr.contains(id));
            self.back_off(|id| refused.contains(&id));
        }
    }

    /// `NOT_ENOUGH_REPLICAS` unless true: acks=all is refused before the append.
    pub fn is_enough_in_sync(&self) -> bool {
        self.isr.len() >= self.in_sync_min()
    }

    /// `NOT_ENOUGH_REPLICAS_AFTER_APPEND` unless true: the record is in the log, but on fewer replicas than wanted.
    pub fn was_enough_in_sync(&self) -> bool {
        self.isr.len().max(self.pending.as_ref().map_or(0, |pending| pending.len())) >= self.in_sync_min()
    }

    pub fn in_sync_min(&self) -> usize {
        self.in_sync_min.min(self.replicas.len())
    }

    /// Checks the epoch that a client names, if it names one (`Partition.checkCurrentLeaderEpoch`).
    pub fn check_epoch(&self, client: Option<LeaderEpoch>) -> Result<(), EpochError> {
        match client {
            Some(client) if client < self.epoch => Err(EpochError::Fenced),
            Some(client) if client > self.epoch => Err(EpochError::Unknown),
            _ => Ok(()),
        }
    }

    /// Whether the follower had everything at some time within the limit. One that is behind for longer has stopped, or
    /// is too slow.
    fn is_caught_up(&self, follower: &Follower) -> bool {
        let had_all = || follower.caught_up_at.is_some_and(|at| self.now.since(at) <= self.lag_max.time);
        let is_near = || {
            let missing = follower.safe_end.map_or(i64::MAX, |end| self.local_end - end);
            self.lag_max.messages.is_none_or(|most| missing <= most)
        };
        self.has_all(follower) || had_all() && is_near()
    }

    fn has_all(&self, follower: &Follower) -> bool {
        follower.safe_end.is_some_and(|end| end >= self.local_end)
    }

    /// Whether the high watermark waits for this follower.
    fn counts(&self, follower: &Follower) -> bool {
        let is_in_isr = self.isr.contains(&follower.id);
        let is_proposed = self.pending.as_ref().map_or(is_in_isr, |pending| pending.contains(&follower.id));
        if is_in_isr != is_proposed
            && has(if is_in_isr { Mutant::IgnoreLeavingFollower } else { Mutant::IgnoreJoiningFollower })
        {
            return false;
        }
        is_in_isr
            || is_proposed
            || has(Mutant::WaitForAllReplicas)
            || !has(Mutant::IgnoreCaughtUpFollower)
                && self.brokers.is_eligible(follower.id, follower.broker_epoch)
                && follower.safe_end.is_some()
                && self.is_caught_up(follower)
                && !self.is_kept_out(follower)
    }

    /// Moves the high watermark to the least safe end of all replicas that are in sync, or may be: a replica that is to
    /// join counts already, and one that is to leave counts until it has left. One that has caught up counts too, or it
    /// would chase the high watermark for ever. Nothing moves while the in-sync set is smaller than wanted (Kafka 4's
    /// strict min ISR).
    pub(crate) fn advance_high_watermark(&mut self) -> Option<Offset> {
        assert!(
            self.high_watermark <= self.local_end,
            "the high watermark is not above the leader's durable end offset"
        );
        if !self.is_enough_in_sync() && !has(Mutant::IgnoreMinIsr) || self.local_end <= self.high_watermark {
            return None;
        }
        let mut least = self.local_end;
        for follower in self.followers.iter().filter(|follower| self.counts(follower)) {
            least = least.min(follower.safe_end.or(has(Mutant::IgnoreFollowerWithoutFetch).then_some(least))?);
        }
        (least > self.high_watermark).then(|| {
            self.high_watermark = least;
            least
        })
    }
}

#[cfg(test)]
mod tests;
