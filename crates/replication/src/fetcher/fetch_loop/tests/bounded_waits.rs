//! Tests that nothing holds a fetcher for long: neither a removed replica, nor a log directory, nor a missed event.
use std::pin::pin;
use std::task::{Context, Waker};

use env::sim::disk::{Call, Fault};

use super::super::super::truncation::{Asked, Repair};
use super::*;
use crate::partition::FollowerError;

impl Follower {
    /// Follows partition 0 in the first directory and partitions 1 and 2 in the second, whose disk then freezes.
    async fn with_frozen_disk(&self) -> (Vec<Arc<Partition>>, FetchSessionHandler) {
        let (mut partitions, mut session) = (Vec::new(), FetchSessionHandler::default());
        for (index, directory) in (0..).zip([&self.directory, &self.second_directory, &self.second_directory]) {
            partitions.push(self.create_in(directory, index, Durability::Flush, IN_ISR).await);
        }
        assert_eq!(self.next(&mut session), "0@0 1@0 2@0");
        self.second_disk.freeze_disk();
        (partitions, session)
    }

    /// Like [`Self::next`], after the fetcher's waits, which must be short.
    async fn next_after_waits(&self, session: &mut FetchSessionHandler) -> String {
        let began = self.world.now();
        self.in_sync.next_plan(&mut CatchUpQueue::default()).await;
        assert!(self.world.now().since(began) < SECOND / 5, "the fetcher has waited for too long");
        self.next(session)
    }

    fn notices(&self) -> Vec<String> {
        let by_leader = env::sync::Mutex::new([(LEADER, self.in_sync.lanes.clone())].into());
        Fetchers { common: self.in_sync.common.clone(), by_leader, in_sync_count: 1.into() }.progress_notices()
    }
}

fn asked(partition: &Arc<Partition>) -> Asked {
    Asked { partition: partition.clone(), position: partition.position(EPOCH).unwrap() }
}

/// The metadata task removes the replica after the fetcher has planned to wait for it, and before it has registered.
#[test]
fn no_sync_is_awaited_for_a_replica_that_was_removed_before_the_wait_began() {
    with_follower(|follower| async move {
        let (partitions, _) = follower.with_frozen_disk().await;
        follower.append(&partitions[1]).await;
        let unsafe_ends = follower.in_sync.plan_in_sync(false).unsafe_ends;
        assert_eq!(unsafe_ends.len(), 1);
        partitions[1].relink(std::sync::Weak::new());
        partitions[1].follow(None, EPOCH);
        drop(follower.second_directory.delete_log(&partitions[1].log()));
        let wait = pin!(follower.in_sync.await_syncs(&unsafe_ends));
        assert!(wait.poll(&mut Context::from_waker(Waker::noop())).is_ready());
    });
}

/// The fetcher reads a position, and only then asks whether it is durable.
#[test]
fn an_offset_is_not_durable_because_its_directory_has_failed_since_the_position_was_read() {
    with_follower(|follower| async move {
        let partition = follower.create(0, Durability::Flush, IN_ISR).await;
        follower.host.disk().inject(Fault::input_output(Call::SyncData));
        let end = follower.append(&partition).await;
        assert!(partition.is_offline());
        assert!(!partition.is_safe_up_to(end) && !partition.awaits_sync(end));
    });
}

#[test]
fn only_the_partitions_of_a_stuck_directory_leave_the_session_and_they_return_with_the_disk() {
    with_follower(|follower| async move {
        let (partitions, mut session) = follower.with_frozen_disk().await;
        follower.append(&partitions[1]).await;
        follower.append(&partitions[0]).await;
        assert_eq!(follower.next_after_waits(&mut session).await, "0@1 -1");
        assert_eq!(follower.notices(), [""; 0]);
        follower.world.sleep(SECOND * 2).await;
        follower.append(&partitions[0]).await;
        assert_eq!(follower.next_after_waits(&mut session).await, "0@2 -2");
        assert!(follower.notices()[0].starts_with("the followers in /second have stopped"), "{:?}", follower.notices());
        follower.second_disk.thaw_disk();
        follower.world.sleep(SECOND / 2).await;
        assert_eq!(follower.next_after_waits(&mut session).await, "1@1 2@0");
        assert_eq!(follower.notices(), [""; 0]);
    });
}

#[test]
fn records_are_dropped_if_a_stuck_directory_has_no_buffer_space_for_them() {
    with_follower(|follower| async move {
        let (partitions, mut session) = follower.with_frozen_disk().await;
        follower.append(&partitions[1]).await;
        let records = bytes::Bytes::from(vec![0; follower.second_directory.memory_bytes_max()]);
        let began = follower.world.now();
        for partition in [&partitions[2]; 3] {
            let appended = follower.in_sync.append_records(partition, asked(partition).position, records.clone()).await;
            assert!(matches!(appended, Err(FollowerError::SlowDirectory)), "{appended:?}");
        }
        assert!(follower.world.now().since(began) < SECOND / 5, "only the first append waits");
        assert_eq!(follower.next_after_waits(&mut session).await, "-1");
    });
}

#[test]
fn a_truncation_on_a_stuck_disk_goes_on_without_the_fetcher() {
    with_follower(|follower| async move {
        let (partitions, mut session) = follower.with_frozen_disk().await;
        let resets = partitions[..2].iter().map(|partition| (asked(partition), Repair::Reset { start: Offset(100) }));
        follower.in_sync.repair(resets.collect()).await;
        follower.in_sync.lanes.mark_changed((TOPIC, 1));
        assert_eq!(follower.next_after_waits(&mut session).await, "0@100 -1");
        follower.world.sleep(SECOND * 31).await;
        assert!(follower.notices()[0].starts_with("the follower of letters-1 has"), "{:?}", follower.notices());
        follower.second_disk.thaw_disk();
        follower.world.sleep(SECOND).await;
        assert_eq!(follower.next(&mut session), "1@100");
    });
}

#[test]
fn a_partition_whose_event_was_missed_returns_to_the_session() {
    with_follower(|follower| async move {
        let (_partitions, mut session) = follower.with_session().await;
        assert_eq!(follower.next_after_waits(&mut session).await, "");
        follower.in_sync.partitions().set_position((TOPIC, 1), None);
        assert_eq!(follower.next_after_waits(&mut session).await, "-1");
        follower.world.sleep(SECOND * 10).await;
        assert_eq!(follower.next_after_waits(&mut session).await, "1@0");
    });
}

#[test]
fn only_a_failure_that_lasts_is_shown_and_only_until_the_partition_is_served() {
    with_follower(|follower| async move {
        let (partitions, _) = follower.with_session().await;
        follower.in_sync.delay_for(&asked(&partitions[0]), "an error of a failover");
        for _ in 0..4 {
            assert_eq!(follower.notices().len(), 0);
            follower.world.sleep(SECOND * 10).await;
            follower.in_sync.await_new_epoch(&asked(&partitions[2]));
        }
        let notices = follower.notices();
        assert!(notices.len() == 1 && notices[0].starts_with("the follower of letters-2 has made no"), "{notices:?}");
        follower.in_sync.partitions().answered((TOPIC, 2), EPOCH);
        assert_eq!(follower.notices(), [""; 0]);
    });
}
