//! Tracks when marks (recognizable byte patterns that a test puts into its records) become durable on the simulated
//! disk. A test can then check that acknowledged records were really synced.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use super::bit_set::BitSet;
use super::file_system::{DiskState, Inode, InodeId, ROOT};
use super::pages::{PAGE, Page};

/// The size of a durability mark: an 8-byte prefix, followed by a big-endian 8-byte number.
pub const MARK_BYTES: usize = 16;
const SCAN_BYTES: usize = 64;
/// Marks whose numbers differ only in this many lowest bits share one [`MarkBlock`].
const BLOCK_BITS: u32 = 8;
/// The number of files stored inline per durability mark: enough for the journal, the segment and compacted copies.
const INLINE_FILES: usize = 4;

/// The marks (byte patterns that identify test records) that have become durable, each with the files that contain it.
/// Copies of the disk share the blocks that do not change.
#[derive(Clone)]
pub struct Marks {
    prefix: [u8; 8],
    found: BTreeMap<u64, Arc<MarkBlock>>,
}

/// The files that contain each of 256 consecutive marks. Unused slots hold [`NO_FILE`].
#[derive(Clone)]
struct MarkBlock {
    files: [[u32; INLINE_FILES]; 1 << BLOCK_BITS],
    /// Further (mark, file) pairs that do not fit into `files`.
    others: BTreeSet<(u8, u32)>,
}

const NO_FILE: u32 = ROOT as u32;

impl Default for MarkBlock {
    fn default() -> Self {
        Self { files: [[NO_FILE; INLINE_FILES]; 1 << BLOCK_BITS], others: BTreeSet::new() }
    }
}

impl MarkBlock {
    fn in_files(&self, at: u8) -> impl Iterator<Item = u32> {
        let files = self.files[usize::from(at)].iter().copied().filter(|file| *file != NO_FILE);
        files.chain(self.others.range((at, 0)..=(at, u32::MAX)).map(|(_, file)| *file))
    }

    /// Records that `file` contains mark `at`, reusing the slot of a deleted file if there is no free one.
    fn put(&mut self, at: u8, file: u32, is_there: impl Fn(u32) -> bool) {
        let files = &mut self.files[usize::from(at)];
        let free = files.iter().position(|before| *before == NO_FILE);
        match free.or_else(|| files.iter().position(|before| !is_there(*before))) {
            Some(place) => files[place] = file,
            None => drop(self.others.insert((at, file))),
        }
    }
}

impl Marks {
    pub fn new(prefix: [u8; 8]) -> Self {
        Self { prefix, found: BTreeMap::new() }
    }

    fn put(&mut self, number: u64, inode: InodeId, inodes: &BTreeMap<InodeId, Arc<Inode>>) {
        let file = u32::try_from(inode).expect("fewer files than 4,294,967,295 are made");
        let part = self.found.entry(number >> BLOCK_BITS).or_default();
        if !part.in_files(number as u8).any(|before| before == file) {
            Arc::make_mut(part).put(number as u8, file, |before| inodes.contains_key(&before.into()));
        }
    }

    fn in_files(&self, number: u64) -> impl Iterator<Item = InodeId> {
        let part = self.found.get(&(number >> BLOCK_BITS)).into_iter();
        part.flat_map(move |part| part.in_files(number as u8).map(InodeId::from))
    }

    /// Records the marks that lie entirely within `bytes`.
    fn scan(&mut self, inode: InodeId, bytes: &[u8], inodes: &BTreeMap<InodeId, Arc<Inode>>) {
        let first = self.prefix[0];
        // Most bytes belong to no mark. Fixed-size chunks without an early exit let the compiler vectorize the search.
        let (parts, rest) = bytes.as_chunks::<SCAN_BYTES>();
        for (index, part) in parts.iter().enumerate() {
            if part.iter().fold(0, |any, byte| any | u8::from(*byte == first)) != 0 {
                self.scan_range(inode, bytes, index * SCAN_BYTES..(index + 1) * SCAN_BYTES, inodes);
            }
        }
        self.scan_range(inode, bytes, bytes.len() - rest.len()..bytes.len(), inodes);
    }

    /// Records the marks that start within `range`.
    fn scan_range(
        &mut self,
        inode: InodeId,
        bytes: &[u8],
        range: Range<usize>,
        inodes: &BTreeMap<InodeId, Arc<Inode>>,
    ) {
        let first = self.prefix[0];
        for at in range.filter(|at| bytes[*at] == first) {
            let Some(mark) = bytes.get(at..at + MARK_BYTES) else { return };
            if let Some(number) = mark.strip_prefix(&self.prefix) {
                let number = u64::from_be_bytes(number.try_into().expect("the other eight bytes"));
                self.put(number, inode, inodes);
            }
        }
    }

    /// Records the marks that span the boundary between two pages.
    fn scan_boundary(
        &mut self,
        inode: InodeId,
        pages: [Option<&Arc<Page>>; 2],
        inodes: &BTreeMap<InodeId, Arc<Inode>>,
    ) {
        let [Some(before), Some(after)] = pages else { return };
        let mut bytes = [0; 2 * (MARK_BYTES - 1)];
        let (end, start) = bytes.split_at_mut(MARK_BYTES - 1);
        end.copy_from_slice(&before[PAGE - end.len()..]);
        start.copy_from_slice(&after[..start.len()]);
        self.scan(inode, &bytes, inodes);
    }
}

impl DiskState {
    /// Records the marks in pages that have just become durable.
    pub fn scan_for_marks(&mut self, inode: InodeId, pages: &BTreeSet<u64>) {
        let Some(mut marks) = self.marks.take() else { return };
        let found = Arc::make_mut(&mut marks);
        let content = &self.file(inode).durable;
        let mut end = None;
        for &index in pages {
            let Some(page) = content.page(index) else { continue };
            // A mark may start in the previous page, which an earlier sync made durable.
            if end != Some(index) {
                let before = index.checked_sub(1).and_then(|before| content.page(before));
                found.scan_boundary(inode, [before, Some(page)], &self.inodes);
            }
            found.scan(inode, &page[..], &self.inodes);
            found.scan_boundary(inode, [Some(page), content.page(index + 1)], &self.inodes);
            end = Some(index + 1);
        }
        self.marks = Some(marks);
    }

    /// Whether the test record with the number `mark` is durable, in a file whose directory entry is durable too.
    pub fn is_mark_durable(&mut self, mark: u64) -> bool {
        if self.durably_named.is_none() {
            self.durably_named = Some(self.with_durable_name());
        }
        let (Some(marks), Some(named)) = (&self.marks, &self.durably_named) else { return false };
        marks.in_files(mark).any(|inode| named.contains(inode))
    }

    fn with_durable_name(&self) -> BitSet {
        let mut named = BitSet::default();
        let mut to_visit = vec![ROOT];
        while let Some(inode) = to_visit.pop() {
            if named.insert(inode)
                && let Some(Inode::Dir(dir)) = self.inodes.get(&inode).map(|inode| &**inode)
            {
                to_visit.extend(dir.durable.values());
            }
        }
        named
    }
}
