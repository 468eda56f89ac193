//! Builds a ShareFetch response from each partition's acquired records and acknowledgement result.
use std::collections::BTreeMap;

use broker_services::NodeAddress;
use broker_services::share::sessions::SharePartitionId;
use data_plane::request_context::Call;
use network::response_sender::Chunks;
use protocol::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchResponse, ShareFetchableTopicResponse,
};
use protocol::{ErrorCode, Records, Uuid};

use super::delayed_fetch::PartitionResult;
use crate::broker_apis::share::acknowledgements;

pub struct ResponseBuilder<'c> {
    pub call: &'c Call,
    pub fetched: Vec<PartitionResult>,
    pub outcomes: BTreeMap<SharePartitionId, Result<(), ErrorCode>>,
}

impl ResponseBuilder<'_> {
    /// Writes the partitions into the response, and returns their records in the same order.
    pub fn write(mut self, response: &mut ShareFetchResponse) -> Vec<Chunks> {
        let mut topics: Vec<(Uuid, Vec<(PartitionData, Chunks)>)> = Vec::new();
        let mut put = |id: SharePartitionId, data: PartitionData, records: Chunks| {
            let topic_id = Uuid(id.topic.0);
            match topics.iter_mut().find(|(known, _)| *known == topic_id) {
                Some((_, partitions)) => partitions.push((data, records)),
                None => topics.push((topic_id, vec![(data, records)])),
            }
        };
        for answer in std::mem::take(&mut self.fetched) {
            let mut data = self.of_fetched(&answer, &mut response.node_endpoints);
            if let Some(outcome) = self.outcomes.remove(&answer.id) {
                tell(&mut data, outcome);
            }
            put(answer.id, data, answer.records);
        }
        for (id, outcome) in self.outcomes {
            let mut data =
                PartitionData { partition_index: id.partition, records: Records::default(), ..Default::default() };
            tell(&mut data, outcome);
            put(id, data, Chunks::new());
        }
        let mut records = Vec::new();
        for (topic_id, partitions) in topics {
            let (partitions, chunks): (Vec<_>, Vec<_>) = partitions.into_iter().unzip();
            records.extend(chunks.into_iter().filter(|chunks: &Chunks| !chunks.is_empty()));
            response.responses.push(ShareFetchableTopicResponse { topic_id, partitions, ..Default::default() });
        }
        records
    }

    fn of_fetched(&self, answer: &PartitionResult, endpoints: &mut Vec<NodeEndpoint>) -> PartitionData {
        let acquired = answer.acquired.iter().map(|acquired| AcquiredRecords {
            first_offset: acquired.offsets.start.0,
            last_offset: acquired.offsets.end.0 - 1,
            delivery_count: acquired.deliveries,
            ..Default::default()
        });
        let records = match answer.size_bytes() {
            0 => Records::default(),
            size_bytes => Records::External(size_bytes as usize),
        };
        let mut data = PartitionData {
            partition_index: answer.id.partition,
            error_code: answer.error.code(),
            records,
            acquired_records: acquired.collect(),
            ..Default::default()
        };
        if matches!(answer.error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch) {
            let (leader_id, leader_epoch) = self.call.leader_by_image(answer.id);
            data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() };
            let named = endpoints.iter().map(|endpoint| endpoint.node_id);
            if let Some(NodeAddress { host, port, rack }) = self.call.address_of_leader(leader_id, named) {
                endpoints.push(NodeEndpoint { node_id: leader_id, host, port, rack, ..Default::default() });
            }
        }
        data
    }
}

fn tell(data: &mut PartitionData, outcome: Result<(), ErrorCode>) {
    if let Err(error) = outcome {
        data.acknowledge_error_code = error.code();
        data.acknowledge_error_message = Some(acknowledgements::message(error).to_owned());
    }
}
