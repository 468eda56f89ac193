//! The configs of a topic that decide which records retention and compaction delete.
use std::fmt;

use metadata::configs::TopicConfig;

/// The values of [`KEYS`]. A greater one keeps more records, and one that `cleanup.policy` does not use is unlimited.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct CleanupLimits(pub [i64; 4]);

const KEYS: [&str; 4] = ["retention.ms", "retention.bytes", "min.compaction.lag.ms", "delete.retention.ms"];
const UNLIMITED: i64 = i64::MAX;

impl CleanupLimits {
    pub fn of(config: &TopicConfig) -> Self {
        let retention_bytes = config.retention_bytes.and_then(|bytes| i64::try_from(bytes).ok());
        let limits = [
            config.retention_ms.filter(|_| config.cleanup.delete),
            retention_bytes.filter(|_| config.cleanup.delete),
            config.cleanup.compact.then_some(config.min_compaction_lag_ms),
            // The cleaner writes this one into the batches, so it must not be held at no limit.
            Some(config.delete_retention_ms),
        ];
        Self(limits.map(|limit| limit.unwrap_or(UNLIMITED)))
    }

    /// Returns the config with at least these limits.
    pub fn raise(self, config: &TopicConfig) -> TopicConfig {
        let [retention_ms, retention_bytes, compaction_lag_ms, delete_retention_ms] = self.0;
        TopicConfig {
            retention_ms: config.retention_ms.filter(|_| retention_ms < UNLIMITED).map(|ms| ms.max(retention_ms)),
            retention_bytes: config.retention_bytes.map(|bytes| bytes.max(retention_bytes.unsigned_abs())),
            min_compaction_lag_ms: config.min_compaction_lag_ms.max(compaction_lag_ms),
            delete_retention_ms: config.delete_retention_ms.max(delete_retention_ms),
            ..config.clone()
        }
    }

    pub fn compacts(self) -> bool {
        let [_, _, compaction_lag_ms, _] = self.0;
        compaction_lag_ms < UNLIMITED
    }

    /// The limits that keep whatever either keeps.
    pub fn union(self, other: Self) -> Self {
        Self(std::array::from_fn(|key| self.0[key].max(other.0[key])))
    }

    /// Takes the new value of each key that an operator has changed.
    pub fn with_changes(self, old: Self, new: Self) -> Self {
        Self(std::array::from_fn(|key| if old.0[key] == new.0[key] { self.0[key] } else { new.0[key] }))
    }

    /// Describes the first key by which `configured` deletes more.
    pub fn describe_loss(self, configured: Self) -> Option<String> {
        let key = (0..KEYS.len()).find(|key| configured.0[*key] < self.0[*key])?;
        if KEYS[key] == "min.compaction.lag.ms" && self.0[key] == UNLIMITED {
            return Some("cleanup.policy=compact, and was not compacted".to_owned());
        }

        let earlier = match self.0[key] {
            UNLIMITED => "unlimited or unused by its cleanup.policy".to_owned(),
            value => value.to_string(),
        };
        Some(format!("{}={}, which was {earlier}", KEYS[key], configured.0[key]))
    }

    pub fn parse(text: &str) -> Option<Self> {
        let values: Option<Vec<i64>> = text.split(',').map(|it| it.parse().ok().filter(|value| *value >= 0)).collect();
        values?.try_into().ok().map(Self)
    }
}

impl fmt::Display for CleanupLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.map(|value| value.to_string()).join(","))
    }
}
