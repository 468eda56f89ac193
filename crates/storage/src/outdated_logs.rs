//! The old logs of replicas that are copied again because they have missed tombstones. Each is a directory in
//! `set-aside/` with the file `outdated`, and raises no alarm, since the leader had all that matters of it. The owner of
//! the log directory decides when it is deleted, or becomes an ordinary backup.
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use env::Disk;
use env::disk::{read_file, replace_file};
use env::sync::Mutex;
use record::{LeaderEpoch, Offset, TopicId, crc32c};

use crate::log_dir::LogDir;

const MARKER: &str = "outdated";
const MARKER_BYTES: usize = 36;

#[derive(Clone, Copy, Debug)]
pub struct OutdatedLog {
    pub topic_id: TopicId,
    pub partition: i32,
    /// The log did not diverge from that of this epoch's leader.
    pub leader_epoch: LeaderEpoch,
    pub log_end: Offset,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Verdict {
    Delete,
    Keep,
    /// The partition may have lost records that the log has, so the log becomes a backup for the operator.
    Report,
}

/// The outdated logs of one log directory, by their paths. No other lock is taken under this one.
#[derive(Default)]
pub(crate) struct OutdatedLogs(Mutex<BTreeMap<PathBuf, (OutdatedLog, Verdict)>>);

impl LogDir {
    pub fn has_outdated_logs(&self) -> bool {
        !self.shared().set_aside.outdated.is_empty()
    }

    /// Asks `judge` about each outdated log that is still kept. The flusher carries the verdicts out.
    pub fn judge_outdated_logs(&self, judge: &dyn Fn(&OutdatedLog) -> Verdict) {
        let all = &self.shared().set_aside.outdated.0;
        let listed = all.lock().clone();
        for (path, (log, _)) in listed.into_iter().filter(|(_, (_, verdict))| *verdict == Verdict::Keep) {
            let verdict = judge(&log);
            if verdict != Verdict::Keep {
                all.lock().entry(path).and_modify(|entry| entry.1 = verdict);
                self.shared().wake_flusher();
            }
        }
    }
}

impl OutdatedLog {
    /// Marks the directory before the log is moved there. Without the marker it is an ordinary backup.
    pub(crate) fn mark(&self, disk: &dyn Disk, directory: &Path) {
        let mut bytes = self.topic_id.0.to_vec();
        bytes.put_i32(self.partition);
        bytes.put_i32(self.leader_epoch.0);
        bytes.put_i64(self.log_end.0);
        bytes.put_u32(crc32c(&bytes));
        assert_eq!(bytes.len(), MARKER_BYTES);

        if let Err(error) = replace_file(disk, &directory.join(MARKER), &bytes) {
            tracing::warn!(kept_in = %directory.display(), %error, "an outdated log cannot be marked as such");
        }
    }

    fn read(disk: &dyn Disk, directory: &Path) -> Option<Self> {
        let bytes = read_file(disk, &directory.join(MARKER), MARKER_BYTES as u64).ok()?;
        let (content, checksum) = bytes.split_last_chunk()?;
        if bytes.len() != MARKER_BYTES || crc32c(content) != u32::from_be_bytes(*checksum) {
            return None;
        }

        let (topic_id, mut fields) = content.split_first_chunk()?;
        Some(Self {
            topic_id: TopicId(*topic_id),
            partition: fields.get_i32(),
            leader_epoch: LeaderEpoch(fields.get_i32()),
            log_end: Offset(fields.get_i64()),
        })
    }
}

impl OutdatedLogs {
    /// Lists a directory of `set-aside/` if it has an intact marker, and returns whether it has.
    pub fn add_if_marked(&self, disk: &dyn Disk, directory: &Path) -> bool {
        let found = OutdatedLog::read(disk, directory);
        self.0.lock().extend(found.map(|log| (directory.to_owned(), (log, Verdict::Keep))));
        found.is_some()
    }

    pub fn contains(&self, directory: &Path) -> bool {
        self.0.lock().contains_key(directory)
    }

    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Returns a log that is no longer to be kept.
    pub fn next_due(&self) -> Option<(PathBuf, Verdict)> {
        let all = self.0.lock();
        let (directory, (_, verdict)) = all.iter().find(|(_, (_, verdict))| *verdict != Verdict::Keep)?;
        Some((directory.clone(), *verdict))
    }

    /// Removes one file of a log that is due. Returns true if its directory has become an ordinary backup.
    pub fn advance(&self, disk: &dyn Disk, directory: &Path, verdict: Verdict) -> bool {
        let is_done = match verdict {
            Verdict::Delete => remove_next_file(disk, directory),
            Verdict::Keep => unreachable!("the log is due"),
            Verdict::Report => disk.remove_file(&directory.join(MARKER)).map(|()| true),
        };
        let is_backup = match is_done {
            Ok(false) => return false,
            Ok(true) => verdict == Verdict::Report,
            Err(error) if error.kind() == ErrorKind::NotFound => disk.read_dir(directory).is_ok(),
            Err(error) => {
                tracing::warn!(kept_in = %directory.display(), %error, "a file of an outdated log cannot be removed");
                true
            }
        };
        self.0.lock().remove(directory);
        is_backup
    }
}

/// Returns whether the directory is gone. The marker goes last, so that a crash leaves no records that look like a backup.
fn remove_next_file(disk: &dyn Disk, directory: &Path) -> io::Result<bool> {
    if let Some(entry) = disk.read_dir(directory)?.iter().find(|entry| entry.name != MARKER) {
        disk.remove_file(&directory.join(&entry.name))?;
        return Ok(false);
    }

    disk.sync_dir(directory)?;
    disk.remove_file(&directory.join(MARKER))?;
    disk.remove_dir(directory)?;
    tracing::info!(directory = %directory.display(), "an outdated log was deleted, since it is no longer needed");
    Ok(true)
}
