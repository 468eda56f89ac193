//! Brings the inodes of many segment files into the kernel's cache, on several threads. After a reboot, recovery would
//! otherwise wait for the disk once or twice for each log. Nothing waits for these threads, or depends on them.
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::{Disk, Env, Next, Worker};

use crate::checkpoint::CheckpointEntry;
use crate::log_dir_layout::log_dir_name;
use crate::segment::{FileKind, file_name};

const FILES_PER_THREAD_MIN: usize = 512;
const THREADS_MAX: usize = 16;
/// This bounds the memory of the paths.
const FILES_MAX: usize = 50_000;

pub(super) fn prefetch_inodes(env: &Env, root: &Path, entries: &[CheckpointEntry]) {
    let segments = entries.iter().flat_map(|entry| entry.segments.iter().map(move |summary| (entry, summary)));
    let files: Vec<_> = segments.filter(|(_, summary)| summary.size_bytes > 0).take(FILES_MAX).collect();
    let threads = (files.len() / FILES_PER_THREAD_MIN).min(THREADS_MAX);
    if threads == 0 {
        return;
    }

    for share in files.chunks(files.len().div_ceil(threads)) {
        let paths = share.iter().map(|(entry, summary)| {
            let name = file_name(summary.base_offset, summary.generation, FileKind::Log);
            root.join(log_dir_name(&entry.name, entry.log_id)).join(name)
        });
        env.spawn.worker("prefetch", Box::new(InodePrefetch { disk: env.disk.clone(), paths: paths.collect() }));
    }
}

struct InodePrefetch {
    disk: Arc<dyn Disk>,
    paths: Vec<PathBuf>,
}

impl Worker for InodePrefetch {
    fn step(&mut self) -> Next {
        for path in &self.paths {
            // Recovery looks at each file itself, and reports what is wrong.
            let _ = self.disk.status(path);
        }
        Next::Stop
    }
}
