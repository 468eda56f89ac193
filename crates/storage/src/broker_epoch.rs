//! The `broker-epoch` file of a log directory, and the position of its journal. With these a broker proves to the
//! controller that this is the disk it last ran on, and not an older copy. Kafka's `.kafka_cleanshutdown` serves the
//! same purpose, but is written only at a clean shutdown; here a crash loses nothing.
use std::io::{self, IoSlice};
use std::path::Path;

use env::disk::{is_exhausted, read_file, replace_file};
use env::{Disk, OpenOptions};

use crate::log_dir_shared_state::Ticket;
use crate::{LogDir, log_dir_layout};

const FILE_BYTES_MAX: u64 = 256;

/// The broker registration under which a log directory was last used.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct BrokerEpoch {
    pub epoch: i64,
    /// Whether the broker had logs with `durability=relaxed`, which acknowledge appends before the fsync.
    pub has_relaxed_logs: bool,
}

impl BrokerEpoch {
    /// Returns `None` if the file of this log directory is missing or unreadable.
    pub(crate) fn read(disk: &dyn Disk, directory: &Path) -> Option<BrokerEpoch> {
        let bytes = read_file(disk, &directory.join(log_dir_layout::BROKER_EPOCH), FILE_BYTES_MAX).ok()?;
        BrokerEpoch::parse(str::from_utf8(&bytes).ok()?)
    }

    pub(crate) fn write(self, disk: &dyn Disk, directory: &Path) -> io::Result<()> {
        let text = format!("epoch={}\nrelaxed={}\n", self.epoch, self.has_relaxed_logs);
        let path = directory.join(log_dir_layout::BROKER_EPOCH);
        match replace_file(disk, &path, text.as_bytes()) {
            Err(error) if is_exhausted(&error) => overwrite(disk, &path, text).map_err(|_| error),
            replaced => replaced,
        }
    }

    /// Withdraws the proof that the directory's logs are complete, until the broker has registered again.
    pub(crate) fn revoke(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
        Self::read(disk, directory).map_or(Ok(()), |noted| Self { epoch: -1, ..noted }.write(disk, directory))
    }

    fn parse(text: &str) -> Option<BrokerEpoch> {
        let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key));
        Some(BrokerEpoch { epoch: value("epoch=")?.parse().ok()?, has_relaxed_logs: value("relaxed=")?.parse().ok()? })
    }
}

/// Writes the file in place, which needs no space. Its single sector cannot be torn, and if a crash loses the new
/// length, the text lacks only its last line break or does not parse.
fn overwrite(disk: &dyn Disk, path: &Path, text: String) -> io::Result<()> {
    let file = disk.open(path, OpenOptions::WRITE)?;
    let old_len = file.len()?.min(FILE_BYTES_MAX) as usize;
    let mut bytes = text.into_bytes();
    bytes.resize(bytes.len().max(old_len), b'\n');

    file.write_all_at(&[IoSlice::new(&bytes)], 0)?;
    file.sync_data()
}

impl LogDir {
    /// Reads the `broker-epoch` file (blocking). Returns `None` if it is missing or unreadable.
    pub fn read_broker_epoch(&self) -> Option<BrokerEpoch> {
        BrokerEpoch::read(&*self.shared().env.disk, self.path())
    }

    /// Replaces the `broker-epoch` file on the disk reader thread. Calls take effect in order.
    pub fn write_broker_epoch(&self, epoch: BrokerEpoch) -> Ticket<io::Result<()>> {
        let (disk, path) = (self.shared().env.disk.clone(), self.shared().path.clone());
        self.shared().read_later(move || epoch.write(&*disk, &path))
    }

    /// The number of the next group commit to the journal (write-ahead log). All earlier commits are durable, so this
    /// number is never lower after a restart.
    pub fn journal_position(&self) -> u64 {
        self.shared().journal.lock().published.number
    }
}
