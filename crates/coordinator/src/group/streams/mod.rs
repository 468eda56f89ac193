//! Streams groups (KIP-1071): the coordinator knows the application's topology, has its internal topics created, and
//! assigns active and standby tasks. This is Kafka's `StreamsGroup` and the related part of `GroupMetadataManager`.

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
mod heartbeat_status;
mod heartbeat_validation;
mod member;
mod member_removal;
mod offset_validation;
mod reconciliation;
mod record;
mod record_helpers;
mod target_assignment;
mod tasks;
mod topology;

pub use config::StreamsGroupConfig;
pub use record::StreamsChange;

pub(crate) use group::{StreamsGroup, StreamsGroupState};
pub(crate) use groups::StreamsGroups;

/// A heartbeat response, with the internal topics that the server must create on behalf of the client.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamsHeartbeat {
    pub response: protocol::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse,
    pub missing_topics: Vec<protocol::create_topics_request::CreatableTopic>,
}

impl StreamsHeartbeat {
    /// Appends the result of the topic creation to the MISSING_INTERNAL_TOPICS status.
    pub fn add_to_missing_topics(&mut self, detail: &str) {
        let mut statuses = self.response.status.iter_mut().flatten();
        if let Some(status) = statuses.find(|status| status.status_code == heartbeat_status::MISSING_INTERNAL_TOPICS) {
            status.status_detail += detail;
        }
    }
}
