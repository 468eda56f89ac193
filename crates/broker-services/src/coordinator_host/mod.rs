//! Runs the group, transaction and share coordinators. Each led partition of the internal topic has one state machine,
//! which is loaded from the log and unloaded when leadership is lost. The host feeds it requests, commits and timers.
mod loader;
mod memory;
mod partition_writer;
mod shard;
mod stalls;
mod state_machine;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use coordinator::partition_for;
use coordinator::runtime::Now;
use env::sync::Mutex;
use env::{Env, Instant};
use metadata::Update;
use record::LeaderEpoch;
use replication::{Partition, Replicas};
use tokio::sync::{Notify, oneshot};

use self::loader::{LoadError, replay};
use self::memory::ShardCharge;
pub use self::memory::{CoordinatorLimits, CoordinatorMemory};
pub use self::partition_writer::{CoordinatorRecord, PartitionLog};
pub use self::shard::Shard;
pub(crate) use self::stalls::STALL_MIN;
use self::stalls::Stalls;
use self::state_machine::ResponseSender;
pub(crate) use self::state_machine::delegate_to_shard;
pub use self::state_machine::{Coordinator, Responses};

/// Shards are measured in turn, for what no request announces, such as expirations and new assignments.
const CHECKS_PER_MEASUREMENT: u64 = 10;

/// Hosts all coordinator shards of one kind on this broker. Clones share the same shards.
pub struct CoordinatorHost<C: Coordinator> {
    inner: Arc<HostInner<C>>,
}

impl<C: Coordinator> Clone for CoordinatorHost<C> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone() }
    }
}

type AfterUse<C> = dyn Fn(&Arc<Shard<C>>) + Send + Sync;

struct HostInner<C: Coordinator> {
    env: Env,
    replicas: Arc<Replicas>,
    make: Box<dyn Fn() -> C + Send + Sync>,
    /// Called after every use of a state machine, to start the background work that it has requested.
    after_use: Box<AfterUse<C>>,
    state: Mutex<HostedShards<C>>,
    wake: Notify,
    /// When `run_timers` next visits all shards, in nanoseconds. No shard has an earlier deadline.
    next_wakeup: AtomicU64,
    /// Set when a replica without a shard has begun to lead.
    has_new_leader: AtomicBool,
    stalls: Mutex<Stalls>,
    closed: AtomicBool,
    memory: Arc<CoordinatorMemory>,
    /// How often the progress of the shards has been checked.
    checks: AtomicU64,
}

struct HostedShards<C: Coordinator> {
    /// The number of partitions of the internal topic, or 0 before the topic exists.
    partitions: i32,
    shards: BTreeMap<i32, Arc<Shard<C>>>,
    /// The led partitions whose last load has run out of memory.
    without_memory: BTreeSet<i32>,
}

impl<C: Coordinator> CoordinatorHost<C> {
    pub fn new(
        env: Env,
        replicas: Arc<Replicas>,
        make: Box<dyn Fn() -> C + Send + Sync>,
        after_use: Box<AfterUse<C>>,
        limits: CoordinatorLimits,
    ) -> Self {
        let inner = Arc::new(HostInner {
            env,
            replicas,
            make,
            after_use,
            state: Mutex::new(HostedShards { partitions: 0, shards: BTreeMap::new(), without_memory: BTreeSet::new() }),
            wake: Notify::new(),
            next_wakeup: AtomicU64::new(u64::MAX),
            has_new_leader: AtomicBool::new(false),
            stalls: Mutex::default(),
            closed: AtomicBool::new(false),
            memory: CoordinatorMemory::new(limits),
            checks: AtomicU64::new(0),
        });
        inner.env.spawn.task(C::SERVES, Box::pin(run_timers(inner.clone())));
        Self { inner }
    }

    /// Applies a metadata update: loads or unloads shards as this broker gains or loses the leadership of partitions.
    pub fn apply(&self, update: &Update) {
        if update.delta.topics_deleted.iter().any(|topic| &*topic.name == C::TOPIC) {
            self.inner.forget_all();
            self.inner.state.lock().partitions = 0; // The next FindCoordinator request creates the topic again.
        }
        let Some(topic) = update.image.topics.by_name(C::TOPIC) else { return };
        self.inner.state.lock().partitions = topic.partitions.len() as i32;
        for &(_, index) in update.delta.partitions.iter().filter(|(id, _)| *id == topic.id) {
            self.inner.lead_or_resign(index);
        }
    }

    /// Returns the partition of the internal topic to which this key maps, or `None` before the topic exists.
    pub fn partition_of(&self, name: &str) -> Option<i32> {
        let partitions = self.inner.state.lock().partitions;
        (partitions > 0).then(|| partition_for(name, partitions))
    }

    /// Returns the shard that coordinates this key, if it is on this broker.
    pub fn shard_of(&self, name: &str) -> Option<Arc<Shard<C>>> {
        self.shard(self.partition_of(name)?)
    }

    pub fn shard(&self, index: i32) -> Option<Arc<Shard<C>>> {
        self.inner.state.lock().shards.get(&index).cloned()
    }

    pub fn shards(&self) -> Vec<Arc<Shard<C>>> {
        self.inner.state.lock().shards.values().cloned().collect()
    }

    /// Runs `work` on a shard's state machine, and sends the responses that it returns.
    pub fn with<T>(
        &self,
        shard: &Arc<Shard<C>>,
        work: impl FnOnce(&mut C, &mut PartitionLog, Now) -> (T, Responses<C>),
    ) -> Option<T> {
        let done = shard.with(&*self.inner.env.clock, work);
        self.inner.after(shard);
        done
    }

    /// Passes a request to a shard and returns the channel of its response, which closes if the shard resigns first.
    ///
    /// Call this and [`Self::with`] from plain functions. An `async fn` is compiled in each crate that awaits it, and
    /// the whole state machine would be compiled with it.
    pub fn submit(
        &self,
        shard: &Arc<Shard<C>>,
        request: impl FnOnce(&mut C, &mut PartitionLog, ResponseSender<C>, Now) -> Responses<C>,
    ) -> oneshot::Receiver<C::Response> {
        let (ticket, answer) = oneshot::channel();
        self.with(shard, |machine, log, now| ((), request(machine, log, ticket, now)));
        if shard.charge.is_measurement_due() {
            shard.measure();
        }
        answer
    }

    pub fn memory(&self) -> &CoordinatorMemory {
        &self.inner.memory
    }

    /// Makes up for any wake-up that a shard has missed, and logs the shards that make no progress. It must be called
    /// periodically, and wakes nothing unless a shard has work.
    pub fn check_progress(&self) {
        let (inner, now) = (&self.inner, self.inner.env.clock.now());
        inner.match_leaderships();
        let shards = self.shards();
        for shard in shards.iter().filter(|shard| shard.is_behind(now)) {
            shard.mark_committed();
            inner.wake.notify_one();
        }
        let without_memory = inner.state.lock().without_memory.clone();
        let with_memory = shards.iter().filter(|shard| !without_memory.contains(&shard.index()));
        let waits = with_memory.filter_map(|shard| Some((shard.index(), shard.wait()?))).collect();
        let unchanged = inner.stalls.lock().update::<C>(waits, now);
        for shard in shards.iter().filter(|shard| unchanged.contains(&shard.index())) {
            shard.partition().directory().wake_threads();
        }

        let check = inner.checks.fetch_add(1, Ordering::Relaxed);
        let has_turn = |shard: &&Arc<Shard<C>>| (check + shard.index() as u64).is_multiple_of(CHECKS_PER_MEASUREMENT);
        shards.iter().filter(has_turn).for_each(|shard| shard.measure());
    }

    /// Describes the shards that lack memory, or have work and make no progress, for the health check.
    pub fn notice(&self) -> Option<String> {
        let of_memory = memory_notice::<C>(&self.inner.state.lock().without_memory);
        let mut stalled = self.inner.stalls.lock().stalled();
        stalled.retain(|(index, _)| self.shard(*index).is_some_and(|shard| shard.wait().is_some()));

        match (of_memory, stalls::notice::<C>(&stalled)) {
            (Some(of_memory), Some(of_stalls)) => Some(format!("{of_memory}; {of_stalls}")),
            (of_memory, of_stalls) => of_memory.or(of_stalls),
        }
    }

    /// Unloads all shards and fails their pending requests. No request is served afterwards.
    pub fn close(&self) {
        self.inner.closed.store(true, Ordering::Release);
        self.inner.forget_all();
        self.inner.wake.notify_one();
    }
}

impl<C: Coordinator> HostInner<C> {
    /// Gives the partition a shard of its current leader epoch if this broker leads it, and otherwise none.
    fn lead_or_resign(self: &Arc<Self>, index: i32) {
        // Any task may call this. The role is read under the lock, so that an older reading never undoes a newer one.
        let mut state = self.state.lock();
        let replica = self.replicas.partition(C::TOPIC, index);
        if let (Some(shard), Some(replica)) = (state.shards.get(&index), &replica)
            && shard.leads(replica)
        {
            return;
        }
        let before = state.shards.remove(&index);
        if let Some(replica) = replica
            && !self.closed.load(Ordering::Acquire)
        {
            self.await_leadership(&replica);
            if let Some(epoch) = replica.led_epoch() {
                state.shards.insert(index, self.start(replica, epoch));
            }
        }
        if !state.shards.contains_key(&index) {
            state.without_memory.remove(&index);
        }
        drop(state);
        if let Some(shard) = before {
            shard.resign();
        }
    }

    /// A replica that is elected while it truncates its log begins to lead only afterwards, without a metadata update. It
    /// then reports its high watermark.
    fn await_leadership(self: &Arc<Self>, replica: &Partition) {
        let inner = Arc::downgrade(self);
        replica.on_committed(Arc::new(move |_| {
            if let Some(inner) = inner.upgrade() {
                inner.has_new_leader.store(true, Ordering::Release);
                inner.wake.notify_one();
            }
        }));
    }

    /// Loads and unloads shards wherever they differ from the roles of the replicas.
    fn match_leaderships(self: &Arc<Self>) {
        let (partitions, shards) = {
            let state = self.state.lock();
            (state.partitions, state.shards.clone())
        };
        let mut hosted = 0;
        for index in 0..partitions {
            let replica = self.replicas.partition(C::TOPIC, index);
            hosted += usize::from(replica.is_some());
            // Comparing may wait for a busy shard, so it does not hold the lock that the requests of all shards need.
            let is_right = match (shards.get(&index), replica) {
                (Some(shard), replica) => replica.is_some_and(|replica| shard.leads(&replica)),
                (None, replica) => !replica.is_some_and(|replica| replica.is_leader()),
            };
            if !is_right {
                self.lead_or_resign(index);
            }
        }
        self.memory.set_partitions(shards.len(), hosted);
    }

    /// Creates the shard for a partition, and starts to load it in the background.
    fn start(self: &Arc<Self>, partition: Arc<Partition>, epoch: LeaderEpoch) -> Arc<Shard<C>> {
        let shard = Shard::new(partition, epoch, (self.make)(), ShardCharge::new(self.memory.clone()));
        let (inner, weak) = (Arc::downgrade(self), Arc::downgrade(&shard));
        shard.partition().on_committed(Arc::new(move |_| {
            if let (Some(inner), Some(shard)) = (inner.upgrade(), weak.upgrade()) {
                shard.mark_committed();
                inner.wake.notify_one();
            }
        }));
        self.env.spawn.task("coordinator load", Box::pin(load(self.clone(), shard.clone())));
        shard
    }

    /// Called after every use of a shard, because its deadline may have moved or a failed append may require a reload.
    fn after(self: &Arc<Self>, shard: &Arc<Shard<C>>) {
        (self.after_use)(shard);
        if shard.is_unloaded() {
            self.lead_or_resign(shard.index());
        }
        if self.lower_next_wakeup(shard) {
            self.wake.notify_one();
        }
    }

    /// Makes sure that `next_wakeup` is not after the shard's next deadline. Returns whether it had to be changed.
    fn lower_next_wakeup(&self, shard: &Shard<C>) -> bool {
        shard.next_deadline().is_some_and(|at| at.0 < self.next_wakeup.fetch_min(at.0, Ordering::AcqRel))
    }

    fn forget_all(&self) {
        let mut state = self.state.lock();
        let shards = std::mem::take(&mut state.shards);
        state.without_memory.clear();
        drop(state);
        shards.into_values().for_each(|shard| shard.resign());
    }
}

/// The background task of a host. It passes high watermark updates to the shards and runs their expired timers.
async fn run_timers<C: Coordinator>(inner: Arc<HostInner<C>>) {
    let clock = &*inner.env.clock;
    let next_wakeup = || Instant(inner.next_wakeup.load(Ordering::Acquire));
    while !inner.closed.load(Ordering::Acquire) {
        if inner.has_new_leader.swap(false, Ordering::AcqRel) {
            inner.match_leaderships();
        }
        // Responses wait for this task after each commit, so it locks the other shards only when a timer may be due.
        let visits_all = next_wakeup() <= clock.now();
        if visits_all {
            inner.next_wakeup.store(Instant::NEVER.0, Ordering::Release);
        }
        let is_due = |shard: &&Arc<Shard<C>>| visits_all || shard.has_committed();
        let shards: Vec<Arc<Shard<C>>> = inner.state.lock().shards.values().filter(is_due).cloned().collect();
        for shard in &shards {
            if shard.catch_up(clock) {
                (inner.after_use)(shard);
            }
            if shard.is_unloaded() {
                inner.lead_or_resign(shard.index());
            }
            inner.lower_next_wakeup(shard);
        }
        let sleep = clock.sleep_until(next_wakeup());
        tokio::select! {
            biased;
            () = inner.wake.notified() => {}
            () = sleep => {}
        }
    }
}

/// The backoff after a coordinator has failed to load.
const RETRY_BACKOFF: Duration = Duration::from_secs(10);

async fn load<C: Coordinator>(inner: Arc<HostInner<C>>, shard: Arc<Shard<C>>) {
    let replayed = replay(&shard, &inner.replicas.image()).await;
    let index = shard.index();
    let lacks_memory = matches!(replayed, Err(LoadError::OutOfMemory));

    // A load that a change of the leader or a shutdown has interrupted is no failure.
    let (is_current, lacked_memory) = {
        let mut state = inner.state.lock();
        let is_current = state.shards.get(&index).is_some_and(|it| Arc::ptr_eq(it, &shard));
        let lacked_memory = is_current && state.without_memory.remove(&index);
        if is_current && lacks_memory {
            state.without_memory.insert(index);
        }
        (is_current, lacked_memory)
    };

    // A coordinator must not serve from incomplete state. Clients get COORDINATOR_LOAD_IN_PROGRESS meanwhile.
    match replayed {
        Ok(end) => {
            shard.loaded(&*inner.env.clock, end);
            inner.after(&shard);
            inner.wake.notify_one();
            return;
        }
        Err(_) if !is_current || shard.partition().led_epoch() != Some(shard.epoch()) => {}
        Err(LoadError::OutOfMemory) if lacked_memory => {}
        Err(LoadError::OutOfMemory) => {
            tracing::error!("{}", memory_notice::<C>(&[index].into()).expect("it names a partition"));
        }
        Err(LoadError::Unreadable(reason)) => {
            let partition = shard.partition().name();
            tracing::error!(%partition, reason, "the {} of this partition cannot be loaded; the next attempt is in 10 s", C::SERVES);
        }
    }

    // The loads of other shards may fit without this one.
    shard.discard_loaded((inner.make)());
    let clock = &*inner.env.clock;
    clock.sleep_until(clock.now() + RETRY_BACKOFF).await;
    shard.resign();
    inner.lead_or_resign(index);
}

fn memory_notice<C: Coordinator>(indexes: &BTreeSet<i32>) -> Option<String> {
    let first = indexes.first()?;
    let others = if indexes.len() > 1 { format!(" and {} more partitions", indexes.len() - 1) } else { String::new() };
    Some(format!(
        "the {} in {}-{first}{others} are kept but not served, since this broker has no memory to load them: start the \
         brokers that are down, or give this one more memory (ottla.client.state.bytes)",
        C::SERVES,
        C::TOPIC
    ))
}
