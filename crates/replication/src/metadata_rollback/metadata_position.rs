//! Tells whether the metadata log still has the history that a broker has applied in its last run.
use std::fmt;
use std::sync::Arc;

use protocol::Uuid;
use record::{Offset, TopicId};

/// This node's copy of the metadata log.
#[derive(Clone)]
pub struct LocalMetadataLog {
    /// A new disk, `ottla quorum rejoin` and `ottla quorum recover` change this id.
    pub directory_id: Uuid,
    /// The log end offset that this process has found on the disk.
    pub recovered_end: Offset,
    /// Reads the CRC of the batch that has the last offset below the given one (blocking).
    pub crc_before: Arc<dyn Fn(Offset) -> Option<u32> + Send + Sync>,
}

/// The end of a batch in one history of the metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct MetadataPosition {
    pub offset: Offset,
    crc: Option<u32>,
    directory_id: Uuid,
}

impl LocalMetadataLog {
    /// This reads the log, and so blocks.
    pub(super) fn position_at(&self, offset: Offset) -> MetadataPosition {
        MetadataPosition { offset, crc: (self.crc_before)(offset), directory_id: self.directory_id }
    }

    /// Whether a snapshot has replaced the log that this process found on the disk (blocking).
    pub(super) fn is_replaced(&self) -> bool {
        (self.crc_before)(self.recovered_end).is_none()
    }

    /// The log must have caught up with the quorum (blocking). If it lacks the batch, which a snapshot may have replaced,
    /// only an unbroken copy vouches for it.
    pub(super) fn continues(&self, applied: &MetadataPosition) -> bool {
        match applied.crc.zip((self.crc_before)(applied.offset)) {
            Some((recorded, found)) => recorded == found,
            None => applied.directory_id == self.directory_id && applied.offset <= self.recovered_end,
        }
    }
}

impl MetadataPosition {
    pub fn parse(offset: &str, crc: &str, directory_id: &str) -> Option<Self> {
        Some(Self {
            offset: Offset(offset.parse().ok().filter(|offset| *offset >= 0)?),
            crc: crc.parse().ok(),
            directory_id: Uuid(directory_id.parse::<TopicId>().ok()?.0),
        })
    }
}

impl fmt::Display for MetadataPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.offset, self.crc.map_or(-1, i64::from), self.directory_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(id: u8, recovered_end: i64, crc: Option<u32>) -> LocalMetadataLog {
        LocalMetadataLog {
            directory_id: Uuid([id; 16]),
            recovered_end: Offset(recovered_end),
            crc_before: Arc::new(move |_| crc),
        }
    }

    #[test]
    fn the_batch_decides_and_without_it_only_an_unbroken_copy_continues() {
        let applied = log(1, 0, Some(7)).position_at(Offset(100));
        for (case, found, continues) in [
            ("a lost copy that was fetched again", log(2, 0, Some(7)), true),
            ("an older copy that has grown past the position", log(1, 500, Some(8)), false),
            ("a snapshot", log(1, 500, None), true),
            ("an older copy", log(1, 99, None), false),
            ("a recovered log", log(2, 1 << 32, None), false),
        ] {
            assert_eq!(found.continues(&applied), continues, "{case}");
        }
    }
}
