//! The `scrub-position` file of a log directory, with which the scrubber goes on after a restart. It is overwritten in place
//! and never synced, so it needs no free space. Without an intact one, a new pass begins.
use std::io::{self, ErrorKind, IoSlice};
use std::path::Path;

use env::disk::read_file;
use env::{Disk, OpenOptions};
use record::Offset;

use crate::log_dir_layout::SCRUB_POSITION;

/// How far a pass has come. It visits the logs in the order of their ids.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct ScrubPosition {
    pub began_ms: i64,
    pub read_bytes: u64,
    /// It is 0 before the first log.
    pub log_id: u64,
    pub offset: Offset,
    /// Where that log ended when the pass reached it. A pass that followed the appends might never end.
    pub end: Offset,
}

const FILE_BYTES_MAX: u64 = 512;

impl ScrubPosition {
    pub fn start(began_ms: i64) -> Self {
        Self { began_ms, read_bytes: 0, log_id: 0, offset: Offset::ZERO, end: Offset::ZERO }
    }

    pub fn read(disk: &dyn Disk, directory: &Path) -> Option<Self> {
        Self::decode(&read_file(disk, &directory.join(SCRUB_POSITION), FILE_BYTES_MAX).ok()?)
    }

    pub fn write(&self, disk: &dyn Disk, directory: &Path) -> io::Result<()> {
        let path = directory.join(SCRUB_POSITION);
        let file = match disk.open(&path, OpenOptions::WRITE) {
            Err(error) if error.kind() == ErrorKind::NotFound => disk.open(&path, OpenOptions::CREATE_NEW)?,
            opened => opened?,
        };

        let line = self.encode();
        if file.len()? > line.len() as u64 {
            file.set_len(line.len() as u64)?;
        }
        file.write_all_at(&[IoSlice::new(line.as_bytes())], 0)
    }

    fn encode(&self) -> String {
        let Self { began_ms, read_bytes, log_id, offset, end } = self;
        let fields = format!("{began_ms:016x} {read_bytes:016x} {log_id:016x} {:016x} {:016x}", offset.0, end.0);
        format!("{fields} {:08x}\n", record::crc32c(fields.as_bytes()))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = std::str::from_utf8(bytes).ok()?.split(' ');
        let mut next = || u64::from_str_radix(fields.next()?, 16).ok();
        let position = Self {
            began_ms: next()? as i64,
            read_bytes: next()?,
            log_id: next()?,
            offset: Offset(next()? as i64),
            end: Offset(next()? as i64),
        };
        (position.encode().as_bytes() == bytes).then_some(position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_with_any_flipped_bit_or_without_its_end_is_ignored() {
        let position =
            ScrubPosition { began_ms: 1 << 40, read_bytes: 77, log_id: 3, offset: Offset(5), end: Offset(9) };
        let bytes = position.encode().into_bytes();
        assert_eq!(ScrubPosition::decode(&bytes), Some(position));

        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(ScrubPosition::decode(&flipped), None, "bit {bit}");
            assert_eq!(ScrubPosition::decode(&bytes[..bit / 8]), None, "bit {bit}");
        }
    }
}
