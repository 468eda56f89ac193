//! The in-memory part of a sparse index: entries not yet written, and the first entry of each page of the file. A
//! lookup reads at most one page. The code is generic over offset and time index entries.

use std::io::{self, IoSlice};
use std::sync::Arc;

use env::File;
use record::Offset;

use super::Access;
use super::index_entry::IndexEntry;
use super::segment_metadata::FilePosition;

#[derive(Clone)]
pub(super) struct SparseIndex<E> {
    // Entries that are not in the file yet, in ascending order and above `stored.last`.
    pub pending: Vec<E>,
    /// `None` until the index file has been read and validated.
    pub stored: Option<StoredEntries<E>>,
}

/// What is kept in memory about the entries in an index file.
#[derive(Clone)]
pub(super) struct StoredEntries<E> {
    /// `None` while the index has no entries.
    pub file: Option<Arc<dyn File>>,
    pub count: u32,
    // The first entry of each page.
    firsts: Vec<E>,
    pub last: Option<E>,
}

/// Where to find the last index entry that is at or below the search target.
pub(super) enum EntryLookup<E> {
    Here(E),
    Nowhere,
    Page(Page),
    Unloaded,
}

/// A page of the index file that must be read to find an entry.
pub(super) struct Page {
    file: Arc<dyn File>,
    position: u64,
    size_bytes: usize,
}

/// The validated entries of an index file.
pub(super) struct CheckedEntries<E> {
    pub entries: Vec<E>,
    /// Whether the file is corrupt, so that none of its entries can be trusted.
    pub is_invalid: bool,
}

/// How many bytes a lookup reads at once.
const PAGE_BYTES: usize = 4096;

impl<E: IndexEntry> SparseIndex<E> {
    pub fn unloaded() -> SparseIndex<E> {
        SparseIndex { pending: Vec::new(), stored: None }
    }

    pub fn without_file() -> SparseIndex<E> {
        SparseIndex { pending: Vec::new(), stored: Some(StoredEntries::default()) }
    }

    /// Locates the last entry for which `reached` is true. It must be true for all earlier entries too.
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

    /// How many pending entries lie below `limit`.
    pub fn due(&self, base: Offset, limit: &FilePosition) -> usize {
        self.pending.partition_point(|entry| entry.is_within(base, limit))
    }

    pub fn count(&self) -> u32 {
        self.pending.len() as u32 + self.stored.as_ref().map_or(0, |stored| stored.count)
    }

    /// Returns the index file and the size of its valid entries in bytes.
    pub fn file_size(&self) -> Option<(Arc<dyn File>, u64)> {
        let stored = self.stored.as_ref()?;
        Some((stored.file.clone()?, u64::from(stored.count) * E::BYTES as u64))
    }

    /// Installs the loaded entries `stored` and the rebuilt entries `found` ahead of the pending ones.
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

    /// Records that the first `count` pending entries have been appended to `file`.
    pub fn moved_to_file(&mut self, count: usize, file: Arc<dyn File>) {
        let stored = self.stored.as_mut().expect("an index is loaded before it is written");
        stored.file = Some(file);
        self.pending.drain(..count).for_each(|entry| stored.add(entry));
        self.pending.shrink_to(count);
    }

    /// Closes the index file, if there is one. It is loaded again on the next lookup.
    pub fn close(&mut self) {
        if self.is_open() {
            self.stored = None;
        }
    }

    pub fn is_open(&self) -> bool {
        self.stored.as_ref().is_some_and(|stored| stored.file.is_some())
    }

    /// Discards the entries at or beyond `limit`.
    pub fn truncate(&mut self, base: Offset, limit: &FilePosition) {
        self.pending.truncate(self.due(base, limit));
        // The file must be loaded again to find out which of its entries remain.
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
    /// Searches the page. Returns `Ok(None)` if the read would block, and an inner `None` if the file has changed or
    /// is unreadable.
    pub fn search<E: IndexEntry>(
        &self,
        base: Offset,
        access: Access,
        reached: impl Fn(&E) -> bool,
    ) -> io::Result<Option<Option<E>>> {
        let mut bytes = [0; PAGE_BYTES];
        let bytes = &mut bytes[..self.size_bytes];
        let read = match access.read_at(&*self.file, bytes, self.position) {
            Ok(Some(read)) => read,
            Ok(None) => return Ok(None),
            Err(error) if super::is_unreadable(&error) => return Ok(Some(None)),
            Err(error) => return Err(error),
        };
        let entries: Vec<E> = bytes[..read].chunks_exact(E::BYTES).map(|bytes| E::take(base, bytes)).collect();
        Ok(Some(last_reached(&entries, reached)))
    }
}

/// Decodes and validates an index file, keeping only the entries below `limit`.
pub(super) fn check<E: IndexEntry>(bytes: &[u8], base: Offset, limit: &FilePosition) -> CheckedEntries<E> {
    let mut entries: Vec<E> = Vec::with_capacity(bytes.len() / E::BYTES);
    for bytes in bytes.chunks_exact(E::BYTES) {
        let entry = E::take(base, bytes);
        if entries.last().is_some_and(|last| !entry.follows(last)) {
            return CheckedEntries { entries: Vec::new(), is_invalid: true };
        }
        if !entry.is_within(base, limit) {
            // This entry refers to a truncated or partly written batch. It and all later entries are ignored.
            break;
        }
        entries.push(entry);
    }
    CheckedEntries { entries, is_invalid: false }
}

/// Writes entries after the first `count` in the file, truncating anything else that follows them.
pub(super) fn write<E: IndexEntry>(file: &dyn File, base: Offset, count: u32, entries: &[E]) -> io::Result<()> {
    let at = u64::from(count) * E::BYTES as u64;
    if file.len()? > at {
        file.set_len(at)?;
    }
    let mut bytes = Vec::with_capacity(entries.len() * E::BYTES);
    entries.iter().for_each(|entry| entry.put(base, &mut bytes));
    file.write_all_at(&[IoSlice::new(&bytes)], at)
}
