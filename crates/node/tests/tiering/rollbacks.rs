//! Tests disks that have gone back behind the bucket: nothing in the bucket may cost the records that are written then.
use node::cluster_restore::RestoreOptions;
use private_api::tier::{Keep, ResolveTierConflict};
use protocol::init_producer_id_request::InitProducerIdRequest;

use super::fixture::*;
use super::restores::restore;

fn has_conflict(cluster: &BucketCluster) -> bool {
    let tiering = cluster.running[&2].broker().tiering.as_ref().expect("it has a store");
    tiering.problems().iter().any(|problem| problem.contains("does not fit"))
}

#[test]
fn a_log_that_was_forced_to_restart_at_0_keeps_its_records_below_the_start_of_the_bucket() {
    // The new log ends below the old start, or above it.
    for count in [2, 7] {
        with_bucket(2, "", move |mut cluster| async move {
            cluster.create(TOPIC, &[2], TIERED).await;
            cluster.write(TOPIC, 4).await;
            cluster.until_it_is(3, BucketCluster::tiered_end).await;
            cluster.delete_records(4).await;
            cluster.until_it_is(4, BucketCluster::tiered_end).await;
            cluster.lose_disk(2).await;
            cluster.store.set_down(true);
            cluster.sleep(20.0).await;
            cluster.start([2]).await.unwrap();
            cluster.configure("remote.log.copy.disable=true").await;
            assert!(cluster.elects_uncleanly().await);
            cluster.write(TOPIC, count as usize).await;
            cluster.store.set_down(false);
            cluster.sleep(60.0).await;
            // This election consults the bucket.
            cluster.stop(2).await;
            cluster.kill_process(2).await;
            cluster.start([2]).await.unwrap();
            cluster.sleep(60.0).await;
            assert_eq!((cluster.offsets(2), has_conflict(&cluster)), ([0, 0, count], true));

            let resolve = ResolveTierConflict { topic: TOPIC.to_owned(), partition: 0, keep: Keep::Log };
            cluster.query(2, &resolve).await.unwrap();
            cluster.configure("remote.log.copy.disable=false").await;
            cluster.write(TOPIC, 3).await;
            cluster.until_it_is((count + 2) / 3 * 3, BucketCluster::tiered_end).await;
            cluster.assert_reads(2, 0..count + 3).await;
        });
    }
}

#[test]
fn producer_ids_continue_above_those_of_a_clock_that_was_ahead_before_the_disks_were_lost() {
    const AHEAD_MS: i64 = 1000 * 86_400_000;
    for is_restore in [false, true] {
        with_bucket(1, "", move |mut cluster| async move {
            sim_cluster::expect_errors(&["does not own the bucket"]);
            let init = InitProducerIdRequest { transactional_id: None, ..Default::default() };
            cluster.create(TOPIC, &[1], TIERED).await;
            let snapshot = cluster.machines[&1].disk().durable_image();
            cluster.machines[&1].jump_wall_ms(AHEAD_MS);
            cluster.sleep(30.0).await;
            let lost_id = cluster.ask(1, &init, 2).await.producer_id;
            cluster.sleep(15.0).await;
            cluster.lose_disk(1).await;
            cluster.machines[&1].jump_wall_ms(-AHEAD_MS);
            match is_restore {
                true => drop(restore(&cluster, 1, RestoreOptions::default()).await),
                false => cluster.machines[&1].replace_disk(snapshot),
            }
            cluster.start([1]).await.unwrap();
            cluster.until_it_is(!is_restore, |it| it.image().operations.bucket_ownership().loss.is_some()).await;
            let new_id = cluster.ask(1, &init, 2).await.producer_id;
            assert!(new_id > lost_id, "the ids will reach {lost_id} from {new_id}; {is_restore}");
        });
    }
}
