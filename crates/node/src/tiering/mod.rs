//! A node's part in tiered storage that concerns the whole bucket: who owns it, the backups of the metadata, and the
//! objects of deleted topics. The partitions' part is in `replication::tiering`.
mod access;
mod admin_requests;
mod broker_permit;
mod bucket_owner;
pub(crate) mod metadata_backup;
mod notices;
pub(crate) mod owner_object;
mod ownership;
mod upkeep;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use broker_services::Broker;
use config_keys::Value;
use controller::ControllerHandle;
use env::objects::StoreSettings;
use env::{Env, Objects};
use metadata::configs::{TIER_URL, is_tiered};
use metadata::{Image, Resource, Update};
use node_config::{Config, Profile};
use protocol::Uuid;
use record::BrokerId;
use table_writer::catalog::RestSettings;
use table_writer::{Tables, Warehouse};
use tier::{Bucket, Tier, TierSettings};

use self::access::BucketAccess;
use self::broker_permit::BrokerPermit;
use self::bucket_owner::BucketOwner;
use self::notices::Notices;
use crate::settings::broker_configs::NodeConfigs;
use crate::settings::memory_budget::MemoryBudget;
use crate::start_error::StartError;

pub(crate) struct NodeTier {
    pub tier: Arc<Tier>,
    /// It is `Some` on a broker.
    pub tables: Option<Arc<Tables>>,
    access: Arc<BucketAccess>,
    /// It is `Some` on a broker.
    permit: Option<Arc<BrokerPermit>>,
    /// It is `Some` on a controller.
    owner: Option<Arc<BucketOwner>>,
}

/// Opens the configured store, which checks its URL and its options and sends no request.
pub(crate) fn open_store(env: &Env, config: &Config) -> Result<Option<Arc<dyn Objects>>, StartError> {
    let Some(tier) = &config.tier else { return Ok(None) };
    let open = |key: &str, settings: &StoreSettings| {
        tier::open_store(env, settings)
            .map_err(|error| StartError(format!("the store of {key} cannot be used: {error}")))
    };
    let store = open(TIER_URL, &tier.store)?;
    if config.settings.some_text("ottla.table.url").is_some() {
        open("ottla.table.url", &tier.tables)?;
    }
    Ok(Some(store))
}

impl NodeTier {
    /// Starts the tasks of the node's roles, which end with the node.
    pub fn start(
        env: &Env,
        configs: &NodeConfigs,
        controller: ControllerHandle,
        memory: &MemoryBudget,
        store: Arc<dyn Objects>,
        cluster_id: &str,
    ) -> Arc<NodeTier> {
        let config = configs.config();
        let of_tier = config.tier.as_ref().expect("a store was opened from it");
        create_directory(env, config, &of_tier.store);
        let settings = settings(configs, &controller.image(), memory.tier_bytes);
        let lease = settings.lease;
        let tier = Tier::new(env, Bucket::new(env, store.clone(), cluster_id), settings);
        let tables = config
            .cluster
            .is_broker
            .then(|| open_tables(env, config, store, &tier, memory.table_bytes()))
            .and_then(|tables| {
                tables.inspect_err(|reason| tracing::warn!("this broker cannot write Iceberg tables. {reason}")).ok()
            });
        let (cluster_id, url) = (cluster_id.to_owned(), format!("{}/{cluster_id}", of_tier.store.url));
        let timed_version = Default::default();
        let access = Arc::new(BucketAccess { tier: tier.clone(), controller, cluster_id, lease, timed_version });
        let permit = config.cluster.is_broker.then(|| BrokerPermit::start(access.clone()));
        let start_owner = || BucketOwner::start(access.clone(), url, of_tier.backup_key.clone(), permit.is_none());
        let owner = config.cluster.is_controller.then(start_owner);
        Arc::new(NodeTier { tier, tables, access, permit, owner })
    }

    /// Applies a broker's metadata. `incarnation` is that of this process.
    pub fn apply(&self, update: &Update, configs: &NodeConfigs, incarnation: Uuid) {
        if update.delta.configs.iter().any(|resource| matches!(resource, Resource::Broker(_) | Resource::BrokerDefault))
        {
            self.tier.configure(settings(configs, &update.image, self.tier.settings().buffer_bytes_max));
        }
        let own = update.image.brokers.find(BrokerId(configs.config().node_id));
        let epoch = own.filter(|own| own.incarnation == incarnation).map(|own| own.epoch);
        self.permit.iter().for_each(|permit| permit.apply(&update.image, epoch));
    }

    /// The age of the last backup of the metadata, or of the term if the controller knows none. It is zero on all nodes
    /// but the active controller.
    pub fn backup_age(&self) -> Duration {
        let Some(owner) = &self.owner else { return Duration::ZERO };
        let now_ms = self.tier.permit.store_time_ms().unwrap_or_else(|| self.tier.env.clock.wall_ms());
        let term = owner.term.lock();
        match term.found.as_ref().and_then(|found| found.owner.as_ref()?.backups.last()) {
            Some(backup) => Duration::from_millis(now_ms.saturating_sub(backup.written_ms).max(0) as u64),
            None => term.since.map_or(Duration::ZERO, |since| self.access.now().since(since)),
        }
    }

    pub fn notices(&self) -> Notices {
        let mut notices = Notices::default();
        match &self.permit {
            Some(permit) => {
                permit.add_notices(&mut notices);
                notices.problems.extend(self.tier.bucket.problem().into_iter().chain(self.tier.reader.problem()));
            }
            None => {
                let loss = self.access.controller.image().operations.bucket_ownership().loss;
                notices.problems.extend(loss.map(|loss| loss.to_string()));
            }
        }
        notices.problems.extend(self.owner.iter().flat_map(|owner| owner.problems()));
        notices
    }
}

/// Only `ottla dev` creates the directory of a store. If that fails, the store reports that it is missing.
fn create_directory(env: &Env, config: &Config, store: &StoreSettings) {
    if let (Profile::Dev, Some(path)) = (config.profile, store.url.strip_prefix("file://")) {
        drop(env::disk::create_dir_all(&*env.disk, Path::new(path)));
    }
}

/// Tables have a bucket of their own even in the tier's store, so that their requests do not queue with its reads.
fn open_tables(
    env: &Env,
    config: &Config,
    store: Arc<dyn Objects>,
    tier: &Tier,
    memory_bytes: usize,
) -> Result<Arc<Tables>, String> {
    let of_tier = config.tier.as_ref().expect("a store was opened from it");
    let bucket = match of_tier.tables.url.strip_prefix(&of_tier.store.url) {
        Some("/tables") => Bucket::new(env, store, "tables"),
        _ => {
            create_directory(env, config, &of_tier.tables);
            Bucket::new(env, tier::open_store(env, &of_tier.tables)?, "")
        }
    };
    let external = of_tier.catalog.clone().map(|it| RestSettings {
        url: it.url,
        warehouse: it.warehouse,
        token: it.token,
        tls: it.tls,
        allows_upkeep: it.allows_upkeep,
    });
    let warehouse = Warehouse::new(bucket, &of_tier.tables, tier.permit.clone())?.with_memory(memory_bytes);
    Ok(Tables::new(BrokerId(config.node_id), warehouse, external))
}

/// The notices of a broker, which may have no store although its cluster has tiered topics.
pub(crate) fn broker_notices(tier: Option<&NodeTier>, broker: &Broker) -> Notices {
    let mut notices = tier.map(NodeTier::notices).unwrap_or_default();
    notices.problems.extend(broker.tiering.iter().flat_map(|tiering| tiering.problems()));
    notices.problems.extend(broker.tables.iter().flat_map(|tables| tables.problems()));
    let image = broker.image();
    if let Some(notice) = broker.replicas.missing_store_notice() {
        notices.problems.push(notice);
        notices.problems.extend(broker.replicas.remote_read_problem());
    } else if tier.is_none()
        && image.operations.has_bucket()
        && image.configs.iter().any(|(_, configs)| is_tiered(configs))
    {
        let text = "topics are tiered, but this broker has no ottla.tier.url; set it, and restart the broker";
        notices.problems.push(text.to_owned());
    }
    if broker.tables.is_none() && image.operations.has_bucket() && image.configs.tables().next().is_some() {
        let text = "topics have tables, but this broker has no usable store for them; check its ottla.tier.url";
        notices.problems.push(text.to_owned());
    }
    notices
}

fn settings(configs: &NodeConfigs, image: &Image, buffer_bytes_max: usize) -> TierSettings {
    let fixed = &configs.config().settings;
    let number = |name: &str| match configs.dynamic_value(image, name) {
        Some(Value::Number(number)) => number.max(0) as u64,
        _ => fixed.number(name).max(0) as u64,
    };
    let (ms, starts) = (|name: &str| Duration::from_millis(number(name)), "follower.fetch.last.tiered.offset.enable");
    TierSettings {
        lease: fixed.ms("ottla.tier.lease.ms"),
        lag_max: ms("ottla.tier.lag.max.ms"),
        delete_delay: fixed.ms("ottla.tier.delete.delay.ms"),
        task_interval: fixed.ms("remote.log.manager.task.interval.ms"),
        copy_bytes_per_second_max: number("remote.log.manager.copy.max.bytes.per.second"),
        fetch_bytes_per_second_max: number("remote.log.manager.fetch.max.bytes.per.second"),
        fetch_wait_max: ms("remote.fetch.max.wait.ms"),
        list_offsets_timeout: ms("remote.list.offsets.request.timeout.ms"),
        followers_start_at_tiered_end: (configs.dynamic_value(image, starts))
            .map_or(fixed.boolean(starts), |value| value == Value::Boolean(true)),
        producer_expiration: ms("producer.id.expiration.ms"),
        buffer_bytes_max,
    }
}
