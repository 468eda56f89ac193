//! Finds and authorizes a topic of a Produce request, by name or, from version 13, by id.
use std::sync::Arc;

use broker_services::required_acl_permissions::On;
use metadata::Topic;
use protocol::{ErrorCode, Uuid};
use record::TopicId;

use crate::request_context::Call;

pub fn find_topic(call: &Call, name: &str, id: Uuid) -> Result<Arc<Topic>, ErrorCode> {
    let image = call.broker.image();
    if call.version >= 13 {
        let topic = image.topics.by_id(TopicId(id.0)).cloned().ok_or(ErrorCode::UnknownTopicId)?;
        call.check(On::Topic(&topic.name)).map(|()| topic)
    } else {
        call.check(On::Topic(name))?;
        image.topics.by_name(name).cloned().ok_or(ErrorCode::UnknownTopicOrPartition)
    }
}
