//! What the controller makes of a broker during and after its controlled shutdown.

use protocol::ErrorCode;
use protocol::broker_heartbeat_request::BrokerHeartbeatRequest;
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use record::BrokerId;

use super::test_controller::{World, heartbeat, registration};
use crate::brokers::{self, OldProcess};
use crate::mutation_quota::Allowance;
use crate::topics;

const STOPPING: BrokerId = BrokerId(3);

fn register(world: &mut World, broker: BrokerId, incarnation: u64) -> i16 {
    let request = registration(broker, incarnation, -1);
    world.carry_out(brokers::register(&world.machine, &request, OldProcess::MayLive)).error_code
}

/// Sends a heartbeat, and returns whether the broker may stop.
fn send_heartbeat(world: &mut World, broker: BrokerId, want_shut_down: bool) -> bool {
    let request = BrokerHeartbeatRequest { want_shut_down, ..heartbeat(world, broker) };
    world.machine.sessions.heard(broker, request.broker_epoch, &world.machine.image, world.machine.now);
    world.carry_out(brokers::heartbeat(&world.machine, &request)).should_shut_down
}

fn create_with_three_replicas(world: &mut World, name: &str) -> i16 {
    let topic = CreatableTopic { name: name.into(), num_partitions: 3, replication_factor: 3, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    world.carry_out(topics::create(&world.machine, &request, &Allowance::default())).topics[0].error_code
}

/// Three brokers, of which one has led a partition and has begun its controlled shutdown.
fn during_a_shutdown() -> World {
    let mut world = World::new();
    for broker in (1..=3).map(BrokerId) {
        assert_eq!(register(&mut world, broker, 1), 0);
        send_heartbeat(&mut world, broker, false);
    }
    assert_eq!(create_with_three_replicas(&mut world, "before"), 0);
    assert!(!send_heartbeat(&mut world, STOPPING, true), "the others do not know the new leaders yet");
    world
}

fn finish_the_shutdown(world: &mut World) {
    send_heartbeat(world, BrokerId(1), false);
    send_heartbeat(world, BrokerId(2), false);
    assert!(send_heartbeat(world, STOPPING, true));
}

#[test]
fn a_broker_gets_no_replicas_while_it_shuts_down_but_again_once_it_has_stopped() {
    let mut world = during_a_shutdown();
    assert_eq!(create_with_three_replicas(&mut world, "during"), ErrorCode::InvalidReplicationFactor.code());
    finish_the_shutdown(&mut world);
    assert_eq!(create_with_three_replicas(&mut world, "after"), 0);
    for (_, partition) in world.machine.image.topics.by_name("after").unwrap().partitions.iter() {
        assert!(partition.replicas.contains(&STOPPING) && !partition.isr.contains(&STOPPING), "{partition:?}");
    }
}

#[test]
fn the_session_of_a_broker_ends_with_its_shutdown() {
    let mut world = during_a_shutdown();
    assert_eq!(register(&mut world, STOPPING, 2), ErrorCode::DuplicateBrokerRegistration.code());
    finish_the_shutdown(&mut world);
    assert_eq!(register(&mut world, STOPPING, 2), 0);
}
