//! The removal horizons of a log directory's logs, and the `removal-horizons` file that keeps them. A log's removal
//! horizon is the offset below which compaction may have removed tombstones or transaction markers, on this replica or
//! on the one that it was copied from. A replica whose log ends below it cannot learn of those deletions and aborts.
//! The file also has what [`crate::copied_compaction`] knows of each log.
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use env::disk::{is_exhausted, read_file, replace_file};
use env::sync::Mutex;
use record::Offset;

use crate::log::{Log, LogState};
use crate::log_dir_layout::REMOVAL_HORIZONS;
use crate::log_dir_shared_state::LogDirContext;

/// What compaction has removed from a log that a replica would need to continue an older copy of it.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct RemovalHorizon {
    /// The log has lost no tombstone or transaction marker at or above this offset.
    pub end: Offset,
    /// How often the cleaner has removed some since the log was opened. A marker may go long after later ones, so `end`
    /// alone does not show every removal.
    pub removals: u64,
}

/// The content of the file, and how much of it is durable.
#[derive(Default)]
pub(crate) struct RemovalHorizons(Mutex<FileState>);

#[derive(Default)]
struct FileState {
    /// By [`Field::key`]: the value, and the version of the file that has it first.
    entries: BTreeMap<u64, (Offset, u64)>,
    version: u64,
    /// `None` while there is no intact file.
    durable_version: Option<u64>,
    is_write_queued: bool,
    has_write_failed: bool,
}

/// What a line of the file says about its log. Earlier builds take all but the horizon for that of a deleted log.
#[derive(Clone, Copy)]
pub(crate) enum Field {
    Horizon = 0,
    LacksValues = 1,
    CopyEpoch = 2,
    CopiedEnd = 3,
}

const FILE_BYTES_MAX: u64 = 64 << 20;

impl Field {
    pub(crate) const OF_COPIES: [Self; 3] = [Self::LacksValues, Self::CopyEpoch, Self::CopiedEnd];

    /// The field takes the two highest bits of the log id.
    fn key(self, log_id: u64) -> u64 {
        log_id | (self as u64) << 62
    }
}

impl Log {
    pub fn removal_horizon(&self) -> RemovalHorizon {
        self.state().compaction.horizon
    }

    /// Raises the removal horizon to that of the log from which this one is copied, and returns whether it is durable.
    /// The caller must ask again until it is, and only then append records from below it.
    pub fn inherit_removal_horizon(&self, end: Offset) -> bool {
        let mut state = self.state();
        state.compaction.horizon.end = state.compaction.horizon.end.max(end);
        drop(state);
        self.store_removal_horizon(end)
    }

    /// Returns whether the file durably has at least this horizon for the log, and has it written if not.
    pub(crate) fn store_removal_horizon(&self, end: Offset) -> bool {
        self.raise_field(Field::Horizon, end)
    }

    /// Whether a copy or a download has not reached the removal horizon that the log has inherited for it.
    pub fn is_unfinished_copy(&self) -> bool {
        self.removal_horizon().end > self.ends().log_end
    }

    pub(crate) fn field(&self, field: Field) -> Option<Offset> {
        self.shared.horizons.0.lock().entries.get(&field.key(self.log_id())).map(|(value, _)| *value)
    }

    /// Returns whether the file durably has at least this value, and has it written if not. A missing line stands for 0.
    pub(crate) fn raise_field(&self, field: Field, value: Offset) -> bool {
        let (mut file, key) = (self.shared.horizons.0.lock(), field.key(self.log_id()));
        let version = match file.entries.get(&key).copied().unwrap_or_default() {
            (stored, version) if stored >= value => version,
            _ => file.set(key, value),
        };
        self.shared.ensure_horizons_written(&mut file, version)
    }

    /// Returns whether the file durably has any value, and has this one written if there is none.
    pub(crate) fn set_field_once(&self, field: Field, value: Offset) -> bool {
        let (mut file, key) = (self.shared.horizons.0.lock(), field.key(self.log_id()));
        let version = match file.entries.get(&key) {
            Some((_, version)) => *version,
            None => file.set(key, value),
        };
        self.shared.ensure_horizons_written(&mut file, version)
    }

    /// The removal becomes durable no earlier than the changes before it.
    pub(crate) fn remove_field(&self, field: Field) {
        let mut file = self.shared.horizons.0.lock();
        if file.entries.remove(&field.key(self.log_id())).is_some() {
            file.version += 1;
            self.shared.queue_horizons_write(&mut file);
        }
    }

    /// Like [`Self::inherit_removal_horizon`] for an empty log, whose earlier horizon was that of other records.
    pub fn replace_removal_horizon(&self, end: Offset) -> bool {
        self.limit_removal_horizon(&mut self.state(), end);
        self.inherit_removal_horizon(end)
    }

    /// Lowers the horizon to `end`, since the offsets from there on are about to be used for other records.
    pub(crate) fn limit_removal_horizon(&self, state: &mut LogState, end: Offset) {
        if state.compaction.horizon.end > end {
            state.compaction.horizon.end = end;
            let mut file = self.shared.horizons.0.lock();
            file.set(self.log_id(), end);
            self.shared.queue_horizons_write(&mut file);
        }
    }
}

impl RemovalHorizons {
    /// Leaves a deleted log out of the next version of the file.
    pub fn forget(&self, log_id: u64) {
        let mut file = self.0.lock();
        for field in Field::OF_COPIES.into_iter().chain([Field::Horizon]) {
            file.entries.remove(&field.key(log_id));
        }
    }
}

impl FileState {
    fn set(&mut self, key: u64, value: Offset) -> u64 {
        self.version += 1;
        self.entries.insert(key, (value, self.version));
        self.version
    }
}

impl LogDirContext {
    /// Gives the recovered logs their horizons (blocking). The cleaner writes the file before it replaces any segment.
    /// So without it, the logs were compacted by an earlier release or by Kafka, and may have lost anything that was
    /// compacted.
    pub fn load_horizons(&self, logs: &[Arc<Log>]) {
        let path = self.path.join(REMOVAL_HORIZONS);
        let stored = read_file(&*self.env.disk, &path, FILE_BYTES_MAX)
            .and_then(|bytes| decode(&bytes).ok_or_else(|| io::Error::other("its content is damaged")));
        if let Some(error) = stored.as_ref().err().filter(|error| error.kind() != ErrorKind::NotFound) {
            tracing::warn!(
                file = %path.display(), %error,
                "the file cannot be read, so every compacted part of a log counts as having lost tombstones"
            );
        }
        let mut file = FileState { durable_version: stored.is_ok().then_some(0), ..FileState::default() };
        for log in logs {
            let mut state = log.state();
            let end = stored.as_ref().map_or_else(|_| compacted_end(&state), |all| all.get(&log.log_id()).copied());
            if let Some(end) = end {
                state.compaction.horizon.end = end;
                file.entries.insert(log.log_id(), (end, 0));
            }

            for key in Field::OF_COPIES.map(|field| field.key(log.log_id())) {
                file.entries.extend(stored.iter().filter_map(|all| Some((key, (*all.get(&key)?, 0)))));
            }
        }
        *self.horizons.0.lock() = file;
    }

    /// Returns whether this version of the file is durable, and has it written if not.
    fn ensure_horizons_written(self: &Arc<Self>, file: &mut FileState, version: u64) -> bool {
        let is_durable = file.durable_version >= Some(version);
        if !is_durable {
            self.queue_horizons_write(file);
        }
        is_durable
    }

    /// All writes run on the disk reader thread, one after the other, and each has all changes up to its start.
    fn queue_horizons_write(self: &Arc<Self>, file: &mut FileState) {
        if !std::mem::replace(&mut file.is_write_queued, true) {
            let shared = self.clone();
            drop(self.read_later(move || shared.write_horizons()));
        }
    }

    fn write_horizons(&self) {
        let (version, entries) = {
            let mut file = self.horizons.0.lock();
            file.is_write_queued = false;
            if file.durable_version == Some(file.version) || !self.takes_appends() {
                return;
            }
            (file.version, file.entries.iter().map(|(log_id, (end, _))| (*log_id, *end)).collect())
        };
        let written = replace_file(&*self.env.disk, &self.path.join(REMOVAL_HORIZONS), encode(&entries).as_bytes());
        let mut file = self.horizons.0.lock();
        file.durable_version = written.is_ok().then_some(version).or(file.durable_version);
        let had_failed = std::mem::replace(&mut file.has_write_failed, written.is_err());
        drop(file);
        match written {
            Ok(()) => self.wake_cleaner(),
            Err(error) if !is_exhausted(&error) => self.go_offline("the removal horizons cannot be written", &error),
            Err(_) if had_failed => {}
            Err(error) => tracing::warn!(
                directory = %self.path.display(), %error,
                "compaction and the copies of compacted logs wait, since the file {REMOVAL_HORIZONS} cannot be written"
            ),
        }
    }
}

/// The end of the part of a log that has been compacted, also by a cleaner run that did not finish.
fn compacted_end(state: &LogState) -> Option<Offset> {
    let segments = &state.files().segments;
    let behind_rewritten = segments.iter().rposition(|segment| segment.generation() > 0).map(|last| last + 1);
    let rewritten_end = behind_rewritten.and_then(|index| segments.get(index)).map(|next| next.base_offset());
    rewritten_end.max(Some(state.compaction.compacted_end())).filter(|end| *end > state.ends().log_start)
}

/// Each line has a log id in hex and an offset. The last line has the checksum of the others.
fn encode(entries: &BTreeMap<u64, Offset>) -> String {
    let lines: Vec<String> = entries.iter().map(|(log_id, end)| format!("{log_id:x} {}\n", end.0)).collect();
    let lines = lines.concat();
    format!("{lines}{:08x}\n", record::crc32c(lines.as_bytes()))
}

fn decode(bytes: &[u8]) -> Option<BTreeMap<u64, Offset>> {
    let entry = |(log_id, end): (&str, &str)| Some((u64::from_str_radix(log_id, 16).ok()?, Offset(end.parse().ok()?)));
    let lines = std::str::from_utf8(bytes).ok()?.lines();
    let entries = lines.filter_map(|line| line.split_once(' ')).map(entry).collect::<Option<_>>()?;
    (encode(&entries).as_bytes() == bytes).then_some(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_with_any_flipped_bit_or_without_its_end_is_damaged() {
        let entries = BTreeMap::from([(3, Offset(1200)), (0x1f, Offset(7))]);
        let bytes = encode(&entries).into_bytes();
        assert_eq!(decode(&bytes), Some(entries));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((decode(&flipped), decode(&bytes[..bit / 8])), (None, None), "bit {bit}");
        }
    }
}
