//! Share group requests other than heartbeats. They take several steps: the group records its intent, the server calls
//! the share coordinators, and then reports the result back to the group.

use std::collections::{BTreeMap, BTreeSet};

use protocol::alter_share_group_offsets_request::AlterShareGroupOffsetsRequest;
use protocol::alter_share_group_offsets_response::AlterShareGroupOffsetsResponse;
use protocol::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequest;
use protocol::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use protocol::{ErrorCode, Uuid};

use super::ShareInitialization;

/// Partition indexes by topic id.
pub type SharePartitions = BTreeMap<Uuid, BTreeSet<i32>>;

#[derive(Clone, Debug)]
pub enum ShareGroupRequest {
    AlterOffsets(AlterShareGroupOffsetsRequest),
    /// Starts the deletion of these groups. The response omits those that are not share groups.
    Delete(Vec<String>),
    DeleteOffsets(DeleteShareGroupOffsetsRequest),
    /// Reports that the share coordinators have deleted the state of these topics.
    OffsetsDeleted {
        group_id: String,
        topics: BTreeSet<Uuid>,
    },
    /// Lists the partitions that have initialized share state for the group.
    Partitions {
        group_id: String,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum ShareGroupResponse {
    /// The response to send if the share coordinators succeed, and the initialization to request from them.
    AlterOffsets(AlterShareGroupOffsetsResponse, ShareInitialization),
    /// The partitions whose share state must be deleted first, by group.
    Delete(BTreeMap<String, Result<SharePartitions, ErrorCode>>),
    /// The partitions whose share state must be deleted, and the results for topics that have no offsets.
    DeleteOffsets(SharePartitions, Vec<DeleteShareGroupOffsetsResponseTopic>),
    OffsetsDeleted,
    Partitions(SharePartitions),
    Refused(ErrorCode),
}
