//! Writes a log directory as Kafka leaves it, byte by byte and without the code under test, and converts it both ways.
use std::collections::BTreeMap;
use std::io::IoSlice;
use std::path::Path;

use env::sim::Disk;
use env::{Disk as _, Env, OpenOptions};
use record::{BatchBuilder, Batches, ProducerEpoch, ProducerId, Sequence, Timestamp};
use storage::kafka_logs::{self, ConversionError, DamagedLogs, KafkaSurvey, SurveyOptions};

use crate::consumer;
use crate::harness::{Harness, ROOT, SimProcess, env_on, settings, topic_id};

pub const BROKER_EPOCH: &str = r#"{"version":0,"brokerEpoch":77}"#;
pub const STRAY: &str = "lost-0.0123456789abcdef0123456789abcdef-stray";

pub fn env(disk: &Disk) -> Env {
    env_on(disk, &SimProcess::new(7))
}

pub fn root() -> &'static Path {
    Path::new(ROOT)
}

pub fn put(disk: &Disk, name: &str, content: impl AsRef<[u8]>) {
    let path = root().join(name);
    env::disk::create_dir_all(disk, path.parent().unwrap()).unwrap();
    let _ = disk.remove_file(&path);
    let file = disk.open(&path, OpenOptions::CREATE_NEW).unwrap();
    file.write_all_at(&[IoSlice::new(content.as_ref())], 0).unwrap();
    file.sync_data().unwrap();
    disk.sync_dir(path.parent().unwrap()).unwrap();
}

pub fn get(disk: &Disk, name: &str) -> Vec<u8> {
    disk.visible(root().join(name)).unwrap_or_else(|| panic!("{name} is missing"))
}

pub fn remove(disk: &Disk, name: &str) {
    env::disk::remove_dir_all(disk, &root().join(name)).unwrap();
}

pub fn edit(disk: &Disk, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = get(disk, name);
    change(&mut bytes);
    put(disk, name, bytes);
}

/// The content of every file, by its path in the log directory.
pub fn files(disk: &Disk) -> BTreeMap<String, Vec<u8>> {
    let named = |(path, _): (String, u64)| (path[ROOT.len() + 1..].to_owned(), disk.visible(&path).unwrap());
    disk.files().into_iter().map(named).collect()
}

/// The paths of the files that are not the same in both.
pub fn differences(one: &BTreeMap<String, Vec<u8>>, other: &BTreeMap<String, Vec<u8>>) -> Vec<String> {
    let only_other = other.keys().filter(|name| !one.contains_key(*name));
    one.keys().filter(|name| one.get(*name) != other.get(*name)).chain(only_other).cloned().collect()
}

pub fn file(folder: &str, offset: i64, suffix: &str) -> String {
    format!("{folder}/{offset:020}.{suffix}")
}

pub fn placed(mut batch: Vec<u8>, offset: i64, leader_epoch: i32) -> Vec<u8> {
    batch[..8].copy_from_slice(&offset.to_be_bytes());
    batch[12..16].copy_from_slice(&leader_epoch.to_be_bytes());
    batch
}

/// A batch with one record of 1,000 bytes.
pub fn batch(mut builder: BatchBuilder, offset: i64, leader_epoch: i32, timestamp: i64) -> Vec<u8> {
    builder.append(Timestamp(timestamp), Some(b"key"), Some(&[offset as u8; 1000]));
    placed(builder.build(), offset, leader_epoch)
}

/// The indexes that Kafka has for this segment after a clean shutdown.
pub fn indexes(base: i64, log: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let (mut offsets, mut times) = (Vec::new(), Vec::new());
    let (mut position, mut indexed_at, mut max, mut indexed_max) = (0, 0, (-1, 0), -1);
    for batch in Batches::new(log).map(Result::unwrap) {
        let relative = (batch.last_offset().0 - base) as i32;
        if batch.max_timestamp().0 > max.0 {
            max = (batch.max_timestamp().0, relative);
        }
        let is_due = position - indexed_at > 4096;
        if is_due {
            offsets.extend([relative.to_be_bytes(), (position as i32).to_be_bytes()].concat());
            indexed_at = position;
        }
        position += batch.size_bytes();
        if (is_due || position == log.len()) && max.0 > indexed_max {
            times.extend([&max.0.to_be_bytes()[..], &max.1.to_be_bytes()].concat());
            indexed_max = max.0;
        }
    }
    (offsets, times)
}

pub fn put_segment(disk: &Disk, folder: &str, base: i64, batches: impl IntoIterator<Item = Vec<u8>>) {
    let log: Vec<u8> = batches.into_iter().flatten().collect();
    let (offsets, times) = indexes(base, &log);
    put(disk, &file(folder, base, "log"), log);
    put(disk, &file(folder, base, "index"), offsets);
    put(disk, &file(folder, base, "timeindex"), times);
}

pub fn put_partition(disk: &Disk, topic: &str, epochs: &str) {
    put(disk, &format!("{topic}-0/partition.metadata"), format!("version: 0\ntopic_id: {}", topic_id(topic)));
    put(disk, &format!("{topic}-0/leader-epoch-checkpoint"), format!("0\n{}\n{epochs}", epochs.lines().count()));
}

/// Each producer has an id, its last sequence, that batch's offset, and the first offset of its open transaction or -1.
fn snapshot(producers: &[(i64, i32, i64, i64)]) -> Vec<u8> {
    let mut body = (producers.len() as i32).to_be_bytes().to_vec();
    for (id, sequence, offset, open) in producers {
        let (epoch, delta, timestamp, coordinator_epoch) = (0_i16, 0_i32, 100 + offset, -1_i32);
        body.extend([&id.to_be_bytes()[..], &epoch.to_be_bytes(), &sequence.to_be_bytes()].concat());
        body.extend([&offset.to_be_bytes()[..], &delta.to_be_bytes(), &timestamp.to_be_bytes()].concat());
        body.extend([&coordinator_epoch.to_be_bytes()[..], &open.to_be_bytes()].concat());
    }
    [&[0, 1][..], &crc32c::crc32c(&body).to_be_bytes(), &body].concat()
}

pub fn long_topic() -> String {
    "x".repeat(249)
}

/// The log `t-0` starts at offset 1 and ends at 50. Producer 7 aborts at 25 what it wrote at 2, producer 8 has had a
/// transaction open since 40, and producer 9 wrote sequence 5 at 49. The second segment is compacted, the third empty.
pub fn kafka_directory() -> Disk {
    let disk = Disk::new(1);
    let of = |id, sequence, is_transactional| {
        BatchBuilder::default().with_producer(ProducerId(id), ProducerEpoch(0), Sequence(sequence), is_transactional)
    };
    let at = |offset: i64| {
        let builder = match offset {
            2 => of(7, 0, true),
            25 => return placed(consumer::end(7, 0, false), offset, 1),
            40 => of(8, 0, true),
            49 => of(9, 5, false),
            _ => BatchBuilder::default(),
        };
        // The max timestamp of the first segment lies before its last offset index entry.
        batch(builder, offset, if offset < 35 { 1 } else { 3 }, if offset == 6 { 900 } else { 100 + offset })
    };
    for (base, offsets) in [(0, 0..20), (20, 22..28), (30, 0..0), (35, 35..50)] {
        put_segment(&disk, "t-0", base, offsets.map(at));
    }
    put_partition(&disk, "t", "1 1\n3 35\n");
    put(
        &disk,
        &file("t-0", 20, "txnindex"),
        [&[0, 0][..], &[7_i64, 2, 25, 26].map(i64::to_be_bytes).concat()].concat(),
    );
    put(&disk, &file("t-0", 20, "snapshot"), snapshot(&[(7, 0, 2, 2)]));
    put(&disk, &file("t-0", 35, "snapshot"), snapshot(&[(7, 0, 2, -1)]));
    put(&disk, &file("t-0", 50, "snapshot"), snapshot(&[(7, 0, 2, -1), (8, 0, 40, 40), (9, 5, 49, -1)]));

    let long = long_topic();
    put_partition(&disk, &long, "");
    put_segment(&disk, &format!("{long}-0"), 12, []);
    put_segment(&disk, STRAY, 0, [at(0)]);
    put(&disk, "log-start-offset-checkpoint", format!("0\n2\nt 0 1\n{long} 0 12\n"));
    put(&disk, "replication-offset-checkpoint", format!("0\n2\nt 0 37\n{long} 0 12\n"));
    put(&disk, "recovery-point-offset-checkpoint", format!("0\n2\nt 0 50\n{long} 0 12\n"));
    put(&disk, "cleaner-offset-checkpoint", "0\n1\nt 0 30\n");
    put(&disk, ".kafka_cleanshutdown", BROKER_EPOCH);
    put(&disk, "__cluster_metadata-0/quorum-state", "{}");
    // The caller of the conversion would write this file.
    let id = topic_id("directory");
    put(&disk, "meta.properties", format!("ottla.format=2\ncluster.id=c\nnode.id=1\ndirectory.id={id}\n"));
    disk
}

pub fn survey(disk: &Disk, options: SurveyOptions) -> KafkaSurvey {
    kafka_logs::survey_kafka(&env(disk), root(), &settings(), &options)
}

pub fn prepare_adoption(disk: &Disk) -> Result<(), ConversionError> {
    kafka_logs::prepare_adoption(&env(disk), survey(disk, SurveyOptions::default()), &settings())
}

pub fn adopt(disk: &Disk) {
    prepare_adoption(disk).unwrap();
    kafka_logs::finish_adoption(&env(disk), root()).unwrap();
}

/// Adopts the directory, and starts Ottla on what is durable then.
pub fn adopted(disk: &Disk) -> Harness {
    adopt(disk);
    Harness::on(disk.durable_image(), settings()).unwrap()
}

/// Gives the directory back, and returns what is durable then.
pub fn given_back(disk: &Disk) -> Disk {
    assert_eq!(kafka_logs::survey_ottla(&env(disk), root(), DamagedLogs::Refuse).findings, []);
    kafka_logs::prepare_give_back(&env(disk), root(), &settings(), DamagedLogs::Refuse).unwrap();
    kafka_logs::finish_give_back(&env(disk), root()).unwrap();
    let disk = disk.durable_image();
    check_segments(&disk);
    disk
}

/// Checks what Kafka relies on without checking it: that segments do not overlap, that each index entry is true, and
/// that the indexes reach to the segment's end.
fn check_segments(disk: &Disk) {
    let mut previous = (String::new(), 0);
    for (name, log) in files(disk) {
        assert!(!name.ends_with(".staged"), "{name}");
        let Some((folder, base)) = name.strip_suffix(".log").and_then(|name| name.split_once('/')) else { continue };
        let base: i64 = base.parse().unwrap_or_else(|_| panic!("Kafka cannot parse {name}"));
        assert!(previous.0 != folder || previous.1 <= base, "{name} overlaps the segment before it");
        let (mut true_offsets, mut true_times) = (Vec::new(), Vec::new());
        let (mut position, mut max, mut end) = (0, -1, base);
        for batch in Batches::new(&log).map(Result::unwrap) {
            let relative = ((batch.last_offset().0 - base) as i32).to_be_bytes();
            true_offsets.push([relative, (position as i32).to_be_bytes()].concat());
            if batch.max_timestamp().0 > max {
                max = batch.max_timestamp().0;
                true_times.push([&max.to_be_bytes()[..], &relative].concat());
            }
            (position, end) = (position + batch.size_bytes(), batch.next_offset().0);
        }
        let (offsets, times) = (get(disk, &file(folder, base, "index")), get(disk, &file(folder, base, "timeindex")));
        for (entries, truth) in [(offsets.chunks(8), &true_offsets), (times.chunks(12), &true_times)] {
            let mut truth = truth.iter();
            assert!(entries.into_iter().all(|entry| truth.any(|it| it == entry)), "an index of {name} is wrong");
        }
        assert_eq!(times.chunks(12).last(), true_times.last().map(Vec::as_slice), "the max timestamp of {name}");
        let indexed = offsets.last_chunk().map_or(0, |position| u32::from_be_bytes(*position));
        assert!(log.len() - indexed as usize <= 8192, "the offset index of {name} ends early");
        previous = (folder.to_owned(), end);
    }
}
