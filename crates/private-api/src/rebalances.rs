//! The recent rebalances of a group with their causes, as its coordinator has recorded them in memory.
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Query;

/// Asks the coordinator of a group for its rebalances. It needs Describe on the group.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct ListRebalances {
    pub group: String,
}

impl Query for ListRebalances {
    const NAME: &'static str = "ListRebalances";
    type Result = Rebalances;
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct Rebalances {
    /// When this broker became the group's coordinator. It knows of no earlier rebalance.
    pub since_ms: i64,
    /// The newest rebalance comes first.
    pub rebalances: Vec<Rebalance>,
}

/// The time from a group's first change until all its members have their assignment, or the group is empty.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct Rebalance {
    pub started_ms: i64,
    /// How long the rebalance took, or has taken so far.
    pub duration_ms: u64,
    /// The state that the rebalance has led to. It is `None` while the rebalance is under way.
    pub outcome: Option<RebalanceOutcome>,
    /// How many partitions, or active tasks of a streams group, were assigned to a member that did not have them.
    pub partitions_moved: Option<u32>,
    /// The cause that started the rebalance, and those that came while it was under way.
    pub causes: Vec<RebalanceCause>,
    /// The number of further causes, which were not recorded.
    pub causes_omitted: u32,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub struct RebalanceOutcome {
    /// The generation of a classic group, or the group epoch.
    pub epoch: i32,
    pub members: u32,
}

#[derive(Clone, Debug, Default, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
pub struct RebalanceCause {
    pub kind: CauseKind,
    pub member: Option<CauseMember>,
    /// The topic that has changed. It is left out for a caller without Describe on it.
    pub topic: Option<String>,
    /// The reason that the client has sent (KIP-800), or the coordinator's own if there is no member.
    pub reason: Option<String>,
}

#[derive(Clone, Debug, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
pub struct CauseMember {
    pub id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum CauseKind {
    /// The member's heartbeat had a stale member epoch.
    MemberFenced,
    MemberJoined,
    MemberLeft,
    /// A member of a classic group has asked for a rebalance.
    MemberRejoined,
    /// A static member has fenced its previous process.
    MemberReplaced,
    PartitionsAdded,
    RebalanceTimeout,
    SessionTimeout,
    SubscriptionChanged,
    TopicCreated,
    TopicDeleted,
    /// The reason says what has happened. It is also a kind that only a later version knows.
    #[default]
    #[serde(other)]
    Other,
}

impl RebalanceCause {
    /// Describes the cause for people, as in `billing-1 at 10.0.0.7 left (the consumer is being closed)`.
    pub fn describe(&self) -> String {
        let member = self.member.as_ref().map_or_else(
            || "a member".to_owned(),
            |member| {
                let name = if member.client_id.is_empty() { &member.id } else { &member.client_id };
                format!("{name} at {}", member.host.trim_start_matches('/'))
            },
        );
        let topic = self.topic.as_ref().map_or_else(|| "a topic".to_owned(), |topic| format!("topic {topic}"));
        let event = match self.kind {
            CauseKind::MemberFenced => format!("{member} was fenced for a stale member epoch"),
            CauseKind::MemberJoined => format!("{member} joined"),
            CauseKind::MemberLeft => format!("{member} left"),
            CauseKind::MemberRejoined => format!("{member} asked for a rebalance"),
            CauseKind::MemberReplaced => format!("{member} fenced its previous instance"),
            CauseKind::PartitionsAdded => format!("{topic} got more partitions"),
            CauseKind::RebalanceTimeout => format!("{member} exceeded the rebalance timeout"),
            CauseKind::SessionTimeout => format!("{member} sent no heartbeat within the session timeout"),
            CauseKind::SubscriptionChanged => format!("{member} changed its subscription"),
            CauseKind::TopicCreated => format!("{topic} was created"),
            CauseKind::TopicDeleted => format!("{topic} was deleted"),
            CauseKind::Other => return self.reason.clone().unwrap_or_else(|| "the group changed".to_owned()),
        };
        self.reason.as_ref().map_or(event.clone(), |reason| format!("{event} ({reason})"))
    }
}
