//! Plans the restore of a cluster from its bucket: which backup it takes, and what metadata it makes of that. It writes
//! only `owner` and the heads that do not fit their objects, and leaves
//! the metadata log to the node.
pub(crate) mod backups;
pub(crate) mod later_topics;
pub(crate) mod new_heads;
mod restored_image;
mod rewind;
pub(crate) mod survey;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use env::objects::StoreSettings;
use env::tls::Secret;
use env::{Env, Instant};
use metadata::configs::BrokerConfigs;
use metadata::inherited_configs::{Inheritance, InheritedConfig, default_in};
use metadata::record_restores::RecordRestore;
use metadata::tier::{BucketOwnership, DeletedTopic, OwnershipLoss, Token};
use metadata::{Image, Resource};
use planted_bugs::planted;
use record::{BrokerId, LeaderEpoch};
pub use tier::format::Purpose;
use tier::format::{Claim, NO_OWNER_KEY};
use tier::{Bucket, Ownership, Salvage, Tier, TierError, TierSettings};

use self::backups::{Backups, FoundBackup};
use self::later_topics::LaterTopics;
pub use self::later_topics::StrayTopic;
use self::restored_image::Restoration;
pub use self::rewind::Rewind;
pub use self::survey::{LastRecord, RestoredPartition, RestoredTopic};
use self::survey::{Survey, SurveyOptions};
use crate::drill;
use crate::lost_metadata::with_deleted_topics;
use crate::metadata_backup::{BackupError, MetadataBackup};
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
    /// A topic gets an unlimited retention if any of its records would expire at once.
    pub keeps_expired: bool,
    /// The topics whose partitions end before their first gaps.
    pub stopped_at_gap: Vec<String>,
}

/// What a restore needs of the controller's configuration.
pub struct RestoreSource<'a> {
    pub store: &'a StoreSettings,
    pub backup_key: Option<&'a Secret>,
    pub broker_configs: &'a BrokerConfigs,
    /// `ottla.tier.lease.ms`, by which the garbage of a new head becomes due.
    pub lease: Duration,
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
    /// The topics and partitions that are newer than the metadata backup, and are made from their heads.
    pub added: Vec<StrayTopic>,
    /// The configs that are set to keep records. The defaults that this node's file has anyway are left out.
    pub configs: Vec<InheritedConfig>,
    /// A sentence about the backup that would have been restored, if it is lost.
    pub lost_backup: Option<String>,
    /// A text for each partition of which the bucket lacks something.
    pub damage: Vec<String>,
    pub rewind: Rewind,
    pub acls: usize,
    pub missing_secrets: Vec<String>,
    /// Whether `ottla.backup.key` would restore the missing secrets.
    pub has_secrets: bool,
    tier: Arc<Tier>,
    salvages: Vec<Salvage>,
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
        let (found, mut metadata, survey_options) =
            Box::pin(read_metadata(env, &backups, source, options)).await.map_err(in_store)?;
        let FoundBackup { entry, backup, loss } = found;

        let tier =
            Tier::new(env, backups.bucket.clone(), TierSettings { lease: source.lease, ..TierSettings::default() });
        tier.permit.saw_store_time(survey_options.now_ms);
        let failed = |error: TierError| in_store(error.to_string());
        let stored = tier.stored_topics().await.map_err(failed)?;
        let since_ms = if options.at_ms.is_some() { i64::MAX } else { entry.written_ms };
        let later =
            Box::pin(LaterTopics::add_to(&mut metadata.image, &tier, &stored, since_ms)).await.map_err(failed)?;
        later.renames.into_iter().for_each(|record| metadata.apply(record));
        if let Some(name) = options.stopped_at_gap.iter().find(|name| metadata.image.topics.by_name(name).is_none()) {
            return Err(format!(
                "--stop-at-gap names {name:?}, which is no topic of the backup. The plan without it lists them"
            ));
        }

        let mut survey = Box::pin(Survey::of(&tier, &mut metadata, &stored, &survey_options)).await.map_err(failed)?;
        let rewind = Box::pin(Rewind::of(&tier.bucket, &metadata.image, &survey.topics)).await;
        let rewind = rewind.map_err(|error| failed(error.into()))?;

        let claim = later_topics::highest(survey.claim, later.claim);
        let generation = backups.generation.max(claim.generation);
        let next = generation.max(1).saturating_add(1);
        let brokers: Vec<BrokerId> = options.brokers.iter().copied().map(BrokerId).collect();
        let restoration = Restoration {
            generations: next.saturating_sub(entry.id.generation).max(1),
            head_epoch: claim.leader_epoch,
            ends: &survey.ends,
            brokers: &brokers,
        };
        let (restored, reduced_partitions) = restoration.image(&metadata.image)?;

        // The restored metadata has no brokers, and the files of the new ones are not known here.
        let with_brokers = std::mem::replace(&mut metadata.image, MetadataBackup::without_annotations(restored));
        planted!(RestoreTakesNewFiles => let with_brokers = Image::default());
        metadata.inherit_defaults(&with_brokers);
        let Inheritance { mut image, mut configs, .. } = metadata;
        configs.retain(|it| {
            it.resource != Resource::BrokerDefault || it.value != default_in(source.broker_configs, it.key)
        });

        if options.is_read_only {
            if backups.owner_written_ms.is_none() {
                restored_image::apply(&mut image, drill::substitute_records(NO_OWNER_KEY, b"true").collect())?;
            }
            Box::pin(new_heads::substitute(&tier, &mut survey, &mut image)).await.map_err(in_store)?;
        }
        image.next_producer_id.0 = image.next_producer_id.0.max(backups.producer_id_ceiling);
        // No object has the token of a read-only restore, so its cluster is not the owner even if the old one is gone.
        let generation = if options.is_read_only { generation } else { next };
        let random =
            if options.is_read_only { drill::TOKEN_RANDOM } else { env.rng.next_u64().max(drill::TOKEN_RANDOM + 1) };
        let token = Token { generation, offset: image.position.offset.0 - 1, random };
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
            strays: later.strays,
            added: later.added,
            configs,
            lost_backup: loss,
            damage: survey.damage,
            rewind,
            acls: image.acls.len(),
            missing_secrets: backup.missing,
            has_secrets: backup.has_secrets,
            tier,
            salvages: survey.salvages,
            backups: backups.entries,
            image,
            token: (!options.is_read_only).then_some(token),
        })
    }

    /// The metadata with which the log of the restored cluster begins.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// How many partitions get a new head, since theirs is lost, or older or newer than their objects.
    pub fn new_heads(&self) -> usize {
        self.salvages.len()
    }

    /// Makes the restored cluster the owner of the bucket and writes the new heads, unless the restore is read-only.
    pub async fn take_bucket(&self) -> Result<(), String> {
        let Some(token) = self.token else { return Ok(()) };
        self.write_owner(token).await?;

        self.tier.permit.set(Ownership::Owner { generation: token.generation, until: Instant::NEVER });
        let name_of = |salvage: &Salvage| new_heads::topic_name(&self.image, salvage).to_owned();
        let lowest = Claim { generation: token.generation, leader_epoch: LeaderEpoch::NONE };
        Box::pin(new_heads::write(&self.tier, &self.salvages, &name_of, lowest)).await
    }

    async fn write_owner(&self, token: Token) -> Result<(), String> {
        let mut cause = String::new();
        for _ in 0..ATTEMPTS_MAX {
            let found = Owner::read(&self.tier.bucket, &self.cluster_id).await;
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
                Some(owner) => {
                    let unnamed = self.backups.iter().filter(|backup| !owner.has_reached(backup.id));
                    owner.backups.iter().chain(unnamed).copied().collect()
                }
                None => self.backups.clone(),
            };
            let owner = Owner { token, backups, producer_id_ceiling: self.image.next_producer_id.0 };
            match owner.write(&self.tier.bucket, &self.cluster_id, version.as_ref()).await {
                Ok(()) => return Ok(()),
                Err(error) => cause = error.to_string(),
            }
        }
        Err(format!("the object `owner` cannot be written. {cause} The restore may be repeated"))
    }
}

/// Reads the chosen backup. The records are always the newest, so an older one inherits from the newest backup.
async fn read_metadata(
    env: &Env,
    backups: &Backups,
    source: &RestoreSource<'_>,
    options: &RestoreOptions,
) -> Result<(FoundBackup, Inheritance, SurveyOptions), String> {
    let chosen = backups.read(options.at_ms, source.backup_key).await?;
    let mut metadata = Inheritance::new(chosen.backup.image.clone());
    let mut is_newest_lost = chosen.loss.is_some();
    let mut last = chosen.backup.image.clone();
    if options.at_ms.is_some() {
        match backups.read(None, None).await {
            Err(BackupError::Unavailable(reason)) => return Err(reason),
            Err(_) => is_newest_lost = true,
            Ok(newest) => {
                is_newest_lost = newest.loss.is_some();
                last = with_deleted_topics(newest.backup.image, &chosen.backup.image);
                metadata.inherit_defaults(&last);
                metadata.inherit_compaction(&last);
                metadata.inherit_topics(&last);
            }
        }
    }

    // The delay of a deleted topic begins again, unless it is being purged. One that was restored since becomes a stray.
    let operations = &chosen.backup.image.operations;
    for topic in operations.deleted_topics().filter(|topic| !topic.is_purging()) {
        let purge = last.operations.deleted_topic(topic.id).filter(DeletedTopic::is_purging).map(|it| it.record());
        let records = match last.topics.by_id(topic.id).map(|_| DeletedTopic::tombstone(topic.id)).or(purge) {
            Some(end) => [operations.forget_kept_topic(topic.id), vec![end]].concat(),
            None => vec![DeletedTopic { since_ms: None, ..topic }.record()],
        };
        records.into_iter().for_each(|record| metadata.apply(record));
    }

    // A restore of records may have ended since, and would undo each trim that has followed it.
    operations.restoring_topics().for_each(|topic| metadata.apply(RecordRestore::record(topic, None)));

    // A lost backup may have had a longer retention.
    let keeps_expired = options.keeps_expired || is_newest_lost;
    Ok((
        chosen,
        metadata,
        SurveyOptions { keeps_expired, stopped_at_gap: options.stopped_at_gap.clone(), now_ms: env.clock.wall_ms() },
    ))
}
