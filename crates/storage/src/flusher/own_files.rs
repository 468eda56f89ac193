//! Notices that another program has removed or truncated the files without which the directory cannot start: the journal,
//! the checkpoints and `meta.properties`. The running process has all that they held, and writes them again.
use std::io::{self, ErrorKind};
use std::sync::atomic::Ordering;

use env::OpenOptions;
use env::disk::{read_file, replace_file};

use super::Flusher;
use crate::LogDir;
use crate::journal::restoration::has_lost;
use crate::log_dir_layout::{CHECKPOINTS, META};

const META_BYTES_MAX: u64 = 64 << 10;

impl LogDir {
    /// The health notice while such a file is lost and cannot be written again.
    pub fn lost_files_notice(&self) -> Option<String> {
        let shared = self.shared();
        let is_failing =
            shared.lacks_own_file.load(Ordering::Relaxed) || shared.lacks_journal_file.load(Ordering::Relaxed);
        (is_failing && shared.takes_appends()).then(|| self.describe_lost_files())
    }

    pub fn describe_lost_files(&self) -> String {
        format!(
            "files that a start needs were removed from {}; keep this node running until it has written them again, \
             which needs free space there",
            self.path().display()
        )
    }
}

impl Flusher {
    pub(super) fn check_own_files(&mut self) {
        let shared = self.shared.clone();
        let meta = read_file(&*shared.env.disk, &shared.path.join(META), META_BYTES_MAX);
        let lacks_meta = meta.as_ref().map_or_else(|error| error.kind() == ErrorKind::NotFound, Vec::is_empty);
        if lacks_meta && shared.is_taken_away() {
            return;
        }
        if let Some(content) = meta.ok().filter(|_| !lacks_meta) {
            // If the path leads to another log directory now, the files there are not ours to replace.
            if !String::from_utf8_lossy(&content).contains(&self.properties.directory_id.to_string()) {
                return;
            }
            self.meta_content = content;
        }

        if shared.lost_journal_file().is_some() {
            shared.restores_journal.store(true, Ordering::Release);
            shared.wake_committer();
        }
        let restored = self.restore_checkpoints().and_then(|()| if lacks_meta { self.restore_meta() } else { Ok(()) });
        let had_failed = shared.lacks_own_file.swap(restored.is_err(), Ordering::Relaxed);
        if let (Err(error), false) = (restored, had_failed) {
            tracing::warn!(directory = %shared.path.display(), "a removed file cannot be written again: {error}");
        }
    }

    fn restore_meta(&self) -> io::Result<()> {
        let path = self.shared.path.join(META);
        replace_file(&*self.shared.env.disk, &path, &self.meta_content)?;
        tracing::warn!(path = %path.display(), "this file was removed, and has been written again");
        Ok(())
    }

    fn restore_checkpoints(&mut self) -> io::Result<()> {
        let disk = &*self.shared.env.disk;
        for (index, name) in CHECKPOINTS.into_iter().enumerate() {
            let path = self.shared.path.join(name);
            let file = &mut self.checkpoints.files[index];
            if has_lost(disk, &path, &**file, 0) {
                let mut content = vec![0; file.len()? as usize];
                let read = file.read_at(&mut content, 0)?;
                replace_file(disk, &path, &content[..read])?;
                *file = disk.open(&path, OpenOptions::WRITE)?;
                self.checkpoint_allocated_bytes = 0;
                tracing::warn!(path = %path.display(), "this file was removed, and has been written again");
            }

            // The next checkpoint goes to an emptied file, so that the other one stays valid meanwhile.
            if self.checkpointing.is_none() && file.is_empty()? {
                self.checkpoints.older = index;
                self.checkpoint_allocated_bytes = 0;
                self.shared.want_checkpoint();
            }
        }
        Ok(())
    }
}
