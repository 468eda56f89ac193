//! Tests of leader elections after an outage, with one partition on three brokers and `min.insync.replicas=2`.

mod changes_in_outage;
mod durability_in_outage;

use std::time::Duration;

use metadata::ottla_version::FEATURE;
use metadata::replica_log_comparison;
use metadata::{JournalPositions, LastRun};
use protocol::broker_heartbeat_request::BrokerHeartbeatRequest;
use protocol::broker_registration_request::Feature;
use protocol::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use protocol::delete_topics_request::DeleteTopicsRequest;
use protocol::elect_leaders_request::ElectLeadersRequest;
use protocol::feature_level_record::FeatureLevelRecord;
use protocol::{ErrorCode, Uuid};
use record::Offset;

use super::*;
use crate::brokers::{self, OldProcess};
use crate::controller_result::Decision;
use crate::controller_state::ELIGIBLE_LEADER_REPLICAS;
use crate::mutation_quota::MutationQuota;
use crate::partitions::elect;
use crate::tests::test_controller::{TestController, directories, heartbeat, registration};
use crate::topics;

const WAIT: Duration = Duration::from_secs(15);

struct Cluster {
    world: TestController,
    starts: u64,
    /// The log that each running broker reports in its heartbeats.
    logs: BTreeMap<i32, Option<ReplicaLog>>,
    /// The `log.durability` that a starting broker states.
    file: Option<&'static str>,
}

/// The state of a broker's disk when the broker starts.
#[derive(Clone, Copy, PartialEq)]
enum Disk {
    Stopped,
    Crashed,
    /// The disk was restored from an older copy: its journal is behind the position that the controller knows.
    OlderCopy,
    /// The disk has no record of the previous broker epoch.
    Unknown,
    New,
    /// The broker runs Apache Kafka, and had a clean shutdown.
    Kafka,
}

fn log(epochs: &[(i32, i64)], end: i64, high_watermark: i64) -> ReplicaLog {
    let epochs = epochs.iter().map(|(epoch, start)| (LeaderEpoch(*epoch), Offset(*start))).collect();
    ReplicaLog { epochs, end: Offset(end), high_watermark: Offset(high_watermark), ..ReplicaLog::default() }
}

/// A log with one leader epoch, whose high watermark was lost in a crash.
fn up_to(end: i64) -> ReplicaLog {
    log(&[(0, 0)], end, 0)
}

fn new_disk(broker: i32) -> Uuid {
    Uuid([200 + broker as u8; 16])
}

fn positions(broker: i32, position: i64) -> JournalPositions {
    JournalPositions([(directories(BrokerId(broker))[0], position)].into())
}

impl Cluster {
    fn new(configs: &[(&str, &str)]) -> Cluster {
        let mut cluster = Cluster { world: TestController::new(), starts: 0, logs: BTreeMap::new(), file: None };
        (1..=3).for_each(|broker| cluster.start(broker, Disk::Unknown, up_to(0)));
        let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
            name: (*name).into(),
            value: Some((*value).into()),
            ..Default::default()
        };
        let topic = CreatableTopic {
            name: "letters".into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![CreatableReplicaAssignment { broker_ids: vec![1, 2, 3], ..Default::default() }],
            configs: configs.iter().chain(&[("min.insync.replicas", "2")]).map(config).collect(),
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let created = topics::create(&cluster.world.state, &request, &MutationQuota::default());
        assert_eq!(cluster.world.execute(created).topics[0].error_code, 0);
        for broker in 1..=3 {
            let (topic, index) = cluster.id().expect("it was just created");
            let mut draft = ImageDraft::of(&cluster.world.state.image);
            let moved = Some((BrokerId(broker), directories(BrokerId(broker))[0]));
            PartitionUpdater::new(&cluster.world.state, None)
                .change(&mut draft, (topic, index), |it, _| it.moved = moved);
            cluster.world.execute(Decision { draft, response: (), note: None });
        }
        cluster
    }

    /// Brokers 1, 2 and 3 have stopped in this order: the ELR has 2 and 3, and 3 was the last leader.
    fn after_outage(configs: &[(&str, &str)]) -> Cluster {
        let mut cluster = Cluster::new(configs);
        (1..=3).for_each(|broker| cluster.stop(broker));
        assert_eq!((cluster.leader(), cluster.elr()), (None, vec![2, 3]));
        cluster
    }

    fn id(&self) -> Option<PartitionId> {
        Some((self.world.state.image.topics.by_name("letters")?.id, 0))
    }

    fn partition(&self) -> &Partition {
        self.world.state.image.topics.partition(self.id().expect("it exists")).expect("it exists")
    }

    fn leader(&self) -> Option<i32> {
        self.partition().leader.map(BrokerId::value)
    }

    fn elr(&self) -> Vec<i32> {
        self.partition().elr.iter().map(|broker| broker.value()).collect()
    }

    fn stop(&mut self, broker: i32) {
        self.logs.remove(&broker);
        let epoch = heartbeat(&self.world, BrokerId(broker)).broker_epoch;
        self.world.execute(brokers::suspect(&self.world.state, BrokerId(broker), epoch));
    }

    fn start(&mut self, broker: i32, disk: Disk, log: ReplicaLog) {
        self.starts += 1;
        let id = BrokerId(broker);
        let epoch =
            if matches!(disk, Disk::Unknown | Disk::New) { -1 } else { heartbeat(&self.world, id).broker_epoch };
        let mut request = registration(id, self.starts, epoch);
        if disk == Disk::New {
            request.log_dirs = vec![new_disk(broker)];
        }
        if disk != Disk::Kafka {
            request.features.push(Feature { name: FEATURE.into(), max_supported_version: 1, ..Default::default() });
            let stated = self.file.map(|value| format!("ottla.config.log.durability={value}"));
            request.features.extend(stated.map(|name| Feature { name, ..Default::default() }));
            let positions = positions(broker, if disk == Disk::OlderCopy { 99 } else { 100 });
            LastRun { broker_epoch: epoch, has_crashed: disk != Disk::Stopped, positions }.add_to(&mut request);
        }
        self.logs.insert(broker, (disk != Disk::Kafka).then(|| ReplicaLog { directory: request.log_dirs[0], ..log }));
        let registered = brokers::register(&self.world.state, &request, OldProcess::Dead);
        assert_eq!(self.world.execute(registered).error_code, 0);
        self.beat(broker);
    }

    fn beat(&mut self, broker: i32) {
        let mut request: BrokerHeartbeatRequest = heartbeat(&self.world, BrokerId(broker));
        if let Some(log) = self.logs[&broker].clone() {
            positions(broker, 100).add_to(&mut request.unknown_tagged_fields);
            if let Some(partition) = self.id().filter(|_| self.leader().is_none()) {
                let report = LogReport { partition, leader_epoch: self.partition().leader_epoch, log: Some(log) };
                replica_log_comparison::set_reports(&mut request, &[report]);
            }
        }
        self.world.execute(brokers::heartbeat(&self.world.state, &request));
        self.world.check_read_back();
    }

    fn pass(&mut self, time: Duration) {
        self.world.pass(time);
        self.logs.clone().into_keys().for_each(|broker| self.beat(broker));
    }

    fn elect_uncleanly(&mut self) -> ErrorCode {
        let request = ElectLeadersRequest { election_type: 1, topic_partitions: None, ..Default::default() };
        let response = self.world.execute(elect(&self.world.state, &request));
        ErrorCode::from_code(response.replica_election_results[0].partition_result[0].error_code).expect("it is known")
    }
}

#[test]
fn a_running_member_of_the_isr_takes_over_without_any_report() {
    let mut cluster = Cluster::new(&[]);
    cluster.stop(1);
    assert_eq!(cluster.leader(), Some(2));
}

#[test]
fn the_longest_log_leads_as_soon_as_all_replicas_have_reported() {
    let mut cluster = Cluster::after_outage(&[]);
    // Broker 3 starts from an older copy of its disk, which the controller cannot tell from a crash.
    cluster.start(3, Disk::Crashed, up_to(100));
    cluster.start(1, Disk::Crashed, up_to(100));
    assert_eq!(cluster.leader(), None);
    cluster.start(2, Disk::Crashed, up_to(200));
    assert_eq!((cluster.leader(), cluster.partition().is_recovering), (Some(2), false));
}

#[test]
fn after_a_metadata_rollback_the_new_leader_epoch_is_above_all_epochs_in_the_logs() {
    let mut cluster = Cluster::after_outage(&[]);
    cluster.start(1, Disk::Crashed, up_to(100));
    cluster.start(2, Disk::Crashed, log(&[(0, 0), (40, 100)], 200, 0));
    cluster.start(3, Disk::Crashed, log(&[(0, 0), (40, 100)], 200, 0));
    assert_eq!((cluster.leader(), cluster.partition().leader_epoch), (Some(2), LeaderEpoch(41)));
    assert_eq!(cluster.partition().lossy_epoch, LeaderEpoch(41));
}

#[test]
fn an_eligible_replica_leads_once_the_wait_for_an_absent_one_is_over() {
    let mut cluster = Cluster::after_outage(&[]);
    cluster.start(1, Disk::Stopped, up_to(100));
    cluster.pass(10 * WAIT);
    cluster.start(2, Disk::Stopped, up_to(200));
    cluster.pass(WAIT - Duration::from_millis(1));
    assert_eq!(cluster.leader(), None, "the wait begins when a replica is back that may lead");
    cluster.pass(Duration::from_millis(1));
    assert_eq!((cluster.leader(), cluster.elr()), (Some(2), vec![3]));
}

#[test]
fn a_replica_that_kept_running_leads_at_once() {
    let mut cluster = Cluster::after_outage(&[]);
    cluster
        .logs
        .insert(2, Some(ReplicaLog { directory: directories(BrokerId(2))[0], kept_running: true, ..up_to(200) }));
    cluster.beat(2);
    assert_eq!(cluster.leader(), Some(2));
}

#[test]
fn a_copy_of_a_running_broker_is_known_by_its_journal_and_needs_an_unclean_election() {
    let mut cluster = Cluster::after_outage(&[]);
    cluster.start(3, Disk::OlderCopy, up_to(50));
    cluster.start(1, Disk::Stopped, up_to(100));
    cluster.pass(10 * WAIT);
    assert_eq!((cluster.leader(), cluster.elr()), (None, vec![2]));
    assert_eq!(cluster.elect_uncleanly(), ErrorCode::None);
    assert_eq!((cluster.leader(), cluster.partition().is_recovering), (Some(1), true));
}

#[test]
fn a_replica_that_lacks_what_another_has_committed_leaves_the_elr_for_good() {
    let mut cluster = Cluster::after_outage(&[]);
    cluster.start(3, Disk::Crashed, up_to(50));
    cluster.start(1, Disk::Stopped, log(&[(0, 0)], 100, 100));
    cluster.stop(1);
    cluster.pass(10 * WAIT);
    assert_eq!((cluster.leader(), cluster.elr()), (None, vec![2]));
}

#[test]
fn a_log_that_contains_the_eligible_one_wins_and_one_that_diverges_does_not() {
    for (other, leader) in [(up_to(120), 1), (log(&[(0, 0), (1, 90)], 120, 90), 2)] {
        let mut cluster = Cluster::after_outage(&[]);
        cluster.start(1, Disk::Crashed, other);
        cluster.start(2, Disk::Crashed, up_to(100));
        cluster.pass(WAIT);
        assert_eq!((cluster.leader(), cluster.partition().is_recovering), (Some(leader), false));
    }
}

#[test]
fn records_that_an_unclean_election_gave_up_are_no_sign_of_a_rollback() {
    let mut cluster = Cluster::after_outage(&[]);
    cluster.start(1, Disk::Stopped, log(&[(0, 0)], 100, 100));
    cluster.start(2, Disk::Crashed, log(&[(0, 0), (1, 50)], 60, 0));
    cluster.pass(WAIT);
    assert_eq!(cluster.leader(), Some(2));
}

#[test]
fn a_crash_costs_eligibility_only_in_relaxed_topics() {
    for (durability, elr) in [("flush", vec![2, 3]), ("relaxed", vec![3])] {
        let mut cluster = Cluster::after_outage(&[("durability", durability)]);
        cluster.start(2, Disk::Crashed, up_to(200));
        assert_eq!(cluster.elr(), elr);
    }
}

#[test]
fn after_all_replicas_of_a_relaxed_topic_have_crashed_the_last_leaders_log_beats_a_later_epoch_that_it_lacks() {
    let mut cluster = Cluster::after_outage(&[("durability", "relaxed")]);
    cluster.start(1, Disk::Crashed, log(&[(0, 0), (1, 100)], 105, 0));
    cluster.start(2, Disk::Crashed, up_to(200));
    cluster.start(3, Disk::Crashed, up_to(190));
    assert_eq!(cluster.leader(), Some(2));
}

#[test]
fn a_restored_last_leader_does_not_bring_back_records_that_newer_committed_ones_have_replaced() {
    for (newer_high_watermark, leader) in [(120, 1), (40, 3)] {
        let mut cluster = Cluster::after_outage(&[]);
        cluster.start(1, Disk::Crashed, log(&[(0, 0), (1, 40)], 120, newer_high_watermark));
        cluster.start(2, Disk::OlderCopy, up_to(30));
        cluster.start(3, Disk::OlderCopy, log(&[(0, 0)], 110, 110));
        assert_eq!((cluster.elect_uncleanly(), cluster.leader()), (ErrorCode::None, Some(leader)));
    }
}

#[test]
fn older_copies_of_all_disks_wait_for_an_unclean_election_also_across_a_restart() {
    let mut cluster = Cluster::after_outage(&[]);
    let older_copies = |it: &Cluster| it.world.state.image.brokers.find(BrokerId(3)).unwrap().older_copies.0.len();
    let restart = |cluster: &mut Cluster| {
        for broker in 1..=3 {
            cluster.stop(broker);
            cluster.start(broker, Disk::Stopped, up_to(50));
        }
        cluster.pass(10 * WAIT);
    };

    (1..=3).for_each(|broker| cluster.start(broker, Disk::OlderCopy, up_to(50)));
    restart(&mut cluster);
    assert_eq!((cluster.leader(), older_copies(&cluster)), (None, 1));

    assert_eq!((cluster.elect_uncleanly(), cluster.leader()), (ErrorCode::None, Some(1)));
    cluster.stop(3);
    cluster.start(3, Disk::Stopped, up_to(50));
    assert_eq!(older_copies(&cluster), 0);
}

#[test]
fn without_an_eligible_replica_the_best_log_leads_once_all_are_back_with_their_disks() {
    for (disk, leader) in [(Disk::Unknown, Some(2)), (Disk::New, None)] {
        let mut cluster = Cluster::after_outage(&[]);
        cluster.start(1, Disk::Unknown, up_to(100));
        cluster.start(2, Disk::Unknown, up_to(200));
        cluster.start(3, disk, log(&[], 0, 0));
        cluster.pass(10 * WAIT);
        assert_eq!(cluster.leader(), leader);
    }
}

#[test]
fn an_unclean_election_can_choose_a_log_on_a_new_disk() {
    let mut cluster = Cluster::after_outage(&[]);
    cluster.start(1, Disk::Stopped, up_to(100));
    cluster.start(3, Disk::New, up_to(150));
    assert_eq!(cluster.elect_uncleanly(), ErrorCode::None);
    assert_eq!((cluster.leader(), cluster.partition().directory_of(BrokerId(3))), (Some(3), Some(new_disk(3))));
}

#[test]
fn an_empty_new_disk_leads_only_on_request() {
    let mut cluster = Cluster::after_outage(&[("unclean.leader.election.enable", "true")]);
    cluster.start(3, Disk::New, log(&[], 0, 0));
    assert_eq!(cluster.leader(), None);
    assert_eq!((cluster.elect_uncleanly(), cluster.leader()), (ErrorCode::None, Some(3)));
}

#[test]
fn a_topic_that_allows_unclean_elections_does_not_wait() {
    let mut cluster = Cluster::after_outage(&[("unclean.leader.election.enable", "true")]);
    cluster.start(1, Disk::Stopped, up_to(100));
    assert_eq!(cluster.leader(), Some(1));
}

#[test]
fn an_undamaged_log_wins_against_a_damaged_one() {
    let mut cluster = Cluster::after_outage(&[]);
    cluster.start(2, Disk::Stopped, ReplicaLog { is_damaged: true, ..up_to(200) });
    cluster.start(3, Disk::Stopped, up_to(200));
    cluster.pass(WAIT);
    assert_eq!(cluster.leader(), Some(3));
}

#[test]
fn a_broker_that_sends_no_reports_is_elected_by_kafka_s_rule() {
    let mut cluster = Cluster::after_outage(&[]);
    cluster.start(2, Disk::Kafka, up_to(0));
    assert_eq!(cluster.leader(), Some(2));
}

#[test]
fn without_the_elr_feature_the_last_member_of_the_isr_is_checked_too() {
    let mut cluster = Cluster::new(&[]);
    let mut draft = ImageDraft::of(&cluster.world.state.image);
    draft.push(FeatureLevelRecord { name: ELIGIBLE_LEADER_REPLICAS.into(), feature_level: 0, ..Default::default() });
    cluster.world.execute(Decision { draft, response: (), note: None });
    (1..=3).for_each(|broker| cluster.stop(broker));
    cluster.start(3, Disk::OlderCopy, up_to(50));
    cluster.pass(10 * WAIT);
    assert_eq!((cluster.leader(), &cluster.partition().isr[..]), (None, &[BrokerId(3)][..]));
    cluster.start(1, Disk::Stopped, up_to(100));
    cluster.start(2, Disk::Stopped, up_to(200));
    assert_eq!(cluster.leader(), Some(2));
}

#[test]
fn reports_are_dropped_by_the_record_that_ends_their_epoch_and_not_by_a_pass_in_each_heartbeat() {
    let reported = |cluster: &Cluster| cluster.world.state.leaderless.borrow().0.keys().copied().collect::<Vec<_>>();
    for is_deleted in [false, true] {
        let mut cluster = Cluster::after_outage(&[]);
        // No record names this partition, so only a pass over all entries would drop it.
        let bystander = (TopicId([255; 16]), 0);
        let report = LogReport { partition: bystander, leader_epoch: LeaderEpoch(0), log: None };
        cluster.world.state.leaderless.get_mut().insert(BrokerId(1), 0, report, Instant(0));
        cluster.start(2, Disk::Stopped, up_to(200));
        cluster.start(1, Disk::Stopped, up_to(100));
        assert_eq!(reported(&cluster), [cluster.id().expect("it exists"), bystander]);
        if is_deleted {
            let request =
                DeleteTopicsRequest { topics: topics::delete_by_name(["letters".to_owned()]), ..Default::default() };
            cluster.world.execute(topics::delete(&cluster.world.state, &request, &MutationQuota::default()));
        } else {
            cluster.pass(WAIT);
        }
        assert_eq!(reported(&cluster), [bystander]);
    }
}
