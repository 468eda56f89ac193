//! Tests the migration of a format 1 metadata log: wherever it is interrupted, the next startup has all the metadata.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::Disk as _;
use env::disk::{create_dir_all, read_file, remove_dir_all, replace_file};
use env::sim::Disk;
use metadata::{Image, Resource, Topic};
use node_config::Config;
use sim_cluster::RunningNode;

use crate::broker_host::{BrokerHost, scenario, scenario_with_seed};
use crate::test_client::records::{batch_of, produce_request};

const KEPT: &str = "flights";
const REMOVED: &str = "gone";
const META: [&str; 2] = ["/a/meta.properties", "/b/meta.properties"];

async fn try_start(home: &BrokerHost) -> Result<RunningNode, node::StartError> {
    let mut config = Config::for_tests_at("/a", "0.0.0.0", 9092);
    config.log_dirs = ["/a", "/b"].map(Into::into).to_vec();
    home.start_with(&config).await
}

/// Builds a log entry out of format 1 records, as docs/format.md specifies them.
#[derive(Default)]
struct Entry(Vec<u8>);

fn text(text: &str) -> Vec<u8> {
    [&(text.len() as u32).to_be_bytes(), text.as_bytes()].concat()
}

fn numbers(numbers: &[i32]) -> Vec<u8> {
    let bytes = numbers.iter().flat_map(|number| number.to_be_bytes());
    (numbers.len() as u32).to_be_bytes().into_iter().chain(bytes).collect()
}

impl Entry {
    fn record(&mut self, kind: u16, fields: &[&[u8]]) {
        let fields = fields.concat();
        self.0.extend(kind.to_be_bytes());
        self.0.extend([0; 2]);
        self.0.extend((fields.len() as u32).to_be_bytes());
        self.0.extend(fields);
    }

    fn topic(&mut self, topic: &Topic) {
        self.record(1, &[&topic.id.0, &text(&topic.name)]);
        for (index, partition) in topic.partitions.iter() {
            let directory = partition.directories.iter().next().expect("one replica").0;
            let epochs = [partition.leader_epoch.value(), partition.partition_epoch].map(i32::to_be_bytes).concat();
            let places = [&numbers(&[1]), &numbers(&[1]), &1u32.to_be_bytes()[..], &directory].concat();
            self.record(2, &[&topic.id.0, &index.to_be_bytes(), &1i32.to_be_bytes(), &epochs, &places]);
        }
    }
}

/// The entries that an old build would have written for this image. They delete one topic whose logs still exist.
fn entries(image: &Image) -> [Vec<u8>; 2] {
    let (mut first, mut second) = (Entry::default(), Entry::default());
    image.topics.iter().for_each(|topic| first.topic(topic));
    first.record(4, &[&[2], &text(KEPT), &text("retention.ms"), &[1], &text("-1")]);
    first.record(4, &[&[2], &text(KEPT), &text("durability"), &[1], &text("relaxed")]);
    first.record(9, &[&text("metadata.version"), &33u16.to_be_bytes()]);
    first.record(10, &[&7000i64.to_be_bytes()]);
    second.record(3, &[&image.topics.by_name(REMOVED).expect("it was made").id.0]);
    [first, second].map(|entry| entry.0)
}

/// Builds the format 1 files `vote` and `0000000001.log` (docs/format.md), with each entry in its own commit.
fn files(entries: &[Vec<u8>]) -> [Vec<u8>; 2] {
    const BLOCK: usize = 4096;
    let (version, term, run) = (1u16.to_be_bytes(), 1u64.to_be_bytes(), 7u64.to_be_bytes());
    let with_checksum = |bytes: Vec<u8>| [&bytes[..], &crc32c::crc32c(&bytes).to_be_bytes()].concat();
    let vote = with_checksum([b"OTTLAVOT", &version[..], &term, &1i32.to_be_bytes()].concat());
    let (has_spare, number, nothing_before) = (1u16.to_be_bytes(), 1u64.to_be_bytes(), [0; 28]);
    let mut log = with_checksum([b"OTTLALOG", &version[..], &has_spare, &number, &run, &nothing_before].concat());
    log.resize(BLOCK, 0);
    let mut chain = [0; 4];
    for (number, entry) in (1u64..).zip(entries) {
        let size_bytes = |bytes: &[u8]| (bytes.len() as u32).to_be_bytes();
        let body = [&term[..], &[1], &size_bytes(entry), entry].concat();
        let [durable, number] = [number - 1, number].map(u64::to_be_bytes);
        let flags_and_run = [&[0; 2][..], &run].concat();
        let place = [number, durable, number].concat();
        let sizes = [1u32.to_be_bytes(), size_bytes(&body), crc32c::crc32c(&body).to_be_bytes(), chain].concat();
        let header = with_checksum([b"OTGR", &version[..], &flags_and_run, &place, &sizes].concat());
        chain = *header.last_chunk().expect("the checksum");
        log.extend([header, body].concat());
        log.resize(log.len().next_multiple_of(BLOCK), 0);
    }
    log.resize(log.len() + BLOCK, 0);
    [vote, log]
}

/// Returns a disk with two log directories as a build that wrote format 1 would have left them.
fn of_format_1() -> Disk {
    let made = Arc::new(Mutex::new(None));
    let disk = made.clone();
    scenario(|home| async move {
        let node = try_start(&home).await.expect("the node starts");
        let mut wire = home.connect().await;
        wire.create(KEPT, 2, &[]).await;
        wire.create(REMOVED, 2, &[]).await;
        for (topic, index) in [(KEPT, 0), (KEPT, 1), (REMOVED, 0)] {
            wire.produce(&produce_request(topic, index, batch_of("hello"))).await.expect("acknowledged");
        }
        let image = node.broker().image();
        drop(wire);
        node.stop().await;

        let env = home.machine.env();
        remove_dir_all(&*env.disk, Path::new("/a/metadata")).expect("removed");
        create_dir_all(&*env.disk, Path::new("/a/metadata")).expect("made");
        for (name, bytes) in ["vote", "0000000001.log"].into_iter().zip(files(&entries(&image))) {
            replace_file(&*env.disk, &Path::new("/a/metadata").join(name), &bytes).expect("written");
        }
        for path in META.map(Path::new) {
            let text = String::from_utf8(read_file(&*env.disk, path, 1 << 16).expect("there")).expect("text");
            let lines = text.lines().filter(|line| !line.starts_with("checksum="));
            let text: String = lines.map(|line| line.replace("ottla.format=2", "ottla.format=1") + "\n").collect();
            replace_file(&*env.disk, path, text.as_bytes()).expect("replaced");
        }
        home.machine.kill();
        home.machine.down().await;
        *disk.lock().unwrap() = Some(home.machine.disk().fork());
    });
    let disk = made.lock().unwrap().take();
    disk.expect("it was made")
}

fn format_of(disk: &Disk, path: &str) -> u32 {
    let text = String::from_utf8(disk.visible(path).expect("it is always there")).expect("text");
    let line = text.lines().find_map(|line| line.strip_prefix("ottla.format=")).expect("a format");
    line.parse().expect("a number")
}

fn files_below(disk: &Disk, directory: &str) -> Vec<(String, Vec<u8>)> {
    let names = disk.files().into_iter().map(|(name, _)| name).filter(|name| name.starts_with(directory));
    names.map(|name| (name.clone(), disk.visible(&name).expect("a file"))).collect()
}

/// Asserts that the broker has all metadata from the old log, and serves its topics.
async fn check_whole(home: &BrokerHost, node: &RunningNode, what: &str) {
    let image = node.broker().image();
    let names: Vec<&str> = image.topics.iter().map(|topic| &*topic.name).collect();
    assert_eq!(names, [KEPT], "{what}");
    let topic = Resource::topic(KEPT);
    let config = |name| image.configs.value(&topic, name);
    assert_eq!((config("retention.ms"), config("durability")), (Some("-1"), Some("relaxed")), "{what}");
    assert_eq!(image.features.level("eligible.leader.replicas.version"), Some(1), "{what}");
    assert!(!image.operations.is_created_with_balancing(), "{what}");
    assert_eq!(image.next_producer_id.value(), 7000, "{what}");

    // A leader that was elected from outside the ISR serves once the controller knows that it has recovered.
    home.sleep(Duration::from_secs(1)).await;
    let mut wire = home.connect().await;
    for index in 0..2 {
        let left = wire.fetch(KEPT, index, 0).await.expect("readable");
        assert_eq!(left, [(0, "hello".to_owned())], "{what}");
    }
    wire.create("new", 1, &[]).await;
    drop(wire);
    home.sleep(Duration::from_secs(1)).await;
    let strays: usize = node.directories().opened().map(storage::LogDir::strays_count).sum();
    assert_eq!(strays, 0, "{what}");
    let disk = home.machine.disk();
    for directory in ["/a", "/b"] {
        let entries = disk.read_dir(Path::new(directory)).expect("it is there");
        assert!(!entries.iter().any(|entry| entry.name.starts_with(REMOVED)), "{what}: {entries:?}");
    }
    assert_eq!(META.map(|path| format_of(&disk, path)), [2, 2], "{what}");
}

/// The number of disk operations that the migration takes.
fn calls_of(base: &Disk) -> u64 {
    let calls = Arc::new(Mutex::new(0));
    let (disk, counted) = (base.fork(), calls.clone());
    scenario(|home| async move {
        home.machine.kill();
        home.machine.down().await;
        home.machine.replace_disk(disk);
        home.machine.boot();
        let disk = home.machine.disk();
        let first = disk.operations();
        disk.record_operations();
        let node = try_start(&home).await.expect("the migration succeeds");
        let last = disk.recorded_operations().into_iter().rfind(|call| call.path.contains("metadata.next"));
        *counted.lock().unwrap() = last.expect("it was written").number - first + 2;
        check_whole(&home, &node, "uncut").await;
        node.stop().await;
        let node = try_start(&home).await.expect("it starts again");
        assert!(node.was_clean());
        node.stop().await;
    });
    *calls.lock().unwrap()
}

/// Starts a broker that loses power at the disk operation with this number.
async fn cut(home: &BrokerHost, call: u64) {
    home.machine.boot();
    home.machine.power_loss_in(call);
    tokio::select! { biased;
        () = home.machine.down() => {}
        started = try_start(home) => drop(started),
    }
    home.machine.power_loss();
    home.machine.down().await;
}

#[test]
fn a_migration_that_is_interrupted_anywhere_is_completed_at_the_next_start() {
    let base = of_format_1();
    let old = files_below(&base, "/a/metadata/");
    assert!(!old.is_empty());
    let calls = calls_of(&base);
    let seen = Arc::new(Mutex::new([0; 2]));
    for call in 0..calls {
        let (disk, old, seen) = (base.fork(), old.clone(), seen.clone());
        scenario_with_seed(call, move |home| async move {
            home.machine.kill();
            home.machine.down().await;
            home.machine.replace_disk(disk);
            cut(&home, call).await;
            let what = format!("power lost in call {call}");
            let disk = home.machine.disk();
            let format = format_of(&disk, META[0]);
            if format == 1 {
                assert!(files_below(&disk, "/a/metadata/") == old, "{what}: the old log is as it was");
            }
            seen.lock().unwrap()[format as usize - 1] += 1;
            if call % 2 == 1 {
                // The power fails again, early in the next start.
                cut(&home, call % 9).await;
            }
            let node = try_start(&home).await.unwrap_or_else(|error| panic!("{what}: {error}"));
            check_whole(&home, &node, &what).await;
            node.stop().await;
        });
    }
    let [before, after] = *seen.lock().unwrap();
    println!("{calls} calls: interrupted {before} times before the commit, {after} times after it");
    assert!(before > 10 && after > 1);
}

#[test]
fn a_damaged_log_of_format_1_refuses_the_start_and_nothing_is_changed() {
    let base = of_format_1();
    scenario(|home| async move {
        home.machine.kill();
        home.machine.down().await;
        home.machine.replace_disk(base);
        home.machine.boot();
        let disk = home.machine.disk();
        disk.remove_file(Path::new("/a/metadata/vote")).expect("removed");
        let before = (files_below(&disk, "/a/m"), files_below(&disk, "/b/m"));
        let error = try_start(&home).await.map(drop).expect_err("the vote is lost").to_string();
        assert!(error.contains("metadata log is damaged") && error.contains("/a/metadata"), "{error}");
        assert!((files_below(&disk, "/a/m"), files_below(&disk, "/b/m")) == before);
    });
}
