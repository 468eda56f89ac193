//! The health of brokers' disks, as carried in Ottla's tagged fields: brokers report it in BrokerHeartbeat, the
//! controller lists failing disks in the response, and `ottla cluster health` reads them from DescribeCluster. Kafka
//! ignores these fields. None of this is in the metadata log, so a new controller starts afresh.

use bytes::{Buf, BufMut, Bytes};

use crate::private_fields::{DISK_REPORTS, FAILING_DISKS};
use crate::{TaggedField, Uuid};

/// At most this many disks are read from one field.
const DISKS_MAX: usize = 4096;
/// The wire value for a commit latency that was not measured.
const NOT_MEASURED: u32 = u32::MAX;

/// A broker's measurements of the disk behind one of its log directories.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DiskReport {
    /// The id of the log directory. It is zero if the directory holds only the metadata log, or could not be opened.
    pub directory: Uuid,
    pub path: String,
    /// Never [`DiskState::Slow`]: only the controller can compare a disk with those of other brokers.
    pub state: DiskState,
    /// Whether the controller may take leadership away from this directory's replicas, and remove them from ISRs.
    pub may_demote: bool,
    /// The recent minimum of the mean commit latency, after subtracting the time that the write volume explains.
    pub commit_ms_low: Option<u32>,
    /// The recent maximum of the mean commit latency.
    pub commit_ms_high: Option<u32>,
}

/// A disk that fails, or that has failed so recently that the controller still avoids it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct FailingDisk {
    pub broker: i32,
    pub directory: Uuid,
    pub path: String,
    pub state: DiskState,
    /// Whether the replicas on this disk are excluded from leadership and ISRs, as long as enough others remain.
    pub is_demoted: bool,
}

/// The health of a disk, ordered by severity.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum DiskState {
    Good,
    /// A recent write or read was delayed. The disk has not failed, but it is not fit to take over from a failing one.
    Stalling,
    /// Commits take much longer than on the disks of other brokers.
    Slow,
    /// A write, a sync or a read does not return.
    Stuck,
    /// The process cannot open files, whatever the state of the disk.
    OutOfDescriptors,
    OutOfInodes,
    OverQuota,
    Full,
    /// A write or a sync has failed, and the directory is not used again before the next start.
    Offline,
}

impl DiskState {
    pub const FAILING: [DiskState; 7] = [
        Self::Slow,
        Self::Stuck,
        Self::OutOfDescriptors,
        Self::OutOfInodes,
        Self::OverQuota,
        Self::Full,
        Self::Offline,
    ];

    pub fn is_failing(self) -> bool {
        self >= Self::Slow
    }

    /// Whether the directory is online, but cannot be written.
    pub fn takes_no_writes(self) -> bool {
        (Self::Stuck..=Self::Full).contains(&self)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Stalling => "stalling",
            Self::Slow => "slow",
            Self::Stuck => "stuck",
            Self::OutOfDescriptors => "out-of-descriptors",
            Self::OutOfInodes => "out-of-inodes",
            Self::OverQuota => "over-quota",
            Self::Full => "full",
            Self::Offline => "offline",
        }
    }

    /// The value that is sent between nodes.
    fn code(self) -> u8 {
        match self {
            Self::Good => 0,
            Self::Stalling => 1,
            Self::Slow => 2,
            Self::Stuck => 3,
            Self::Full => 4,
            Self::Offline => 5,
            Self::OutOfDescriptors => 6,
            Self::OutOfInodes => 7,
            Self::OverQuota => 8,
        }
    }

    fn from_code(code: u8) -> Option<Self> {
        [Self::Good, Self::Stalling].into_iter().chain(Self::FAILING).find(|state| state.code() == code)
    }

    /// Whether earlier releases know this state only as [`Self::Full`].
    fn refines_full(self) -> bool {
        matches!(self, Self::OutOfDescriptors | Self::OutOfInodes | Self::OverQuota)
    }
}

impl DiskReport {
    pub fn to_field(reports: &[DiskReport]) -> TaggedField {
        let mut bytes = Vec::new();
        for (report, state) in entries(reports, |report| report.state) {
            put_disk(&mut bytes, report.directory, &report.path, state, report.may_demote);
            bytes.put_u32(report.commit_ms_low.unwrap_or(NOT_MEASURED));
            bytes.put_u32(report.commit_ms_high.unwrap_or(NOT_MEASURED));
        }
        TaggedField { tag: DISK_REPORTS, value: bytes.into() }
    }

    /// Decodes the disk reports from the tagged fields of a BrokerHeartbeat. Kafka's brokers send none.
    pub fn from_fields(fields: &[TaggedField]) -> Vec<DiskReport> {
        let entries = read_all(fields, DISK_REPORTS, |bytes| {
            let (directory, path, state, may_demote) = get_disk(bytes)?;
            let mut commit_ms = || Some(Some(bytes.try_get_u32().ok()?).filter(|ms| *ms != NOT_MEASURED));
            let (commit_ms_low, commit_ms_high) = (commit_ms()?, commit_ms()?);
            Some(DiskReport { directory, path, state, may_demote, commit_ms_low, commit_ms_high })
        });
        refined(entries, |report| report.state, |one, other| one.path == other.path)
    }
}

impl FailingDisk {
    /// Encodes failing disks. Returns `None` if there are none, so a healthy cluster's responses equal Kafka's.
    pub fn to_field(disks: &[FailingDisk]) -> Option<TaggedField> {
        let mut bytes = Vec::new();
        for (disk, state) in entries(disks, |disk| disk.state) {
            put_disk(&mut bytes, disk.directory, &disk.path, state, disk.is_demoted);
            bytes.put_i32(disk.broker);
        }
        (!disks.is_empty()).then(|| TaggedField { tag: FAILING_DISKS, value: bytes.into() })
    }

    pub fn from_fields(fields: &[TaggedField]) -> Vec<FailingDisk> {
        let entries = read_all(fields, FAILING_DISKS, |bytes| {
            let (directory, path, state, is_demoted) = get_disk(bytes)?;
            Some(FailingDisk { broker: bytes.try_get_i32().ok()?, directory, path, state, is_demoted })
        });
        refined(entries, |disk| disk.state, |one, other| one.broker == other.broker && one.path == other.path)
    }

    /// One word for what is wrong with the disk.
    pub fn problem(&self) -> &'static str {
        if self.state.is_failing() { self.state.name() } else { "recovering" }
    }
}

/// The entries of a field, each with the state to write. Earlier releases stop reading at a state that they do not know,
/// so such a disk is listed as full, and once more with its real state after all others.
fn entries<T>(disks: &[T], state_of: fn(&T) -> DiskState) -> impl Iterator<Item = (&T, DiskState)> {
    let real = disks.iter().map(move |disk| (disk, state_of(disk)));
    let coarse = real.clone().map(|(disk, state)| (disk, if state.refines_full() { DiskState::Full } else { state }));
    coarse.chain(real.filter(|(_, state)| state.refines_full()))
}

/// Undoes [`entries`]: the second entry of a disk replaces its first.
fn refined<T>(entries: Vec<T>, state_of: fn(&T) -> DiskState, is_same: fn(&T, &T) -> bool) -> Vec<T> {
    let (seconds, mut disks): (Vec<T>, Vec<T>) = entries.into_iter().partition(|entry| state_of(entry).refines_full());
    for second in seconds {
        if let Some(first) = disks.iter_mut().find(|first| is_same(first, &second)) {
            *first = second;
        }
    }
    disks
}

fn put_disk(bytes: &mut Vec<u8>, directory: Uuid, path: &str, state: DiskState, flag: bool) {
    let path = &path.as_bytes()[..path.len().min(u16::MAX.into())];
    bytes.put_slice(&directory.0);
    bytes.put_u16(path.len() as u16);
    bytes.put_slice(path);
    bytes.put_slice(&[state.code(), flag.into()]);
}

fn get_disk(bytes: &mut Bytes) -> Option<(Uuid, String, DiskState, bool)> {
    let directory = Uuid(bytes.try_get_u128().ok()?.to_be_bytes());
    let length = usize::from(bytes.try_get_u16().ok()?);
    let path = String::from_utf8_lossy(bytes.get(..length)?).into_owned();
    bytes.advance(length);
    Some((directory, path, DiskState::from_code(bytes.try_get_u8().ok()?)?, bytes.try_get_u8().ok()? != 0))
}

/// Reads entries until the field ends, or until one cannot be read.
fn read_all<T>(fields: &[TaggedField], tag: u32, read: impl Fn(&mut Bytes) -> Option<T>) -> Vec<T> {
    let mut bytes = fields.iter().find(|field| field.tag == tag).map(|field| field.value.clone()).unwrap_or_default();
    std::iter::from_fn(|| read(&mut bytes)).take(DISKS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disks_are_read_as_they_were_written_and_a_truncated_field_yields_its_whole_entries() {
        let (directory, path) = (Uuid([7; 16]), "/var/lib/ottla".to_owned());
        let stuck = DiskReport {
            directory,
            path: path.clone(),
            state: DiskState::Stuck,
            may_demote: true,
            commit_ms_low: None,
            commit_ms_high: Some(12),
        };
        let reports = [stuck.clone(), DiskReport { state: DiskState::Good, may_demote: false, ..stuck }];
        let field = DiskReport::to_field(&reports);
        for length in 0..=field.value.len() {
            let truncated = TaggedField { tag: field.tag, value: field.value.slice(..length) };
            assert_eq!(DiskReport::from_fields(&[truncated]), reports[..length * 2 / field.value.len()]);
        }

        let failing = [FailingDisk { broker: 3, directory, path, state: DiskState::Full, is_demoted: true }];
        let fields = [field, FailingDisk::to_field(&failing).expect("a disk fails")];
        assert_eq!(FailingDisk::from_fields(&fields), failing);
        assert!(FailingDisk::to_field(&[]).is_none());
    }

    #[test]
    fn a_state_that_earlier_releases_lack_follows_a_list_that_they_can_read() {
        let disk = |broker, state| {
            let (directory, path) = (Uuid([7; 16]), "/data".to_owned());
            FailingDisk { broker, directory, path, state, is_demoted: true }
        };
        let disks = [disk(1, DiskState::OutOfInodes), disk(2, DiskState::Stuck)];
        let field = FailingDisk::to_field(&disks).expect("disks fail");
        let known_earlier = FailingDisk::to_field(&[disk(1, DiskState::Full), disk(2, DiskState::Stuck)]);
        assert!(field.value.starts_with(&known_earlier.expect("disks fail").value));
        assert_eq!(FailingDisk::from_fields(&[field]), disks);
    }
}
