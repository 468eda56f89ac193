//! Fault injection for the simulated disk: I/O errors, bit rot, misdirected writes, wrong file lengths and page cache
//! misses. Faults are stored apart from the file contents, so that a test can always read the correct data.
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use super::pages::{PAGE, Page};

/// The kinds of disk calls that can be made to fail.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Call {
    CreateDir,
    CreateFile,
    Read,
    RemoveDir,
    RemoveFile,
    Rename,
    SetLen,
    SyncData,
    SyncDir,
    Write,
}

/// An injected I/O error, which upcoming matching disk calls return.
#[derive(Clone, Debug)]
pub struct Fault {
    call: Call,
    /// The fault applies only to paths that contain all of these substrings.
    path_parts: Vec<String>,
    /// If this is set, the fault applies only to reads of that byte.
    position: Option<u64>,
    skip: u64,
    times: u64,
    errno: i32,
}

impl Fault {
    /// The next `call` fails with this error number, whatever its path. A failed write leaves a prefix written. A
    /// failed sync drops the dirty pages as Linux does: they stay visible while cached, and no later sync writes them.
    pub fn new(call: Call, errno: i32) -> Self {
        Self { call, path_parts: Vec::new(), position: None, skip: 0, times: 1, errno }
    }

    pub fn input_output(call: Call) -> Self {
        Self::new(call, libc::EIO)
    }

    /// Each read that includes the byte at `position` fails.
    pub fn bad_sector(position: u64) -> Self {
        Self { position: Some(position), times: u64::MAX, ..Self::input_output(Call::Read) }
    }

    pub fn no_space(call: Call) -> Self {
        Self::new(call, libc::ENOSPC)
    }

    pub fn no_descriptors(call: Call) -> Self {
        Self::new(call, libc::EMFILE)
    }

    /// Limits the fault to paths that also contain `part`.
    pub fn on_path(mut self, part: &str) -> Self {
        self.path_parts.push(part.to_owned());
        self
    }

    /// Lets the first `skip` matching calls succeed.
    pub fn after(self, skip: u64) -> Self {
        Self { skip, ..self }
    }

    pub fn times(self, times: u64) -> Self {
        Self { times, ..self }
    }
}

/// A planned misdirected write: a sync will write one page to the wrong location.
#[derive(Clone)]
pub(super) struct Misdirection {
    pub path_part: String,
    /// The inode and page index that the misdirected write overwrites.
    pub onto: (u64, u64),
}

#[derive(Clone, Default)]
pub(super) struct Faults {
    errors: Vec<Fault>,
    /// Damaged bytes by inode and position. The value is XORed into what is read.
    rot: BTreeMap<(u64, u64), u8>,
    /// Pages whose corruption is not visible yet, because the page cache still holds the correct data.
    hidden: BTreeSet<(u64, u64)>,
    misdirection: Option<Misdirection>,
    misdirected_from: Option<String>,
    /// The wrong file lengths to report, by inode.
    lengths: BTreeMap<u64, u64>,
    /// The probability that a cache-only read reports a miss although the pages are cached.
    pub cold_probability: f64,
}

impl Faults {
    pub fn inject(&mut self, fault: Fault) {
        self.errors.push(fault);
    }

    pub fn check(&mut self, call: Call, path: &str) -> io::Result<()> {
        self.check_within(call, path, 0..0)
    }

    pub fn check_within(&mut self, call: Call, path: &str, positions: Range<u64>) -> io::Result<()> {
        for (index, fault) in self.errors.iter_mut().enumerate() {
            if fault.position.is_some_and(|position| !positions.contains(&position)) {
                continue;
            }
            if fault.call != call || !fault.path_parts.iter().all(|part| path.contains(part)) {
                continue;
            }
            if fault.skip > 0 {
                fault.skip -= 1;
                continue;
            }
            let errno = fault.errno;
            fault.times -= 1;
            if fault.times == 0 {
                self.errors.remove(index);
            }
            return Err(io::Error::from_raw_os_error(errno));
        }
        Ok(())
    }

    pub fn clear_errors(&mut self) {
        self.errors.clear();
    }

    pub fn rot(&mut self, inode: u64, at: u64, flip: u8) {
        *self.rot.entry((inode, at)).or_default() ^= flip;
    }

    pub fn apply_rot(&self, inode: u64, bytes: &mut [u8], at: u64) {
        for ((_, place), flip) in self.rot.range((inode, at)..(inode, at + bytes.len() as u64)) {
            if !self.hidden.contains(&(inode, place / PAGE as u64)) {
                bytes[(place - at) as usize] ^= flip;
            }
        }
    }

    /// Like [`Self::apply_rot`], but with the corruption that the page cache hides.
    pub fn apply_all_rot(&self, inode: u64, bytes: &mut [u8], at: u64) {
        for ((_, place), flip) in self.rot.range((inode, at)..(inode, at + bytes.len() as u64)) {
            bytes[(place - at) as usize] ^= flip;
        }
    }

    /// Clears the corruption in a byte range that has been rewritten.
    pub fn heal(&mut self, inode: u64, range: Range<u64>) {
        if !self.rot.is_empty() {
            self.rot.retain(|&(rotten, place), _| rotten != inode || !range.contains(&place));
        }
        self.lengths.remove(&inode);
    }

    pub fn misdirect(&mut self, misdirection: Misdirection) {
        self.misdirection = Some(misdirection);
    }

    /// Consumes the misdirected write that is planned for this file, and returns the inode and page that it hits.
    pub fn take_misdirection(&mut self, path: &str) -> Option<(u64, u64)> {
        let misdirection = self.misdirection.take_if(|misdirection| path.contains(&misdirection.path_part))?;
        self.misdirected_from = Some(path.to_owned());
        Some(misdirection.onto)
    }

    /// The path of the file whose write was misdirected.
    pub fn misdirected_from(&self) -> Option<&str> {
        self.misdirected_from.as_deref()
    }

    /// Corrupts a page, so that it reads as `shown` instead of `truth` once it is no longer cached.
    pub fn show(&mut self, (inode, page): (u64, u64), truth: &Page, shown: &Page, is_cached: bool) {
        let start = page * PAGE as u64;
        let before = self.rot.range((inode, start)..(inode, start + PAGE as u64));
        for place in before.map(|(place, _)| *place).collect::<Vec<_>>() {
            self.rot.remove(&place);
        }
        let flips = truth.iter().zip(shown).map(|(truth, shown)| truth ^ shown);
        let flips = (start..).zip(flips).filter(|(_, flip)| *flip != 0);
        self.rot.extend(flips.map(|(place, flip)| ((inode, place), flip)));
        if is_cached {
            self.hidden.insert((inode, page));
        }
    }

    /// Makes a page's corruption visible, because the page has been evicted from the cache.
    pub fn uncover(&mut self, inode: u64, page: u64) {
        self.hidden.remove(&(inode, page));
    }

    pub fn uncover_all(&mut self) {
        self.hidden.clear();
    }

    pub fn misreport_len(&mut self, inode: u64, len: u64) {
        self.lengths.insert(inode, len);
    }

    pub fn len(&self, inode: u64, truth: u64) -> u64 {
        self.lengths.get(&inode).copied().unwrap_or(truth)
    }
}
