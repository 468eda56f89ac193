//! DeleteRecords: advances the log start offset, and waits until the followers have done the same.
use std::pin::pin;
use std::sync::Arc;

use env::{Clock, Instant};
use record::{BrokerId, Offset};

use super::{Partition, ReadError, Role};
use crate::purgatory::{DelayedRequest, WaitCondition};

#[derive(Debug)]
pub enum DeleteRecordsError {
    Log(storage::LogStartError),
    NotLeader,
    OutOfRange { high_watermark: Offset },
}

impl Partition {
    /// Waits until the low watermark reaches `offset`, or until the deadline. Returns the low watermark, or `None` if
    /// this broker is no longer the leader.
    pub async fn until_deleted(&self, offset: Offset, clock: &dyn Clock, deadline: Instant) -> Option<Offset> {
        loop {
            let waiting = DelayedRequest::new(1);
            let _registration = self.register(WaitCondition::Deleted(offset), &waiting);
            let log_start = self.ends(None).ok()?.log_start;
            let low_watermark = match &*self.role.lock() {
                Role::Leader(leader) => leader.low_watermark(log_start),
                Role::Follower(_) => return None,
            };
            if low_watermark >= offset || clock.now() >= deadline {
                return Some(low_watermark);
            }
            waiting.until(clock, deadline).await;
        }
    }

    /// A follower in the ISR that is not known to have deleted the records below `offset`, if this broker leads.
    pub(crate) fn in_sync_follower_below(&self, offset: Offset) -> Option<BrokerId> {
        match &*self.role.lock() {
            Role::Leader(leader) => leader.in_sync_follower_below(offset),
            Role::Follower(_) => None,
        }
    }

    /// Deletes the records below `offset` on this replica, and returns the new log start offset.
    pub async fn delete_records(&self, offset: Offset) -> Result<Offset, DeleteRecordsError> {
        loop {
            let ends = self.ends(None).map_err(|error| match error {
                ReadError::Log(_) => DeleteRecordsError::Log(storage::LogStartError::Offline),
                _ => DeleteRecordsError::NotLeader,
            })?;
            if offset > ends.high_watermark {
                // A new leader's high watermark may still be below offsets that its predecessor has acknowledged.
                if offset <= ends.epoch_start {
                    return Err(DeleteRecordsError::NotLeader);
                }
                return Err(DeleteRecordsError::OutOfRange { high_watermark: ends.high_watermark });
            }
            let location = self.location();
            let moved = location.log.advance_log_start(offset).await;
            // The log tells its listener only later, and the client's next Fetch must already see the new offset.
            self.watch.changed();
            let mut room = pin!(location.directory.capacity_changed().notified());
            room.as_mut().enable();
            if self.is_paused() && !location.directory.is_offline() {
                // A future replica is being promoted and may have missed the new log start offset, so retry afterwards.
                room.await;
            } else if Arc::ptr_eq(&location, &self.location.load()) {
                return moved.unwrap_or(Err(storage::LogStartError::Offline)).map_err(DeleteRecordsError::Log);
            }
        }
    }
}
