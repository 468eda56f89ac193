//! Migrates Ottla's pre-KRaft metadata log (format 1) to a KRaft log with Kafka's records. The new log is written
//! beside the old one, and the format version of the directory says which of the two is valid. So an interrupted
//! migration leaves either the complete old log, which the next startup migrates again, or the complete new one.
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use env::disk::{remove_dir_all, replace_file};
use env::{Disk, Env};
use metadata::{Delta, Image, MetadataVersion, RemovedTopics, ReplayError, Resource};
use protocol::config_record::ConfigRecord;
use protocol::feature_level_record::FeatureLevelRecord;
use protocol::fence_broker_record::FenceBrokerRecord;
use quorum::kraft::InitialSnapshot;
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch};
use storage::{Identity, LockedLogDir, LogDir, OpenError};

use crate::log_entries::Payload;
use crate::log_reader::inspect;
use crate::metadata_image_replay::Format1;

/// The directory name of the new log until it replaces the old one.
const NEXT: &str = "metadata.next";
/// The directory name under which the old log is kept after the migration. Nothing reads it.
const OLD: &str = "metadata.format-1";

const ELIGIBLE_LEADER_REPLICAS: &str = "eligible.leader.replicas.version";
const MIN_ISR: &str = "min.insync.replicas";

/// The migration of one node's metadata log and log directories from the pre-KRaft format to KRaft.
pub struct Migration {
    pub env: Env,
    /// The directory of the metadata log.
    pub directory: PathBuf,
    /// The node's other log directories, whose format version is raised as well.
    pub others: Vec<PathBuf>,
    pub identity: Identity,
    pub is_controller: bool,
    /// The value of `min.insync.replicas` in this node's configuration.
    pub min_isr: String,
}

#[derive(Debug)]
pub enum MigrationError {
    /// A directory is locked, is unreadable, or belongs to another node.
    Storage(OpenError),
    /// Any other failure, as a message for the administrator.
    Other(String),
}

/// The metadata image that results from replaying the old log, and the position at which the new log starts.
struct OldLog {
    image: Image,
    /// Where the KRaft log starts. The old log's Raft indexes and broker epochs both become offsets, which must never
    /// decrease, so this offset is above all of them. The epoch is above the old log's Raft term.
    end: OffsetAndEpoch,
}

impl Migration {
    /// Whether the directory still has the pre-KRaft format, or has a migrated log that is not yet renamed into place.
    pub fn is_needed(&self) -> Result<bool, MigrationError> {
        let known = LogDir::identify(&self.env, &self.directory, &self.identity);
        let Some(facts) = known.map_err(|error| MigrationError::Storage(error.into()))? else { return Ok(false) };
        let has_next = || exists(&*self.env.disk, &self.directory.join(NEXT));
        Ok(facts.has_old_format() || has_next().map_err(|error| failed(&self.directory, &error))?)
    }

    /// Migrates the directories, and blocks until that is done. Changes nothing if the old log is rejected.
    pub fn run(&self) -> Result<(), MigrationError> {
        let held = LockedLogDir::take(&self.env, &self.directory, &self.identity).map_err(MigrationError::Storage)?;
        let Some(held) = held else { return Ok(()) };
        if held.properties().has_old_format() {
            let Some(old) = self.read_old()? else { return Ok(()) };
            let others = self.hold_others()?;
            let topics = old.image.topics.len();
            if let Err(error) = self.write_next(&held.properties().cluster_id, old) {
                // Free the disk space. If this fails, the next startup removes what is left.
                let _ = remove_dir_all(&*self.env.disk, &self.directory.join(NEXT));
                return Err(error);
            }
            for other in others {
                if let Err(error) = other.upgrade_format() {
                    tracing::warn!(%error, "the log directory keeps its old format for now");
                }
            }
            // This is the commit point of the migration: from here on the new log is the valid one.
            held.upgrade_format().map_err(|error| MigrationError::Storage(error.into()))?;
            tracing::info!(
                directory = %self.directory.display(), topics,
                "the metadata log now has Kafka's records; earlier builds of Ottla refuse this directory from here on"
            );
        }
        self.finish().map_err(|error| failed(&self.directory, &error))
    }

    /// Replays the old log. Returns `None` if there is none: the first startup was interrupted, or the log is lost.
    fn read_old(&self) -> Result<Option<OldLog>, MigrationError> {
        let path = self.directory.join(quorum::DIRECTORY);
        if !exists(&*self.env.disk, &path).map_err(|error| failed(&path, &error))? {
            return Ok(None);
        }
        let found = inspect(&*self.env.disk, &path).map_err(|error| MigrationError::Other(error.to_string()))?;
        let Some(term) = found.term else { return Ok(None) };
        if !self.is_controller {
            return Err(MigrationError::Other(format!(
                "{} has the metadata of a single node, in an old format. Start the node once with the role of a \
                 controller, which migrates the metadata to the current format, and then with its own process.roles",
                path.display()
            )));
        }
        let damaged = |reason: &dyn std::fmt::Display| MigrationError::Other(format!("{}: {reason}", path.display()));
        let mut log = Format1::default();
        let pieces = found.snapshot.iter().flat_map(|snapshot| &snapshot.pieces);
        let entries = found.entries.iter().filter_map(|entry| match &entry.payload {
            Payload::Records(records) => Some(records),
            Payload::TermStart => None,
        });
        for records in pieces.chain(entries) {
            log.load(records).map_err(|error| damaged(&error))?;
        }
        let (mut image, next_broker_epoch) = log.finish();
        self.finalize_features(&mut image).map_err(|error| damaged(&error))?;
        fence_all(&mut image).map_err(|error| damaged(&error))?;
        let last = found.entries.last().map(|entry| entry.id).or(found.snapshot.map(|snapshot| snapshot.last));
        let last_index = i64::try_from(last.unwrap_or_default().index).unwrap_or(i64::MAX);
        let offset = last_index.max(next_broker_epoch).checked_add(1);
        let epoch = i32::try_from(term).ok().and_then(|term| term.checked_add(1));
        match (offset, epoch) {
            (Some(offset), Some(epoch)) => {
                Ok(Some(OldLog { image, end: OffsetAndEpoch { epoch: LeaderEpoch(epoch), offset: Offset(offset) } }))
            }
            _ => Err(damaged(&"its last index or epoch is too large")),
        }
    }

    /// Sets the feature levels of a new cluster. Eligible leader replicas need one cluster-wide `min.insync.replicas`,
    /// so it is set to this broker's effective value, and per-broker values are removed.
    fn finalize_features(&self, image: &mut Image) -> Result<(), ReplayError> {
        let own = Resource::Broker(BrokerId(self.identity.node_id));
        let min_isr = [&own, &Resource::BrokerDefault].into_iter().find_map(|one| image.configs.value(one, MIN_ISR));
        let min_isr = min_isr.unwrap_or(&self.min_isr).to_owned();
        let of_brokers = image.configs.iter().map(|(resource, _)| resource);
        let of_brokers: Vec<Resource> =
            of_brokers.filter(|resource| matches!(resource, Resource::Broker(_))).cloned().collect();
        let delta = &mut Delta::default();
        for (name, feature_level) in
            [(MetadataVersion::FEATURE, MetadataVersion::NEWEST.level()), (ELIGIBLE_LEADER_REPLICAS, 1)]
        {
            let record = FeatureLevelRecord { name: name.to_owned(), feature_level, ..Default::default() };
            image.apply(record.into(), delta)?;
        }
        let values = of_brokers.into_iter().map(|broker| (broker, None));
        for (resource, value) in values.chain([(Resource::BrokerDefault, Some(min_isr))]) {
            let record = ConfigRecord {
                resource_type: resource.type_code(),
                resource_name: resource.name(),
                name: MIN_ISR.to_owned(),
                value,
                ..Default::default()
            };
            image.apply(record.into(), delta)?;
        }
        Ok(())
    }

    /// Locks the other log directories. An offline one is upgraded when it comes back.
    fn hold_others(&self) -> Result<Vec<LockedLogDir>, MigrationError> {
        let mut others = Vec::new();
        for path in &self.others {
            match LockedLogDir::take(&self.env, path, &self.identity) {
                Ok(held) => others.extend(held),
                Err(error @ OpenError::Locked { .. }) => return Err(MigrationError::Storage(error)),
                Err(error) => tracing::warn!(%error, "the log directory keeps its old format for now"),
            }
        }
        Ok(others)
    }

    /// Writes the new log beside the old one, and syncs it.
    fn write_next(&self, cluster_id: &str, old: OldLog) -> Result<(), MigrationError> {
        let disk = &*self.env.disk;
        let next = self.directory.join(NEXT);
        let io = |error: io::Error| failed(&next, &error);
        if exists(disk, &next).map_err(io)? {
            remove_dir_all(disk, &next).map_err(io)?;
            disk.sync_dir(&self.directory).map_err(io)?;
        }
        let OldLog { image, end } = old;
        let removed = image.removed.to_lines();
        let beginning = InitialSnapshot {
            node_id: BrokerId(self.identity.node_id),
            cluster_id: cluster_id.to_owned(),
            end,
            is_static: false,
        };
        let pieces = Box::new(metadata::batches(image).flatten());
        beginning.write(&self.env, &next, pieces).map_err(|error| MigrationError::Other(error.to_string()))?;
        replace_file(disk, &next.join(RemovedTopics::FILE), removed.as_bytes()).map_err(io)
    }

    /// Renames the old log aside, and the new log into its place.
    fn finish(&self) -> io::Result<()> {
        let disk = &*self.env.disk;
        let (current, next) = (self.directory.join(quorum::DIRECTORY), self.directory.join(NEXT));
        if !exists(disk, &next)? {
            return Ok(()); // Another process has finished the migration.
        }
        if exists(disk, &current)? {
            let mut aside = self.directory.join(OLD);
            // The name may be taken, if a backup of the directory was restored after an earlier migration.
            for number in 2.. {
                if !exists(disk, &aside)? {
                    break;
                }
                aside = self.directory.join(format!("{OLD}.{number}"));
            }
            disk.rename(&current, &aside)?;
            disk.sync_dir(&self.directory)?;
        }
        disk.rename(&next, &current)?;
        disk.sync_dir(&self.directory)
    }
}

/// Fences all brokers. Their processes are gone, so there is no need to wait for their sessions to expire.
fn fence_all(image: &mut Image) -> Result<(), ReplayError> {
    let brokers: Vec<_> = image.brokers.unfenced().map(|broker| (broker.id.0, broker.epoch)).collect();
    brokers.into_iter().try_for_each(|(id, epoch)| {
        image.apply(FenceBrokerRecord { id, epoch, ..Default::default() }.into(), &mut Delta::default())
    })
}

fn exists(disk: &dyn Disk, directory: &Path) -> io::Result<bool> {
    match disk.read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        other => other.map(|_| true),
    }
}

fn failed(path: &Path, error: &io::Error) -> MigrationError {
    MigrationError::Other(format!("the metadata log cannot be migrated: {}: {error}", path.display()))
}
