//! Tests that deleting a log follows no symbolic link, and that a dangling one costs only its target. The simulated disk
//! has no links, so these tests use the real disk.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use record::{Offset, TopicPartition};
use storage::{LogConfig, LogDir};

use crate::harness;
use crate::java::Directory;

const TOPIC: &str = "flights";
const GONE_WITHIN: Duration = Duration::from_secs(60);

/// A log directory on the real disk, and an unrelated directory beside it that links point to.
struct TestDirs {
    home: Directory,
    runtime: env::real::Runtime,
}

impl TestDirs {
    fn new(name: &str) -> TestDirs {
        let place = TestDirs { home: Directory::new(name), runtime: env::real::Runtime::new(1).unwrap() };
        fs::create_dir_all(place.others().join("below")).unwrap();
        fs::write(place.others().join("letter"), "dear").unwrap();
        fs::write(place.others().join("below/letter"), "dear").unwrap();
        place
    }

    fn root(&self) -> PathBuf {
        self.home.0.join("logs")
    }

    fn others(&self) -> PathBuf {
        self.home.0.join("others")
    }

    fn open(&self) -> LogDir {
        let settings = storage::Settings { journal_file_bytes: 128 << 10, free_bytes_min: 0, ..harness::settings() };
        LogDir::open(&self.runtime.env(), &self.root(), &harness::identity(), settings).unwrap()
    }

    /// Creates a log, lets `plant` modify its directory, and deletes the log. Returns the directory's path.
    fn delete_a_log(&self, directory: &LogDir, plant: impl Fn(&Path)) -> PathBuf {
        let log = directory
            .create_log(TopicPartition::new(TOPIC, 0), harness::topic_id(TOPIC), LogConfig::default(), None)
            .unwrap();
        harness::append(&log, &harness::batch(1, 1, 100)).unwrap();
        // The checkpoint flushes the batch from the journal to a segment, which creates the log's directory.
        directory.checkpoint();
        let path = self.wait_for(|| self.directory_of_the_log());
        plant(&path);
        self.runtime.block_on(directory.delete_log(&log)).unwrap().unwrap();
        drop(log);
        self.wait_for(|| (self.directory_of_the_log().is_none() || directory.is_offline()).then_some(()));
        assert!(!directory.is_offline(), "the log directory has failed");
        path
    }

    fn directory_of_the_log(&self) -> Option<PathBuf> {
        let entries = fs::read_dir(self.root()).unwrap().map(|entry| entry.unwrap().path());
        entries.into_iter().find(|path| path.file_name().unwrap().to_string_lossy().contains(TOPIC))
    }

    fn wait_for<T>(&self, look: impl Fn() -> Option<T>) -> T {
        let began = Instant::now();
        loop {
            if let Some(found) = look() {
                return found;
            }
            assert!(began.elapsed() < GONE_WITHIN, "timed out");
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    fn assert_nothing_of_others_is_gone(&self) {
        for letter in ["letter", "below/letter"] {
            assert_eq!(fs::read_to_string(self.others().join(letter)).ok().as_deref(), Some("dear"), "{letter}");
        }
    }
}

#[test]
fn a_deleted_log_leaves_alone_what_links_in_its_directory_name() {
    let place = TestDirs::new("links-within");
    let directory = place.open();
    place.delete_a_log(&directory, |log| {
        symlink(place.others(), log.join("directory")).unwrap();
        symlink(place.others().join("letter"), log.join("file")).unwrap();
        symlink(place.home.0.join("nowhere"), log.join("nothing")).unwrap();
    });
    place.assert_nothing_of_others_is_gone();
    place.runtime.block_on(directory.close()).unwrap().unwrap();
}

#[test]
fn a_link_with_the_name_of_a_deleted_log_costs_nobody_a_file() {
    let place = TestDirs::new("links-instead");
    let directory = place.open();
    let path = place.delete_a_log(&directory, |_| {});
    place.runtime.block_on(directory.close()).unwrap().unwrap();
    drop(directory);
    symlink(place.others(), &path).unwrap();
    let directory = place.open();
    place.wait_for(|| fs::symlink_metadata(&path).err());
    place.assert_nothing_of_others_is_gone();
    place.runtime.block_on(directory.close()).unwrap().unwrap();
}

#[test]
fn a_dangling_link_counts_as_a_missing_file_or_directory() {
    for name in ["flights-0.1", "flights-0.1/00000000000000000000.log"] {
        let place = TestDirs::new("links-dangling");
        let close = |directory: LogDir| place.runtime.block_on(directory.close()).unwrap().unwrap();
        let directory = place.open();
        let id = harness::topic_id(TOPIC);
        let log = directory.create_log(TopicPartition::new(TOPIC, 0), id, LogConfig::default(), None).unwrap();
        let write = || {
            harness::append(&log, &harness::batch(1, 1, 10_000)).unwrap();
            place.wait_for(|| (directory.memory_in_use() == 0 || directory.is_offline()).then_some(()));
        };
        write();

        let path = place.root().join(name);
        fs::rename(&path, place.others().join("moved")).unwrap();
        symlink(place.home.0.join("nowhere"), &path).unwrap();
        write();
        assert!(log.is_faulty_at(Offset(0)) && path.with_added_extension("dangling").is_symlink());
        close(directory);

        let directory = place.open();
        assert!(!harness::contents_from(&directory.log(id, 0).unwrap(), Offset(1)).is_empty());
        close(directory);
    }
}
