//! Judges surveys as Kafka's nodes would answer them, which no simulated cluster does.
use std::collections::BTreeMap;

use env::Instant;
use private_api::takeover::{Registration, TakeoverMetadata};
use protocol::describe_quorum_response::{PartitionData, ReplicaState};
use protocol::{ErrorCode, Uuid};

use super::ObstacleCause::*;
use super::finish::FinishPlan;
use super::survey::{BrokerReport, Survey};
use super::wait::Steady;
use super::*;
use crate::{Address, Broker, Cluster, Partition, Topic};

const NOW_MS: i64 = 1_000_000;
const HIGH_WATERMARK: i64 = 100;

fn member(replica_id: i32, seen_ms: i64) -> ReplicaState {
    let (last_fetch_timestamp, last_caught_up_timestamp) = (seen_ms, seen_ms);
    let log_end_offset = HIGH_WATERMARK;
    ReplicaState { replica_id, log_end_offset, last_fetch_timestamp, last_caught_up_timestamp, ..Default::default() }
}

/// A healthy cluster of Kafka 3.9 with one partition on all brokers. The first voter leads the quorum.
fn kafka(brokers: &[i32], voters: &[i32]) -> Survey {
    let partition = Partition {
        error: ErrorCode::None,
        index: 0,
        isr: brokers.to_vec(),
        leader: brokers[0],
        leader_epoch: 0,
        offline: Vec::new(),
        replicas: brokers.to_vec(),
    };
    let topic = Topic {
        error: ErrorCode::None,
        id: Uuid::ZERO,
        is_internal: false,
        name: "t".into(),
        partitions: vec![partition],
    };
    let levels = BTreeMap::from([(METADATA_VERSION.to_owned(), 21)]);
    let report = || BrokerReport {
        identity: Identity {
            is_migrating: false,
            kind: NodeKind::Kafka,
            metadata_version_max: Some(21),
            metadata_offset: HIGH_WATERMARK - 1,
            levels: levels.clone(),
        },
        metadata: None,
        topics: Default::default(),
        moving: Vec::new(),
        is_loading_coordinators: false,
    };
    let broker = |id: &i32| (*id, Broker { address: Address::new(format!("broker-{id}"), 9092), rack: None });
    let quorum = PartitionData {
        leader_id: voters[0],
        high_watermark: HIGH_WATERMARK,
        current_voters: voters.iter().map(|id| member(*id, NOW_MS)).collect(),
        observers: brokers.iter().filter(|id| !voters.contains(id)).map(|id| member(*id, NOW_MS)).collect(),
        ..Default::default()
    };
    Survey {
        cluster: Cluster { brokers: brokers.iter().map(broker).collect(), topics: vec![topic], ..Default::default() },
        brokers: brokers.iter().map(|id| (*id, Ok(report()))).collect(),
        levels,
        controllers: BTreeMap::new(),
        quorum: Ok(quorum),
        reassigning: Ok(Vec::new()),
        hidden_topics: Vec::new(),
        is_inside_broker: false,
    }
}

impl Survey {
    /// Lets these nodes run Ottla, of which the first must be a broker.
    fn replace(&mut self, ids: &[i32]) {
        let registration =
            |id: &i32| Registration { id: *id, is_ottla: ids.contains(id), metadata_version_max: Some(21) };
        let metadata = TakeoverMetadata {
            state: TakeoverState::Open,
            brokers: self.cluster.brokers.keys().map(registration).collect(),
            controllers: self.voters().iter().map(registration).collect(),
            voters: self.voters(),
            target_levels: vec![(METADATA_VERSION.into(), 33), ("eligible.leader.replicas.version".into(), 1)],
            min_isr: 2,
            ..Default::default()
        };
        for (_, report) in self.brokers.iter_mut().filter(|(id, _)| ids.contains(id)) {
            let report = report.as_mut().unwrap();
            (report.identity.kind, report.metadata) = (NodeKind::Ottla, Some(metadata.clone()));
        }
    }

    fn broker(&mut self, id: i32) -> &mut BrokerReport {
        self.brokers.get_mut(&id).unwrap().as_mut().unwrap()
    }

    fn each_metadata(&mut self, change: impl Fn(&mut TakeoverMetadata)) {
        self.brokers.values_mut().flatten().filter_map(|report| report.metadata.as_mut()).for_each(change);
    }

    fn partition(&mut self) -> &mut Partition {
        &mut self.cluster.topics[0].partitions[0]
    }

    fn raft(&mut self) -> &mut PartitionData {
        self.quorum.as_mut().unwrap()
    }

    fn causes(&self) -> Vec<ObstacleCause> {
        TakeoverStatus::of(self).waits_for.iter().map(|obstacle| obstacle.cause).collect()
    }
}

#[test]
fn brokers_come_first_then_standby_controllers_and_the_active_one_last() {
    let (mut survey, mut replaced) = (kafka(&[1, 2, 5, 6], &[1, 2, 3]), Vec::new());
    let status = TakeoverStatus::of(&survey);
    assert_eq!((status.state, status.ready, status.quorum.kind), (TakeoverState::NotStarted, true, "static"));
    let kinds: Vec<_> = status.nodes.iter().map(|node| (node.kind, node.release.as_deref())).collect();
    assert_eq!(kinds[1..3], [(NodeKind::Kafka, Some("3.9")), (NodeKind::Unknown, None)]);
    while let Some(next) = TakeoverStatus::of(&survey).next {
        replaced.push(next);
        survey.replace(&replaced);
        assert!(TakeoverStatus::of(&survey).way_back_open);
    }
    assert_eq!(replaced, [5, 6, 2, 3, 1]);
    assert_eq!(TakeoverStatus::of(&survey).next_command, Some("ottla takeover finish"));
}

#[test]
fn each_thing_that_makes_a_stop_unsafe_is_waited_for() {
    type Change = fn(&mut Survey);
    let cases: [(ObstacleCause, Change); 14] = [
        (NodeDown, |it| drop(it.brokers.insert(5, Err(Error::new("frozen"))))),
        // Kafka 3.9 does not list a fenced broker, so only its replicas show it.
        (NodeDown, |it| drop((it.cluster.brokers.remove(&5), it.brokers.remove(&5)))),
        (CoordinatorLoading, |it| it.broker(5).is_loading_coordinators = true),
        (NoController, |it| it.quorum = Err(Error::new("timed out"))),
        (NoController, |it| it.reassigning = Err(Error::new("timed out"))),
        (VoterBehind, |it| it.raft().current_voters[2] = member(3, NOW_MS - 6_000)),
        (VoterBehind, |it| it.raft().current_voters[2].last_caught_up_timestamp = -1),
        (VoterBehind, |it| it.raft().observers.push(member(3, NOW_MS + 1))),
        (MetadataLag, |it| it.raft().observers.clear()),
        (NoLeader, |it| it.partition().leader = -1),
        (OutOfSync, |it| it.partition().isr.truncate(2)),
        (Unelectable, |it| it.partition().offline.push(5)),
        (Moving, |it| it.broker(5).moving.push("t-0".into())),
        (NotAuthorized, |it| it.hidden_topics.push("secret".into())),
    ];
    for (number, (cause, change)) in cases.into_iter().enumerate() {
        let mut survey = kafka(&[4, 5, 6], &[1, 2, 3]);
        survey.replace(&[4]);
        assert_eq!(survey.causes(), []);
        change(&mut survey);
        assert_eq!(survey.causes(), [cause], "case {number}");
    }
}

#[test]
fn a_voter_between_its_removal_and_its_addition_is_waited_for_even_if_it_has_died() {
    let cases = [(&[][..], NOW_MS, -1), (&[4, 3], NOW_MS, -1), (&[4, 3], NOW_MS - 60_000, NOW_MS - 60_000)];
    for (replaced, seen_ms, last_caught_up_timestamp) in cases {
        let mut survey = kafka(&[4], &[1, 2, 3]);
        survey.levels.insert(KRAFT_VERSION.to_owned(), 1);
        survey.replace(replaced);
        survey.raft().current_voters.pop();
        survey.raft().observers.push(ReplicaState { last_caught_up_timestamp, ..member(3, seen_ms) });
        assert_eq!(survey.causes(), [VoterBehind]);
    }
}

#[test]
fn a_voter_that_has_just_died_and_a_broker_with_old_metadata_confirm_nothing() {
    let mut survey = kafka(&[4, 5], &[1, 2, 3]);
    let steady = Steady::of(&survey, &TakeoverStatus::of(&survey), Instant(0)).unwrap();
    survey.raft().current_voters[..2].clone_from_slice(&[member(1, NOW_MS + 2_000), member(2, NOW_MS + 1_900)]);
    survey.broker(5).identity.metadata_offset -= 1;
    assert_eq!((survey.causes(), steady.unconfirmed(&survey)), (vec![], vec![3, 5]));
}

#[test]
fn the_console_does_not_take_a_broker_that_it_cannot_ask_for_down_or_for_ready() {
    let mut survey = kafka(&[1, 2], &[1]);
    survey.replace(&[2]);
    survey.is_inside_broker = true;
    survey.brokers.insert(1, Err(Error::new("it runs Kafka")));
    let node = &TakeoverStatus::of(&survey).nodes[0];
    assert_eq!((node.state, node.release.as_deref(), survey.causes()), (NodeState::Up, Some("3.9"), vec![Unverified]));
}

#[test]
fn a_registration_that_is_left_behind_is_neither_next_nor_waited_for() {
    let mut survey = kafka(&[1], &[1]);
    survey.replace(&[1]);
    survey.each_metadata(|it| it.brokers.push(Registration { id: 7, ..Default::default() }));
    survey.each_metadata(|it| it.controllers.push(Registration { id: 8, is_ottla: true, ..Default::default() }));
    let status = TakeoverStatus::of(&survey);
    assert_eq!((status.nodes.len(), status.next, status.ready), (3, None, true));
    assert!(FinishPlan::of(&survey, &[7]).refusals[0].contains("--unregister 8"));
    assert!(FinishPlan::of(&survey, &[1, 7, 8]).refusals[0].contains("Node 1 runs"));
    let plan = FinishPlan::of(&survey, &[7, 8, 9]);
    assert_eq!((plan.refusal(), plan.unregister), (None, vec![7, 8]));
}

#[test]
fn eligible_leader_replicas_get_the_min_isr_of_the_brokers_only_if_these_agree() {
    let mut survey = kafka(&[1, 2], &[1]);
    survey.replace(&[1, 2]);
    assert_eq!(FinishPlan::of(&survey, &[]).min_insync_replicas, Some(2));
    survey.each_metadata(|it| it.cluster_min_isr = Some(1));
    assert!(FinishPlan::of(&survey, &[]).refusal().is_some_and(|it| !it.is_retriable));
    survey.each_metadata(|it| it.cluster_min_isr = None);
    survey.broker(2).metadata.as_mut().unwrap().min_isr = 3;
    assert!(FinishPlan::of(&survey, &[]).refusals[0].contains("differ in min.insync.replicas (2, 3)"));
}
