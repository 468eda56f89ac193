//! Reading, writing, truncating and syncing the files of a simulated disk.
use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;

use super::faults::Call;
use super::file_system::{Change, DiskState, InodeId, Pending, errno};
use super::pages::{PAGE, Page, WriteCursor, overwritten, sectors, shared, split};

impl DiskState {
    /// The length that the file system reports. A fault may make it wrong.
    pub fn len(&self, inode: InodeId) -> u64 {
        self.faults.len(inode, self.file(inode).visible.len)
    }

    pub fn read(&mut self, inode: InodeId, path: &str, bytes: &mut [u8], at: u64) -> io::Result<usize> {
        let read = self.read_intact(inode, path, bytes, at)?;
        let boot = self.boot;
        let file = self.file_mut(inode);
        let mut cold = 0;
        for (page, ..) in split(at, read) {
            cold += u64::from(file.cache(boot).insert(page));
        }
        self.work.cold_reads += cold;
        self.faults.apply_rot(inode, &mut bytes[..read], at);
        Ok(read)
    }

    /// Reads as with O_DIRECT: the page cache hides no corruption, and stays as it is.
    pub fn read_uncached(&mut self, inode: InodeId, path: &str, bytes: &mut [u8], at: u64) -> io::Result<usize> {
        let read = self.read_intact(inode, path, bytes, at)?;
        self.work.cold_reads += read.div_ceil(PAGE) as u64;
        self.faults.apply_all_rot(inode, &mut bytes[..read], at);
        Ok(read)
    }

    fn read_intact(&mut self, inode: InodeId, path: &str, bytes: &mut [u8], at: u64) -> io::Result<usize> {
        self.check_power()?;
        self.faults.check_within(Call::Read, path, at..at + bytes.len() as u64)?;
        let within = self.len(inode).saturating_sub(at).min(bytes.len() as u64) as usize;
        let read = self.file(inode).visible.read(&mut bytes[..within], at);
        // An injected fault may report a length beyond the file's true end. Those bytes read as zeros.
        bytes[read..within].fill(0);
        Ok(within)
    }

    pub fn read_cached(&mut self, inode: InodeId, path: &str, bytes: &mut [u8], at: u64) -> io::Result<Option<usize>> {
        self.check_power()?;
        if self.faults.cold_probability > 0.0 && self.rng.happens(self.faults.cold_probability) {
            return Ok(None);
        }
        let boot = self.boot;
        let within = self.len(inode).saturating_sub(at).min(bytes.len() as u64) as usize;
        let file = self.file_mut(inode);
        if split(at, within).any(|(page, ..)| !file.cache(boot).contains(page)) {
            return Ok(None);
        }
        self.read(inode, path, bytes, at).map(Some)
    }

    pub fn write(&mut self, inode: InodeId, path: &Arc<str>, parts: &[IoSlice<'_>], at: u64) -> io::Result<()> {
        self.mutate(Call::Write, path, |state| {
            let len = parts.iter().map(|part| part.len()).sum::<usize>();
            let (len, error) = match state.faults.check(Call::Write, path) {
                Ok(()) => (len, None),
                Err(error) => (state.rng.index(len.max(1)), Some(error)),
            };
            state.work.writes += 1;
            state.work.written_bytes += len as u64;
            state.write_pages(inode, path, WriteCursor::new(parts), len, at)?;
            error.map_or(Ok(()), Err)
        })
    }

    fn write_pages(
        &mut self,
        inode: InodeId,
        path: &Arc<str>,
        mut parts: WriteCursor<'_>,
        len: usize,
        at: u64,
    ) -> io::Result<()> {
        let (boot, wall_ms, volume) = (self.boot, self.wall_ms, self.file(inode).volume);
        self.faults.heal(inode, at..at + len as u64);
        let mut end = at;
        let mut full = false;
        for (index, within, part) in split(at, len) {
            let before = self.file(inode).visible.page(index).cloned();
            let needs_space = before.is_none() && index >= self.file(inode).preallocated_pages;
            if needs_space && self.volumes.space(volume).free_bytes < PAGE as u64 {
                full = true;
                break;
            }
            if needs_space {
                self.volumes.0[volume].used_bytes += PAGE as u64;
            }
            end = at + part.end as u64;
            let changed = sectors(&within);
            let page = overwritten(before.as_ref(), within, &parts.next(part.len()));
            let file = self.file_mut(inode);
            file.visible.set_page(index, Some(page.clone()));
            file.cache(boot).insert(index);
            self.push(path.clone(), Change::Page { inode, index, page, changed, dropped: false });
        }
        let file = self.file_mut(inode);
        file.modified_ms = wall_ms;
        file.change_count += 1;
        if end > file.visible.len {
            file.visible.len = end;
            self.push(path.clone(), Change::Length { inode, len: end });
        }
        if full { Err(errno(libc::ENOSPC)) } else { Ok(()) }
    }

    /// Allocates all pages below the position `end`, or none. A power loss does not undo that.
    pub fn preallocate(&mut self, inode: InodeId, end: u64) -> io::Result<()> {
        self.check_power()?;
        let file = self.file(inode);
        let pages = end.div_ceil(PAGE as u64).max(file.preallocated_pages);
        let needed_bytes = file.unwritten_bytes(file.preallocated_pages..pages);
        let volume = file.volume;
        if self.volumes.space(volume).free_bytes < needed_bytes {
            return Err(errno(libc::ENOSPC));
        }

        self.volumes.0[volume].used_bytes += needed_bytes;
        self.file_mut(inode).preallocated_pages = pages;
        Ok(())
    }

    /// Whole pages are gone at once. The parts at the edges are overwritten with zeros, which a power loss may undo.
    pub fn punch_hole(&mut self, inode: InodeId, path: &Arc<str>, range: Range<u64>) -> io::Result<()> {
        self.mutate(Call::Write, path, |state| {
            state.faults.check(Call::Write, path)?;
            let end = range.end.min(state.file(inode).visible.len);
            let before_bytes = state.file(inode).allocated_bytes();

            for (index, within, part) in split(range.start, end.saturating_sub(range.start) as usize) {
                let file = state.file_mut(inode);
                if within.len() == PAGE {
                    file.visible.set_page(index, None);
                    file.durable.set_page(index, None);
                } else if file.visible.page(index).is_some() {
                    let zeros = [IoSlice::new(&[0; PAGE])];
                    let at = range.start + part.start as u64;
                    state.write_pages(inode, path, WriteCursor::new(&zeros), within.len(), at)?;
                }
            }
            state.faults.heal(inode, range);

            let volume = state.file(inode).volume;
            state.volumes.0[volume].used_bytes -= before_bytes - state.file(inode).allocated_bytes();
            Ok(())
        })
    }

    pub fn set_len(&mut self, inode: InodeId, path: &Arc<str>, len: u64) -> io::Result<()> {
        self.mutate(Call::SetLen, path, |state| {
            state.faults.check(Call::SetLen, path)?;
            let wall_ms = state.wall_ms;
            state.faults.heal(inode, len..u64::MAX);
            let file = state.file_mut(inode);
            file.modified_ms = wall_ms;
            file.change_count += 1;
            let before_bytes = file.allocated_bytes();
            file.visible.set_len(len);
            file.preallocated_pages = file.preallocated_pages.min(len.div_ceil(PAGE as u64));
            let freed_bytes = before_bytes - file.allocated_bytes();
            file.cached.truncate(len.div_ceil(PAGE as u64));
            let volume = file.volume;
            state.volumes.0[volume].used_bytes -= freed_bytes;
            state.push(path.clone(), Change::Length { inode, len });
            Ok(())
        })
    }

    pub fn sync_data(&mut self, inode: InodeId, path: &str) -> io::Result<()> {
        self.mutate(Call::SyncData, path, |state| {
            state.work.syncs += 1;
            if let Err(error) = state.faults.check(Call::SyncData, path) {
                for pending in state.pending.content.entry(inode).or_default() {
                    if let Change::Page { dropped, .. } = &mut pending.change {
                        *dropped = true;
                    }
                }
                return Err(error);
            }
            state.settle(inode, path);
            Ok(())
        })
    }

    /// Makes a file's pending writes durable, except for pages that an earlier failed sync has dropped.
    fn settle(&mut self, inode: InodeId, path: &str) {
        let Some(pending) = self.pending.content.remove(&inode) else { return };
        let mut written = BTreeSet::new();
        let misdirected = self.faults.take_misdirection(path);
        let file = self.file_mut(inode);
        let mut strayed: Option<(u64, Option<Arc<Page>>, Arc<Page>)> = None;
        for pending in &pending {
            match &pending.change {
                Change::Page { index, page, dropped: false, .. } => {
                    let before = file.durable.set_page(*index, Some(page.clone()));
                    if misdirected.is_some() && strayed.as_ref().is_none_or(|(strayed, ..)| strayed == index) {
                        strayed = Some((*index, before, page.clone()));
                    }
                    written.insert(*index);
                }
                Change::Length { len, .. } => drop(file.durable.set_len(*len)),
                _ => {}
            }
        }
        file.durable.trim();
        let beyond = file.durable.len.div_ceil(PAGE as u64);
        let left = |pending: &Pending| match &pending.change {
            Change::Page { index, dropped, .. } => *dropped && !written.contains(index) && *index < beyond,
            _ => false,
        };
        let left: Vec<Pending> = pending.into_iter().filter(left).collect();
        if !left.is_empty() {
            self.pending.content.insert(inode, left);
        }
        for page in &written {
            let start = page * PAGE as u64;
            self.faults.heal(inode, start..start + PAGE as u64);
        }
        if let (Some(onto), Some((index, before, page))) = (misdirected, strayed) {
            self.land((inode, index), before.as_ref(), onto, &page);
        }
        self.scan_for_marks(inode, &written);
    }

    /// Performs a misdirected write: `page` overwrites the page `onto`, and the intended page `meant` keeps its old
    /// content `before`. The page cache hides both errors until the pages are evicted.
    fn land(&mut self, meant: (InodeId, u64), before: Option<&Arc<Page>>, onto: (InodeId, u64), page: &Arc<Page>) {
        let boot = self.boot;
        let before = before.map_or([0; PAGE], |before| **before);
        self.faults.show(meant, page, &before, true);
        if !self.inodes.contains_key(&onto.0) {
            return;
        }
        let file = self.file_mut(onto.0);
        let is_cached = file.cache(boot).contains(onto.1);
        let truth = file.durable.page(onto.1).map_or([0; PAGE], |truth| **truth);
        self.faults.show(onto, &truth, page, is_cached);
    }

    /// Evicts clean pages from the page cache. Pages dropped by a failed sync count as clean, so their data is lost.
    pub fn evict_cached(&mut self, inode: InodeId, range: Range<u64>) {
        let pages = range.start.div_ceil(PAGE as u64)..range.end.div_ceil(PAGE as u64);
        let mut dirty = BTreeSet::new();
        let mut dropped_pages = BTreeSet::new();
        for pending in self.pending.content.get(&inode).into_iter().flatten() {
            if let Change::Page { index, dropped, .. } = &pending.change {
                if *dropped {
                    dropped_pages.insert(*index)
                } else {
                    dirty.insert(*index)
                };
            }
        }
        let boot = self.boot;
        let file = self.file_mut(inode);
        let cached: Vec<u64> = file.cache(boot).within(pages).filter(|page| !dirty.contains(page)).collect();
        for page in &cached {
            file.cached.remove(*page);
            if dropped_pages.contains(page) {
                let on_medium = file.durable.page(*page).cloned();
                file.visible.set_page(*page, Some(on_medium.unwrap_or_else(|| shared(&[0; PAGE]))));
            }
        }
        for page in &cached {
            self.faults.uncover(inode, *page);
        }
        let gone = |pending: &Pending| matches!(&pending.change, Change::Page { index, .. } if cached.binary_search(index).is_ok());
        if let Some(pending) = self.pending.content.get_mut(&inode) {
            pending.retain(|pending| !gone(pending));
        }
    }

    pub fn modified_ms(&self, inode: InodeId) -> i64 {
        self.file(inode).modified_ms
    }
}
