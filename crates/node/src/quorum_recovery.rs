//! Two offline repairs of a stopped node's metadata log. [`recover`] makes one controller the only voter, after a
//! majority of the voters is permanently lost. [`rejoin`] makes a node fetch the metadata again. Both keep the old log
//! under another name, and neither touches topic data.
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use env::disk::{remove_dir_all, replace_file};
use env::{Disk, Env};
use metadata::{Delta, Image, Loader, MetadataVersion, PARTITION_EPOCH_GAP, Partition, RemovedTopics, ReplayError};
use node_config::Config;
use planted_bugs::planted;
use protocol::fence_broker_record::FenceBrokerRecord;
use quorum::kraft::{self, BatchContent, InitialSnapshot, InspectedLog, RECOVERY_EPOCH_GAP};
use record::{BrokerId, LeaderEpoch, OffsetAndEpoch, ProducerId, Timestamp};
use storage::{Identity, LockedLogDir};

use crate::blocking_disk_tasks::on_worker;
use crate::cluster::deleted_topics::DeletedTopicsFile;
use crate::disks::log_dirs::MetadataDir;
use crate::start_error::StartError;

/// The directory name of the recovered log while it is being written.
const UNFINISHED: &str = "metadata.recovering";
/// The directory name of the recovered log once it is complete. A startup that finds it renames it into place.
const NEXT: &str = "metadata.next";
/// The directory name of a replaced metadata log. A number is appended.
const OLD: &str = MetadataDir::OLD_LOG;
/// The lost tail of the metadata log may have assigned offsets (which are broker epochs) and producer ids. The
/// recovered log skips this many of each, so that none is used twice.
const OFFSET_GAP: i64 = 1 << 32;
const PRODUCER_ID_GAP: i64 = 1 << 32;

/// A summary of the metadata that a quorum recovery has read.
#[derive(Clone, Debug)]
pub struct Recovery {
    pub cluster_id: String,
    /// The end of the log that was read. Among the surviving logs, the one with the greatest end is the most complete.
    pub last: OffsetAndEpoch,
    /// When the last record was written. `None` if the log is only a snapshot.
    pub last_written: Option<Timestamp>,
    pub brokers: Vec<BrokerId>,
    pub topics: usize,
    pub partitions: usize,
    /// Descriptions of the unreadable parts of the log. The log is used up to the first gap.
    pub damage: Vec<String>,
    /// Whether the quorum is static and becomes dynamic. It stays static if `controller.quorum.voters` has only this node.
    pub raises_kraft_version: bool,
    /// Where this node's former metadata log is kept. `None` after a dry run, or if the node had none.
    pub old_log: Option<PathBuf>,
}

/// Replaces this controller's metadata log by one that has the same metadata and this node as the only voter. All
/// brokers are fenced, and no partition has a leader, an ISR or an ELR: the lost end of the log may have changed them,
/// so the replicas' logs decide who leads. `from` is a metadata directory to read instead of this node's.
pub async fn recover(env: &Env, config: &Config, from: Option<&Path>, dry_run: bool) -> Result<Recovery, StartError> {
    if !config.cluster.is_controller {
        return Err(StartError(format!(
            "node {} is not a controller. Copy its directory `metadata` to a controller, and name the copy there with --from",
            config.node_id
        )));
    }
    let node = StoppedNode::find(env, config).await?;
    let source = from.map_or_else(|| node.log(), Path::to_owned);
    let is_only_listed = matches!(&config.cluster.voters[..], [only] if only.id == config.node_id);
    on_worker(env, "quorum recovery", move || node.recover(&source, is_only_listed, dry_run)).await
}

/// Renames the metadata log, if there is one, so that the next startup fetches it again. Returns its new path.
pub async fn rejoin(env: &Env, config: &Config) -> Result<Option<PathBuf>, StartError> {
    if config.cluster.is_alone(config.node_id) {
        return Err(StartError(
            "the configuration names no other controller from which this node could fetch the metadata; list them in \
             controller.quorum.bootstrap.servers or controller.quorum.voters"
                .to_owned(),
        ));
    }
    let node = StoppedNode::find(env, config).await?;
    on_worker(env, "quorum recovery", move || {
        let _locks = node.lock()?;
        node.set_log_aside().map_err(|error| failed(&node.directory, &error))
    })
    .await
}

pub(crate) struct StoppedNode {
    env: Env,
    /// The parent directory of the metadata log's directory `metadata/`.
    directory: PathBuf,
    identity: Identity,
}

impl StoppedNode {
    async fn find(env: &Env, config: &Config) -> Result<StoppedNode, StartError> {
        Ok(StoppedNode::of(env, config, &MetadataDir::find(env, config).await?))
    }

    pub fn of(env: &Env, config: &Config, found: &MetadataDir) -> StoppedNode {
        let identity = Identity { cluster_id: found.cluster_id().map(str::to_owned), node_id: config.node_id };
        StoppedNode { env: env.clone(), directory: found.path().to_owned(), identity }
    }

    /// The id that the configuration or the directories name.
    pub fn cluster_id(&self) -> Option<&str> {
        self.identity.cluster_id.as_deref()
    }

    fn log(&self) -> PathBuf {
        self.directory.join(quorum::DIRECTORY)
    }

    /// Locks both the directory and the metadata log, since a node that awaits its cluster has locked only the latter.
    pub fn lock(
        &self,
    ) -> Result<(Option<LockedLogDir>, Option<storage::offline_inspection::InspectionLock>), StartError> {
        let disk = &*self.env.disk;
        let directory =
            LockedLogDir::take(&self.env, &self.directory, &self.identity).map_err(|error| in_use(&error))?;
        let has_log = exists(disk, &self.log()).map_err(|error| failed(&self.log(), &error))?;
        let log = has_log.then(|| storage::offline_inspection::lock(disk, &self.log())).transpose();
        Ok((directory, log.map_err(|error| in_use(&error))?))
    }

    fn recover(&self, source: &Path, is_only_listed: bool, dry_run: bool) -> Result<Recovery, StartError> {
        let no_metadata = || {
            StartError(format!(
                "{} has no metadata of a cluster. Run this on a controller that has its disk, or name a copy of another \
                 node's directory `metadata` with --from",
                source.display()
            ))
        };
        if !kraft::is_quorum(&*self.env.disk, source) {
            return Err(no_metadata());
        }
        let found = kraft::inspect_for_recovery(&self.env.disk, source).map_err(|error| match error {
            kraft::OpenError::Storage(error) => in_use(&error),
            error => StartError(error.to_string()),
        })?;
        let _locks = self.lock()?;
        let (mut image, last_written) = replay(&found).map_err(|error| failed(source, &error))?;
        image.features.level(MetadataVersion::FEATURE).ok_or_else(no_metadata)?;
        let cluster_id = match (found.cluster_id.as_deref(), self.identity.cluster_id.as_deref()) {
            (Some(theirs), Some(own)) if theirs != own => {
                return Err(failed(source, &format!("it belongs to cluster {theirs}, but this node to cluster {own}")));
            }
            (theirs, own) => theirs.or(own).ok_or_else(no_metadata)?.to_owned(),
        };
        let last = image.position;
        let epoch = found.epoch.unwrap_or(last.epoch).max(last.epoch).0.checked_add(RECOVERY_EPOCH_GAP);
        let epoch = epoch.ok_or_else(|| failed(source, &"its epoch is too large"))?;
        let end = OffsetAndEpoch { epoch: LeaderEpoch(epoch), offset: last.offset + OFFSET_GAP };
        image.quorum_epochs.end_at(last.offset);
        reset_leadership(&mut image).map_err(|error| failed(source, &error))?;
        let mut recovery = Recovery {
            cluster_id: cluster_id.clone(),
            last,
            last_written,
            brokers: image.brokers.iter().map(|broker| broker.id).collect(),
            topics: image.topics.len(),
            partitions: image.topics.partitions_count(),
            damage: found.damage,
            raises_kraft_version: found.is_static && !is_only_listed,
            old_log: None,
        };
        if !dry_run {
            let image = DeletedTopicsFile::open(&self.env.disk, source).complete(&image);
            let beginning = InitialSnapshot {
                node_id: BrokerId(self.identity.node_id),
                cluster_id,
                end,
                is_static: found.is_static && is_only_listed,
            };
            recovery.old_log = self.replace_log(&beginning, image).map_err(|error| failed(&self.directory, &error))?;
        }
        Ok(recovery)
    }

    /// Writes the first metadata log of a restored cluster (blocking).
    pub fn begin_log(&self, beginning: &InitialSnapshot, image: Image) -> Result<(), StartError> {
        let _locks = self.lock()?;
        self.replace_log(beginning, image).map(drop).map_err(|error| failed(&self.directory, &error))
    }

    /// Replaces the metadata log atomically: after a power loss there is either the old log or the complete new one.
    fn replace_log(&self, beginning: &InitialSnapshot, image: Image) -> io::Result<Option<PathBuf>> {
        let disk = &*self.env.disk;
        let (unfinished, next) = (self.directory.join(UNFINISHED), self.directory.join(NEXT));
        for leftover in [&unfinished, &next] {
            if exists(disk, leftover)? {
                remove_dir_all(disk, leftover)?;
                disk.sync_dir(&self.directory)?;
            }
        }
        let removed = image.removed.to_lines();
        beginning
            .write(&self.env, &unfinished, Box::new(metadata::batches(image).flatten()))
            .map_err(io::Error::other)?;
        replace_file(disk, &unfinished.join(RemovedTopics::FILE), removed.as_bytes())?;
        self.rename(&unfinished, &next)?;
        let old = self.set_log_aside()?;
        self.rename(&next, &self.log())?;
        Ok(old)
    }

    fn set_log_aside(&self) -> io::Result<Option<PathBuf>> {
        let disk = &*self.env.disk;
        if !exists(disk, &self.log())? {
            return Ok(None);
        }
        let mut number = 1;
        let named = |number: u32| self.directory.join(format!("{OLD}.{number}"));
        while exists(disk, &named(number))? {
            number += 1;
        }
        self.rename(&self.log(), &named(number))?;
        Ok(Some(named(number)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.env.disk.rename(from, to)?;
        self.env.disk.sync_dir(&self.directory)
    }
}

/// Replays the snapshot and the batches up to the first gap. Returns the image and the time of the last batch. Batches
/// that this node did not know to be committed are included, since they may have been.
fn replay(found: &InspectedLog) -> Result<(Image, Option<Timestamp>), metadata::LoadError> {
    let mut loader = Loader::default();
    let load = |loader: &mut Loader, said: &BatchContent| match said {
        BatchContent::Records(values) => values.iter().try_for_each(|value| loader.load(value)),
        BatchContent::EpochBegan | BatchContent::Quorum => Ok(()),
    };
    let (mut position, mut last_written) = (OffsetAndEpoch::default(), None);
    if let Some((id, batches)) = &found.snapshot {
        batches.iter().try_for_each(|batch| load(&mut loader, batch))?;
        position = *id;
    }
    for batch in &found.batches {
        if batch.base != position.offset || batch.epoch < position.epoch {
            break;
        }
        loader.advance(position);
        loader.begin_batch(batch.base, batch.epoch, batch.append_time);
        load(&mut loader, &batch.content)?;
        (position, last_written) = (OffsetAndEpoch { epoch: batch.epoch, offset: batch.end }, Some(batch.append_time));
    }
    Ok((Image { position, ..loader.stable_image().clone() }, last_written))
}

/// Fences all brokers, clears all leaders and ISRs, and skips the epochs and ids that the lost records may have used.
/// It also ends all drains and balancing, and switches healing off.
fn reset_leadership(image: &mut Image) -> Result<(), ReplayError> {
    let (before, version) = (image.clone(), image.metadata_version());
    let mut apply = |record: protocol::MetadataRecord| image.apply(record, &mut Delta::default());
    controller::records_after_recovery(&before).into_iter().try_for_each(|record| apply(record.into()))?;
    let skipped_schema_ids = metadata::schema_registry::records_after_recovery(&before);
    skipped_schema_ids.into_iter().try_for_each(|record| apply(record.into()))?;
    for broker in before.brokers.unfenced() {
        apply(FenceBrokerRecord { id: broker.id.0, epoch: broker.epoch, ..Default::default() }.into())?;
    }
    for topic in before.topics.iter() {
        for (index, old) in topic.partitions.iter() {
            let partition = Partition {
                replicas: old.replicas.clone(),
                directories: old.directories.clone(),
                adding: old.adding.clone(),
                removing: old.removing.clone(),
                leader_epoch: LeaderEpoch(old.leader_epoch.0.saturating_add(PARTITION_EPOCH_GAP)),
                partition_epoch: old.partition_epoch.saturating_add(PARTITION_EPOCH_GAP),
                is_reset_by_recovery: true,
                ..Partition::default()
            };
            planted!(RecoveryTrustsOldIsr => let partition = Partition {
                leader: old.leader, isr: old.isr.clone(), elr: old.elr.clone(), ..partition
            });
            planted!(RecoveryWithoutGaps => let partition = Partition {
                leader_epoch: old.leader_epoch, partition_epoch: old.partition_epoch, ..partition
            });
            apply(partition.to_record(topic.id, index, version).into())?;
        }
    }
    planted!(RecoveryWithoutGaps => return Ok(()));
    image.next_producer_id = ProducerId(before.next_producer_id.0.saturating_add(PRODUCER_ID_GAP));
    Ok(())
}

fn exists(disk: &dyn Disk, directory: &Path) -> io::Result<bool> {
    match disk.read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        other => other.map(|_| true),
    }
}

fn in_use(error: &storage::OpenError) -> StartError {
    let remedy = if matches!(error, storage::OpenError::Locked { .. }) { "; stop the node first" } else { "" };
    StartError(format!("{error}{remedy}"))
}

fn failed(path: &Path, error: &dyn std::fmt::Display) -> StartError {
    StartError(format!("{}: {error}", path.display()))
}
