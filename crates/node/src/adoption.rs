//! The part of a node's start that replaces Kafka's node: it adopts Kafka's directories.
use env::Env;
use node_config::Config;
use storage::Settings;
use takeover::conversion::{Adoption, Refusals, Size};

use crate::blocking_disk_tasks::on_worker;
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
    let (cluster_id, tiered) = adoption.tiered_logs().map_err(refused)?;
    Box::pin(takeover::tiered::check_adoption(env, config, &cluster_id, &tiered)).await.map_err(refused)?;
    let Size { partitions, segments, size_bytes } = adoption.size();
    on_worker(env, "adoption", move || adoption.run().map_err(refused)).await?;
    let took_ms = (env.clock.now() - began).as_millis() as u64;
    tracing::info!(partitions, segments, size_bytes, took_ms, "adopted the directories of Kafka");
    Ok(())
}

fn refused(refusals: Refusals) -> StartError {
    StartError(format!("the directories of Kafka cannot be adopted:\n{refusals}"))
}
