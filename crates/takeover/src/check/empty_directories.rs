//! Keeps a node from beginning with empty directories by mistake, as it would if a volume is not mounted. The operator's
//! consent is a file in each directory: unlike a key, it does not also cover the next volume that is missing.
use env::Env;
use node_config::{Config, Profile};
use storage::directory_state::DirectoryState;

use super::findings::{Findings, Grade};
use crate::conversion::{self, Owner};

const CONSENT: &str = "ottla-begin-empty";

pub(super) fn judge(env: &Env, config: &Config, findings: &mut Findings) {
    // Under Strimzi the start has seen that each volume is mounted, and an empty one is that of a new or replaced node.
    if config.profile == Profile::Strimzi || conversion::owner(env, config) != Owner::Nobody {
        return;
    }
    let metadata = config.metadata_log_dir.as_ref().unwrap_or(&config.log_dirs[0]);
    for path in config.log_dirs.iter().filter(|_| config.cluster.is_broker).chain([metadata]) {
        // Start scripts format whatever they find, so a formatted directory is no consent.
        let is_empty =
            matches!(DirectoryState::read(&*env.disk, path), Ok(DirectoryState::Empty | DirectoryState::Prepared(_)));
        if is_empty && env.disk.read_dir(path).unwrap_or_default().iter().all(|entry| entry.name != CONSENT) {
            let message = "The directories are missing or have no logs. A volume may not be mounted.";
            let remedy = format!(
                "Mount the volume, or correct log.dirs. If the node is to begin empty and copy its replicas from other \
                 nodes, create an empty file named {CONSENT} in each directory."
            );
            let finding = findings.add(Grade::Blocks, "empty-directory", message, &remedy);
            finding.on([config.node_id]).detail(path.display().to_string());
        }
    }
}
