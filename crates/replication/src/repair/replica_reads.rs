//! Serves the batches of this broker's replica to a replica that repairs a faulty range. It says that it lacks records
//! only if that is certain, since the operator may then give them up.
use std::sync::Arc;
use std::time::Duration;

use private_api::repair::{ReadReplica, ReplicaChunk, ReplicaRead};
use record::{LeaderEpoch, Offset, TopicId};
use storage::{Log, LogChunk, ReadError};

use crate::damaged_replicas::is_damaged;
use crate::{Partition, Replicas};

/// A follower has not diverged if its leader has accepted a Fetch within this time.
const SILENCE_MAX: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(20);
const NOT_COMPARED: &str = "has not yet compared its log with a leader's";
/// A leader gives this cause for offsets below its log start offset. Other brokers compare the text.
pub(crate) const HAS_DELETED: &str = "has deleted these records, and this replica will follow";

impl Replicas {
    pub async fn read_replica(&self, query: &ReadReplica) -> ReplicaRead {
        let clock = &self.repairs().clock;
        tokio::select! { biased;
            read = self.read_any_log(query) => read,
            () = clock.sleep_until(clock.now() + READ_TIMEOUT) => unavailable("waits for its disk"),
        }
    }

    async fn read_any_log(&self, query: &ReadReplica) -> ReplicaRead {
        let (id, node) = ((TopicId(query.topic_id), query.partition), self.node_and_epoch().0);
        let is_elsewhere = self.image().topics.partition(id).is_some_and(|it| !it.replicas.contains(&node));
        let read = match self.served(id).filter(|partition| !partition.is_offline()) {
            Some(partition) => self.read_partition(&partition, query).await,
            None if is_elsewhere => ReplicaRead::Lacking { end: i64::MAX },
            None => unavailable("has its replica offline"),
        };
        let ReplicaRead::Lacking { end } = read else { return read };
        self.read_strays(query, end).await
    }

    /// Reads the strays that are kept for a repair. The leader epochs of their batches show whether they have diverged.
    pub(super) async fn read_strays(&self, query: &ReadReplica, mut lacking_end: i64) -> ReplicaRead {
        let strays = self.kept_logs((TopicId(query.topic_id), query.partition));
        for log in strays.into_iter().filter(|log| has_common_record(log, query)) {
            match self.read_stray(&log, query).await {
                ReplicaRead::Lacking { end } => lacking_end = lacking_end.min(end),
                read => return read,
            }
        }
        ReplicaRead::Lacking { end: lacking_end }
    }

    /// No repair verifies a stray, so nothing else would end the I/O errors of a bad block.
    async fn read_stray(&self, log: &Arc<Log>, query: &ReadReplica) -> ReplicaRead {
        let from = Offset(query.offset);
        let error = match read_log(log, from, true).await {
            Ok(read) => return read,
            Err(error) => error,
        };

        let searches = &self.repairs().bad_block_searches;
        if let Some(runs) = matches!(error, ReadError::Io(_)).then(|| searches.request(log, from)).flatten() {
            match runs.read_chunk(from).await {
                Ok(Ok(chunk)) => return ReplicaRead::Found(encode(chunk)),
                Ok(Err(ReadError::Faulty { range, .. })) if query.skips_bad_blocks => {
                    return ReplicaRead::Lacking { end: range.end.0 };
                }
                Ok(Err(ReadError::Faulty { .. })) => {}
                Ok(Err(_)) | Err(_) => searches.discard(&runs),
            }
        }
        unavailable(&format!("cannot read an old log: {error}"))
    }

    async fn read_partition(&self, partition: &Partition, query: &ReadReplica) -> ReplicaRead {
        let (log, from) = (partition.log(), Offset(query.offset));
        if partition.is_leader() && from < log.ends().tiered_start {
            return unavailable(HAS_DELETED);
        }

        let is_current = partition.is_leader() || self.has_heard_from_leader(partition, SILENCE_MAX);
        let read = read_log(&log, from, is_current).await;
        let read = read.unwrap_or_else(|error| unavailable(&format!("cannot read its replica: {error}")));
        let end = match read {
            ReplicaRead::Found(_) if !is_current && !has_common_record(&log, query) => {
                return unavailable(NOT_COMPARED);
            }
            ReplicaRead::Found(chunk) => {
                return ReplicaRead::Found(ReplicaChunk { is_replica_intact: !is_damaged(partition), ..chunk });
            }
            ReplicaRead::Unavailable(_) => return read,
            ReplicaRead::Lacking { end } => end,
        };

        // The operator may have put a file back since the range was found faulty.
        let Some(segment) = log.damaged_segments().into_iter().find(|it| it.offsets().contains(&from)) else {
            let is_in_log = (log.ends().log_start..log.ends().log_end).contains(&from);
            return if is_in_log { unavailable("is changing its log") } else { read };
        };
        let version = segment.file_version_later().await.ok();
        if version != Some(self.repairs().verified_file(&segment)) || !log.is_faulty_at(from) {
            let cause = self.repairs().failure(&segment).map(|cause| format!(", since {cause}")).unwrap_or_default();
            return unavailable(&format!("has yet to verify its own file{cause}"));
        }

        let end = end.min(segment.offsets().end.0);
        if self.repairs().is_file_refused(&segment) {
            return ReplicaRead::Lacking { end };
        }
        match log.read_unrecorded_tail(from).await {
            Ok(Ok(None)) => ReplicaRead::Lacking { end },
            Ok(Ok(Some(tail))) if tail.offsets.start > from => {
                ReplicaRead::Lacking { end: end.min(tail.offsets.start.0) }
            }
            Ok(Ok(Some(tail))) if is_current => ReplicaRead::Found(encode(tail)),
            Ok(Ok(Some(_))) => unavailable(NOT_COMPARED),
            Ok(Err(_)) | Err(_) => unavailable("cannot read the end of its own file"),
        }
    }
}

/// Two logs with the same leader epoch at an offset agree below it.
fn has_common_record(log: &Log, query: &ReadReplica) -> bool {
    query.earliest_epoch.is_none_or(|(epoch, start)| {
        Offset(start) < log.ends().log_end && log.epoch_at(Offset(start)) == Some(LeaderEpoch(epoch))
    })
}

/// A log that is not known to be current may have diverged above its high watermark.
async fn read_log(log: &Arc<Log>, from: Offset, is_current: bool) -> Result<ReplicaRead, ReadError> {
    let ends = log.ends();
    if from < ends.log_start {
        return Ok(ReplicaRead::Lacking { end: ends.log_start.0 });
    }
    if from >= ends.log_end {
        return Ok(ReplicaRead::Lacking { end: i64::MAX });
    }

    let up_to = if is_current { ends.log_end } else { log.high_watermark_learned() };
    Ok(match log.read_chunk(from..up_to.max(from.next())).await.unwrap_or(Err(ReadError::Offline)) {
        Err(ReadError::Faulty { range, .. }) if log.may_restore(&(from..range.end)) => {
            unavailable("has yet to restore a removed segment from its open file")
        }
        Err(ReadError::Faulty { range, .. }) => ReplicaRead::Lacking { end: range.end.0 },
        _ if from >= up_to => unavailable(NOT_COMPARED),
        Ok(chunk) => ReplicaRead::Found(encode(chunk)),
        Err(ReadError::Cold | ReadError::OutOfRange { .. }) => unavailable("is changing its log"),
        Err(error) => return Err(error),
    })
}

fn unavailable(cause: &str) -> ReplicaRead {
    ReplicaRead::Unavailable(cause.to_owned())
}

fn encode(chunk: LogChunk) -> ReplicaChunk {
    ReplicaChunk {
        end: chunk.offsets.end.0,
        batches: chunk.batches.into(),
        uncommitted: chunk.uncommitted.iter().map(|it| [it.producer_id.0, it.first_offset.0, it.marker.0]).collect(),
        compacted_end: chunk.compacted_end.0,
        compacted_epoch: chunk.compacted_epoch.map(|epoch| epoch.0),
        removal_horizon: chunk.removal_horizon.0,
        is_replica_intact: false,
    }
}
