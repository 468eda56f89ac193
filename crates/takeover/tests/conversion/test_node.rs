//! A node on a simulated disk: the ways to lay out its directories, the two conversions, and what each program finds.
use std::io::IoSlice;
use std::path::Path;
use std::sync::Arc;

use env::sim::{self, World};
use env::{Disk, Env, OpenOptions};
use node_config::Config;
use protocol::MetadataRecord;
use quorum::kraft::{LogCopy, SavedVote};
use storage::{Identity, LogDir, Settings, offline_inspection};
use takeover::conversion::{self, Adoption, GiveBackOptions, GiveBackReport, Refusals};

use super::kafka_files::{self, Files, id_of};

#[derive(Clone, Copy, Debug)]
pub struct Layout {
    pub metadata: &'static str,
    /// Each log directory with the topic in it. A controller has none.
    pub logs: &'static [(&'static str, &'static str)],
    pub is_controller: bool,
}

pub const COMBINED: Layout =
    Layout { metadata: "/a", logs: &[("/a", "letters"), ("/b", "metadata.old")], is_controller: true };
pub const BROKER: Layout = Layout { metadata: "/m", logs: &[("/a", "letters")], is_controller: false };
pub const CONTROLLER: Layout = Layout { metadata: "/m", logs: &[], is_controller: true };
pub const VOLUME_BYTES: u64 = 64 << 20;

#[derive(Clone)]
pub struct TestNode {
    pub layout: Layout,
    pub config: Arc<Config>,
    pub disk: sim::Disk,
    of_world: Env,
}

/// Runs a test that only blocks. The clock stands still meanwhile.
pub fn with_world(test: impl FnOnce(&World) + Send + 'static) {
    sim::simulate(sim::Settings::seed(1), |world| async move { test(&world) });
}

pub fn settings() -> Settings {
    Settings { journal_file_bytes: 64 << 10, commit_bytes_max: 32 << 10, free_bytes_min: 0, ..Settings::default() }
}

impl Layout {
    pub fn directories(&self) -> Vec<&'static str> {
        let others = self.logs.iter().map(|(path, _)| *path).filter(|path| *path != self.metadata);
        std::iter::once(self.metadata).chain(others).collect()
    }

    /// The files of Kafka. `last` are further records at the end of its metadata log.
    pub fn kafka_files(&self, last: &[MetadataRecord]) -> Files {
        let mut files = Files::new();
        for directory in self.directories() {
            files.insert(format!("{directory}/meta.properties"), kafka_files::meta_properties(directory).into());
        }
        kafka_files::add_metadata_log(&mut files, self.metadata, last);
        self.logs.iter().for_each(|(directory, topic)| kafka_files::add_partition(&mut files, directory, topic));
        files
    }
}

impl TestNode {
    pub fn of_kafka(world: &World, layout: Layout) -> TestNode {
        TestNode::with_files(world, layout, &layout.kafka_files(&[]))
    }

    pub fn with_files(world: &World, layout: Layout, files: &Files) -> TestNode {
        let mut config = Config::for_tests(layout.metadata, 0);
        (config.node_id, config.is_takeover) = (1, true);
        (config.cluster.is_broker, config.cluster.is_controller) = (!layout.logs.is_empty(), layout.is_controller);
        if config.cluster.is_broker {
            config.log_dirs = layout.logs.iter().map(|(path, _)| path.into()).collect();
            config.metadata_log_dir = Some(layout.metadata.into());
        }
        let node = TestNode { layout, config: Arc::new(config), disk: sim::Disk::new(1), of_world: world.env() };
        layout.directories().iter().for_each(|path| node.disk.mount(path, VOLUME_BYTES, 0));
        files.iter().for_each(|(path, bytes)| node.write(path, bytes));
        node
    }

    pub fn on(&self, disk: sim::Disk) -> TestNode {
        TestNode { disk, ..self.clone() }
    }

    pub fn fork(&self) -> TestNode {
        self.on(self.disk.fork())
    }

    pub fn configured(&self, change: impl FnOnce(&mut Config)) -> TestNode {
        let mut config = Config::clone(&self.config);
        change(&mut config);
        TestNode { config: Arc::new(config), ..self.clone() }
    }

    pub fn env(&self) -> Env {
        Env { disk: Arc::new(self.disk.clone()), ..self.of_world.clone() }
    }

    pub fn write(&self, path: &str, bytes: &[u8]) {
        let (path, parent) = (Path::new(path), Path::new(path).parent().unwrap());
        env::disk::create_dir_all(&self.disk, parent).unwrap();
        let _ = self.disk.remove_file(path);
        let file = self.disk.open(path, OpenOptions::CREATE_NEW).unwrap();
        if !bytes.is_empty() {
            file.write_all_at(&[IoSlice::new(bytes)], 0).unwrap();
        }
        file.sync_data().unwrap();
        self.disk.sync_dir(parent).unwrap();
    }

    /// All files, and all empty directories with a slash after their names.
    pub fn files(&self) -> Files {
        let (mut files, mut directories) = (Files::new(), vec![String::new()]);
        while let Some(directory) = directories.pop() {
            let entries = self.disk.read_dir(Path::new(&format!("{directory}/"))).unwrap();
            if entries.is_empty() {
                files.insert(format!("{directory}/"), Vec::new());
            }
            for entry in entries {
                let path = format!("{directory}/{}", entry.name);
                match self.disk.visible(&path) {
                    Some(bytes) => drop(files.insert(path, bytes)),
                    None => directories.push(path),
                }
            }
        }
        files
    }

    /// What a start of Ottla with `ottla.takeover=true` does before it opens the directories.
    pub fn adopt(&self) -> Result<(), Refusals> {
        Adoption::begin(&self.env(), &self.config, &settings())?.map_or(Ok(()), Adoption::run)
    }

    pub fn give_back(&self) -> Result<GiveBackReport, Refusals> {
        conversion::give_back(&self.env(), &self.config, &GiveBackOptions::default())
    }

    /// Whether Kafka would get as far as opening its metadata log (`KafkaRaftServer.initializeLogDirs`).
    pub fn lets_kafka_start(&self) -> bool {
        let properties = self.disk.visible(format!("{}/meta.properties", self.layout.metadata)).unwrap();
        let has_file = |directory: &&str| self.disk.visible(format!("{directory}/__cluster_metadata-0")).is_some();
        String::from_utf8_lossy(&properties).lines().any(|line| line == "version=1")
            && !self.layout.directories().iter().any(has_file)
    }

    /// Why Ottla refuses to open the directories as they are, if it does.
    pub fn refusal_of_ottla(&self) -> Option<String> {
        let identity = Identity { cluster_id: None, node_id: 1 };
        let identify = |path: &&str| LogDir::identify(&self.env(), Path::new(path), &identity).err();
        self.layout.directories().iter().find_map(identify).map(|error| error.to_string())
    }

    /// Checks that the directories are Ottla's and undamaged, and have every record and the vote of Kafka's.
    pub fn assert_adopted(&self) {
        assert_eq!((self.refusal_of_ottla(), self.lets_kafka_start()), (None, false));
        let disk = self.env().disk;
        for (directory, topic) in self.layout.logs {
            let (path, mut batches) = (Path::new(directory), Vec::new());
            let lock = offline_inspection::lock(&*disk, path).unwrap();
            let report = offline_inspection::verify(&disk, path, &lock).unwrap();
            let is_loss = |finding: &&offline_inspection::Finding| finding.remedy > offline_inspection::Remedy::Rebuilt;
            assert_eq!(report.findings.iter().find(is_loss), None);
            assert_eq!(report.logs.iter().map(|log| (log.log_start.0, log.log_end.0)).collect::<Vec<_>>(), [(1, 4)]);
            offline_inspection::read_log(&disk, path, id_of(topic), &lock, &mut |bytes, _| batches.extend(bytes))
                .unwrap();
            assert_eq!(batches, kafka_files::segments().concat(), "{topic}");
        }
        let path = Path::new(self.layout.metadata).join("metadata");
        let log = LogCopy::read_ottla(&disk, &path, &offline_inspection::lock(&*disk, &path).unwrap()).unwrap();
        let last = MetadataRecord::decode(log.records.last().unwrap()).unwrap();
        assert_eq!((log.records.len(), log.end.offset.0, log.end.epoch.0), (5, 6, 5));
        assert_eq!(last, kafka_files::topic("uncommitted"));
        let vote = SavedVote::read(&*disk, &path).unwrap().unwrap();
        assert_eq!((vote.epoch.0, vote.leader, vote.voted.map(|key| key.id.0)), (7, None, Some(3)));
    }
}

/// The paths at which two sets of files differ. Lock files do not count.
pub fn differences(one: &Files, other: &Files) -> Vec<String> {
    let paths = one.keys().chain(other.keys().filter(|path| !one.contains_key(*path)));
    paths.filter(|path| !path.ends_with("/.lock") && one.get(*path) != other.get(*path)).cloned().collect()
}
