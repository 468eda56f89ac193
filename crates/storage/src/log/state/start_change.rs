//! The changes of a log's two start offsets: that of the partition, and that of the records on this disk. The running
//! log and the replay of the journal apply them with the same function, and so reach the same state.
use record::Offset;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum StartChange {
    /// The records below this offset leave the disk, since the bucket has them. A log that is not tiered ignores it.
    Local(Offset),
    /// The records below this offset are deleted from the partition.
    Partition(Offset),
    /// The log becomes tiered, or ceases to be. In the latter case its local start becomes the partition's.
    Tiered(bool),
}

impl StartChange {
    /// Returns the local start and the tiered start after the change. The latter is `None` unless the log is tiered.
    pub fn apply(self, local: Offset, tiered: Option<Offset>) -> (Offset, Option<Offset>) {
        match self {
            StartChange::Local(to) => (tiered.map_or(local, |_| local.max(to)), tiered),
            StartChange::Partition(to) => (local.max(to), tiered.map(|start| start.max(to))),
            StartChange::Tiered(is_tiered) => (local, is_tiered.then(|| tiered.unwrap_or(local))),
        }
    }

    /// The offset below which the change deletes records.
    pub fn deletes_below(self) -> Offset {
        match self {
            StartChange::Local(to) | StartChange::Partition(to) => to,
            StartChange::Tiered(_) => Offset::ZERO,
        }
    }
}
