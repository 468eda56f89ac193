//! End-to-end tests of the controller in the simulator, from request to response and across restarts.

use std::time::Duration;

use controller::{ControllerHandle, OldProcess};
use env::sim::{Host, Settings, simulate};
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use protocol::delete_topics_request::DeleteTopicsRequest;
use protocol::{ErrorCode, Uuid};
use record::BrokerId;

use crate::support::{self, NODE, Quorum, options};

/// Starts a node like `support::start`, with one partition for each topic by default.
async fn start(env: &env::Env, quorum: &Quorum) -> (ControllerHandle, support::Updates) {
    support::start(env, quorum, options(1)).await
}

fn create(name: &str, partitions: i32) -> CreateTopicsRequest {
    CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: name.into(),
            num_partitions: partitions,
            replication_factor: 1,
            ..Default::default()
        }],
        timeout_ms: 10_000,
        ..Default::default()
    }
}

fn delete(name: &str) -> DeleteTopicsRequest {
    DeleteTopicsRequest {
        topics: controller::delete_by_name([name.to_owned()]),
        timeout_ms: 10_000,
        ..Default::default()
    }
}

#[test]
fn a_topic_is_made_served_deleted_and_stays_so_after_a_restart() {
    simulate(Settings::seed(1), |world| async move {
        let (machine, quorum) = (world.host("broker"), Quorum::default());
        let (handle, updates) = start(&machine.env(), &quorum).await;
        let created = handle.create_topics(create("flights", 3)).await.topics.remove(0);
        assert_eq!(created.error_code, 0, "{:?}", created.error_message);
        let image = handle.image();
        let topic = image.topics.by_name("flights").expect("the image is published before the response");
        assert_eq!(topic.id.0, created.topic_id.0);
        assert_eq!(topic.partitions.len(), 3);
        let partition = topic.partitions.find(2).unwrap();
        assert_eq!((partition.leader, partition.leader_epoch.value()), (Some(NODE), 0));
        assert_eq!(partition.directories[..], [protocol::Uuid([7; 16])]);
        let last = updates.lock().unwrap().last().unwrap().clone();
        assert_eq!(last.delta.topics_created, [topic.id]);
        assert_eq!(last.delta.partitions.len(), 3);

        handle.create_topics(create("gone", 2)).await;
        let deleted = handle.delete_topics(delete("gone")).await.responses.remove(0);
        assert_eq!(deleted.error_code, 0);
        assert!(handle.image().topics.by_name("gone").is_none());
        assert_eq!(updates.lock().unwrap().last().unwrap().delta.topics_deleted[0].partitions.len(), 2);
        let again = handle.create_topics(create("flights", 1)).await.topics.remove(0);
        assert_eq!(again.error_code, ErrorCode::TopicAlreadyExists.code());
        handle.close().await;
        assert_eq!(handle.create_topics(create("late", 1)).await.topics[0].error_code, ErrorCode::NotController.code());

        machine.kill();
        machine.down().await;
        let (handle, updates) = start(&machine.boot(), &quorum).await;
        let image = handle.image();
        assert_eq!(image.topics.len(), 1);
        let partition = image.topics.by_name("flights").unwrap().partitions.find(0).unwrap().clone();
        assert_eq!(partition.leader_epoch.value(), 2, "each start begins two leader epochs");
        let updates = updates.lock().unwrap();
        assert_eq!(updates[0].delta.partitions.len(), 3, "the first update has all partitions");
        assert_eq!(updates.last().unwrap().delta.partitions.len(), 3, "the second of the new leader epochs");
    });
}

/// Creates topics until the simulated power loss. Returns the acknowledged topics and all requested ones.
async fn create_until_power_fails(handle: ControllerHandle, prefix: String) -> (Vec<String>, Vec<String>) {
    let (mut acknowledged, mut requested) = (Vec::new(), Vec::new());
    for number in 0.. {
        let name = format!("{prefix}-{number}");
        requested.push(name.clone());
        match handle.create_topics(create(&name, 2)).await.topics[0].error_code {
            0 => acknowledged.push(name),
            _ => break,
        }
    }
    (acknowledged, requested)
}

fn assert_kept(handle: &ControllerHandle, acknowledged: &[String], requested: &[String]) {
    let image = handle.image();
    for name in acknowledged {
        let topic = image.topics.by_name(name).unwrap_or_else(|| panic!("{name} was acknowledged and is gone"));
        assert_eq!(topic.partitions.len(), 2, "{name} is there in part");
    }
    for topic in image.topics.iter() {
        assert!(requested.iter().any(|name| **name == *topic.name), "{} was never asked for", topic.name);
        assert_eq!(topic.partitions.len(), 2, "{} is there in part", topic.name);
    }
}

#[test]
fn what_was_acknowledged_survives_power_losses_and_nothing_is_there_in_part() {
    for seed in 0..30 {
        simulate(Settings::seed(seed), move |world| async move {
            let (machine, quorum): (Host, Quorum) = (world.host("broker"), Quorum::default());
            let (mut acknowledged, mut requested) = (Vec::new(), Vec::new());
            for start_number in 0..4 {
                let env = if start_number == 0 { machine.env() } else { machine.boot() };
                let (handle, _) = start(&env, &quorum).await;
                assert_kept(&handle, &acknowledged, &requested);
                machine.power_loss_in(20 + seed * 7 % 50);
                // The client survives the power loss, since it does not run on the broker's host.
                let (kept, tried) = create_until_power_fails(handle, format!("t{start_number}")).await;
                acknowledged.extend(kept);
                requested.extend(tried);
                machine.down().await;
            }
            assert!(acknowledged.len() > 10, "{} were acknowledged", acknowledged.len());
        });
    }
}

#[test]
fn producer_ids_are_never_given_twice() {
    simulate(Settings::seed(3), |world| async move {
        let (machine, quorum) = (world.host("broker"), Quorum::default());
        let mut next = 0;
        for start_number in 0..3 {
            let env = if start_number == 0 { machine.env() } else { machine.boot() };
            let (handle, _) = start(&env, &quorum).await;
            for _ in 0..3 {
                let block = support::allocate(&handle).await;
                assert!(block.producer_id_start >= next, "{} was given before", block.producer_id_start);
                assert_eq!((block.error_code, block.producer_id_len), (0, 1000));
                next = block.producer_id_start + i64::from(block.producer_id_len);
            }
            assert_eq!(next == 3000, start_number == 0, "only the first epoch counts from 0");
            machine.kill();
            machine.down().await;
        }
    });
}

#[test]
fn a_snapshot_is_what_the_log_was() {
    simulate(Settings::seed(4), |world| async move {
        let (machine, quorum) = (world.host("broker"), Quorum::default());
        let (handle, _) = start(&machine.env(), &quorum).await;
        for number in 0..200 {
            handle.create_topics(create(&format!("topic-{number}"), 5)).await;
        }
        for number in 0..100 {
            handle.delete_topics(delete(&format!("topic-{number}"))).await;
        }
        support::allocate(&handle).await;
        let before = handle.image();
        handle.close().await;
        machine.kill();
        machine.down().await;
        assert!(quorum.snapshot().is_some_and(|id| id.offset < before.position.offset), "{:?}", quorum.snapshot());
        let (handle, _) = start(&machine.boot(), &quorum).await;
        let after = handle.image();
        let topics = |image: &metadata::Image| -> Vec<_> {
            image.topics.iter().map(|topic| (topic.name.clone(), topic.id, topic.partitions.len())).collect()
        };
        assert_eq!(topics(&before), topics(&after));
        assert_eq!(before.next_producer_id, after.next_producer_id);
        let epoch = |image: &metadata::Image| image.brokers.find(NODE).unwrap().epoch;
        assert!(epoch(&before) < epoch(&after));
        assert_eq!(after.topics.partitions_count(), 500);
    });
}

#[test]
fn a_response_that_depends_on_uncommitted_records_waits_for_them() {
    for seed in 0..20 {
        simulate(Settings::seed(seed), |world| async move {
            let (handle, _) = start(&world.host("broker").env(), &Quorum::default()).await;
            let first = async {
                let response = handle.create_topics(create("flights", 1)).await.topics.remove(0);
                assert_eq!(response.error_code, 0);
            };
            let second = async {
                let response = handle.create_topics(create("flights", 1)).await.topics.remove(0);
                assert_eq!(response.error_code, ErrorCode::TopicAlreadyExists.code());
                assert!(handle.image().topics.by_name("flights").is_some(), "a reported topic is in the image");
            };
            tokio::join!(first, second);
        });
    }
}

#[test]
fn a_disk_that_fails_ends_the_controller_and_nobody_waits_for_ever() {
    simulate(Settings::seed(5), |world| async move {
        let (env, quorum) = (world.host("broker").env(), Quorum::default());
        let (handle, _) = start(&env, &quorum).await;
        quorum.pause_commits(true);
        let fail = async {
            env.clock.sleep_until(env.clock.now() + Duration::from_millis(20)).await;
            quorum.fail(NODE);
        };
        let (response, ()) = tokio::join!(handle.create_topics(create("flights", 1)), fail);
        assert_eq!(response.topics[0].error_code, ErrorCode::NotController.code());
        handle.ended().await;
        assert_eq!(support::allocate(&handle).await.error_code, ErrorCode::NotController.code());
        assert!(handle.image().topics.by_name("flights").is_none(), "uncommitted records are not published");
    });
}

#[test]
fn topics_may_not_be_deleted_where_that_is_switched_off() {
    simulate(Settings::seed(7), |world| async move {
        let mut options = options(1);
        options.defaults.delete_enabled = false;
        let (handle, _) = support::start(&world.host("broker").env(), &Quorum::default(), options).await;
        handle.create_topics(create("flights", 1)).await;
        let response = handle.delete_topics(delete("flights")).await.responses.remove(0);
        assert_eq!(response.error_code, ErrorCode::TopicDeletionDisabled.code());
        assert_eq!(handle.image().topics.len(), 1);
    });
}

#[test]
fn a_new_controller_lets_a_restarted_broker_take_the_place_of_its_old_process() {
    simulate(Settings::seed(1), |world| async move {
        let (machine, quorum) = (world.host("controller"), Quorum::default());
        let (handle, _) = start(&machine.env(), &quorum).await;
        let broker = BrokerId(NODE.value() + 1);
        let register = async |incarnation: u8, directory: Uuid| {
            let mut request = support::registration(broker, [incarnation; 16], -1);
            request.log_dirs = vec![directory];
            let response = handle.register_broker(request, OldProcess::MaybeAlive).await;
            (ErrorCode::from_code(response.error_code).unwrap(), response.broker_epoch)
        };
        let (its_own, another) = (support::directory(broker), Uuid([77; 16]));
        let (_, epoch) = register(1, its_own).await;
        assert!(!support::heartbeat(&handle, broker, epoch).await.is_fenced);
        assert_eq!(register(2, its_own).await.0, ErrorCode::DuplicateBrokerRegistration, "its session is still live");

        quorum.elect(NODE);
        assert_eq!(register(2, another).await.0, ErrorCode::DuplicateBrokerRegistration, "another host has the id");
        let (error, epoch) = register(2, its_own).await;
        assert_eq!(error, ErrorCode::None, "the same directories prove a restart");
        assert!(!support::heartbeat(&handle, broker, epoch).await.is_fenced);
        assert_eq!(
            register(3, its_own).await.0,
            ErrorCode::DuplicateBrokerRegistration,
            "the new process has a session"
        );
    });
}
