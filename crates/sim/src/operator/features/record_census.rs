//! Counts the records that can be recovered: those with an intact batch in any segment file on any disk, or in the
//! bucket. It reads the bytes itself, and asks no broker. A copy in a journal does not count, since that is recycled.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use env::buffer::BLOCK;
use env::sim::Disk;
use env::{Disk as _, OpenOptions};
use record::{BatchView, BrokerId};

use crate::operator::Failure;
use crate::operator::tiering::log_model::{Entry, entries_of};
use crate::operator::tiering::{PLACES, Scenario};
use crate::operator::write_history::{COMPACTED, PartitionName};

pub const FEWER_RECORDS: &str = "a repair or a remedy destroys records";

/// The acknowledged records and the markers that had an intact copy right after a fault.
pub struct RecordCensus {
    expected: BTreeMap<PartitionName, Vec<(i64, Entry)>>,
}

/// What was found at each offset. A log that has diverged has other entries than its leader.
#[derive(Default)]
pub struct Copies(BTreeMap<i64, Vec<Entry>>);

impl RecordCensus {
    pub fn take(scenario: &Scenario) -> Self {
        let mut expected = BTreeMap::new();
        for place in PLACES {
            let copies = Copies::everywhere(scenario, place);
            let mut entries = without_superseded(place, scenario.user.model.entries(place));
            entries.retain(|entry| copies.contains(entry));

            scenario.operator.event_log.count("recoverable records counted", entries.len() as u64);
            expected.insert(place, entries);
        }
        Self { expected }
    }

    pub fn first_offset(&self, place: PartitionName) -> Option<i64> {
        self.expected[&place].iter().map(|(offset, _)| *offset).min()
    }

    /// Fails if a record has lost its last copy, unless retention, DeleteRecords or compaction may remove it.
    pub fn check(&self, scenario: &Scenario, after: &str) -> Result<(), Failure> {
        for place in PLACES {
            let lost = self.missing_in(&Copies::everywhere(scenario, place), scenario, place);
            if !lost.is_empty() {
                let why = format!("after {after}, neither a disk nor the bucket has the offsets {lost:?} of {place}");
                return Err(scenario.operator.failure(FEWER_RECORDS, &why));
            }
        }
        Ok(())
    }

    /// Checks that each replica has each record in its own files, or has left it to the bucket.
    pub fn check_replicas(&self, scenario: &Scenario) -> Result<(), String> {
        let hosts = &scenario.operator.hosts;
        for place in PLACES {
            for &BrokerId(broker) in scenario.user.partition(place)?.replicas.iter() {
                let log = hosts.monitor.log(BrokerId(broker), place);
                let log = log.ok_or_else(|| format!("broker {broker} has no log of {place}"))?;

                let mut copies = Copies::in_bucket(scenario, place);
                copies.0.retain(|offset, _| log.is_tiered() && *offset < log.ends().log_start.0);
                copies.add_directory(&hosts.disk(broker), &log.directory());

                let missing = self.missing_in(&copies, scenario, place);
                if !missing.is_empty() {
                    return Err(format!("broker {broker} lacks the offsets {missing:?} of {place}"));
                }
            }
        }
        Ok(())
    }

    fn missing_in(&self, copies: &Copies, scenario: &Scenario, place: PartitionName) -> Vec<i64> {
        let now_ms = scenario.user.client.wall_ms();
        let mut missing = copies.lacking(place, &self.expected[&place]);
        missing.retain(|offset| !scenario.user.model.may_be_deleted(place, *offset, now_ms));
        missing
    }
}

impl Copies {
    /// This includes strays, future replicas and what is set aside.
    pub fn everywhere(scenario: &Scenario, place: PartitionName) -> Self {
        let hosts = &scenario.operator.hosts;
        let name = format!("/{place}.");

        let mut copies = Self::in_bucket(scenario, place);
        for disk in hosts.brokers().into_iter().map(|broker| hosts.disk(broker)) {
            let mut paths = segments(&disk, Path::new("/"));
            paths.retain(|path| path.to_string_lossy().contains(&name));
            copies.add_files(&disk, &paths);
        }
        copies
    }

    pub fn in_bucket(scenario: &Scenario, place: PartitionName) -> Self {
        let mut copies = Self::default();
        scenario.bucket.segments(place).iter().for_each(|bytes| copies.add_batches(bytes));
        copies
    }

    pub fn add_directory(&mut self, disk: &Disk, directory: &Path) {
        self.add_files(disk, &segments(disk, directory));
    }

    fn add_files(&mut self, disk: &Disk, paths: &[PathBuf]) {
        // Reads of the disk itself would fill its page cache, and take its broker's time.
        let disk = disk.fork();
        paths.iter().for_each(|path| self.add_batches(&read(&disk, path)));
    }

    fn add_batches(&mut self, bytes: &[u8]) {
        for (offset, entry) in intact_batches(bytes).iter().flat_map(|(_, batch)| entries_of(batch)) {
            let found = self.0.entry(offset).or_default();
            if !found.contains(&entry) {
                found.push(entry);
            }
        }
    }

    pub fn contains(&self, (offset, entry): &(i64, Entry)) -> bool {
        self.0.get(offset).is_some_and(|found| found.contains(entry))
    }

    pub fn entries(&self) -> Vec<(i64, Entry)> {
        self.0.iter().flat_map(|(offset, found)| found.iter().map(|entry| (*offset, *entry))).collect()
    }

    /// The offsets of the wanted entries that are not here. In a compacted log a later record of the key is as good.
    pub fn lacking(&self, place: PartitionName, wanted: &[(i64, Entry)]) -> Vec<i64> {
        let needed = without_superseded(place, [wanted, &self.entries()].concat());
        needed.iter().filter(|entry| !self.contains(entry)).map(|(offset, _)| *offset).collect()
    }
}

fn without_superseded(place: PartitionName, mut entries: Vec<(i64, Entry)>) -> Vec<(i64, Entry)> {
    if place != COMPACTED {
        return entries;
    }
    entries.sort_by_key(|(offset, _)| *offset);
    let latest: BTreeMap<_, _> = entries.into_iter().map(|it| (it.1.record().map(|record| record.key), it)).collect();
    latest.into_values().collect()
}

/// Lists the segments below a directory that are not empty. Those of one log are in the order of their offsets.
pub fn segments(disk: &Disk, directory: &Path) -> Vec<PathBuf> {
    let files = disk.files().into_iter().filter(|(path, size_bytes)| path.ends_with(".log") && *size_bytes > 0);
    let mut paths: Vec<PathBuf> = files.map(|(path, _)| path.into()).collect();
    paths.retain(|path| path.starts_with(directory));
    paths.sort();
    paths
}

/// Unlike `Disk::visible`, this shows flipped bits. A block with a bad sector reads as zeros.
pub fn read(disk: &Disk, path: &Path) -> Vec<u8> {
    let file = disk.open(path, OpenOptions::READ).expect("the file was listed");
    let mut bytes = vec![0; file.len().expect("the disk works") as usize];
    for (index, block) in bytes.chunks_mut(BLOCK).enumerate() {
        if file.read_at(block, (index * BLOCK) as u64).is_err() {
            block.fill(0);
        }
    }
    bytes
}

/// Finds the batches of records and markers with valid checksums, also behind damage, each with its position.
pub fn intact_batches(bytes: &[u8]) -> Vec<(usize, BatchView<'_>)> {
    let mut batches = Vec::new();
    let mut position = 0;
    while position < bytes.len() {
        match BatchView::parse(&bytes[position..]) {
            Ok(batch) if batch.crc_is_valid() => {
                let is_placeholder = batch.is_control() && batch.producer_id().value() < 0;
                let size_bytes = batch.size_bytes();
                batches.extend((!is_placeholder).then_some((position, batch)));
                position += size_bytes;
            }
            _ => position += 1,
        }
    }
    batches
}
