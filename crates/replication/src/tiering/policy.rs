//! What a topic's configs ask of the bucket.
use metadata::TRANSACTION_STATE_TOPIC;
use metadata::configs::TopicConfig;
use metadata::earlier_retention::EarlierRetention;
use metadata::record_restores::RecordRestore;
use private_api::tier::TierMode;
use storage::retention::RetentionRules;
use tier::format::Purpose;

use crate::bucket_purpose;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Policy {
    pub goal: Goal,
    /// `remote.log.delete.on.disable`
    pub deletes_remote: bool,
    /// Whether the bucket may have objects of the topic, even if the goal is [`Goal::Nothing`].
    pub may_have_objects: bool,
    pub total: RetentionRules,
    pub local: RetentionRules,
    /// `remote.copy.lag.*`, if they delay uploads. `ottla.tier.lag.max.ms` then does not apply.
    pub copy_lag: Option<CopyLag>,
    pub delete_retention_ms: i64,
    /// While records are being restored, the total retention does not apply.
    pub restore: Option<RecordRestore>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Goal {
    Backup,
    Nothing,
    Tier,
    TierWithoutCopies,
}

/// A closed segment is due when it has reached either limit. As in Kafka, it never is if there is no limit.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct CopyLag {
    pub age_ms: Option<i64>,
    pub newer_bytes: Option<u64>,
}

impl Policy {
    pub fn of(topic: &str, config: &TopicConfig) -> Self {
        let total = total_retention(config);
        let copy_lag = config.remote.map(|it| CopyLag { age_ms: it.copy_lag_ms, newer_bytes: it.copy_lag_bytes });
        Self {
            goal: match bucket_purpose(topic, config) {
                Some(Purpose::Tiered) if config.remote.is_some_and(|it| it.is_copy_disabled) => Goal::TierWithoutCopies,
                Some(Purpose::Tiered) => Goal::Tier,
                Some(Purpose::Backup) => Goal::Backup,
                None => Goal::Nothing,
            },
            deletes_remote: config.deletes_remote_on_disable,
            may_have_objects: config.remote.is_some()
                || config.deletes_remote_on_disable
                || (config.cleanup.compact || config.is_backed_up) && topic != TRANSACTION_STATE_TOPIC,
            total,
            local: config.remote.map_or(total, |it| rules(config, it.local_retention_ms, it.local_retention_bytes)),
            copy_lag: copy_lag.filter(CopyLag::delays),
            delete_retention_ms: config.delete_retention_ms,
            restore: None,
        }
    }

    /// This policy as it was before a change that the metadata remembers.
    pub fn before(&self, earlier: &EarlierRetention) -> Self {
        let EarlierRetention { is_backup, deletes, retention_ms, retention_bytes, .. } = *earlier;
        let goal = if is_backup { Goal::Backup } else { Goal::Tier };
        Self { goal, total: RetentionRules { deletes, retention_ms, retention_bytes }, ..*self }
    }

    /// Whether the change to `next` may let retention take records of a compacted log that its backup lacks so far.
    pub fn endangers_backup(&self, next: &Policy) -> bool {
        self.goal == Goal::Backup && next.total.deletes && next.total != self.total
    }

    pub fn wants_tiered_log(&self) -> bool {
        matches!(self.goal, Goal::Tier | Goal::TierWithoutCopies)
    }

    /// Only `remote.log.delete.on.disable` ends the tiering of a log, so that no other wrong config deletes its records.
    pub fn mode(&self, is_log_tiered: bool) -> TierMode {
        match self.goal {
            Goal::Tier => TierMode::Tiered,
            Goal::TierWithoutCopies => TierMode::CopyDisabled,
            _ if is_log_tiered && !self.deletes_remote => TierMode::Suspended,
            Goal::Backup if !is_log_tiered => TierMode::Backup,
            Goal::Backup | Goal::Nothing => TierMode::SwitchingOff,
        }
    }
}

/// The retention of a topic in both tiers together.
pub fn total_retention(config: &TopicConfig) -> RetentionRules {
    rules(config, config.retention_ms, config.retention_bytes)
}

fn rules(config: &TopicConfig, ms: Option<i64>, bytes: Option<u64>) -> RetentionRules {
    RetentionRules {
        deletes: config.cleanup.delete,
        retention_ms: ms.unwrap_or(-1),
        retention_bytes: bytes.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX)),
    }
}

impl CopyLag {
    fn delays(&self) -> bool {
        self.age_ms != Some(0) && self.newer_bytes != Some(0)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use metadata::Overrides;
    use metadata::configs::Layers;

    use super::*;

    /// The policy of a topic with these `key=value` pairs.
    pub fn policy(topic: &str, configs: &str) -> Policy {
        let overrides: Overrides = configs.split(' ').filter_map(|pair| pair.split_once('=')).collect();
        Policy::of(topic, &TopicConfig::of(&Layers { topic: Some(&overrides), ..Layers::default() }))
    }

    #[test]
    fn a_tiered_log_stays_tiered_unless_its_remote_records_may_be_deleted() {
        for (topic, configs, is_log_tiered, mode) in [
            ("t", "remote.storage.enable=true", false, TierMode::Tiered),
            ("t", "remote.storage.enable=true remote.log.delete.on.disable=true", true, TierMode::Tiered),
            ("t", "remote.storage.enable=true remote.log.copy.disable=true", true, TierMode::CopyDisabled),
            ("t", "", true, TierMode::Suspended),
            ("t", "cleanup.policy=compact", true, TierMode::Suspended),
            ("t", "remote.log.delete.on.disable=true", true, TierMode::SwitchingOff),
            ("t", "remote.log.delete.on.disable=true cleanup.policy=compact", true, TierMode::SwitchingOff),
            ("t", "remote.log.delete.on.disable=true cleanup.policy=compact", false, TierMode::Backup),
            ("t", "cleanup.policy=compact ottla.backup=false", false, TierMode::SwitchingOff),
            ("__consumer_offsets", "cleanup.policy=compact", false, TierMode::Backup),
        ] {
            assert_eq!(policy(topic, configs).mode(is_log_tiered), mode, "{configs}");
        }
        assert!(!policy(TRANSACTION_STATE_TOPIC, "cleanup.policy=compact").may_have_objects);
        assert!(!policy("t", "").may_have_objects);
    }
}
