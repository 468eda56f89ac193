//! Corrupts a copy of the broker's disk after a clean shutdown: a flipped bit, a zeroed sector, a wrong file length or
//! a misdirected write. The broker must restart, serve only correct records, and return an error for each acknowledged
//! record that it has lost.
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use env::Disk as _;
use env::sim::disk::SECTOR;
use env::sim::{Disk, Host};
use protocol::{ErrorCode, Uuid};
use sim_cluster::{BROKER_PORT, fault_errors};
use storage::RareStateCounts;
use storage::offline_inspection::{self, Finding};

use super::log_dir_failures::partitions_of;
use super::{CheckerCopy, SingleBrokerRun, connect};
use crate::clients::connection::{BrokerConnection, ConnectionError};
use crate::clients::consumer::{CheckerAccess, EARLIEST, fetch, list_offset, show};
use crate::invariant_checks::record_invariants::Deletion;
use crate::process::Process;
use crate::single_broker::broker::BrokerSetup;

/// Path fragments that select the file to corrupt. Segments and the journal are listed more often, as they fill most of
/// a disk.
const PARTS: [&str; 9] = [".log", ".log", ".log", "/lane/", "/lane/", "/lane/", "checkpoint-", "index", "/metadata/"];
/// The broker may refuse to start only if a file of the metadata log is corrupt.
const MAY_REFUSE: &str = "/metadata/";
/// The size of a checkpoint's header, in which any flipped bit invalidates the whole checkpoint.
const CHECKPOINT_HEADER_BYTES: u64 = 64;
const MISDIRECTED_PROBABILITY: f64 = 0.25;
/// A partition that has no leader after this many requests is considered offline.
const TRIES: usize = 40;

impl SingleBrokerRun {
    pub(super) async fn verify_corrupted_disk(&mut self) {
        let machine = self.world.host_with_disk("spoiled", self.broker.machine.disk().fork().kill());
        let mut setup = BrokerSetup { may_be_refused: true, ..self.setup.clone() };
        // This corruption is intended, so keep the rare states that its recovery reaches out of the run's counts.
        setup.settings.reached = RareStateCounts::default();
        let process = setup.start(&machine);
        assert!(process.starts().await, "the broker does not start on an intact disk");
        fault_errors::CORRUPTION.expect();
        fault_errors::LOST_LOGS.expect();
        let is_misdirected = self.chance.happens(MISDIRECTED_PROBABILITY);
        let mut struck = if is_misdirected { self.misdirect(&machine.disk()) } else { None };
        self.stop(&process).await;
        if let (true, Some(from)) = (is_misdirected, machine.disk().misdirected_from()) {
            struck = struck.map(|onto| format!("a page of {from} landed on {onto}"));
        }
        machine.power_loss();
        if !is_misdirected {
            struck = self.corrupt(&machine.disk());
        }
        let Some(struck) = struck else { return self.world.discard(&machine) };
        self.world.note(&struck);
        self.summary.corrupted += 1;
        machine.boot();
        let process = setup.start(&machine);
        if process.starts().await {
            if !struck.contains(MAY_REFUSE) {
                for directory in self.setup.log_dirs {
                    let address = SocketAddr::new(machine.ip(), BROKER_PORT);
                    let there = partitions_of(&self.world.env(), address, directory).await;
                    assert!(there.is_ok(), "{directory} is offline for {struck}");
                }
            }
            let silent = self.verify_served(&machine).await;
            self.shared.met(if silent { "spoiled: nothing was lost" } else { "spoiled: a range is lost, and said so" });
        } else {
            assert!(struck.contains(MAY_REFUSE), "the start was refused for {struck}");
            self.shared.met("spoiled: the start was refused");
        }
        self.shared.cover_storage(&setup.settings.reached);
        self.world.discard(&machine);
    }

    /// Corrupts one of the two checkpoints, unless another file already has irreparable damage. The other checkpoint
    /// and the journal suffice for recovery.
    pub(super) fn corrupt_checkpoint(&mut self, image: &Disk) -> bool {
        let directory = Path::new(*self.chance.pick(self.setup.log_dirs));
        let disk: Arc<dyn env::Disk> = Arc::new(image.fork());
        let harms = |finding: &Finding| finding.is_damage() || is_checkpoint(&finding.path);
        let is_sound = offline_inspection::lock(&*disk, directory)
            .and_then(|held| offline_inspection::verify(&disk, directory, &held))
            .is_ok_and(|report| !report.findings.iter().any(harms));
        if !is_sound {
            return false;
        }
        let path = directory.join(*self.chance.pick(&["checkpoint-0", "checkpoint-1"]));
        let place = self.chance.in_range(0..CHECKPOINT_HEADER_BYTES);
        image.rot(&path, place, 1 << self.chance.index(8));
        self.world.note(&format!("{} has a flipped bit at {place}", path.display()));
        true
    }

    async fn stop(&self, process: &Process) {
        let patience = self.world.sleep(Duration::from_secs(5));
        tokio::select! {
            biased;
            () = process.stop() => {}
            () = patience => panic!("the broker does not stop"),
        }
    }

    /// Redirects one of the page writes of the clean shutdown into another file.
    fn misdirect(&mut self, disk: &Disk) -> Option<String> {
        let onto = *self.chance.pick(&[".log", "/lane/"]);
        let (path, len) = self.pick_file(disk, onto)?;
        let from = *self.chance.pick(&[".log", "/lane/", "checkpoint-"]);
        let page = self.chance.in_range(0..len.div_ceil(4096));
        disk.misdirect(from, &path, page);
        Some(format!("page {page} of {path}"))
    }

    fn corrupt(&mut self, disk: &Disk) -> Option<String> {
        let part = *self.chance.pick(&PARTS);
        let (path, len) = self.pick_file(disk, part)?;
        match self.chance.index(6) {
            0 | 1 => {
                let (at, flip) = (self.chance.in_range(0..len), 1 << self.chance.index(8));
                disk.rot(&path, at, flip);
                Some(format!("{path} has a flipped bit at {at}"))
            }
            2 => {
                let at = self.chance.in_range(0..len) / SECTOR as u64 * SECTOR as u64;
                let bytes = disk.visible(&path).expect("it was found");
                for (place, byte) in bytes.iter().enumerate().skip(at as usize).take(SECTOR) {
                    disk.rot(&path, place as u64, *byte); // XOR with itself zeroes the byte.
                }
                Some(format!("{path} has lost the sector at {at}"))
            }
            4 => {
                let shorter = self.chance.in_range(0..len);
                disk.misreport_len(&path, shorter);
                Some(format!("{path} is {shorter} bytes long, and was {len}"))
            }
            3 => {
                // Adds a directory that belongs to no known log, which the broker must move out of the way.
                let directory = Path::new(*self.chance.pick(self.setup.log_dirs)).join("stranger-0.ffffffffff");
                disk.create_dir(&directory).expect("a disk that works");
                Some(format!("{} is there", directory.display()))
            }
            _ => {
                let longer = len + 1 + self.chance.in_range(0..3 * 4096);
                disk.misreport_len(&path, longer);
                Some(format!("{path} is {longer} bytes long, and was {len}"))
            }
        }
    }

    /// A random file that is not empty, with its length.
    fn pick_file(&mut self, disk: &Disk, part: &str) -> Option<(String, u64)> {
        let is_there = |(path, len): &(String, u64)| path.contains(part) && *len > 0;
        let files: Vec<(String, u64)> = disk.files().into_iter().filter(is_there).collect();
        (!files.is_empty()).then(|| self.chance.pick(&files).clone())
    }

    /// Verifies what the broker serves from a corrupt disk, and returns whether no required record is missing.
    async fn verify_served(&mut self, machine: &Host) -> bool {
        let now = self.shared.now();
        let checker = self.shared.checker().as_if_power_was_lost(now);
        let partitions: Vec<(Uuid, usize)> = {
            let there = checker.topics.iter().filter(|(_, topic)| topic.deletion == Deletion::No);
            there.flat_map(|(id, topic)| (0..topic.partitions.len()).map(move |index| (*id, index))).collect()
        };
        let copy = CheckerCopy::new(&self.world, checker, now);
        let address = SocketAddr::new(machine.ip(), BROKER_PORT);
        let mut wire = connect(&self.world.env(), address).await.expect("a broker that serves");
        let mut is_all_there = true;
        for place in partitions {
            is_all_there &= verify(&mut wire, &copy, place).await.expect("a broker that responds");
        }
        is_all_there
    }
}

/// Reads all records that the broker serves, and checks that a Fetch of each missing one returns a storage error.
async fn verify(
    wire: &mut BrokerConnection,
    checker: &impl CheckerAccess,
    place: (Uuid, usize),
) -> Result<bool, ConnectionError> {
    let (topic, partition) = place;
    let (name, heard) = checker.with(|checker| (checker.topic(topic).name.clone(), checker.generation()));
    let heard = crate::invariant_checks::record_invariants::Receipt { generation: heard, at: checker.now() };
    let Some(log_start) = offset_of(wire, checker, &name, partition, EARLIEST).await? else { return Ok(false) };
    checker.with(|checker| checker.log_start_is_allowed(topic, partition, log_start));
    let mut seen = BTreeSet::new();
    let mut next = log_start;
    loop {
        let mut fetched = fetch(wire, topic, &[(partition, next)], 1 << 20, Duration::ZERO).await?;
        let fetched = fetched.remove(&partition).expect("a response for the partition");
        let after = match fetched.error {
            ErrorCode::None => {
                let each = |base, _, records: Vec<(i64, u64)>| {
                    seen.insert(base);
                    seen.extend(records.iter().map(|(offset, _)| *offset));
                };
                let after = checker.with(|checker| show(checker, place, next, &fetched, heard, each));
                (after > next).then_some(after)
            }
            _ => checker.with(|checker| checker.next_known(topic, partition, next)),
        };
        match after {
            Some(after) => next = after,
            None => break,
        }
    }
    let must_be_there = checker.with(|checker| checker.must_be_there(topic, partition, log_start));
    let mut is_all_there = true;
    for offset in must_be_there.into_iter().filter(|offset| !seen.contains(offset)) {
        is_all_there = false;
        let fetched = fetch(wire, topic, &[(partition, offset)], 1 << 10, Duration::ZERO).await?;
        let error = fetched[&partition].error;
        let is_said = matches!(error, ErrorCode::CorruptMessage | ErrorCode::KafkaStorageError);
        assert!(is_said, "{name}-{partition}: {offset} is gone, and Fetch says {error}");
    }
    Ok(is_all_there)
}

/// Sends ListOffsets, and returns `None` if the partition stays without a leader.
async fn offset_of(
    wire: &mut BrokerConnection,
    checker: &impl CheckerAccess,
    name: &str,
    partition: usize,
    timestamp: i64,
) -> Result<Option<i64>, ConnectionError> {
    for _ in 0..TRIES {
        match list_offset(wire, name, partition, timestamp).await? {
            (ErrorCode::None, offset) => return Ok(Some(offset)),
            (error, _) if error.is_retriable() => checker.pause(Duration::from_millis(5)).await,
            (error, _) => panic!("{name}-{partition}: ListOffsets got {error}"),
        }
    }
    Ok(None)
}

/// Whether the path is one of the two checkpoint files, of which at most one may be lost.
fn is_checkpoint(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("checkpoint-"))
}
