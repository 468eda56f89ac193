//! The leader's state machine for one partition: follower offsets, the ISR and the high watermark, without I/O or
//! locks. The rules are those of `kafka.cluster.Partition` and `Replica`, except that an offset counts only once it is
//! safe, which means synced to disk, or merely written if the topic has `durability=relaxed`.
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use metadata::Replicas;
use planted_bugs::planted;
use protocol::Uuid;
use record::{BrokerId, LeaderEpoch, Offset};
use smallvec::SmallVec;

pub use self::idle_followers::LastFetch;
use self::stall_detection::Stall;
pub use self::stall_detection::{STALL_CHECKS, StallCheck};
use crate::catch_up::CopyProgress;
use crate::live_brokers::LiveBrokers;

mod idle_followers;
mod read_replicas;
mod stall_detection;

/// The state that a partition's leader keeps during one leader epoch.
#[derive(Debug)]
pub struct Leader {
    node: BrokerId,
    epoch: LeaderEpoch,
    /// The log end offset at the start of this leader epoch.
    epoch_start: Offset,
    /// A follower joins the ISR only from this offset on, which is at least `epoch_start`. None does without it.
    pub(crate) join_offset_min: Option<Offset>,
    /// `min.insync.replicas`
    in_sync_min: usize,
    replicas: Replicas,
    /// The number of replicas that caps `min.insync.replicas` (Kafka's `effectiveMinIsr`).
    replication_factor: usize,
    /// See [`has_last_in_sync_replica`].
    is_last_in_sync: bool,
    /// See [`lacks_replica`].
    lacks_replica: bool,
    /// The ISR according to the metadata. It always includes this node.
    isr: Replicas,
    partition_epoch: i32,
    /// The ISR proposed in a pending AlterPartition request. The controller may already have committed it.
    pending: Option<Replicas>,
    /// How many ISR changes the controller has refused at this partition epoch.
    refusals: u8,
    followers: SmallVec<Follower, 2>,
    /// The offset up to which the leader's own log is synced, or merely written if the topic has `durability=relaxed`.
    local_end: Offset,
    // Invariant: high_watermark <= local_end
    high_watermark: Offset,
    /// `replica.lag.time.max.ms`
    lag_max: LagMax,
    brokers: Arc<LiveBrokers>,
    /// The current time, as of the last call that passed it in.
    now: Instant,
    /// Whether periodic checks for followers that have stopped fetching are running for this partition.
    is_checked: bool,
}

/// The state of a follower, as known from its Fetch requests in this leader epoch.
#[derive(Clone, Debug)]
struct Follower {
    id: BrokerId,
    /// The broker epoch in the follower's last Fetch. It is -1 before the first Fetch, or if the request has none.
    broker_epoch: i64,
    /// The follower's last fetch offset, below which its log is durable. `None` before its first Fetch in this epoch.
    safe_end: Option<Offset>,
    fetched_at: Instant,
    /// When `safe_end` last changed, or when the follower was added.
    progressed_at: Instant,
    /// The fetch session in which this partition is idle. Its later Fetches add to `fetched_at` and `caught_up_at`.
    session: Option<Arc<LastFetch>>,
    /// Only a later Fetch brings the follower back into the ISR. It may have been removed because its log directory has
    /// failed, and on an idle partition its last Fetch would make it look caught up for ever.
    left_isr_at: Option<Instant>,
    /// The follower's log start offset.
    log_start: Offset,
    /// The leader's log end offset at the follower's last Fetch.
    log_end_then: Offset,
    /// The last time at which the follower was fully caught up.
    caught_up_at: Option<Instant>,
    /// The log directory that the metadata names for this replica.
    directory: Uuid,
    /// Whether the metadata lists this replica in the ELR.
    is_in_elr: bool,
    stall: Stall,
    /// The high watermark in the last Fetch response. It is kept only for a follower that may serve consumers.
    high_watermark_sent: Option<Offset>,
    /// This is kept only while the follower is outside the ISR.
    copy_progress: Option<Box<CopyProgress>>,
}

/// The facts that decide whether a follower outside the ISR may be held back.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FollowerStanding {
    /// The high watermark waits for the follower, or may do so at any moment.
    pub is_awaited: bool,
    /// The ISR is below `min.insync.replicas`, or has lost all members but the leader.
    pub is_needed: bool,
    /// See [`lacks_replica`].
    pub lacks_replica: bool,
}

/// The contents of a follower's Fetch that has passed the leader epoch and divergence checks.
#[derive(Clone, Copy, Debug)]
pub struct FollowerFetch {
    pub follower: BrokerId,
    /// The follower's broker epoch, or -1 for Fetch versions below 15.
    pub broker_epoch: i64,
    /// The leader epoch in which the Fetch has passed those checks.
    pub leader_epoch: LeaderEpoch,
    pub from: Offset,
    /// The follower's log start offset.
    pub log_start: Offset,
    /// The leader's log end when the Fetch arrived.
    pub log_end: Offset,
    pub at: Instant,
}

/// The limits on how far a follower may lag and still stay in the ISR.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct LagMax {
    /// `replica.lag.time.max.ms`: the maximum time since the follower was last caught up.
    pub time: Duration,
    /// `replica.lag.max.messages`, or `None` for no limit.
    pub messages: Option<i64>,
    /// `ottla.replica.stall.timeout.ms`: how long records may wait for a follower that has stopped fetching, if enough
    /// others keep up. With `None` only `replica.lag.time.max.ms` applies.
    pub stall: Option<Duration>,
}

impl Default for LagMax {
    /// Returns Kafka's default limits.
    fn default() -> Self {
        Self { time: Duration::from_secs(30), messages: None, stall: None }
    }
}

/// An ISR change to propose to the controller.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct IsrChange {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    /// The proposed ISR members, each with its broker epoch or -1.
    pub isr: SmallVec<(BrokerId, i64), 4>,
    /// True if the ISR expands, false if it shrinks.
    pub is_expansion: bool,
    pub is_recovering: bool,
}

/// The controller's response to a proposed ISR change.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum IsrOutcome {
    /// The controller has accepted the ISR change, and the metadata will show it.
    Agreed,
    /// Only the next metadata update will show the outcome. Until then the proposed ISR stays pending.
    Awaited,
    /// The controller has rejected the ISR change, so it is certain not to take effect.
    Refused,
}

/// The leader epoch in a request differs from this replica's.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum EpochError {
    /// The request's leader epoch is older than this replica's.
    Fenced,
    /// The request's leader epoch is newer than this replica's.
    Unknown,
}

/// A follower whose fetch offset stands still for this long no longer holds back the cleaner.
const COPY_PAUSE_MAX: Duration = Duration::from_secs(600);

/// The time that a follower has for a burst of records, before `replica.lag.max.messages` applies to it.
const MESSAGE_LAG_GRACE: Duration = Duration::from_secs(2);

impl Follower {
    /// Whether a Fetch at `from` shows that the follower lacks committed records which it had, because its disk was
    /// replaced or restored, or its log was emptied. Before its first Fetch it is taken to have all of them.
    fn has_lost_records(&self, from: Offset, high_watermark: Offset) -> bool {
        from < high_watermark && self.safe_end.is_none_or(|end| from < end)
    }
}

impl Leader {
    /// Starts a leader epoch. The local log is durable up to `local_end`, and `high_watermark` is the last one that
    /// this replica knew.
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
            join_offset_min: Some(epoch_start),
            in_sync_min: 1,
            replicas: Replicas::new(),
            replication_factor: 0,
            is_last_in_sync: false,
            lacks_replica: false,
            isr: Replicas::new(),
            partition_epoch: i32::MIN,
            pending: None,
            refusals: 0,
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

    fn forget_pending_isr(&mut self) {
        planted!(KeepPendingIsr => return);
        self.pending = None;
    }

    /// Applies the replicas and the ISR from a metadata update within this leader epoch.
    pub fn assign(&mut self, assignment: &metadata::Partition) {
        assert_eq!(assignment.leader_epoch, self.epoch, "each epoch has a `Leader` of its own");
        if assignment.partition_epoch <= self.partition_epoch {
            return; // The update's partition epoch is not newer than the one already applied.
        }
        self.partition_epoch = assignment.partition_epoch;
        self.forget_pending_isr();
        self.refusals = 0;
        let before = std::mem::replace(&mut self.isr, assignment.isr.clone());
        self.back_off(|id| before.contains(&id) && !assignment.isr.contains(&id));
        self.replicas = assignment.replicas.clone();
        self.replication_factor = replication_factor(assignment);
        self.is_last_in_sync = has_last_in_sync_replica(assignment);
        self.lacks_replica = lacks_replica(assignment);
        let node = self.node;
        self.followers.retain(|follower| assignment.replicas.contains(&follower.id));
        for &id in assignment.replicas.iter().filter(|id| **id != node) {
            if self.followers.iter().all(|follower| follower.id != id) {
                self.followers.push(Follower {
                    id,
                    broker_epoch: -1,
                    safe_end: None,
                    fetched_at: Instant(0),
                    progressed_at: self.now,
                    session: None,
                    left_isr_at: None,
                    log_start: Offset::ZERO,
                    log_end_then: Offset::NONE,
                    // An ISR member has `replica.lag.time.max.ms` from now to send its first Fetch.
                    caught_up_at: self.isr.contains(&id).then_some(self.now),
                    directory: Uuid::ZERO,
                    is_in_elr: false,
                    stall: Stall::default(),
                    high_watermark_sent: None,
                    copy_progress: None,
                });
            }
        }
        for follower in &mut self.followers {
            follower.directory = assignment.directory_of(follower.id).unwrap_or(Uuid::ZERO);
            follower.is_in_elr = assignment.elr.contains(&follower.id);
            follower.copy_progress.take_if(|_| self.isr.contains(&follower.id));
            if before.contains(&follower.id) && !self.isr.contains(&follower.id) {
                follower.leave_session();
                follower.left_isr_at = Some(self.now);
            }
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

    /// Returns each follower with its last fetch offset in this epoch.
    pub fn followers(&self) -> impl Iterator<Item = (BrokerId, Option<Offset>)> + use<'_> {
        self.followers.iter().map(|follower| (follower.id, follower.safe_end))
    }

    /// The lowest log start offset of all live replicas (`Partition.lowWatermarkIfLeader`). `log_start` is the leader's
    /// own.
    pub fn low_watermark(&self, log_start: Offset) -> Offset {
        let alive = self.followers.iter().filter(|follower| self.brokers.is_active(follower.id));
        alive.map(|follower| follower.log_start).fold(log_start, Offset::min)
    }

    /// A follower in the ISR that is not known to have deleted the records below `log_start`.
    pub(crate) fn in_sync_follower_below(&self, log_start: Offset) -> Option<BrokerId> {
        self.followers.iter().find(|it| self.isr.contains(&it.id) && it.log_start < log_start).map(|it| it.id)
    }

    /// The replicas that the high watermark waits for, this one included.
    #[cfg(feature = "mutants")]
    pub fn awaited_replicas(&self) -> Vec<BrokerId> {
        let followers = self.followers.iter().filter(|follower| self.counts(follower));
        followers.map(|follower| follower.id).chain([self.node]).collect()
    }

    /// Returns `None` if the broker is in the ISR, or is no follower. `from` is the offset of a Fetch that may not be
    /// noted yet.
    pub(crate) fn standing_outside_isr(&self, id: BrokerId, from: Offset) -> Option<FollowerStanding> {
        let follower = self.followers.iter().find(|follower| follower.id == id && !self.isr.contains(&id))?;
        // A follower that has just restarted counts as soon as it is unfenced, if it was caught up recently.
        let is_awaited = self.counts(follower) || self.is_caught_up(follower);
        let is_awaited = is_awaited && !follower.has_lost_records(from, self.high_watermark);
        let is_needed = self.is_last_in_sync || !self.is_enough_in_sync();
        Some(FollowerStanding { is_awaited, is_needed, lacks_replica: self.lacks_replica })
    }

    /// Whether a live follower outside the ISR is on its way through the log below `end`. Until it has passed that
    /// offset, the cleaner removes no tombstone or transaction marker, since the follower would have to begin again.
    pub(crate) fn is_copied_below(&self, end: Offset, now: Instant) -> bool {
        self.followers.iter().any(|follower| {
            !self.isr.contains(&follower.id)
                && self.brokers.is_active(follower.id)
                && follower.safe_end < Some(end)
                && now < follower.progressed_at + COPY_PAUSE_MAX
        })
    }

    /// Whether this is the first Fetch of a process whose replica is neither in the ISR nor in the ELR. The metadata may
    /// have yet to show that the broker has restarted.
    pub(crate) fn is_returning(&self, fetch: &FollowerFetch) -> bool {
        self.followers.iter().find(|follower| follower.id == fetch.follower).is_some_and(|follower| {
            let is_first = follower.safe_end.is_none() || follower.broker_epoch != fetch.broker_epoch;
            let is_electable = self.isr.contains(&follower.id) || follower.is_in_elr;
            is_first && !is_electable || fetch.broker_epoch > self.brokers.epoch_of(follower.id)
        })
    }

    pub(crate) fn copy_progress(&mut self, id: BrokerId) -> Option<&mut CopyProgress> {
        let follower = self.followers.iter_mut().find(|follower| follower.id == id)?;
        Some(follower.copy_progress.get_or_insert_default())
    }

    pub fn has_replica(&self, broker: BrokerId) -> bool {
        self.replicas.contains(&broker)
    }

    /// Records that the leader's own log is durable up to `local_end`. Returns the high watermark if it advanced.
    pub fn local_advanced(&mut self, local_end: Offset) -> Option<Offset> {
        self.local_end = self.local_end.max(local_end);
        self.advance_high_watermark()
    }

    /// Updates the current time and the live brokers. Returns the high watermark if it advanced.
    pub fn refresh(&mut self, brokers: Arc<LiveBrokers>, now: Instant) -> Option<Offset> {
        self.update(brokers, now);
        self.advance_high_watermark()
    }

    pub(crate) fn update(&mut self, brokers: Arc<LiveBrokers>, now: Instant) {
        self.now = self.now.max(now);
        // The periodic ISR check may have loaded its brokers before a metadata update brought newer ones here.
        if !brokers.is_older_than(&self.brokers) {
            self.brokers = brokers;
        }
    }

    /// Records a follower's Fetch: its log is durable below `fetch.from`. Returns the high watermark if it advanced.
    ///
    /// A Fetch is ignored unless its broker epoch matches the metadata. A lower epoch belongs to an earlier process. A
    /// higher one is either about to appear in the metadata, and the follower will fetch again, or is forged and must
    /// not displace the real follower.
    pub fn follower_fetched(&mut self, fetch: &FollowerFetch) -> Option<Offset> {
        self.now = self.now.max(fetch.at);
        // The Fetch has waited for other partitions since its divergence check, and this log may have been truncated
        // and written again meanwhile.
        if fetch.leader_epoch != self.epoch {
            return None;
        }
        if fetch.broker_epoch != -1 && fetch.broker_epoch != self.brokers.epoch_of(fetch.follower) {
            return None;
        }
        let follower = self.followers.iter_mut().find(|follower| follower.id == fetch.follower)?;
        follower.leave_session();
        // A Fetch is noted after its read. If that was slow, the follower may have given up on it and gone further, also
        // with its other fetcher.
        if fetch.at < follower.fetched_at && Some(fetch.from) < follower.safe_end {
            return None;
        }
        follower.end_stall(fetch, self.lag_max.stall);
        follower.broker_epoch = fetch.broker_epoch;
        if follower.safe_end != Some(fetch.from) {
            follower.progressed_at = fetch.at;
        }
        if fetch.from >= fetch.log_end {
            follower.caught_up_at = Some(fetch.at);
        } else if follower.has_lost_records(fetch.from, self.high_watermark) {
            // It was another log that was caught up, so the high watermark does not wait while this one is copied.
            follower.caught_up_at = None;
        } else if fetch.from >= follower.log_end_then && follower.safe_end.is_some() {
            // The follower has reached the leader's log end offset as of its previous Fetch.
            follower.caught_up_at = follower.caught_up_at.max(Some(follower.fetched_at));
        }
        (follower.fetched_at, follower.log_end_then) = (fetch.at, fetch.log_end);
        follower.log_start = fetch.log_start;
        // The fetch offset may go back: a follower that has lost its disk starts from scratch.
        let safe_end = Some(fetch.from);
        planted!(KeepHighestFetchOffset => let safe_end = safe_end.max(follower.safe_end));
        follower.safe_end = safe_end;
        self.advance_high_watermark()
    }

    /// Returns the next ISR change to propose, if one is due and none is pending. The high watermark waits for the
    /// proposed ISR from now on, unless the controller rejects it. The changes that are due take turns then, since a
    /// damaged follower may be refused for as long as it keeps an intact one from joining.
    pub fn next_isr_change(&mut self) -> Option<IsrChange> {
        if self.pending.is_some() {
            return None;
        }
        let joins = |follower: &&Follower| {
            let has_reached = |offset| follower.safe_end.is_some_and(|end| end >= offset);
            let (offset_min, broker_epoch) = (self.join_offset_min, follower.broker_epoch);
            planted!(JoinBeforeEpochStart => let offset_min = Some(self.high_watermark));
            planted!(JoinWithStaleBrokerEpoch => let broker_epoch = -1);
            !self.isr.contains(&follower.id)
                && Some(follower.fetched_at) > follower.left_isr_at
                && has_reached(self.high_watermark)
                && offset_min.is_some_and(has_reached)
                && self.is_caught_up(follower)
                && self.brokers.is_eligible(follower.id, broker_epoch)
                && !self.is_kept_out(follower)
        };
        let expansions =
            self.followers.iter().filter(joins).map(|it| self.isr.iter().copied().chain([it.id]).collect());
        let shrunk = Some(self.without_stalled(self.without_lagging())).filter(|isr| *isr != self.isr);
        let isr: Replicas = expansions.chain(shrunk).cycle().nth(self.refusals.into())?;

        let with_epoch = |id: &BrokerId| {
            let follower = self.followers.iter().find(|follower| follower.id == *id);
            let epoch = follower.map_or_else(|| self.brokers.epoch_of(*id), |follower| follower.broker_epoch);
            planted!(JoinWithStaleBrokerEpoch => let epoch = -1);
            (*id, epoch)
        };
        let change = IsrChange {
            leader_epoch: self.epoch,
            partition_epoch: self.partition_epoch,
            isr: isr.iter().map(with_epoch).collect(),
            is_expansion: isr.len() > self.isr.len(),
            is_recovering: false,
        };
        self.pending = Some(isr);
        Some(change)
    }

    /// Handles the controller's response to the ISR change that was proposed at this partition epoch.
    pub fn isr_change_answered(&mut self, partition_epoch: i32, outcome: IsrOutcome) {
        if partition_epoch == self.partition_epoch && outcome == IsrOutcome::Refused {
            let mut refused = self.pending.take().unwrap_or_default();
            refused.retain(|id| !self.isr.contains(id));
            self.refusals = self.refusals.wrapping_add(1);
            self.back_off(|id| refused.contains(&id));
        }
    }

    /// Whether the ISR has `min.insync.replicas` members. If not, acks=all is rejected with `NOT_ENOUGH_REPLICAS`.
    pub fn is_enough_in_sync(&self) -> bool {
        self.isr.len() >= self.in_sync_min()
    }

    /// Whether the current or pending ISR has `min.insync.replicas` members. If not, an appended acks=all batch gets
    /// `NOT_ENOUGH_REPLICAS_AFTER_APPEND`.
    pub fn was_enough_in_sync(&self) -> bool {
        self.isr.len().max(self.pending.as_ref().map_or(0, |pending| pending.len())) >= self.in_sync_min()
    }

    pub fn in_sync_min(&self) -> usize {
        self.in_sync_min.min(self.replication_factor)
    }

    /// Checks the request's current leader epoch, if it has one (`Partition.checkCurrentLeaderEpoch`).
    pub fn check_epoch(&self, client: Option<LeaderEpoch>) -> Result<(), EpochError> {
        match client {
            Some(client) if client < self.epoch => Err(EpochError::Fenced),
            Some(client) if client > self.epoch => Err(EpochError::Unknown),
            _ => Ok(()),
        }
    }

    /// Whether the follower is at the log end offset, or was caught up recently enough to satisfy the lag limits.
    fn is_caught_up(&self, follower: &Follower) -> bool {
        self.has_all(follower) || self.was_caught_up_lately(follower) && !self.lags_by_messages(follower)
    }

    /// Applies `replica.lag.max.messages`. Kafka ignores that key, so it has no effect during a takeover.
    fn lags_by_messages(&self, follower: &Follower) -> bool {
        let Some(most) = self.lag_max.messages.filter(|_| !self.brokers.is_takeover_open()) else { return false };
        follower.safe_end.is_none_or(|end| self.local_end - end > most)
            && follower.last_caught_up_at().is_none_or(|at| self.now.since(at) > MESSAGE_LAG_GRACE)
    }

    /// The ISR without the followers that lag. A lag in messages never takes it below `min.insync.replicas`.
    fn without_lagging(&self) -> Replicas {
        let mut isr = self.isr.clone();
        for follower in self.followers.iter().filter(|it| !self.has_all(it) && !self.was_caught_up_lately(it)) {
            isr.retain(|member| *member != follower.id);
        }
        let mut far_behind: Vec<_> = self.followers.iter().filter(|it| self.lags_by_messages(it)).collect();
        far_behind.sort_by_key(|follower| follower.safe_end);
        for follower in far_behind {
            if isr.len() > self.in_sync_min() {
                isr.retain(|member| *member != follower.id);
            }
        }
        isr
    }

    fn was_caught_up_lately(&self, follower: &Follower) -> bool {
        follower.last_caught_up_at().is_some_and(|at| self.now.since(at) <= self.lag_max.time)
    }

    fn has_all(&self, follower: &Follower) -> bool {
        follower.safe_end.is_some_and(|end| end >= self.local_end)
    }

    /// Whether the high watermark waits for this follower.
    fn counts(&self, follower: &Follower) -> bool {
        let is_in_isr = self.isr.contains(&follower.id);
        let is_proposed = self.pending.as_ref().map_or(is_in_isr, |pending| pending.contains(&follower.id));
        planted!(IgnoreLeavingFollower if is_in_isr && !is_proposed => return false);
        planted!(IgnoreJoiningFollower if !is_in_isr && is_proposed => return false);
        is_in_isr
            || is_proposed
            || self.brokers.is_eligible(follower.id, follower.broker_epoch)
                && follower.safe_end.is_some()
                && self.is_caught_up(follower)
                && !self.is_kept_out(follower)
                && !self.fetches_without_progress(follower)
    }

    /// Advances the high watermark to the lowest durable offset in the maximal ISR, which includes replicas whose
    /// addition or removal is pending. A caught-up follower outside the ISR also counts, or it might never reach the
    /// high watermark.
    pub(crate) fn advance_high_watermark(&mut self) -> Option<Offset> {
        assert!(
            self.high_watermark <= self.local_end,
            "the high watermark is not above the leader's durable end offset"
        );
        let is_enough_in_sync = self.is_enough_in_sync();
        planted!(IgnoreMinIsr => let is_enough_in_sync = true);
        let mut least = if is_enough_in_sync { self.local_end } else { self.committable_below_min_isr()? };
        if least <= self.high_watermark {
            return None;
        }
        for follower in self.followers.iter().filter(|follower| self.counts(follower)) {
            planted!(IgnoreFollowerWithoutFetch if follower.safe_end.is_none() => continue);
            least = least.min(follower.safe_end?);
        }
        (least > self.high_watermark).then(|| {
            self.high_watermark = least;
            least
        })
    }

    /// Below `min.insync.replicas`, Kafka's high watermark stands still (strict min ISR). But followers on full disks
    /// rejoin the ISR only after retention has freed space, and retention deletes only committed records. So records
    /// count as committed if `min.insync.replicas` replicas have them, and so does every replica that is in the ELR or
    /// catching up. Those of this leader epoch count only while a follower is stuck, since otherwise the ISR is about to grow.
    #[cold]
    fn committable_below_min_isr(&self) -> Option<Offset> {
        let is_electable = |it: &Follower| it.is_in_elr || self.counts(it);
        let mut copy_ends = vec![self.local_end];
        let mut end = self.local_end;
        let mut is_any_stuck = false;
        for follower in self.followers.iter().filter(|it| is_electable(it) || self.brokers.is_active(it.id)) {
            let safe_end = follower.safe_end?;
            let is_stuck =
                !self.is_caught_up(follower) && follower.fetched_at > follower.progressed_at + self.lag_max.time;

            copy_ends.push(safe_end);
            is_any_stuck |= is_stuck;
            if is_electable(follower) || !is_stuck {
                end = end.min(safe_end);
            }
        }

        copy_ends.sort_unstable();
        let end = end.min(copy_ends[copy_ends.len().checked_sub(self.in_sync_min())?]);
        Some(if is_any_stuck { end } else { end.min(self.epoch_start) })
    }
}

/// Counts the replicas, without the one that replaces another and is still copying. Kafka counts that one too, so the
/// move of a partition with fewer replicas than `min.insync.replicas` stops its writes. The controller's ELR stays
/// right: the lower cap needs all old replicas in the ISR, and the new one outside the ELR, so the ELR is empty.
pub(crate) fn replication_factor(assignment: &metadata::Partition) -> usize {
    let is_copying = |new: &BrokerId| !assignment.isr.contains(new) && !assignment.elr.contains(new);
    let is_replacing = matches!((&assignment.adding[..], &assignment.removing[..]), ([new], [_]) if is_copying(new));
    assignment.replicas.len().saturating_sub(usize::from(is_replacing))
}

/// Whether the ISR has shrunk to one member. A partition that had only one replica before a reassignment does not
/// count.
pub(crate) fn has_last_in_sync_replica(assignment: &metadata::Partition) -> bool {
    assignment.isr.len() == 1 && assignment.replicas.len() > assignment.adding.len() + 1
}

/// Whether the ISR has fewer members than the partition has replicas, without those that a reassignment is adding.
pub(crate) fn lacks_replica(assignment: &metadata::Partition) -> bool {
    assignment.isr.len() + assignment.adding.len() < assignment.replicas.len()
}

#[cfg(test)]
mod tests;
