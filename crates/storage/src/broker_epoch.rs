//! The file `broker-epoch` of a log directory, and the position of its journal. With them a broker shows the controller
//! that this is the disk that it last ran on, and no older copy. Kafka's `.kafka_cleanshutdown` serves the same purpose,
//! but is written only at a clean stop: here a crash loses nothing.
use std::io;

use env::disk::{read_file, replace_file};

use crate::context::Ticket;
use crate::{LogDir, layout};

const FILE_BYTES_MAX: u64 = 256;

/// The registration under which a broker last used a directory.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct BrokerEpoch {
    pub epoch: i64,
    /// The broker had logs with `durability=relaxed`.
    pub has_relaxed_logs: bool,
}

impl BrokerEpoch {
    fn parse(text: &str) -> Option<BrokerEpoch> {
        let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key));
        Some(BrokerEpoch { epoch: value("epoch=")?.parse().ok()?, has_relaxed_logs: value("relaxed=")?.parse().ok()? })
    }
}

impl LogDir {
    /// Reads the file, and blocks. `None` if it is missing or cannot be read.
    pub fn read_broker_epoch(&self) -> Option<BrokerEpoch> {
        let bytes =
            read_file(&*self.shared().env.disk, &self.path().join(layout::BROKER_EPOCH), FILE_BYTES_MAX).ok()?;
        BrokerEpoch::parse(str::from_utf8(&bytes).ok()?)
    }

    /// Replaces the file on the reader's thread. Several calls take effect in their order.
    pub fn write_broker_epoch(&self, BrokerEpoch { epoch, has_relaxed_logs }: BrokerEpoch) -> Ticket<io::Result<()>> {
        let (disk, path) = (self.shared().env.disk.clone(), self.path().join(layout::BROKER_EPOCH));
        let text = format!("epoch={epoch}\nrelaxed={has_relaxed_logs}\n");
        self.shared().read_later(move || replace_file(&*disk, &path, text.as_bytes()))
    }

    /// The number of the journal's next commit; all before it are durable. No later start finds a lower one on this disk.
    pub fn journal_position(&self) -> u64 {
        self.shared().journal.lock().published.number
    }
}
