//! Tests of what the two fetchers request and wait for, on a simulated disk.
mod bounded_waits;

use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use env::sim::{Host, Settings, World, simulate};
use metadata::MetadataVersion;
use protocol::Message;
use record::{BatchBuilder, LeaderEpoch, Offset, Timestamp, TopicId, TopicPartition};
use storage::batch_validation::Rules;
use storage::{ConfiguredDir, Durability, Identity, LogConfig, LogDir, LogDirs};

use super::super::plan::SYNC_POLL;
use super::super::truncation::offsets_request;
use super::super::{BACKOFF_MIN, Fetchers, Standing};
use super::*;
use crate::catch_up::ReplicationLimits;
use crate::partition::FetchPosition;
use crate::{Partition, ReplicationSettings};

const LEADER: BrokerId = BrokerId(2);
const EPOCH: LeaderEpoch = LeaderEpoch(3);
const TOPIC: TopicId = TopicId([7; 16]);
const SECOND: Duration = Duration::from_secs(1);
const IN_ISR: Standing = Standing {
    is_in_isr: true,
    is_adding: false,
    spare_replicas: 0,
    lacks_replica: false,
    may_be_last_copy: false,
    is_listed: false,
    is_leader_listed: false,
    is_tiered: false,
};
const ADDING: Standing = Standing { is_in_isr: false, is_adding: true, ..IN_ISR };

/// A broker with the two fetchers of one leader, which do not run.
struct Follower {
    world: World,
    host: Host,
    directory: LogDir,
    /// The simulator stalls all disks of a host together, so the second directory has a host of its own.
    second_disk: Host,
    second_directory: LogDir,
    in_sync: Fetcher,
    catch_up: Fetcher,
}

fn with_follower<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(Follower) -> F + Send + 'static) {
    simulate(Settings::seed(1), |world| async move {
        let host = world.host("broker");
        let (env, identity) = (host.env(), Identity { cluster_id: None, node_id: 1 });
        let directory = LogDir::open(&env, "/data".as_ref(), &identity, storage::Settings::default()).unwrap();
        let second_disk = world.host("second disk");
        let second_directory =
            LogDir::open(&second_disk.env(), "/second".as_ref(), &identity, storage::Settings::default()).unwrap();
        let mut settings = ReplicationSettings::default();
        settings.lag_max.stall = Some(SECOND * 2);
        let limits = Arc::new(ReplicationLimits::new(env.clock.clone(), settings.quota_windows));
        let configured = |opened: &LogDir| ConfiguredDir::new(opened.path().into(), Some(opened.clone()));
        let directories = LogDirs::new([&directory, &second_directory].map(configured).into());
        let common = Fetchers::new(env, BrokerId(1), &settings, directories, limits).common;
        let lanes = Arc::<crate::fetcher::Lanes>::default();
        assert_eq!(lanes.resize(1), 0..2);
        let [catch_up, in_sync] = [0, 1].map(|index| Fetcher::new(&common, LEADER, &lanes, index));
        test(Follower { world, host, directory, second_disk, second_directory, in_sync, catch_up }).await;
    });
}

impl Follower {
    async fn create(&self, index: i32, durability: Durability, standing: Standing) -> Arc<Partition> {
        self.create_in(&self.directory, index, durability, standing).await
    }

    async fn create_in(
        &self,
        directory: &LogDir,
        index: i32,
        durability: Durability,
        standing: Standing,
    ) -> Arc<Partition> {
        let (name, config) = (TopicPartition::new("letters", index), LogConfig { durability, ..LogConfig::default() });
        let log = directory.create_log(name, TOPIC, config, None).unwrap();
        let partition = Partition::new(directory.clone(), log, Rules::default(), Arc::default(), Arc::default());
        self.follow(&partition, EPOCH, standing);
        self.world.sleep(SECOND * 10).await;
        partition
    }

    fn follow(&self, partition: &Arc<Partition>, epoch: LeaderEpoch, standing: Standing) {
        partition.follow(Some(LEADER), epoch);
        self.in_sync.lanes.follow(&self.in_sync.common, partition, epoch, standing);
    }

    /// Appends a record, and gives the disk the time to begin with it.
    async fn append(&self, partition: &Partition) -> Offset {
        let (asked, mut batch) = (partition.position(EPOCH).unwrap(), BatchBuilder::default());
        (batch.base_offset, batch.partition_leader_epoch) = (asked.from, EPOCH);
        batch.append(Timestamp(1), None, Some(b"value"));
        let end = partition.append_fetched(&asked, &batch.build().into(), Timestamp(1)).await.unwrap();
        self.in_sync.lanes.mark_changed((TOPIC, partition.name().partition));
        self.world.sleep(SECOND / 10).await;
        end
    }

    /// Follows three idle partitions, and returns them with a session that has them.
    async fn with_session(&self) -> (Vec<Arc<Partition>>, FetchSessionHandler) {
        let (mut partitions, mut session) = (Vec::new(), FetchSessionHandler::default());
        for index in 0..3 {
            partitions.push(self.create(index, Durability::Flush, IN_ISR).await);
        }
        assert_eq!(self.next(&mut session), "0@0 1@0 2@0");
        assert_eq!(self.next(&mut session), "");
        (partitions, session)
    }

    /// The in-sync fetcher's next request, which the leader accepts.
    fn next_request(&self, session: &mut FetchSessionHandler) -> FetchRequest {
        let plan = self.in_sync.plan_in_sync(false);
        assert!(plan.unsafe_ends.is_empty(), "the fetcher waits for a sync");
        let request = self.in_sync.request(session, &plan, 17);
        session.answered(77);
        request
    }

    /// Describes the next request: `partition@offset` is fetched, and `-partition` is forgotten.
    fn next(&self, session: &mut FetchSessionHandler) -> String {
        let request = self.next_request(session);
        let fetched = request.topics.iter().flat_map(|topic| &topic.partitions);
        let fetched = fetched.map(|one| format!("{}@{}", one.partition, one.fetch_offset));
        let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| &topic.partitions);
        fetched.chain(forgotten.map(|index| format!("-{index}"))).collect::<Vec<_>>().join(" ")
    }

    /// Backs off from a partition, as a response with an error does.
    fn refuse(&self, index: i32) {
        self.in_sync.lanes.mark_changed((TOPIC, index));
        self.in_sync.delay((TOPIC, index), EPOCH);
    }
}

fn indexes(plan: &FetchPlan) -> Vec<i32> {
    plan.positions.keys().map(|(_, index)| *index).collect()
}

#[test]
fn catch_up_reports_an_offset_that_is_not_durable_only_below_the_high_watermark() {
    with_follower(|follower| async move {
        let partition = follower.create(0, Durability::Flush, ADDING).await;
        follower.host.stall_disk(SECOND);
        let end = follower.append(&partition).await;
        for (high_watermark, waits) in [(None, true), (Some(end), true), (Some(end.next()), false)] {
            for followed in follower.catch_up.partitions().followed.values_mut() {
                followed.lag.as_mut().unwrap().high_watermark = high_watermark;
            }
            let plan = CatchUpQueue::default().plan(&follower.catch_up);
            assert_eq!((indexes(&plan), !plan.unsafe_ends.is_empty()), (vec![0], waits), "{high_watermark:?}");
        }
    });
}

#[test]
fn a_new_replica_of_a_relaxed_topic_is_synced_before_it_is_fetched_and_delays_no_other() {
    with_follower(|follower| async move {
        follower.create(0, Durability::Relaxed, IN_ISR).await;
        let new = follower.create(1, Durability::Relaxed, ADDING).await;
        follower.catch_up.partitions().leaving.insert((new.topic_id(), 1));
        follower.catch_up.lanes.pass_on(follower.catch_up.index);
        follower.host.stall_disk(SECOND);
        follower.append(&new).await;
        let mut session = FetchSessionHandler::default();
        assert_eq!(follower.next(&mut session), "0@0");
        assert_eq!(follower.next_request(&mut session).max_wait_ms, SYNC_POLL.as_millis() as i32);
        follower.world.sleep(SECOND * 5).await;
        assert_eq!(follower.next(&mut session), "1@1");
    });
}

#[test]
fn the_end_of_a_truncation_by_an_earlier_fetcher_wakes_the_present_one() {
    with_follower(|follower| async move {
        let (partitions, mut session) = follower.with_session().await;
        let reset = partitions[1].begin_at_leader_start(&partitions[1].position(EPOCH).unwrap(), Offset(100));
        follower.follow(&partitions[1], LeaderEpoch(4), IN_ISR);
        follower.in_sync.changed().notified().await;
        assert_eq!(follower.next(&mut session), "-1");
        reset.await.unwrap();
        follower.in_sync.changed().notified().await;
        assert_eq!(follower.next(&mut session), "1@100");
    });
}

#[test]
fn a_plan_looks_only_at_changed_partitions_and_sends_an_offset_once_it_is_durable() {
    with_follower(|follower| async move {
        let (partitions, mut session) = follower.with_session().await;
        follower.host.stall_disk(SECOND);
        follower.append(&partitions[1]).await;
        for _ in 0..2 {
            assert_eq!(follower.in_sync.plan_in_sync(false).unsafe_ends.len(), 1);
            assert!(follower.in_sync.partitions().take_unsent(false).is_empty());
        }
        follower.world.sleep(SECOND * 5).await;
        assert_eq!(follower.next(&mut session), "1@1");
        assert!(follower.in_sync.partitions().take_changed(Instant::NEVER).is_empty());
    });
}

#[test]
fn a_partition_leaves_the_session_for_its_backoff_and_does_not_wait_behind_a_parked_fetch() {
    with_follower(|follower| async move {
        let (_partitions, mut session) = follower.with_session().await;
        for backoff in [BACKOFF_MIN, BACKOFF_MIN * 2] {
            follower.refuse(2);
            assert_eq!(follower.next(&mut session), "-2");
            assert_eq!(follower.next_request(&mut session).max_wait_ms, backoff.as_millis() as i32);
            follower.world.sleep(backoff).await;
            assert_eq!(follower.next(&mut session), "2@0");
            assert_eq!(follower.next_request(&mut session).max_wait_ms, 500);
        }
    });
}

#[test]
fn a_new_log_start_offset_of_an_idle_partition_is_sent() {
    with_follower(|follower| async move {
        let (partitions, mut session) = follower.with_session().await;
        let end = follower.append(&partitions[0]).await;
        assert_eq!(follower.next(&mut session), "0@1");
        partitions[0].log().learn_high_watermark(end);
        drop(partitions[0].log().advance_log_start(end));
        follower.world.sleep(SECOND).await;
        assert_eq!(follower.next_request(&mut session).topics[0].partitions[0].log_start_offset, 1);
    });
}

#[test]
fn a_partition_that_leaves_and_returns_between_two_requests_is_not_forgotten() {
    with_follower(|follower| async move {
        let (partitions, mut session) = follower.with_session().await;
        follower.follow(&partitions[0], LeaderEpoch(4), IN_ISR);
        partitions[1].relink(std::sync::Weak::new());
        follower.in_sync.partitions().leaving.insert((TOPIC, 2));
        follower.in_sync.lanes.pass_on(follower.in_sync.index);
        assert_eq!(follower.next(&mut session), "0@0 -1 -2");
        follower.follow(&partitions[2], EPOCH, IN_ISR);
        follower.in_sync.lanes.pass_on(follower.catch_up.index);
        assert_eq!(follower.next(&mut session), "2@0");
    });
}

#[test]
fn after_a_change_of_the_number_of_fetchers_no_partition_waits_behind_a_parked_fetch() {
    with_follower(|follower| async move {
        let _followed = follower.with_session().await;
        let lanes = &follower.in_sync.lanes;
        // Returns whether the lane's next request is a short one, and how many partitions each lane has.
        let pass_on = |index: usize| {
            let is_short = lanes.pass_on(index);
            (is_short, [1, 2].map(|lane| lanes.lock(lane).followed.len()))
        };
        assert_eq!(lanes.resize(2), 2..3);
        assert_eq!(pass_on(1), (false, [1, 2]));
        assert!(lanes.resize(1).is_empty());
        assert_eq!(pass_on(2), (true, [1, 2]), "the first lane's request is still parked");
        assert_eq!(pass_on(1), (true, [1, 2]));
        assert_eq!(pass_on(2), (false, [3, 0]));
    });
}

#[test]
fn a_full_request_closes_the_lost_session_and_lists_all_partitions_that_can_be_fetched() {
    with_follower(|follower| async move {
        let (_partitions, mut session) = follower.with_session().await;
        session.forget();
        let request = follower.next_request(&mut session);
        assert_eq!((request.session_id, request.session_epoch, request.topics[0].partitions.len()), (77, 0, 3));
        follower.refuse(1);
        // A leader that creates no session gets a full request each time.
        session.answered(0);
        assert_eq!(follower.next(&mut session), "0@0 2@0");
    });
}

/// The versions of Fetch and ListOffsets are chosen by `metadata.version`, not by what the leader supports.
#[test]
fn the_requests_of_a_follower_can_be_encoded_at_every_metadata_version() {
    let (leader_epoch, last_epoch) = (LeaderEpoch(3), Some(LeaderEpoch(2)));
    let position = FetchPosition { leader_epoch, from: Offset(9), last_epoch, log_start: Offset(4) };
    for level in MetadataVersion::OLDEST.level()..=MetadataVersion::NEWEST.level() {
        let metadata_version = MetadataVersion::of_level(level).unwrap();
        let version = metadata_version.fetch_version();
        let mut request = empty_request(&FetchSettings::default(), BrokerId(1), 7, version);
        add_partitions(&mut request, [((TOPIC, 0), Some(position)), ((TOPIC, 1), None)], 100);
        assert_eq!(request.encode(version, &mut Vec::new()), Ok(()), "Fetch at level {level}");
        let request =
            offsets_request(BrokerId(1), [(&TopicPartition::new("letters", 0), leader_epoch)].into_iter(), -2);
        let encoded = request.encode(metadata_version.list_offsets_version(), &mut Vec::new());
        assert_eq!(encoded, Ok(()), "ListOffsets at level {level}");
    }
}

/// Returns the log end offset of a follower that had three records and knew the first to be committed, after it has
/// learned that its leader has two of them.
async fn end_after_divergence(follower: &Follower) -> Offset {
    let partition = follower.create(0, Durability::Flush, IN_ISR).await;
    for _ in 0..3 {
        follower.append(&partition).await;
    }
    partition.log().learn_high_watermark(Offset(1));
    partition.truncate_to_leader(&partition.position(EPOCH).unwrap(), EPOCH, Offset(2)).await.unwrap();
    partition.log().ends().log_end
}

/// The second record may be committed, since a follower learns the high watermark late (KIP-101).
#[test]
fn a_diverging_follower_keeps_what_its_leader_has_above_the_high_watermark() {
    with_follower(|follower| async move { assert_eq!(end_after_divergence(&follower).await, Offset(2)) });
}

#[cfg(feature = "mutants")]
#[test]
fn the_planted_bug_that_truncates_to_the_high_watermark_is_found() {
    use crate::planted_bugs::{Mutant, plant};
    plant(Some(Mutant::TruncateToHighWatermark));
    with_follower(|follower| async move { assert_eq!(end_after_divergence(&follower).await, Offset(1)) });
}
