//! A share group of the former source, which has acknowledged all records there before a reversal truncates them.
use protocol::ErrorCode;
use protocol::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};

use super::site_client::{SiteClient, group_coordinator};
use super::{PLAIN, Scenario, WAIT_MAX};
use crate::operator::tiering::user::LATEST;
use crate::operator::{Failure, within};

const GROUP: &str = "workers";

impl Scenario {
    /// Moves the group to the end of its partition on the former source.
    pub(super) async fn acknowledge_all(&mut self) -> Result<(), Failure> {
        let mut client = self.client(self.standby());
        within!(self, WAIT_MAX, seek_to_end(&mut client).await)
            .map_err(|error| Failure::new("a share group cannot be moved", error.to_string()))
    }

    /// The reversal must have ended.
    pub(super) async fn check_share_group(&mut self) -> Result<(), Failure> {
        let mut client = self.client(self.standby());
        let start = within!(self, WAIT_MAX, start_offset(&mut client).await)
            .map_err(|error| Failure::new("a share group cannot be described", error.to_string()))?;

        let image = client.hosts.image();
        let divergence =
            image.topics.by_name(PLAIN.0).and_then(|it| image.operations.link_divergence((it.id, PLAIN.1)));
        match divergence.filter(|divergence| start > divergence.offset) {
            Some(divergence) => {
                Err(Failure::new("a share group skips records", format!("{start} is beyond {divergence:?}")))
            }
            None => Ok(()),
        }
    }
}

async fn seek_to_end(client: &mut SiteClient) -> Result<(), ErrorCode> {
    let start_offset = client.list_offset(PLAIN, LATEST).await?;
    let partitions =
        vec![AlterShareGroupOffsetsRequestPartition { partition_index: PLAIN.1, start_offset, ..Default::default() }];
    let topic = AlterShareGroupOffsetsRequestTopic { topic_name: PLAIN.0.to_owned(), partitions, ..Default::default() };
    let request =
        AlterShareGroupOffsetsRequest { group_id: GROUP.to_owned(), topics: vec![topic], ..Default::default() };

    let sent = client.call_newest_leader(group_coordinator(GROUP), &request, 0, |response| {
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| partition.error_code).fold(response.error_code, i16::max)
    });
    sent.await.map(drop)
}

async fn start_offset(client: &mut SiteClient) -> Result<i64, ErrorCode> {
    let group =
        DescribeShareGroupOffsetsRequestGroup { group_id: GROUP.to_owned(), topics: None, ..Default::default() };
    let request = DescribeShareGroupOffsetsRequest { groups: vec![group], ..Default::default() };

    let sent = client.call_newest_leader(group_coordinator(GROUP), &request, 0, |response| {
        let partitions = response.groups[0].topics.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| partition.error_code).fold(response.groups[0].error_code, i16::max)
    });
    let response = sent.await?;
    let topic = response.groups[0].topics.first().ok_or(ErrorCode::GroupIdNotFound)?;
    Ok(topic.partitions[0].start_offset)
}
