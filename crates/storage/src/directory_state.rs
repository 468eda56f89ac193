//! Whose a log directory is by its `meta.properties`: Kafka's, Ottla's, or half converted. Each program must refuse the
//! other's directories, and both must refuse half-converted ones (docs/format.md).
use std::io::{self, ErrorKind, IoSlice};
use std::path::Path;

use env::{Disk, OpenOptions};
use record::TopicId;

pub use crate::log_dir_layout::{KAFKA_METADATA, KAFKA_METADATA_MOVED, LOCK, META};
use crate::meta_properties::{self, MetaError, MetaProperties, PREPARED, PropertiesFile, with_checksum};

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum DirectoryState {
    /// `directory_ids` are those of all directories that take part, with the metadata directory's first.
    Converting {
        properties: MetaProperties,
        stage: ConversionStage,
        directory_ids: Vec<TopicId>,
    },
    /// The directory is missing, or has no `meta.properties`, no logs and no journal that has been written to.
    Empty,
    /// Kafka has logs here.
    Kafka(MetaProperties),
    Ottla(MetaProperties),
    /// Kafka's tool has formatted the directory, and it has no logs.
    Prepared(MetaProperties),
    /// The directory is of a Kafka broker in ZooKeeper mode that has not begun to migrate.
    ZooKeeper,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ConversionStage {
    /// Kafka's files are complete, and what was done so far can be undone.
    Adopting,
    /// Ottla's files are complete, and Kafka's are being removed.
    Adopted,
    /// Kafka's files are complete, and are being put in the place of Ottla's.
    GivingBack,
}

impl DirectoryState {
    pub fn read(disk: &dyn Disk, directory: &Path) -> Result<DirectoryState, MetaError> {
        let Some(file) = PropertiesFile::read(disk, directory)? else {
            return meta_properties::check_not_used(disk, directory).map(|()| DirectoryState::Empty);
        };
        let ids = || file.properties(PREPARED, None);
        match file.find("ottla.format").map(ConversionStage::parse) {
            Ok(Some(stage)) => {
                let parse = |id: &str| id.parse().map_err(|_| file.missing("ottla.directories"));
                let directory_ids = file.find("ottla.directories")?.split(',').map(parse).collect::<Result<_, _>>()?;
                Ok(DirectoryState::Converting { properties: ids()?, stage, directory_ids })
            }
            Ok(None) => Ok(meta_properties::read(disk, directory, None)?.map_or(Self::Empty, Self::Ottla)),
            // A migration only adds the directory id. Whether it was finalized is in the metadata log.
            Err(_) if file.is_version_0() && file.find("directory.id").is_err() => Ok(DirectoryState::ZooKeeper),
            Err(_) if !file.is_version_0() && file.find("version") != Ok("1") => Err(file.missing("version")),
            Err(_) if meta_properties::is_unused_by_kafka(disk, directory)? => ids().map(Self::Prepared),
            Err(_) => ids().map(Self::Kafka),
        }
    }

    pub fn properties(&self) -> Option<&MetaProperties> {
        match self {
            Self::Converting { properties, .. }
            | Self::Kafka(properties)
            | Self::Ottla(properties)
            | Self::Prepared(properties) => Some(properties),
            Self::Empty | Self::ZooKeeper => None,
        }
    }
}

impl ConversionStage {
    /// The value of `ottla.format`. Earlier builds refuse it as an unknown format.
    fn name(self) -> &'static str {
        match self {
            Self::Adopting => "adopting",
            Self::Adopted => "adopted",
            Self::GivingBack => "giving-back",
        }
    }

    pub(crate) fn parse(text: &str) -> Option<ConversionStage> {
        [Self::Adopting, Self::Adopted, Self::GivingBack].into_iter().find(|stage| stage.name() == text)
    }

    pub fn problem(self) -> &'static str {
        match self {
            Self::Adopting | Self::Adopted => {
                "Ottla has begun to adopt this directory from Kafka, and has not finished"
            }
            Self::GivingBack => "Ottla has begun to give this directory back to Kafka, and has not finished",
        }
    }

    pub fn remedy(self) -> &'static str {
        match self {
            Self::Adopting | Self::Adopted => {
                "start Ottla with ottla.takeover=true to finish that, or run `ottla takeover give-back --config FILE` \
                 to undo it"
            }
            Self::GivingBack => "run `ottla takeover give-back --config FILE` to finish that",
        }
    }
}

impl MetaProperties {
    /// The content of Kafka's `meta.properties` with these ids.
    pub fn to_kafka_text(&self) -> String {
        format!("version=1\n{}", self.id_lines())
    }

    /// The content of `meta.properties` during a conversion. Kafka refuses a `version` that is no number, and prints it.
    pub fn to_conversion_text(&self, stage: ConversionStage, directory_ids: &[TopicId]) -> String {
        let all = directory_ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let (problem, remedy, name, ids) = (stage.problem(), stage.remedy(), stage.name(), self.id_lines());
        with_checksum(format!("version={problem}; {remedy}\nottla.format={name}\n{ids}ottla.directories={all}\n"))
    }
}

const KEPT_OUT: &str = "This log directory is Ottla's, and this file stops Apache Kafka from starting on it.\n\
                        During a takeover, `ottla takeover give-back --config FILE` makes it Kafka's.\n";

/// Puts a regular file where Kafka has its metadata log, unless that was done before. A directory of that name is
/// renamed. The caller holds the lock.
///
/// Kafka then fails before it changes anything, whichever of its directories this is (`KafkaRaftServer`,
/// `KafkaRaftManager`). An unknown `version` would only take a data directory offline, and would make
/// `kafka-storage.sh format --ignore-formatted` fail, which many scripts run before each start.
pub fn keep_kafka_out(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    let (path, entries) = (directory.join(KAFKA_METADATA), disk.read_dir(directory)?);
    match entries.iter().find(|entry| entry.name == KAFKA_METADATA) {
        Some(entry) if entry.is_dir => {
            let kept = directory.join(KAFKA_METADATA_MOVED);
            match env::disk::remove_dir_all(disk, &kept) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => disk.rename(&path, &kept).and_then(|()| disk.sync_dir(directory))?,
            }
        }
        Some(_) => return Ok(()),
        None => {}
    }
    let file = disk.open(&path, OpenOptions::CREATE_NEW)?;
    // The text is only for the operator, so a full disk may leave the file empty.
    let _ = file.write_all_at(&[IoSlice::new(KEPT_OUT.as_bytes())], 0).and_then(|()| file.sync_data());
    disk.sync_dir(directory)
}
