//! What a broker tells the controller about its disk space, and the sizes and traffic of its replicas, in tagged fields
//! of BrokerHeartbeat. Reports form a series: the first ones list every replica, and later ones only those that have
//! changed. None of this is in the metadata log.

use protocol::private_fields::{LOAD_REPORT, REACHABILITY, RECENT_WRITE_RATES, UNCONFIRMED_LOGS, UNTIERED_BYTES};
use protocol::{Reader, TaggedField, Uuid, Writer};
use record::{BrokerId, TopicId};

use crate::tagged_fields;
use crate::{Broker, PartitionId};

/// The most replicas, directories and fenced brokers in one report. Together they keep its main field within 64 KiB.
pub const REPLICAS_MAX: usize = 1_200;
pub const DIRECTORIES_MAX: usize = 256;
pub const FETCHERS_MAX: usize = 512;
pub const UNREACHED_MAX: usize = 1_024;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct LoadReport {
    /// Grows by one with each report of a broker process, so that the controller notices lost and late ones.
    pub sequence: u64,
    /// Whether the broker begins to list all its replicas with this report.
    pub is_first: bool,
    /// Whether the series has listed all replicas by the end of this report.
    pub is_complete: bool,
    /// The online log directories whose space is known.
    pub directories: Vec<DirectoryLoad>,
    /// The fenced brokers that have fetched from this one since its previous report.
    pub fenced_fetchers: Vec<BrokerId>,
    /// `None` stands for a replica that the broker no longer has.
    pub replicas: Vec<(PartitionId, Option<ReplicaLoad>)>,
    /// Older releases do not report this.
    pub reachability: Option<Reachability>,
    /// How many logs of removed replicas wait for the confirmation of their records.
    pub unconfirmed_logs: u64,
}

/// Which of the other brokers this one has reached at their advertised address. Only the exceptions are listed.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Reachability {
    /// The highest broker epoch that this broker knows of. It has not reached a broker with a higher one.
    pub newest_epoch: i64,
    pub unreached: Vec<BrokerId>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct DirectoryLoad {
    pub id: Uuid,
    /// The used and the available bytes of the file system, as `df` counts them: blocks reserved for root are in neither.
    pub used_bytes: u64,
    pub free_bytes: u64,
    /// Directories of one broker that have the same number share a file system.
    pub file_system: u16,
    /// Whether the directory is neither cordoned nor on a failing disk.
    pub takes_replicas: bool,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct ReplicaLoad {
    /// For a replica that a reassignment adds, this is what has been copied so far.
    pub size_bytes: u64,
    /// If the partition is tiered: the bytes that the bucket lacks, as far as this replica knows. A new replica copies
    /// only those. Older releases do not report this.
    pub untiered_bytes: Option<u64>,
    /// Only a leader measures rates, and it needs a few seconds for the first.
    pub rates: Option<Rates>,
}

/// Moving averages of the bytes per second that clients write and read. Replication is not included.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Rates {
    pub write: u64,
    pub read: u64,
    /// The higher of `write` and the write rate of the last seconds. A throttle must exceed it.
    pub write_peak: u64,
}

/// The controller's response to a report. Controllers of Kafka and of older releases send none.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LoadReceipt {
    Accepted,
    /// The controller lacks an earlier report of the series, so the broker must begin a new one.
    SendAll,
}

const REMOVED: i8 = 0;
const WITH_SIZE: i8 = 1;
const WITH_RATES: i8 = 2;

impl LoadReport {
    pub fn add_to(&self, fields: &mut Vec<TaggedField>) {
        tagged_fields::set(fields, LOAD_REPORT, |to| {
            write_amount(to, self.sequence);
            to.bool(self.is_first);
            to.bool(self.is_complete);
            to.unsigned_varint(self.directories.len() as u32);
            self.directories.iter().for_each(|directory| directory.write(to));
            to.unsigned_varint(self.fenced_fetchers.len() as u32);
            self.fenced_fetchers.iter().for_each(|broker| to.i32(broker.0));
            to.unsigned_varint(self.replicas.len() as u32);
            self.replicas.iter().for_each(|(id, load)| write_replica(to, *id, *load));
        });
        let rates = (0..).zip(&self.replicas).filter_map(|(place, (_, load))| Some((place, (*load)?.rates?)));
        let peaks = rates.filter(|(_, rates)| rates.write_peak > rates.write);
        add_amounts(fields, RECENT_WRITE_RATES, peaks.map(|(place, rates)| (place, rates.write_peak)).collect());
        let untiered =
            (0..).zip(&self.replicas).filter_map(|(place, (_, load))| Some((place, (*load)?.untiered_bytes?)));
        add_amounts(fields, UNTIERED_BYTES, untiered.collect());
        if self.unconfirmed_logs > 0 {
            tagged_fields::set(fields, UNCONFIRMED_LOGS, |to| write_amount(to, self.unconfirmed_logs));
        }
        if let Some(Reachability { newest_epoch, unreached }) = &self.reachability {
            tagged_fields::set(fields, REACHABILITY, |to| {
                to.i64(*newest_epoch);
                to.unsigned_varint(unreached.len() as u32);
                unreached.iter().for_each(|broker| to.i32(broker.0));
            });
        }
    }

    pub fn from_fields(fields: &[TaggedField]) -> Option<LoadReport> {
        let reachability = tagged_fields::read(fields, REACHABILITY, |from| Reachability {
            newest_epoch: from.i64(),
            unreached: tagged_fields::list(from, UNREACHED_MAX, |from| BrokerId(from.i32())),
        });
        let mut report = tagged_fields::read(fields, LOAD_REPORT, |from| LoadReport {
            sequence: read_amount(from),
            is_first: from.bool(),
            is_complete: from.bool(),
            directories: tagged_fields::list(from, DIRECTORIES_MAX, DirectoryLoad::read),
            fenced_fetchers: tagged_fields::list(from, FETCHERS_MAX, |from| BrokerId(from.i32())),
            replicas: tagged_fields::list(from, REPLICAS_MAX, read_replica),
            reachability,
            unconfirmed_logs: tagged_fields::read(fields, UNCONFIRMED_LOGS, read_amount).unwrap_or(0),
        })?;
        for (place, peak) in amounts(fields, RECENT_WRITE_RATES) {
            if let Some((_, Some(ReplicaLoad { rates: Some(rates), .. }))) = report.replicas.get_mut(place) {
                rates.write_peak = rates.write.max(peak);
            }
        }
        for (place, bytes) in amounts(fields, UNTIERED_BYTES) {
            if let Some((_, Some(load))) = report.replicas.get_mut(place) {
                load.untiered_bytes = Some(bytes);
            }
        }
        Some(report)
    }
}

/// Adds a field with an amount for some replicas, each named by its place in the report. Older controllers skip it.
fn add_amounts(fields: &mut Vec<TaggedField>, tag: u32, amounts: Vec<(u16, u64)>) {
    if !amounts.is_empty() {
        tagged_fields::set(fields, tag, |to| {
            to.unsigned_varint(amounts.len() as u32);
            for (place, amount) in amounts {
                to.u16(place);
                write_amount(to, amount);
            }
        });
    }
}

fn amounts(fields: &[TaggedField], tag: u32) -> Vec<(usize, u64)> {
    let amounts = tagged_fields::read(fields, tag, |from| {
        tagged_fields::list(from, REPLICAS_MAX, |from| (usize::from(from.u16()), read_amount(from)))
    });
    amounts.unwrap_or_default()
}

impl Reachability {
    pub fn has_reached(&self, broker: &Broker) -> bool {
        broker.epoch <= self.newest_epoch && !self.unreached.contains(&broker.id)
    }
}

impl DirectoryLoad {
    fn write(&self, to: &mut Writer<'_>) {
        to.uuid(&self.id);
        write_amount(to, self.used_bytes);
        write_amount(to, self.free_bytes);
        to.u16(self.file_system);
        to.bool(self.takes_replicas);
    }

    fn read(from: &mut Reader<'_>) -> Self {
        let (id, used_bytes, free_bytes) = (from.uuid(), read_amount(from), read_amount(from));
        Self { id, used_bytes, free_bytes, file_system: from.u16(), takes_replicas: from.bool() }
    }
}

impl LoadReceipt {
    pub fn add_to(self, fields: &mut Vec<TaggedField>) {
        tagged_fields::set(fields, LOAD_REPORT, |to| to.bool(self == Self::SendAll));
    }

    pub fn from_fields(fields: &[TaggedField]) -> Option<LoadReceipt> {
        tagged_fields::read(fields, LOAD_REPORT, |from| if from.bool() { Self::SendAll } else { Self::Accepted })
    }
}

fn write_replica(to: &mut Writer<'_>, (topic, index): PartitionId, load: Option<ReplicaLoad>) {
    to.uuid(&Uuid(topic.0));
    to.i32(index);
    let Some(load) = load else { return to.i8(REMOVED) };
    to.i8(if load.rates.is_some() { WITH_RATES } else { WITH_SIZE });
    write_amount(to, load.size_bytes);
    if let Some(rates) = load.rates {
        write_amount(to, rates.write);
        write_amount(to, rates.read);
    }
}

fn read_replica(from: &mut Reader<'_>) -> (PartitionId, Option<ReplicaLoad>) {
    let (id, kind) = ((TopicId(from.uuid().0), from.i32()), from.i8());
    let load = (kind != REMOVED).then(|| ReplicaLoad {
        size_bytes: read_amount(from),
        untiered_bytes: None,
        rates: (kind == WITH_RATES).then(|| {
            let write = read_amount(from);
            Rates { write, read: read_amount(from), write_peak: write }
        }),
    });
    (id, load)
}

fn write_amount(to: &mut Writer<'_>, amount: u64) {
    to.i64(i64::try_from(amount).unwrap_or(i64::MAX));
}

fn read_amount(from: &mut Reader<'_>) -> u64 {
    u64::try_from(from.i64()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: ReplicaLoad = ReplicaLoad {
        size_bytes: 5 << 40,
        untiered_bytes: Some(6),
        rates: Some(Rates { write: 7, read: 9, write_peak: 8 }),
    };

    #[test]
    fn a_report_is_read_as_it_was_written_and_a_truncated_one_is_absent() {
        let topic = TopicId([3; 16]);
        let directory =
            DirectoryLoad { id: Uuid([1; 16]), used_bytes: 2, free_bytes: 3, file_system: 4, takes_replicas: true };
        let follower = ReplicaLoad { rates: None, untiered_bytes: None, ..LEADER };
        let report = LoadReport {
            sequence: 12,
            is_first: false,
            is_complete: true,
            directories: vec![directory],
            fenced_fetchers: vec![BrokerId(5)],
            replicas: vec![((topic, 0), Some(LEADER)), ((topic, 1), None), ((topic, 2), Some(follower))],
            reachability: Some(Reachability { newest_epoch: 40, unreached: vec![BrokerId(6)] }),
            unconfirmed_logs: 2,
        };
        let mut fields = Vec::new();
        report.add_to(&mut fields);
        assert_eq!(LoadReport::from_fields(&fields), Some(report));
        for length in 0..fields[0].value.len() {
            let truncated = TaggedField { tag: LOAD_REPORT, value: fields[0].value.slice(..length) };
            assert_eq!(LoadReport::from_fields(&[truncated]), None);
        }
    }

    #[test]
    fn the_largest_report_has_at_most_64_kib_and_a_larger_one_is_refused() {
        let mut report = LoadReport {
            directories: vec![DirectoryLoad::default(); DIRECTORIES_MAX],
            fenced_fetchers: vec![BrokerId(1); FETCHERS_MAX],
            replicas: vec![((TopicId([3; 16]), 0), Some(LEADER)); REPLICAS_MAX],
            ..Default::default()
        };
        let mut fields = Vec::new();
        report.add_to(&mut fields);
        assert!(fields[0].value.len() <= 64 << 10);
        assert_eq!(LoadReport::from_fields(&fields).as_ref(), Some(&report));
        report.replicas.push(report.replicas[0]);
        report.add_to(&mut fields);
        assert_eq!(LoadReport::from_fields(&fields), None);
    }
}
