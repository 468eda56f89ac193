//! Fuzzes the files and the records of a pre-KRaft (format 1) metadata log. No input may cause a panic or an oversized
//! allocation.
#[path = "../../../fuzz/mutate.rs"]
mod mutate;

use std::io::IoSlice;
use std::path::Path;

use env::sim::Disk;
use env::{Disk as _, OpenOptions};
use legacy_metadata::{Format1, Inspected, OpenError};
use protocol::MetadataRecord;

const DIRECTORY: &str = "/data/metadata";
const BLOCK: usize = 4096;
/// The size of a file header, which is also that of a commit header.
const HEADER_BYTES: usize = 60;
const LOG: &str = "0000000001.log";
const SNAPSHOT: &str = "00000000000000000003-0000000001.snapshot";

/// Reads a seed file of the fuzzing corpus.
fn seed(path: &str) -> Vec<u8> {
    std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/seeds").join(path)).unwrap()
}

/// Creates a log directory with these files, plus a `vote` file for term 1 unless `files` contains one.
fn directory(files: &[(&str, &[u8])]) -> Disk {
    let disk = Disk::new(1);
    env::disk::create_dir_all(&disk, Path::new(DIRECTORY)).unwrap();
    let vote = seed("metadata-vote/first");
    let has_vote = files.iter().any(|(name, _)| *name == "vote");
    let vote = [("vote", &vote[..])];
    for (name, bytes) in files.iter().chain(vote.iter().filter(|_| !has_vote)) {
        let file = disk.open(&Path::new(DIRECTORY).join(name), OpenOptions::CREATE_NEW).unwrap();
        file.write_all_at(&[IoSlice::new(bytes)], 0).unwrap();
    }
    disk
}

/// Reads the log directory, or returns `None` if it is rejected as damaged or too new.
fn inspected(disk: &Disk) -> Option<Inspected> {
    match legacy_metadata::inspect(disk, Path::new(DIRECTORY)) {
        Ok(inspected) => Some(inspected),
        Err(error @ (OpenError::Damaged { .. } | OpenError::Newer { .. })) => {
            assert!(!error.to_string().is_empty());
            None
        }
        Err(error) => panic!("{error}"),
    }
}

/// Repairs the magic numbers, the checksums and the checksum chain of a mutated log file, so that parsing goes deeper.
fn fix_log_checksums(bytes: &mut [u8]) {
    if bytes.len() < BLOCK {
        return;
    }
    bytes[..8].copy_from_slice(b"OTTLALOG");
    bytes[8..10].copy_from_slice(&1u16.to_be_bytes());
    // Keep the file number, group number, term and index in the file header below the decoder's limit.
    [12, 28, 40, 48].into_iter().for_each(|at: usize| bytes[at] &= 0x1f);
    finish(bytes);
    let run: [u8; 8] = bytes[20..28].try_into().unwrap();
    let mut chain: [u8; 4] = bytes[36..40].try_into().unwrap();
    let mut at = BLOCK;
    while at + BLOCK <= bytes.len() {
        let group = &mut bytes[at..];
        if group[..8].iter().all(|byte| *byte == 0) {
            return;
        }
        group[..4].copy_from_slice(b"OTGR");
        group[4..6].copy_from_slice(&1u16.to_be_bytes());
        group[8..16].copy_from_slice(&run);
        let said = u32::from_be_bytes(group[44..48].try_into().unwrap()) as usize;
        let body = said.min(group.len() - HEADER_BYTES);
        let crc = crc32c::crc32c(&group[HEADER_BYTES..HEADER_BYTES + body]);
        group[48..52].copy_from_slice(&crc.to_be_bytes());
        group[52..56].copy_from_slice(&chain);
        chain = finish(group);
        at += (HEADER_BYTES + body).next_multiple_of(BLOCK);
    }
}

/// Corrects the checksum of a header, and returns it.
fn finish(header: &mut [u8]) -> [u8; 4] {
    let crc = crc32c::crc32c(&header[..HEADER_BYTES - 4]).to_be_bytes();
    header[HEADER_BYTES - 4..HEADER_BYTES].copy_from_slice(&crc);
    crc
}

fn fix_vote_checksum(bytes: &mut [u8]) {
    if let Some((covered, crc)) = bytes.get_mut(..26).map(|bytes| bytes.split_at_mut(22)) {
        crc.copy_from_slice(&crc32c::crc32c(covered).to_be_bytes());
    }
}

/// Repairs the checksums of a mutated snapshot: those of the header, of each chunk, and of the trailer.
fn fix_snapshot_checksums(bytes: &mut [u8]) {
    let crc_of = |bytes: &[u8]| crc32c::crc32c(bytes).to_be_bytes();
    if bytes.len() < 30 {
        return;
    }
    let crc = crc_of(&bytes[..26]);
    bytes[26..30].copy_from_slice(&crc);
    let mut at = 30;
    while let Some(head) = bytes.get(at..at + 8) {
        let length = u32::from_be_bytes(head[..4].try_into().unwrap());
        if length == u32::MAX {
            if let Some(end) = bytes.get_mut(at..at + 24) {
                end[12..20].copy_from_slice(&(at as u64).to_be_bytes());
                let crc = crc_of(&end[..20]);
                end[20..].copy_from_slice(&crc);
            }
            return;
        }
        let Some(piece) = bytes.get(at + 8..(at + 8).saturating_add(length as usize)) else { return };
        let crc = crc_of(piece);
        bytes[at + 4..at + 8].copy_from_slice(&crc);
        at += 8 + length as usize;
    }
}

#[test]
fn any_bytes_as_a_file_of_the_metadata_log() {
    let (mut taken, mut entries, mut refused) = (0, 0, 0);
    mutate::run("metadata-log", fix_log_checksums, |bytes| match inspected(&directory(&[(LOG, bytes)])) {
        Some(inspected) => {
            taken += 1;
            entries += inspected.entries.len();
        }
        None => refused += 1,
    });
    println!("{taken} taken with {entries} entries, {refused} refused");
    assert!(taken > 0 && entries > 0 && refused > 0);
}

#[test]
fn any_bytes_as_a_vote() {
    let log = seed("metadata-log/killed");
    let (mut taken, mut refused) = (0, 0);
    mutate::run("metadata-vote", fix_vote_checksum, |bytes| {
        match inspected(&directory(&[(LOG, &log), ("vote", bytes)])) {
            Some(_) => taken += 1,
            None => refused += 1,
        }
    });
    assert!(taken > 0 && refused > 0, "{taken} taken, {refused} refused");
}

#[test]
fn any_bytes_as_a_snapshot_of_the_metadata() {
    let log = seed("metadata-log/behind-snapshot");
    let (mut taken, mut refused) = (0, 0);
    mutate::run("metadata-snapshot", fix_snapshot_checksums, |bytes| {
        match inspected(&directory(&[("0000000002.log", &log), (SNAPSHOT, bytes)])) {
            Some(inspected) => {
                assert!(inspected.snapshot.is_some());
                taken += 1;
            }
            None => refused += 1,
        }
    });
    assert!(taken > 0 && refused > 0, "{taken} taken, {refused} refused");
}

/// Replays mutated pre-KRaft records. The resulting image must be writable as a snapshot of valid Kafka records.
#[test]
fn any_bytes_as_records_of_format_1_make_an_image_that_a_snapshot_keeps() {
    let (mut taken, mut refused) = (0, 0);
    mutate::run(
        "metadata-records",
        |_| {},
        |bytes| {
            let mut log = Format1::default();
            match log.load(bytes) {
                Ok(()) => taken += 1,
                Err(error) => {
                    assert!(!error.to_string().is_empty());
                    refused += 1;
                }
            }
            let (image, _) = log.finish();
            for value in metadata::batches(image).flatten() {
                MetadataRecord::decode(&value).expect("it was just written");
            }
        },
    );
    assert!(taken > 0 && refused > 0, "{taken} taken, {refused} refused");
}
