//! Requests to a share group other than heartbeats. The group and the share coordinators of its partitions change in
//! turns: the group says first what is going to happen, the server lets it happen, and reports back to the group.

use std::collections::{BTreeMap, BTreeSet};

use protocol::alter_share_group_offsets_request::AlterShareGroupOffsetsRequest;
use protocol::alter_share_group_offsets_response::AlterShareGroupOffsetsResponse;
use protocol::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequest;
use protocol::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use protocol::{ErrorCode, Uuid};

use super::ShareInitialization;

/// Indexes of partitions, by topic.
pub type SharePartitions = BTreeMap<Uuid, BTreeSet<i32>>;

#[derive(Clone, Debug)]
pub enum ShareGroupRequest {
    AlterOffsets(AlterShareGroupOffsetsRequest),
    /// These groups are going to be deleted. The answer leaves out those that are not share groups.
    Delete(Vec<String>),
    DeleteOffsets(DeleteShareGroupOffsetsRequest),
    /// The share coordinators have forgotten all of these topics.
    OffsetsDeleted {
        group_id: String,
        topics: BTreeSet<Uuid>,
    },
    /// Asks which partitions the group has a state of.
    Partitions {
        group_id: String,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum ShareGroupResponse {
    /// The answer if the share coordinators agree, and what they are to be told.
    AlterOffsets(AlterShareGroupOffsetsResponse, ShareInitialization),
    /// The partitions that share coordinators are to forget first, by group.
    Delete(BTreeMap<String, Result<SharePartitions, ErrorCode>>),
    /// The partitions that share coordinators are to forget, and the answers for topics that have no offsets.
    DeleteOffsets(SharePartitions, Vec<DeleteShareGroupOffsetsResponseTopic>),
    OffsetsDeleted,
    Partitions(SharePartitions),
    Refused(ErrorCode),
}
