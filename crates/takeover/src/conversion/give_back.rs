//! Makes the directories of a stopped Ottla node Kafka's, with all that was written since the adoption. It also undoes
//! an interrupted adoption, and finishes an interrupted give-back.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use env::Env;
use env::collections::Collect;
use node_config::Config;
use protocol::Uuid;
use quorum::kraft::{LogCopy, ReplicaKey, SavedVote};
use record::{BrokerId, TopicId};
use serde::Serialize;
use storage::directory_state::{ConversionStage, DirectoryState, KAFKA_METADATA, KAFKA_METADATA_MOVED};
use storage::kafka_logs::{self, DamagedLogs, DamagedRange, FindingKind};
use storage::offline_inspection::{self, InspectionLock};
use storage::{MetaProperties, OpenError, Settings};

use super::kafka_survey::Size;
use super::metadata_summary::MetadataSummary;
use super::node_directories::{
    KAFKA_PROPERTIES, NEXT_PROPERTIES, NodeDirectories, Owner, PartitionPlaces, lock_refusal,
};
use super::refusal::{At, Refusal, Refusals};
use super::set_aside::{self, Move};
use super::{adoption, quorum_state};

/// Kafka's metadata log before the commit point.
const NEXT_METADATA: &str = "__cluster_metadata-0.next";
const CATCH_UP: &str = "start Ottla, wait for `ottla takeover wait`, and stop it again";
const BEGIN_EMPTY: &str = "let Kafka begin empty too: empty the directories, and run `kafka-storage.sh format`";

#[derive(Clone, Debug, Default)]
pub struct GiveBackOptions {
    pub is_dry_run: bool,
    /// Where the records go that Ottla has kept for the operator.
    pub set_aside: Option<PathBuf>,
    /// Whether Kafka gets logs with faulty ranges as they are.
    pub keeps_damaged: bool,
}

impl GiveBackOptions {
    fn damaged_logs(&self) -> DamagedLogs {
        if self.keeps_damaged { DamagedLogs::Keep } else { DamagedLogs::Refuse }
    }
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct GiveBackReport {
    pub outcome: GiveBackOutcome,
    pub dry_run: bool,
    pub node_id: i32,
    pub cluster_id: String,
    pub directories: Vec<PathBuf>,
    /// The size of the logs, if this run has surveyed them.
    pub size: Option<Size>,
    /// The finalized feature levels in this node's metadata log.
    pub levels: BTreeMap<String, i16>,
    /// The oldest release of Kafka that supports these levels.
    pub kafka_release: Option<&'static str>,
    pub set_aside: Vec<Move>,
    /// The damaged or lost records in the logs that Kafka gets, if this run has surveyed them.
    pub damaged: Vec<DamagedRecords>,
    /// The directory id under which this node is a voter, if Kafka will have another one.
    pub stale_voter_directory_id: Option<String>,
}

#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
pub struct DamagedRecords {
    pub topic: String,
    pub partition: i32,
    pub first_offset: i64,
    pub last_offset: i64,
}

impl From<DamagedRange> for DamagedRecords {
    fn from(DamagedRange { partition: name, offsets }: DamagedRange) -> DamagedRecords {
        let (first_offset, last_offset) = (offsets.start.0, offsets.end.0 - 1);
        DamagedRecords { topic: name.topic.to_string(), partition: name.partition, first_offset, last_offset }
    }
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum GiveBackOutcome {
    AdoptionUndone,
    #[default]
    AlreadyKafkas,
    GivenBack,
}

pub fn give_back(env: &Env, config: &Config, options: &GiveBackOptions) -> Result<GiveBackReport, Refusals> {
    let mut directories = NodeDirectories::read(env, config);
    let volumes = directories.with_partitions().filter_map(|directory| env.disk.space(&directory.path).ok());
    let settings = &Settings::default().on_volume(volumes.map(|space| space.total_bytes).min().unwrap_or(0));
    // Kafka may have been started after an earlier run, and then holds the locks.
    let is_kafka_running = directories.owner() == Owner::Kafka && directories.is_in_use();
    if !is_kafka_running {
        directories.lock(options.is_dry_run)?;
    }
    if directories.owner() == Owner::Nobody && directories.metadata().state == Ok(DirectoryState::Empty) {
        let (path, problem) = (&directories.metadata().path, "no node has joined a cluster with this directory");
        return Err(Refusal::new("no-metadata", path, problem, format!("check log.dirs; or {BEGIN_EMPTY}")).into());
    }
    directories.check(config)?;
    // Ottla creates its metadata log before it has joined its cluster, and formats the directory only then.
    let own_log = directories.metadata().path.join(quorum::DIRECTORY);
    let has_never_joined = directories.owner() == Owner::Nobody && env.disk.read_dir(&own_log).is_ok();
    let _lock = has_never_joined.then(|| lock_metadata_log(env, &own_log)).transpose()?;
    let mut report = GiveBackReport {
        dry_run: options.is_dry_run,
        node_id: config.node_id,
        cluster_id: directories.metadata().properties()?.cluster_id.clone(),
        directories: directories.all.iter().map(|directory| directory.path.clone()).collect(),
        ..GiveBackReport::default()
    };
    report.outcome = match directories.stage() {
        None if has_never_joined => GiveBackOutcome::AdoptionUndone,
        None if directories.metadata().is_kafkas() => GiveBackOutcome::AlreadyKafkas,
        Some(ConversionStage::Adopting) => GiveBackOutcome::AdoptionUndone,
        _ => GiveBackOutcome::GivenBack,
    };
    match directories.stage() {
        None if directories.owner() == Owner::Ottla => {
            convert(&mut directories, config, settings, options, &mut report)?
        }
        _ if options.is_dry_run || is_kafka_running => {}
        None if has_never_joined => {
            directories.remove(&directories.metadata().path, quorum::DIRECTORY)?;
            directories.sync()?;
        }
        None | Some(ConversionStage::Adopting) => adoption::undo(&mut directories)?,
        Some(ConversionStage::Adopted) => {
            adoption::finish(&mut directories)?;
            convert(&mut directories, config, settings, options, &mut report)?;
        }
        Some(ConversionStage::GivingBack) => finish(&mut directories)?,
    }
    if report.levels.is_empty()
        && let Ok(log) = LogCopy::read_kafka(&env.disk, &directories.metadata().path.join(KAFKA_METADATA), |_| true)
    {
        report.note_levels(&MetadataSummary::of(&log));
    }
    Ok(report)
}

/// Whether the directories of this stopped node are due to Kafka: they are half converted, or they were adopted and the
/// takeover is not finished. If the metadata log cannot tell, they are, and [`give_back`] says what is wrong with it.
pub fn is_way_back_open(env: &Env, config: &Config) -> bool {
    let directories = NodeDirectories::read(env, config);
    let is_adopted = directories.all.iter().any(|it| it.properties().is_ok_and(|it| it.is_takeover));
    let has_ended = || {
        let path = directories.metadata().path.join(quorum::DIRECTORY);
        let log = lock_metadata_log(env, &path).ok().and_then(|lock| LogCopy::read_ottla(&env.disk, &path, &lock).ok());
        log.map(|log| MetadataSummary::of(&log)).is_some_and(|it| it.is_finished || it.is_created_by_ottla)
    };

    match directories.owner() {
        Owner::Converting => true,
        Owner::Ottla => is_adopted && !has_ended(),
        Owner::Kafka | Owner::Nobody => false,
    }
}

impl GiveBackReport {
    fn note_levels(&mut self, summary: &MetadataSummary) {
        self.levels = summary.features.iter().map(|(name, level)| (name.to_owned(), level)).collect_map();
        self.kafka_release = summary.kafka_release().filter(|_| summary.has_metadata_version());
    }
}

/// The metadata log of an Ottla node that may go back.
struct OttlaMetadata {
    log: LogCopy,
    vote: SavedVote,
    summary: MetadataSummary,
    voter_id: TopicId,
    _lock: InspectionLock,
}

impl OttlaMetadata {
    fn read(directories: &NodeDirectories, config: &Config) -> Result<OttlaMetadata, Refusal> {
        let (disk, path) = (&directories.env.disk, directories.metadata().path.join(quorum::DIRECTORY));
        let refuse = |code, problem: &str, remedy: &str| Refusal::new(code, &path, problem, remedy);
        let damaged = |error: &dyn ToString| {
            let problem = format!("the metadata log cannot be read ({})", error.to_string());
            refuse(FindingKind::Damaged.name(), &problem, CATCH_UP)
        };
        let lock = lock_metadata_log(&directories.env, &path)?;
        let log = LogCopy::read_ottla(disk, &path, &lock).map_err(|error| damaged(&error))?;
        let summary = MetadataSummary::of(&log);
        let copy = "copy the topics to a Kafka cluster with MirrorMaker 2";
        if summary.is_finished {
            return Err(refuse("finished", "`ottla takeover finish` has ended the way back", copy));
        }
        if summary.is_created_by_ottla {
            return Err(refuse("not-taken-over", "Ottla has created this cluster, and Kafka has never run it", copy));
        }
        if !config.is_takeover && !directories.all.iter().any(|it| it.properties().is_ok_and(|it| it.is_takeover)) {
            let remedy = "if it has replaced a node of Kafka all the same, add --override ottla.takeover=true";
            return Err(refuse("not-taken-over", "this node was not started with ottla.takeover=true", remedy));
        }
        let vote = SavedVote::read(&**disk, &path).map_err(|error| damaged(&error))?;
        let vote = vote.ok_or_else(|| damaged(&"both vote files are missing or damaged"))?;
        // Kafka has no way to abstain, so it would vote with a log that may lack committed records.
        if !summary.has_metadata_version() || vote.is_suspect && config.cluster.is_controller {
            let remedy = format!("{CATCH_UP}; or {BEGIN_EMPTY}");
            return Err(refuse("no-metadata", "this node has not caught up with the metadata log", &remedy));
        }
        let state = DirectoryState::read(&**disk, &path).map_err(|error| damaged(&error))?;
        let voter_id = state.properties().ok_or_else(|| damaged(&"it has no meta.properties"))?.directory_id;
        Ok(OttlaMetadata { log, vote, summary, voter_id, _lock: lock })
    }
}

/// A starting node holds only this lock while it waits for its cluster.
fn lock_metadata_log(env: &Env, path: &Path) -> Result<InspectionLock, Refusal> {
    offline_inspection::lock(&*env.disk, path).map_err(|error| match error {
        OpenError::Locked { .. } => lock_refusal(path, &std::io::ErrorKind::WouldBlock.into()),
        error => Refusal::new(FindingKind::Damaged.name(), path, error, CATCH_UP),
    })
}

/// Gives back directories that are wholly Ottla's.
fn convert(
    directories: &mut NodeDirectories,
    config: &Config,
    settings: &Settings,
    options: &GiveBackOptions,
    report: &mut GiveBackReport,
) -> Result<(), Refusals> {
    let metadata = OttlaMetadata::read(directories, config)?;
    directories.check_writable()?;
    report.note_levels(&metadata.summary);
    survey_logs(directories, &metadata, options, report)?;
    // Kafka has one id for the voter and its directory. The id of a directory with partitions is in their metadata.
    let mut holder = directories.metadata().properties()?.clone();
    if !directories.metadata().has_partitions {
        holder.directory_id = metadata.voter_id;
    }
    let own = ReplicaKey::new(BrokerId(config.node_id), Uuid(holder.directory_id.0));
    let stale = metadata.log.voters.iter().find(|voter| voter.key.id == own.id && !voter.key.matches(own));
    report.stale_voter_directory_id = stale.map(|voter| voter.key.directory_id.to_string());
    if options.is_dry_run {
        return Ok(());
    }
    let staged = stage(directories, &metadata, &holder, settings, options, report);
    if let Err(error) = staged {
        // What stays of the staged files does no harm to Ottla, and the next attempt replaces it.
        let _ = unstage(directories);
        return Err(Refusal { remedy: format!("the directories are still Ottla's; {}", error.remedy), ..error }.into());
    }
    let committed = directories.switch_to(&directories.metadata().path, NEXT_PROPERTIES);
    directories.read_again();
    let remedy = format!("once that is repaired, {}", ConversionStage::GivingBack.remedy());
    committed.and_then(|()| finish(directories)).map_err(|error| Refusal { remedy, ..error }.into())
}

fn survey_logs(
    directories: &NodeDirectories,
    metadata: &OttlaMetadata,
    options: &GiveBackOptions,
    report: &mut GiveBackReport,
) -> Result<(), Refusals> {
    let (mut refusals, mut size, mut places) = (Vec::new(), Size::default(), PartitionPlaces::default());
    let (mut needed_bytes, mut kept) = (vec![0; directories.all.len()], Vec::new());
    needed_bytes[0] = metadata.log.size_bytes();
    let remedy =
        "let Ottla run until it has one; if the other is a stray log, first create a file drop-strays beside it";
    for other in directories.all[1..].iter().map(|directory| directory.path.join(quorum::DIRECTORY)) {
        if directories.env.disk.read_dir(&other).is_ok() {
            let problem = "this is not the node's metadata log, and Kafka does not start with such a folder";
            let remedy = "move it out of the log directory";
            refusals.push(Refusal::new(FindingKind::UnknownFolder.name(), &other, problem, remedy));
        }
    }
    for (directory, needed) in directories.all.iter().zip(&mut needed_bytes).filter(|(it, _)| it.has_partitions) {
        let found = kafka_logs::survey_ottla(&directories.env, &directory.path, options.damaged_logs());
        report.damaged.extend(found.damaged.into_iter().map(DamagedRecords::from));
        refusals.extend(places.add(&directory.path, &found.partitions, remedy));
        size.add(found.partitions.len(), found.segments, found.size_bytes);
        *needed += found.needed_bytes;
        for finding in found.findings {
            match finding.kind {
                // The space is compared below, since directories may share a disk.
                FindingKind::NoSpace => {}
                // Until Ottla has used its bucket, Kafka's tiered storage has every record that is not on the disk.
                FindingKind::TieredStorage if !metadata.summary.has_bucket => {}
                FindingKind::SetAside => kept.push(finding.path),
                _ => refusals.push(finding.into()),
            }
        }
    }
    refusals.extend(directories.check_space(&needed_bytes));
    let moves =
        set_aside::plan(directories, &kept, options.set_aside.as_deref()).map_err(|refusal| refusals.push(refusal));
    (report.size, report.set_aside) = (Some(size), moves.unwrap_or_default());
    Refusals::check(refusals)
}

/// Writes Kafka's files beside Ottla's. `holder` has the ids that the metadata directory gets.
fn stage(
    directories: &NodeDirectories,
    metadata: &OttlaMetadata,
    holder: &MetaProperties,
    settings: &Settings,
    options: &GiveBackOptions,
    report: &mut GiveBackReport,
) -> Result<(), Refusal> {
    let (env, root) = (&directories.env, &directories.metadata().path);
    directories.sync()?;
    report.set_aside.iter().try_for_each(|one| one.run(&*env.disk))?;
    // Recovery may find more damage than the survey.
    report.damaged.clear();
    for directory in directories.with_partitions() {
        let damaged = kafka_logs::prepare_give_back(env, &directory.path, settings, options.damaged_logs())?;
        report.damaged.extend(damaged.into_iter().map(DamagedRecords::from));
    }
    let log = root.join(NEXT_METADATA);
    directories.remove(root, NEXT_METADATA)?;
    env.disk.create_dir(&log).and_then(|()| env.disk.inherit_owner(&log)).at(&log)?;
    metadata.log.write_kafka(&env.disk, &log).at(&log)?;
    let vote = quorum_state::text(metadata.vote, BrokerId(holder.node_id), metadata.log.kraft_version);
    directories.write(&log, quorum_state::FILE_NAME, vote)?;
    for file in env.disk.read_dir(&log).at(&log)? {
        env.disk.inherit_owner(&log.join(file.name)).at(&log)?;
    }
    let mut all = vec![(root, holder)];
    for directory in &directories.all[1..] {
        all.push((&directory.path, directory.properties()?));
    }
    let ids: Vec<TopicId> = all.iter().map(|(_, properties)| properties.directory_id).collect();
    for (path, properties) in all {
        directories.write(path, KAFKA_PROPERTIES, properties.to_kafka_text())?;
        directories.write(path, NEXT_PROPERTIES, properties.to_conversion_text(ConversionStage::GivingBack, &ids))?;
    }
    Ok(())
}

fn unstage(directories: &NodeDirectories) -> Result<(), Refusal> {
    for directory in &directories.all {
        directories.remove(&directory.path, NEXT_METADATA)?;
        directories.remove_staged(&directory.path, "")?;
    }
    directories.with_partitions().try_for_each(|it| Ok(kafka_logs::undo_give_back(&directories.env, &it.path)?))
}

/// Puts Kafka's files in the place of Ottla's after the commit point, by steps that need no space.
fn finish(directories: &mut NodeDirectories) -> Result<(), Refusal> {
    directories.sync()?;
    for directory in directories.all.iter().filter(|directory| directory.owner() == Owner::Ottla) {
        directories.switch_to(&directory.path, NEXT_PROPERTIES)?;
    }
    for directory in directories.all.iter().rev().filter(|directory| !directory.is_kafkas()) {
        let path = &directory.path;
        directories.remove(path, KAFKA_METADATA_MOVED)?;
        if *path == directories.metadata().path {
            directories.remove(path, quorum::DIRECTORY)?;
            directories.restore_kafka_metadata(path, NEXT_METADATA)?;
        } else {
            directories.remove(path, KAFKA_METADATA)?;
        }
        if directory.has_partitions {
            kafka_logs::finish_give_back(&directories.env, path)?;
        }
        directories.remove_staged(path, KAFKA_PROPERTIES)?;
        directories.switch_to(path, KAFKA_PROPERTIES)?;
    }
    directories.delete_lock_files();
    Ok(())
}
