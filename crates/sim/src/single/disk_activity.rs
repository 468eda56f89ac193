//! Counts what the broker does on its disk: checkpoints, recycled files of the journal, new and removed segments.
//! Watches the calls of the disk, and does not ask the broker.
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
    /// Segments that a compaction wrote, of `__consumer_offsets` too: their names have a generation.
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
    /// How often writing has moved on to each file of the journal, by path.
    journal_files: BTreeMap<String, u64>,
    /// The file that is being written, by log directory.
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
                    // Writing moves on to another file. If it was there before, the file is recycled.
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
