//! Tests of the service on real logs and a simulated store. Each broker is the only one of its cluster, so two of them
//! stand for replicas with the same or with different histories.
use std::time::Duration;

use env::sim::{Settings, World, simulate};
use metadata::configs::BrokerConfigs;
use metadata::{Delta, Image, MetadataVersion, Partition as Assignment};
use private_api::tier::{DescribeTier, Keep, PartitionTier, TierState};
use protocol::Uuid;
use protocol::config_record::ConfigRecord;
use protocol::topic_record::TopicRecord;
use record::{BatchBuilder, LeaderEpoch, Offset, Timestamp, TopicId};
use storage::{ConfiguredDir, Identity, Log, LogDir, LogDirs};
use tier::simulated_store::{Faults, SimulatedStore};
use tier::{Bucket, Ownership, TierSettings};

use super::*;
use crate::ReplicationSettings;

const NODE: BrokerId = BrokerId(1);
const TOPIC: TopicId = TopicId([7; 16]);
const SECOND: Duration = Duration::from_secs(1);
/// Each batch fills a segment.
const TIERED: &str = "remote.storage.enable=true internal.segment.bytes=100";

struct Broker {
    tiering: Arc<Tiering>,
    image: Image,
    directory: LogDir,
}

impl Broker {
    fn new(world: &World, store: &SimulatedStore, host: &str, configs: &str) -> Self {
        let (env, identity) = (world.host(host).env(), Identity { cluster_id: None, node_id: NODE.0 });
        let directory = LogDir::open(&env, "/a".as_ref(), &identity, storage::Settings::default()).unwrap();
        let all = LogDirs::new(vec![ConfiguredDir::new("/a".into(), Some(directory.clone()))]);
        let (lease, task_interval, lag_max, delete_delay) = (SECOND, SECOND, 60 * SECOND, 100 * SECOND);
        let settings = TierSettings { lease, lag_max, delete_delay, task_interval, ..TierSettings::default() };
        let tier = Tier::new(&env, Bucket::new(&env, store.objects_for(&env, host), "cluster"), settings);
        tier.permit.set(Ownership::Owner { generation: 1, until: Instant::NEVER });
        tier.permit.saw_store_time(env.clock.wall_ms());
        let replicas = Replicas::new(env, NODE, ReplicationSettings::default(), all, BrokerConfigs::default());
        replicas.set_tier(tier.clone());
        let mut broker = Self { tiering: Tiering::new(Arc::new(replicas), tier), image: Image::default(), directory };
        broker.apply(TopicRecord { name: "letters".into(), topic_id: Uuid(TOPIC.0), ..Default::default() }.into());
        broker.configure(configs);
        broker.tiering.start();
        broker
    }

    fn apply(&mut self, record: protocol::MetadataRecord) {
        let mut delta = Delta::default();
        self.image.apply(record, &mut delta).unwrap();
        let update = Update { image: Arc::new(self.image.clone()), delta };
        self.tiering.replicas.apply(&update);
        self.tiering.apply(&update);
    }

    fn configure(&mut self, configs: &str) {
        for (name, value) in configs.split(' ').filter_map(|pair| pair.split_once('=')) {
            let (resource_name, name, value) = ("letters".into(), name.to_owned(), Some(value.to_owned()));
            self.apply(ConfigRecord { resource_type: 2, resource_name, name, value, ..Default::default() }.into());
        }
    }

    fn elect(&mut self, replicas: &[BrokerId], epoch: i32) {
        let assignment = Assignment {
            replicas: replicas.into(),
            directories: replicas.iter().map(|_| Uuid(self.directory.id().0)).collect(),
            isr: replicas.into(),
            leader: Some(replicas[0]),
            leader_epoch: LeaderEpoch(epoch),
            ..Assignment::default()
        };
        self.apply(assignment.to_record(TOPIC, 0, MetadataVersion::NEWEST).into());
    }

    fn log(&self) -> Arc<Log> {
        self.tiering.replicas.partition("letters", 0).unwrap().log()
    }

    /// Appends batches of leader epoch 1, whose bytes depend only on the offset and the value.
    fn append(&self, count: usize, value: &[u8]) {
        for _ in 0..count {
            let mut batch = BatchBuilder::default();
            (batch.base_offset, batch.partition_leader_epoch) = (self.log().ends().log_end, LeaderEpoch(1));
            batch.append(Timestamp(1), Some(b"key"), Some(value));
            let now = Timestamp(self.tiering.tier.env.clock.wall_ms());
            self.log().append_as_follower(&batch.build().into(), now).unwrap();
        }
    }

    fn status(&self) -> PartitionTier {
        let query = DescribeTier { with_followers: true, ..DescribeTier::default() };
        self.tiering.describe(&query, &|_| true).partitions.remove(0)
    }

    /// The log start, the local start and the tiered end.
    fn offsets(&self) -> (i64, i64, Option<i64>) {
        let status = self.status();
        (status.log_start.0, status.local_start.0, status.tiered_end.map(|end| end.0))
    }
}

/// A leader whose five records are uploaded, and of which it keeps the last two on its disk.
async fn tiered_leader(world: &World, store: &SimulatedStore) -> Broker {
    let mut broker = Broker::new(world, store, "first", &format!("{TIERED} retention.ms=-1 local.retention.bytes=100"));
    broker.elect(&[NODE], 1);
    broker.append(5, b"a");
    world.sleep(20 * SECOND).await;
    assert_eq!(broker.offsets(), (0, 3, Some(4)), "the active segment waits for the lag limit");
    world.sleep(45 * SECOND).await;
    assert_eq!((broker.offsets(), broker.status().state), ((0, 3, Some(5)), TierState::UpToDate));
    broker
}

fn segment_objects(store: &SimulatedStore) -> usize {
    store.keys().iter().filter(|key| key.ends_with(".seg")).count()
}

#[test]
fn an_idle_partition_costs_one_read_for_each_new_leader() {
    simulate(Settings::seed(1), |world| async move {
        let store = SimulatedStore::new(1);
        let mut broker = tiered_leader(&world, &store).await;
        let tier = broker.tiering.tier.clone();
        let requests = || {
            let puts = store.changes().iter().filter(|change| change.key.contains("/topics/")).count() as u64;
            [tier.bucket.counters().get.requests.load(std::sync::atomic::Ordering::Relaxed), puts]
        };
        let [gets, puts] = requests();
        broker.elect(&[NODE], 2);
        world.sleep(600 * SECOND).await;
        assert_eq!(requests(), [gets + 1, puts]);
    });
}

#[test]
fn a_follower_deletes_only_records_that_the_bucket_has() {
    for (value, local_start) in [(b"a", 3), (b"b", 0)] {
        simulate(Settings::seed(1), move |world| async move {
            let store = SimulatedStore::new(1);
            let _leader = tiered_leader(&world, &store).await;
            let configs = format!("{TIERED} retention.ms=-1 local.retention.bytes=100");
            let mut follower = Broker::new(&world, &store, "second", &configs);
            follower.elect(&[BrokerId(2), NODE], 1);
            follower.append(5, value);
            follower.log().learn_high_watermark(record::Offset(5));
            world.sleep(20 * SECOND).await;
            assert_eq!(follower.offsets().1, 0, "it cannot ask its leader to claim the head");

            follower.tiering.schedule.lock().replicas.values_mut().for_each(|it| it.is_switch_off_fenced = true);
            world.sleep(20 * SECOND).await;
            assert_eq!(follower.offsets().1, local_start);
            assert_eq!(follower.tiering.problems().is_empty(), local_start > 0);
        });
    }
}

#[test]
fn switching_off_and_on_again_keeps_the_local_records() {
    simulate(Settings::seed(1), |world| async move {
        let store = SimulatedStore::new(1);
        let mut broker = tiered_leader(&world, &store).await;
        broker.configure("remote.storage.enable=false");
        world.sleep(200 * SECOND).await;
        assert_eq!((broker.offsets(), broker.tiering.problems().len()), ((0, 3, Some(5)), 1), "a wrong config");
        broker.configure("remote.log.delete.on.disable=true");
        world.sleep(20 * SECOND).await;
        assert!(!broker.log().is_tiered() && segment_objects(&store) > 0, "the objects stay for the delete delay");
        world.sleep(100 * SECOND).await;
        assert_eq!(segment_objects(&store), 0);
        broker.configure(TIERED);
        world.sleep(70 * SECOND).await;
        assert_eq!(broker.offsets(), (3, 3, Some(5)));
    });
}

#[test]
fn retention_goes_on_in_an_outage_but_not_in_a_cluster_that_is_not_the_owner() {
    simulate(Settings::seed(1), |world| async move {
        let store = SimulatedStore::new(1);
        let mut broker = tiered_leader(&world, &store).await;
        let permit = broker.tiering.tier.permit.clone();
        permit.set(Ownership::NotOwner("Another cluster owns the bucket.".to_owned()));
        broker.append(5, b"a");
        broker.configure("retention.bytes=100");
        world.sleep(200 * SECOND).await;
        assert_eq!((broker.offsets(), broker.status().state), ((0, 3, Some(5)), TierState::Blocked));
        broker.configure("retention.bytes=-1");
        store.set_down(true);
        permit.set(Ownership::Owner { generation: 1, until: Instant::NEVER });
        // This permit never lapses, so retention waits for three failed jobs, each of which takes 105 s.
        world.sleep(400 * SECOND).await;
        broker.configure("retention.bytes=100");
        world.sleep(20 * SECOND).await;
        assert_eq!(broker.offsets().0, 8);
        store.heal();
        world.sleep(200 * SECOND).await;
        assert_eq!((broker.offsets(), broker.tiering.problems()), ((8, 8, Some(10)), Vec::new()));
    });
}

#[test]
fn only_committed_records_of_a_follower_can_conflict_with_the_bucket() {
    for (high_watermark, is_conflict) in [(3, false), (5, true)] {
        simulate(Settings::seed(1), move |world| async move {
            let store = SimulatedStore::new(1);
            tiered_leader(&world, &store).await.tiering.stop();

            let configs = format!("{TIERED} retention.ms=-1 local.retention.bytes=100");
            let mut broker = Broker::new(&world, &store, "second", &configs);
            broker.elect(&[BrokerId(2), NODE], 1);
            broker.append(3, b"a");
            broker.append(2, b"b");
            broker.log().learn_high_watermark(record::Offset(high_watermark));
            world.sleep(20 * SECOND).await;

            let expected = if is_conflict { TierState::Conflict } else { TierState::Blocked };
            assert_eq!(broker.status().state, expected);
            assert_eq!(broker.offsets().1, 0, "no record leaves the disk");
        });
    }
}

/// The bucket ends at offset 5, inside a batch of an open transaction that has the same leader epoch.
#[test]
fn a_batch_that_spans_the_tiered_end_shows_an_election_that_the_log_has_diverged() {
    simulate(Settings::seed(1), |world| async move {
        let store = SimulatedStore::new(1);
        tiered_leader(&world, &store).await.tiering.stop();
        let mut broker = Broker::new(&world, &store, "second", &format!("{TIERED} retention.ms=-1"));
        broker.elect(&[BrokerId(2), NODE], 1);
        broker.append(4, b"a");

        let mut batch = BatchBuilder::default();
        batch.base_offset = record::Offset(4);
        batch.partition_leader_epoch = LeaderEpoch(1);
        batch.producer_id = record::ProducerId(7);
        batch.producer_epoch = record::ProducerEpoch(0);
        batch.base_sequence = record::Sequence(0);
        batch.transactional = true;
        (0..2).for_each(|_| batch.append(Timestamp(1), Some(b"key"), Some(b"b")));
        broker.log().append_as_follower(&batch.build().into(), Timestamp(1)).unwrap();

        let tier = &broker.tiering.tier;
        let replica = broker.tiering.replicas.partition("letters", 0).unwrap();
        let head = tier.heads.load(replica.tier_key()).await.unwrap().unwrap();
        let fit = crate::bucket_election::compare(tier, &replica, &head).await.unwrap().fit;
        assert!(matches!(fit, tier::format::Fit::Conflict(_)), "{fit:?}");
    });
}

#[test]
fn a_conflict_changes_nothing_until_it_is_resolved() {
    for (keep, log_end) in [(Keep::Log, 7), (Keep::Bucket, 5)] {
        simulate(Settings::seed(1), move |world| async move {
            let store = SimulatedStore::new(1);
            tiered_leader(&world, &store).await.tiering.stop();
            let mut broker = Broker::new(&world, &store, "second", &format!("{TIERED} retention.ms=-1"));
            broker.elect(&[BrokerId(2), NODE], 1);
            broker.append(7, b"b");
            broker.elect(&[NODE], 2);
            let changes = store.changes().len();
            world.sleep(200 * SECOND).await;
            assert_eq!((broker.status().state, store.changes().len()), (TierState::Conflict, changes));
            let permit = broker.tiering.tier.permit.clone();
            let owner = permit.ownership();
            for (ownership, is_owner) in [(Ownership::NotOwner(String::new()), false), (owner, true)] {
                permit.set(ownership);
                let notice = broker.tiering.problems().remove(0);
                assert_eq!((notice.contains("tier resolve"), notice.contains("ottla.tier.url")), (is_owner, !is_owner));
            }
            broker.tiering.resolve("letters", 0, keep).await.unwrap();
            world.sleep(70 * SECOND).await;
            let status = broker.status();
            assert_eq!((status.state, status.is_leader), (TierState::UpToDate, true));
            assert_eq!((status.log_start.0, status.log_end.0, broker.offsets().2), (0, log_end, Some(log_end)));
        });
    }
}

#[test]
fn a_compacted_topic_is_backed_up_and_stays_local() {
    simulate(Settings::seed(1), |world| async move {
        let store = SimulatedStore::new(1);
        let mut broker = Broker::new(&world, &store, "first", "cleanup.policy=compact");
        broker.elect(&[NODE], 1);
        broker.append(5, b"a");
        world.sleep(70 * SECOND).await;
        assert_eq!((broker.offsets(), broker.log().is_tiered()), ((0, 0, Some(5)), false));
        broker.configure("ottla.backup=false");
        world.sleep(120 * SECOND).await;
        assert_eq!(segment_objects(&store), 0);
    });
}

#[test]
fn uploaded_segments_leave_the_disk_while_uploads_fail() {
    simulate(Settings::seed(1), |world| async move {
        let store = SimulatedStore::new(1);
        let broker = tiered_leader(&world, &store).await;
        store.set_faults(Faults { is_full: true, ..Faults::default() });
        broker.append(5, b"a");
        world.sleep(30 * SECOND).await;
        assert_eq!((broker.offsets(), broker.status().state), ((0, 5, Some(5)), TierState::Blocked));
    });
}

#[test]
fn a_new_leader_fences_the_old_one_before_it_deletes_by_a_head_that_may_be_emptied() {
    simulate(Settings::seed(1), |world| async move {
        let store = SimulatedStore::new(1);
        let mut broker = tiered_leader(&world, &store).await;
        broker.elect(&[NODE], 2);
        broker.configure("remote.log.delete.on.disable=true local.retention.bytes=1");
        world.sleep(20 * SECOND).await;
        let key = tier::format::PartitionKey { topic: TOPIC, index: 0 };
        let head = broker.tiering.tier.heads.load(key).await.unwrap().unwrap();
        assert_eq!((broker.offsets(), head.claim.leader_epoch), ((0, 4, Some(5)), LeaderEpoch(2)));
    });
}

#[test]
fn no_object_is_written_again_while_one_of_its_transactions_lacks_its_marker() {
    simulate(Settings::seed(1), |world| async move {
        let mut broker = Broker::new(&world, &SimulatedStore::new(1), "broker", TIERED);
        broker.elect(&[BrokerId(2), NODE], 1);
        broker.append(2, b"value");

        let (id, epoch) = (record::ProducerId(7), record::ProducerEpoch(0));
        let mut batch = BatchBuilder::default().with_producer(id, epoch, record::Sequence(0), true);
        (batch.base_offset, batch.partition_leader_epoch) = (Offset(2), LeaderEpoch(1));
        batch.append(Timestamp(1), None, None);
        broker.log().append_as_follower(&batch.build().into(), Timestamp(1)).unwrap();

        let replicas = broker.tiering.replicas.clone();
        let partition = replicas.partition("letters", 0).unwrap();
        let policy = policy::tests::policy("letters", TIERED);
        let source = log_source::LogSource::new(replicas, partition, &policy, None);
        assert_eq!(tier::Source::aborted(&source, Offset(0)..Offset(2)), Ok(Vec::new()));
        assert_eq!(tier::Source::aborted(&source, Offset(0)..Offset(3)), Err(tier::TierError::Changed));
    });
}
