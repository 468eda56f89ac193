use std::time::Duration;

use env::Instant;
use metadata::{Broker, Delta, Image, MetadataVersion, Resource};
use protocol::alter_partition_request::{AlterPartitionRequest, PartitionData, TopicData};
use protocol::disk_health::{DiskReport, DiskState};
use protocol::topic_record::TopicRecord;
use protocol::{ErrorCode, Uuid};
use record::TopicId;

use super::*;
use crate::controller_state::tests::state;
use crate::partitions::{ShutdownKind, alter, elect_preferred, leave};

const ID: PartitionId = (TopicId([9; 16]), 0);

fn directory(broker: i32) -> Uuid {
    Uuid([broker as u8; 16])
}

/// Builds a cluster of brokers 1 to 3 with healthy disks, and one partition that its first replica leads.
fn cluster(replicas: &[i32], min_isr: usize) -> ControllerState {
    let (version, mut image) = (MetadataVersion::NEWEST, Image::default());
    let mut apply = |record| image.apply(record, &mut Delta::default()).expect("it fits");
    let name = MetadataVersion::FEATURE.to_owned();
    apply(
        protocol::feature_level_record::FeatureLevelRecord {
            name,
            feature_level: version.level(),
            ..Default::default()
        }
        .into(),
    );
    for id in 1..=3 {
        let broker = Broker {
            id: BrokerId(id),
            epoch: id.into(),
            incarnation: Uuid::ZERO,
            endpoints: Vec::new(),
            features: Default::default(),
            rack: None,
            directories: vec![directory(id)],
            cordoned: None,
            fenced: false,
            in_controlled_shutdown: false,
            journal_positions: Default::default(),
            has_lost_records: false,
            older_copies: Default::default(),
        };
        apply(broker.to_record(version).into());
    }
    let partition = Partition {
        replicas: replicas.iter().copied().map(BrokerId).collect(),
        directories: replicas.iter().copied().map(directory).collect(),
        isr: replicas.iter().copied().map(BrokerId).collect(),
        leader: Some(BrokerId(replicas[0])),
        ..Partition::default()
    };
    apply(TopicRecord { name: "flights".into(), topic_id: Uuid(ID.0.0), ..Default::default() }.into());
    apply(partition.to_record(ID.0, 0, version).into());
    let (topic, min_isr) = (Resource::topic("flights"), min_isr.to_string());
    apply(metadata::ottla_configs::config_record(&topic, None, "min.insync.replicas", Some(&min_isr)).into());
    let mut state = state(image);
    (1..=3).for_each(|broker| report(&mut state, broker, DiskState::Good));
    state
}

/// Reports a disk state in two heartbeats a second apart, which confirms it.
fn report(state: &mut ControllerState, broker: i32, disk_state: DiskState) {
    (0..2).for_each(|_| heartbeat(state, broker, disk_state, None));
}

fn heartbeat(state: &mut ControllerState, broker: i32, disk_state: DiskState, commit_ms: Option<u32>) {
    state.now = state.now + Duration::from_secs(1);
    let (directory, path) = (directory(broker), "/data".to_owned());
    let report = DiskReport {
        directory,
        path,
        state: disk_state,
        may_demote: true,
        commit_ms_low: commit_ms,
        commit_ms_high: commit_ms,
    };
    state.sessions.disks.on_heartbeat(BrokerId(broker), broker.into(), vec![report], &state.image, state.now);
    let mut draft = ImageDraft::of(&state.image);
    demote(state, &mut draft, BrokerId(broker));
    commit(state, draft);
}

fn commit(state: &mut ControllerState, draft: ImageDraft) {
    state.image = draft.finish().expect("the records fit").1;
}

fn leader_and_isr(state: &ControllerState) -> (i32, Vec<i32>) {
    let partition = state.image.topics.partition(ID).expect("it exists");
    (partition.leader.expect("a leader").0, partition.isr.iter().map(|member| member.0).collect())
}

fn fence(state: &mut ControllerState, broker: i32) {
    let mut draft = ImageDraft::of(&state.image);
    leave(state, &mut draft, BrokerId(broker), ShutdownKind::Clean, |_| true);
    commit(state, draft);
}

/// Sends an AlterPartition that adds a broker to the ISR, and returns the error code.
fn add(state: &mut ControllerState, broker: i32) -> ErrorCode {
    let (leader, mut new_isr) = leader_and_isr(state);
    new_isr.push(broker);
    let known = state.image.topics.partition(ID).expect("it exists");
    let (leader_epoch, partition_epoch) = (known.leader_epoch.0, known.partition_epoch);
    let partitions = vec![PartitionData { leader_epoch, partition_epoch, new_isr, ..Default::default() }];
    let topics = vec![TopicData { topic_id: Uuid(ID.0.0), partitions, ..Default::default() }];
    let request =
        AlterPartitionRequest { broker_id: leader, broker_epoch: leader.into(), topics, ..Default::default() };
    let decision = alter(state, &request);
    commit(state, decision.draft);
    ErrorCode::from_code(decision.response.topics[0].partitions[0].error_code).expect("an error of Kafka's")
}

#[test]
fn a_replica_on_a_failing_disk_resigns_and_leaves_the_isr_only_where_min_isr_and_two_remain() {
    let after_failure = |replicas: &[i32], min_isr| {
        let mut state = cluster(replicas, min_isr);
        report(&mut state, 1, DiskState::Stuck);
        leader_and_isr(&state)
    };
    assert_eq!(after_failure(&[1, 2, 3], 2), (2, vec![2, 3]));
    assert_eq!(after_failure(&[3, 2, 1], 1), (3, vec![3, 2]));
    assert_eq!(after_failure(&[1, 2, 3], 3), (2, vec![1, 2, 3]));
    assert_eq!(after_failure(&[1, 2], 1), (2, vec![1, 2]));
    assert_eq!(after_failure(&[1], 1), (1, vec![1]));
}

#[test]
fn only_a_replica_on_a_good_disk_takes_over() {
    let mut state = cluster(&[1, 2, 3], 1);
    (2..=3).for_each(|broker| report(&mut state, broker, DiskState::Stalling));
    report(&mut state, 1, DiskState::Stuck);
    assert_eq!(leader_and_isr(&state), (1, vec![1, 2, 3]));
    assert!(!state.sessions.disks.is_demoted(BrokerId(1), directory(1)), "all disks stall");
    report(&mut state, 3, DiskState::Good);
    report(&mut state, 1, DiskState::Stuck);
    assert_eq!(leader_and_isr(&state), (3, vec![1, 2, 3]));
}

#[test]
fn one_report_of_a_failure_is_not_enough() {
    let mut state = cluster(&[1, 2, 3], 2);
    heartbeat(&mut state, 1, DiskState::Stuck, None);
    report(&mut state, 1, DiskState::Good);
    assert_eq!(leader_and_isr(&state), (1, vec![1, 2, 3]));
}

#[test]
fn a_disk_is_slow_only_in_comparison_with_its_peers() {
    let leader_with = |own_ms, peers_ms| {
        let mut state = cluster(&[1, 2, 3], 2);
        (2..=3).for_each(|broker| heartbeat(&mut state, broker, DiskState::Good, peers_ms));
        (0..2).for_each(|_| heartbeat(&mut state, 1, DiskState::Good, Some(own_ms)));
        leader_and_isr(&state).0
    };
    assert_eq!(leader_with(300, Some(10)), 2);
    assert_eq!([leader_with(300, Some(100)), leader_with(90, Some(1)), leader_with(300, None)], [1, 1, 1]);
}

#[test]
fn a_demoted_replica_rejoins_after_a_backoff_that_doubles_with_each_relapse() {
    let mut state = cluster(&[2, 1, 3], 2);
    for backoff_seconds in [10, 20, 40] {
        report(&mut state, 1, DiskState::Full);
        let failed_at: Instant = state.now;
        while add(&mut state, 1) == ErrorCode::IneligibleReplica {
            heartbeat(&mut state, 1, DiskState::Good, None);
            assert!(state.now - failed_at < Duration::from_secs(600), "it never returns");
        }
        assert_eq!((state.now - failed_at).as_secs(), backoff_seconds);
        assert_eq!(leader_and_isr(&state), (2, vec![2, 3, 1]));
    }
}

#[test]
fn a_demoted_replica_rejoins_and_leads_if_it_is_needed_but_not_because_it_is_preferred() {
    let mut state = cluster(&[1, 2, 3], 2);
    report(&mut state, 1, DiskState::Full);
    fence(&mut state, 3);
    assert_eq!(add(&mut state, 1), ErrorCode::None);
    assert!(elect_preferred(&state).draft.records().is_empty());
    fence(&mut state, 2);
    report(&mut state, 1, DiskState::Full);
    assert_eq!(leader_and_isr(&state), (1, vec![1]));
}
