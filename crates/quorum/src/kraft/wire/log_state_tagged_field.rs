//! A private tagged field of the DescribeQuorum response, in which a non-leader reports the state of its metadata log.
//! Kafka's nodes and tools ignore it.
use bytes::{Buf, BufMut};
use protocol::TaggedField;
use protocol::describe_quorum_response::PartitionData;
use protocol::private_fields::METADATA_LOG_STATE;
use record::{LeaderEpoch, Offset, OffsetAndEpoch};

use crate::kraft::message::{Identity, LogReport};

/// The field holds the flags (1 byte), the last epoch (4), the end offset (8), and the cluster id (the rest).
const FIXED_BYTES: usize = 13;
const IS_ELECTABLE: u8 = 1;
const IS_STARTING: u8 = 2;
const HAS_LEADER: u8 = 4;

pub fn encode(identity: &Identity) -> Option<TaggedField> {
    let report = identity.log?;
    let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
    let mut value = Vec::new();
    value.put_u8(
        flag(report.is_electable, IS_ELECTABLE)
            | flag(report.is_starting, IS_STARTING)
            | flag(report.has_leader, HAS_LEADER),
    );
    value.put_i32(report.last.epoch.0);
    value.put_i64(report.last.offset.0);
    // The cluster id is included because DescribeCluster reports it only after a commit, which needs a leader.
    value.put_slice(identity.cluster_id.as_deref().unwrap_or_default().as_bytes());
    Some(TaggedField { tag: METADATA_LOG_STATE, value: value.into() })
}

/// Decodes the log report and the cluster id into `identity`. A field that is too short counts as absent.
pub fn decode(fields: &[TaggedField], identity: &mut Identity) {
    let Some(field) = fields.iter().find(|field| field.tag == METADATA_LOG_STATE && field.value.len() >= FIXED_BYTES)
    else {
        return;
    };
    let mut value = &field.value[..];
    let flags = value.get_u8();
    identity.log = Some(LogReport {
        last: OffsetAndEpoch { epoch: LeaderEpoch(value.get_i32()), offset: Offset(value.get_i64()) },
        is_electable: flags & IS_ELECTABLE != 0,
        is_starting: flags & IS_STARTING != 0,
        has_leader: flags & HAS_LEADER != 0,
    });
    if !value.is_empty() {
        identity.cluster_id = Some(String::from_utf8_lossy(value).into());
    }
}

/// Derives the log report from a leader's standard DescribeQuorum response, which may come from Kafka.
pub fn of_leader(partition: &PartitionData) -> LogReport {
    let ends = partition.current_voters.iter().map(|voter| voter.log_end_offset);
    let last = OffsetAndEpoch { epoch: LeaderEpoch(partition.leader_epoch), offset: Offset(ends.max().unwrap_or(0)) };
    LogReport { last, is_electable: true, is_starting: false, has_leader: true }
}
