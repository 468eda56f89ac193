//! The retention that an uploaded topic had before its last change of configs. A partition's head remembers that too, but
//! one without any upload has no head. The entry `tier.earlier.<topic id>` stays until the next change, or the topic's deletion.

use protocol::config_record::ConfigRecord;
use record::TopicId;

use crate::OperationState;
use crate::configs::TopicConfig;

const EARLIER: &str = "tier.earlier.";
const BACKUP: &str = "backup";
const TIERED: &str = "tiered";

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct EarlierRetention {
    /// The cluster time of the change.
    pub changed_ms: i64,
    /// Whether the topic was compacted and backed up, and not tiered.
    pub is_backup: bool,
    /// Whether `cleanup.policy` had `delete`.
    pub deletes: bool,
    /// The limits are -1 where there was none.
    pub retention_ms: i64,
    pub retention_bytes: i64,
}

impl EarlierRetention {
    /// Returns `None` for a topic that is not uploaded.
    pub fn of(config: &TopicConfig, changed_ms: i64) -> Option<Self> {
        let retention = Self {
            changed_ms,
            is_backup: config.remote.is_none(),
            deletes: config.cleanup.delete,
            retention_ms: config.retention_ms.unwrap_or(-1),
            retention_bytes: config.retention_bytes.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX)),
        };
        (config.remote.is_some() || config.is_backed_up).then_some(retention)
    }

    /// Also keeps whatever the retention before the previous change has kept.
    pub fn or_longer(self, previous: Self) -> Self {
        let longer = |one: i64, other: i64| if one.min(other) < 0 { -1 } else { one.max(other) };
        Self {
            deletes: self.deletes && previous.deletes,
            retention_ms: longer(self.retention_ms, previous.retention_ms),
            retention_bytes: longer(self.retention_bytes, previous.retention_bytes),
            ..self
        }
    }

    pub fn record(&self, topic: TopicId) -> ConfigRecord {
        let Self { changed_ms, is_backup, deletes, retention_ms, retention_bytes } = *self;
        let purpose = if is_backup { BACKUP } else { TIERED };
        let value = format!("{changed_ms} {purpose} {deletes} {retention_ms} {retention_bytes}");
        OperationState::record(&format!("{EARLIER}{topic}"), Some(&value))
    }
}

impl OperationState {
    pub fn earlier_retention(&self, topic: TopicId) -> Option<EarlierRetention> {
        self.with_prefix(EARLIER).next()?;
        let mut fields = self.get(&format!("{EARLIER}{topic}"))?.split(' ');
        Some(EarlierRetention {
            changed_ms: fields.next()?.parse().ok()?,
            is_backup: fields.next()? == BACKUP,
            deletes: fields.next()?.parse().ok()?,
            retention_ms: fields.next()?.parse().ok()?,
            retention_bytes: fields.next()?.parse().ok()?,
        })
    }

    pub fn forget_earlier_retention(&self, topic: TopicId) -> Vec<ConfigRecord> {
        self.deletions(&format!("{EARLIER}{topic}"))
    }
}
