//! Tests that an election goes by the `durability` with which the records were acknowledged, however it has changed since.

use metadata::Resource;

use super::*;
use crate::durability_changes::{has_entries, is_relaxed, sweep};

type Change = fn(&mut Cluster);

/// How the topic becomes relaxed, and how that ends.
const SWITCHES: &[(&str, Change, Change)] = &[
    ("the topic's value is set", |it| it.set_durability(Some("relaxed")), |it| it.set_durability(Some("flush"))),
    ("the topic's value is deleted", |it| it.set_durability(Some("relaxed")), |it| it.set_durability(None)),
    ("AlterConfigs drops it", |it| it.set_durability(Some("relaxed")), Cluster::drop_topic_configs),
    (
        "the cluster default is deleted",
        |it| it.set_config(&Resource::BrokerDefault, "log.durability", Some("relaxed")),
        |it| it.set_config(&Resource::BrokerDefault, "log.durability", None),
    ),
    (
        "the topic overrides the brokers' files",
        |it| it.restart_with_file("relaxed"),
        |it| it.set_durability(Some("flush")),
    ),
    ("the brokers' files are changed", |it| it.restart_with_file("relaxed"), |it| it.file = Some("flush")),
];

impl Cluster {
    fn set_durability(&mut self, value: Option<&str>) {
        self.set_config(&Resource::topic("letters"), "durability", value);
    }

    /// Gives all brokers this `log.durability`, and leaves the partition as it is.
    fn restart_with_file(&mut self, value: &'static str) {
        let (partition, (topic, index)) = (self.partition().clone(), self.id().expect("it exists"));
        self.file = Some(value);
        (1..=3).for_each(|broker| self.start(broker, Disk::Stopped, up_to(0)));
        self.write(partition.to_record(topic, index, self.world.state.image.metadata_version()));
        self.sweep_twice();
        assert!(!has_entries(&self.world.state.image));
    }

    /// Forgets all that a new controller does not find in the metadata log.
    fn fail_over(&mut self) {
        self.world.state.image = self.world.loader.image().clone();
        self.world.state.heartbeats.clear();
        self.world.state.leaderless.take();
    }

    fn sweep_twice(&mut self) {
        for _ in 0..2 {
            self.pass(Duration::ZERO);
            self.world.execute(sweep(&self.world.state));
        }
    }
}

/// Broker 2 crashes as an ELR member, and is the only one to come back. Returns the leader.
fn crash_around_a_switch(relax: Change, switch: Change, has_leader_at_switch: bool) -> Option<i32> {
    let mut cluster = Cluster::new(&[]);
    // AlterConfigs also drops the topic's own min ISR.
    cluster.set_config(&Resource::BrokerDefault, "min.insync.replicas", Some("2"));
    relax(&mut cluster);
    (1..=if has_leader_at_switch { 2 } else { 3 }).for_each(|broker| cluster.stop(broker));
    switch(&mut cluster);
    cluster.sweep_twice();
    cluster.stop(3);
    cluster.fail_over();
    assert_eq!(cluster.elr(), [2, 3]);
    cluster.start(2, Disk::Crashed, up_to(190));
    cluster.pass(WAIT);
    cluster.leader()
}

#[test]
fn a_replica_that_crashed_while_its_topic_was_relaxed_is_not_eligible_after_a_switch_to_flush() {
    for (case, relax, switch) in SWITCHES {
        for has_leader in [false, true] {
            assert_eq!(crash_around_a_switch(*relax, *switch, has_leader), None, "{case}, {has_leader}");
        }
    }
}

#[test]
fn after_a_switch_to_flush_the_last_leaders_log_still_beats_a_later_epoch_that_it_lacks() {
    for (case, relax, switch) in SWITCHES {
        let mut cluster = Cluster::new(&[]);
        relax(&mut cluster);
        (1..=3).for_each(|broker| cluster.stop(broker));
        switch(&mut cluster);
        cluster.start(1, Disk::Crashed, log(&[(0, 0), (1, 100)], 105, 0));
        cluster.start(2, Disk::Crashed, up_to(200));
        cluster.sweep_twice();
        cluster.fail_over();
        cluster.start(3, Disk::Crashed, up_to(190));
        cluster.pass(Duration::ZERO);
        assert_eq!(cluster.leader(), Some(2), "{case}");
        cluster.sweep_twice();
        assert!(!has_entries(&cluster.world.state.image), "{case}");
    }
}

#[test]
fn a_crash_costs_no_eligibility_once_the_replicas_have_applied_the_switch_and_synced() {
    let mut cluster = Cluster::new(&[("durability", "relaxed")]);
    cluster.stop(1);
    cluster.set_durability(Some("flush"));
    (0..3).for_each(|_| _ = cluster.world.execute(sweep(&cluster.world.state)));
    assert!(has_entries(&cluster.world.state.image), "no broker has reported the change");
    cluster.sweep_twice();
    (2..=3).for_each(|broker| cluster.stop(broker));
    cluster.start(2, Disk::Crashed, up_to(200));
    assert_eq!(cluster.elr(), [2, 3]);
}

#[test]
fn a_switch_to_relaxed_during_an_outage_counts_only_after_the_election() {
    let mut cluster = Cluster::after_outage(&[]);
    cluster.set_durability(Some("relaxed"));
    cluster.sweep_twice();
    cluster.fail_over();
    cluster.start(2, Disk::Crashed, up_to(200));
    cluster.pass(WAIT);
    assert_eq!((cluster.leader(), cluster.partition().is_recovering), (Some(2), false));
    cluster.stop(2);
    cluster.start(2, Disk::Crashed, up_to(200));
    assert_eq!(cluster.elr(), [3]);
}

#[test]
fn during_a_takeover_a_switch_to_flush_is_refused_while_a_stopped_replica_is_eligible() {
    for (resource, name) in [(Resource::topic("letters"), "durability"), (Resource::BrokerDefault, "log.durability")] {
        for value in [Some("flush"), None] {
            // With two brokers stopped the partition still has a leader, and with one it has no ELR.
            for stopped in 1..=3 {
                let mut cluster = Cluster::new(&[]);
                (1..=stopped).for_each(|broker| cluster.stop(broker));
                cluster.open_takeover();
                cluster.set_config(&resource, name, Some("relaxed"));
                let outcome = cluster.try_set_config(&resource, name, value);
                let is_refused = outcome.is_err_and(|text| text.contains("letters-0 cannot change from relaxed"));
                let stays_relaxed = is_relaxed(&cluster.world.state, &cluster.world.state.image, cluster.id().unwrap());
                assert_eq!((is_refused, stays_relaxed), (stopped > 1, stopped > 1), "{name}={value:?}, {stopped}");
            }
        }
    }
}

#[cfg(feature = "mutants")]
#[test]
fn the_planted_bug_of_durability_elects_a_crashed_replica() {
    crate::plant(Some(crate::Mutant::ForgetEarlierDurability));
    let (_, relax, switch) = SWITCHES[0];
    assert_eq!(crash_around_a_switch(relax, switch, false), Some(2));
    crate::plant(None);
}
