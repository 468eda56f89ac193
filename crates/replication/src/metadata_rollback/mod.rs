//! Protects the logs from metadata that is older than they are, as after a restore of the controllers. Such metadata has
//! forgotten configs, leader epochs and reassignments, and the controllers cannot know that.
//!
//! Each log directory records what the broker has applied. A start whose metadata log does not continue from there
//! suspects a rollback: it deletes no more than its earlier configs did, and compares its logs with other replicas. Health
//! reports only the configs and the logs that differ.
mod applied_metadata;
mod cleanup_limits;
pub(crate) mod log_comparison;
mod metadata_position;
mod shared_holds;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use env::Env;
use env::collections::Collect;
use env::spawn::run_blocking;
use env::sync::Mutex;
use metadata::configs::TopicConfig;
use metadata::{Image, Resource, Update};
use protocol::register_broker_record::RegisterBrokerRecord;
use record::{Offset, TopicId};
use storage::LogDir;
use tokio::sync::Notify;

use self::applied_metadata::AppliedMetadata;
use self::cleanup_limits::CleanupLimits;
pub use self::metadata_position::LocalMetadataLog;
use crate::Replicas;
use crate::topic_config::TopicConfigs;

#[derive(Default)]
pub(crate) struct RollbackGuard(Mutex<GuardState>);

#[derive(Default)]
struct GuardState {
    applied: AppliedMetadata,
    /// It counts the changes of `applied` that concern more than its position.
    config_changes: u64,
    /// Whether the task of `shared_holds` runs.
    is_sharing: bool,
    /// Each wakes the task that writes `applied` to one log directory.
    writers: Vec<Arc<Notify>>,
}

const WRITE_INTERVAL_MIN: Duration = Duration::from_millis(200);
/// Partitions change all the time in a failover, whose syncs should not wait for those of this file.
const POSITION_DELAY: Duration = Duration::from_secs(3);
const WRITE_BACKOFF: Duration = Duration::from_secs(5);

impl Replicas {
    /// Compares the first metadata image after startup with what the log directories have recorded (blocking). It must be
    /// called before that image is applied. `in_snapshot` is the last loaded snapshot's end, and this broker in it.
    pub fn check_for_rollback(
        &self,
        image: &Image,
        metadata_log: &LocalMetadataLog,
        in_snapshot: Option<(Offset, RegisterBrokerRecord)>,
    ) {
        let stored = self.directories().online().filter_map(AppliedMetadata::read).max_by_key(|it| it.position.offset);
        let node = self.node_and_epoch().0;
        let has_skipped_metadata = in_snapshot.as_ref().is_some_and(|(end, _)| *end > metadata_log.recovered_end);
        let may_have_gone_back = stored.as_ref().is_some_and(|stored| {
            image.position.offset < stored.position.offset
                || in_snapshot.is_some_and(|(end, broker)| stored.is_forgotten_by(end, &broker))
                || !metadata_log.continues(&stored.position)
        });

        let mut protected = BTreeSet::new();
        if may_have_gone_back {
            tracing::info!("the metadata log may lack changes that this broker has applied, so its logs are checked");
            protected = self.topics_with_records(image);
        } else if has_skipped_metadata {
            // Nothing proves that the leader's snapshot is of the same history. Where a partition has a leader, that has
            // already applied the limits or holds them. Elsewhere this broker would be the first to delete.
            let leaderless = image.topics.leaderless().map(|(topic, _)| topic).collect_set();
            protected = &self.topics_with_records(image) & &leaderless;
        }

        let mut applied = stored.unwrap_or_default();
        applied.advance_to(image, node);
        applied.needs_comparison |= may_have_gone_back;
        applied.follow_all(image, &mut self.own_topic_configs(image), &protected);
        if let Some(notice) = applied.hold_notice(image) {
            tracing::warn!("{notice}");
        }
        self.rollback.0.lock().applied = applied;

        for directory in self.directories().online() {
            let write = self.rollback.clone().keep_writing(self.env.clone(), directory.clone(), metadata_log.clone());
            self.env.spawn.task("applied metadata", Box::pin(write));
        }
    }

    /// Starts the tasks that a suspected rollback needs. The first metadata image must have been applied.
    pub fn start_rollback_tasks(self: &Arc<Self>) {
        self.start_sharing_holds();
        if self.rollback.needs_comparison() {
            self.env
                .spawn
                .task("log comparison", Box::pin(log_comparison::run(self.env.clone(), Arc::downgrade(self))));
        }
    }

    /// Records the configs and the partition changes of an update. A changed config ends its hold.
    pub(crate) fn note_applied(&self, Update { image, delta }: &Update) {
        if delta.configs.is_empty() && delta.partitions.is_empty() && delta.topics_deleted.is_empty() {
            return;
        }
        let mut configs = self.own_topic_configs(image);
        let mut state = self.rollback.0.lock();
        let GuardState { applied, config_changes, .. } = &mut *state;

        applied.advance_to(image, self.node_and_epoch().0);
        delta.topics_deleted.iter().for_each(|topic| applied.forget(topic.id));
        for resource in &delta.configs {
            if let Resource::Topic(name) = resource
                && let Some(topic) = image.topics.by_name(name)
            {
                *config_changes += u64::from(applied.follow_topic(topic.id, CleanupLimits::of(configs.of(name))));
            }
        }

        let may_change_limits = |it: &Resource| matches!(it, Resource::Broker(_) | Resource::BrokerDefault);
        if delta.configs.iter().any(may_change_limits) && applied.has_other_defaults(&mut configs) {
            applied.follow_all(image, &mut configs, &BTreeSet::new());
            *config_changes += 1;
        }
        state.wake_writers();
    }

    /// The health notice about configs that would delete more than those before a rollback.
    pub fn rollback_notice(&self) -> Option<String> {
        self.rollback.0.lock().applied.hold_notice(&self.image())
    }

    /// The topics of which this broker may have records, on its disks or in the bucket.
    fn topics_with_records(&self, image: &Image) -> BTreeSet<TopicId> {
        if self.directories().offline_count() > 0 {
            return image.topics.iter().map(|topic| topic.id).collect_set();
        }
        let logs = self.directories().online().flat_map(LogDir::logs);
        logs.filter(|log| log.ends().tiered_start < log.ends().log_end).map(|log| log.topic_id()).collect_set()
    }

    fn own_topic_configs<'a>(&'a self, image: &'a Image) -> TopicConfigs<'a> {
        TopicConfigs::new(image, self.node_and_epoch().0, self.broker_configs())
    }
}

impl RollbackGuard {
    /// The config by which a topic's records may be deleted.
    pub fn restrict<'a>(&self, topic: TopicId, config: &'a TopicConfig) -> Cow<'a, TopicConfig> {
        let held = self.0.lock().applied.held(topic);
        held.map_or(Cow::Borrowed(config), |held| Cow::Owned(held.raise(config)))
    }

    /// Whether this broker may have logs from a history that the metadata has forgotten.
    pub fn needs_comparison(&self) -> bool {
        self.0.lock().applied.needs_comparison
    }

    pub fn set_needs_comparison(&self, is_needed: bool) {
        let mut state = self.0.lock();
        state.applied.needs_comparison = is_needed;
        state.config_changes += 1;
        state.wake_writers();
    }

    /// Each directory has a task of its own, so that a stuck disk holds up no other.
    async fn keep_writing(self: Arc<Self>, env: Env, directory: LogDir, metadata_log: LocalMetadataLog) {
        let changed = Arc::new(Notify::new());
        self.0.lock().writers.push(changed.clone());

        let mut has_warned = false;
        loop {
            let config_changes = self.0.lock().config_changes;
            let mut applied = self.0.lock().applied.clone();
            let target = directory.clone();
            let metadata_log = metadata_log.clone();
            let write = move || {
                applied.position = metadata_log.position_at(applied.position.offset);
                target.write_applied_metadata(&applied.to_string())
            };

            let pause = match run_blocking(&*env.spawn, "applied metadata", write).await {
                Ok(Ok(true)) => WRITE_INTERVAL_MIN,
                Ok(Ok(false)) | Err(_) => return,
                Ok(Err(error)) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        let directory = directory.path().display();
                        tracing::warn!(%directory, %error, "the file applied-metadata cannot be written; retrying");
                    }
                    changed.notify_one();
                    WRITE_BACKOFF
                }
            };

            env.clock.sleep_until(env.clock.now() + pause).await;
            changed.notified().await;

            let due_at = env.clock.now() + POSITION_DELAY;
            while self.0.lock().config_changes == config_changes {
                tokio::select! { biased;
                    () = env.clock.sleep_until(due_at) => break,
                    () = changed.notified() => {}
                }
            }
        }
    }
}

impl GuardState {
    fn wake_writers(&self) {
        self.writers.iter().for_each(|writer| writer.notify_one());
    }
}
