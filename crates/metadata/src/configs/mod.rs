//! The configs of the cluster: which of them a topic, a group or a subscription to clients' metrics may have, which
//! layer a value comes from, what a topic's configs mean for its logs, and how DescribeConfigs shows them. The keys are
//! those of the crate `configs`. Messages are Kafka's.

mod client_metrics;
mod describe_configs;
mod group;
mod precedence;
mod topic;

pub use client_metrics::{MetricsSubscription, check_client_metrics, subscribed};
pub use describe_configs::{ConfigSelection, create_topic_configs, describe};
pub use group::{OffsetReset, check_group};
pub use precedence::{BrokerConfigs, Layers};
pub use topic::{Cleanup, CompressionSetting, Durability, TopicConfig, check_topic};
