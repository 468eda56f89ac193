//! Protects the logs from metadata that is older than they are, as after a restore of the controllers. Such metadata has
//! forgotten configs, leader epochs and reassignments, and the controllers cannot know that.
//!
//! Each log directory records what the broker has applied. A start whose metadata log does not continue from there
//! suspects a rollback: it deletes no more than its earlier configs did, and compares its logs with other replicas. The
//! node may merely have lost its own metadata log, so the suspicion alone raises no alarm.
mod applied_metadata;
mod cleanup_limits;
pub(crate) mod log_comparison;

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
use record::{Offset, TopicId};
use storage::LogDir;
use tokio::sync::Notify;

use self::applied_metadata::AppliedMetadata;
use self::cleanup_limits::CleanupLimits;
use crate::Replicas;
use crate::partition::last_record_epoch;
use crate::topic_config::TopicConfigs;

#[derive(Default)]
pub(crate) struct RollbackGuard(Mutex<GuardState>);

#[derive(Default)]
struct GuardState {
    applied: AppliedMetadata,
    /// Each wakes the task that writes `applied` to one log directory.
    writers: Vec<Arc<Notify>>,
}

/// What the guard needs to know of this node's metadata log.
#[derive(Clone)]
pub struct MetadataLogEnds {
    /// The log end offset that this process has found on the disk.
    pub recovered_end: Offset,
    pub durable_end: Arc<dyn Fn() -> Offset + Send + Sync>,
}

/// Only a quorum recovery or a restore advances the metadata log this far beyond the last change of a partition.
const SKIPPED_OFFSETS_MIN: i64 = 1 << 31;
const WRITE_INTERVAL_MIN: Duration = Duration::from_millis(200);
const WRITE_BACKOFF: Duration = Duration::from_secs(5);

impl Replicas {
    /// Compares the first metadata image after startup with what the log directories have recorded (blocking). It must be
    /// called before that image is applied.
    pub fn check_for_rollback(&self, image: &Image, metadata_log: &MetadataLogEnds) {
        let stored = self.directories().online().filter_map(AppliedMetadata::read).max_by_key(|it| it.offset);
        let is_continued =
            |it: &AppliedMetadata| (0..SKIPPED_OFFSETS_MIN).contains(&(metadata_log.recovered_end - it.offset));
        let may_have_gone_back = !stored.as_ref().is_none_or(is_continued);

        let mut protected = BTreeSet::new();
        if may_have_gone_back {
            tracing::info!("the metadata log is not the one of the last run, so the logs are checked for a rollback");
            let logs = self.directories().online().flat_map(LogDir::logs);
            protected = logs.filter(|log| last_record_epoch(log).is_some()).map(|log| log.topic_id()).collect_set();
        }

        let mut applied = stored.unwrap_or_default();
        applied.offset = image.position.offset;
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

    /// Starts the comparison of logs if a rollback is suspected. The first metadata image must have been applied.
    pub fn start_log_comparison(self: &Arc<Self>) {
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
        let applied = &mut state.applied;

        applied.offset = image.position.offset;
        delta.topics_deleted.iter().for_each(|topic| applied.forget(topic.id));
        for resource in &delta.configs {
            if let Resource::Topic(name) = resource
                && let Some(topic) = image.topics.by_name(name)
            {
                applied.follow_topic(topic.id, CleanupLimits::of(configs.of(name)));
            }
        }

        let may_change_limits = |it: &Resource| matches!(it, Resource::Broker(_) | Resource::BrokerDefault);
        if delta.configs.iter().any(may_change_limits) && applied.has_other_defaults(&mut configs) {
            applied.follow_all(image, &mut configs, &BTreeSet::new());
        }
        state.wake_writers();
    }

    /// The health notice about configs that would delete more than those before a rollback.
    pub fn rollback_notice(&self) -> Option<String> {
        self.rollback.0.lock().applied.hold_notice(&self.image())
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
        state.wake_writers();
    }

    /// Each directory has a task of its own, so that a stuck disk holds up no other.
    async fn keep_writing(self: Arc<Self>, env: Env, directory: LogDir, metadata_log: MetadataLogEnds) {
        let changed = Arc::new(Notify::new());
        self.0.lock().writers.push(changed.clone());

        let mut has_warned = false;
        loop {
            // A power loss must not leave the metadata log behind this file.
            let mut applied = self.0.lock().applied.clone();
            let durable_end = (metadata_log.durable_end)();
            if durable_end < applied.offset {
                applied.offset = durable_end;
                changed.notify_one();
            }

            let target = directory.clone();
            let write = move || target.write_applied_metadata(&applied.to_string());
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
        }
    }
}

impl GuardState {
    fn wake_writers(&self) {
        self.writers.iter().for_each(|writer| writer.notify_one());
    }
}
