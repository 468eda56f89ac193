//! Tests what the delete delay costs, that it ends, and how replicas that differ get records back.
use private_api::deleted_topics::TopicOperation;
use private_api::discards::DescribeDiscards;
use private_api::tier::Keep;
use protocol::ErrorCode;
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use record::Offset;
use tier::format::DiscardCause;
use tier::simulated_store::Faults;

use super::deleted_topics::run;
use super::fixture::*;
use super::incomplete_copies::{lose_all, start_restored, stored_key};
use super::inherited_configs::set_files;
use super::resolve::resolve;
use super::restores::restore;
use crate::test_client::records::code;

const BACKED_UP: &str = "cleanup.policy=compact,delete min.compaction.lag.ms=86400000";

fn discarded(cluster: &BucketCluster) -> Option<std::ops::Range<i64>> {
    cluster.head(TOPIC).discards.first().map(|it| it.offsets.start.0..it.offsets.end.0)
}

#[test]
fn retention_and_its_garbage_share_the_head_writes_of_a_slow_partition() {
    with_bucket(1, "ottla.tier.lag.max.ms=20000 ottla.tier.delete.delay.ms=300000", |cluster| async move {
        cluster.create(TOPIC, &[1], &format!("{TIERED} retention.ms=50000")).await;
        cluster.configure("segment.bytes=100000000 internal.segment.bytes=100000000").await;
        for _ in 0..235 {
            cluster.write(TOPIC, 1).await;
            cluster.sleep(3.0).await;
        }

        let (changes, directory) = (cluster.store.changes(), cluster.key(TOPIC).directory());
        let count = |ending: &str, is_delete: bool| {
            let own = changes.iter().filter(|it| it.key.contains(&directory) && it.key.ends_with(ending));
            own.filter(|it| it.is_delete == is_delete).count()
        };
        let (uploads, puts, deletes) = (count(".seg", false), count("", false), count(".seg", true));
        assert!(puts <= 2 * uploads + 3 && deletes >= 10, "{uploads} uploads, {puts} PUTs, {deletes} deletes");
    });
}

#[test]
fn the_backup_of_a_formerly_compacted_topic_goes_after_the_delay_although_its_broker_has_restarted() {
    with_bucket(2, "ottla.tier.delete.delay.ms=250000", |mut cluster| async move {
        cluster.create(TOPIC, &[2], "cleanup.policy=compact").await;
        cluster.write(TOPIC, 4).await;
        cluster.until_it_is(3, |it| it.tiered_end().min(3)).await;
        cluster.configure("cleanup.policy=delete").await;
        cluster.until_it_is(0, BucketCluster::tiered_end).await;

        cluster.kill(2).await;
        cluster.start([2]).await.unwrap();
        assert_seconds(cluster.until_it_is(0, |it| it.objects(it.key(TOPIC)).len()).await, 200.0..275.0);
    });
}

#[test]
fn a_follower_with_a_higher_start_waits_for_the_records_that_only_its_leader_has() {
    with_bucket(2, "", |cluster| async move {
        cluster.create(TOPIC, &[1, 2], "cleanup.policy=compact min.compaction.lag.ms=86400000").await;
        cluster.write(TOPIC, 4).await;
        cluster.configure("cleanup.policy=delete").await;
        cluster.until_it_is(1, |it| it.head(TOPIC).discards.len()).await;
        cluster.write(TOPIC, 9).await;
        cluster.delete_records(3).await;
        cluster.log(2, TOPIC).advance_log_start(Offset(9)).await.unwrap().unwrap();

        // The follower is asked to restore while the leader cannot upload.
        cluster.configure("remote.log.manager.copy.max.bytes.per.second=1").await;
        cluster.create("other", &[1], TIERED).await;
        cluster.write("other", 4).await;
        cluster.sleep(5.0).await;
        cluster.configure("cleanup.policy=compact").await;
        let (topic, (name, configs, selection)) = (TOPIC.to_owned(), Default::default());
        run(&cluster, TopicOperation::RestoreRecords { topic, name, configs, selection }).await.unwrap();
        cluster.sleep(20.0).await;
        assert_eq!(cluster.offsets(2), [9, 9, 13]);

        cluster.configure("remote.log.manager.copy.max.bytes.per.second=1000000").await;
        cluster.until_it_is([[0, 0, 13]; 2], |it| [it.offsets(1), it.offsets(2)]).await;
        cluster.move_to_brokers(&[2]).await;
        cluster.assert_reads(2, 0..13).await;
    });
}

#[test]
fn a_wrong_retention_of_a_compacted_topic_waits_for_the_last_upload_unless_the_store_is_down() {
    for (policy, is_down) in [("compact,delete", false), ("delete", false), ("delete", true)] {
        with_bucket(1, "log.retention.check.interval.ms=200", move |cluster| async move {
            cluster.create(TOPIC, &[1], "cleanup.policy=compact retention.ms=1000").await;
            cluster.write(TOPIC, 2).await;
            cluster.until_owner().await;
            cluster.sleep(5.0).await;
            cluster.store.set_faults(Faults { latency: seconds(1.5), ..Faults::default() });
            cluster.store.set_down(is_down);

            cluster.configure(&format!("cleanup.policy={policy}")).await;
            cluster.until_it_is([2, 2, 2], |it| it.offsets(1)).await;
            if !is_down {
                cluster.until_it_is(Some(0..2), discarded).await;
            }
        });
    }
}

#[test]
fn a_copy_waits_for_the_records_behind_an_open_transaction() {
    with_bucket(1, "", |cluster| async move {
        cluster.create_remote(&[1]).await;
        let abort = cluster.begin_transaction("open", cluster.now_ms()).await;
        cluster.write(TOPIC, 3).await;
        let (topic, name, (configs, selection)) = (TOPIC.to_owned(), Some("copy".to_owned()), Default::default());
        run(&cluster, TopicOperation::RestoreRecords { topic, name, configs, selection }).await.unwrap();
        cluster.sleep(20.0).await;

        // The waiting copy is no failure of the uploads, which would let a trim go without one.
        cluster.delete_records(10).await;
        cluster.until_it_is(10, BucketCluster::tiered_end).await;
        assert_eq!(cluster.head(TOPIC).last_batch.unwrap().end, Offset(10));
        cluster.end_transaction(&abort).await;
        cluster.sleep(20.0).await;

        let mut key = cluster.key(TOPIC);
        key.topic = cluster.image().operations.record_restore(key.topic).unwrap().copy.unwrap();
        assert_eq!(cluster.tier(1).heads.load(key).await.unwrap().unwrap().tiered_end, Offset(15));
    });
}

#[test]
fn a_trim_that_waits_for_a_transaction_costs_the_other_topics_of_its_request_no_upload() {
    with_bucket(1, "", |cluster| async move {
        cluster.create_remote(&[1]).await;
        cluster.create("other", &[1], TIERED).await;
        let abort = cluster.begin_transaction("open", cluster.now_ms()).await;
        cluster.write("other", 2).await;

        let partitions = vec![DeleteRecordsPartition { offset: -1, ..Default::default() }];
        let topic = |name: &str| DeleteRecordsTopic {
            name: name.to_owned(),
            partitions: partitions.clone(),
            ..Default::default()
        };
        let request =
            DeleteRecordsRequest { topics: vec![topic(TOPIC), topic("other")], timeout_ms: 8000, ..Default::default() };
        let response = cluster.connect(1).await.ask(&request, 2).await.unwrap();
        let errors = Vec::from_iter(response.topics.iter().map(|it| code(it.partitions[0].error_code)));
        assert_eq!((errors, cluster.offsets(1)[0]), (vec![ErrorCode::RequestTimedOut, ErrorCode::None], 0));
        cluster.until_it_is(1, |it| it.head("other").discarded_entries().count()).await;

        cluster.end_transaction(&abort).await;
        cluster.ask(1, &request, 2).await;
        cluster.until_it_is(Some(0..12), discarded).await;
    });
}

#[test]
fn a_wrong_retention_waits_for_the_transaction_that_was_open() {
    for (configs, mistake) in [
        ("cleanup.policy=compact retention.ms=1000", "cleanup.policy=compact,delete"),
        ("cleanup.policy=compact retention.ms=1000", "cleanup.policy=delete"),
        (TIERED, "retention.ms=1000"),
    ] {
        with_bucket(1, "log.retention.check.interval.ms=200", move |cluster| async move {
            cluster.create(TOPIC, &[1], configs).await;
            cluster.until_owner().await;
            let abort = cluster.begin_transaction("open", cluster.now_ms()).await;
            cluster.configure(mistake).await;
            cluster.sleep(10.0).await;
            assert_eq!(cluster.offsets(1), [0, 0, 1]);

            cluster.end_transaction(&abort).await;
            cluster.until_it_is(1, |it| it.head(TOPIC).discarded_entries().count()).await;
        });
    }
}

#[test]
fn a_trim_waits_for_an_upload_that_outlasts_its_request_but_not_for_a_store_that_is_down() {
    with_bucket(1, "remote.log.manager.copy.max.bytes.per.second=2000", |cluster| async move {
        cluster.create(TOPIC, &[1], TIERED).await;
        cluster.write(TOPIC, 10).await;
        cluster.delete_records(10).await;
        cluster.until_it_is(Some(0..10), discarded).await;

        cluster.configure("remote.log.manager.copy.max.bytes.per.second=1000000").await;
        cluster.store.set_down(true);
        cluster.write(TOPIC, 1).await;
        let began = cluster.world.now();
        cluster.delete_records(11).await;
        assert_seconds(cluster.world.now().since(began), 0.0..20.0);
    });
}

#[test]
fn a_trim_that_its_leader_could_not_note_in_the_head_is_no_expiry() {
    with_bucket(3, "", |mut cluster| async move {
        cluster.create_remote(&[2, 3]).await;
        cluster.store.set_reachable(2, false);
        cluster.delete_records(5).await;
        cluster.kill(2).await;

        cluster.until_it_is(Some(0..5), discarded).await;
        assert!(cluster.head(TOPIC).has_undoable_change());
    });
}

#[test]
fn a_new_leader_does_the_last_upload_before_a_wrong_retention() {
    for policy in ["compact,delete", "delete"] {
        with_bucket(3, "log.retention.check.interval.ms=200", move |mut cluster| async move {
            cluster.create(TOPIC, &[2, 3], "cleanup.policy=compact retention.ms=1000").await;
            cluster.write(TOPIC, 2).await;
            cluster.sleep(5.0).await;
            cluster.store.set_faults(Faults { latency: seconds(1.5), ..Faults::default() });

            cluster.configure(&format!("cleanup.policy={policy}")).await;
            cluster.kill(2).await;
            cluster.until_it_is([2, 2, 2], |it| it.offsets(3)).await;
            cluster.until_it_is(Some(0..2), discarded).await;
        });
    }
}

#[test]
fn trimmed_records_return_although_their_head_has_vanished() {
    for (configs, is_rebuilt, start) in
        [(TIERED, false, 8), (BACKED_UP, false, 7), (BACKED_UP, true, 7), (BACKED_UP, true, 8)]
    {
        with_bucket(1, "", move |cluster| async move {
            cluster.create(TOPIC, &[1], configs).await;
            for start in [2, start] {
                cluster.write(TOPIC, 4).await;
                cluster.delete_records(start).await;
                cluster.sleep(10.0).await;
            }

            cluster.store.lose(&stored_key(&cluster, &cluster.key(TOPIC).head()));
            match is_rebuilt {
                true => drop(resolve(&cluster, Keep::Objects).await.unwrap()),
                false => cluster.write(TOPIC, 4).await,
            }
            cluster.until_it_is(Some(0..start), discarded).await;

            let (topic, (name, configs, selection)) = (TOPIC.to_owned(), Default::default());
            run(&cluster, TopicOperation::RestoreRecords { topic, name, configs, selection }).await.unwrap();
            cluster.until_it_is(0, |it| it.offsets(1)[0]).await;
            cluster.assert_reads(1, 0..cluster.offsets(1)[2]).await;
        });
    }
}

#[test]
fn a_trim_just_after_a_restart_of_all_nodes_waits_for_its_upload() {
    for configs in [TIERED, BACKED_UP] {
        with_bucket(1, "", move |mut cluster| async move {
            cluster.create(TOPIC, &[1], configs).await;
            cluster.write(TOPIC, 2).await;
            cluster.kill_process(1).await;
            start_restored(&mut cluster, 1).await;

            assert!(cluster.tier(1).permit.generation().is_err());
            cluster.delete_records(2).await;
            cluster.until_it_is(Some(0..2), discarded).await;
        });
    }
}

#[test]
fn a_wrong_retention_in_the_files_waits_for_the_last_upload_of_a_compacted_topic() {
    // With two records the topic has no head yet.
    for (policy, count, check_ms) in [("compact,delete", 2, 200), ("compact,delete", 5, 200), ("delete", 5, 5000)] {
        with_bucket(0, &format!("log.retention.check.interval.ms={check_ms}"), move |mut cluster| async move {
            set_files(&mut cluster, &[1], "log.cleanup.policy=compact,delete");
            cluster.start([1]).await.unwrap();
            cluster.until_owner().await;
            cluster.create(TOPIC, &[1], "").await;
            cluster.write(TOPIC, count as usize).await;
            cluster.sleep(5.0).await;

            cluster.kill_process(1).await;
            set_files(&mut cluster, &[1], &format!("log.cleanup.policy={policy} log.retention.ms=168"));
            start_restored(&mut cluster, 1).await;
            cluster.until_it_is([count; 3], |it| it.offsets(1)).await;
            cluster.until_it_is(Some(count), |it| it.head(TOPIC).discarded_entries().map(|it| it.end.0).max()).await;
        });
    }
}

#[test]
fn later_records_of_a_compacted_topic_are_uploaded_before_they_expire_unless_the_store_is_down() {
    with_bucket(3, "log.retention.check.interval.ms=200", |cluster| async move {
        cluster.create(TOPIC, &[2, 3], &format!("{BACKED_UP} retention.ms=100")).await;
        cluster.sleep(5.0).await;
        for end in 1..=3 {
            cluster.write(TOPIC, 1).await;
            assert_seconds(cluster.until_it_is([end; 3], |it| it.offsets(3)).await, 0.0..10.0);
        }
        cluster.until_it_is(Some(0..3), discarded).await;

        cluster.store.set_down(true);
        cluster.write(TOPIC, 1).await;
        cluster.until_it_is([4; 3], |it| it.offsets(3)).await;
    });
}

#[test]
fn a_follower_that_ends_inside_the_gap_of_a_restore_catches_up_and_a_new_epoch_fences_old_log_starts() {
    with_bucket(2, "", |mut cluster| async move {
        sim_cluster::expect_errors(&["the records of an outdated log are still set aside"]);
        cluster.create(TOPIC, &[1, 2], "cleanup.policy=compact min.compaction.lag.ms=86400000").await;
        cluster.write(TOPIC, 4).await;
        cluster.configure("cleanup.policy=delete").await;
        cluster.until_it_is(Some(0..4), discarded).await;
        cluster.write(TOPIC, 3).await;
        cluster.stop(2).await;
        cluster.write(TOPIC, 3).await;
        cluster.delete_records(9).await;

        cluster.configure("cleanup.policy=compact").await;
        let (topic, (name, configs, selection)) = (TOPIC.to_owned(), Default::default());
        run(&cluster, TopicOperation::RestoreRecords { topic, name, configs, selection }).await.unwrap();
        cluster.until_it_is((0, 10), |it| (it.head(TOPIC).log_start.0, it.tiered_end())).await;
        cluster.start([2]).await.unwrap();
        cluster.until_it_is(([0, 0, 10], 2), |it| (it.offsets(2), it.partition().isr.len())).await;

        let epoch = cluster.partition().leader_epoch.0;
        run(&cluster, TopicOperation::EndRestore { topic: TOPIC.to_owned() }).await.unwrap();
        cluster.until_it_is(epoch + 1, |it| it.partition().leader_epoch.0).await;
    });
}

#[test]
fn the_time_that_a_plan_names_for_a_trim_reaches_a_discard_whose_write_is_slow() {
    with_bucket(1, "", |cluster| async move {
        cluster.create(TOPIC, &[1], BACKED_UP).await;
        cluster.write(TOPIC, 4).await;
        cluster.sleep(5.0).await;
        cluster.configure("remote.log.manager.copy.max.bytes.per.second=1").await;
        cluster.create("other", &[1], TIERED).await;
        cluster.write("other", 4).await;
        cluster.sleep(5.0).await;

        cluster.write(TOPIC, 1).await;
        cluster.delete_records(2).await;
        cluster.sleep(60.0).await;
        assert_eq!(discarded(&cluster), None);
        let query = DescribeDiscards { topic: Some(TOPIC.to_owned()), ..Default::default() };
        let since_ms = cluster.query(1, &query).await.unwrap().partitions[0].discards[0].discarded_ms;

        cluster.configure("remote.log.manager.copy.max.bytes.per.second=1000000").await;
        cluster.until_it_is(Some(0..2), discarded).await;
        assert!(since_ms <= cluster.head(TOPIC).discards[0].last_ms);
    });
}

#[test]
fn a_restore_fills_no_gap_in_which_an_open_transaction_has_begun() {
    with_bucket(1, "", |cluster| async move {
        cluster.create_remote(&[1]).await;
        let abort = cluster.begin_transaction("open", cluster.now_ms()).await;
        cluster.log(1, TOPIC).advance_log_start(Offset(11)).await.unwrap().unwrap();
        cluster.sleep(5.0).await;

        let (topic, (name, configs, selection)) = (TOPIC.to_owned(), Default::default());
        run(&cluster, TopicOperation::RestoreRecords { topic, name, configs, selection }).await.unwrap();
        cluster.sleep(20.0).await;
        assert_eq!(cluster.head(TOPIC).entries, []);

        cluster.end_transaction(&abort).await;
        cluster.until_it_is(0, |it| it.offsets(1)[0]).await;
    });
}

#[test]
fn a_trim_waits_for_its_upload_again_as_soon_as_an_outage_with_a_restart_has_ended() {
    with_bucket(1, "remote.log.manager.task.interval.ms=30000", |mut cluster| async move {
        cluster.create(TOPIC, &[1], TIERED).await;
        cluster.write(TOPIC, 2).await;
        cluster.store.set_down(true);
        cluster.kill_process(1).await;
        start_restored(&mut cluster, 1).await;
        cluster.sleep(200.0).await;

        cluster.store.set_down(false);
        cluster.until_it_is(None, |it| it.tier(1).bucket.problem()).await;
        cluster.delete_records(2).await;
        cluster.until_it_is(Some(0..2), discarded).await;
    });
}

#[test]
fn a_trim_waits_only_four_leases_for_a_permit_while_the_store_refuses_writes() {
    with_bucket(2, "", |mut cluster| async move {
        cluster.create(TOPIC, &[2], TIERED).await;
        cluster.write(TOPIC, 2).await;
        cluster.store.set_faults(Faults { is_full: true, ..Faults::default() });
        cluster.kill_process(2).await;
        cluster.start([2]).await.unwrap();
        cluster.sleep(5.0).await;

        let began = cluster.world.now();
        cluster.delete_records(2).await;
        assert_seconds(cluster.world.now().since(began), 50.0..90.0);
    });
}

#[test]
fn a_wrong_retention_of_a_new_owner_is_undone() {
    with_bucket(1, "", |mut cluster| async move {
        cluster.create_remote(&[1]).await;
        cluster.sleep(30.0).await;
        lose_all(&mut cluster).await;
        restore(&cluster, 1, Default::default()).await;
        start_restored(&mut cluster, 1).await;
        cluster.configure("retention.ms=1000").await;
        cluster.until_it_is((Some(0..9), 9), |it| (discarded(it), it.offsets(1)[0])).await;

        cluster.configure("retention.ms=-1").await;
        let (topic, (name, configs, selection)) = (TOPIC.to_owned(), Default::default());
        run(&cluster, TopicOperation::RestoreRecords { topic, name, configs, selection }).await.unwrap();
        cluster.until_it_is(0, |it| it.offsets(1)[0]).await;
        cluster.assert_reads(1, 0..9).await;
    });
}

#[test]
fn a_partition_without_any_upload_remembers_its_earlier_retention_through_a_restart() {
    for (configs, mistake, cause) in [
        ("cleanup.policy=compact", "cleanup.policy=delete retention.ms=1000", DiscardCause::SwitchOff),
        ("cleanup.policy=compact", "cleanup.policy=compact,delete retention.ms=1000", DiscardCause::LoweredRetention),
        (TIERED, "retention.ms=1000", DiscardCause::LoweredRetention),
    ] {
        with_bucket(1, "log.retention.check.interval.ms=2000", move |mut cluster| async move {
            cluster.create(TOPIC, &[1], configs).await;
            cluster.write(TOPIC, 2).await;

            // Uploads wait after a restart of all nodes.
            cluster.kill_process(1).await;
            start_restored(&mut cluster, 1).await;
            cluster.configure(mistake).await;
            assert_eq!(cluster.tiered_end(), 0);
            cluster.kill_process(1).await;
            start_restored(&mut cluster, 1).await;

            cluster.until_it_is([2; 3], |it| it.offsets(1)).await;
            cluster.until_it_is(Some(0..2), discarded).await;
            let discard = cluster.head(TOPIC).discards.remove(0);
            assert_eq!((discard.cause, discard.retention.map(|it| it.retention_ms)), (cause, Some(604_800_000)));
        });
    }
}
