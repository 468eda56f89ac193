//! Finds log directories of Kafka that are older than the broker's last run, such as a forgotten copy.
use std::collections::BTreeMap;

use env::Env;
use node_config::{Config, Profile};
use storage::kafka_logs::clean_shutdown_epoch;

use super::findings::{Findings, Grade};
use super::survey::Survey;

/// A directory without an epoch is not reported, nor is any while no active controller responds.
pub(super) async fn judge(env: &Env, survey: &Survey, config: &Config, findings: &mut Findings) {
    // Under Strimzi, log.dirs cannot name a forgotten copy. An old epoch is that of an interrupted start or of a
    // returning broker, and the controller takes it for an unclean shutdown.
    if config.profile == Profile::Strimzi {
        return;
    }

    let mut by_epoch: BTreeMap<i64, Vec<_>> = BTreeMap::new();
    for path in config.log_dirs.iter().filter(|_| config.cluster.is_broker) {
        if let Some(epoch) = clean_shutdown_epoch(&*env.disk, path) {
            by_epoch.entry(epoch).or_default().push(path);
        }
    }
    for (epoch, paths) in by_epoch {
        if !survey.is_stale_epoch(config.node_id, epoch).await {
            continue;
        }
        let message = "The broker has registered again since Kafka stopped in these directories, or was unregistered. \
                       They may be an old copy that lacks acknowledged records.";
        let remedy = "Set log.dirs to the directories with which the node ran last. If these are the ones, its last start \
                      was interrupted: start Kafka fully, and stop it. To use an old copy as a restored backup, empty \
                      the file .kafka_cleanshutdown in each (`truncate -s 0`).";
        for path in paths {
            let finding = findings.add(Grade::Blocks, "stale-directory", message, remedy);
            finding.on([config.node_id]).detail(format!("{} has the broker epoch {epoch}", path.display()));
        }
    }
}
