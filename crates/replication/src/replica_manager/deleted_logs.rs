//! Decides what becomes of a log whose topic was deleted, and may have returned with the same id. A log with a tail
//! that the bucket may lack stays as a stray, until `tiering/deleted_tails` has uploaded that or given up.
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use metadata::Image;
use metadata::kept_topics::{KeptTopic, TAIL_LEASES};
use record::control_records::EndTxnMarker;
use record::{BrokerId, Offset, ProducerId, Timestamp, TopicId, TopicPartition};
use storage::{Log, LogDir};
use tier::TierError;

use super::Replicas;
use crate::bucket_election::LostMarker;
use crate::damage_reports::id_of;
use crate::partition::Partition;
use crate::stray_logs;

/// The most logs that a broker keeps for their tails. They no longer count against its limit on replicas.
const DELETED_LOGS_MAX: usize = 20_000;
/// A marker names a deleted topic as `name/id-epoch`, since its name and its id may be in use again. No topic name has a slash.
const ID_SEPARATOR: char = '/';
/// The time of a deletion is by the store's clock, which the nodes know only roughly.
const STORE_TIME_ERROR_MS: i64 = 5000;

pub(crate) struct DeletedLog {
    /// This replica neither leads nor follows, and no request finds it.
    pub partition: Arc<Partition>,
    pub kept: KeptTopic,
    /// The deletion is below this offset of the metadata log.
    pub metadata_end: Offset,
    /// Whether each transaction that has ended since the deletion was committed.
    outcomes: Mutex<BTreeMap<ProducerId, bool>>,
}

impl DeletedLog {
    /// An uploader's rank, and how many running uploaders come before it.
    pub fn place_of(&self, image: &Image, broker: BrokerId) -> Option<(usize, usize)> {
        let uploaders = image.operations.kept_partition((self.kept.id, self.partition.name().partition)).uploaders;
        let rank = uploaders.iter().position(|id| *id == broker)?;
        Some((rank, uploaders[..rank].iter().filter(|id| image.brokers.is_active(**id)).count()))
    }

    pub fn knows_all_outcomes(&self) -> bool {
        let open = self.partition.log().open_transactions();
        open.iter().all(|(producer_id, ..)| self.outcomes.lock().contains_key(producer_id))
    }

    /// Appends the markers of the open transactions whose outcomes are known, or of all if it `aborts_others`.
    pub fn end_transactions(&self, rank: usize, aborts_others: bool, created: Timestamp) -> Result<(), TierError> {
        // The lock also keeps a coordinator's marker from getting between these.
        let (log, outcomes) = (self.partition.log(), self.outcomes.lock());
        let markers =
            Vec::from_iter(log.open_transactions().into_iter().filter_map(|(producer_id, first_offset, _)| {
                let committed = outcomes.get(&producer_id).copied().or(aborts_others.then_some(false))?;
                Some(LostMarker::new(producer_id, first_offset, committed, created))
            }));

        // A crash may have left only some markers of the higher epoch.
        let epoch = self.kept.marker_epoch(rank, aborts_others);
        LostMarker::append_all(&markers, &log, log.latest_epoch().map_or(epoch, |latest| latest.max(epoch)))
    }
}

#[derive(Default)]
pub(crate) struct DeletedLogs {
    by_name: BTreeMap<TopicPartition, Vec<Arc<DeletedLog>>>,
    count: usize,
    /// The logs whose upload has not been started.
    new: Vec<Arc<DeletedLog>>,
    /// When this broker has learned of the latest deletions of uploaded topics, oldest first.
    deletions: VecDeque<(i64, Arc<str>, TopicId)>,
    /// The deletions from before the broker's start are not among them.
    started_ms: i64,
}

impl Replicas {
    /// Takes a log that is no longer served, and of which the metadata proves that its topic was deleted.
    pub(super) fn retire_log(&self, image: &Image, directory: &LogDir, log: &Arc<Log>) {
        let is_uploader = image.operations.kept_partition(id_of(log)).uploaders.contains(&self.node_id);
        let has_room = !directory.is_short_of_space() && self.deleted_logs.lock().count < DELETED_LOGS_MAX;
        let kept = image.operations.kept_topic(log.topic_id()).filter(|_| is_uploader && self.tier().is_some());
        let Some(kept) = kept else { return delete_or_keep(image, directory, log) };
        if !has_room {
            tracing::warn!(partition = %log.name(), "there is no room to keep a deleted log until its tail is uploaded");
            return delete_or_keep(image, directory, log);
        }

        directory.keep_stray(log);
        let rules = self.rules.of(&kept.config());
        let partition = Partition::new(directory.clone(), log.clone(), rules, self.permits.clone(), Arc::default());
        let deleted =
            Arc::new(DeletedLog { partition, kept, metadata_end: image.position.offset, outcomes: Mutex::default() });

        let mut logs = self.deleted_logs.lock();
        logs.by_name.entry(log.name().clone()).or_default().push(deleted.clone());
        logs.count += 1;
        logs.new.push(deleted);
    }

    /// Takes the logs of deleted topics at a start, and those from before a restore under another name (blocking). After a
    /// restore under the same name, a log is like that of any replica which has missed an unclean election.
    pub(super) fn retire_found_logs(&self, image: &Image) {
        self.deleted_logs.lock().started_ms = self.env.clock.wall_ms();
        for directory in self.directories().online() {
            for log in directory.logs() {
                let is_deleted = |id: TopicId| match image.topics.by_id(id) {
                    Some(topic) => topic.name != log.name().topic,
                    None => {
                        image.operations.is_restorable(id)
                            && !is_after_deletion(image, &log)
                            && !directory.is_copy(&log)
                    }
                };
                if is_deleted(log.topic_id()) {
                    self.retire_log(image, directory, &log);
                }
            }
        }
    }

    pub(crate) fn take_new_deleted_logs(&self) -> Vec<Arc<DeletedLog>> {
        std::mem::take(&mut self.deleted_logs.lock().new)
    }

    /// Whether this stray waits for the upload of its tail.
    pub(crate) fn is_deleted_log(&self, log: &Arc<Log>) -> bool {
        let logs = self.deleted_logs.lock();
        logs.by_name.get(log.name()).into_iter().flatten().any(|it| Arc::ptr_eq(&it.partition.log(), log))
    }

    pub(crate) fn release_deleted_log(&self, deleted: &Arc<DeletedLog>) {
        let (partition, name) = (&deleted.partition, deleted.partition.name());
        delete_or_keep(&self.image(), &partition.directory(), &partition.log());

        let mut logs = self.deleted_logs.lock();
        logs.count -= 1;
        let namesakes = logs.by_name.get_mut(name).expect("a log is released once");
        namesakes.retain(|other| !Arc::ptr_eq(other, deleted));
        if namesakes.is_empty() {
            logs.by_name.remove(name);
        }
    }

    /// Remembers a deletion for the transactions that this broker may coordinate, while its tails may wait for them.
    pub(super) fn note_deletion(&self, image: &Image, name: &Arc<str>, id: TopicId) {
        let Some(tier) = self.tier().filter(|_| image.operations.is_restorable(id)) else { return };
        let now_ms = tier.env.clock.wall_ms();
        let oldest_ms = now_ms - self.tail_time_max().as_millis() as i64;

        let deletions = &mut self.deleted_logs.lock().deletions;
        while deletions.len() >= DELETED_LOGS_MAX || deletions.front().is_some_and(|(ms, ..)| *ms < oldest_ms) {
            deletions.pop_front();
        }
        deletions.push_back((now_ms, name.clone(), id));
    }

    /// The brokers that need the outcome of a transaction on these partitions, if their topic was deleted since
    /// it started. Each comes with the topic's name for the marker, and a partition.
    pub fn uploaders_of_tails(
        &self,
        topic: &str,
        indexes: &BTreeSet<i32>,
        started_ms: i64,
    ) -> Vec<(BrokerId, String, i32)> {
        let mut uploaders = Vec::new();
        let Some(tier) = self.tier() else { return uploaders };
        let image = self.image();

        let logs = self.deleted_logs.lock();
        let since = logs.deletions.iter().rev().take_while(|(ms, ..)| *ms >= started_ms);
        let mut ids = Vec::from_iter(since.filter(|(_, name, _)| **name == *topic).map(|(.., id)| *id));
        let may_have_missed = started_ms <= logs.started_ms || ids.is_empty() && image.topics.by_name(topic).is_none();
        drop(logs);

        // This reads all deleted topics, which would be too slow for each transaction.
        if may_have_missed {
            let ahead_ms = tier.permit.store_time_ms().map_or(0, |ms| ms - tier.env.clock.wall_ms());
            let earliest_ms = started_ms + ahead_ms - STORE_TIME_ERROR_MS;
            let namesakes = image.operations.deleted_topics().filter(|it| it.name == topic);
            ids.extend(namesakes.filter(|it| it.since_ms.is_none_or(|ms| ms >= earliest_ms)).map(|it| it.id));
        }

        for kept in ids.into_iter().filter_map(|id| image.operations.kept_topic(id)) {
            let name = format!("{topic}{ID_SEPARATOR}{}", deletion_id(&kept));
            for &index in indexes {
                let brokers = image.operations.kept_partition((kept.id, index)).uploaders;
                uploaders.extend(brokers.into_iter().map(|broker| (broker, name.clone(), index)));
            }
        }
        uploaders
    }

    /// How long the uploader of a tail may wait for a marker.
    pub fn tail_time_max(&self) -> Duration {
        self.tier().map_or(Duration::ZERO, |tier| tier.settings().lease * TAIL_LEASES)
    }

    /// Returns whether a marker is for a deleted log of this broker, which then has its outcome.
    pub fn note_marker_of_deleted(
        &self,
        topic: &str,
        index: i32,
        producer_id: ProducerId,
        marker: EndTxnMarker,
    ) -> bool {
        let Some((name, id)) = topic.split_once(ID_SEPARATOR) else { return false };
        let namesakes = self.deleted_logs.lock().by_name.get(&TopicPartition::new(name, index)).cloned();
        let Some(deleted) = namesakes.into_iter().flatten().find(|it| deletion_id(&it.kept) == id) else {
            return false;
        };

        // A deposed coordinator may still send the marker of an earlier transaction.
        let producer = deleted.partition.log().active_producers().into_iter().find(|(id, _)| *id == producer_id);
        if producer
            .is_some_and(|(_, it)| it.txn_first_offset.is_some() && it.coordinator_epoch <= marker.coordinator_epoch)
        {
            deleted.outcomes.lock().entry(producer_id).or_insert(marker.committed);
        }

        // No coordinator repeats this outcome, so it must outlast a restart.
        let Some((rank, 0)) = deleted.place_of(&self.image(), self.node_id) else { return true };
        deleted.end_transactions(rank, false, Timestamp(self.env.clock.wall_ms())).is_ok()
    }
}

fn deletion_id(kept: &KeptTopic) -> String {
    format!("{}-{}", kept.id, kept.epoch.0)
}

/// Whether the log has records from after a restore that the metadata has forgotten.
pub(crate) fn is_after_deletion(image: &Image, log: &Log) -> bool {
    image.operations.kept_topic(log.topic_id()).is_some_and(|kept| log.latest_epoch() > Some(kept.final_epoch()))
}

/// A restore takes the deletion back, so a log then goes only if the topic has returned with all its offsets.
pub(super) fn delete_or_keep(image: &Image, directory: &LogDir, log: &Log) {
    let is_restored = image.topics.by_id(log.topic_id()).is_some();
    match is_restored && log.ends().log_end > image.operations.end_of_restored(id_of(log)) {
        true => stray_logs::keep(directory, log, "its topic was deleted, and restored without the end of this log"),
        false => drop(directory.delete_log(log)),
    }
}
