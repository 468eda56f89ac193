//! A simulated disk: an in-memory file system that distinguishes what a process sees from what is durable. Writes, file
//! lengths and directory entries are pending until they are synced, and a power loss keeps any subset of them.
//!
//! Calls take no time here. Their cost is counted in [`DiskWork`], which the simulator turns into latency.
mod bit_set;
mod faults;
mod file_io;
mod file_system;
mod pages;
mod power_loss;
mod record_durability_tracker;
mod volumes;

use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::RawFd;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use faults::{Call, Fault};
pub use pages::{PAGE, SECTOR};
pub use power_loss::{Effect, EffectKind, Fate, Tearing};
pub use volumes::Exhausted;

use self::faults::Misdirection;
use self::file_system::{Crash, DiskState, Inode, InodeId, Power};
use self::record_durability_tracker::Marks;
use super::SeededRng;
use crate::buffer::BLOCK;
use crate::disk::{DirEntry, File, FileSystem, Lock, OpenOptions, Space};

/// One process's view of a simulated disk. Clones share it; [`Disk::fork`] makes an independent copy.
#[derive(Clone)]
pub struct Disk {
    state: Arc<Mutex<DiskState>>,
}

/// A mutating call, as recorded after [`Disk::record_operations`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Operation {
    /// The call's sequence number, which [`Disk::crash_at`] takes.
    pub number: u64,
    pub call: Call,
    pub path: String,
}

/// The I/O that the simulated disk has performed since the counters were last taken.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct DiskWork {
    /// The number of pages read that were not in the page cache.
    pub cold_reads: u64,
    pub writes: u64,
    pub written_bytes: u64,
    pub syncs: u64,
    /// Whether one directory is frozen, and no call has changed it.
    pub avoids_frozen_directory: bool,
}

impl Default for Disk {
    fn default() -> Self {
        Self::new(0)
    }
}

impl Disk {
    /// An empty disk of 1 TiB. The seed determines how many bytes a failed write leaves behind.
    pub fn new(seed: u64) -> Self {
        Self::of(DiskState::new(seed))
    }

    fn of(state: DiskState) -> Self {
        Self { state: Arc::new(Mutex::new(state)) }
    }

    fn state(&self) -> MutexGuard<'_, DiskState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A copy of this disk, with its pending changes and faults, but without handles and locks. It costs little, since pages
    /// are shared until written.
    pub fn fork(&self) -> Disk {
        let mut state = self.state().clone();
        let faults = state.faults.clone();
        state.observer = None;
        state.forget_process();
        state.faults = faults;
        Self::of(state)
    }

    /// Simulates a process kill: this handle fails from now on. The returned disk has all writes, synced or not.
    pub fn kill(&self) -> Disk {
        let mut state = self.state();
        let mut next = state.clone();
        state.power = Power::Off;
        drop(state);
        next.forget_process();
        Self::of(next)
    }

    /// Simulates a power loss: this handle fails from now on. The returned disk has all synced data, and a random part
    /// of the unsynced data.
    pub fn power_loss(&self, rng: &mut SeededRng) -> Disk {
        let fates = power_loss::random_fates(&self.state().pending(), Tearing::At512, rng);
        self.power_off();
        self.restart_with(&fates)
    }

    pub fn power_off(&self) {
        self.state().power = Power::Off;
    }

    pub fn is_off(&self) -> bool {
        self.state().power == Power::Off
    }

    /// How many mutating calls were begun, which is also the number of the next call.
    pub fn operations(&self) -> u64 {
        self.state().operations
    }

    pub fn record_operations(&self) {
        self.state().journal.get_or_insert_default();
    }

    /// The mutating calls since recording began.
    pub fn recorded_operations(&self) -> Vec<Operation> {
        self.state().journal.clone().unwrap_or_default()
    }

    /// Plans a power loss during the mutating call with this number. That call and all later ones fail, and its own
    /// changes stay unsynced. This also covers every outcome of a crash just before the call.
    pub fn crash_at(&self, operation: u64) {
        self.state().crash = Some(Crash::At(operation));
    }

    /// Plans a power loss during a `call` on a path that contains `path_part`, after `skip` such calls.
    pub fn crash_in(&self, call: Call, path_part: &str, skip: u64) {
        self.state().crash = Some(Crash::In { call, path_part: path_part.to_owned(), skip });
    }

    /// The unsynced changes, oldest first.
    pub fn unsynced_effects(&self) -> Vec<Effect> {
        self.state().pending().iter().map(Effect::from).collect()
    }

    /// The distinct ways in which [`Disk::unsynced_effects`] can survive a power loss, or a random sample of `max` if
    /// there are more. In the first one, all changes are lost.
    pub fn crash_fates(&self, tearing: Tearing, max: usize, rng: &mut SeededRng) -> Vec<Vec<Fate>> {
        power_loss::distinct_fates(&self.state().pending(), tearing, max, rng)
    }

    /// A copy of the disk after a power loss, where `fates` says which of [`Disk::unsynced_effects`] survive. This disk
    /// is not changed, so a test can try many outcomes.
    pub fn restart_with(&self, fates: &[Fate]) -> Disk {
        let mut state = self.state().clone();
        assert_eq!(fates.len(), state.pending_count(), "one fate for each unsynced effect");
        state.lose_power(fates);
        Self::of(state)
    }

    /// Like [`Disk::restart_with`], without torn pages: each unsynced change survives if its flag is true.
    pub fn durable_image_with(&self, survives: &[bool]) -> Disk {
        let fate = |survives: &bool| if *survives { Fate::Survives } else { Fate::Lost };
        self.restart_with(&survives.iter().map(fate).collect::<Vec<_>>())
    }

    /// A copy of the disk after a power loss in which all unsynced changes are lost.
    pub fn durable_image(&self) -> Disk {
        let effects = self.state().pending_count();
        self.restart_with(&vec![Fate::Lost; effects])
    }

    /// Every file that a process sees, with its length.
    pub fn files(&self) -> Vec<(String, u64)> {
        self.state().files()
    }

    /// The current content of a file, bypassing injected faults and I/O accounting.
    pub fn visible(&self, path: impl AsRef<Path>) -> Option<Vec<u8>> {
        let state = self.state();
        let inode = state.find(path.as_ref()).ok()?;
        (!state.is_dir(inode)).then(|| state.file(inode).visible.to_vec())
    }

    /// The synced content of a file. `None` if its directory entry is not durable.
    pub fn durable(&self, path: impl AsRef<Path>) -> Option<Vec<u8>> {
        let state = self.state();
        let mut inode = file_system::ROOT;
        for name in file_system::components(path.as_ref()).ok()? {
            let Inode::Dir(dir) = &*state.inodes[&inode] else { return None };
            inode = *dir.durable.get(name)?;
        }
        match &*state.inodes[&inode] {
            Inode::Dir(_) => None,
            Inode::File(file) => Some(file.durable.to_vec()),
        }
    }

    /// Starts tracking when marks become durable. A mark identifies a test record, and is `prefix` followed by an
    /// 8-byte number. Copies of this disk inherit the tracking.
    pub fn watch_marks(&self, prefix: [u8; 8]) {
        self.state().marks.get_or_insert_with(|| Arc::new(Marks::new(prefix)));
    }

    /// Whether the mark with this number has been synced, in a file whose directory entry is durable.
    pub fn is_mark_durable(&self, number: u64) -> bool {
        self.state().is_mark_durable(number)
    }

    /// Calls `observer` after each successful mutating call. The observer stays installed across kills and power
    /// losses.
    pub fn observe(&self, observer: impl Fn(Call, &str) + Send + Sync + 'static) {
        self.state().observer = Some(Arc::new(observer));
    }

    /// Ends [`Disk::observe`] and [`Disk::watch_marks`].
    pub fn unwatch(&self) {
        let mut state = self.state();
        (state.observer, state.marks) = (None, None);
    }

    pub fn inject(&self, fault: Fault) {
        self.state().faults.inject(fault);
    }

    /// Ends all injected I/O errors.
    pub fn clear_faults(&self) {
        self.state().faults.clear_errors();
    }

    /// Simulates bit rot: the byte at `at` reads as XORed with `flip` until it is overwritten, also after restarts.
    /// [`Disk::visible`] and [`Disk::durable`] still return the correct data.
    pub fn rot(&self, path: impl AsRef<Path>, at: u64, flip: u8) {
        let mut state = self.state();
        let inode = state.find(path.as_ref()).expect("only what exists can rot");
        state.faults.rot(inode, at, flip);
    }

    /// The next sync of a file whose path contains `path_part` writes one of its pages over `page` of `onto` instead, and
    /// reports success. Both pages read as they should while they are cached.
    pub fn misdirect(&self, path_part: &str, onto: impl AsRef<Path>, page: u64) {
        let mut state = self.state();
        let inode = state.find(onto.as_ref()).expect("only what exists can be hit");
        state.faults.misdirect(Misdirection { path_part: path_part.to_owned(), onto: (inode, page) });
    }

    /// The file whose page was written to the wrong place, once that has happened.
    pub fn misdirected_from(&self) -> Option<String> {
        self.state().faults.misdirected_from().map(str::to_owned)
    }

    /// From now on the file system reports `len` as this file's length, until the file is written. The end of the file then
    /// cannot be read, or is followed by zeros.
    pub fn misreport_len(&self, path: impl AsRef<Path>, len: u64) {
        let mut state = self.state();
        let inode = state.find(path.as_ref()).expect("only what exists has a length");
        state.faults.misreport_len(inode, len);
    }

    /// Sets the probability that `read_cached_at` reports a miss although the pages are cached.
    pub fn set_cold_probability(&self, probability: f64) {
        self.state().faults.cold_probability = probability;
    }

    /// Drops the clean pages of a file from the page cache.
    pub fn evict(&self, path: impl AsRef<Path>) {
        let mut state = self.state();
        if let Ok(inode) = state.find(path.as_ref()) {
            state.evict_cached(inode, 0..u64::MAX);
        }
    }

    /// Lets another program take all of this that is free or becomes free, until [`Disk::set_free_bytes`].
    pub fn exhaust(&self, exhausted: Exhausted) {
        self.state().volumes.0.iter_mut().for_each(|volume| volume.exhausted = Some(exhausted));
    }

    /// The space that the simulated files take, also those that are removed but still open.
    pub fn used_bytes(&self) -> u64 {
        self.state().volumes.0.iter().map(|volume| volume.used_bytes).sum()
    }

    pub fn set_free_bytes(&self, free: u64) {
        self.state().volumes.set_free_bytes(free);
    }

    /// Makes the directory at this absolute path a file system of its own, or resizes it. Files of other programs take
    /// `foreign_bytes` of it. Files that exist before the first call stay on the file system where they were created.
    pub fn mount(&self, path: impl AsRef<Path>, total_bytes: u64, foreign_bytes: u64) {
        self.state().volumes.mount(path.as_ref(), total_bytes, foreign_bytes);
    }

    /// Frees the disk's memory after the process has ended, since reference cycles may keep this handle alive.
    pub(super) fn forget(&self) {
        let mut empty = DiskState::new(0);
        empty.power = Power::Off;
        let before = std::mem::replace(&mut *self.state(), empty);
        drop(before);
    }

    pub fn set_wall_ms(&self, wall_ms: i64) {
        self.state().wall_ms = wall_ms;
    }

    pub fn take_work(&self) -> DiskWork {
        std::mem::take(&mut self.state().work)
    }

    pub(super) fn set_frozen_directory(&self, path: Option<&str>) {
        self.state().frozen_directory = path.map(|path| Path::new(path).into());
    }

    /// Returns the I/O of the simulation step that has just ended, and whether the power failed during it.
    pub(super) fn step_ended(&self, wall_ms: i64) -> (DiskWork, bool) {
        let mut state = self.state();
        state.wall_ms = wall_ms;
        let is_used = std::mem::take(&mut state.is_frozen_directory_used);
        state.work.avoids_frozen_directory = state.frozen_directory.is_some() && !is_used;
        (std::mem::take(&mut state.work), state.power == Power::Off)
    }
}

impl crate::disk::Disk for Disk {
    fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Arc<dyn File>> {
        let mut state = self.state();
        state.check_power()?;
        let inode = if options.create_new { state.create(path, false)? } else { state.find(path)? };
        if state.is_dir(inode) {
            return Err(file_system::errno(libc::EISDIR));
        }
        state.opened(inode);
        let path = file_system::path_text(path)?;
        drop(state);
        Ok(Arc::new(OpenFile { disk: self.clone(), inode, path, options }))
    }

    fn status(&self, path: &Path) -> io::Result<crate::disk::FileStatus> {
        let file = self.open(path, OpenOptions::READ)?;
        let (size_bytes, id) = (file.len()?, file.id());

        let state = self.state();
        Ok(crate::disk::FileStatus { size_bytes, id, change_stamp: state.file(state.find(path)?).change_count })
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.state().create(path, true).map(drop)
    }

    /// Counts only the reads of the current simulation step, which all belong to the running thread.
    fn bytes_read(&self) -> u64 {
        self.state().work.cold_reads * pages::PAGE as u64
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.state().read_dir(path)
    }

    /// A simulated disk has no symbolic links.
    fn real_path(&self, path: &Path) -> io::Result<std::path::PathBuf> {
        self.state().find(path).map(|_| path.to_owned())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.state().rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.state().remove(path, false)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.state().remove(path, true)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.state().sync_dir(path)
    }

    fn file_system(&self, path: &Path) -> Option<Box<dyn FileSystem>> {
        Some(Box::new(OpenVolume { disk: self.clone(), volume: self.state().volumes.of(path) }))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let state = self.state();
        state.check_power()?;
        state.find(path)?;
        Ok(state.volumes.space(state.volumes.of(path)))
    }

    fn free_inodes(&self, path: &Path) -> Option<u64> {
        self.state().volumes.lacks_inodes(path).then_some(0)
    }

    fn lock(&self, path: &Path, name: &str) -> io::Result<Box<dyn Lock>> {
        let mut state = self.state();
        state.check_power()?;
        let key = state.lock(path, name)?;
        drop(state);
        Ok(Box::new(HeldLock { disk: self.clone(), key }))
    }

    fn lock_existing(&self, path: &Path, name: &str) -> io::Result<Option<Box<dyn Lock>>> {
        match self.open(&path.join(name), OpenOptions::READ) {
            Ok(_) => self.lock(path, name).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}

struct OpenFile {
    disk: Disk,
    inode: InodeId,
    path: Arc<str>,
    options: OpenOptions,
}

impl OpenFile {
    fn check_direct(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        let aligned = bytes.as_ptr().addr().is_multiple_of(BLOCK)
            && bytes.len().is_multiple_of(BLOCK)
            && at.is_multiple_of(BLOCK as u64);
        if aligned || !self.options.direct { Ok(()) } else { Err(file_system::errno(libc::EINVAL)) }
    }

    fn check_writable(&self) -> io::Result<()> {
        if self.options.write { Ok(()) } else { Err(file_system::errno(libc::EBADF)) }
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        self.disk.state().closed(self.inode);
    }
}

impl File for OpenFile {
    fn id(&self) -> Option<u64> {
        Some(self.inode)
    }

    fn len(&self) -> io::Result<u64> {
        let state = self.disk.state();
        state.check_power()?;
        Ok(state.len(self.inode))
    }

    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<usize> {
        self.check_direct(bytes, at)?;
        // Direct writes are simulated as cached ones, so a handle that writes reads the cache too.
        if self.options.direct && !self.options.write {
            return self.disk.state().read_uncached(self.inode, &self.path, bytes, at);
        }
        self.disk.state().read(self.inode, &self.path, bytes, at)
    }

    fn read_cached_at(&self, bytes: &mut [u8], at: u64) -> io::Result<Option<usize>> {
        self.check_direct(bytes, at)?;
        self.disk.state().read_cached(self.inode, &self.path, bytes, at)
    }

    fn write_all_at(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<()> {
        self.check_writable()?;
        let mut end = at;
        for part in parts {
            self.check_direct(part, end)?;
            end += part.len() as u64;
        }
        self.disk.state().write(self.inode, &self.path, parts, at)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.check_writable()?;
        self.disk.state().set_len(self.inode, &self.path, len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.state().sync_data(self.inode, &self.path)
    }

    fn start_writeback(&self, _range: Range<u64>) -> io::Result<()> {
        // Writeback needs no simulation, since a power loss may keep any subset of the unsynced pages anyway.
        self.disk.state().check_power()
    }

    fn evict_cached(&self, range: Range<u64>) -> io::Result<()> {
        let mut state = self.disk.state();
        state.check_power()?;
        state.evict_cached(self.inode, range);
        Ok(())
    }

    fn preallocate(&self, range: Range<u64>) -> io::Result<()> {
        self.check_writable()?;
        self.disk.state().preallocate(self.inode, range.end)
    }

    fn punch_hole(&self, range: Range<u64>) -> io::Result<()> {
        self.check_writable()?;
        self.disk.state().punch_hole(self.inode, &self.path, range)
    }

    fn modified_ms(&self) -> io::Result<i64> {
        let state = self.disk.state();
        state.check_power()?;
        Ok(state.modified_ms(self.inode))
    }

    fn raw_fd(&self) -> Option<RawFd> {
        None
    }
}

struct OpenVolume {
    disk: Disk,
    volume: volumes::VolumeId,
}

impl FileSystem for OpenVolume {
    fn sync(&self) -> io::Result<()> {
        self.disk.state().sync_volume(self.volume)
    }

    fn holds(&self, path: &Path) -> bool {
        let state = self.disk.state();
        state.find(path).is_ok() && state.volumes.of(path) == self.volume
    }
}

struct HeldLock {
    disk: Disk,
    key: (InodeId, String),
}

impl Lock for HeldLock {}

impl Drop for HeldLock {
    fn drop(&mut self) {
        self.disk.state().unlock(&self.key);
    }
}
