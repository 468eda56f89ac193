//! Watches the topic's objects. A record is uploaded once a head has named an object with it, and from then on the store must
//! keep some such object while the record is expected.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use env::Instant;
use metadata::Image;
use record::Batches;
use tier::format::{DiscardCause, Head, PartitionKey};

use super::expected_records::{ExpectedRecords, RecordId};
use crate::operator::tiering::bucket_checks::Bucket;
use crate::operator::tiering::log_model::entries_of;
use crate::operator::tiering::user::User;
use crate::operator::write_history::{PartitionName, known_topic};

/// A head is written at most once in a second, so the watch sees each version.
const INTERVAL: Duration = Duration::from_millis(100);
const ROUNDS_PER_CENSUS: usize = 10;

/// Clones share their state.
#[derive(Clone)]
pub struct StoreWatch {
    bucket: Bucket,
    expected: ExpectedRecords,
    partitions: Arc<Mutex<Vec<WatchedPartition>>>,
}

struct WatchedPartition {
    place: PartitionName,
    key: PartitionKey,
    head: Bytes,
    /// The segment objects that any head has named, by their paths.
    objects: BTreeMap<String, UploadedObject>,
    /// The highest log start of any replica since it was last taken.
    highest_start: i64,
    /// The ends of the ranges that any head has discarded in a conflict.
    conflict_ends: BTreeSet<i64>,
    protected_until: Instant,
}

#[derive(Clone)]
pub struct UploadedObject {
    pub offsets: Range<i64>,
    pub records: Vec<RecordId>,
    /// Whether the newest head has it in the log.
    pub is_live: bool,
    is_deleted: bool,
}

impl StoreWatch {
    pub fn new(bucket: &Bucket, expected: &ExpectedRecords) -> Self {
        Self { bucket: bucket.clone(), expected: expected.clone(), partitions: Arc::default() }
    }

    fn partitions(&self) -> MutexGuard<'_, Vec<WatchedPartition>> {
        self.partitions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins again with these partitions.
    pub fn follow(&self, image: &Image, places: [PartitionName; 2]) {
        let watched = |place: PartitionName| WatchedPartition {
            place,
            key: PartitionKey { topic: image.topics.by_name(place.0).expect("the topic exists").id, index: place.1 },
            head: Bytes::new(),
            objects: BTreeMap::new(),
            highest_start: 0,
            conflict_ends: BTreeSet::new(),
            protected_until: Instant::NEVER,
        };
        *self.partitions() = places.map(watched).into();
    }

    /// Lets the store lose any record from this time on.
    pub fn protect_until(&self, time: Instant) {
        self.partitions().iter_mut().for_each(|partition| partition.protected_until = time);
    }

    pub fn take_highest_start(&self, place: PartitionName) -> i64 {
        std::mem::take(&mut self.partitions()[place.1 as usize].highest_start)
    }

    /// How many conflicts have discarded records of these partitions.
    pub fn conflict_count(&self) -> usize {
        self.partitions().iter().map(|partition| partition.conflict_ends.len()).sum()
    }

    /// The uploaded objects that the store has.
    pub fn objects(&self, place: PartitionName) -> BTreeMap<String, UploadedObject> {
        let mut objects = self.partitions()[place.1 as usize].objects.clone();
        objects.retain(|path, _| self.bucket.store.object(path).is_some());
        objects
    }

    pub async fn run(self, user: User) {
        for round in 0..=usize::MAX {
            user.world.sleep(INTERVAL).await;
            let image = user.hosts.image();
            for partition in self.partitions().iter_mut() {
                partition.note_starts(&image, &user);
                self.read_head(partition, &user);
                if round % ROUNDS_PER_CENSUS == 0 && user.world.now() < partition.protected_until {
                    self.check_deletions(partition, &user);
                }
            }
        }
    }

    fn read_head(&self, partition: &mut WatchedPartition, user: &User) {
        let WatchedPartition { place, key, .. } = *partition;
        let stored = self.bucket.store.object(&self.bucket.path(&key.head()));
        let Some(bytes) = stored.filter(|bytes| *bytes != partition.head) else { return };
        let head = Head::decode(key, &bytes).expect("no fault damages a stored head");
        partition.head = bytes;

        let discards: Vec<_> =
            head.discards.iter().map(|it| (it.cause, it.offsets.start.0..it.offsets.end.0)).collect();
        tracing::debug!(?head.claim, ?discards, "HEAD of {place}: {}..{}", head.log_start.0, head.tiered_end.0);
        let conflicts = discards.iter().filter(|(cause, _)| *cause == DiscardCause::Conflict);
        partition.conflict_ends.extend(conflicts.map(|(_, offsets)| offsets.end));

        partition.objects.values_mut().for_each(|object| object.is_live = false);
        for (index, named) in head.entries.iter().chain(head.discarded_entries()).enumerate() {
            let objects = self.bucket.objects(key, &[*named]).unwrap_or_default();
            for (entry, bytes) in objects.into_iter().filter(|(entry, _)| !entry.is_page()) {
                let new = || UploadedObject {
                    offsets: entry.start().0..entry.end.0,
                    records: self.note_records(place, &bytes[..entry.size_bytes as usize], entry.start().0, user),
                    is_live: false,
                    is_deleted: false,
                };
                let object = partition.objects.entry(self.bucket.path(&key.object(&entry.id))).or_insert_with(new);
                object.is_live = index < head.entries.len();
            }
        }
    }

    /// The first batch of an object may begin below `start`, with records that were deleted before the upload.
    fn note_records(&self, place: PartitionName, batches: &[u8], start: i64, user: &User) -> Vec<RecordId> {
        let mut records = Vec::new();
        for (offset, entry) in Batches::new(batches).flat_map(|batch| entries_of(&batch.expect("a whole batch"))) {
            if let Some(record) = entry.record().filter(|_| offset >= start) {
                user.model.note(place, offset, entry, "the bucket");
                records.push((offset, record.id));
            }
        }
        self.expected.note_uploaded(&records);
        records
    }

    fn check_deletions(&self, partition: &mut WatchedPartition, user: &User) {
        let mut lost = BTreeSet::<RecordId>::new();
        for (path, object) in &mut partition.objects {
            if !object.is_deleted && self.bucket.store.object(path).is_none() {
                object.is_deleted = true;
                lost.extend(&object.records);
                user.event_log.count("deletions of objects checked", 1);
            }
        }
        if lost.is_empty() {
            return;
        }

        let kept = partition.objects.values().filter(|object| !object.is_deleted);
        kept.flat_map(|object| &object.records).for_each(|record| _ = lost.remove(record));
        let required = self.expected.required(partition.place, i64::MAX, user.client.wall_ms());
        if let Some((offset, _)) = lost.intersection(&required).next() {
            user.model.fail("the last copy is deleted early", partition.place, *offset, "no object has it any more");
        }
    }
}

impl WatchedPartition {
    /// A deleted topic may have returned under another name.
    fn note_starts(&mut self, image: &Image, user: &User) {
        let Some(name) = image.topics.by_id(self.key.topic).and_then(|topic| known_topic(&topic.name)) else { return };
        let place = PartitionName(name, self.key.index);
        let logs = image.brokers.iter().filter_map(|broker| user.hosts.monitor.log(broker.id, place));
        self.highest_start = logs.map(|log| log.ends().tiered_start.0).fold(self.highest_start, i64::max);
    }
}
