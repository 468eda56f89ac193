//! The statuses in a heartbeat response (Kafka's `StreamsGroupHeartbeatResponse.Status`). They are not errors: they
//! explain why a member has no tasks, or what it should do.

use protocol::streams_group_heartbeat_response::Status as StatusMessage;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Status {
    /// The member's topology epoch is older than the group's.
    StaleTopology {
        member: i32,
        group: i32,
    },
    MissingSourceTopics(String),
    IncorrectlyPartitionedTopics(String),
    MissingInternalTopics(String),
    /// The member with this id has requested the shutdown of the application.
    ShutdownApplication(String),
    AssignmentDelayed(&'static str),
    /// The member has no value for these tags of the rack-aware standby assignment.
    MissingClientTags(Vec<String>),
}

pub(crate) const MISSING_INTERNAL_TOPICS: i8 = 3;

impl Status {
    fn code(&self) -> i8 {
        match self {
            Status::StaleTopology { .. } => 0,
            Status::MissingSourceTopics(_) => 1,
            Status::IncorrectlyPartitionedTopics(_) => 2,
            Status::MissingInternalTopics(_) => MISSING_INTERNAL_TOPICS,
            Status::ShutdownApplication(_) => 4,
            Status::AssignmentDelayed(_) => 5,
            Status::MissingClientTags(_) => 6,
        }
    }

    /// The status detail in Kafka's wording, which the application logs.
    fn detail(&self) -> String {
        match self {
            Status::StaleTopology { member, group } => {
                format!("The member's topology epoch {member} is behind the group's topology epoch {group}.")
            }
            Status::MissingSourceTopics(detail)
            | Status::IncorrectlyPartitionedTopics(detail)
            | Status::MissingInternalTopics(detail) => detail.clone(),
            Status::ShutdownApplication(member_id) => format!(
                "Streams group member {member_id} encountered a fatal error and requested a shutdown for the entire \
                 application."
            ),
            Status::AssignmentDelayed(why) => format!("Assignment delayed due to the configured {why}."),
            Status::MissingClientTags(tags) => format!(
                "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via \
                 'client.tag.<tagKey>' in your Streams config.",
                tags.join(", ")
            ),
        }
    }

    pub fn to_message(&self) -> StatusMessage {
        StatusMessage { status_code: self.code(), status_detail: self.detail(), ..Default::default() }
    }
}
