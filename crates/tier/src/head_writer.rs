//! Writes one partition's head in one leader epoch: the claim, and conditional writes whose outcome may be unknown.
//! A write that has no outcome yet is repeated with the same bytes before any other, so it cannot surprise a later one.
//! Every future here may be dropped at any point.
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use env::Instant;
use env::objects::{ObjectError, Version};
use planted_bugs::planted;
use record::{LeaderEpoch, Offset};
use storage::retention::RetentionRules;

use crate::error::TierError;
use crate::format::{
    Claim, DiscardCause, Garbage, Head, KnownStarts, ObjectId, ObjectKind, Page, PartitionKey, Purpose,
};
use crate::salvage::Mark;
use crate::tier::Tier;

/// Google Cloud Storage allows one write of an object in each second.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
const ATTEMPTS_MAX: usize = 4;
/// Abandoned objects beyond this count are left to the sweep of a later leader epoch.
const ABANDONED_MAX: usize = 4096;

pub struct HeadWriter {
    pub(crate) tier: Arc<Tier>,
    pub(crate) key: PartitionKey,
    /// The topic's retention, which the head remembers.
    pub retention: Option<RetentionRules>,
    /// The retention before that, for a head that knows none yet.
    pub earlier_retention: Option<RetentionRules>,
    pub known_starts: KnownStarts,
    /// While the topic is being restored, the start of a tiered head does not rise, and no discard expires.
    pub is_restoring: bool,
    /// The garbage that is deleted, and that the next write drops from the head.
    pub(crate) deleted: BTreeSet<ObjectId>,
    topic_name: String,
    leader_epoch: LeaderEpoch,
    /// The last head with this writer's claim that the bucket is known to have had.
    claimed: Option<(Arc<Head>, Version)>,
    /// A head that was read before the node had a permit. The first claim tries to replace it without another read.
    pub(crate) prefetched: Option<(Arc<Head>, Version)>,
    unsettled: Option<Write>,
    /// How many edits have begun. Only the latest may be committed.
    edits: u64,
    /// The objects that the latest edit has begun to write, and that no write of the head names yet.
    created: Vec<ObjectId>,
    /// The objects of edits that were never committed. No head has ever named them.
    abandoned: Vec<ObjectId>,
    next_write_at: Instant,
}

#[derive(Clone)]
struct Write {
    head: Arc<Head>,
    bytes: Bytes,
    /// The write id and the version of the head that this one replaces.
    replaces: Option<(u128, Version)>,
}

/// A change to the claimed head that has not been written yet.
pub(crate) struct Edit {
    pub head: Head,
    number: u64,
}

impl HeadWriter {
    /// Sends no request: the head is claimed when it is first needed.
    pub fn new(tier: Arc<Tier>, key: PartitionKey, topic_name: &str, leader_epoch: LeaderEpoch) -> Self {
        Self {
            tier,
            key,
            retention: None,
            earlier_retention: None,
            known_starts: KnownStarts::default(),
            is_restoring: false,
            deleted: BTreeSet::new(),
            topic_name: topic_name.to_owned(),
            leader_epoch,
            claimed: None,
            prefetched: None,
            unsettled: None,
            edits: 0,
            created: Vec::new(),
            abandoned: Vec::new(),
            next_write_at: Instant::default(),
        }
    }

    /// The head as this writer has last seen it with its own claim.
    pub fn head(&self) -> Option<&Arc<Head>> {
        self.claimed.as_ref().map(|(head, _)| head)
    }

    /// Whether the outcome of every write is known. Another writer with the same claim could not fence one that is not.
    pub fn is_settled(&self) -> bool {
        self.unsettled.is_none()
    }

    /// The time until which the next write of the head would sleep.
    pub fn next_write_at(&self) -> Instant {
        self.next_write_at
    }

    /// Claims the head in the permit's generation, unless that is done, and returns it. From then on no writer with a
    /// lower claim can change it. A missing head is created blank, which fences a writer that is about to create it.
    pub async fn claim(&mut self) -> Result<Arc<Head>, TierError> {
        let claim = self.own_claim()?;
        self.unsettled.take_if(|write| write.head.claim != claim);
        self.claimed.take_if(|(head, _)| head.claim != claim);
        for _ in 0..2 * ATTEMPTS_MAX {
            match self.settle().await {
                Ok(()) | Err(TierError::Changed) => {}
                Err(error) => return Err(error),
            }
            if let Some(head) = self.head() {
                return Ok(head.clone());
            }
            let stored = match self.prefetched.take().filter(|(head, _)| head.claim < claim) {
                None => self.tier.heads.load_version(self.key).await?,
                prefetched => prefetched,
            };
            match stored {
                Some((head, _)) if head.claim > claim => return Err(TierError::Fenced(head.claim)),
                Some((head, version)) if head.claim == claim => self.claimed = Some((head, version)),
                Some((head, version)) => self.prepare(Head { claim, ..Head::clone(&head) }, Some((head, version))),
                None => self.prepare(Head { claim, swept_ms: self.tier.store_time_ms()?, ..Head::default() }, None),
            }
        }
        Err(TierError::Changed)
    }

    /// Makes the next claim read the head again. Something else may have deleted it, or put an older one in its place.
    pub(crate) fn forget_head(&mut self) {
        self.claimed = None;
    }

    pub(crate) fn has_abandoned(&self, id: &ObjectId) -> bool {
        self.abandoned.contains(id)
    }

    pub(crate) fn own_claim(&self) -> Result<Claim, TierError> {
        Ok(Claim { generation: self.tier.generation()?, leader_epoch: self.leader_epoch })
    }

    /// Writes a rebuilt head in the place of `stored`. It may name objects that this writer has abandoned.
    pub(crate) async fn overwrite(
        &mut self,
        head: Head,
        stored: Option<(Arc<Head>, Version)>,
    ) -> Result<Arc<Head>, TierError> {
        (self.claimed, self.created, self.abandoned) = Default::default();
        self.prepare(head, stored);
        self.settle().await?;
        self.head().cloned().ok_or(TierError::Changed)
    }

    /// Makes the head blank when tiering or the backup is switched off.
    pub async fn empty(&mut self, cause: DiscardCause) -> Result<Arc<Head>, TierError> {
        let (mut edit, now_ms) = (self.edit().await?, self.tier.store_time_ms()?);
        edit.head.discard_set_aside(now_ms);
        edit.head.discard_all(cause, now_ms);
        self.commit(edit).await
    }

    /// Begins a change, and abandons the previous one if that was not committed.
    pub(crate) async fn edit(&mut self) -> Result<Edit, TierError> {
        self.edits += 1;
        self.abandoned.append(&mut self.created);
        self.abandoned.truncate(ABANDONED_MAX);

        let mut head = Head::clone(&*self.claim().await?);
        self.track(&mut head);
        if let Some(rules) = self.retention.filter(|_| head.tracked_since.is_some()) {
            head.retention.current = head.retention.current.or(self.earlier_retention);
            head.retention.note(rules, self.tier.store_time_ms()?, self.tier.delete_delay_ms());
        }
        Ok(Edit { head, number: self.edits })
    }

    /// Gives a head version 2 of the format, once all brokers read that. A new owner may have a copy of the bucket, whose
    /// heads can be older than its objects.
    fn track(&self, head: &mut Head) {
        let begins = match head.tracked_since {
            Some((claim, _)) => claim.generation != head.claim.generation,
            // The copy of a takeover has generation 0, and does not know which release will read it.
            None => self.tier.settings().writes_version_2 && head.claim.generation > 0,
        };
        if let Some(now_ms) = self.tier.permit.store_time_ms().filter(|_| begins) {
            head.tracked_since = Some((head.claim, now_ms));
        }
    }

    /// Names a new object. If the edit is committed, its head must name that object.
    pub(crate) fn new_id(&mut self, edit: &Edit, base: Offset, kind: ObjectKind) -> ObjectId {
        let mut id = ObjectId { base, claim: edit.head.claim, random: self.tier.env.rng.next_u64(), kind };
        let is_segment = |id: &ObjectId| id.kind == ObjectKind::Segment;
        if edit.head.purpose == Purpose::Backup && is_segment(&id) && self.created.iter().any(is_segment) {
            id.random = Mark::Continuation.put_on(id.random);
        }

        self.created.push(id);
        id
    }

    /// Raises the log start, and discards the objects below it, also those in pages.
    pub(crate) async fn raise_start(&self, edit: &mut Edit, start: Offset) -> Result<(), TierError> {
        if start <= edit.head.log_start {
            return Ok(());
        }
        // The log may not have got its records back yet. But uploads could not go on below its start.
        if self.is_restoring && edit.head.purpose == Purpose::Tiered && start <= edit.head.tiered_end {
            return Ok(());
        }

        let (now_ms, due_ms) = (self.tier.store_time_ms()?, self.tier.garbage_due_ms()?);
        let cause = edit.head.cause_of_start(start, self.known_starts, now_ms);
        loop {
            edit.head.follow_start(start, cause, self.known_starts, now_ms);
            planted!(RetentionSkipsDelay => edit.head.expire_discards(i64::MAX, due_ms));
            let Some(first) = edit.head.entries.first().filter(|first| first.is_page() && first.start() < start) else {
                return Ok(());
            };
            match self.tier.page(self.key, first).await {
                // A lost page is discarded as a whole, once the log start has passed it.
                Err(error) if error.is_lost_object() => return Ok(()),
                page => edit.head.unfold(0, &page?, due_ms),
            }
        }
    }

    /// Unfolds pages until the entry that covers `offset` is in the head, and is a segment object or `wanted`. Returns
    /// its index.
    pub(crate) async fn unfold_to(
        &self,
        edit: &mut Edit,
        offset: Offset,
        wanted: Option<ObjectId>,
    ) -> Result<usize, TierError> {
        loop {
            let index = edit.head.entries.partition_point(|entry| entry.end <= offset);
            let entry = *edit.head.entries.get(index).ok_or(TierError::Changed)?;
            if !entry.is_page() || Some(entry.id) == wanted {
                return Ok(index);
            }
            let page = self.tier.page(self.key, &entry).await?;
            edit.head.unfold(index, &page, self.tier.garbage_due_ms()?);
        }
    }

    /// Writes the edited head, after the pages that it needs. The edit's other objects must be in the bucket by now.
    /// An edit that changes nothing costs no request.
    pub(crate) async fn commit(&mut self, mut edit: Edit) -> Result<Arc<Head>, TierError> {
        assert_eq!(edit.number, self.edits, "a later edit has abandoned this one's objects");
        let claimed = self.claimed.clone().ok_or(TierError::Changed)?;
        let (due_ms, items_max) = (self.tier.garbage_due_ms()?, self.tier.head_items_max);
        edit.head.garbage.retain(|item| !self.deleted.contains(&item.id));

        let cutoff_ms = self.tier.delete_cutoff_ms().filter(|_| !self.is_restoring);
        planted!(DiscardsExpireDuringRestore => let cutoff_ms = self.tier.delete_cutoff_ms());
        planted!(DiscardsNeverExpire => let cutoff_ms = None);
        if let Some(cutoff_ms) = cutoff_ms {
            // The readers of an older head have had the whole delay. But garbage that is long overdue would not wait
            // for the next upload, and cost a write of its own.
            let expired_due_ms = due_ms.saturating_sub(self.tier.delete_delay_ms()).max(self.tier.store_time_ms()?);
            edit.head.expire_discards(cutoff_ms, expired_due_ms);
        }
        if edit.head == *claimed.0 && self.abandoned.is_empty() {
            return Ok(claimed.0);
        }

        // Unfolding shows entries below the log start, if their page could not be read when that was raised.
        edit.head.discard_below(edit.head.log_start, DiscardCause::Expiry, self.tier.store_time_ms()?);
        self.fit_discards(&mut edit).await?;
        while let Some(indexes) = edit.head.next_fold(items_max) {
            let id = self.new_id(&edit, edit.head.entries[indexes.start].start(), ObjectKind::Page);
            self.put(&id, edit.head.fold(indexes, id).encode(self.key, &id)).await?;
        }
        edit.head.garbage.extend(self.abandoned.iter().map(|&id| Garbage::alone(id, due_ms)));
        while edit.head.garbage.len() > items_max {
            let id = self.new_id(&edit, edit.head.log_start, ObjectKind::GarbageList);
            self.put(&id, edit.head.spill_garbage(id, items_max / 2).encode(self.key, &id)).await?;
        }

        // The write may take effect at any time from here on, so its objects must never count as abandoned.
        let created = std::mem::take(&mut self.created);
        self.abandoned.clear();
        self.deleted.clear();
        self.prepare(edit.head, Some(claimed));
        let outcome = self.settle().await;
        planted!(DeleteAfterUnknownOutcome if outcome.is_err() => self.abandoned = created);
        outcome?;
        self.head().cloned().ok_or(TierError::Changed)
    }

    /// Brings the discards within the limits of the head's format.
    async fn fit_discards(&mut self, edit: &mut Edit) -> Result<(), TierError> {
        let delayed_ms = self.tier.delayed_due_ms()?;
        if edit.head.tracked_since.is_none() {
            edit.head.expire_discards(i64::MAX, delayed_ms);
        }
        edit.head.limit_discards(self.tier.delete_delay_ms(), delayed_ms);

        while let Some((index, indexes)) = edit.head.next_discard_fold(self.tier.head_items_max) {
            let page = Page { entries: edit.head.discards[index].entries[indexes.clone()].to_vec() };
            let id = self.new_id(edit, page.entries[0].start(), ObjectKind::Page);
            self.put(&id, page.encode(self.key, &id)).await?;
            edit.head.discards[index].entries.splice(indexes, [page.entry(id)]);
        }
        Ok(())
    }

    pub(crate) async fn put(&self, id: &ObjectId, bytes: Bytes) -> Result<(), TierError> {
        self.tier.generation()?;
        Ok(self.tier.bucket.put(&self.key.object(id), vec![bytes]).await?)
    }

    fn prepare(&mut self, mut head: Head, replaces: Option<(Arc<Head>, Version)>) {
        let mut write_id = [0; 16];
        self.tier.env.rng.fill(&mut write_id);
        head.write_id = u128::from_be_bytes(write_id);
        head.topic_name.clone_from(&self.topic_name);
        self.track(&mut head);
        let replaces = replaces.map(|(head, version)| (head.write_id, version));
        self.unsettled = Some(Write { bytes: head.encode(self.key), head: Arc::new(head), replaces });
    }

    /// Repeats the unsettled write until it has taken effect, or can no longer do so ([`TierError::Changed`]).
    async fn settle(&mut self) -> Result<(), TierError> {
        let Some(Write { head, bytes, mut replaces }) = self.unsettled.clone() else { return Ok(()) };
        let (tier, mut failure) = (self.tier.clone(), ObjectError::ConditionFailed);
        for _ in 0..ATTEMPTS_MAX {
            tier.env.clock.sleep_until(self.next_write_at).await;
            if tier.generation()? != head.claim.generation {
                (self.claimed, self.unsettled) = (None, None);
                return Err(TierError::Changed);
            }
            self.next_write_at = tier.env.clock.now() + WRITE_INTERVAL;
            tier.counters.head_writes.fetch_add(1, Relaxed);
            let expected = replaces.as_ref().map(|(_, version)| version);
            failure = match tier.bucket.swap(&self.key.head(), bytes.clone(), expected).await {
                Ok(version) => {
                    tier.heads.remember(self.key, head.clone());
                    (self.claimed, self.unsettled) = (Some((head, version)), None);
                    return Ok(());
                }
                Err(error @ ObjectError::Refused(_)) => return Err(error.into()),
                Err(error) => error,
            };
            // An attempt can fail against the success of an earlier one.
            let found = tier.heads.load_version(self.key).await?;
            let found_id = found.as_ref().map(|(found, _)| found.write_id);
            if found_id == Some(head.write_id) {
                (self.claimed, self.unsettled) = (found, None);
                return Ok(());
            }
            let is_unchanged = found_id == replaces.as_ref().map(|(write_id, _)| *write_id);
            planted!(HeadWithoutCondition => let is_unchanged = true);
            if !is_unchanged {
                (self.claimed, self.unsettled) = (None, None);
                let higher = found.map(|(found, _)| found.claim).filter(|claim| *claim > head.claim);
                return Err(higher.map_or(TierError::Changed, TierError::Fenced));
            }
            // A store may give the same content a new version, as it does when it copies an object in place.
            replaces = found.map(|(found, version)| (found.write_id, version));
        }
        Err(failure.into())
    }
}
