//! Lets the controller detect a broker that restarts on an older copy of its disk. The broker epoch does not reveal
//! that if the copy was taken while the broker ran. So heartbeats report the position of each log directory's
//! write-ahead journal, the metadata stores it, and the next registration reports the position found on disk.

use std::collections::BTreeMap;

use protocol::broker_registration_request::BrokerRegistrationRequest;
use protocol::private_fields::{JOURNAL_POSITIONS, LAST_RUN, OLDER_COPIES};
use protocol::{Reader, TaggedField, Uuid, Writer};

use crate::tagged_fields;

/// The maximum number of log directories that is accepted when journal positions are decoded.
const DIRECTORIES_MAX: usize = 1_000;

/// For each log directory, how many commits its write-ahead journal has made durable. This never decreases.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct JournalPositions(pub BTreeMap<Uuid, i64>);

impl JournalPositions {
    /// Decodes the journal positions from the tagged fields of a heartbeat or a metadata record.
    pub fn of_fields(fields: &[TaggedField]) -> Option<Self> {
        tagged_fields::read(fields, JOURNAL_POSITIONS, Self::read)
    }

    pub fn add_to(&self, fields: &mut Vec<TaggedField>) {
        if !self.0.is_empty() {
            tagged_fields::set(fields, JOURNAL_POSITIONS, |out| self.write(out));
        }
    }

    /// The log directories whose journal position is lower than in `earlier`, which proves a rollback.
    pub fn rolled_back_from(&self, earlier: &JournalPositions) -> OlderCopies {
        let is_behind = |(directory, found): &(&Uuid, &i64)| earlier.0.get(*directory).is_some_and(|was| *found < was);
        OlderCopies(self.0.iter().filter(is_behind).map(|(directory, _)| *directory).collect())
    }

    fn write(&self, out: &mut Writer<'_>) {
        out.unsigned_varint(self.0.len() as u32);
        for (directory, position) in &self.0 {
            out.uuid(directory);
            out.i64(*position);
        }
    }

    fn read(from: &mut Reader<'_>) -> Self {
        Self(tagged_fields::list(from, DIRECTORIES_MAX, |from| (from.uuid(), from.i64())).into_iter().collect())
    }
}

/// The ids of a broker's log directories that have come back from older copies.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct OlderCopies(pub Vec<Uuid>);

impl OlderCopies {
    pub(crate) fn of_fields(fields: &[TaggedField]) -> Self {
        let read = |from: &mut Reader<'_>| tagged_fields::list(from, DIRECTORIES_MAX, |from| from.uuid());
        Self(tagged_fields::read(fields, OLDER_COPIES, read).unwrap_or_default())
    }

    pub(crate) fn add_to(&self, fields: &mut Vec<TaggedField>) {
        if !self.0.is_empty() {
            tagged_fields::set(fields, OLDER_COPIES, |out| {
                out.unsigned_varint(self.0.len() as u32);
                self.0.iter().for_each(|directory| out.uuid(directory));
            });
        }
    }
}

/// What a registering broker has found on its disks about its earlier process.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct LastRun {
    /// The broker epoch stored in all log directories, or -1 if they disagree or a log has lost its last records.
    pub broker_epoch: i64,
    /// The process did not stop cleanly, so logs with `durability=relaxed` may have lost acknowledged records.
    pub has_crashed: bool,
    pub positions: JournalPositions,
}

impl LastRun {
    /// Decodes Ottla's tagged field. Kafka and older releases send only `previous_broker_epoch`, after a clean
    /// shutdown.
    pub fn of(request: &BrokerRegistrationRequest) -> LastRun {
        let read = |from: &mut Reader<'_>| LastRun {
            broker_epoch: from.i64(),
            has_crashed: from.bool(),
            positions: JournalPositions::read(from),
        };
        tagged_fields::read(&request.unknown_tagged_fields, LAST_RUN, read).unwrap_or(LastRun {
            broker_epoch: request.previous_broker_epoch,
            has_crashed: false,
            positions: JournalPositions::default(),
        })
    }

    pub fn add_to(&self, request: &mut BrokerRegistrationRequest) {
        tagged_fields::set(&mut request.unknown_tagged_fields, LAST_RUN, |out| {
            out.i64(self.broker_epoch);
            out.bool(self.has_crashed);
            self.positions.write(out);
        });
    }
}
