//! Tests that a log is not deleted with the last copy of a record that the other replicas have given up.
use std::path::PathBuf;

use private_api::repair::RepairTopic;

use super::cluster::{Cluster, TOPIC, with_nodes};
use super::damaged_replicas::{KEYS, assert_reads, create_filled, damage, give_up, log, strays};
use super::removed_logs::{begin_throttled_directory_move, end_directory_move};
use super::seconds;
use super::several_directories::request_move;
use super::throttles::OF_TOPIC;

/// The path and the content of the segment that has the record at `offset`.
fn back_up(cluster: &Cluster, broker: i32, offset: i64) -> (PathBuf, Vec<u8>) {
    let path = log(cluster, broker).directory().join(format!("{offset:020}.log"));
    let content = cluster.machines[&broker].disk().visible(&path).unwrap();
    (path, content)
}

fn restore(cluster: &Cluster, broker: i32, (path, content): &(PathBuf, Vec<u8>)) {
    env::disk::replace_file(&cluster.machines[&broker].disk(), path, content).unwrap();
}

fn is_set_aside(cluster: &Cluster, broker: i32, (_, content): &(PathBuf, Vec<u8>)) -> bool {
    let disk = cluster.machines[&broker].disk();
    disk.files().iter().any(|(path, _)| path.ends_with(".damaged") && disk.visible(path).as_ref() == Some(content))
}

/// Stops broker 3 and removes its replica. The others then lose the record at `offset`, and give it up.
async fn give_up_without_follower(cluster: &mut Cluster, offset: i64) {
    cluster.stop(3).await;
    (1..=2).for_each(|broker| damage(cluster, broker, offset..offset + 1));
    cluster.reassign(1, &[2, 1]).await;

    let query = RepairTopic { topic: TOPIC.to_owned(), give_up: vec![(0, offset..offset + 1)], ..Default::default() };
    give_up(cluster, 2, &query).await;
    cluster.until(|it| log(it, 1).faulty_ranges().is_empty()).await;
}

#[test]
fn compaction_does_not_hide_that_a_record_of_a_removed_replica_was_given_up() {
    // Offset 0 begins a leader epoch.
    for offset in [0, 2] {
        with_nodes(3, &KEYS, move |mut cluster| async move {
            sim_cluster::expect_errors(&["a stray log is kept"]);
            create_filled(&cluster, &[2, 1, 3]).await;
            let (path, content) = back_up(&cluster, 3, offset);
            give_up_without_follower(&mut cluster, offset).await;

            cluster.set(OF_TOPIC, TOPIC, "cleanup.policy", "compact").await;
            cluster.until(|it| (1..=2).all(|id| log(it, id).compacted_end() > record::Offset(offset))).await;
            cluster.start([3]).await.unwrap();
            cluster.world.sleep(seconds(30.0)).await;
            assert_eq!((strays(&cluster, 3), cluster.machines[&3].disk().visible(path)), (1, Some(content)));
        });
    }
}

#[test]
fn a_file_that_was_restored_into_a_faulty_range_of_a_removed_replica_is_set_aside() {
    for (offset, is_restored) in [(0, true), (2, true), (2, false)] {
        with_nodes(3, &KEYS, move |mut cluster| async move {
            create_filled(&cluster, &[2, 1, 3]).await;
            let backup = back_up(&cluster, 3, offset);
            (1..=3).for_each(|broker| damage(&cluster, broker, offset..offset + 1));
            cluster.world.sleep(seconds(3.0)).await;
            give_up_without_follower(&mut cluster, offset).await;

            if is_restored {
                restore(&cluster, 3, &backup);
            }
            cluster.start([3]).await.unwrap();
            cluster.until(|it| strays(it, 3) == 0).await;
            cluster.world.sleep(seconds(3.0)).await;
            assert_eq!(is_set_aside(&cluster, 3, &backup), is_restored);
        });
    }
}

#[test]
fn a_file_that_is_restored_behind_the_copy_to_another_directory_is_not_lost() {
    for is_verified in [true, false] {
        with_nodes(3, &[KEYS[0], "log.dirs=/a,/b"], move |cluster| async move {
            request_move(&cluster, 2, 0, "/a").await;
            create_filled(&cluster, &[2]).await;
            let backup = back_up(&cluster, 2, 2);
            damage(&cluster, 2, 2..3);
            begin_throttled_directory_move(&cluster).await;

            restore(&cluster, 2, &backup);
            if is_verified {
                cluster.until(|it| log(it, 2).faulty_ranges().is_empty()).await;
            }
            end_directory_move(&cluster).await;
            cluster.world.sleep(seconds(30.0)).await;

            assert_eq!((strays(&cluster, 2), is_set_aside(&cluster, 2, &backup)), (0, !is_verified));
            assert_reads(&cluster, if is_verified { 0..0 } else { 2..3 }).await;
        });
    }
}

#[test]
fn the_source_of_a_directory_move_that_a_restart_has_resumed_is_searched_for_given_up_records() {
    with_nodes(3, &[KEYS[0], "log.dirs=/a,/b"], |mut cluster| async move {
        request_move(&cluster, 2, 0, "/a").await;
        create_filled(&cluster, &[2]).await;
        let backup = back_up(&cluster, 2, 2);
        damage(&cluster, 2, 2..3);
        give_up(&cluster, 2, &RepairTopic { topic: TOPIC.to_owned(), give_up: vec![(0, 2..3)], ..Default::default() })
            .await;
        begin_throttled_directory_move(&cluster).await;

        cluster.stop(2).await;
        cluster.start([2]).await.unwrap();
        cluster.world.sleep(seconds(3.0)).await;
        restore(&cluster, 2, &backup);
        end_directory_move(&cluster).await;

        cluster.world.sleep(seconds(30.0)).await;
        assert_eq!((strays(&cluster, 2), is_set_aside(&cluster, 2, &backup)), (0, true));
    });
}
