//! Plans the restore of a cluster from its bucket: which backup it takes, and what metadata it makes of that. It writes
//! only the object `owner`, and leaves the metadata log to the node.
mod backups;
mod restored_image;
mod survey;

use std::collections::BTreeSet;

use env::Env;
use env::objects::StoreSettings;
use env::tls::Secret;
use metadata::Image;
use metadata::configs::BrokerConfigs;
use metadata::tier::{BucketOwnership, OwnershipLoss, Token};
use record::BrokerId;
pub use tier::format::Purpose;
use tier::{Bucket, Tier, TierSettings};

use self::backups::Backups;
use self::restored_image::Restoration;
use self::survey::Survey;
pub use self::survey::{LastRecord, RestoredTopic, StrayTopic};
use crate::owner_object::{BackupEntry, Owner};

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

/// What a restore needs of the controller's configuration.
pub struct RestoreSource<'a> {
    pub store: &'a StoreSettings,
    pub backup_key: Option<&'a Secret>,
    pub broker_configs: &'a BrokerConfigs,
}

/// What a restore will bring back. Times are by the store's clock, except those of records.
pub struct PlannedRestore {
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

impl PlannedRestore {
    /// Reads the bucket, and changes nothing.
    pub async fn make(
        env: &Env,
        source: &RestoreSource<'_>,
        options: &RestoreOptions,
    ) -> Result<PlannedRestore, String> {
        let in_store = |text: String| format!("{}: {text}", source.store.url);
        let root = Bucket::new(env, tier::open_store(env, source.store)?, "");
        let backups = Box::pin(Backups::find(&root, options.cluster_id.clone())).await.map_err(in_store)?;
        let read = Box::pin(backups.read(options.at_ms, source.backup_key)).await;
        let (entry, backup) = read.map_err(in_store)?;
        let tier = Tier::new(env, backups.bucket.clone(), TierSettings::default());
        let survey = Box::pin(Survey::of(&tier, &backup.image, source.broker_configs)).await;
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
        let (mut image, reduced_partitions) = restoration.image(&backup.image)?;
        image.next_producer_id.0 = image.next_producer_id.0.max(backups.producer_id_ceiling);
        // No object has the token of a read-only restore, so its cluster is not the owner even if the old one is gone.
        let generation = if options.is_read_only { generation } else { next };
        let token = Token { generation, offset: image.position.offset.0 - 1, random: env.rng.next_u64() };
        let ownership = match options.is_read_only {
            true => BucketOwnership { confirmed: Some(token), pending: None, loss: Some(OwnershipLoss::Foreign) },
            // The controller treats this as an operator's claim, and so does not wait to find out whether it is a copy.
            false => BucketOwnership { confirmed: None, pending: Some(token), loss: None },
        };
        restored_image::apply(&mut image, vec![ownership.record()])?;
        Ok(PlannedRestore {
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

    /// The metadata with which the log of the restored cluster begins.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// Makes the restored cluster the owner of the bucket, unless the restore is read-only.
    pub async fn take_bucket(&self) -> Result<(), String> {
        let Some(token) = self.token else { return Ok(()) };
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
