//! Compares a partition's head with a listing of its objects. The plan of a restore, `ottla tier verify` and the sweep all
//! use this. It only reads, and takes an object of the right size for intact unless it is asked to read the contents.
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use env::collections::ColdSort;
use env::objects::{ListedObject, ObjectError, Version};
use planted_bugs::planted;
use record::Offset;

use crate::error::TierError;
use crate::format::{Claim, Entry, FormatError, Garbage, Head, ObjectId, ObjectKind, PartitionKey, Purpose};
use crate::source::SourceFuture;
use crate::tier::Tier;

/// So many objects hold up to 64 TiB, and take about 600 MB of memory here.
const OBJECTS_MAX: usize = 1 << 22;
/// The sizes in which the end of an object is read, until the footer is in it.
const TAIL_BYTES: [u64; 4] = [16 << 10, 256 << 10, 4 << 20, 64 << 20];
/// Bytes that were damaged on their way must not be taken for a damaged object.
pub(crate) const READ_ATTEMPTS: usize = 8;

pub struct Comparison {
    pub key: PartitionKey,
    pub stored: StoredHead,
    /// The log's segment objects that the store has, in order.
    pub present: Vec<Entry>,
    /// The log's segment objects and pages that are missing or damaged, in order.
    pub missing: Vec<Entry>,
    /// The same for the records that wait for the delete delay.
    pub missing_discarded: Vec<Entry>,
    pub unnamed: BTreeMap<ObjectId, Listed>,
    /// The highest claim of the head and of any object.
    pub claim: Claim,
    /// The offsets that can still be read from damaged objects.
    pub(crate) remains: Vec<(Entry, Range<Offset>)>,
    /// For each of the head's discards, the segment objects that the store has.
    pub(crate) discarded: Vec<Vec<Entry>>,
    /// The garbage that the store has, with the contents of its pages and lists.
    pub(crate) garbage: Vec<(Garbage, Listed)>,
    /// The log's intact pages.
    pub(crate) pages: Vec<ObjectId>,
}

/// What the bucket has in the place of a head.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum StoredHead {
    Damaged(Bytes, Version),
    Intact(Arc<Head>, Version),
    Missing,
}

/// What a listing says about an object.
#[derive(Clone, Copy, Debug)]
pub struct Listed {
    pub size_bytes: u64,
    pub modified_ms: i64,
}

/// The objects that some entries stand for.
#[derive(Default)]
struct Tree {
    present: Vec<Entry>,
    missing: Vec<Entry>,
    pages: Vec<ObjectId>,
}

impl Comparison {
    /// A leader may go on meanwhile: an object is written before a head names it, and deleted long after one last did.
    pub fn of(tier: &Tier, key: PartitionKey) -> SourceFuture<'_, Comparison> {
        Box::pin(async move {
            let stored = StoredHead::read(tier, key).await?;
            let head = stored.head().cloned().unwrap_or_default();
            let mut listed = list(tier, key).await?;
            let claim = listed.keys().map(|id| id.claim).fold(head.claim, Claim::max);

            let Tree { mut present, mut missing, pages } = Tree::take(tier, key, &head.entries, &mut listed).await?;
            present.retain(|entry| entry.end > head.log_start);
            missing.retain(|entry| entry.end > head.log_start);

            let mut missing_discarded = Tree::take(tier, key, &head.set_aside, &mut listed).await?.missing;
            let mut discarded = Vec::new();
            for discard in &head.discards {
                let tree = Tree::take(tier, key, &discard.entries, &mut listed).await?;
                discarded.push(tree.present);
                missing_discarded.extend(tree.missing);
            }

            let garbage = take_garbage(tier, key, &head, &mut listed).await?;
            Ok(Comparison {
                key,
                stored,
                present,
                missing,
                missing_discarded,
                unnamed: listed,
                claim,
                remains: Vec::new(),
                discarded,
                garbage,
                pages,
            })
        })
    }

    /// Whether the head is damaged, or is missing although there are records.
    pub fn has_lost_head(&self) -> bool {
        let mut segments = self.unnamed.iter().filter(|(id, _)| id.kind == ObjectKind::Segment);
        match &self.stored {
            StoredHead::Damaged(..) => true,
            // A claim has created this head after the objects. Some stores list times in whole seconds.
            StoredHead::Intact(head, _) => {
                head.is_unused() && segments.any(|(_, it)| it.modified_ms / 1000 < head.swept_ms / 1000)
            }
            StoredHead::Missing => segments.next().is_some(),
        }
    }

    /// The head's purpose, if it has offsets.
    pub fn purpose(&self) -> Option<Purpose> {
        self.stored.head().filter(|head| head.tiered_end > Offset::ZERO).map(|head| head.purpose)
    }

    /// The entries that are missing, damaged or faulty, in order.
    pub(crate) fn lacking(&self) -> Vec<Entry> {
        let mut entries = self.missing.clone();
        entries.extend(self.present.iter().filter(|entry| entry.is_faulty));
        entries.cold_sort_by_key(Entry::start);
        entries
    }

    /// The ranges of the log that cannot be read, and are not given up.
    pub fn gaps(&self) -> Vec<Range<Offset>> {
        let start = self.stored.head().map_or(Offset::ZERO, |head| head.log_start);
        joined(self.lacking().iter().map(|entry| entry.start().max(start)..entry.end))
    }

    /// Downloads the objects that have any of these offsets, and counts the damaged ones as missing.
    pub(crate) async fn read_contents(&mut self, tier: &Tier, offsets: Range<Offset>) -> Result<(), TierError> {
        let mut index = self.present.partition_point(|entry| entry.end <= offsets.start);
        while let Some(&entry) = self.present.get(index).filter(|entry| entry.start() < offsets.end) {
            match remains_of(tier, self.key, &entry).await? {
                None => index += 1,
                Some(remains) => {
                    self.missing.push(self.present.remove(index));
                    self.remains.extend(remains.into_iter().map(|offsets| (entry, offsets)));
                }
            }
        }
        self.missing.cold_sort_by_key(Entry::start);
        Ok(())
    }

    /// Reads the object at which a consumer has last failed on this node, since a listing does not show damage.
    pub async fn read_suspect(&mut self, tier: &Tier) -> Result<(), TierError> {
        let Some(offset) = tier.reader.lost_offset(self.key) else { return Ok(()) };
        Box::pin(self.read_contents(tier, offset..offset.next())).await
    }
}

impl StoredHead {
    pub(crate) async fn read(tier: &Tier, key: PartitionKey) -> Result<StoredHead, TierError> {
        let mut undecodable = None;
        for _ in 0..READ_ATTEMPTS {
            let object = match tier.bucket.get(&key.head(), None).await {
                Err(ObjectError::NotFound) => return Ok(Self::Missing),
                object => object?,
            };
            match Head::decode(key, &object.bytes) {
                Ok(head) => return Ok(Self::Intact(Arc::new(head), object.version)),
                Err(error @ FormatError::Version(_)) => return Err(TierError::Damaged { key: key.head(), error }),
                // Bytes that were damaged on their way differ from one read to the next.
                Err(_) if undecodable.as_ref() != Some(&object.bytes) => undecodable = Some(object.bytes),
                Err(_) => return Ok(Self::Damaged(object.bytes, object.version)),
            }
        }
        Err(TierError::Changed)
    }

    pub fn head(&self) -> Option<&Arc<Head>> {
        if let Self::Intact(head, _) = self { Some(head) } else { None }
    }

    pub(crate) fn used_head(&self) -> Option<&Arc<Head>> {
        self.head().filter(|head| !head.is_unused())
    }

    pub(crate) fn version(&self) -> Option<&Version> {
        match self {
            Self::Damaged(_, version) | Self::Intact(_, version) => Some(version),
            Self::Missing => None,
        }
    }

    /// Copies a damaged head before it is replaced, and returns the copy's key.
    pub(crate) async fn keep_damaged(&self, tier: &Tier, key: PartitionKey) -> Result<Option<String>, TierError> {
        let Self::Damaged(bytes, _) = self else { return Ok(None) };
        let name = format!("{}.damaged-{:016x}", key.head(), tier.env.rng.next_u64());
        tier.generation()?;
        tier.bucket.put(&name, vec![bytes.clone()]).await?;
        Ok(Some(name))
    }
}

impl Tree {
    /// Takes the objects of these entries out of the listing.
    async fn take(
        tier: &Tier,
        key: PartitionKey,
        entries: &[Entry],
        listed: &mut BTreeMap<ObjectId, Listed>,
    ) -> Result<Tree, TierError> {
        let mut tree = Tree::default();
        let mut stack: Vec<Entry> = entries.iter().rev().copied().collect();
        while let Some(entry) = stack.pop() {
            let object = listed.remove(&entry.id);
            if !entry.is_page() {
                let is_present = object.is_some_and(|object| object.size_bytes == entry.state_range().end);
                if is_present { &mut tree.present } else { &mut tree.missing }.push(entry);
                continue;
            }

            planted!(SweepIgnoresPages => continue);
            match unless_lost(&|| Box::pin(tier.page(key, &entry))).await? {
                Some(page) => {
                    tree.pages.push(entry.id);
                    stack.extend(page.entries.iter().rev());
                }
                None => tree.missing.push(entry),
            }
        }
        Ok(tree)
    }
}

async fn take_garbage(
    tier: &Tier,
    key: PartitionKey,
    head: &Head,
    listed: &mut BTreeMap<ObjectId, Listed>,
) -> Result<Vec<(Garbage, Listed)>, TierError> {
    let (mut found, mut stack) = (Vec::new(), head.garbage.clone());
    while let Some(item) = stack.pop() {
        // Garbage is deleted after its contents.
        let Some(object) = listed.remove(&item.id) else { continue };
        if !item.with_contents {
            found.push((item, object));
            continue;
        }

        let contents = unless_lost(&|| Box::pin(tier.contents(key, &item.id))).await?;
        for inner in contents.into_iter().flatten() {
            let size_bytes = if item.size_bytes == Garbage::FOREIGN { Garbage::FOREIGN } else { inner.size_bytes };
            stack.push(Garbage { due_ms: item.due_ms, size_bytes, ..inner });
        }
        found.push((Garbage::alone(item.id, item.due_ms), object));
    }
    Ok(found)
}

/// Lists the partition's immutable objects, by their base offsets.
pub(crate) async fn list(tier: &Tier, key: PartitionKey) -> Result<BTreeMap<ObjectId, Listed>, TierError> {
    let (mut listed, mut page, directory) = (BTreeMap::new(), None, key.directory());
    while listed.len() <= OBJECTS_MAX {
        let listing = tier.bucket.list(&directory, page).await?;
        for ListedObject { key: name, size_bytes, modified_ms } in listing.objects {
            let id = name.strip_prefix(&directory).and_then(ObjectId::parse);
            listed.extend(id.map(|id| (id, Listed { size_bytes, modified_ms })));
        }
        let Some(next) = listing.next else { return Ok(listed) };
        page = Some(next);
    }
    Err(TierError::Source(format!("The directory {directory} has more than {OBJECTS_MAX} objects.")))
}

/// Describes a segment object by its footer. Returns `None` if the object is gone, or its footer is damaged.
pub(crate) async fn read_entry(
    tier: &Tier,
    key: PartitionKey,
    id: ObjectId,
    object: Listed,
) -> Result<Option<Entry>, TierError> {
    let read = || async move {
        let mut entry = Err(FormatError::Magic);
        for tail_bytes in TAIL_BYTES {
            let position = object.size_bytes.saturating_sub(tail_bytes);
            let tail = tier.object(key, &id, Some(position..object.size_bytes)).await?;
            entry = match position + tail.len() as u64 == object.size_bytes {
                true => Entry::of_tail(key, id, position, &tail, object.modified_ms),
                false => Err(FormatError::Checksum),
            };
            if position == 0 || entry != Err(FormatError::Magic) {
                break;
            }
        }
        entry.map_err(crate::lookups::damaged(key, &id))
    };
    unless_lost(&|| Box::pin(read())).await
}

/// Like [`read_entry`], for several objects at a time.
pub(crate) async fn read_entries(
    tier: &Tier,
    key: PartitionKey,
    objects: &[(ObjectId, Listed)],
) -> Result<Vec<Option<Entry>>, TierError> {
    const READS_IN_FLIGHT_MAX: usize = 16;
    let mut entries = Vec::new();
    for objects in objects.chunks(READS_IN_FLIGHT_MAX) {
        let reads = objects.iter().map(|&(id, object)| Box::pin(read_entry(tier, key, id, object)) as SourceFuture<_>);
        for entry in env::join::join_all(reads.collect()).await {
            entries.push(entry?);
        }
    }
    Ok(entries)
}

/// The offsets of a damaged object that can still be read, or `None` if it is intact.
async fn remains_of(tier: &Tier, key: PartitionKey, entry: &Entry) -> Result<Option<Vec<Range<Offset>>>, TierError> {
    let Some(footer) = unless_lost(&|| Box::pin(tier.footer(key, entry))).await? else { return Ok(Some(Vec::new())) };
    let mut intact = Vec::new();
    for chunk in &footer.chunks {
        let batches =
            unless_lost(&|| Box::pin(tier.stored_batches(key, entry, &footer, chunk.start..chunk.end))).await?;
        intact.extend(batches.map(|_| chunk.start..chunk.end));
    }
    Ok((intact.len() < footer.chunks.len()).then(|| joined(intact)))
}

/// Repeats a read that finds damage. Returns `None` if the object is missing or stays damaged.
pub(crate) async fn unless_lost<'a, T>(
    read: &(dyn Fn() -> SourceFuture<'a, T> + Sync),
) -> Result<Option<T>, TierError> {
    for _ in 0..READ_ATTEMPTS {
        match read().await {
            Err(TierError::Missing { .. }) => break,
            Err(error) if error.is_lost_object() => {}
            result => return result.map(Some),
        }
    }
    Ok(None)
}

/// Joins the adjacent ones of ordered ranges.
pub(crate) fn joined(ranges: impl IntoIterator<Item = Range<Offset>>) -> Vec<Range<Offset>> {
    let mut all: Vec<Range<Offset>> = Vec::new();
    for range in ranges {
        match all.last_mut().filter(|last| last.end >= range.start) {
            Some(last) => last.end = last.end.max(range.end),
            None => all.push(range),
        }
    }
    all
}
