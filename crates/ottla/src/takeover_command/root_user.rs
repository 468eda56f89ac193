//! Keeps root from adopting the directories of a Kafka that runs as another user. That user could not open the files
//! that Ottla would create, so the node's service would fail at its next start.
use node_config::Config;

/// Kafka replaces this file at each election, so it belongs to the user that has run Kafka last. Formatting does not
/// create it, and a directory of Ottla's does not have it.
const QUORUM_STATE: &str = "__cluster_metadata-0/quorum-state";

pub fn refuse_root(config: &Config) -> Result<(), String> {
    let directory = config.metadata_log_dir.as_ref().unwrap_or(&config.log_dirs[0]);
    let owner = env::process::file_owner(&directory.join(QUORUM_STATE));
    match owner.filter(|owner| config.is_takeover && *owner != 0 && env::process::is_root()) {
        None => Ok(()),
        Some(owner) => Err(format!(
            "this process runs as root, and Kafka has run in {} as the user with the id {owner}, who could not open the \
             files that root creates. No file was changed. Start Ottla as that user; if it is always to run as root, \
             give the directories to root with `chown -R` first",
            directory.display()
        )),
    }
}
