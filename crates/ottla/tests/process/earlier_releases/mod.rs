//! Opens data directories that earlier releases have written, after a clean shutdown and after a kill. The current
//! build must serve the same data as the release that wrote them.
//!
//! `OTTLA_WRITE_PAST=<release>=<binary>` makes the directories of one more release with its binary (docs/format.md).
mod data_dump;
mod kept_buckets;
mod tar_archive;
mod workload;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::harness::{Broker, NodeSettings, QUIET, Signal, TestDir, ottla, run};
use crate::raw_client::RawClient;
use workload::{GROUPS, HOUR, Producer, YEAR_2100};

/// The commits from which the releases were built.
const RELEASES: [&str; 4] = ["5e9f589", "9153469", "4d88a18", "671052f8"];
const TIMES: [i64; 3] = [YEAR_2100, YEAR_2100 + 3 * HOUR, YEAR_2100 + 9 * HOUR];
/// Settings for a small `__consumer_offsets`, in which the offsets of empty groups do not expire.
const SMALL: [&str; 8] = [
    "--override",
    "offsets.topic.num.partitions=2",
    "--override",
    "offsets.retention.minutes=2147483647",
    "--override",
    "log.cleaner.backoff.ms=100",
    "--override",
    "node.id=1",
];

/// Every release but the first was run with two log directories.
const DIRECTORIES: [&str; 2] = ["--override", "log.dirs=ottla-data/one,ottla-data/two"];

fn arguments(release: &str) -> Vec<&'static str> {
    let directories = if release == RELEASES[0] { &[] } else { &DIRECTORIES[..] };
    [QUIET, &SMALL, directories].concat()
}

/// The log directories of deleted topics.
fn logs_of_deleted_topics(home: &TestDir) -> Vec<PathBuf> {
    let is_of_one = |path: &PathBuf| {
        let name = path.file_name().unwrap().to_string_lossy();
        name.starts_with("gone-") || name.starts_with("going-")
    };
    logs(home).filter(is_of_one).collect()
}

/// Lists every entry of the log directories.
fn logs(home: &TestDir) -> impl Iterator<Item = PathBuf> + use<> {
    let directories = [home.data(), home.data().join("one"), home.data().join("two")];
    let entries = directories.into_iter().filter_map(|directory| std::fs::read_dir(directory).ok()).flatten();
    entries.map(|entry| entry.unwrap().path())
}

fn kept(release: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases").join(release).join(name)
}

fn account(wire: &mut RawClient) -> String {
    data_dump::of(wire, &GROUPS, &TIMES)
}

#[test]
fn directories_of_earlier_releases_open_and_hold_what_they_held() {
    if let Ok(wanted) = std::env::var("OTTLA_WRITE_PAST") {
        let (release, binary) = wanted.split_once('=').expect("<release>=<binary>");
        ["stopped", "killed"].into_iter().for_each(|end| write(release, Path::new(binary), end));
    }
    for release in RELEASES {
        for end in ["stopped", "killed"] {
            let home = TestDir::with_settings("past", NodeSettings::DefaultFiles);
            tar_archive::unpack(&kept(release, &format!("{end}.tar.zst")), &home.data());
            let told = std::fs::read_to_string(kept(release, &format!("{end}.txt"))).unwrap();
            verify(&home);
            let broker = Broker::start_with(&home, &arguments(release));
            assert_eq!(broker.err.wait_for("started; ").contains("nothing had"), end == "stopped");
            let mut wire = RawClient::connect(broker.address);
            same(&account(&mut wire), &told, &format!("{release}, {end}"));
            goes_on(&mut wire, &told);
            let before = account(&mut wire);
            workload::wait_until(|| logs_of_deleted_topics(&home).is_empty());
            broker.stop(Signal::TERM);
            // The current build must also reopen the directory after it has migrated it.
            let broker = Broker::start_with(&home, &arguments(release));
            same(&account(&mut RawClient::connect(broker.address)), &before, &format!("{release}, {end}, again"));
            broker.stop(Signal::TERM);
            verify(&home);
        }
    }
}

/// Checks that `ottla log verify` finds no damage.
fn verify(home: &TestDir) {
    let one = home.data().join("one").is_dir();
    let directories = if one { &["ottla-data/one", "ottla-data/two"][..] } else { &["ottla-data"] };
    let ended = run(ottla(home, &[&["log", "verify"], directories].concat())).with_code(0);
    assert!(ended.out.ends_with("no damage\n"), "{}", ended.out);
}

/// Checks that the producer state has survived: the last batch is a known duplicate, and only the next sequence is
/// accepted.
fn goes_on(wire: &mut RawClient, told: &str) {
    let of = |name: &str| {
        let line = told.lines().find(|line| line.contains("ProducerState {")).expect("there is a producer");
        let behind = &line[line.find(&format!(" {name}: ")).expect("a field") + name.len() + 3..];
        behind[..behind.find(',').expect("more fields")].parse::<i64>().unwrap()
    };
    let (id, epoch) = (of("producer_id"), of("producer_epoch"));
    let last = of("last_sequence") as i32;
    let producer = Producer { id: record::ProducerId(id), epoch: record::ProducerEpoch(epoch as i16), next: last + 1 };
    let mut send = |sequence| workload::produce(wire, "once", 0, &workload::of_producer(&producer, sequence));
    assert_eq!(send(last), (0, i64::from(last)), "a duplicate has its offset");
    assert_eq!(send(last + 2).0, 45, "OUT_OF_ORDER_SEQUENCE_NUMBER");
    assert_eq!(send(last + 1), (0, i64::from(last) + 1));
}

fn same(found: &str, expected: &str, what: &str) {
    let mut lines = found.lines().zip(expected.lines()).enumerate();
    if let Some((line, (found, expected))) = lines.find(|(_, (found, expected))| found != expected) {
        panic!("{what}, line {}:\n  {found}\ninstead of\n  {expected}", line + 1);
    }
    assert_eq!(found.lines().count(), expected.lines().count(), "{what}");
}

fn write(release: &str, binary: &Path, end: &str) {
    let home = TestDir::with_settings("written", NodeSettings::DefaultFiles);
    let broker = start(release, binary, &home);
    let mut wire = RawClient::connect(broker.address);
    let mut producer = workload::live(&mut wire);
    wait_for_compaction(&home);
    broker.stop(Signal::TERM);

    let broker = start(release, binary, &home);
    let mut wire = RawClient::connect(broker.address);
    workload::end(&mut wire, &mut producer);
    let archive = kept(release, &format!("{end}.tar.zst"));
    std::fs::create_dir_all(archive.parent().unwrap()).unwrap();
    match end {
        "stopped" => drop(broker.stop(Signal::TERM)),
        // The broker is killed while the last records are only in its write-ahead journal, and not yet in a segment.
        _ => broker.kill(),
    }
    tar_archive::pack(&home.data(), &archive);
    let broker = start(release, binary, &home);
    std::fs::write(kept(release, &format!("{end}.txt")), account(&mut RawClient::connect(broker.address))).unwrap();
}

fn start(release: &str, binary: &Path, home: &TestDir) -> Broker {
    let mut command = Command::new(binary);
    command.args(arguments(release)).current_dir(home.path()).env_clear();
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    Broker::spawn(command)
}

/// Waits until the topic `compacted` has a cleaned segment, which has a generation number in its file name.
fn wait_for_compaction(home: &TestDir) {
    let is_compacted = || {
        let log = logs(home).find(|path| path.to_string_lossy().contains("/compacted-0."));
        let names = std::fs::read_dir(log.expect("it was made")).unwrap();
        names.into_iter().any(|entry| entry.unwrap().file_name().to_string_lossy().matches('.').count() > 1)
    };
    workload::wait_until(is_compacted);
}
