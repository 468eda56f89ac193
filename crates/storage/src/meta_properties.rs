//! The `meta.properties` file, which says which cluster and node own a log directory. Formatting writes it last, so a
//! directory that has it is complete. The keys are Kafka's, except for `ottla.*` and `checksum`.
use std::fmt;
use std::path::Path;

use env::disk::{DirEntry, read_file, replace_file};
use env::{Disk, Env, OpenOptions};
use record::TopicId;

use crate::directory_state::ConversionStage;
use crate::journal::header::SECTOR;
use crate::journal::writer::parse_journal_file_name;
use crate::log_dir_layout::{self, JOURNAL, KAFKA_METADATA};
use crate::segment::parse_file_name;
use crate::settings::Identity;

/// The format version of a new directory. Format 1 had a different metadata log.
pub(crate) const FORMAT: u32 = 2;
/// The format version of a directory that has had a tiered log, whose journal records older builds cannot read.
pub(crate) const TIERED_FORMAT: u32 = 3;
const OLDEST_FORMAT: u32 = 1;
/// The pseudo format of a directory that only `kafka-storage.sh format` has written to.
pub(crate) const PREPARED: u32 = 0;
const FILE_BYTES_MAX: u64 = 64 << 10;

/// The contents of `meta.properties`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct MetaProperties {
    /// `ottla.format`
    pub format: u32,
    pub cluster_id: String,
    pub node_id: i32,
    /// Kafka's `directory.id`, which reveals when a disk has been swapped.
    pub directory_id: TopicId,
    /// Whether the last shutdown was clean.
    pub was_clean: bool,
    /// Whether the directory was adopted from Kafka, or formatted with `ottla.takeover=true`.
    pub is_takeover: bool,
}

impl MetaProperties {
    pub fn has_old_format(&self) -> bool {
        (OLDEST_FORMAT..FORMAT).contains(&self.format)
    }

    /// Raises the format to one that older builds refuse, as they must if the directory has a tiered log.
    pub fn for_tiered_logs(self) -> Self {
        Self { format: TIERED_FORMAT, ..self }
    }

    /// Whether Kafka's tool has formatted the directory, and Ottla has not begun to use it.
    pub fn is_prepared(&self) -> bool {
        self.format == PREPARED
    }

    /// The content of the file. An old format is replaced with the current one.
    pub fn to_text(&self) -> String {
        let takeover = if self.is_takeover { "ottla.takeover=true\n" } else { "" };
        let (ids, format) = (self.id_lines(), self.format.max(FORMAT));
        with_checksum(format!(
            "# Written by Ottla; one directory, one node.\nversion=1\nottla.format={format}\n{ids}{takeover}"
        ))
    }

    pub(crate) fn id_lines(&self) -> String {
        format!("cluster.id={}\nnode.id={}\ndirectory.id={}\n", self.cluster_id, self.node_id, self.directory_id)
    }
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum MetaError {
    /// A conversion from or to Kafka's files has begun and not ended.
    Converting { path: String, stage: ConversionStage },
    /// The file's checksum does not match its content.
    Damaged { path: String },
    /// The directory belongs to another cluster or node.
    Foreign { path: String, key: &'static str, found: String, expected: String },
    /// The file or its directory could not be read or written.
    Io { path: String, error: String },
    /// This line of the file is not of the form `key=value`.
    Line { path: String, line: usize },
    /// The format version is unknown: a newer Ottla or another program wrote the file.
    Format { path: String, found: String },
    /// A required key is missing or has an invalid value.
    Missing { path: String, key: &'static str },
    /// Ottla has written to the directory's journal, but its `meta.properties` is missing or was replaced by Kafka's.
    OnlyJournal { directory: String },
    /// The directory has logs but no `meta.properties`: the file was removed, or the logs are Apache Kafka's.
    OnlyLogs { directory: String, log: String },
}

/// Reads `meta.properties`. Returns `None` if the directory was never completely formatted. Without an `identity`, the
/// directory may belong to any node.
pub(crate) fn read(
    disk: &dyn Disk,
    directory: &Path,
    identity: Option<&Identity>,
) -> Result<Option<MetaProperties>, MetaError> {
    let Some(file) = PropertiesFile::read(disk, directory)? else { return Ok(None) };
    let path = file.path.clone();
    // The format version is checked first, since other keys may have other meanings in another format.
    let format = match file.find("ottla.format") {
        Ok(text) if let Some(stage) = ConversionStage::parse(text) => {
            return Err(MetaError::Converting { path, stage });
        }
        Ok(text) => (OLDEST_FORMAT..=TIERED_FORMAT)
            .find(|format| format.to_string() == text)
            .ok_or_else(|| MetaError::Format { path, found: text.to_owned() })?,
        Err(_) if is_unused_by_kafka(disk, directory)? => PREPARED,
        Err(missing) => return Err(missing),
    };
    file.properties(format, identity).map(Some)
}

/// The lines of a `meta.properties`, whoever has written it.
pub(crate) struct PropertiesFile {
    pub path: String,
    pairs: Vec<(String, String)>,
    is_as_written: bool,
}

impl PropertiesFile {
    pub fn read(disk: &dyn Disk, directory: &Path) -> Result<Option<PropertiesFile>, MetaError> {
        let path = directory.join(log_dir_layout::META);
        let shown = path.display().to_string();
        let bytes = match read_file(disk, &path, FILE_BYTES_MAX) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            other => other.map_err(|error| MetaError::Io { path: shown.clone(), error: error.to_string() })?,
        };
        let mut pairs = Vec::new();
        for (index, line) in String::from_utf8_lossy(&bytes).lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let (key, value) = line.split_once('=').ok_or(MetaError::Line { path: shown.clone(), line: index + 1 })?;
            // Java escapes these characters, and Kafka accepts any text as a cluster id.
            let unescape = |text: String, sign: &str| text.replace(&format!("\\{sign}"), sign);
            pairs.push((key.trim().to_owned(), ["=", ":", "#", "!"].into_iter().fold(value.trim().into(), unescape)));
        }
        Ok(Some(PropertiesFile { path: shown, pairs, is_as_written: is_as_written(&bytes) }))
    }

    pub fn find(&self, key: &'static str) -> Result<&str, MetaError> {
        let found = self.pairs.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str());
        found.ok_or_else(|| self.missing(key))
    }

    pub fn missing(&self, key: &'static str) -> MetaError {
        MetaError::Missing { path: self.path.clone(), key }
    }

    /// Whether a broker in ZooKeeper mode has created the file. Kafka keeps that version after a migration to KRaft.
    pub fn is_version_0(&self) -> bool {
        matches!(self.find("version"), Ok("0") | Err(_)) && self.find("broker.id").is_ok()
    }

    /// Parses the ids, and compares them with those of `identity`.
    pub fn properties(&self, format: u32, identity: Option<&Identity>) -> Result<MetaProperties, MetaError> {
        if !self.is_as_written {
            return Err(MetaError::Damaged { path: self.path.clone() });
        }
        let node_key = if self.is_version_0() { "broker.id" } else { "node.id" };
        let (cluster_id, node_id) = (self.find("cluster.id")?, self.find(node_key)?);
        let directory_id = self.find("directory.id")?;
        let foreign = |key, found: &str, expected: String| MetaError::Foreign {
            path: self.path.clone(),
            key,
            found: found.to_owned(),
            expected,
        };
        let expected_cluster = identity.and_then(|identity| identity.cluster_id.as_ref());
        if let Some(expected) = expected_cluster.filter(|id| *id != cluster_id) {
            return Err(foreign("cluster.id", cluster_id, expected.clone()));
        }
        let found_id = node_id.parse().ok().filter(|id: &i32| id.to_string() == node_id);
        let node_id = match (found_id, identity) {
            (Some(found), Some(identity)) if found == identity.node_id => found,
            (Some(found), None) => found,
            (_, Some(identity)) => return Err(foreign(node_key, node_id, identity.node_id.to_string())),
            (None, None) => return Err(self.missing(node_key)),
        };
        Ok(MetaProperties {
            format,
            cluster_id: cluster_id.to_owned(),
            node_id,
            directory_id: directory_id.parse().map_err(|_| self.missing("directory.id"))?,
            was_clean: false,
            is_takeover: self.find("ottla.takeover") == Ok("true"),
        })
    }
}

/// Whether a directory formatted by Kafka has no logs yet. Kafka names them `<topic>-<partition>`, plus a suffix.
/// `kafka-storage.sh format` may leave a snapshot in the metadata log, but no segment. Fails if Ottla has used the
/// directory: start scripts run that tool on any directory without `meta.properties`.
pub(crate) fn is_unused_by_kafka(disk: &dyn Disk, directory: &Path) -> Result<bool, MetaError> {
    let io = |error: std::io::Error| MetaError::Io { path: directory.display().to_string(), error: error.to_string() };
    let entries = disk.read_dir(directory).map_err(io)?;
    check_journal_unused(disk, directory, &entries)?;
    for entry in entries {
        let is_log = entry.is_dir && entry.name != log_dir_layout::SET_ASIDE && entry.name.contains('-');
        if is_log && (entry.name != KAFKA_METADATA || has_segments(disk, &directory.join(&entry.name))) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether a directory contains segment files, which have the same names in Kafka and Ottla.
fn has_segments(disk: &dyn Disk, log: &Path) -> bool {
    disk.read_dir(log).unwrap_or_default().iter().any(|file| parse_file_name(&file.name).is_some())
}

/// Fails if the journal has been written to, since it may have the only copy of logs that have no segments yet.
/// Formatting fills the journal with zeros, and the first commit is written after `meta.properties`.
fn check_journal_unused(disk: &dyn Disk, directory: &Path, entries: &[DirEntry]) -> Result<(), MetaError> {
    if !entries.iter().any(|entry| entry.is_dir && entry.name == JOURNAL) {
        return Ok(());
    }
    let journal = directory.join(JOURNAL);
    let io = |error: std::io::Error| MetaError::Io { path: journal.display().to_string(), error: error.to_string() };
    let files = disk.read_dir(&journal).map_err(io)?;
    for file in files.iter().filter(|file| !file.is_dir && parse_journal_file_name(&file.name).is_some()) {
        let mut header = [0; SECTOR];
        disk.open(&journal.join(&file.name), OpenOptions::READ).map_err(io)?.read_at(&mut header, 0).map_err(io)?;
        if header != [0; SECTOR] {
            return Err(MetaError::OnlyJournal { directory: directory.display().to_string() });
        }
    }
    Ok(())
}

/// Fails if an unformatted directory contains logs, or a journal that has been written to.
pub(crate) fn check_not_used(disk: &dyn Disk, directory: &Path) -> Result<(), MetaError> {
    let shown = directory.display().to_string();
    let entries = match disk.read_dir(directory) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        other => other.map_err(|error| MetaError::Io { path: shown.clone(), error: error.to_string() })?,
    };
    check_journal_unused(disk, directory, &entries)?;
    let is_log =
        |name: &str| log_dir_layout::parse_log_dir(name).is_some() || has_segments(disk, &directory.join(name));
    match entries.into_iter().find(|entry| entry.is_dir && is_log(&entry.name)) {
        Some(log) => Err(MetaError::OnlyLogs { directory: shown, log: log.name }),
        None => Ok(()),
    }
}

/// The properties of a directory that is being formatted. `prepared` has the ids that `kafka-storage.sh format` wrote,
/// if any.
pub(crate) fn new(env: &Env, identity: &Identity, prepared: Option<&MetaProperties>) -> MetaProperties {
    let cluster_id = identity.cluster_id.clone().or_else(|| prepared.map(|properties| properties.cluster_id.clone()));
    let cluster_id = cluster_id.unwrap_or_else(|| random_id(env).to_string());
    let node_id = identity.node_id;
    let directory_id = prepared.map_or_else(|| random_id(env), |properties| properties.directory_id);
    MetaProperties { format: FORMAT, cluster_id, node_id, directory_id, was_clean: true, is_takeover: false }
}

/// Rewrites `meta.properties` with the current format version, if the directory has an older one.
pub(crate) fn upgrade_format(disk: &dyn Disk, directory: &Path, properties: &MetaProperties) -> Result<(), MetaError> {
    if properties.has_old_format() { replace(disk, directory, properties) } else { Ok(()) }
}

pub(crate) fn replace(disk: &dyn Disk, directory: &Path, properties: &MetaProperties) -> Result<(), MetaError> {
    let path = directory.join(log_dir_layout::META);
    replace_file(disk, &path, properties.to_text().as_bytes())
        .map_err(|error| MetaError::Io { path: path.display().to_string(), error: error.to_string() })
}

/// The key of the checksum over all preceding lines, which detects a corrupted id. After editing the file by hand,
/// remove that line.
const CHECKSUM: &str = "checksum=";

pub(crate) fn with_checksum(text: String) -> String {
    format!("{text}{CHECKSUM}{:08x}\n", record::crc32c(text.as_bytes()))
}

fn is_as_written(bytes: &[u8]) -> bool {
    let Some(at) = bytes.windows(CHECKSUM.len()).rposition(|part| part == CHECKSUM.as_bytes()) else { return true };
    let said = bytes[at + CHECKSUM.len()..].trim_ascii_end();
    said == format!("{:08x}", record::crc32c(&bytes[..at])).as_bytes()
}

pub(crate) fn random_id(env: &Env) -> TopicId {
    loop {
        let mut bytes = [0; 16];
        env.rng.fill(&mut bytes);
        if let Some(id) = TopicId::from_random(bytes) {
            return id;
        }
    }
}

impl fmt::Display for MetaError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MetaError::Converting { path, stage } => write!(f, "{path}: {}; {}", stage.problem(), stage.remedy()),
            MetaError::Damaged { path } => {
                write!(f, "{path} was changed or is damaged; correct it, and take out its line checksum=")
            }
            MetaError::Foreign { path, key, found, expected } => {
                write!(f, "{path}: this directory belongs to {key} {found}, and this node has {key} {expected}")
            }
            MetaError::Io { path, error } => write!(f, "{path}: {error}"),
            MetaError::Line { path, line } => write!(f, "{path}, line {line}: not a line of key=value"),
            MetaError::Format { path, found } => {
                write!(
                    f,
                    "{path} has format {found}, and this build of Ottla reads formats up to {TIERED_FORMAT}; use a \
                     newer one"
                )
            }
            MetaError::Missing { path, key: "ottla.format" } => write!(
                f,
                "{path}: this is a data directory of Apache Kafka, or of something else, and not of Ottla; to adopt \
                 it in place, stop Kafka cleanly and set ottla.takeover=true; otherwise choose another log.dirs"
            ),
            MetaError::Missing { path, key } => write!(f, "{path}: {key} is missing or not valid"),
            MetaError::OnlyJournal { directory } => write!(
                f,
                "{directory} has been used by Ottla and may have records, but Ottla's {} is missing: put that file \
                 back, or empty the directory to give up its records",
                log_dir_layout::META
            ),
            MetaError::OnlyLogs { directory, log } => write!(
                f,
                "{directory} has logs, such as {log}, and no {}: put that back, or, if this is a data directory of Apache Kafka, \
                 choose another log.dirs; ottla.takeover=true adopts only a directory that has that file",
                log_dir_layout::META
            ),
        }
    }
}

impl std::error::Error for MetaError {}
