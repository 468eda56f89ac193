//! Errors of segment files, with the file, the position and the cause.

use std::path::PathBuf;
use std::{fmt, io};

use env::disk::is_exhausted;
use record::{BatchError, CompressionError, LeaderEpoch, Offset, RecordError};

#[derive(Debug)]
pub struct SegmentError {
    pub path: PathBuf,
    /// The byte position of the fault in the file, if it is known.
    pub position: Option<u64>,
    pub fault: Fault,
}

#[derive(Debug)]
pub enum Fault {
    /// There is no valid batch header where a batch must begin.
    Batch(BatchError),
    /// The batch cannot be decompressed.
    Compression(CompressionError),
    /// The batch's CRC does not match its content.
    Crc { stored: u32, computed: u32 },
    /// The batch's leader epoch differs from the one in the leader epoch cache.
    Epoch { expected: LeaderEpoch, found: LeaderEpoch },
    /// A disk operation failed.
    Io(io::Error),
    /// The batch's offsets overlap those of its neighbours, or its last offset is below its base offset.
    Offsets { expected_min: Offset, base: Offset, last: Offset },
    /// The file begins with an intact batch that is not the segment's first one.
    OtherFile,
    /// The batch only stands in for records that the source of this log could not read.
    Placeholder,
    /// The batch's records cannot be parsed.
    Records(RecordError),
}

/// Whether the device has failed to deliver the bytes (`EIO`), as it does for a bad sector.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    const EIO: i32 = 5;
    error.raw_os_error() == Some(EIO)
}

impl SegmentError {
    /// The kind of I/O error, or `None` if the fault is damaged data.
    pub fn io_kind(&self) -> Option<io::ErrorKind> {
        match &self.fault {
            Fault::Io(error) => Some(error.kind()),
            _ => None,
        }
    }

    /// Whether the file or its directory does not exist.
    pub fn is_missing(&self) -> bool {
        self.io_kind() == Some(io::ErrorKind::NotFound)
    }

    /// Whether disk space or file descriptors ran out, so that a later retry may succeed.
    pub fn is_out_of_space(&self) -> bool {
        matches!(&self.fault, Fault::Io(error) if is_exhausted(error))
    }

    /// The underlying I/O error, if there is one.
    pub fn io(&self) -> Option<&std::io::Error> {
        if let Fault::Io(error) = &self.fault { Some(error) } else { None }
    }

    /// Whether the file's content is invalid, as opposed to an I/O error.
    pub fn is_damage(&self) -> bool {
        !matches!(self.fault, Fault::Io(_))
    }
}

impl fmt::Display for SegmentError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.path.display())?;
        if let Some(position) = self.position {
            write!(f, " at {position}")?;
        }
        write!(f, ": {}", self.fault)
    }
}

impl std::error::Error for SegmentError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match &self.fault {
            Fault::Io(error) => Some(error),
            _ => None,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Batch(error) => error.fmt(f),
            Fault::Compression(error) => error.fmt(f),
            Fault::Crc { stored, computed } => write!(f, "checksum {computed:08x} instead of {stored:08x}"),
            Fault::Epoch { expected, found } => write!(f, "leader epoch {found} instead of {expected}"),
            Fault::Io(error) => error.fmt(f),
            Fault::Offsets { expected_min, base, last } => {
                write!(f, "a batch with the offsets {base} to {last} does not fit where {expected_min} is expected")
            }
            Fault::OtherFile => f.write_str("the file belongs to another log, or was compacted at another time"),
            Fault::Placeholder => f.write_str("a placeholder for records that could not be copied"),
            Fault::Records(error) => error.fmt(f),
        }
    }
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Fault {
        Fault::Io(error)
    }
}

impl From<BatchError> for Fault {
    fn from(error: BatchError) -> Fault {
        Fault::Batch(error)
    }
}

impl From<CompressionError> for Fault {
    fn from(error: CompressionError) -> Fault {
        Fault::Compression(error)
    }
}

impl From<RecordError> for Fault {
    fn from(error: RecordError) -> Fault {
        Fault::Records(error)
    }
}
