//! Lists every configuration key with its facts, parses its values, and has Kafka's messages for values that are wrong. Knows no value
//! that is set: `node` reads those of files, and `metadata` those of the cluster.
mod key;
mod key_tables;
pub mod properties;
mod special_keys;
mod suggestions;
mod user_input;
mod value;

pub use key::{ConfigKey, ConfigType, Effect, Rule, Unit, UpdateMode};
pub use key_tables::{
    Area, broker_areas, broker_key, broker_keys, client_metrics_keys, group_keys, topic_key, topic_keys,
};
pub use special_keys::{Foreign, foreign, of_listener, served_of_listener};
pub use suggestions::nearest;
pub use user_input::Wrong;
pub use value::Value;
