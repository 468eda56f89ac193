//! What the handlers of all group types share: authorization of members, and requests to the group coordinator.
use std::collections::BTreeSet;

use broker_services::features::{GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION};
use broker_services::required_acl_permissions::On;
use coordinator::group::{Caller, GroupRequest, GroupResponse, ShareGroupRequest, ShareGroupResponse};
use protocol::ErrorCode;

use crate::request_context::Call;

/// The error message for a group whose members are assigned topics that the client may not describe.
pub const UNAUTHORIZED_TOPICS: &str = "The group has described topic(s) that the client is not authorized to describe.";

impl Call {
    pub fn caller(&self) -> Caller {
        let host = format!("/{}", self.peer.address.ip().to_canonical());
        Caller {
            version: self.version,
            client_id: self.client_id().to_owned(),
            host,
            visible_topics: self.topic_visibility(),
        }
    }

    pub async fn send_to_group(&self, group_id: &str, request: GroupRequest) -> GroupResponse {
        self.broker.groups.request(group_id, &self.caller(), request).await
    }

    /// Like `send_to_group`, but first checks that the client is authorized for the group.
    pub async fn authorize_and_send(&self, group_id: &str, request: GroupRequest) -> GroupResponse {
        match self.check(On::Group(group_id)) {
            Ok(()) => self.send_to_group(group_id, request).await,
            Err(error) => request.refused(error),
        }
    }

    /// Describes a group at its coordinator. `refused` builds the entry for a group that is rejected before that.
    pub async fn describe_group<D>(
        &self,
        group_id: &str,
        is_served: bool,
        request: impl Fn(Vec<String>) -> GroupRequest,
        described: impl Fn(GroupResponse) -> Vec<D>,
        refused: impl Fn(ErrorCode, String) -> D,
    ) -> Vec<D> {
        let error = match () {
            () if !is_served => ErrorCode::UnsupportedVersion,
            () if self.check(On::Group(group_id)).is_err() => ErrorCode::GroupAuthorizationFailed,
            () if group_id.is_empty() => ErrorCode::InvalidGroupId,
            () => return described(self.send_to_group(group_id, request(vec![group_id.to_owned()])).await),
        };
        vec![refused(error, group_id.to_owned())]
    }

    /// Authorizes a joining member for the group and for each topic that it subscribes to.
    pub fn check_member<'t>(&self, group_id: &str, topics: impl IntoIterator<Item = &'t str>) -> Result<(), ErrorCode> {
        self.check(On::Group(group_id))?;
        self.check_all_topics(topics)
    }

    pub fn check_all_topics<'t>(&self, topics: impl IntoIterator<Item = &'t str>) -> Result<(), ErrorCode> {
        if !self.has_authorizer() {
            return Ok(());
        }
        let topics: BTreeSet<&str> = topics.into_iter().collect();
        topics.into_iter().try_for_each(|topic| self.check(On::Topic(topic)))
    }

    pub fn serves_consumer_groups(&self) -> bool {
        let level = self.broker.image().features.level(GROUP_VERSION).unwrap_or(0);
        level >= 1 && self.broker.groups.serves_consumer_protocol()
    }

    pub async fn send_to_share_group(&self, group_id: &str, request: ShareGroupRequest) -> ShareGroupResponse {
        self.send_to_group(group_id, GroupRequest::ShareGroup(request)).await.into_share_group()
    }

    pub fn serves_share_groups(&self) -> bool {
        self.broker.image().features.level(SHARE_VERSION).unwrap_or(0) >= 1
    }

    pub fn serves_streams_groups(&self) -> bool {
        let level = self.broker.image().features.level(STREAMS_VERSION).unwrap_or(0);
        level >= 1 && self.broker.groups.serves_streams_protocol()
    }
}
