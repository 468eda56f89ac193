//! Defines every config key, and parses and validates values with Kafka's error messages. The configured values live
//! elsewhere: `node` reads config files, and `metadata` holds the dynamic configs.
mod key;
mod key_tables;
pub mod properties;
mod special_keys;
mod suggestions;
mod user_input;
mod value;

pub use key::{ConfigKey, ConfigType, Effect, Rule, Unit, UpdateMode};
pub use key_tables::{
    KeySection, broker_key, broker_keys, broker_sections, client_metrics_keys, group_keys, topic_key, topic_keys,
};
pub use special_keys::{UnsupportedKey, listener_override_key, split_listener_key, unsupported_key};
pub use suggestions::nearest;
pub use user_input::InvalidValue;
pub use value::Value;
