//! Changes a running group from the classic protocol to the consumer protocol and back, member by member. As soon as
//! one member speaks the consumer protocol, the coordinator assigns for all, and tells the others by the classic
//! protocol. When no member speaks it any more, the members assign for themselves again.

mod classic_join;
mod classic_requests;
mod consumer_protocol;
mod downgrade;
mod upgrade;

use std::time::Duration;

use protocol::consumer_group_member_metadata_value::ClassicMemberMetadata;

use super::member::Member;
use crate::group::classic::millis;

/// `group.consumer.migration.policy`: which way a group with members may go. One without members may always go both ways.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum MigrationPolicy {
    #[default]
    Bidirectional,
    /// No member of the classic protocol may join a consumer group either.
    Disabled,
    Downgrade,
    Upgrade,
}

impl MigrationPolicy {
    /// Finds a policy by its name in upper or lower case, as Kafka does.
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
    /// The member's metadata of the classic protocol, if the member speaks it.
    pub fn classic(&self) -> Option<&ClassicMemberMetadata> {
        self.metadata.classic_member_metadata.as_ref()
    }

    /// The session timeout. A member of the classic protocol chooses its own.
    pub fn session_timeout(&self, default: Duration) -> Duration {
        self.classic().map_or(default, |classic| millis(classic.session_timeout_ms))
    }
}
