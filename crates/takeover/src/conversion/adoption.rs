//! Makes the directories of a cleanly stopped Kafka node Ottla's, and repairs an adoption that was interrupted.
use env::Env;
use env::disk::read_file;
use node_config::Config;
use storage::directory_state::{ConversionStage, KAFKA_METADATA_MOVED, META, keep_kafka_out};
use storage::kafka_logs::{self, SurveyOptions, TieredLog};
use storage::{MetaProperties, Settings};

use super::kafka_survey::{KafkaNode, Size};
use super::node_directories::{KAFKA_PROPERTIES, NEXT_PROPERTIES, NodeDirectories, Owner};
use super::refusal::{At, Refusal, Refusals};

const PROPERTIES_BYTES_MAX: u64 = 64 << 10;

/// Kafka's directories, locked and found fit. Dropping this leaves them as they were.
pub struct Adoption {
    config: Config,
    directories: NodeDirectories,
    node: KafkaNode,
    settings: Settings,
}

impl Adoption {
    /// Locks and surveys the directories. Returns `None` if none is Kafka's. An interrupted adoption is undone first, or
    /// finished if it was committed.
    pub fn begin(env: &Env, config: &Config, settings: &Settings) -> Result<Option<Adoption>, Refusals> {
        let mut directories = NodeDirectories::read(env, config);
        if directories.owner() < Owner::Kafka {
            // The last rename of an adoption may be unsynced. A directory that fails here fails when it is opened too.
            directories.all.iter().for_each(|directory| drop(env.disk.sync_dir(&directory.path)));
            return Ok(None);
        }
        directories.lock(false)?;
        directories.check(config)?;
        match directories.stage() {
            Some(ConversionStage::Adopting) => undo(&mut directories)?,
            Some(ConversionStage::Adopted) => finish(&mut directories)?,
            Some(stage @ ConversionStage::GivingBack) => {
                let path = &directories.metadata().path;
                return Err(Refusal::new("half-converted", path, stage.problem(), stage.remedy()).into());
            }
            None => {}
        }
        if directories.owner() == Owner::Ottla {
            return Ok(None);
        }
        let mut node = KafkaNode::read(&directories, config, settings, SurveyOptions::default());
        Refusals::check(std::mem::take(&mut node.refusals))?;
        Ok(Some(Adoption { config: config.clone(), directories, node, settings: settings.clone() }))
    }

    pub fn size(&self) -> Size {
        self.node.size
    }

    /// The cluster id and the logs for [`crate::tiered::check_adoption`], which must succeed before [`Self::run`].
    pub fn tiered_logs(&self) -> Result<(String, Vec<TieredLog>), Refusals> {
        let logs = self.node.logs.iter().flat_map(|survey| survey.tiered.clone()).collect();
        Ok((self.directories.metadata().properties()?.cluster_id.clone(), logs))
    }

    /// Converts the directories, and releases their locks. An error before the commit point leaves them Kafka's.
    pub fn run(self) -> Result<(), Refusals> {
        let Adoption { config, mut directories, node, settings } = self;
        let committed = prepare_and_commit(&directories, node, &config, &settings);
        directories.read_again();
        let result = match committed {
            Ok(()) => finish(&mut directories),
            // A commit that has failed only in its sync may still be durable.
            Err(error) if directories.stage() == Some(ConversionStage::Adopted) => Err(error),
            Err(error) if directories.ids().is_ok() && undo(&mut directories).is_ok() => {
                let remedy = format!("the directories are still Kafka's; {}", error.remedy);
                return Err(Refusal { remedy, ..error }.into());
            }
            Err(error) => Err(error),
        };
        let remedy = format!("once that is repaired, {}", ConversionStage::Adopting.remedy());
        result.map_err(|error| Refusal { remedy, ..error }.into())
    }
}

fn prepare_and_commit(
    directories: &NodeDirectories,
    mut node: KafkaNode,
    config: &Config,
    settings: &Settings,
) -> Result<(), Refusal> {
    let (env, ids) = (&directories.env, directories.ids()?);
    for directory in &directories.all {
        let (path, file) = (&directory.path, directory.path.join(META));
        directories.write(path, KAFKA_PROPERTIES, read_file(&*env.disk, &file, PROPERTIES_BYTES_MAX).at(&file)?)?;
        directories.write(path, META, directory.properties()?.to_conversion_text(ConversionStage::Adopting, &ids))?;
    }
    let (holder, properties) = (&directories.metadata().path, directories.metadata().properties()?);
    // A Kafka that had read `meta.properties` already would open its metadata log before it finds the locks taken.
    keep_kafka_out(&*env.disk, holder).at(holder)?;
    let log = holder.join(quorum::DIRECTORY);
    node.metadata_log.write_ottla(env, &log, properties, node.vote, settings).at(&log)?;
    let mut with_tiered_logs = Vec::new();
    for logs in std::mem::take(&mut node.logs) {
        with_tiered_logs.extend((!logs.tiered.is_empty()).then(|| logs.path.clone()));
        kafka_logs::prepare_adoption(env, logs, settings)?;
    }
    for directory in &directories.all {
        let mut adopted = MetaProperties { is_takeover: true, ..directory.properties()?.clone() };
        if with_tiered_logs.contains(&directory.path) {
            adopted = adopted.for_tiered_logs();
        }
        directories.write(&directory.path, NEXT_PROPERTIES, adopted.to_text())?;
    }
    node.check_unchanged(env, config, &holder.join(KAFKA_METADATA_MOVED))?;
    directories.write(holder, META, properties.to_conversion_text(ConversionStage::Adopted, &ids))
}

/// Makes the directories of an uncommitted adoption Kafka's again, by renames and removals alone.
pub(super) fn undo(directories: &mut NodeDirectories) -> Result<(), Refusal> {
    directories.sync()?;
    for directory in directories.all.iter().rev() {
        let path = &directory.path;
        if directory.is_kafkas() {
            directories.remove_staged(path, "")?;
            directories.env.disk.sync_dir(path).at(path)?;
            continue;
        }
        if directory.has_partitions {
            kafka_logs::undo_adoption(&directories.env, path)?;
        }
        if *path == directories.metadata().path {
            directories.remove(path, quorum::DIRECTORY)?;
            directories.restore_kafka_metadata(path, KAFKA_METADATA_MOVED)?;
        }
        directories.remove_staged(path, KAFKA_PROPERTIES)?;
        directories.switch_to(path, KAFKA_PROPERTIES)?;
    }
    directories.delete_lock_files();
    directories.read_again();
    Ok(())
}

/// Removes Kafka's files after the commit point. A directory that is Ottla's already is not touched.
pub(super) fn finish(directories: &mut NodeDirectories) -> Result<(), Refusal> {
    directories.keep_lock_files();
    directories.sync()?;
    for directory in directories.all.iter().rev().filter(|directory| directory.owner() == Owner::Converting) {
        let path = &directory.path;
        directories.remove(path, KAFKA_METADATA_MOVED)?;
        directories.remove_staged(path, NEXT_PROPERTIES)?;
        keep_kafka_out(&*directories.env.disk, path).at(path)?;
        if directory.has_partitions {
            kafka_logs::finish_adoption(&directories.env, path)?;
        }
        directories.switch_to(path, NEXT_PROPERTIES)?;
    }
    directories.read_again();
    Ok(())
}
