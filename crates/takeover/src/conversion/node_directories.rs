//! The directories of a node: whose they are, whether they belong together, their locks, and the changes of their
//! `meta.properties`.
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use env::Env;
use env::disk::{Lock, replace_file};
use node_config::Config;
use record::{TopicId, TopicPartition};
use storage::directory_state::{ConversionStage, DirectoryState, KAFKA_METADATA, LOCK, META};
use storage::{MetaError, MetaProperties};

use super::refusal::{At, Refusal, Refusals};

/// Kafka's `meta.properties` during a conversion. A rename puts it in place, which works on a full disk.
pub(super) const KAFKA_PROPERTIES: &str = "meta.properties.kafka";
/// The `meta.properties` that Ottla puts in place after the commit point.
pub(super) const NEXT_PROPERTIES: &str = "meta.properties.next";
/// The space for the small files of a conversion in one directory, and for the directory's own growth.
const SMALL_FILES_BYTES: u64 = 256 << 10;

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Owner {
    /// The directories are empty, or only formatted.
    Nobody,
    Ottla,
    Kafka,
    Converting,
}

/// Whose the directories are. If they differ, the last of [`Owner`] counts.
pub fn owner(env: &Env, config: &Config) -> Owner {
    NodeDirectories::read(env, config).owner()
}

/// Whether this node replaces one of Kafka's. The operator may remove the key too early, so the directories say it too.
pub fn is_taking_over(env: &Env, config: &Config) -> bool {
    let is_marked = |directory: &Directory| matches!(&directory.state, Ok(DirectoryState::Ottla(it)) if it.is_takeover);
    config.is_takeover || NodeDirectories::read(env, config).all.iter().any(is_marked)
}

pub(super) struct NodeDirectories {
    pub env: Env,
    /// The metadata directory is the first. It enters a conversion first, and leaves it last.
    pub all: Vec<Directory>,
    locks: Vec<Box<dyn Lock>>,
    /// Kafka deletes its lock files when it stops, so those that a refused conversion has created are deleted too.
    created_lock_files: Vec<PathBuf>,
}

pub(super) struct Directory {
    pub path: PathBuf,
    /// Whether this is in a broker's `log.dirs`. The directory of a controller has only the metadata log.
    pub has_partitions: bool,
    pub state: Result<DirectoryState, MetaError>,
}

impl Directory {
    pub fn owner(&self) -> Owner {
        match &self.state {
            Ok(DirectoryState::Converting { .. }) => Owner::Converting,
            Ok(DirectoryState::Kafka(_) | DirectoryState::ZooKeeper) => Owner::Kafka,
            // Kafka writes a directory id from 3.7 on.
            Err(MetaError::Missing { key: "directory.id", .. }) => Owner::Kafka,
            Ok(DirectoryState::Ottla(_)) => Owner::Ottla,
            Ok(DirectoryState::Empty | DirectoryState::Prepared(_)) | Err(_) => Owner::Nobody,
        }
    }

    /// Whether Kafka has formatted the directory, and it has no change of Ottla's.
    pub fn is_kafkas(&self) -> bool {
        matches!(self.state, Ok(DirectoryState::Kafka(_) | DirectoryState::Prepared(_)))
    }

    pub fn properties(&self) -> Result<&MetaProperties, Refusal> {
        let refuse = |code, problem: &str, remedy: &str| Refusal::new(code, &self.path, problem, remedy);
        let online = "bring its disk back, since all directories of a node are converted together; if it is lost for \
                      good, take it out of log.dirs";
        match &self.state {
            Ok(DirectoryState::ZooKeeper) => Err(refuse(
                "zookeeper",
                "this directory is of a broker in ZooKeeper mode",
                "migrate the cluster to KRaft with Kafka 3.9 first, or copy its topics with MirrorMaker 2",
            )),
            Ok(state) => state
                .properties()
                .ok_or_else(|| refuse("offline-directory", "this directory is missing or empty", online)),
            Err(MetaError::Missing { key: "directory.id", .. }) => Err(refuse(
                "old-release",
                "meta.properties has no directory.id, so this directory is of a Kafka before 3.7",
                "upgrade all nodes to Kafka 3.9 or later first",
            )),
            Err(error) => Err(refuse("offline-directory", &format!("this directory cannot be used ({error})"), online)),
        }
    }
}

impl NodeDirectories {
    /// Reads each `meta.properties`, and takes no lock.
    pub fn read(env: &Env, config: &Config) -> NodeDirectories {
        let of_partitions = if config.cluster.is_broker { &config.log_dirs[..] } else { &[] };
        let metadata = config.metadata_log_dir.as_ref().unwrap_or(&config.log_dirs[0]);
        let paths = std::iter::once(metadata).chain(of_partitions.iter().filter(|path| *path != metadata));
        let read = |path: &PathBuf| Directory {
            path: path.clone(),
            has_partitions: of_partitions.contains(path),
            state: DirectoryState::read(&*env.disk, path),
        };
        let all = paths.map(read).collect();
        NodeDirectories { env: env.clone(), all, locks: Vec::new(), created_lock_files: Vec::new() }
    }

    pub fn read_again(&mut self) {
        for directory in &mut self.all {
            directory.state = DirectoryState::read(&*self.env.disk, &directory.path);
        }
    }

    pub fn metadata(&self) -> &Directory {
        &self.all[0]
    }

    pub fn with_partitions(&self) -> impl Iterator<Item = &Directory> {
        self.all.iter().filter(|directory| directory.has_partitions)
    }

    pub fn owner(&self) -> Owner {
        self.all.iter().map(Directory::owner).fold(Owner::Nobody, Owner::max)
    }

    /// The stage of an interrupted conversion. The metadata directory decides.
    pub fn stage(&self) -> Option<ConversionStage> {
        match self.metadata().state {
            Ok(DirectoryState::Converting { stage, .. }) => Some(stage),
            _ => None,
        }
    }

    pub fn ids(&self) -> Result<Vec<TopicId>, Refusal> {
        self.all.iter().map(|directory| Ok(directory.properties()?.directory_id)).collect()
    }

    /// Takes the locks of Kafka and of Ottla, and reads the directories again. A dry run creates no lock file.
    pub fn lock(&mut self, is_dry_run: bool) -> Result<(), Refusal> {
        let disk = &*self.env.disk;
        // No lock file is created before the existing ones have shown that nothing runs.
        let mut unlocked = Vec::new();
        for path in self.all.iter().filter(|directory| directory.properties().is_ok()).map(|it| &it.path) {
            match disk.lock_existing(path, LOCK).map_err(|error| lock_refusal(path, &error))? {
                Some(lock) => self.locks.push(lock),
                None => unlocked.push(path),
            }
        }
        for path in unlocked.into_iter().filter(|_| !is_dry_run) {
            self.locks.push(disk.lock(path, LOCK).map_err(|error| lock_refusal(path, &error))?);
            self.created_lock_files.push(path.join(LOCK));
        }
        self.read_again();
        Ok(())
    }

    /// Whether another process holds a lock.
    pub fn is_in_use(&self) -> bool {
        let lock = |directory: &Directory| self.env.disk.lock_existing(&directory.path, LOCK);
        self.all.iter().any(|directory| lock(directory).is_err_and(|error| error.kind() == ErrorKind::WouldBlock))
    }

    /// Checks that all directories are online, are this node's, and are in states that go together.
    pub fn check(&self, config: &Config) -> Result<(), Refusals> {
        let (mut refusals, mut cluster_id) = (Vec::new(), config.cluster_id.clone());
        let mut known = BTreeMap::new();
        for directory in &self.all {
            let properties = match directory.properties() {
                Ok(properties) => properties,
                Err(refusal) => {
                    refusals.push(refusal);
                    continue;
                }
            };
            let expected = cluster_id.get_or_insert_with(|| properties.cluster_id.clone());
            let MetaProperties { node_id, cluster_id: found, directory_id, .. } = properties;
            let problem = if *node_id != config.node_id {
                format!("this directory belongs to node {node_id}, and node.id is {}", config.node_id)
            } else if found != expected {
                format!("this directory belongs to the cluster {found}, and this node to {expected}")
            } else if let Some(other) = known.insert(directory_id, &directory.path) {
                format!("this directory has the same directory.id as {}", other.display())
            } else {
                continue;
            };
            let remedy = "use the server.properties with which the node ran last";
            refusals.push(Refusal::new("foreign-directory", &directory.path, problem, remedy));
        }
        Refusals::check(refusals)?;
        Ok(self.check_states()?)
    }

    fn check_states(&self) -> Result<(), Refusal> {
        let metadata = self.metadata();
        let remedy = "use the log.dirs and metadata.log.dir with which the node ran last";
        if let Ok(DirectoryState::Converting { directory_ids, .. }) = &metadata.state {
            let ids = self.ids()?;
            let is_same = ids.len() == directory_ids.len() && ids.iter().all(|id| directory_ids.contains(id));
            if !is_same || ids.first() != directory_ids.first() {
                let problem = "a conversion was interrupted, and had other directories than the configuration names";
                return Err(Refusal::new("mixed-directories", &metadata.path, problem, remedy));
            }
            return Ok(());
        }
        let whose = |directory: &Directory| match directory.owner() {
            Owner::Converting => "half converted",
            Owner::Ottla => "Ottla's",
            Owner::Kafka | Owner::Nobody => "Kafka's",
        };
        let Some(other) = self.all.iter().find(|other| whose(other) != whose(metadata)) else { return Ok(()) };
        let (path, theirs, ours) = (metadata.path.display(), whose(other), whose(metadata));
        let problem = format!("this directory is {theirs}, and the metadata directory {path} is {ours}");
        Err(Refusal::new("mixed-directories", &other.path, problem, remedy))
    }

    /// Compares what each of [`Self::all`] needs with the free space. Directories may share a file system.
    pub fn check_space(&self, needed_bytes: &[u64]) -> Vec<Refusal> {
        let mut by_file_system = BTreeMap::new();
        for (directory, bytes) in self.all.iter().zip(needed_bytes) {
            if let Ok(space) = self.env.disk.space(&directory.path) {
                let entry = by_file_system.entry(space.file_system_id).or_insert((directory, space.free_bytes, 0));
                entry.2 += bytes + SMALL_FILES_BYTES;
            }
        }
        let refuse = |(directory, free, needed): (&Directory, u64, u64)| {
            let problem = format!("the conversion needs {needed} bytes on this disk, and {free} are free");
            Refusal::new("no-space", &directory.path, problem, "free that much space, or enlarge the disk")
        };
        by_file_system.into_values().filter(|(_, free, needed)| free < needed).map(refuse).collect()
    }

    /// Checks that this user may write to Ottla's metadata log and journals. Those that another user has created can
    /// be read, so a survey alone would pass, and the conversion would fail when it recovers or removes them.
    pub fn check_writable(&self) -> Result<(), Refusal> {
        let disk = &*self.env.disk;
        let mut folders: Vec<PathBuf> =
            self.with_partitions().map(|it| it.path.join(storage::kafka_logs::JOURNAL)).collect();
        folders.push(self.metadata().path.join(quorum::DIRECTORY));
        while let Some(folder) = folders.pop() {
            // Closing a lock file may release the lock.
            for entry in disk.read_dir(&folder).unwrap_or_default().into_iter().filter(|entry| entry.name != LOCK) {
                let path = folder.join(entry.name);
                if entry.is_dir {
                    folders.push(path);
                } else if let Err(error) = disk.open(&path, env::OpenOptions::WRITE) {
                    return Err(Refusal::io(&path, error));
                }
            }
        }
        Ok(())
    }

    /// A killed process may have left a rename unsynced. Nothing may build on it while a power loss can undo it.
    pub fn sync(&self) -> Result<(), Refusal> {
        self.all.iter().try_for_each(|directory| self.env.disk.sync_dir(&directory.path).at(&directory.path))
    }

    /// Writes a small file atomically, for the owner of its directory.
    pub fn write(&self, directory: &Path, name: &str, content: impl AsRef<[u8]>) -> Result<(), Refusal> {
        let (disk, path) = (&*self.env.disk, directory.join(name));
        replace_file(disk, &path, content.as_ref()).and_then(|()| disk.inherit_owner(&path)).at(&path)
    }

    /// Makes a file that [`Self::write`] has staged the `meta.properties`, after all earlier changes of the directory.
    pub fn switch_to(&self, directory: &Path, staged: &str) -> Result<(), Refusal> {
        let (disk, path) = (&*self.env.disk, directory.join(staged));
        disk.sync_dir(directory).at(directory)?;
        disk.rename(&path, &directory.join(META)).at(&path)?;
        disk.sync_dir(directory).at(directory)
    }

    /// Makes the subdirectory `name` Kafka's metadata log, in the place of whatever is there, unless it is gone already.
    pub fn restore_kafka_metadata(&self, directory: &Path, name: &str) -> Result<(), Refusal> {
        let (disk, path) = (&*self.env.disk, directory.join(name));
        match disk.read_dir(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            other => other.at(&path)?,
        };
        self.remove(directory, KAFKA_METADATA)?;
        disk.sync_dir(directory).at(directory)?;
        disk.rename(&path, &directory.join(KAFKA_METADATA)).at(&path)
    }

    /// Removes a file or a whole directory, if it exists. The removal is not synced.
    pub fn remove(&self, directory: &Path, name: &str) -> Result<(), Refusal> {
        let path = directory.join(name);
        match env::disk::remove_dir_all(&*self.env.disk, &path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(Refusal::io(&path, error)),
            _ => Ok(()),
        }
    }

    /// Removes the staged forms of `meta.properties` but for `kept`, and what an interrupted write has left.
    pub fn remove_staged(&self, directory: &Path, kept: &str) -> Result<(), Refusal> {
        let is_staged = |name: &str| {
            let unfinished = name.strip_suffix(".tmp");
            unfinished == Some(META) || [KAFKA_PROPERTIES, NEXT_PROPERTIES].contains(&unfinished.unwrap_or(name))
        };
        let entries = self.env.disk.read_dir(directory).at(directory)?;
        let mut staged = entries.iter().filter(|entry| entry.name != kept && is_staged(&entry.name));
        staged.try_for_each(|entry| self.remove(directory, &entry.name))
    }

    /// Keeps the lock files when the locks are released, as Ottla does in its own directories.
    pub fn keep_lock_files(&mut self) {
        self.created_lock_files.clear();
    }

    /// Deletes the lock files when the locks are released, as Kafka does. Its user may not be allowed to open them.
    pub fn delete_lock_files(&mut self) {
        self.created_lock_files = self.all.iter().map(|directory| directory.path.join(LOCK)).collect();
    }
}

impl Drop for NodeDirectories {
    fn drop(&mut self) {
        for path in &self.created_lock_files {
            // A lock file that stays is harmless to both programs.
            let _ = self.env.disk.remove_file(path);
        }
    }
}

pub(super) fn lock_refusal(path: &Path, error: &std::io::Error) -> Refusal {
    match error.kind() {
        ErrorKind::WouldBlock => {
            let remedy = "stop that process with SIGTERM, and wait until it has ended";
            Refusal::new("in-use", path, "Kafka or Ottla still runs on this directory", remedy)
        }
        _ => Refusal::io(&path.join(LOCK), error),
    }
}

/// Finds the partitions that have a log in two directories. Kafka does not start on those.
#[derive(Default)]
pub(super) struct PartitionPlaces<'a>(BTreeMap<TopicPartition, &'a Path>);

impl<'a> PartitionPlaces<'a> {
    pub fn add(&mut self, directory: &'a Path, partitions: &[TopicPartition], remedy: &str) -> Vec<Refusal> {
        let add = |partition: &TopicPartition| {
            let other = self.0.insert(partition.clone(), directory).filter(|other| *other != directory)?;
            let problem = format!("the partition {partition} has a log here and another in {}", other.display());
            Some(Refusal::new("duplicate-partition", directory, problem, remedy))
        };
        partitions.iter().filter_map(add).collect()
    }
}
