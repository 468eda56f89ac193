//! The file system behind the simulated disk. For each file and directory it keeps the state that a process sees, the
//! durable state, and the unsynced changes between the two.
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Component, Path};
use std::sync::Arc;

use super::bit_set::BitSet;
use super::faults::{Call, Faults};
use super::pages::{Content, PAGE, Page, Sectors};
use super::power_loss::{Fate, with_prerequisites};
use super::record_durability_tracker::Marks;
use super::volumes::{VolumeId, Volumes};
use super::{DiskWork, Operation};
use crate::disk::DirEntry;
use crate::sim::SeededRng;

pub type InodeId = u64;
pub const ROOT: InodeId = 0;
const NAME_BYTES_MAX: usize = 255;

#[derive(Clone)]
pub struct DiskState {
    pub power: Power,
    pub inodes: BTreeMap<InodeId, Arc<Inode>>,
    next_inode: InodeId,
    pub pending: PendingChanges,
    /// The number of mutating disk calls so far.
    pub operations: u64,
    pub journal: Option<Vec<Operation>>,
    pub observer: Option<Observer>,
    pub marks: Option<Arc<Marks>>,
    /// A cache of the inodes that have a durable directory entry. `None` when it must be recomputed.
    pub durably_named: Option<BitSet>,
    pub crash: Option<Crash>,
    pub faults: Faults,
    pub rng: SeededRng,
    pub work: DiskWork,
    /// The only directory to which the freeze of the host's disk applies, and whether the present step has changed it.
    pub frozen_directory: Option<Arc<Path>>,
    pub is_frozen_directory_used: bool,
    pub wall_ms: i64,
    locks: BTreeSet<(InodeId, String)>,
    open: BTreeMap<InodeId, u32>,
    /// The number of directory entries (visible, durable or pending) that refer to each inode.
    links: BTreeMap<InodeId, u32>,
    /// Inodes without any directory entry that have not been freed yet. Open files stay until they are closed.
    nameless: Vec<InodeId>,
    pub volumes: Volumes,
    /// The number of power losses so far. Each one invalidates the page cache.
    pub boot: u64,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Power {
    On,
    /// The host has lost power, or this process was killed, so every disk call fails.
    Off,
}

/// A planned power loss during a mutating disk call, selected by the call's number or by its kind and path.
#[derive(Clone)]
pub enum Crash {
    At(u64),
    In { call: Call, path_part: String, skip: u64 },
}

#[derive(Clone)]
pub enum Inode {
    Dir(Dir),
    File(File),
}

/// A directory. Its `visible` and `durable` entries differ only while it has unsynced changes.
#[derive(Clone, Default)]
pub struct Dir {
    pub visible: BTreeMap<String, InodeId>,
    pub durable: BTreeMap<String, InodeId>,
}

/// A file. Its `visible` and `durable` contents differ only while it has unsynced changes.
#[derive(Clone, Default)]
pub struct File {
    pub visible: Content,
    pub durable: Content,
    named: bool,
    /// The pages below this index take space whether or not they are written.
    pub preallocated_pages: u64,
    pub volume: VolumeId,
    pub modified_ms: i64,
    pub change_count: i64,
    /// The value of `DiskState::boot` for which `cached` is valid. After a power loss nothing is cached.
    boot: u64,
    pub cached: BitSet,
}

/// The unsynced changes to each file's content and to directory entries, each list oldest first.
#[derive(Clone, Default)]
pub struct PendingChanges {
    next_number: u64,
    pub content: BTreeMap<InodeId, Vec<Pending>>,
    names: Vec<Pending>,
}

/// One unsynced change, which may or may not survive a power loss.
#[derive(Clone)]
pub struct Pending {
    /// A sequence number that orders changes across files.
    number: u64,
    pub operation: u64,
    pub path: Arc<str>,
    pub change: Change,
}

#[derive(Clone)]
pub enum Change {
    /// A page write; `page` is the whole page afterwards. `dropped` is set after a failed sync: the kernel then treats
    /// the page as clean, and no later sync writes it.
    Page {
        inode: InodeId,
        index: u64,
        page: Arc<Page>,
        changed: Sectors,
        dropped: bool,
    },
    Length {
        inode: InodeId,
        len: u64,
    },
    /// An atomic change of directory entries. A rename changes two entries.
    Names(Vec<(InodeId, String, Option<InodeId>)>),
}

/// A callback for each successful mutating call. It must not call the disk.
pub type Observer = Arc<dyn Fn(Call, &str) + Send + Sync>;

impl DiskState {
    pub fn new(seed: u64) -> Self {
        Self {
            power: Power::On,
            inodes: BTreeMap::from([(ROOT, Arc::new(Inode::Dir(Dir::default())))]),
            next_inode: ROOT + 1,
            pending: PendingChanges::default(),
            operations: 0,
            journal: None,
            observer: None,
            marks: None,
            durably_named: None,
            crash: None,
            faults: Faults::default(),
            rng: SeededRng::new(seed),
            work: DiskWork::default(),
            frozen_directory: None,
            is_frozen_directory_used: false,
            wall_ms: 0,
            locks: BTreeSet::new(),
            open: BTreeMap::new(),
            links: BTreeMap::from([(ROOT, 1)]), // The root directory is never freed.
            nameless: Vec::new(),
            volumes: Volumes::default(),
            boot: 0,
        }
    }

    /// Removes handles, locks and planned faults, which the next process does not inherit.
    pub fn forget_process(&mut self) {
        self.power = Power::On;
        self.crash = None;
        self.work = DiskWork::default();
        self.open.clear();
        self.locks.clear();
        self.faults.clear_errors();
        self.sweep();
        self.volumes.0.iter_mut().for_each(|volume| volume.used_bytes = 0);
        for inode in self.inodes.values() {
            if let Inode::File(file) = &**inode {
                self.volumes.0[file.volume].used_bytes += file.allocated_bytes();
            }
        }
    }

    pub fn check_power(&self) -> io::Result<()> {
        match self.power {
            Power::On => Ok(()),
            Power::Off => Err(io::Error::other("the power of the simulated disk is off")),
        }
    }

    /// Runs a mutating call: counts it, notifies the observer, and triggers a planned power loss.
    pub fn mutate<T>(&mut self, call: Call, path: &str, act: impl FnOnce(&mut Self) -> io::Result<T>) -> io::Result<T> {
        self.check_power()?;
        let number = self.operations;
        self.operations += 1;
        self.is_frozen_directory_used |=
            self.frozen_directory.as_ref().is_some_and(|it| Path::new(path).starts_with(it));
        if let Some(journal) = &mut self.journal {
            journal.push(Operation { number, call, path: path.to_owned() });
        }
        let crash = self.crash.as_mut().is_some_and(|crash| crash.strikes(number, call, path));
        let result = match call {
            // The power fails before the sync completes, so the data that it covers may or may not survive.
            Call::SyncData | Call::SyncDir if crash => Err(io::ErrorKind::Other.into()),
            _ => act(self),
        };
        if let (Some(observer), Ok(_)) = (&self.observer, &result) {
            observer(call, path);
        }
        if crash {
            self.power = Power::Off;
            return Err(self.check_power().expect_err("just switched off"));
        }
        result
    }

    pub fn create(&mut self, path: &Path, dir: bool) -> io::Result<InodeId> {
        let text = path_text(path)?;
        let call = if dir { Call::CreateDir } else { Call::CreateFile };
        self.mutate(call, &text, |state| {
            let (parent, name) = state.parent(path)?;
            if state.dir(parent)?.visible.contains_key(&name) {
                return Err(errno(libc::EEXIST));
            }
            state.faults.check(call, &text)?;
            if state.volumes.lacks_inodes(path) {
                return Err(errno(libc::ENOSPC));
            }
            let inode = state.next_inode;
            state.next_inode += 1;
            let volume = state.volumes.of(path);
            let file = File { named: true, volume, modified_ms: state.wall_ms, boot: state.boot, ..File::default() };
            let new = if dir { Inode::Dir(Dir::default()) } else { Inode::File(file) };
            state.inodes.insert(inode, Arc::new(new));
            state.set_names(&text, vec![(parent, name, Some(inode))]);
            Ok(inode)
        })
    }

    pub fn remove(&mut self, path: &Path, dir: bool) -> io::Result<()> {
        let text = path_text(path)?;
        let call = if dir { Call::RemoveDir } else { Call::RemoveFile };
        self.mutate(call, &text, |state| {
            let (parent, name) = state.parent(path)?;
            let inode = state.child(parent, &name)?;
            state.check_removable(inode, dir)?;
            state.faults.check(call, &text)?;
            state.set_names(&text, vec![(parent, name, None)]);
            state.unname(inode);
            Ok(())
        })
    }

    pub fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let text = format!("{} -> {}", path_text(from)?, path_text(to)?);
        self.mutate(Call::Rename, &text, |state| {
            let (from_dir, from_name) = state.parent(from)?;
            let (to_dir, to_name) = state.parent(to)?;
            let inode = state.child(from_dir, &from_name)?;
            if components(to)?.starts_with(&components(from)?) && from != to {
                return Err(errno(libc::EINVAL));
            }
            if !state.is_dir(inode) && state.file(inode).volume != state.volumes.of(to) {
                return Err(errno(libc::EXDEV));
            }
            let replaced = state.dir(to_dir)?.visible.get(&to_name).copied();
            if replaced == Some(inode) {
                return Ok(());
            }
            if let Some(replaced) = replaced {
                let dir = matches!(*state.inodes[&inode], Inode::Dir(_));
                state.check_removable(replaced, dir)?;
            }
            state.faults.check(Call::Rename, &text)?;
            state.set_names(&text, vec![(from_dir, from_name, None), (to_dir, to_name, Some(inode))]);
            if let Some(replaced) = replaced {
                state.unname(replaced);
            }
            Ok(())
        })
    }

    pub fn sync_dir(&mut self, path: &Path) -> io::Result<()> {
        let text = path_text(path)?;
        self.mutate(Call::SyncDir, &text, |state| {
            let dir = state.find(path)?;
            state.dir(dir)?;
            state.faults.check(Call::SyncDir, &text)?;
            state.work.syncs += 1;
            let touches =
                |change: &Change| matches!(change, Change::Names(names) if names.iter().any(|name| name.0 == dir));
            let pending = std::mem::take(&mut state.pending.names);
            let synced = with_prerequisites(&pending, |index| touches(&pending[index].change));
            for (pending, synced) in pending.into_iter().zip(synced) {
                match &pending.change {
                    Change::Names(names) if synced => {
                        state.durably_named = None;
                        state.set_durable_names(names);
                        names.iter().for_each(|name| state.relink(name.2, None));
                    }
                    _ => state.pending.names.push(pending),
                }
            }
            state.sweep_nameless();
            Ok(())
        })
    }

    /// Syncs the files and directories of a volume one by one, so that the power may fail between any two.
    pub fn sync_volume(&mut self, volume: VolumeId) -> io::Result<()> {
        self.check_power()?;
        let syncs = self.work.syncs;
        let mut to_visit = vec![(String::new(), ROOT)];
        while let Some((path, inode)) = to_visit.pop() {
            let is_here = self.volumes.of(Path::new(&format!("{path}/"))) == volume;
            match &*self.inodes[&inode] {
                Inode::Dir(dir) => {
                    to_visit.extend(dir.visible.iter().map(|(name, id)| (format!("{path}/{name}"), *id)));
                    if is_here && !self.pending.names.is_empty() {
                        self.sync_dir(Path::new(&format!("{path}/")))?;
                    }
                }
                Inode::File(_) if is_here && self.pending.content.contains_key(&inode) => {
                    self.sync_data(inode, &path)?
                }
                Inode::File(_) => {}
            }
        }
        self.work.syncs = syncs + 1;
        Ok(())
    }

    fn set_names(&mut self, path: &str, names: Vec<(InodeId, String, Option<InodeId>)>) {
        for (dir, name, inode) in &names {
            let Inode::Dir(dir) = self.inode_mut(*dir) else { unreachable!("the parent of an entry is a directory") };
            let before = set_name(&mut dir.visible, name, *inode);
            self.relink(before, *inode);
            self.relink(None, *inode); // The pending change also refers to the inode.
        }
        self.push(path.into(), Change::Names(names));
    }

    /// Applies changes to the durable directory entries, skipping directories that no longer exist.
    fn set_durable_names(&mut self, names: &[(InodeId, String, Option<InodeId>)]) {
        for (dir, name, inode) in names {
            if let Some(Inode::Dir(dir)) = self.inodes.get_mut(dir).map(Arc::make_mut) {
                let before = set_name(&mut dir.durable, name, *inode);
                self.relink(before, *inode);
            }
        }
    }

    /// Updates the link counts when a directory entry changes from inode `before` to inode `now`.
    fn relink(&mut self, before: Option<InodeId>, now: Option<InodeId>) {
        if let Some(now) = now {
            *self.links.entry(now).or_default() += 1;
        }
        if let Some(before) = before {
            let links = self.links.get_mut(&before).expect("the inode had a link");
            *links -= 1;
            if *links == 0 {
                self.links.remove(&before);
                self.nameless.push(before);
            }
        }
    }

    pub fn push(&mut self, path: Arc<str>, change: Change) {
        // `mutate` has counted this operation already.
        let pending = Pending { number: self.pending.next_number, operation: self.operations - 1, path, change };
        self.pending.next_number += 1;
        match &pending.change {
            Change::Page { inode, .. } | Change::Length { inode, .. } => {
                self.pending.content.entry(*inode).or_default().push(pending);
            }
            Change::Names(_) => self.pending.names.push(pending),
        }
    }

    /// Changes that no sync has covered, oldest first.
    pub fn pending(&self) -> Vec<Pending> {
        let content = self.pending.content.values().flatten();
        let mut all: Vec<Pending> = content.chain(&self.pending.names).cloned().collect();
        all.sort_unstable_by_key(|pending| pending.number);
        all
    }

    pub fn pending_count(&self) -> usize {
        self.pending.content.values().map(Vec::len).sum::<usize>() + self.pending.names.len()
    }

    fn check_removable(&self, inode: InodeId, dir: bool) -> io::Result<()> {
        match (&*self.inodes[&inode], dir) {
            (Inode::Dir(found), true) if found.visible.is_empty() => Ok(()),
            (Inode::Dir(_), true) => Err(errno(libc::ENOTEMPTY)),
            (Inode::File(_), true) => Err(errno(libc::ENOTDIR)),
            (Inode::Dir(_), false) => Err(errno(libc::EISDIR)),
            (Inode::File(_), false) => Ok(()),
        }
    }

    fn unname(&mut self, inode: InodeId) {
        if let Inode::File(file) = self.inode_mut(inode) {
            file.named = false;
        }
        self.free_if_unused(inode);
    }

    /// Frees a file's disk space once it has been unlinked and closed, even if the unlink is not durable yet.
    fn free_if_unused(&mut self, inode: InodeId) {
        if let Some(Inode::File(file)) = self.inodes.get(&inode).map(|inode| &**inode)
            && !file.named
            && !self.open.contains_key(&inode)
        {
            self.volumes.0[file.volume].used_bytes -= file.allocated_bytes();
            let Inode::File(file) = self.inode_mut(inode) else { unreachable!("looked at above") };
            file.visible = Content::default();
            file.preallocated_pages = 0;
        }
    }

    /// Frees the inodes that no directory entry refers to. This is the incremental form of [`DiskState::sweep`].
    fn sweep_nameless(&mut self) {
        let mut held_open = Vec::new();
        while let Some(inode) = self.nameless.pop() {
            if self.links.contains_key(&inode) {
                continue; // A directory entry refers to the inode again.
            }
            self.pending.content.remove(&inode);
            if self.open.contains_key(&inode) {
                held_open.push(inode);
            } else if let Some(Inode::Dir(dir)) = self.inodes.remove(&inode).as_deref() {
                dir.visible.values().chain(dir.durable.values()).for_each(|inode| self.relink(Some(*inode), None));
            }
        }
        self.nameless = held_open;
    }

    /// Recomputes all link counts, and frees the inodes that no directory entry refers to.
    fn sweep(&mut self) {
        self.links.clear();
        let mut to_visit = vec![ROOT];
        for pending in &self.pending.names {
            if let Change::Names(names) = &pending.change {
                to_visit.extend(names.iter().filter_map(|name| name.2));
            }
        }
        while let Some(inode) = to_visit.pop() {
            let links = self.links.entry(inode).or_default();
            *links += 1;
            if *links == 1
                && let Some(Inode::Dir(dir)) = self.inodes.get(&inode).map(|inode| &**inode)
            {
                to_visit.extend(dir.visible.values().chain(dir.durable.values()));
            }
        }
        self.pending.content.retain(|inode, _| self.links.contains_key(inode));
        self.inodes.retain(|inode, _| self.links.contains_key(inode) || self.open.contains_key(inode));
        self.nameless = self.inodes.keys().copied().filter(|inode| !self.links.contains_key(inode)).collect();
    }

    /// Simulates a power loss and a reboot. `fates` says how much of each unsynced change survives.
    pub fn lose_power(&mut self, fates: &[Fate]) {
        let pending = self.pending();
        (self.pending.content, self.pending.names) = Default::default();
        self.durably_named = None;
        let applied = with_prerequisites(&pending, |index| fates[index] != Fate::Lost);
        let mut touched = BTreeSet::new();
        let mut survived: BTreeMap<InodeId, BTreeSet<u64>> = BTreeMap::new();
        for ((pending, fate), applied) in pending.iter().zip(fates).zip(applied) {
            match &pending.change {
                Change::Page { inode, index, page, .. } => {
                    touched.insert(*inode);
                    let sectors = fate.sectors();
                    if let (Some(Inode::File(file)), true) =
                        (self.inodes.get_mut(inode).map(Arc::make_mut), sectors != 0)
                    {
                        file.durable.set_sectors(*index, page, sectors);
                        let start = index * PAGE as u64;
                        self.faults.heal(*inode, start..start + PAGE as u64);
                        survived.entry(*inode).or_default().insert(*index);
                    }
                }
                Change::Length { inode, len } => {
                    touched.insert(*inode);
                    if let (Some(Inode::File(file)), true) = (self.inodes.get_mut(inode).map(Arc::make_mut), applied) {
                        file.durable.set_len(*len);
                    }
                }
                Change::Names(names) => {
                    touched.extend(names.iter().map(|name| name.0));
                    if applied {
                        self.set_durable_names(names);
                    }
                }
            }
        }
        self.show_only_durable(&touched);
        for (inode, pages) in survived {
            self.scan_for_marks(inode, &pages);
        }
        self.boot += 1;
        self.faults.uncover_all();
        self.forget_process();
    }

    fn show_only_durable(&mut self, touched: &BTreeSet<InodeId>) {
        for (id, inode) in &mut self.inodes {
            let hidden = matches!(&**inode, Inode::File(file) if !file.named);
            if !hidden && !touched.contains(id) {
                continue; // Without unsynced changes, the visible content is already the durable content.
            }
            match Arc::make_mut(inode) {
                Inode::Dir(dir) => dir.visible = dir.durable.clone(),
                Inode::File(file) => {
                    file.durable.trim();
                    file.visible = file.durable.clone();
                    file.named = true; // Files that have no durable directory entry are freed afterwards.
                }
            }
        }
    }

    pub fn opened(&mut self, inode: InodeId) {
        *self.open.entry(inode).or_default() += 1;
    }

    pub fn closed(&mut self, inode: InodeId) {
        // A handle of a killed process is no longer registered.
        let Some(count) = self.open.get_mut(&inode) else { return };
        *count -= 1;
        if *count == 0 {
            self.open.remove(&inode);
            self.free_if_unused(inode);
        }
    }

    pub fn lock(&mut self, path: &Path, name: &str) -> io::Result<(InodeId, String)> {
        let dir = self.find(path)?;
        match self.child(dir, name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.create(&path.join(name), false)?;
            }
            other => drop(other?),
        }
        let key = (dir, name.to_owned());
        if self.locks.insert(key.clone()) { Ok(key) } else { Err(io::ErrorKind::WouldBlock.into()) }
    }

    pub fn unlock(&mut self, key: &(InodeId, String)) {
        self.locks.remove(key);
    }

    pub fn find(&self, path: &Path) -> io::Result<InodeId> {
        names(path).try_fold(ROOT, |inode, name| self.child(inode, name?))
    }

    fn parent(&self, path: &Path) -> io::Result<(InodeId, String)> {
        let names = components(path)?;
        let (name, parents) = names.split_last().ok_or_else(|| errno(libc::EINVAL))?;
        let parent = parents.iter().try_fold(ROOT, |inode, name| self.child(inode, name))?;
        Ok((parent, name.to_string()))
    }

    fn child(&self, inode: InodeId, name: &str) -> io::Result<InodeId> {
        self.dir(inode)?.visible.get(name).copied().ok_or_else(|| errno(libc::ENOENT))
    }

    fn dir(&self, inode: InodeId) -> io::Result<&Dir> {
        match &*self.inodes[&inode] {
            Inode::Dir(dir) => Ok(dir),
            Inode::File(_) => Err(errno(libc::ENOTDIR)),
        }
    }

    pub fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.check_power()?;
        let entry = |(name, inode): (&String, &InodeId)| DirEntry {
            name: name.clone(),
            is_dir: matches!(*self.inodes[inode], Inode::Dir(_)),
        };
        Ok(self.dir(self.find(path)?)?.visible.iter().map(entry).collect())
    }

    /// The paths of all files with their correct lengths, ignoring injected faults.
    pub fn files(&self) -> Vec<(String, u64)> {
        let mut found = Vec::new();
        let mut to_visit = vec![(String::new(), ROOT)];
        while let Some((path, inode)) = to_visit.pop() {
            match &*self.inodes[&inode] {
                Inode::Dir(dir) => {
                    to_visit.extend(dir.visible.iter().map(|(name, id)| (format!("{path}/{name}"), *id)))
                }
                Inode::File(file) => found.push((path, file.visible.len)),
            }
        }
        found.sort_unstable();
        found
    }

    pub fn is_dir(&self, inode: InodeId) -> bool {
        matches!(*self.inodes[&inode], Inode::Dir(_))
    }

    /// The file with this inode, which must be open or linked.
    pub fn file(&self, inode: InodeId) -> &File {
        match &*self.inodes[&inode] {
            Inode::File(file) => file,
            Inode::Dir(_) => unreachable!("only files are opened"),
        }
    }

    pub fn file_mut(&mut self, inode: InodeId) -> &mut File {
        match self.inode_mut(inode) {
            Inode::File(file) => file,
            Inode::Dir(_) => unreachable!("only files are opened"),
        }
    }

    fn inode_mut(&mut self, inode: InodeId) -> &mut Inode {
        Arc::make_mut(self.inodes.get_mut(&inode).expect("held by a name or a handle"))
    }
}

impl Crash {
    fn strikes(&mut self, number: u64, call: Call, path: &str) -> bool {
        match self {
            Crash::At(planned) => *planned == number,
            Crash::In { call: planned, path_part, skip } => {
                let is_of_kind = *planned == call && path.contains(path_part.as_str());
                let is_due = is_of_kind && *skip == 0;
                *skip -= u64::from(is_of_kind && !is_due);
                is_due
            }
        }
    }
}

impl File {
    pub fn allocated_bytes(&self) -> u64 {
        (self.visible.pages() * PAGE) as u64 + self.unwritten_bytes(0..self.preallocated_pages)
    }

    /// The size of those of these pages that have never been written.
    pub fn unwritten_bytes(&self, pages: std::ops::Range<u64>) -> u64 {
        (pages.filter(|index| self.visible.page(*index).is_none()).count() * PAGE) as u64
    }

    pub fn cache(&mut self, boot: u64) -> &mut BitSet {
        if self.boot != boot {
            self.boot = boot;
            self.cached.clear();
        }
        &mut self.cached
    }
}

/// Sets or removes a directory entry, and returns the inode that it referred to before.
fn set_name(names: &mut BTreeMap<String, InodeId>, name: &str, inode: Option<InodeId>) -> Option<InodeId> {
    match inode {
        Some(inode) => names.insert(name.to_owned(), inode),
        None => names.remove(name),
    }
}

pub fn path_text(path: &Path) -> io::Result<Arc<str>> {
    let mut text = String::with_capacity(path.as_os_str().len() + 1);
    for name in names(path) {
        text.push('/');
        text.push_str(name?);
    }
    if text.is_empty() {
        text.push('/');
    }
    Ok(text.into())
}

pub fn components(path: &Path) -> io::Result<Vec<&str>> {
    names(path).collect()
}

/// Splits a path into its components. A relative path starts at the root directory.
fn names(path: &Path) -> impl Iterator<Item = io::Result<&str>> {
    path.components().filter_map(|component| match component {
        Component::RootDir | Component::CurDir => None,
        Component::Normal(name) => Some(match name.to_str() {
            Some(name) if name.contains('\0') => Err(errno(libc::EINVAL)),
            Some(name) if name.len() > NAME_BYTES_MAX => Err(errno(libc::ENAMETOOLONG)),
            Some(name) => Ok(name),
            None => Err(errno(libc::EINVAL)),
        }),
        Component::ParentDir | Component::Prefix(_) => Some(Err(errno(libc::EINVAL))),
    })
}

pub fn errno(number: i32) -> io::Error {
    io::Error::from_raw_os_error(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_incremental_sweep_drops_the_same_inodes_as_the_full_sweep() {
        let mut rng = SeededRng::new(1);
        let mut state = DiskState::new(1);
        let dirs = ["/a", "/b", "/a/c"].map(Path::new);
        let mut open = Vec::new();
        for _ in 0..40_000 {
            let mut path = || rng.pick(&dirs).join(*rng.pick(&["c", "x", "y", "z"]));
            let (path, other) = (path(), path());
            let dir = *rng.pick(&dirs);
            // Many of these random calls fail, which is fine: they then change nothing.
            match rng.index(12) {
                0 => drop(state.create(dir, true)),
                1 => drop(state.create(&path, true)),
                2 => drop(state.remove(dir, true)),
                3..5 => drop(state.create(&path, false)),
                5..7 => drop(state.remove(&path, false)),
                7 => drop(state.rename(&path, &other)),
                8 => {
                    if let Ok(inode) = state.find(&path)
                        && !state.is_dir(inode)
                    {
                        state.opened(inode);
                        open.push(inode);
                        state.set_len(inode, &"x".into(), rng.in_range(0..9_000)).expect("a file");
                    }
                }
                9 if !open.is_empty() => state.closed(open.swap_remove(rng.index(open.len()))),
                _ => {
                    if state.sync_dir(if rng.happens(0.3) { Path::new("/") } else { dir }).is_ok() {
                        let mut looked_through = state.clone();
                        looked_through.sweep();
                        assert_eq!(state.links, looked_through.links);
                        assert!(state.inodes.keys().eq(looked_through.inodes.keys()));
                        assert!(state.pending.content.keys().eq(looked_through.pending.content.keys()));
                    }
                }
            }
        }
        assert!(state.next_inode > 1_000, "{} were made", state.next_inode);
    }
}
