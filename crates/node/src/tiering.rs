//! Opens a node's object stores, and starts what uses them with the node's configs. The crate `cluster-bucket` has what
//! concerns the whole bucket, and `replication::tiering` the partitions' part.
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use broker_services::Broker;
use cluster_bucket::{BucketSettings, ClusterBucket};
use config_keys::Value;
use controller::ControllerHandle;
use env::objects::StoreSettings;
use env::{Env, Objects};
use metadata::configs::{TIER_URL, is_tiered};
use metadata::{Image, Resource, Update};
use node_config::{Config, Profile};
use private_api::health::Notice;
use private_api::health_codes::Code;
use protocol::Uuid;
use record::BrokerId;
use table_writer::catalog::{RestSettings, SigV4Settings};
use table_writer::{Tables, Warehouse};
use tier::{Bucket, Tier, TierSettings};

use crate::settings::broker_configs::NodeConfigs;
use crate::settings::memory_budget::MemoryBudget;
use crate::start_error::StartError;

pub(crate) struct NodeTier {
    pub tier: Arc<Tier>,
    /// It is `Some` on a broker.
    pub tables: Option<Arc<Tables>>,
    pub bucket: ClusterBucket,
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

        let of_bucket = BucketSettings {
            cluster_id: cluster_id.to_owned(),
            url: format!("{}/{cluster_id}", of_tier.store.url),
            lease,
            backup_key: of_tier.backup_key.clone(),
            is_broker: config.cluster.is_broker,
            is_controller: config.cluster.is_controller,
            is_under_strimzi: config.profile == Profile::Strimzi,
        };
        let bucket = ClusterBucket::start(tier.clone(), controller, of_bucket);
        Arc::new(NodeTier { tier, tables, bucket })
    }

    /// Keeps the settings current, on a node of any role.
    pub fn configure(&self, Update { image, delta }: &Update, configs: &NodeConfigs) {
        let is_of_brokers = |resource: &Resource| matches!(resource, Resource::Broker(_) | Resource::BrokerDefault);
        if delta.configs.iter().any(is_of_brokers) || !delta.brokers.is_empty() {
            self.tier.configure(settings(configs, image, self.tier.settings().buffer_bytes_max));
        }
    }

    /// Applies a broker's metadata. `incarnation` is that of this process.
    pub fn apply(&self, update: &Update, configs: &NodeConfigs, incarnation: Uuid) {
        self.configure(update, configs);

        let own = update.image.brokers.find(BrokerId(configs.config().node_id));
        let epoch = own.filter(|own| own.incarnation == incarnation).map(|own| own.epoch);
        self.bucket.apply(&update.image, epoch);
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
    let at_default_url = Bucket::new(env, store, "tables");
    let (bucket, default_bucket) = match of_tier.tables.url.strip_prefix(&of_tier.store.url) {
        Some("/tables") => (at_default_url, None),
        _ => {
            create_directory(env, config, &of_tier.tables);
            (Bucket::new(env, tier::open_store(env, &of_tier.tables)?, ""), Some(at_default_url))
        }
    };
    let external = of_tier.catalog.clone().map(|it| RestSettings {
        url: it.url,
        warehouse: it.warehouse,
        token: it.token,
        sigv4: it.sigv4_service.map(|service| SigV4Settings { service, region: it.sigv4_region }),
        headers: it.headers,
        proxies: it.proxies,
        tls: it.tls,
        allows_upkeep: it.allows_upkeep,
    });
    let warehouse = Warehouse::new(bucket, &of_tier.tables, tier.permit.clone())?.with_memory(memory_bytes);
    Ok(Tables::new(BrokerId(config.node_id), warehouse.with_default_bucket(default_bucket), external))
}

/// The notices of a broker, which may have no store although its cluster has tiered topics.
pub(crate) fn broker_notices(tier: Option<&NodeTier>, broker: &Broker) -> Vec<Notice> {
    let mut notices = tier.map(|tier| tier.bucket.notices()).unwrap_or_default();
    if let Some(tiering) = &broker.tiering {
        notices.extend(tiering.notices());
        notices.extend(Code::BucketObjectsUnexplained.notices(tiering.unexplained_objects_notice()));
    }
    if let Some(tables) = &broker.tables {
        notices.extend(tables.problems());
        let advice = tables.bucket().store_state().advice;
        let advice = advice.filter(|advice| notices.iter().all(|notice| notice.text != *advice));
        notices.extend(Code::BucketSettings.notices(advice));
    }

    let image = broker.image();
    if let Some(text) = broker.replicas.missing_store_notice() {
        notices.push(Notice::new(Code::BucketNotConfigured, text));
        notices.extend(Code::BucketReadsFail.notices(broker.replicas.remote_read_problem()));
    } else if tier.is_none()
        && image.operations.has_bucket()
        && image.configs.iter().any(|(_, configs)| is_tiered(configs))
    {
        let text = "topics are tiered, but this broker has no ottla.tier.url; set it, and restart the broker";
        notices.push(Notice::new(Code::BucketNotConfigured, text));
    }
    if broker.tables.is_none() && image.operations.has_bucket() && image.configs.tables().next().is_some() {
        let text = "topics have tables, but this broker has no usable store for them; check its ottla.tier.url";
        notices.push(Notice::new(Code::BucketNotConfigured, text));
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
        delete_delay: ms("ottla.tier.delete.delay.ms"),
        task_interval: fixed.ms("remote.log.manager.task.interval.ms"),
        copy_bytes_per_second_max: number("remote.log.manager.copy.max.bytes.per.second"),
        fetch_bytes_per_second_max: number("remote.log.manager.fetch.max.bytes.per.second"),
        fetch_wait_max: ms("remote.fetch.max.wait.ms"),
        list_offsets_timeout: ms("remote.list.offsets.request.timeout.ms"),
        followers_start_at_tiered_end: (configs.dynamic_value(image, starts))
            .map_or(fixed.boolean(starts), |value| value == Value::Boolean(true)),
        producer_expiration: ms("producer.id.expiration.ms"),
        writes_version_2: image.nodes_without_topic_restores([]).is_empty(),
        buffer_bytes_max,
    }
}
