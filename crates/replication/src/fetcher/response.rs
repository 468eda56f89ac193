//! Handles a Fetch response on a follower: appends records, truncates diverging logs, and backs off after errors. This
//! corresponds to Kafka's `AbstractFetcherThread.processFetchRequest`.
use std::sync::Arc;

use bytes::Bytes;
use connections::{Attempt, CallError, Connection, Response};
use protocol::ErrorCode;
use protocol::fetch_request::FetchRequest;
use protocol::fetch_response::PartitionDataView;
use record::{LeaderEpoch, Offset, Timestamp, TopicId};

use super::interrupted_copies::mark_copy;
use super::lag::Progress;
use super::plan::FetchPlan;
use super::removal_horizon::Obstacle;
use super::session::FetchSessionHandler;
use super::slow_directories::Awaited;
use super::truncation::{Asked, Repair};
use super::{Fetcher, Lane, PartitionKey, key_of};
use crate::Partition;
use crate::catch_up::{Side, tagged_field};
use crate::partition::{FetchPosition, FollowerError};

impl Asked {
    /// Takes over the leader's log start offset on a full disk, where the rest of the response may have to wait for the
    /// space that this frees.
    fn follow_deletions(&self, data: &PartitionDataView<'_>) {
        let diverging = &data.diverging_epoch;
        let diverging = (diverging.epoch >= 0).then_some((LeaderEpoch(diverging.epoch), Offset(diverging.end_offset)));
        self.partition.follow_log_start(&self.position, Offset(data.log_start_offset), diverging);
    }
}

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
        self.note_response();
        let (mut repairs, mut out_of_range) = (Vec::new(), Vec::new());
        let (mut refusal, mut is_served) = (None, false);
        for topic in answer.responses {
            for data in topic.partitions {
                let key = (TopicId(topic.topic_id.0), data.partition_index);
                let Some(asked) = self.asked(key, plan) else { continue };
                if data.error_code == 0 && asked.partition.is_short_of_space() {
                    asked.follow_deletions(&data);
                }
                match ErrorCode::from_code(data.error_code) {
                    Some(ErrorCode::None) if data.diverging_epoch.epoch >= 0 => {
                        let (epoch, end) = (data.diverging_epoch.epoch, data.diverging_epoch.end_offset);
                        self.partitions().mark_unanswered(key);
                        repairs.push((asked, Repair::Truncate { epoch: LeaderEpoch(epoch), end: Offset(end) }));
                    }
                    Some(ErrorCode::None) if self.may_skip_records(&asked, Offset(data.high_watermark)) => {
                        self.ask_for_start(asked)
                    }
                    Some(ErrorCode::None) if self.has_missed_trim(key, &asked, Offset(data.log_start_offset)) => {
                        self.partitions().mark_unanswered(key);
                        repairs.push((asked, Repair::Reset { start: Offset(data.log_start_offset) }));
                    }
                    Some(ErrorCode::OffsetMovedToTieredStorage) => self.ask_for_start(asked),
                    Some(ErrorCode::None) => match self.may_append(&asked, &data) {
                        Ok(()) => match self.append(&asked, &data, response, plan).await {
                            Ok(end) => self.note_progress(key, &asked.position, end, &data),
                            Err(error) => match asked.partition.note_hidden_divergence(&asked.position, &error) {
                                Some((epoch, end)) => {
                                    self.partitions().mark_unanswered(key);
                                    repairs.push((asked, Repair::Truncate { epoch, end }));
                                }
                                None => self.failed(&asked, &error),
                            },
                        },
                        Err(Obstacle::Outdated(repair)) => repairs.push((asked, repair)),
                        Err(Obstacle::Wait(reason)) => self.delay_for(&asked, reason),
                    },
                    Some(ErrorCode::CorruptMessage) => {
                        let repair = Box::pin(self.pass_faulty_range(&asked, &data)).await;
                        repairs.extend(repair.map(|repair| (asked, repair)));
                    }
                    Some(ErrorCode::OffsetOutOfRange) => out_of_range.push(asked),
                    Some(ErrorCode::FencedLeaderEpoch) => self.await_new_epoch(&asked),
                    error => {
                        tracing::debug!(partition = %asked.partition.name(), ?error, "the leader has returned a fetch error; backing off");
                        let error = error.unwrap_or(ErrorCode::UnknownServerError);
                        self.delay_for(&asked, format!("broker {} responds with {error}", self.leader));
                        refusal = Some(error);
                    }
                }
                is_served |= data.error_code == 0;
            }
        }
        match refusal {
            Some(error) if !is_served => attempt.refused(error),
            _ => attempt.succeeded(),
        }
        // A session names an idle partition's high watermark only once, and may have done so with a diverging epoch or in
        // an earlier leader epoch. Only a full Fetch gets it again, and without it the follower serves no consumer.
        if self.partitions().has_omitted_unanswered() {
            session.forget();
        }
        if repairs.is_empty() && out_of_range.is_empty() {
            return Ok(());
        }

        // These rare paths are boxed to keep the future of a fetcher small.
        Box::pin(self.repair(repairs)).await;
        Box::pin(self.handle_out_of_range(connection, out_of_range)).await
    }

    fn note_response(&self) {
        let mut partitions = self.partitions();
        partitions.responded_at = Some(self.common.env.clock.now());
        partitions.backoff.succeeded();
    }

    /// Returns what the request has asked of a partition, unless that has left the lane or its leader epoch since. Whatever
    /// the response does to the partition, the next plan looks at it.
    fn asked(&self, key: PartitionKey, plan: &FetchPlan) -> Option<Asked> {
        let mut partitions = self.partitions();
        let followed = partitions.followed.get(&key)?;
        let position = match self.lane {
            Lane::InSync => followed.position()?,
            Lane::CatchUp => *plan.positions.get(&key).filter(|position| position.leader_epoch == followed.epoch)?,
        };
        let asked = Asked { partition: followed.partition.clone(), position };
        if self.lane == Lane::InSync {
            partitions.mark_changed(key);
        }
        Some(asked)
    }

    /// Whether a restore would let this log keep records below the leader's start, which that has not checked for
    /// divergence. The leader refuses such a Fetch only once it knows of the restore too.
    fn has_missed_trim(&self, key: PartitionKey, Asked { partition, position }: &Asked, leader_start: Offset) -> bool {
        position.from == leader_start
            && partition.is_restoring()
            && partition.log().ends().log_start < leader_start
            && self.partitions().in_epoch(key, position.leader_epoch).is_some_and(|it| !it.standing.is_in_isr)
    }

    pub(super) fn may_append(&self, asked: &Asked, data: &PartitionDataView<'_>) -> Result<(), Obstacle> {
        if let Some(horizon) = tagged_field::read_horizon(data) {
            self.check_horizon(asked, &horizon, Offset(data.log_start_offset), Offset(data.high_watermark))?;
        }
        mark_copy(asked, data.records.unwrap_or_default())
    }

    /// Appends the partition's records, if it has any, and returns the log end offset.
    async fn append(
        &self,
        asked_partition @ Asked { partition, position: asked }: &Asked,
        data: &PartitionDataView<'_>,
        response: &Response<FetchRequest>,
        plan: &FetchPlan,
    ) -> Result<Offset, FollowerError> {
        let mut end = asked.from;
        if let Some(records) = data.records.filter(|records| !records.is_empty()) {
            if partition.is_disk_full() && !partition.follows_on_full_disk(records.len()) {
                return Err(FollowerError::OutOfSpace);
            }
            if partition.follow_start_within_batch(asked, Offset(data.log_start_offset), records) {
                return Err(FollowerError::StartWithinBatch);
            }
            if !partition.log().has_memory_to_copy(records) {
                // The leader's deletions may free that memory.
                asked_partition.follow_deletions(data);
                return Err(FollowerError::OutOfMemory);
            }
            let writes = (self.lane == Lane::CatchUp).then_some(&self.common.catch_up_writes);
            if let Some(writes) = writes
                && !writes.admits(self, partition, records.len(), plan.bytes_max as usize).await
            {
                return Err(FollowerError::SlowDirectory);
            }
            if data.high_watermark > asked.from.0 {
                partition.log().note_catch_up_to(Offset(data.high_watermark));
            }
            end = self.append_records(partition, *asked, response.body().slice_ref(records)).await?;
            if let Some(writes) = writes {
                writes.appended(partition, end, records.len());
            }
        }
        partition.learn_from_leader(asked, Offset(data.high_watermark), Offset(data.log_start_offset));
        Ok(end)
    }

    /// Appends once the log directory has buffer space. If that takes too long, the records are fetched again later.
    pub(super) async fn append_records(
        &self,
        partition: &Arc<Partition>,
        asked: FetchPosition,
        records: Bytes,
    ) -> Result<Offset, FollowerError> {
        let bytes = records.len();
        if !partition.follows_on_full_disk(bytes) {
            let has_to_wait = !partition.directory().admits(bytes);
            let Some(space) = self.await_directory(partition, partition.wait_for_space(bytes)).await else {
                let directory = partition.directory();
                let commits = directory.activity().commits;
                self.note_slow(directory, Awaited::BufferSpace { bytes, commits });
                return Err(FollowerError::SlowDirectory);
            };
            space.map_err(FollowerError::of_no_space)?;
            if has_to_wait {
                env::yield_now().await; // A committer may have ended the wait, and the appends are too long for its thread.
            }
        }
        let now = Timestamp(self.common.env.clock.wall_ms());
        if asked.log_start < asked.from {
            match partition.append_behind(&asked, &records, now) {
                // A tiered log may be empty above its start.
                Err(FollowerError::Append(storage::AppendError::NotContiguous { .. })) => {}
                appended => return appended,
            }
        }
        // An empty log may have to be reset first, which waits for the disk.
        let owned = partition.clone();
        let append = async move {
            let appended = owned.append_fetched(&asked, &records, now).await;
            owned.position_changed();
            appended
        };
        self.await_or_detach(partition, append).await.unwrap_or(Err(FollowerError::SlowDirectory))
    }

    /// Ends the partition's backoff, charges its records to the limits, and decides which fetcher is to have it next.
    fn note_progress(&self, key: PartitionKey, asked: &FetchPosition, end: Offset, data: &PartitionDataView<'_>) {
        let (common, mut partitions) = (&self.common, self.partitions());
        let Some(followed) = partitions.answered(key, asked.leader_epoch) else { return };
        followed.backoff.succeeded();
        let standing = followed.standing;
        if standing.is_in_isr && !standing.is_listed {
            return;
        }
        let (limits, at) = (standing.limits(self.lane), common.env.clock.now());
        let (bytes, high_watermark) = (data.records.map_or(0, <[u8]>::len) as u64, Offset(data.high_watermark));
        common.limits.copied(Side::Follower, limits, bytes, at);
        let Some(lag) = &mut followed.lag else { return };
        if limits.is_behind && bytes > 0 {
            lag.cold.copied(&followed.partition, asked.from, bytes);
            if let Some(before) = lag.served {
                let written = (high_watermark - before.high_watermark) as f64 * before.bytes_per_offset;
                common.limits.written(Side::Follower, limits, written as u64, before.at, at);
            }
        }
        let progress = Progress {
            from: asked.from,
            end,
            bytes,
            high_watermark,
            is_awaited: tagged_field::read_is_awaited(data),
            at,
        };
        if lag.update(&progress, self.lane, standing.is_throttled(common), common.lag_max) != self.lane {
            partitions.leaving.insert(key);
        }
    }

    pub(super) fn failed(&self, failed: &Asked, error: &FollowerError) {
        let Asked { partition, position: asked } = failed;
        let key = key_of(partition);
        match error {
            FollowerError::StaleResponse => {}
            // The replica has been removed since the request.
            FollowerError::Append(storage::AppendError::Deleted)
            | FollowerError::Truncate(storage::TruncateError::Deleted) => self.delay(key, asked.leader_epoch),
            FollowerError::Append(storage::AppendError::Paused | storage::AppendError::UnknownEnd { .. })
            | FollowerError::OutOfMemory
            | FollowerError::OutOfSpace
            | FollowerError::SlowDirectory
            | FollowerError::StartWithinBatch
            | FollowerError::Truncate(storage::TruncateError::Paused) => self.delay_for(failed, error),
            // The log directory is closing for a shutdown, or has failed and has already logged the failure.
            FollowerError::Append(storage::AppendError::Offline)
            | FollowerError::Truncate(storage::TruncateError::Offline) => {
                self.delay(key, asked.leader_epoch);
            }
            FollowerError::OldMessageFormat { magic } => {
                self.common.old_formats.note(partition, asked.from, *magic);
                self.delay(key, asked.leader_epoch);
            }
            // The leader has changed since the request (KAFKA-18723), which this broker's metadata is about to show.
            FollowerError::LaterEpoch(_) => {
                tracing::warn!(partition = %partition.name(), leader = self.leader.0, %error, "a fetch response is discarded");
                self.delay_for(failed, error);
            }
            error => {
                tracing::error!(
                    partition = %partition.name(), leader = self.leader.0, leader_epoch = asked.leader_epoch.0, %error,
                    "this replica cannot apply its leader's fetch response"
                );
                self.delay_for(failed, error);
            }
        }
    }
}
