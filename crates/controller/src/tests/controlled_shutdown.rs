//! Tests of replica placement and broker sessions during and after a controlled shutdown.

use protocol::ErrorCode;
use protocol::broker_heartbeat_request::BrokerHeartbeatRequest;
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use record::BrokerId;

use super::test_controller::{TestController, heartbeat, registration};
use crate::brokers::{self, OldProcess};
use crate::mutation_quota::MutationQuota;
use crate::topics;

const STOPPING: BrokerId = BrokerId(3);

fn register(world: &mut TestController, broker: BrokerId, incarnation: u64) -> i16 {
    let request = registration(broker, incarnation, -1);
    world.execute(brokers::register(&world.state, &request, OldProcess::MaybeAlive)).error_code
}

/// Sends a heartbeat, and returns whether the broker may stop.
fn send_heartbeat(world: &mut TestController, broker: BrokerId, want_shut_down: bool) -> bool {
    let request = BrokerHeartbeatRequest { want_shut_down, ..heartbeat(world, broker) };
    world.state.sessions.on_heartbeat(broker, request.broker_epoch, &world.state.image, world.state.now);
    world.execute(brokers::heartbeat(&world.state, &request)).should_shut_down
}

fn create_with_three_replicas(world: &mut TestController, name: &str) -> i16 {
    let topic = CreatableTopic { name: name.into(), num_partitions: 3, replication_factor: 3, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    world.execute(topics::create(&world.state, &request, &MutationQuota::default())).topics[0].error_code
}

/// Builds three brokers, one of which has led a partition and has begun its controlled shutdown.
fn during_a_shutdown() -> TestController {
    let mut world = TestController::new();
    for broker in (1..=3).map(BrokerId) {
        assert_eq!(register(&mut world, broker, 1), 0);
        send_heartbeat(&mut world, broker, false);
    }
    assert_eq!(create_with_three_replicas(&mut world, "before"), 0);
    assert!(!send_heartbeat(&mut world, STOPPING, true), "the others do not know the new leaders yet");
    world
}

fn finish_the_shutdown(world: &mut TestController) {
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
    for (_, partition) in world.state.image.topics.by_name("after").unwrap().partitions.iter() {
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
