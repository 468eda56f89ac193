//! Reads all directories of a Kafka node, and finds everything that blocks their adoption. It writes nothing.
use std::io;
use std::path::Path;

use bytes::Bytes;
use env::disk::read_file;
use env::{Disk, Env, OpenOptions};
use node_config::Config;
use protocol::MetadataRecord;
use quorum::kraft::{LogCopy, SavedVote};
use record::Offset;
use serde::Serialize;
use storage::Settings;
use storage::directory_state::{KAFKA_METADATA, KAFKA_METADATA_MOVED};
use storage::kafka_logs::{self, FindingKind, KafkaSurvey, SurveyOptions};
use storage::segment::{FileKind, file_name, parse_file_name};

use super::metadata_summary::MetadataSummary;
use super::node_directories::{NodeDirectories, Owner, PartitionPlaces, lock_refusal};
use super::quorum_state;
use super::refusal::{Refusal, Refusals};

const RESTART_KAFKA: &str = "start Kafka once more, wait until it has started, and stop it with SIGTERM";
const INDEX_ENTRY_BYTES: usize = 8;

#[derive(Debug)]
pub struct Survey {
    pub owner: Owner,
    /// Whether a process has the directories. What a clean stop will settle is then not refused.
    pub is_running: bool,
    pub cluster_id: Option<String>,
    pub refusals: Vec<Refusal>,
    pub size: Size,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize)]
pub struct Size {
    pub partitions: u64,
    pub segments: u64,
    pub size_bytes: u64,
}

impl Size {
    pub(super) fn add(&mut self, partitions: usize, segments: u64, size_bytes: u64) {
        self.partitions += partitions as u64;
        self.segments += segments;
        self.size_bytes += size_bytes;
    }
}

/// Says whether the directories could be adopted, also while Kafka runs. `is_deep` reads every batch header.
pub fn survey(env: &Env, config: &Config, settings: &Settings, is_deep: bool) -> Survey {
    let directories = NodeDirectories::read(env, config);
    let (owner, is_running) = (directories.owner(), directories.is_in_use());
    let cluster_id = directories.all.iter().find_map(|it| it.properties().ok()).map(|it| it.cluster_id.clone());
    let mut survey = Survey { owner, is_running, cluster_id, refusals: Vec::new(), size: Size::default() };
    if owner < Owner::Kafka {
        return survey;
    }
    if let Err(Refusals(refusals)) = directories.check(config) {
        survey.refusals = refusals;
    } else if let Some(stage) = directories.stage() {
        let path = &directories.metadata().path;
        survey.refusals.push(Refusal::new("half-converted", path, stage.problem(), stage.remedy()));
    } else {
        let options = SurveyOptions { is_running, is_deep, ..SurveyOptions::default() };
        let found = KafkaNode::read(&directories, config, settings, options);
        (survey.refusals, survey.size) = (found.refusals, found.size);
    }
    survey
}

/// All that an adoption needs to know of Kafka's files.
#[derive(Default)]
pub(super) struct KafkaNode {
    pub refusals: Vec<Refusal>,
    pub size: Size,
    /// One for each directory that has partitions.
    pub logs: Vec<KafkaSurvey>,
    pub metadata_log: LogCopy,
    pub vote: SavedVote,
}

impl KafkaNode {
    pub fn read(directories: &NodeDirectories, config: &Config, settings: &Settings, options: SurveyOptions) -> Self {
        let (env, mut node) = (&directories.env, KafkaNode::default());
        let path = directories.metadata().path.join(KAFKA_METADATA);
        let read = node.read_metadata(env, config, &path, options.is_running);
        let summary = MetadataSummary::of(&node.metadata_log);
        let mut options = SurveyOptions { tiered_topics: summary.tiered_topics.clone(), ..options };
        let (mut places, mut needed_bytes) = (PartitionPlaces::default(), Vec::new());
        for directory in &directories.all {
            options.is_metadata_only = !directory.has_partitions;
            let found = kafka_logs::survey_kafka(env, &directory.path, settings, &options);
            let findings = found.findings.iter().filter(|finding| finding.kind != FindingKind::NoSpace);
            node.refusals.extend(findings.cloned().map(Refusal::from));
            let remedy = "remove the log that the metadata does not name, as Kafka needs that too";
            node.refusals.extend(places.add(&directory.path, &found.partitions, remedy));
            node.refusals.extend(misplaced(&*env.disk, &directory.path, needed_bytes.is_empty()));
            node.size.add(found.partitions.len(), found.segments, found.size_bytes);
            needed_bytes.push(if directory.has_partitions { found.needed_bytes } else { 0 });
            if directory.has_partitions {
                node.logs.push(found);
            }
        }
        match read {
            Ok(()) => node.refusals.extend(summary.adoption_refusals(&path, config.tier.is_some())),
            // The files of a running Kafka change while they are read.
            Err(_) if options.is_running => {}
            Err(refusal) if node.refusals.iter().any(|known| known.code == refusal.code) => {}
            Err(refusal) => node.refusals.push(refusal),
        }
        needed_bytes[0] += node.metadata_log.ottla_bytes(settings);
        node.refusals.extend(directories.check_space(&needed_bytes));
        node
    }

    fn read_metadata(&mut self, env: &Env, config: &Config, path: &Path, is_running: bool) -> Result<(), Refusal> {
        let damaged = |path: &Path, error: &dyn ToString| {
            let problem = format!("the metadata log cannot be read ({})", error.to_string());
            Refusal::new(FindingKind::Damaged.name(), path, problem, RESTART_KAFKA)
        };
        self.metadata_log = LogCopy::read_kafka(&env.disk, path, |records| precedes_shutdown(records, config.node_id))
            .map_err(|error| damaged(path, &error))?;
        if !is_running
            && is_open(&*env.disk, path, self.metadata_log.end.offset).map_err(|error| damaged(path, &error))?
        {
            let problem = "Kafka has not closed its metadata log, so it was killed, or is still starting or stopping";
            let remedy = format!("if its process has ended, {RESTART_KAFKA}");
            return Err(Refusal::new(FindingKind::UncleanShutdown.name(), path, problem, remedy));
        }
        let file = path.join(quorum_state::FILE_NAME);
        let vote = match read_file(&*env.disk, &file, quorum_state::FILE_BYTES_MAX) {
            // A broker casts no votes.
            Err(error) if error.kind() == io::ErrorKind::NotFound && !config.cluster.is_controller => {
                Ok(SavedVote::default())
            }
            read => read.map_err(|error| error.to_string()).and_then(|bytes| quorum_state::parse(&bytes)),
        };
        let (vote, epoch) = (vote.map_err(|error| damaged(&file, &error))?, self.metadata_log.end.epoch);
        self.vote = if vote.epoch < epoch { SavedVote { epoch, ..SavedVote::default() } } else { vote };
        // A controller that the operator has removed from the voters must not come back by itself.
        self.vote.was_voter = config.cluster.is_controller && self.metadata_log.kraft_version > 0;
        Ok(())
    }

    /// Checks that the metadata log, which is now at `path`, is as it was read. A Kafka that was starting meanwhile may
    /// have voted or fetched.
    pub fn check_unchanged(&self, env: &Env, config: &Config, path: &Path) -> Result<(), Refusal> {
        let mut now = KafkaNode::default();
        now.read_metadata(env, config, path, false)?;
        match (now.vote, now.metadata_log.end) == (self.vote, self.metadata_log.end) {
            true => Ok(()),
            false => Err(lock_refusal(path, &io::ErrorKind::WouldBlock.into())),
        }
    }
}

/// Whether these records begin before the broker's controlled shutdown. Kafka's snapshots do not say whether an election
/// was clean, so one from after the handover would make the unreplicated tails of the broker's logs look like losses.
fn precedes_shutdown(records: &[Bytes], node_id: i32) -> bool {
    let is_shutting_down = records.iter().find_map(|value| match MetadataRecord::decode(value) {
        Ok(MetadataRecord::RegisterBroker(broker)) if broker.broker_id == node_id => {
            Some(broker.in_controlled_shutdown)
        }
        _ => None,
    });
    is_shutting_down != Some(true)
}

/// Whether Kafka has appended to this log without closing it since. A controller has no `.kafka_cleanshutdown`, and a
/// combined node runs its quorum before it takes `.lock` and after it has released it.
fn is_open(disk: &dyn Disk, log: &Path, end: Offset) -> io::Result<bool> {
    // Kafka takes a producer snapshot when it closes a log. Most releases also trim the preallocated index, but
    // 4.4.0 does not.
    if disk.open(&log.join(file_name(end, 0, FileKind::ProducerSnapshot)), OpenOptions::READ).is_ok() {
        return Ok(false);
    }
    let is_index = |name: &str| parse_file_name(name).is_some_and(|(.., kind)| kind == FileKind::OffsetIndex);
    let Some(index) = disk.read_dir(log)?.into_iter().rfind(|entry| is_index(&entry.name)) else { return Ok(false) };
    let file = disk.open(&log.join(index.name), OpenOptions::READ)?;
    let Some(at) = file.len()?.checked_sub(INDEX_ENTRY_BYTES as u64) else { return Ok(false) };
    let mut last = [0; INDEX_ENTRY_BYTES];
    file.read_at(&mut last, at)?;
    Ok(last == [0; INDEX_ENTRY_BYTES])
}

/// Finds what an adoption would overwrite or remove without having read it.
fn misplaced(disk: &dyn Disk, directory: &Path, has_metadata: bool) -> Option<Refusal> {
    let is_misplaced = |name: &str| {
        [quorum::DIRECTORY, KAFKA_METADATA_MOVED].contains(&name) || name == KAFKA_METADATA && !has_metadata
    };
    let entry = disk.read_dir(directory).ok()?.into_iter().find(|entry| is_misplaced(&entry.name))?;
    let problem = "this is not the metadata log of Kafka that the configuration names";
    let remedy = "correct metadata.log.dir and the order of log.dirs, or move it out of the directory";
    Some(Refusal::new(FindingKind::UnknownFolder.name(), &directory.join(entry.name), problem, remedy))
}
