//! Keeps root from converting the directories of a node that runs as another user. That user could not open the files
//! that the conversion would create, so the node's service would fail at its next start.
use node_config::Config;

/// Kafka replaces this file at each election, so it belongs to the user that has run Kafka last. Formatting does not
/// create it, and a directory of Ottla's does not have it.
const QUORUM_STATE: &str = "__cluster_metadata-0/quorum-state";
/// Ottla replaces this file when it adopts or formats a directory.
const PROPERTIES: &str = "meta.properties";

pub fn refuse_adoption_by_root(config: &Config) -> Result<(), String> {
    if config.is_takeover { refuse_root(config, QUORUM_STATE, "Kafka") } else { Ok(()) }
}

pub(super) fn refuse_give_back_by_root(config: &Config) -> Result<(), String> {
    refuse_root(config, PROPERTIES, "the node")
}

fn refuse_root(config: &Config, file: &str, program: &str) -> Result<(), String> {
    let directory = config.metadata_log_dir.as_ref().unwrap_or(&config.log_dirs[0]);
    match env::process::file_owner(&directory.join(file)).filter(|owner| *owner != 0 && env::process::is_root()) {
        None => Ok(()),
        Some(owner) => Err(format!(
            "this process runs as root, and {program} has run in {} as the user with the id {owner}, who could not open \
             the files that root creates. No file was changed. Run Ottla as that user; if the node is always to run as \
             root, give the directories to root with `chown -R` first",
            directory.display()
        )),
    }
}
