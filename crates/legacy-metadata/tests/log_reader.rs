//! Reads two fixture directories with a pre-KRaft (format 1) metadata log, each with a snapshot and three log files.
//! One is from a killed process, the other from a clean shutdown.
use std::collections::BTreeMap;
use std::io::IoSlice;
use std::path::Path;

use env::sim::Disk;
use env::{Disk as _, OpenOptions};
use legacy_metadata::{OpenError, Payload, inspect};

const DIRECTORY: &str = "/data/metadata";

/// The content of each file in a fixture directory, by file name.
fn files(how: &str) -> BTreeMap<String, Vec<u8>> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(how);
    let entries = std::fs::read_dir(directory).unwrap().map(Result::unwrap);
    entries.map(|entry| (entry.file_name().into_string().unwrap(), std::fs::read(entry.path()).unwrap())).collect()
}

/// Reads a log made of these files, and returns the payloads of the snapshot and of the following entries as text.
fn read(files: &BTreeMap<String, Vec<u8>>) -> Result<Vec<String>, OpenError> {
    let disk = Disk::new(1);
    env::disk::create_dir_all(&disk, Path::new(DIRECTORY)).unwrap();
    for (name, bytes) in files {
        let file = disk.open(&Path::new(DIRECTORY).join(name), OpenOptions::CREATE_NEW).unwrap();
        file.write_all_at(&[IoSlice::new(bytes)], 0).unwrap();
    }
    let operations = disk.operations();
    let found = inspect(&disk, Path::new(DIRECTORY));
    assert_eq!(disk.operations(), operations, "nothing is changed");
    let found = found?;
    let entries = found.entries.into_iter().filter_map(|entry| match entry.payload {
        Payload::Records(records) => Some(records),
        Payload::TermStart => None,
    });
    let pieces = found.snapshot.into_iter().flat_map(|snapshot| snapshot.pieces);
    Ok(pieces.chain(entries).map(|bytes| String::from_utf8(bytes.into()).unwrap()).collect())
}

/// The payloads in the fixtures: four rounds of Raft log entries from each of the first two runs of the writing
/// process, and two entries from a third run.
fn written() -> Vec<String> {
    let of_start = |start: u32| {
        (0..4).flat_map(move |round: usize| {
            let filling = "x".repeat(if round == 2 { 5000 } else { 1 });
            (0..=round % 3).map(move |number| format!("{start}.{round}.{number} {filling}"))
        })
    };
    (0..2).flat_map(of_start).chain(["small".to_owned(), "large ".repeat(900)]).collect()
}

#[test]
fn everything_that_was_written_is_read() {
    for how in ["killed", "stopped"] {
        assert_eq!(read(&files(how)).unwrap(), written(), "{how}");
    }
}

#[test]
fn damage_is_refused_or_lies_in_the_padding() {
    // Only a clean shutdown proves that the last commit was synced. Otherwise damage there looks like a torn write.
    let whole = files("stopped");
    let mut refused = 0;
    for (name, bytes) in &whole {
        for at in (0..bytes.len()).step_by(509) {
            let mut damaged = whole.clone();
            damaged.get_mut(name).unwrap()[at] ^= 0x10;
            match read(&damaged) {
                Ok(texts) => assert_eq!(texts, written(), "{name} at {at}"),
                Err(OpenError::Damaged { .. } | OpenError::Newer { .. }) => refused += 1,
                Err(other) => panic!("{name} at {at}: {other}"),
            }
        }
    }
    assert!(refused > 20, "{refused} damages were refused");
}

#[test]
fn a_missing_file_is_damage() {
    let whole = files("killed");
    for name in whole.keys() {
        let mut damaged = whole.clone();
        damaged.remove(name);
        assert!(matches!(read(&damaged), Err(OpenError::Damaged { .. })), "{name} is missing");
    }
}

#[test]
fn a_truncated_file_is_refused_or_has_lost_nothing() {
    for how in ["killed", "stopped"] {
        let files = files(how);
        let (mut refused, mut harmless) = (0, 0);
        for (name, bytes) in &files {
            let blocks = (0..bytes.len()).step_by(4096).flat_map(|at| [at, at + 1, at + 60, at + 600, at + 4095]);
            for length in blocks.filter(|length| *length < bytes.len()) {
                let mut damaged = files.clone();
                damaged.get_mut(name).unwrap().truncate(length);
                match read(&damaged) {
                    Err(OpenError::Damaged { .. }) => refused += 1,
                    Ok(texts) => {
                        assert_eq!(texts, written(), "{how}, {name} truncated to {length} of {}", bytes.len());
                        harmless += 1;
                    }
                    Err(other) => panic!("{how}, {name} truncated to {length}: {other}"),
                }
            }
        }
        assert!(refused > 20 && harmless > 5, "{how}: {refused} truncations refused, {harmless} harmless");
    }
}
