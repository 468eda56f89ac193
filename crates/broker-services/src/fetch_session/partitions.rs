//! The partitions of one fetch session, each either ready or idle. A Fetch reads the ready ones. A partition becomes idle
//! only when a response is built from a read that found nothing, and is ready again once it is named or its watch fires.
//! So a request that is throttled, superseded or cancelled loses no news.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use protocol::ErrorCode;
use record::Offset;
use replication::Partition;
use replication::fetch_watch::{Interest, NewsList, Watch};
use replication::leader::LastFetch;
use replication::partition::Visibility;

use super::messages::{
    FetchedPartition, Idleness, PartitionKey, PartitionOffsets, PartitionRequest, ReadyPartition, RequestedPartition,
    Viewpoint,
};

/// How long a partition stays idle at most, if time alone may change its result.
const RECHECK_AFTER: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct SessionPartitions {
    slots: Slots,
    index: BTreeMap<PartitionKey, u32>,
    /// The slots that have `is_ready` set, each once.
    ready: Vec<u32>,
    /// The slots in the order of the last request, if that was a full one.
    listed: Vec<u32>,
    next_place: u64,
    /// The number of requests so far.
    pub turn: u64,
    viewpoint: Option<Viewpoint>,
    recheck_at: Option<Instant>,
    pub news: Arc<NewsList>,
    /// An empty buffer that takes turns with that of `news`, so that news needs no allocation.
    spare_news: Vec<u32>,
    last_fetch: Arc<LastFetch>,
}

#[derive(Default)]
struct Slots {
    all: Vec<Option<CachedPartition>>,
    free: Vec<u32>,
}

struct CachedPartition {
    key: PartitionKey,
    request: PartitionRequest,
    /// The name that the topic id had when it was first found. The topic may have been deleted since.
    topic: Option<Arc<str>>,
    /// The position in the order of reading. A partition that returned records moves to the end.
    place: u64,
    offsets: PartitionOffsets,
    watch: Option<Watch>,
    is_ready: bool,
    /// Whether the partition's leader may be counting the session's `last_fetch` for this follower.
    shares_last_fetch: bool,
}

impl SessionPartitions {
    pub fn len(&self) -> usize {
        self.index.len()
    }

    /// The most partitions that the session has had at once.
    pub fn capacity(&self) -> usize {
        self.slots.all.len()
    }

    /// Applies an incremental request, and returns its turn.
    pub fn update(&mut self, named: &[RequestedPartition], forgotten: &[PartitionKey]) -> u64 {
        for asked in named {
            let slot = self.slot_of(asked);
            self.slots[slot].request = asked.request;
            self.make_ready(slot);
        }
        self.forget(forgotten);
        self.listed = Vec::new();
        self.turn += 1;
        self.turn
    }

    /// Applies a full request, and returns its turn. Of a partition that is named twice, the last entry wins at the
    /// position of the first, as in Kafka's `LinkedHashMap`.
    pub fn replace(&mut self, named: &[RequestedPartition]) -> u64 {
        let first_place = self.next_place;
        self.listed.clear();
        self.slots.all.reserve_exact(named.len().saturating_sub(self.capacity()));
        let mut likely = 0;
        for asked in named {
            let next_place = self.next_place;
            // Clients repeat the order of their last request, or rotate it.
            let is_likely = self.slots.find(likely).is_some_and(|cached| cached.key == asked.key);
            let slot = if is_likely { likely } else { self.slot_of(asked) };
            let cached = &mut self.slots[slot];
            if !(first_place..next_place).contains(&cached.place) {
                (cached.place, self.next_place) = (next_place, next_place + 1);
                self.listed.push(slot);
            }
            if std::mem::replace(&mut cached.request, asked.request) != asked.request {
                self.make_ready(slot);
            }
            likely = slot + 1;
        }
        if self.listed.len() < self.len() {
            let unnamed = self.slots.all.iter().flatten().filter(|cached| cached.place < first_place);
            let unnamed: Vec<PartitionKey> = unnamed.map(|cached| cached.key.clone()).collect();
            self.forget(&unnamed);
        }
        self.turn += 1;
        self.turn
    }

    /// See [`super::FetchContext::ready`].
    pub fn ready<T: From<ReadyPartition>>(
        &mut self,
        viewpoint: Viewpoint,
        now: Instant,
        mut find: impl FnMut(&PartitionKey, &mut Option<Arc<str>>) -> Result<Arc<Partition>, ErrorCode>,
    ) -> Vec<T> {
        self.take_listed(|partitions, slot| partitions.make_ready(slot));
        let is_recheck_due = self.recheck_at.take_if(|at| *at <= now).is_some();
        if is_recheck_due || self.viewpoint.as_ref() != Some(&viewpoint) {
            (0..self.capacity() as u32).for_each(|slot| self.make_ready(slot));
        }
        let interest = viewpoint.interest;
        self.viewpoint = Some(viewpoint);
        let Self { slots, ready, news, last_fetch, .. } = self;
        ready.sort_unstable_by_key(|slot| slots[*slot].place);
        let ready = ready.iter().map(|&slot| {
            let cached = &mut slots[slot];
            cached.stop_sharing(last_fetch);
            let partition = find(&cached.key, &mut cached.topic);
            let interest = match interest {
                Interest::AppendsAndCommits if cached.request.has_no_consumers => Interest::Appends,
                interest => interest,
            };
            match (&partition, &cached.watch) {
                (Ok(partition), Some(watch)) if watch.is_on(partition, interest) => {}
                (Ok(partition), _) => cached.watch = Some(Watch::new(partition, news, slot, interest)),
                (Err(_), _) => cached.watch = None,
            }
            cached.to_ready(slot, partition).into()
        });
        let ready = ready.collect();
        // The partitions that still share the timestamp have had no news, so the follower has all their records now.
        last_fetch.advance(now);
        ready
    }

    /// See [`super::FetchContext::take_news`]. As in Kafka, a waiting request keeps the replica and the authorization
    /// that it had when it arrived.
    pub fn take_news(&mut self, mut each: impl FnMut(u64, Option<ReadyPartition>)) {
        self.take_listed(|partitions, slot| {
            let Some(cached) = partitions.slots.find(slot) else { return };
            let partition = || cached.watch.as_ref().and_then(Watch::partition).ok_or(ErrorCode::NotLeaderOrFollower);
            each(cached.place, (!cached.is_ready).then(|| cached.to_ready(slot, partition())));
            partitions.make_ready(slot);
        });
    }

    /// Caches the results, and decides which of them the response includes and which partitions are idle from now on.
    pub fn settle<'a>(
        &mut self,
        answers: impl Iterator<Item = FetchedPartition<'a>>,
        is_incremental: bool,
        now: Instant,
    ) {
        let visibility = self.viewpoint.as_ref().map(|viewpoint| viewpoint.visibility);
        for FetchedPartition { slot, answer, in_response } in answers {
            let cached = &mut self.slots[slot];
            // An error has no offsets, so the response after it includes the partition too.
            let before = std::mem::replace(&mut cached.offsets, answer.offsets);
            *in_response = !is_incremental
                || answer.has_records
                || answer.error
                || answer.must_respond
                || before.high_watermark != answer.offsets.high_watermark
                || before.log_start_offset != answer.offsets.log_start_offset;
            if answer.has_records && is_incremental {
                cached.place = self.next_place; // It moves to the end, so that no partition starves.
                self.next_place += 1;
            }
            cached.is_ready = answer.idleness == Idleness::NotIdle;
            if let (false, Some(Visibility::Replica(follower))) = (cached.is_ready, visibility) {
                let (partition, from) = (cached.watch.as_ref().and_then(Watch::partition), cached.request.fetch_offset);
                let joins =
                    |partition: Arc<Partition>| partition.join_session(follower, Offset(from), &self.last_fetch);
                cached.is_ready = !partition.is_some_and(joins);
                cached.shares_last_fetch |= !cached.is_ready;
            }
            if answer.idleness == Idleness::UntilNewsOrRecheck {
                self.recheck_at.get_or_insert(now + RECHECK_AFTER);
            }
        }
        self.ready.retain(|slot| self.slots[*slot].is_ready);
    }

    pub fn each_listed(&self, mut each: impl FnMut(u32, &PartitionKey, PartitionOffsets)) {
        self.listed.iter().for_each(|&slot| each(slot, &self.slots[slot].key, self.slots[slot].offsets));
    }

    /// Finds a partition's slot, or adds the partition as a ready one at the last place.
    fn slot_of(&mut self, asked: &RequestedPartition) -> u32 {
        *self.index.entry(asked.key.clone()).or_insert_with(|| {
            let slot = self.slots.add(CachedPartition {
                key: asked.key.clone(),
                request: asked.request,
                topic: None,
                place: self.next_place,
                offsets: PartitionOffsets::UNKNOWN,
                watch: None,
                is_ready: true,
                shares_last_fetch: false,
            });
            self.next_place += 1;
            self.ready.push(slot);
            slot
        })
    }

    fn make_ready(&mut self, slot: u32) {
        if let Some(Some(cached)) = self.slots.all.get_mut(slot as usize)
            && !std::mem::replace(&mut cached.is_ready, true)
        {
            self.ready.push(slot);
        }
    }

    fn forget(&mut self, keys: &[PartitionKey]) {
        for slot in keys.iter().filter_map(|key| self.index.remove(key)) {
            self.slots[slot].stop_sharing(&self.last_fetch);
            self.slots.remove(slot);
        }
        if !keys.is_empty() {
            self.ready.retain(|slot| self.slots.find(*slot).is_some());
        }
    }

    fn take_listed(&mut self, mut each: impl FnMut(&mut Self, u32)) {
        let mut listed = std::mem::take(&mut self.spare_news);
        self.news.take(&mut listed);
        listed.drain(..).for_each(|slot| each(self, slot));
        self.spare_news = listed;
    }
}

impl CachedPartition {
    fn to_ready(&self, slot: u32, partition: Result<Arc<Partition>, ErrorCode>) -> ReadyPartition {
        let watch = self.watch.as_ref().map(Watch::id);
        ReadyPartition { slot, place: self.place, key: self.key.clone(), request: self.request, partition, watch }
    }

    fn stop_sharing(&mut self, last_fetch: &Arc<LastFetch>) {
        if std::mem::take(&mut self.shares_last_fetch)
            && let Some(partition) = self.watch.as_ref().and_then(Watch::partition)
        {
            partition.leave_session(last_fetch);
        }
    }
}

impl Slots {
    fn find(&self, slot: u32) -> Option<&CachedPartition> {
        self.all.get(slot as usize)?.as_ref()
    }

    fn add(&mut self, cached: CachedPartition) -> u32 {
        let slot = self.free.pop().unwrap_or_else(|| {
            if self.all.len() == self.all.capacity() {
                self.all.reserve_exact(1 + self.all.len() / 8); // Doubling would waste much in a large session.
            }
            self.all.push(None);
            self.all.len() as u32 - 1
        });
        self.all[slot as usize] = Some(cached);
        slot
    }

    fn remove(&mut self, slot: u32) {
        self.all[slot as usize] = None;
        self.free.push(slot);
    }
}

impl std::ops::Index<u32> for Slots {
    type Output = CachedPartition;

    fn index(&self, slot: u32) -> &CachedPartition {
        self.find(slot).expect("the current request names only slots that are in use")
    }
}

impl std::ops::IndexMut<u32> for Slots {
    fn index_mut(&mut self, slot: u32) -> &mut CachedPartition {
        self.all[slot as usize].as_mut().expect("the current request names only slots that are in use")
    }
}
