//! The cluster's directory in the bucket before it has an owner, which it gets when the takeover has finished.
use std::sync::Arc;

use env::Env;
use env::objects::ObjectError;
use node_config::Config;
use tier::format::{Head, OWNER_KEY, PartitionKey};
use tier::{Bucket, Ownership, Tier, TierSettings};

use crate::concurrency::side_by_side;

/// It is below the generation of every owner, whose first claim of a head therefore fences the copy.
const GENERATION: u32 = 0;
const CONCURRENT_READS_MAX: usize = 32;

/// Fails if the bucket has an owner. Otherwise the permit to write lasts for one lease.
pub(crate) async fn open(
    env: &Env,
    config: &Config,
    cluster_id: &str,
    settings: TierSettings,
) -> Result<Arc<Tier>, String> {
    let store = &config.tier.as_ref().ok_or("The configuration has no ottla.tier.url.")?.store;
    let objects = tier::open_store(env, store).map_err(|error| format!("ottla.tier.url cannot be used: {error}"))?;
    let tier = Tier::new(env, Bucket::new(env, objects, cluster_id), settings);
    renew_permit(&tier).await?;
    Ok(tier)
}

pub(super) async fn renew_permit(tier: &Tier) -> Result<(), String> {
    let until = tier.env.clock.now() + tier.settings().lease;
    match tier.bucket.get(OWNER_KEY, None).await {
        Err(ObjectError::NotFound) => {
            // Nothing expires before there is an owner, so this host's clock only dates the garbage.
            tier.permit.saw_store_time(tier.env.clock.wall_ms());
            tier.permit.set(Ownership::Owner { generation: GENERATION, until });
            Ok(())
        }
        Err(error) => Err(format!("The bucket cannot be read. {error}")),
        Ok(_) => {
            let reason = "A cluster with this id owns the bucket, so its takeover has finished. If that is another \
                          cluster, such as a rehearsal, choose another prefix in ottla.tier.url.";
            tier.permit.set(Ownership::NotOwner(reason.to_owned()));
            Err(reason.to_owned())
        }
    }
}

/// Reads the heads in the order of their keys. A missing one is blank.
pub(crate) async fn load_heads(tier: &Tier, keys: Vec<PartitionKey>) -> Vec<Result<Arc<Head>, String>> {
    let load = |key| {
        let heads = tier.heads.clone();
        async move { heads.load(key).await.map(Option::unwrap_or_default).map_err(|error| error.to_string()) }
    };
    side_by_side(&tier.env, CONCURRENT_READS_MAX, keys.into_iter().map(load).collect()).await
}
