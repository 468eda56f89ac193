//! Reads one partition as a `read_committed` consumer would, for the broker's own services: from this broker's log, or
//! by a Fetch from another leader, which may run Kafka. The caller finds the leader, and retries.
use std::time::Duration;

use bytes::Bytes;
use connections::CallError;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::{ErrorCode, Records, Uuid};
use record::{BrokerId, LeaderEpoch, Offset, ProducerId, ReadCommittedFilter, TopicId};
use replication::Partition;
use replication::partition::{Fetch, ReadError, Visibility};
use storage::Slice;

use crate::channels::broker_channel::{BrokerChannel, Purpose};
use crate::error_codes;

pub(crate) const READ_COMMITTED: i8 = 1;

pub(crate) struct CommittedRead {
    pub topic: TopicId,
    pub partition: i32,
    pub leader_epoch: LeaderEpoch,
    pub from: Offset,
    /// The leader epoch of the record before `from`, if the leader is to check that it has that record.
    pub last_fetched_epoch: Option<LeaderEpoch>,
    pub bytes_max: usize,
}

#[derive(Default)]
pub(crate) struct Chunk {
    /// The last batch of each part may be truncated.
    pub parts: Vec<Bytes>,
    pub aborted: ReadCommittedFilter,
    pub last_stable_offset: Offset,
    /// Whether the log does not fit `last_fetched_epoch`.
    pub has_diverged: bool,
}

pub(crate) enum ReadFailure {
    Refused { code: i16 },
    Unreachable(CallError),
}

impl CommittedRead {
    /// Reads this broker's replica, without waiting for records.
    pub async fn local(&self, replica: &Partition) -> Result<Chunk, ReadFailure> {
        let fetch = Fetch {
            from: self.from,
            bytes_max: self.bytes_max,
            minimum_one: true,
            visibility: Visibility::Committed,
            leader_epoch: Some(self.leader_epoch),
            last_fetched_epoch: self.last_fetched_epoch,
        };
        let fetched = replica.read(&fetch).await?;

        let mut parts = Vec::new();
        for slice in fetched.slices {
            parts.push(match slice {
                Slice::Memory(bytes) => bytes,
                Slice::File(slice) => replica.read_cold(slice).await.map_err(ReadError::Log)?,
            });
        }
        Ok(Chunk {
            parts,
            aborted: fetched.aborted.iter().flatten().map(|it| (it.producer_id, it.first_offset)).collect(),
            last_stable_offset: fetched.last_stable_offset,
            has_diverged: fetched.diverging.is_some(),
        })
    }

    /// Fetches from another broker, which waits up to `wait` for records.
    pub async fn remote(
        &self,
        channel: &BrokerChannel,
        leader: BrokerId,
        purpose: Purpose,
        replica_id: i32,
        wait: Duration,
    ) -> Result<Chunk, ReadFailure> {
        let partitions = vec![FetchPartition {
            partition: self.partition,
            current_leader_epoch: self.leader_epoch.0,
            fetch_offset: self.from.0,
            last_fetched_epoch: self.last_fetched_epoch.map_or(-1, |epoch| epoch.0),
            partition_max_bytes: self.bytes_max as i32,
            ..Default::default()
        }];
        let request = FetchRequest {
            replica_id,
            max_wait_ms: wait.as_millis() as i32,
            min_bytes: 1,
            max_bytes: self.bytes_max as i32,
            isolation_level: READ_COMMITTED,
            topics: vec![FetchTopic { topic_id: Uuid(self.topic.0), partitions, ..Default::default() }],
            ..Default::default()
        };
        // Version 13 is the first that names a topic by its id.
        let response = channel.call(leader, purpose, &request, 13..=13).await.map_err(ReadFailure::Unreachable)?;

        let refused = |code| Err(ReadFailure::Refused { code });
        let data = match response.responses.into_iter().flat_map(|topic| topic.partitions).next() {
            None if response.error_code == 0 => return refused(ErrorCode::ThrottlingQuotaExceeded.code()),
            None => return refused(response.error_code),
            Some(data) if data.error_code != 0 => return refused(data.error_code),
            // Only a custom replica selector of Kafka sends a consumer without a rack to a follower.
            Some(data) if data.preferred_read_replica >= 0 => return refused(ErrorCode::ReplicaNotAvailable.code()),
            Some(data) => data,
        };

        let aborted = data.aborted_transactions.iter().flatten();
        Ok(Chunk {
            parts: match data.records {
                Some(Records::InMemory(bytes)) if !bytes.is_empty() => vec![bytes],
                _ => Vec::new(),
            },
            aborted: aborted.map(|it| (ProducerId(it.producer_id), Offset(it.first_offset))).collect(),
            last_stable_offset: Offset(data.last_stable_offset),
            has_diverged: data.diverging_epoch.end_offset >= 0,
        })
    }
}

impl From<ReadError> for ReadFailure {
    fn from(error: ReadError) -> Self {
        Self::Refused { code: error_codes::of_read(&error).code() }
    }
}
