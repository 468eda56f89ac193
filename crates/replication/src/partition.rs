//! One partition's replica on this broker, as leader or follower. The rules are those of `kafka.cluster.Partition`. The
//! log is called directly, under a short lock.
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use env::Instant;
use env::sync::{Mutex, MutexGuard, RwLock};
use planted_bugs::planted;
use record::{BrokerId, LeaderEpoch, Offset, TopicId, TopicPartition};
use storage::batch_validation::Rules;
use storage::{Log, LogDir};

use crate::batch_validation::DecompressionPermits;
use crate::bucket_election::ElectionState;
use crate::fetcher::FetcherLink;
use crate::future_replica::DirectoryState;
use crate::lag_checks::LagCheck;
use crate::leader::{LagMax, Leader};
use crate::live_brokers::LiveBrokers;
use crate::purgatory::{DelayedRequest, Purgatory, Registration, WaitCondition};
use crate::topic_metrics::Traffic;

mod append;
mod bucket_election;
mod delete_records;
mod follower_reads;
mod follower_role;
mod incomplete_log;
mod leader_restart;
mod leader_role;
mod load;
mod log_start_guard;
mod mirroring;
mod missed_restore;
mod read;
mod remote_read;
mod skipped_records;
mod start_lowering;
mod tiering;
mod truncation_safety;

pub use append::{Acks, AppendError};
pub use delete_records::DeleteRecordsError;
pub(crate) use follower_role::{FetchPosition, FollowerError};
pub use incomplete_log::{LeaderHorizon, Placeholder};
pub use leader_role::FetchEffects;
pub use mirroring::LinkRole;
pub(crate) use mirroring::log_rules as link_rules;
pub use read::{Fetch, Fetched, ReadError, ReadRole, ReplicaEnds, Visibility};
pub(crate) use skipped_records::Unconfirmed;
pub(crate) use truncation_safety::last_record_epoch;

pub struct Partition {
    name: TopicPartition,
    topic_id: TopicId,
    location: ArcSwap<Location>,
    /// The assigned log directory, and the move to another one that is under way.
    pub(crate) directory_state: Mutex<DirectoryState>,
    /// Appends are paused while a future replica is promoted. The flag is changed only under the `role` lock.
    is_paused: AtomicBool,
    /// Whether only the schema registry may append records. The flag is changed only under the `role` lock.
    is_owned_by_registry: AtomicBool,
    demands_schemas: AtomicBool,
    /// Whether this replica has been in the ISR of a partition with a leader since the broker started.
    was_in_isr: AtomicBool,
    /// Whether this replica leads, or led last, with followers outside the ISR. Only those can be held back.
    has_followers_outside_isr: AtomicBool,
    /// Whether `leader.replication.throttled.replicas` names this replica.
    is_leader_throttled: AtomicBool,
    /// Until this time, in nanoseconds, this follower counts as having consumers.
    has_consumers_until: AtomicU64,
    /// Until this time, in nanoseconds, this leader expects a consumer to arrive on a follower. It is 0 if none is expected.
    expects_consumer_until: AtomicU64,
    watch: Arc<Purgatory>,
    pub(crate) lag_check: OnceLock<LagCheck>,
    rules: ArcSwap<Rules>,
    permits: Arc<DecompressionPermits>,
    traffic: Arc<Traffic>,
    pub(crate) load: load::PartitionLoad,
    role: Mutex<Role>,
    pub(crate) fetcher: FetcherLink,
    /// The follower does not fetch while this is above 0, since the controller has yet to learn of a faulty range.
    pub(crate) fetch_holds: AtomicU8,
    /// Whether this process has created the log for a reassignment, and so has checked each batch as it arrived.
    pub(crate) is_new_copy: AtomicBool,
    /// Only a replica that has been without a leader, in a cluster with a bucket, has this. It is locked after `role`.
    election: Mutex<Option<Box<ElectionState>>>,
    elections: truncation_safety::Elections,
    log_start_guard: log_start_guard::LogStartGuard,
    tier: tiering::TierLink,
    link: mirroring::LinkState,
    /// A callback for when the replica rejoins the ISR. It is set while the replica is refetched onto a new disk.
    once_filled: Mutex<Option<Box<dyn FnOnce() + Send>>>,
    /// Called whenever the high watermark advances. A coordinator uses it for its internal topic's partition.
    committed_listener: RwLock<Option<Arc<CommittedListener>>>,
    #[cfg(feature = "mutants")]
    pub(crate) watermark_over_received: std::sync::atomic::AtomicBool,
}

/// A callback that receives the new high watermark.
pub type CommittedListener = dyn Fn(Offset) + Send + Sync;

/// A replica's log and the log directory that contains it.
#[derive(Clone)]
pub(crate) struct Location {
    pub directory: LogDir,
    pub log: Arc<Log>,
}

enum Role {
    /// The leader state is boxed, since most replicas on a broker are followers.
    Leader(Box<Leader>),
    /// This broker is not the leader: another broker is, or there is none, or the partition is deleted.
    Follower(Follower),
}

struct Follower {
    leader: Option<BrokerId>,
    epoch: LeaderEpoch,
    /// The high watermark in the leader's last Fetch response, or `None` before the first in this leader epoch.
    leader_high_watermark: Option<Offset>,
    is_in_isr: bool,
    /// The log is being truncated, so the replica must not become leader at its current end offset.
    is_truncating: bool,
    /// A leadership that arrived during the truncation, and starts when that has finished.
    leads_after: Option<Box<Leadership>>,
}

/// The metadata and settings that a replica needs to become leader.
#[derive(Clone)]
pub(crate) struct Leadership {
    pub node: BrokerId,
    pub assignment: Arc<metadata::Partition>,
    pub in_sync_min: usize,
    pub lag_max: LagMax,
    pub brokers: Arc<LiveBrokers>,
    pub now: Instant,
}

impl Partition {
    pub(crate) fn new(
        directory: LogDir,
        log: Arc<Log>,
        rules: impl Into<Arc<Rules>>,
        permits: Arc<DecompressionPermits>,
        traffic: Arc<Traffic>,
    ) -> Arc<Self> {
        let partition = Arc::new(Self {
            name: log.name().clone(),
            topic_id: log.topic_id(),
            location: ArcSwap::from_pointee(Location { directory, log: log.clone() }),
            directory_state: Mutex::default(),
            is_paused: AtomicBool::new(false),
            is_owned_by_registry: AtomicBool::new(false),
            demands_schemas: AtomicBool::new(false),
            was_in_isr: AtomicBool::new(false),
            has_followers_outside_isr: AtomicBool::new(false),
            is_leader_throttled: AtomicBool::new(false),
            has_consumers_until: AtomicU64::new(0),
            expects_consumer_until: AtomicU64::new(0),
            watch: Arc::default(),
            lag_check: OnceLock::new(),
            rules: ArcSwap::new(rules.into()),
            permits,
            traffic,
            load: load::PartitionLoad::default(),
            role: Mutex::new(Role::Follower(Follower::of(None, LeaderEpoch::NONE))),
            fetcher: FetcherLink::default(),
            fetch_holds: AtomicU8::new(0),
            is_new_copy: AtomicBool::new(false),
            election: Mutex::default(),
            elections: truncation_safety::Elections::default(),
            log_start_guard: log_start_guard::LogStartGuard::default(),
            tier: tiering::TierLink::default(),
            link: mirroring::LinkState::default(),
            once_filled: Mutex::default(),
            committed_listener: RwLock::default(),
            #[cfg(feature = "mutants")]
            watermark_over_received: false.into(),
        });
        log.set_listener(Arc::new(LogEvents(Arc::downgrade(&partition))));
        partition
    }

    pub fn name(&self) -> &TopicPartition {
        &self.name
    }

    pub fn topic_id(&self) -> TopicId {
        self.topic_id
    }

    pub fn log(&self) -> Arc<Log> {
        self.location.load().log.clone()
    }

    pub(crate) fn location(&self) -> Arc<Location> {
        self.location.load_full()
    }

    /// Returns the byte and request counters of the partition's topic.
    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    pub fn directory(&self) -> LogDir {
        self.location.load().directory.clone()
    }

    /// Whether the log directory has failed. The partition then stays offline until the broker restarts.
    pub fn is_offline(&self) -> bool {
        self.location.load().directory.is_offline()
    }

    pub(crate) fn was_in_isr(&self) -> bool {
        self.was_in_isr.load(Ordering::Relaxed)
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.is_paused.load(Ordering::Acquire)
    }

    /// Whether the schema registry owns the topic. A log end that is read after `true` includes every client's append.
    pub fn is_owned_by_registry(&self) -> bool {
        self.is_owned_by_registry.load(Ordering::Acquire)
    }

    pub(crate) fn set_owned_by_registry(&self, is_owned: bool) {
        let _role = self.role.lock();
        self.is_owned_by_registry.store(is_owned, Ordering::Release);
    }

    /// Pauses appends. No append is in progress once this returns.
    pub(crate) fn pause(&self) {
        let _role = self.role.lock();
        self.is_paused.store(true, Ordering::Release);
    }

    pub(crate) fn resume(&self) {
        let role = self.role.lock();
        self.is_paused.store(false, Ordering::Release);
        drop(role);
        self.location.load().directory.capacity_changed().notify_waiters();
    }

    /// Switches the replica to the fully copied log at `location`, and returns the old location.
    pub(crate) fn switch(self: &Arc<Self>, location: Arc<Location>) -> Arc<Location> {
        let role = self.role.lock();
        if let Role::Leader(leader) = &*role {
            if location.log.latest_epoch().is_none_or(|latest| latest < leader.epoch()) {
                location.log.assign_epoch(leader.epoch(), leader.epoch_start());
            }
            location.log.learn_high_watermark(leader.high_watermark());
        } else {
            // A fetch session repeats the high watermark only when it changes.
            location.log.learn_high_watermark(self.log().high_watermark_learned());
        }
        location.log.inherit_verifications_of(&self.log());
        location.log.set_listener(Arc::new(LogEvents(Arc::downgrade(self))));
        let before = self.location.swap(location);
        self.is_paused.store(false, Ordering::Release);
        drop(role);
        self.safe_end_advanced();
        self.watch.changed();
        before.directory.capacity_changed().notify_waiters();
        before
    }

    /// Whether the topic's configs have the schemas of its records validated, which is the task of whoever appends.
    #[inline]
    pub fn demands_schemas(&self) -> bool {
        self.demands_schemas.load(Ordering::Relaxed)
    }

    pub(crate) fn set_demands_schemas(&self, demands: bool) {
        self.demands_schemas.store(demands, Ordering::Relaxed);
    }

    pub(crate) fn set_rules(&self, rules: Arc<Rules>) {
        self.rules.store(rules);
    }

    /// Becomes leader in a new leader epoch, or applies a metadata change within the current one.
    pub(crate) fn lead(&self, leadership: &Leadership) {
        self.lead_under_lock(self.role.lock(), leadership);
    }

    /// A leadership that was kept in the role must start under the same lock, or it could undo a later change of the role.
    fn lead_under_lock(&self, mut role: MutexGuard<'_, Role>, leadership: &Leadership) {
        let Leadership { node, assignment, in_sync_min, lag_max, brokers, now } = leadership;
        self.has_followers_outside_isr.store(assignment.isr.len() < assignment.replicas.len(), Ordering::Relaxed);
        let advanced = match &mut *role {
            Role::Leader(leader) if leader.epoch() == assignment.leader_epoch => {
                leader.configure(*in_sync_min, *lag_max);
                // An idle partition has not been told the time since its last news.
                leader.update(brokers.clone(), *now);
                leader.assign(assignment);
                leader.advance_high_watermark()
            }
            Role::Follower(follower) if follower.is_truncating => {
                follower.leads_after = Some(Box::new(leadership.clone()));
                return;
            }
            _ => {
                let log = self.log();
                let epoch_start = log.ends().log_end;
                let is_unfinished_copy = truncation_safety::is_elected_unfinished(&log, assignment, *node);

                // The epoch enters the leader epoch cache before any append, so that followers can find its start
                // offset (KIP-101).
                log.assign_epoch(assignment.leader_epoch, epoch_start);
                self.append_first_markers(&log, assignment.leader_epoch);
                if matches!(self.link_role(), LinkRole::Drill | LinkRole::Promoted) {
                    // After a failure, the next append or the link tries again.
                    drop(self.abort_mirrored_transactions(assignment.leader_epoch, &log));
                }
                let (safe_end, learned) = (self.safe_end_of(&log), log.high_watermark_learned());
                let mut leader = Leader::new(*node, assignment, epoch_start, safe_end, learned, brokers.clone(), *now);

                leader.configure(*in_sync_min, *lag_max);
                leader.refresh(brokers.clone(), *now);
                if is_unfinished_copy {
                    self.begin_to_abandon_copy(&mut leader);
                }

                let high_watermark = leader.high_watermark();
                tracing::debug!(
                    partition = %self.name, leader_epoch = leader.epoch().0, log_end = epoch_start.0,
                    high_watermark = high_watermark.0, in_sync = ?assignment.isr, "became leader"
                );
                *role = Role::Leader(Box::new(leader));
                Some(high_watermark)
            }
        };
        drop(role);
        if let Some(high_watermark) = advanced {
            self.committed(high_watermark);
        }
        self.watch.changed();
        self.queue_lag_check();
    }

    /// Becomes a follower of `leader`, or of nobody, in this epoch. All delayed requests are woken.
    pub(crate) fn follow(&self, leader: Option<BrokerId>, epoch: LeaderEpoch) {
        let mut role = self.role.lock();
        let is_truncating = match &mut *role {
            Role::Follower(follower) if (follower.leader, follower.epoch) == (leader, epoch) => {
                follower.leads_after = None;
                return;
            }
            Role::Follower(follower) => follower.is_truncating,
            Role::Leader(_) => false,
        };
        let before =
            std::mem::replace(&mut *role, Role::Follower(Follower { is_truncating, ..Follower::of(leader, epoch) }));
        drop(role);
        self.watch.abandon();
        if matches!(before, Role::Leader(_)) {
            // Wakes producers that wait for buffer space, which a stuck disk would never do.
            self.location.load().directory.capacity_changed().notify_waiters();
        }
    }

    pub fn is_leader(&self) -> bool {
        !self.is_offline() && matches!(&*self.role.lock(), Role::Leader(_))
    }

    /// The leader epoch in which this replica leads. Unlike two calls, it cannot pair a role with another role's epoch.
    pub fn led_epoch(&self) -> Option<LeaderEpoch> {
        match &*self.role.lock() {
            Role::Leader(leader) if !self.is_offline() => Some(leader.epoch()),
            _ => None,
        }
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        match &*self.role.lock() {
            Role::Leader(leader) => leader.epoch(),
            Role::Follower(follower) => follower.epoch,
        }
    }

    /// Returns `min.insync.replicas`, capped at the number of replicas, or `None` if this broker is not the leader.
    pub fn in_sync_min(&self) -> Option<usize> {
        match &*self.role.lock() {
            Role::Leader(leader) => Some(leader.in_sync_min()),
            Role::Follower(_) => None,
        }
    }

    /// Returns the leader and leader epoch known to this broker, whose id is `own`.
    pub fn leader(&self, own: BrokerId) -> (Option<BrokerId>, LeaderEpoch) {
        match &*self.role.lock() {
            Role::Leader(leader) => (Some(own), leader.epoch()),
            Role::Follower(follower) => (follower.leader, follower.epoch),
        }
    }

    pub fn register(&self, until: WaitCondition, waiting: &Arc<DelayedRequest>) -> Registration {
        self.watch.register(until, waiting)
    }

    pub(crate) fn purgatory(&self) -> &Purgatory {
        &self.watch
    }

    /// Sets the listener for high watermark advances. The listener must not block or call this partition.
    pub fn on_committed(&self, listener: Arc<CommittedListener>) {
        *self.committed_listener.write() = Some(listener);
    }

    /// The offset up to which the log satisfies acks=1: synced, or merely written if the topic has
    /// `durability=relaxed`.
    fn safe_end(&self) -> Offset {
        self.safe_end_of(&self.location.load().log)
    }

    fn safe_end_of(&self, log: &Log) -> Offset {
        #[cfg(feature = "mutants")]
        if self.watermark_over_received.load(std::sync::atomic::Ordering::Relaxed) {
            return log.ends().log_end;
        }
        planted!(IgnoreLeaderSync => return log.ends().log_end);
        log.acknowledged_end()
    }

    fn committed(&self, high_watermark: Offset) {
        self.location.load().log.learn_high_watermark(high_watermark);
        // Fetch sessions are told before a producer with acks=1 is, whose client may fetch its records at once.
        self.watch.committed_advanced(high_watermark);
        if self.expects_consumer_on_follower() {
            self.watch.changed(); // A commit does not wake the Fetch of a follower that knows of no consumer.
        }
        self.watch.durable_advanced(self.safe_end());
        if let Some(listener) = &*self.committed_listener.read() {
            listener(high_watermark);
        }
    }

    /// Handles an advance of the log's durable end offset.
    fn safe_end_advanced(&self) {
        let mut role = self.role.lock();
        let Role::Leader(leader) = &mut *role else {
            drop(role);
            // On a follower, the replica fetcher waits for this notification before its next Fetch.
            return self.watch.durable_advanced(self.safe_end());
        };
        let advanced = leader.local_advanced(self.safe_end());
        drop(role);
        self.queue_lag_check();
        match advanced {
            Some(high_watermark) => self.committed(high_watermark),
            None => self.watch.durable_advanced(self.safe_end()),
        }
    }
}

impl Follower {
    fn of(leader: Option<BrokerId>, epoch: LeaderEpoch) -> Self {
        Self { leader, epoch, leader_high_watermark: None, is_in_isr: false, is_truncating: false, leads_after: None }
    }
}

/// Forwards the log's events to its partition. The reference is weak, since a log may outlive its deleted partition.
struct LogEvents(std::sync::Weak<Partition>);

impl storage::LogListener for LogEvents {
    fn acknowledged_end_advanced(&self, _acknowledged_end: Offset) {
        if let Some(partition) = self.0.upgrade() {
            partition.safe_end_advanced();
        }
    }

    fn went_offline(&self) {
        if let Some(partition) = self.0.upgrade() {
            partition.watch.abandon();
        }
    }

    fn log_start_advanced(&self) {
        if let Some(partition) = self.0.upgrade() {
            partition.position_changed();
            partition.watch.changed();
        }
    }

    fn is_follower(&self) -> bool {
        !self.0.upgrade().is_some_and(|partition| partition.is_leader())
    }

    fn is_under_min_isr(&self) -> bool {
        self.0.upgrade().is_some_and(|partition| partition.is_under_min_isr())
    }

    fn is_copied_below(&self, end: Offset, now: Instant) -> bool {
        let Some(partition) = self.0.upgrade() else { return false };
        matches!(&*partition.role.lock(), Role::Leader(leader) if leader.is_copied_below(end, now))
    }
}
