//! Online migration of a group between the classic and the consumer protocol, member by member. As soon as one member
//! uses the consumer protocol, the coordinator assigns for all members and translates for the classic ones. When none
//! uses it any more, the members compute the assignment again.

mod classic_join;
mod classic_requests;
mod consumer_protocol;
mod downgrade;
mod upgrade;

use std::time::Duration;

use protocol::consumer_group_member_metadata_value::ClassicMemberMetadata;

use super::member::Member;
use crate::group::classic::millis;

/// `group.consumer.migration.policy`: how a non-empty group may migrate. An empty group may always be converted.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum MigrationPolicy {
    #[default]
    Bidirectional,
    /// Forbids migration in both directions. Classic members may not join a consumer group either.
    Disabled,
    Downgrade,
    Upgrade,
}

impl MigrationPolicy {
    /// Finds a policy by its name, ignoring case as Kafka does.
    pub fn by_name(name: &str) -> Option<MigrationPolicy> {
        let all = [
            ("bidirectional", MigrationPolicy::Bidirectional),
            ("disabled", MigrationPolicy::Disabled),
            ("downgrade", MigrationPolicy::Downgrade),
            ("upgrade", MigrationPolicy::Upgrade),
        ];
        all.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, policy)| policy)
    }

    fn downgrades(self) -> bool {
        matches!(self, MigrationPolicy::Bidirectional | MigrationPolicy::Downgrade)
    }

    fn upgrades(self) -> bool {
        matches!(self, MigrationPolicy::Bidirectional | MigrationPolicy::Upgrade)
    }
}

impl Member {
    /// The member's classic protocol metadata, if it uses that protocol.
    pub fn classic(&self) -> Option<&ClassicMemberMetadata> {
        self.metadata.classic_member_metadata.as_ref()
    }

    /// The member's session timeout. A classic member sets its own; all others use `default`.
    pub fn session_timeout(&self, default: Duration) -> Duration {
        self.classic().map_or(default, |classic| millis(classic.session_timeout_ms))
    }
}
