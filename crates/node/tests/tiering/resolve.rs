//! Tests the steps that the manual gives for a damaged head, and for keeping the bucket with several replicas.
use std::ops::Range;

use bytes::Bytes;
use private_api::tier::{Keep, ResolveTierConflict};
use record::{BatchBuilder, BrokerId, LeaderEpoch, Offset, Timestamp};
use storage::producer_state::AbortedTransaction;
use tier::format::{DiscardCause, LogFacts};
use tier::{Source, SourceFuture, TierError, Uploader};

use super::deleted_topics::{delete, restore_of, run, until_in_sync};
use super::fixture::*;

/// Returns the sentence of the leader, which is an error if it has refused.
pub(super) async fn resolve(cluster: &BucketCluster, keep: Keep) -> Result<String, String> {
    let (leader, query) = (cluster.leader(TOPIC), ResolveTierConflict { topic: TOPIC.to_owned(), partition: 0, keep });
    let response = cluster.connect(leader).await.ask(&client::inspect::request(&query).unwrap(), 1).await.unwrap();
    client::inspect::result::<ResolveTierConflict>(leader, response).map_err(|error| error.message)
}

fn problems(cluster: &BucketCluster, id: i32) -> String {
    cluster.running[&id].broker().tiering.as_ref().unwrap().problems().concat()
}

fn damage_head(cluster: &BucketCluster) {
    let head = cluster.key(TOPIC).head();
    let name = cluster.store.keys().into_iter().find(|name| name.ends_with(&head)).unwrap();
    cluster.store.damage(&name, Bytes::from_static(b"damaged"));
}

#[test]
fn health_names_the_command_that_rebuilds_a_damaged_head_and_the_history_returns() {
    with_bucket(3, "", |mut cluster| async move {
        cluster.create_remote(&[2, 3]).await;
        assert_eq!(resolve(&cluster, Keep::Objects).await.unwrap(), "The head is intact.");
        damage_head(&cluster);
        cluster.kill_process(2).await;
        cluster.until_it_is(true, |it| problems(it, 3).contains("letters-0 has a damaged head")).await;
        assert!(problems(&cluster, 3).contains("`ottla tier resolve letters --rebuild-head`"));
        cluster.write(TOPIC, 3).await;
        cluster.tier(3).heads.forget(cluster.key(TOPIC));
        assert_eq!(offsets_in(&cluster.fetch(3, &fetch_request(&[(TOPIC, 0)])).await), Ok(vec![]));

        let done = resolve(&cluster, Keep::Objects).await.unwrap();
        assert!(done.contains("offsets 0 to 8") && done.contains("head.damaged-"), "{done}");
        cluster.assert_reads(3, 0..13).await;
        cluster.until_it_is(([0, 12, 13], String::new()), |it| (it.offsets(3), problems(it, 3))).await;
    });
}

#[test]
fn a_partition_that_has_lost_its_head_and_its_only_disk_continues_after_its_objects() {
    with_bucket(2, "", |mut cluster| async move {
        cluster.create_remote(&[2]).await;
        damage_head(&cluster);
        cluster.lose_disk(2).await;
        cluster.sleep(20.0).await;
        cluster.start([2]).await.unwrap();
        assert!(!cluster.elects_uncleanly().await);
        cluster.configure("remote.log.copy.disable=true local.retention.bytes=-2").await;
        assert!(cluster.elects_uncleanly().await);
        assert!(resolve(&cluster, Keep::Objects).await.unwrap().contains("The log ends at offset 0"));
        cluster.until_it_is(true, |it| problems(it, 2).contains("does not fit")).await;
        resolve(&cluster, Keep::Bucket).await.unwrap();
        cluster.configure("remote.log.copy.disable=false").await;
        cluster.write(TOPIC, 4).await;
        cluster.until_it_is(12, BucketCluster::tiered_end).await;
        cluster.assert_reads(2, 0..13).await;
    });
}

/// Five records of leader epoch 0, whose values are their offsets.
struct OtherHistory;

impl Source for OtherHistory {
    fn facts(&self) -> Result<LogFacts, TierError> {
        Ok(LogFacts { end: Offset(5), ..LogFacts::default() })
    }

    fn read(&self, offsets: Range<Offset>, _bytes_max: usize) -> SourceFuture<'_, Bytes> {
        let mut batch = BatchBuilder::default();
        (batch.base_offset, batch.partition_leader_epoch) = (offsets.start, LeaderEpoch(0));
        batch.append(Timestamp::NONE, None, Some(offsets.start.0.to_string().as_bytes()));
        Box::pin(std::future::ready(Ok(batch.build().into())))
    }

    fn aborted(&self, _offsets: Range<Offset>) -> Result<Vec<AbortedTransaction>, TierError> {
        Ok(Vec::new())
    }
}

#[test]
fn the_bucket_is_kept_on_one_replica_and_no_follower_returns_with_the_losing_records() {
    for is_follower_stopped in [false, true] {
        with_bucket(3, "", move |mut cluster| async move {
            sim_cluster::expect_errors(&["the log does not fit the bucket", "set aside"]);
            cluster.create(TOPIC, &[2, 3], &format!("{TIERED} remote.log.copy.disable=true")).await;
            for _ in 0..7 {
                let mut batch = BatchBuilder::default();
                batch.append(Timestamp(cluster.now_ms()), None, Some(b"losing record"));
                cluster.produce(TOPIC, batch).await;
            }
            let mut other = Uploader::new(cluster.tier(1).clone(), cluster.key(TOPIC), TOPIC, LeaderEpoch(0));
            Box::pin(other.upload(&OtherHistory, Offset(5))).await.unwrap();
            cluster.configure("remote.log.copy.disable=false").await;
            cluster.until_it_is(true, |it| problems(it, 2).contains("does not fit")).await;
            let steps = resolve(&cluster, Keep::Bucket).await.unwrap_err();
            for command in
                ["`ottla partition move letters -p 0 --to 2 --force`", "`ottla partition move letters -p 0 --to 2,3`"]
            {
                assert!(steps.contains(command), "{steps}");
            }

            if is_follower_stopped {
                cluster.stop(3).await;
                cluster.kill_process(3).await;
            }
            cluster.move_to_brokers(&[2]).await;
            if is_follower_stopped {
                assert!(resolve(&cluster, Keep::Bucket).await.unwrap_err().contains("Broker 3 is not running"));
                cluster.start([3]).await.unwrap();
                cluster.sleep(1.0).await;
            }
            resolve(&cluster, Keep::Bucket).await.unwrap();
            cluster.move_to_brokers(&[2, 3]).await;
            cluster.write(TOPIC, 4).await;

            let (disk, env) = (cluster.machines[&2].disk(), cluster.machines[&2].env());
            let mut set_aside = 0;
            for (path, _) in
                disk.files().iter().filter(|(path, _)| path.contains("set-aside") && path.ends_with(".log"))
            {
                let bytes = env::disk::read_file(&*env.disk, path.as_ref(), 1 << 20).unwrap();
                set_aside += bytes.windows(13).filter(|window| *window == b"losing record").count();
            }
            assert_eq!(set_aside, 7);
            cluster.kill_process(2).await;
            cluster.until_it_is(Some(BrokerId(3)), |it| it.partition().leader).await;
            cluster.sleep(5.0).await;
            cluster.assert_reads(3, 0..9).await;
            assert_eq!(problems(&cluster, 3), "");
        });
    }
}

#[test]
fn a_conflict_holds_a_trim_back_and_a_deletion_keeps_both_its_sides() {
    with_bucket(3, "", |mut cluster| async move {
        sim_cluster::expect_errors(&["the log does not fit the bucket"]);
        cluster.create(TOPIC, &[2, 3], &format!("{TIERED} remote.log.copy.disable=true min.insync.replicas=2")).await;
        cluster.write(TOPIC, 7).await;
        let mut other = Uploader::new(cluster.tier(1).clone(), cluster.key(TOPIC), TOPIC, LeaderEpoch(0));
        other.upload(&OtherHistory, Offset(5)).await.unwrap();
        cluster.configure("remote.log.copy.disable=false").await;
        cluster.until_it_is(true, |it| problems(it, 2).contains("does not fit")).await;

        cluster.stop(3).await;
        tokio::select! { biased;
            () = cluster.delete_records(6) => panic!("the trim has not waited"),
            () = cluster.sleep(30.0) => {}
        }
        assert_eq!(cluster.offsets(2)[0], 0);
        cluster.start([3]).await.unwrap();

        let id = delete(&cluster).await;
        run(&cluster, restore_of(id, TOPIC, false)).await.unwrap();
        until_in_sync(&cluster, id, 2).await;
        cluster.assert_reads(cluster.leader(TOPIC), 0..7).await;
        let discard = &cluster.head(TOPIC).discards[0];
        assert_eq!((discard.cause, discard.offsets.end), (DiscardCause::Conflict, Offset(5)));
    });
}

#[test]
fn an_urgent_trim_in_an_outage_ends_a_conflict_without_joining_its_sides() {
    with_bucket(3, "", |mut cluster| async move {
        sim_cluster::expect_errors(&["the log does not fit the bucket"]);
        cluster.create(TOPIC, &[2, 3], &format!("{TIERED} remote.log.copy.disable=true min.insync.replicas=2")).await;
        cluster.write(TOPIC, 7).await;
        let mut other = Uploader::new(cluster.tier(1).clone(), cluster.key(TOPIC), TOPIC, LeaderEpoch(0));
        other.upload(&OtherHistory, Offset(5)).await.unwrap();
        cluster.configure("remote.log.copy.disable=false").await;
        cluster.until_it_is(true, |it| problems(it, 2).contains("does not fit")).await;

        cluster.stop(3).await;
        cluster.store.set_down(true);
        cluster.until_it_is(true, |it| it.tier(2).bucket.problem().is_some()).await;
        cluster.delete_records(6).await;
        cluster.store.set_down(false);
        cluster.until_it_is(Some(DiscardCause::Conflict), |it| Some(it.head(TOPIC).discards.first()?.cause)).await;
    });
}
