//! Converts a topic's configuration into the settings of its log and the rules for batch validation.
use std::sync::Arc;

use env::sync::Mutex;
use metadata::configs::{BrokerConfigs, CompressionSetting, Durability, TopicConfig};
use metadata::{Image, Resource};
use record::{BrokerId, Compression, TopicPartition};
use storage::LogConfig;
use storage::batch_validation::{CompressionPolicy, Rules};

const UNLIMITED: i64 = -1;

/// Resolves the configs of topics in one image. That takes far longer than to apply a partition's change, so it is done
/// once for all topics without overrides, and once for each run of partitions of another topic.
pub(crate) struct TopicConfigs<'a> {
    image: &'a Image,
    node: BrokerId,
    broker_configs: &'a BrokerConfigs,
    without_overrides: Option<TopicConfig>,
    last: Option<(Arc<str>, TopicConfig)>,
}

impl<'a> TopicConfigs<'a> {
    pub fn new(image: &'a Image, node: BrokerId, broker_configs: &'a BrokerConfigs) -> Self {
        Self { image, node, broker_configs, without_overrides: None, last: None }
    }

    pub fn of(&mut self, topic: &Arc<str>) -> &TopicConfig {
        if self.image.configs.of(&Resource::Topic(topic.clone())).is_none() {
            return self.without_overrides();
        }
        let resolve = || self.image.topic_config(topic, self.node, self.broker_configs);
        self.last.take_if(|(name, _)| name != topic);
        &self.last.get_or_insert_with(|| (topic.clone(), resolve())).1
    }

    pub fn without_overrides(&mut self) -> &TopicConfig {
        // No topic has an empty name.
        self.without_overrides.get_or_insert_with(|| self.image.topic_config("", self.node, self.broker_configs))
    }
}

pub(crate) fn log_config_of(name: &TopicPartition, config: &TopicConfig) -> LogConfig {
    let limit = |limit: Option<i64>| limit.unwrap_or(UNLIMITED);
    LogConfig {
        durability: match config.durability {
            Durability::Flush => storage::Durability::Flush,
            Durability::Relaxed => storage::Durability::Relaxed,
        },
        segment_bytes: config.segment_bytes,
        segment_ms: match (config.cleanup.compact, config.max_compaction_lag_ms) {
            (true, Some(lag_ms)) => config.segment_ms.min(lag_ms),
            _ => config.segment_ms,
        },
        segment_jitter_ms: jitter(name, config.segment_jitter_ms.min(config.segment_ms)),
        segment_index_bytes: config.segment_index_bytes,
        index_interval_bytes: config.index_interval_bytes,
        retention_ms: limit(config.retention_ms),
        retention_bytes: config.retention_bytes.map_or(UNLIMITED, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX)),
        table_name_crc: config.table.map(|table| table.name_crc),
        deletes: config.cleanup.delete,
        compacts: config.cleanup.compact,
        delete_retention_ms: config.delete_retention_ms,
        dirty_ratio_min: config.min_cleanable_dirty_ratio,
        compaction_lag_ms_min: config.min_compaction_lag_ms,
        compaction_lag_ms_max: config.max_compaction_lag_ms.unwrap_or(i64::MAX),
        producer_expiration_ms: config.producer_id_expiration_ms,
        renamed_at: None,
        link: None,
    }
}

/// The segment jitter keeps logs from rolling all at once. Kafka draws it randomly for each segment; here it is a hash
/// of the partition's name.
fn jitter(name: &TopicPartition, jitter_ms_max: i64) -> i64 {
    if jitter_ms_max <= 0 {
        return 0;
    }
    let mut hash = name.partition as u64;
    for byte in name.topic.bytes() {
        hash = hash.wrapping_mul(0x100_0000_01b3) ^ u64::from(byte);
    }
    (hash % jitter_ms_max as u64) as i64
}

fn target(compression: Compression, level: Option<i32>) -> CompressionPolicy {
    CompressionPolicy::Codec { compression, level }
}

/// Remembers the latest rules, so that the partitions of a topic, and of topics that are configured alike, share them.
#[derive(Default)]
pub(crate) struct SharedRules(Mutex<Arc<Rules>>);

impl SharedRules {
    pub fn of(&self, config: &TopicConfig) -> Arc<Rules> {
        let (rules, mut latest) = (validation_rules_of(config), self.0.lock());
        if **latest != rules {
            *latest = Arc::new(rules);
        }
        latest.clone()
    }
}

fn validation_rules_of(config: &TopicConfig) -> Rules {
    Rules {
        compacted: config.cleanup.compact,
        compression: match config.compression {
            CompressionSetting::Producer => CompressionPolicy::Producer,
            CompressionSetting::Uncompressed => target(Compression::None, None),
            CompressionSetting::Gzip { level } => target(Compression::Gzip, level.map(|level| level as i32)),
            CompressionSetting::Lz4 => target(Compression::Lz4, None),
            CompressionSetting::Snappy => target(Compression::Snappy, None),
            CompressionSetting::Zstd { level } => target(Compression::Zstd, Some(level)),
        },
        message_bytes_max: config.max_message_bytes as usize,
        record_bytes_max: config.max_decompressed_message_bytes as usize,
        segment_bytes_max: config.segment_bytes as usize,
        timestamp_after_max_ms: config.timestamp_after_max_ms,
        timestamp_before_max_ms: config.timestamp_before_max_ms,
        timestamp_type: config.timestamp_type,
    }
}
