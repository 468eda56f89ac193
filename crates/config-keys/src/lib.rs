//! Defines every config key, and parses and validates values with Kafka's error messages. The configured values live
//! elsewhere: `node` reads config files, and `metadata` holds the dynamic configs.
mod key;
mod key_definition_parser;
mod lenient_value_parser;
mod older_releases;
pub mod properties;
pub mod providers;
mod spelling_suggestions;
mod unlisted_key_names;
mod value;

pub use key::{ConfigKey, ConfigType, Effect, Rule, Unit, UpdateMode};
pub use key_definition_parser::{
    KeySection, broker_key, broker_keys, broker_sections, client_metrics_keys, group_keys, topic_key, topic_keys,
};
pub use lenient_value_parser::{InvalidValue, refuse_ambiguous, with_suffix};
pub use older_releases::KafkaRelease;
pub use spelling_suggestions::nearest;
pub use unlisted_key_names::{
    STORE_OPTION_PREFIX, UnsupportedKey, listener_override_key, split_listener_key, store_option_key, unsupported_key,
};
pub use value::Value;
