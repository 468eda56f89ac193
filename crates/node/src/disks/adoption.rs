//! The part of a node's start that replaces Kafka's node: it adopts Kafka's directories, or marks new ones as those of
//! a takeover.
use std::path::Path;

use env::Env;
use node_config::Config;
use storage::directory_state::{self, DirectoryState};
use storage::{Identity, Settings};
use takeover::conversion::{Adoption, Refusals, Size};

use crate::blocking_disk_tasks::on_worker;
use crate::disks::log_dirs::MetadataDir;
use crate::shared_server::SharedServer;
use crate::start_error::StartError;

/// Adopts the directories if they are Kafka's and `ottla.takeover` is set. Without the key they are refused later.
pub(crate) async fn adopt(env: &Env, config: &Config, settings: &Settings) -> Result<(), StartError> {
    if !config.is_takeover {
        return Ok(());
    }
    let began = env.clock.now();
    let begin = {
        let (env, config, settings) = (env.clone(), config.clone(), settings.clone());
        move || Adoption::begin(&env, &config, &settings).map_err(refused)
    };
    let Some(adoption) = on_worker(env, "adoption", begin).await? else { return Ok(()) };
    // A node that cannot start must leave the directories to Kafka.
    let rehearsed = SharedServer::rehearse(env, config).await;
    rehearsed.map_err(|error| StartError(format!("{error}\nThe directories are still Kafka's.")))?;
    let Size { partitions, segments, size_bytes } = adoption.size();
    on_worker(env, "adoption", move || adoption.run().map_err(refused)).await?;
    let took_ms = (env.clock.now() - began).as_millis() as u64;
    tracing::info!(partitions, segments, size_bytes, took_ms, "adopted the directories of Kafka");
    Ok(())
}

fn refused(refusals: Refusals) -> StartError {
    StartError(format!("the directories of Kafka cannot be adopted:\n{refusals}"))
}

/// Formats `path` if it is new and this node takes over (blocking). Without `settings` it is for no topic logs.
pub(crate) fn format_if_new(
    env: &Env,
    metadata: &MetadataDir,
    path: &Path,
    identity: &Identity,
    settings: Option<&Settings>,
) {
    if !metadata.is_taking_over {
        return;
    }
    // Kafka has one id for a voter and its directory, so the node can be given back as the same voter.
    let log = (path == metadata.path()).then(|| DirectoryState::read(&*env.disk, &metadata.log()).ok()).flatten();
    let voter_id = log.as_ref().and_then(DirectoryState::properties).map(|properties| properties.directory_id);
    // An error occurs again, and is reported, when the directory is opened.
    let _ = storage::format_for_takeover(env, path, identity, settings, voter_id);
}

/// Makes Kafka refuse a directory that this node has locked (blocking).
pub(crate) fn keep_kafka_out(env: &Env, directory: &Path) {
    if let Err(error) = directory_state::keep_kafka_out(&*env.disk, directory) {
        let directory = directory.display();
        tracing::warn!(%directory, %error, "the file that stops Kafka from starting on this directory cannot be created");
    }
}
