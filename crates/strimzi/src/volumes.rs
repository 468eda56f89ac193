//! Prepares a pod's volumes for the start of its node, and says whose they are. Everything blocks.
use std::io;
use std::path::{Path, PathBuf};

use env::Env;
use node_config::Config;
use storage::directory_state::{ConversionStage, DirectoryState, KAFKA_METADATA, LOCK, META};
use takeover::conversion::{self, GiveBackOptions, Owner};

use crate::metadata_move::{self, KEPT_CLAIM};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum VolumeState {
    Empty,
    /// The volumes are Kafka's, or can still be given back.
    InTakeover,
    Ottla,
}

pub fn prepare_volumes(env: &Env, config: &Config) -> Result<VolumeState, String> {
    config.log_dirs.iter().try_for_each(|directory| check_mounted(env, directory))?;

    let metadata = config.metadata_log_dir.as_ref().unwrap_or(&config.log_dirs[0]);
    if let Ok(DirectoryState::Converting { stage: ConversionStage::GivingBack, .. }) =
        DirectoryState::read(&*env.disk, metadata)
    {
        let finished = conversion::give_back(env, config, &GiveBackOptions::default());
        finished.map_err(|refusals| format!("an interrupted give-back cannot be finished:\n{refusals}"))?;
    }
    metadata_move::run(env, config, metadata)?;
    if config.cluster.is_broker {
        let release = |directory: &PathBuf| {
            release_controller_directory(env, directory).map_err(|error| format!("{}: {error}", directory.display()))
        };
        config.log_dirs.iter().try_for_each(release)?;
    }

    match conversion::owner(env, config) {
        Owner::Nobody => Ok(VolumeState::Empty),
        Owner::Kafka => check_adoptable(env, config).map(|()| VolumeState::InTakeover),
        Owner::Converting | Owner::Ottla if conversion::is_way_back_open(env, config) => Ok(VolumeState::InTakeover),
        Owner::Converting | Owner::Ottla => Ok(VolumeState::Ottla),
    }
}

/// A controller that gains the broker role has a directory without a journal, which would count as a damaged one. Without
/// its properties it is formatted like a new disk, and its metadata log stays.
fn release_controller_directory(env: &Env, directory: &Path) -> io::Result<()> {
    let is_of_controller = |name: &str| {
        let is_replaced_log = name.strip_prefix("metadata.old.").is_some_and(|number| number.parse::<u64>().is_ok());
        is_replaced_log || [KAFKA_METADATA, LOCK, META, quorum::DIRECTORY, "bootstrap.checkpoint"].contains(&name)
    };

    if matches!(DirectoryState::read(&*env.disk, directory), Ok(DirectoryState::Ottla(_)))
        && env.disk.read_dir(directory)?.iter().all(|entry| is_of_controller(&entry.name))
    {
        env.disk.remove_file(&directory.join(META))?;
        env.disk.sync_dir(directory)?;
    }
    Ok(())
}

/// Finds the obstacles to an adoption whose remedy is in Strimzi's resources.
fn check_adoptable(env: &Env, config: &Config) -> Result<(), String> {
    let state = |directory: &Path| DirectoryState::read(&*env.disk, directory);
    if config.log_dirs.iter().any(|it| matches!(state(it), Ok(DirectoryState::Ottla(_))))
        && let Some(returned) = config.log_dirs.iter().find(|it| matches!(state(it), Ok(DirectoryState::Kafka(_))))
    {
        return Err(format!(
            "{} is Kafka's, and the node's other directories are Ottla's. {KEPT_CLAIM}",
            returned.display()
        ));
    }

    let refused = |refusal| Err(format!("the directories of Kafka cannot be adopted, and are unchanged:\n{refusal}"));
    conversion::unwritable_file(env, config).map_or(Ok(()), refused)
}

/// Strimzi adds a volume to the configuration before it replaces the pod. A container that restarts in between must not
/// put records into its own file system. The image has none of the mount points of JBOD.
fn check_mounted(env: &Env, directory: &Path) -> Result<(), String> {
    let volume = directory.parent().unwrap_or(directory);
    match env.disk.read_dir(volume) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(format!(
            "no volume is mounted at {}; if it was just added, wait until Strimzi replaces this pod, or delete the pod",
            volume.display()
        )),
        // A volume that fails is taken offline when it is opened.
        _ => Ok(()),
    }
}
