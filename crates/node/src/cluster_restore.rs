//! Runs a restore from the bucket on one empty and stopped controller, and writes its metadata log, which has no leaders.
//! The nodes then start empty, and the elections bring the records back. `cluster_bucket::restore` makes the decisions.
use std::ops::Deref;

use cluster_bucket::restore::{PlannedRestore, RestoreSource};
pub use cluster_bucket::restore::{Purpose, RestoreOptions, RestoredPartition, RestoredTopic, StrayTopic};
use env::Env;
use metadata::inherited_configs::refusal_under_strimzi;
use node_config::{Config, Profile};
use quorum::kraft::InitialSnapshot;
use record::BrokerId;

use crate::blocking_disk_tasks::on_worker;
use crate::disks::log_dirs::MetadataDir;
use crate::quorum_recovery::StoppedNode;
use crate::settings::component_settings;
use crate::start_error::StartError;

/// A planned restore that this node's configuration and directories allow.
pub struct RestorePlan(PlannedRestore);

impl RestorePlan {
    /// Reads the bucket, and changes nothing.
    pub async fn make(env: &Env, config: &Config, options: &RestoreOptions) -> Result<RestorePlan, StartError> {
        let remedy = "run this with the configuration of a controller, as it was in the lost cluster";
        let refused = |what: &str| StartError(format!("node {} {what}; {remedy}", config.node_id));
        let settings = config.tier.as_ref().ok_or_else(|| refused("has no ottla.tier.url"))?;
        if !config.cluster.is_controller {
            return Err(refused("is not a controller"));
        }

        let node = empty_node(env, config).await?;
        let cluster_id = match (node.cluster_id(), options.cluster_id.as_deref()) {
            (Some(own), Some(wanted)) if own != wanted => {
                return Err(StartError(format!(
                    "this node is configured or formatted for cluster {own}, and not for {wanted}; correct one of the two"
                )));
            }
            (own, wanted) => wanted.or(own).map(str::to_owned),
        };

        let mut options = RestoreOptions { cluster_id, ..options.clone() };
        // A drill on a single node would wait for the other brokers for ever.
        let is_alone = config.cluster.is_broker && config.cluster.is_alone(config.node_id);
        if options.is_read_only && options.brokers.is_empty() && is_alone {
            options.brokers.push(config.node_id);
        }

        let source = RestoreSource {
            store: &settings.store,
            backup_key: settings.backup_key.as_ref(),
            broker_configs: &component_settings::broker_configs(config),
            lease: config.settings.ms("ottla.tier.lease.ms"),
        };
        let plan = Box::pin(PlannedRestore::make(env, &source, &options)).await.map_err(StartError)?;
        let at_risk = plan.image().defaults_beyond(source.broker_configs);
        match refusal_under_strimzi(&at_risk).filter(|_| config.profile == Profile::Strimzi) {
            Some(reason) => Err(StartError(reason)),
            None => Ok(RestorePlan(plan)),
        }
    }

    /// Takes the bucket, and then writes the metadata log. Until a node has started, a restore may be repeated.
    pub async fn run(&self, env: &Env, config: &Config) -> Result<(), StartError> {
        let node = empty_node(env, config).await?;
        self.take_bucket().await.map_err(StartError)?;

        let image = self.image().clone();
        let cluster_id = self.cluster_id.clone();
        let beginning =
            InitialSnapshot { node_id: BrokerId(config.node_id), cluster_id, end: image.position, is_static: false };
        on_worker(env, "restore", move || node.begin_log(&beginning, image)).await
    }
}

impl Deref for RestorePlan {
    type Target = PlannedRestore;

    fn deref(&self) -> &PlannedRestore {
        &self.0
    }
}

/// A node that has only waited for its cluster, or has an earlier restore that it never started on, counts as empty.
async fn empty_node(env: &Env, config: &Config) -> Result<StoppedNode, StartError> {
    let directory = MetadataDir::find(env, config).await?;
    if !directory.is_new {
        return Err(StartError(format!(
            "a node has run in {} or in another of log.dirs, and a restore needs empty directories. Move their contents \
             away, or use `ottla quorum recover` if they still have the cluster's metadata",
            directory.path().display()
        )));
    }
    let node = StoppedNode::of(env, config, &directory);
    on_worker(env, "restore", move || node.lock().map(drop).map(|()| node)).await
}
