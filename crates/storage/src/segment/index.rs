//! An index file as far as it is in memory: entries that are not in the file yet, and the first entry of each page in
//! the file. A lookup costs at most one read of one page. Knows neither the log nor what its entries mean.

use std::io::{self, IoSlice};
use std::sync::Arc;

use env::File;
use record::Offset;

use super::Access;
use super::index_entry::IndexEntry;
use super::summary::FilePosition;

#[derive(Clone)]
pub(super) struct SparseIndex<E> {
    // Each entry follows on the one before it, and the first on `stored.last`.
    pub pending: Vec<E>,
    /// `None` until the file was read and checked.
    pub stored: Option<StoredEntries<E>>,
}

/// The entries in the file.
#[derive(Clone)]
pub(super) struct StoredEntries<E> {
    /// `None` as long as there are no entries.
    pub file: Option<Arc<dyn File>>,
    pub count: u32,
    // The first entry of each page.
    firsts: Vec<E>,
    pub last: Option<E>,
}

/// Where the last entry is that is not beyond what is looked for.
pub(super) enum EntryLookup<E> {
    Here(E),
    Nowhere,
    Page(Page),
    Unloaded,
}

/// A part of the file that must be read to find the entry.
pub(super) struct Page {
    file: Arc<dyn File>,
    position: u64,
    size_bytes: usize,
}

/// A file's entries, checked.
pub(super) struct CheckedEntries<E> {
    pub entries: Vec<E>,
    /// The file holds something that cannot be an entry: none of it is believed.
    pub is_invalid: bool,
}

/// How much a lookup reads at once.
const PAGE_BYTES: usize = 4096;

impl<E: IndexEntry> SparseIndex<E> {
    pub fn unloaded() -> SparseIndex<E> {
        SparseIndex { pending: Vec::new(), stored: None }
    }

    pub fn without_file() -> SparseIndex<E> {
        SparseIndex { pending: Vec::new(), stored: Some(StoredEntries::default()) }
    }

    /// `reached` is true for all entries up to the one that is looked for, and false for all after it.
    pub fn find(&self, reached: impl Fn(&E) -> bool) -> EntryLookup<E> {
        if let Some(entry) = last_reached(&self.pending, &reached) {
            return EntryLookup::Here(entry);
        }
        let Some(stored) = &self.stored else { return EntryLookup::Unloaded };
        match stored.last {
            Some(last) if reached(&last) => EntryLookup::Here(last),
            _ => {
                stored.firsts.partition_point(reached).checked_sub(1).map_or(EntryLookup::Nowhere, |at| stored.page(at))
            }
        }
    }

    /// How many of the pending entries lie below `limit`.
    pub fn due(&self, base: Offset, limit: &FilePosition) -> usize {
        self.pending.partition_point(|entry| entry.is_within(base, limit))
    }

    pub fn count(&self) -> u32 {
        self.pending.len() as u32 + self.stored.as_ref().map_or(0, |stored| stored.count)
    }

    /// The file and how much of it is entries.
    pub fn file_size(&self) -> Option<(Arc<dyn File>, u64)> {
        let stored = self.stored.as_ref()?;
        Some((stored.file.clone()?, u64::from(stored.count) * E::BYTES as u64))
    }

    /// Puts the entries that were found before the pending ones.
    pub fn precede(&mut self, stored: StoredEntries<E>, mut found: Vec<E>) {
        let mut last = found.last().copied().or(stored.last);
        for entry in std::mem::take(&mut self.pending) {
            if last.is_none_or(|last| entry.follows(&last)) {
                found.push(entry);
                last = Some(entry);
            }
        }
        self.pending = found;
        self.stored = Some(stored);
    }

    /// The first `count` pending entries are now in `file`, behind the older ones.
    pub fn moved_to_file(&mut self, count: usize, file: Arc<dyn File>) {
        let stored = self.stored.as_mut().expect("an index is loaded before it is written");
        stored.file = Some(file);
        self.pending.drain(..count).for_each(|entry| stored.add(entry));
        self.pending.shrink_to(count);
    }

    /// Lets go of the file, if there is one.
    pub fn close(&mut self) {
        if self.stored.as_ref().is_some_and(|stored| stored.file.is_some()) {
            self.stored = None;
        }
    }

    /// Forgets everything at or beyond `limit`.
    pub fn truncate(&mut self, base: Offset, limit: &FilePosition) {
        self.pending.truncate(self.due(base, limit));
        // Which of the file's entries are left is known once it is read again.
        self.stored = None;
    }
}

fn last_reached<E: Copy>(entries: &[E], reached: impl Fn(&E) -> bool) -> Option<E> {
    entries.partition_point(reached).checked_sub(1).map(|at| entries[at])
}

impl<E> Default for StoredEntries<E> {
    fn default() -> StoredEntries<E> {
        StoredEntries { file: None, count: 0, firsts: Vec::new(), last: None }
    }
}

impl<E: IndexEntry> StoredEntries<E> {
    const PER_PAGE: usize = PAGE_BYTES / E::BYTES;

    pub fn new(file: Arc<dyn File>, entries: &[E]) -> StoredEntries<E> {
        let mut stored = StoredEntries { file: Some(file), ..StoredEntries::default() };
        entries.iter().for_each(|entry| stored.add(*entry));
        stored
    }

    fn add(&mut self, entry: E) {
        if (self.count as usize).is_multiple_of(Self::PER_PAGE) {
            self.firsts.push(entry);
        }
        self.count += 1;
        self.last = Some(entry);
    }

    fn page(&self, at: usize) -> EntryLookup<E> {
        let Some(file) = self.file.clone() else { return EntryLookup::Unloaded };
        let first = at * Self::PER_PAGE;
        let count = Self::PER_PAGE.min(self.count as usize - first);
        EntryLookup::Page(Page { file, position: (first * E::BYTES) as u64, size_bytes: count * E::BYTES })
    }
}

impl Page {
    /// Searches the page. `Ok(None)` if that would have to wait for the disk; the inner `None` if the file has changed.
    pub fn search<E: IndexEntry>(
        &self,
        base: Offset,
        access: Access,
        reached: impl Fn(&E) -> bool,
    ) -> io::Result<Option<Option<E>>> {
        let mut bytes = [0; PAGE_BYTES];
        let bytes = &mut bytes[..self.size_bytes];
        let Some(read) = access.read_at(&*self.file, bytes, self.position)? else { return Ok(None) };
        let entries: Vec<E> = bytes[..read].chunks_exact(E::BYTES).map(|bytes| E::take(base, bytes)).collect();
        Ok(Some(last_reached(&entries, reached)))
    }
}

/// The entries of a whole file, as far as they are of batches below `limit`.
pub(super) fn check<E: IndexEntry>(bytes: &[u8], base: Offset, limit: &FilePosition) -> CheckedEntries<E> {
    let mut entries: Vec<E> = Vec::with_capacity(bytes.len() / E::BYTES);
    for bytes in bytes.chunks_exact(E::BYTES) {
        let entry = E::take(base, bytes);
        if entries.last().is_some_and(|last| !entry.follows(last)) {
            return CheckedEntries { entries: Vec::new(), is_invalid: true };
        }
        if !entry.is_within(base, limit) {
            // This entry is of a batch that was cut off or written only in part. What may follow is not looked at.
            break;
        }
        entries.push(entry);
    }
    CheckedEntries { entries, is_invalid: false }
}

/// Writes entries behind the `count` that the file holds already, and cuts off whatever else follows these.
pub(super) fn write<E: IndexEntry>(file: &dyn File, base: Offset, count: u32, entries: &[E]) -> io::Result<()> {
    let at = u64::from(count) * E::BYTES as u64;
    if file.len()? > at {
        file.set_len(at)?;
    }
    let mut bytes = Vec::with_capacity(entries.len() * E::BYTES);
    entries.iter().for_each(|entry| entry.put(base, &mut bytes));
    file.write_all_at(&[IoSlice::new(&bytes)], at)
}
