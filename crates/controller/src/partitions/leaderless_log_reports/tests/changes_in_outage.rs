//! Tests that nothing which happens during an outage, short of a request for it, permits an election that loses records.

use metadata::{Resource, takeover};
use protocol::alter_configs_request::{AlterConfigsRequest, AlterConfigsResource as LegacyResource};
use protocol::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use protocol::clear_elr_record::ClearElrRecord;
use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::unregister_broker_request::UnregisterBrokerRequest;

use super::*;
use crate::configs::{RequestOrigin, alter_incrementally, alter_legacy};
use crate::partitions::reassign;

impl Cluster {
    pub(super) fn write(&mut self, record: impl Into<MetadataRecord>) {
        let mut draft = ImageDraft::of(&self.world.state.image);
        draft.push(record);
        self.world.execute(Decision { draft, response: (), note: None });
    }

    fn set_min_isr(&mut self, resource: &Resource, value: Option<&str>) {
        self.set_config(resource, "min.insync.replicas", value);
    }

    /// Sets or deletes a config of a resource.
    pub(super) fn set_config(&mut self, resource: &Resource, name: &str, value: Option<&str>) {
        assert_eq!(self.try_set_config(resource, name, value), Ok(()));
    }

    /// Returns the error message if the change is refused.
    pub(super) fn try_set_config(
        &mut self,
        resource: &Resource,
        name: &str,
        value: Option<&str>,
    ) -> Result<(), String> {
        let config = AlterableConfig {
            name: name.into(),
            config_operation: i8::from(value.is_none()),
            value: value.map(Into::into),
            ..Default::default()
        };
        let (resource_type, resource_name) = (resource.type_code(), resource.name());
        let resource =
            AlterConfigsResource { resource_type, resource_name, configs: vec![config], ..Default::default() };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let response = self.world.execute(alter_incrementally(&self.world.state, &request, RequestOrigin::Broker));
        let outcome = &response.responses[0];
        if outcome.error_code == 0 { Ok(()) } else { Err(outcome.error_message.clone().unwrap_or_default()) }
    }

    pub(super) fn open_takeover(&mut self) {
        let mut request = registration(BrokerId(4), 99, -1);
        request.features.push(Feature {
            name: takeover::FEATURE.into(),
            max_supported_version: 1,
            ..Default::default()
        });
        self.world.execute(brokers::register(&self.world.state, &request, OldProcess::Dead));
    }

    pub(super) fn drop_topic_configs(&mut self) {
        let resource = LegacyResource { resource_type: 2, resource_name: "letters".into(), ..Default::default() };
        let request = AlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let response = self.world.execute(alter_legacy(&self.world.state, &request, RequestOrigin::Broker));
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }

    fn set_elr_feature(&mut self, feature_level: i16) {
        self.write(FeatureLevelRecord { name: ELIGIBLE_LEADER_REPLICAS.into(), feature_level, ..Default::default() });
    }

    fn reassign_to(&mut self, replicas: &[i32]) {
        let partitions = vec![ReassignablePartition { replicas: Some(replicas.to_vec()), ..Default::default() }];
        let topics = vec![ReassignableTopic { name: "letters".into(), partitions, ..Default::default() }];
        let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
        let response = self.world.execute(reassign(&self.world.state, &request));
        assert_eq!(response.responses[0].partitions[0].error_code, 0, "{response:?}");
    }

    fn unregister(&mut self, broker_id: i32) {
        let request = UnregisterBrokerRequest { broker_id, ..Default::default() };
        assert_eq!(self.world.execute(brokers::unregister(&self.world.state, &request)).error_code, 0);
    }

    /// Starts broker 1, which lacks records, and the two others without their disks. Returns the leader.
    fn start_without_the_records(&mut self) -> Option<i32> {
        self.start(1, Disk::Stopped, up_to(100));
        for broker in [2, 3] {
            self.start(broker, Disk::New, log(&[], 0, 0));
        }
        self.pass(10 * WAIT);
        self.leader()
    }
}

fn topic() -> Resource {
    Resource::topic("letters")
}

type Change = (&'static str, fn(&mut Cluster));

const CHANGES: &[Change] = &[
    ("the brokers' min ISR is set", |it| it.set_min_isr(&Resource::BrokerDefault, Some("2"))),
    ("min ISR is lowered", |it| it.set_min_isr(&topic(), Some("1"))),
    ("min ISR is raised", |it| it.set_min_isr(&topic(), Some("3"))),
    ("min ISR is deleted", |it| it.set_min_isr(&topic(), None)),
    ("AlterConfigs drops min ISR", Cluster::drop_topic_configs),
    ("the ELR feature is disabled", |it| it.set_elr_feature(0)),
    ("a broker's min ISR is set", |it| {
        it.set_elr_feature(0);
        it.set_min_isr(&Resource::Broker(BrokerId(3)), Some("1"));
    }),
    ("the ELR members are reassigned away", |it| it.reassign_to(&[1])),
    ("the last leader is unregistered", |it| it.unregister(3)),
];

#[test]
fn after_any_change_the_partition_still_waits_for_a_disk_with_its_records() {
    for (case, change) in CHANGES {
        let mut cluster = Cluster::after_outage(&[]);
        change(&mut cluster);
        assert_eq!(
            (cluster.elr(), &cluster.partition().last_known_elr[..]),
            (vec![2, 3], &[BrokerId(3)][..]),
            "{case}"
        );
        assert_eq!(cluster.start_without_the_records(), None, "{case}");
    }
}

#[test]
fn after_any_change_a_member_of_the_elr_is_still_elected_cleanly() {
    for (case, change) in CHANGES {
        let mut cluster = Cluster::after_outage(&[]);
        change(&mut cluster);
        cluster.start(2, Disk::Stopped, up_to(200));
        cluster.pass(WAIT);
        assert_eq!((cluster.leader(), cluster.partition().is_recovering), (Some(2), false), "{case}");
    }
}

#[test]
fn the_elr_is_cleared_as_soon_as_a_leader_can_commit_without_it() {
    let mut cluster = Cluster::new(&[]);
    (1..=2).for_each(|broker| cluster.stop(broker));
    cluster.set_min_isr(&topic(), Some("3"));
    assert_eq!((cluster.leader(), cluster.elr()), (Some(3), vec![2]));
    cluster.set_min_isr(&topic(), Some("1"));
    assert!(cluster.elr().is_empty());
    let first = MetadataRecord::decode(&cluster.world.written[0]).expect("it is valid");
    assert!(matches!(first, MetadataRecord::PartitionChange(_)), "the config must not be written first");

    let mut cluster = Cluster::after_outage(&[]);
    cluster.set_min_isr(&topic(), Some("1"));
    cluster.start(2, Disk::Stopped, up_to(200));
    cluster.pass(WAIT);
    assert_eq!((cluster.leader(), cluster.elr()), (Some(2), vec![]));
}

#[test]
fn during_a_takeover_a_min_isr_of_one_leaves_only_the_last_leader_in_the_elr() {
    let mut cluster = Cluster::after_outage(&[]);
    cluster.open_takeover();
    cluster.set_min_isr(&topic(), Some("1"));
    assert_eq!(cluster.elr(), [3]);
}

#[test]
fn an_older_copy_is_not_eligible_although_the_elr_feature_is_switched_meanwhile() {
    let mut cluster = Cluster::after_outage(&[]);
    cluster.set_elr_feature(0);
    cluster.start(3, Disk::OlderCopy, up_to(50));
    cluster.pass(10 * WAIT);
    assert_eq!((cluster.leader(), cluster.elr()), (None, vec![2]));

    let mut cluster = Cluster::new(&[]);
    cluster.set_elr_feature(0);
    (1..=3).for_each(|broker| cluster.stop(broker));
    cluster.start(3, Disk::OlderCopy, up_to(50));
    cluster.set_elr_feature(1);
    cluster.stop(3);
    cluster.logs.insert(3, Some(ReplicaLog { directory: directories(BrokerId(3))[0], ..up_to(50) }));
    (0..3).for_each(|_| cluster.pass(WAIT));
    assert_eq!(cluster.leader(), None);
}

#[test]
fn a_partition_whose_elr_another_controller_has_cleared_waits_for_its_disks() {
    let mut cluster = Cluster::after_outage(&[]);
    cluster.write(ClearElrRecord::default());
    assert_eq!(cluster.start_without_the_records(), None);
    for broker in [2, 3] {
        cluster.stop(broker);
        cluster.start(broker, Disk::Unknown, up_to(200));
    }
    assert_eq!(cluster.leader(), Some(2));
}

#[test]
fn a_quorum_recovery_gives_up_on_missing_disks_for_one_election() {
    let mut cluster = Cluster::after_outage(&[]);
    cluster.write(ClearElrRecord::default());
    let reset = Partition { is_reset_by_recovery: true, ..cluster.partition().clone() };
    let (topic, index) = cluster.id().expect("it exists");
    cluster.write(reset.to_record(topic, index, cluster.world.state.image.metadata_version()));
    assert_eq!(cluster.start_without_the_records(), Some(1));
    assert!(!cluster.partition().is_reset_by_recovery);
}

/// Broker 3 is copied with records that an unclean election then discards. Later it leads again, all brokers crash, and
/// it comes back from the copy. Returns the leader.
fn restore_a_copy_from_before_an_unclean_election() -> Option<i32> {
    let mut cluster = Cluster::after_outage(&[]);
    cluster.start(1, Disk::Stopped, up_to(100));
    assert_eq!(cluster.elect_uncleanly(), ErrorCode::None);
    let unclean_epoch = cluster.partition().leader_epoch.0;
    cluster.start(3, Disk::Stopped, up_to(150));
    let (topic, index) = cluster.id().expect("it exists");
    let led_by_3 = Partition {
        isr: [BrokerId(3)].into_iter().collect(),
        leader: Some(BrokerId(3)),
        ..cluster.partition().clone()
    };
    let led_by_3 = Partition { is_recovering: false, leader_epoch: LeaderEpoch(unclean_epoch + 1), ..led_by_3 };
    cluster.write(led_by_3.to_record(topic, index, cluster.world.state.image.metadata_version()));
    [1, 3].into_iter().for_each(|broker| cluster.stop(broker));
    cluster.start(1, Disk::Crashed, log(&[(0, 0), (unclean_epoch, 100)], 300, 0));
    cluster.start(2, Disk::Crashed, up_to(100));
    cluster.start(3, Disk::OlderCopy, log(&[(0, 0)], 150, 150));
    assert_eq!(cluster.elect_uncleanly(), ErrorCode::None);
    cluster.leader()
}

#[test]
fn an_old_copy_does_not_beat_a_later_unclean_election() {
    assert_eq!(restore_a_copy_from_before_an_unclean_election(), Some(1));
}

#[cfg(feature = "mutants")]
#[test]
fn planted_bugs_of_elections_lose_records_in_these_scenarios() {
    crate::plant(Some(crate::Mutant::ClearElrInOutage));
    let mut cluster = Cluster::after_outage(&[]);
    cluster.set_min_isr(&Resource::BrokerDefault, Some("2"));
    assert_eq!(cluster.start_without_the_records(), Some(1));
    crate::plant(Some(crate::Mutant::OldCopyBeatsUncleanElection));
    assert_eq!(restore_a_copy_from_before_an_unclean_election(), Some(3));
    crate::plant(None);
}
