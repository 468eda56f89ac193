//! Restores a cluster from its bucket, on one empty and stopped controller. It writes only the object `owner` and a
//! metadata log without leaders. The nodes then start empty, and the elections bring the records back.
mod backups;
mod restored_image;
mod survey;

use std::collections::BTreeSet;

use env::Env;
use metadata::Image;
use metadata::tier::{BucketOwnership, OwnershipLoss, Token};
use node_config::Config;
use quorum::kraft::InitialSnapshot;
use record::BrokerId;
pub use tier::format::Purpose;
use tier::{Bucket, Tier, TierSettings};

use self::backups::Backups;
use self::restored_image::Restoration;
use self::survey::Survey;
pub use self::survey::{LastRecord, RestoredTopic, StrayTopic};
use crate::blocking_disk_tasks::on_worker;
use crate::disks::log_dirs::MetadataDir;
use crate::quorum_recovery::StoppedNode;
use crate::settings::component_settings;
use crate::start_error::StartError;
use crate::tiering::owner_object::{BackupEntry, Owner};

/// How often `owner` is written before the restore gives up. A surviving cluster may write it in between.
const ATTEMPTS_MAX: usize = 8;

#[derive(Clone, Debug, Default)]
pub struct RestoreOptions {
    /// The newest metadata backup up to this time is restored.
    pub at_ms: Option<i64>,
    /// The brokers that get the replicas. If it is empty, the replicas keep their brokers.
    pub brokers: Vec<i32>,
    pub cluster_id: Option<String>,
    /// The new cluster does not own the bucket, and nothing is written to that.
    pub is_read_only: bool,
}

/// What a restore will bring back. Times are by the store's clock, except those of records.
pub struct RestorePlan {
    pub cluster_id: String,
    pub backup_written_ms: i64,
    /// When a cluster last showed that it owns the bucket.
    pub owner_written_ms: Option<i64>,
    /// The generation of the bucket after the restore.
    pub generation: u32,
    /// The brokers that must start.
    pub brokers: BTreeSet<BrokerId>,
    /// How many partitions get fewer replicas than they had.
    pub reduced_partitions: usize,
    pub topics: Vec<RestoredTopic>,
    pub strays: Vec<StrayTopic>,
    /// A sentence for each head that cannot be read.
    pub damage: Vec<String>,
    pub acls: usize,
    pub missing_secrets: Vec<String>,
    /// Whether `ottla.backup.key` would restore the missing secrets.
    pub has_secrets: bool,
    bucket: Bucket,
    backups: Vec<BackupEntry>,
    image: Image,
    /// The token that takes the bucket, unless the restore is read-only.
    token: Option<Token>,
}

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
        let in_store = |text: String| StartError(format!("{}: {text}", settings.store.url));
        let root = Bucket::new(env, tier::open_store(env, &settings.store).map_err(StartError)?, "");
        let backups = Box::pin(Backups::find(&root, cluster_id)).await.map_err(in_store)?;
        let read = Box::pin(backups.read(options.at_ms, settings.backup_key.as_ref())).await;
        let (entry, backup) = read.map_err(in_store)?;
        let tier = Tier::new(env, backups.bucket.clone(), TierSettings::default());
        let survey = Box::pin(Survey::of(&tier, &backup.image, &component_settings::broker_configs(config))).await;
        let survey = survey.map_err(|error| in_store(error.to_string()))?;

        let generation = backups.generation.max(survey.generation);
        let next = generation.max(1).saturating_add(1);
        let brokers: Vec<BrokerId> = options.brokers.iter().copied().map(BrokerId).collect();
        let restoration = Restoration {
            generations: next.saturating_sub(entry.id.generation).max(1),
            head_epoch: survey.leader_epoch,
            ends: &survey.ends,
            brokers: &brokers,
        };
        let (mut image, reduced_partitions) = restoration.image(&backup.image).map_err(StartError)?;
        image.next_producer_id.0 = image.next_producer_id.0.max(backups.producer_id_ceiling);
        // No object has the token of a read-only restore, so its cluster is not the owner even if the old one is gone.
        let generation = if options.is_read_only { generation } else { next };
        let token = Token { generation, offset: image.position.offset.0 - 1, random: env.rng.next_u64() };
        let ownership = match options.is_read_only {
            true => BucketOwnership { confirmed: Some(token), pending: None, loss: Some(OwnershipLoss::Foreign) },
            // The controller treats this as an operator's claim, and so does not wait to find out whether it is a copy.
            false => BucketOwnership { confirmed: None, pending: Some(token), loss: None },
        };
        restored_image::apply(&mut image, vec![ownership.record()]).map_err(StartError)?;
        Ok(RestorePlan {
            cluster_id: backups.cluster_id,
            backup_written_ms: entry.written_ms,
            owner_written_ms: backups.owner_written_ms,
            generation,
            brokers: image.topics.hosting_brokers().collect(),
            reduced_partitions,
            topics: survey.topics,
            strays: survey.strays,
            damage: survey.damage,
            acls: image.acls.len(),
            missing_secrets: backup.missing,
            has_secrets: backup.has_secrets,
            bucket: backups.bucket,
            backups: backups.entries,
            image,
            token: (!options.is_read_only).then_some(token),
        })
    }

    /// Takes the bucket, and then writes the metadata log. Until a node has started, a restore may be repeated.
    pub async fn run(&self, env: &Env, config: &Config) -> Result<(), StartError> {
        let node = empty_node(env, config).await?;
        if let Some(token) = self.token {
            self.take_bucket(token).await.map_err(StartError)?;
        }
        let (node_id, cluster_id, image) = (BrokerId(config.node_id), self.cluster_id.clone(), self.image.clone());
        let beginning = InitialSnapshot { node_id, cluster_id, end: image.position, is_static: false };
        on_worker(env, "restore", move || node.begin_log(&beginning, image)).await
    }

    async fn take_bucket(&self, token: Token) -> Result<(), String> {
        let mut cause = String::new();
        for _ in 0..ATTEMPTS_MAX {
            let found = Owner::read(&self.bucket, &self.cluster_id).await;
            let found = found.map_err(|error| format!("the object `owner` cannot be read. {error}"))?;
            let (owner, version) = found.map_or((None, None), |found| (found.owner, Some(found.version)));
            let backups = match owner {
                Some(owner) if owner.token == token => return Ok(()),
                Some(owner) if owner.token.generation >= token.generation => {
                    return Err(
                        "another restore or claim has just taken the bucket; find out whose it was before you \
                                repeat this one"
                            .to_owned(),
                    );
                }
                Some(owner) => owner.backups,
                None => self.backups.clone(),
            };
            let owner = Owner { token, backups, producer_id_ceiling: self.image.next_producer_id.0 };
            match owner.write(&self.bucket, &self.cluster_id, version.as_ref()).await {
                Ok(()) => return Ok(()),
                Err(error) => cause = error.to_string(),
            }
        }
        Err(format!("the object `owner` cannot be written. {cause} The restore may be repeated"))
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
