//! Manages a share partition for each share group and led partition, like Kafka's `SharePartitionManager`. It loads
//! their state on the first fetch, persists acknowledgements, and expires acquisition locks.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller::ControllerHandle;
use coordinator::share_partition::{Acknowledgement, DeadLetters, MemberId, SharePartitionConfig, StateWrite};
use env::Env;
use env::sync::Mutex;
use metadata::{Image, Update};
use protocol::ErrorCode;
use record::BrokerId;
use replication::Partition;
use tokio::sync::oneshot;

use super::dead_letter_queue::DeadLetterQueue;
use super::metrics::{AcknowledgementCounts, KINDS, SharePartitionMetrics};
use super::settings::ShareGroupSettings;
use super::share_partition::{LeaderSharePartition, SharePartitionKey};
use super::{persistence, state_loader};
use crate::share::persister::SharePersister;

const WRITE_BACKOFF: Duration = Duration::from_secs(1);

/// All share partitions of this broker. Clones share the same partitions.
#[derive(Clone)]
pub struct SharePartitions(Arc<SharePartitionManager>);

struct SharePartitionManager {
    env: Env,
    node_id: BrokerId,
    /// Provides the metadata image, which holds the group configs.
    controller: ControllerHandle,
    persister: Arc<SharePersister>,
    dead_letters: DeadLetterQueue,
    settings: ShareGroupSettings,
    acknowledged: AcknowledgementCounts,
    /// The share partitions that members have fetched from on this broker.
    led: Mutex<BTreeMap<SharePartitionKey, Arc<LeaderSharePartition>>>,
}

/// The outcome of an acknowledgement, which is known either at once or after the state has been persisted.
pub enum Acknowledged {
    Now(Result<(), ErrorCode>),
    Later(oneshot::Receiver<Result<(), ErrorCode>>),
}

impl Acknowledged {
    pub async fn outcome(self) -> Result<(), ErrorCode> {
        match self {
            Self::Now(outcome) => outcome,
            // The sender is dropped without an outcome only when the node shuts down.
            Self::Later(outcome) => outcome.await.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable)),
        }
    }
}

impl SharePartitions {
    pub fn new(
        env: Env,
        node_id: BrokerId,
        controller: ControllerHandle,
        persister: Arc<SharePersister>,
        dead_letters: DeadLetterQueue,
        settings: ShareGroupSettings,
    ) -> Self {
        Self(Arc::new(SharePartitionManager {
            env,
            node_id,
            controller,
            persister,
            dead_letters,
            settings,
            acknowledged: Default::default(),
            led: Mutex::default(),
        }))
    }

    /// Returns the metrics of all active share partitions.
    pub fn metrics(&self) -> Vec<SharePartitionMetrics> {
        let all: Vec<Arc<LeaderSharePartition>> = self.0.led.lock().values().cloned().collect();
        all.iter().filter_map(|led| SharePartitionMetrics::of(led)).collect()
    }

    /// Returns the number of acknowledged records for each acknowledge type.
    pub fn acknowledged(&self) -> [(&'static str, u64); KINDS.len()] {
        self.0.acknowledged.read()
    }

    pub fn rules(&self, image: &Image, group_id: &str) -> SharePartitionConfig {
        self.0.settings.rules(image, group_id)
    }

    /// Returns the share partition for a fetch. The first fetch creates it and starts to load its state.
    pub fn find_or_load(
        &self,
        key: SharePartitionKey,
        partition: &Arc<Partition>,
    ) -> Result<Arc<LeaderSharePartition>, ErrorCode> {
        let mut all = self.0.led.lock();
        if let Some(led) = all.get(&key) {
            return Ok(led.clone());
        }
        if !partition.is_leader() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let led = LeaderSharePartition::new(key.clone(), partition.clone());
        all.insert(key, led.clone());
        drop(all);
        self.0.env.spawn.task("state of a share partition", Box::pin(self.clone().load(led.clone())));
        Ok(led)
    }

    async fn load(self, led: Arc<LeaderSharePartition>) {
        let inner = &self.0;
        let loaded = state_loader::load(&inner.env, &inner.controller, &inner.persister, &led).await;
        if let Err(error) = &loaded {
            let SharePartitionKey { group_id, .. } = &led.key;
            let partition = led.partition.name();
            tracing::warn!(group = %group_id, %partition, ?error, "the state of a share partition cannot be read");
            self.forget(&led);
        }
        led.loaded(loaded);
        let rules = self.rules(&inner.controller.image(), &led.key.group_id);
        self.write_dead_letters(&led, led.with(|machine| machine.pending_dead_letters(&rules)).unwrap_or_default());
    }

    /// Removes a share partition from the cache, so that the next fetch loads it again.
    fn forget(&self, led: &Arc<LeaderSharePartition>) {
        let mut all = self.0.led.lock();
        if all.get(&led.key).is_some_and(|known| Arc::ptr_eq(known, led)) {
            all.remove(&led.key);
        }
    }

    /// Applies a metadata update: fences and drops the share partitions that this broker no longer leads.
    pub fn apply(&self, update: &Update) {
        let is_led = |key: &SharePartitionKey, led: &LeaderSharePartition| {
            let partition = update.image.topics.partition((key.topic, key.partition));
            let partition = partition.filter(|partition| partition.leader == Some(self.0.node_id));
            partition.is_some_and(|partition| led.has_led_until(partition.leader_epoch))
        };
        self.fence_unless(|key, led| is_led(key, led) && !led.partition.is_offline());
    }

    /// Drops all share partitions of a group that no longer has a share session on this broker.
    pub fn group_left(&self, group_id: &str) {
        self.fence_unless(|key, _| *key.group_id != *group_id);
    }

    fn fence_unless(&self, stays: impl Fn(&SharePartitionKey, &LeaderSharePartition) -> bool) {
        let dropped: Vec<_> = self.0.led.lock().extract_if(.., |key, led| !stays(key, led)).collect();
        dropped.iter().for_each(|(_, led)| led.fence());
    }

    /// Applies a member's acknowledgements for one partition atomically.
    pub fn acknowledge(
        &self,
        key: &SharePartitionKey,
        member: &MemberId,
        acknowledgements: &[Acknowledgement],
    ) -> Acknowledged {
        let Some(led) = self.0.led.lock().get(key).cloned() else {
            return Acknowledged::Now(Err(ErrorCode::UnknownTopicOrPartition));
        };
        let (rules, now) = (self.rules(&self.0.controller.image(), &key.group_id), self.0.env.clock.now());
        let done = led.acknowledge(member, acknowledgements, &rules, now);
        if done.is_ok() {
            self.0.acknowledged.add(acknowledgements);
        }
        match done {
            Ok(Some(write)) => self.write_for(led, write),
            Ok(None) => {
                self.start_lock_timer(&led); // The acknowledgements may have renewed acquisition locks.
                Acknowledged::Now(Ok(()))
            }
            Err(error) => Acknowledged::Now(Err(error)),
        }
    }

    /// Releases the records that a member has acquired, because its share session has ended.
    pub fn release(&self, key: &SharePartitionKey, member: &MemberId) -> Acknowledged {
        let Some(led) = self.0.led.lock().get(key).cloned() else { return Acknowledged::Now(Ok(())) };
        let rules = self.rules(&self.0.controller.image(), &key.group_id);
        match led.with(|machine| machine.release(member, &rules)).flatten() {
            Some(write) => self.write_for(led, write),
            None => Acknowledged::Now(Ok(())),
        }
    }

    /// Starts the task that expires acquisition locks, if needed. It must be called after records are acquired.
    pub fn start_lock_timer(&self, led: &Arc<LeaderSharePartition>) {
        if led.begin_timing() {
            self.0.env.spawn.task("locks of a share partition", Box::pin(self.clone().expire_locks(led.clone())));
        }
    }

    async fn expire_locks(self, led: Arc<LeaderSharePartition>) {
        let clock = &self.0.env.clock;
        while let Some(deadline) = led.next_deadline() {
            clock.sleep_until(deadline).await;
            let rules = self.rules(&self.0.controller.image(), &led.key.group_id);
            if let Some(write) = led.with(|machine| machine.expire(&rules, clock.now())).flatten() {
                led.expired.add(write.records().unsigned_abs());
                led.changed();
                self.write(led.clone(), write, None);
            }
        }
    }

    /// Writes dead letter records in the background. The originals are archived once that has succeeded or failed.
    fn write_dead_letters(&self, led: &Arc<LeaderSharePartition>, letters: Vec<DeadLetters>) {
        for letters in letters {
            let (this, led) = (self.clone(), led.clone());
            let write_dead_letters = async move {
                this.0.dead_letters.write_dead_letters(&led, &letters).await;
                if let Some(write) = led.with(|machine| machine.dead_letters_written(&letters)).flatten() {
                    this.write(led, write, None);
                }
            };
            self.0.env.spawn.task("dead letters", Box::pin(write_dead_letters));
        }
    }

    fn write_for(&self, led: Arc<LeaderSharePartition>, write: StateWrite) -> Acknowledged {
        let (done, outcome) = oneshot::channel();
        self.write(led, write, Some(done));
        Acknowledged::Later(outcome)
    }

    /// Persists a state change in a separate task, because the write must finish even if the client disconnects.
    fn write(
        &self,
        led: Arc<LeaderSharePartition>,
        write: StateWrite,
        done: Option<oneshot::Sender<Result<(), ErrorCode>>>,
    ) {
        let this = self.clone();
        let write = async move {
            let outcome = persistence::write(&this.0.persister, &led, &write).await;
            let (rules, now) = (this.rules(&this.0.controller.image(), &led.key.group_id), this.0.env.clock.now());
            let letters = led.with(|machine| machine.written(&write, outcome.is_ok(), &rules, now));
            this.write_dead_letters(&led, letters.unwrap_or_default());
            if let Err(error) = outcome {
                tracing::debug!(group = %led.key.group_id, partition = %led.partition.name(), ?error, "share state write failed");
                if done.is_some() && persistence::is_fenced(error) {
                    this.forget(&led);
                    led.fence();
                }
            }
            led.changed();
            if let Some(done) = done {
                let _ = done.send(outcome);
            }

            // Without this the group's lag would stay, if no other record follows.
            if outcome.is_err_and(|error| !persistence::is_fenced(error)) {
                let clock = &this.0.env.clock;
                clock.sleep_until(clock.now() + WRITE_BACKOFF).await;
                if let Some(write) = led.with(|machine| machine.retry_write()).flatten() {
                    this.write(led, write, None);
                }
            }
        };
        self.0.env.spawn.task("state of a share partition", Box::pin(write));
    }
}
