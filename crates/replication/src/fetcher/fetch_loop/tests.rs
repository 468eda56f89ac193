//! Tests of what the two fetchers request and wait for, on a simulated disk.
use env::sim::{Host, Settings, World, simulate};
use metadata::MetadataVersion;
use protocol::Message;
use record::{BatchBuilder, LeaderEpoch, Timestamp, TopicId, TopicPartition};
use storage::batch_validation::Rules;
use storage::{Durability, Identity, LogConfig, LogDir};

use super::super::response::offset_request;
use super::super::{Fetchers, Standing};
use super::*;
use crate::ReplicationSettings;
use crate::catch_up::ReplicationLimits;

const LEADER: BrokerId = BrokerId(2);
const EPOCH: LeaderEpoch = LeaderEpoch(3);
const SECOND: Duration = Duration::from_secs(1);
const IN_ISR: Standing =
    Standing { is_in_isr: true, is_adding: false, spare_replicas: 0, is_listed: false, is_leader_listed: false };
const ADDING: Standing = Standing { is_in_isr: false, is_adding: true, ..IN_ISR };

/// A broker with the two fetchers of one leader, which do not run.
struct Follower {
    world: World,
    host: Host,
    directory: LogDir,
    in_sync: Fetcher,
    catch_up: Fetcher,
}

fn with_follower<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(Follower) -> F + Send + 'static) {
    simulate(Settings::seed(1), |world| async move {
        let host = world.host("broker");
        let (env, identity) = (host.env(), Identity { cluster_id: None, node_id: 1 });
        let directory = LogDir::open(&env, "/data".as_ref(), &identity, storage::Settings::default()).unwrap();
        let settings = ReplicationSettings::default();
        let limits = Arc::new(ReplicationLimits::new(env.clock.clone(), settings.quota_windows));
        let (common, lanes) = (Fetchers::new(env, BrokerId(1), &settings, limits).common, Arc::default());
        let [in_sync, catch_up] =
            Lane::BOTH.map(|lane| Fetcher { common: common.clone(), leader: LEADER, lane, lanes: Arc::clone(&lanes) });
        test(Follower { world, host, directory, in_sync, catch_up }).await;
    });
}

impl Follower {
    async fn create(&self, index: i32, durability: Durability, standing: Standing) -> Arc<Partition> {
        let (name, config) = (TopicPartition::new("letters", index), LogConfig { durability, ..LogConfig::default() });
        let log = self.directory.create_log(name, TopicId([7; 16]), config, None).unwrap();
        let partition = Partition::new(self.directory.clone(), log, Rules::default(), Arc::default(), Arc::default());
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
        self.world.sleep(SECOND / 10).await;
        end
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
            follower.catch_up.partitions().followed.values_mut().for_each(|it| it.lag.high_watermark = high_watermark);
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
        follower.catch_up.lanes.pass_on(Lane::CatchUp);
        follower.host.stall_disk(SECOND);
        follower.append(&new).await;
        let plan = follower.in_sync.plan_all(false);
        assert_eq!((indexes(&plan), plan.unsafe_ends.len(), plan.wait_max), (vec![0], 0, SYNC_POLL));
        follower.world.sleep(SECOND * 5).await;
        assert_eq!(indexes(&follower.in_sync.plan_all(false)), [0, 1]);
    });
}

#[test]
fn a_partition_that_an_earlier_fetcher_is_truncating_is_not_forgotten() {
    with_follower(|follower| async move {
        let partition = follower.create(0, Durability::Flush, ADDING).await;
        let (asked, mut queue) = (partition.position(EPOCH).unwrap(), CatchUpQueue::default());
        let elect = async {
            follower.follow(&partition, LeaderEpoch(4), ADDING);
            queue.plan(&follower.catch_up)
        };
        let (reset, plan) = tokio::join!(biased; partition.begin_at_leader_start(&asked, Offset(100)), elect);
        reset.unwrap();
        assert!(plan.positions.is_empty() && plan.next_due < Instant::NEVER);
        assert_eq!(indexes(&queue.plan(&follower.catch_up)), [0]);
    });
}

/// The versions of Fetch and ListOffsets are chosen by `metadata.version`, not by what the leader supports.
#[test]
fn the_requests_of_a_follower_can_be_encoded_at_every_metadata_version() {
    let (leader_epoch, last_epoch) = (LeaderEpoch(3), Some(LeaderEpoch(2)));
    let position = FetchPosition { leader_epoch, from: Offset(9), last_epoch, log_start: Offset(4) };
    for level in MetadataVersion::OLDEST.level()..=MetadataVersion::NEWEST.level() {
        let metadata_version = MetadataVersion::of_level(level).unwrap();
        let (mut session, version) = (FetchSessionHandler::default(), metadata_version.fetch_version());
        // The second request of the session forgets the partition of the first.
        for partition in [0, 1] {
            let mut request = empty_request(&FetchSettings::default(), BrokerId(1), 7, version);
            session.build_request(&BTreeMap::from([((TopicId([1; 16]), partition), position)]), 100, &mut request);
            session.answered(5);
            assert_eq!(request.encode(version, &mut Vec::new()), Ok(()), "Fetch at level {level}");
        }
        let request = offset_request(BrokerId(1), "letters", 0, leader_epoch, -2);
        let encoded = request.encode(metadata_version.list_offsets_version(), &mut Vec::new());
        assert_eq!(encoded, Ok(()), "ListOffsets at level {level}");
    }
}
