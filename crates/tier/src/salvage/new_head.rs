//! Writes the head of a salvaged log, or prepares it for a cluster that may not write. An object with records that the
//! new head leaves out does not become garbage, so the sweep reports it.
use std::collections::BTreeSet;

use bytes::Bytes;
use env::objects::ObjectError;

use super::piece::{Mark, Piece};
use super::{Assembly, Salvage};
use crate::comparison::{StoredHead, unless_lost};
use crate::error::TierError;
use crate::format::{Claim, Entry, Garbage, Head, ObjectId, ObjectKind, Purpose, SWEEP_AFTER_REPAIR};
use crate::heads::substitute_key;
use crate::source::SourceFuture;
use crate::tier::Tier;

const ENTRIES_PER_FOLD: usize = 64;
const WRITE_ATTEMPTS_MAX: usize = 8;

impl Salvage {
    /// Replaces the head that was compared, or fails with [`TierError::Changed`]. The claim must fence every leader that
    /// has written an object, since that leader may take one which the new head names for abandoned.
    pub fn write<'a>(&'a self, tier: &'a Tier, topic_name: &'a str, claim: Claim) -> SourceFuture<'a, ()> {
        Box::pin(async move {
            let (key, stored) = (self.found.key, &self.found.stored);
            if self.found.claim > claim {
                return Err(TierError::Fenced(self.found.claim));
            }
            let head = self.new_head(&mut self.assembly(tier, claim)?, topic_name).await?;
            stored.keep_damaged(tier, key).await?;

            let mut failure = ObjectError::ConditionFailed;
            for _ in 0..WRITE_ATTEMPTS_MAX {
                tier.generation()?;
                let written = tier.bucket.swap(&key.head(), head.encode(key), stored.version()).await;
                tier.heads.forget(key);
                let Err(error) = written else { return Ok(()) };

                // An attempt can fail against the success of an earlier one.
                match StoredHead::read(tier, key).await? {
                    StoredHead::Intact(found, _) if found.write_id == head.write_id => return Ok(()),
                    found if found != *stored => return Err(TierError::Changed),
                    _ => failure = error,
                }
            }
            Err(failure.into())
        })
    }

    /// Returns the new head and its new objects for [`crate::Bucket::begin_drill`], and writes nothing. It returns `None`
    /// if they have more than `bytes_max`.
    pub fn substitutes<'a>(
        &'a self,
        tier: &'a Tier,
        topic_name: &'a str,
        bytes_max: usize,
    ) -> SourceFuture<'a, Option<Vec<(String, Bytes)>>> {
        Box::pin(async move {
            let copied = self.pieces.iter().filter(|piece| matches!(piece, Piece::Copy(..))).filter_map(Piece::object);
            if copied.map(|entry| entry.size_bytes).sum::<u64>() > bytes_max as u64 {
                return Ok(None);
            }
            let mut assembly = Assembly { unwritten: Some(Vec::new()), ..self.assembly(tier, self.found.claim)? };
            let head = self.new_head(&mut assembly, topic_name).await?;

            let (key, mut objects) = (self.found.key, assembly.unwritten.unwrap_or_default());
            objects.push((substitute_key(key, self.found.stored.head().map(|head| head.write_id)), head.encode(key)));
            Ok((objects.iter().map(|(_, bytes)| bytes.len()).sum::<usize>() <= bytes_max).then_some(objects))
        })
    }

    pub(super) fn assembly<'a>(&self, tier: &'a Tier, claim: Claim) -> Result<Assembly<'a>, TierError> {
        Ok(Assembly {
            tier,
            key: self.found.key,
            claim,
            purpose: self.purpose,
            epochs: self.found.stored.head().map(|head| head.epochs.clone()).unwrap_or_default(),
            aborted: Vec::new(),
            age_from_ms: self.found.missing.last().map_or(tier.store_time_ms()?, |last| last.age_from_ms),
            unwritten: None,
        })
    }

    async fn new_head(&self, assembly: &mut Assembly<'_>, topic_name: &str) -> Result<Head, TierError> {
        let (tier, key, claim) = (assembly.tier, assembly.key, assembly.claim);
        let (old, now_ms) = (self.found.stored.head().cloned().unwrap_or_default(), tier.store_time_ms()?);
        let random = || tier.env.rng.next_u64();
        let mut head = Head {
            write_id: (u128::from(Mark::Salvaged.put_on(random())) << 64) | u128::from(random()),
            claim,
            purpose: self.purpose,
            topic_name: topic_name.to_owned(),
            log_start: self.offsets.start,
            tiered_end: self.pieces.first().map_or(self.offsets.start, |first| first.offsets().start),
            last_batch: None,
            // A head that has never had an upload would count as a lost one.
            uploaded_ms: old.uploaded_ms.max(1),
            swept_ms: SWEEP_AFTER_REPAIR,
            epochs: Default::default(),
            entries: Vec::new(),
            garbage: Vec::new(),
            tracked_since: old.tracked_since.map(|_| (claim, now_ms)),
            ..Head::clone(&old)
        };
        if !self.pieces.is_empty() {
            Box::pin(self.add_entries(assembly, &mut head)).await?;
        }

        self.release_used_objects(&mut head, tier.garbage_due_ms()?);
        while head.garbage.len() > tier.head_items_max {
            let id = assembly.new_id(head.log_start, ObjectKind::GarbageList, Mark::Salvaged);
            assembly.put(&id, vec![head.spill_garbage(id, tier.head_items_max / 2).encode(key, &id)]).await?;
        }
        Ok(head)
    }

    async fn add_entries(&self, assembly: &mut Assembly<'_>, head: &mut Head) -> Result<(), TierError> {
        let (tier, key) = (assembly.tier, assembly.key);
        let state = assembly.state_after(&self.pieces).await?;
        assembly.epochs = state.epochs.clone();

        let (entries, mut last_batch) = assembly.entries(&self.pieces, Some(&state)).await?;
        if let Some(last) = entries.iter().rfind(|entry| !entry.is_faulty).filter(|_| last_batch.is_none()) {
            last_batch = unless_lost(&|| Box::pin(tier.batch_in(key, last, last.end - 1))).await?.flatten();
        }
        head.last_batch = last_batch;

        if let Some(old) = self.found.stored.used_head().filter(|_| self.purpose == Purpose::Backup) {
            assembly.epochs = old.epochs_of_backup(&Default::default(), &state.epochs);
        }
        assembly.append(head, &entries).await
    }

    /// Takes the objects that the log has again out of the garbage and the discards, and adds the old pages to the garbage.
    fn release_used_objects(&self, head: &mut Head, due_ms: i64) {
        let mut used = BTreeSet::<ObjectId>::new();
        used.extend(self.objects().map(|entry| entry.id));

        let mut discarded = self.found.discarded.iter();
        head.discards.retain_mut(|discard| {
            let Some(entries) = discarded.next() else { return false };
            let Some(first_used) = entries.iter().find(|it| used.contains(&it.id)) else { return true };

            // The records below the log start can still be restored.
            discard.entries.retain(|entry| entry.end <= first_used.start());
            discard.offsets.end = discard.offsets.end.min(self.offsets.start);
            !discard.offsets.is_empty()
        });

        let fillers = self.found.present.iter().filter(|entry| entry.is_hole()).map(|entry| entry.id);
        let replaced = self.found.pages.iter().copied().chain(fillers).map(|id| Garbage::alone(id, due_ms));
        let garbage = self.found.garbage.iter().map(|(item, _)| *item).chain(replaced);
        head.garbage = garbage.filter(|item| !used.contains(&item.id)).collect();
    }
}

impl Assembly<'_> {
    /// Adds any number of entries to a head, and writes the pages that those need.
    pub(crate) async fn append(&mut self, head: &mut Head, entries: &[Entry]) -> Result<(), TierError> {
        for entries in entries.chunks(ENTRIES_PER_FOLD) {
            head.append(entries, None, &self.epochs);
            while let Some(indexes) = head.next_fold(self.tier.head_items_max) {
                let id = self.new_id(head.entries[indexes.start].start(), ObjectKind::Page, Mark::Salvaged);
                self.put(&id, vec![head.fold(indexes, id).encode(self.key, &id)]).await?;
            }
        }
        Ok(())
    }
}
