//! Counts checkpoints, recycled journal files, and created and removed segments by observing the calls to the simulated
//! disk.
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use env::sim::Disk;
use env::sim::disk::Call;

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct DiskActivity {
    pub checkpoints: u64,
    pub journal_files_recycled: u64,
    pub segments_made: u64,
    pub segments_removed: u64,
    /// Segments written by compaction, including those of `__consumer_offsets`. Their file names have a generation
    /// number.
    pub segments_compacted: u64,
    pub syncs: u64,
    pub written: u64,
}

#[derive(Clone, Default)]
pub struct DiskObserver {
    state: Arc<Mutex<ObserverState>>,
}

#[derive(Default)]
struct ObserverState {
    observed: DiskActivity,
    /// How often each journal file has become the active one, by path.
    journal_files: BTreeMap<String, u64>,
    /// The active journal file of each log directory.
    journal_file_now: BTreeMap<String, String>,
}

impl DiskObserver {
    pub fn watch(&self, disk: &Disk) {
        let state = self.state.clone();
        disk.observe(move |call, path| state.lock().unwrap_or_else(PoisonError::into_inner).note(call, path));
    }

    pub fn observed(&self) -> DiskActivity {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).observed
    }
}

impl ObserverState {
    fn note(&mut self, call: Call, path: &str) {
        let observed = &mut self.observed;
        let name = path.rsplit('/').next().unwrap_or_default();
        match call {
            Call::SyncData => {
                observed.syncs += 1;
                observed.checkpoints += u64::from(name.starts_with("checkpoint-"));
            }
            Call::Write => {
                observed.written += 1;
                let Some((directory, _)) = path.split_once("/lane/") else { return };
                let now = self.journal_file_now.get(directory);
                if now.is_none_or(|now| now != path) {
                    // The journal switches to another file. A file that was active before is being recycled.
                    let times = self.journal_files.entry(path.to_owned()).or_default();
                    *times += 1;
                    observed.journal_files_recycled += u64::from(*times > 1);
                    self.journal_file_now.insert(directory.to_owned(), path.to_owned());
                }
            }
            Call::CreateFile => {
                observed.segments_made += u64::from(name.ends_with(".log"));
                observed.segments_compacted += u64::from(name.ends_with(".log") && name.matches('.').count() == 2);
            }
            Call::RemoveFile => observed.segments_removed += u64::from(name.ends_with(".log")),
            _ => {}
        }
    }
}
