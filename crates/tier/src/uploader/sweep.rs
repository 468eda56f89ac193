//! Compares a partition's listing with its claimed head. An object that the head does not name is deleted only if its
//! claim is lower, because then no later head can name it. A missing object is uploaded again if it is still local.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use planted_bugs::planted;
use record::{Offset, Timestamp};

use super::Uploader;
use super::copy::{self, CopyPlan};
use super::give_up::lost_part;
use crate::error::TierError;
use crate::format::{Entry, Garbage, Head, ObjectId, PartitionKey, Purpose, SWEEP_AFTER_REPAIR};
use crate::source::Source;

/// This is a week with the default lease.
const SWEEP_INTERVAL_LEASES: u128 = 7 * 24 * 60;
const REPORTED_RANGES_MAX: usize = 100;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct SweepReport {
    pub deleted_objects: usize,
    pub repaired_objects: usize,
    /// The first ranges whose objects are missing, and could not be uploaded again.
    pub missing: Vec<Range<Offset>>,
    /// The first ranges that were damaged at their upload, and are no longer on the disk.
    pub lost: Vec<Range<Offset>>,
}

/// The objects that a head names.
#[derive(Default)]
struct Named {
    /// The segment entries of the log, and its pages that cannot be read.
    entries: BTreeMap<ObjectId, Entry>,
    others: BTreeSet<ObjectId>,
    /// A page cannot be read, so an object may be needed although it is not known here.
    is_incomplete: bool,
}

impl Uploader {
    pub fn is_sweep_due(&self, head: &Head) -> bool {
        let interval_ms = self.writer.tier.settings().lease.as_millis() * SWEEP_INTERVAL_LEASES;
        let age_ms = self.writer.tier.permit.store_time_ms().map(|now_ms| now_ms.saturating_sub(head.swept_ms));
        age_ms.is_some_and(|age_ms| age_ms.max(0) as u128 >= interval_ms)
    }

    /// Call it when it is due, and when an object has turned out to be missing.
    pub async fn sweep(&mut self, source: &dyn Source) -> Result<SweepReport, TierError> {
        let (tier, key, head) = (self.writer.tier.clone(), self.writer.key, self.check(source).await?);
        let (mut named, mut report, mut page) = (self.named(&head).await?, SweepReport::default(), None);
        let mut present = BTreeSet::new();
        loop {
            let (listing, mut unnamed) = (tier.bucket.list(&key.directory(), page).await?, Vec::new());
            for object in listing.objects {
                let name = PartitionKey::parse(&object.key).filter(|(listed, _)| *listed == key);
                let Some(id) = name.and_then(|(_, name)| ObjectId::parse(name)) else { continue };
                let is_fenced = id.claim < head.claim;
                planted!(SweepIgnoresEpochs => let is_fenced = true);
                match named.entries.get(&id) {
                    Some(entry) if !entry.is_page() && object.size_bytes == entry.state_range().end => {
                        present.insert(id);
                    }
                    None if is_fenced && !named.is_incomplete && !named.others.contains(&id) => {
                        unnamed.push(object.key)
                    }
                    _ => {}
                }
            }
            report.deleted_objects += unnamed.len();
            tier.delete_all(unnamed).await?;
            let Some(next) = listing.next else { break };
            page = Some(next);
        }
        named.entries.retain(|id, entry| !present.contains(id) || entry.is_faulty);

        let log = source.facts()?;
        let lost = named.entries.values().filter_map(|entry| lost_part(entry, &head, &log));
        report.lost = lost.filter(|_| head.purpose == Purpose::Tiered).take(REPORTED_RANGES_MAX).collect();

        let faulty = named.entries.values().filter(|entry| entry.is_faulty);
        let faulty: Vec<_> = faulty.map(|entry| entry.start()..entry.end).collect();
        let mut awaits_repair =
            !report.lost.is_empty() || faulty.iter().any(|offsets| source.is_damaged_within(offsets));
        for entry in named.entries.into_values() {
            let is_missing = !present.contains(&entry.id);
            tier.counters.missing_objects.fetch_add(is_missing.into(), Relaxed);
            if head.purpose == Purpose::Backup {
                self.is_backup_incomplete |= is_missing || entry.is_faulty;
            } else if Box::pin(self.upload_again(source, &entry)).await? {
                tier.counters.repaired_objects.fetch_add(1, Relaxed);
                report.repaired_objects += 1;
            } else if let Some(last) = report.missing.last_mut().filter(|last| is_missing && last.end == entry.start())
            {
                last.end = entry.end;
            } else if is_missing && report.missing.len() < REPORTED_RANGES_MAX {
                report.missing.push(entry.start()..entry.end);
            }
        }

        // The damage may have been repaired since its entry was passed over, or been found by reading it.
        awaits_repair |= faulty.iter().any(|offsets| source.is_damaged_within(offsets));
        let mut edit = self.writer.edit().await?;
        edit.head.swept_ms = if awaits_repair { SWEEP_AFTER_REPAIR } else { tier.store_time_ms()? };
        Box::pin(self.writer.commit(edit)).await.map(|_| report)
    }

    async fn named(&self, head: &Head) -> Result<Named, TierError> {
        let (tier, key, mut named) = (&self.writer.tier, self.writer.key, Named::default());
        let mut entries = head.entries.clone();
        while let Some(entry) = entries.pop() {
            if !entry.is_page() {
                named.entries.insert(entry.id, entry);
                continue;
            }
            named.others.insert(entry.id);
            planted!(SweepIgnoresPages => continue);
            match tier.page(key, &entry).await {
                Err(error) if error.is_lost_object() => {
                    named.entries.insert(entry.id, entry);
                    named.is_incomplete = true;
                }
                page => entries.extend(page?.entries),
            }
        }
        let mut others = head.garbage.clone();
        others.extend(head.set_aside.iter().map(|page| Garbage::of(page, 0)));
        while let Some(item) = others.pop() {
            if named.others.insert(item.id) && item.with_contents {
                match tier.contents(key, &item.id).await {
                    // Garbage is deleted after its contents.
                    Err(TierError::Missing { .. }) => {}
                    Err(error) if error.is_lost_object() => named.is_incomplete = true,
                    contents => others.extend(contents?),
                }
            }
        }
        Ok(named)
    }

    /// Replaces a missing or faulty entry. Returns false if the disk does not have its records intact.
    async fn upload_again(&mut self, source: &dyn Source, lost: &Entry) -> Result<bool, TierError> {
        let log = source.facts()?;
        let start = self.writer.head().map_or(lost.start(), |head| head.log_start.max(lost.start()));
        if start < log.local_start || start >= lost.end || log.purpose != Purpose::Tiered {
            return Ok(false);
        }
        // A faulty entry is split if only a part of it has been repaired.
        let offsets = start..lost.end;
        if source.is_damaged_throughout(&offsets) || !lost.is_faulty && source.is_damaged_within(&offsets) {
            return Ok(false);
        }

        let mut edit = self.fitting_edit(source, &log).await?;
        let index = self.writer.unfold_to(&mut edit, start, Some(lost.id)).await?;
        if edit.head.entries[index] != *lost {
            return Err(TierError::Changed);
        }
        let mut state = None;
        if lost.end == edit.head.tiered_end {
            state = Some(copy::rebuild_state(source, &log, start).await?);
        }
        let plan = CopyPlan { offsets, at_least: lost.end, state: state.as_mut(), skips_faults: lost.is_faulty };
        let mut entries = match copy::copy(&mut self.writer, &edit, source, plan).await {
            Err(TierError::Faulty(_)) => return Ok(false),
            copied => copied?.entries,
        };
        if entries.last().map(|last| last.end) != Some(lost.end) {
            return Ok(false);
        }

        // Given-up records have no timestamps, and their new object must not hold up the retention of later ones.
        for entry in entries.iter_mut().filter(|entry| entry.max_timestamp < Timestamp(0)) {
            entry.age_from_ms = lost.age_from_ms;
        }
        // The objects in a lost page are left to a later sweep.
        edit.head.replace(index..index + 1, &entries, self.writer.tier.garbage_due_ms()?);
        self.commit(edit, source, &log).await.map(|_| true)
    }
}
