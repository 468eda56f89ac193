//! Tests of a partition with real log storage on a simulated disk: acknowledgements, read visibility, and delayed
//! requests after a leader change or a topic deletion.
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use env::Env;
use env::sim::{Settings, World};
use metadata::configs::BrokerConfigs;
use metadata::ottla_configs::config_record;
use metadata::schema_registry::owner_record;
use metadata::{Delta, Image, MetadataVersion, Partition as Assignment, Resource, Update};
use protocol::remove_topic_record::RemoveTopicRecord;
use protocol::topic_record::TopicRecord;
use protocol::{MetadataRecord, Uuid};
use record::{
    BatchBuilder, BrokerId, Compression, Decompressor, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence,
    Timestamp, TopicId,
};
use replication::delayed_produce::{Outcome, PendingAppend, acknowledged};
use replication::fetch_watch::{Interest, NewsList, Watch};
use replication::partition::{Acks, AppendError, DeleteRecordsError, Fetch, Fetched, ReadError, ReadRole, Visibility};
use replication::{Partition, Replicas, ReplicationSettings};
use storage::batch_validation::Origin;
use storage::{ConfiguredDir, Identity, LogDir, LogDirs};

const NODE: BrokerId = BrokerId(1);
const OTHER: BrokerId = BrokerId(2);
const TOPIC: TopicId = TopicId([7; 16]);

/// A broker that leads the single partition of one topic.
struct Replica {
    env: Env,
    replicas: Replicas,
    image: Image,
}

impl Replica {
    fn start(world: &World, configs: &[(&str, &str)]) -> Self {
        let env = world.host("broker").env();
        let identity = Identity { cluster_id: None, node_id: NODE.0 };
        let directory = LogDir::open(&env, "/data".as_ref(), &identity, storage::Settings::default()).expect("empty");
        let directories = LogDirs::new(vec![ConfiguredDir::new("/data".into(), Some(directory))]);
        let replicas =
            Replicas::new(env.clone(), NODE, ReplicationSettings::default(), directories, BrokerConfigs::default());
        let mut replica = Self { env, replicas, image: Image::default() };
        let config = |(name, value): &(&str, &str)| {
            config_record(&Resource::topic("letters"), Some(TOPIC), name, Some(value)).into()
        };
        let mut records = vec![letters(TOPIC)];
        records.extend(configs.iter().map(config));
        records.push(assigned(TOPIC, NODE, 0));
        replica.apply(records);
        replica
    }

    fn apply(&mut self, records: Vec<MetadataRecord>) {
        let mut delta = Delta::default();
        for record in records {
            self.image.apply(record, &mut delta).expect("it fits");
        }
        self.replicas.apply(&Update { image: Arc::new(self.image.clone()), delta });
    }

    fn partition(&self) -> Arc<Partition> {
        self.replicas.partition("letters", 0).expect("it is here")
    }

    async fn acknowledged(&self, partition: &Arc<Partition>, acks: Acks, end: Offset, within: Duration) -> Outcome {
        let epoch = partition.log().epoch_at(end - 1).unwrap_or(LeaderEpoch::NONE);
        let mut waits = [PendingAppend { partition: partition.clone(), end, epoch, outcome: Outcome::Pending }];
        acknowledged(&mut waits, acks, &*self.env.clock, self.env.clock.now() + within).await;
        let [appended] = waits;
        appended.outcome
    }
}

fn letters(id: TopicId) -> MetadataRecord {
    TopicRecord { name: "letters".into(), topic_id: Uuid(id.0), ..Default::default() }.into()
}

/// Assigns the partition to two replicas, of which the leader alone is in sync.
fn assigned(topic: TopicId, leader: BrokerId, epoch: i32) -> MetadataRecord {
    let partition = Assignment {
        replicas: [NODE, OTHER].into_iter().collect(),
        isr: [leader].into_iter().collect(),
        leader: Some(leader),
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: epoch,
        ..Assignment::default()
    };
    partition.to_record(topic, 0, MetadataVersion::OLDEST).into()
}

fn batch(sequence: i32) -> Bytes {
    let mut batch =
        BatchBuilder::new(Compression::None).with_producer(ProducerId(5), ProducerEpoch(0), Sequence(sequence), false);
    batch.append(Timestamp(1), Some(b"key"), Some(b"value"));
    batch.build().into()
}

fn append(partition: &Partition, bytes: &Bytes, acks: Acks) -> Result<storage::AppendedBatch, AppendError> {
    let origin = Origin::Client { produce_version: 9 };
    partition.append(bytes, origin, acks, Timestamp(2), &mut Decompressor::default())
}

async fn read(partition: &Partition, from: i64, visibility: Visibility) -> Result<Fetched, ReadError> {
    let fetch = Fetch {
        from: Offset(from),
        bytes_max: 1 << 20,
        minimum_one: true,
        visibility,
        leader_epoch: None,
        last_fetched_epoch: None,
    };
    partition.read(&fetch).await
}

fn simulate<F: Future<Output = ()> + Send + 'static>(scenario: impl FnOnce(World) -> F) {
    env::sim::simulate(Settings::seed(1), scenario);
}

#[test]
fn nothing_is_acknowledged_or_read_before_the_disk_has_it() {
    simulate(|world| async move {
        let replica = Replica::start(&world, &[]);
        let partition = replica.partition();
        let appended = append(&partition, &batch(0), Acks::All).expect("it leads");
        for acks in [Acks::All, Acks::Leader] {
            assert!(!partition.is_acknowledged(acks, appended.end, LeaderEpoch(0)).expect("it leads"), "{acks:?}");
        }
        assert!(partition.is_acknowledged(Acks::None, appended.end, LeaderEpoch(0)).expect("it leads"));
        assert_eq!(read(&partition, 0, Visibility::Uncommitted).await.expect("no error").size_bytes, 0);
        assert!(read(&partition, 0, Visibility::Debugging).await.expect("no error").size_bytes > 0);
        let outcome = replica.acknowledged(&partition, Acks::All, appended.end, Duration::from_secs(5)).await;
        assert!(matches!(outcome, Outcome::Acknowledged), "{outcome:?}");
        let fetched = read(&partition, 0, Visibility::Committed).await.expect("no error");
        assert!(fetched.size_bytes > 0 && fetched.high_watermark == Offset(1), "{}", fetched.high_watermark);
    });
}

#[test]
fn a_batch_of_a_new_producer_does_not_overtake_one_that_was_refused_for_the_isr_or_the_leadership() {
    for (min_isr, leader) in [("2", NODE), ("1", OTHER)] {
        simulate(|world| async move {
            let mut replica = Replica::start(&world, &[("min.insync.replicas", min_isr)]);
            replica.apply(vec![assigned(TOPIC, leader, 1)]);
            let partition = replica.partition();
            let produce = async |sequence| {
                let (origin, mut decompressor) = (Origin::Client { produce_version: 9 }, Decompressor::default());
                partition.append_when_open(&batch(sequence), origin, Acks::All, Timestamp(2), &mut decompressor).await
            };
            let refused = produce(0).await;
            assert!(
                matches!(refused, Err(AppendError::NotEnoughReplicas { .. } | AppendError::NotLeader)),
                "{refused:?}"
            );
            let one = config_record(&Resource::topic("letters"), Some(TOPIC), "min.insync.replicas", Some("1"));
            replica.apply(vec![one.into(), assigned(TOPIC, NODE, 2)]);
            let early = produce(1).await;
            assert!(matches!(early, Err(AppendError::Log(storage::AppendError::Producer(_)))), "{early:?}");
            for sequence in 0..2 {
                assert_eq!(produce(sequence).await.expect("it is in order").base_offset, Offset(sequence.into()));
            }
        });
    }
}

#[test]
fn a_relaxed_topic_is_acknowledged_before_it_is_synced() {
    simulate(|world| async move {
        let replica = Replica::start(&world, &[("durability", "relaxed")]);
        let partition = replica.partition();
        let origin = Origin::Client { produce_version: 9 };
        let mut decompressor = Decompressor::default();
        let appended = partition.append_when_open(&batch(0), origin, Acks::All, Timestamp(2), &mut decompressor).await;
        let appended = appended.expect("it leads");
        while !partition.is_acknowledged(Acks::All, appended.end, LeaderEpoch(0)).expect("it leads") {
            replica.env.clock.sleep_until(replica.env.clock.now() + Duration::from_micros(1)).await;
        }
        assert!(partition.log().ends().durable_end < appended.end, "it waited for the sync");
        assert!(read(&partition, 0, Visibility::Uncommitted).await.expect("no error").size_bytes > 0);
    });
}

#[test]
fn a_duplicate_waits_for_what_its_original_waits_for() {
    simulate(|world| async move {
        let replica = Replica::start(&world, &[]);
        let partition = replica.partition();
        let original = append(&partition, &batch(0), Acks::All).expect("it leads");
        append(&partition, &batch(1), Acks::All).expect("it leads");
        let again = append(&partition, &batch(0), Acks::All).expect("a duplicate is no error");
        assert!(again.is_duplicate);
        assert_eq!(again.epoch, LeaderEpoch(0));
        assert_eq!((again.base_offset, again.end), (original.base_offset, original.end));
        assert!(!partition.is_acknowledged(Acks::All, again.end, LeaderEpoch(0)).expect("it leads"));
        let outcome = replica.acknowledged(&partition, Acks::All, again.end, Duration::from_secs(5)).await;
        assert!(matches!(outcome, Outcome::Acknowledged), "{outcome:?}");
        assert_eq!(partition.log().ends().log_end, Offset(2));
    });
}

#[test]
fn a_delayed_produce_fails_at_once_when_leadership_is_lost() {
    simulate(|world| async move {
        let mut replica = Replica::start(&world, &[]);
        let partition = replica.partition();
        let appended = append(&partition, &batch(0), Acks::All).expect("it leads");
        assert_eq!(partition.leader(NODE), (Some(NODE), LeaderEpoch(0)));
        replica.apply(vec![assigned(TOPIC, OTHER, 1)]);
        let began = replica.env.clock.now();
        let outcome = replica.acknowledged(&partition, Acks::All, appended.end, Duration::from_secs(30)).await;
        assert!(matches!(outcome, Outcome::Failed(AppendError::NotLeader)), "{outcome:?}");
        assert_eq!(replica.env.clock.now(), began);
        assert!(matches!(append(&partition, &batch(1), Acks::All), Err(AppendError::NotLeader)));
        assert!(matches!(read(&partition, 0, Visibility::Uncommitted).await, Err(ReadError::NotLeader)));
        assert_eq!(partition.leader(NODE), (Some(OTHER), LeaderEpoch(1)));
    });
}

#[test]
fn a_truncated_record_is_not_acknowledged_when_the_node_leads_again() {
    simulate(|world| async move {
        let mut replica = Replica::start(&world, &[]);
        let partition = replica.partition();
        let cut = append(&partition, &batch(0), Acks::All).expect("it leads");
        replica.apply(vec![assigned(TOPIC, OTHER, 1)]);
        partition.log().truncate_to(Offset(0)).await.expect("an answer").expect("nothing of it is committed");
        replica.apply(vec![assigned(TOPIC, NODE, 2)]);
        let other = append(&partition, &batch(7), Acks::All).expect("it leads again");
        assert_eq!(other.end, cut.end);
        let outcome = replica.acknowledged(&partition, Acks::All, other.end, Duration::from_secs(5)).await;
        assert!(matches!(outcome, Outcome::Acknowledged), "{outcome:?}");
        assert!(partition.is_acknowledged(Acks::All, other.end, other.epoch).expect("it leads"));
        let lost = partition.is_acknowledged(Acks::All, cut.end, cut.epoch);
        assert!(matches!(lost, Err(AppendError::NotLeader)), "{lost:?}");
    });
}

#[test]
fn a_timeout_leaves_the_data_where_it_is() {
    simulate(|world| async move {
        let replica = Replica::start(&world, &[]);
        let partition = replica.partition();
        let appended = append(&partition, &batch(0), Acks::All).expect("it leads");
        let outcome = replica.acknowledged(&partition, Acks::All, appended.end, Duration::ZERO).await;
        assert!(matches!(outcome, Outcome::Pending), "{outcome:?}");
        assert_eq!(partition.log().ends().log_end, Offset(1));
    });
}

#[test]
fn acks_all_is_refused_where_too_few_are_in_sync() {
    simulate(|world| async move {
        let replica = Replica::start(&world, &[("min.insync.replicas", "2")]);
        let partition = replica.partition();
        let refused = append(&partition, &batch(0), Acks::All);
        assert!(matches!(refused, Err(AppendError::NotEnoughReplicas { in_sync_min: 2 })), "{refused:?}");
        assert!(append(&partition, &batch(0), Acks::Leader).is_ok());
    });
}

#[test]
fn a_topic_made_again_under_its_name_begins_empty() {
    simulate(|world| async move {
        let mut replica = Replica::start(&world, &[]);
        let before = replica.partition();
        let appended = append(&before, &batch(0), Acks::All).expect("it leads");
        let again = TopicId([8; 16]);
        replica.apply(vec![
            RemoveTopicRecord { topic_id: Uuid(TOPIC.0), ..Default::default() }.into(),
            letters(again),
            assigned(again, NODE, 0),
        ]);
        let after = replica.partition();
        assert_eq!((after.topic_id(), after.log().ends().log_end), (again, Offset(0)));
        let outcome = replica.acknowledged(&before, Acks::All, appended.end, Duration::from_secs(30)).await;
        assert!(matches!(outcome, Outcome::Failed(AppendError::NotLeader)), "{outcome:?}");
        let appended = append(&after, &batch(0), Acks::All).expect("it leads");
        let outcome = replica.acknowledged(&after, Acks::All, appended.end, Duration::from_secs(5)).await;
        assert!(matches!(outcome, Outcome::Acknowledged), "{outcome:?}");
    });
}

#[test]
fn a_client_s_leader_epoch_and_the_bounds_of_the_log_are_checked() {
    simulate(|world| async move {
        let mut replica = Replica::start(&world, &[]);
        replica.apply(vec![assigned(TOPIC, NODE, 4)]);
        let partition = replica.partition();
        let ends = |epoch| partition.ends(Some(LeaderEpoch(epoch)));
        assert!(matches!(ends(3), Err(ReadError::FencedLeaderEpoch)));
        assert!(matches!(ends(5), Err(ReadError::UnknownLeaderEpoch)));
        assert_eq!(ends(4).expect("the epoch").epoch, LeaderEpoch(4));
        let beyond = read(&partition, 1, Visibility::Uncommitted).await;
        assert!(matches!(beyond, Err(ReadError::Log(storage::ReadError::OutOfRange { .. }))));
        let stranger = read(&partition, 0, Visibility::Replica(BrokerId(9))).await;
        assert!(matches!(stranger, Err(ReadError::NotReplica)));
        // The leader epoch cache drops epochs without records. An epoch below the first cached one ends at that one's
        // start offset.
        let end = partition.end_offset_for_epoch(None, LeaderEpoch(3)).expect("it leads");
        assert_eq!(end, Some((LeaderEpoch(3), Offset(0))));
    });
}

#[test]
fn the_fetch_offset_of_a_diverging_follower_does_not_count() {
    simulate(|world| async move {
        let mut replica = Replica::start(&world, &[]);
        let partition = replica.partition();
        append(&partition, &batch(0), Acks::Leader).expect("it leads");
        replica.apply(vec![assigned(TOPIC, NODE, 2)]);
        append(&partition, &batch(1), Acks::Leader).expect("it leads");
        // The follower's log is as long as the leader's, but its second record is of epoch 0.
        let fetch = Fetch {
            from: Offset(2),
            bytes_max: 1 << 20,
            minimum_one: true,
            visibility: Visibility::Replica(OTHER),
            leader_epoch: Some(LeaderEpoch(2)),
            last_fetched_epoch: Some(LeaderEpoch(0)),
        };
        assert_eq!(partition.read(&fetch).await.expect("no error").diverging, Some((LeaderEpoch(0), Offset(1))));
        assert_eq!(partition.followers(), [(OTHER, None)], "the follower's offset is unknown");
    });
}

#[cfg(feature = "mutants")]
#[test]
#[should_panic(expected = "the follower's offset is unknown")]
fn the_planted_bug_that_counts_a_diverging_fetch_is_found() {
    replication::plant(Some(replication::Mutant::CountDivergingFetch));
    the_fetch_offset_of_a_diverging_follower_does_not_count();
}

#[test]
fn a_new_leader_lets_delete_records_be_retried_until_its_high_watermark_is_current() {
    simulate(|world| async move {
        let mut replica = Replica::start(&world, &[("min.insync.replicas", "2")]);
        let partition = replica.partition();
        append(&partition, &batch(0), Acks::Leader).expect("it leads");
        replica.apply(vec![assigned(TOPIC, OTHER, 1)]);
        assert!(matches!(partition.delete_records(Offset(0)).await, Err(DeleteRecordsError::NotLeader)), "it follows");
        replica.apply(vec![assigned(TOPIC, NODE, 2)]);
        assert!(matches!(partition.delete_records(Offset(1)).await, Err(DeleteRecordsError::NotLeader)));
        append(&partition, &batch(1), Acks::Leader).expect("it leads");
        assert!(matches!(partition.delete_records(Offset(2)).await, Err(DeleteRecordsError::OutOfRange { .. })));
        assert_eq!(partition.log().ends().log_start, Offset(0));
    });
}

#[test]
fn records_below_the_log_start_are_gone_once_delete_records_returns() {
    simulate(|world| async move {
        let replica = Replica::start(&world, &[]);
        let partition = replica.partition();
        let too_early = partition.delete_records(Offset(1)).await;
        assert!(too_early.is_err(), "nothing is committed yet");
        for sequence in 0..3 {
            append(&partition, &batch(sequence), Acks::All).expect("it leads");
        }
        replica.acknowledged(&partition, Acks::All, Offset(3), Duration::from_secs(5)).await;
        assert_eq!(partition.delete_records(Offset(2)).await.expect("committed"), Offset(2));
        assert!(read(&partition, 1, Visibility::Uncommitted).await.is_err());
        assert!(read(&partition, 2, Visibility::Uncommitted).await.expect("it is there").size_bytes > 0);
    });
}

/// Returns a batch of a few kilobytes that decompresses to one record of 24 MiB.
fn inflating() -> Bytes {
    let mut builder = BatchBuilder::new(Compression::Zstd);
    builder.append(Timestamp(2), None, Some(&vec![0; 24 << 20]));
    builder.build().into()
}

#[test]
fn others_append_while_a_batch_that_inflates_is_checked_and_few_are_at_once() {
    simulate(|world| async move {
        let replica = Replica::start(&world, &[]);
        let partition = replica.partition();
        let bytes = inflating();
        let origin = Origin::Client { produce_version: 9 };
        let mut decompressors: [Decompressor; 3] = Default::default();
        let [first, second, third] = decompressors
            .each_mut()
            .map(|decompressor| partition.append_when_open(&bytes, origin, Acks::Leader, Timestamp(2), decompressor));
        let (mut first, mut second, mut third) = (pin!(first), pin!(second), pin!(third));
        let context = &mut Context::from_waker(Waker::noop());
        for _ in 0..10 {
            assert!(first.as_mut().poll(context).is_pending());
            assert!(second.as_mut().poll(context).is_pending());
            assert!(third.as_mut().poll(context).is_pending());
        }
        let small = |offset: i64| {
            let mut builder = BatchBuilder::default();
            builder.append(Timestamp(2), None, Some(b"small"));
            let bytes = Bytes::from(builder.build());
            let mut decompressor = Decompressor::new();
            let mut append =
                pin!(partition.append_when_open(&bytes, origin, Acks::Leader, Timestamp(2), &mut decompressor));
            let Poll::Ready(appended) = append.as_mut().poll(&mut Context::from_waker(Waker::noop())) else {
                panic!("a small batch waited");
            };
            assert_eq!(appended.unwrap().base_offset, Offset(offset));
        };
        small(0);
        for _ in 0..100 {
            // The third batch has no decompression permit, so its validation makes no progress.
            assert!(third.as_mut().poll(context).is_pending());
        }
        let polls = |append: &mut Pin<&mut dyn Future<Output = Result<storage::AppendedBatch, AppendError>>>| {
            for polls in 0..100 {
                if let Poll::Ready(appended) = append.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                    return (polls, appended.unwrap().base_offset);
                }
            }
            panic!("it is never checked");
        };
        let (first_polls, first_offset) = polls(&mut (first as Pin<&mut dyn Future<Output = _>>));
        assert!((10..16).contains(&first_polls), "{first_polls} polls for the rest of 24 steps");
        assert_eq!(first_offset, Offset(1));
        let (third_polls, third_offset) = polls(&mut (third as Pin<&mut dyn Future<Output = _>>));
        assert!((20..28).contains(&third_polls), "{third_polls} polls from the first step on");
        assert_eq!(third_offset, Offset(2));
        assert_eq!(polls(&mut (second as Pin<&mut dyn Future<Output = _>>)).1, Offset(3));
        small(4);
    });
}

/// Returns the listed slots, and whether a waiting Fetch would be woken.
fn news(replica: &Replica, list: &NewsList) -> (Vec<u32>, bool) {
    let clock = &*replica.env.clock;
    let waiting = pin!(list.until_urgent(clock, clock.now() + Duration::from_secs(1)));
    let is_urgent = waiting.poll(&mut Context::from_waker(Waker::noop())).is_ready();
    let mut slots = Vec::new();
    list.take(&mut slots);
    (slots, is_urgent)
}

#[test]
fn a_watch_lists_its_partition_once_and_wakes_only_for_what_it_waits_for() {
    simulate(|world| async move {
        let mut replica = Replica::start(&world, &[]);
        let (partition, of_follower, of_consumer) = (replica.partition(), Arc::default(), Arc::default());
        let follower = Watch::new(&partition, &of_follower, 1, Interest::Appends);
        let consumer = Watch::new(&partition, &of_consumer, 2, Interest::Commits);
        let arm = || [&follower, &consumer].map(|watch| watch.id().arm(&partition));
        let both = |replica: &Replica| (news(replica, &of_follower), news(replica, &of_consumer));
        arm();
        append(&partition, &batch(0), Acks::All).expect("it leads");
        append(&partition, &batch(1), Acks::All).expect("it leads");
        assert_eq!(both(&replica), ((vec![1], true), (vec![], false)));

        arm();
        replica.acknowledged(&partition, Acks::All, Offset(2), Duration::from_secs(5)).await;
        assert_eq!(both(&replica), ((vec![1], false), (vec![2], true)));
        append(&partition, &batch(2), Acks::All).expect("it leads");
        assert_eq!(news(&replica, &of_follower), (vec![], true), "an append wakes a follower whose slot is listed");

        for (leader, epoch) in [(NODE, 1), (OTHER, 2)] {
            arm();
            replica.apply(vec![assigned(TOPIC, leader, epoch)]);
            assert_eq!(both(&replica), ((vec![1], true), (vec![2], true)));
        }

        let dropped = follower.id();
        drop(follower);
        dropped.arm(&partition);
        replica.apply(vec![assigned(TOPIC, NODE, 3)]);
        assert_eq!(news(&replica, &of_follower), (vec![], false));
    });
}

fn append_as_registry(partition: &Partition, epoch: i32, log_end: i64) -> Result<storage::AppendedBatch, AppendError> {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.append(Timestamp(1), Some(b"key"), Some(b"value"));
    partition.append_as_registry(LeaderEpoch(epoch), Offset(log_end), &batch.build().into(), Timestamp(2))
}

#[test]
fn either_clients_or_the_schema_registry_append_and_never_both() {
    simulate(|world| async move {
        let mut replica = Replica::start(&world, &[]);
        let partition = replica.partition();
        assert!(matches!(append_as_registry(&partition, 0, 0), Err(AppendError::NotOwnedByRegistry)));
        append(&partition, &batch(0), Acks::All).expect("nobody owns the topic");

        replica.apply(vec![owner_record(Some(TOPIC)).into()]);
        assert!(matches!(append(&partition, &batch(1), Acks::Leader), Err(AppendError::OwnedByRegistry)));
        for (epoch, log_end) in [(0, 0), (1, 1)] {
            assert!(matches!(append_as_registry(&partition, epoch, log_end), Err(AppendError::NotLeader)));
        }
        append_as_registry(&partition, 0, 1).expect("the registry owns the topic");
        let abort = record::control_records::EndTxnMarker { committed: false, coordinator_epoch: 0 };
        let marker = record::builder::end_txn_marker(Timestamp(2), ProducerId(6), ProducerEpoch(1), abort);
        let origin = Origin::Marker(storage::producer_state::TransactionVersion::V2);
        let ended = partition.append(&marker.into(), origin, Acks::All, Timestamp(2), &mut Decompressor::default());
        ended.expect("a transaction may still end");

        replica.apply(vec![owner_record(None).into()]);
        assert!(matches!(append_as_registry(&partition, 0, 3), Err(AppendError::NotOwnedByRegistry)));
        append(&partition, &batch(1), Acks::All).expect("the topic is released");
    });
}

#[test]
fn a_replica_that_is_created_after_the_claim_refuses_clients() {
    simulate(|world| async move {
        let (mut replica, id) = (Replica::start(&world, &[]), TopicId([8; 16]));
        let topic = TopicRecord { name: "schemas".into(), topic_id: Uuid(id.0), ..Default::default() };
        replica.apply(vec![topic.into(), owner_record(Some(id)).into()]);
        replica.apply(vec![assigned(id, NODE, 0)]);
        let partition = replica.replicas.partition("schemas", 0).expect("it is here");
        assert!(matches!(append(&partition, &batch(0), Acks::All), Err(AppendError::OwnedByRegistry)));
        append(&replica.partition(), &batch(0), Acks::All).expect("other topics are not affected");
    });
}

#[test]
fn without_a_store_consumers_of_remote_records_wait_and_followers_are_told() {
    simulate(|world| async move {
        let replica = Replica::start(&world, &[("segment.bytes", "1048576")]);
        let (partition, log) = (replica.partition(), replica.partition().log());
        log.set_tiered(true).await.expect("it is online").expect("it exists");
        for _ in 0..3 {
            let mut batch = BatchBuilder::new(Compression::None);
            batch.append(Timestamp(1), None, Some(&vec![0; 600_000]));
            append(&partition, &batch.build().into(), Acks::All).expect("it leads");
            world.sleep(Duration::from_secs(60)).await;
        }
        assert_eq!(replica.replicas.remote_read_problem(), None);
        assert_eq!(log.delete_local_below(Offset(2)).await.expect("it is online").expect("it exists"), Offset(2));

        let (visibility, timeout) = (Visibility::Committed, Some(replica.replicas.read_timeout()));
        let (leader_epoch, last_fetched_epoch) = (None, None);
        let fetch =
            Fetch { from: Offset(1), bytes_max: 1, minimum_one: true, visibility, leader_epoch, last_fetched_epoch };
        let fetched = partition.read_as(ReadRole::Leader, &fetch, timeout).await.expect("no error");
        assert_eq!((fetched.awaits_download, fetched.size_bytes, fetched.log_start), (true, 0, Offset(0)));
        assert!(replica.replicas.remote_read_problem().is_some_and(|text| text.contains("letters-0")));
        assert!(partition.offset_for_timestamp(Timestamp(1), Offset(3)).await.is_err());
        assert!(matches!(read(&partition, 1, Visibility::Replica(OTHER)).await, Err(ReadError::MovedToTier)));
        assert!(read(&partition, 2, Visibility::Committed).await.expect("it is local").size_bytes > 0);
    });
}
