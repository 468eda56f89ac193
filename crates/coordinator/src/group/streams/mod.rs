//! Groups of Kafka Streams clients, whose coordinator hands out tasks (KIP-1071): it knows the topology of the application,
//! sees to its internal topics, and decides who runs what and who keeps a copy of the state. Kafka's `StreamsGroup` and the
//! part of `GroupMetadataManager` that moves it.

mod assignor;
mod config;
mod configured_topology;
mod deletion;
mod describe;
mod endpoints;
mod group;
mod groups;
mod heartbeat;
mod heartbeat_response;
mod heartbeat_validation;
mod member;
mod member_removal;
mod offset_validation;
mod reconciliation;
mod record;
mod record_helpers;
mod status;
mod target_assignment;
mod tasks;
mod topology;

pub use config::StreamsGroupConfig;
pub use record::StreamsChange;

pub(crate) use group::{StreamsGroup, StreamsGroupState};
pub(crate) use groups::StreamsGroups;

/// The answer to a heartbeat, and topics that the server is to make in the name of the client.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamsHeartbeat {
    pub response: protocol::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse,
    pub missing_topics: Vec<protocol::create_topics_request::CreatableTopic>,
}

impl StreamsHeartbeat {
    /// Adds the outcome for the missing topics to the status that names them.
    pub fn add_to_missing_topics(&mut self, detail: &str) {
        let mut statuses = self.response.status.iter_mut().flatten();
        if let Some(status) = statuses.find(|status| status.status_code == status::MISSING_INTERNAL_TOPICS) {
            status.status_detail += detail;
        }
    }
}
