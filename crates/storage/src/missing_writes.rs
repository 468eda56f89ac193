//! The direct writes that recovery has not found in their segments, and the file `missing-writes` that lists them. The log
//! has never seen their batches, so only the journal's checksum can tell whether a file that is put back has them. The
//! next checkpoints discard that checksum.
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::Path;

use env::Disk;
use env::disk::{read_file, replace_file};
use record::Offset;

use crate::journal::record::Fields;
use crate::log_dir_layout::MISSING_WRITES;
use crate::log_dir_shared_state::LogDirContext;

/// This is enough for two million writes.
const FILE_BYTES_MAX: u64 = 80 << 20;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct MissingWrite {
    pub offsets: Range<Offset>,
    pub position: u32,
    pub size_bytes: u32,
    pub crc: u32,
    /// Whether the file was another log's before recovery overwrote its first batch.
    pub is_in_other_file: bool,
}

/// The writes by their log ids and first offsets.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct MissingWrites(pub BTreeMap<(u64, Offset), MissingWrite>);

impl MissingWrites {
    /// A file that cannot be read counts as empty.
    pub fn read(disk: &dyn Disk, directory: &Path) -> Self {
        let decoded = match read_file(disk, &directory.join(MISSING_WRITES), FILE_BYTES_MAX) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Self::default(),
            bytes => bytes.ok().and_then(|bytes| Self::decode(&bytes)),
        };
        if decoded.is_none() {
            tracing::warn!(directory = %directory.display(), "the file missing-writes is damaged, and is ignored");
        }
        decoded.unwrap_or_default()
    }

    /// A full disk must not stop the start, so after an error each checkpoint tries again.
    pub fn write(self, shared: &LogDirContext) {
        let mut bytes = Vec::new();
        for ((log_id, _), write) in &self.0 {
            bytes.extend(log_id.to_be_bytes());
            bytes.extend([write.offsets.start, write.offsets.end].iter().flat_map(|it| it.0.to_be_bytes()));
            bytes.extend([write.position, write.size_bytes, write.crc].iter().flat_map(|it| it.to_be_bytes()));
            bytes.push(write.is_in_other_file.into());
        }
        bytes.extend(record::crc32c(&bytes).to_be_bytes());

        if let Err(error) = replace_file(&*shared.env.disk, &shared.path.join(MISSING_WRITES), &bytes) {
            tracing::warn!(directory = %shared.path.display(), %error, "the file missing-writes cannot be written");
            *shared.unsaved_missing_writes.lock() = Some(self);
        }
    }

    pub fn of_log(&self, log_id: u64) -> impl Iterator<Item = &MissingWrite> {
        self.0.range((log_id, Offset(i64::MIN))..=(log_id, Offset(i64::MAX))).map(|(_, write)| write)
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (content, crc) = bytes.split_last_chunk()?;
        let mut fields = (record::crc32c(content) == u32::from_be_bytes(*crc)).then_some(Fields(content))?;

        let mut writes = BTreeMap::new();
        while let Some(log_id) = fields.u64() {
            let write = MissingWrite {
                offsets: fields.offset()?..fields.offset()?,
                position: fields.u32()?,
                size_bytes: fields.u32()?,
                crc: fields.u32()?,
                is_in_other_file: fields.u8()? == 1,
            };
            writes.insert((log_id, write.offsets.start), write);
        }
        Some(Self(writes))
    }
}
