//! The `meta.properties` file, which says which cluster and node own a log directory. Formatting writes it last, so a
//! directory that has it is complete. The keys are Kafka's, except for `ottla.format` and `checksum`.
use std::fmt;
use std::path::Path;

use env::disk::{read_file, replace_file};
use env::{Disk, Env};
use record::TopicId;

use crate::log_dir_layout;
use crate::segment::parse_file_name;
use crate::settings::Identity;

/// The format version that this build writes. It is raised when older builds could not read the new files. Format 1 had
/// a different metadata log.
pub(crate) const FORMAT: u32 = 2;
const OLDEST_FORMAT: u32 = 1;
/// The pseudo format of a directory that only `kafka-storage.sh format` has written to.
const PREPARED: u32 = 0;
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
}

impl MetaProperties {
    pub fn has_old_format(&self) -> bool {
        (OLDEST_FORMAT..FORMAT).contains(&self.format)
    }

    /// Whether Kafka's tool has formatted the directory, and Ottla has not begun to use it.
    pub fn is_prepared(&self) -> bool {
        self.format == PREPARED
    }
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum MetaError {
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
    let path = directory.join(log_dir_layout::META);
    let shown = path.display().to_string();
    let bytes = match read_file(disk, &path, FILE_BYTES_MAX) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        other => other.map_err(|error| MetaError::Io { path: shown.clone(), error: error.to_string() })?,
    };
    let text = String::from_utf8_lossy(&bytes);
    let mut pairs = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let pair = line.split_once('=').ok_or(MetaError::Line { path: shown.clone(), line: index + 1 })?;
        pairs.push((pair.0.trim(), pair.1.trim()));
    }
    let find = |key: &'static str| {
        let found = pairs.iter().find(|(name, _)| *name == key).map(|(_, value)| (*value).to_owned());
        found.ok_or(MetaError::Missing { path: shown.clone(), key })
    };
    // The format version is checked first, since other keys may have other meanings in another format.
    let format = match find("ottla.format") {
        Ok(text) => (OLDEST_FORMAT..=FORMAT)
            .find(|format| format.to_string() == text)
            .ok_or_else(|| MetaError::Format { path: shown.clone(), found: text })?,
        Err(_) if is_unused_by_kafka(disk, directory)? => PREPARED,
        Err(missing) => return Err(missing),
    };
    if !is_as_written(&bytes) {
        return Err(MetaError::Damaged { path: shown });
    }
    let (cluster_id, node_id, directory_id) = (find("cluster.id")?, find("node.id")?, find("directory.id")?);
    let foreign = |key, found: &str, expected: String| MetaError::Foreign {
        path: shown.clone(),
        key,
        found: found.to_owned(),
        expected,
    };
    if let Some(expected) = identity.and_then(|identity| identity.cluster_id.as_ref()).filter(|id| **id != cluster_id) {
        return Err(foreign("cluster.id", &cluster_id, expected.clone()));
    }
    let found_id = node_id.parse().ok().filter(|id: &i32| id.to_string() == node_id);
    let node_id = match (found_id, identity) {
        (Some(found), Some(identity)) if found == identity.node_id => found,
        (Some(found), None) => found,
        (_, Some(identity)) => return Err(foreign("node.id", &node_id, identity.node_id.to_string())),
        (None, None) => return Err(MetaError::Missing { path: shown.clone(), key: "node.id" }),
    };
    let directory_id =
        directory_id.parse().map_err(|_| MetaError::Missing { path: shown.clone(), key: "directory.id" })?;
    Ok(Some(MetaProperties { format, cluster_id, node_id, directory_id, was_clean: false }))
}

/// The directory of Kafka's metadata log. `kafka-storage.sh format` may leave a snapshot there, but no segment.
const KAFKA_METADATA: &str = "__cluster_metadata-0";

/// Whether a directory formatted by Kafka has no logs yet. Kafka names them `<topic>-<partition>`, plus a suffix.
fn is_unused_by_kafka(disk: &dyn Disk, directory: &Path) -> Result<bool, MetaError> {
    let io = |error: std::io::Error| MetaError::Io { path: directory.display().to_string(), error: error.to_string() };
    for entry in disk.read_dir(directory).map_err(io)? {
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

/// Fails if an unformatted directory contains logs.
pub(crate) fn check_not_used(disk: &dyn Disk, directory: &Path) -> Result<(), MetaError> {
    let shown = directory.display().to_string();
    let entries = match disk.read_dir(directory) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        other => other.map_err(|error| MetaError::Io { path: shown.clone(), error: error.to_string() })?,
    };
    let is_log =
        |name: &str| log_dir_layout::parse_log_dir(name).is_some() || has_segments(disk, &directory.join(name));
    match entries.into_iter().find(|entry| entry.is_dir && is_log(&entry.name)) {
        Some(log) => Err(MetaError::OnlyLogs { directory: shown, log: log.name }),
        None => Ok(()),
    }
}

/// Writes a new `meta.properties`. `prepared` has the ids that `kafka-storage.sh format` wrote, if any.
pub(crate) fn write(
    env: &Env,
    directory: &Path,
    identity: &Identity,
    prepared: Option<&MetaProperties>,
) -> Result<MetaProperties, MetaError> {
    let cluster_id = identity.cluster_id.clone().or_else(|| prepared.map(|properties| properties.cluster_id.clone()));
    let cluster_id = cluster_id.unwrap_or_else(|| random_id(env).to_string());
    let node_id = identity.node_id;
    let directory_id = prepared.map_or_else(|| random_id(env), |properties| properties.directory_id);
    let properties = MetaProperties { format: FORMAT, cluster_id, node_id, directory_id, was_clean: true };
    replace(&*env.disk, directory, &properties)?;
    Ok(properties)
}

/// Rewrites `meta.properties` with the current format version, if the directory has an older one.
pub(crate) fn upgrade_format(disk: &dyn Disk, directory: &Path, properties: &MetaProperties) -> Result<(), MetaError> {
    if properties.has_old_format() { replace(disk, directory, properties) } else { Ok(()) }
}

fn replace(disk: &dyn Disk, directory: &Path, properties: &MetaProperties) -> Result<(), MetaError> {
    let path = directory.join(log_dir_layout::META);
    let mut text = format!(
        "# Written by Ottla; one directory, one node.\nversion=1\nottla.format={FORMAT}\ncluster.id={}\nnode.id={}\n\
         directory.id={}\n",
        properties.cluster_id, properties.node_id, properties.directory_id
    );
    text += &format!("{CHECKSUM}{:08x}\n", record::crc32c(text.as_bytes()));
    replace_file(disk, &path, text.as_bytes())
        .map_err(|error| MetaError::Io { path: path.display().to_string(), error: error.to_string() })
}

/// The key of the checksum over all preceding lines, which detects a corrupted id. After editing the file by hand,
/// remove that line.
const CHECKSUM: &str = "checksum=";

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
                    "{path} has format {found}, and this build of Ottla reads formats up to {FORMAT}; use a newer one"
                )
            }
            MetaError::Missing { path, key: "ottla.format" } => write!(
                f,
                "{path}: this is a data directory of Apache Kafka, or of something else, and not of Ottla; choose another \
                 log.dirs, and copy the topics while Kafka runs, with MirrorMaker for example"
            ),
            MetaError::Missing { path, key } => write!(f, "{path}: {key} is missing or not valid"),
            MetaError::OnlyLogs { directory, log } => write!(
                f,
                "{directory} has logs, such as {log}, and no {}: put that back, or, if this is a data directory of Apache Kafka, \
                 choose another log.dirs, and copy the topics while Kafka runs, with MirrorMaker for example",
                log_dir_layout::META
            ),
        }
    }
}

impl std::error::Error for MetaError {}
