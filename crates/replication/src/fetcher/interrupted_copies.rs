//! Begins the copy of a compacted log again after an election that may have lost records. Such a copy lacks each value
//! that its source had compacted away, and until it has caught up also the record that superseded it. If the election has
//! lost that record, the new leader still has the value, and this replica would never get it.
//!
//! The log is emptied before its first Fetch in the new leader epoch, since that Fetch could bring it into the ISR. The ISR
//! first confirms its records, so the log stays readable for a repair as long as they are damaged there.
use std::sync::Arc;
use std::time::Duration;

use protocol::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use record::{Batches, LeaderEpoch, Offset};
use storage::outdated_logs::Verdict;

use super::faulty_ranges::FetchHold;
use super::removal_horizon::Obstacle;
use super::truncation::Asked;
use super::{Fetcher, key_of};
use crate::Partition;
use crate::partition::last_record_epoch;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Gives the log a durable copy epoch before it takes records from which compaction has removed some.
pub(super) fn mark_copy(Asked { partition, position }: &Asked, records: &[u8]) -> Result<(), Obstacle> {
    if partition.is_electable() {
        return Ok(());
    }

    let log = partition.log();
    let is_marked =
        !log.may_be_compacted() || !has_gap(position.from, records) || log.begin_copy_epoch(position.leader_epoch);
    is_marked.then_some(()).ok_or(Obstacle::Wait("the file removal-horizons is being written"))
}

fn has_gap(mut from: Offset, records: &[u8]) -> bool {
    Batches::new(records).map_while(Result::ok).any(|batch| {
        let start = std::mem::replace(&mut from, batch.next_offset()).min(batch.base_offset());
        i64::from(batch.record_count()) < batch.next_offset() - start
    })
}

impl Fetcher {
    /// Ends when the log is empty, or the partition has left this leader epoch.
    pub(super) async fn restart_copy(self, partition: Arc<Partition>, epoch: LeaderEpoch, _hold: FetchHold) {
        let clock = &self.common.env.clock;
        while partition.leader(self.common.node) == (Some(self.leader), epoch) && partition.has_interrupted_copy(epoch)
        {
            if let Some(position) = partition.position(epoch) {
                let asked = Asked { partition: partition.clone(), position };
                match self.try_restart_copy(&asked).await {
                    Ok(()) => return,
                    Err(reason) => self.note_failure(&asked, reason),
                }
            }
            clock.sleep_until(clock.now() + RETRY_INTERVAL).await;
        }
    }

    async fn try_restart_copy(&self, asked @ Asked { partition, position }: &Asked) -> Result<(), String> {
        let Some(last_epoch) = last_record_epoch(&partition.log()) else {
            partition.log().end_copy_epoch();
            return Ok(());
        };

        let (key, now) = (key_of(partition), self.common.env.clock.now());
        let verdict = self.common.confirmations.poll_below(key, position.leader_epoch, position.from, now);
        if verdict == Verdict::Keep {
            return Err("it must be copied again, and waits for the ISR to confirm its records".to_owned());
        }

        let (epoch, end) = self.end_of_epoch(asked, last_epoch).await.ok_or_else(|| {
            format!("it must be copied again, and broker {} does not answer OffsetForLeaderEpoch", self.leader)
        })?;
        let sets_aside = verdict == Verdict::Report || epoch != last_epoch || end < position.from;
        partition.restart_copy(position, sets_aside).await.map_err(|error| error.to_string())?;

        tracing::warn!(
            partition = %partition.name(), log_end = position.from.0, sets_aside,
            "this replica is emptied and copied again, since it was catching up with a compacted log before an election \
             that may have lost records"
        );
        Ok(())
    }

    /// Returns the leader's last epoch up to `epoch`, and the offset at which that ends.
    async fn end_of_epoch(&self, asked: &Asked, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let name = asked.partition.name();
        let wanted = OffsetForLeaderPartition {
            partition: name.partition,
            current_leader_epoch: asked.position.leader_epoch.0,
            leader_epoch: epoch.0,
            ..Default::default()
        };
        let topic =
            OffsetForLeaderTopic { topic: name.topic.to_string(), partitions: vec![wanted], ..Default::default() };
        let request =
            OffsetForLeaderEpochRequest { replica_id: self.common.node.0, topics: vec![topic], ..Default::default() };

        let connection = self.connect_as("-epochs").await?;
        let response = connection.call_within(&request, 3..=4, self.common.settings.request_timeout).await.ok()?;
        let found = response.topics.first()?.partitions.first().filter(|found| found.error_code == 0)?;
        Some((LeaderEpoch(found.leader_epoch), Offset(found.end_offset)))
    }
}
