//! Handles a Fetch response on a follower: appends records, truncates diverging logs, and backs off after errors. This
//! corresponds to Kafka's `AbstractFetcherThread.processFetchRequest`.
use std::sync::Arc;

use client::{Attempt, CallError, Connection, Response};
use protocol::ErrorCode;
use protocol::fetch_request::FetchRequest;
use protocol::fetch_response::PartitionDataView;
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use record::{BrokerId, LeaderEpoch, Offset, Timestamp, TopicId};

use super::fetch_loop::FetchPlan;
use super::lag::Progress;
use super::session::FetchSessionHandler;
use super::{BACKOFF_MIN, Fetcher, Lane, PartitionKey};
use crate::Partition;
use crate::catch_up::{Side, tagged_field};
use crate::partition::{FetchPosition, FollowerError};

/// The special timestamps of ListOffsets. For a follower they return the leader's log end offset and log start offset.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

impl Fetcher {
    pub(super) async fn handle_response(
        &self,
        connection: &Connection,
        attempt: &Attempt,
        session: &mut FetchSessionHandler,
        plan: &FetchPlan,
        response: &Response<FetchRequest>,
    ) -> Result<(), CallError> {
        let answer = response.view()?;
        match ErrorCode::from_code(answer.error_code) {
            Some(ErrorCode::None) => session.answered(answer.session_id),
            Some(ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch) => {
                session.forget();
                return Ok(()); // The fetch session is discarded, and a full Fetch request follows without a backoff.
            }
            error => {
                attempt.refused(error.unwrap_or(ErrorCode::UnknownServerError));
                session.forget();
                self.delay_all();
                return Ok(());
            }
        }
        self.partitions().responded_at = self.common.env.clock.now();
        let (mut diverging, mut out_of_range) = (Vec::new(), Vec::new());
        let (mut refusal, mut is_served) = (None, false);
        for topic in answer.responses {
            for data in topic.partitions {
                let key = (TopicId(topic.topic_id.0), data.partition_index);
                let Some(asked) = plan.positions.get(&key) else { continue };
                let Some(partition) = self.followed_in(key, asked.leader_epoch) else { continue };
                match ErrorCode::from_code(data.error_code) {
                    Some(ErrorCode::None) if data.diverging_epoch.epoch >= 0 => {
                        let end = (LeaderEpoch(data.diverging_epoch.epoch), Offset(data.diverging_epoch.end_offset));
                        diverging.push((key, partition, *asked, end));
                    }
                    Some(ErrorCode::None) => match self.append(&partition, asked, &data, response, plan).await {
                        Ok(end) => self.note_progress(key, asked, end, &data),
                        Err(error) => self.failed(key, &partition, asked, &error),
                    },
                    Some(ErrorCode::OffsetOutOfRange) => out_of_range.push((key, partition, *asked)),
                    // The leader epoch is fenced, so fetching resumes only when the metadata brings a newer one.
                    Some(ErrorCode::FencedLeaderEpoch) => self.give_up(key, asked.leader_epoch),
                    error => {
                        tracing::debug!(partition = %partition.name(), ?error, "the leader has returned a fetch error; backing off");
                        self.delay(key, asked.leader_epoch);
                        refusal = Some(error.unwrap_or(ErrorCode::UnknownServerError));
                    }
                }
                is_served |= data.error_code == 0;
            }
        }
        match refusal {
            Some(error) if !is_served => attempt.refused(error),
            _ => attempt.succeeded(),
        }
        for (key, partition, asked, (epoch, end)) in diverging {
            if let Err(error) = partition.truncate_to_leader(&asked, epoch, end).await {
                self.failed(key, &partition, &asked, &error);
            }
        }
        for (key, partition, asked) in out_of_range {
            if !self.handle_out_of_range(connection, &partition, &asked).await? {
                self.delay(key, asked.leader_epoch);
            }
        }
        Ok(())
    }

    fn followed_in(&self, key: PartitionKey, epoch: LeaderEpoch) -> Option<Arc<Partition>> {
        self.partitions().in_epoch(key, epoch).map(|followed| followed.partition.clone())
    }

    /// Appends the partition's records, if it has any, and returns the log end offset.
    async fn append(
        &self,
        partition: &Arc<Partition>,
        asked: &FetchPosition,
        data: &PartitionDataView<'_>,
        response: &Response<FetchRequest>,
        plan: &FetchPlan,
    ) -> Result<Offset, FollowerError> {
        let (clock, mut end) = (&*self.common.env.clock, asked.from);
        if let Some(records) = data.records.filter(|records| !records.is_empty()) {
            let writes = (self.lane == Lane::CatchUp).then_some(&self.common.catch_up_writes);
            if let Some(writes) = writes {
                writes.until_admitted(partition, records.len(), plan.bytes_max as usize, clock).await;
            }
            partition.wait_for_space(records.len()).await.map_err(FollowerError::of_no_space)?;
            let records = response.body().slice_ref(records);
            end = partition.append_fetched(asked, &records, Timestamp(clock.wall_ms())).await?;
            if let Some(writes) = writes {
                writes.appended(partition, end, records.len());
            }
        }
        partition.learn_from_leader(asked, Offset(data.high_watermark), Offset(data.log_start_offset));
        Ok(end)
    }

    /// Ends the partition's backoff, charges its records to the limits, and decides which fetcher is to have it next.
    fn note_progress(&self, key: PartitionKey, asked: &FetchPosition, end: Offset, data: &PartitionDataView<'_>) {
        let (common, mut partitions) = (&self.common, self.partitions());
        let Some(followed) = partitions.in_epoch(key, asked.leader_epoch) else { return };
        followed.backoff = BACKOFF_MIN;
        let standing = followed.standing;
        if standing.is_in_isr && !standing.is_listed {
            return;
        }
        let (limits, at) = (standing.limits(self.lane), common.env.clock.now());
        let (bytes, high_watermark) = (data.records.map_or(0, <[u8]>::len) as u64, Offset(data.high_watermark));
        common.limits.copied(Side::Follower, limits, bytes, at);
        if standing.is_in_isr {
            return;
        }
        if limits.is_behind && bytes > 0 {
            followed.cold.copied(&followed.partition, asked.from, bytes);
            if let Some(before) = followed.lag.served {
                let written = (high_watermark - before.high_watermark) as f64 * before.bytes_per_offset;
                common.limits.written(Side::Follower, limits, written as u64, before.at, at);
            }
        }
        let progress =
            Progress { from: asked.from, end, bytes, high_watermark, is_awaited: tagged_field::read(data), at };
        if followed.lag.update(&progress, self.lane, standing.is_throttled(common), common.lag_max) != self.lane {
            partitions.leaving.insert(key);
        }
    }

    fn failed(&self, key: PartitionKey, partition: &Partition, asked: &FetchPosition, error: &FollowerError) {
        match error {
            FollowerError::StaleResponse => {}
            FollowerError::Append(storage::AppendError::Paused)
            | FollowerError::OutOfSpace
            | FollowerError::Truncate(storage::TruncateError::Paused) => {
                self.delay(key, asked.leader_epoch);
            }
            // The log directory is closing for a shutdown, or has failed and has already logged the failure.
            FollowerError::Append(storage::AppendError::Offline)
            | FollowerError::Truncate(storage::TruncateError::Offline) => {
                self.delay(key, asked.leader_epoch);
            }
            error => {
                tracing::error!(
                    partition = %partition.name(), leader = self.leader.0, leader_epoch = asked.leader_epoch.0, %error,
                    "this replica cannot apply its leader's fetch response"
                );
                self.delay(key, asked.leader_epoch);
            }
        }
    }

    /// Handles OFFSET_OUT_OF_RANGE: truncates the log if it ends after the leader's, or resets it if it ends before the
    /// leader's log start offset. Returns whether the partition can be fetched again without a backoff.
    async fn handle_out_of_range(
        &self,
        connection: &Connection,
        partition: &Partition,
        asked: &FetchPosition,
    ) -> Result<bool, CallError> {
        let Some(leader_end) = self.offset_at(connection, partition, asked, LATEST).await? else { return Ok(false) };
        // After a metadata rollback this log may have epochs that the leader has not reached. The leader rejects every
        // fetch until the records of those epochs are truncated.
        if leader_end < asked.from || asked.last_epoch > Some(asked.leader_epoch) {
            let epoch = asked.last_epoch.unwrap_or(LeaderEpoch::NONE).min(asked.leader_epoch);
            return Ok(partition.truncate_to_leader(asked, epoch, leader_end).await.is_ok());
        }
        let Some(leader_start) = self.offset_at(connection, partition, asked, EARLIEST).await? else {
            return Ok(false);
        };
        if leader_start <= asked.from {
            return Ok(true); // The leader's log has changed meanwhile, and the offset is in range again.
        }
        tracing::info!(
            partition = %partition.name(), log_end = asked.from.0, log_start = leader_start.0,
            "resetting the log to the leader's log start offset, since the leader has deleted the earlier records"
        );
        Ok(partition.begin_at_leader_start(asked, leader_start).await.is_ok())
    }

    async fn offset_at(
        &self,
        connection: &Connection,
        partition: &Partition,
        asked: &FetchPosition,
        timestamp: i64,
    ) -> Result<Option<Offset>, CallError> {
        let name = partition.name();
        let request = offset_request(self.common.node, &name.topic, name.partition, asked.leader_epoch, timestamp);
        let version = self.common.cluster.load().metadata_version.list_offsets_version();
        let timeout = self.common.settings.request_timeout;
        let response = connection.call_within(&request, version..=version, timeout).await?;
        let found = response.topics.first().and_then(|topic| topic.partitions.first());
        Ok(found.filter(|found| found.error_code == 0 && found.offset >= 0).map(|found| Offset(found.offset)))
    }
}

pub(super) fn offset_request(
    node: BrokerId,
    topic: &str,
    partition_index: i32,
    epoch: LeaderEpoch,
    timestamp: i64,
) -> ListOffsetsRequest {
    let wanted =
        ListOffsetsPartition { partition_index, current_leader_epoch: epoch.0, timestamp, ..Default::default() };
    let topic = ListOffsetsTopic { name: topic.to_owned(), partitions: vec![wanted], ..Default::default() };
    ListOffsetsRequest { replica_id: node.0, topics: vec![topic], ..Default::default() }
}
