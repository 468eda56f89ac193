//! Lets a follower go on behind records that its leader cannot read. It appends the leader's placeholder, whose offsets
//! are a faulty range here too. It fetches again only once the controller knows that, or it could join the ISR as an
//! intact replica and complete a reassignment.
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use env::sync::Mutex;
use protocol::fetch_response::PartitionDataView;
use tokio::sync::Notify;

use super::removal_horizon::Obstacle;
use super::truncation::{Asked, Repair};
use super::{Fetcher, key_of};
use crate::Partition;
use crate::catch_up::tagged_field;

/// The followers with a faulty range that the controller does not know yet.
#[derive(Default)]
pub(crate) struct UnreportedRanges {
    waiting: Mutex<Vec<FetchHold>>,
    /// Those that are in a heartbeat which has had no response.
    in_flight: Mutex<Vec<FetchHold>>,
    added: Notify,
}

/// A partition is not fetched while one of these exists.
pub(super) struct FetchHold(Arc<Partition>);

/// An intact replica has this long to take over before a follower accepts a placeholder.
const FAILOVER_WAIT: Duration = Duration::from_secs(5);
/// That wait is repeated after this time, since the damage may be new.
const WAIT_AGAIN_AFTER: Duration = Duration::from_secs(60);

impl UnreportedRanges {
    pub fn begin_report(&self) {
        let waiting = std::mem::take(&mut *self.waiting.lock());
        self.in_flight.lock().extend(waiting);
    }

    pub fn end_report(&self) {
        // A hold takes a fetcher's lock when it ends, so it must outlive this lock.
        let reported = std::mem::take(&mut *self.in_flight.lock());
        drop(reported);
    }

    pub async fn added(&self) {
        self.added.notified().await;
    }
}

impl FetchHold {
    pub(super) fn of(partition: &Arc<Partition>) -> Self {
        partition.fetch_holds.fetch_add(1, Ordering::AcqRel);
        Self(partition.clone())
    }
}

impl Drop for FetchHold {
    fn drop(&mut self) {
        self.0.fetch_holds.fetch_sub(1, Ordering::AcqRel);
        self.0.position_changed();
    }
}

impl Fetcher {
    /// Handles CORRUPT_MESSAGE. A leader of Kafka or of an earlier release sends no placeholder. Returns what the log
    /// needs first if it is outdated.
    pub(super) async fn pass_faulty_range(&self, asked: &Asked, data: &PartitionDataView<'_>) -> Option<Repair> {
        let Asked { partition, position } = asked;
        let Some(placeholder) = tagged_field::read_placeholder(data).filter(|_| self.has_waited_for_failover(asked))
        else {
            self.delay_for(asked, format!("broker {} responds with CORRUPT_MESSAGE", self.leader));
            return None;
        };
        match self.may_append(asked, data) {
            Ok(()) => {}
            Err(Obstacle::Outdated(repair)) => return Some(repair),
            Err(Obstacle::Wait(reason)) => {
                self.delay_for(asked, reason);
                return None;
            }
        }

        let hold = FetchHold::of(partition);
        match self.append_records(partition, *position, placeholder).await {
            Ok(end) => tracing::warn!(
                partition = %partition.name(), leader = self.leader.0, from = position.from.0, to = end.0,
                "the leader cannot read these records, so this replica goes on behind them and marks them as faulty"
            ),
            Err(error) => self.failed(asked, &error),
        }
        self.common.unreported.waiting.lock().push(hold);
        self.common.unreported.added.notify_one();
        None
    }

    fn has_waited_for_failover(&self, Asked { partition, position }: &Asked) -> bool {
        let now = self.common.env.clock.now();
        let mut partitions = self.partitions();
        let Some(followed) = partitions.in_epoch(key_of(partition), position.leader_epoch) else { return false };
        followed.met_damage_at.take_if(|at| now >= *at + WAIT_AGAIN_AFTER);
        now >= *followed.met_damage_at.get_or_insert(now) + FAILOVER_WAIT
    }
}
